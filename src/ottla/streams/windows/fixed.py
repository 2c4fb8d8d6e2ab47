"""Aggregation in windows that are the same for all keys: tumbling, hopping and calendar windows."""

from typing import Any

from msgspec import Struct

from ottla.streams.operators.aggregate import Aggregator
from ottla.streams.stores.segmented import Row, SegmentedStore, escape
from ottla.streams.stores.window import NO_SEQUENCE
from ottla.streams.windows.definitions import FixedWindows
from ottla.streams.windows.windower import Late, StoredWindow, Update, Windower


class FixedWindow(Struct, gc=False):
    """A window, and the bytes that precede and follow an escaped key in its local keys."""

    start: int
    end: int
    prefix: bytes
    suffix: bytes
    is_observed: bool = False
    """Whether the store knows that this window has an entry, which it needs to be told only once."""

    def local_keys(self, keys: list[bytes]) -> list[bytes]:
        prefix, suffix = self.prefix, self.suffix
        return [prefix + (escape(key) if 0 in key else key) + suffix for key in keys]


class FixedWindower(Windower):
    """Needs a time-ordered store, which has no index to maintain."""

    inclusive = False

    def __init__(self, windows: FixedWindows, aggregator: Aggregator, entries: SegmentedStore, late: Late) -> None:
        self._windows = windows
        self._initial = aggregator.initial
        self._add = aggregator.add
        self._entries = entries
        self._store = entries.store
        self._late = late
        self._current: list[FixedWindow] = []
        """The windows of the last record, oldest first. The next record mostly has the same ones."""
        self._only: FixedWindow | None = None
        """The window of the last record, if it has exactly one."""
        self._current_from = 0
        self._current_until = 0
        """The timestamps that have these windows."""

    def add(self, key: bytes, value: Any, timestamp: int, close_time: int) -> list[Update]:
        if not self._current_from <= timestamp < self._current_until:
            self._select_windows(timestamp)
        window = self._only
        if window is None:
            return self._add_to_all(escape(key), value, timestamp, close_time)
        # The common case of one window needs no staging of its writes.
        if window.end <= close_time:
            self._late(close_time - window.end + 1)
            return []
        store = self._store
        local_key = window.prefix + escape(key) + window.suffix
        previous, newest = store.read(local_key)
        aggregate = self._add(self._initial() if previous is None else store.decode(previous), value)
        if timestamp > newest:  # noqa: PLR1730 - max() is slower
            newest = timestamp
        store.write(local_key, store.encode(aggregate), newest)
        if not window.is_observed:
            window.is_observed = True
            self._entries.observe(window.start)
        return [Update(window.start, window.end, aggregate, previous, newest)]

    def only_window(self, close_time: int) -> tuple[FixedWindow, range] | None:
        """Return the last record's window, if it has just one that is open, and the timestamps that have no other."""
        window = self._only
        if window is None or not window.is_observed or window.end <= close_time:
            return None
        return window, range(self._current_from, self._current_until)

    def open_from(self, close_time: int) -> int:
        # The first window that contains the close time is the first that has not ended.
        starts, _ = self._windows.starts_at(max(close_time, 0))
        return starts.start

    def window_of(self, row: Row) -> StoredWindow:
        _, start, _, _, timestamp = row
        return StoredWindow(start, self._windows.end_of(start), timestamp)

    def _add_to_all(self, escaped_key: bytes, value: Any, timestamp: int, close_time: int) -> list[Update]:
        store = self._store
        updates: list[Update] = []
        writes = []
        for window in self._current:
            if window.end <= close_time:
                continue
            local_key = window.prefix + escaped_key + window.suffix
            previous, newest = store.read(local_key)
            aggregate = self._add(self._initial() if previous is None else store.decode(previous), value)
            if timestamp > newest:  # noqa: PLR1730 - max() is slower
                newest = timestamp
            writes.append((local_key, store.encode(aggregate), newest))
            updates.append(Update(window.start, window.end, aggregate, previous, newest))
        # Only now: a record that fails in one window must change none.
        for local_key, data, newest in writes:
            store.write(local_key, data, newest)
        if updates:
            self._entries.observe(updates[-1].start)
        if len(updates) < len(self._current):
            oldest = self._current[0]
            self._late(close_time - oldest.end + 1)
        return updates

    def _select_windows(self, timestamp: int) -> None:
        starts, timestamps = self._windows.starts_at(timestamp)
        affixes = self._entries.spec.layout.affixes
        end_of = self._windows.end_of
        self._current = [FixedWindow(start, end_of(start), *affixes(start, NO_SEQUENCE)) for start in starts]
        self._only = self._current[0] if len(self._current) == 1 else None
        self._current_from = timestamps.start
        self._current_until = timestamps.stop
