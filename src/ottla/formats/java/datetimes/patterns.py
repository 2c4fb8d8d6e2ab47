"""Formats and parses dates and times with the patterns of Java's ``DateTimeFormatter``. Errors are ``ValueError``."""

from collections.abc import Callable
from functools import partial

from ottla.formats.java.datetimes.calendar import DAY_MS
from ottla.formats.java.datetimes.compiler import compiled
from ottla.formats.java.datetimes.elements import Mismatch
from ottla.formats.java.datetimes.fields import (
    DATE_FIELDS,
    MILLISECOND,
    Moment,
    Parsed,
    default_date,
    default_time,
    resolve,
)
from ottla.formats.java.datetimes.zones import zone_of


def timestamp_parser(pattern: str) -> Callable[[str], int]:
    """Return ``parse_timestamp`` for a pattern. Raises ``ValueError`` if the pattern is not valid."""
    compiled(pattern)
    return partial(parse_timestamp, pattern=pattern)


def parse_timestamp(text: str, pattern: str, zone_id: str = "UTC") -> int:
    """Return epoch milliseconds. Missing fields are those of 1970-01-01T00:00; an offset or zone in the text wins."""
    zone = zone_of(zone_id)
    parsed, days, time = _parse(text, pattern)
    local = (default_date(parsed) if days is None else days) * DAY_MS
    local += (default_time(parsed) if time is None else time) // MILLISECOND
    instant: int = local - 1_000 * parsed["X"] if "X" in parsed else parsed.get("V", zone).instant_of(local)
    if not -(2**63) <= instant < 2**63:
        raise ValueError(f"{text!r} is outside the range of TIMESTAMP")
    return instant


def parse_date(text: str, pattern: str, *, complete: bool = False, ignores_rest: bool = False) -> int:
    """Return epoch days. Unless the date must be ``complete``, it gets defaults and must not have a time of day.

    With ``ignores_rest``, the pattern has to match only the start of the text.
    """
    parsed, days, _ = _parse(text, pattern, ignores_rest=ignores_rest)
    if complete and days is None:
        raise ValueError(f"the pattern {pattern!r} does not have a complete date")
    if not complete and default_time(parsed):
        raise ValueError(f"{text!r} has a time of day, which a DATE cannot hold")
    return checked_days(default_date(parsed) if days is None else days)


def parse_time(text: str, pattern: str) -> int:
    """Return milliseconds since midnight."""
    parsed, _, time = _parse(text, pattern)
    if time is None or not parsed.keys().isdisjoint(DATE_FIELDS):
        raise ValueError(f"the pattern {pattern!r} must have a time of day, and no date")
    return time // MILLISECOND


def format_timestamp(instant: int, pattern: str, zone_id: str = "UTC") -> str:
    zone = zone_of(zone_id)
    days, time = divmod(instant + 1_000 * zone.offset_at(instant), DAY_MS)
    return compiled(pattern).format(Moment(days, time * MILLISECOND, zone, instant))


def format_date(days: int, pattern: str) -> str:
    return compiled(pattern).format(Moment(days=days))


def format_time(milliseconds: int, pattern: str) -> str:
    return compiled(pattern).format(Moment(nanoseconds=milliseconds % DAY_MS * MILLISECOND))


def checked_days(days: int) -> int:
    if not -(2**31) <= days < 2**31:
        raise ValueError(f"{days} days since the epoch are outside the range of DATE")
    return days


def _parse(text: str, pattern: str, *, ignores_rest: bool = False) -> tuple[Parsed, int | None, int | None]:
    section = compiled(pattern)
    parsed: Parsed = {}
    try:
        end = section.parse(text, 0, parsed)
        if end < len(text) and not ignores_rest:
            raise Mismatch(end)
        return parsed, *resolve(parsed)
    except ValueError as error:
        raise ValueError(f"cannot parse {text[:100]!r} with the pattern {pattern!r}: {error}") from None
