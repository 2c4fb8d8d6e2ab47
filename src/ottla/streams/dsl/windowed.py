"""Streams that are grouped by key and window, ready for aggregation."""

from __future__ import annotations

import operator
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, overload

from msgspec.structs import replace

from ottla.formats.serdes import LONG, STRING, Serde
from ottla.streams.batch import Batch
from ottla.streams.dsl.aggregations import Expiry, ReadyAggregations
from ottla.streams.dsl.flow import COUNTS, Flow, Initial, Kind, aggregate_serde, key_value_store, synchronous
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
from ottla.streams.values.stored import stored
from ottla.streams.windows.aggregate import WindowAggregate, WindowedAggregation
from ottla.streams.windows.closing import committed_close_time
from ottla.streams.windows.counted import (
    CountAggregate,
    CountAggregation,
    Counted,
    CountWindow,
    open_windows_serde,
    open_windows_view,
)
from ottla.streams.windows.definitions import FixedWindows, Session, Sliding, TimeWindows
from ottla.streams.windows.finals import FinalResults
from ottla.streams.windows.fixed import FixedWindower
from ottla.streams.windows.keys import Windowed
from ottla.streams.windows.sessions import SessionWindower
from ottla.streams.windows.sliding import SlidingWindower
from ottla.streams.windows.windower import Late, Windower

Add = Callable[[Any, Any], Any]
Members = Sequence[tuple[Flow[Any, Any], Add]]
"""The streams that are aggregated into one table, each with its own function."""


class _WindowedStream[R, V](ReadyAggregations[R, V]):
    """The aggregations that are the same for all kinds of windows."""

    def __init__(self, stream: Flow[Any, V], windows: TimeWindows | Session | CountWindow) -> None:
        self._stream = stream
        self._windows = windows

    def count(self, *, name: str) -> Table[R, int]:
        """Count the records of each key and window, in the store ``name``."""
        stream = self._stream
        windows = self._windows
        if not isinstance(windows, FixedWindows):
            return _aggregated([(stream, COUNT.add)], windows, COUNT.initial, COUNTS, name, merge=operator.add)

        def same_windows(timestamp: int, processor_metadata: Mapping[str, int]) -> range:
            _, timestamps = windows.starts_at(timestamp)
            close_time = committed_close_time(name, processor_metadata)
            return timestamps if close_time is None or close_time < timestamps.stop else range(0)

        node = add_increments(stream.topology, stream.node, stream.key_serde, same_windows)
        increments: Flow[Any, int] = Flow(stream.topology, node, stream.key_serde, LONG)
        return _aggregated([(increments, operator.add)], windows, COUNT.initial, COUNTS, name)

    def reduce(self, function: Callable[[V, V], V], *, name: str) -> Table[R, V]:
        """Combine the values of each key and window, two at a time. The function also merges sessions."""
        return self._reduce_values(self._stream, synchronous(function, "total", "value"), name, None)

    def _records(self) -> Flow[Any, V]:
        return self._stream

    def _reduce_values(self, values: Flow[Any, Any], combine: Add, name: str, ttl: Expiry) -> Table[R, Any]:
        if ttl is not None:
            raise TopologyError("ttl= is for aggregations without windows: windows expire by themselves")
        reducing = reducer(combine)
        members = [(values, reducing.add)]
        return _aggregated(members, self._windows, reducing.initial, values.value_serde, name, merge=reducing.add)


class _UnmergedWindows[R, V](_WindowedStream[R, V]):
    """A grouped stream in windows that are never merged."""

    def aggregate[W](
        self, initial: Initial[W], add: Callable[[W, V], W], *, name: str, value: Kind[W] = None
    ) -> Table[R, W]:
        """Aggregate per key and window, as ``Grouped.aggregate`` does per key."""
        members = [(self._stream, synchronous(add, "total", "value"))]
        return _aggregated(members, self._windows, initial, aggregate_serde(value, initial), name)


class TimeWindowed[K, V](_UnmergedWindows[Windowed[K], V]):
    """A grouped stream in tumbling, hopping, sliding or calendar windows."""


class CountWindowed[K, V](_UnmergedWindows[Counted[K], V]):
    """A grouped stream in count windows."""


class SessionWindowed[K, V](_WindowedStream[Windowed[K], V]):
    """A grouped stream in session windows."""

    @overload  # mypy cannot infer the total from ``set`` and ``set.union``, which are both generic.
    def aggregate(
        self,
        initial: type[set[Any]],
        add: Callable[[set[Any], V], set[Any]],
        merge: Callable[[set[Any], set[Any]], set[Any]],
        *,
        name: str,
        value: Kind[set[Any]] = None,
    ) -> Table[Windowed[K], set[Any]]: ...
    @overload
    def aggregate[W](
        self,
        initial: Initial[W],
        add: Callable[[W, V], W],
        merge: Callable[[W, W], W],
        *,
        name: str,
        value: Kind[W] = None,
    ) -> Table[Windowed[K], W]: ...
    def aggregate(
        self, initial: Callable[[], Any], add: Add, merge: Add, *, name: str, value: Any = None
    ) -> Table[Windowed[K], Any]:
        """Aggregate per key and session. ``merge`` combines two totals; ``initial()`` must be neutral for it."""
        members = [(self._stream, synchronous(add, "total", "value"))]
        return _aggregated(members, self._windows, initial, aggregate_serde(value, initial), name, merge=merge)


class TimeWindowedCogroup[K, W]:
    """Several grouped streams in the same tumbling, hopping, sliding or calendar windows."""

    def __init__(self, members: Members, windows: TimeWindows) -> None:
        self._members = members
        self._windows = windows

    def aggregate(self, initial: Initial[W], *, name: str, value: Kind[W] = None) -> Table[Windowed[K], W]:
        """Return the table of totals per key and window, each beginning with ``initial()``."""
        return _aggregated(self._members, self._windows, initial, aggregate_serde(value, initial), name)


class SessionWindowedCogroup[K, W]:
    """Several grouped streams in the same sessions."""

    def __init__(self, members: Members, windows: Session) -> None:
        self._members = members
        self._windows = windows

    def aggregate(
        self, initial: Initial[W], merge: Callable[[W, W], W], *, name: str, value: Kind[W] = None
    ) -> Table[Windowed[K], W]:
        """Return the table of totals per key and session. ``merge`` combines two totals."""
        return _aggregated(self._members, self._windows, initial, aggregate_serde(value, initial), name, merge=merge)


def check_windows(windows: object, *, allows_count: bool = True) -> None:
    if not isinstance(windows, FixedWindows | Sliding | Session | CountWindow):
        raise TopologyError(
            "window() takes Tumbling, Hopping, Sliding, Session, Calendar or CountWindow, such as Tumbling('5m'), "
            f"not {windows!r}"
        )
    if isinstance(windows, CountWindow) and not allows_count:
        raise TopologyError("a cogroup has no count windows: merge the streams, and group the result")


def _aggregated(
    members: Members,
    windows: TimeWindows | Session | CountWindow,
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
    if isinstance(windows, CountWindow):
        return _counted(first, windows, aggregator, value, name)
    key = first.key_serde
    retention_ms = windows.retention_ms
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
        return typed(context.stores[name], context.processor_metadata).find

    view = View(stores=(store,), lookup=lookup)
    writes: list[StoreSpec] = [store]
    idle_store = None
    if windows.idle_ms is not None:
        idle_store = key_value_store(first.topology, f"{name}-idle", STRING, LONG)
        writes.append(idle_store)
    node = records.then("aggregate", lambda *task: WindowAggregate(aggregation, *task), writes=writes)
    node.has_windows = True
    node.grace_ms = windows.grace_ms
    finals = FinalResults.of(node, name)
    finals.closed.delayed_by = node
    aggregation = WindowedAggregation(
        windows=windows,
        aggregator=aggregator,
        windower=windower,
        store=store,
        idle_store=idle_store,
        view=view,
        finals=finals,
    )
    serdes = windows.serde(key), value
    return Table(first.topology, finals.updates, store, view=view, serdes=serdes, emit="coalesced", finals=finals)


def _counted(
    stream: Flow[Any, Any], windows: CountWindow, aggregator: Aggregator, value: Serde, name: str
) -> Table[Any, Any]:
    """Return the table of count windows. Its store has other keys than the table, so the table is a view of it."""
    shape = f"windows of {windows.size} records that advance by {windows.advance}"
    store = StoreSpec(name=name, key=stream.key_serde, value=open_windows_serde(stored(value)), windows=shape)
    view = open_windows_view(store)
    node = stream.node.then("aggregate", lambda *task: CountAggregate(aggregation, *task), writes=[store])
    finals = FinalResults.of(node, name)
    aggregation = CountAggregation(windows=windows, aggregator=aggregator, store=store, view=view, finals=finals)
    serdes = windows.serde(stream.key_serde), value
    return Table(stream.topology, finals.updates, None, view=view, serdes=serdes, emit="coalesced", finals=finals)


def _cogrouped(members: Members) -> tuple[Node, Add]:
    """Merge streams, so that they share a close time. Return their node, and the function that adds its values."""
    nodes = [stream._step("cogroup", _with_function, add) for stream, add in members]
    return merged(nodes), lambda aggregate, value: value[0](aggregate, value[1])


def _with_function(add: Add, _: Context, batch: Batch) -> Batch:
    return batch.with_values([None if value is None else (add, value) for value in batch.values])
