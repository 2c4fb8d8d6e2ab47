"""The functions that the generated message modules call, with ``Reader``, ``Writer``, ``encode`` and ``decode``.

Generated readers keep ``pos`` in a local variable and check the length of an array before they allocate it. They do not
check the end of every string: slices stop at the end of the buffer, while ``pos`` only grows. So ``decode`` finds an
overrun when it compares the last position with the end.
"""

from collections.abc import Callable, Sequence
from struct import Struct, error, pack, unpack_from
from typing import Any, ClassVar, Protocol

from ottla.model import Uuid
from ottla.wire.failures import DecodeError, EncodeError
from ottla.wire.primitives import Buffer, put_uvarint, read_uvarint

try:
    from ottla.wire.compiled_codec import try_read as try_read  # noqa: PLC0414 - also for ``frame``
    from ottla.wire.compiled_codec import try_read_prefix as try_read_prefix  # noqa: PLC0414
    from ottla.wire.compiled_codec import try_write
    from ottla.wire.compiled_codec import try_write_response as try_write_response  # noqa: PLC0414
except ImportError:  # There was no compiler when Ottla was installed.
    try_read = try_read_prefix = try_write = try_write_response = lambda *_: None  # type: ignore[assignment]

ZERO_UUID = Uuid.ZERO
INLINE_BYTES_MAX = 16_384
"""Records of at least this size become a segment of their own, without a copy."""

_STRING_BYTES_MAX = 32_767
_BYTES = (bytes, bytearray, memoryview)
_MALFORMED = (error, IndexError, UnicodeDecodeError, ValueError, OverflowError)
_UNWRITABLE = (error, AttributeError, TypeError, ValueError, OverflowError)


def _refuse_null(buf: Buffer, pos: int) -> tuple[int, ...]:
    raise DecodeError(f"an array is null at byte {pos - 1}")


UNPACK_INT32S: tuple[Callable[[Buffer, int], tuple[Any, ...]], ...] = tuple(
    Struct(f">{n}i").unpack_from for n in range(16)
)
UNPACK_COMPACT_INT32S = (_refuse_null, *UNPACK_INT32S[:15])
"""Indexed by the compact length: 0 is null, 1 is an empty array, 2 has one element ..."""
PACK_INT32S = tuple(Struct(f">{n}i").pack for n in range(16))

new_uuid = bytes.__new__
"""``new_uuid(Uuid, raw)`` skips the check of the length, because the caller has sliced 16 bytes."""


class Region(Protocol):
    """Bytes outside the message, for example in a file. They are sent without being copied into the message."""

    def __len__(self) -> int: ...


class Gathered:
    """A region that consists of several buffers. They must not change until they are sent."""

    __slots__ = ("buffers",)

    def __init__(self, buffers: list[memoryview]) -> None:
        self.buffers = buffers

    @classmethod
    def of(cls, content: bytes | bytearray) -> "Gathered":
        return cls([memoryview(content)])

    def __len__(self) -> int:
        return sum(map(len, self.buffers))

    def __bytes__(self) -> bytes:
        return b"".join(self.buffers)

    def prefix(self, size: int) -> "Gathered":
        """Return the first ``size`` bytes."""
        kept = []
        for buffer in self.buffers:
            if size > 0:
                kept.append(buffer[:size])
            size -= len(buffer)
        return Gathered(kept)


class Message(Protocol):
    """The interface of all generated messages."""

    API_KEY: ClassVar[int]
    LOWEST_VERSION: ClassVar[int]
    HIGHEST_VERSION: ClassVar[int]
    LATEST_STABLE_VERSION: ClassVar[int]
    FLEXIBLE_FROM: ClassVar[int]
    HAS_RECORDS: ClassVar[bool]

    def write(self, w: "Writer", version: int) -> None: ...

    @classmethod
    def read(cls, r: "Reader", version: int) -> Any: ...


class Reader:
    """``buf`` is a ``memoryview`` for messages with records (``HAS_RECORDS``) and ``bytes`` for all others."""

    __slots__ = ("buf", "end", "pos")

    def __init__(self, buf: Buffer, pos: int = 0) -> None:
        self.buf: Any = buf
        self.pos = pos
        self.end = len(buf)


class Writer:
    """``out`` is the current buffer; ``segments`` holds the complete parts before it."""

    __slots__ = ("out", "segments")

    def __init__(self, prefix: bytes = b"") -> None:
        self.out = bytearray(prefix)
        self.segments: list[bytes | Region] = []

    def records(self, content: "bytes | memoryview | Region") -> bytearray:
        """Add records and return the buffer for the following fields."""
        if isinstance(content, _BYTES) and (len(content) < INLINE_BYTES_MAX or not isinstance(content, bytes)):
            self.out += content
        elif len(content):
            self.segments.append(bytes(self.out))
            self.segments += content.buffers if type(content) is Gathered else (content,)
            self.out = bytearray()
        return self.out

    def finish(self) -> "list[bytes | Region]":
        if self.out or not self.segments:
            self.segments.append(bytes(self.out))
        return self.segments


def decode[MessageT: Message](
    cls: type[MessageT],
    buf: bytes | bytearray | memoryview,
    version: int,
    *,
    start: int = 0,
    allow_trailing: bool = False,
) -> MessageT:
    """Decode one message from ``start`` to the end of ``buf``. Raises only ``DecodeError``.

    With ``allow_trailing`` there may be further bytes after the message.
    """
    if (read := try_read(cls, buf, version, start, allow_trailing)) is not None:
        return read
    if not cls.LOWEST_VERSION <= version <= cls.HIGHEST_VERSION:
        raise DecodeError(f"{cls.__name__} has no version {version}")
    r = Reader(memoryview(buf) if cls.HAS_RECORDS else bytes(buf), start)
    try:
        message: MessageT = cls.read(r, version)
    except DecodeError:
        raise
    except _MALFORMED as failure:
        raise DecodeError(f"{cls.__name__} version {version} is malformed: {failure}") from failure
    if r.pos > r.end or (r.pos < r.end and not allow_trailing):
        raise DecodeError(f"{cls.__name__} version {version} ends at byte {r.pos} of {r.end}")
    return message


def encode(message: Message, version: int) -> bytes:
    """Encode a message. Raises ``EncodeError``. A message with file regions needs ``encode_segments``."""
    segments = encode_segments(message, version)
    if len(segments) == 1 and isinstance(segments[0], bytes):
        return segments[0]
    parts = [segment for segment in segments if isinstance(segment, bytes)]
    if len(parts) < len(segments):
        raise EncodeError(f"{type(message).__name__} carries a file region")
    return b"".join(parts)


def encode_segments(message: Message, version: int, prefix: bytes = b"") -> list[bytes | Region]:
    """Return ``prefix`` and the encoded message, in the parts to send. Raises ``EncodeError``."""
    if (segments := try_write(message, version, prefix)) is not None:
        return segments
    if not message.LOWEST_VERSION <= version <= message.HIGHEST_VERSION:
        raise EncodeError(f"{type(message).__name__} has no version {version}")
    w = Writer(prefix)
    try:
        message.write(w, version)
    except EncodeError:
        raise
    except _UNWRITABLE as failure:
        raise EncodeError(f"{type(message).__name__} cannot be written in version {version}: {failure}") from failure
    return w.finish()


# ---- called by generated readers -------------------------------------------------------------------------------------


long_length = read_uvarint
"""Reads a compact length whose first byte is above 127."""


def long_string_length(buf: Buffer, pos: int) -> tuple[int, int]:
    n, pos = read_uvarint(buf, pos)
    if n > _STRING_BYTES_MAX + 1:
        raise DecodeError(f"string of {n - 1} bytes")
    return n, pos


def unpack_many_int32s(buf: Buffer, pos: int, end: int, n: int) -> list[int]:
    return _numbers(buf, pos, end, n, "i", 4)


def read_compact_int32s(buf: Buffer, pos: int, end: int) -> tuple[list[int], int]:
    n, pos = read_uvarint(buf, pos)
    return _numbers(buf, pos, end, n - 1, "i", 4), pos + 4 * n - 4


def read_int8s(buf: Buffer, pos: int, end: int, n: int) -> tuple[list[int], int]:
    return _numbers(buf, pos, end, n, "b", 1), pos + n


def read_int16s(buf: Buffer, pos: int, end: int, n: int) -> tuple[list[int], int]:
    return _numbers(buf, pos, end, n, "h", 2), pos + 2 * n


def read_int64s(buf: Buffer, pos: int, end: int, n: int) -> tuple[list[int], int]:
    return _numbers(buf, pos, end, n, "q", 8), pos + 8 * n


def read_uuids(buf: Buffer, pos: int, end: int, n: int) -> tuple[list[Uuid], int]:
    stop = pos + 16 * n
    if stop > end:
        raise count_refused("uuid", n)
    return [Uuid(bytes(buf[at : at + 16])) for at in range(pos, stop, 16)], stop


def read_strings(buf: bytes, pos: int, end: int, n: int) -> tuple[list[str], int]:
    if n * 2 > end - pos:
        raise count_refused("string", n)
    items = []
    for _ in range(n):
        size = buf[pos] << 8 | buf[pos + 1]
        pos += 2
        if size > _STRING_BYTES_MAX:
            raise length_refused("string", size - 65_536)
        items.append(buf[pos : (pos := pos + size)].decode())
    return items, pos


def read_compact_strings(buf: bytes, pos: int, end: int, n: int) -> tuple[list[str], int]:
    if n > end - pos:
        raise count_refused("string", n)
    items = []
    for _ in range(n):
        size = buf[pos]
        pos += 1
        if size > 127:
            size, pos = long_string_length(buf, pos - 1)
        if size == 0:
            raise null_refused("string")
        items.append(buf[pos : (pos := pos + size - 1)].decode())
    return items, pos


def read_tag_count(buf: Buffer, pos: int, end: int) -> tuple[int, int]:
    n, pos = read_uvarint(buf, pos)
    if n * 2 > end - pos:
        raise count_refused("tagged field", n)
    return n, pos


def read_tag(buf: Buffer, pos: int, end: int, last: int) -> tuple[int, int, int]:
    """Return a tag, the position after its content, and the position of its content. Tags must ascend (KIP-482)."""
    tag, pos = read_uvarint(buf, pos)
    if tag <= last:
        raise DecodeError(f"tagged field {tag} after {last}")
    size, pos = read_uvarint(buf, pos)
    if size > end - pos:
        raise DecodeError(f"tagged field {tag} claims {size} bytes of {end - pos}")
    return tag, pos + size, pos


def read_tags(buf: Buffer, pos: int, end: int) -> tuple[tuple[tuple[int, bytes], ...], int]:
    n, pos = read_tag_count(buf, pos, end)
    fields = []
    tag = -1
    for _ in range(n):
        tag, stop, pos = read_tag(buf, pos, end, tag)
        fields.append((tag, bytes(buf[pos:stop])))
        pos = stop
    return tuple(fields), pos


def count_refused(name: str, n: int) -> DecodeError:
    return DecodeError(f"{n} times {name} do not fit the bytes that are left")


def length_refused(name: str, n: int) -> DecodeError:
    return DecodeError(f"{name} has the length {n}")


def null_refused(name: str) -> DecodeError:
    return DecodeError(f"{name} is null")


def tag_refused(name: str) -> DecodeError:
    return DecodeError(f"tagged field {name} does not fill its size")


def _numbers(buf: Buffer, pos: int, end: int, n: int, code: str, size: int) -> list[int]:
    if n * size > end - pos:
        raise count_refused("integer", n)
    return list(unpack_from(f">{n}{code}", buf, pos))


# ---- called by generated writers -------------------------------------------------------------------------------------


def put_long_length(out: bytearray, n: int) -> None:
    put_uvarint(out, n)


def put_long_string_length(out: bytearray, n: int) -> None:
    if n > _STRING_BYTES_MAX + 1:
        raise EncodeError(f"string of {n - 1} bytes")
    put_uvarint(out, n)


def patch_long_length(out: bytearray, n: int) -> None:
    """Replace the last byte, which was reserved for a short length, by a longer one."""
    out.pop()
    put_uvarint(out, n)


def patch_long_string_length(out: bytearray, n: int) -> None:
    out.pop()
    put_long_string_length(out, n)


def pack_many_int32s(values: Sequence[int]) -> bytes:
    return pack(f">{len(values)}i", *values)


def put_int8s(out: bytearray, values: Sequence[int]) -> None:
    out += pack(f">{len(values)}b", *values)


def put_int16s(out: bytearray, values: Sequence[int]) -> None:
    out += pack(f">{len(values)}h", *values)


def put_int64s(out: bytearray, values: Sequence[int]) -> None:
    out += pack(f">{len(values)}q", *values)


def put_uuids(out: bytearray, values: Sequence[Uuid]) -> None:
    for value in values:
        if len(value) != 16:
            raise EncodeError(f"a uuid has 16 bytes, not {len(value)}")
        out += value


def put_strings(out: bytearray, values: Sequence[str]) -> None:
    for value in values:
        raw = value.encode()
        if len(raw) > _STRING_BYTES_MAX:
            raise EncodeError(f"string of {len(raw)} bytes")
        out += len(raw).to_bytes(2)
        out += raw


def put_compact_strings(out: bytearray, values: Sequence[str]) -> None:
    for value in values:
        raw = value.encode()
        if len(raw) < 127:
            out.append(len(raw) + 1)
        else:
            put_long_string_length(out, len(raw) + 1)
        out += raw


def put_tags(out: bytearray, fields: list[tuple[int, bytes]]) -> None:
    """Replace the last byte, a count of 0, by these tagged fields in the order of their tags."""
    fields.sort(key=lambda field: field[0])
    out.pop()
    put_uvarint(out, len(fields))
    last = -1
    for tag, content in fields:
        if tag <= last:
            raise EncodeError(f"tagged field {tag} is given twice")
        last = tag
        put_uvarint(out, tag)
        put_uvarint(out, len(content))
        out += content


def field_absent(name: str, version: int) -> EncodeError:
    return EncodeError(f"{name} is set, which version {version} cannot carry")


def null_given(name: str, version: int) -> EncodeError:
    return EncodeError(f"{name} is null, which version {version} cannot carry")
