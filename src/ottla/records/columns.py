"""The loops over columns of records that run for every record between a fetch and a produce request.

A column is a list with one item for each record. Like ``scan``, this module runs as Python, or compiled with the types
in ``columns.pxd``, and a property test compares both. Unlike ``scan`` it uses no pointers, and is compiled with index
checks, so no argument can make it read or write outside an object.
"""

from array import array
from collections.abc import Hashable, Iterable, Sequence
from operator import index as as_integer
from typing import Any, Final, TypeVar

from ottla.records.errors import CorruptRecord

__all__ = [
    "COMPILED",
    "encode_records",
    "has_null",
    "header_values",
    "highest",
    "indexes_by_value",
    "is_binary",
    "running_sizes",
    "take",
    "total_size",
]

T = TypeVar("T")
H = TypeVar("H", bound=Hashable)

COMPILED: Final = not __file__.endswith(".py")


def take(column: Sequence[T], indexes: Iterable[int]) -> list[T]:
    """Return the items at these indexes, which may repeat."""
    return [column[index] for index in indexes]


def indexes_by_value(column: Iterable[H]) -> dict[H, list[int]]:
    """Return the indexes of each distinct item: ``{"a": [0, 2], "b": [1]}`` for ``["a", "b", "a"]``."""
    groups: dict[H, list[int]] = {}
    for index, item in enumerate(column):
        group = groups.get(item)
        if group is None:
            groups[item] = [index]
        else:
            group.append(index)
    return groups


def has_null(column: Iterable[Any]) -> bool:
    """Return True if an item is None. ``None in column`` would call ``__eq__`` of every other item."""
    for item in column:  # noqa: SIM110 - a generator is slower
        if item is None:
            return True
    return False


def highest(numbers: Sequence[int]) -> int:
    """Return the highest of some timestamps or offsets, or -1. It makes no objects for an array of 64-bit integers."""
    if not (COMPILED and isinstance(numbers, array)):
        return max(numbers, default=-1)
    packed = numbers
    result = packed[0] if len(packed) else -1
    for index in range(len(packed)):
        result = max(result, packed[index])
    return result


def is_binary(column: Iterable[Any]) -> bool:
    """Return True if every item is None or of exactly the type ``bytes``."""
    for item in column:  # noqa: SIM110 - a generator is slower
        if type(item) is not bytes and item is not None:
            return False
    return True


def total_size(column: Iterable[bytes | None]) -> int:
    """Return the number of bytes in a column."""
    total = 0
    for item in column:
        if item is not None:
            total += len(item)
    return total


def running_sizes(keys: Sequence[bytes | None] | None, values: Sequence[bytes | None], overhead: int) -> list[int]:
    """Return the size of the first record, of the first two, and so on. Each has ``overhead`` more bytes."""
    totals = []
    total = 0
    for index, value in enumerate(values):
        total += overhead
        if value is not None:
            total += len(value)
        if keys is not None and (key := keys[index]) is not None:
            total += len(key)
        totals.append(total)
    return totals


def encode_records(
    timestamps: Sequence[int],
    keys: Sequence[bytes | None] | None,
    values: Sequence[bytes | None],
    headers: Sequence[bytes] | None,
) -> bytearray:
    """Return the body of a batch whose base timestamp is that of its first record.

    Without ``keys`` all keys are null. ``headers`` has the encoded headers of each record, or is None if none has any.
    The difference of two timestamps must fit in 64 bits.
    """
    body = bytearray()
    for index, value in enumerate(values):
        key = None if keys is None else keys[index]
        difference = timestamps[index] - timestamps[0]
        # The conversion to a C integer would truncate a float.
        time_delta = difference if type(difference) is int else as_integer(difference)
        size = 1 + _varint_size(time_delta) + _varint_size(index) + _field_size(key) + _field_size(value)
        size += 1 if headers is None else len(headers[index])
        _append_varint(body, size)
        body.append(0)  # The attributes.
        _append_varint(body, time_delta)
        _append_varint(body, index)
        _append_field(body, key)
        _append_field(body, value)
        if headers is None:
            body.append(0)
        else:
            body += headers[index]
    return body


def header_values(body: bytes, spans: dict[int, tuple[int, int]], name: bytes) -> dict[int, bytes]:
    """Return the value of each record's last header with this name, by record index, unless it is null.

    ``spans`` has the start and end of each record's headers, as ``scan`` finds them. Raises ``CorruptRecord``.
    """
    values = {}
    for index, span in spans.items():
        position, end = span
        count, position = _read_length(body, position, end)
        value = None
        for _ in range(count):
            size, position = _read_length(body, position, end)
            if size < 0:
                raise CorruptRecord(f"a header of record {index} has no name")
            is_wanted = size == len(name) and body.startswith(name, position)
            size, position = _read_length(body, position + size, end)
            if is_wanted:
                value = None if size < 0 else body[position : position + size]
            position += max(size, 0)
        if count < 0 or position != end:
            raise CorruptRecord(f"the headers of record {index} do not end with the record")
        if value is not None:
            values[index] = value
    return values


def _read_length(body: bytes, position: int, end: int) -> tuple[int, int]:
    """Return a length that fits before ``end``, or -1 for null, and the position after it."""
    number = 0
    shift = 0
    while position < end and shift < 35:
        byte = body[position]
        position += 1
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            if number & 1:
                return -1, position
            if number >> 1 <= end - position:
                return number >> 1, position
            break
    raise CorruptRecord("a header exceeds its record")


def _field_size(field: bytes | None) -> int:
    return 1 if field is None else _varint_size(len(field)) + len(field)


def _append_field(body: bytearray, field: bytes | None) -> None:
    if field is None:
        _append_varint(body, -1)
    else:
        _append_varint(body, len(field))
        body += field


def _varint_size(number: int) -> int:
    rest = _zigzag(number)
    size = 1
    while rest > 0x7F:
        rest >>= 7
        size += 1
    return size


def _append_varint(body: bytearray, number: int) -> None:
    rest = _zigzag(number)
    while rest > 0x7F:
        body.append(rest & 0x7F | 0x80)
        rest >>= 7
    body.append(rest)


def _zigzag(number: int) -> int:
    """Map 0, -1, 1, -2 ... to 0, 1, 2, 3 ... without shifting a signed number, which may overflow in C."""
    magnitude = ~number if number < 0 else number
    return magnitude << 1 | 1 if number < 0 else magnitude << 1
