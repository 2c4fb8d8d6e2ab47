"""From the type of a schema to the type of a column, and the conversion of its values.

Semantic types, such as Debezium's, become dates, times and decimals. Unlike a sink, a column keeps their nanoseconds
and infinities. Where a schema allows more than DuckDB's usual type holds, the column starts as that type, and is
widened when a value needs it.
"""

from datetime import timedelta
from typing import Any, Final

from ottla.analytics.decoding.columns import BIGINT_DIGITS, INFERRED, STRING, decimal_of
from ottla.analytics.decoding.times import with_nanoseconds
from ottla.formats.types.arrow import DECIMAL128_DIGITS
from ottla.formats.types.conversion import Convert, expect, within
from ottla.formats.types.debezium import INFINITE_DATE, INFINITE_TIMESTAMP, logical_type
from ottla.formats.types.expansion import ANY
from ottla.formats.types.model import INTEGER_BITS, DataType, Field, array_of, map_of
from ottla.formats.types.temporal import EPOCH

NANO_INSTANT: Final = "timestamp-nanos"
"""The name of an ``int64`` of nanoseconds since the epoch, in UTC."""


def column_type(data_type: DataType) -> DataType:
    """Return the type of the column for a type of a schema."""
    if data_type.name == NANO_INSTANT:
        return DataType("timestamp", unit="us")
    if (found := logical_type(data_type)) is not None:
        data_type, _ = found
    match data_type.kind:
        case "struct":
            fields = tuple(Field(field.name, column_type(field.type)) for field in data_type.fields)
            return DataType("struct", fields=fields, open=data_type.open)
        case "array":
            return array_of(column_type(data_type.item))
        case "map":
            return map_of(column_type(data_type.key), column_type(data_type.item))
    return _scalar_type(data_type)


def semantic_reader(data_type: DataType) -> Convert | None:
    """Return the conversion of a type's values to those of its column; None if they need none."""
    if data_type.name == NANO_INSTANT:
        return lambda count: with_nanoseconds(EPOCH + timedelta(microseconds=count // 1000), count)
    found = logical_type(data_type)
    if found is None:
        return within(data_type, semantic_reader)
    logical, convert = found
    if data_type.kind == "string":
        # Debezium ends its ISO text with a Z even if the value has no time zone.
        has_zone = logical.kind != "date" and not logical.local
        return None if has_zone else lambda text: expect(text, str).removesuffix("Z")
    if logical.kind in ("date", "time", "timestamp"):
        return _temporal_reader(logical, convert)
    return convert if logical.kind == "decimal" else None


def _scalar_type(data_type: DataType) -> DataType:
    match data_type.kind:
        case "decimal":
            return _decimal_type(data_type)
        case "time" | "timestamp":
            return DataType(data_type.kind, unit="us", local=data_type.local)
        case "enum":
            return STRING
        case "union" if all(branch.kind in ("string", "enum") for branch in data_type.branches):
            return STRING
        case "union" if all(branch.kind in INTEGER_BITS and not branch.name for branch in data_type.branches):
            return DataType("int64")
        case "union":
            return ANY
    return DataType(data_type.kind)


def _decimal_type(decimal: DataType) -> DataType:
    scale = decimal.scale or 0
    if decimal.precision and 0 <= scale <= decimal.precision <= DECIMAL128_DIGITS:
        return decimal_of(decimal.precision - scale, scale)
    scale = min(max(scale, 0), DECIMAL128_DIGITS - BIGINT_DIGITS)
    return decimal_of(BIGINT_DIGITS, scale, INFERRED if decimal.name == INFERRED else None)


def _temporal_reader(logical: DataType, convert: Convert) -> Convert:
    infinite = INFINITE_DATE if logical.kind == "date" else INFINITE_TIMESTAMP

    def read(count: Any) -> Any:
        if type(count) is not int:
            raise ValueError(f"{count!r} is not an integer")
        if abs(count) >= infinite:
            return "infinity" if count > 0 else "-infinity"
        return with_nanoseconds(convert(count), count) if logical.unit == "ns" else convert(count)

    return read
