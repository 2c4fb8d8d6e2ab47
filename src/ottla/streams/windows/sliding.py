"""Aggregation in sliding windows (KIP-450).

The set of records in a window changes only when a record enters or leaves it. So each record has a left window, which
ends at it, and a right window, which starts just after it and is stored once it is not empty. A new window starts with
a copy of the neighbour that has the same records. The timestamp of a stored window is that of its latest record.

No window starts before the epoch: records in the first ``size`` milliseconds share the left window that starts at 0.

With a size of 10, records at 20 and 25 make the windows [10, 20], [15, 25] and [21, 31]. The right window of the second
record, [26, 36], is still empty.
"""

from typing import Any

from msgspec import Struct

from ottla.streams.operators.aggregate import Aggregator
from ottla.streams.stores.segmented import Row, SegmentedStore
from ottla.streams.stores.window import NO_SEQUENCE
from ottla.streams.windows.definitions import Sliding
from ottla.streams.windows.windower import Late, StoredWindow, Update, Windower


class _Window(Struct):
    """A window that a record changes, with its aggregate and its latest timestamp before that."""

    start: int
    data: bytes | None = None
    latest: int = -1
    stored: bool = False


class SlidingWindower(Windower):
    """Updates windows in the order in which Kafka Streams does."""

    inclusive = True

    def __init__(self, windows: Sliding, aggregator: Aggregator, entries: SegmentedStore, late: Late) -> None:
        self._size = windows.size_ms
        self._aggregator = aggregator
        self._entries = entries
        self._late = late

    def add(self, key: bytes, value: Any, timestamp: int, close_time: int) -> list[Update]:
        size = self._size
        store = self._entries.store
        add = self._aggregator.add
        if timestamp + size < close_time:
            changed = []  # Even the last window that could contain the record is closed.
        elif timestamp < size:
            changed = self._early_windows(key, timestamp)
        else:
            changed = self._windows(key, timestamp)
        updates: list[Update] = []
        writes = []
        for window in changed:
            end = window.start + size
            if end < close_time:
                continue
            aggregate = self._aggregator.initial() if window.data is None else store.decode(window.data)
            if window.start <= timestamp:  # Any but the record's own right window.
                aggregate = add(aggregate, value)
            latest = max(window.latest, timestamp)
            previous = window.data if window.stored else None
            writes.append((window.start, store.encode(aggregate), latest))
            updates.append(Update(window.start, end, aggregate, previous, latest))
        # Only now: a record that fails in one window must change none.
        for start, data, latest in writes:
            self._entries.write(key, start, NO_SEQUENCE, data, latest)
        left_end = max(timestamp, size)
        if left_end < close_time:
            self._late(close_time - left_end)
        return updates

    def open_from(self, close_time: int) -> int:
        return close_time - self._size

    def needed_from(self, close_time: int) -> int:
        # A record is added up to one size before the close time, and ``_windows`` looks back two more.
        return close_time - 3 * self._size

    def window_of(self, row: Row) -> StoredWindow:
        _, start, _, _, timestamp = row
        return StoredWindow(start, start + self._size, timestamp)

    def _windows(self, key: bytes, timestamp: int) -> list[_Window]:
        """Return the windows that a record changes: the stored ones that contain it, newest first, then new ones."""
        left_start = timestamp - self._size
        containing: list[_Window] = []
        starts = set()
        previous = None  # The window whose latest record is the one before this record.
        rows = self._entries.of_key(key, left_start - self._size, timestamp + 1, reverse=True)
        for _, start, _, data, latest in rows:
            starts.add(start)
            if left_start <= start <= timestamp:
                containing.append(_Window(start, data, latest, stored=True))
            if start == left_start and latest >= timestamp:
                return containing  # An earlier record with this timestamp has created the other windows.
            if start <= left_start:
                previous = _Window(start, data, latest)
            if start < left_start:
                break
        created = []
        # The right window of the previous record, if this record is the first in it.
        if previous is not None and previous.latest + 1 >= left_start and previous.latest + 1 not in starts:
            created.append(_Window(previous.latest + 1))
        # The left window. Without this record it has those of the previous record's window, or none.
        if left_start not in starts:
            if previous is not None and previous.latest >= left_start:
                created.append(_Window(left_start, previous.data))
            else:
                created.append(_Window(left_start))
        # The right window, if the record is out of order. It has the records of the newest window around this one.
        if timestamp + 1 not in starts and containing:
            newest = containing[0]
            if newest.latest > timestamp:
                created.append(_Window(timestamp + 1, newest.data, newest.latest))
        return containing + created

    def _early_windows(self, key: bytes, timestamp: int) -> list[_Window]:
        """Return the windows that a record changes whose left window is the one that starts at 0."""
        stored = {
            start: _Window(start, data, latest, stored=True)
            for _, start, _, data, latest in self._entries.of_key(key, 0, timestamp + 1)
        }
        first = stored.get(0, _Window(0))
        changed = [window for start, window in stored.items() if 0 < start <= timestamp]
        # The right window, if the record is out of order.
        newest = changed[-1] if changed else first
        if timestamp + 1 not in stored and newest.latest > timestamp:
            changed.append(_Window(timestamp + 1, newest.data, newest.latest))
        # The right window of the previous record, if this record is the first in it.
        if first.stored and first.latest < timestamp and first.latest + 1 not in stored:
            changed.append(_Window(first.latest + 1))
        return [*changed, first]
