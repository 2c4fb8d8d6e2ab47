"""Requests to the REST APIs of Connect and SQL, from the event loop."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, contextmanager
from functools import partial
from typing import Any, Final

import msgspec

from ottla.console.tokens import resending
from ottla.runtime.http_client import Endpoint, HttpClient, Response, StreamedResponse, TransportError
from ottla.services.http import JSON, HttpError
from ottla.services.security.peers import Peers

CONNECT_SECONDS: Final = 5.0
READ_SECONDS: Final = 100.0
"""Longer than the 90 seconds after which Kafka Connect reports a timeout itself."""
STREAMS_MAX: Final = 64
EXCERPT_BYTES: Final = 200


class RestClient:
    """The client of one service. Its failures are ``HttpError`` with the service's status and message."""

    def __init__(self, name: str, endpoint: Endpoint, threads: Executor, peers: Peers) -> None:
        self._name = name
        self._new_client = partial(HttpClient, endpoint, connect_seconds=CONNECT_SECONDS, tls=peers.context)
        self._http = self._new_client(read_seconds=READ_SECONDS)
        self._threads = threads
        self._streams = 0
        # Any request of a session lets its streams continue with the current token.
        # A stream can outlast ``threads``.
        send_token = partial(asyncio.to_thread, self._http.request, "GET", "/info")
        self._send_token = None if endpoint.current_headers is None else send_token

    async def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Return the JSON of a successful response; ``null`` if it has no body."""
        send = partial(self._http.request, method, path, body, {"Content-Type": JSON, "Accept": JSON})
        with self._transport_errors():
            response = await asyncio.get_running_loop().run_in_executor(self._threads, send)
        if not response.ok:
            raise self._rejection(response)
        return response.body or b"null"

    async def json(self, method: str, path: str, body: Any = None) -> Any:
        """Send a value as JSON, and return the decoded response."""
        content = await self.request(method, path, None if body is None else msgspec.json.encode(body))
        try:
            return msgspec.json.decode(content)
        except msgspec.DecodeError:
            raise HttpError(502, f"the response of {self._name} is not valid JSON") from None

    @asynccontextmanager
    async def stream(
        self, path: str, body: Any, accept: str, *, read_seconds: float | None = None
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        """POST a value, and yield the lines of the response. Leaving the block closes the connection.

        ``read_seconds`` replaces the usual time to wait for the beginning of the response.
        """
        if self._streams >= STREAMS_MAX:
            raise HttpError(429, f"the console is already running {STREAMS_MAX} queries")
        # A read may block for as long as a topic is idle, so each stream has its own thread.
        thread, opened = ThreadPoolExecutor(1, "console-stream"), ExitStack()
        in_thread = partial(asyncio.get_running_loop().run_in_executor, thread)
        http = self._http if read_seconds is None else self._new_client(read_seconds=read_seconds)
        request = http.stream("POST", path, msgspec.json.encode(body), {"Content-Type": JSON, "Accept": accept})
        response: StreamedResponse | None = None

        async def read(lines: Iterator[bytes]) -> AsyncIterator[bytes]:
            while (line := await in_thread(next, lines, None)) is not None:
                if line.strip():
                    yield line

        self._streams += 1
        try:
            with self._transport_errors():
                response = await in_thread(opened.enter_context, request)
                if response.status != 200:
                    raise self._rejection(await in_thread(response.read))
                async with resending(self._send_token):
                    yield read(response.lines())
        finally:
            self._streams -= 1
            if response is not None:
                response.interrupt()
            thread.submit(opened.close)
            thread.shutdown(wait=False)

    @contextmanager
    def _transport_errors(self) -> Iterator[None]:
        try:
            yield
        except TransportError as error:
            raise HttpError(502, f"{self._name} at {self._http.url} is not reachable: {error}") from None

    def _rejection(self, response: Response) -> HttpError:
        status = response.status if response.status >= 400 else 502
        try:
            return HttpError(status, str(msgspec.json.decode(response.body)["message"]))
        except msgspec.DecodeError, KeyError, TypeError:
            excerpt = response.body[:EXCERPT_BYTES].decode(errors="replace")
            return HttpError(status, f"{self._name} responded with {response.status_text} {excerpt}".rstrip())
