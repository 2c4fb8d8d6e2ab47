"""A dictionary of bytes keys with range scans. It keeps its keys sorted only once it has been scanned."""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator, Mapping
from typing import Final

_INSERTION_COST: Final = 32
"""Inserting a key into the sorted list takes about as long as a sort takes to pass so many sorted keys."""


class OrderedMap[T]:
    """Values by key. Read ``entries`` directly; change them through the methods."""

    __slots__ = ("_sorted", "entries")

    def __init__(self) -> None:
        self.entries: dict[bytes, T] = {}
        self._sorted: list[bytes] | None = None

    def copy(self) -> "OrderedMap[T]":
        copied: OrderedMap[T] = OrderedMap()
        copied.entries = self.entries.copy()
        return copied

    def set(self, key: bytes, value: T) -> None:
        if self._sorted is not None and key not in self.entries:
            insort(self._sorted, key)
        self.entries[key] = value

    def update(self, entries: Mapping[bytes, T]) -> None:
        if (keys := self._sorted) is not None and (added := [key for key in entries if key not in self.entries]):
            start = bisect_left(keys, min(added))  # The keys of a new window follow all others.
            if len(added) * _INSERTION_COST > len(keys) - start:
                keys[start:] = sorted(keys[start:] + added)
            else:
                for key in added:
                    insort(keys, key)
        self.entries.update(entries)

    def discard(self, key: bytes) -> None:
        if self.entries.pop(key, None) is not None and self._sorted is not None:
            del self._sorted[bisect_left(self._sorted, key)]

    def discard_below(self, end: bytes) -> None:
        keys = self._keys()
        count = bisect_left(keys, end)
        for key in keys[:count]:
            del self.entries[key]
        del keys[:count]

    def scan(self, start: bytes, end: bytes | None, *, reverse: bool) -> Iterator[tuple[bytes, T]]:
        """Yield the entries from ``start`` up to, not including, ``end``. The map may change in between."""
        keys = self._keys()
        if reverse:
            index = (len(keys) if end is None else bisect_left(keys, end)) - 1
            while index >= 0 and (key := keys[index]) >= start:
                yield key, self.entries[key]
                index = bisect_left(keys, key) - 1
        else:
            index = bisect_left(keys, start)
            while index < len(keys) and (end is None or keys[index] < end):
                key = keys[index]
                yield key, self.entries[key]
                is_in_place = index < len(keys) and keys[index] is key
                index = index + 1 if is_in_place else bisect_right(keys, key)

    def _keys(self) -> list[bytes]:
        if self._sorted is None:
            self._sorted = sorted(self.entries)
        return self._sorted


def prefix_end(prefix: bytes) -> bytes | None:
    """Return the lowest key after all that begin with ``prefix``, or None if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else None
