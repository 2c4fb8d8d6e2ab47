"""A client's socket, as messages. Sending blocks, so a slow client slows its query instead of filling memory."""

import select
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from ottla.analytics.postgres.errors import FatalError, SqlState, for_client
from ottla.analytics.postgres.messages import Reader, report

_BUFFER_BYTES: Final = 1 << 16
# Linux reports the peer's close as POLLRDHUP, and macOS as POLLHUP. Both do so even if there is unread input.
_HANG_UP: Final[int] = select.POLLHUP | select.POLLERR | getattr(select, "POLLRDHUP", 0)


class Disconnected(Exception):
    """The client has closed the connection, or has stopped reading from it."""


class Buffers(NamedTuple):
    """What another process needs, besides the socket, to continue a connection."""

    unread: bytes
    unsent: bytes


class Channel:
    """One connection. Other threads may call only ``has_hung_up``, ``shut_down`` and ``frozen``."""

    def __init__(self, client: socket.socket, *, send_timeout_ms: int) -> None:
        client.settimeout(send_timeout_ms / 1000)
        self._socket = client
        self._input = bytearray()
        self._output = bytearray()
        self._sending = threading.RLock()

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
        with self._sending:
            self._output += data
            if len(self._output) >= _BUFFER_BYTES:
                self.flush()

    def flush(self) -> None:
        with self._sending:
            try:
                self._socket.sendall(self._output)
            except OSError as error:
                raise Disconnected from error
            self._output.clear()

    @contextmanager
    def frozen(self, timeout_s: float) -> Iterator[bool]:
        """Keep other threads from sending. Yield False if one is waiting for the client, in the middle of a message."""
        is_acquired = self._sending.acquire(timeout=timeout_s)
        try:
            yield is_acquired
        finally:
            if is_acquired:
                self._sending.release()

    def take_buffers(self) -> Buffers:
        buffers = Buffers(unread=bytes(self._input), unsent=bytes(self._output))
        self._input.clear()
        self._output.clear()
        return buffers

    def put_buffers(self, buffers: Buffers) -> None:
        self._input += buffers.unread
        self._output += buffers.unsent

    def fileno(self) -> int:
        return self._socket.fileno()

    def end_with(self, error: Exception) -> None:
        """Tell the client why its connection ends, if it is still there."""
        with suppress(Disconnected):
            self.send(report("FATAL", for_client(error)))
            self.flush()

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
