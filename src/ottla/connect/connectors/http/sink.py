"""The HTTP sink: sends one request at a time, retries it, and applies ``behavior.on.error``."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from time import monotonic
from typing import Final

from ottla.connect.api import (
    ConfigError,
    Remote,
    RetriableError,
    Setting,
    SinkConnector,
    SinkContext,
    SinkRecord,
    Values,
)
from ottla.connect.api.connector import ErasureUse, KeyUse
from ottla.connect.api.connector_settings import ERRORS_TOLERANCE
from ottla.connect.connectors.http import settings
from ottla.connect.connectors.http.oauth import Tokens
from ottla.connect.connectors.http.reporter import Reporter, report_topics, reporter_errors, reporter_files
from ottla.connect.connectors.http.requests import Part, Request, Requests
from ottla.connect.connectors.http.settings import SETTINGS, TRANSPORT, parse_headers, status_codes
from ottla.connect.connectors.http_sinks.resumable import ResumableTask
from ottla.runtime.http_client import Response, TransportError, basic_auth, parse_endpoint

_CREDENTIALS: Final = {
    "BASIC": (settings.CONNECTION_USER,),
    "OAUTH2": (settings.OAUTH2_TOKEN_URL, settings.OAUTH2_CLIENT_ID, settings.OAUTH2_CLIENT_SECRET),
}
_RECORD_FAULTS: Final = (400, 409, 413, 422)
_URL_FAULTS: Final = (404, 410, 414)
"""These are a record's fault only if its data is in the URL."""
_PUT_SECONDS: Final = 2.0
_REQUESTS_PER_PUT_MAX: Final = 128
_RETRY_AFTER_SECONDS_MAX: Final = 3600


class HttpSinkConnector(SinkConnector):
    """Sends records to an HTTP API, singly or in batches."""

    settings = SETTINGS

    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from TRANSPORT.errors(config)
        yield from reporter_errors(config)
        if settings.HTTP_API_URL in config:
            try:
                Requests(config)
            except ConfigError as error:
                yield error
        parsers: dict[Setting[str], Callable[[str], object]] = {
            settings.HEADERS: partial(parse_headers, separator=config[settings.HEADER_SEPARATOR]),
            settings.OAUTH2_CLIENT_HEADERS: partial(
                parse_headers, separator=config[settings.OAUTH2_CLIENT_HEADER_SEPARATOR]
            ),
            settings.OAUTH2_TOKEN_URL: parse_endpoint,
        }
        for setting, parse in parsers.items():
            try:
                if config[setting]:
                    parse(config[setting])
            except ValueError as error:
                yield ConfigError(setting.name, str(error))
        for auth_type, credentials in _CREDENTIALS.items():
            for setting in credentials:
                if config[settings.AUTH_TYPE] == auth_type and not config[setting]:
                    yield ConfigError(setting.name, f"auth.type={auth_type} needs this setting")
                elif config[settings.AUTH_TYPE] != auth_type and config[setting]:
                    config.warnings.append(f"{setting} has no effect: auth.type is not {auth_type}")

    def confine(self, config: Values) -> Iterator[Remote]:
        yield Remote.of_url("http.api.url", Requests(config).url.origin.url)
        if config[settings.OAUTH2_TOKEN_URL]:
            yield Remote.of_url("oauth2.token.url", config[settings.OAUTH2_TOKEN_URL])
        yield from TRANSPORT.remotes(config)

    def files(self, config: Values) -> list[tuple[str, str]]:
        return TRANSPORT.files(config) + reporter_files(config)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        templates = (
            config[setting]
            for setting in (settings.HTTP_API_URL, settings.REGEX_REPLACEMENTS, settings.BATCH_KEY_PATTERN)
        )
        return "used" if any("${key}" in template for template in templates) else "ignored"

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        deletes = config[settings.BEHAVIOR_ON_NULL_VALUES] == "delete"
        return "deletes" if deletes and "${key}" in config[settings.HTTP_API_URL] else "none"

    def open(self, config: Values, context: SinkContext) -> "HttpTask":
        return HttpTask(config, context)


class HttpTask(ResumableTask[Request]):
    """All records of a ``put`` are delivered or reported when it returns."""

    def __init__(self, config: Values, context: SinkContext) -> None:
        super().__init__(context)
        self.records_max = config[settings.BATCH_MAX_SIZE]
        self._config = config
        self._requests = Requests(config)
        self._retried_codes = status_codes(config[settings.RETRY_ON_STATUS_CODES])
        client = partial(
            TRANSPORT.client,
            config=config,
            context=context,
            check_hostname=config[settings.HTTPS_HOST_VERIFIER_ENABLED],
        )
        self._client = client(self._requests.url.origin)
        self._headers = {"Content-Type": self._requests.content_type}
        self._headers |= parse_headers(config[settings.HEADERS], config[settings.HEADER_SEPARATOR])
        self._tokens = None
        if config[settings.AUTH_TYPE] == "BASIC":
            self._headers["Authorization"] = basic_auth(
                config[settings.CONNECTION_USER], config[settings.CONNECTION_PASSWORD]
            )
        elif config[settings.AUTH_TYPE] == "OAUTH2":
            self._tokens = Tokens(config, client(parse_endpoint(config[settings.OAUTH2_TOKEN_URL])))
        self._reporter = Reporter(config, context) if report_topics(config) else None

    def put(self, records: Sequence[SinkRecord]) -> None:
        started = monotonic()
        super().put(records)
        if self._reporter is not None:
            self._reporter.flush()
        # A crash repeats the requests since the last commit, so a put only grows while the server is fast.
        batch_size, is_fast = self._config[settings.BATCH_MAX_SIZE], monotonic() - started < _PUT_SECONDS
        batches = (self.records_max or 0) // batch_size
        self.records_max = batch_size * (min(2 * batches, _REQUESTS_PER_PUT_MAX) if is_fast else max(batches // 2, 1))

    def plan(self, records: Sequence[SinkRecord]) -> Iterator[Request]:
        return self._requests.batched(self._parts(records))

    def step(self) -> None:
        request = self.pending[0]
        may_retry, backoff_ms = (
            self.retries < self._config[settings.MAX_RETRIES],
            self._config[settings.RETRY_BACKOFF_MS],
        )
        try:
            response = self._send(request)
        except TransportError as error:
            # An outage is never a reason to skip records.
            message = f"{request.method} {self._client.url}: {error}"
            if may_retry and not error.permanent:
                raise RetriableError(message, backoff_ms=backoff_ms) from None
            raise ConnectionError(message) from None
        if not response.ok:
            # Without the path and the query, which may have a secret.
            message = f"{request.method} {self._client.url}: {response.excerpt}"
            if may_retry and response.status in self._retried_codes:
                raise RetriableError(message, backoff_ms=max(backoff_ms, _retry_after_ms(response)))
            self._refused(request, response, message)
        elif self._reporter is not None:
            self._reporter.delivered(request.records, response)
        self.pending.popleft()

    def close(self) -> None:
        self._client.close()
        if self._reporter is not None:
            self._reporter.close()

    def _parts(self, records: Sequence[SinkRecord]) -> Iterator[Part]:
        on_null = self._config[settings.BEHAVIOR_ON_NULL_VALUES]
        for record in records:
            if record.value is not None or on_null == "delete":
                try:
                    yield self._requests.part(record)
                except (ValueError, TypeError) as error:
                    self._invalid(record, error)
            elif on_null == "fail":
                self._invalid(record, ValueError("the value is null, and behavior.on.null.values is fail"))
            elif on_null == "log":
                self.log_skipped(record, "the value is null")

    def _send(self, request: Request) -> Response:
        send = partial(self._client.request, request.method, request.target, request.body)
        if self._tokens is None:
            return send(self._headers)
        response = send(self._headers | {"Authorization": self._tokens.authorization()})
        if response.status != 401:
            return response
        self._tokens.discard()
        return send(self._headers | {"Authorization": self._tokens.authorization()})

    def _invalid(self, record: SinkRecord, error: Exception) -> None:
        if self._reporter is not None:
            self._reporter.invalid(record, str(error))
        self._skip_or_fail([record], error, is_bad_record=True)

    def _refused(self, request: Request, response: Response, message: str) -> None:
        if self._reporter is not None:
            url = self._client.url + request.target.partition("?")[0]
            self._reporter.refused(request.records, message, url, request.body, response)
        is_bad_url = response.status in _URL_FAULTS and self._requests.url.has_variables
        is_bad_record = response.status in _RECORD_FAULTS or is_bad_url
        error = ValueError(message) if is_bad_record else ConnectionError(message)
        self._skip_or_fail(request.records, error, is_bad_record=is_bad_record)

    def _skip_or_fail(self, records: Sequence[SinkRecord], error: Exception, *, is_bad_record: bool) -> None:
        behavior = self._config[settings.BEHAVIOR_ON_ERROR]
        if behavior == "fail" and self._reporter is not None:
            self._reporter.flush()
        if behavior == "fail" and not is_bad_record:
            raise error
        for record in records:
            if behavior == "fail" or self._config[ERRORS_TOLERANCE] == "all":
                self.report(record, error)
            else:
                self.drop(record, error, "behavior.on.error")
            if behavior == "log":
                self.log_skipped(record, str(error))


def _retry_after_ms(response: Response) -> int:
    seconds = response.headers.get("retry-after", "").strip()
    return 1000 * min(int(seconds[:9]), _RETRY_AFTER_SECONDS_MAX) if seconds.isdecimal() else 0
