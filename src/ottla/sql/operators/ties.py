"""A top-N by RANK or DENSE_RANK, which keeps all rows that are equal in the order.

Such rows are a *group*. Ranks follow from the sizes of the first N groups, so a change reads only those, and then the
rows of the groups whose rank has changed. The keys of the store begin with the partition, and are a storage format:

    (nothing)           the number of a stream's last ranked row, and the last group's sort key if the top is full
    g, sort key         the size of a group
    r, sort key, id     a row

Of a stream it keeps only the ranked rows, and of a table all, because any of them may move up.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from ottla.formats.serdes import BYTES
from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.operators.analytics import key_by_partition, regrouped
from ottla.sql.operators.chains import OnError, RowOf
from ottla.sql.operators.sort_keys import key_encoder
from ottla.sql.plan import steps
from ottla.streams.batch import Batch
from ottla.streams.dsl import Stream, Table
from ottla.streams.dsl.flow import Flow, key_value_store
from ottla.streams.event_time.sorting import Sort
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.stateless import flattened
from ottla.streams.stores.ordered import prefix_end
from ottla.streams.windows.keys import Windowed

Row = Sequence[Any]
_Ranks = dict[bytes, tuple[int, ...]]
"""The appended columns of each ranked group, by its sort key."""
_GROUPS: Final = b"g"
_ROWS: Final = b"r"


def rank_stream(rows: Stream[Any, Any], step: steps.Rank, on_error: OnError, sort: Sort) -> Stream[Any, Any]:
    """Return the changes of the ranked rows of a stream."""
    changes = key_by_partition(rows, step, on_error, sort).map(lambda row: (row, None))
    return _add_operator(changes, step, on_error, of_table=False)


def rank_table(
    table: Table[Any, Any], row_of: RowOf, step: steps.Rank, on_error: OnError, sort: Sort
) -> Stream[Any, Any]:
    """Return the changes of the ranked rows of a table."""
    assert step.repartition is not None
    partition_of = row_function(step.partition, on_error)

    def select(key: Any, value: Any) -> tuple[Any, Any]:
        row = row_of(key, value)
        if row is None:
            return None, None
        return partition_of(row), (*row, (key.start, key.end) if isinstance(key, Windowed) else None)

    changes = regrouped(table, select, INTERNAL, step.repartition.name, sort)
    return _add_operator(changes, step, on_error, of_table=True)


def _add_operator(changes: Flow[Any, Any], step: steps.Rank, on_error: OnError, *, of_table: bool) -> Stream[Any, Any]:
    store = key_value_store(changes.topology, step.store.name, BYTES, INTERNAL)
    node = changes.node.then(store.name.lower(), partial(Ties, step, on_error, of_table=of_table), writes=[store])
    return Stream(changes.topology, node, INTERNAL, INTERNAL)


class Ties(Operator):
    """Each value is the row to add and the row to remove, of which one may be None.

    Within this operator a row has one more column: its number if it is of a stream, or else its window or None.
    """

    def __init__(
        self, step: steps.Rank, on_error: OnError, context: Context, forward: Forward, *, of_table: bool
    ) -> None:
        assert step.ties is not None
        self._ties = step.ties
        self._limit = step.limit
        self._of_table = of_table
        self._sort_key_of = key_encoder(step.order, on_error)
        self._key_values_of = row_function(step.ties.key, on_error)
        self._store = context.stores[step.store.name]
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        batch, changes = self._context.apply(self._changes, batch, batch.keys, batch.values, batch.timestamps)
        self._forward(flattened(batch, changes))

    def _changes(self, partition: Row, change: tuple[Row | None, Row | None], timestamp: int) -> list[tuple[Any, Any]]:
        """Apply a change. Return the key and the new row, or None, of each result that differs afterwards."""
        prefix = INTERNAL.serialize(partition)
        count, cutoff = self._store.get(prefix) or (0, None)
        added, removed = change
        if added is not None and not self._of_table:
            count += 1
            added = (*added, count)
        updates = [(self._sort_key_of(row), row, size) for row, size in ((removed, -1), (added, 1)) if row is not None]

        if cutoff is not None and all(group > cutoff for group, _, _ in updates):
            # No rank changes. Only the row of a table can move up later.
            if self._of_table:
                self._apply(prefix, updates, timestamp)
            return []

        before, _ = self._ranks(prefix)
        self._apply(prefix, updates, timestamp)
        after, cutoff = self._ranks(prefix)
        if after:
            self._store.put(prefix, (count, cutoff), timestamp)
        else:
            self._store.delete(prefix, timestamp)

        results = {
            self._id_of(row): self._result(row, after.get(group) if size > 0 else None)
            for group, row, size in updates
            if group in (after if size > 0 else before)
        }
        for group in before | after:
            if before.get(group) == after.get(group):
                continue
            rows = self._rows(prefix, group)
            for row in rows:
                results[self._id_of(row)] = self._result(row, after.get(group))
            if group not in after and not self._of_table:
                self._apply(prefix, [(group, row, -1) for row in rows], timestamp)
        return list(results.values())

    def _apply(self, prefix: bytes, updates: Sequence[tuple[bytes, Row, int]], timestamp: int) -> None:
        store = self._store
        for group, row, change in updates:
            row_key = prefix + _ROWS + group + self._id_of(row)
            size = (store.get(prefix + _GROUPS + group) or 0) + change
            if change > 0:
                store.put(row_key, row, timestamp)
            else:
                store.delete(row_key, timestamp)
            if size > 0:
                store.put(prefix + _GROUPS + group, size, timestamp)
            else:
                store.delete(prefix + _GROUPS + group, timestamp)

    def _ranks(self, prefix: bytes) -> tuple[_Ranks, bytes | None]:
        """Return the ranked groups, and the sort key of the last one if a later group would get no rank."""
        start = prefix + _GROUPS
        ranked: _Ranks = {}
        next_ranks = {"RANK": 1, "DENSE_RANK": 1}
        for key, size, _ in self._store.scan(start, prefix_end(start)):
            group = key[len(start) :]
            ranked[group] = tuple(next_ranks[ranking] for ranking in self._ties.rankings)
            next_ranks["RANK"] += INTERNAL.deserialize(size)
            next_ranks["DENSE_RANK"] += 1
            if next_ranks[self._ties.rankings[0]] > self._limit:
                return ranked, group
        return ranked, None

    def _rows(self, prefix: bytes, group: bytes) -> list[Row]:
        start = prefix + _ROWS + group
        return [INTERNAL.deserialize(row) for _, row, _ in self._store.scan(start, prefix_end(start))]

    def _id_of(self, row: Row) -> bytes:
        return INTERNAL.serialize((self._key_values_of(row), row[-1]) if self._of_table else row[-1])

    def _result(self, row: Row, ranks: Row | None) -> tuple[Any, Any]:
        """Return a row's key, and the row with its ranks, or None if it has none."""
        key: Any = self._key_values_of(row)
        if self._ties.windowed:
            key = Windowed(key, *row[-1])
        return key, None if ranks is None else (*row, *ranks)
