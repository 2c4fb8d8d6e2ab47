"""Finds the values of flat Avro records, without creating an object for any of them.

Like ``json_scan``, it is compiled with the types in ``avro_scan.pxd`` and with index checks. It has no pointers.
"""

from array import array
from collections.abc import Sequence

Scanned = tuple["array[int]", "array[int]", "array[int]"]


def scan_records(data: bytes, ends: Sequence[int], prefix: bytes, kinds: bytes, null_branches: bytes) -> Scanned | None:
    """Cut ``data`` before and after each string. Return None unless each record is the prefix and exactly its fields.

    ``ends`` has 0 and the end of each record. ``kinds`` has a letter for each field: string or bytes, int, long,
    boolean, float or double. ``null_branches`` has the index of null in its union of two, or 2 if it is no union.

    Return the cuts, and two arrays with an item for each record, one field after the other. The first has 0 for a null,
    and for a string the index of its span. The second has an integer, or the bits of a double.
    """
    count = len(ends) - 1
    cut_array = array("i", (0,)) * (2 * count * len(kinds) + 2)
    span_array = array("i", (0,)) * (count * len(kinds))
    number_array = array("q", (0,)) * (count * len(kinds))
    # Compiled, these are typed views. Cython crashes if they are unpacked from a tuple.
    cuts = cut_array
    spans = span_array
    numbers = number_array
    span = 1
    for row in range(count):
        position = ends[row] + len(prefix)
        end = ends[row + 1]
        if not data.startswith(prefix, ends[row], end):
            return None
        for field in range(len(kinds)):
            if null_branches[field] < 2:
                if position >= end or data[position] & ~2:
                    return None
                position += 1
                if data[position - 1] >> 1 == null_branches[field]:
                    continue
            number, position = _value(data, position, end, kinds[field])
            if position < 0:
                return None
            numbers[field * count + row] = number
            spans[field * count + row] = span
            if kinds[field] == ord("s"):
                cuts[span] = position - number
                cuts[span + 1] = position
                span += 2
        if position != end:
            return None
    return cut_array[: max(span, 2)], span_array, number_array


def _value(data: bytes, position: int, end: int, kind: int) -> tuple[int, int]:
    """Return a number, or the size of a string, and the position after the value; that is -1 if it is not there."""
    if kind in (ord("d"), ord("f"), ord("b")):
        size = 8 if kind == ord("d") else 4 if kind == ord("f") else 1
        if size > end - position or (kind == ord("b") and data[position] > 1):
            return 0, -1
        number = data[position + size - 1]
        number -= (number & 0x80) << 1
        for place in range(size - 2, -1, -1):
            number = number * 256 + data[position + place]
        return number, position + size
    number, position = _varint(data, position, end)
    if kind == ord("s") and position >= 0:
        return number, position + number if 0 <= number <= end - position else -1
    return number, position if kind == ord("l") or -1 <= number >> 31 <= 0 else -1


def _varint(data: bytes, position: int, end: int) -> tuple[int, int]:
    raw = 0
    shift = 0
    while position < end:
        byte = data[position]
        position += 1
        if shift == 63 and byte > 1:
            break
        raw |= (byte & 0x7F) << shift
        if byte < 0x80:
            magnitude = raw >> 1
            return ~magnitude if raw & 1 else magnitude, position
        shift += 7
    return 0, -1
