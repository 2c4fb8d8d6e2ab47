"""Readers for the values in row events. Each takes the data and a position, and returns a value and its end.

The values have the forms that ``column_types`` describes.
"""

import struct
import zlib
from collections.abc import Callable
from typing import Any, Final

from ottla.connect.connectors.mysql.text_values import ZERO_DATE, valid_days, valid_micros

Reader = Callable[[bytes, int], tuple[Any, int]]

TINY, SHORT, LONG, FLOAT, DOUBLE = 1, 2, 3, 4, 5
TIMESTAMP, LONGLONG, INT24, DATE, TIME, DATETIME, YEAR = 7, 8, 9, 10, 11, 12, 13
VARCHAR, BIT, TIMESTAMP2, DATETIME2, TIME2 = 15, 16, 17, 18, 19
BLOB_COMPRESSED, VARCHAR_COMPRESSED = 140, 141
VECTOR, JSON, DECIMAL, ENUM, SET, BLOB, STRING, GEOMETRY = 242, 245, 246, 247, 248, 252, 254, 255
_NOT_COMPRESSED: Final = 0
_WITHOUT_ZLIB_WRAPPER: Final = 8
_DIGIT_BYTES: Final = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)
_FRACTION_MICROS: Final = (0, 10_000, 100, 1)
"""The unit of a fraction of a second, by its bytes."""


def integer_reader(size: int, *, signed: bool = False) -> Reader:
    return lambda data, at: (int.from_bytes(data[at : at + size], "little", signed=signed), at + size)


def float_reader(size: int) -> Reader:
    unpack = struct.Struct("<f" if size == 4 else "<d").unpack_from
    return lambda data, at: (unpack(data, at)[0], at + size)


def bit_reader(size: int) -> Reader:
    return lambda data, at: (int.from_bytes(data[at : at + size]), at + size)


def bytes_reader(length_bytes: int) -> Reader:
    def read(data: bytes, at: int) -> tuple[bytes, int]:
        start = at + length_bytes
        end = start + int.from_bytes(data[at:start], "little")
        return data[start:end], end

    return read


def compressed_reader(read_bytes: Reader) -> Reader:
    """Read a COMPRESSED column of MariaDB. A header byte has the method, and the size of the length that follows it."""

    def read(data: bytes, at: int) -> tuple[bytes, int]:
        stored, end = read_bytes(data, at)
        if not stored or stored[0] == _NOT_COMPRESSED:
            return stored[1:], end
        start = 1 + (stored[0] & 7)
        window_bits = -zlib.MAX_WBITS if stored[0] & _WITHOUT_ZLIB_WRAPPER else zlib.MAX_WBITS
        return zlib.decompressobj(window_bits).decompress(stored[start:], int.from_bytes(stored[1:start])), end

    return read


def decimal_reader(precision: int, scale: int) -> Reader:
    """Groups of nine digits are big-endian integers. The top bit is set, and a negative number is inverted."""
    whole = precision - scale
    groups = [digits for digits in (whole % 9, *[9] * (whole // 9 + scale // 9), scale % 9) if digits]
    size = sum(_DIGIT_BYTES[digits] for digits in groups)
    layout = [(10**digits, 8 * _DIGIT_BYTES[digits]) for digits in groups]

    def read(data: bytes, at: int) -> tuple[str, int]:
        is_negative, shift, unscaled = data[at] < 0x80, 8 * size, 0
        bits = int.from_bytes(data[at : at + size]) ^ 1 << shift - 1
        bits = ~bits if is_negative else bits
        for factor, width in layout:
            shift -= width
            unscaled = unscaled * factor + (bits >> shift & (1 << width) - 1)
        text = f"{unscaled:0{scale + 1}}"
        return "-" * is_negative + (f"{text[:-scale]}.{text[-scale:]}" if scale else text), at + size

    return read


def read_year(data: bytes, at: int) -> tuple[int, int]:
    return data[at] and 1900 + data[at], at + 1


def read_date(data: bytes, at: int) -> tuple[int | str, int]:
    fields = int.from_bytes(data[at : at + 3], "little")
    return valid_days(fields >> 9, fields >> 5 & 15, fields & 31), at + 3


def time_reader(precision: int) -> Reader:
    fraction_bytes = (precision + 1) // 2
    size, unit = 3 + fraction_bytes, _FRACTION_MICROS[fraction_bytes]

    def read(data: bytes, at: int) -> tuple[int, int]:
        packed = int.from_bytes(data[at : at + size]) - (1 << 8 * size - 1)
        fields, fraction = divmod(abs(packed), 1 << 8 * fraction_bytes)
        micros = _seconds(fields >> 12, fields) * 10**6 + fraction * unit
        return -micros if packed < 0 else micros, at + size

    return read


def datetime_reader(precision: int) -> Reader:
    fraction_bytes = (precision + 1) // 2
    size, unit = 5 + fraction_bytes, _FRACTION_MICROS[fraction_bytes]

    def read(data: bytes, at: int) -> tuple[int | str, int]:
        fields = int.from_bytes(data[at : at + 5]) - (1 << 39)
        year, month = divmod(fields >> 22, 13)
        micros = _seconds(fields >> 12 & 31, fields) * 10**6 + int.from_bytes(data[at + 5 : at + size]) * unit
        return valid_micros(year, month, fields >> 17 & 31, micros), at + size

    return read


def timestamp_reader(precision: int) -> Reader:
    fraction_bytes = (precision + 1) // 2
    size, unit = 4 + fraction_bytes, _FRACTION_MICROS[fraction_bytes]

    def read(data: bytes, at: int) -> tuple[int | str, int]:
        micros = int.from_bytes(data[at : at + 4]) * 10**6 + int.from_bytes(data[at + 4 : at + size]) * unit
        return micros or ZERO_DATE, at + size

    return read


def _seconds(hours: int, fields: int) -> int:
    return hours * 3600 + (fields >> 6 & 63) * 60 + (fields & 63)
