"""Builds the topology of a plan.

Stateless steps add no node: they join the chain that waits behind the last stateful one, and each chain becomes one
generated function when the next stateful step, or the result, needs its records.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serdes import BYTES, Serde
from ottla.sql.codegen.expressions import row_function
from ottla.sql.codegen.overflow import FailOnOverflow, WarnOnOverflow
from ottla.sql.columnar.backlog import Backlog
from ottla.sql.columnar.rule import columnar_plan
from ottla.sql.formats.internal import INTERNAL, row_serde
from ottla.sql.operators import analytics, bounded, group_values, index_join, late_rows, over, ties, toast, topics
from ottla.sql.operators.aggregates import States, append_timestamps, depends_on_order, groups_by_record_key, windows_of
from ottla.sql.operators.bounded import Ending
from ottla.sql.operators.chains import Chain, Link, OnError, RowOf, batch_function, row_of, unpacking
from ottla.sql.operators.environment import Environment, ignore
from ottla.sql.operators.keys import internal_key
from ottla.sql.operators.partial_loop import PartialLoops
from ottla.sql.operators.partials import UNCOALESCED_RECORDS, PartialAggregate, Partials
from ottla.sql.operators.rewrite import Revisions, RewriteRows
from ottla.sql.operators.unordered.disorder import Watch, WatchOrder, watches_of
from ottla.sql.operators.unordered.origins import merge_partitions
from ottla.sql.operators.unordered.rejections import STILL_REJECTED, CompleteVersions
from ottla.sql.plan import ir, steps
from ottla.sql.plan.commands import Query
from ottla.sql.plan.selection import core_of
from ottla.streams.batch import Batch
from ottla.streams.dsl import Stream, Table
from ottla.streams.dsl.flow import add_history, key_value_store
from ottla.streams.dsl.stream_joins import JoinWindow, add_stream_join, add_table_lookup
from ottla.streams.event_time.sorting import Kind, Sort, SortBuffer, unsorted, with_row_ids
from ottla.streams.joins.kind import JoinKind
from ottla.streams.operators.coalesce import Coalesce
from ottla.streams.operators.context import Context
from ottla.streams.operators.stateless import transform
from ottla.streams.operators.table_lookup import JoinWarnings, backdate
from ottla.streams.runtime.settings import TASK_IDLE
from ottla.streams.topology import Node, Source, Topology, walk
from ottla.streams.windows.definitions import Session

_JOIN_KINDS = {"INNER": JoinKind.INNER, "LEFT": JoinKind.LEFT, "RIGHT": JoinKind.LEFT, "FULL": JoinKind.OUTER}
_OLDER_ROWS = (
    "rows have reached an aggregation, a join or a top-N after newer rows with their key, so events that are joined "
    "with its table may have missed them. If its sources are in order, RECOMPUTE the table. Otherwise, for exact "
    "totals, merge the events and the rows with UNION ALL, and use OVER with a GRACE PERIOD"
)
_Ordered = steps.Materialize | steps.Aggregate | steps.Join | steps.Rank | steps.Analytic | steps.Over


class Materialization(Struct, frozen=True):
    """Where pull queries find a table: ``row_of`` takes a key and a value of the store, and returns the root's row."""

    store: str
    row_of: RowOf
    is_windowed: bool = False


class Built(Struct, frozen=True):
    """The records of a plan's root, or its changes if it is a table. Write them with ``topics.write``."""

    rows: Stream[Any, Any]
    materialization: Materialization | None = None
    endings: Sequence[Ending] = ()
    """The blocking operators of a query that ends. Finish them in this order after its last record."""


class _Flow(Struct, frozen=True):
    """A stream or table, and the chain that makes a step's rows of its records."""

    records: Stream[Any, Any] | Table[Any, Any]
    chain: Chain
    width: int
    """How many columns a row has."""
    is_plain: bool = False
    """The records are the rows: the chain would change nothing."""


def build_query(query: Query, topology: Topology, environment: Environment) -> Built:
    """Add a persistent query to a topology, from its sources to its sink. Raises ``SqlError``."""
    is_joined = environment.keeps_versions
    if query.plan.coalesce and not query.plan.merges_updates:
        environment = replace(environment, keeps_versions=True)
    columnar = columnar_plan(query, is_joined=is_joined)
    backlog = None if isinstance(columnar, str) else Backlog(columnar, environment.schemas)
    is_stored = query.sink is not None
    built = build(query.plan, topology, environment, is_stored=is_stored, is_joined=is_joined, backlog=backlog)
    if int(query.settings.get(TASK_IDLE.name, 0)) > 0:
        # An active table never counts as caught up then, so events would wait until it is a grace period ahead.
        for node in walk(topology.sources):
            node.lead_ms = 0
    if query.sink is not None:
        topics.write(built.rows, query.sink, environment)
    return built


def topology_of(query: Query, application_id: str) -> Topology:
    """Return the topology that a persistent query runs. Raises ``SqlError``."""
    topology = Topology(application_id)
    build_query(query, topology, Environment())
    return topology


def build(
    plan: steps.Plan,
    topology: Topology,
    environment: Environment,
    *,
    is_stored: bool = False,
    is_joined: bool = False,
    backlog: Backlog | None = None,
) -> Built:
    """Add the nodes of a plan to a topology. Raises ``SqlError`` for columns that their format cannot hold.

    ``is_stored``: its result goes to a topic. ``is_joined``: another query joins a stream with its table.
    ``backlog`` is its columnar path, if it has one.
    """
    if plan.fails_on_overflow:
        environment = replace(environment, on_error=FailOnOverflow(partial(_report_with_warning, environment)))
    else:
        environment = replace(environment, on_error=WarnOnOverflow(environment.on_error, environment.on_warning))
    watches = watches_of(plan, is_stored=is_stored, is_joined=is_joined)
    builder = _Builder(plan, topology, environment, watches, is_joined=is_joined, backlog=backlog)
    flow = builder.flow(plan.root)
    if isinstance(flow.records, Stream):
        return Built(builder.result(flow), endings=builder.endings)
    assert flow.records.store is not None
    current = row_of(flow.chain, environment.on_error)
    materialization = Materialization(flow.records.store.name, current, is_windowed=plan.window is not None)
    coalesce = plan.coalesce and not environment.keeps_versions
    changes = builder.changes(flow, plan.root, coalesce=coalesce, is_result=is_stored)
    if plan.is_final:  # Its readers take each record for another window.
        return Built(changes, materialization)
    earlier = environment.earlier_selections
    revisions = Revisions(
        store=materialization.store, core=core_of(plan), chain=flow.chain, current=current, earlier=earlier
    )
    # It reads the store only between batches. Declaring that would make the task pass on records one at a time.
    node = changes.node.then("rewrite", partial(RewriteRows, revisions))
    return Built(Stream(topology, node, changes.key_serde, changes.value_serde), materialization)


def _report_with_warning(environment: Environment, reason: str) -> None:
    """Report a failed expression of a pull query with aggregates, whose client does not see the row's NULL."""
    environment.on_error(reason)
    environment.on_warning("expression", f"an expression has failed for some rows, and is NULL for them: {reason}")


class _Builder:
    def __init__(
        self,
        plan: steps.Plan,
        topology: Topology,
        environment: Environment,
        watches: Mapping[int, Watch],
        *,
        is_joined: bool,
        backlog: Backlog | None,
    ) -> None:
        self._backlog = backlog
        self._topology = topology
        self._unordered_topics = plan.unordered_topics
        self._watches = watches
        joins = (step for step in steps.walk(plan.root) if isinstance(step, steps.Join))
        tables = (join.right for join in joins if join.grace_ms)
        self._versioned = {id(step) for table in tables if _is_read_directly(table) for step in steps.walk(table)}
        """The ids of the steps that pass a topic to a join which orders its changes by their timestamps."""
        self._is_joined = is_joined
        self._buffers: dict[str, SortBuffer] = {}
        self._environment = environment
        self._on_error = environment.on_error
        self.endings: list[Ending] = []

    def flow(self, step: steps.Step) -> _Flow:
        """Add the nodes of a step and of all its inputs."""
        match step:
            case steps.Scan():
                records, chain = topics.read(step, self._topology, self._environment)
                return _Flow(records, chain, len(step.columns))
            case steps.Filter() | steps.Project() | steps.Explode() | steps.Rekey():
                return self._stateless(step)
            case steps.Repartition():
                flow = self.flow(step.input)
                stream = self.stream(flow, internal_key(step.key), row_serde(step.topic.row_names))
                if self._merges_partitions(step):
                    stream = self._merged(stream, step, step.topic.name, rows=None)
                if step.backdated:
                    node = stream.node.then("backdate", transform(backdate))
                    node.needs_partitioned_keys = True  # Without timestamps, only a task can order a key's changes.
                    stream = Stream(self._topology, node, stream.key_serde, stream.value_serde)
                return _rows(stream.repartition(name=step.topic.name), flow.width, step.key)
            case steps.Materialize():
                return self._materialize(step)
            case steps.Aggregate():
                return self._aggregate(step)
            case steps.Join():
                return self._join(step)
            case steps.Union():
                return self._union(step)
            case steps.FinalRows():
                flow = self.flow(step.input)
                node = self.stream(flow).node.then("final rows", transform(_without_windows, step.has_sessions))
                return _rows(Stream(self._topology, node, INTERNAL, INTERNAL), flow.width)
            case _:
                return self._extension(step)

    def changes(self, flow: _Flow, step: steps.Step, *, coalesce: bool, is_result: bool = False) -> Stream[Any, Any]:
        """Return the changes of the rows of a step that yields a table."""
        table = flow.records
        assert isinstance(table, Table)
        current = row_of(flow.chain, self._on_error)
        previous = None
        node = table.node
        windows = steps.open_windows(step)
        is_final = any(window.emit_final for window in windows)
        if is_final:
            node = table.to_stream(emit="final").node
        elif flow.chain.filters or any(window.kind == "SESSION" for window in windows):
            # Only a row that was in the result gets a tombstone. Its failures were reported when it was current.
            table.view.require_old_values()
            previous = row_of(flow.chain, ignore)
        is_unordered = not steps.computes_rows(step) and self._is_unordered(step)
        completes_versions = is_unordered and bool(flow.chain.filters)
        if coalesce and table.emit == "coalesced" and not is_final:
            node = node.then("coalesce", partial(Coalesce, table.key_serde, after_records=UNCOALESCED_RECORDS))
        node = node.then("select", transform(_table_changes, current, previous, not is_final, completes_versions))
        # A replacement may add a filter to the result, and keeps the stores.
        if completes_versions or (is_unordered and is_result):
            assert table.store is not None
            rejections = key_value_store(self._topology, f"{table.store.name}-rejections", table.key_serde, BYTES)
            node = node.then("complete versions", partial(CompleteVersions, rejections), writes=[rejections])
            node.build = node.build if completes_versions else None
        return Stream(self._topology, node, table.key_serde, INTERNAL)

    def stream(self, flow: _Flow, key: Serde | None = None, value: Serde = INTERNAL) -> Stream[Any, Any]:
        """Return the rows of a stream, with the serdes in which they will be stored or repartitioned."""
        node = flow.records.node
        if not flow.is_plain:
            node = node.then("select", transform(batch_function(flow.chain, self._on_error)))
            node.changes_keys = flow.chain.rekeys
        return Stream(self._topology, node, key or flow.records.key_serde, value)

    def result(self, flow: _Flow) -> Stream[Any, Any]:
        """Return the rows of the plan's root, which is a stream. Those of a backlog may be serialized already."""
        if (backlog := self._columnar_path(flow, None)) is None:
            return self.stream(flow)
        select = transform(_select_in_columns, backlog, batch_function(flow.chain, self._on_error))
        return Stream(self._topology, flow.records.node.then("select", select), flow.records.key_serde, INTERNAL)

    def _columnar_path(self, flow: _Flow, aggregate: steps.Aggregate | None) -> Backlog | None:
        """If the columnar path ends in this aggregation, or else in the sink, let the source take part in it."""
        if self._backlog is None or self._backlog.plan.aggregate is not aggregate:
            return None
        source = flow.records.node
        assert isinstance(source, Source)
        source.read_columns = self._backlog.read
        return self._backlog

    def _materialize(self, step: steps.Materialize) -> _Flow:
        flow = self.flow(step.input)
        name = step.store.name
        stream = self.stream(flow, internal_key(step.key), row_serde(step.store.row_names))
        merges_partitions = self._merges_partitions(step)
        if merges_partitions and step.buffer is not None:  # The buffer keeps no positions.
            stream = self._merged(stream, step, name, rows=None)
        stream = toast.restore_toast_values(self._ordered(stream, step, "rows"), step)
        if merges_partitions and step.buffer is None:
            stream = self._merged(stream, step, name, rows=name)
        return _rows(stream.to_table(name=name, ttl=step.ttl_ms), flow.width, step.key)

    def _is_unordered(self, step: steps.Step) -> bool:
        return all(relation.topic in self._unordered_topics for relation in steps.relations_of(step))

    def _merges_partitions(self, step: steps.Repartition | steps.Materialize) -> bool:
        """Return True if a step is the first to rely on one task having all changes of a key in a table's topic."""
        is_first = all(_is_scan(part) or isinstance(part, steps.Rekey) for part in steps.walk(step.input))
        return is_first and self._is_unordered(step) and id(step) not in self._versioned

    def _merged(self, changes: Stream[Any, Any], step: steps.Step, name: str, *, rows: str | None) -> Stream[Any, Any]:
        undated = any(relation.timestamp_column is not None for relation in steps.relations_of(step))
        if rows is None and (watch := self._watches.get(id(step))) is not None:  # No later one sees what is left out.
            node = self._watch(changes.node, changes.key_serde, replace(watch, name=f"{name}-origins"))
            changes = Stream(self._topology, node, changes.key_serde, changes.value_serde)
        return merge_partitions(changes, name, rows=rows, has_undated_deletions=undated)

    def _order(self, step: _Ordered) -> Sort:
        """Return what sorts the input of a step if it has a buffer, and notices the disorder that remains."""
        sort = self._sort(step.buffer)
        if (watch := self._watches.get(id(step))) is None:
            return sort
        return lambda records, key, value, kind: self._watch(sort(records, key, value, kind), key, watch)

    def _ordered(self, stream: Stream[Any, Any], step: _Ordered, kind: Kind) -> Stream[Any, Any]:
        node = self._order(step)(stream.node, stream.key_serde, stream.value_serde, kind)
        return Stream(self._topology, node, stream.key_serde, stream.value_serde)

    def _watch(self, records: Node, key: Serde, watch: Watch) -> Node:
        report = partial(self._environment.on_warning if watch.is_joined else ignore, _OLDER_ROWS, _OLDER_ROWS)
        node = records.then("watch order", partial(WatchOrder, watch.name, key, report))
        node.is_stateless = True
        return node

    def _sort(self, buffer: steps.Buffer | None) -> Sort:
        if buffer is None:
            return unsorted
        if buffer.name not in self._buffers:
            sorts = self._is_joined or not buffer.on_demand
            self._buffers[buffer.name] = SortBuffer(buffer.name, self._topology, sorts=sorts)
        return self._buffers[buffer.name].add

    def _stateless(self, step: Link) -> _Flow:
        flow = self.flow(step.input)
        width = flow.width
        if isinstance(step, steps.Project):
            width = len(step.expressions)
        elif isinstance(step, steps.Explode):
            width += len(step.calls)
        flow = _Flow(flow.records, flow.chain.then(step), width)
        if isinstance(step, steps.Rekey) and not step.expressions and flow.chain.windowed:
            # The window goes with the key, so later steps need a chain without one.
            return _rows(self.stream(flow), width)
        return flow

    def _aggregate(self, step: steps.Aggregate) -> _Flow:
        flow = self.flow(step.input)
        chain = flow.chain
        if step.condition is not None:
            chain = chain.then(steps.Filter(input=step, condition=step.condition))
        states = States(step, flow.width, self._environment)
        width = len(step.group) + len(step.calls)
        if step.bounded:
            rows = self.stream(_Flow(flow.records, chain, flow.width))
            if step.values is not None:
                rows = group_values.of_stream(rows, step, None, self._on_error)
            groups = bounded.aggregate_bounded(rows, step, states, self._on_error, self.endings)
            return _Flow(groups, Chain(head=states.head), width)

        grouped = _Flow(flow.records, replace(chain, group=step.group), flow.width)
        if isinstance(flow.records, Table):
            table = self._aggregate_table(step, grouped, states)
        else:
            table = self._aggregate_stream(step, grouped, states)
        if step.window is not None:
            width += 2  # WINDOWSTART and WINDOWEND
        return _Flow(table, Chain(head=states.head, windowed=step.window is not None), width)

    def _aggregate_stream(self, step: steps.Aggregate, flow: _Flow, states: States) -> Table[Any, Any]:
        key = internal_key(step.key)
        topic = step.repartition
        name = step.store.name
        windows = None if step.window is None else windows_of(step.window)
        keeps_versions = self._environment.keeps_versions or (step.buffer is not None and not step.buffer.on_demand)
        # After a partial aggregation, the records have states in place of rows.
        is_stored = topic is not None or step.buffer is not None
        is_partial = step.partial and (is_stored or not keeps_versions)
        add = states.merge if is_partial else states.add
        is_commutative = step.partial and not depends_on_order(step) and not keeps_versions
        # Behind a repartition topic, an erasure would have no order with the partial states of other tasks.
        changes_keys = topic is not None or not groups_by_record_key(step)
        if not is_partial:
            stream = self.stream(flow, key, row_serde(None if topic is None else topic.row_names))
            stream.node.changes_keys = changes_keys
        elif keeps_versions or (topic is not None and not is_commutative):
            # The rows of several partitions must be merged by time. The topic still has the format of states.
            rows = self.stream(flow).node
            rows.changes_keys = changes_keys
            node = rows.then("aggregate", transform(states.single_row_states))
            stream = Stream(self._topology, node, key, INTERNAL)
        else:
            assert not isinstance(windows, Session)
            # With windows, partitions whose times differ would displace each other's panes.
            shared = Partials() if topic is not None and windows is None else None
            loops = PartialLoops(flow.chain, states, self._on_error, has_windows=windows is not None)
            backlog = self._columnar_path(flow, step)
            operator = partial(
                PartialAggregate, name, loops, windows, shared=shared, closes_at_once=topic is None, backlog=backlog
            )
            node = flow.records.node.then("aggregate", operator)
            node.changes_keys = changes_keys
            stream = Stream(self._topology, node, key, INTERNAL)
        if topic is not None:
            stream = stream.repartition(name=topic.name)
        stream = self._ordered(stream, step, "events")
        if step.by_time:
            stream = Stream(self._topology, stream.node.then("timestamps", transform(append_timestamps)), key, INTERNAL)
        if step.values is not None:
            assert not isinstance(windows, Session)
            stream = group_values.of_stream(stream, step, windows, self._on_error)

        grouped = stream.group_by_key()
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
        grouped = analytics.regrouped(
            _sortable(flow.records, step),
            lambda key, row: select(key, row) or (None, None),
            internal_key(step.key),
            step.repartition.name,
            self._order(step),
        )
        if step.values is not None:
            grouped = group_values.of_table(grouped, step, self._on_error)
        table = grouped.aggregate(
            states.initial, states.add, states.subtraction(), name=step.store.name, value=INTERNAL
        )
        table.node.is_commutative = not self._environment.keeps_versions
        return table

    def _join(self, step: steps.Join) -> _Flow:
        """A RIGHT join runs as a LEFT join whose sides are swapped."""
        first = self.flow(step.left)
        second = self.flow(step.right)
        if step.kind == "RIGHT":
            first, second = second, first
        joined: Stream[Any, Any] | Table[Any, Any]
        if isinstance(second.records, Stream):
            joined = self._join_streams(step, first, second)
        elif isinstance(first.records, Table):
            joined = self._join_tables(step, first.records, second.records)
        else:
            joined = self._look_up(step, self.stream(first, internal_key(step.key)), second.records)
        return _rows(joined, sum(step.widths), step.key)

    def _look_up(self, step: steps.Join, stream: Stream[Any, Any], table: Table[Any, Any]) -> Stream[Any, Any]:
        warnings = None if step.current else _join_warnings(step, self._environment)
        undated = _has_undated_deletions(step.right)
        buffer = None
        if step.buffer is not None:
            buffer = SortBuffer(step.buffer.name, self._topology, awaits_holds=not step.current)
        if step.index is not None:
            return index_join.join_stream(
                step, stream, table, self._on_error, warnings, has_undated_deletions=undated, buffer=buffer
            )
        if step.grace_ms:
            assert table.store is not None
            history = add_history(
                table.node,
                table.store,
                self._topology,
                grace_ms=step.grace_ms,
                undated=undated,
                by_offset=step.by_offset,
            )
            table.view.history = history
            table.view.stores += (history.versions,)
        if buffer is not None:
            events = buffer.add(stream.node, stream.key_serde, INTERNAL, "events", reads=table.view.stores)
            stream = Stream(self._topology, events, stream.key_serde, INTERNAL)
        node = add_table_lookup(_JOIN_KINDS[step.kind], stream, table, _joiner(step), JoinWindow(), warnings=warnings)
        return Stream(self._topology, node, stream.key_serde, INTERNAL)

    def _join_streams(self, step: steps.Join, first: _Flow, second: _Flow) -> Stream[Any, Any]:
        within = step.within
        assert within is not None
        reach = (within.before_ms, within.after_ms)
        late = step.late
        if step.kind == "RIGHT":
            reach = (within.after_ms, within.before_ms)
            late = late[::-1]
        key = internal_key(step.key)
        sides = (self.stream(first, key), self.stream(second, key))
        window = JoinWindow(within=reach, name=step.name, grace=within.grace_ms, idle=within.idle_ms)
        node = add_stream_join(_JOIN_KINDS[step.kind], sides, _joiner(step), window, eager=within.eager)
        for side, late_of_side in zip(sides, late, strict=False):
            late_rows.divert(side.node, late_of_side)
        return Stream(self._topology, node, key, INTERNAL)

    def _join_tables(self, step: steps.Join, first: Table[Any, Any], second: Table[Any, Any]) -> Table[Any, Any]:
        if step.index is not None or step.versioned:
            first, second = _sortable(first, step), _sortable(second, step)
            sort = self._order(step)
            sort_results = self._sort(step.result_buffer)
            return index_join.join_tables(step, first, second, self._on_error, sort=sort, sort_results=sort_results)
        name = None if step.store is None else step.store.name
        if step.kind == "FULL":
            return first.outer_join(second, _joiner(step), name=name, value=INTERNAL)
        foreign_key = None
        if step.foreign_key is not None:
            foreign_key = _foreign_key_function(step.foreign_key, self._on_error)
            if step.kind == "INNER":
                unreported = _foreign_key_function(step.foreign_key, ignore)
                counting = first.node.then("count null keys", transform(_count_null_keys, unreported))
                counting.value_use = "read"
        join = first.join if step.kind == "INNER" else first.left_join
        return join(second, _joiner(step), foreign_key=foreign_key, name=name, value=INTERNAL)

    def _union(self, step: steps.Union) -> _Flow:
        first, *others = map(self.flow, step.inputs)
        merged = self.stream(first).merge(*map(self.stream, others))
        return _Flow(merged, Chain(head=unpacking(first.width), windowed=step.windowed), first.width, is_plain=True)

    def _extension(
        self, step: steps.Changes | steps.Snapshot | steps.Sort | steps.Analytic | steps.Over | steps.Rank
    ) -> _Flow:
        flow = self.flow(step.input)
        on_error = self._on_error
        match step:
            case steps.Changes():
                changes = self.changes(flow, step.input, coalesce=False)
                chain = replace(flow.chain, head=unpacking(flow.width), links=())
                return _Flow(changes, chain, flow.width, is_plain=True)
            case steps.Snapshot():
                assert isinstance(flow.records, Table)
                return replace(flow, records=bounded.snapshot(flow.records, self.endings))
            case steps.Sort():
                return _rows(bounded.sort_rows(self.stream(flow), step, on_error, self.endings), flow.width)
            case steps.Analytic():
                rows = analytics.append_analytic_columns(self.stream(flow), step, on_error, self._order(step))
                return _rows(rows, flow.width + 1 + len(step.lags))  # With the row's number and its lags.
            case steps.Over():
                rows = over.append_columns(self.stream(flow), step, self._environment, self.endings, self._order(step))
                return _rows(rows, flow.width + step.added_width)
            case steps.Rank(ties=steps.Ties() as kept):
                if isinstance(flow.records, Table):
                    rows = ties.rank_table(
                        _sortable(flow.records, step), row_of(flow.chain, on_error), step, on_error, self._order(step)
                    )
                else:
                    rows = ties.rank_stream(self.stream(flow), step, on_error, self._order(step))
                width = flow.width + 1 + len(kept.rankings)  # With the row's number and its ranks.
                return _Flow(rows, Chain(head=unpacking(width), windowed=kept.windowed), width, is_plain=True)
            case steps.Rank():
                if isinstance(flow.records, Table):
                    rows = analytics.rank_table(
                        _sortable(flow.records, step), row_of(flow.chain, on_error), step, on_error, self._order(step)
                    )
                else:
                    rows = analytics.rank_stream(self.stream(flow), step, on_error, self._order(step))
                return _rows(rows, flow.width + 1)  # With the rank.


def _sortable(table: Table[Any, Any], step: _Ordered) -> Table[Any, Any]:
    """Return an input of a step that regroups it, in a form that the step's buffer can sort."""
    if step.buffer is None:
        return table
    node = with_row_ids(table.node, lambda key, _: table.key_serde.serialize(key))
    return Table(table.topology, node, table.store, view=table.view, serdes=(table.key_serde, table.value_serde))


def _rows(records: Stream[Any, Any] | Table[Any, Any], width: int, key: steps.KeyLayout | None = None) -> _Flow:
    """Return the flow of records whose values are rows already."""
    windowed = key is not None and key.window is not None
    return _Flow(records, Chain(head=unpacking(width), windowed=windowed), width, is_plain=True)


def _select_in_columns(
    backlog: Backlog, select: Callable[[Context, Batch], Batch], context: Context, batch: Batch
) -> Batch:
    results = backlog.results(batch)
    return select(context, batch.deserialized()) if results is None else results


def _join_warnings(step: steps.Join, environment: Environment) -> JoinWarnings:
    names = ", ".join(dict.fromkeys(relation.name for relation in steps.relations_of(step.right)))
    missed_row = (
        f"events have found no row in the join with {names}, because its rows are newer than they are. "
        f"To join the current rows, write {steps.CURRENT_CLAUSE} after the table"
    )
    missing_version = (
        f"events are older than the versions that the join with {names} keeps, and have met its current rows. "
        f"If they are out of order, RECOMPUTE the result with an {steps.JOIN_GRACE} that covers their delay"
    )
    return JoinWarnings(
        on_missed_row=partial(environment.on_warning, missed_row, missed_row),
        on_missing_version=partial(environment.on_warning, missing_version, missing_version),
    )


def _is_read_directly(table: steps.Step) -> bool:
    return not any(isinstance(step, steps.Project) and not _is_scan(step) for step in steps.walk(table))


def _is_scan(step: steps.Step) -> bool:
    """If a query reads a topic several times, a projection selects each reader's columns from the shared scan."""
    return isinstance(step.input if isinstance(step, steps.Project) else step, steps.Scan)


def _has_undated_deletions(table: steps.Step) -> bool:
    """A tombstone has no TIMESTAMP column, and an expiry is overtaken by an update that was out of order."""
    return any(relation.timestamp_column is not None or relation.ttl_ms for relation in steps.relations_of(table))


def _without_windows(has_sessions: bool, context: Context, batch: Batch) -> Batch:
    batch = context.drop_nulls(batch, batch.keys, "null key")
    batch = context.drop_nulls(batch, batch.values, "null value")
    past_end_ms = 0 if has_sessions else 1  # Only a session includes its end.
    timestamps = [key.end - past_end_ms for key in batch.keys]
    return batch.with_keys([key.key for key in batch.keys]).with_timestamps(timestamps)


def _joiner(step: steps.Join) -> Callable[[Any, Any], Sequence[Any]]:
    """Return the function that makes a row of the two sides of a join. A side without a match has only NULLs."""
    left_width, right_width = step.widths
    no_left = (None,) * left_width
    no_right = (None,) * right_width

    def join(left: Sequence[Any] | None, right: Sequence[Any] | None) -> Sequence[Any]:
        return (*(no_left if left is None else left), *(no_right if right is None else right))

    def join_swapped(right: Sequence[Any] | None, left: Sequence[Any] | None) -> Sequence[Any]:
        return (*(no_left if left is None else left), *(no_right if right is None else right))

    return join_swapped if step.kind == "RIGHT" else join


def _foreign_key_function(expression: ir.Expression, on_error: OnError) -> Callable[[Any], Any]:
    """Return the function that gives the key of the right table for a left row, or None if that is NULL."""
    compute = row_function([expression], on_error)

    def foreign_key(row: Sequence[Any]) -> Sequence[Any] | None:
        key = compute(row)
        return None if key[0] is None else key

    return foreign_key


def _count_null_keys(foreign_key: Callable[[Any], Any], context: Context, batch: Batch) -> Batch:
    """Report the rows that an inner join leaves out because their foreign key is NULL."""
    keyless = [index for index, row in enumerate(batch.values) if row is not None and foreign_key(row) is None]
    if keyless:
        context.drop("null key", batch, keyless)
    return batch


def _table_changes(
    current: RowOf, previous: RowOf | None, deletes: bool, keeps_rejected: bool, context: Context, batch: Batch
) -> Batch:
    """Return the changes of the selected rows. With ``previous``, a row that was not selected before is not deleted."""

    def change(key: Any, value: Any, old: Any) -> Any:
        """Return the new row, None for a tombstone, or ``STILL_REJECTED``."""
        row = None if value is None else current(key, value)
        if row is not None:
            return row
        if not deletes:
            return STILL_REJECTED
        was_selected = previous is None or (old is not None and previous(key, old) is not None)
        return None if was_selected else STILL_REJECTED

    batch, rows = context.apply(change, batch, batch.keys, batch.values, batch.old_values or [None] * len(batch))
    if keeps_rejected:
        return batch.with_values(rows)
    unchanged = [index for index, row in enumerate(rows) if row is STILL_REJECTED]
    return batch.with_values(rows).without(unchanged)
