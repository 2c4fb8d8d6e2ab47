"""Builds the topology of a plan.

Stateless steps add no node: they join the chain that waits behind the last stateful one, and each chain becomes one
generated function when the next stateful step, or the result, needs its records.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serdes import Serde
from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.internal import INTERNAL, row_serde
from ottla.sql.operators import analytics, bounded, late_rows, toast, topics
from ottla.sql.operators.aggregates import (
    UNCOALESCED_RECORDS,
    PartialAggregate,
    Partials,
    States,
    depends_on_order,
    windows_of,
)
from ottla.sql.operators.bounded import Ending
from ottla.sql.operators.chains import Chain, RowOf, batch_function, row_of, unpacking
from ottla.sql.operators.environment import Environment, ignore
from ottla.sql.operators.keys import internal_key
from ottla.sql.plan import steps
from ottla.sql.plan.commands import Query
from ottla.streams.batch import Batch
from ottla.streams.dsl import GroupedTable, Stream, Table
from ottla.streams.dsl.stream_joins import JoinWindow, add_stream_join
from ottla.streams.joins.kind import JoinKind
from ottla.streams.operators.coalesce import Coalesce
from ottla.streams.operators.context import Context
from ottla.streams.operators.stateless import transform
from ottla.streams.topology import Topology
from ottla.streams.windows.definitions import Session

_JOIN_KINDS = {"INNER": JoinKind.INNER, "LEFT": JoinKind.LEFT, "RIGHT": JoinKind.LEFT, "FULL": JoinKind.OUTER}


class Materialization(Struct, frozen=True):
    """Where pull queries find a table: ``row_of`` takes a key and a value of the store, and returns the root's row."""

    store: str
    row_of: RowOf
    is_windowed: bool = False


class Built(Struct, frozen=True):
    """The records of a plan's root; of a table, its changes. Write them with ``topics.write``."""

    rows: Stream[Any, Any]
    materialization: Materialization | None = None
    endings: Sequence[Ending] = ()
    """Of a query that ends: finish them in this order after its last record."""


class _Flow(Struct, frozen=True):
    """A stream or table, and the chain that makes a step's rows of its records."""

    records: Stream[Any, Any] | Table[Any, Any]
    chain: Chain
    width: int
    is_plain: bool = False
    """The records are the rows: the chain would change nothing."""


def build_query(query: Query, topology: Topology, environment: Environment) -> Built:
    """Add a persistent query to a topology, from its sources to its sink. Raises ``SqlError``."""
    built = build(query.plan, topology, environment)
    if query.sink is not None:
        topics.write(built.rows, query.sink, environment)
    return built


def build(plan: steps.Plan, topology: Topology, environment: Environment) -> Built:
    """Add the nodes of a plan to a topology. Raises ``SqlError`` for columns that their format cannot hold."""
    builder = _Builder(topology, environment)
    flow = builder.flow(plan.root)
    if isinstance(flow.records, Stream):
        return Built(builder.stream(flow), endings=builder.endings)
    assert flow.records.store is not None
    current = row_of(flow.chain, environment.on_error)
    materialization = Materialization(flow.records.store.name, current, is_windowed=plan.window is not None)
    return Built(builder.changes(flow, plan.root, coalesce=plan.coalesce), materialization)


class _Builder:
    def __init__(self, topology: Topology, environment: Environment) -> None:
        self._topology = topology
        self._environment = environment
        self._on_error = environment.on_error
        self.endings: list[Ending] = []

    def flow(self, step: steps.Step) -> _Flow:
        match step:
            case steps.Scan():
                return _Flow(*topics.read(step, self._topology, self._environment), len(step.columns))
            case steps.Filter() | steps.Project() | steps.Explode() | steps.Rekey():
                flow = self.flow(step.input)
                width = flow.width + (len(step.calls) if isinstance(step, steps.Explode) else 0)
                width = len(step.expressions) if isinstance(step, steps.Project) else width
                flow = _Flow(flow.records, flow.chain.then(step), width)
                drops_window = isinstance(step, steps.Rekey) and not step.expressions and flow.chain.windowed
                return _rows(self.stream(flow), width) if drops_window else flow
            case steps.Repartition():
                flow = self.flow(step.input)
                stream = self.stream(flow, internal_key(step.key), row_serde(step.topic.row_names))
                return _rows(stream.repartition(name=step.topic.name), flow.width, step.key)
            case steps.Materialize():
                flow = self.flow(step.input)
                stream = toast.restored(
                    self.stream(flow, internal_key(step.key), row_serde(step.store.row_names)), step
                )
                return _rows(stream.to_table(name=step.store.name, ttl=step.ttl_ms), flow.width, step.key)
            case steps.Aggregate():
                return self._aggregate(step)
            case steps.Join():
                return self._join(step)
            case _:
                return self._extension(step)

    def changes(self, flow: _Flow, step: steps.Step, *, coalesce: bool) -> Stream[Any, Any]:
        """Return the changes of the rows of a step that yields a table."""
        table, current = flow.records, row_of(flow.chain, self._on_error)
        assert isinstance(table, Table)
        previous, node = None, table.node
        windows = [part.window for part in steps.walk(step) if isinstance(part, steps.Aggregate) and part.window]
        is_final = any(window.emit_final for window in windows)
        if is_final:
            node = table.to_stream(emit="final").node
        elif flow.chain.filters or any(window.kind == "SESSION" for window in windows):
            table.view.require_old_values()
            previous = row_of(flow.chain, ignore)
        if coalesce and table.emit == "coalesced" and not is_final:
            node = node.then("coalesce", partial(Coalesce, table.key_serde, after_records=UNCOALESCED_RECORDS))
        node = node.then("select", transform(_table_changes, current, previous, not is_final))
        return Stream(self._topology, node, table.key_serde, INTERNAL)

    def stream(self, flow: _Flow, key: Serde | None = None, value: Serde = INTERNAL) -> Stream[Any, Any]:
        """Return the rows of a stream, with the serdes in which they will be stored or repartitioned."""
        node = flow.records.node
        if not flow.is_plain:
            node = node.then("select", transform(batch_function(flow.chain, self._on_error)))
        return Stream(self._topology, node, key or flow.records.key_serde, value)

    def _aggregate(self, step: steps.Aggregate) -> _Flow:
        flow = self.flow(step.input)
        chain = (
            flow.chain
            if step.condition is None
            else flow.chain.then(steps.Filter(input=step, condition=step.condition))
        )
        states = States(step, flow.width, self._on_error)
        if step.bounded:
            rows = self.stream(_Flow(flow.records, chain, flow.width))
            summary = bounded.summarized(rows, step, states, self._on_error, self.endings)
            return _Flow(summary, Chain(head=states.head), len(step.group) + len(step.calls))
        flow = _Flow(flow.records, replace(chain, group=step.group), flow.width)
        table = (self._aggregate_table if isinstance(flow.records, Table) else self._aggregate_stream)(
            step, flow, states
        )
        width = len(step.group) + len(step.calls) + 2 * (step.window is not None)
        return _Flow(table, Chain(head=states.head, windowed=step.window is not None), width)

    def _aggregate_stream(self, step: steps.Aggregate, flow: _Flow, states: States) -> Table[Any, Any]:
        key, topic, name = internal_key(step.key), step.repartition, step.store.name
        stream = self.stream(flow, key, row_serde(None if topic is None else topic.row_names))
        windows = None if step.window is None else windows_of(step.window)
        add = states.merge if step.partial else states.add
        is_commutative = step.partial and not depends_on_order(step)
        if step.partial and topic is not None and not is_commutative:
            # The rows of several partitions must be merged by time. The topic still has the format of states.
            stream = Stream(self._topology, stream.node.then("aggregate", transform(states.of_each)), key, INTERNAL)
        elif step.partial:
            assert not isinstance(windows, Session)
            # With windows, partitions whose times differ would displace each other's panes.
            shared = Partials() if topic is not None and windows is None else None
            node = stream.node.then("aggregate", partial(PartialAggregate, states, windows, shared=shared))
            node.has_windows = windows is not None
            stream = Stream(self._topology, node, key, INTERNAL)
        grouped = (stream if topic is None else stream.repartition(name=topic.name)).group_by_key()
        if windows is None:
            table = grouped.aggregate(states.initial, add, name=name, value=INTERNAL, ttl=step.ttl_ms)
            table.node.is_commutative = is_commutative
            return table
        if isinstance(windows, Session):
            table = grouped.window(windows).aggregate(
                states.initial, states.add, states.merge, name=name, value=INTERNAL
            )
        else:
            table = grouped.window(windows).aggregate(states.initial, add, name=name, value=INTERNAL)
        if step.late is not None:
            late_rows.divert(grouped.node, step.late)
        return table

    def _aggregate_table(self, step: steps.Aggregate, flow: _Flow, states: States) -> Table[Any, Any]:
        assert isinstance(flow.records, Table)
        assert step.repartition is not None
        select: Any = row_of(flow.chain, self._on_error)
        grouped: GroupedTable[Any, Any] = flow.records.group_by_pairs(
            lambda key, row: select(key, row) or (None, None),
            key=internal_key(step.key),
            name=step.repartition.name,
            value=INTERNAL,
        )
        return grouped.aggregate(states.initial, states.add, states.subtraction(), name=step.store.name, value=INTERNAL)

    def _join(self, step: steps.Join) -> _Flow:
        left, right, key = self.flow(step.left), self.flow(step.right), internal_key(step.key)
        no_left, no_right = (None,) * step.widths[0], (None,) * step.widths[1]

        def joined(first: Sequence[Any] | None, second: Sequence[Any] | None) -> Sequence[Any]:
            first, second = (second, first) if step.kind == "RIGHT" else (first, second)
            return (*(no_left if first is None else first), *(no_right if second is None else second))

        kind, width = _JOIN_KINDS[step.kind], sum(step.widths)
        left, right = (right, left) if step.kind == "RIGHT" else (left, right)
        if (within := step.within) is not None:
            reach = (within.after_ms, within.before_ms) if step.kind == "RIGHT" else (within.before_ms, within.after_ms)
            window = JoinWindow(within=reach, name=step.name, grace=within.grace_ms, idle=within.idle_ms)
            sides = self.stream(left, key), self.stream(right, key)
            node = add_stream_join(kind, sides, joined, window, eager=within.eager)
            for side, late in zip(sides, step.late[::-1] if step.kind == "RIGHT" else step.late, strict=False):
                late_rows.divert(side.node, late)
            return _rows(Stream(self._topology, node, key, INTERNAL), width, step.key)
        arguments: dict[str, Any] = {"value": INTERNAL}
        if isinstance(left.records, Table):
            arguments["name"] = step.store and step.store.name
        if step.foreign_key is not None:
            select = row_function([step.foreign_key], self._on_error)
            arguments["foreign_key"] = lambda row: None if (value := select(row))[0] is None else value
            if kind is JoinKind.INNER:
                foreign_key = row_function([step.foreign_key], ignore)
                left.records.node.then("count null keys", transform(_count_null_keys, foreign_key))
        records = left.records if isinstance(left.records, Table) else self.stream(left, key)
        return _rows(getattr(records, kind.value)(right.records, joined, **arguments), width, step.key)

    def _extension(self, step: steps.Extension) -> _Flow:
        if isinstance(step, steps.Union):
            first, *others = map(self.flow, step.inputs)
            merged = self.stream(first).merge(*map(self.stream, others))
            return _Flow(merged, Chain(head=unpacking(first.width), windowed=step.windowed), first.width, is_plain=True)
        flow, on_error = self.flow(step.input), self._on_error
        match step, flow.records:
            case steps.Changes(), _:
                changes = self.changes(flow, step.input, coalesce=False)
                return _Flow(
                    changes, replace(flow.chain, head=unpacking(flow.width), links=()), flow.width, is_plain=True
                )
            case steps.Snapshot(), Table() as table:
                return replace(flow, records=bounded.snapshot(table, self.endings))
            case steps.Sort(), _:
                return _rows(bounded.sorted_rows(self.stream(flow), step, on_error, self.endings), flow.width)
            case steps.Analytic(), _:
                return _rows(analytics.appended(self.stream(flow), step, on_error), flow.width + 1 + len(step.lags))
            case steps.Rank(), Table() as table:
                return _rows(
                    analytics.ranked_table(table, row_of(flow.chain, on_error), step, on_error), flow.width + 1
                )
            case _:
                assert isinstance(step, steps.Rank)
                return _rows(analytics.ranked_stream(self.stream(flow), step, on_error), flow.width + 1)


def _rows(records: Stream[Any, Any] | Table[Any, Any], width: int, key: steps.KeyLayout | None = None) -> _Flow:
    windowed = key is not None and key.window is not None
    return _Flow(records, Chain(head=unpacking(width), windowed=windowed), width, is_plain=True)


def _count_null_keys(foreign_key: Callable[[Any], Sequence[Any]], context: Context, batch: Batch) -> Batch:
    """Report the rows that an inner join leaves out because their foreign key is NULL."""
    keyless = [index for index, row in enumerate(batch.values) if row is not None and foreign_key(row)[0] is None]
    if keyless:
        context.drop("null key", batch, keyless)
    return batch


def _table_changes(current: RowOf, previous: RowOf | None, deletes: bool, context: Context, batch: Batch) -> Batch:
    """Return the changes of the selected rows. With ``previous``, a row that was not selected before is not deleted."""

    def change(key: Any, value: Any, old: Any) -> tuple[Any] | None:
        row = None if value is None else current(key, value)
        was_selected = (
            deletes and row is None and (previous is None or (old is not None and previous(key, old) is not None))
        )
        return (row,) if row is not None or was_selected else None

    batch, changes = context.apply(change, batch, batch.keys, batch.values, batch.old_values or [None] * len(batch))
    rows = [None if change is None else change[0] for change in changes]
    return batch.with_values(rows).without([index for index, change in enumerate(changes) if change is None])
