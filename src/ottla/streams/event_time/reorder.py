"""Sorts the records of one repartition topic partition by order time, and describes how far they are processed.

Records are not processed in the order of their offsets, so one offset cannot tell which of them are. The committed
offset is that of the first unprocessed record, and a ``Cursor`` in its metadata says which later ones to skip.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping
from itertools import repeat
from typing import Final

from msgspec import Struct

from ottla.streams.batch import Input
from ottla.streams.event_time.runs import Row, SortedRuns
from ottla.streams.event_time.stamps import unstamp

NO_TIME: Final = -(2**63)
_CURSOR_FIELDS: Final = ("cursor-time", "cursor-offset", "cursor-end")


class Cursor(Struct, frozen=True):
    """A record is processed if its offset is below ``end``, and it does not sort after ``time`` and ``offset``."""

    time: int = NO_TIME
    offset: int = -1
    end: int = 0

    @classmethod
    def from_marks(cls, topic: str, marks: Mapping[str, int]) -> "Cursor":
        """Return the cursor in the marks that were committed with an offset of this topic."""
        return cls(*(marks[name] for name in _mark_names(topic) if name in marks))

    def as_marks(self, topic: str) -> dict[str, int]:
        return dict(zip(_mark_names(topic), (self.time, self.offset, self.end), strict=True))


def is_cursor_mark(name: str, topic: str | None = None) -> bool:
    """Return True if a mark is part of a cursor: that of ``topic``, if one is given."""
    owner, _, field = name.rpartition(":")
    return field in _CURSOR_FIELDS and topic in (None, owner)


def _mark_names(topic: str) -> list[str]:
    return [f"{topic}:{field}" for field in _CURSOR_FIELDS]


class ReorderBuffer:
    """``add`` fetched records, and ``release`` the next ones when all that were released before are processed.

    The caller counts the released records that it has not processed yet, and passes that as ``unprocessed``.
    """

    def __init__(self, topic: str, committed: Cursor) -> None:
        self._topic = topic
        self._committed = committed
        self._runs = SortedRuns()
        self._end = 0
        """The offset after the last added record."""
        self._released: list[Row] = []
        self._released_end = 0
        """``_end`` at the time of the last release."""
        self._before_release = committed
        self._chunk_ends: list[int] = []
        self._chunk_times: list[int] = []
        """For each end offset, the highest order time of the waiting records before it."""

    @property
    def size(self) -> int:
        """The number of records that are not released."""
        return self._runs.size

    def add(self, records: Input, unprocessed: int) -> None:
        times, headers = unstamp(records)
        columns = times, records.offsets, records.keys, records.values, records.timestamps, headers or repeat(())
        rows: list[Row] = list(zip(*columns, strict=False))
        self._end = records.offsets[-1] + 1
        committed = self._committed
        if records.offsets[0] < committed.end:
            rows = [row for row in rows if row[1] >= committed.end or row[:2] > (committed.time, committed.offset)]
        # A record that is older than a released one goes next. The cursor could not describe any earlier place.
        floor = self._cursor(unprocessed=0).time
        if min(times) < floor:
            rows = [row if row[0] >= floor else (floor, *row[1:]) for row in rows]
        if rows:
            self._note_time(max(floor, *times), is_first=not self.size and not unprocessed)
            self._runs.add(rows, records.size_bytes())

    def release(self, before: float) -> Input | None:
        """Return the next records whose order times are below ``before``, or None if there are none."""
        if self._end < self._committed.end:
            return None  # A new cursor would not cover the processed records that are still to be fetched.
        rows = self._runs.take(before)
        if not rows:
            return None
        self._before_release = self._cursor(unprocessed=0)
        self._released = rows
        self._released_end = self._end
        passed = max(0, bisect_left(self._chunk_times, rows[0][0]) - 1)
        del self._chunk_ends[:passed], self._chunk_times[:passed]
        _, offsets, keys, values, timestamps, headers = map(list, zip(*rows, strict=True))
        return Input(self._topic, keys, values, timestamps, offsets, self._end, headers if any(headers) else None)

    def latest_before(self, offset: float, unprocessed: int) -> int:
        """Return the highest order time of the records below an offset, if any record waits."""
        count = bisect_right(self._chunk_ends, offset)
        if not count or not (self.size or unprocessed):
            return NO_TIME
        return self._chunk_times[count - 1]

    def first_unprocessed(self, unprocessed: int) -> int | None:
        """Return the lowest offset of an added record that is not processed, or None."""
        offsets = [row[1] for row in self._released[len(self._released) - unprocessed :]]
        if (waiting := self._runs.lowest_offset()) is not None:
            offsets.append(waiting)
        return min(offsets, default=None)

    def cursor_marks(self, position: int, unprocessed: int) -> dict[str, int]:
        """Return the marks to commit with a position; none if no record from there on can be processed."""
        cursor = self._cursor(unprocessed)
        return cursor.as_marks(self._topic) if position < cursor.end else {}

    def close(self) -> None:
        self._runs.close()

    def _cursor(self, unprocessed: int) -> Cursor:
        before, processed = self._before_release, len(self._released) - unprocessed
        if not processed:
            return before
        time, offset = self._released[processed - 1][:2]
        if time > before.time:
            return Cursor(time, offset, self._released_end)
        # Among these rows are the older records, which are processed in the order of their offsets.
        return Cursor(time, offset, max(before.end, offset + 1))

    def _note_time(self, time: int, *, is_first: bool) -> None:
        if is_first:
            self._chunk_ends.clear()
            self._chunk_times.clear()
        self._chunk_ends.append(self._end)
        self._chunk_times.append(max([time, *self._chunk_times[-1:]]))
