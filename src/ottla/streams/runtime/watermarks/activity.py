"""Tells active source partitions from idle ones. No I/O.

A partition without lag can still be behind in event time, because its producer is. It then holds the watermark of
windows back until it is quiet (``LaggingWriters``). With ``max.task.idle.ms``, any partition holds every watermark back
until it has had no new record for so long (``Activity``).
"""

from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from ottla.client import TopicPartition
from ottla.streams.event_time.reorder import NO_TIME

QUIET_SECONDS: Final = 3.0
"""After so long without an advance, a writer is idle. The last results of a backlog can wait as long."""
CURRENT_MS: Final = 5_000
"""How old a record with the current time can be when a lookup finds its commit."""


class Activity:
    """Follows the end offsets of partitions. A partition is active when it is first seen."""

    def __init__(self, idle_ms: int) -> None:
        self._idle_ms = idle_ms
        self._ends: dict[TopicPartition, tuple[int, float]] = {}
        """The end offset of each partition, and when it was first seen."""

    def observe(self, ends: Mapping[TopicPartition, int], now: float) -> set[TopicPartition]:
        """Take end offsets at a monotonic time, and return the partitions that are active."""
        active = set()
        for partition, end in ends.items():
            known_end, since = self._ends.get(partition, (None, now))
            if end != known_end:
                since = now
                self._ends[partition] = end, now
            if (now - since) * 1000 < self._idle_ms:
                active.add(partition)
        return active


class LaggingWriters[Writer]:
    """Finds the upstream tasks that have no backlog, but whose producers are active and behind in event time.

    A writer is active while its order time advances, so neither a quiet partition nor one whose records are all
    filtered out holds results. It is behind if it trails both the wall clock and, by more than ``tolerance_ms``,
    another writer. So producers that stamp the current time never wait for each other.
    """

    def __init__(self, tolerance_ms: float) -> None:
        self._tolerance_ms = tolerance_ms
        self._advances: dict[Writer, _Advance] = {}

    def observe(self, order_times: Mapping[Writer, float], now: float, wall_clock_ms: int) -> dict[Writer, float]:
        """Take the order times at a monotonic time, and return those of the lagging writers."""
        known = {writer: time for writer, time in order_times.items() if NO_TIME < time < inf}
        limit = max(known.values(), default=0) - self._tolerance_ms
        lagging = {}
        for writer, time in known.items():
            advance = self._advances.get(writer)
            if advance is None or advance.time != time:
                advance = _Advance(time, now, is_current=wall_clock_ms - time <= CURRENT_MS)
                self._advances[writer] = advance
            if time < limit and not advance.is_current and now - advance.seen_at < QUIET_SECONDS:
                lagging[writer] = time
        return lagging


class _Advance(NamedTuple):
    time: float
    seen_at: float
    is_current: bool
