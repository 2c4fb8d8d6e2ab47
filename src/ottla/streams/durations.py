"""Durations and points in time as the API takes them, and as the milliseconds that the engine uses."""

import math
import re
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from numbers import Integral, Real
from typing import Any, Final, SupportsFloat

from ottla.streams.errors import TopologyError

Duration = str | timedelta | int
"""A text such as ``"250ms"``, ``"5m"`` or ``"1h30m"``, a ``timedelta``, or milliseconds."""
Timestamp = SupportsFloat | datetime
"""Milliseconds since the epoch as any number, rounded down; a ``datetime`` with a time zone; numpy's ``datetime64``."""

TIMESTAMP_MAX: Final = 2**63 - 1
SECONDS: Final = range(10**9, 5 * 10**9)
"""The years 2001 to 2128 in seconds. As milliseconds they are in early 1970; tests use smaller numbers."""
_UNIT_MS: Final = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_TERM: Final = re.compile(r"\s*([0-9]{1,19})\s*(ms|[smhdw])\s*")
_MILLISECOND: Final = timedelta(milliseconds=1)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def duration_ms(duration: Duration, name: str, *, minimum_ms: int = 0) -> int:
    """Return a duration in milliseconds. Raises ``TopologyError``, which names the argument ``name``."""
    if isinstance(duration, timedelta) and not duration % _MILLISECOND:
        milliseconds = duration // _MILLISECOND
    elif isinstance(duration, str) and duration and not _TERM.sub("", duration):
        milliseconds = sum(int(number) * _UNIT_MS[unit] for number, unit in _TERM.findall(duration))
    elif type(duration) is int:
        milliseconds = duration
    else:
        raise TopologyError(
            f"{name}={duration!r} is not a valid duration: use whole milliseconds, a timedelta, or a text such as "
            f"'30s' or '1h30m' with the units {', '.join(_UNIT_MS)}"
        )
    if not minimum_ms <= milliseconds <= TIMESTAMP_MAX:
        raise TopologyError(f"{name}={duration!r} must be between {minimum_ms} ms and 2**63 - 1 ms")
    return milliseconds


def timestamp_ms(time: Timestamp) -> int:
    """Return a record timestamp in milliseconds since the epoch. Raises ``TypeError`` and ``ValueError``."""
    milliseconds = time if type(time) is int else _whole_milliseconds(time)
    if not 0 <= milliseconds <= TIMESTAMP_MAX:
        raise ValueError(f"the timestamp {milliseconds} is negative or exceeds 64 bits")
    return milliseconds


def as_datetime(milliseconds: int) -> datetime:
    """Return a timestamp as a ``datetime`` in UTC."""
    return _EPOCH + milliseconds * _MILLISECOND


def _whole_milliseconds(time: Any) -> int:
    if isinstance(time, datetime):
        if time.utcoffset() is None:
            raise ValueError(f"the timestamp {time} has no time zone")
        return (time - _EPOCH) // _MILLISECOND
    if getattr(getattr(time, "dtype", None), "kind", None) == "M":  # numpy's datetime64, which is in UTC.
        return int(time.astype("datetime64[ms]").astype("int64"))
    # numpy registers its numbers with these classes.
    if isinstance(time, bool) or not isinstance(time, Real | Decimal):
        raise TypeError(f"a timestamp must be a number of milliseconds or a datetime, not {time!r}")
    if isinstance(time, Integral):
        return int(time)
    if not math.isfinite(time):
        raise ValueError(f"the timestamp {time} is not a finite number")
    milliseconds = int(math.floor(time))  # noqa: RUF046 - a Real may return any Integral
    if milliseconds in SECONDS:
        # As ``time.time()`` and ``datetime.timestamp()`` return it. All windows would be in 1970.
        raise ValueError(f"the timestamp {time} is in seconds: multiply it by 1000, or pass a datetime")
    return milliseconds
