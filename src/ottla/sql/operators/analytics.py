"""LAG, ROW_NUMBER and top-N. The key of each record has the values of its partition.

The layouts of their stores are a storage format.
"""

from collections.abc import Callable, Sequence
from functools import partial
from hashlib import blake2b
from itertools import islice, zip_longest
from typing import Any, Final

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.operators.chains import OnError, RowOf
from ottla.sql.operators.sort_keys import key_encoder
from ottla.sql.plan import steps
from ottla.streams.batch import Batch
from ottla.streams.dsl import GroupedTable, Stream, Table
from ottla.streams.dsl.flow import Flow, key_value_store
from ottla.streams.event_time.sorting import Sort
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.stateless import flattened, transform
from ottla.streams.stores.sequences import resume_sequence
from ottla.streams.topology import Build

Row = Sequence[Any]
_ROWS: Final = b"r"
_END: Final = b"s"
"""After a partition's key, the keys of its ranked rows are between these two."""


class _Ranked(Struct, frozen=True, gc=False):
    """A row, and the end of its key in the store, by which it is sorted."""

    position: bytes
    row: Row


def append_analytic_columns(
    rows: Stream[Any, Any], step: steps.Analytic, on_error: OnError, sort: Sort
) -> Stream[Any, Any]:
    """Return each row with its number and its lags."""
    return _add_operator(key_by_partition(rows, step, on_error, sort), step, partial(Analytic, step, on_error))


def rank_stream(rows: Stream[Any, Any], step: steps.Rank, on_error: OnError, sort: Sort) -> Stream[Any, Any]:
    """Return the changes of the first rows of each partition of a stream."""
    changes = key_by_partition(rows, step, on_error, sort).map(lambda row: (row, None))
    return _add_operator(changes, step, partial(Rank, step, on_error, of_table=False))


def rank_table(
    table: Table[Any, Any], row_of: RowOf, step: steps.Rank, on_error: OnError, sort: Sort
) -> Stream[Any, Any]:
    """Return the changes of the first rows of each partition of a table."""
    assert step.repartition is not None
    partition_of = row_function(step.partition, on_error)

    def select(key: Any, value: Any) -> tuple[Any, Any]:
        row = row_of(key, value)
        if row is None:
            return None, None
        return partition_of(row), row

    changes = regrouped(table, select, INTERNAL, step.repartition.name, sort)
    return _add_operator(changes, step, partial(Rank, step, on_error, of_table=True))


def key_by_partition(
    rows: Stream[Any, Any], step: steps.Analytic | steps.Over | steps.Rank, on_error: OnError, sort: Sort
) -> Stream[Any, Any]:
    """Return the rows in the tasks of their partitions, with the values of these as keys."""
    partition_of = row_function(step.partition, on_error)

    def rekey(context: Context, batch: Batch) -> Batch:
        batch = context.drop_nulls(batch, batch.values, "null value")
        return batch.with_keys(list(map(partition_of, batch.values)))

    keyed: Stream[Any, Any] = Stream(rows.topology, rows.node.then("partition", transform(rekey)), INTERNAL, INTERNAL)
    if step.repartition is not None:
        keyed = keyed.repartition(name=step.repartition.name)
    return Stream(rows.topology, sort(keyed.node, INTERNAL, INTERNAL, "events"), INTERNAL, INTERNAL)


def regrouped(
    table: Table[Any, Any], select: Callable[[Any, Any], tuple[Any, Any]], key: Serde, name: str, sort: Sort
) -> GroupedTable[Any, Any]:
    """Return the changes of a table in the tasks of the groups that ``select`` returns with their rows."""
    changes: GroupedTable[Any, Any] = table.group_by_pairs(select, key=key, name=name, value=INTERNAL)
    return GroupedTable(table.topology, sort(changes.node, key, INTERNAL, "changes"), key, INTERNAL)


def _add_operator(records: Flow[Any, Any], step: steps.Analytic | steps.Rank, build: Build) -> Stream[Any, Any]:
    store = key_value_store(records.topology, step.store.name, INTERNAL, INTERNAL)
    return Stream(records.topology, records.node.then(store.name.lower(), build, writes=[store]), INTERNAL, INTERNAL)


class Analytic(Operator):
    """Runs ``steps.Analytic``."""

    def __init__(self, step: steps.Analytic, on_error: OnError, context: Context, forward: Forward) -> None:
        self._offsets = [lag.offset for lag in step.lags]
        self._values_of = row_function([lag.value for lag in step.lags], on_error)
        self._defaults_of = row_function([lag.default for lag in step.lags], on_error)
        self._store = context.stores[step.store.name]
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        batch, rows = self._context.apply(self._append, batch, batch.keys, batch.values, batch.timestamps)
        self._forward(batch.with_values(rows))

    def _append(self, partition: Row, row: Row, timestamp: int) -> Row:
        offsets = self._offsets
        # ``latest`` has the values of the lags for the partition's last rows, the newest first.
        count, latest = self._store.get(partition) or (0, [])
        lags = [
            latest[offset - 1][index] if offset <= count else default
            for index, (offset, default) in enumerate(zip(offsets, self._defaults_of(row), strict=True))
        ]
        latest = [self._values_of(row), *latest][: max(offsets, default=0)]
        self._store.put(partition, (count + 1, latest), timestamp)
        return (*row, count + 1, *lags)


class Rank(Operator):
    """Runs ``steps.Rank``. Each value is the row to add and the row to remove, of which one may be None.

    The store has, under a partition's key, the position of its last ranked row while all ranks are taken. Under longer
    keys it has the rows in their order, each with the number of its copies. Of a stream it keeps only the ranked rows,
    and of a table all, because any of them may move up.
    """

    def __init__(
        self, step: steps.Rank, on_error: OnError, context: Context, forward: Forward, *, of_table: bool
    ) -> None:
        self._limit = step.limit
        self._of_table = of_table
        self._sort_key_of: Callable[[Row], bytes] = key_encoder(step.order, on_error)
        self._store = context.stores[step.store.name]
        self._arrivals_key = f"{step.store.name}.arrivals"
        self._context = context
        self._forward = forward
        if not of_table:
            keys = (key for key, value, _ in self._store.scan() if not value.startswith(_ROWS))  # Others are cutoffs.
            resume_sequence(context.processor_metadata, self._arrivals_key, (int.from_bytes(key[-8:]) for key in keys))

    def process(self, batch: Batch) -> None:
        batch, changes = self._context.apply(self._changes, batch, batch.keys, batch.values, batch.timestamps)
        self._forward(flattened(batch, changes))

    def _changes(self, partition: Row, change: tuple[Row | None, Row | None], timestamp: int) -> list[tuple[Row, Any]]:
        """Apply a change. Return the key and the new row of each rank that differs afterwards."""
        store = self._store
        prefix = INTERNAL.serialize(partition)
        added, removed = change
        updates = []
        if added is not None:
            updates.append((self._position(added), added, 1))
        if removed is not None:
            updates.append((self._position(removed), removed, -1))

        cutoff, _ = store.read(prefix)
        if cutoff is not None and all(position > cutoff for position, _, _ in updates):
            # No rank changes. Only the row of a table can move up later.
            if self._of_table:
                for position, row, copies in updates:
                    self._add_copies(prefix + position, row, copies, timestamp)
            return []

        before = self._ranked(prefix)
        for position, row, copies in updates:
            self._add_copies(prefix + position, row, copies, timestamp)
        after = self._ranked(prefix)

        if len(after) == self._limit:
            store.write(prefix, after[-1].position, timestamp)
        elif cutoff is not None:
            store.delete(prefix, timestamp)
        if cutoff is not None and not self._of_table:
            # The new row has displaced the last one permanently.
            store.delete(prefix + cutoff, timestamp)
        return _changed_ranks(partition, before, after)

    def _position(self, row: Row) -> bytes:
        """Among equal rows of a stream, the earlier one comes first. A table's row must be found again to remove it."""
        if self._of_table:
            tie_breaker = blake2b(INTERNAL.serialize(row), digest_size=16).digest()
        else:
            processor_metadata = self._context.processor_metadata
            processor_metadata[self._arrivals_key] = processor_metadata.get(self._arrivals_key, 0) + 1
            tie_breaker = processor_metadata[self._arrivals_key].to_bytes(8)
        return _ROWS + self._sort_key_of(row) + tie_breaker

    def _add_copies(self, key: bytes, row: Row, copies: int, timestamp: int) -> None:
        stored, _ = self._store.read(key)
        if stored is not None:
            stored_copies, _ = INTERNAL.deserialize(stored)
            copies += stored_copies
        if copies > 0:
            self._store.write(key, INTERNAL.serialize((copies, row)), timestamp)
        else:
            self._store.delete(key, timestamp)

    def _ranked(self, prefix: bytes) -> list[_Ranked]:
        """Return the row of each rank. Equal rows of a table take several ranks."""
        ranked: list[_Ranked] = []
        for key, value, _ in islice(self._store.scan(prefix + _ROWS, prefix + _END), self._limit):
            copies, row = INTERNAL.deserialize(value)
            ranked += [_Ranked(key[len(prefix) :], row)] * min(copies, self._limit - len(ranked))
        return ranked


def _changed_ranks(partition: Row, before: list[_Ranked], after: list[_Ranked]) -> list[tuple[Row, Any]]:
    changes: list[tuple[Row, Any]] = []
    for rank, (old, new) in enumerate(zip_longest(before, after), 1):
        if new is None:
            changes.append(((*partition, rank), None))
        elif old is None or old.position != new.position:
            changes.append(((*partition, rank), (*new.row, rank)))
    return changes
