"""Open a socket to a host that may have several addresses, and explain failures in words.

The addresses share the time limit, so an address that does not answer leaves time for the others. An address that
failed is tried last the next time.
"""

import asyncio
import os
import socket
import ssl
from typing import Any, Final

Address = Any
"""A socket address, in the form of its family."""

FAILURES_MAX: Final = 1000
NOT_TLS: Final = frozenset({"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG", "HTTP_REQUEST"})
"""OpenSSL's reasons for bytes that are not TLS."""


class Dialer:
    """Opens sockets, and remembers the addresses that failed."""

    def __init__(self) -> None:
        self._failures: dict[Address, int] = {}
        """The last failure of each address, as a number that counts the failures of all addresses."""
        self._count = 0

    async def open(self, host: str, port: int, seconds: float) -> tuple[socket.socket, Address]:
        """Return a connected socket and its address. Raises ``OSError``.

        The addresses of ``host`` share ``seconds``. The caller must set the time limit for the whole call.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        candidates = await _resolve(loop, host, port)
        if len(candidates) == 1:
            family, kind, protocol, _, address = candidates[0]
            return await _connect(loop, (family, kind, protocol), address), address
        candidates.sort(key=lambda candidate: self._failures.get(candidate[4], 0))
        failure = OSError(f"{host} has no address")
        for position, (family, kind, protocol, _, address) in enumerate(candidates):
            share = (deadline - loop.time()) / (len(candidates) - position)
            try:
                async with asyncio.timeout(share):
                    return await _connect(loop, (family, kind, protocol), address), address
            except OSError as error:
                self.failed(address)
                failure = error
        raise failure

    def failed(self, address: Address) -> None:
        """Record that an address failed: from now on it is tried after the other addresses of its host."""
        if len(self._failures) >= FAILURES_MAX:
            self._failures.clear()
        self._count += 1
        self._failures[address] = self._count


def reason(error: OSError) -> str:
    """Return the reason of a failed connection in plain words."""
    if isinstance(error, socket.gaierror | ssl.SSLError) or not error.errno:
        return error.strerror or str(error) or type(error).__name__
    text = os.strerror(error.errno)
    return text[:1].lower() + text[1:]


def missing_tls_reason(error: OSError) -> str | None:
    """Return what a failed TLS handshake shows of a port that may not use TLS; None for any other failure."""
    if isinstance(error, ssl.SSLEOFError | ConnectionError):
        return "the connection was closed during the TLS handshake: the broker is stopping, or the port has no TLS"
    if isinstance(error, ssl.SSLError) and error.reason in NOT_TLS:
        return "the port answers, but not with TLS"
    return None


async def _connect(loop: asyncio.AbstractEventLoop, kind: tuple[int, int, int], address: Address) -> socket.socket:
    sock = socket.socket(*kind)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        await loop.sock_connect(sock, address)
    except BaseException:
        sock.close()
        raise
    return sock


async def _resolve(loop: asyncio.AbstractEventLoop, host: str, port: int) -> list[tuple[Any, ...]]:
    """Return the addresses of ``host`` in the form of ``getaddrinfo``. Raises ``OSError``."""
    try:
        # A numeric address needs no look-up. For a name, ``loop.getaddrinfo`` waits in a thread.
        return list(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST))
    except socket.gaierror:
        return list(await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM))
