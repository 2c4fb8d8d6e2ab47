"""Avro's binary encoding, compiled from a type. It is several times faster than preparing values for ``fastavro``.

It writes the schema of ``to_avro``, and only takes values that have exactly the Python types of the model. For any
other value it calls the general encoder, which converts it or explains the error.
"""

import struct
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, Final

from ottla.formats.types.annotations import DEFAULT_PRECISION, fixed_scale
from ottla.formats.types.model import INTEGER_BITS, DataType
from ottla.formats.types.temporal import TO_INTEGER
from ottla.formats.values.decimals import to_unscaled, unscaled_bytes

Encode = Callable[[Any], bytes]

_SMALL: Final = [bytes([2 * number]) for number in range(64)]
"""The numbers that take one byte."""
_CONTINUATIONS: Final = [int.from_bytes(b"\x80" * (size - 1)) for size in range(9)]
_FLOATS: Final = {"float32": struct.Struct("<f").pack, "float64": struct.Struct("<d").pack}
_TEMPORAL: Final = {"date": date, "time": time, "timestamp": datetime}


class _Unsupported(Exception):
    """A type or a value is left to the general encoder."""


def fast_encoder(data_type: DataType, general: Encode) -> Encode:
    """Return a function that has the same results as ``general``."""
    if data_type.kind == "bytes" and not data_type.optional:  # Alone, they are written without their length.
        return lambda value: value if type(value) is bytes else general(value)
    try:
        fast = _encoder(data_type)
    except _Unsupported:
        return general

    def encode(value: Any) -> bytes:
        try:
            return fast(value)
        except _Unsupported, KeyError, ValueError, OverflowError:
            return general(value)

    return encode


def _encoder(data_type: DataType) -> Encode:
    """The branch of a union is written together with its value, which saves a call for each optional field."""
    prefix, null = b"", None
    if data_type.optional:
        prefix, null = (_SMALL[1], _SMALL[0]) if data_type.default is None else (_SMALL[0], _SMALL[1])
    if data_type.kind in INTEGER_BITS:
        return _integer(prefix, null, 1 << max(INTEGER_BITS[data_type.kind], 32) - 1)
    if data_type.kind == "string":
        return _string(prefix, null)
    expected, write = _writer(data_type)
    return lambda value: prefix + write(value) if type(value) is expected else _null(value, null)


def _null(value: Any, null: bytes | None) -> bytes:
    if value is not None or null is None:
        raise _Unsupported
    return null


def _integer(prefix: bytes, null: bytes | None, bound: int) -> Encode:
    return lambda value: prefix + _long(value) if type(value) is int and -bound <= value < bound else _null(value, null)


def _string(prefix: bytes, null: bytes | None) -> Encode:
    short = [prefix + size for size in _SMALL]

    def encode(value: Any) -> bytes:
        if type(value) is not str:
            return _null(value, null)
        size = len(data := value.encode())
        return short[size] + data if size < 64 else prefix + _long(size) + data

    return encode


def _writer(data_type: DataType) -> tuple[type, Encode]:
    """Return the Python type of the values, and their encoding."""
    match data_type.kind:
        case "boolean":
            return bool, (b"\0", b"\1").__getitem__
        case "float32" | "float64":
            return float, _FLOATS[data_type.kind]
        case "bytes":
            return bytes, _sized
        case "decimal":
            scale, precision = fixed_scale(data_type), data_type.precision or DEFAULT_PRECISION
            return Decimal, lambda value: _sized(unscaled_bytes(to_unscaled(value, scale, precision)))
        case "date" | "time" | "timestamp" if data_type.unit == "ms" and not data_type.local:
            to_integer = TO_INTEGER[data_type.kind]
            return _TEMPORAL[data_type.kind], lambda value: _long(to_integer(value))
        case "array":
            item = _encoder(data_type.item)
            return list, lambda items: b"".join([_long(len(items)), *map(item, items), b"\0"]) if items else b"\0"
        case "struct":
            return dict, _record([(field.name, _encoder(field.type)) for field in data_type.fields])
    raise _Unsupported


def _record(fields: list[tuple[str, Encode]]) -> Encode:
    def encode(value: dict[str, Any]) -> bytes:
        if len(value) != len(fields):
            raise _Unsupported
        return b"".join([encode_field(value[name]) for name, encode_field in fields])

    return encode


def _sized(data: bytes) -> bytes:
    return _long(len(data)) + data


def _long(number: int) -> bytes:
    """Return the zigzag varint. Up to 56 bits are spread over their bytes in three steps, instead of a loop."""
    if 0 <= number < 64:
        return _SMALL[number]
    bits = number << 1 ^ number >> 63
    if (size := (bits.bit_length() + 6) // 7) > 8:
        last = bits >> 56
        return _spread(bits, _CONTINUATIONS[8] << 8 | 0x80, 8) + (bytes([last, 1]) if last > 127 else bytes([last]))
    return _spread(bits, _CONTINUATIONS[size], size)


def _spread(bits: int, continuations: int, size: int) -> bytes:
    bits = bits & 0x0FFFFFFF | (bits & 0x00FFFFFFF0000000) << 4
    bits = bits & 0x00003FFF00003FFF | (bits & 0x0FFFC0000FFFC000) << 2
    return (bits & 0x007F007F007F007F | (bits & 0x3F803F803F803F80) << 1 | continuations).to_bytes(size, "little")
