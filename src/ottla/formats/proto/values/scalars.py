"""Checks and converts the values of scalar and enum fields for the library.

The library itself is more lenient (it takes ``1`` for a bool) and its errors name no field. In JSON, bytes are base64,
and large numbers and the keys of maps are strings.
"""

import math
from base64 import b64decode
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final

from ottla.formats.proto.schema import Enum, ProtoError
from ottla.formats.values.json_numbers import ExactFloat

Convert = Callable[[Any], Any]
_BOOLS: Final = {"true": True, "false": False}
_RANGES: Final[Mapping[str, tuple[int, int]]] = {
    **{
        f"{kind}{bits}": (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)
        for kind in ("int", "sint", "sfixed")
        for bits in (32, 64)
    },
    **{f"{kind}{bits}": (0, 2**bits - 1) for kind in ("uint", "fixed") for bits in (32, 64)},
}
ZEROS: Final[Mapping[str, Any]] = {
    **dict.fromkeys(_RANGES, 0),
    "double": 0.0,
    "float": 0.0,
    "bool": False,
    "string": "",
    "bytes": b"",
}
"""The value of an unset field of each scalar type."""


def scalar_converter(kind: str, *, json: bool) -> Convert:
    """Return the function that makes the library's value for a scalar type. That function raises ``ProtoError``."""
    match kind:
        case "string":
            return _string
        case "double" | "float":
            return _float
        case "bytes":
            return _from_text(_bytes, _base64, "base64, which JSON uses for bytes") if json else _bytes
        case "bool":
            return _from_text(_bool, _BOOLS.__getitem__, "bool") if json else _bool
    return _from_text(_integer(kind), int, kind) if json else _integer(kind)


def enum_converter(enum: Enum) -> Convert:
    """Return the function that makes the number of an enum's value, given by name or by number."""
    numbers = {value.name: value.number for value in enum.values}
    integer = _integer("int32")

    def convert(value: Any) -> Any:
        if not isinstance(value, str):
            return integer(value)
        if value not in numbers:
            raise ProtoError(f"{value!r} is not one of {', '.join(numbers)}")
        return numbers[value]

    return convert


def _integer(kind: str) -> Convert:
    low, high = _RANGES[kind]

    def convert(value: Any) -> int:
        if isinstance(value, ExactFloat):
            value = Decimal(repr(value))
        if not _is_integral(value):
            raise ProtoError(f"{value!r} is not an integer, which {kind} needs")
        if not low <= value <= high:
            raise ProtoError(f"{value} does not fit into {kind}")
        return int(value)

    return convert


def _is_integral(value: Any) -> bool:
    if isinstance(value, Decimal):
        return value.is_finite() and value == value.to_integral_value()
    if isinstance(value, float):
        return value.is_integer()
    return isinstance(value, int) and not isinstance(value, bool)


def _float(value: Any) -> float:
    try:
        number = float(value)
    except TypeError, ValueError:
        raise ProtoError(f"{value!r} is not a number") from None
    except OverflowError:
        raise ProtoError("the number does not fit into double") from None
    if math.isinf(number) and isinstance(value, Decimal) and value.is_finite():
        raise ProtoError(f"{value} does not fit into double")
    return number


def _bool(value: Any) -> bool:
    if not isinstance(value, bool):
        raise ProtoError(f"{value!r} is neither true nor false")
    return value


def _string(value: Any) -> bytes:
    if not isinstance(value, str):
        raise ProtoError(f"{value!r} is not a string")
    return value.encode()


def _bytes(value: Any) -> bytes:
    if not isinstance(value, bytes | bytearray | memoryview):
        raise ProtoError(f"{value!r} is not bytes")
    return bytes(value)


def _base64(text: str) -> bytes:
    return b64decode(text, validate=True)


def _from_text(convert: Convert, parse: Callable[[str], Any], expected: str) -> Convert:
    def convert_text(value: Any) -> Any:
        if isinstance(value, str):
            try:
                value = parse(value)
            except ValueError, KeyError:
                raise ProtoError(f"{value[:40]!r} is not valid {expected}") from None
        return convert(value)

    return convert_text
