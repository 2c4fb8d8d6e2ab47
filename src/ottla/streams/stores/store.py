"""One store of one task: a write buffer in front of its backend.

Keys and values are bytes, so two keys are equal if their serialized forms are, and a value never depends on whether it
was read from the buffer, from disk or from the changelog. Each changed key is logged once per commit. The buffer is the
only cache: reads take no memory, and the worker commits early when its buffers together exceed their budget.
"""

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Any, Final, NoReturn

from ottla.services.errors import is_retriable
from ottla.streams.errors import StateError, serialization_error
from ottla.streams.stores.backend import NO_CHANGE, Backend, Change, Changes, Entry
from ottla.streams.stores.ordered import OrderedMap
from ottla.streams.stores.spec import IndexedLayout, StoreSpec
from ottla.streams.values.stored import stored

ENTRY_OVERHEAD_BYTES: Final = 200
"""What Python needs for a buffered change besides its key and value."""

ChangelogRecord = tuple[bytes, bytes | None, int]
"""A key, a value (None: a tombstone) and a timestamp."""


class Store:
    """An ordered map. ``read``, ``write`` and ``scan`` take local keys and bytes; the others use the spec's serdes."""

    def __init__(self, spec: StoreSpec, backend: Backend) -> None:
        self.spec = spec
        self.backend = backend
        self.value_serde = stored(spec.value)
        self.indexes_values = isinstance(spec.layout, IndexedLayout) and spec.layout.indexes_values
        """Replaying the changelog cannot repair such an index after a write was applied in part."""
        self.buffered_bytes = 0
        self._buffer: OrderedMap[Change] = OrderedMap()
        self._expired_below = b""
        self._logged = False
        """Whether buffered changes may be in the changelog, after a commit that did not succeed."""

    def read(self, key: bytes) -> Change:
        """Return the value of a key and its timestamp; None and -1 if there is none."""
        change = self._buffer.entries.get(key)
        if change is None:
            return self.backend.get(key)
        return NO_CHANGE if change[0] is None else change

    def write(self, key: bytes, value: bytes | None, timestamp: int) -> None:
        """Set the value of a key; None deletes it."""
        self.buffered_bytes += _added_bytes(key, value, self._buffer.entries.get(key))
        self._buffer.set(key, (value, timestamp))

    def read_all(self, keys: Iterable[bytes]) -> Changes:
        """Return the values and timestamps of those keys that have a value."""
        buffered = self._buffer.entries
        entries: Changes = {}
        unbuffered = []
        for key in dict.fromkeys(keys):
            change = buffered.get(key)
            if change is None:
                unbuffered.append(key)
            elif change[0] is not None:
                entries[key] = change
        if unbuffered:
            entries.update(self.backend.get_all(unbuffered))
        return entries

    def write_all(self, changes: Changes) -> None:
        """``write`` each of some changes."""
        buffered = self._buffer.entries
        values = map(itemgetter(0), changes.values())
        self.buffered_bytes += sum(map(_added_bytes, changes, values, map(buffered.get, changes)))
        self._buffer.update(changes)

    def delete(self, key: bytes, timestamp: int) -> None:
        """Delete a key. If it was never committed, this leaves no tombstone for scans to skip and for the changelog."""
        if self._logged or self.backend.get(key)[0] is not None:
            self.write(key, None, timestamp)
        elif (previous := self._buffer.entries.get(key)) is not None:
            self.buffered_bytes -= _added_bytes(key, previous[0], None)
            self._buffer.discard(key)

    def log_again(self, key: bytes) -> None:
        """Write a key unchanged, so that it follows all earlier changes in the changelog."""
        self.write(key, *self.read(key))
        self._buffer.entries[key] = self._buffer.entries.pop(key)

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Entry]:
        """Yield the entries from ``start`` up to, not including, ``end``. Finish or drop the scan before a commit.

        Writing meanwhile is safe, but a key that is written ahead of the scan may be yielded with its previous value.
        """
        start = max(start, self._expired_below)
        committed = self.backend.scan(start, end, reverse=reverse)
        entry = next(committed, None)
        for key, (value, timestamp) in self._buffer.scan(start, end, reverse=reverse):
            while entry is not None and (entry[0] >= key if reverse else entry[0] <= key):
                if entry[0] != key:
                    yield entry
                entry = next(committed, None)
            if value is not None:
                yield key, value, timestamp
        if entry is not None:
            yield entry
            yield from committed

    def expire(self, end: bytes) -> None:
        """Drop all keys below ``end``: from scans at once, from disk at the next commit. No tombstones are logged."""
        self._expired_below = max(self._expired_below, end)

    # Keys and values of the spec's types

    def get(self, key: Any) -> Any:
        """Return the value of a key, or None."""
        return self.find(key)[0]

    def find(self, key: Any) -> tuple[Any, int]:
        """Return the value of a key and its timestamp; None and -1 if there is none."""
        data, timestamp = self.read(self.spec.key.serialize(key))
        return (None if data is None else self.decode(data)), timestamp

    def put(self, key: Any, value: Any, timestamp: int) -> None:
        """Set the value of a key; None deletes it."""
        self.write(self.spec.key.serialize(key), self.encode(value), timestamp)

    def items(self) -> Iterator[tuple[Any, Any]]:
        """Yield all keys with their values, in the order of the local keys."""
        layout, read_key = self.spec.layout, self.spec.key.deserialize
        for key, value, timestamp in self.scan():
            logged = (key, value) if layout is None else layout.to_changelog(key, value, timestamp)
            if logged is not None and logged[1] is not None:
                yield read_key(logged[0]), self.decode(logged[1])

    def encode(self, value: Any) -> bytes | None:
        """Serialize a value for this store. Raises ``TypeError``."""
        try:
            return None if value is None else self.value_serde.serialize(value)
        except Exception as error:
            raise self.encoding_error(error) from error

    def encoding_error(self, cause: Exception) -> TypeError:
        """Return the error for a value that ``value_serde`` has rejected."""
        return serialization_error(f"a value for the store {self.spec.name!r}", self.spec.value, cause)

    def decode(self, data: bytes) -> Any:
        """Deserialize a stored value. Raises ``StateError``."""
        try:
            return self.value_serde.deserialize(data)
        except Exception as error:
            self.raise_decoding_error(error)

    def decode_all(self, items: list[bytes]) -> list[Any]:
        """``decode`` each of some values."""
        try:
            return list(map(self.value_serde.deserialize, items))
        except Exception as error:
            self.raise_decoding_error(error)

    def raise_decoding_error(self, cause: Exception) -> NoReturn:
        """Raise the error for a stored value that ``value_serde`` cannot read."""
        if is_retriable(cause):
            raise cause  # The schema registry does not answer.
        raise StateError(
            f"the store {self.spec.name!r} has a value that cannot be deserialized as {self.spec.value.name}: {cause}. "
            "If its value type has changed, restore the type, or rebuild the state with `ottla streams reset`"
        ) from cause

    # The changelog

    def begin(self, changelog: str, start: int, end: int, delete_retention_ms: int) -> None:
        """Keep the backend's state only if it has this layout, and the changelog can update it (``Backend.begin``)."""
        layout = self.spec.layout
        self.backend.begin(changelog if layout is None else f"{changelog} {layout!r}", start, end, delete_retention_ms)

    def changes(self) -> list[ChangelogRecord]:
        """Return the changelog records for the changes since the last commit."""
        layout, changes = self.spec.layout, self._buffer.entries.items()
        self._logged = bool(changes)
        if layout is None:
            return [(key, value, timestamp) for key, (value, timestamp) in changes]
        return [
            (logged[0], logged[1], timestamp)
            for key, (value, timestamp) in changes
            if (logged := layout.to_changelog(key, value, timestamp)) is not None
        ]

    def commit(self, offset: int) -> None:
        """Move the buffer to the backend, once its ``changes`` are committed to the changelog up to ``offset``."""
        if self._buffer.entries:
            self.backend.write(self._buffer.entries, offset, self._expired_below, indivisible=self.indexes_values)
            self.rollback()

    def rollback(self) -> None:
        """Discard the changes since the last commit."""
        self._buffer = OrderedMap()
        self.buffered_bytes = 0
        self._expired_below = b""
        self._logged = False

    def restore(self, records: Iterable[ChangelogRecord], offset: int) -> None:
        """Apply the changelog's records up to ``offset`` to the backend."""
        changes: Changes = {}
        self.replay(((key, (value, timestamp)) for key, value, timestamp in records), changes)
        self.backend.write(changes, offset, indivisible=self.indexes_values)

    def replay(self, logged: Iterable[tuple[bytes, Change]], changes: Changes) -> None:
        """Add changelog records to ``changes``, which has all that the backend lacks of the records before them."""
        layout = self.spec.layout
        if layout is None:
            changes.update(logged)
            return
        index_key = layout.index_key if isinstance(layout, IndexedLayout) else None
        for key, (value, timestamp) in logged:
            local_key, local_value = layout.to_local(key, value, timestamp)
            if index_key is not None:
                previous = (changes.get(local_key) or self.backend.get(local_key))[0] if self.indexes_values else b""
                if previous is not None:
                    changes[index_key(local_key, previous)] = NO_CHANGE
                if local_value is not None:
                    changes[index_key(local_key, local_value)] = b"", timestamp
            changes[local_key] = local_value, timestamp


def _added_bytes(key: bytes, value: bytes | None, previous: Change | None) -> int:
    """Return by how much a write grows the buffer. ``previous`` is the buffered change that it replaces."""
    if previous is None:
        return ENTRY_OVERHEAD_BYTES + len(key) + len(value or b"")
    return len(value or b"") - len(previous[0] or b"")
