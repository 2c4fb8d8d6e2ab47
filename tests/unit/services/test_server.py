"""The HTTP server of the services on a real socket. Covers: services/server, services/http."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from ottla.cli.launch.services_process import open_socket
from ottla.connect.rest.api import write_error
from ottla.registry.rest.context_paths import ContextPaths
from ottla.services import server
from ottla.services.http import application, json_response
from ottla.services.server import ServiceServer, ServiceSocket


class Echo:
    """A service that answers with the path and the body of a request, and the server in front of it."""

    def __init__(self) -> None:
        paths = ("/", "/connectors", "/connectors/{name}", "/contexts/{context}")
        routes = [Route(path, self._echo, methods=["POST", "DELETE"]) for path in paths]
        self.app = ContextPaths(application(routes, write_error))
        self.cluster_up, self.starting, self.reading = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self.cluster_up.set()
        self.stopped = False
        self.protocols: set[str] = set()
        self.socket = ServiceSocket("echo", open_socket("127.0.0.1", 0), lambda: self, write_error)
        self.server = ServiceServer([self.socket])

    async def start(self) -> None:
        self.starting.set()
        await self.cluster_up.wait()

    async def stop(self) -> None:
        self.stopped = True

    async def ask(self, line: str, headers: str = "") -> tuple[int, object]:
        reader, writer = await asyncio.open_connection(*self.socket.socket.getsockname())
        head = f"{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 4\r\n{headers}\r\n"
        writer.write(f"{head}body".encode())
        status, _, body = (await reader.read()).partition(b"\r\n\r\n")
        writer.close()
        return int(status.split()[1]), json.loads(body or "null")

    async def _echo(self, request: Request) -> Response:
        self.reading.set()
        self.protocols = {type(protocol).__name__ for protocol in self.server._server.server_state.connections}
        return json_response([request.scope["path"], (await request.body()).decode()])


@asynccontextmanager
async def serving() -> AsyncIterator[Echo]:
    echo = Echo()
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        group.create_task(echo.server.run())
        yield echo
        echo.server.stop()


def test_trailing_slashes_are_ignored() -> None:
    routed = {
        "POST /": "/",
        "POST /connectors/": "/connectors",
        "POST /connectors//?a=b/": "/connectors",
        "POST /connectors/a%2F/": "/connectors/a%2F",
        "POST /contexts/.shop/": "/",
        "DELETE /contexts/.shop/": "/contexts/.shop",
    }

    async def run() -> None:
        async with serving() as echo:
            for line, path in routed.items():
                assert await echo.ask(line) == (200, [path, "body"])

    asyncio.run(run())


def test_a_rejected_request_does_not_start_the_service() -> None:
    async def run() -> None:
        async with serving() as echo:
            assert (await echo.ask("POST /connectors", "Origin: http://other.example\r\n"))[0] == 403
            assert not echo.starting.is_set()

    asyncio.run(run())


def test_the_body_of_a_request_that_offers_http_2_arrives(caplog: pytest.LogCaptureFixture) -> None:
    """Java's HttpClient sends these headers by default. uvicorn's other parser, httptools, drops the body."""

    async def run() -> None:
        async with serving() as echo:
            upgrade = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n"
            assert await echo.ask("POST /connectors", upgrade) == (200, ["/connectors", "body"])
            assert echo.protocols == {"_Http1Connection"}

    asyncio.run(run())
    assert caplog.text == ""


def test_a_client_that_leaves_within_its_body_logs_no_error(caplog: pytest.LogCaptureFixture) -> None:
    async def run() -> None:
        async with serving() as echo:
            _, writer = await asyncio.open_connection(*echo.socket.socket.getsockname())
            writer.write(b"POST /connectors HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nhalf")
            await echo.reading.wait()
            writer.close()

    asyncio.run(run())
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []


def test_a_stop_ends_the_wait_for_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "STREAM_SECONDS", 0.0)

    async def run() -> None:
        async with serving() as echo:
            echo.cluster_up.clear()
            asking = asyncio.create_task(echo.ask("POST /connectors"))
            await echo.starting.wait()
            waking = asyncio.create_task(echo.server.wake(echo.socket))
            echo.server.stop()
            message = "the echo service cannot start: the server is stopping"
            assert await asking == (503, {"error_code": 503, "message": message})
            assert await waking is None
            assert echo.stopped

    asyncio.run(run())
