"""The earlier versions of the rows of a key-value store, for a join that looks rows up as of an event's timestamp.

The rows keep their store and its format. A second store has the superseded versions and the deletions, laid out as in
a versioned store (``versioned``). So a table that does not change costs nothing more, and neither does an event that is
newer than its row. Unlike a versioned store, it takes a row of any age: a table's snapshot is in no order of time.
"""

from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from heapq import merge
from itertools import groupby
from typing import Final

from msgspec import Struct

from ottla.streams.stores.backend import NO_CHANGE, Change, Entry
from ottla.streams.stores.spec import StoreSpec, event_time_key
from ottla.streams.stores.store import Store
from ottla.streams.stores.versioned import (
    Pruning,
    VersionedLayout,
    key_of,
    key_prefix,
    value_of,
    versions_end,
    versions_from,
)

_PRUNED_AT_ONCE: Final = 256
_STREAM_TIME: Final = ".stream-time"
_END: Final = ".end"


class VersionsSpec(StoreSpec, frozen=True, kw_only=True):
    """The store of the earlier versions of the rows in the store that is named ``rows``."""

    rows: str


class HistorySpec(Struct, frozen=True, kw_only=True):
    """The history reaches ``history_ms`` back from the highest timestamp of the table."""

    rows: StoreSpec
    versions: VersionsSpec
    history_ms: int
    has_undated_deletions: bool = False
    """Whether the timestamp of a deletion may not be comparable with those of its row. The order of arrival then
    decides between a deletion and another change."""
    is_ordered_by_offset: bool = False
    """Whether each change replaces its row, whatever their timestamps."""


class History:
    """Writes the rows of a table, and reads them as of a time. Keys and values are serialized.

    Of two changes of a key, the one with the higher timestamp is current. But a change that is older than the history
    replaces the row, as in a plain table, where it would otherwise be lost.
    """

    def __init__(self, spec: HistorySpec, stores: Mapping[str, Store], processor_metadata: dict[str, int]) -> None:
        self._spec = spec
        self._rows = stores[spec.rows.name]
        self._versions = stores[spec.versions.name]
        self._layout = VersionedLayout(spec.history_ms)
        self._processor_metadata = processor_metadata
        self._time_key = spec.versions.name + _STREAM_TIME
        self._end_key = spec.versions.name + _END
        self._event_time_key = event_time_key(spec.versions.name)
        self._pruning = Pruning(self._versions)

    @property
    def stream_time(self) -> int:
        """The highest timestamp of the table."""
        return self._processor_metadata.get(self._time_key, -1)

    @property
    def start(self) -> int:
        """The time from which all versions are kept, also for events that another operator delays."""
        end = self.stream_time
        return min(end, self._processor_metadata.get(self._event_time_key, end)) - self._spec.history_ms

    @property
    def end(self) -> int:
        """The time from which only current rows are valid."""
        return self._processor_metadata.get(self._end_key, -1)

    def write(self, key: bytes, value: bytes | None, timestamp: int, *, until: int | None = None) -> bool:
        """Apply a change of the table; None deletes the row. Return False if it has become an earlier version.

        With ``until``, the change replaces the earlier versions up to that time, and never a newer row.
        """
        if self._pruning.credit >= _PRUNED_AT_ONCE:
            self._remove_expired()
        if timestamp > self.stream_time:
            self._processor_metadata[self._time_key] = timestamp
        is_correction = until is not None
        if until is not None and timestamp < until:
            self._forget_after(key, timestamp, until)
        latest, latest_at = self._rows.read(key)
        if latest is None and timestamp < self.end:
            _, latest_at = next(self._earlier(key, self.end), NO_CHANGE)
        if timestamp < latest_at:
            is_undated = self._spec.has_undated_deletions and (value is None or latest is None)
            if is_correction or (timestamp >= self.start and not is_undated and not self._spec.is_ordered_by_offset):
                self._keep(key, value, timestamp, until=latest_at)
                return False
            self._forget_after(key, timestamp)
        elif latest is not None and latest_at < timestamp:
            self._keep(key, latest, latest_at, until=timestamp)
        if value is None:
            self._keep(key, None, timestamp, until=timestamp)
        self._rows.write(key, value, timestamp)
        return True

    def values_at(self, key: bytes, timestamps: Sequence[int]) -> list[bytes | None]:
        """Return the value that a key had at each of some times, none of which is before ``start``."""
        first = min(timestamps)
        current, current_at = self._rows.read(key)
        versions: list[Change] = [] if current is None else [(current, current_at)]
        if first < self.end and (current is None or first < current_at):
            last = max(timestamps) if current is None else min(max(timestamps), current_at - 1)
            for version in self._earlier(key, last):
                versions.append(version)
                if version[1] <= first:
                    break
        versions.reverse()
        times = [timestamp for _, timestamp in versions]
        values = [None, *(value for value, _ in versions)]
        return [values[bisect_right(times, timestamp)] for timestamp in timestamps]

    def versions_after(self, key: bytes, timestamp: int) -> dict[int, bytes | None]:
        """Return the later values of a key by their timestamps."""
        versions: dict[int, bytes | None] = {}
        if timestamp < self.end:
            stored = self._versions.scan(key_prefix(key), versions_from(key, timestamp))
            versions = {changed_at: value_of(value) for _, value, changed_at in stored}
        current, current_at = self._rows.read(key)
        if current is not None and current_at > timestamp:
            versions[current_at] = current
        return versions

    def has_earlier_version(self, key: bytes, as_of: int) -> bool:
        return next(self._earlier(key, as_of), None) is not None

    def scan(self, start: bytes, end: bytes | None, as_of: int) -> Iterator[Entry]:
        """Yield the keys from ``start`` up to, not including, ``end``, with the values that they had at a time."""
        rows = self._rows.scan(start, end)
        if as_of >= self.end:
            yield from (row for row in rows if row[2] <= as_of)
            return
        for key, _ in groupby(merge((key for key, _, _ in rows), self._changed_keys(start, end))):
            (value,) = self.values_at(key, [as_of])
            if value is not None:
                yield key, value, as_of

    def _earlier(self, key: bytes, as_of: int) -> Iterator[Change]:
        """Yield the versions of a key from a time backwards, without its current row."""
        for _, value, timestamp in self._versions.scan(versions_from(key, as_of), versions_end(key)):
            yield value_of(value), timestamp

    def _changed_keys(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        low = key_prefix(start)
        high = None if end is None else key_prefix(end)
        while (entry := next(self._versions.scan(low, high), None)) is not None:
            key = key_of(entry[0])
            yield key
            low = versions_end(key)

    def _keep(self, key: bytes, value: bytes | None, timestamp: int, *, until: int) -> None:
        self._versions.write(*self._layout.to_local(key, value, timestamp), timestamp)
        if until > self.end:
            self._processor_metadata[self._end_key] = until
        self._pruning.count_version()

    def _forget_after(self, key: bytes, timestamp: int, until: int | None = None) -> None:
        newest = key_prefix(key) if until is None else versions_from(key, until - 1)
        for local_key, _, _ in list(self._versions.scan(newest, versions_from(key, timestamp))):
            self._versions.delete(local_key, timestamp)

    def _remove_expired(self) -> None:
        start = self.start
        for local_key in self._pruning.next_expired(start, self._superseded_at):
            self._versions.delete(local_key, max(start, 0))

    def _superseded_at(self, key: bytes, timestamp: int) -> int:
        """Return until when the newest of a key's earlier versions is valid."""
        current, current_at = self._rows.read(key)
        return timestamp if current is None else current_at


def recover_histories(stores: Mapping[str, Store], *, replays: bool) -> dict[str, int]:
    """Return the processor metadata of a task's histories, for offsets that lack it. It reads each table once.

    ``replays``: the task reads its inputs again from their start, so the stream time of a table begins again.
    """
    recovered = {}
    for name, versions in stores.items():
        if not isinstance(versions.spec, VersionsSpec):
            continue
        rows = stores[versions.spec.rows]
        end = -1
        for local_key, _, timestamp in versions.scan():
            _, current_at = rows.read(key_of(local_key))
            end = max(end, timestamp, current_at)
        recovered[name + _END] = end
        if not replays:
            recovered[name + _STREAM_TIME] = max(end, max((timestamp for _, _, timestamp in rows.scan()), default=-1))
    return {key: time for key, time in recovered.items() if time >= 0}
