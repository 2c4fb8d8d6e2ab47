"""Find the positions of the fields in a batch's records, in one pass and without creating an object for each record.

This module runs in two ways: as Python, and as a compiled extension. Cython compiles it with the types in ``scan.pxd``
if there was a compiler when Ottla was installed. A property test compares both.

The compiled code does not check indexes. So this code must check before every read that it is inside ``body``: a varint
may not go beyond the end of the body, and the length of a field is compared with the rest of its record before it is
used.
"""

from array import array
from collections.abc import Callable
from typing import Any, Final

from ottla.records.batch import LOG_APPEND_TIME_FLAG, BatchHeader
from ottla.records.errors import CorruptRecord

__all__ = [
    "COMPILED",
    "RECORD_BYTES_MIN",
    "Fields",
    "FieldsOfOne",
    "distinct_prefixes",
    "gather",
    "make_records",
    "scan",
    "scan_one",
    "slices",
]

COMPILED: Final = not __file__.endswith(".py")
RECORD_BYTES_MIN: Final = 7
"""The smallest record: length, attributes, two deltas, two lengths and header count, with one byte each."""
TIMESTAMP_MAX: Final = 2**61
"""Larger than any real timestamp. The sum of two smaller ones fits in 64 bits."""
BASE_OFFSET_MAX: Final = 2**63 - 2**31
"""Larger than any real offset. The sum with any offset delta fits in 64 bits."""

Fields = tuple[
    "array[int]", "array[int]", "array[int]", "array[int]", "array[int]", "array[int]", dict[int, tuple[int, int]]
]
"""Offsets, timestamps, key starts, key sizes, value starts, value sizes (-1 for null), and start and end of the
headers.

The last item has an entry only for records with headers, by record index. Positions count from the beginning of the
body.
"""
FieldsOfOne = tuple[int, int, int, int, int, int, int]
"""The same fields of a single record. The last one is the start of its headers, or -1. They end where the body ends."""

_WIDE: Final = array("q", (0,))
_NARROW: Final = array("i", (0,))


def scan(header: BatchHeader, body: bytes | memoryview) -> Fields:  # noqa: C901, PLR0915 - varints are read in line
    """Return the fields of the records in ``body``, the decompressed records of a batch. Raises ``CorruptRecord``.

    Headers are not parsed.
    """
    count = header.record_count
    end = len(body)
    if count < 0 or count * RECORD_BYTES_MIN > end:
        raise CorruptRecord(f"batch announces {count} records in {end} bytes")
    fields = _empty_fields(count)
    offsets, times, key_starts, key_sizes, value_starts, value_sizes, headers = fields
    data = body
    base_offset, delta_max = header.base_offset, header.last_offset_delta
    base_time, append_time = _times(header)
    position, last_delta = 0, -1
    size_min, time_max = RECORD_BYTES_MIN - 1, TIMESTAMP_MAX
    for index in range(count):
        raw = data[position] if position < end else _past_end(index)
        position += 1
        if raw > 0x7F:
            raw, position = _long_varint(data, position, end, raw)
        start, size = position, (raw >> 1) ^ -(raw & 1)
        if size < size_min or size > end - start:
            raise CorruptRecord(f"record {index} announces {size} bytes, {end - start} are left")
        record_end = start + size
        raw = data[start + 1]
        position = start + 2
        if raw > 0x7F:
            raw, position = _long_varint(data, position, end, raw)
        time = (raw >> 1) ^ -(raw & 1)
        raw = data[position] if position < record_end else _past_end(index)
        position += 1
        if raw > 0x7F:
            raw, position = _long_varint(data, position, end, raw)
        delta = (raw >> 1) ^ -(raw & 1)
        if not last_delta < delta <= delta_max or not -time_max < time < time_max:
            raise CorruptRecord(f"record {index}: offset delta {delta} after {last_delta}, timestamp delta {time}")
        offsets[index] = base_offset + delta
        times[index] = base_time + time if append_time < 0 else append_time
        last_delta = delta
        raw = data[position] if position < record_end else _past_end(index)
        position += 1
        if raw > 0x7F:
            raw, position = _long_varint(data, position, end, raw)
        size = (raw >> 1) ^ -(raw & 1)
        key_starts[index], key_sizes[index] = position, size if 0 <= size <= record_end - position else -1
        if size > 0:
            position = position + size if size <= record_end - position else _past_end(index)
        raw = data[position] if position < record_end else _past_end(index)
        position += 1
        if raw > 0x7F:
            raw, position = _long_varint(data, position, end, raw)
        size = (raw >> 1) ^ -(raw & 1)
        value_starts[index], value_sizes[index] = position, size if 0 <= size <= record_end - position else -1
        if size > 0:
            position = position + size if size <= record_end - position else _past_end(index)
        if (data[position] if position < record_end else _past_end(index)) != 0:
            headers[index] = (position, record_end)
        elif position + 1 != record_end:
            raise CorruptRecord(f"record {index} has {record_end - position - 1} bytes behind its end")
        position = record_end
    if position != end:
        raise CorruptRecord(f"{end - position} bytes remain behind the last of {count} records")
    return fields


def scan_one(header: BatchHeader, body: bytes | memoryview) -> FieldsOfOne:
    """Do the same as ``scan`` for a batch of one record, without creating an array for each field."""
    end = len(body)
    data = body
    base_offset, delta_max = header.base_offset, header.last_offset_delta
    base_time, append_time = _times(header)
    size_min, time_max = RECORD_BYTES_MIN - 1, TIMESTAMP_MAX
    size, position = _varint(data, 0, end)
    if header.record_count != 1 or size < size_min or size != end - position:
        raise CorruptRecord(f"a record of {size} bytes where {header.record_count} have {end - position}")
    time, position = _varint(data, position + 1, end)
    delta, position = _varint(data, position, end)
    if not 0 <= delta <= delta_max or not -time_max < time < time_max:
        raise CorruptRecord(f"the only record has offset delta {delta}, timestamp delta {time}")
    key_size, key_start = _varint(data, position, end)
    position = key_start + key_size if 0 < key_size <= end - key_start else key_start
    value_size, value_start = _varint(data, position, end)
    position = value_start + value_size if 0 < value_size <= end - value_start else value_start
    if position >= end or key_size > end - key_start or value_size > end - value_start:
        _past_end(0)
    if data[position] != 0:
        headers_start = position
    elif position + 1 == end:
        headers_start = -1
    else:
        raise CorruptRecord(f"the only record has {end - position - 1} bytes behind its end")
    return (
        base_offset + delta,
        base_time + time if append_time < 0 else append_time,
        key_start,
        key_size if key_size >= 0 else -1,
        value_start,
        value_size if value_size >= 0 else -1,
        headers_start,
    )


def make_records(make: Callable[..., Any], names: tuple[Any, ...], body: bytes, fields: Fields) -> list[Any]:
    """Create an object for each record, with ``make``, and return them.

    ``make`` gets topic, partition, offset, timestamp, key, value, headers, timestamp type and leader epoch. ``names``
    has topic, partition, timestamp type, leader epoch, and the function that reads headers.
    """
    offsets, times, key_starts, key_sizes, value_starts, value_sizes, headers = fields
    topic, partition, kind, epoch, read_headers = names
    data = body
    nothing: tuple[Any, ...] = ()
    records = []
    for index in range(len(offsets)):
        start, size = key_starts[index], key_sizes[index]
        key = data[start : start + size] if size >= 0 else None
        start, size = value_starts[index], value_sizes[index]
        value = data[start : start + size] if size >= 0 else None
        some = read_headers(body, headers[index]) if headers and index in headers else nothing
        records.append(make(topic, partition, offsets[index], times[index], key, value, some, kind, epoch))
    return records


def gather(body: bytes | memoryview, starts: "array[int]", sizes: "array[int]") -> "tuple[bytearray, array[int], int]":
    """Copy fields into one buffer. Return the buffer, the end of each field after a leading 0, and the number of nulls.

    Raises ``IndexError`` if a field is not inside ``body``, or if the fields together are larger than ``body``.
    """
    ends = _NARROW * (len(starts) + 1)
    room, compiled = len(body), COMPILED
    starts_, sizes_, ends_ = starts, sizes, ends
    total = position = nulls = 0
    for index in range(len(starts_)):
        total += max(sizes_[index], 0)
    joined = bytearray(min(total, room))
    data, out, view = body, joined, memoryview(joined)
    for index in range(len(starts_)):
        start, size = starts_[index], sizes_[index]
        if size < 0:
            nulls += 1
        elif size:
            if start < 0 or size > room - start or size > room - position:
                raise IndexError(f"field {index} is not inside the {room} bytes")
            if compiled:
                copy(out, position, data, start, size)  # type: ignore[name-defined]  # noqa: F821 - of the .pxd
            else:
                view[position : position + size] = data[start : start + size]
            position += size
        ends_[index + 1] = position
    del view
    return joined, ends, nulls


def slices(body: bytes, starts: "array[int]", sizes: "array[int]") -> list[bytes | None]:
    """Return the fields as bytes objects, with None for null."""
    data = body
    starts_, sizes_ = starts, sizes
    parts: list[bytes | None] = []
    for index in range(len(starts_)):
        start, size = starts_[index], sizes_[index]
        parts.append(data[start : start + size] if size >= 0 else None)
    return parts


def distinct_prefixes(
    body: bytes | memoryview, starts: "array[int]", sizes: "array[int]", width: int, count_max: int
) -> set[int] | None:
    """Return the first ``width`` bytes, at most 7, of the fields that are not null, as big-endian numbers.

    Return None if a field is shorter, or if there are more than ``count_max`` different ones.
    """
    data = body
    end = len(body)
    starts_ = starts
    sizes_ = sizes
    found = set()
    last = -1
    for index in range(min(len(starts_), len(sizes_))):
        if sizes_[index] < 0:
            continue
        start = starts_[index]
        if sizes_[index] < width or not 0 <= start <= end - width:
            return None
        prefix = 0
        for position in range(start, start + width):
            prefix = prefix << 8 | data[position]
        if prefix != last:
            last = prefix
            found.add(prefix)
            if len(found) > count_max:
                return None
    return found


def _varint(data: bytes | memoryview, position: int, end: int) -> tuple[int, int]:
    """Return the number at ``position``, and the position after it."""
    raw = data[position] if position < end else _past_end(0)
    position += 1
    if raw > 0x7F:
        raw, position = _long_varint(data, position, end, raw)
    return (raw >> 1) ^ -(raw & 1), position


def _long_varint(data: bytes | memoryview, position: int, end: int, raw: int) -> tuple[int, int]:
    """Read a varint of more than one byte.

    ``raw`` is the first. Return it before zigzag decoding, and the position after it.
    """
    raw &= 0x7F
    shift = 7
    while True:
        if position >= end:
            raise CorruptRecord("a varint exceeds the batch")
        byte = data[position]
        position += 1
        if shift == 63 and byte > 1:
            raise CorruptRecord(f"varint at position {position - 10} is longer than 64 bits")
        raw |= (byte & 0x7F) << shift
        if byte < 0x80:
            return raw, position
        shift += 7


def _empty_fields(count: int) -> Fields:
    return (_WIDE * count, _WIDE * count, _NARROW * count, _NARROW * count, _NARROW * count, _NARROW * count, {})


def _times(header: BatchHeader) -> tuple[int, int]:
    """Return the base timestamp, and the log-append time or -1.

    Raises ``CorruptRecord`` if base offset or base timestamp are so large that a sum with a delta could overflow.
    """
    if header.base_offset > BASE_OFFSET_MAX:
        raise CorruptRecord(f"the base offset is {header.base_offset}")
    if not -TIMESTAMP_MAX < header.base_timestamp < TIMESTAMP_MAX:
        raise CorruptRecord(f"the base timestamp is {header.base_timestamp}")
    append_time = header.max_timestamp if header.attributes & LOG_APPEND_TIME_FLAG else -1
    return header.base_timestamp, append_time


def _past_end(index: int) -> int:
    raise CorruptRecord(f"a field exceeds record {index}")
