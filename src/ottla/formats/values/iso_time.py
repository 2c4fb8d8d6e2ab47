"""Reads a time of day in ISO 8601."""

from datetime import UTC, date, datetime, time


def parse_iso_time(text: str) -> time:
    """Return the time. Raises ``ValueError``, also for 24:00, which ``time.fromisoformat`` takes for 00:00."""
    clock = time.fromisoformat(text)  # noqa: TID251
    if text.removeprefix("T").startswith("24"):
        raise ValueError(f"{text!r} is not a time before 24:00")
    return clock


def parse_utc_time(text: str) -> time:
    """Return the time in UTC, which a text without an offset is in already. Raises as ``parse_iso_time``."""
    clock = parse_iso_time(text)
    return datetime.combine(date(2000, 1, 1), clock).astimezone(UTC).time() if clock.tzinfo else clock
