"""Bounds a store that only matters to changes of a table which are out of order."""

from collections.abc import Callable
from itertools import islice
from typing import Final

from ottla.sql.plan.steps import JOIN_GRACE_MS
from ottla.streams.stores import Store

DISORDER_MS_MAX: Final = JOIN_GRACE_MS
"""How far a change may be behind the highest timestamp of its task, and still find its place."""
_CHECKED_PER_WRITE: Final = 2


class PrunedStore:
    """Visits the entries of a store in turn, faster than they are written, and deletes those that have expired.

    ``is_expired`` takes the key, the value and the timestamp of an entry.
    """

    def __init__(self, store: Store, is_expired: Callable[[bytes, bytes, int], bool]) -> None:
        self.store: Final = store
        self._is_expired = is_expired
        self._written = 0
        self._start = b""

    def write(self, key: bytes, value: bytes, timestamp: int) -> None:
        self.store.write(key, value, timestamp)
        self._written += 1

    def prune(self) -> None:
        if not self._written:
            return
        count = self._written * _CHECKED_PER_WRITE
        self._written = 0
        entries = list(islice(self.store.scan(self._start), count + 1))
        self._start = entries.pop()[0] if len(entries) > count else b""
        for key, value, timestamp in entries:
            if self._is_expired(key, value, timestamp):
                self.store.delete(key, timestamp)
