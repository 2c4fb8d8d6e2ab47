"""The fields of a date and a time, named by their pattern letters, and how parsed fields combine into a value.

Combining follows Java's ``ResolverStyle.SMART``: February 30 is the last day of February, 24:00 is the next midnight,
and redundant fields such as the weekday must agree with the others.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.formats.java.datetimes.calendar import (
    DAY_MS,
    civil_date,
    days_since_sunday,
    epoch_day,
    week_based_year,
    week_number,
)
from ottla.formats.java.datetimes.zones import Zone

Parsed = dict[str, Any]
"""The values of the fields in a text. ``V`` is the zone, and ``X`` the offset in seconds."""

MILLISECOND: Final = 10**6
_SECOND: Final = 10**9
_MINUTE: Final = 60 * _SECOND
_HOUR: Final = 60 * _MINUTE
_DAY: Final = 24 * _HOUR
_YEAR_MAX: Final = 999_999_999
_MODIFIED_JULIAN_EPOCH: Final = 40_587


class Field(Struct, frozen=True):
    name: str
    low: int
    high: int
    of: Callable[[int], int]
    """Takes the days since the epoch, or the nanoseconds since midnight."""


def _year_of_era(days: int) -> int:
    year = civil_date(days)[0]
    return year if year > 0 else 1 - year


DATE_FIELDS: Final[Mapping[str, Field]] = {
    "G": Field("era", 0, 1, lambda days: int(civil_date(days)[0] > 0)),
    "u": Field("year", -_YEAR_MAX, _YEAR_MAX, lambda days: civil_date(days)[0]),
    "y": Field("year of the era", 1, _YEAR_MAX, _year_of_era),
    "Y": Field("week-based year", -_YEAR_MAX, _YEAR_MAX, week_based_year),
    "Q": Field("quarter", 1, 4, lambda days: (civil_date(days)[1] + 2) // 3),
    "M": Field("month", 1, 12, lambda days: civil_date(days)[1]),
    "w": Field("week", 1, 53, lambda days: week_number(days, epoch_day(week_based_year(days)))),
    "W": Field("week of the month", 0, 6, lambda days: week_number(days, days - civil_date(days)[2] + 1)),
    "D": Field("day of the year", 1, 366, lambda days: days - epoch_day(civil_date(days)[0]) + 1),
    "d": Field("day of the month", 1, 31, lambda days: civil_date(days)[2]),
    "F": Field("aligned week of the month", 1, 5, lambda days: (civil_date(days)[2] - 1) // 7 + 1),
    "E": Field("day of the week", 1, 7, lambda days: days_since_sunday(days) + 1),
    "g": Field("modified Julian day", -365 * _YEAR_MAX, 365 * _YEAR_MAX, lambda days: days + _MODIFIED_JULIAN_EPOCH),
}
TIME_FIELDS: Final[Mapping[str, Field]] = {
    "a": Field("half of the day", 0, 1, lambda time: time // (12 * _HOUR)),
    "H": Field("hour", 0, 24, lambda time: time // _HOUR),
    "k": Field("hour", 0, 24, lambda time: time // _HOUR or 24),
    "K": Field("hour", 0, 11, lambda time: time // _HOUR % 12),
    "h": Field("hour", 0, 12, lambda time: time // _HOUR % 12 or 12),
    "m": Field("minute", 0, 59, lambda time: time // _MINUTE % 60),
    "s": Field("second", 0, 59, lambda time: time // _SECOND % 60),
    "n": Field("nanosecond", 0, _SECOND - 1, lambda time: time % _SECOND),
    "A": Field("millisecond of the day", 0, DAY_MS - 1, lambda time: time // MILLISECOND),
    "N": Field("nanosecond of the day", 0, _DAY - 1, lambda time: time),
}
FIELDS: Final = {**DATE_FIELDS, **TIME_FIELDS}


class Moment(Struct, frozen=True):
    """A value to format: a local date, a local time, or both in a zone."""

    days: int | None = None
    nanoseconds: int | None = None
    zone: Zone | None = None
    instant: int = 0


def record(parsed: Parsed, letter: str, value: Any) -> None:
    """Add a field. Raises ``ValueError`` if it already has another value."""
    if parsed.setdefault(letter, value) != value:
        raise ValueError(f"conflicting values for the {FIELDS[letter].name if letter in FIELDS else 'time zone'}")


def resolve(parsed: Parsed) -> tuple[int | None, int | None]:
    """Return the days since the epoch and the nanoseconds since midnight, each if its fields are complete.

    Afterwards ``parsed`` has any year as ``u``, and any hour of the day as ``H``.
    """
    for letter, value in parsed.items():
        if (field := FIELDS.get(letter)) and not field.low <= value <= field.high:
            raise ValueError(f"{value} is not a valid {field.name}")
    days, time = _date(parsed), _time(parsed)
    if time is not None and time >= _DAY:
        if time > _DAY:
            raise ValueError("24 is not a valid hour, except in 24:00")
        days, time = None if days is None else days + 1, 0
    return days, time


def default_date(parsed: Parsed) -> int:
    """Return the days of an incomplete date, whose missing fields are those of 1970-01-01."""
    _, month, day = civil_date(parsed["D"] - 1 if "D" in parsed else parsed.get("d", 1) - 1)
    if parsed.get("D") == 366:
        raise ValueError("day 366 needs a year")
    return epoch_day(parsed.get("u", 1970), parsed.get("M", month), day)


def default_time(parsed: Parsed) -> int:
    """Return the nanoseconds of an incomplete time, whose missing fields are zero."""
    hour = parsed.get("H", parsed.get("K", 0) + 12 * parsed.get("a", 0))
    return int(hour * _HOUR + parsed.get("m", 0) * _MINUTE + parsed.get("s", 0) * _SECOND + parsed.get("n", 0))


def _date(parsed: Parsed) -> int | None:
    if "y" in parsed:
        common_era = parsed.get("G", parsed.get("u", 1) > 0)
        record(parsed, "u", parsed["y"] if common_era else 1 - parsed["y"])
    used, days = _date_of_some_fields(parsed)
    if days is not None:
        for letter in parsed:
            if letter not in used and letter in DATE_FIELDS:
                record(parsed, letter, DATE_FIELDS[letter].of(days))
    return days


def _date_of_some_fields(parsed: Parsed) -> tuple[str, int | None]:
    """Return the letters of the fields that need no check against the date, and the date."""
    if "g" in parsed:
        return "g", parsed["g"] - _MODIFIED_JULIAN_EPOCH
    if "u" in parsed:
        if "M" in parsed and "d" in parsed:
            return "uyMd", epoch_day(parsed["u"], parsed["M"], parsed["d"])
        if "D" in parsed:
            return "", epoch_day(parsed["u"]) + parsed["D"] - 1
        if parsed.keys() >= {"M", "W", "E"}:
            return "uyMW", _day_of_week(parsed["E"], parsed["W"], epoch_day(parsed["u"], parsed["M"]))
        if parsed.keys() >= {"M", "F", "E"}:
            week = epoch_day(parsed["u"], parsed["M"]) + 7 * (parsed["F"] - 1)
            return "uyMF", week + (parsed["E"] - 1 - days_since_sunday(week)) % 7
    if parsed.keys() >= {"Y", "w", "E"}:
        days = _day_of_week(parsed["E"], parsed["w"], epoch_day(parsed["Y"]))
        return "w", days if week_based_year(days) == parsed["Y"] else days - 7
    return "", None


def _day_of_week(weekday: int, week: int, first_day: int) -> int:
    return first_day - days_since_sunday(first_day) + 7 * (week - 1) + weekday - 1


def _time(parsed: Parsed) -> int | None:
    if "N" in parsed or "A" in parsed:
        time = parsed["N"] if "N" in parsed else parsed["A"] * MILLISECOND
        for letter in "AHmsn":
            record(parsed, letter, TIME_FIELDS[letter].of(time))
    if "k" in parsed:
        record(parsed, "H", parsed["k"] % 24)
    if "h" in parsed:
        record(parsed, "K", parsed["h"] % 12)
    if "K" in parsed and "a" in parsed:
        record(parsed, "H", parsed["K"] + 12 * parsed["a"])
    if "H" not in parsed or ("n" in parsed and "s" not in parsed) or ("s" in parsed and "m" not in parsed):
        return None
    time = default_time(parsed)
    for letter in "aK":
        if letter in parsed:
            record(parsed, letter, TIME_FIELDS[letter].of(time % _DAY))
    return time
