"""Finds the values of flat JSON objects, without creating an object for any of them.

It accepts a subset of JSON: known names in a known order, strings without escapes, and numbers without exponents.
Like ``records.columns``, it is compiled with the types in ``json_scan.pxd`` and with index checks. It has no pointers.

The private functions take the position of a token and the end of its record. They return the position after the token,
or -1 if it is not there. Arrays of numbers are bytes, four for each in little-endian order.
"""

from typing import Final

COMPILED: Final = not __file__.endswith(".py")


def scan_objects(data: bytes, ends: bytes, names: list[bytes], kinds: bytes) -> tuple[bytearray, bytearray] | None:
    """Cut ``data`` before and after each value. Return None if a record is not in the subset.

    ``ends`` has 0 and the end of each record. ``names`` have their quotes. ``kinds`` has a letter for each: string,
    integer, number or boolean. Return the cuts, and for one field after the other the index of each record's piece.
    That is 0 for a null, a missing field or an empty record.
    """
    count = len(ends) // 4 - 1
    cuts = bytearray(8 * count * len(names) + 8)
    pieces = bytearray(4 * count * len(names))
    piece = 1
    for row in range(count):
        position = _load(ends, row)
        end = _load(ends, row + 1)
        if position == end:
            continue
        separator = ord("{")
        for field in range(len(names)):
            start = _name(data, _mark(data, position, end, separator), end, names[field])
            if start < 0:
                continue
            separator = ord(",")
            position = _word(data, start, end, b"null")
            if position < 0:
                position = _value(data, start, end, kinds[field])
                quote = 1 if kinds[field] == ord("s") else 0
                _store(cuts, piece, start + quote)
                _store(cuts, piece + 1, position - quote)
                _store(pieces, field * count + row, piece)
                piece += 2
        if separator == ord("{") or _mark(data, position, end, ord("}")) != end:
            return None
    del cuts[4 * max(piece, 2) :]
    return cuts, pieces


def _name(data: bytes, position: int, end: int, name: bytes) -> int:
    return _mark(data, _word(data, position, end, name), end, ord(":"))


def _mark(data: bytes, position: int, end: int, mark: int) -> int:
    """Pass a punctuation mark, and the spaces after it."""
    if not 0 <= position < end or data[position] != mark:
        return -1
    position += 1
    while position < end and data[position] == ord(" "):
        position += 1
    return position


def _word(data: bytes, position: int, end: int, word: bytes) -> int:
    if position < 0 or position + len(word) > end:
        return -1
    for index in range(len(word)):
        if data[position + index] != word[index]:
            return -1
    return position + len(word)


def _value(data: bytes, position: int, end: int, kind: int) -> int:
    if kind == ord("s"):
        return _string(data, position, end)
    if kind == ord("b"):
        return max(_word(data, position, end, b"true"), _word(data, position, end, b"false"))
    start = max(position, _word(data, position, end, b"-"))
    position = _digits(data, start, end)
    # Any 18 digits fit 64 bits. JSON has no leading zeros.
    if position > start + 18 or (position > start + 1 and data[start] == ord("0")):
        return -1
    if kind == ord("n") and _word(data, position, end, b".") >= 0:
        return _digits(data, position + 1, end)
    return position


def _string(data: bytes, position: int, end: int) -> int:
    if _word(data, position, end, b'"') < 0:
        return -1
    for index in range(position + 1, end):
        byte = data[index]
        if byte == ord('"'):
            return index + 1
        if byte == ord("\\") or byte < ord(" "):
            break
    return -1


def _digits(data: bytes, position: int, end: int) -> int:
    start = position
    while position < end and ord("0") <= data[position] <= ord("9"):
        position += 1
    return position if position > start else -1


def _load(numbers: bytes, index: int) -> int:
    number = 0
    for place in range(4):
        byte = numbers[4 * index + place]
        number |= byte << 8 * place
    return number


def _store(numbers: bytearray, index: int, number: int) -> None:
    for place in range(4):
        numbers[4 * index + place] = number >> 8 * place & 0xFF
