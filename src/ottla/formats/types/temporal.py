"""Dates as days since the epoch, times as milliseconds since midnight, and timestamps as milliseconds since the epoch.

Parts of a millisecond are dropped, towards the past. A timestamp without a time zone counts as UTC.
"""

from collections.abc import Mapping
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, Final

from ottla.formats.types.conversion import Convert, expect
from ottla.formats.types.model import Kind

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_DAY: Final = EPOCH.toordinal()
_MILLISECOND: Final = timedelta(milliseconds=1)
_DAY_MS: Final = 86_400_000


def epoch_days(value: Any) -> int:
    return value if type(value) is int else expect(value, date).toordinal() - _EPOCH_DAY


def day_milliseconds(value: Any) -> int:
    if type(value) is int:
        return value
    clock: time = expect(value, time)
    return ((clock.hour * 60 + clock.minute) * 60 + clock.second) * 1000 + clock.microsecond // 1000


def epoch_milliseconds(value: Any) -> int:
    if type(value) is int:
        return value
    moment: datetime = expect(value, datetime)
    return ((moment if moment.tzinfo else moment.replace(tzinfo=UTC)) - EPOCH) // _MILLISECOND


def date_of(days: int) -> date:
    try:
        return date.fromordinal(_EPOCH_DAY + expect(days, int))
    except ValueError, OverflowError:
        raise ValueError(f"{days!r} is not a number of days within the years 1 to 9999") from None


def time_of(milliseconds: int) -> time:
    # Connect allows 24:00, which Java's calendar turns into midnight.
    if not 0 <= expect(milliseconds, int) <= _DAY_MS:
        raise ValueError(f"{milliseconds} is not a number of milliseconds within a day")
    return (EPOCH + milliseconds * _MILLISECOND).time()


def timestamp_of(milliseconds: int) -> datetime:
    try:
        return EPOCH + expect(milliseconds, int, float) * _MILLISECOND  # type: ignore[no-any-return]
    except OverflowError:
        raise ValueError(f"{milliseconds} milliseconds since the epoch is outside the years 1 to 9999") from None


TO_INTEGER: Final[Mapping[Kind, Convert]] = {
    "date": epoch_days,
    "time": day_milliseconds,
    "timestamp": epoch_milliseconds,
}
FROM_INTEGER: Final[Mapping[Kind, Convert]] = {"date": date_of, "time": time_of, "timestamp": timestamp_of}
