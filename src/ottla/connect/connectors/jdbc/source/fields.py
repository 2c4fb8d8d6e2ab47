"""How columns become fields. A conversion raises ``ValueError`` instead of changing a value."""

import struct
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from math import isclose
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType, Values
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.databases.model import Column
from ottla.connect.connectors.jdbc.source import settings
from ottla.formats.java.datetimes.zones import zone_of
from ottla.formats.types.annotations import DEFAULT_PRECISION
from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import Kind
from ottla.formats.types.temporal import EPOCH, timestamp_of
from ottla.formats.values.decimals import is_exact_double, to_decimal
from ottla.formats.values.iso_time import parse_iso_time

INTEGER_DIGITS_MAX: Final = 18
"""Numbers with more digits do not fit into 64 bits."""
_POSTGRES_KINDS: Final[Mapping[str, Kind]] = {
    "int2": "int16",
    "int4": "int32",
    "int8": "int64",
    "float4": "float32",
    "float8": "float64",
    "bool": "boolean",
    "bytea": "bytes",
}
_MYSQL_INTEGERS: Final[Mapping[str, tuple[Kind, Kind]]] = {
    "tinyint": ("int8", "int16"),
    "smallint": ("int16", "int32"),
    "mediumint": ("int32", "int32"),
    "int": ("int32", "int64"),
    "bigint": ("int64", "int64"),
    "year": ("int16", "int16"),
}
"""Signed and unsigned."""


class ColumnField(Struct, frozen=True):
    """A column's field."""

    type: DataType
    convert: Convert | None = None
    """Of a selected value other than null."""
    select: str = "{}"
    """The expression that selects the column, which takes the place of the braces."""


class FieldMapping:
    """The fields of one database's columns."""

    def __init__(self, config: Values, address: Address) -> None:
        self._dialect = address.dialect
        self._numeric = config[settings.NUMERIC_MAPPING] or (
            "precision_only" if config[settings.NUMERIC_PRECISION_MAPPING] else "none"
        )
        self._granularity = config[settings.TIMESTAMP_GRANULARITY]
        self._zero_dates_are_null = "zero_dates" in address.options
        self.zone = zone_of(config[settings.DB_TIMEZONE]).rules

    def field(self, column: Column) -> ColumnField:
        is_temporal = column.family in ("date", "time", "timestamp", "instant")
        if is_temporal and not column.is_array and (self._dialect, column.family) != ("sqlite", "time"):
            field = self._temporal(column)
        else:
            field = {"postgres": self._postgres, "mysql": self._mysql, "sqlite": self._sqlite}[self._dialect](column)
        return replace(field, type=replace(field.type, optional=column.nullable or field.type.optional))

    def instant(self, value: Any, *, is_utc: bool = False) -> datetime:
        """Return a timestamp that is text or, as Java's driver stores it in SQLite, milliseconds."""
        if isinstance(value, int):
            return timestamp_of(value)
        moment = _parsed(datetime.fromisoformat, value, "a timestamp in the years 1 to 9999")
        return (moment if moment.tzinfo else moment.replace(tzinfo=UTC if is_utc else self.zone)).astimezone(UTC)

    def _temporal(self, column: Column) -> ColumnField:
        # As text, a value beyond Python's range fails only its own row.
        select = "{}::text" if self._dialect == "postgres" else "{}"
        if column.family == "time":
            return ColumnField(DataType("time"), _time, select)
        kind: Kind
        kind, convert = ("date", _date) if column.family == "date" else self._timestamp(column)
        if not self._zero_dates_are_null:
            return ColumnField(DataType(kind), convert, select)
        return ColumnField(
            DataType(kind, optional=True), lambda text: None if text.startswith("0000-00-00") else convert(text)
        )

    def _timestamp(self, column: Column) -> tuple[Kind, Convert]:
        def read(value: Any) -> datetime:
            return self.instant(value, is_utc=column.family == "instant")

        unit, _, form = self._granularity.partition("_")
        if unit == "connect":
            return "timestamp", read
        factor, zeros = (1000, "000") if unit == "nanos" else (1, "")

        def count(value: Any) -> int:
            return _int64((read(value) - EPOCH) // timedelta(microseconds=1) * factor)

        def iso_text(value: Any) -> str:
            return read(value).astimezone(self.zone).replace(tzinfo=None).isoformat(timespec="microseconds") + zeros

        if form == "long":
            return "int64", count
        return "string", (lambda value: str(count(value))) if form == "string" else iso_text

    def _decimal(self, column: Column) -> ColumnField | None:
        if column.family != "decimal" or column.is_array:
            return None
        found = numeric_field(column.precision, column.scale, self._numeric, optional=False)
        return None if found is None else ColumnField(*found)

    def _postgres(self, column: Column) -> ColumnField:
        if column.type in _POSTGRES_KINDS and not column.is_array:
            return ColumnField(DataType(_POSTGRES_KINDS[column.type]))
        return self._decimal(column) or ColumnField(DataType("string"), select="{}::text")

    def _mysql(self, column: Column) -> ColumnField:
        match column.family:
            case "integer":
                kind = _MYSQL_INTEGERS[column.type]["unsigned" in column.declaration]
                return ColumnField(DataType(kind), _int64 if column.type == "bigint" else None)
            case "float" if column.type == "float":
                # The server prints a FLOAT with six digits, which is less than it holds.
                return ColumnField(DataType("float32"), _shortest_single, "{} + 0e0")
            case "float":
                return ColumnField(DataType("float64"))
            case "bit" if column.precision == 1:
                return ColumnField(DataType("int8"), lambda value: int(value not in (b"\0", b"0")))
            case "binary" | "bit" | "geometry":
                return ColumnField(DataType("bytes"), _bytes)
            case _:
                return self._decimal(column) or ColumnField(DataType("string"), _string)

    def _sqlite(self, column: Column) -> ColumnField:
        if (decimal := self._decimal(column)) is not None:
            convert, scale = decimal.convert or to_decimal, column.scale or 0
            return ColumnField(decimal.type, lambda value: convert(_without_noise(value, scale)))
        match column.family:
            case "boolean":
                return ColumnField(DataType("boolean"), _boolean)
            case "integer":
                return ColumnField(DataType("int64"), _int64)
            case "float":
                return ColumnField(
                    DataType("float64"), float if self._numeric == "best_fit_eager_double" else _exact_double
                )
            case "binary":
                return ColumnField(DataType("bytes"), _bytes)
            case _:
                return ColumnField(DataType("string"), _string)


def numeric_field(
    precision: int | None, scale: int | None, mapping: str, *, optional: bool
) -> tuple[DataType, Convert] | None:
    """Return the field for NUMERIC(precision, scale) by the setting ``numeric.mapping``, and its conversion.

    Returns None if the column has no fixed scale: its values fit into none of Connect's decimals.
    """
    if precision is None or scale is None:
        return None
    fits = precision <= INTEGER_DIGITS_MAX
    if mapping != "none" and fits and (scale == 0 or (scale < 0 and mapping != "precision_only")):
        kinds: Mapping[int, Kind] = {2: "int8", 4: "int16", 9: "int32"}
        needed = precision - min(scale, 0)
        kind: Kind = next((kind for digits, kind in kinds.items() if needed <= digits), "int64")
        return DataType(kind, optional), _whole
    if scale > 0 and (mapping == "best_fit_eager_double" or (mapping == "best_fit" and fits)):
        return DataType("float64", optional), _exact_double if mapping == "best_fit" else float
    # Registered schemas state a precision only beyond the default; stating another would make a new version.
    stated = precision if precision > DEFAULT_PRECISION else None
    return DataType("decimal", optional, precision=stated, scale=scale), to_decimal


def _exact_double(value: Any) -> float:
    if isinstance(value, int | Decimal) and Decimal(value).is_finite() and not is_exact_double(value):
        raise ValueError(
            f"{value} has more digits than a double holds; NUMERIC(p, s) is exact with numeric.mapping=none, and "
            "rounded with best_fit_eager_double"
        )
    return float(value)


def _shortest_single(value: float) -> float:
    """Return the number with the fewest digits that is the same 32-bit float."""
    single = struct.pack("f", value)
    candidates = (float(f"{value:.{digits}g}") for digits in range(6, 10))
    return next(candidate for candidate in candidates if struct.pack("f", candidate) == single)


def _without_noise(value: Any, scale: int) -> Any:
    """Return a number without the error of binary arithmetic, in which 3 * 1.1 is 3.3000000000000003.

    One that really has more than ``scale`` decimal places stays as it is.
    """
    if not isinstance(value, float):
        return value
    rounded = round(value, scale)
    return rounded if isclose(rounded, value, rel_tol=1e-15, abs_tol=10.0 ** -(scale + 6)) else value


def _whole(value: Any) -> int:
    number = int(value)
    if number != value:
        raise ValueError(f"{value} is not an integer")
    return number


def _int64(value: Any) -> int:
    if not (isinstance(value, int) and -(2**63) <= value < 2**63):
        raise ValueError("it is not a signed 64-bit integer")
    return value


def _boolean(value: Any) -> bool:
    if value not in (0, 1):
        raise ValueError("it is neither 0 nor 1")
    return bool(value)


def _bytes(value: Any) -> bytes:
    return value if isinstance(value, bytes) else str(value).encode()


def _string(value: Any) -> str:
    return value.decode() if isinstance(value, bytes) else str(value)


def _date(value: Any) -> date:
    if isinstance(value, int):
        return timestamp_of(value).date()
    return _parsed(datetime.fromisoformat, value, "a date in the years 1 to 9999").date()


def _time(text: str) -> time:
    return _parsed(parse_iso_time, text, "a time before 24:00")


def _parsed[T](parse: Callable[[str], T], text: str, expected: str) -> T:
    try:
        return parse(text)
    except ValueError:
        raise ValueError(f"{text[:40]!r} is not {expected}") from None
