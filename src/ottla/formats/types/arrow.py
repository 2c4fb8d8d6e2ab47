"""Types to and from Apache Arrow, for Parquet files and tables. This module needs the ``arrow`` extra: import it late.

Debezium's semantic types become Arrow's dates, times and timestamps. Types that Parquet cannot hold become text without
loss: a decimal without a fixed scale in the usual notation, and a union or a value of any type as JSON.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from typing import Any, Final

import pyarrow as pa
from msgspec.structs import replace

from ottla.formats.types.conversion import Convert, each_item, expect, to_entries, unchanged
from ottla.formats.types.debezium import logical_type, with_finite_bounds
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.types.model import INTEGER_BITS, DataType, Field, Kind, array_of, map_of
from ottla.formats.types.temporal import FROM_INTEGER
from ottla.formats.values.decimals import decimal_text, from_unscaled, to_decimal, to_unscaled
from ottla.formats.values.json_numbers import encode_decimals

DECIMAL128_DIGITS: Final = 38
"""Also the precision of a decimal that declares none, because Spark, Athena and Iceberg read no more."""
_DECIMAL256_DIGITS: Final = 76
_PLAIN: Final[Mapping[Kind, Any]] = {
    "boolean": pa.bool_(),
    "int8": pa.int8(),
    "int16": pa.int16(),
    "int32": pa.int32(),
    "int64": pa.int64(),
    "float32": pa.float32(),
    "float64": pa.float64(),
    "string": pa.string(),
    "bytes": pa.binary(),
    "date": pa.date32(),
}
_KINDS: Final[Mapping[Any, Kind]] = {
    **{arrow: kind for kind, arrow in _PLAIN.items()},
    pa.null(): "null",
    pa.uint8(): "int16",
    pa.uint16(): "int32",
    pa.uint32(): "int64",
    pa.large_string(): "string",
    pa.large_binary(): "bytes",
    pa.string_view(): "string",
    pa.binary_view(): "bytes",
    pa.date64(): "date",
}
_CLASSES: Final[Mapping[Kind, type]] = {"boolean": bool, "bytes": bytes, "date": date, "time": time}


class ArrowRows:
    """Makes record batches of the values of a struct.

    ``row`` finds what is wrong with a single value, so that one bad record does not fail the batch that it is in.
    """

    def __init__(self, struct: DataType) -> None:
        """Raises ``ValueError`` unless the type is a struct with at least one field."""
        if struct.kind != "struct" or not struct.fields:
            raise ValueError(f"the rows of a table are structs with at least one field, not {struct}")
        self.schema = pa.schema([arrow_field(field) for field in struct.fields])
        self.row: Convert = arrow_writer(replace(struct, optional=False, default=None, name=None))
        """Returns a value ready for ``batch``. Raises ``ValueError``, which names the field."""

    def batch(self, rows: Sequence[Mapping[str, Any]]) -> Any:
        """Return the ``pyarrow.RecordBatch`` of results of ``row``."""
        return pa.RecordBatch.from_pylist(rows, self.schema)


def arrow_field(field: Field) -> Any:
    """Return the ``pyarrow.Field`` for a field of a struct."""
    return pa.field(field.name, arrow_type(field.type), nullable=_is_nullable(field.type) or field.omissible)


def arrow_type(data_type: DataType) -> Any:
    """Return the ``pyarrow.DataType`` of a type. Nanoseconds become microseconds, which is all that Python holds."""
    data_type = _logical(data_type)[0]
    unit = "ms" if data_type.unit == "ms" else "us"
    match data_type.kind:
        case "decimal" if digits := _digits(data_type):
            return (pa.decimal128 if digits <= DECIMAL128_DIGITS else pa.decimal256)(digits, data_type.scale)
        case "time":
            return pa.time32(unit) if unit == "ms" else pa.time64(unit)
        case "timestamp":
            return pa.timestamp(unit, None if data_type.local else "UTC")
        case "array":
            return pa.list_(arrow_field(Field("element", data_type.item)))
        case "map":
            return pa.map_(arrow_type(data_type.key), arrow_field(Field("value", data_type.item)))
        case "struct" if data_type.fields:
            return pa.struct([arrow_field(field) for field in data_type.fields])
    return _PLAIN.get(data_type.kind, pa.string())


def arrow_writer(data_type: DataType, *, omissible: bool = False) -> Convert:
    """Return the function that checks a value, null included, and makes it ready for an array of ``arrow_type``.

    That function raises ``ValueError``. A null where none is allowed becomes the default, if there is one.
    """
    logical, to_logical = _logical(data_type)
    convert, allows_null = _writer(logical), omissible or _is_nullable(data_type)

    def write(value: Any) -> Any:
        if value is not None:
            return convert(to_logical(value))
        if allows_null:
            return None
        if logical.default is None:
            raise ValueError("null where a value is required")
        return convert(logical.default.value)

    return write


def from_arrow(arrow: Any, *, optional: bool = False) -> DataType:
    """Return the type of the values that ``to_pylist`` gives, with maps as pairs. Raises ``ValueError``."""
    types = pa.types
    if types.is_dictionary(arrow):
        return from_arrow(arrow.value_type, optional=optional)
    if types.is_struct(arrow):
        return replace(from_arrow_fields(arrow), optional=optional)
    if types.is_map(arrow):
        return map_of(from_arrow(arrow.key_type), _from_field(arrow.item_field), optional=optional)
    if types.is_list(arrow) or types.is_large_list(arrow) or types.is_fixed_size_list(arrow):
        return array_of(_from_field(arrow.value_field), optional=optional)
    if types.is_decimal(arrow):
        return DataType("decimal", optional, precision=arrow.precision, scale=arrow.scale)
    if types.is_uint64(arrow):
        return DataType("decimal", optional, precision=20, scale=0)
    if types.is_time(arrow) or types.is_timestamp(arrow):
        time_type = DataType("time", optional, unit="ms" if arrow.unit in ("s", "ms") else "us")
        return time_type if types.is_time(arrow) else replace(time_type, kind="timestamp", local=arrow.tz is None)
    if types.is_fixed_size_binary(arrow):
        return DataType("bytes", optional)
    if arrow not in _KINDS:
        raise ValueError(f"the Arrow type {arrow} is not supported")
    return DataType(_KINDS[arrow], optional)


def from_arrow_fields(fields: Iterable[Any]) -> DataType:
    """Return the struct for the rows of a ``pyarrow.Schema``. Raises ``ValueError``."""
    return DataType("struct", fields=tuple(Field(field.name, _from_field(field)) for field in fields))


def _from_field(field: Any) -> DataType:
    return from_arrow(field.type, optional=field.nullable)


def _logical(data_type: DataType) -> tuple[DataType, Convert]:
    found = logical_type(data_type)
    return (data_type, unchanged) if found is None else (found[0], with_finite_bounds(*found))


def _is_nullable(data_type: DataType) -> bool:
    return data_type.optional or data_type.kind in ("null", "any")


def _digits(decimal: DataType) -> int | None:
    """Return the precision of a decimal, or None if Arrow has no decimal type for it."""
    digits = decimal.precision or DECIMAL128_DIGITS
    return digits if decimal.scale is not None and 0 <= decimal.scale <= digits <= _DECIMAL256_DIGITS else None


def _writer(data_type: DataType) -> Convert:
    """Return the conversion of values other than null."""
    match kind := data_type.kind:
        case "int8" | "int16" | "int32" | "int64":
            return partial(_integer, INTEGER_BITS[kind])
        case "float32" | "float64":
            return lambda value: float(expect(value, float, int, Decimal))
        case "string" | "enum":
            return _text
        case "boolean" | "bytes":
            return lambda value: expect(value, _CLASSES[kind])
        case "date" | "time" | "timestamp":
            from_integer, expected = FROM_INTEGER[kind], _CLASSES.get(kind, datetime)
            return lambda value: from_integer(value) if type(value) is int else expect(value, expected)
        case "decimal":
            digits = _digits(data_type)
            return partial(_decimal, digits, data_type.scale or 0) if digits else _decimal_text
        case "array":
            return each_item(arrow_writer(data_type.item))
        case "map":
            return _map_writer(data_type)
        case "struct" if data_type.fields:
            return _struct_writer(data_type)
    return lambda value: encode_decimals(schemaless_json(value)).decode()


def _integer(bits: int, value: Any) -> int:
    number = int(expect(value, int))
    if (number if number >= 0 else ~number).bit_length() >= bits:
        raise ValueError(f"{number} is outside the range of a {bits}-bit integer")
    return number


def _text(value: Any) -> str:
    text: str = expect(value, str)
    if not text.isascii():
        text.encode()  # Raises for a lone surrogate.
    return text


def _decimal(digits: int, scale: int, value: Any) -> Decimal:
    unscaled = to_unscaled(value, scale)
    if abs(unscaled) >= 10**digits:
        raise ValueError(f"{value} does not fit DECIMAL({digits}, {scale})")
    return from_unscaled(unscaled, scale)


def _decimal_text(value: Any) -> str:
    return decimal_text(to_decimal(value))


def _map_writer(map_type: DataType) -> Convert:
    to_pairs = to_entries(map_type, lambda _: None, as_pairs=True)
    write_key, write_item = arrow_writer(replace(map_type.key, optional=False)), arrow_writer(map_type.item)
    return lambda entries: [(write_key(key), write_item(item)) for key, item in to_pairs(entries)]


def _struct_writer(struct: DataType) -> Convert:
    writers = [(field.name, arrow_writer(field.type, omissible=field.omissible)) for field in struct.fields]

    def write(value: Any) -> dict[str, Any]:
        get, row = expect(value, dict).get, {}
        for name, write_field in writers:
            try:
                row[name] = write_field(get(name))
            except (ValueError, TypeError, OverflowError) as error:
                raise ValueError(f"field {name}: {error}") from None
        return row

    return write
