"""Finds the values of flat JSON objects, without creating an object for any of them.

It accepts a subset of JSON: known names in a known order, and numbers without exponents.
Like ``records.columns``, it is compiled with the types in ``json_scan.pxd`` and with index checks. It has no pointers.

The private functions take the position of a token and the end of its record. They return the position after the token,
or -1 if it is not there.
"""

from array import array
from collections.abc import Sequence
from typing import Final

COMPILED: Final = not __file__.endswith(".py")

Scanned = tuple["array[int]", "array[int]"]


def scan_objects(data: bytes, ends: Sequence[int], names: list[bytes], kinds: bytes) -> Scanned | None:
    """Cut ``data`` before and after each value. Return None if a record is not in the subset.

    ``ends`` has 0 and the end of each record. ``names`` have their quotes. ``kinds`` has a letter for each: string,
    integer, number, boolean, or ``e`` for a string with escapes, which the caller must check. Return the cuts, and for
    one field after the other the index of each record's piece: 0 for a null, a missing field or an empty record.
    """
    count = len(ends) - 1
    cut_array = array("i", (0,)) * (2 * count * len(names) + 2)
    piece_array = array("i", (0,)) * (count * len(names))
    cuts = cut_array
    pieces = piece_array
    piece = 1
    for row in range(count):
        position = ends[row]
        end = ends[row + 1]
        if position == end:
            continue
        separator = ord("{")
        for field in range(len(names)):
            start = _name(data, _mark(data, position, end, separator), end, names[field])
            if start < 0:
                continue
            separator = ord(",")
            position = _value(data, start, end, kinds[field])
            if position < 0:
                position = _word(data, start, end, b"null")
                continue
            quote = 1 if data[start] == ord('"') else 0
            cuts[piece] = start + quote
            cuts[piece + 1] = position - quote
            pieces[field * count + row] = piece
            piece += 2
        if separator == ord("{") or _mark(data, position, end, ord("}")) != end:
            return None
    return cut_array[: max(piece, 2)], piece_array


def _name(data: bytes, position: int, end: int, name: bytes) -> int:
    return _mark(data, _word(data, position, end, name), end, ord(":"))


def _mark(data: bytes, position: int, end: int, mark: int) -> int:
    """Pass a punctuation mark, and the spaces after it."""
    if not _is_at(data, position, end, mark):
        return -1
    position += 1
    while _is_at(data, position, end, ord(" ")):
        position += 1
    return position


def _is_at(data: bytes, position: int, end: int, byte: int) -> bool:
    return 0 <= position < end and data[position] == byte


def _word(data: bytes, position: int, end: int, word: bytes) -> int:
    return position + len(word) if position >= 0 and data.startswith(word, position, end) else -1


def _value(data: bytes, position: int, end: int, kind: int) -> int:
    if kind in (ord("s"), ord("e")):
        return _string(data, position, end, kind)
    if kind == ord("b"):
        return max(_word(data, position, end, b"true"), _word(data, position, end, b"false"))
    start = position + 1 if _is_at(data, position, end, ord("-")) else position
    position = _digits(data, start, end)
    # Any 18 digits fit 64 bits. JSON has no leading zeros.
    if position > start + 18 or (position > start + 1 and data[start] == ord("0")):
        return -1
    if kind == ord("n") and _is_at(data, position, end, ord(".")):
        return _digits(data, position + 1, end)
    return position


def _string(data: bytes, position: int, end: int, kind: int) -> int:
    if not _is_at(data, position, end, ord('"')):
        return -1
    position += 1
    while position < end:
        byte = data[position]
        if byte == ord('"'):
            return position + 1
        if byte == ord("\\") or byte < ord(" "):
            if byte < ord(" ") or kind != ord("e"):
                break
            position += 1
        position += 1
    return -1


def _digits(data: bytes, position: int, end: int) -> int:
    start = position
    while position < end and ord("0") <= data[position] <= ord("9"):
        position += 1
    return position if position > start else -1
