"""Decides the row of a key whose changes are in several partitions of a table's topic.

Offsets order only the changes of one partition. The partition that has a key's highest timestamp is its *origin*, and
the last change there is its row, in whatever order the partitions are read:

    partition 0   a at 20, b at 5
    partition 1   c at 10            the row is b

The store has, under a key, its origin (int32) and the timestamp of the change that wrote the entry (int64), with the
key's highest timestamp. This is a storage format. If the task also has the table's rows, an entry is written only where
it says more than the row's timestamp and the task's own partition do. So a topic that is in order and partitioned as
expected has entries only for its recent deletions.
"""

import struct
from functools import partial
from typing import Any, Final

from ottla.formats.serdes import BYTES
from ottla.records.columns import has_null
from ottla.sql.operators.unordered.pruning import DISORDER_MS_MAX, PrunedStore
from ottla.streams.batch import Batch
from ottla.streams.dsl import Stream
from ottla.streams.dsl.flow import key_value_store
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.backend import NO_CHANGE

_ENTRY: Final = struct.Struct(">iq")


def merge_partitions(
    changes: Stream[Any, Any], name: str, *, rows: str | None, has_undated_deletions: bool
) -> Stream[Any, Any]:
    """Return the changes of a table's topic, such that the last one of each key is its row.

    ``rows`` is the store that they go to next, if there is one. A superseded change is then followed by the row that it
    has replaced, so that a join gets it as an earlier version. Otherwise it is left out.
    """
    store = key_value_store(changes.topology, f"{name}-origins", changes.key_serde, BYTES)
    build = partial(_MergePartitions, store, rows, has_undated_deletions=has_undated_deletions)
    # It reads the rows only between batches. Declaring that would make the task pass on records one at a time.
    node = changes.node.then("merge partitions", build, writes=[store])
    node.needs_partitioned_keys = True
    return Stream(changes.topology, node, changes.key_serde, changes.value_serde)


class _MergePartitions(Operator):
    def __init__(
        self, origins: StoreSpec, rows: str | None, context: Context, forward: Forward, *, has_undated_deletions: bool
    ) -> None:
        self._key = origins.key
        self._origins = PrunedStore(context.stores[origins.name], self._is_expired)
        self._rows = None if rows is None else context.stores[rows]
        self._has_undated_deletions = has_undated_deletions
        self._newest_key = f"{origins.name}:newest"
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        context = self._context
        timestamps = batch.timestamps
        newest = context.processor_metadata.get(self._newest_key, -1)
        context.processor_metadata[self._newest_key] = max(newest, *timestamps)
        is_in_order = newest <= timestamps[0] and timestamps == sorted(timestamps)
        if self._rows is None or context.topic in context.origins or not is_in_order:
            batch = self._merged(batch, newest)
        elif has_null(batch.values):
            batch = self._merged(batch, newest) if self._has_undated_deletions else self._with_deletions_noted(batch)
        self._forward(batch)

    def flush(self) -> None:
        self._origins.prune()

    def _with_deletions_noted(self, batch: Batch) -> Batch:
        batch, keys = self._context.keyed(self._key, batch, tombstones=True)
        for key, value, timestamp in zip(keys, batch.values, batch.timestamps, strict=True):
            if value is None:
                self._origins.write(key, _ENTRY.pack(self._context.partition, timestamp), timestamp)
        return batch

    def _merged(self, batch: Batch, newest: int) -> Batch:
        batch, keys = self._context.keyed(self._key, batch, tombstones=True)
        entries = self._origins.store.read_all(keys)
        stored = {} if self._rows is None else self._rows.read_all(keys)
        applied: dict[bytes, int] = {}  # The index of each key's last change, which the store does not have yet.
        superseded: dict[int, tuple[Any, int]] = {}  # By index, the row that stays, with its timestamp.
        for index, (key, partition) in enumerate(zip(keys, self._partitions_of(batch), strict=True)):
            value = batch.values[index]
            timestamp = batch.timestamps[index]
            entry, highest = entries.get(key, NO_CHANGE)
            origin, noted_at = (self._context.partition, -1) if entry is None else _ENTRY.unpack(entry)
            data, changed_at = stored.get(key, NO_CHANGE)
            if key in applied:
                changed_at = -1 if batch.values[applied[key]] is None else batch.timestamps[applied[key]]
            highest = max(highest, changed_at)
            if value is None and self._has_undated_deletions:
                timestamp = max(highest, 0)
            if partition != origin and newest - DISORDER_MS_MAX <= timestamp < highest:
                row = batch.values[applied[key]] if key in applied else self._decoded(data)
                superseded[index] = row, noted_at if row is None else changed_at
                continue
            if self._rows is None or partition != origin or value is None or timestamp < highest:
                entry = _ENTRY.pack(partition, batch.timestamps[index])
                highest = max(highest, timestamp)
                entries[key] = entry, highest
                self._origins.write(key, entry, highest)
            applied[key] = index
            newest = max(newest, timestamp)
        if superseded and self._rows is not None:
            return _with_rows_restored(batch, superseded)
        return batch.without(superseded)

    def _partitions_of(self, batch: Batch) -> list[int]:
        context = self._context
        if context.topic not in context.origins:
            return [context.partition] * len(batch)
        assert batch.offsets is not None
        return [partition for _, partition, _ in map(context.position_of, batch.offsets)]

    def _decoded(self, data: bytes | None) -> Any:
        return None if data is None or self._rows is None else self._rows.decode(data)

    def _is_expired(self, key: bytes, _entry: bytes, highest: int) -> bool:
        start = self._context.processor_metadata[self._newest_key] - DISORDER_MS_MAX
        return highest < start and (self._rows is None or self._rows.read(key)[1] < start)


def _with_rows_restored(batch: Batch, rows: dict[int, tuple[Any, int]]) -> Batch:
    """Put a row with its timestamp behind each of the changes with these indexes."""
    indexes = []
    changes = []
    for index, change in enumerate(zip(batch.values, batch.timestamps, strict=True)):
        for each in (change, rows[index]) if index in rows else (change,):
            indexes.append(index)
            changes.append(each)
    values, timestamps = map(list, zip(*changes, strict=True))
    return batch.chosen(indexes).with_values(values).with_timestamps(timestamps)
