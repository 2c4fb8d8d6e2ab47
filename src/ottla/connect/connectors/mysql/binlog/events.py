"""The types of binlog events, and the parsers of those that have no rows."""

import struct
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple
from uuid import UUID

import cramjam

from ottla.connect.api import PermanentError

QUERY: Final = 2
ROTATE: Final = 4
FORMAT_DESCRIPTION: Final = 15
XID: Final = 16
TABLE_MAP: Final = 19
INCIDENT: Final = 26
HEARTBEAT: Final = 27
ROWS_QUERY: Final = 29
GTID: Final = 33
ANONYMOUS_GTID: Final = 34
XA_PREPARE: Final = 38
PARTIAL_UPDATE_ROWS: Final = 39
TRANSACTION_PAYLOAD: Final = 40
TAGGED_GTID: Final = 42
ANNOTATE_ROWS: Final = 160
MARIADB_GTID: Final = 162
COMPRESSED_QUERY: Final = 165
WITHOUT_CHANGES: Final = frozenset({3, 5, 13, 14, 35, 36, 37, 161, 163, 164, ROTATE, FORMAT_DESCRIPTION, HEARTBEAT})
"""Also: a shutdown, the context of a statement, lists of earlier GTIDs, group membership, checkpoints, encryption."""

IGNORABLE: Final = 0x80
"""The flag of an event that a replica may skip if it does not know its type. Amazon Aurora writes such events."""

HEADER: Final = struct.Struct("<IBIIIH")
UNCOMPRESSED_BYTES_MAX: Final = 1 << 30
_STATUS_BYTES: Final = {0: 4, 1: 8, 3: 4, 4: 6}
"""The status variables of a query up to its character sets, except the catalog: flags, sql_mode, auto_increment."""
_CATALOG: Final = 6
_STANDALONE: Final = 1
_HAS_COMMIT_ID: Final = 2
_PREPARED_XA: Final = 64
_XA: Final = _PREPARED_XA | 128
_ALTER_NOT_COMMITTED: Final = 2 | 8


class Event(NamedTuple):
    kind: int
    seconds: int
    server_id: int
    start: int
    """Its position in the file."""
    body: bytes
    flags: int


class Query(NamedTuple):
    thread: int
    database: str
    sql: bytes
    sql_mode: int
    client_collation: int
    server_collation: int


class TransactionStart(NamedTuple):
    gtid: str | None
    commit_micros: int | None = None
    is_open: bool = False
    """True if it lasts until a commit, without a BEGIN. Otherwise the next statement decides."""
    is_void: bool = False
    """True for the start or the rollback of an ALTER TABLE that is logged in two phases."""
    is_xa: bool = False
    """MariaDB says so here, and MySQL with XA START."""


def packed_integer(data: bytes, at: int) -> tuple[int, int]:
    """Return a length-encoded integer and its end."""
    if (size := {252: 2, 253: 3, 254: 8}.get(data[at])) is None:
        return data[at], at + 1
    return int.from_bytes(data[at + 1 : at + 1 + size], "little"), at + 1 + size


def parse_query(event: Event) -> Query:
    body = event.body
    thread, _, name_length, _, status_length = struct.unpack_from("<IIBHH", body)
    at = 13
    end = at + status_length
    status: dict[int, bytes] = {}
    while at < end and (body[at] in _STATUS_BYTES or body[at] == _CATALOG):
        size = _STATUS_BYTES.get(body[at]) or 1 + body[at + 1]
        status[body[at]] = body[at + 1 : at + 1 + size]
        at += 1 + size
    client, _, server = struct.unpack("<HHH", status.get(4, bytes(6)))
    sql = body[end + name_length + 1 :]
    sql = inflate(sql) if event.kind == COMPRESSED_QUERY else sql
    sql_mode = int.from_bytes(status.get(1, b""), "little")
    return Query(thread, body[end : end + name_length].decode(), sql, sql_mode, client, server)


def parse_gtid(event: Event) -> TransactionStart:
    body = event.body
    if event.kind == TAGGED_GTID:
        return _tagged_gtid(body)
    if event.kind == MARIADB_GTID:
        number, domain, flags = struct.unpack_from("<QIB", body)
        extra = b"" if flags & _XA else body[21:22] if flags & _HAS_COMMIT_ID else body[13:14]
        is_void = bool(int.from_bytes(extra) & _ALTER_NOT_COMMITTED)
        is_xa = bool(flags & _PREPARED_XA)
        return TransactionStart(f"{domain}-{event.server_id}-{number}", None, not flags & _STANDALONE, is_void, is_xa)
    gtid = f"{UUID(bytes=body[1:17])}:{int.from_bytes(body[17:25], 'little')}" if event.kind == GTID else None
    # The top bit of the time of the commit says that the time on the original server follows.
    micros = int.from_bytes(body[42:49], "little")
    return TransactionStart(gtid, (int.from_bytes(body[49:56], "little") if micros >> 55 else micros) or None)


def inflate(data: bytes) -> bytes:
    """Decompress the end of one of MariaDB's compressed events."""
    start = 1 + (data[0] & 7)
    size = _checked_size(int.from_bytes(data[1:start]))
    return zlib.decompressobj().decompress(data[start:], size)


def payload_events(event: Event) -> Iterator[Event]:
    """Yield the events of one of MySQL's compressed transactions."""
    body = event.body
    at = 0
    fields: dict[int, int] = {}
    while field := body[at]:
        length, at = packed_integer(body, at + 1)
        fields[field], _ = packed_integer(body, at)
        at += length
    data = memoryview(body)[at + 1 :]
    if (algorithm := fields.get(2)) == 0:
        size = _checked_size(fields[3])
        cramjam.zstd.decompress_into(data, buffer := bytearray(size))
        data = memoryview(buffer)
    elif algorithm != 255:
        raise PermanentError(f"a transaction in the binlog is compressed with the unknown algorithm {algorithm}")
    while data:
        seconds, kind, server_id, size, _, flags = HEADER.unpack_from(data)
        yield Event(kind, seconds, server_id, event.start, bytes(data[HEADER.size : size]), flags)
        data = data[max(size, HEADER.size) :]


def _checked_size(size: int) -> int:
    if size > UNCOMPRESSED_BYTES_MAX:
        raise PermanentError(
            f"a compressed event has {size:,} bytes, and the limit is {UNCOMPRESSED_BYTES_MAX:,}: "
            "turn binlog compression off for such transactions, and reset the offsets"
        )
    return size


def _tagged_gtid(body: bytes) -> TransactionStart:
    """Parse MySQL's newer serialization: a header of three numbers, then each field after its own number."""
    at = 0

    def number() -> int:
        nonlocal at
        size = (~body[at] & body[at] + 1).bit_length()  # Trailing one bits count the bytes that follow.
        at += size
        return int.from_bytes(body[at - size : at], "little") >> min(size, 8)

    for _ in range(6):  # The header, the flags, and the UUID's field number.
        number()
    uuid = UUID(bytes=bytes(number() for _ in range(16)))
    _, signed_sequence, _, tag_length = (number() for _ in range(4))
    tag = body[at : at + tag_length].decode()
    at += tag_length
    *_, micros = (number() for _ in range(6))
    return TransactionStart(f"{uuid}:{tag}{tag and ':'}{signed_sequence >> 1}", micros)
