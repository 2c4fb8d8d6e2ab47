"""HTTP/2 on a real socket, with a client that controls each frame. Covers: services/http2, services/http_versions."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager

import pytest
from h2 import events
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from ottla.cli.launch.services_process import open_socket
from ottla.connect.rest.api import write_error
from ottla.services import server
from ottla.services.http import HttpLimits, application
from ottla.services.server import ServiceServer, ServiceSocket

WINDOW = 65_535
CHUNK = b"x" * 10_000


class Service:
    def __init__(self, limits: HttpLimits) -> None:
        handlers = {"/echo": self._echo, "/endless": self._endless, "/held": self._held, "/broken": self._broken}
        routes = [Route(path, handler, methods=["GET", "POST"]) for path, handler in handlers.items()]
        self.app = application(routes, write_error, limits=limits)
        self.produced_bytes = 0
        self.ended, self.released = asyncio.Event(), asyncio.Event()
        self.socket = open_socket("127.0.0.1", 0)
        self.server = ServiceServer([ServiceSocket("test", self.socket, lambda: self, write_error)], limits)

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def _echo(self, request: Request) -> Response:
        return Response(request.url.query.encode() + await request.body())

    async def _held(self, request: Request) -> Response:
        await self.released.wait()
        return await self._echo(request)

    async def _endless(self, _: Request) -> Callable[..., Awaitable[None]]:
        async def chunks() -> AsyncIterator[bytes]:
            while True:
                self.produced_bytes += len(CHUNK)
                yield CHUNK
                await asyncio.sleep(0)

        async def respond(*arguments: object) -> None:
            await StreamingResponse(chunks())(*arguments)
            self.ended.set()

        return respond

    async def _broken(self, _: Request) -> Response:
        async def chunks() -> AsyncIterator[bytes]:
            yield b"first"
            raise ValueError("broken")

        return StreamingResponse(chunks())


class Client:
    """Opens the window of a response only when a test does."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.h2 = H2Connection()
        self.h2.initiate_connection()
        self.h2.increment_flow_control_window(2**30)
        self.statuses: dict[int, int] = {}
        self.bodies: dict[int, bytes] = defaultdict(bytes)
        self.ends: dict[int, int | None] = {}
        """The error code of each stream that has ended; None without a reset."""
        self.pongs = 0
        self.terminated = False

    def begin(self, path: str, method: str = "GET", authority: str = "localhost", **headers: str) -> int:
        stream = self.h2.get_next_available_stream_id()
        pseudo = {":method": method, ":path": path, ":scheme": "http", ":authority": authority}
        self.h2.send_headers(stream, [*pseudo.items(), *headers.items()], end_stream=method != "POST")
        return stream

    async def upload(self, stream: int, body: bytes) -> None:
        while body:
            await self.until(lambda: self.h2.local_flow_control_window(stream) > 0)
            size = min(self.h2.local_flow_control_window(stream), 16_384)
            self.h2.send_data(stream, body[:size])
            body = body[size:]

    async def response(self, stream: int) -> tuple[int, bytes]:
        await self.until(lambda: stream in self.ends)
        return self.statuses[stream], self.bodies[stream]

    async def settle(self) -> None:
        """Give the server 20 turns of its loop."""
        for _ in range(20):
            self.h2.ping(b"12345678")
            await self.until(lambda pongs=self.pongs: self.pongs > pongs)

    async def until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self.writer.write(self.h2.data_to_send())
            data = await self.reader.read(2**16)
            assert data, "the server closed the connection"
            for event in self.h2.receive_data(data):
                match event:
                    case events.ResponseReceived():
                        self.statuses[event.stream_id] = int(dict(event.headers)[b":status"])
                    case events.DataReceived():
                        self.bodies[event.stream_id] += event.data
                    case events.StreamEnded() | events.StreamReset():
                        self.ends[event.stream_id] = getattr(event, "error_code", None)
                    case events.PingAckReceived():
                        self.pongs += 1
                    case events.ConnectionTerminated():
                        self.terminated = True


@asynccontextmanager
async def connected(**limits: int) -> AsyncIterator[tuple[Service, Client]]:
    service = Service(HttpLimits(**limits))
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        group.create_task(service.server.run())
        client = Client(*await asyncio.open_connection(*service.socket.getsockname()))
        try:
            yield service, client
        finally:
            service.released.set()
            client.writer.close()
            service.server.stop()


def run(test: Callable[[Service, Client], Awaitable[None]], **limits: int) -> None:
    async def main() -> None:
        async with connected(**limits) as (service, client):
            await test(service, client)

    asyncio.run(main())


@pytest.fixture
def no_errors(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert [record.getMessage() for record in caplog.get_records("call") if record.levelno >= logging.WARNING] == []


@pytest.mark.usefixtures("no_errors")
def test_a_preface_in_pieces_and_bodies_larger_than_the_windows() -> None:
    async def test(_: Service, client: Client) -> None:
        for byte in client.h2.data_to_send():
            client.writer.write(bytes([byte]))
            await asyncio.sleep(0)
        stream = client.begin("/echo/?a=b", "POST")
        await client.upload(stream, CHUNK * 30)
        client.h2.end_stream(stream)
        client.h2.increment_flow_control_window(2**20, stream)
        assert await client.response(stream) == (200, b"a=b" + CHUNK * 30)
        assert await client.response(client.begin("/echo?a=b", "HEAD")) == (200, b"")

    run(test)


@pytest.mark.usefixtures("no_errors")
@pytest.mark.parametrize("leaving", ["reset", "close"])
def test_a_response_that_is_not_read_stops_its_producer_alone_and_ends_with_the_client(leaving: str) -> None:
    async def test(service: Service, client: Client) -> None:
        stream = client.begin("/endless")
        await client.until(lambda: len(client.bodies[stream]) == WINDOW)
        await client.settle()
        assert service.produced_bytes <= WINDOW + len(CHUNK)
        assert await client.response(client.begin("/echo?other")) == (200, b"other")
        client.h2.increment_flow_control_window(WINDOW, stream)
        await client.until(lambda: len(client.bodies[stream]) == 2 * WINDOW)
        if leaving == "reset":
            client.h2.reset_stream(stream)
            await client.settle()
        else:
            client.writer.close()
        await service.ended.wait()

    run(test)


def test_a_request_that_is_not_read_keeps_its_window_closed_and_blocks_no_other() -> None:
    async def test(service: Service, client: Client) -> None:
        held = client.begin("/held", "POST")
        await client.upload(held, b"x" * WINDOW)
        await client.settle()
        assert client.h2.local_flow_control_window(held) == 0
        other = client.begin("/echo", "POST")
        await client.upload(other, b"other")
        client.h2.end_stream(other)
        assert await client.response(other) == (200, b"other")
        service.released.set()
        await client.until(lambda: client.h2.local_flow_control_window(held) > 0)

    run(test)


def test_the_guard_checks_authority_and_origin() -> None:
    async def test(_: Service, client: Client) -> None:
        status, body = await client.response(client.begin("/echo", authority="other.example:8088"))
        assert (status, b"Host 'other.example'" in body) == (403, True)
        assert (await client.response(client.begin("/echo", origin="http://other.example")))[0] == 403
        assert (await client.response(client.begin("/echo", origin="http://localhost")))[0] == 200

    run(test)


def test_a_body_over_the_limit_is_answered_and_the_rest_discarded() -> None:
    async def test(_: Service, client: Client) -> None:
        stream = client.begin("/echo", "POST")
        await client.upload(stream, CHUNK * 30)
        assert (await client.response(stream))[0] == 413

    run(test, body_bytes_max=1_000)


@pytest.mark.parametrize("version", ["1.1", "2"])
def test_idle_connections_make_room_and_busy_ones_stay(version: str) -> None:
    async def test(service: Service, client: Client) -> None:
        held = client.begin("/held")
        await client.settle()
        with ExitStack() as pooled:
            for _ in range(30):
                other = Client(*await asyncio.open_connection(*service.socket.getsockname()))
                pooled.callback(other.writer.close)
                if version == "2":
                    assert (await other.response(other.begin("/echo")))[0] == 200
                else:
                    other.writer.write(b"GET /echo HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    assert await other.reader.readline() == b"HTTP/1.1 200 OK\r\n"
        service.released.set()
        assert (await client.response(held))[0] == 200

    run(test, connections_max=20)


def test_streams_count_against_the_limit_on_concurrency() -> None:
    async def test(service: Service, client: Client) -> None:
        streams = [client.begin("/held") for _ in range(4)]
        assert (await client.response(streams[3]))[0] == 503
        service.released.set()
        assert [(await client.response(stream))[0] for stream in streams[:3]] == [200] * 3

    run(test, connections_max=3)


def test_a_failed_response_resets_its_stream_alone() -> None:
    async def test(_: Service, client: Client) -> None:
        stream = client.begin("/broken")
        assert await client.response(stream) == (200, b"first")
        assert client.ends[stream] == ErrorCodes.INTERNAL_ERROR
        assert await client.response(client.begin("/echo?next")) == (200, b"next")

    run(test)


@pytest.mark.usefixtures("no_errors")
def test_an_invalid_frame_closes_the_connection_and_ends_its_requests() -> None:
    async def test(service: Service, client: Client) -> None:
        stream = client.begin("/endless")
        await client.until(lambda: stream in client.statuses)
        client.writer.write(bytes(9))  # DATA on stream 0
        await client.until(lambda: client.terminated)
        await service.ended.wait()

    run(test)


def goaway(code: ErrorCodes) -> bytes:
    """Return the frame. A client of `h2` that sent it itself could not receive any more."""
    return b"\x00\x00\x08\x07" + bytes(9) + code.to_bytes(4)


@pytest.mark.usefixtures("no_errors")
def test_after_a_graceful_goaway_the_responses_in_flight_are_finished() -> None:
    async def test(service: Service, client: Client) -> None:
        held = client.begin("/held?done")
        await client.settle()
        client.writer.write(goaway(ErrorCodes.NO_ERROR))
        await client.settle()
        service.released.set()
        assert await client.response(held) == (200, b"done")
        await client.until(lambda: client.terminated)

    run(test, keep_alive_seconds=3600)


@pytest.mark.usefixtures("no_errors")
def test_a_goaway_with_an_error_ends_the_requests() -> None:
    async def test(service: Service, client: Client) -> None:
        stream = client.begin("/endless")
        await client.until(lambda: stream in client.statuses)
        client.writer.write(goaway(ErrorCodes.INTERNAL_ERROR))
        await service.ended.wait()

    run(test)


def test_an_idle_connection_is_closed() -> None:
    async def test(service: Service, client: Client) -> None:
        await client.response(client.begin("/echo"))
        silent, writer = await asyncio.open_connection(*service.socket.getsockname())
        await client.until(lambda: client.terminated)
        assert await silent.read() == b""
        writer.close()

    run(test, keep_alive_seconds=1)


@pytest.mark.usefixtures("no_errors")
def test_a_stop_finishes_requests_ends_streams_and_refuses_new_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "STREAM_SECONDS", 0.0)

    async def test(service: Service, client: Client) -> None:
        held, endless = client.begin("/held?done"), client.begin("/endless")
        await client.until(lambda: endless in client.statuses)
        service.server.stop()
        while ErrorCodes.REFUSED_STREAM not in client.ends.values():
            await client.until(lambda stream=client.begin("/echo"): stream in client.ends)  # noqa: B008
        await client.response(endless)
        assert client.ends[endless] is None
        service.released.set()
        assert await client.response(held) == (200, b"done")
        await client.until(lambda: client.terminated)

    run(test)
