"""Streams and tables that are grouped by key, ready for aggregation."""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, overload

from ottla.formats.serdes import LONG, Serde
from ottla.streams.dsl.aggregations import ReadyAggregations
from ottla.streams.dsl.flow import COUNTS, Flow, Initial, Kind, aggregate_serde, key_value_store, synchronous
from ottla.streams.dsl.processing import add_expiry
from ottla.streams.dsl.table import Table
from ottla.streams.dsl.windowed import (
    CountWindowed,
    SessionWindowed,
    SessionWindowedCogroup,
    TimeWindowed,
    TimeWindowedCogroup,
    check_windows,
)
from ottla.streams.durations import Duration
from ottla.streams.operators.aggregate import COUNT, Aggregate, Aggregator, reducer
from ottla.streams.operators.counting import add_increments
from ottla.streams.operators.hints import checked_aggregator
from ottla.streams.operators.regroup import GroupAggregate, Subtractor
from ottla.streams.operators.tables import store_view
from ottla.streams.processors.ttl import Ttl
from ottla.streams.topology import merged
from ottla.streams.windows.counted import CountWindow
from ottla.streams.windows.definitions import Session, TimeWindows

Inputs = Sequence[tuple[Flow[Any, Any], Aggregator]]
"""The streams that are aggregated into one table, each with its own function."""


class Grouped[K, V](Flow[K, V], ReadyAggregations[K, V]):
    """A stream grouped by key, like Kafka Streams' KGroupedStream. Records without a key or a value are dropped.

    With ``ttl``, an aggregate is deleted when stream time is that far past its newest record.
    """

    def count(self, *, name: str, ttl: Duration | Ttl | None = None) -> Table[K, int]:
        """Count the records of each key, in the store ``name``."""
        increments: Flow[K, int] = Flow(
            self.topology, add_increments(self.topology, self.node, self.key_serde), self.key_serde, LONG
        )
        return aggregated([(increments, Aggregator(int, operator.add))], COUNTS, name, ttl, is_commutative=True)

    def reduce(self, function: Callable[[V, V], V], *, name: str, ttl: Duration | Ttl | None = None) -> Table[K, V]:
        """Combine the values of each key, two at a time."""
        aggregator = checked_aggregator(reducer(synchronous(function, "total", "value")), self.value_serde, name)
        return aggregated([(self, aggregator)], self.value_serde, name, ttl)

    def aggregate[W](
        self,
        initial: Initial[W],
        add: Callable[[W, V], W],
        *,
        name: str,
        value: Kind[W] = None,
        ttl: Duration | Ttl | None = None,
    ) -> Table[K, W]:
        """Aggregate per key: ``add(total, value)`` returns the next total, beginning with ``initial()``.

        ``value`` is the type of the totals. It defaults to JSON, or to ``initial`` if that is a model class, ``set``,
        ``Counter`` or ``Decimal``.
        """
        return self.cogroup(add).aggregate(initial, name=name, value=value, ttl=ttl)

    def cogroup[W](self, add: Callable[[W, V], W]) -> Cogrouped[K, W]:
        """Begin an aggregation of several streams into one table. ``add`` is the function for this stream."""
        return Cogrouped([(self, synchronous(add, "total", "value"))])

    @overload
    def window(self, windows: Session) -> SessionWindowed[K, V]: ...
    @overload
    def window(self, windows: TimeWindows) -> TimeWindowed[K, V]: ...
    @overload
    def window(self, windows: CountWindow) -> CountWindowed[K, V]: ...
    def window(
        self, windows: Session | TimeWindows | CountWindow
    ) -> SessionWindowed[K, V] | TimeWindowed[K, V] | CountWindowed[K, V]:
        """Aggregate per key and window, such as ``Tumbling``, ``Hopping``, ``Session`` or ``CountWindow``."""
        check_windows(windows)
        if isinstance(windows, CountWindow):
            return CountWindowed(self, windows)
        if isinstance(windows, Session):
            return SessionWindowed(self, windows)
        return TimeWindowed(self, windows)

    def _records(self) -> Flow[K, V]:
        return self

    def _reduce_values(
        self, values: Flow[Any, Any], combine: Callable[[Any, Any], Any], name: str, ttl: Duration | Ttl | None
    ) -> Table[K, Any]:
        return aggregated([(values, reducer(combine))], values.value_serde, name, ttl)


class Cogrouped[K, W]:
    """Several co-partitioned streams that are aggregated into one table, each with its own function."""

    def __init__(self, members: Sequence[tuple[Grouped[K, Any], Callable[[W, Any], W]]]) -> None:
        self._members = members

    def cogroup[X](self, other: Grouped[K, X], add: Callable[[W, X], W]) -> Cogrouped[K, W]:
        """Add another stream."""
        self._members[0][0]._check_application(other)
        return Cogrouped([*self._members, (other, synchronous(add, "total", "value"))])

    def aggregate(
        self, initial: Initial[W], *, name: str, value: Kind[W] = None, ttl: Duration | Ttl | None = None
    ) -> Table[K, W]:
        """Return the table of totals, each beginning with ``initial()``."""
        serde = aggregate_serde(value, synchronous(initial))
        inputs = [(flow, checked_aggregator(Aggregator(initial, add), serde, name)) for flow, add in self._members]
        return aggregated(inputs, serde, name, ttl)

    @overload
    def window(self, windows: Session) -> SessionWindowedCogroup[K, W]: ...
    @overload
    def window(self, windows: TimeWindows) -> TimeWindowedCogroup[K, W]: ...
    def window(self, windows: Session | TimeWindows) -> SessionWindowedCogroup[K, W] | TimeWindowedCogroup[K, W]:
        """Aggregate per key and window, as ``Grouped.window`` does."""
        check_windows(windows, allows_count=False)
        if isinstance(windows, Session):
            return SessionWindowedCogroup(self._members, windows)
        return TimeWindowedCogroup(self._members, windows)


class GroupedTable[K, V](Flow[K, V]):
    """The rows of a table by group. When a row changes, its old value is subtracted, and its new one added."""

    def count(self, *, name: str) -> Table[K, int]:
        """Count the rows of each group, in the store ``name``."""
        return self._aggregate(COUNT, lambda count, _: count - 1, COUNTS, name)

    def reduce(self, add: Callable[[V, V], V], subtract: Callable[[V, V], V], *, name: str) -> Table[K, V]:
        """Combine the rows of each group, two at a time."""
        return self._aggregate(
            reducer(synchronous(add, "total", "value")), subtract, self.value_serde, name, reduces=True
        )

    def aggregate[W](
        self,
        initial: Initial[W],
        add: Callable[[W, V], W],
        subtract: Callable[[W, V], W],
        *,
        name: str,
        value: Kind[W] = None,
    ) -> Table[K, W]:
        """Aggregate per group: ``add(total, row)`` and ``subtract(total, row)`` return the next total."""
        aggregator = Aggregator(synchronous(initial), synchronous(add, "total", "value"))
        return self._aggregate(aggregator, subtract, aggregate_serde(value, initial), name)

    def _aggregate(
        self,
        aggregator: Aggregator,
        subtract: Callable[[Any, Any], Any],
        value: Serde,
        name: str,
        *,
        reduces: bool = False,
    ) -> Table[K, Any]:
        build = partial(GroupAggregate, subtractor=Subtractor(synchronous(subtract, "total", "value"), reduces))
        inputs = [(self, checked_aggregator(aggregator, value, name))]
        return aggregated(inputs, value, name, is_commutative=True, build=build)


def aggregated(
    inputs: Inputs,
    value: Serde,
    name: str,
    ttl: Duration | Ttl | None = None,
    *,
    is_commutative: bool = False,
    build: Callable[..., Aggregate] = Aggregate,
) -> Table[Any, Any]:
    """Return the table of aggregates in the store ``name``. ``is_commutative``: the order of records is irrelevant."""
    first = inputs[0][0]
    store = key_value_store(first.topology, name, first.key_serde, value)
    view = store_view(store)
    nodes = [
        flow.node.then("aggregate", partial(build, aggregator, store, view), writes=[store])
        for flow, aggregator in inputs
    ]
    for node in nodes:
        node.is_commutative = is_commutative
        node.deletes_erased_keys = build is Aggregate
    node = add_expiry(first.topology, nodes[0] if len(nodes) == 1 else merged(nodes), view, ttl)
    return Table(first.topology, node, store, view=view, emit="coalesced")
