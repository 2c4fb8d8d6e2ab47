"""The watermark of a task: the event time below which it has all records of its ordered inputs.

The task processes nothing at or above its watermark, from any input. So a stream waits for the rows of a table that
are still on their way through a repartition topic, and a table waits for the older records of a repartitioned stream.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final

from msgspec import Struct

from ottla.streams.batch import Input
from ottla.streams.event_time.reorder import NO_TIME, Cursor, ReorderBuffer
from ottla.streams.queues import Head, InputQueue


class Promise(Struct, frozen=True, kw_only=True):
    """What a task knows once it has fetched all that its upstream tasks had committed at some moment.

    Those that had a backlog will write nothing below ``time``. The others hold nothing back, but that is known only
    for the records that existed by then: those of the task's inputs below the offsets ``known_until``.
    """

    time: float
    known_until: Mapping[str, float]
    """By topic."""


class Watermark:
    """Holds back the records of a task's ordered inputs, and releases them into their queues."""

    def __init__(self, queues: Mapping[str, InputQueue], cursors: Mapping[str, Cursor]) -> None:
        """``cursors`` has the committed cursor of each ordered input."""
        self.buffers: Final = {topic: ReorderBuffer(topic, cursor) for topic, cursor in cursors.items()}
        self.waits = True
        """False for a task that needs no promises, such as one whose only input has a single writer."""
        self.time: int | None = None
        """The event time that the task has been allowed to reach."""
        self.promises: Sequence[Promise] = ()
        self._queues = queues

    def add(self, records: Input) -> None:
        self.buffers[records.topic].add(records, self._queues[records.topic].size)

    def release(self) -> Head | None:
        """Fill the empty queues of ordered inputs. If one stays empty, return the rank at which the task must stop.

        The heads of the other queues must be deserialized.
        """
        promises = self.promises
        if not self.waits:
            promises = [Promise(time=inf, known_until=dict.fromkeys(self._queues, inf))]
        time = max(map(self._time_of, promises), default=NO_TIME)
        if time > NO_TIME + 1:
            self.time = max(time - 1, self.time or -1)
        barrier = None
        for topic, buffer in self.buffers.items():
            queue = self._queues[topic]
            if queue.size:
                continue
            if (records := buffer.release(time)) is None:
                barrier = (time, -1, "")
            else:
                queue.add(records)
        return barrier

    def close(self) -> None:
        for buffer in self.buffers.values():
            buffer.close()

    def _time_of(self, promise: Promise) -> int:
        """Return the time of a promise, but no more than the waiting records that it knows of need."""
        latest = NO_TIME
        for topic, queue in self._queues.items():
            end = promise.known_until.get(topic, 0)
            if topic in self.buffers:
                latest = max(latest, self.buffers[topic].latest_before(end, queue.size))
            else:
                latest = max([latest, *queue.timestamps_before(end)])
        return int(min(promise.time, latest + 1))
