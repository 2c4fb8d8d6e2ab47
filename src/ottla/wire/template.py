"""Templates for messages that are repeated with other numbers or other records.

A template encodes the message once and then only replaces the bytes that differ. A ``ResponseTemplate`` reads an answer
by its few variable bytes.

The positions of the numbers are not listed anywhere. The template encodes the message twice with different numbers and
compares the bytes, so it is correct for every version of the ordinary encoder. ``tests/unit/wire/test_template.py``
compares the results of both.
"""

from collections.abc import Callable
from struct import Struct as Packer
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from ottla.wire.api_table import ROWS
from ottla.wire.codec import INLINE_BYTES_MAX, Message, encode
from ottla.wire.failures import DecodeError
from ottla.wire.frame import RequestHeader, encode_request, response_header
from ottla.wire.primitives import put_uvarint, read_uvarint

_CORRELATION_AT = 8
_ID_BYTES = 4
_pack_id = Packer(">i").pack_into
_PREFIX = Packer(">ihhi").pack
_pack_int32 = Packer(">i").pack
_pack_length_and_id = Packer(">ii").pack


class NumbersTemplate:
    """A request with variable numbers; ``codes`` has their ``struct`` formats (``"i"``, ``"q"``)."""

    __slots__ = ("_frame", "_positions")

    def __init__(self, header: RequestHeader, codes: str, make: Callable[..., Message]) -> None:
        """``make`` is called with as many numbers as there are codes."""
        zeros = [0] * len(codes)
        header = replace(header, correlation_id=0)
        self._frame = bytearray(encode_request(header, make(*zeros)))
        self._positions = [(_pack_id, _CORRELATION_AT)]
        for index, code in enumerate(codes):
            other = encode_request(header, make(*zeros[:index], -1, *zeros[index + 1 :]))
            packer = Packer(f">{code}")
            at = next(at for at, (one, two) in enumerate(zip(self._frame, other, strict=True)) if one != two)
            expected = bytearray(self._frame)
            packer.pack_into(expected, at, -1)
            assert other == expected, "the number lies in one place"
            self._positions.append((packer.pack_into, at))

    def frame(self, *numbers: int) -> bytes:
        """Return the whole frame, with its length. The first of ``numbers`` is the correlation id."""
        frame = self._frame
        for (pack_into, at), number in zip(self._positions, numbers, strict=True):
            pack_into(frame, at, number)
        return bytes(frame)


class RecordsTemplate:
    """A request that ends with records: Produce for one partition."""

    __slots__ = ("_flexible", "_head", "_key", "_tail", "_version")

    def __init__(self, header: RequestHeader, empty: Message) -> None:
        """``empty`` is the request with empty records: its last length is that of the records."""
        frame = encode_request(header, empty)
        self._key, self._version = header.api_key, header.api_version
        self._flexible = header.api_version >= ROWS[header.api_key][5]
        # In flexible versions the frame ends with a length of one byte and three empty lists of tags (of partition,
        # topic and request); in older versions with a length of four bytes.
        self._tail = b"\0\0\0" if self._flexible else b""
        assert frame.endswith(b"\1\0\0\0" if self._flexible else bytes(4)), "the records come last"
        self._head = frame[_CORRELATION_AT + 4 : -4]

    def parts(self, correlation_id: int, records: bytes) -> list[bytes]:
        """Return the frame, with its length, in the parts to send. Large records are not copied."""
        size = len(records)
        if not self._flexible:
            encoded = _pack_int32(size)
        elif 127 <= size < 16_383:
            encoded = bytes((size + 1 & 127 | 128, size + 1 >> 7))
        else:
            written = bytearray()
            put_uvarint(written, size + 1)
            encoded = bytes(written)
        head, tail = self._head, self._tail
        prefix = _PREFIX(8 + len(head) + len(encoded) + size + len(tail), self._key, self._version, correlation_id)
        if size < INLINE_BYTES_MAX:
            return [b"".join((prefix, head, encoded, records, tail))]
        return [b"".join((prefix, head, encoded)), records, tail] if tail else [prefix + head + encoded, records]


class FixedAnswer:
    """An answer in which only the correlation id changes."""

    __slots__ = ("_length", "_rest")

    def __init__(self, api_key: int, version: int, message: Message) -> None:
        frame = response_header(api_key, version, 0) + encode(message, version)
        self._length = len(frame)
        self._rest = frame[_ID_BYTES:]

    def write(self, correlation_id: int) -> bytes:
        """Return the whole frame, with its length."""
        return _pack_length_and_id(self._length, correlation_id) + self._rest


class Filled(Struct, frozen=True):
    """The variable parts of an answer that an ``ResponseTemplate`` has read."""

    numbers: tuple[Any, ...]
    records: memoryview | None


class ResponseTemplate:
    """A template to read answers in which only some adjacent numbers and the records at the end change.

    A frame consists of the correlation id, ``_head``, the numbers, ``_rest``, and, with records, their length, the
    records and ``_tail``. ``_numbers_at``, ``_rest_at`` and ``_records_at`` are the positions of these parts.
    """

    __slots__ = ("_head", "_numbers_at", "_records_at", "_rest", "_rest_at", "_tail", "_unpack")

    def __init__(self, api_key: int, version: int, codes: str, make: Callable[..., Message], *, records: bool) -> None:
        """``make`` is called with as many numbers as there are codes.

        With ``records``, its message must end with empty records.
        """

        def write(*numbers: int) -> bytes:
            return response_header(api_key, version, 0) + encode(make(*numbers), version)

        numbers = Packer(f">{codes}")
        zeros = [0] * len(codes)
        frame, other = write(*zeros), write(*[-1] * len(codes))
        at = next(at for at, (one, two) in enumerate(zip(frame, other, strict=True)) if one != two)
        expected = bytearray(frame)
        numbers.pack_into(expected, at, *[-1] * len(codes))
        assert other == expected, "the numbers lie in a row"
        self._head = frame[_ID_BYTES:at]
        self._numbers_at = at
        self._unpack = numbers.unpack_from
        self._rest_at = at + numbers.size
        self._tail = b""
        self._rest = frame[self._rest_at :]
        self._records_at = 0
        if records:
            # The frame ends with a length of one byte and three empty lists of tags (of partition, topic and answer).
            self._tail = b"\0\0\0"
            assert version >= ROWS[api_key][5], "a length that is not a varint"
            assert self._rest.endswith(b"\1" + self._tail), "the records come last"
            self._rest = self._rest[:-4]
            self._records_at = self._rest_at + len(self._rest)

    def read(self, frame: bytes) -> Filled | None:
        """Return the numbers and the records of a frame (without its length); ``None`` if it does not fit the
        template."""
        if not (frame.startswith(self._head, _ID_BYTES) and frame.startswith(self._rest, self._rest_at)):
            return None
        if not self._records_at:
            exact = len(frame) == self._rest_at + len(self._rest)
            return Filled(self._unpack(frame, self._numbers_at), None) if exact else None
        at = self._records_at
        # A length of one or two bytes is decoded here, which saves a call for most answers.
        try:
            size, more = frame[at], frame[at + 1]
            if size < 128:
                at += 1
            elif more < 128:
                size, at = size & 127 | more << 7, at + 2
            else:
                size, at = read_uvarint(frame, at)
        except DecodeError, IndexError:
            return None
        end = at + size - 1
        if size == 0 or len(frame) != end + len(self._tail) or not frame.endswith(self._tail):
            return None
        return Filled(self._unpack(frame, self._numbers_at), memoryview(frame)[at:end])
