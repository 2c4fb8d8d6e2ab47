"""Converts values to the types of a table's columns, one record at a time, so that a bad one fails no batch.

Text is parsed and anything can become text, as in Java, but a number is never cut off to fit an integer or a decimal.
"""

import math
import re
from collections.abc import Callable
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import partial
from typing import Any, Final
from uuid import UUID

from pyiceberg import types
from pyiceberg.io.pyarrow import schema_to_pyarrow
from pyiceberg.types import IcebergType, ListType, MapType, NestedField, StructType

from ottla.connect.connectors.changes.times import is_time, microseconds_of, time_text
from ottla.connect.connectors.changes.unchanged import UNCHANGED
from ottla.connect.connectors.iceberg.ownership import is_own
from ottla.connect.connectors.iceberg.schemas import Columns, infer
from ottla.formats.java.numbers import to_float32
from ottla.formats.types.arrow import arrow_writer, from_arrow
from ottla.formats.types.conversion import Convert, each_item, expect, unchanged
from ottla.formats.types.debezium import logical_type, with_finite_bounds
from ottla.formats.types.model import DataType
from ottla.formats.types.temporal import timestamp_of
from ottla.formats.values.decimals import abbreviated, decimal_text, to_unscaled
from ottla.formats.values.iso_time import parse_iso_time

_AS_JSON: Final = arrow_writer(DataType("any"))
_INT64_DIGITS: Final = 19
_NUMERIC: Final = (types.IntegerType, types.LongType, types.FloatType, types.DoubleType, types.DecimalType)
_DECORATED_NUMBER: Final = re.compile(r"^(?:\+|-?0[0-9])|[\s_]")
"""What parsing a number accepts and discards."""


class MissingColumnError(Exception):
    """A value without a schema has a field for which the table has to evolve."""


def row_converter(columns: Columns, source: DataType | None, struct: StructType | None = None) -> Convert:
    """Return the function that makes a row of a value, or only the part ``struct`` of a row.

    That function raises ``ValueError``, which names the column, and for a whole row ``MissingColumnError``.
    """
    whole = struct is None
    return _struct(columns, source, columns.schema.as_struct() if struct is None else struct, whole=whole)


def keeping_text(columns: Columns, source: DataType, convert: Convert) -> Convert:
    """Return a row converter that also rejects a text such as '01234' for a numeric column."""
    by_name = columns.by_name(columns.schema.as_struct())
    texts = {
        field.name: by_name.get(columns.options.fold(field.name))
        for field in source.fields
        if field.type.kind == "string"
    }
    names = [name for name, column in texts.items() if column is not None and isinstance(column.field_type, _NUMERIC)]

    def checked(value: Any) -> Any:
        for name in names:
            if isinstance(text := value.get(name), str) and _DECORATED_NUMBER.search(text):
                raise ValueError(f"column {name}: a number would not keep the text as it is")
        return convert(value)

    return checked if names else convert


def column_converter(columns: Columns, column: NestedField) -> Convert:
    """Return the function that makes any value, null included, fit a column."""
    return _column(columns, None, column)


def _struct(columns: Columns, source: DataType | None, struct: StructType, *, whole: bool = True) -> Convert:
    fold, by_name = columns.options.fold, columns.by_name(struct)
    given = {fold(field.name): field.type for field in (source.fields if source else ())}
    steps = {name: (column.name, _column(columns, given.get(name), column)) for name, column in by_name.items()}
    required = [column.name for column in struct.fields if column.required]
    finds_new = whole and columns.options.evolve and source is None

    def convert(value: Any) -> dict[str, Any]:
        row = {}
        for name, item in expect(value, dict).items():
            step = steps.get(fold(str(name)))
            if step is None:
                if finds_new and infer(item) is not None:
                    raise MissingColumnError(name)
            elif item is not None:
                if step[0] in row:
                    raise ValueError(f"column {step[0]}: two fields match it")
                try:
                    row[step[0]] = item if item is UNCHANGED else step[1](item)
                except (ValueError, TypeError, OverflowError) as error:
                    raise ValueError(f"column {step[0]}: {error}") from None
        for name in required:
            if name not in row:
                raise ValueError(f"column {name}: a value is required")
        return row

    return convert


def _column(columns: Columns, source: DataType | None, column: NestedField) -> Convert:
    convert = _converter(columns, source, column.field_type)

    def convert_or_null(value: Any) -> Any:
        if value is None and column.required:
            raise ValueError(f"null where the {column.name} is required")
        return None if value is None else convert(value)

    return convert_or_null


def _converter(columns: Columns, source: DataType | None, target: IcebergType) -> Convert:
    if isinstance(target, StructType):
        return _struct(columns, source, target)
    if isinstance(target, ListType):
        items = each_item(_column(columns, source and source.items, target.element_field))
        return lambda value: items(expect(value, list))
    if isinstance(target, MapType):
        key = _column(columns, source and source.keys, target.key_field)
        # An inferred type has no maps, so their values add no columns.
        item = _column(columns, (source and source.items) or DataType("any"), target.value_field)
        return lambda value: [(key(name), item(entry)) for name, entry in _entries(value)]
    if source is not None and is_time(source) and isinstance(target, types.StringType) and is_own(columns.schema):
        return lambda value: time_text(microseconds_of(source, expect(value, int)))
    primitive, semantic = _primitive(target), None if source is None else logical_type(source)
    # Java's connector creates columns of the physical type for Debezium's dates and times.
    if source is None or semantic is None or (source.kind != "struct" and not isinstance(target, _TEMPORAL)):
        return primitive
    to_logical = with_finite_bounds(*semantic)
    return lambda value: primitive(to_logical(value))


def _entries(value: Any) -> Any:
    return value.items() if isinstance(value, dict) else [expect(pair, tuple) for pair in expect(value, list)]


def _primitive(target: IcebergType) -> Convert:
    if isinstance(target, types.UUIDType):
        return lambda value: (UUID(bytes=value) if isinstance(value, bytes) else UUID(str(value))).bytes
    if isinstance(target, types.FixedType):
        return partial(_fixed, len(target))
    if isinstance(target, types.TimestampType | types.TimestamptzType):
        return partial(_timestamp, zoned=isinstance(target, types.TimestamptzType))
    coerce, check = _COERCIONS.get(type(target), unchanged), arrow_writer(from_arrow(schema_to_pyarrow(target)))
    return lambda value: check(coerce(value))


def _fixed(length: int, value: Any) -> bytes:
    if len(expect(value, bytes)) != length:
        raise ValueError(f"{len(value)} bytes where {length} are expected")
    return bytes(value)


def _timestamp(value: Any, *, zoned: bool) -> datetime:
    """Return an instant in UTC, or for a column without a zone the time as it was written."""
    if isinstance(value, str):
        value = datetime.fromisoformat(value)
    elif type(value) is date:
        value = datetime.combine(value, time())
    moment: datetime = timestamp_of(value) if type(value) is int else expect(value, datetime)
    if zoned:
        return moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC)
    return moment.replace(tzinfo=None)


def _integer(value: Any) -> int:
    return value if type(value) is int else to_unscaled(value, 0, _INT64_DIGITS)


def _double(value: Any) -> float:
    if isinstance(value, bool):
        raise ValueError("bool where a number is expected")
    return float(expect(value, float, int, Decimal, str))


def _float(value: Any) -> float:
    number = _double(value)
    if math.isinf(narrow := to_float32(number)) and math.isfinite(number):
        raise ValueError(f"{abbreviated(value)} is outside the range of a 32-bit float")
    return narrow


def _text(value: Any) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, Decimal):
        return decimal_text(value)
    return value.isoformat() if isinstance(value, date | time) else str(_AS_JSON(value))


def _parsing(parse: Callable[[str], Any]) -> Convert:
    return lambda value: parse(value) if isinstance(value, str) else value


_TEMPORAL: Final = (types.DateType, types.TimeType, types.TimestampType, types.TimestamptzType)
_COERCIONS: Final[dict[type, Convert]] = {
    types.BooleanType: _parsing(lambda text: {"true": True, "false": False}.get(text.lower(), text)),
    types.IntegerType: _integer,
    types.LongType: _integer,
    types.FloatType: _float,
    types.DoubleType: _double,
    types.StringType: _text,
    types.DateType: _parsing(date.fromisoformat),
    types.TimeType: _parsing(parse_iso_time),
}
