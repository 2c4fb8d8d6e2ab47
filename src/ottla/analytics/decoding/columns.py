"""The types and names of columns.

The type of a column is a ``DataType`` that DuckDB holds exactly. Every part of it may be null, ``any`` is JSON, and
``null`` means that no value has been seen yet. Its ``name`` says where it comes from, unless that is a schema.
"""

from collections.abc import Mapping
from typing import Final

import pyarrow as pa
from msgspec.structs import replace

from ottla.analytics.field_names import RESERVED, sql_names
from ottla.formats.detection.keys import WindowKind
from ottla.formats.types.arrow import DECIMAL128_DIGITS, arrow_type, from_arrow
from ottla.formats.types.expansion import ANY
from ottla.formats.types.model import DataType, array_of, map_of, struct_of

KEY: Final = "_key"
VALUE: Final = "_value"
"""The column of a value that has no fields."""
INFERRED: Final = "inferred"
"""The name of a type that was inferred from JSON, and may become one of another kind."""
LONG: Final = "inferred, with more digits than a double"
ROUNDED: Final = "inferred, and rounded"
"""The names of a decimal and of a double that inference has widened beyond ``INFERRED``."""
INFERRED_NAMES: Final = (INFERRED, LONG, ROUNDED)
DECLARED: Final = "declared"
"""The name of a type that the user has declared. It is never widened, and values are converted to it."""
UNKNOWN: Final = DataType("null")
STRING: Final = DataType("string")
MIXED: Final = replace(ANY, name=INFERRED)
"""A field of JSON without a schema that has values of several types."""
BIGINT_DIGITS: Final = 19
KEY_FIELD: Final = "key"
TIME_FIELDS: Final[Mapping[WindowKind, tuple[str, ...]]] = {
    "time": ("window_start",),
    "session": ("window_start", "window_end"),
}
WINDOW_TIME: Final = DataType("timestamp", unit="us")


def value_columns(value_type: DataType) -> dict[str, DataType]:
    """Return the columns for values of a type. Those of a struct are in the order of its fields."""
    if value_type.kind == "null":
        return {}
    if value_type.kind != "struct":
        return {VALUE: value_type}
    names = sql_names([field.name for field in value_type.fields], RESERVED)
    return dict(zip(names, value_type.children, strict=True))


def windowed_type(key: DataType, window: WindowKind) -> DataType:
    """Return the struct of a key and the times of its window."""
    return struct_of([(KEY_FIELD, key), *((name, WINDOW_TIME) for name in TIME_FIELDS[window])])


def key_type(declared: DataType | None, window: WindowKind | None) -> DataType | None:
    """Return the declared type of the key before a window. The user declares it alone, or within the struct."""
    if declared is None or window is None:
        return declared
    if [field.name for field in declared.fields] == [KEY_FIELD, *TIME_FIELDS[window]]:
        return declared.fields[0].type
    return declared


def to_arrow(column: DataType) -> pa.DataType:
    """Return the Arrow type of a column.

    Unlike that for Parquet files, it keeps nanoseconds and has a type for JSON.
    """
    match column.kind:
        case "time":
            return pa.time64(column.unit)
        case "timestamp":
            return pa.timestamp(column.unit, None if column.local else "UTC")
        case "array":
            return pa.list_(to_arrow(column.item))
        case "map":
            return pa.map_(to_arrow(column.key), to_arrow(column.item))
        case "struct" if column.fields:
            names = sql_names([field.name for field in column.fields])
            return pa.struct(zip(names, map(to_arrow, column.children), strict=True))
        case "struct" if column.open:
            return pa.map_(pa.string(), pa.json_())  # As in DuckDB, which has no struct without fields.
        case "struct" | "any":
            return pa.json_()
    return arrow_type(column)


def with_doubles(column: DataType) -> DataType:
    """Return a type with DOUBLE for the fractions that no schema makes decimals, as DuckDB reads them from a file."""
    if column.kind == "decimal" and column.scale and column.name in INFERRED_NAMES:
        return DataType("float64")
    fields = tuple(replace(field, type=with_doubles(field.type)) for field in column.fields)
    return replace(column, fields=fields, items=column.items and with_doubles(column.items))


def declared_type(arrow: pa.DataType) -> DataType:
    """Return the type of a column that the user has declared. Raises ``ValueError``."""
    if isinstance(arrow, pa.JsonType):
        column = ANY
    elif pa.types.is_struct(arrow):
        column = struct_of((field.name, declared_type(field.type)) for field in arrow)
    elif pa.types.is_map(arrow):
        column = map_of(declared_type(arrow.key_type), declared_type(arrow.item_type))
    elif pa.types.is_list(arrow) or pa.types.is_large_list(arrow) or pa.types.is_fixed_size_list(arrow):
        column = array_of(declared_type(arrow.value_type))
    elif pa.types.is_time(arrow) or pa.types.is_timestamp(arrow):
        column = replace(from_arrow(arrow), unit="ns" if arrow.unit == "ns" else "us")
    else:
        column = from_arrow(arrow)
    return replace(column, name=DECLARED)


def decimal_of(whole_digits: int, scale: int, name: str | None = None) -> DataType:
    """Return the decimal with these digits before and after the point; with fewer before it if 38 are exceeded."""
    return DataType("decimal", name=name, precision=min(whole_digits + scale, DECIMAL128_DIGITS), scale=scale)


def whole_digits(number: DataType) -> int:
    """Return the digits before the point that a decimal needs for the values of a decimal or integer column."""
    return BIGINT_DIGITS if number.precision is None else number.precision - (number.scale or 0)


def type_name(column: DataType) -> str:
    """Return DuckDB's name of a type for messages, without the parts of a container."""
    if column.kind == "timestamp":
        return "TIMESTAMP" if column.local else "TIMESTAMPTZ"
    if column.kind == "decimal":
        return str(column)
    names = {"string": "VARCHAR", "bytes": "BLOB", "array": "LIST", "any": "JSON"}
    return names.get(column.kind, column.sql_name)
