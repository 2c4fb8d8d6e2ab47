"""The types of columns in events.

Snapshots and the binlog give values in the same forms: integers and bits as ``int``, decimals in plain notation, dates
as days and times as microseconds, text, labels and JSON as ``str``, and the rest as the server's ``bytes``. A zero date
is ``ZERO_DATE``.
"""

import struct
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Default, array_of
from ottla.connect.connectors.debezium import temporal_types, value_types
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.geometry_types import GEOMETRY, POINT
from ottla.connect.connectors.debezium.tables import Column
from ottla.connect.connectors.debezium.value_types import FLOAT64, INT64, Loss, ValueType, semantic, text_type
from ottla.connect.connectors.mysql.ddl.model import BINARIES, BOOLEANS, GEOMETRIES, INTEGER_BYTES, ColumnDefinition
from ottla.connect.connectors.mysql.options import Options
from ottla.connect.connectors.mysql.text_values import ZERO_DATE, default_value
from ottla.formats.java.numbers import shortest_float32
from ottla.formats.types.model import Kind

_INTEGER_KINDS: Final[dict[int, Kind]] = {1: "int8", 2: "int16", 3: "int32", 4: "int32", 5: "int64", 8: "int64"}
"""By the bytes that a signed number needs."""
_BOOLEAN: Final = ValueType(DataType("boolean"), bool, zero=False)
_WRAPPED: Final = Loss(
    lambda number: number >= 2**63, "numbers from 2^63 become negative", "bigint.unsigned.handling.mode=precise"
)


def _geometry(data: bytes) -> dict[str, Any]:
    return {"wkb": data[4:], "srid": int.from_bytes(data[:4], "little") or None, "extensions": None}


def _point(data: bytes) -> dict[str, Any]:
    x, y = struct.unpack_from("<dd", data, 9) if data else (0.0, 0.0)
    return {"x": x, "y": y, "wkb": data[4:], "srid": int.from_bytes(data[:4], "little") or None}


def _vector(data: bytes) -> list[float]:
    return [shortest_float32(number) for (number,) in struct.iter_unpack("<f", data)]


_PLAIN_TYPES: Final = {
    **dict.fromkeys(GEOMETRIES, ValueType(GEOMETRY, _geometry, _geometry(b""))),
    "point": ValueType(POINT, _point, _point(b"")),
    "double": ValueType(FLOAT64, zero=0.0),
    "year": ValueType(semantic("int32", "time.Year"), zero=0),
    "json": text_type("data.Json"),
    "uuid": text_type("data.Uuid"),
    "vector": ValueType(
        replace(array_of(DataType("float32")), name="io.debezium.data.FloatVector", version=1), _vector, []
    ),
}


def described_length(column: ColumnDefinition) -> int | None:
    """Return the length that Debezium reports."""
    if column.labels:
        return 1 if column.type == "enum" else 2 * len(column.labels) - 1
    return column.length


class ColumnTypes:
    """Applies the handling modes."""

    def __init__(self, options: Options) -> None:
        self._options = options

    def column(self, table: TableId, column: ColumnDefinition, parse: Callable[[Any], Any] | None) -> Column:
        """``parse`` precedes the conversion of each value."""
        value_type = _BOOLEAN if self._is_boolean(table, column) else self._type(column)
        comment = column.comment if self._options.includes_comments else None
        if comment:
            value_type = replace(value_type, schema=replace(value_type.schema, doc=comment))
        default = _default(column, value_type)
        if column.type in ("date", "datetime", "timestamp"):
            value_type = _with_zero_dates(value_type, default, is_nullable=column.nullable)
        return Column(
            name=column.name,
            type=value_type if parse is None else value_type.after(parse),
            optional=column.nullable,
            default=default,
            type_name=column.declared_type,
            length=described_length(column),
            scale=column.scale,
            comment=comment,
        )

    def _is_boolean(self, table: TableId, column: ColumnDefinition) -> bool:
        if column.declared_type in BOOLEANS or (column.type, column.length) == ("bit", 1):
            return True
        has_length = column.length == 1 or not self._options.checks_boolean_length
        return column.type == "tinyint" and has_length and f"{table}.{column.name}" in self._options.boolean_columns

    def _type(self, column: ColumnDefinition) -> ValueType:
        length = column.length or 0
        mode = self._options.time_mode
        allowed = ",".join(label.replace(",", "\\,") for label in column.labels)
        types: dict[str, Callable[[], ValueType]] = {
            **dict.fromkeys(INTEGER_BYTES, lambda: self._integer(column)),
            **dict.fromkeys(BINARIES, lambda: value_types.binary_type(self._options.binary_mode)),
            "decimal": lambda: value_types.decimal_type(self._options.decimal_mode, length, column.scale),
            "float": lambda: ValueType(DataType("float32") if column.scale is None else FLOAT64, shortest_float32, 0.0),
            "bit": lambda: _bits(length),
            "enum": lambda: ValueType(semantic("string", "data.Enum", allowed=allowed), zero=""),
            "set": lambda: ValueType(semantic("string", "data.EnumSet", allowed=allowed), zero=""),
            "date": lambda: temporal_types.date_type(mode),
            "time": self._time,
            "datetime": lambda: temporal_types.timestamp_type(mode, length),
            "timestamp": lambda: _zoned_timestamp(length),
        }
        name = "json" if column.declared_type == "JSON" else column.type  # MariaDB stores it as text.
        return types[name]() if name in types else _PLAIN_TYPES.get(name, text_type())

    def _integer(self, column: ColumnDefinition) -> ValueType:
        if kind := _INTEGER_KINDS.get(INTEGER_BYTES[column.type] + column.unsigned):
            return ValueType(DataType(kind), zero=0)
        if self._options.has_precise_unsigned:
            return ValueType(DataType("decimal", precision=20, scale=0), Decimal, Decimal(0))
        return ValueType(INT64, lambda number: number - (number >> 63 << 64), 0, _WRAPPED)

    def _time(self) -> ValueType:
        value_type = temporal_types.time_type(self._options.time_mode, 6)
        return value_type.after(_time_of_day) if self._options.time_mode in ("connect", "isostring") else value_type


def _with_zero_dates(value_type: ValueType, default: Default | None, *, is_nullable: bool) -> ValueType:
    """As in Debezium, a zero date becomes null, or in a required column its default or the epoch."""
    convert = value_type.convert or int
    substitute = None if is_nullable else value_type.zero if default is None else default.value
    effect = f"zero dates become {'null' if is_nullable else 'its default or the epoch'}"
    return replace(
        value_type,
        convert=lambda value: substitute if value is ZERO_DATE else convert(value),
        loss=Loss(lambda value: value is ZERO_DATE, effect, None),
    )


def _bits(length: int) -> ValueType:
    schema = semantic("bytes", "data.Bits", length=str(length))
    size = (length + 7) // 8
    return ValueType(schema, partial(int.to_bytes, length=size, byteorder="little"), bytes(size))


def _zoned_timestamp(digits: int) -> ValueType:
    """Debezium drops trailing zeros in snapshots only, which gives a row with a TIMESTAMP in its key two keys."""
    schema = semantic("string", "time.ZonedTimestamp")
    return ValueType(schema, partial(temporal_types.iso_timestamp, digits=digits), temporal_types.iso_timestamp(0))


def _time_of_day(micros: int) -> int:
    if not 0 <= micros <= temporal_types.DAY_MICROSECONDS:
        raise ValueError("the value is not a time of day: use the default time.precision.mode")
    return micros


def _default(column: ColumnDefinition, value_type: ValueType) -> Default | None:
    if column.default is None:
        return None
    try:
        if (value := default_value(column)) is None:
            return None if column.nullable else Default(value_type.zero)
        if column.type == "timestamp":
            return Default(temporal_types.iso_timestamp(value))
        return Default(value if value_type.convert is None else value_type.convert(value))
    except ValueError, ArithmeticError:
        return None  # The server accepts more notations. Rows have their values in any case.
