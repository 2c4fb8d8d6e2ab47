"""Versioned stores (KIP-889): the values that each key had over time.

The changelog is that of Kafka Streams: plain keys and values, and a version's timestamp as the record's. Locally each
version is an entry of its own, a tombstone too, and the newest version of a key comes first. Reads enforce the history
retention, so no result depends on when expired versions are removed.
"""

from collections.abc import Callable, Iterator
from itertools import groupby
from typing import Any, Final

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.stores.backend import NO_CHANGE, Change, Entry
from ottla.streams.stores.spec import StoreSpec, event_time_key
from ottla.streams.stores.store import Store

COMPACTION_MARGIN_MS: Final = 86_400_000
"""What Kafka Streams adds to the history retention for ``min.compaction.lag.ms``."""

_TOMBSTONE: Final = b"\x00"
_VALUE: Final = b"\x01"
_KEY_END: Final = b"\x00\x00"
_ESCAPED_ZERO: Final = b"\x00\xff"
_AFTER_VERSIONS: Final = b"\x80"
"""Sorts after every encoded timestamp."""
_PRUNED_PER_VERSION: Final = 2


class VersionedLayout(Struct, frozen=True):
    """A local key is the escaped key and the inverted timestamp. A local value begins with a tombstone flag."""

    history_ms: int

    def to_local(self, key: bytes, value: bytes | None, timestamp: int) -> tuple[bytes, bytes]:
        return key_prefix(key) + _inverted(timestamp), _TOMBSTONE if value is None else _VALUE + value

    def to_changelog(self, key: bytes, value: bytes | None, timestamp: int) -> tuple[bytes, bytes | None] | None:
        # Compaction removes expired versions from the changelog. A tombstone would delete the key.
        return None if value is None else (key_of(key), value_of(value))


def versioned_spec(name: str, key: Serde, value: Serde, history_ms: int) -> StoreSpec:
    config = {"min.compaction.lag.ms": str(min(history_ms + COMPACTION_MARGIN_MS, TIMESTAMP_MAX))}
    return StoreSpec(name=name, key=key, value=value, layout=VersionedLayout(history_ms), topic_config=config)


def is_versioned(spec: StoreSpec) -> bool:
    return isinstance(spec.layout, VersionedLayout)


class Versions:
    """Reads and writes a versioned store, with serialized keys and values.

    Its task's metadata keeps its stream time.
    """

    def __init__(self, store: Store, processor_metadata: dict[str, int]) -> None:
        assert isinstance(store.spec.layout, VersionedLayout)
        self.store = store
        self._layout = store.spec.layout
        self._processor_metadata = processor_metadata
        self._time_key = f"{store.spec.name}.stream-time"
        self._event_time_key = event_time_key(store.spec.name)
        self._pruning = Pruning(store)

    @property
    def newest(self) -> int:
        """The highest timestamp of any version, or -1."""
        return self._processor_metadata.get(self._time_key, -1)

    def get(self, key: bytes, as_of: int = TIMESTAMP_MAX) -> Change:
        """Return the value that a key had at a time, and its timestamp. Only the latest one outlives the history."""
        is_expired = as_of < self.history_start()
        entry = self._version(key_prefix(key), TIMESTAMP_MAX if is_expired else as_of)
        if entry is None or entry[1] == _TOMBSTONE or entry[2] > as_of:
            return NO_CHANGE
        return entry[1][1:], entry[2]

    def find(self, key: Any, as_of: int = TIMESTAMP_MAX) -> tuple[Any, int]:
        """Like ``get``, with a key and a value of the store's types."""
        data, timestamp = self.get(self.store.spec.key.serialize(key), as_of)
        return (None if data is None else self.store.decode(data)), timestamp

    def scan(self, start: bytes, end: bytes | None, as_of: int, *, reverse: bool = False) -> Iterator[Entry]:
        """Yield the keys from ``start`` up to, not including, ``end``, with the values that they had at a time."""
        low, high = key_prefix(start), None if end is None else key_prefix(end)
        while (entry := next(self.store.scan(low, high, reverse=reverse), None)) is not None:
            key = key_of(entry[0])
            value, timestamp = self.get(key, as_of)
            if value is not None:
                yield key, value, timestamp
            low, high = (low, key_prefix(key)) if reverse else (versions_end(key), high)

    def is_superseded(self, key: bytes, timestamp: int) -> bool:
        """Return True if a key has a version after this time, which may be a tombstone."""
        latest = self._version(key_prefix(key), TIMESTAMP_MAX)
        return latest is not None and latest[2] > timestamp

    def put(self, key: bytes, value: bytes | None, timestamp: int) -> bool:
        """Add a version; None is a tombstone. Return False, and add nothing, if it is older than the history."""
        if timestamp < self.history_start():
            return False
        if self._pruning.credit > 0 and not self.store.buffered_bytes:  # All versions are logged then.
            start = self.history_start()
            for local_key in self._pruning.next_expired(start):
                self.store.write(local_key, None, start)
        self._pruning.count_version()
        self.store.write(*self._layout.to_local(key, value, timestamp), timestamp)
        if timestamp >= self._processor_metadata.get(self._time_key, -1):
            self._processor_metadata[self._time_key] = timestamp
        elif (latest := self._version(key_prefix(key), TIMESTAMP_MAX)) is not None and latest[2] > timestamp:
            # Compaction keeps the last record of a key, which must be its latest version.
            self.store.log_again(latest[0])
        return True

    def history_start(self) -> int:
        """Return the time from which all versions are kept, also for records that another operator delays."""
        end = min(self.newest, self._processor_metadata.get(self._event_time_key, TIMESTAMP_MAX))
        return end - self._layout.history_ms

    def _version(self, prefix: bytes, as_of: int) -> Entry | None:
        return next(self.store.scan(prefix + _inverted(as_of), prefix + _AFTER_VERSIONS), None)


class Pruning:
    """Finds the expired versions in a store, a few keys at a time. It reads versions faster than they are added."""

    def __init__(self, store: Store) -> None:
        self.credit = 0
        """How many versions are due to be read."""
        self._store = store
        self._next_prefix = b""

    def count_version(self) -> None:
        self.credit += _PRUNED_PER_VERSION

    def next_expired(
        self, start: int, superseded_at: Callable[[bytes, int], int] = lambda _key, _timestamp: TIMESTAMP_MAX
    ) -> list[bytes]:
        """Return the local keys of the next versions that no read from the time ``start`` on needs.

        ``superseded_at`` tells until when the newest version of a key is valid, given its timestamp.
        """
        expired: list[bytes] = []
        for prefix, versions in by_key(self._store.scan(self._next_prefix)):
            if self.credit <= 0:
                self._next_prefix = prefix
                return expired
            valid_to = None
            for local_key, value, timestamp in versions:
                if valid_to is None:
                    valid_to = superseded_at(key_of(local_key), timestamp)
                if valid_to <= start or (value == _TOMBSTONE and timestamp < start):
                    expired.append(local_key)
                valid_to = timestamp
                self.credit -= 1
        self._next_prefix = b""
        self.credit = min(self.credit, 0)
        return expired


def latest_items(store: Store) -> Iterator[tuple[Any, Any]]:
    """Yield the keys of a versioned store with their latest values."""
    for _, versions in by_key(store.scan()):
        local_key, local_value, _ = next(versions)
        if (value := value_of(local_value)) is not None:
            yield store.spec.key.deserialize(key_of(local_key)), store.decode(value)


def by_key(entries: Iterator[Entry]) -> Iterator[tuple[bytes, Iterator[Entry]]]:
    return groupby(entries, key=lambda entry: entry[0][:-8])


def key_prefix(key: bytes) -> bytes:
    """Return what all versions of this key, and of no other, begin with. Prefixes sort as their keys do."""
    return key.replace(b"\x00", _ESCAPED_ZERO) + _KEY_END


def versions_from(key: bytes, as_of: int) -> bytes:
    """Return the local key at which the versions of a key begin that are not newer than a time."""
    return key_prefix(key) + _inverted(as_of)


def versions_end(key: bytes) -> bytes:
    return key_prefix(key) + _AFTER_VERSIONS


def _inverted(timestamp: int) -> bytes:
    return (TIMESTAMP_MAX - timestamp).to_bytes(8)


def key_of(local_key: bytes) -> bytes:
    return local_key[:-10].replace(_ESCAPED_ZERO, b"\x00")


def value_of(local_value: bytes) -> bytes | None:
    return None if local_value == _TOMBSTONE else local_value[1:]
