"""A listener of the broker: accepts connections within limits, closes overdue ones, and stops in good order."""

import asyncio
import errno
import socket
from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec import Struct, field

from ottla.net.accept_rate import AcceptRate
from ottla.net.connection import Admission, Answer, Connection, ConnectionLimits
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

ACCEPTS_PER_WAKE = 64
ACCEPT_PAUSE_SECONDS = 0.2
LAST_WORDS_SECONDS = 0.3
"""Time that a client has to read its last response before its connection is closed."""
ANSWER_POLL_SECONDS = 0.05
PENDING_SECONDS_MIN = 1.0
"""Time that a connection has to authenticate before it may be closed to make room for a new one."""
THROTTLED_CONNECTIONS_MAX = 256
"""Beyond this number, a connection above the quota of its address is closed without a delay."""
TCP_SEGMENT_BYTES_MAX = 15_000
"""Linux sizes a client's send buffer in segments. With loopback's 64 KB, megabytes of small Produce requests wait
there, whose records the client would otherwise batch (docs/design/request-path.md#many-partitions). This size fits in
16 KiB with the kernel's overhead, and is above that of Ethernet's jumbo frames."""
NOT_ON_THIS_HOST = frozenset((errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL))
"""Errors for the address of all interfaces, on a host without IPv6 or without IPv4."""
OUT_OF_DESCRIPTORS = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM))


class ListenerLimits(Struct, frozen=True, kw_only=True):
    """Limits of one listener. The buffer sizes are SO_RCVBUF and SO_SNDBUF; -1 leaves the system's default."""

    connection: ConnectionLimits
    connections_max: int
    connections_per_address_max: int
    connections_per_address_overrides: Mapping[str, int] = field(default_factory=dict)
    receive_buffer_bytes: int
    send_buffer_bytes: int
    backlog: int = 512
    pending_connections_max: int = 400
    """The limit for connections that have not completed TLS and SASL."""


class Listener:
    """Accepts connections on one address. ``port`` is the port that was bound, also if port 0 was asked for."""

    def __init__(
        self,
        *,
        serve: Callable[[Connection, memoryview], Answer],
        spawn: Callable[..., object],
        limits: ListenerLimits,
        rates: Sequence[AcceptRate] = (),
        admission: Callable[[], Admission] | None = None,
    ) -> None:
        """``rates`` limit how fast connections are accepted. Other listeners may share them. ``admission`` returns the
        conditions for a new connection, if the listener has TLS or SASL."""
        self._admission = admission
        self._pending: dict[Connection, None] = {}
        """The connections that were not admitted when they were last checked, the oldest first."""
        self._rates = rates
        self._serve = serve
        self._spawn = spawn
        self._limits = limits
        self._sockets: list[socket.socket] = []
        self._connections: dict[Connection, None] = {}
        self._per_address: Counter[str] = Counter()
        self._closed_admitted = self._closed_pending = 0
        self._throttled: dict[socket.socket, asyncio.TimerHandle] = {}
        self.connection_delay: Callable[[str], float] | None = None
        """Returns 0 if an address may open a connection now, else the seconds after which that connection is closed."""
        self.port = 0

    def set_limits(self, limits: ListenerLimits) -> None:
        """Set the limits of new connections. Open connections keep their limits."""
        self._limits = limits

    @property
    def connection_count(self) -> int:
        return len(self._connections)

    def is_connected(self, peer: tuple[str, int]) -> bool:
        """Return True if a connection from this client address is open."""
        return any(connection.peer == peer for connection in self._connections)

    def authentications(self) -> tuple[int, int] | None:
        """Return how many connections have completed TLS and SASL, and how many were closed before; None if the
        listener has neither."""
        if self._admission is None:
            return None
        admitted = sum(connection.pending_since is None for connection in self._connections)
        return self._closed_admitted + admitted, self._closed_pending

    def bind(self, host: str, port: int) -> None:
        """Bind the address without accepting connections yet. Raises ``OSError``.

        An empty ``host`` stands for all interfaces, with IPv4 and IPv6 if the machine has both.
        """
        flags = socket.AI_PASSIVE
        # As bytes, an ASCII name is used as it is. As text it would load the IDNA codec, 2 ms of each start.
        name = host.encode("ascii") if host.isascii() else host
        addresses = socket.getaddrinfo(name or None, port, type=socket.SOCK_STREAM, flags=flags)
        refused: OSError | None = None
        self.port = port
        for family, _, _, _, address in addresses if not host else addresses[:1]:
            try:
                self._bind_one(family, address)
            except OSError as error:
                if host or error.errno not in NOT_ON_THIS_HOST:
                    self._close_sockets()
                    raise
                refused = error
        if refused is not None and not self._sockets:
            raise refused

    def _bind_one(self, family: int, address: tuple[Any, ...]) -> None:
        """Bind one socket, to the same port as the first one."""
        sock = socket.socket(family, socket.SOCK_STREAM)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            if self._limits.receive_buffer_bytes > 0:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self._limits.receive_buffer_bytes)
            with suppress(OSError):  # Some systems refuse this before a socket is connected.
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, TCP_SEGMENT_BYTES_MAX)
            sock.setblocking(False)
            sock.bind((address[0], self.port, *address[2:]))
        except OSError:
            sock.close()
            raise
        self._sockets.append(sock)
        self.port = sock.getsockname()[1]

    def start(self) -> None:
        """Begin to accept connections."""
        loop = asyncio.get_running_loop()
        for sock in self._sockets:
            sock.listen(self._limits.backlog)
            loop.add_reader(sock.fileno(), self._on_acceptable, sock)

    def close_overdue(self, now: float | None = None) -> None:
        """Close connections that are idle, have stopped within a frame, or do not read their responses."""
        now = asyncio.get_running_loop().time() if now is None else now
        for connection in list(self._connections):
            reason = connection.overdue(now)
            if reason is not None:
                connection.close(reason)
            else:
                connection.relax(now)

    async def stop(self, grace_seconds: float) -> None:
        """Refuse new connections, answer running requests within ``grace_seconds``, and close all connections."""
        self._close_sockets()
        loop = asyncio.get_running_loop()
        for connection in self._connections:
            connection.drain_and_stop()
        deadline = loop.time() + grace_seconds
        while self._connections and (now := loop.time()) < deadline:
            for connection in list(self._connections):
                if connection.busy:
                    continue
                # Closing alone would not end a connection that a forked process has inherited.
                connection.hang_up()
                if now - connection.last_active_at >= LAST_WORDS_SECONDS:
                    connection.close("server stops")
            await asyncio.sleep(0.005)
        for connection in list(self._connections):
            connection.hang_up()
        self.close_connections("server stops")
        # A task that is cancelled before its first step would never await its handler.
        await asyncio.sleep(0)

    def close_connections(self, reason: str) -> None:
        """Close all connections at once."""
        for connection in list(self._connections):
            connection.close(reason)

    def disconnect(self, peers: Container[tuple[str, int]]) -> None:
        """Close the connections from these client addresses in good order: their running requests are answered."""
        for connection in self._connections:
            if connection.peer in peers:
                connection.drain_and_stop()
                self._spawn(self._close_when_answered(connection), name="disconnect")

    async def _close_when_answered(self, connection: Connection) -> None:
        while connection.busy and connection in self._connections:  # noqa: ASYNC110 - keeps responses free of a hook
            await asyncio.sleep(ANSWER_POLL_SECONDS)
        connection.hang_up()
        await asyncio.sleep(LAST_WORDS_SECONDS)
        connection.close("the client should use another broker")

    def unbind(self) -> None:
        """Release the address. Open connections stay."""
        self._close_sockets()

    def _close_sockets(self) -> None:
        for sock in self._sockets:
            if self.port:
                asyncio.get_running_loop().remove_reader(sock.fileno())
            # A test may fork beside its broker, and the child's copy would go on listening. This fails for a socket
            # that has never listened, and on systems other than Linux.
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
            sock.close()
        self._sockets.clear()
        for sock in list(self._throttled):
            self._close_throttled(sock)

    def _on_acceptable(self, listening: socket.socket) -> None:
        now = asyncio.get_running_loop().time()
        for _ in range(ACCEPTS_PER_WAKE):
            pause = max((rate.pause(now) for rate in self._rates), default=0.0) or self._make_room(now)
            if pause > 0:
                self._accept_later(listening, pause)
                return
            try:
                sock, address = listening.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as error:
                log.error("accept failed", error=error)
                if error.errno in OUT_OF_DESCRIPTORS:
                    # Another attempt would fail at once. Wait until some descriptors have been closed.
                    self._accept_later(listening, ACCEPT_PAUSE_SECONDS)
                return
            if self.connection_delay is not None and (delay := self.connection_delay(address[0])) > 0:
                self._throttle(sock, delay)
                continue
            for rate in self._rates:
                rate.count(now)
            self._open(sock, (str(address[0]), int(address[1])))

    def _make_room(self, now: float) -> float:
        """Make room for a connection that has to authenticate. Return the seconds until that is possible, or 0.

        At the limit the oldest such connection is closed, so stalled clients cannot lock others out. New ones wait in
        the backlog while it is young, so a burst of working clients loses no connection.
        """
        limit = self._limits.pending_connections_max
        if len(self._pending) >= limit:
            self._pending = {connection: None for connection in self._pending if connection.pending_since is not None}
        if len(self._pending) < limit:
            return 0.0
        oldest = next(iter(self._pending))
        if now - (oldest.pending_since or now) < PENDING_SECONDS_MIN:
            return PENDING_SECONDS_MIN / 20
        oldest.close("too many connections have not authenticated")
        return 0.0

    def _open(self, sock: socket.socket, peer: tuple[str, int]) -> None:
        host = peer[0]
        limits = self._limits
        most = limits.connections_per_address_overrides.get(host, limits.connections_per_address_max)
        if len(self._connections) >= limits.connections_max or self._per_address[host] >= most:
            log.warning("connection refused: too many", peer=peer, connections=len(self._connections))
            sock.close()
            return
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if self._limits.send_buffer_bytes > 0:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self._limits.send_buffer_bytes)
        self._per_address[host] += 1
        connection = Connection(
            sock,
            peer,
            limits=self._limits.connection,
            serve=self._serve,
            spawn=self._spawn,
            on_close=self._forget,
            admission=None if self._admission is None else self._admission(),
        )
        self._connections[connection] = None
        if self._admission is not None:
            self._pending[connection] = None

    def _throttle(self, sock: socket.socket, seconds: float) -> None:
        """Close a connection unread after a delay, which slows down a client that reconnects in a loop (KIP-612)."""
        if len(self._throttled) >= THROTTLED_CONNECTIONS_MAX:
            sock.close()
        else:
            self._throttled[sock] = asyncio.get_running_loop().call_later(seconds, self._close_throttled, sock)

    def _close_throttled(self, sock: socket.socket) -> None:
        self._throttled.pop(sock).cancel()
        sock.close()

    def _forget(self, connection: Connection) -> None:
        self._connections.pop(connection, None)
        self._pending.pop(connection, None)
        if connection.pending_since is None:
            self._closed_admitted += 1
        else:
            self._closed_pending += 1
        host = connection.peer[0]
        self._per_address[host] -= 1
        if self._per_address[host] <= 0:
            del self._per_address[host]

    def _accept_later(self, listening: socket.socket, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        loop.remove_reader(listening.fileno())
        loop.call_later(seconds, self._accept_again, listening)

    def _accept_again(self, listening: socket.socket) -> None:
        if listening.fileno() >= 0:
            asyncio.get_running_loop().add_reader(listening.fileno(), self._on_acceptable, listening)
