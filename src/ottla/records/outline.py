"""Parse the records of a batch for compaction: only offsets, keys and ends, in a third of the time of a full parse.

The compiled scanner (``scan``) is faster still, and reads ordinary large batches. It changes no result and no error.
"""

from typing import Final, NamedTuple

from ottla.records.batch import BatchHeader
from ottla.records.errors import CorruptRecord
from ottla.records.scan import COMPILED, RECORD_BYTES_MIN, Fields, scan, slices
from ottla.records.varint import read_varint

__all__ = ["Outline", "outline", "parse", "record_ends"]

SCANNED_RECORDS_MIN: Final = 8
"""With fewer records, the scanner's arrays cost more time than it saves."""

NULL: Final = 1
"""The varint of -1, the length of a null value."""
NO_KEY: Final = -1


class Outline(NamedTuple):
    """The records of a batch: offsets, keys, end positions, and the indexes of the records without a value."""

    offsets: list[int]
    keys: list[bytes | None]
    ends: list[int]
    tombstones: list[int]


def outline(header: BatchHeader, body: bytes) -> Outline:
    """Parse ``body``, the decompressed records of a batch with this header. Raises ``CorruptRecord``."""
    if COMPILED and header.record_count >= SCANNED_RECORDS_MIN:
        return _scanned(header, body) or parse(header, body)
    return parse(header, body)


def _scanned(header: BatchHeader, body: bytes) -> Outline | None:
    """Return the scanner's result, or None if ``parse`` has to decide."""
    try:
        fields = scan(header, body)
    except CorruptRecord:
        # A field that compaction does not read, such as an extreme timestamp, must not stop the cleaning of a log.
        return None
    offsets, _, key_starts, key_sizes, _, value_sizes, _ = fields
    keys = slices(body, key_starts, key_sizes)
    # The scanner takes every negative length for null, but a damaged length must not get a record deleted.
    if None in keys:
        return None
    negative = [index for index, size in enumerate(value_sizes) if size < 0]
    tombstones = [index for index in negative if body[key_starts[index] + key_sizes[index]] == NULL]
    return Outline(offsets.tolist(), keys, record_ends(fields), tombstones)


def record_ends(fields: Fields) -> list[int]:
    """Return the position after each scanned record."""
    *_, value_starts, value_sizes, headers = fields
    # After the value there is the number of headers. If that is zero, the record ends there.
    ends = [start + size + 1 if size > 0 else start + 1 for start, size in zip(value_starts, value_sizes, strict=True)]
    for number, (_, end) in headers.items():
        ends[number] = end
    return ends


def parse(header: BatchHeader, body: bytes) -> Outline:
    """Do the same as ``outline`` in Python. Faster than the scanner without compilation, which finds more fields."""
    count = header.record_count
    if count < 0 or count * RECORD_BYTES_MIN > len(body):
        raise CorruptRecord(f"batch announces {count} records in {len(body)} bytes")
    try:
        result = _parse(header.base_offset, count, body)
    except IndexError:
        raise CorruptRecord(f"the last of {count} records exceeds the batch") from None
    offsets = result.offsets
    if (result.ends[-1] if count else 0) != len(body):
        raise CorruptRecord(f"{count} records do not end where the batch does")
    if count and not offsets[0] >= header.base_offset <= offsets[-1] <= header.last_offset:
        raise CorruptRecord(f"records from {offsets[0]} to {offsets[-1]} exceed the batch's offsets")
    if any(map(int.__ge__, offsets, offsets[1:])):
        raise CorruptRecord("the offsets of the records do not grow")
    return result


def _parse(  # noqa: C901, PLR0912, PLR0915 - varints of one and two bytes are read in line: compaction's hot loop
    base_offset: int, count: int, body: bytes
) -> Outline:
    """Parse ``count`` records. Raises ``IndexError`` if a field exceeds the body.

    The key of each record is checked against the end of the record, and the caller checks the end of the last one. A
    zigzag number whose lowest bit is set is negative. Only the length of a key may be negative.
    """
    offsets: list[int] = []
    keys: list[bytes | None] = []
    ends: list[int] = []
    tombstones: list[int] = []
    position = 0
    for index in range(count):
        size = body[position]
        if size & 1:
            raise CorruptRecord(f"record {index} of {count} has a negative size")
        if size < 0x80:
            position += 1
            end = position + (size >> 1)
        elif body[position + 1] < 0x80:
            end = position + 2 + ((size & 0x7F | body[position + 1] << 7) >> 1)
            position += 2
        else:
            size, position = read_varint(body, position)
            end = position + size
        position += 1
        while body[position] >= 0x80:
            position += 1
        number = body[position + 1]
        if number & 1:
            raise CorruptRecord(f"record {index} of {count} has a negative offset")
        if number < 0x80:
            offsets.append(base_offset + (number >> 1))
            position += 2
        elif body[position + 2] < 0x80:
            offsets.append(base_offset + ((number & 0x7F | body[position + 2] << 7) >> 1))
            position += 3
        else:
            number, position = read_varint(body, position + 1)
            offsets.append(base_offset + number)
        number = body[position]
        if number & 1:
            if read_varint(body, position)[0] != NO_KEY:
                raise CorruptRecord(f"record {index} of {count} has a key of negative length")
            keys.append(None)
            position += 1
        else:
            if number < 0x80:
                number >>= 1
                position += 1
            else:
                number, position = read_varint(body, position)
            keys.append(body[position : position + number])
            position += number
        if not position < end:
            raise CorruptRecord(f"the key of record {index} of {count} exceeds it")
        if body[position] == NULL:
            tombstones.append(index)
        ends.append(end)
        position = end
    return Outline(offsets, keys, ends, tombstones)
