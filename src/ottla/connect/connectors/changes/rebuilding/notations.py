"""The value of a key apart from its notation: 1 and 1.00 are one number, and 1 ms is 1000 µs. The rules are pure.

A rebuild writes the keys of outdated records in the table's notation, so that later records find their rows.
"""

import re
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from operator import index
from typing import Any, Final, NamedTuple

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.families import family_of, type_of
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import (
    INFINITE_MICROSECONDS,
    INFINITE_TIMESTAMP,
    NANOSECONDS,
    SEMANTIC_TYPES,
    VARIABLE_SCALE_DECIMAL,
    logical_type,
)
from ottla.formats.types.model import INTEGER_BITS
from ottla.formats.values.decimals import DIGITS_MAX, unscaled_bytes

_TYPES_WITHOUT_SCALE: Final = (DataType("int64"), *SEMANTIC_TYPES)
"""They include a type for each notation other than a decimal's."""


class _Notation(NamedTuple):
    read: Callable[[Any], Fraction | int]
    write: Callable[[Fraction], Any]
    """Raises ``ValueError`` for a number that it would have to round."""


def key_converter(old: DataType, new: DataType) -> Convert | None:
    """Return the function that writes a key's value in another notation of its family, or None if none is needed.

    The function raises ``ValueError`` if that notation cannot hold the value.
    """
    source = _notation(old)
    target = _notation(new)
    if source is None or target is None or family_of(old) != family_of(new):
        return None
    if type_of(old, is_key=True) == type_of(new, is_key=True):
        return None
    return lambda value: None if value is None else target.write(Fraction(source.read(value)))


@lru_cache(LAYOUTS_MAX)
def stored_key_converter(old: DataType, stored: str) -> Convert | None:
    """Return the ``key_converter`` to a type of which a copy has stored only the ``type_of``."""
    scale = re.fullmatch(r"number \(scale (-?\d+)\)", stored)
    types = (DataType("decimal", scale=int(scale[1])),) if scale else _TYPES_WITHOUT_SCALE
    return next((key_converter(old, new) for new in types if type_of(new, is_key=True) == stored), None)


@lru_cache(LAYOUTS_MAX)
def key_writer(field: DataType) -> Callable[[Any], str]:
    """Return the function that gives a key's value the same text in all notations."""
    notation = _notation(field)
    if notation is None:
        return repr

    def write(value: Any) -> str:
        try:
            number = notation.read(value)
        except TypeError, ValueError:
            return repr(value)
        return f"{number.numerator:x}/{number.denominator:x}"  # Python limits the length of decimal text.

    return write


def _notation(field: DataType) -> _Notation | None:
    logical, convert = logical_type(field) or (field, None)
    if field.name == VARIABLE_SCALE_DECIMAL and convert is not None:
        return _Notation(lambda value: _fraction(convert(value)), _with_variable_scale)
    if field.kind == "decimal" and (scale := field.scale) is not None and abs(scale) <= DIGITS_MAX:
        return _Notation(_fraction, lambda number: Decimal(f"{_whole(number * Fraction(10) ** scale)}e{-scale}"))
    if field.kind not in INTEGER_BITS:
        return None
    return _temporal(NANOSECONDS[logical.unit]) if logical.kind in ("time", "timestamp") else _Notation(index, _whole)


def _temporal(unit_ns: int) -> _Notation:
    """Return the notation of times in a unit. Each unit has its own numbers for the infinities."""

    def read(value: int) -> int:
        if abs(value) < INFINITE_TIMESTAMP:
            return index(value) * unit_ns
        return INFINITE_MICROSECONDS["infinity" if value > 0 else "-infinity"] * 1000

    def write(nanoseconds: Fraction) -> int:
        count = _whole(nanoseconds / unit_ns)
        is_infinite = nanoseconds / 1000 in INFINITE_MICROSECONDS.values()
        return max(-(2**63), min(count, 2**63 - 1)) if is_infinite else count

    return _Notation(read, write)


def _fraction(value: Decimal) -> Fraction:
    exponent = Decimal(value).as_tuple().exponent
    if not isinstance(exponent, int) or abs(exponent) > DIGITS_MAX:
        raise ValueError("the key is not a number within the supported scales")
    return Fraction(value)


def _whole(number: Fraction) -> int:
    if number.denominator != 1:
        raise ValueError("the key would be rounded")
    return number.numerator


def _with_variable_scale(number: Fraction) -> dict[str, Any]:
    """Like Debezium, write no trailing zeros after the point."""
    scale = 0
    while number.denominator != 1:
        number *= 10
        scale += 1
    return {"scale": scale, "value": unscaled_bytes(number.numerator)}
