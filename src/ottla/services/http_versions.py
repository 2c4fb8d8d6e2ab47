"""Chooses HTTP/1.1 or HTTP/2 for a connection by its first bytes, with TLS too.

``Upgrade: h2c`` is ignored: RFC 9113 deprecates it, and clients that offer it go on with HTTP/1.1.

Near the limit on connections, a new one replaces the one that has been idle longest. So the connection pools of one
user keep no other out.
"""

import asyncio
import socket
from contextlib import suppress
from typing import Any, Final, cast

from uvicorn.config import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from ottla.services.security.tls import connection_state

PREFACE: Final = b"PRI * HTTP/2.0\r\n"
ABORT: Final = "ottla.abort"
"""In the ``state`` of an HTTP/1.1 request: the function that closes its connection and discards what is unsent."""
CROWDED: Final = 0.9
"""The part of the limit from which idle connections are closed. The rest is for handshakes and new requests."""
TCP_KEEPALIVE: Final = {"TCP_KEEPIDLE": 60, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 6}
"""A client that vanishes without closing its connection is noticed after two minutes of silence."""


class VersionDetector(asyncio.Protocol):
    """The protocol of a new connection, until it is replaced by that of the client's version."""

    _transport: asyncio.Transport
    _idle: asyncio.TimerHandle

    def __init__(self, config: Config, server_state: ServerState, **options: Any) -> None:
        self._config = config
        self._state = server_state
        self._options = options
        self._connections = cast("set[object]", server_state.connections)
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        _probe_when_silent(transport.get_extra_info("socket"))
        self._make_room()
        self._connections.add(self)
        self._idle = asyncio.get_running_loop().call_later(self._config.timeout_keep_alive, transport.close)

    def connection_lost(self, exc: Exception | None) -> None:
        self._retire()

    def shutdown(self) -> None:
        """Close the connection. Called by uvicorn."""
        self._transport.close()

    def data_received(self, data: bytes) -> None:
        self._received += data
        protocol: asyncio.Protocol
        state = connection_state(self._transport)
        if self._received.startswith(PREFACE):
            from ottla.services.http2 import Http2Connection  # noqa: PLC0415 - most servers never need it

            protocol = Http2Connection(self._config, self._state, state)
        elif PREFACE.startswith(self._received):
            return
        else:
            # With httptools, which uvicorn prefers if it is installed, Java's "Upgrade: h2c" loses the request body.
            # Stored in ``self``, these options would be a reference cycle that keeps the buffers of TLS.
            options = {**self._options, "app_state": {**state, ABORT: self._abort}}
            protocol = _Http1Connection(self._config, self._state, **options)
        self._retire()
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(self._received)

    def _make_room(self) -> None:
        limit = self._config.limit_concurrency
        if limit is None or len(self._connections) < CROWDED * limit:
            return
        # Only HTTP/1.1 and HTTP/2 connections between two requests have an idle timer.
        timers = {
            connection: timer
            for connection in self._state.connections
            if (timer := getattr(connection, "timeout_keep_alive_task", None)) is not None
        }
        if timers:
            oldest = min(timers, key=lambda connection: timers[connection].when())
            self._connections.discard(oldest)  # With TLS, closing waits for the client.
            oldest.shutdown()

    def _abort(self) -> None:
        if not self._transport.is_closing():
            self._transport.abort()

    def _retire(self) -> None:
        self._connections.discard(self)
        self._idle.cancel()


def _probe_when_silent(connection: socket.socket | None) -> None:
    """Enable TCP keepalive. An idle push query writes nothing, so no failed write would end it."""
    if connection is None:
        return
    with suppress(OSError):  # The client has closed it already.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in TCP_KEEPALIVE.items():
            if hasattr(socket, name):  # macOS lacks the first.
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class _Http1Connection(H11Protocol):
    def _unsupported_upgrade_warning(self) -> None:
        """Log nothing: ksqlDB's Java client offers h2c, and uvicorn would advise to install a WebSocket library."""


def websocket_protocol(**options: Any) -> asyncio.Protocol:
    """Return the protocol of an HTTP/1.1 connection that is upgraded to a WebSocket."""
    from uvicorn.protocols.websockets.wsproto_impl import WSProtocol  # noqa: PLC0415 - most servers never need it

    return WSProtocol(**options)
