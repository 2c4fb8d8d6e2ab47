"""Dates, times and timestamps as the text that databases read.

The arithmetic is done on integers, because PostgreSQL's and MySQL's ranges exceed Python's: years before 1 and after
9999, infinity, 24:00 and times of up to 838 hours. A database rejects the text of a value beyond its own range.
"""

import re
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, Final

from msgspec import to_builtins

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.times import time_text
from ottla.connect.connectors.databases.model import Column
from ottla.formats.java.datetimes.calendar import CYCLE_DAYS
from ottla.formats.java.datetimes.zones import Zone
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import INFINITE_DATE, INFINITE_TIMESTAMP, NANOSECONDS, TIME, logical_type
from ottla.formats.types.temporal import EPOCH, date_of, epoch_days, time_of, timestamp_of

_LOCAL_EPOCH: Final = EPOCH.replace(tzinfo=None)
_MICROSECOND: Final = timedelta(microseconds=1)
_DAY_US: Final = 86_400_000_000
_CYCLE_YEARS: Final = 400
"""The Gregorian calendar repeats after so many years."""
_YEAR: Final = re.compile(r"([+-]?\d{4,9})(-\d\d-\d\d.*)")
_RANGE_CHECKS: Final[Mapping[str, Callable[[int], object]]] = {
    "date": date_of,
    "time": time_of,
    "timestamp": timestamp_of,
    "instant": timestamp_of,
}


def temporal_encoder(field: DataType, column: Column, zone: Zone) -> Convert | None:
    """Return the conversion of a field's values, or None if they are no dates or times for this column."""
    logical = (logical_type(field) or (field,))[0]
    if logical.kind not in ("date", "time", "timestamp"):
        return _plain_encoder(field, column, zone)
    if field.kind == "string":
        return _iso_encoder(field, column, zone)
    # The integers of Connect's own types are milliseconds, whatever the resolution of their format.
    nanoseconds = NANOSECONDS["ms" if logical is field else logical.unit]
    if logical.kind == "date":
        return lambda value: _date_text(epoch_days(value))
    if logical.kind == "time":
        return lambda value: value.isoformat() if isinstance(value, time) else time_text(value * nanoseconds // 1000)
    write = _timestamp_writer(column, zone, is_local=logical.local)

    def encode(value: Any) -> str:
        if type(value) is datetime and value.tzinfo is UTC and write is _timestamp_text:
            return str(to_builtins(value)).removesuffix("Z").replace("T", " ")
        if isinstance(value, datetime):
            return write(_microseconds(value))
        return write(value * nanoseconds // 1000) if abs(value) < INFINITE_TIMESTAMP else _infinity(value)

    return encode


def _plain_encoder(field: DataType, column: Column, zone: Zone) -> Convert | None:
    """Return the conversion of strings and integers that only their column shows to be dates or times."""
    if field.kind == "string" and column.family in ("timestamp", "instant"):
        return _timestamp_parser(column, zone, is_local=False)
    if field.kind not in ("int32", "int64") or column.family not in _RANGE_CHECKS:
        return None
    check = _RANGE_CHECKS[column.family]
    kind = "date" if column.family == "date" else "time" if column.family == "time" else "timestamp"
    write = temporal_encoder(DataType(kind), column, zone)  # type: ignore[arg-type]
    assert write is not None

    def encode(value: int) -> Any:
        check(value)  # A number beyond the usual range probably has another unit.
        return write(value)

    return encode


def _iso_encoder(field: DataType, column: Column, zone: Zone) -> Convert | None:
    semantic = (field.name or "").removeprefix(TIME)
    if column.family not in _RANGE_CHECKS:
        return None
    if semantic.endswith("Timestamp"):
        return _timestamp_parser(column, zone, is_local=semantic == "IsoTimestamp")
    if semantic == "IsoDate":
        return lambda text: _date_text(found[0] // _DAY_US) if (found := _parse(text.removesuffix("Z"))) else text
    return lambda text: text.removesuffix("Z") if text.endswith("Z") else _utc_time(text)


def _utc_time(text: str) -> str:
    found = _parse(f"2000-01-01T{text}")
    return text if found is None else time_text(found[0] % _DAY_US)


def _timestamp_parser(column: Column, zone: Zone, *, is_local: bool) -> Convert:
    write_local, write_instant = (_timestamp_writer(column, zone, is_local=local) for local in (True, is_local))

    def encode(text: str) -> str:
        found = _parse(text)
        return text if found is None else (write_instant if found[1] else write_local)(found[0])

    return encode


def _parse(text: str) -> tuple[int, bool] | None:
    """Return the microseconds of an ISO 8601 timestamp and whether it has an offset, or None for any other text."""
    match = _YEAR.fullmatch(text)
    if match is None:
        return None
    cycles, year = divmod(int(match[1]) - 2000, _CYCLE_YEARS)
    try:
        moment = datetime.fromisoformat(f"{2000 + year}{match[2]}")
    except ValueError:
        return None
    return _microseconds(moment) + cycles * CYCLE_DAYS * _DAY_US, moment.tzinfo is not None


def _microseconds(moment: datetime) -> int:
    return (moment - (EPOCH if moment.tzinfo else _LOCAL_EPOCH)) // _MICROSECOND


def _timestamp_writer(column: Column, zone: Zone, *, is_local: bool) -> Callable[[int], str]:
    """Return the text for microseconds in a column. Sessions are in UTC, so that is the zone of an ``instant``."""
    if not is_local and column.family not in _RANGE_CHECKS:
        return lambda microseconds: _timestamp_text(microseconds, "+00:00")
    if zone.id in ("UTC", "Z") or is_local != (column.family == "instant"):
        return _timestamp_text
    if is_local:
        return lambda microseconds: _timestamp_text(zone.instant_of(microseconds // 1000) * 1000 + microseconds % 1000)
    return lambda microseconds: _timestamp_text(microseconds + zone.offset_at(microseconds // 1000) * 1_000_000)


def _timestamp_text(microseconds: int, offset: str = "") -> str:
    try:
        # Three times as fast as ``isoformat``.
        return str(to_builtins(_LOCAL_EPOCH + _MICROSECOND * microseconds)).replace("T", " ") + offset
    except OverflowError:
        days, rest = divmod(microseconds, _DAY_US)
        day, space, era = _date_text(days).partition(" ")
        return f"{day} {time_text(rest)}{offset}{space}{era}"


def _date_text(days: int) -> str:
    if abs(days) >= INFINITE_DATE:
        return _infinity(days)
    cycles, rest = divmod(days, CYCLE_DAYS)
    day = date.fromordinal(EPOCH.toordinal() + rest)
    year = day.year + cycles * _CYCLE_YEARS
    return f"{year if year > 0 else 1 - year:04}-{day.month:02}-{day.day:02}{' BC' * (year <= 0)}"


def _infinity(number: int) -> str:
    return "infinity" if number > 0 else "-infinity"
