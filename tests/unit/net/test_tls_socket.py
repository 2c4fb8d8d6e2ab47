"""Connections with TLS, where records and frames do not coincide."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from harness import seeds
from harness.credentials import Authority
from harness.listening import echo, frame, limits, read_frame, run
from ottla.net.connection import Admission, Answer, Connection
from ottla.net.listener import Listener
from ottla.runtime.supervisor import Supervisor
from ottla.runtime.tls.server import ServerTls
from ottla.security.tls.settings import ServerTlsSettings

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> ServerTls:
    return ServerTls(ServerTlsSettings.read(Authority(tmp_path_factory.mktemp("authority")).stores().get))


@asynccontextmanager
async def talking(tls: ServerTls, serve: Callable[[Connection, memoryview], Answer]) -> AsyncIterator[Streams]:
    supervisor, admission = Supervisor(), Admission(tls=tls.server_context(), needs_login=False, frame_bytes_max=100)
    listener = Listener(serve=serve, spawn=supervisor.spawn, limits=limits(), admission=lambda: admission)
    listener.bind("127.0.0.1", 0)
    listener.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", listener.port, ssl=tls.client_context())
    try:
        async with asyncio.timeout(30):
            yield reader, writer
    finally:
        writer.transport.abort()
        await listener.stop(0)
        await supervisor.stop()


def test_a_record_that_exceeds_the_buffer_is_read_without_further_bytes(tls: ServerTls) -> None:
    async def main() -> None:
        async with talking(tls, echo) as (reader, writer):
            body = seeds.noise(20_000)
            writer.write(frame(b"first") + frame(body)[:7000])
            assert await read_frame(reader) == b"first"
            writer.write(frame(body)[7000:])
            assert await read_frame(reader) == body

    run(main)


def test_pipelined_requests_resume_after_a_pause(tls: ServerTls) -> None:
    def echo_later(_: Connection, request: memoryview) -> Answer:
        return asyncio.sleep(0, [frame(bytes(request))])

    async def main() -> None:
        async with talking(tls, echo_later) as (reader, writer):
            bodies = [seeds.noise(size) for size in (3, 9000, 700, 50_000, 5, 16_380, 400_000, 2) * 10]
            writer.write(b"".join(map(frame, bodies)))
            assert [await read_frame(reader) for _ in bodies] == bodies

    run(main)
