"""Adds the nodes, stores and topics of a join of two tables to the topology."""

from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from ottla.formats.serdes import BYTES, Serde
from ottla.streams.dsl.flow import add_source, key_value_store, synchronous
from ottla.streams.dsl.table import Table, materialize
from ottla.streams.errors import TopologyError
from ottla.streams.joins import foreign_key as steps
from ottla.streams.joins.fan_out import NotifySubscribers
from ottla.streams.joins.foreign_key import ForeignKeyJoin, ResponseWriter
from ottla.streams.joins.kind import LEFT, RIGHT, JoinKind, other_side
from ottla.streams.joins.primary_key import Hold, JoinSide, Release, TableJoin
from ottla.streams.joins.subscriptions import SUBSCRIPTION, response_serde
from ottla.streams.operators.sinks import TopicWriter
from ottla.streams.operators.stateless import transform
from ottla.streams.operators.tables import View, store_view
from ottla.streams.topology import Node, Sink, Source, check_name, merged, walk
from ottla.streams.values.stored import stored


class TableJoinBuilder:
    """The arguments that joins by primary key and by foreign key have in common."""

    def __init__(
        self, kind: JoinKind, left: Table[Any, Any], right: object, joiner: Callable[[Any, Any], Any], value: Serde
    ) -> None:
        if not isinstance(right, Table):
            raise TopologyError(
                f"a table can only be joined with a table, not with a {type(right).__name__}: "
                "use stream.join(table), or stream.to_table()"
            )
        left._check_application(right)
        self._kind = kind
        self._left = left
        self._right: Table[Any, Any] = right._in_order()
        self._joiner = joiner
        self._value = value
        self._topology = left.topology

    def by_primary_key(self, name: str | None) -> Table[Any, Any]:
        left, right, kind = self._left, self._right, self._kind
        if mismatch := left._key_mismatch(right):
            raise TopologyError(f"{mismatch}. To join by a field of the left table's values, pass foreign_key=")
        join = TableJoin(kind=kind, joiner=self._joiner, key=left.key_serde, sides=(left.view, right.view))
        view = View(stores=(*left.view.stores, *right.view.stores), lookup=join.lookup, parents=join.sides)
        result = merged(
            table.node.then(kind.value, partial(JoinSide, side, join, view), reads=join.sides[other_side(side)].stores)
            for side, table in ((LEFT, left), (RIGHT, right))
        )
        forks = self._forks(result)
        for fork in forks:
            hold = Node(label="hold", build=partial(Hold, join, view), reads=view.stores, children=[result])
            release = Node(label="release", build=partial(Release, join, view), reads=view.stores, children=[result])
            hold.value_use = "none"
            release.value_use = "none"
            fork.children = [hold, *fork.children, release]
        for side in (LEFT, RIGHT):
            if forks or kind.keeps_unmatched(side):
                join.sides[side].require_old_values()
        table: Table[Any, Any] = Table(self._topology, result, None, view=view, serdes=(left.key_serde, self._value))
        return table if name is None else materialize(table, name)

    def by_foreign_key(self, foreign_key: Callable[[Any], Any], name: str | None) -> Table[Any, Any]:
        if name is None:
            raise TopologyError("a foreign-key join needs name=: its stores and topics are named after it")
        self._right = self._right._storable()
        topology, left, right = self._topology, self._left, self._right
        result = key_value_store(topology, name, left.key_serde, self._value)
        if left.store is None or left.store.layout is not None:
            # Subscriptions hold the hash of stored bytes: serializing a value again need not give the same ones.
            left = materialize(left, f"{name}-left-store")
        assert left.store is not None
        left.view.require_old_values()
        join = ForeignKeyJoin(
            kind=self._kind,
            joiner=self._joiner,
            foreign_key=synchronous(foreign_key, "value"),
            left=left.store,
            left_value=left.view.row_serde or stored(left.store.value),
            right=right.view,
            right_key=right.key_serde,
            subscriptions=key_value_store(topology, f"{name}-subscription-store", BYTES, SUBSCRIPTION),
            result=result,
            result_view=store_view(result),
        )
        return Table(topology, self._exchange(join, left.node, name), result, view=join.result_view)

    def _exchange(self, join: ForeignKeyJoin, left: Node, name: str) -> Node:
        """Send subscriptions from the left table to the right one, and responses back. Return the results' node."""
        right, serde = self._right, response_serde(stored(self._right.value_serde))
        prefix = f"{self._topology.name}-{name}-subscription"
        topic = f"{prefix}-registration-topic"
        sink = Sink(
            topic=topic, build=partial(TopicWriter, topic, join.right_key, SUBSCRIPTION), exchange="subscription"
        )
        subscribed = left.then("subscribe", transform(steps.subscribe, join))
        subscribed.value_use = "read"  # A copy of a row may have other bytes, as a set has in another order.
        registered = self._through(subscribed, sink, join.right_key, SUBSCRIPTION).then(
            "register", transform(steps.register, join), writes=[join.subscriptions], reads=right.view.stores
        )
        notify = partial(NotifySubscribers, join, stored(right.value_serde))
        notified = right.node.then("notify", notify, reads=[join.subscriptions])
        topic = f"{prefix}-response-topic"
        sink = Sink(topic=topic, build=partial(ResponseWriter, topic, serde), exchange="response")
        return self._through(merged([registered, notified]), sink, join.left.key, serde).then(
            self._kind.value, transform(steps.resolve, join), writes=[join.result], reads=[join.left]
        )

    def _through(self, node: Node, sink: Sink, key: Serde, value: Serde) -> Source:
        """Write a node's results to an internal topic. Return the source that reads them back."""
        check_name(sink.topic, "an internal topic")
        source = add_source(self._topology, Source(label="source", topics=(sink.topic,), key=key, value=value))
        node.children.append(replace(sink, label="sink", repartition=True, reader=source))
        return source

    def _forks(self, result: Node) -> list[Node]:
        """Return the nodes that forward one record to both tables, on different paths."""
        descendants = {node: set(walk([node])) for node in walk(self._topology.sources)}
        return [
            node
            for node, reached in descendants.items()
            if {self._left.node, self._right.node} <= reached
            and sum(result in descendants[child] for child in node.children) > 1
        ]
