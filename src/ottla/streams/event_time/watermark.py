"""The watermark of a task: the event time below which it has all records of its ordered inputs.

The task processes nothing at or above its watermark, from any input. So a stream waits for the rows of a table that
are still on their way through a repartition topic, and a table waits for the older records of a repartitioned stream.
The same holds for an input that another application writes, even if it is in order and needs no buffer.

The times of an input that is read ahead count as lower by its lead, here and in the bounds.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final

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
        allowed = list(map(self._times_of, bounds))
        time = max((own for own, _ in allowed), default=NO_TIME)
        if time > NO_TIME + 1:
            self.time = max(time - 1, self.time or -1)
        barrier = (time, -1, "") if self.has_unsorted_input else None
        for topic, buffer in self.buffers.items():
            queue = self._queues[topic]
            if queue.size:
                continue
            # No lead reaches past the records that existed: another writer may still forward older ones than those.
            before = max((min(own + queue.lead_ms, known) for own, known in allowed), default=NO_TIME)
            if (records := buffer.release(before)) is None:
                barrier = (time, -1, "")
            else:
                queue.add(records)
        return barrier

    def close(self) -> None:
        for buffer in self.buffers.values():
            buffer.close()

    def _times_of(self, bound: WatermarkBound) -> tuple[int, int]:
        """Return the watermark that a bound allows, and the time 1 ms past the records that it applies to.

        The watermark is the bound's time, but at most 1 ms past those records, less the leads of their inputs.
        """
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
        return int(min(bound.time, latest + 1)), known + 1
