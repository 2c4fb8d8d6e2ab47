"""Writes the tombstones that a filtered table needs for its versions, if the changes of a row are out of order.

A rejected change gets no tombstone unless its row was selected before it, by offset. A join reads versions by time, so
an omitted tombstone is written when an older change turns up. Input that is in order gets no more records.

    changes by offset                             results
    rejected at 30, selected at 20                tombstone at 30, row at 20
    selected at 10, rejected at 30 and at 20      row at 10, tombstones at 30 and at 20
    selected at 30, rejected at 10 and at 40      row at 30, tombstones at 10 and at 40

The store has the recent rejected changes, laid out as in a versioned store. Behind those of a key is a mark while its
newest result by time may be a row although its last one is a tombstone, as in the third case. This is a storage format.
"""

from typing import Any, Final

from ottla.sql.operators.unordered.pruning import DISORDER_MS_MAX, PrunedStore
from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.backend import Entry
from ottla.streams.stores.versioned import key_prefix, versions_end, versions_from

STILL_REJECTED: Final = object()
"""Stands for a change of a row that is not selected, and was not before."""
_OMITTED: Final = b"o"
_WRITTEN: Final = b"w"
_MARK: Final = b"m"

_Result = tuple[Any, int]
"""A row or None, and its timestamp."""


class CompleteVersions(Operator):
    """Each value is a selected row, None if the row is no longer selected, or ``STILL_REJECTED``."""

    def __init__(self, rejections: StoreSpec, context: Context, forward: Forward) -> None:
        self._key = rejections.key
        self._store = context.stores[rejections.name]
        self._rejections = PrunedStore(self._store, self._is_expired)
        self._newest_key = f"{rejections.name}:newest"
        self._marked_key = f"{rejections.name}:marked"
        self._newest = context.processor_metadata.get(self._newest_key, -1)
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        batch, keys = self._context.keyed(self._key, batch, tombstones=True)
        indexes = []
        results: list[_Result] = []
        for index, (key, row, timestamp) in enumerate(zip(keys, batch.values, batch.timestamps, strict=True)):
            if row is None or row is STILL_REJECTED:
                own = self._rejected(key, timestamp, was_selected=row is None)
            elif timestamp > self._newest:
                own = [(row, timestamp)]
            else:
                own = [*self._omitted_after(key, timestamp), (row, timestamp)]
            indexes += [index] * len(own)
            results += own
            self._newest = max(self._newest, timestamp)
        self._context.processor_metadata[self._newest_key] = self._newest
        rows = [row for row, _ in results]
        self._forward(batch.chosen(indexes).with_values(rows).with_timestamps([time for _, time in results]))

    def flush(self) -> None:
        self._rejections.prune()

    def _rejected(self, key: bytes, timestamp: int, *, was_selected: bool) -> list[_Result]:
        processor_metadata = self._context.processor_metadata
        is_marked = self._marked_key in processor_metadata and self._store.read(versions_end(key))[0] is not None
        is_older = timestamp < self._newest
        is_written = was_selected or is_marked or (is_older and self._next_after(key, timestamp) is not None)
        if is_older and was_selected:
            processor_metadata[self._marked_key] = 1
            self._store.write(versions_end(key), _MARK, timestamp)
        elif is_marked and not is_older:
            self._store.delete(versions_end(key), timestamp)
        self._rejections.write(versions_from(key, timestamp), _WRITTEN if is_written else _OMITTED, timestamp)
        return [(None, timestamp)] if is_written else []

    def _omitted_after(self, key: bytes, timestamp: int) -> list[_Result]:
        """Return the tombstone that ends a selected row, if it was omitted."""
        if self._store.read(versions_from(key, timestamp))[0] is not None:  # The row replaces that version.
            self._store.delete(versions_from(key, timestamp), timestamp)
        following = self._next_after(key, timestamp) if timestamp < self._newest else None
        if following is None:
            return []
        local_key, state, rejected_at = following
        if state == _WRITTEN:
            return []
        self._store.write(local_key, _WRITTEN, rejected_at)
        return [(None, rejected_at)]

    def _next_after(self, key: bytes, timestamp: int) -> Entry | None:
        return next(self._store.scan(key_prefix(key), versions_from(key, timestamp), reverse=True), None)

    def _is_expired(self, _key: bytes, state: bytes, timestamp: int) -> bool:
        return state != _MARK and timestamp < self._newest - DISORDER_MS_MAX
