"""Server-sent events on a real socket. Covers: services/streaming."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager

import msgspec
import pytest
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ottla.cli.launch.services_process import open_socket
from ottla.connect.rest.api import write_error
from ottla.services import streaming
from ottla.services.http import HttpError, HttpLimits, application
from ottla.services.server import ServiceServer, ServiceSocket

SECONDS = 60
CHUNK = streaming.event("x" * 65_536)


class Firehose:
    """A service with a stream that has no end. Its server would wait for ever for a connection to close."""

    def __init__(self) -> None:
        self.app = application([Route("/", self._events), Route("/{status:int}", self._refuse)], write_error)
        self.chunks = 0
        self.ended = asyncio.Event()
        self.socket = ServiceSocket("firehose", open_socket("127.0.0.1", 0), lambda: self, write_error)
        self.server = ServiceServer([self.socket], HttpLimits(stop_seconds=10 * SECONDS))

    async def start(self) -> None:
        pass

    async def stop(self) -> None:
        pass

    @asynccontextmanager
    async def request(self, line: str, headers: str = "") -> AsyncIterator[asyncio.StreamReader]:
        reader, writer = await asyncio.open_connection(*self.socket.socket.getsockname())
        writer.write(f"{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n".encode())
        try:
            yield reader
        finally:
            writer.close()

    async def _events(self, _: Request) -> Response:
        async def chunks() -> AsyncGenerator[bytes]:
            try:
                while True:
                    self.chunks += 1
                    yield CHUNK
            finally:
                self.ended.set()

        started = chunks()
        return streaming.EventStream(await anext(started), started)

    async def _refuse(self, request: Request) -> Response:
        raise HttpError(request.path_params["status"], "no")


@asynccontextmanager
async def serving() -> AsyncIterator[tuple[Firehose, asyncio.Task[None]]]:
    service = Firehose()
    async with asyncio.timeout(SECONDS), asyncio.TaskGroup() as tasks:
        yield service, tasks.create_task(service.server.run())
        service.server.stop()


def test_no_text_ends_an_event() -> None:
    text = "a\n\nevent: b\r\nid: c\r"
    lines = streaming.event([text, msgspec.Raw(b"[1,\r\n\n2]")], name="n", event_id="7").splitlines()
    assert lines[:2] + lines[3:] == [b"event: n", b"id: 7", b""]
    assert json.loads(lines[2].removeprefix(b"data: ")) == [text, [1, 2]]


async def test_a_client_that_does_not_read_holds_little_and_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streaming, "STALL_SECONDS", 0.2)
    async with serving() as (service, _), service.request("GET /"):
        await service.ended.wait()
    assert service.chunks * len(CHUNK) < 32 * 2**20  # The buffers of the two sockets.


async def test_a_stop_does_not_wait_for_a_client_that_does_not_read() -> None:
    async with serving() as (service, running), service.request("GET /") as reader:
        await reader.readline()
        service.server.stop()
        await running
        assert service.ended.is_set()


async def test_a_stream_ends_with_its_client_and_head_starts_none() -> None:
    async with serving() as (service, _):
        async with service.request("HEAD /") as reader:
            assert b"text/event-stream" in await reader.read()
        service.ended.clear()
        async with service.request("GET /") as reader:
            await reader.readline()
        await service.ended.wait()


@pytest.mark.parametrize(
    ("status", "headers", "expected"),
    [
        (503, "Last-Event-ID: 1\r\n", 200),
        (429, "Last-Event-ID: 1\r\n", 200),
        (403, "Last-Event-ID: 1\r\n", 403),
        (503, "", 503),
    ],
)
async def test_only_a_reconnecting_client_gets_a_temporary_error_as_an_event(
    status: int, headers: str, expected: int
) -> None:
    async with serving() as (service, _), service.request(f"GET /{status}", headers) as reader:
        response = await reader.read()
    assert int(response.split()[1]) == expected
    assert (b'event: unavailable\ndata: {"error_code":' in response) == (expected == 200)
