"""Dates, times and timestamps as Arrow's integers.

A value is an object of ``datetime``, or ISO 8601 text. Text also carries what those objects cannot: nanoseconds, and
PostgreSQL's infinities.
"""

import re
from datetime import date, datetime, time, timedelta
from typing import Any, Final, NamedTuple

from ottla.formats.types.debezium import NANOSECONDS
from ottla.formats.types.model import DataType, Kind
from ottla.formats.types.temporal import EPOCH, epoch_days

_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d", re.ASCII)
_TIMESTAMP: Final = re.compile(
    r"\d{4}-\d\d-\d\d[T ](?:[01]\d|2[0-3]):\d\d(?::\d\d(?:\.\d{1,6}(?P<nanos>\d{0,3}))?)?(?:Z|[+-]\d\d(?::?[0-5]\d)?)?",
    re.ASCII | re.IGNORECASE,
)
_LOCAL_EPOCH: Final = EPOCH.replace(tzinfo=None)
_MICROSECOND: Final = timedelta(microseconds=1)
_DAY_NANOSECONDS: Final = 86_400 * 10**9
INFINITIES: Final = ("infinity", "-infinity")
_INFINITE_DATE: Final = 2**31 - 1
_INFINITE_TIMESTAMP: Final = 2**63 - 1


class Moment(NamedTuple):
    """A timestamp since the epoch, or a time since midnight."""

    nanoseconds: int
    is_local: bool


def to_days(value: Any) -> int:
    """Return a date as days since the epoch. Raises ``ValueError``."""
    if type(value) is str and _DATE.fullmatch(value):
        value = date.fromisoformat(value)
    if type(value) is not date:
        raise ValueError
    return epoch_days(value)


def to_moment(kind: Kind, value: Any) -> Moment:
    """Return a time or a timestamp; one with an offset in UTC. Raises ``ValueError``."""
    if kind == "time":
        if not isinstance(value, str | time):
            raise ValueError
        moment = to_moment("timestamp", f"1970-01-01T{value}")
        return Moment(moment.nanoseconds % _DAY_NANOSECONDS, moment.is_local)
    nanoseconds = 0
    if type(value) is str and (match := _TIMESTAMP.fullmatch(value)):
        nanoseconds = int(match["nanos"].ljust(3, "0")) if match["nanos"] else 0
        value = datetime.fromisoformat(value.upper())
    if type(value) is not datetime:
        raise ValueError
    is_local = value.tzinfo is None
    elapsed = value - (_LOCAL_EPOCH if is_local else EPOCH)
    return Moment(elapsed // _MICROSECOND * 1000 + nanoseconds, is_local)


def to_units(column: DataType, value: Any) -> int:
    """Return a time or a timestamp in the unit of its column. Raises ``ValueError``."""
    moment = to_moment(column.kind, value)
    if column.kind == "timestamp" and moment.is_local != column.local:
        raise ValueError("it has no time zone" if moment.is_local else "it has a time zone")
    units, rest = divmod(moment.nanoseconds, NANOSECONDS[column.unit])
    if rest:
        raise ValueError("it has nanoseconds")
    if abs(units) >= _INFINITE_TIMESTAMP:
        raise ValueError("a column with nanoseconds holds the years 1678 to 2261")
    return units


def to_infinity(kind: Kind, text: str) -> int:
    """Return DuckDB's date or timestamp for one of ``INFINITIES``."""
    magnitude = _INFINITE_DATE if kind == "date" else _INFINITE_TIMESTAMP
    return magnitude if text == "infinity" else -magnitude


def with_nanoseconds(value: datetime | time, nanoseconds: int) -> datetime | time | str:
    """Return a value that is local or in UTC with the last three digits of ``nanoseconds``, which it has lost."""
    if not nanoseconds % 1000:
        return value
    text = value.replace(tzinfo=None).isoformat(timespec="microseconds")
    zone = "Z" if value.tzinfo else ""
    return f"{text}{nanoseconds % 1000:03}{zone}"
