"""Tables, like Kafka Streams' KTable."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Literal

from ottla.formats.serdes import Serde, serde_of
from ottla.streams.dsl.flow import (
    Flow,
    Kind,
    add_source,
    internal_value_serde,
    key_value_store,
    repartitioned,
    serde_or,
    synchronous,
)
from ottla.streams.dsl.processing import add_expiry
from ottla.streams.dsl.stream import Stream
from ottla.streams.durations import Duration, Timestamp, duration_ms
from ottla.streams.errors import TopologyError
from ottla.streams.joins.kind import JoinKind
from ottla.streams.operators import regroup, tables
from ottla.streams.operators.coalesce import Coalesce
from ottla.streams.operators.table_lookup import backdate
from ottla.streams.operators.tables import View
from ottla.streams.processors.ttl import Ttl
from ottla.streams.processors.versioned_tables import DropSuperseded, MaterializeVersions, versioned_view
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.session import SessionStoreSpec
from ottla.streams.stores.suppression import suppression_spec
from ottla.streams.stores.versioned import versioned_spec
from ottla.streams.topology import Node, Source, Topology, check_name, merged
from ottla.streams.values.stored import repartition_key, stored
from ottla.streams.windows.finals import FinalResults
from ottla.streams.windows.suppress import Suppress, Suppression, suppressed_view

if TYPE_CHECKING:
    from ottla.streams.dsl.grouped import GroupedTable


Emit = Literal["update", "coalesced", "final"]


class Table[K, V](Flow[K, V]):
    """The latest value of each key, and the changes to it.

    With a ``name``, the result of an operation is materialized in a store of that name. Without one it is a view: its
    function is called again when a join looks a row up, or when a later operation needs a row's previous value.
    """

    _steps_before = {
        **dict.fromkeys(("to", "sink", "peek", "flat_map", "process"), "to_stream()"),
        **dict.fromkeys(("count", "reduce", "aggregate"), "group_by(...)"),
    }

    def __init__(
        self,
        topology: Topology,
        node: Node,
        store: StoreSpec | None,
        *,
        view: View | None = None,
        serdes: tuple[Serde, Serde] | None = None,
        emit: Emit = "update",
        finals: FinalResults | None = None,
    ) -> None:
        """A table without a ``store`` needs a ``view`` and ``serdes``. ``emit`` is the default of ``to_stream``."""
        if store is not None:
            view, serdes = view or tables.store_view(store), serdes or (store.key, store.value)
        assert view is not None
        assert serdes is not None
        super().__init__(topology, node, *serdes)
        self.store = store
        self.view = view
        self.emit = emit
        self.finals = finals

    def to_stream(self, *, emit: Emit | None = None) -> Stream[K, V]:
        """Return the table's changes as a stream of keys and new values; a deletion is a tombstone (None).

        ``emit="update"`` sends every change. ``"coalesced"``, the default for aggregates, sends only the last change of
        each key per commit while there is a backlog. ``"final"`` sends the last value of each window when it closes.
        """
        node = self.node
        match emit or self.emit:
            case "update":
                node = merged([node])
                node.ends_table = True
            case "coalesced":
                if any(isinstance(store, SessionStoreSpec) for store in self.view.stores):
                    self.view.require_old_values()
                node = node.then("coalesce", partial(Coalesce, self.key_serde))
                node.merges_changes = True
                node.ends_table = True
            case "final" if self.finals is not None:
                node = self.finals.node()
            case "final":
                raise TopologyError(
                    "emit='final' needs a windowed table, or a map or filter of one: other values are never final"
                )
            case _:
                raise TopologyError(f"emit must be 'update', 'coalesced' or 'final', not {emit!r}")
        return Stream(self.topology, node, self.key_serde, self.value_serde)

    def map[W](
        self, function: Callable[[V], W | None], *, name: str | None = None, value: Kind[W] = None
    ) -> Table[K, W]:
        """Replace each value. A result of None deletes the row."""
        return self._derive("map", tables.map_changes, synchronous(function, "value"), serde_or(value), name)

    def filter(self, predicate: Callable[[V], object], *, name: str | None = None) -> Table[K, V]:
        """Keep the rows for whose value ``predicate`` is true. A row that no longer matches is deleted."""
        select = partial(tables.if_matching, synchronous(predicate, "value"))
        if self.view.versions is not None:
            # Each tombstone counts: it supersedes the updates that arrive out of order.
            return self._derive("filter", tables.map_changes, select, self.value_serde, name)
        self.view.require_old_values()
        return self._derive("filter", tables.filter_changes, select, self.value_serde, name)

    def suppress(self, limit: Duration, *, name: str, idle: Duration | None = None) -> Table[K, V]:
        """Hold back the changes of each key for ``limit`` of event time after the first, and then emit the last.

        They wait in the store ``NAME-store``. After ``idle`` without input, event time advances with the wall clock.
        """
        limit_ms = duration_ms(limit, "limit")
        idle_ms = None if idle is None else duration_ms(idle, "idle", minimum_ms=1)
        check_name(name, "a suppression")
        value = stored(self.value_serde)
        store = suppression_spec(f"{name}-store", self.key_serde, value)
        self.topology.claim(store.name, "store")
        rows = self._storable()
        view = suppressed_view(rows.view, store, value)
        suppression = Suppression(limit_ms=limit_ms, idle_ms=idle_ms, store=store, value=value, view=view)
        node = rows.node.then("suppress", partial(Suppress, suppression), writes=[store])
        node.delayed_by = node
        return Table(self.topology, node, None, view=view, serdes=(self.key_serde, self.value_serde))

    def group_by[X](
        self, function: Callable[[V], X | None], *, key: Kind[X], name: str, value: Kind[V] = None
    ) -> GroupedTable[X, V]:
        """Group the rows by a function of their value, repartitioning through the topic ``APP-NAME-repartition``."""
        group_of: Callable[[V], Any] = synchronous(function, "value")
        value = serde_or(value, self.value_serde)
        return self.group_by_pairs(lambda _, row: (group_of(row), row), key=key, name=name, value=value)

    def group_by_pairs[X, W](
        self, function: Callable[[K, V], tuple[X, W]], *, key: Kind[X], name: str, value: Kind[W] = None
    ) -> GroupedTable[X, W]:
        """Like ``group_by``, with a function of key and value that returns the group and the value to aggregate."""
        from ottla.streams.dsl.grouped import GroupedTable  # noqa: PLC0415 - it returns tables

        self.view.require_old_values()
        key, value = serde_or(key), serde_or(value)
        select = synchronous(function, "key", "value")
        node = self._in_order()._step("group_by", regroup.regroup, select, repartition_key(key), stored(value))
        changes: Flow[X, Any] = Flow(self.topology, node, key, regroup.change_serde(stored(value)))
        return GroupedTable(self.topology, repartitioned(changes, name, has_retractions=True), key, value)

    def current(self, *, name: str) -> Table[K, V]:
        """Return a copy of this table that is read to its end before the records of a stream are joined with it.

        ``stream.join(table.current(name="n"), ...)`` gives each record the current row, also one that is newer than the
        record. ``name`` names the copy's repartition topic and store. Its rows have the timestamp 0.
        """
        node = self._in_order()._storable()._step("backdate", backdate)
        source = repartitioned(Flow(self.topology, node, self.key_serde, self.value_serde), name)
        return materialize(Flow(self.topology, source, self.key_serde, self.value_serde), name)

    def join[W, X](
        self,
        other: Table[Any, W],
        function: Callable[[V, W], X],
        *,
        foreign_key: Callable[[V], Any] | None = None,
        name: str | None = None,
        value: Kind[X] = None,
    ) -> Table[K, X]:
        """Inner-join each row with the other table's row of the same key, or of the key that ``foreign_key`` returns.

        A foreign-key join needs a ``name``. Its tables may have different keys and partition counts.
        """
        return self._join(JoinKind.INNER, other, function, foreign_key, name=name, value=value)

    def left_join[W, X](
        self,
        other: Table[Any, W],
        function: Callable[[V, W | None], X],
        *,
        foreign_key: Callable[[V], Any] | None = None,
        name: str | None = None,
        value: Kind[X] = None,
    ) -> Table[K, X]:
        """Like ``join``, and join the rows of this table that have no match with None."""
        return self._join(JoinKind.LEFT, other, function, foreign_key, name=name, value=value)

    def outer_join[W, X](
        self,
        other: Table[K, W],
        function: Callable[[V | None, W | None], X],
        *,
        name: str | None = None,
        value: Kind[X] = None,
    ) -> Table[K, X]:
        """Join the rows of equal keys, and join the rows of either table that have no match with None."""
        return self._join(JoinKind.OUTER, other, function, None, name=name, value=value)

    def _join[X](
        self,
        kind: JoinKind,
        other: Table[Any, Any],
        function: Callable[[Any, Any], X],
        foreign_key: Callable[[V], Any] | None,
        *,
        name: str | None,
        value: Any,
    ) -> Table[K, X]:
        from ottla.streams.dsl import table_joins  # noqa: PLC0415 - it returns tables

        join = table_joins.TableJoinBuilder(
            kind, self._in_order(), other, synchronous(function, "left", "right"), serde_or(value)
        )
        return join.by_primary_key(name) if foreign_key is None else join.by_foreign_key(foreign_key, name)

    def _in_order(self) -> Table[K, V]:
        """Return this table without the out-of-order changes that a versioned one forwards."""
        if (versions := self.view.versions) is None:
            return self
        node = self.node.then("drop out-of-order", partial(DropSuperseded, versions), reads=[versions])
        serdes = self.key_serde, self.value_serde
        return Table(self.topology, node, self.store, view=self.view, serdes=serdes, emit=self.emit)

    def _storable(self) -> Table[K, V]:
        """Return this table without the rows that cannot be serialized, for an operator that buffers or sends them."""
        if self.store is not None:
            return self
        check = partial(tables.if_storable, stored(self.value_serde))
        return self._derive("check rows", tables.storable_changes, check, self.value_serde, None)

    def _derive(
        self, label: str, step: Callable[..., Any], function: Callable[[V], Any], value: Serde, name: str | None
    ) -> Table[K, Any]:
        view = tables.derived_view(self.view, function)
        node = self._step(label, step, function, view)
        table: Table[K, Any] = Table(
            self.topology, node, None, view=view, serdes=(self.key_serde, value), emit=self.emit
        )
        table = table if name is None else materialize(table, name, self.emit)
        table.finals = self.finals and self.finals.derived(function, node)
        return table


def materialize[K, V](
    changes: Flow[K, V],
    name: str,
    emit: Emit = "update",
    *,
    history: Duration | None = None,
    ttl: Duration | Ttl | None = None,
) -> Table[K, V]:
    """Return the table that keeps changes in the store ``name``."""
    if history is not None:
        if ttl is not None:
            raise TopologyError("a table cannot have both history= and ttl=: the latest version of a key never expires")
        return _versioned(changes, name, duration_ms(history, "history"))
    store = key_value_store(changes.topology, name, changes.key_serde, changes.value_serde)
    view = tables.store_view(store)
    view.row_serde = internal_value_serde(changes)
    build = partial(tables.Materialize, store, view, value=view.row_serde, is_derived=isinstance(changes, Table))
    node = changes.node.then("materialize", build, writes=[store])
    return Table(changes.topology, add_expiry(changes.topology, node, view, ttl), store, view=view, emit=emit)


def _versioned[K, V](changes: Flow[K, V], name: str, history_ms: int) -> Table[K, V]:
    changes.topology.claim(name, "store")
    store = versioned_spec(name, changes.key_serde, changes.value_serde, history_ms)
    view = versioned_view(store)
    node = changes.node.then("materialize", partial(MaterializeVersions, store, view), writes=[store])
    return Table(changes.topology, node, store, view=view)


def source_table(
    topology: Topology,
    topic: str,
    key: Any,
    value: Any,
    name: str,
    *,
    timestamp: Callable[[Any], Timestamp] | None = None,
    history: Duration | None = None,
    ttl: Duration | Ttl | None = None,
) -> Table[Any, Any]:
    key, value = serde_of(key), serde_of(value)
    source = Source(label="source", topics=(topic,), key=key, value=value, timestamp=timestamp, is_table=True)
    source.needs_partitioned_keys = True
    return materialize(
        Flow(topology, add_source(topology, source), source.key, source.value), name, history=history, ttl=ttl
    )
