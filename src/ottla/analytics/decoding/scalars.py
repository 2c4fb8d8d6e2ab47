"""What fits a column of a scalar type. A value is kept exactly, or rejected."""

import math
import struct
from collections.abc import Mapping
from decimal import Decimal
from functools import partial
from typing import Any, Final

import msgspec

from ottla.analytics.decoding.columns import DECLARED, INFERRED, ROUNDED
from ottla.analytics.decoding.times import INFINITIES, to_days, to_infinity, to_units
from ottla.formats.types.conversion import Convert
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.model import INTEGER_BITS, DataType, Kind
from ottla.formats.values.decimals import from_unscaled, to_decimal, to_unscaled
from ottla.formats.values.json_numbers import encode_decimals, with_bare_nan

_DOUBLE_DIGITS: Final = 17


def scalar_converter(column: DataType) -> Convert:
    """Return the function that makes a value other than null ready for Arrow.

    That function raises ``ValueError``, with a message only if the value and the type do not explain it.
    """
    return partial(_CONVERTERS[column.kind], column)


def is_double(number: Decimal | int) -> bool:
    """Return True if a number is what a program prints for a double: 0.1 or 0.10000000000000001."""
    exact = Decimal(number)
    nearest = float(exact)
    return Decimal(repr(nearest)) == exact or Decimal(f"{nearest:.{_DOUBLE_DIGITS}g}") == exact


def json_text(value: Any) -> str:
    """Return any value as JSON, with all digits of its numbers. Raises ``ValueError``."""
    try:
        return encode_decimals(schemaless_json(value)).decode()
    except RecursionError:
        raise ValueError("it is nested too deeply") from None


def _number(column: DataType, value: Any) -> Any:
    if type(value) is str and column.name == DECLARED:
        return to_decimal(value)
    if type(value) not in (int, float, Decimal):
        raise ValueError
    return value


def _integer(column: DataType, value: Any) -> int:
    if column.name == INFERRED and type(value) is not int:
        raise ValueError  # A field of JSON with 83.0 follows the rules of fractions.
    number: int = value if type(value) is int else to_unscaled(_number(column, value), 0)
    limit = 1 << INTEGER_BITS[column.kind] - 1
    if not -limit <= number < limit:
        raise ValueError("it is out of range")
    return number


def _float(column: DataType, value: Any) -> float:
    number = _number(column, value)
    if column.name == ROUNDED:
        return float(Decimal(number))
    if type(number) is not float:
        if column.name != DECLARED and not is_double(number):
            raise ValueError("it would be rounded")
        number = float(Decimal(number))
        if math.isinf(number):
            raise ValueError("it is out of range")
    if column.kind == "float32":
        try:
            struct.pack(">f", number)
        except OverflowError:
            raise ValueError("it is out of range") from None
    return number


def _decimal(column: DataType, value: Any) -> Decimal:
    scale = column.scale or 0
    return from_unscaled(to_unscaled(_number(column, value), scale, column.precision), scale)


def _boolean(_: DataType, value: Any) -> bool:
    if type(value) is not bool:
        raise ValueError
    return value


def _string(column: DataType, value: Any) -> str:
    if type(value) is str:
        return value
    if column.name != DECLARED:
        raise ValueError
    if type(value) is bytes:
        return value.decode()
    text = json_text(value)
    return msgspec.json.decode(text, type=str) if text.startswith('"') else text


def _bytes(_: DataType, value: Any) -> bytes:
    if type(value) is str:  # Avro and Protobuf let a later version change a string to bytes.
        return value.encode()
    if type(value) is not bytes:
        raise ValueError
    return value


def _temporal(column: DataType, value: Any) -> int:
    if value in INFINITIES and column.name != INFERRED:
        return to_infinity(column.kind, value)
    return to_days(value) if column.kind == "date" else to_units(column, value)


def _json(column: DataType, value: Any) -> str:
    if column.name != INFERRED:
        return json_text(value)
    try:
        text = encode_decimals(value)
        # NaN has become null. It was not a string either, so it stays as it was written.
        return (encode_decimals(with_bare_nan(value)) if b"null" in text else text).decode()
    except RecursionError:
        raise ValueError("it is nested too deeply") from None


def _unknown(_column: DataType, _value: Any) -> None:
    raise ValueError("the field was null in all sampled records")


_CONVERTERS: Final[Mapping[Kind, Any]] = {
    **dict.fromkeys(INTEGER_BITS, _integer),
    "float32": _float,
    "float64": _float,
    "decimal": _decimal,
    "boolean": _boolean,
    "string": _string,
    "bytes": _bytes,
    "date": _temporal,
    "time": to_units,
    "timestamp": _temporal,
    "any": _json,
    "null": _unknown,
}
