"""Dates and times as people and spreadsheets write them: ISO 8601, 31.01.2026, 1/31/2026 3:04 PM, 31 Jan 2026."""

import re
from datetime import date, datetime, time
from typing import Final

from ottla.formats.values.iso_time import parse_iso_time

_MONTHS: Final = (
    "january", "february", "march", "april", "may", "june",
    "july", "august", "september", "october", "november", "december",
)  # fmt: skip
_DATES: Final = [
    re.compile(rf"{pattern}(?:(?:T|,?\s+)(?P<time>\d.*))?", re.ASCII)
    for pattern in (
        r"(?P<year>\d{4})[-/.](?P<month>\d\d?)[-/.](?P<day>\d\d?)",
        r"(?P<year>\d{4})(?P<month>\d\d)(?P<day>\d\d)",
        r"(?P<first>\d\d?)(?P<mark>[-/.]) ?(?P<second>\d\d?)(?P=mark) ?(?P<year>\d{4}|\d\d)",
        r"(?P<day>\d\d?)\.?[- ](?P<month>[A-Za-z]{3,9})\.?,?[- ](?P<year>\d{4}|\d\d)",
        r"(?P<month>[A-Za-z]{3,9})\.? (?P<day>\d\d?)(?:st|nd|rd|th)?,? (?P<year>\d{4}|\d\d)",
    )
]
_TIME: Final = re.compile(
    r"(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?)\s*(?P<half>[AP]M)?\s*(?:UTC|GMT)?(?P<zone>Z|[+-][\d:]+)?"
)


class DateReader:
    """Reads the dates of one file, which has one order of day and month: the given one, or that of its first date that
    can be read in only one way. With dots, the day comes first."""

    def __init__(self, order: str | None, *, option: str) -> None:
        """Errors recommend ``option``."""
        self._option = option
        self._order = order

    def timestamp(self, text: str) -> datetime:
        """Return a date with its time, midnight if it has none. Raises ``ValueError``."""
        match = next(filter(None, (pattern.fullmatch(text) for pattern in _DATES)), None)
        if match is None:
            raise ValueError("is not a valid date, such as 2026-01-31")
        parts = match.groupdict()
        if len(parts["year"]) < 4:
            raise ValueError("is ambiguous: the year needs four digits")
        day, month = self._day_and_month(parts) if "mark" in parts else (int(parts["day"]), _month(parts["month"]))
        try:
            day_of_year = date(int(parts["year"]), month, day)
        except ValueError as error:
            raise ValueError(f"is not a valid date: {error}") from None
        return datetime.combine(day_of_year, read_time(parts["time"]) if parts["time"] else time())

    def date(self, text: str) -> date:
        """Return a date; spreadsheets append a time of 00:00. Raises ``ValueError``."""
        moment = self.timestamp(text)
        if moment.time() != time():
            raise ValueError("has a time of day, but the field is a date")
        return moment.date()

    def _day_and_month(self, parts: dict[str, str]) -> tuple[int, int]:
        first, second = int(parts["first"]), int(parts["second"])
        if self._order is None and parts["mark"] != "." and first != second:
            if max(first, second) <= 12:
                raise ValueError(f"is ambiguous: pass {self._option} dmy or {self._option} mdy")
            self._order = "dmy" if first > 12 else "mdy"
        return (second, first) if self._order == "mdy" else (first, second)


def is_date(text: str) -> bool:
    """Return True if a text has the form of a date. ``1.2.10`` is more likely a version."""
    return any(pattern.fullmatch(text) for pattern in _DATES) and not re.fullmatch(r"\d\d?\.\d\d?\.\d\d", text)


def read_time(text: str) -> time:
    """Return a time of day, with its UTC offset if it has one. Raises ``ValueError``."""
    text = text.upper()
    match = _TIME.fullmatch(text)
    if match is not None and not (match["half"] and int(match["hour"]) > 12):
        hour = int(match["hour"])
        if match["half"]:
            hour = hour % 12 + (12 if match["half"] == "PM" else 0)
        text = f"{hour:02}{match['rest']}{match['zone'] or ('Z' if text.endswith(('UTC', 'GMT')) else '')}"
    elif not re.fullmatch(r"\d{6}(?:Z|[+-]\d+)?", text):  # The basic format of ISO 8601.
        text = ""
    try:
        return parse_iso_time(text)
    except ValueError:
        raise ValueError("does not have a valid time, such as 15:04:05 or 15:04:05+01:00") from None


def _month(text: str) -> int:
    if text.isdigit():
        return int(text)
    return next((number for number, name in enumerate(_MONTHS, 1) if name.startswith(text.lower())), 0)
