"""Speaks to an SQL server, Ottla's or ksqlDB's: statements to `/ksql`, queries to `/query-stream`."""

from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import closing, contextmanager
from typing import Any, Final

import msgspec

from ottla.cli.options import Failure
from ottla.cli.service_address import ServiceAddress
from ottla.cli.service_login import service_login
from ottla.runtime.http_client import HttpClient, Response, StreamedResponse, TransportError
from ottla.sql.scripts.requests import ASSERT_SECONDS, RECORDS_SKIPPED, WITH_TOMBSTONES, Entity, Request, error_in

CONNECT_SECONDS: Final = 10.0
READ_SECONDS: Final = 60.0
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

    def run(self, text: str, properties: Settings, variables: Settings, *, waits: bool = False) -> list[Entity]:
        """Run statements outside of a session. ``waits``: they have a timeout of their own."""
        request = Request(kind="statement", text=text, properties=properties, variables=variables, waits=waits)
        return self.execute(request)

    def query(self, text: str, properties: Settings, variables: Settings) -> Generator[Any]:
        """Run a query outside of a session, as ``rows`` does."""
        request = Request(kind="query", text=text, properties=properties, variables=variables, wants_warnings=False)
        return self.rows(request)

    def execute(self, request: Request) -> list[Entity]:
        """Return the entities with which the server answers a statement."""
        http = self._patient if request.waits else None
        with self._request("POST", request.path, request.body, http) as response:
            return msgspec.json.decode(response.read().body)  # type: ignore[no-any-return]

    def rows(
        self, request: Request, *, tombstones: bool = False, warn: Callable[[str], None] | None = None
    ) -> Generator[Any]:
        """Yield the header of a query, then its rows as they come. The query ends when the generator is closed.

        A DECIMAL is a ``msgspec.Raw`` with all its digits. ``warn`` gets each warning about the result.
        """
        with closing(self._lines(request, WITH_TOMBSTONES if tombstones else None)) as lines:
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

    def printed_lines(self, request: Request) -> Generator[str]:
        """Yield the lines of a PRINT statement as they come."""
        with closing(self._lines(request)) as lines:
            for line in lines:
                yield line.decode(errors="replace").rstrip("\r\n")

    def _lines(self, request: Request, accept: str | None = None) -> Generator[bytes]:
        """Yield the lines of a streamed response that are not empty. Raises ``StatementError`` for an error in it."""
        with self._request("POST", request.path, request.body, accept=accept) as response:
            try:
                for line in response.lines():
                    if (found := error_in(line)) is not None:
                        kind = IncompleteResult if found.code == RECORDS_SKIPPED else StatementError
                        raise kind(found.message)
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
        except msgspec.DecodeError, KeyError, TypeError:
            return StatementError(f"{self.address} answers {response.status_text}")
