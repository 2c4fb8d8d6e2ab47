"""Speaks to an SQL server, Ottla's or ksqlDB's: statements to `/ksql`, queries to `/query-stream`."""

from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import closing, contextmanager
from typing import Any, Final

import msgspec

from ottla.cli.options import Failure
from ottla.cli.service_address import ServiceAddress
from ottla.cli.service_login import service_login
from ottla.runtime.http_client import HttpClient, Response, StreamedResponse, TransportError

CONNECT_SECONDS: Final = 10.0
READ_SECONDS: Final = 60.0
ASSERT_SECONDS: Final = 660.0
"""An ASSERT may wait for 10 minutes."""
RECORDS_SKIPPED: Final = 42200
WITH_TOMBSTONES: Final = "application/vnd.ottla.changes.v1, application/vnd.ksqlapi.delimited.v1"
"""ksqlDB knows only the second type, which has no tombstones."""
_SERVER: Final = ServiceAddress(name="an SQL server", option="--server", start_commands="`ottla sql start`")
_PLAIN: Final = msgspec.json.Decoder()
_EXACT: Final = msgspec.json.Decoder(float_hook=lambda digits: msgspec.Raw(digits.encode()))

Settings = Mapping[str, str]


class StatementError(Failure):
    """An error that the server told."""


class IncompleteResult(StatementError):
    """The query has ended and all its rows have arrived, but it has skipped records."""


class Tombstone(list[Any]):
    """The row of a deleted key: all other columns are None."""


class SqlClient:
    """One server. ``url`` may hold a name and a password."""

    def __init__(self, url: str, config: Settings | None = None) -> None:
        """``config`` has the settings of a Kafka client, whose credentials the server may need."""
        endpoint = _SERVER.parse(url)
        login = service_login(endpoint.url, config or {})
        self._http = login.client(endpoint, connect_seconds=CONNECT_SECONDS, read_seconds=READ_SECONDS)
        self._patient = login.client(endpoint, connect_seconds=CONNECT_SECONDS, read_seconds=ASSERT_SECONDS)
        self.address = endpoint.url.rstrip("/")

    def info(self) -> Mapping[str, Any]:
        """Return what the server says of itself."""
        with self._request("GET", "/info", None) as response:
            return msgspec.json.decode(response.read().body)["KsqlServerInfo"]  # type: ignore[no-any-return]

    def run(self, text: str, properties: Settings, variables: Settings, *, waits: bool = False) -> list[dict[str, Any]]:
        """Run statements. Return their entities. ``waits``: they have a timeout of their own."""
        body = {"ksql": text, "streamsProperties": properties, "sessionVariables": variables}
        with self._request("POST", "/ksql", body, self._patient if waits else None) as response:
            return msgspec.json.decode(response.read().body)  # type: ignore[no-any-return]

    def query(
        self,
        text: str,
        properties: Settings,
        variables: Settings,
        *,
        tombstones: bool = False,
        warn: Callable[[str], None] | None = None,
    ) -> Generator[Any]:
        """Yield the header of a query, then its rows as they come. The query ends when the generator is closed.

        A DECIMAL is a ``msgspec.Raw`` with all its digits. ``warn`` gets each warning about the result.
        """
        body = {"sql": text, "properties": properties, "sessionVariables": variables}
        path = "/query-stream?keepalive=true"  # Without empty lines, a proxy would end an idle query.
        if warn is not None:
            path += "&warnings=true"
        with closing(self._lines(path, body, WITH_TOMBSTONES if tombstones else None)) as lines:
            header = msgspec.json.decode(next(lines, b"null"))
            if header is None:
                raise StatementError("the server terminated the query before its first row")
            yield header
            decoders = [_EXACT if "DECIMAL" in name else _PLAIN for name in header["columnTypes"]]
            for line in lines:
                if warn is not None and line.startswith(b'{"warnings"'):
                    for warning in msgspec.json.decode(line)["warnings"]:
                        warn(warning["message"])
                    continue
                sent = msgspec.json.decode(line, type=list[msgspec.Raw] | dict[str, list[msgspec.Raw]])
                kind, cells = (Tombstone, sent["tombstone"]) if isinstance(sent, dict) else (list, sent)
                yield kind(decoder.decode(cell) for decoder, cell in zip(decoders, cells, strict=True))

    def print_topic(self, text: str, properties: Settings, variables: Settings) -> Generator[str]:
        """Yield the lines of a PRINT statement as they come."""
        body = {"ksql": text, "streamsProperties": properties, "sessionVariables": variables}
        with closing(self._lines("/query", body)) as lines:
            for line in lines:
                yield line.decode(errors="replace").rstrip("\r\n")

    def _lines(self, path: str, body: Any, accept: str | None = None) -> Generator[bytes]:
        """Yield the lines of a streamed response that are not empty. Raises ``StatementError`` for an error in it."""
        with self._request("POST", path, body, accept=accept) as response:
            try:
                for line in response.lines():
                    if line.startswith(b"{") and "error_code" in (found := msgspec.json.decode(line)):
                        kind = IncompleteResult if found["error_code"] == RECORDS_SKIPPED else StatementError
                        raise kind(str(found.get("message")))
                    if line.strip():
                        yield line
            except TransportError as error:
                raise StatementError(f"the server terminated the query: {error}") from None

    @contextmanager
    def _request(
        self, method: str, path: str, body: Any, http: HttpClient | None = None, *, accept: str | None = None
    ) -> Iterator[StreamedResponse]:
        """Send a request and yield its successful response. Raises ``Failure``."""
        data = None if body is None else msgspec.json.encode(body)
        headers = {"Content-Type": "application/json"} | ({"Accept": accept} if accept else {})
        try:
            with (http or self._http).stream(method, path, data, headers) as response:
                if response.status != 200:
                    raise self._rejection(response.read())
                yield response
        except TransportError as error:
            raise _SERVER.failure(self.address, error) from None

    def _rejection(self, response: Response) -> StatementError:
        try:
            return StatementError(str(msgspec.json.decode(response.body)["message"]))
        except (msgspec.DecodeError, KeyError, TypeError):
            return StatementError(f"{self.address} answers {response.status_text}")
