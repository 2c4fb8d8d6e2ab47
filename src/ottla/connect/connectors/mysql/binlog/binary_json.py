"""MySQL's binary JSON, as the text that the server returns for it, and so as a snapshot has it."""

import struct
from base64 import encodebytes
from decimal import Decimal
from typing import Final

import msgspec

from ottla.connect.connectors.mysql.binlog.values import DATE, DATETIME, DECIMAL, TIME, TIMESTAMP, decimal_reader

_SMALL_OBJECT, _LARGE_OBJECT, _SMALL_ARRAY, _LARGE_ARRAY, _LITERAL = range(5)
_DOUBLE: Final = 11
_STRING: Final = 12
_OPAQUE: Final = 15
_INTEGERS: Final = {5: "<h", 6: "<H", 7: "<i", 8: "<I", 9: "<q", 10: "<Q"}
_INLINE: Final = {2: (_LITERAL, 5, 6), 4: (_LITERAL, 5, 6, 7, 8)}
"""The types whose values stand in place of an offset, by the size of offsets."""
_VAR_STRING: Final = 253
_PLAIN_EXPONENTS: Final = range(-15, 15)


def json_text(data: bytes) -> str:
    """Raises ``ValueError``."""
    return _value(data[0], data, 1) if data else "null"


def _value(kind: int, data: bytes, at: int) -> str:
    if kind < _LITERAL:
        return _container(kind, data, at)
    if kind == _LITERAL:
        return ("null", "true", "false")[data[at]]
    if kind in _INTEGERS:
        return str(struct.unpack_from(_INTEGERS[kind], data, at)[0])
    if kind == _DOUBLE:
        return _double(struct.unpack_from("<d", data, at)[0])
    if kind == _STRING:
        return _quoted(_sized(data, at))
    if kind == _OPAQUE:
        return _opaque(data[at], _sized(data, at + 1))
    raise ValueError(f"a JSON value has the unknown type {kind}")


def _container(kind: int, data: bytes, start: int) -> str:
    size = 4 if kind in (_LARGE_OBJECT, _LARGE_ARRAY) else 2
    is_object = kind < _SMALL_ARRAY

    def integer(at: int, size: int = size) -> int:
        return int.from_bytes(data[at : at + size], "little")

    count = integer(start)
    at = start + 2 * size
    keys = []
    if is_object:
        for _ in range(count):
            key_start = start + integer(at)
            keys.append(_quoted(data[key_start : key_start + integer(at + size, 2)]))
            at += size + 2
    values = []
    for _ in range(count):
        values.append(_value(data[at], data, at + 1 if data[at] in _INLINE[size] else start + integer(at + 1)))
        at += size + 1
    if not is_object:
        return f"[{', '.join(values)}]"
    return "{" + ", ".join(f"{key}: {value}" for key, value in zip(keys, values, strict=True)) + "}"


def _double(number: float) -> str:
    """Return the shortest digits, with an exponent only for a very small number or a very large whole one."""
    digits = Decimal(repr(number))
    if digits.adjusted() in _PLAIN_EXPONENTS or (abs(number) > 1 and not number.is_integer()):
        return f"{digits:f}"
    return f"{digits.normalize():e}".replace("+", "")


def _sized(data: bytes, at: int) -> bytes:
    size = 0
    shift = 0
    while True:
        byte = data[at]
        at += 1
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            return data[at : at + size]
        shift += 7


def _quoted(text: bytes) -> str:
    return msgspec.json.encode(text.decode()).decode()


def _opaque(column_type: int, data: bytes) -> str:
    """Return a value of an SQL type that JSON does not have."""
    if column_type == DECIMAL:
        return str(decimal_reader(data[0], data[1])(data, 2)[0])
    if column_type == _VAR_STRING:
        return _quoted(data)
    if column_type not in (DATE, TIME, DATETIME, TIMESTAMP):
        return _quoted(b"base64:type%d:%s" % (column_type, encodebytes(data).rstrip()))
    packed = int.from_bytes(data, "little", signed=True)
    fields, micros = divmod(abs(packed), 1 << 24)
    hours = fields >> 12 if column_type == TIME else fields >> 12 & 31
    time = f"{hours:02}:{fields >> 6 & 63:02}:{fields & 63:02}.{micros:06}"
    if column_type == TIME:
        return f'"-{time}"' if packed < 0 else f'"{time}"'
    year, month = divmod(fields >> 22, 13)
    date = f"{year:04}-{month:02}-{fields >> 17 & 31:02}"
    return f'"{date}"' if column_type == DATE else f'"{date} {time}"'
