"""The messages of the pgoutput plugin, protocol version 1, within the replication protocol's XLogData.

See "Logical Replication Message Formats" in PostgreSQL's manual. Row changes are parsed in place, because there are
many; positions are indexes into the whole XLogData message.
"""

import struct
from typing import Final

from msgspec import Struct

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.postgres.catalog import Attribute
from ottla.connect.connectors.postgres.literals import decode_text

XLOG_DATA, KEEPALIVE = b"wk"
BEGIN, COMMIT, ORIGIN, RELATION, TYPE, INSERT, UPDATE, DELETE, TRUNCATE, MESSAGE = b"BCORYIUDTM"
KEY_TUPLE, OLD_TUPLE, NEW_TUPLE = b"KON"
_TEXT, _NULL, _UNCHANGED = b"tnu"

KIND: Final = 25
"""The position of a message's type, after XLogData's header."""
BODY: Final = KIND + 1
FIRST_TUPLE: Final = BODY + 4
"""The position of the first tuple's type in an insert, an update or a delete."""
EPOCH_MICROSECONDS: Final = 946_684_800_000_000
"""PostgreSQL counts from the year 2000."""

unpack_lsn: Final = struct.Struct(">xQ").unpack_from
"""Of XLogData, the LSN of its message; of a keepalive, how far the server has decoded."""
unpack_change: Final = struct.Struct(">xQ17xI").unpack_from
"""The LSN and the table's OID."""
_unpack_int: Final = struct.Struct(">I").unpack_from


class Relation(Struct, frozen=True):
    """A table as it was when the changes after this message were made."""

    oid: int
    id: TableId
    identity: str
    attributes: list[Attribute]
    identity_columns: list[str]


class Message(Struct, frozen=True):
    """From ``pg_logical_emit_message``."""

    is_transactional: bool
    prefix: str
    content: bytes


def parse_begin(data: bytes) -> tuple[int, int, int]:
    """Return the LSN of the commit record, the commit time in microseconds since 1970, and the transaction ID."""
    final_lsn, micros, xid = struct.unpack_from(">QqI", data, BODY)
    return final_lsn, micros + EPOCH_MICROSECONDS, xid


def parse_commit(data: bytes) -> int:
    """Return the LSN after the commit record."""
    return int.from_bytes(data[BODY + 9 : BODY + 17])


def parse_origin(data: bytes) -> tuple[str, int]:
    """Return the origin's name and the commit LSN there."""
    return _string(data, BODY + 8)[0], int.from_bytes(data[BODY : BODY + 8])


def parse_relation(data: bytes) -> Relation:
    namespace, position = _string(data, BODY + 4)
    name, position = _string(data, position)
    identity, count = struct.unpack_from(">cH", data, position)
    position += 3
    attributes = []
    identity_columns = []
    for _ in range(count):
        is_identity = data[position] & 1
        column, position = _string(data, position + 1)
        attributes.append(Attribute(column, *struct.unpack_from(">Ii", data, position)))
        position += 8
        if is_identity:
            identity_columns.append(column)
    return Relation(
        _unpack_int(data, BODY)[0], TableId(namespace, name), identity.decode(), attributes, identity_columns
    )


def parse_truncate(data: bytes) -> tuple[int, ...]:
    """Return the OIDs of the tables."""
    return struct.unpack_from(f">{_unpack_int(data, BODY)[0]}I", data, BODY + 5)


def parse_message(data: bytes) -> Message:
    prefix, position = _string(data, BODY + 9)
    return Message(bool(data[BODY] & 1), prefix, data[position + 4 :])


def parse_tuple(data: bytes, position: int) -> tuple[list[str | None], list[int], int]:
    """Parse the tuple whose type is at ``position``.

    Return its values, the indexes of unchanged TOAST values, which are None, and the position after it.
    """
    values: list[str | None] = []
    unchanged: list[int] = []
    count = data[position + 1] << 8 | data[position + 2]
    position += 3
    for index in range(count):
        kind = data[position]
        if kind == _TEXT:
            start = position + 5
            position = start + _unpack_int(data, position + 1)[0]
            try:
                values.append(data[start:position].decode())
            except UnicodeDecodeError:
                values.append(decode_text(data[start:position]))
            continue
        if kind == _UNCHANGED:
            unchanged.append(index)
        elif kind != _NULL:
            raise ValueError(f"pgoutput has sent a value of the unknown kind {chr(kind)!r}")
        values.append(None)
        position += 1
    return values, unchanged, position


def _string(data: bytes, position: int) -> tuple[str, int]:
    end = data.index(0, position)
    return data[position:end].decode(errors="replace"), end + 1
