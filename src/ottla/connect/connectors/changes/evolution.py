"""How the schema of a record differs from that of its target.

A topic has several partitions, so a sink sees old and new schemas in any order. A target therefore only ever becomes
more general: it gains columns, wider types and nullability, and an older record still fits.
"""

from collections.abc import Mapping
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType
from ottla.formats.types.debezium import logical_type
from ottla.formats.types.model import INTEGER_BITS, Kind

INTEGER_DIGITS: Final[Mapping[Kind, int]] = {"int8": 3, "int16": 5, "int32": 10, "int64": 19}
_FLOAT_BITS: Final[Mapping[Kind, int]] = {"float32": 24, "float64": 53}
"""Of the significand: a floating-point type holds every integer of at most that many bits."""
_UNITS: Final = ("ms", "us", "ns")


class ColumnChange(Struct, frozen=True):
    """A difference in one column. A column can be both `widened` and `nullable`."""

    name: str
    kind: Literal["added", "dropped", "nullable", "widened", "incompatible"]
    type: DataType
    """The type that the target's column needs; for `incompatible`, the record's type."""


def schema_changes(target: DataType, record: DataType) -> list[ColumnChange]:
    """Return the differences between two structs, except where the target's column is the more general one."""
    changes = []
    for field in record.fields:
        column = target.field(field.name)
        if column is None:
            changes.append(ColumnChange(field.name, "added", field.type))
            continue
        common = common_type(column.type, field.type)
        if common is None:
            changes.append(ColumnChange(field.name, "incompatible", field.type))
            continue
        if common is not column.type:
            changes.append(ColumnChange(field.name, "widened", common))
        if field.type.optional and not column.type.optional:
            changes.append(ColumnChange(field.name, "nullable", replace(common, optional=True)))
    dropped = [column for column in target.fields if record.field(column.name) is None]
    return changes + [ColumnChange(column.name, "dropped", replace(column.type, optional=True)) for column in dropped]


def common_type(target: DataType, other: DataType) -> DataType | None:
    """Return the narrowest type that holds the values of both exactly, or None if they are of different families.

    Returns ``target`` itself if it is wide enough. Debezium's semantic types count as their logical types, and
    nullability is ignored. The fields of structs are not compared: use ``schema_changes`` for them.
    """
    logical = (logical_type(target) or (target,))[0]
    common = _common(logical, (logical_type(other) or (other,))[0])
    if common is None:
        return None
    return target if common is logical else replace(common, optional=target.optional, default=None)


def _common(target: DataType, other: DataType) -> DataType | None:
    kinds = {target.kind, other.kind}
    if kinds <= INTEGER_BITS.keys():
        return target if INTEGER_BITS[target.kind] >= INTEGER_BITS[other.kind] else other
    if kinds <= {*INTEGER_BITS, "decimal"}:
        return _common_decimal(target, other)
    if kinds <= {*INTEGER_BITS, *_FLOAT_BITS}:
        return _common_float(target, other)
    if kinds <= {"string", "enum"}:
        fits = target.kind == "string" or (other.kind == "enum" and set(other.symbols) <= set(target.symbols))
        return target if fits else DataType("string")
    if kinds == {"date", "timestamp"}:
        return target if target.kind == "timestamp" else other
    if len(kinds) > 1:
        return None
    if target.kind in ("time", "timestamp"):
        return target if _UNITS.index(target.unit) >= _UNITS.index(other.unit) else other
    if target.kind in ("array", "map"):
        item = common_type(target.item, other.item)
        if item is None:
            return None
        return target if item is target.item else replace(target, items=item)
    return target


def _common_float(target: DataType, other: DataType) -> DataType | None:
    bits = max(_FLOAT_BITS.get(each.kind) or INTEGER_BITS[each.kind] for each in (target, other))
    if bits <= _FLOAT_BITS.get(target.kind, 0):
        return target
    return next((DataType(kind) for kind, limit in _FLOAT_BITS.items() if bits <= limit), None)


def _common_decimal(target: DataType, other: DataType) -> DataType:
    target_digits, target_scale = _digits(target)
    other_digits, other_scale = _digits(other)
    digits = None if target_digits is None or other_digits is None else max(target_digits, other_digits)
    scale = None if target_scale is None or other_scale is None else max(target_scale, other_scale)
    if target.kind == "decimal" and (digits, scale) == (target_digits, target_scale):
        return target
    return DataType("decimal", precision=None if digits is None or scale is None else digits + scale, scale=scale)


def _digits(number: DataType) -> tuple[int | None, int | None]:
    """Return the most digits before and after the decimal point; None where there is no limit."""
    if number.kind in INTEGER_DIGITS:
        return INTEGER_DIGITS[number.kind], 0
    if number.precision is None:
        return None, number.scale
    return number.precision - (number.scale or 0), number.scale or 0
