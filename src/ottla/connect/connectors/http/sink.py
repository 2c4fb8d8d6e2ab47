"""The HTTP sink: sends one request at a time, retries it, and applies ``behavior.on.error``."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from time import monotonic
from typing import Final

from ottla.connect.api import ConfigError, Remote, RetriableError, SinkConnector, SinkContext, SinkRecord, Values
from ottla.connect.api.connector import KeyUse
from ottla.connect.connectors.http.oauth import Tokens
from ottla.connect.connectors.http.reporter import Reporter, report_topics, reporter_errors, reporter_files
from ottla.connect.connectors.http.requests import Part, Request, Requests
from ottla.connect.connectors.http.settings import SETTINGS, TRANSPORT, parse_headers, status_codes
from ottla.connect.connectors.http_sinks.resumable import ResumableTask
from ottla.runtime.http_client import Response, TransportError, basic_auth, parse_endpoint

_CREDENTIALS: Final = {
    "BASIC": ("connection.user",),
    "OAUTH2": ("oauth2.token.url", "oauth2.client.id", "oauth2.client.secret"),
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
        if "http.api.url" in config:
            try:
                Requests(config)
            except ConfigError as error:
                yield error
        parsers: dict[str, Callable[[str], object]] = {
            "headers": partial(parse_headers, separator=config["header.separator"]),
            "oauth2.client.headers": partial(parse_headers, separator=config["oauth2.client.header.separator"]),
            "oauth2.token.url": parse_endpoint,
        }
        for name in filter(config.__getitem__, parsers):
            try:
                parsers[name](config[name])
            except ValueError as error:
                yield ConfigError(name, str(error))
        for auth_type, names in _CREDENTIALS.items():
            for name in names:
                if config["auth.type"] == auth_type and not config[name]:
                    yield ConfigError(name, f"auth.type={auth_type} needs this setting")
                elif config["auth.type"] != auth_type and config[name]:
                    config.warnings.append(f"{name} has no effect: auth.type is not {auth_type}")

    def confine(self, config: Values) -> Iterator[Remote]:
        yield Remote.of_url("http.api.url", Requests(config).url.origin.url)
        if config["oauth2.token.url"]:
            yield Remote.of_url("oauth2.token.url", config["oauth2.token.url"])
        yield from TRANSPORT.remotes(config)

    def files(self, config: Values) -> list[tuple[str, str]]:
        return TRANSPORT.files(config) + reporter_files(config)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        templates = (config[name] for name in ("http.api.url", "regex.replacements", "batch.key.pattern"))
        return "used" if any("${key}" in template for template in templates) else "ignored"

    def open(self, config: Values, context: SinkContext) -> "HttpTask":
        return HttpTask(config, context)


class HttpTask(ResumableTask[Request]):
    """All records of a ``put`` are delivered or reported when it returns."""

    def __init__(self, config: Values, context: SinkContext) -> None:
        super().__init__(context)
        self.records_max = config["batch.max.size"]
        self._config = config
        self._requests = Requests(config)
        self._retried_codes = status_codes(config["retry.on.status.codes"])
        client = partial(
            TRANSPORT.client, config=config, context=context, check_hostname=config["https.host.verifier.enabled"]
        )
        self._client = client(self._requests.url.origin)
        self._headers = {"Content-Type": self._requests.content_type}
        self._headers |= parse_headers(config["headers"], config["header.separator"])
        self._tokens = None
        if config["auth.type"] == "BASIC":
            self._headers["Authorization"] = basic_auth(config["connection.user"], config["connection.password"])
        elif config["auth.type"] == "OAUTH2":
            self._tokens = Tokens(config, client(parse_endpoint(config["oauth2.token.url"])))
        self._reporter = Reporter(config, context) if report_topics(config) else None

    def put(self, records: Sequence[SinkRecord]) -> None:
        started = monotonic()
        super().put(records)
        if self._reporter is not None:
            self._reporter.flush()
        # A crash repeats the requests since the last commit, so a put only grows while the server is fast.
        batch_size, is_fast = self._config["batch.max.size"], monotonic() - started < _PUT_SECONDS
        batches = (self.records_max or 0) // batch_size
        self.records_max = batch_size * (min(2 * batches, _REQUESTS_PER_PUT_MAX) if is_fast else max(batches // 2, 1))

    def plan(self, records: Sequence[SinkRecord]) -> Iterator[Request]:
        return self._requests.batched(self._parts(records))

    def step(self) -> None:
        request = self.pending[0]
        may_retry, backoff_ms = self.retries < self._config["max.retries"], self._config["retry.backoff.ms"]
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
        on_null = self._config["behavior.on.null.values"]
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
        behavior = self._config["behavior.on.error"]
        if behavior == "fail" and self._reporter is not None:
            self._reporter.flush()
        if behavior == "fail" and not is_bad_record:
            raise error
        for record in records:
            if behavior == "fail" or self._config["errors.tolerance"] == "all":
                self.report(record, error)
            else:
                self.context.dropped("behavior.on.error")
            if behavior == "log":
                self.log_skipped(record, str(error))


def _retry_after_ms(response: Response) -> int:
    seconds = response.headers.get("retry-after", "").strip()
    return 1000 * min(int(seconds[:9]), _RETRY_AFTER_SECONDS_MAX) if seconds.isdecimal() else 0
