"""What window and session stores share: entries with a key and a time, in segments of time that expire as a whole.

The time is a window's start or a session's end. It is followed by a tail: a sequence number or the session's start.

    changelog    key | time | tail
    local        segment | 0x01 | escaped key | 0x00 0x00 | time | tail
    local index  segment | 0x00 | time | tail | key

Escaping keeps the order of keys, and separates a key from the longer ones that it is a prefix of. With segments of 1 ms
the entries are in the order of time. With longer ones the entries of a key are close together, and an index, which is
not logged, has the order of time. The stores of joins, which are read by key, do without that index.
"""

import struct
from collections.abc import Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Any, ClassVar, Final

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.errors import StateError
from ottla.streams.stores.backend import NO_CHANGE, Change
from ottla.streams.stores.spec import StoreSpec, event_time_key
from ottla.streams.stores.store import Store
from ottla.streams.windows.keys import WindowedSerde

Row = tuple[bytes, int, bytes, bytes, int]
"""A serialized key, a time, a tail, a serialized value and its timestamp."""

CHANGELOG_EXTRA_RETENTION_MS: Final = 86_400_000
"""Kafka Streams' default of ``windowstore.changelog.additional.retention.ms``."""
SEGMENT_MS_MIN: Final = 1_000

pack_time: Final = struct.Struct(">Q").pack
_TIME_BYTES: Final = 8
_INDEX: Final = b"\x00"
_ENTRY: Final = b"\x01"
_HEAD_BYTES: Final = _TIME_BYTES + len(_ENTRY)
_KEY_END: Final = b"\x00\x00"
_SEGMENTS_WITHOUT_SEEK: Final = 4
_RETENTIONS_KEPT: Final = 4
"""How many retention periods a replica keeps. It does not know its operator, and sliding windows look back three."""


class SegmentedLayout(Struct, frozen=True, kw_only=True):
    """The local keys of a window or session store."""

    segment_ms: int
    tail_bytes: int

    def local_key(self, key: bytes, time: int, tail: bytes) -> bytes:
        return b"".join((pack_time(time // self.segment_ms), _ENTRY, escape(key), _KEY_END, pack_time(time), tail))

    def changelog_key(self, key: bytes, time: int) -> bytes:
        """Return the changelog key of an entry whose tail is zero."""
        return key + pack_time(time) + bytes(self.tail_bytes)

    def affixes(self, time: int, tail: bytes) -> tuple[bytes, bytes]:
        """Return what precedes and what follows the escaped key in a local key."""
        return pack_time(time // self.segment_ms) + _ENTRY, _KEY_END + pack_time(time) + tail

    def split(self, local_key: bytes) -> tuple[bytes, int, bytes]:
        """Return the key, the time and the tail of an entry or of an index entry."""
        size = _TIME_BYTES + self.tail_bytes
        if local_key[_TIME_BYTES:_HEAD_BYTES] == _INDEX:
            suffix, key = local_key[_HEAD_BYTES : _HEAD_BYTES + size], local_key[_HEAD_BYTES + size :]
        else:
            suffix, key = local_key[-size:], _unescape(local_key[_HEAD_BYTES : -size - len(_KEY_END)])
        return key, int.from_bytes(suffix[:_TIME_BYTES]), suffix[_TIME_BYTES:]

    def to_local(self, key: bytes, value: bytes | None, timestamp: int) -> tuple[bytes, bytes | None]:
        size = _TIME_BYTES + self.tail_bytes
        if len(key) < size:
            raise StateError(f"the changelog key {key!r} has no window: if a store has become windowed, rename it")
        time = int.from_bytes(key[-size : -self.tail_bytes])
        return self.local_key(key[:-size], time, key[-self.tail_bytes :]), value

    def to_changelog(self, key: bytes, value: bytes | None, timestamp: int) -> tuple[bytes, bytes | None] | None:
        if key[_TIME_BYTES:_HEAD_BYTES] == _INDEX:
            return None
        size = _TIME_BYTES + self.tail_bytes
        return _unescape(key[_HEAD_BYTES : -size - len(_KEY_END)]) + key[-size:], value


class IndexedSegmentedLayout(SegmentedLayout, frozen=True, kw_only=True):
    """The layout for segments that are longer than 1 ms."""

    indexes_values: ClassVar = False

    def index_key(self, key: bytes, value: bytes) -> bytes:
        return _index_key(self.segment_ms, *self.split(key))


class SegmentedSpec(StoreSpec, frozen=True, kw_only=True):
    """A window or session store. ``key`` is the serde of its changelog's keys."""

    key: WindowedSerde
    layout: SegmentedLayout
    retention_ms: int

    def expired_below(self, highest: bytes) -> bytes:
        segment_ms = self.layout.segment_ms
        kept_ms = _RETENTIONS_KEPT * self.retention_ms + SEGMENT_MS_MIN
        return pack_time(max(0, int.from_bytes(highest[:_TIME_BYTES]) * segment_ms - kept_ms) // segment_ms)


def segmented_settings(
    retention_ms: int, tail_bytes: int, *, time_ordered: bool, indexed: bool = True
) -> dict[str, Any]:
    """Return the fields of a ``SegmentedSpec`` that follow from its retention."""
    layout = SegmentedLayout(segment_ms=1, tail_bytes=tail_bytes)
    if not time_ordered:
        kind = IndexedSegmentedLayout if indexed else SegmentedLayout
        layout = kind(segment_ms=max(retention_ms, SEGMENT_MS_MIN), tail_bytes=tail_bytes)
    topic_retention_ms = min(retention_ms + CHANGELOG_EXTRA_RETENTION_MS, TIMESTAMP_MAX)
    topic_config = {"cleanup.policy": "compact,delete", "retention.ms": str(topic_retention_ms)}
    return {"layout": layout, "retention_ms": retention_ms, "topic_config": topic_config}


class SegmentedStore:
    """Serialized entries by key and time. All ranges are inclusive. Only ``expire`` enforces retention.

    A writer passes the task's ``processor_metadata``, which remembers ``newest`` even when its entry is deleted.
    """

    def __init__(self, store: Store, processor_metadata: dict[str, int] | None = None) -> None:
        assert isinstance(store.spec, SegmentedSpec)
        self.store = store
        self.spec = store.spec
        self.inner_key: Serde = store.spec.key.inner
        self._layout = store.spec.layout
        self._indexed = isinstance(self._layout, IndexedSegmentedLayout)
        self._processor_metadata = {} if processor_metadata is None else processor_metadata
        self._newest_key = f"{store.spec.name}:newest"
        self._event_time_key = event_time_key(store.spec.name)
        if self._indexed or self._layout.segment_ms == 1:
            for _, time, *_ in islice(self.by_time(0, TIMESTAMP_MAX, reverse=True), 1):
                self.observe(time)
        elif self._newest_key not in self._processor_metadata:
            for highest, _, _ in islice(store.scan(reverse=True), 1):
                for local_key, _, _ in store.scan(highest[:_TIME_BYTES]):
                    self.observe(self._layout.split(local_key)[1])

    @property
    def newest(self) -> int:
        """The highest time that was written, or -1."""
        return self._processor_metadata.get(self._newest_key, -1)

    @property
    def retained_from(self) -> int:
        """The lowest time within the retention period. It ends at ``newest``, as in Kafka Streams, or at a hold."""
        processor_metadata = self._processor_metadata
        end = processor_metadata.get(self._newest_key, -1)
        if self._event_time_key in processor_metadata:
            end = min(end, processor_metadata[self._event_time_key])
        return max(0, end - self.spec.retention_ms + 1)

    def observe(self, time: int) -> None:
        if time > self._processor_metadata.get(self._newest_key, -1):
            self._processor_metadata[self._newest_key] = time

    def expire(self, before: int) -> None:
        """Drop the segments that end before a time."""
        if before > 0:
            self.store.expire(pack_time(before // self._layout.segment_ms))

    def read(self, key: bytes, time: int, tail: bytes) -> Change:
        if not 0 <= time <= TIMESTAMP_MAX:
            return NO_CHANGE
        return self.store.read(self._layout.local_key(key, time, tail))

    def write(self, key: bytes, time: int, tail: bytes, value: bytes | None, timestamp: int) -> None:
        """Set an entry; None deletes it."""
        store, local_key = self.store, self._layout.local_key(key, time, tail)
        self.observe(time)
        if value is None and time >= self.retained_from:
            store.delete(local_key, timestamp)
        else:
            store.write(local_key, value, timestamp)  # An expired entry is gone here, but not from the changelog.
        if self._indexed:
            index_key = _index_key(self._layout.segment_ms, key, time, tail)
            if value is None:
                store.delete(index_key, timestamp)
            else:
                store.write(index_key, b"", timestamp)

    def of_key(self, key: bytes, first: int, last: int, *, reverse: bool = False) -> Iterator[Row]:
        """Yield the entries of a key in the order of time."""
        first, last = max(first, 0), min(last, self.newest)
        middle, tail_bytes = _ENTRY + escape(key) + _KEY_END, self._layout.tail_bytes
        for segment in self._segments(first, last, reverse=reverse):
            prefix = pack_time(segment) + middle
            start, end = prefix + pack_time(first), prefix + pack_time(last + 1)
            for local_key, value, timestamp in self.store.scan(start, end, reverse=reverse):
                time = int.from_bytes(local_key[len(prefix) : -tail_bytes])
                yield key, time, local_key[-tail_bytes:], value, timestamp

    def of_keys(
        self, low: bytes | None, high: bytes | None, first: int, last: int, *, reverse: bool = False
    ) -> Iterator[Row]:
        """Yield the entries of a range of keys, in the order of segment, key and time. None leaves a side open."""
        first, last = max(first, 0), min(last, self.newest)
        start = _ENTRY + escape(low or b"")
        end = b"\x02" if high is None else _ENTRY + escape(high) + b"\x00\x01"
        for segment in self._segments(first, last, reverse=reverse) if start < end else ():
            prefix = pack_time(segment)
            for local_key, value, timestamp in self.store.scan(prefix + start, prefix + end, reverse=reverse):
                key, time, tail = self._layout.split(local_key)
                if first <= time <= last:
                    yield key, time, tail, value, timestamp

    def by_key(
        self, low: bytes | None, high: bytes | None, first: int, last: int, *, reverse: bool = False
    ) -> Iterator[Row]:
        """Like ``of_keys``, in the order of key and time. It keeps a scan open in each segment."""
        size = self._layout.segment_ms
        runs = [
            self.of_keys(low, high, max(first, segment * size), min(last, (segment + 1) * size - 1), reverse=reverse)
            for segment in self._segments(max(first, 0), min(last, self.newest), reverse=False)
        ]
        return iter(merge(*runs, reverse=reverse))

    def by_time(self, first: int, last: int, *, reverse: bool = False, after: Row | None = None) -> Iterator[Row]:
        """Yield the entries of all keys in the order of time. Without an index, it sorts each segment in memory.

        ``after`` continues an earlier scan behind one of its rows.
        """
        floor = b""
        if after is not None:
            first = after[1]
            floor = self._ordered_key(*after[:3]) + b"\x00"
        first, last, split = max(first, 0), min(last, TIMESTAMP_MAX), self._layout.split
        if self._indexed:
            for segment in self._segments(first, last, reverse=reverse):
                prefix = pack_time(segment) + _INDEX
                start, end = prefix + pack_time(first), prefix + pack_time(last + 1)
                for index_key, _, _ in self.store.scan(max(start, floor), end, reverse=reverse):
                    key, time, tail = split(index_key)
                    value, timestamp = self.read(key, time, tail)
                    if value is not None:  # Unless the caller has deleted it during the scan.
                        yield key, time, tail, value, timestamp
        elif (size := self._layout.segment_ms) > 1:
            for segment in self._segments(first, last, reverse=reverse):
                rows = self.of_keys(None, None, max(first, segment * size), min(last, (segment + 1) * size - 1))
                yield from sorted(rows, key=itemgetter(1, 2, 0), reverse=reverse)
        elif first <= last:
            start = max(pack_time(first), floor)
            # Closing windows are emitted from here. Their entries share a suffix, which is split once.
            key_end = -len(_KEY_END) - _TIME_BYTES - self._layout.tail_bytes
            suffix = None
            for local_key, value, timestamp in self.store.scan(start, pack_time(last + 1), reverse=reverse):
                if local_key[key_end:] != suffix:
                    suffix = local_key[key_end:]
                    _, time, tail = split(local_key)
                yield _unescape(local_key[_HEAD_BYTES:key_end]), time, tail, value, timestamp

    def _ordered_key(self, key: bytes, time: int, tail: bytes) -> bytes:
        """Return the local key by which ``by_time`` finds an entry."""
        if self._indexed:
            return _index_key(self._layout.segment_ms, key, time, tail)
        assert self._layout.segment_ms == 1, "other layouts have no order of time"
        return self._layout.local_key(key, time, tail)

    def _segments(self, first: int, last: int, *, reverse: bool) -> Iterator[int]:
        """Yield the segments that may have entries in a range of time, seeking past long runs of empty ones."""
        if first > last:
            return
        low, high = first // self._layout.segment_ms, last // self._layout.segment_ms
        while high - low >= _SEGMENTS_WITHOUT_SEEK:
            entry = next(self.store.scan(pack_time(low), pack_time(high + 1), reverse=reverse), None)
            if entry is None:
                return
            segment = int.from_bytes(entry[0][:_TIME_BYTES])
            yield segment
            low, high = (low, segment - 1) if reverse else (segment + 1, high)
        yield from range(high, low - 1, -1) if reverse else range(low, high + 1)


def check_time(time: int, name: str) -> None:
    """Raise ``ValueError`` unless a window can start or end at a time."""
    if type(time) is not int or not 0 <= time <= TIMESTAMP_MAX:
        raise ValueError(f"{name} must be an int of milliseconds between 0 and 2**63 - 1, not {time!r}")


def _index_key(segment_ms: int, key: bytes, time: int, tail: bytes) -> bytes:
    return pack_time(time // segment_ms) + _INDEX + pack_time(time) + tail + key


def escape(key: bytes) -> bytes:
    return key.replace(b"\x00", b"\x00\xff")


def _unescape(key: bytes) -> bytes:
    return key.replace(b"\x00\xff", b"\x00") if 0 in key else key  # Searching for one byte is much faster.
