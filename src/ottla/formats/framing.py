"""How a value says which registered schema it has: Confluent's two forms.

Usually the schema's id stands before the value: a zero byte, then four bytes. In the other form the value stands alone,
and a header of the record has the schema's GUID. Of a Protobuf value both also say which message of the file it is.
"""

import struct
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Final, Literal, NamedTuple
from uuid import UUID

Part = Literal["key", "value"]
Headers = Sequence[tuple[str, bytes | None]]
_FRAME: Final = struct.Struct(">bI")
FRAME_BYTES: Final = _FRAME.size
HEADERS: Final[Mapping[Part, str]] = {"key": "__key_schema_id", "value": "__value_schema_id"}
_GUID: Final = b"\1"
GUID_BYTES: Final = 17
"""With its magic byte."""
_VARINT_BYTES_MAX: Final = 10
INDEXES_MAX: Final = 64
"""Messages are not nested deeper than this."""


def frame(schema_id: int, payload: bytes) -> bytes:
    return _FRAME.pack(0, schema_id) + payload


def unframe(data: bytes) -> tuple[int, bytes]:
    """Return the schema's id and the value. Raises ``ValueError`` for bytes without a frame."""
    if len(data) < _FRAME.size or data[0] != 0:
        raise ValueError(f"the value has no schema id prefix: it begins with {data[:8]!r}")
    return _FRAME.unpack_from(data)[1], data[_FRAME.size :]


class Framed(NamedTuple):
    """A key or a value, and what names its schema."""

    schema: int | UUID
    payload: bytes
    indexes: bytes | None = None
    """What follows the GUID in a header: which Protobuf message it is. None if the schema's id is in a prefix."""


def framed(part: Part, data: bytes, headers: Headers = ()) -> Framed:
    """Return what a key or a value says of its schema, in its header or in front. Raises ``ValueError``."""
    content = schema_header(part, headers)
    if content is None:
        return Framed(*unframe(data))
    guid, indexes = read_header(content)
    return Framed(guid, data, indexes)


def may_have_prefix(data: bytes) -> bool:
    """Return True if bytes begin like the prefix of a plausible id, which is below 2**24."""
    return data[:2] == b"\0\0" and len(data) >= FRAME_BYTES


def schema_header(part: Part, headers: Headers) -> bytes | None:
    """Return the header that names a schema. Of several the last counts: a serializer appends its own."""
    wanted = HEADERS[part]
    found = None
    for name, content in headers:
        if name == wanted:
            found = content
    return found


def has_schema_header(part: Part, column: Iterable[Headers]) -> bool:
    """Return True if any of the records with these headers names the schema of a part in a header."""
    wanted = HEADERS[part]
    for headers in filter(None, column):
        for name, _ in headers:
            if name == wanted:
                return True
    return False


def without_schema_headers(parts: Collection[Part], headers: Headers) -> tuple[tuple[str, bytes | None], ...]:
    """Return the headers for a record whose ``parts`` no longer have the bytes that the headers came with."""
    stale = [HEADERS[part] for part in parts]
    return tuple([header for header in headers if header[0] not in stale])


def header_value(guid: UUID, indexes: bytes = b"") -> bytes:
    """Return the content of the header that names a schema."""
    return _GUID + guid.bytes + indexes


@lru_cache(maxsize=1024)  # Making a UUID takes longer than decoding a small record.
def read_header(content: bytes) -> tuple[UUID, bytes]:
    """Return the GUID of a schema, and the indexes behind it. Raises ``ValueError``."""
    if content[:1] != _GUID or len(content) < GUID_BYTES:
        raise ValueError(f"the header with the schema's GUID is malformed: it begins with {content[:8]!r}")
    return UUID(bytes=content[1:GUID_BYTES]), content[GUID_BYTES:]


def write_indexes(indexes: Sequence[int]) -> bytes:
    """Return the position of a message in its file: how many numbers, then the numbers, or a zero for the first."""
    if tuple(indexes) == (0,):
        return b"\0"
    return b"".join(_write_zigzag(number) for number in (len(indexes), *indexes))


def read_indexes(data: bytes) -> tuple[tuple[int, ...], bytes]:
    """Return the position of a message, and what stands behind it. Raises ``ValueError``."""
    if data[:1] == b"\0":
        return (0,), data[1:]
    try:
        count, at = read_zigzag(data, 0)
        if not 0 <= count <= INDEXES_MAX:
            raise ValueError(f"the value has no valid Protobuf message index: it begins with {data[:8]!r}")
        indexes = []
        for _ in range(count):
            number, at = read_zigzag(data, at)
            indexes.append(number)
    except IndexError:
        raise ValueError("the value ends within its Protobuf message index") from None
    return tuple(indexes) or (0,), data[at:]


def _write_zigzag(number: int) -> bytes:
    """Return a number that is not negative as a zigzag varint."""
    rest, written = number << 1, bytearray()
    while rest > 127:
        written.append(rest & 127 | 128)
        rest >>= 7
    return bytes([*written, rest])


def read_zigzag(data: bytes, start: int) -> tuple[int, int]:
    """Return a zigzag varint and the position after it. Raises ``ValueError`` and ``IndexError``."""
    number = 0
    for size in range(_VARINT_BYTES_MAX):
        byte = data[start + size]
        number |= (byte & 127) << 7 * size
        if byte < 128:
            return number >> 1 ^ -(number & 1), start + size + 1
    raise ValueError(f"a message index has more than {_VARINT_BYTES_MAX} bytes")
