"""A client's socket, as messages. Sending blocks, so a slow client slows its query instead of filling memory."""

import select
import socket
from contextlib import suppress
from typing import Final

from ottla.analytics.postgres.errors import FatalError, SqlState
from ottla.analytics.postgres.messages import Reader

_BUFFER_BYTES: Final = 1 << 16
# Linux reports the peer's close as POLLRDHUP, and macOS as POLLHUP. Both do so even if there is unread input.
_HANG_UP: Final[int] = select.POLLHUP | select.POLLERR | getattr(select, "POLLRDHUP", 0)


class Disconnected(Exception):
    """The client has closed the connection, or has stopped reading from it."""


class Channel:
    """One connection. Other threads may call only ``has_hung_up`` and ``shut_down``."""

    def __init__(self, client: socket.socket, *, send_timeout_ms: int) -> None:
        client.settimeout(send_timeout_ms / 1000)
        self._socket = client
        self._input = bytearray()
        self._output = bytearray()

    def receive(self, bytes_max: int) -> tuple[bytes, Reader]:
        """Return the type and the body of the next message."""
        return self._read(1), self.receive_body(bytes_max)

    def receive_body(self, bytes_max: int) -> Reader:
        """Return a body that starts with its length. The first message of a connection has nothing else."""
        size = int.from_bytes(self._read(4))
        if not 4 <= size <= bytes_max:
            raise FatalError(SqlState.PROTOCOL_VIOLATION, f"invalid message length {size}: the limit is {bytes_max}")
        return Reader(self._read(size - 4))

    def send(self, data: bytes) -> None:
        self._output += data
        if len(self._output) >= _BUFFER_BYTES:
            self.flush()

    def flush(self) -> None:
        try:
            self._socket.sendall(self._output)
        except OSError as error:
            raise Disconnected from error
        self._output.clear()

    def has_hung_up(self) -> bool:
        poll = select.poll()
        poll.register(self._socket, select.POLLIN | _HANG_UP)
        return any(events & _HANG_UP for _, events in poll.poll(0))

    def shut_down(self) -> None:
        """End a blocked read or write, and all later ones."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()

    def _read(self, size: int) -> bytes:
        while len(self._input) < size:
            if self._output:
                self.flush()
            try:
                received = self._socket.recv(_BUFFER_BYTES)
            except TimeoutError:
                continue  # A session may be idle for any time.
            except OSError as error:
                raise Disconnected from error
            if not received:
                raise Disconnected
            self._input += received
        data = bytes(self._input[:size])
        del self._input[:size]
        return data
