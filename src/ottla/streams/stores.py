"""The state of a task: values by key, written to the changelog and to the local backend once a key when it commits.

Operators use a ``Store``. Its ``Backend`` keeps bytes: in memory, or in a directory. A backend only ever holds
committed changes, together with the offset of the changelog behind the last of them, so a crash costs no more than
reading the difference.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final, Protocol

from ottla.services.errors import FatalError
from ottla.streams.topology import StoreSpec

CACHED_MAX: Final = 100_000
"""Values that a store keeps in memory beyond a commit."""

Change = tuple[bytes | None, int]
"""A value (None: deleted) and its timestamp."""
Changes = dict[bytes, Change]
"""Values and timestamps by key, as they go to the changelog."""
NO_CHANGE: Final[Change] = (None, -1)


class StateError(FatalError, RuntimeError):
    """The state directory, or what a store holds, cannot be used. No record is at fault."""


class Backend(Protocol):
    """Bytes by key, and the offset in the changelog behind the last change they contain."""

    offset: int

    def begin(self, changelog: str, start: int, end: int, delete_retention_ms: int) -> None:
        """Keep the state only if this changelog (a topic's id), whose partition has these offsets, can update it.

        That needs all tombstones that were written since, and compaction drops them after ``delete_retention_ms``.
        """
        ...

    def get(self, key: bytes) -> Change: ...

    def write(self, changes: Changes, offset: int) -> None:
        """Store changes and the changelog's offset behind them, both or neither."""
        ...

    def items(self) -> Iterator[tuple[bytes, bytes]]: ...

    def close(self) -> None: ...


class MemoryBackend:
    """State that ends with the process; the changelog brings it back."""

    def __init__(self) -> None:
        self.offset = 0
        self._changelog = ""
        self._values: Changes = {}

    def begin(self, changelog: str, start: int, end: int, delete_retention_ms: int) -> None:
        # Its age does not matter: it is closed when another process takes the task.
        if changelog != self._changelog or not start <= self.offset <= end:
            self._values.clear()
            self._changelog, self.offset = changelog, start

    def get(self, key: bytes) -> Change:
        return self._values.get(key, NO_CHANGE)

    def write(self, changes: Changes, offset: int) -> None:
        for key, change in changes.items():
            if change[0] is None:
                self._values.pop(key, None)
            else:
                self._values[key] = change
        self.offset = offset

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        for key, (value, _) in sorted(self._values.items()):
            assert value is not None
            yield key, value

    def close(self) -> None:
        return


class Store:
    """One store of one task.

    A value that a program may change in place (a list, a dictionary) is kept as bytes, and decoded anew for each
    caller: only ``put`` changes the stored value.
    """

    def __init__(self, spec: StoreSpec, backend: Backend) -> None:
        self.spec = spec
        self.backend = backend
        self._cache: dict[Any, tuple[Any, bytes | None, int]] = {}
        """Value (None for one that may change), its bytes, its timestamp."""
        self._changed: dict[Any, None] = {}
        """Keys that were changed since the last commit, in order."""
        self._before: dict[Any, tuple[tuple[Any, bytes | None, int] | None, bool]] = {}
        """By key, the entry of the cache before the current batch, and whether it was a change."""
        self._immutable = spec.value.immutable

    def get(self, key: Any) -> Any:
        """Return the value of a key, or None."""
        return self.find(key)[0]

    def find(self, key: Any) -> tuple[Any, int]:
        """Return the value of a key and its timestamp; None and -1 if there is none."""
        value, data, timestamp = self._cache.get(key) or self._load(key)
        if value is None and data is not None:
            value = self._read(data)
        return value, timestamp

    def put(self, key: Any, value: Any, timestamp: int) -> None:
        """Set the value of a key; None deletes it."""
        data = None if value is None else self.spec.value.serialize(value)
        if key not in self._before:
            self._before[key] = self._cache.get(key), key in self._changed
        self._cache[key] = (value if self._immutable else None, data, timestamp)
        self._changed[key] = None

    def items(self) -> Iterator[tuple[Any, Any]]:
        """Yield all keys with their values, changes included."""
        read_key, read_value = self.spec.key.deserialize, self.spec.value.deserialize
        for data, value in self.backend.items():
            key = read_key(data)
            if key not in self._changed:
                yield key, read_value(value)
        for key in list(self._changed):
            value = self.get(key)
            if value is not None:
                yield key, value

    # Batches: all of one or nothing

    def accept(self) -> None:
        """Keep the changes since the last call."""
        self._before.clear()

    def undo(self) -> None:
        """Take back the changes since ``accept``."""
        for key, (entry, was_changed) in self._before.items():
            if entry is None:
                del self._cache[key]
            else:
                self._cache[key] = entry
            if not was_changed:
                del self._changed[key]
        self._before.clear()

    # Commits

    def changes(self) -> Changes:
        """Return the changes since the last commit, as bytes."""
        write_key, cache = self.spec.key.serialize, self._cache
        return {write_key(key): cache[key][1:] for key in self._changed}

    def committed(self, changes: Changes, offset: int) -> None:
        """Keep changes that are committed, and the changelog's offset behind them."""
        self.backend.write(changes, offset)
        self._changed.clear()
        surplus = len(self._cache) - CACHED_MAX
        if surplus > 0:
            for key in list(islice(self._cache, surplus + CACHED_MAX // 4)):
                del self._cache[key]

    def _load(self, key: Any) -> tuple[Any, bytes | None, int]:
        data, timestamp = self.backend.get(self.spec.key.serialize(key))
        value = self._read(data) if data is not None and self._immutable else None
        entry = self._cache[key] = (value, data, timestamp)
        return entry

    def _read(self, data: bytes) -> Any:
        try:
            return self.spec.value.deserialize(data)
        except Exception as error:
            name, kind = self.spec.name, self.spec.value.name
            raise StateError(
                f"the store {name!r} has a value that cannot be deserialized as {kind}: {error}. If its value type "
                "has changed, rename the store"
            ) from error
