"""Which addresses a listener takes."""

import asyncio
import errno
import socket
import sys
from types import SimpleNamespace
from typing import Any

import pytest

from harness.listening import Server, frame
from ottla.net.connection import Answer, ConnectionLimits
from ottla.net.listener import TCP_SEGMENT_BYTES_MAX, Listener, ListenerLimits

LIMITS = ListenerLimits(
    connection=ConnectionLimits(
        frame_bytes_max=1000, queued_bytes_max=1000, pending_requests_max=1, frame_seconds_max=1, idle_seconds_max=1
    ),
    connections_max=1,
    connections_per_address_max=1,
    receive_buffer_bytes=-1,
    send_buffer_bytes=-1,
)


class Stand:
    """A socket that is bound to nothing, on a host that lacks one family."""

    missing: int
    refused_by: str
    bound: list[tuple[int, tuple[Any, ...]]]

    def __init__(self, family: int, _kind: int) -> None:
        self.family = family
        self.address: tuple[Any, ...] = ()
        self.refuse("socket", errno.EAFNOSUPPORT)

    def refuse(self, where: str, code: int) -> None:
        if self.family == self.missing and self.refused_by == where:
            raise OSError(code, "no such thing here")

    def bind(self, address: tuple[Any, ...]) -> None:
        self.refuse("bind", errno.EADDRNOTAVAIL)
        self.address = (address[0], address[1] or 40_000)
        self.bound.append((self.family, self.address))

    def getsockname(self) -> tuple[Any, ...]:
        return self.address

    def fileno(self) -> int:
        return -1

    def setsockopt(self, *_: int) -> None: ...
    def setblocking(self, _: bool) -> None: ...
    def close(self) -> None: ...


@pytest.mark.parametrize("refused_by", ["socket", "bind"])
@pytest.mark.parametrize(("missing", "present"), [(socket.AF_INET6, "0.0.0.0"), (socket.AF_INET, "::")])
def test_every_interface_means_those_of_the_protocols_that_the_host_has(
    monkeypatch: pytest.MonkeyPatch, refused_by: str, missing: int, present: str
) -> None:
    stand = type("Host", (Stand,), {"missing": missing, "refused_by": refused_by, "bound": []})
    both = [(socket.AF_INET, 1, 6, "", ("0.0.0.0", 0)), (socket.AF_INET6, 1, 6, "", ("::", 0, 0, 0))]
    module = vars(socket) | {"getaddrinfo": lambda *_, **__: both, "socket": stand}
    monkeypatch.setattr("ottla.net.listener.socket", SimpleNamespace(**module))
    listener = Listener(serve=lambda *_: None, spawn=lambda *_: None, limits=LIMITS)
    listener.bind("", 0)
    assert (listener.port, [address[0] for _, address in stand.bound]) == (40_000, [present])


def test_an_address_that_this_host_does_not_have_is_refused() -> None:
    async def main() -> None:
        listener = Listener(serve=lambda *_: None, spawn=lambda *_: None, limits=LIMITS)
        with pytest.raises(OSError) as failure:
            listener.bind("192.0.2.1", 0)
        assert failure.value.errno == errno.EADDRNOTAVAIL

    asyncio.run(main())


async def test_the_handler_of_the_last_request_starts_before_stop_returns() -> None:
    arrived, started = asyncio.Event(), asyncio.Event()

    async def handle() -> None:
        started.set()

    def serve(*_: object) -> Answer:
        arrived.set()
        return handle()

    async with Server(serve) as server:
        _, writer = await server.connect()
        writer.write(frame(bytes(10)))
        await arrived.wait()
        await server.listener.stop(0)
        writer.close()
        assert started.is_set()


@pytest.mark.skipif(sys.platform != "linux", reason="other systems may refuse the option")
async def test_a_client_on_loopback_is_told_to_send_small_segments() -> None:
    listener = Listener(serve=lambda *_: None, spawn=lambda *_: None, limits=LIMITS)
    listener.bind("127.0.0.1", 0)
    listener.start()
    try:
        with socket.create_connection(("127.0.0.1", listener.port)) as client:
            assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) <= TCP_SEGMENT_BYTES_MAX
    finally:
        await listener.stop(0)
