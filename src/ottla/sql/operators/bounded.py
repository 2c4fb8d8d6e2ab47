"""The operators of a query that ends. They keep their input in a store, which spills to disk, and yield at its end.

Such a query runs as one task, so each of them has one instance that its ``Ending`` can find.
"""

from bisect import insort
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final

from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.operators.aggregates import State, States
from ottla.sql.operators.chains import OnError
from ottla.sql.operators.partials import PARTIAL_KEYS_MAX, PARTIAL_ROWS_MAX
from ottla.sql.operators.sort_keys import key_encoder
from ottla.sql.plan import steps
from ottla.streams.batch import Batch
from ottla.streams.dsl import Stream, Table
from ottla.streams.dsl.flow import key_value_store
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.stores import Entry, Store, StoreSpec

PAGE_ROWS_MAX: Final = 1_000
PAGE_BYTES_MAX: Final = 1024 * 1024
"""Rows are read back and forwarded in pages of at most these sizes."""
TOP_ROWS_MAX: Final = 10_000
"""Up to this LIMIT, a sort stores only the rows that are within it."""


def snapshot(table: Table[Any, Any], endings: list["Ending"]) -> Stream[Any, Any]:
    """Return the final rows of a table. Each of these functions appends its operator to ``endings``."""
    assert table.store is not None
    ending = Ending(partial(Snapshot, table.store))
    endings.append(ending)
    return Stream(table.topology, table.node.then("snapshot", ending), table.key_serde, INTERNAL)


def aggregate_bounded(
    rows: Stream[Any, Any], step: steps.Aggregate, states: States, on_error: OnError, endings: list["Ending"]
) -> Stream[Any, Any]:
    """Return each group with its state."""
    group_of = row_function(step.group, on_error) if step.group else None
    return _add_blocking(rows, step.store, partial(BoundedAggregate, states, group_of), endings)


def sort_rows(rows: Stream[Any, Any], step: steps.Sort, on_error: OnError, endings: list["Ending"]) -> Stream[Any, Any]:
    """Return the rows in the order of ORDER BY, up to the limit."""
    return _add_blocking(rows, step.store, partial(Sort, key_encoder(step.order, on_error), step.limit), endings)


def _add_blocking(
    rows: Stream[Any, Any], store: steps.Internal, operator: Callable[..., "Blocking"], endings: list["Ending"]
) -> Stream[Any, Any]:
    spec = key_value_store(rows.topology, store.name, INTERNAL, INTERNAL)
    ending = Ending(partial(operator, spec))
    endings.append(ending)
    return Stream(rows.topology, rows.node.then(store.name.lower(), ending, writes=[spec]), INTERNAL, INTERNAL)


class Blocking(Operator):
    """Forwards nothing before ``finish``."""

    def __init__(self, store: StoreSpec, context: Context, forward: Forward) -> None:
        self._store = context.stores[store.name]
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        return

    def finish(self) -> Iterator[None]:
        """Forward the results. Yield after each page: stores may be committed then."""
        for page in self._pages():
            keys, values, timestamps = zip(*page, strict=True)
            self._forward(Batch(self._keys(keys), list(map(self._store.decode, values)), list(timestamps)))
            yield

    def _keys(self, stored: Sequence[bytes]) -> list[Any]:
        return list(map(self._store.spec.key.deserialize, stored))

    def _pages(self) -> Iterator[list[Entry]]:
        return _pages(self._store)


class Ending:
    """Builds the operator of a node, and finishes it at the end of the input."""

    def __init__(self, build: Callable[[Context, Forward], Blocking]) -> None:
        self._build = build
        self._operator: Blocking

    def __call__(self, context: Context, forward: Forward) -> Blocking:
        self._operator = self._build(context, forward)
        return self._operator

    def finish(self) -> Iterator[None]:
        return self._operator.finish()


class Snapshot(Blocking):
    """Forwards the rows of a table's store, with or without windows."""

    def _pages(self) -> Iterator[list[Entry]]:
        layout = self._store.spec.layout
        for page in super()._pages():
            if layout is None:
                yield page
                continue
            # In the form of their changelog, the entries of a window store have keys that their serde reads.
            rows = []
            for stored_key, stored_value, timestamp in page:
                key, value = layout.to_changelog(stored_key, stored_value, timestamp) or (b"", None)
                if value:
                    rows.append((key, value, timestamp))
            if rows:
                yield rows


class BoundedAggregate(Blocking):
    """Aggregates rows in memory, and merges the states into its store whenever there are many."""

    def __init__(
        self,
        states: States,
        group_of: Callable[[Sequence[Any]], tuple[Any, ...]] | None,
        store: StoreSpec,
        context: Context,
        forward: Forward,
    ) -> None:
        """Without ``group_of`` there is one group, also if there are no rows."""
        super().__init__(store, context, forward)
        self._states = states
        self._group_of = group_of or (lambda _: ())
        self._groups: dict[bytes, State] = {}
        """The states of the rows since the last spill. Their keys are serialized, as not all values can be hashed."""
        if group_of is None:
            self._groups[INTERNAL.serialize(())] = states.initial()
        self._rows = 0
        self._timestamp = 0

    def process(self, batch: Batch) -> None:
        # ``aggregate`` runs for each row, so these are looked up once.
        groups = self._groups
        group_of = self._group_of
        serialize = INTERNAL.serialize
        add = self._states.add
        initial = self._states.initial

        def aggregate(row: Sequence[Any] | None) -> None:
            if row is not None:
                key = serialize(group_of(row))
                groups[key] = add(groups.get(key) or initial(), row)

        self._context.apply(aggregate, batch, batch.values)
        self._rows += len(batch)
        self._timestamp = max(self._timestamp, *batch.timestamps)
        if len(groups) >= PARTIAL_KEYS_MAX or self._rows >= PARTIAL_ROWS_MAX:
            self._spill()

    def finish(self) -> Iterator[None]:
        self._spill()
        yield
        yield from super().finish()

    def _spill(self) -> None:
        store = self._store
        for key, state in self._groups.items():
            earlier, _ = store.read(key)
            merged = state if earlier is None else self._states.merge(store.decode(earlier), state)
            store.write(key, store.encode(merged), self._timestamp)
        self._groups = {}
        self._rows = 0


class Sort(Blocking):
    """Stores each row under its sort key and its number, so that equal rows keep their order."""

    def __init__(
        self,
        key_of: Callable[[Sequence[Any]], bytes],
        limit: int | None,
        store: StoreSpec,
        context: Context,
        forward: Forward,
    ) -> None:
        super().__init__(store, context, forward)
        self._key_of = key_of
        self._limit = limit
        self._top: list[bytes] | None = [] if limit is not None and limit <= TOP_ROWS_MAX else None
        """The sorted keys of the stored rows, if only those within the limit are stored."""
        self._count = 0

    def process(self, batch: Batch) -> None:
        store = self._store
        top = self._top
        for row, timestamp in zip(batch.values, batch.timestamps, strict=True):
            if row is None:
                continue
            self._count += 1
            key = self._key_of(row) + self._count.to_bytes(8)
            if top is not None:
                if len(top) == self._limit:
                    if self._limit == 0 or key > top[-1]:
                        continue
                    store.delete(top.pop(), timestamp)
                insort(top, key)
            store.write(key, store.encode(row), timestamp)

    def _keys(self, stored: Sequence[bytes]) -> list[Any]:
        return [None] * len(stored)

    def _pages(self) -> Iterator[list[Entry]]:
        return _pages(self._store, self._count if self._limit is None else self._limit)


def _pages(store: Store, left: int = 2**63) -> Iterator[list[Entry]]:
    """Yield the first entries of a store. No scan is open between two pages."""
    start = b""
    while page := _page(store, start, min(left, PAGE_ROWS_MAX)):
        yield page
        last_key, _, _ = page[-1]
        start = last_key + b"\x00"  # The lowest key after it.
        left -= len(page)


def _page(store: Store, start: bytes, rows_max: int) -> list[Entry]:
    page = []
    size_bytes = 0
    for entry in islice(store.scan(start), rows_max):
        page.append(entry)
        _, value, _ = entry
        size_bytes += len(value)
        if size_bytes >= PAGE_BYTES_MAX:
            break
    return page
