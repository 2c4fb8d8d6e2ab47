"""Streams that are grouped by key and window, ready for aggregation."""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Generic, TypeVar

from msgspec.structs import replace

from ottla.formats.serdes import LONG, STRING, Serde
from ottla.streams.batch import Batch
from ottla.streams.dsl.flow import Flow, aggregate_serde, key_value_store, synchronous
from ottla.streams.dsl.table import Table
from ottla.streams.errors import TopologyError
from ottla.streams.operators.aggregate import COUNT, Aggregator, reducer
from ottla.streams.operators.context import Context
from ottla.streams.operators.counting import add_increments
from ottla.streams.operators.hints import checked_aggregator
from ottla.streams.operators.tables import Lookup, View
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import SegmentedSpec, SegmentedStore
from ottla.streams.stores.session import SessionStore, session_store_spec
from ottla.streams.stores.window import WindowStore, window_store_spec
from ottla.streams.topology import Node, merged
from ottla.streams.windows.aggregate import WindowAggregate, WindowedAggregation
from ottla.streams.windows.definitions import FixedWindows, Session, Sliding, TimeWindows
from ottla.streams.windows.finals import FinalResults
from ottla.streams.windows.fixed import FixedWindower
from ottla.streams.windows.keys import Windowed
from ottla.streams.windows.sessions import SessionWindower
from ottla.streams.windows.sliding import SlidingWindower
from ottla.streams.windows.windower import Late, Windower

K = TypeVar("K")
V = TypeVar("V")
W = TypeVar("W")

Add = Callable[[Any, Any], Any]
Members = Sequence[tuple[Flow[Any, Any], Add]]
"""The streams that are aggregated into one table, each with its own function."""


class _WindowedStream(Generic[K, V]):
    """The aggregations that are the same for all kinds of windows."""

    def __init__(self, stream: Flow[K, V], windows: TimeWindows | Session) -> None:
        self._stream = stream
        self._windows = windows

    def count(self, *, name: str) -> Table[Windowed[K], int]:
        """Count the records of each key and window, in the store ``name``."""
        stream, windows, add = self._stream, self._windows, COUNT.add
        if isinstance(windows, FixedWindows):
            node = add_increments(
                stream.topology, stream.node, stream.key_serde, lambda time: windows.starts_at(time)[1]
            )
            stream, add = Flow(stream.topology, node, stream.key_serde, LONG), operator.add
        return _aggregated([(stream, add)], windows, COUNT.initial, LONG, name, merge=operator.add)

    def reduce(self, function: Callable[[V, V], V], *, name: str) -> Table[Windowed[K], V]:
        """Combine the values of each key and window, two at a time. The function also merges sessions."""
        reducing, value = reducer(synchronous(function, "total", "value")), self._stream.value_serde
        members = [(self._stream, reducing.add)]
        return _aggregated(members, self._windows, reducing.initial, value, name, merge=reducing.add)


class TimeWindowed(_WindowedStream[K, V]):
    """A grouped stream in tumbling, hopping, sliding or calendar windows."""

    def aggregate(
        self, initial: Callable[[], W], add: Callable[[W, V], W], *, name: str, value: Any = None
    ) -> Table[Windowed[K], W]:
        """Aggregate per key and window, as ``Grouped.aggregate`` does per key."""
        members = [(self._stream, synchronous(add, "total", "value"))]
        return _aggregated(members, self._windows, initial, aggregate_serde(value, initial), name)


class SessionWindowed(_WindowedStream[K, V]):
    """A grouped stream in session windows."""

    def aggregate(
        self,
        initial: Callable[[], W],
        add: Callable[[W, V], W],
        merge: Callable[[W, W], W],
        *,
        name: str,
        value: Any = None,
    ) -> Table[Windowed[K], W]:
        """Aggregate per key and session. ``merge`` combines two totals; ``initial()`` must be neutral for it."""
        members = [(self._stream, synchronous(add, "total", "value"))]
        return _aggregated(members, self._windows, initial, aggregate_serde(value, initial), name, merge=merge)


class TimeWindowedCogroup(Generic[K, W]):
    """Several grouped streams in the same tumbling, hopping, sliding or calendar windows."""

    def __init__(self, members: Members, windows: TimeWindows) -> None:
        self._members = members
        self._windows = windows

    def aggregate(self, initial: Callable[[], W], *, name: str, value: Any = None) -> Table[Windowed[K], W]:
        """Return the table of totals per key and window, each beginning with ``initial()``."""
        return _aggregated(self._members, self._windows, initial, aggregate_serde(value, initial), name)


class SessionWindowedCogroup(Generic[K, W]):
    """Several grouped streams in the same sessions."""

    def __init__(self, members: Members, windows: Session) -> None:
        self._members = members
        self._windows = windows

    def aggregate(
        self, initial: Callable[[], W], merge: Callable[[W, W], W], *, name: str, value: Any = None
    ) -> Table[Windowed[K], W]:
        """Return the table of totals per key and session. ``merge`` combines two totals."""
        return _aggregated(self._members, self._windows, initial, aggregate_serde(value, initial), name, merge=merge)


def check_windows(windows: object) -> None:
    if not isinstance(windows, FixedWindows | Sliding | Session):
        raise TopologyError(
            f"window() takes Tumbling, Hopping, Sliding, Session or Calendar, such as Tumbling('5m'), not {windows!r}"
        )


def _aggregated(
    members: Members,
    windows: TimeWindows | Session,
    initial: Callable[[], Any],
    value: Serde,
    name: str,
    *,
    merge: Add | None = None,
) -> Table[Any, Any]:
    """Return the windowed table in the store ``name``. Sessions need ``merge``."""
    first = members[0][0]
    first.topology.claim(name, "store")
    records, add = (first.node, members[0][1]) if len(members) == 1 else _cogrouped(members)
    aggregator = checked_aggregator(Aggregator(synchronous(initial), add), value, name)
    key, retention_ms = first.key_serde, windows.retention_ms
    store: SegmentedSpec
    windower: Callable[[SegmentedStore, Late], Windower]
    if isinstance(windows, Session):
        assert merge is not None
        store = session_store_spec(name, key, value, retention_ms=retention_ms)
        windower = partial(SessionWindower, windows, aggregator, synchronous(merge, "total", "other_total"))
    else:
        spec = partial(window_store_spec, name, key, value, end_of=windows.end_of, retention_ms=retention_ms)
        if isinstance(windows, FixedWindows):
            store, windower = spec(time_ordered=True), partial(FixedWindower, windows, aggregator)
        else:
            assert isinstance(windows, Sliding)
            store, windower = spec(), partial(SlidingWindower, windows, aggregator)
    store = replace(store, windows=windows.describe())

    def lookup(context: Context) -> Lookup:
        typed = SessionStore if isinstance(windows, Session) else WindowStore
        return typed(context.stores[name], context.marks).find

    view = View(stores=(store,), lookup=lookup)
    writes: list[StoreSpec] = [store]
    idle_store = None
    if windows.idle_ms is not None:
        idle_store = key_value_store(first.topology, f"{name}-idle", STRING, LONG)
        writes.append(idle_store)
    node = records.then("aggregate", lambda *task: WindowAggregate(aggregation, *task), writes=writes)
    node.has_windows = True
    finals = FinalResults.of(node, name)
    aggregation = WindowedAggregation(
        windows=windows, windower=windower, store=store, idle_store=idle_store, view=view, finals=finals
    )
    serdes = windows.serde(key), value
    return Table(first.topology, finals.updates, store, view=view, serdes=serdes, emit="coalesced", finals=finals)


def _cogrouped(members: Members) -> tuple[Node, Add]:
    """Merge streams, so that they share a close time. Return their node, and the function that adds its values."""
    nodes = [stream._step("cogroup", _with_function, add) for stream, add in members]
    return merged(nodes), lambda aggregate, value: value[0](aggregate, value[1])


def _with_function(add: Add, _: Context, batch: Batch) -> Batch:
    return batch.with_values([None if value is None else (add, value) for value in batch.values])
