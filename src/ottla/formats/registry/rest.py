"""Requests to a schema registry's REST API: authentication, failover between addresses, retries, and errors.

As Confluent's clients do, a request is retried ``max.retries`` times after a network error, a timeout, throttling or a
server error, with exponential backoff and full jitter. Each attempt tries every address before it waits.
"""

import json
from time import sleep
from typing import Any, Final

from ottla.client import AuthenticationError, ConfigError
from ottla.formats.registry.config import RegistryConfig
from ottla.runtime.backoff import Backoff
from ottla.runtime.http_client import HttpClient, Response, TransportError, environment_proxy, is_transient

MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
NOT_FOUND: Final = 404
SCHEMA_NOT_FOUND: Final = 40403
_NOT_CARRIED_OUT: Final = frozenset({NOT_FOUND, 408, 429, 503})
_EXCERPT_CHARACTERS: Final = 200


class RegistryClientError(Exception):
    """The registry rejected a request, or is unavailable.

    ``status`` is the HTTP status, 0 without a response; ``code`` is the registry's ``error_code``. An error that is
    neither ``retriable`` nor ``fatal`` means that the schema id of a record does not exist.
    """

    def __init__(self, message: str, status: int = 0, code: int = 0, *, fatal: bool = False) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.retry_after_seconds = 0.0
        """What the response asked for with ``Retry-After``."""
        self._fatal = fatal

    @property
    def missing(self) -> bool:
        """True if the registry itself says that the subject, version or schema does not exist. A plain 404 may come
        from a gateway or a wrong path."""
        return self.code // 100 == NOT_FOUND

    @property
    def retriable(self) -> bool:
        """True if the same request may succeed later."""
        transient = self.status in (0, NOT_FOUND) or is_transient(self.status)
        return transient and not self.missing and not self._fatal

    @property
    def fatal(self) -> bool:
        """True if no retry helps and no record is at fault: wrong credentials, or an incompatible schema."""
        return self._fatal or not (self.retriable or self.code == SCHEMA_NOT_FOUND)


class RestService:
    """Sends requests to one registry. It blocks, and is safe to share between threads."""

    def __init__(self, config: RegistryConfig) -> None:
        """Raises ``ConfigError`` for a certificate or key that cannot be used."""
        self._config = config
        try:
            context = None if config.tls is None else config.tls()
        except ConfigError as error:
            raise ConfigError(f"the ssl.* settings of the schema registry: {error}") from None
        self._clients = [
            HttpClient(
                endpoint,
                connect_seconds=config.connect_seconds,
                read_seconds=config.read_seconds,
                tls=None if context is None else lambda: context,
                proxy=lambda url: config.proxy or environment_proxy(url),
            )
            for endpoint in config.endpoints
        ]
        """The address that answered last comes first. The list is replaced, never changed."""

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Return the JSON of a successful response. Raises ``RegistryClientError``."""
        data = None if body is None else json.dumps(body).encode()
        config = self._config
        backoff = Backoff(config.retry_wait_seconds, config.retry_wait_seconds_max, jitter=(0.0, 1.0))
        for _ in range(config.retries_max):
            try:
                return self._attempt(method, path, data)
            except RegistryClientError as error:
                if not error.retriable or not _is_safe_to_repeat(method, error):
                    raise
                asked_seconds = min(error.retry_after_seconds, config.retry_wait_seconds_max)
            sleep(max(backoff.next_seconds(), asked_seconds))
        return self._attempt(method, path, data)

    def _attempt(self, method: str, path: str, data: bytes | None) -> Any:
        """Try each address in turn until one answers for the registry."""
        clients, headers = self._clients, self._headers()
        failures: list[RegistryClientError] = []
        for index, client in enumerate(clients):
            try:
                answer = _exchange(client, method, path, data, headers)
            except RegistryClientError as error:
                answered = error.status != 0 and not error.retriable
                if answered or len(clients) == 1 or not _is_safe_to_repeat(method, error):
                    raise
                failures.append(error)
            else:
                self._clients = clients[index:] + clients[:index]
                return answer
        # One address with a wrong certificate does not make the outage of another permanent.
        last = max(reversed(failures), key=lambda failure: failure.retriable)
        combined = RegistryClientError("; ".join(map(str, failures)), last.status, last.code, fatal=last.fatal)
        combined.retry_after_seconds = last.retry_after_seconds
        raise combined

    def _headers(self) -> dict[str, str]:
        headers = {"Accept": MEDIA_TYPE, "Content-Type": MEDIA_TYPE, **self._config.headers}
        if self._config.bearer_token is not None:
            try:
                headers["Authorization"] = f"Bearer {self._config.bearer_token()}"
            except (AuthenticationError, ConnectionError) as error:
                fatal = isinstance(error, AuthenticationError)
                raise RegistryClientError(f"no bearer token for the schema registry: {error}", fatal=fatal) from None
        return headers


def _exchange(client: HttpClient, method: str, path: str, data: bytes | None, headers: dict[str, str]) -> Any:
    unavailable = f"the schema registry {client.url} cannot be queried"
    try:
        response = client.request(method, path, data, headers)
    except TransportError as error:
        is_untrusted = any(sign in str(error) for sign in ("signed certificate", "local issuer certificate"))
        advice = "; its authority must be in schema.registry.ssl.truststore.location" if is_untrusted else ""
        raise RegistryClientError(f"{unavailable}: {error}{advice}", fatal=error.permanent) from error
    if not response.ok:
        raise _rejection(f"{method} {path.partition('?')[0]}", client.url, response)
    try:
        return json.loads(response.body) if response.status != 204 else None
    except ValueError, RecursionError:
        raise RegistryClientError(f"{unavailable}: its response is not valid JSON: {_excerpt(response)}") from None


def _rejection(request: str, url: str, response: Response) -> RegistryClientError:
    try:
        fields = json.loads(response.body)
        message, code = fields["message"], int(fields.get("error_code", response.status))
    except ValueError, KeyError, TypeError, RecursionError:
        message, code = f"{url} answers {response.status_text} {_excerpt(response)}".rstrip(), response.status
    error = RegistryClientError(f"{request}: {message}", response.status, code)
    if (retry_after := response.headers.get("retry-after", "")).isdecimal():
        error.retry_after_seconds = float(retry_after)
    return error


def _excerpt(response: Response) -> str:
    return " ".join(response.body[:_EXCERPT_CHARACTERS].decode(errors="replace").split())


def _is_safe_to_repeat(method: str, error: RegistryClientError) -> bool:
    """Return False for a deletion that may have taken effect: repeated, it would fail or delete the next version."""
    if method != "DELETE" or error.status in _NOT_CARRIED_OUT:
        return True
    return error.status == 0 and not (isinstance(error.__cause__, TransportError) and error.__cause__.sent)
