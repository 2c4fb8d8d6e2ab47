"""A replica's connection. PyMySQL logs in; the events are framed here, so that a read can time out and continue."""

import socket
import struct
import time
from collections.abc import Iterator
from typing import Any, Final
from zlib import crc32

from ottla.connect.api import PermanentError
from ottla.connect.connectors.mysql.binlog import events
from ottla.connect.connectors.mysql.binlog.events import HEADER, Event
from ottla.connect.connectors.mysql.binlog.gtids import Gtids, MariadbGtids
from ottla.connect.connectors.mysql.connection import Connection
from ottla.connect.connectors.mysql.position import Coordinates, GapError

_DUMP: Final = 0x12
_DUMP_GTID: Final = 0x1E
_ANNOTATE: Final = 2
_THROUGH_GTID: Final = 4
_END: Final = 0xFE
_ERROR: Final = 0xFF
_CANNOT_READ_BINLOG: Final = 1236
_PACKET_BYTES_MAX: Final = 0xFF_FFFF
_RECEIVE_BYTES: Final = 1 << 18
_HEARTBEAT_SECONDS: Final = 1


class Dump:
    """Takes over a connection. With the ``server_id`` 0 it ends with the binlog instead of waiting for more."""

    def __init__(self, connection: Connection, server_id: int, start: Coordinates | Gtids, timeout: float) -> None:
        self.cursor = start if isinstance(start, Coordinates) else Coordinates("", 0)
        """The end of the last event."""
        self.has_ended = False
        self.received_bytes = 0
        self._connection = connection
        self._timeout = timeout
        self._is_finite = server_id == 0
        self._buffer = bytearray()
        self._at = 0
        self._parts: list[bytes] = []
        self._has_checksums = False
        driver: Any = connection.driver
        self._socket: socket.socket = driver._sock  # noqa: SLF001 - PyMySQL has no replication API
        try:
            driver._execute_command(*self._request(server_id, start))  # noqa: SLF001
        except BaseException:
            self.close()
            raise
        self._silent_since: float | None = None

    def read(self, seconds: float) -> Iterator[Event]:
        """Wait for data, and yield the events that are complete. Raises ``GapError``."""
        self._receive(seconds)
        buffer = self._buffer
        while not self.has_ended and len(buffer) >= (start := self._at + 4):
            size = int.from_bytes(buffer[self._at : start - 1], "little")
            if len(buffer) < start + size:
                return
            self._at = start + size
            self._parts.append(bytes(buffer[start : self._at]))
            if size < _PACKET_BYTES_MAX:
                packet = b"".join(self._parts)
                self._parts = []
                if packet[0] == _END and self._is_finite:
                    self.has_ended = True
                else:
                    yield self._event(packet)

    def close(self) -> None:
        self._connection.close()

    def _request(self, server_id: int, start: Coordinates | Gtids) -> tuple[int, bytes]:
        connection = self._connection
        # NONE declares that checksums are understood, and that the first event, which precedes the format, has none.
        variables = {"binlog_checksum": "'NONE'", "heartbeat_period": _HEARTBEAT_SECONDS * 10**9}
        assignments = (
            f"@{role}_{name} = {value}" for name, value in variables.items() for role in ("master", "source")
        )
        connection.query(f"SET {', '.join(assignments)}, @mariadb_slave_capability = 4")
        if isinstance(start, MariadbGtids):
            connection.query(f"SET @slave_connect_state = '{start}', @slave_gtid_strict_mode = 1")
            start = Coordinates("", 4)
        if isinstance(start, Coordinates):
            flags = _ANNOTATE if connection.is_mariadb else 0
            return _DUMP, struct.pack("<IHI", start.pos, flags, server_id) + start.file.encode()
        gtids = start.encode()
        return _DUMP_GTID, struct.pack("<HIIQI", _THROUGH_GTID, server_id, 0, 4, len(gtids)) + gtids

    def _receive(self, seconds: float) -> None:
        del self._buffer[: self._at]
        self._at = 0
        self._socket.settimeout(max(seconds, 0.001))
        try:
            data = self._socket.recv(_RECEIVE_BYTES)
        except TimeoutError:
            self._silent_since = self._silent_since or time.monotonic()
            if time.monotonic() - self._silent_since > self._timeout:
                raise ConnectionError(f"the server has sent no heartbeat for {self._timeout:g} s") from None
            return
        if not data:
            raise ConnectionError("the server has closed the binlog connection")
        self._silent_since = None
        self._buffer += data
        self.received_bytes += len(data)

    def _event(self, packet: bytes) -> Event:
        if packet[0] in (_END, _ERROR):
            raise _failure(packet)
        seconds, kind, server_id, size, end, flags = HEADER.unpack_from(packet, 1)
        body = packet[1 + HEADER.size : -4 if self._has_checksums else None]
        if kind == events.FORMAT_DESCRIPTION:
            self._has_checksums = packet[-5] == 1
        elif self._has_checksums and crc32(memoryview(packet)[1:-4]) != int.from_bytes(packet[-4:], "little"):
            raise ConnectionError(f"the binlog event after {self.cursor} has a wrong checksum")
        start = end - size if end >= size else self.cursor.pos
        if kind == events.ROTATE:
            self.cursor = Coordinates(body[8:].decode(), int.from_bytes(body[:8], "little"))
        elif end > self.cursor.pos:  # It is 0 in events that are not in the file, and within MariaDB 11's transactions.
            self.cursor = Coordinates(self.cursor.file, end)
        return Event(kind, seconds, server_id, start, body, flags)


def _failure(packet: bytes) -> Exception:
    if packet[0] == _END:
        return ConnectionError("the server has ended the binlog stream")
    code = int.from_bytes(packet[1:3], "little")
    message = packet[9:].decode(errors="replace")
    if "same server_uuid/server_id" in message:
        return PermanentError("another replica or connector has the same database.server.id: give each its own")
    if code == _CANNOT_READ_BINLOG:
        return GapError(f"the server cannot send the binlog from the stored position ({message})")
    return ConnectionError(f"the server has ended the binlog stream with error {code}: {message}")
