"""The typed stores of processors. Keys and values are serialized on each write and deserialized on each read.

So only a write changes a store: changing a value that was read has no effect until it is put again.
"""

from collections.abc import Callable, Iterator, MutableMapping
from datetime import datetime
from typing import Any

from msgspec import Struct

from ottla.streams.durations import TIMESTAMP_MAX, timestamp_ms
from ottla.streams.errors import serialization_error
from ottla.streams.operators.context import Context
from ottla.streams.stores import Store, StoreSpec
from ottla.streams.stores.versioned import Versions
from ottla.streams.topology import Topology

Now = Callable[[], int]
"""Returns the timestamp of the record or timer that is being processed."""


class StoreDefinition[S]:
    """A store of an application. Pass it to ``Stream.process``, and then to ``context.store``."""

    def __init__(self, topology: Topology, spec: StoreSpec, kind: Callable[[Store, dict[str, int], Now], S]) -> None:
        topology.claim(spec.name, "store")
        self.topology = topology
        self.spec = spec
        self._kind = kind

    def __repr__(self) -> str:
        return f"the store {self.spec.name!r}"

    def open(self, context: Context, now: Now) -> S:
        return self._kind(context.stores[self.spec.name], context.processor_metadata, now)


class KeyValueStore[K, V](MutableMapping[K, V]):
    """A mapping in the order of its serialized keys. It may be changed during iteration. ``len`` reads all keys."""

    def __init__(self, store: Store, _: dict[str, int], now: Now) -> None:
        self._store = store
        self._now = now

    def put(self, key: K, value: V | None) -> None:
        """Set the value of a key; None deletes it."""
        self._store.write(serialize_key(self._store, key), self._store.encode(value), self._now())

    def delete(self, key: K) -> None:
        """Delete a key, if it is there."""
        self.put(key, None)

    def range(self, start: K | None = None, end: K | None = None, *, reverse: bool = False) -> Iterator[tuple[K, V]]:
        """Yield the keys from ``start`` to ``end``, both included, with their values. None leaves a side open."""
        low = b"" if start is None else serialize_key(self._store, start)
        return self._scan(low, None if end is None else serialize_key(self._store, end) + b"\x00", reverse=reverse)

    def prefix(self, prefix: K | bytes, *, reverse: bool = False) -> Iterator[tuple[K, V]]:
        """Yield the keys whose bytes begin with those of ``prefix``, with their values."""
        start = prefix if isinstance(prefix, bytes) else serialize_key(self._store, prefix)
        stem = start.rstrip(b"\xff")
        return self._scan(start, stem[:-1] + bytes([stem[-1] + 1]) if stem else None, reverse=reverse)

    def __getitem__(self, key: K) -> V:
        data = self._read(key)
        if data is None:
            raise KeyError(key)
        value: V = self._store.decode(data)
        return value

    def __setitem__(self, key: K, value: V) -> None:
        self.put(key, value)

    def __delitem__(self, key: K) -> None:
        if key not in self:
            raise KeyError(key)
        self.delete(key)

    def __contains__(self, key: object) -> bool:
        return self._read(key) is not None

    def __iter__(self) -> Iterator[K]:
        return (self._store.spec.key.deserialize(key) for key, _ in self._entries(b"", None, reverse=False))

    def __len__(self) -> int:
        return sum(1 for _ in self._store.scan())

    def __bool__(self) -> bool:
        return next(self._store.scan(), None) is not None

    def clear(self) -> None:
        for key, _, _ in self._store.scan():
            self._store.write(key, None, self._now())

    def _read(self, key: object) -> bytes | None:
        return self._store.read(serialize_key(self._store, key))[0]

    def _scan(self, start: bytes, end: bytes | None, *, reverse: bool) -> Iterator[tuple[K, V]]:
        read_key, decode = self._store.spec.key.deserialize, self._store.decode
        return ((read_key(key), decode(data)) for key, data in self._entries(start, end, reverse=reverse))

    def _entries(self, start: bytes, end: bytes | None, *, reverse: bool) -> Iterator[tuple[bytes, bytes]]:
        """Yield the current entries. ``Store.scan`` may miss writes ahead of it, depending on what is committed."""
        while (entry := next(self._store.scan(start, end, reverse=reverse), None)) is not None:
            yield entry[0], entry[1]
            start, end = (start, entry[0]) if reverse else (entry[0] + b"\x00", end)


class Version[V](Struct, frozen=True):
    """A value, and the time from which it is valid."""

    value: V
    timestamp: int


class VersionedStore[K, V]:
    """The values of each key over time. Its history ends at the highest timestamp that was put."""

    def __init__(self, store: Store, marks: dict[str, int], now: Now) -> None:
        self._store = store
        self._versions = Versions(store, marks)
        self._now = now

    def get(self, key: K, as_of: int | datetime | None = None) -> Version[V] | None:
        """Return the latest version of a key, or the one that was valid at a time; None if it had no value.

        Before the start of the history, only a key's latest version is found.
        """
        as_of = TIMESTAMP_MAX if as_of is None else timestamp_ms(as_of)
        data, timestamp = self._versions.get(serialize_key(self._store, key), as_of)
        return None if data is None else Version(self._store.decode(data), timestamp)

    def put(self, key: K, value: V | None, timestamp: int | datetime | None = None) -> bool:
        """Add a version, by default at the current record's time. Return False if that is before the history."""
        timestamp = self._now() if timestamp is None else timestamp_ms(timestamp)
        return self._versions.put(serialize_key(self._store, key), self._store.encode(value), timestamp)

    def delete(self, key: K, timestamp: int | datetime | None = None) -> bool:
        """Like ``put``, for a tombstone. Earlier versions remain."""
        return self.put(key, None, timestamp)


def serialize_key(store: Store, key: Any) -> bytes:
    """Return the bytes of a user's key. Raises ``ValueError`` and ``TypeError``."""
    spec = store.spec
    if key is None:
        raise ValueError(f"a key of the store {spec.name!r} cannot be None")
    try:
        return spec.key.serialize(key)
    except Exception as error:
        raise serialization_error(f"a key for the store {spec.name!r}", spec.key, error) from error
