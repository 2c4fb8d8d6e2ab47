"""Gets tokens from an identity provider with a client's id and secret (RFC 6749, section 4.4), for SASL/OAUTHBEARER
and for schema registries."""

import asyncio
import threading
from collections.abc import Callable
from time import monotonic
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

import msgspec

from ottla.client._errors import AuthenticationError, ConfigError, ErrorCode
from ottla.runtime.http_client import Endpoint, HttpClient, TransportError, basic_auth, is_transient, parse_endpoint

if TYPE_CHECKING:
    from ssl import SSLContext

_RENEW_AT: Final = 0.8
"""The fraction of a token's lifetime after which a new one is requested."""
_TIMEOUT_SECONDS: Final = 8.0
"""Shorter than the time in which a connection to a broker must be complete, since the token is a part of that."""


class ClientCredentials:
    """Requests tokens from ``url``. Pass an instance to ``OAuthBearer`` as ``token``."""

    def __init__(
        self, url: str, client_id: str, client_secret: str, *, scope: str = "", tls: "Callable[[], SSLContext]"
    ) -> None:
        """``tls`` makes the context for an https URL. Raises ``ConfigError`` for an address that is not HTTP."""
        if not url.startswith(("https://", "http://")):
            raise ConfigError(f"the token endpoint {url!r} is not an https:// URL")
        try:
            endpoint = Endpoint(parse_endpoint(url).url, basic_auth(client_id, client_secret))
        except ValueError as error:
            raise ConfigError(f"the token endpoint {error}") from None
        self._http = HttpClient(endpoint, connect_seconds=_TIMEOUT_SECONDS, read_seconds=_TIMEOUT_SECONDS, tls=tls)
        self._form = urlencode({"grant_type": "client_credentials"} | ({"scope": scope} if scope else {})).encode()
        self._lock = threading.Lock()
        self._waiting = asyncio.Lock()
        """Keeps the connections of a client from taking a thread each."""
        self._token, self._renew_at = "", 0.0

    async def __call__(self) -> str:
        """Return ``token()`` without blocking the event loop."""
        async with self._waiting:
            return self._token if monotonic() < self._renew_at else await asyncio.to_thread(self.token)

    def token(self) -> str:
        """Return a token that is still valid for a while. Raises ``AuthenticationError`` and ``ConnectionError``."""
        with self._lock:
            if monotonic() >= self._renew_at:
                requested_at = monotonic()
                self._token, lifetime = self._request()
                self._renew_at = requested_at + lifetime * _RENEW_AT
            return self._token

    def _request(self) -> tuple[str, float]:
        """Request a token. Return it with the number of seconds for which it is valid."""
        failed = f"{self._http.url} returned no token"
        headers = {"Accept": "application/json", "Content-Type": "application/x-www-form-urlencoded"}
        try:
            response = self._http.request("POST", body=self._form, headers=headers)
        except TransportError as error:
            raise (_refused if error.permanent else ConnectionError)(f"{failed}: {error}") from None
        if not response.ok:
            message = f"{failed}: {response.status_text} {response.body[:500].decode(errors='replace')}".rstrip()
            # An outage of the provider says nothing about the credentials.
            raise (ConnectionError if is_transient(response.status) else _refused)(message)
        try:
            answer = msgspec.json.decode(response.body)
            return str(answer["access_token"]), float(answer.get("expires_in", 0))
        except (ValueError, TypeError, KeyError):
            raise _refused(f"{failed}: its response is not JSON with an access_token") from None


def _refused(message: str) -> AuthenticationError:
    return AuthenticationError(ErrorCode.SASL_AUTHENTICATION_FAILED, message)
