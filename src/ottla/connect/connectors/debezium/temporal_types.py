"""Dates and times under ``time.precision.mode``.

The input is a count of days or microseconds, so that years outside 1 to 9999 and the time 24:00 are values like others.
The calendar is the proleptic Gregorian one, in which 1 BC is the year 0.
"""

from datetime import UTC, date, datetime, timedelta
from typing import Final

from ottla.connect.api import DataType
from ottla.connect.connectors.debezium.value_types import Convert, ValueType, semantic
from ottla.formats.types.debezium import INFINITE_MICROSECONDS

DAY_MICROSECONDS: Final = 86_400_000_000
INFINITE_DAYS: Final = {"infinity": 2_146_033_979, "-infinity": -2_147_472_691}
"""The numbers that Debezium inherits from the JDBC driver."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_DAY: Final = _EPOCH.toordinal()
_CYCLE_DAYS: Final = 146_097
"""The calendar repeats every 400 years."""
_INT64_MAX: Final = 2**63 - 1


def date_type(mode: str) -> ValueType:
    """Return the type for days since 1970."""
    if mode == "connect":
        return _type(DataType("date"), _logical(_EPOCH.date(), timedelta(days=1)))
    if mode == "isostring":
        return _type(semantic("string", "time.IsoDate"), lambda days: f"{iso_date(days)}Z")
    return ValueType(semantic("int32", "time.Date"), zero=0)


def time_type(mode: str, precision: int) -> ValueType:
    """Return the type for microseconds since midnight, in a column with ``precision`` fractional digits."""
    if mode == "connect":
        return _type(DataType("time"), _logical_time)
    if mode == "isostring":
        return _type(semantic("string", "time.IsoTime"), lambda micros: f"{iso_time(micros % DAY_MICROSECONDS)}Z")
    if mode == "nanoseconds":
        return _type(semantic("int64", "time.NanoTime"), lambda micros: micros * 1000)
    if mode == "adaptive" and precision <= 3:
        return _type(semantic("int32", "time.Time"), _milliseconds)
    return ValueType(semantic("int64", "time.MicroTime"), zero=0)


def timestamp_type(mode: str, precision: int) -> ValueType:
    """Return the type for microseconds since 1970 without a time zone."""
    if mode == "connect":
        from_milliseconds = _logical(_EPOCH, timedelta(milliseconds=1))
        return _type(DataType("timestamp"), lambda micros: from_milliseconds(micros // 1000))
    if mode == "isostring":
        return _type(semantic("string", "time.IsoTimestamp"), iso_timestamp)
    if mode == "nanoseconds":
        return _type(semantic("int64", "time.NanoTimestamp"), _int64(1000))
    if mode.startswith("adaptive") and precision <= 3:
        return _type(semantic("int64", "time.Timestamp"), _milliseconds)
    return _type(semantic("int64", "time.MicroTimestamp"), _int64(1))


def days_since_epoch(year: int, month: int, day: int) -> int:
    cycles, year = divmod(year - 1, 400)
    return date(year + 1, month, day).toordinal() - _EPOCH_DAY + cycles * _CYCLE_DAYS


def iso_date(days: int) -> str:
    cycles, ordinal = divmod(days + _EPOCH_DAY - 1, _CYCLE_DAYS)
    day = date.fromordinal(ordinal + 1)
    year = day.year + 400 * cycles
    return (f"{year:04}" if 0 <= year <= 9999 else f"{year:+05}") + f"-{day.month:02}-{day.day:02}"


def iso_time(micros: int, digits: int = 0) -> str:
    """Return a time of day with at least ``digits`` fractional digits."""
    seconds, micros = divmod(micros, 1_000_000)
    fraction = f"{micros:06}".rstrip("0").ljust(digits, "0")
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{fraction and '.'}{fraction}"


def iso_timestamp(micros: int, digits: int = 0) -> str:
    days, micros = divmod(micros, DAY_MICROSECONDS)
    return f"{iso_date(days)}T{iso_time(micros, digits)}Z"


def _type(schema: DataType, convert: Convert) -> ValueType:
    return ValueType(schema, convert, convert(0))


def _milliseconds(micros: int) -> int:
    return micros // 1000


def _int64(factor: int) -> Convert:
    def convert(micros: int) -> int:
        if -_INT64_MAX <= (count := micros * factor) <= _INT64_MAX:
            return count
        if micros in INFINITE_MICROSECONDS.values():
            return _INT64_MAX if micros > 0 else -_INT64_MAX - 1
        raise ValueError("the timestamp does not fit into 64 bits: set time.precision.mode to isostring")

    return convert


def _logical(epoch: date, unit: timedelta) -> Convert:
    def convert(count: int) -> date | int:
        try:
            return epoch + count * unit
        except OverflowError:
            return count  # Converters also take the physical value.

    return convert


def _logical_time(micros: int) -> object:
    millis = micros // 1000
    return (_EPOCH + timedelta(milliseconds=millis)).time() if 0 <= micros < DAY_MICROSECONDS else millis
