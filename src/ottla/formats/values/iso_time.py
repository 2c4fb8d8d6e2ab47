"""Reads a time of day in ISO 8601."""

from datetime import time


def parse_iso_time(text: str) -> time:
    """Return the time. Raises ``ValueError``, also for 24:00, which ``time.fromisoformat`` takes for 00:00."""
    clock = time.fromisoformat(text)  # noqa: TID251
    if text.removeprefix("T").startswith("24"):
        raise ValueError(f"{text!r} is not a time before 24:00")
    return clock
