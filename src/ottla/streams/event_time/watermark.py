"""The watermark of a task: the event time below which it has all records of its ordered inputs.

The task processes nothing at or above its watermark, from any input. So a stream waits for the rows of a table that
are still on their way through a repartition topic, and a table waits for the older records of a repartitioned stream.
The same holds for an input that another application writes, even if it is in order and needs no buffer.

The times of an input that is read ahead count as lower by its lead, here and in the bounds. The lead does not reach
past the records that existed before a lookup, because another writer may still forward older ones than those. So a
watermark takes effect only when a later lookup has covered the records that were fetched for it.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.streams.batch import Input
from ottla.streams.event_time.reorder import NO_TIME, Cursor, ReorderBuffer
from ottla.streams.queues import Head, InputQueue


class WatermarkBound(Struct, frozen=True, kw_only=True):
    """A lower bound for the order times that the upstream tasks will still write.

    It holds once the task has fetched all that they had committed at one lookup of their offsets. Upstream tasks with a
    backlog will write nothing below ``time``. Those without one do not limit the watermark, but may get new input at
    any moment. So the bound applies only to the records that existed before the lookup: those of the task's inputs
    below the offsets ``known_until``.

    For example, ``time=inf`` and ``known_until={"t": 7}`` say that no upstream task had a backlog. If the highest order
    time below offset 7 is 60, the watermark becomes 61. Records with later times wait for the next lookup.
    """

    time: float
    known_until: Mapping[str, float]
    """For each input topic, the offset below which all records existed before the lookup."""


class _Limits(NamedTuple):
    """What a bound allows."""

    watermark: int
    known_before: int
    """1 ms past the highest order time of the records that the bound applies to."""


class _Pending(NamedTuple):
    """A watermark that waits for the inputs that are read ahead."""

    watermark: int
    needed: Mapping[str, int]
    """For each of those inputs, the order time below which its records must be released first."""

    def is_ready(self, before: Mapping[str, int]) -> bool:
        return all(before[topic] >= time for topic, time in self.needed.items())


class Watermark:
    """Holds back the records of a task's ordered inputs, and releases them into their queues."""

    def __init__(self, queues: Mapping[str, InputQueue], cursors: Mapping[str, Cursor]) -> None:
        """``cursors`` has the committed cursor of each ordered input."""
        self.buffers: Final = {topic: ReorderBuffer(topic, cursor) for topic, cursor in cursors.items()}
        self.waits = True
        """False for a task that need not wait for upstream tasks, such as one whose only input has a single writer."""
        self.has_unsorted_input = False
        """Whether it also waits for the writers of an input that has no buffer."""
        self.time: int | None = None
        """The event time that the task has been allowed to reach."""
        self.bounds: Sequence[WatermarkBound] = ()
        self._queues = queues
        self._in_effect = NO_TIME
        self._pending: _Pending | None = None

    @property
    def is_upstream_idle(self) -> bool:
        """True if no upstream task had a backlog at the last lookup."""
        if not self.waits or not (self.buffers or self.has_unsorted_input):
            return True
        return bool(self.bounds) and all(bound.time == inf for bound in self.bounds)

    def add(self, records: Input) -> None:
        self.buffers[records.topic].add(records, self._queues[records.topic].size)

    def release(self) -> Head | None:
        """Fill the empty queues of ordered inputs. Return the ``Head`` before which the task stops, if there is one.

        The first records of the other queues must be deserialized.
        """
        bounds = self.bounds
        if not self.waits:
            bounds = [WatermarkBound(time=inf, known_until=dict.fromkeys(self._queues, inf))]
        limits = list(map(self._limits_of, bounds))
        before = {topic: _release_time(limits, self._queues[topic].lead_ms) for topic in self.buffers}
        time = self._take_effect(_release_time(limits, 0), before)
        if time > NO_TIME + 1:
            self.time = max(time - 1, self.time or -1)
        barrier = (time, -1, "") if self.has_unsorted_input else None
        for topic, buffer in self.buffers.items():
            queue = self._queues[topic]
            if queue.size:
                continue
            if (records := buffer.release(before[topic] if queue.lead_ms else time)) is None:
                barrier = (time, -1, "")
            else:
                queue.add(records)
        return barrier

    def close(self) -> None:
        for buffer in self.buffers.values():
            buffer.close()

    def _take_effect(self, watermark: int, before: Mapping[str, int]) -> int:
        """Return the highest watermark whose inputs are read far enough ahead, if they are released ``before``."""
        needed = {
            topic: min(watermark + queue.lead_ms, buffer.latest_before(inf, queue.size) + 1)
            for topic, buffer in self.buffers.items()
            if (queue := self._queues[topic]).lead_ms and buffer.size
        }
        newest = _Pending(watermark, needed)
        # An earlier one stays pending until it is ready, or none would be while a table keeps changing.
        for pending in (self._pending, newest):
            if pending is not None and pending.is_ready(before):
                self._in_effect, self._pending = pending.watermark, None
        if self._pending is None and self._in_effect < watermark:
            self._pending = newest
        return min(watermark, self._in_effect)

    def _limits_of(self, bound: WatermarkBound) -> _Limits:
        """The watermark is the bound's time, but at most 1 ms past the records that it applies to."""
        latest = known = NO_TIME
        for topic, queue in self._queues.items():
            end = bound.known_until.get(topic, 0)
            if topic in self.buffers:
                times = [self.buffers[topic].latest_before(end, queue.size)]
                if self.has_unsorted_input:  # The barrier then applies to released records too, by their event times.
                    times += queue.timestamps_before(inf)
            else:
                times = queue.timestamps_before(end)
            newest = max(times, default=NO_TIME)
            latest, known = max(latest, newest - queue.lead_ms), max(known, newest)
        return _Limits(int(min(bound.time, latest + 1)), known + 1)


def _release_time(limits: Sequence[_Limits], lead_ms: int) -> int:
    """Return the order time below which the records of an input with this lead may be released."""
    return max((min(limit.watermark + lead_ms, limit.known_before) for limit in limits), default=NO_TIME)
