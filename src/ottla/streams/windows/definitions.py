"""The kinds of windows that an application can ask for.

Stream time is the highest timestamp that an aggregation has seen. Its close time trails it by ``delay_ms``. A window
is closed when the close time has passed the window's last millisecond.
"""

from typing import Any, Final

from ottla.formats.serdes import Serde, serde_of
from ottla.streams.durations import Duration, duration_ms
from ottla.streams.errors import TopologyError
from ottla.streams.windows.keys import session_windowed_serde, time_windowed_serde

WINDOWS_PER_RECORD_MAX: Final = 100_000


class Windows:
    """What all kinds of windows have. ``span_ms`` is how long a window without grace must be retained."""

    def __init__(self, span_ms: int, grace: Duration, idle: Duration | None, retention: Duration | None) -> None:
        self.grace_ms = duration_ms(grace, "grace")
        self.delay_ms = self.grace_ms
        self.idle_ms = None if idle is None else duration_ms(idle, "idle", minimum_ms=1)
        self.retention_ms = span_ms + self.grace_ms
        if retention is not None:
            self.retention_ms = duration_ms(retention, "retention", minimum_ms=self.retention_ms)

    def describe(self) -> str:
        """Return what decides the windows of a record. It is committed with the state: never reword it."""
        raise NotImplementedError


class TimeWindows(Windows):
    """Windows whose end follows from their start."""

    def serde(self, key: Any = bytes) -> Serde:
        """Return the serde of ``Windowed`` keys of a type, to read a topic with results of these windows."""
        return time_windowed_serde(serde_of(key), self.end_of)

    def end_of(self, start: int) -> int:
        raise NotImplementedError


class FixedWindows(TimeWindows):
    """Windows that are the same for all keys. Their ends are exclusive."""

    def starts_at(self, timestamp: int) -> tuple[range, range]:
        """Return the starts of the windows that contain a timestamp, and the timestamps that have the same windows."""
        raise NotImplementedError


class Hopping(FixedWindows):
    """Overlapping windows of one ``size``. One starts every ``advance``, counted from the epoch.

    ``grace``: how long after its end, in event time, a window accepts records. ``idle``: after so long without input,
    event time advances with the wall clock. ``retention``: how long windows can be queried; at least size plus grace.
    """

    def __init__(
        self,
        size: Duration,
        advance: Duration,
        *,
        grace: Duration = 0,
        idle: Duration | None = None,
        retention: Duration | None = None,
    ) -> None:
        self.size_ms = duration_ms(size, "size", minimum_ms=1)
        self.advance_ms = duration_ms(advance, "advance", minimum_ms=1)
        if self.advance_ms > self.size_ms:
            raise TopologyError(f"advance={advance!r} must not exceed size={size!r}: some records would have no window")
        if self.size_ms > self.advance_ms * WINDOWS_PER_RECORD_MAX:
            raise TopologyError(
                f"size={size!r} and advance={advance!r} put each record in more than {WINDOWS_PER_RECORD_MAX} "
                "windows: use a longer advance, or Sliding"
            )
        super().__init__(self.size_ms, grace, idle, retention)

    def describe(self) -> str:
        return f"windows of {self.size_ms} ms that start every {self.advance_ms} ms"

    def end_of(self, start: int) -> int:
        return start + self.size_ms

    def starts_at(self, timestamp: int) -> tuple[range, range]:
        size = self.size_ms
        advance = self.advance_ms
        first = (timestamp - size + advance) // advance * advance
        last = timestamp // advance * advance
        # The windows change when one starts, and when one ends.
        same_from = max(last, first - advance + size)
        same_until = min(last + advance, first + size)
        return range(max(first, 0), last + 1, advance), range(same_from, same_until)


class Tumbling(Hopping):
    """Adjacent windows of one ``size``, counted from the epoch. The other arguments are those of ``Hopping``."""

    def __init__(
        self, size: Duration, *, grace: Duration = 0, idle: Duration | None = None, retention: Duration | None = None
    ) -> None:
        super().__init__(size, size, grace=grace, idle=idle, retention=retention)


class Sliding(TimeWindows):
    """A window for each distinct set of a key's records that are at most ``size`` apart. Both ends are inclusive.

    The other arguments are those of ``Hopping``, but ``retention`` is at least twice the size plus grace.
    """

    def __init__(
        self, size: Duration, *, grace: Duration = 0, idle: Duration | None = None, retention: Duration | None = None
    ) -> None:
        self.size_ms = duration_ms(size, "size", minimum_ms=1)
        super().__init__(2 * self.size_ms, grace, idle, retention)

    def describe(self) -> str:
        return f"sliding windows of {self.size_ms} ms"

    def end_of(self, start: int) -> int:
        return start + self.size_ms


class Session(Windows):
    """Runs of a key's records that are at most ``gap`` apart, from the first timestamp to the last, inclusive.

    A session is closed ``gap`` plus ``grace`` after its end. The other arguments are those of ``Hopping``.
    """

    def __init__(
        self, gap: Duration, *, grace: Duration = 0, idle: Duration | None = None, retention: Duration | None = None
    ) -> None:
        self.gap_ms = duration_ms(gap, "gap", minimum_ms=1)
        super().__init__(self.gap_ms, grace, idle, retention)
        self.delay_ms += self.gap_ms

    def describe(self) -> str:
        return f"sessions with a gap of {self.gap_ms} ms"

    def serde(self, key: Any = bytes) -> Serde:
        """Return the serde of ``Windowed`` keys of a type, to read a topic with results of sessions."""
        return session_windowed_serde(serde_of(key))
