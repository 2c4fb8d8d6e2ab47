"""Debezium's semantic types as logical types, for sinks and SQL.

Debezium describes a value by a physical type with a name: ``io.debezium.time.MicroTimestamp`` is an ``int64``. The
conversions raise ``ValueError`` for what Python's types cannot hold: infinity, years outside 1 to 9999, and times of
24:00 or more. Nanoseconds are cut to microseconds, towards the past. Names without a logical type of their own (Json,
Uuid, Enum, Interval, MicroDuration, Bits, the geometries) keep their physical type.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Final, Literal

from msgspec.structs import replace

from ottla.formats.types.conversion import Convert, expect
from ottla.formats.types.model import DataType, Default, Kind
from ottla.formats.types.temporal import EPOCH, date_of
from ottla.formats.values.iso_time import parse_utc_time

Unit = Literal["ms", "us", "ns"]

TIME: Final = "io.debezium.time."
"""The prefix of the temporal types' names."""
VARIABLE_SCALE_DECIMAL: Final = "io.debezium.data.VariableScaleDecimal"
POSTGRES_LITERAL: Final = "ottla.postgres.Literal"
"""A string with PostgreSQL's text of a value. Its parameter `type` is a name such as `numeric` or `int4[]`."""
NANOSECONDS: Final[Mapping[Unit, int]] = {"ms": 1_000_000, "us": 1000, "ns": 1}
INFINITE_TIMESTAMP: Final = 9_223_372_036_825_200_000
INFINITE_DATE: Final = 2_146_000_000
"""Debezium writes PostgreSQL's infinities as numbers of at least these magnitudes, in any unit."""
INFINITE_MICROSECONDS: Final = {"infinity": 9_223_372_036_825_200_000_000, "-infinity": -9_223_372_036_832_400_000_000}
"""The infinities that Debezium inherits from the JDBC driver, before they are limited to 64 bits."""
_LOCAL_EPOCH: Final = EPOCH.replace(tzinfo=None)
_DAY_MICROSECONDS: Final = 86_400_000_000

CDC_STRUCT: Final = "_cdc"
"""The field in which Iceberg's DebeziumTransform describes the change, and which the Iceberg sink reads."""
TRUNCATE: Final = "T"
"""Its operation for a truncate event, whose value has only `_cdc`. Java fails on such an event, or drops it."""


def logical_type(data_type: DataType) -> tuple[DataType, Convert] | None:
    """Return the logical type for a semantic one, and the conversion of its values other than null; else None."""
    semantic = _SEMANTIC.get(data_type.name)
    if semantic is None or data_type.kind != semantic[0]:
        return None
    _, logical, convert = semantic
    try:
        default = data_type.default and Default(convert(data_type.default.value))
    except ValueError:
        default = None
    return replace(logical, optional=data_type.optional, doc=data_type.doc, default=default), convert


def with_finite_bounds(logical: DataType, convert: Convert) -> Convert:
    """Extend a conversion of ``logical_type``: infinities become the first and the last date or timestamp."""
    if logical.kind not in ("date", "timestamp"):
        return convert
    zone = None if logical.local else UTC
    magnitude, first, last = (
        (INFINITE_DATE, date.min, date.max)
        if logical.kind == "date"
        else (INFINITE_TIMESTAMP, datetime.min.replace(tzinfo=zone), datetime.max.replace(tzinfo=zone))
    )

    def bounded(value: Any) -> Any:
        try:
            return convert(value)
        except ValueError:
            if value in ("infinity", "-infinity"):
                return last if value == "infinity" else first
            if type(value) is int and abs(value) >= magnitude:
                return last if value > 0 else first
            raise

    return bounded


def with_logical_types(data_type: DataType) -> tuple[DataType, Convert] | None:
    """Like ``logical_type``, but also for the types within structs, arrays and the values of maps."""
    if (found := logical_type(data_type)) is not None:
        return found
    if data_type.kind == "struct":
        return _struct(data_type)
    if data_type.items is None or (found := with_logical_types(data_type.items)) is None:
        return None
    items, convert = found

    def convert_items(value: Any) -> Any:
        if data_type.kind == "array":
            return [None if item is None else convert(item) for item in value]
        pairs = value.items() if isinstance(value, dict) else value
        return type(value)((key, None if item is None else convert(item)) for key, item in pairs)

    return replace(data_type, items=items, default=None), convert_items


def _struct(struct: DataType) -> tuple[DataType, Convert] | None:
    changed = {field.name: found for field in struct.fields if (found := with_logical_types(field.type))}
    if not changed:
        return None
    fields = [
        replace(field, type=changed[field.name][0]) if field.name in changed else field for field in struct.fields
    ]

    def convert_fields(value: dict[str, Any]) -> dict[str, Any]:
        return value | {
            name: convert(item) for name, (_, convert) in changed.items() if (item := value.get(name)) is not None
        }

    return replace(struct, fields=tuple(fields), default=None), convert_fields


def _time(unit: Unit) -> tuple[DataType, Convert]:
    def convert(value: int) -> time:
        microseconds = expect(value, int) * NANOSECONDS[unit] // 1000
        if not 0 <= microseconds < _DAY_MICROSECONDS:
            raise ValueError(f"{value} {unit} is not a time within a day")
        return (_LOCAL_EPOCH + timedelta(microseconds=microseconds)).time()

    return DataType("time", unit=unit), convert


def _timestamp(unit: Unit) -> tuple[DataType, Convert]:
    def convert(value: int) -> datetime:
        try:
            return _LOCAL_EPOCH + timedelta(microseconds=expect(value, int) * NANOSECONDS[unit] // 1000)
        except OverflowError:
            raise ValueError(f"{value} {unit} since the epoch is outside the years 1 to 9999") from None

    return DataType("timestamp", unit=unit, local=True), convert


def _iso(parse: Callable[[str], Any], noun: str) -> Convert:
    def convert(value: str) -> Any:
        try:
            return parse(expect(value, str))
        except ValueError, OverflowError:
            raise ValueError(f"{value!r} is not an ISO 8601 {noun} within the supported range") from None

    return convert


def _instant(text: str) -> datetime:
    moment = datetime.fromisoformat(text)
    return moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC)


def _decimal(value: Mapping[str, Any]) -> Decimal:
    unscaled = Decimal(int.from_bytes(expect(value["value"], bytes), signed=True)).as_tuple()
    return Decimal((unscaled.sign, unscaled.digits, -expect(value["scale"], int)))


_SEMANTIC: Final[Mapping[str | None, tuple[Kind, DataType, Convert]]] = {
    f"{TIME}Date": ("int32", DataType("date"), date_of),
    f"{TIME}Time": ("int32", *_time("ms")),
    f"{TIME}MicroTime": ("int64", *_time("us")),
    f"{TIME}NanoTime": ("int64", *_time("ns")),
    f"{TIME}Timestamp": ("int64", *_timestamp("ms")),
    f"{TIME}MicroTimestamp": ("int64", *_timestamp("us")),
    f"{TIME}NanoTimestamp": ("int64", *_timestamp("ns")),
    f"{TIME}ZonedTimestamp": ("string", DataType("timestamp", unit="us"), _iso(_instant, "timestamp")),
    f"{TIME}ZonedTime": ("string", DataType("time", unit="us"), _iso(parse_utc_time, "time")),
    f"{TIME}IsoDate": (
        "string",
        DataType("date"),
        _iso(lambda text: date.fromisoformat(text.removesuffix("Z")), "date"),
    ),
    f"{TIME}IsoTime": ("string", DataType("time", unit="us"), _iso(parse_utc_time, "time")),
    f"{TIME}IsoTimestamp": (
        "string",
        DataType("timestamp", unit="us", local=True),
        _iso(lambda text: _instant(text).replace(tzinfo=None), "timestamp"),
    ),
    f"{TIME}Year": ("int32", DataType("int32"), int),
    VARIABLE_SCALE_DECIMAL: ("struct", DataType("decimal"), _decimal),
}
"""By name: the physical kind, the logical type, and the conversion."""
SEMANTIC_TYPES: Final = tuple(DataType(kind, name=name) for name, (kind, _, _) in _SEMANTIC.items())
"""The types for which there is a ``logical_type``."""
