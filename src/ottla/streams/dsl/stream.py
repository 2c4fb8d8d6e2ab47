"""Record streams, like Kafka Streams' KStream."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from types import UnionType
from typing import TYPE_CHECKING, Any, overload

from ottla.formats.serdes import JSON, Serde, serde_of
from ottla.runtime.logging import get_logger
from ottla.streams.batch import Batch, Record
from ottla.streams.dsl import processing
from ottla.streams.dsl.flow import (
    COUNTS,
    Flow,
    Kind,
    add_source,
    output_value_serde,
    repartitioned,
    serde_or,
    synchronous,
)
from ottla.streams.dsl.global_table import GlobalTable
from ottla.streams.dsl.stream_joins import JoinWindow, Within, add_stream_join, add_table_lookup, logged_warnings
from ottla.streams.durations import Duration, Timestamp
from ottla.streams.errors import TopologyError
from ottla.streams.joins.kind import JoinKind
from ottla.streams.operators import stateless
from ottla.streams.operators.batch_map import BatchFunction
from ottla.streams.operators.sinks import TopicRouter, TopicWriter
from ottla.streams.processors.processor import Processor
from ottla.streams.processors.stores import StoreDefinition
from ottla.streams.processors.ttl import Ttl
from ottla.streams.registry_formats import output_serde
from ottla.streams.topology import DynamicSink, Node, Sink, Source, Topology, check_name, merged

if TYPE_CHECKING:
    from ottla.streams.dsl.grouped import Grouped
    from ottla.streams.dsl.table import Table

log = get_logger(__name__)


class Stream[K, V](Flow[K, V]):
    """A stream of independent records.

    ``key=`` and ``value=`` of a method are the types of its results, which matter where those are stored or written.
    They default to JSON. Timestamps and headers pass through, except the headers that name registered schemas.
    """

    _steps_before = dict.fromkeys(
        ("count", "sum", "mean", "min", "max", "collect", "reduce", "aggregate", "cogroup", "window"), "group_by_key()"
    )

    def __init__(self, topology: Topology, node: Node, key: Serde, value: Serde, *, rekeyed: bool = False) -> None:
        super().__init__(topology, node, key, value)
        self.rekeyed = rekeyed
        """Whether keys were changed, so that equal ones may be in different partitions."""

    # Values

    @overload
    def map[W](self, function: Callable[[V], W], *, value: UnionType | None = None) -> Stream[K, W]: ...
    @overload
    def map[W](self, function: Callable[[V], W | None], *, value: type[W] | Serde[W]) -> Stream[K, W]: ...
    def map(self, function: Callable[[V], Any], *, value: Any = None) -> Stream[K, Any]:
        """Replace each value."""
        return self._next(self._step("map", stateless.map_values, synchronous(function, "value")), serde_or(value))

    def map_async[W](
        self,
        function: Callable[[V], Awaitable[W]],
        *,
        concurrency: int = 16,
        timeout: Duration | None = None,
        retries: int = 5,
        value: Kind[W] = None,
    ) -> Stream[K, W]:
        """Replace each value by the result of an asynchronous function, in the order of the input.

        Up to ``concurrency`` calls run at a time. One that exceeds ``timeout`` is cancelled, as a retriable error.
        After a retriable error, a call is repeated up to ``retries`` times.
        """
        return self._next(processing.add_async_map(self, function, concurrency, timeout, retries), serde_or(value))

    def filter(self, predicate: Callable[[V], object]) -> Stream[K, V]:
        """Keep the records for whose value ``predicate`` is true."""
        return self._next(
            self._step("filter", stateless.filter_values, synchronous(predicate, "value")), self.value_serde
        )

    def flat_map[W](self, function: Callable[[V], Iterable[W]], *, value: Kind[W] = None) -> Stream[K, W]:
        """Replace each record by one for each value that ``function`` returns, with the same key."""
        return self._next(self._step("flat_map", stateless.flat_map, synchronous(function, "value")), serde_or(value))

    def peek(self, function: Callable[[V], object]) -> Stream[K, V]:
        """Call a function with each value, for its side effect."""
        return self._next(self._step("peek", stateless.peek, synchronous(function, "value")), self.value_serde)

    def records(self) -> Stream[K, Record[K, V]]:
        """Replace each value by its whole ``Record``, so that functions see key, timestamp, headers and position."""
        return self._next(self._step("records", stateless.as_records), JSON)

    def map_batch(self, step: Callable[[Batch], Batch], *, key: Any = None, value: Any = None) -> Stream[Any, Any]:
        """Replace whole batches: columns of keys, values and timestamps of equal length, as lists or arrays.

        New keys must be repartitioned before a join or an aggregation; otherwise the first raises ``TopologyError``.
        """
        key = serde_or(key, self.key_serde)
        function = synchronous(step, "batch")
        spec = BatchFunction(label="map_batch", function=function, key_before=self.key_serde, key_after=key)
        node = processing.add_batch_function(self, spec)
        return Stream(self.topology, node, key, serde_or(value), rekeyed=self.rekeyed)

    @overload
    def map_arrow[W](
        self, function: Callable[[Any], Any], *, schema: Any = None, value: type[W] | Serde[W]
    ) -> Stream[K, W]: ...
    @overload
    def map_arrow(self, function: Callable[[Any], Any], *, schema: Any = None, value: Any = None) -> Stream[K, Any]: ...
    def map_arrow(self, function: Callable[[Any], Any], *, schema: Any = None, value: Any = None) -> Stream[K, Any]:
        """Replace the values of whole batches by a function of a ``pyarrow.Table``. It needs ``ottla[arrow]``.

        The table has a column for each field of the values, or of ``schema``, and the column ``_row``. The function
        returns an array or a table with a row for each one. To drop or repeat rows, it keeps ``_row`` in its table.
        Rows become dictionaries, or objects if ``value`` is a dataclass, a ``Struct`` or a pydantic model.
        """
        return self._next(processing.add_arrow_function(self, function, schema, value), serde_or(value))

    # Keys

    def map_pairs[X, W](
        self, function: Callable[[K, V], tuple[X, W]], *, key: Kind[X] = None, value: Kind[W] = None
    ) -> Stream[X, W]:
        """Replace each key and value. ``repartition`` or ``group_by`` then partition by the new keys."""
        node = self._step("map_pairs", stateless.map_pairs, synchronous(function, "key", "value"))
        return Stream(self.topology, node, serde_or(key), serde_or(value), rekeyed=True)

    def map_record[X, W](
        self, function: Callable[[Record[K, V]], Record[X, W]], *, key: Kind[X] = None, value: Kind[W] = None
    ) -> Stream[X, W]:
        """Replace each record: key, value, timestamp and headers. The types default to the current ones."""
        node = self._step("map_record", stateless.map_records, synchronous(function, "record"))
        key, value = serde_or(key, self.key_serde), serde_or(value, self.value_serde)
        return Stream(self.topology, node, key, value, rekeyed=True)

    def select_key[X](self, function: Callable[[V], X | None], *, key: Kind[X]) -> Stream[X, V]:
        """Replace each key by a function of the value, without repartitioning."""
        node = self._step("select_key", stateless.select_keys, synchronous(function, "value"))
        return Stream(self.topology, node, serde_or(key), self.value_serde, rekeyed=True)

    @overload
    def repartition[X](
        self,
        function: Callable[[V], X],
        *,
        key: Kind[X] = None,
        name: str,
        value: Kind[V] = None,
        partitions: int | None = None,
    ) -> Stream[X, V]: ...

    @overload
    def repartition(
        self, *, key: Kind[K] = None, name: str, value: Kind[V] = None, partitions: int | None = None
    ) -> Stream[K, V]: ...

    def repartition[X](
        self,
        function: Callable[[V], X] | None = None,
        *,
        key: Any = None,
        name: str,
        value: Any = None,
        partitions: int | None = None,
    ) -> Stream[Any, V]:
        """Partition the records by key, through the topic ``APP-NAME-repartition``. ``function`` selects new keys."""
        keyed: Stream[Any, V] = self if function is None else self.select_key(function, key=key)
        key, value = serde_or(key, keyed.key_serde), serde_or(value, self.value_serde)
        return Stream(
            self.topology, repartitioned(Flow(self.topology, keyed.node, key, value), name, partitions), key, value
        )

    def process[X, W](
        self,
        processor: Callable[[], Processor[K, V, X, W]],
        *stores: StoreDefinition[Any],
        timers: str | None = None,
        key: Kind[X] = None,
        value: Kind[W] = None,
        keeps_keys: bool = False,
    ) -> Stream[X, W]:
        """Run a ``Processor`` in each task, with these stores. Return the records that it forwards.

        ``timers`` names the store for its timers. The keys count as changed, unless ``keeps_keys`` declares that each
        forwarded key is one that this task has read. Their type defaults to the current one.
        """
        node = processing.add_processor(self, processor, stores, timers)
        rekeyed = self.rekeyed or not keeps_keys
        return Stream(self.topology, node, serde_or(key, self.key_serde), serde_or(value), rekeyed=rekeyed)

    # Several streams

    def branch(self, *predicates: Callable[[V], object]) -> tuple[Stream[K, V], ...]:
        """Return a stream for each predicate, and a last one for the rest. A record goes to the first that matches."""
        predicates = tuple(synchronous(predicate, "value") for predicate in predicates)
        tagged = self._next(self._step("branch", stateless.tag_branches, predicates), JSON)
        branches = []
        for index in range(len(predicates) + 1):
            node = tagged._step(f"branch {index}", stateless.select_branch, index)
            node.value_use = "none"  # It passes on only the records that no other branch does.
            branches.append(self._next(node, self.value_serde))
        return tuple(branches)

    def merge(self, *others: Stream[K, V]) -> Stream[K, V]:
        """Return the records of all these streams, with the types of this one."""
        for other in others:
            self._check_application(other)
        node, rekeyed = merged(stream.node for stream in (self, *others)), any(other.rekeyed for other in others)
        node.merges_streams = True
        return Stream(self.topology, node, self.key_serde, self.value_serde, rekeyed=self.rekeyed or rekeyed)

    # Aggregations

    def group_by[X](
        self, function: Callable[[V], X | None], *, key: Kind[X], name: str, value: Kind[V] = None
    ) -> Grouped[X, V]:
        """Group the records by a new key, repartitioning through the topic ``APP-NAME-repartition``."""
        keyed = self.select_key(function, key=key)
        return keyed._next(keyed.node, serde_or(value, self.value_serde)).group_by_key(name=name)

    def group_by_key(self, *, name: str | None = None) -> Grouped[K, V]:
        """Group by the current keys. With a ``name``, the records are repartitioned by them first."""
        from ottla.streams.dsl.grouped import Grouped  # noqa: PLC0415 - it returns streams

        if name is None:
            self._check_partitioned("group_by_key", "group_by, or pass a name")
            return Grouped(self.topology, self.node, self.key_serde, self.value_serde)
        keyed = self._next(self._step("drop null keys", stateless.drop_null_keys), self.value_serde)
        return keyed.repartition(name=name).group_by_key()

    def to_table(
        self, *, name: str, value: Kind[V] = None, history: Duration | None = None, ttl: Duration | Ttl | None = None
    ) -> Table[K, V]:
        """Return the latest value of each key, in the store ``name``. None deletes a key. See ``App.table``."""
        from ottla.streams.dsl.table import materialize  # noqa: PLC0415 - it returns streams

        self._check_partitioned("to_table", "repartition() first")
        return materialize(self._next(self.node, serde_or(value, self.value_serde)), name, history=history, ttl=ttl)

    # Joins

    @overload
    def join[W, X](
        self,
        table: Table[K, W],
        function: Callable[[V, W], X],
        *,
        grace: Duration | None = None,
        name: str | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]: ...
    @overload
    def join[W, X](
        self, table: GlobalTable[K, W], function: Callable[[V, W], X], *, value: Kind[X] = None
    ) -> Stream[K, X]: ...
    @overload
    def join[G, W, X](
        self,
        table: GlobalTable[G, W],
        function: Callable[[V, W], X],
        *,
        on: Callable[[V], G | None],
        value: Kind[X] = None,
    ) -> Stream[K, X]: ...
    @overload
    def join[W, X](
        self,
        other: Stream[K, W],
        function: Callable[[V, W], X],
        /,
        *,
        within: Within,
        name: str,
        grace: Duration | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]: ...
    def join[W, X](
        self,
        table: Table[K, W] | GlobalTable[Any, W] | Stream[K, W],
        function: Callable[[V, Any], X],
        *,
        on: Callable[[V], Any] | None = None,
        within: Within | None = None,
        name: str | None = None,
        grace: Duration | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]:
        """Inner-join each record with a table's value for its key, or with the records of another stream.

        Records of two streams match if their keys are equal and their timestamps differ by at most ``within``; a pair
        ``(before, after)`` limits how much earlier and later the other stream's record may be. ``grace`` is how far a
        record may be out of order. ``name`` prefixes the stores.

        With a versioned table, ``grace`` delays each record, so that late updates of the table are still joined.
        A global table can be joined by any key: ``on`` returns it for a value.
        """
        return self._join(JoinKind.INNER, table, function, JoinWindow(within, name, grace), value, on=on)

    @overload
    def left_join[W, X](
        self,
        table: Table[K, W],
        function: Callable[[V, W | None], X],
        *,
        grace: Duration | None = None,
        name: str | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]: ...
    @overload
    def left_join[W, X](
        self, table: GlobalTable[K, W], function: Callable[[V, W | None], X], *, value: Kind[X] = None
    ) -> Stream[K, X]: ...
    @overload
    def left_join[G, W, X](
        self,
        table: GlobalTable[G, W],
        function: Callable[[V, W | None], X],
        *,
        on: Callable[[V], G | None],
        value: Kind[X] = None,
    ) -> Stream[K, X]: ...
    @overload
    def left_join[W, X](
        self,
        other: Stream[K, W],
        function: Callable[[V, W | None], X],
        /,
        *,
        within: Within,
        name: str,
        grace: Duration | None = None,
        idle: Duration | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]: ...
    def left_join[W, X](
        self,
        table: Table[K, W] | GlobalTable[Any, W] | Stream[K, W],
        function: Callable[[V, Any], X],
        *,
        on: Callable[[V], Any] | None = None,
        within: Within | None = None,
        name: str | None = None,
        grace: Duration | None = None,
        idle: Duration | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]:
        """Like ``join``, and join the records of this stream that have no match with None.

        In a join of two streams that happens when the record's window closes. After ``idle`` without records, event
        time advances with the wall clock.
        """
        return self._join(JoinKind.LEFT, table, function, JoinWindow(within, name, grace, idle), value, on=on)

    def outer_join[W, X](
        self,
        other: Stream[K, W],
        function: Callable[[V | None, W | None], X],
        *,
        within: Within,
        name: str,
        grace: Duration | None = None,
        idle: Duration | None = None,
        value: Kind[X] = None,
    ) -> Stream[K, X]:
        """Like ``left_join`` with a stream, for the unmatched records of both streams."""
        return self._join(JoinKind.OUTER, other, function, JoinWindow(within, name, grace, idle), value)

    # Output

    def to(self, topic: str | Callable[[V], str], *, key: Kind[K] = None, value: Kind[V] = None) -> None:
        """Write to a topic, or to the one that a function of each value names. Types default to the stream's."""
        serdes = serde_or(key, self.key_serde), serde_or(value, output_value_serde(self))
        if serdes[1] is COUNTS:
            log.warning(
                "counts are written as Java's Long, eight binary bytes: pass value=int to to() to confirm that, "
                "or value=JSON (from ottla.formats) for text",
                topic=getattr(topic, "__qualname__", topic),
            )
        if callable(topic):
            self.node.children.append(
                DynamicSink(label="sink", build=partial(TopicRouter, synchronous(topic, "value"), *serdes))
            )
        else:
            check_name(topic, "a topic")
            serdes = output_serde(serdes[0], topic, "key"), output_serde(serdes[1], topic, "value")
            self.node.children.append(Sink(label="sink", build=partial(TopicWriter, topic, *serdes), topic=topic))

    def sink(
        self,
        function: Callable[[list[Record[K, V]]], object],
        *,
        max_records: int = 1_000,
        max_wait: Duration = "1s",
        max_bytes: int = 8 * 1024 * 1024,
        retries: int = 3,
    ) -> None:
        """Call a function, which may be asynchronous, with each task's records in batches: at least once, in order.

        A batch is delivered when it has ``max_records`` or about ``max_bytes``, or has waited for ``max_wait``.
        A retriable exception is retried ``retries`` times, and then the application resumes from its last commit.
        Any other exception ends it with a ``SinkError``, whatever its error policy.
        """
        processing.add_batch_sink(
            self, function, max_records=max_records, max_bytes=max_bytes, max_wait=max_wait, retries=retries
        )

    def _join[X](
        self,
        kind: JoinKind,
        other: object,
        function: Callable[..., X],
        window: JoinWindow,
        value: Any,
        *,
        on: Callable[[V], Any] | None = None,
    ) -> Stream[K, X]:
        if not isinstance(other, GlobalTable):
            if on is not None:
                raise TopologyError("only a join with a global table takes on=: use repartition(function, ...) first")
            self._check_partitioned(kind.value, "repartition(name=...) first")
        if isinstance(other, Stream):
            other._check_partitioned(kind.value, "repartition(name=...) on the other stream first")
            joiner = synchronous(function, "left", "right")
            node = add_stream_join(kind, (self, other), joiner, window, copies_values=True)
        else:
            joiner = synchronous(function, "left", "right")
            warnings = None if isinstance(other, GlobalTable) else logged_warnings(self.topology.name)
            node = add_table_lookup(kind, self, other, joiner, window, on=on, warnings=warnings)
        return self._next(node, serde_or(value))

    def _check_partitioned(self, operation: str, remedy: str) -> None:
        if self.rekeyed:
            raise TopologyError(
                f"{operation} requires records partitioned by key, but an earlier step changed the keys: use {remedy}"
            )
        self.node.needs_partitioned_keys = True

    def _next(self, node: Node, value: Serde) -> Stream[Any, Any]:
        """Return the results of a node that leaves keys as they are."""
        return Stream(self.topology, node, self.key_serde, value, rekeyed=self.rekeyed)


def source_stream(
    topology: Topology,
    topics: tuple[str, ...],
    key: Any,
    value: Any,
    timestamp: Callable[[Any], Timestamp] | None = None,
    *,
    pattern: str | re.Pattern[str] | None = None,
) -> Stream[Any, Any]:
    source = Source(label="source", topics=topics, key=serde_of(key), value=serde_of(value), timestamp=timestamp)
    if pattern is not None:
        if topics:
            raise TopologyError("stream() takes topic names or pattern=, not both: merge() two streams")
        source.pattern = _compiled(pattern)
        source.topics = (source.pattern.pattern,)
    return Stream(topology, add_source(topology, source), source.key, source.value)


def _compiled(pattern: str | re.Pattern[str]) -> re.Pattern[str]:
    try:
        compiled = re.compile(pattern)
        compiled.fullmatch("")  # It raises for a pattern of bytes.
    except (re.error, TypeError) as error:
        raise TopologyError(f"pattern={pattern!r} is not a regular expression: {error}") from None
    return compiled
