"""The committed contents of a store.

A backend only ever holds committed changes, together with the changelog offset after the last of them. So a crash costs
no more than reading the difference from the changelog.
"""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from threading import Lock
from typing import Final, Protocol

from ottla.streams.stores.ordered import OrderedMap

Change = tuple[bytes | None, int]
"""A value (None: deleted) and its timestamp."""
Changes = dict[bytes, Change]
Entry = tuple[bytes, bytes, int]
"""A key, its value and its timestamp."""
NO_CHANGE: Final[Change] = (None, -1)


class Snapshot(Protocol):
    """Values and timestamps in the order of their keys, and the changelog offset after the last change."""

    offset: int

    def get(self, key: bytes) -> Change: ...

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Entry]:
        """Yield the entries from ``start`` up to, not including, ``end``."""
        ...


class Backend(Snapshot, Protocol):
    """The contents of a store, for one thread at a time. A write ends the scans that are in progress."""

    directory: Path | None
    """Where another process can read it, if it can."""

    def get_all(self, keys: Sequence[bytes]) -> Changes:
        """Return the entries of those keys that have one."""
        ...

    def begin(self, changelog: str, start: int, end: int, delete_retention_ms: int) -> None:
        """Keep the state only if this changelog (a topic's id), whose partition has these offsets, can update it.

        That needs all tombstones that were written since, and compaction drops them after ``delete_retention_ms``.
        """
        ...

    def write(self, changes: Changes, offset: int, expired_below: bytes = b"", *, indivisible: bool = False) -> None:
        """Apply changes, delete all keys below ``expired_below``, and then set the changelog offset.

        A crash may leave a part of it applied. If it is ``indivisible``, the next ``begin`` then discards the state.
        """
        ...

    def snapshot(self) -> AbstractContextManager[Snapshot]:
        """Return the contents as of the last write, which later writes do not change. Any thread may call this.

        Keep it briefly: the space of overwritten entries is not reused meanwhile. Once the backend is closed, reading
        may raise ``StateError``.
        """
        ...

    def close(self) -> None: ...


class MemoryBackend:
    """State that ends with the process; the changelog restores it."""

    directory: Path | None = None

    def __init__(self) -> None:
        self.offset = 0
        self._changelog = ""
        self._map: OrderedMap[tuple[bytes, int]] = OrderedMap()
        self._readers: set[Snapshot] = set()
        """The open snapshots that share the map. A write copies it first."""
        self._lock = Lock()

    def begin(self, changelog: str, start: int, end: int, delete_retention_ms: int) -> None:
        # Its age does not matter: it is closed when another process takes the task.
        if changelog != self._changelog or not start <= self.offset <= end:
            with self._lock:
                self._map, self._changelog, self.offset = OrderedMap(), changelog, start

    def get(self, key: bytes) -> Change:
        return self._map.entries.get(key, NO_CHANGE)

    def get_all(self, keys: Sequence[bytes]) -> Changes:
        entries = self._map.entries
        return {key: entries[key] for key in keys if key in entries}

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Entry]:
        for key, (value, timestamp) in self._map.scan(start, end, reverse=reverse):
            yield key, value, timestamp

    def write(self, changes: Changes, offset: int, expired_below: bytes = b"", *, indivisible: bool = False) -> None:
        with self._lock:
            if self._readers:
                self._map, self._readers = self._map.copy(), set()
            for key, (value, timestamp) in changes.items():
                if value is None:
                    self._map.discard(key)
                else:
                    self._map.set(key, (value, timestamp))
            if expired_below:
                self._map.discard_below(expired_below)
            self.offset = offset

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        reader = MemoryBackend()
        with self._lock:
            reader._map, reader.offset = self._map, self.offset
            self._readers.add(reader)
        try:
            yield reader
        finally:
            self._readers.discard(reader)

    def close(self) -> None:
        return
