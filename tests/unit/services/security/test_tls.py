"""Unfinished TLS handshakes and closed connections, with both event loops. Covers: services/security/tls."""

from __future__ import annotations

import asyncio
import ssl
import weakref
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest

from harness.credentials import Authority
from harness.secured_services import User
from ottla.cli.launch.services_process import open_socket, url_of
from ottla.connect.rest.api import write_error
from ottla.runtime import garbage_collector, loop
from ottla.security.tls.settings import ServerTlsSettings
from ottla.services.http import HttpLimits, application
from ottla.services.http_versions import VersionDetector
from ottla.services.security import tls
from ottla.services.server import ServiceServer, ServiceSocket

LIMIT = 8
Run = Callable[[Coroutine[Any, Any, None]], None]
pytestmark = pytest.mark.parametrize("run", [asyncio.run, loop.run], ids=["asyncio", "default"])


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("tls"))


class Site:
    def __init__(self, authority: Authority) -> None:
        self.app = application([], write_error)
        self.socket = open_socket("127.0.0.1", 0)
        self.user = User(authority.file("ca.pem"))
        service = ServiceSocket("site", self.socket, lambda: self, write_error)
        stores = ServerTlsSettings.read(authority.stores().get)
        self.server = ServiceServer([service], HttpLimits(connections_max=LIMIT), tls=stores)

    async def start(self) -> None:
        pass

    async def stop(self) -> None:
        pass

    async def stall(self, first_bytes: bytes = b"") -> asyncio.Task[None]:
        """Begin a handshake. Return a task that ends when the server has closed the connection."""
        reader, writer = await asyncio.open_connection(*self.socket.getsockname())
        writer.write(first_bytes)

        async def until_closed() -> None:
            with suppress(ConnectionError):
                await reader.read()
            writer.close()

        return asyncio.create_task(until_closed())


@asynccontextmanager
async def serving(authority: Authority) -> AsyncIterator[Site]:
    site = Site(authority)
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        group.create_task(site.server.run())
        yield site
        site.server.stop()


def client_hello() -> bytes:
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, False, "localhost").do_handshake()
    return outgoing.read()


def test_the_oldest_handshakes_are_closed_at_the_limit_and_at_the_stop(
    run: Run, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls, "HANDSHAKE_SECONDS", 600.0)
    beginnings = (b"", client_hello()[:20], client_hello())

    async def scenario() -> None:
        async with serving(authority) as site:
            stalled = [await site.stall(beginning) for beginning in beginnings * LIMIT]
            await asyncio.gather(*stalled[:-LIMIT])
            assert (await asyncio.to_thread(site.user.ask, url_of(site.socket, "https"), "/livez")).status == 200
            await stalled[-LIMIT]
            assert not any(task.done() for task in stalled[1 - LIMIT :])
        await asyncio.wait_for(asyncio.gather(*stalled), 30)

    run(scenario())


def test_a_handshake_has_a_deadline(run: Run, authority: Authority, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls, "HANDSHAKE_SECONDS", 0.01)

    async def scenario() -> None:
        async with serving(authority) as site:
            await (await site.stall())

    run(scenario())


def test_a_closed_connection_is_gone_without_the_garbage_collector(
    run: Run, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its first protocol refers to the transport, whose buffers have a third of a megabyte."""
    protocols: list[weakref.ref[VersionDetector]] = []
    connection_made = VersionDetector.connection_made

    def watch(protocol: VersionDetector, transport: asyncio.BaseTransport) -> None:
        protocols.append(weakref.ref(protocol))
        connection_made(protocol, transport)

    async def scenario() -> None:
        async with serving(authority) as site:
            reader, writer = await asyncio.open_connection(*site.socket.getsockname(), ssl=site.user.context)
            writer.write(b"GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            assert (await reader.read()).startswith(b"HTTP/1.1 200")
            writer.close()
            [protocol] = protocols
            while protocol() is not None:
                await asyncio.sleep(0.01)

    monkeypatch.setattr(VersionDetector, "connection_made", watch)
    with garbage_collector.paused():
        run(scenario())
