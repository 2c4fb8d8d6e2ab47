"""The messages of PostgreSQL's protocol 3.0 (its manual, "Message Formats"). No I/O."""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final, Literal

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.values.types import Field

_INT32: Final = struct.Struct("!i")
_UINT16: Final = struct.Struct("!H")
_NULL: Final = _INT32.pack(-1)


class Authentication(IntEnum):
    """The steps of a login."""

    OK = 0
    SASL = 10
    SASL_CONTINUE = 11
    SASL_FINAL = 12


class Reader:
    """The body of a client's message. Raises ``PostgresError`` if a field is missing."""

    def __init__(self, body: bytes) -> None:
        self._body = body
        self._position = 0

    @property
    def size(self) -> int:
        return len(self._body)

    def take(self, size: int) -> bytes:
        start = self._position
        if not 0 <= size <= len(self._body) - start:
            raise PostgresError(SqlState.PROTOCOL_VIOLATION, "insufficient data left in message")
        self._position += size
        return self._body[start : self._position]

    def rest(self) -> bytes:
        return self.take(len(self._body) - self._position)

    def uint16(self) -> int:
        return int.from_bytes(self.take(2))

    def int32(self) -> int:
        return int.from_bytes(self.take(4), signed=True)

    def string(self) -> str:
        text = self.take(self._body.find(0, self._position) - self._position)
        self._position += 1
        return text.decode()

    def value(self) -> bytes | None:
        size = self.int32()
        return None if size == -1 else self.take(size)

    def format_codes(self) -> list[int]:
        return [self.uint16() for _ in range(self.uint16())]

    def end(self) -> None:
        if self.rest():
            raise PostgresError(SqlState.PROTOCOL_VIOLATION, "invalid message format")


def binary_flags(codes: Sequence[int], count: int) -> list[bool]:
    """Return for each of ``count`` values whether it is binary. No code means text, and one code applies to all."""
    if len(codes) not in (0, 1, count) or any(code > 1 for code in codes):
        raise PostgresError(SqlState.PROTOCOL_VIOLATION, f"invalid format codes for {count} values")
    if len(codes) == count:
        return [code == 1 for code in codes]
    return [1 in codes] * count


def _message(kind: bytes, body: bytes = b"") -> bytes:
    return kind + _INT32.pack(len(body) + 4) + body


def _string(text: str) -> bytes:
    return text.replace("\0", "\\0").encode(errors="backslashreplace") + b"\0"


PARSE_COMPLETE: Final = _message(b"1")
BIND_COMPLETE: Final = _message(b"2")
CLOSE_COMPLETE: Final = _message(b"3")
NO_DATA: Final = _message(b"n")
PORTAL_SUSPENDED: Final = _message(b"s")
EMPTY_QUERY: Final = _message(b"I")
COPY_DONE: Final = _message(b"c")


def authentication(step: Authentication, data: bytes = b"") -> bytes:
    return _message(b"R", _INT32.pack(step) + data)


def negotiate_protocol_version(version: int, unknown_options: Sequence[str]) -> bytes:
    return _message(b"v", struct.pack("!ii", version, len(unknown_options)) + b"".join(map(_string, unknown_options)))


def backend_key_data(key: bytes) -> bytes:
    return _message(b"K", key)


def parameter_status(name: str, value: str) -> bytes:
    return _message(b"S", _string(name) + _string(value))


def ready_for_query(status: bytes) -> bytes:
    return _message(b"Z", status)


def command_complete(tag: str) -> bytes:
    return _message(b"C", _string(tag))


def parameter_description(oids: Sequence[int]) -> bytes:
    return _message(b"t", struct.pack(f"!H{len(oids)}i", len(oids), *oids))


def row_description(fields: Sequence[Field], format_codes: Sequence[int] = ()) -> bytes:
    """Return RowDescription, or NoData for a statement without columns."""
    if not fields:
        return NO_DATA
    parts = [_UINT16.pack(len(fields))]
    for field, binary in zip(fields, binary_flags(format_codes, len(fields)), strict=True):
        parts.append(_string(field.name))
        parts.append(struct.pack("!ihihih", 0, 0, field.type.oid, field.type.length, field.modifier, binary))
    return _message(b"T", b"".join(parts))


def data_rows(columns: Sequence[Sequence[bytes | None]]) -> bytes:
    """Return a DataRow for each row of the encoded columns."""
    count = _UINT16.pack(len(columns))
    cells = map(with_lengths, columns)
    return b"".join([_message(b"D", count + b"".join(row)) for row in zip(*cells, strict=True)])


def copy_out_response(column_count: int, *, binary: bool) -> bytes:
    return _message(b"H", bytes([binary]) + _UINT16.pack(column_count) + _UINT16.pack(binary) * column_count)


def copy_data(bodies: Sequence[bytes]) -> bytes:
    return b"".join([_message(b"d", body) for body in bodies])


def with_lengths(values: Sequence[bytes | None]) -> list[bytes]:
    return [_NULL if value is None else _INT32.pack(len(value)) + value for value in values]


def report(severity: Literal["WARNING", "ERROR", "FATAL"], error: PostgresError) -> bytes:
    """Return NoticeResponse for a warning, otherwise ErrorResponse."""
    fields = {"S": severity, "V": severity, "C": error.state, "M": str(error), "H": error.hint, "R": error.routine}
    body = b"".join(_string(code + text) for code, text in fields.items() if text)
    return _message(b"N" if severity == "WARNING" else b"E", body + b"\0")
