"""The streams DSL: streams, grouped streams and tables. Each method adds a node to the topology and returns the
stream or table of its results."""

from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

from ottla.formats.serdes import JSON, Serde, serde_of
from ottla.streams.topology import (
    Aggregate,
    Batch,
    Join,
    Node,
    Sink,
    Source,
    StoreSpec,
    Topology,
    TopologyError,
    Transform,
)

K = TypeVar("K")
V = TypeVar("V")
W = TypeVar("W")
X = TypeVar("X")


class Stream(Generic[K, V]):
    """A stream of independent records, like Kafka Streams' KStream."""

    def __init__(self, topology: Topology, node: Node, key: Serde, value: Serde, *, rekeyed: bool = False) -> None:
        """``rekeyed``: keys were changed, so equal ones are in different partitions."""
        self._topology = topology
        self._node = node
        self._key = key
        self._value = value
        self._rekeyed = rekeyed

    def map(self, function: Callable[[V], W], *, value: Any = None) -> "Stream[K, W]":
        """Replace each value. ``value`` is the type of the new ones, where it matters (see ``to``)."""

        def step(batch: Batch) -> Batch:
            return Batch(batch.keys, [function(one) for one in batch.values], batch.timestamps)

        return self._next(self._transform(step), _serde(value))

    def map_pairs(
        self, function: Callable[[K, V], tuple[X, W]], *, key: Any = None, value: Any = None
    ) -> "Stream[X, W]":
        """Replace each key and value. ``repartition`` or ``group_by`` then partition by the new keys."""

        def step(batch: Batch) -> Batch:
            pairs = [function(one, other) for one, other in zip(batch.keys, batch.values, strict=True)]
            return Batch([one for one, _ in pairs], [other for _, other in pairs], batch.timestamps)

        return Stream(self._topology, self._transform(step), _serde(key), _serde(value), rekeyed=True)

    def map_batch(self, step: Callable[[Batch], Batch], *, key: Any = None, value: Any = None) -> "Stream[Any, Any]":
        """Replace whole batches: columns of keys, values and timestamps of equal length."""
        write_key = self._key if key is None else _serde(key)
        return Stream(self._topology, self._transform(step), write_key, _serde(value), rekeyed=self._rekeyed)

    def filter(self, predicate: Callable[[V], object]) -> "Stream[K, V]":
        """Keep the records for whose value ``predicate`` is true."""

        def step(batch: Batch) -> Batch:
            kept = [index for index, one in enumerate(batch.values) if predicate(one)]
            return batch.chosen(kept)

        return self._next(self._transform(step), self._value)

    def flat_map(self, function: Callable[[V], Iterable[W]], *, value: Any = None) -> "Stream[K, W]":
        """Replace each record by one for each value that ``function`` returns, with the same key."""

        def step(batch: Batch) -> Batch:
            keys: list[Any] = []
            values: list[Any] = []
            timestamps: list[int] = []
            for key, one, timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True):
                found = list(function(one))
                keys += [key] * len(found)
                values += found
                timestamps += [timestamp] * len(found)
            return Batch(keys, values, timestamps)

        return self._next(self._transform(step), _serde(value))

    def group_by(self, function: Callable[[V], X], *, key: Any, name: str, value: Any = None) -> "Grouped[X, V]":
        """Group the records by a new key, repartitioning through the topic `APP-NAME-repartition`."""
        return self.repartition(function, key=key, name=name, value=value).group_by_key()

    def repartition(self, function: Callable[[V], X], *, key: Any, name: str, value: Any = None) -> "Stream[X, V]":
        """Give the records new keys and repartition them through the topic `APP-NAME-repartition`."""
        self._topology.claim(name, "repartition")
        topic = self._topology.repartition(name)
        write_key, write_value = _serde(key), self._value if value is None else _serde(value)

        def step(batch: Batch) -> Batch:
            return Batch([function(one) for one in batch.values], batch.values, batch.timestamps)

        sink = Sink(topic=topic, key=write_key, value=write_value, repartition=True)
        self._transform(step).children.append(sink)
        return source_stream(self._topology, (topic,), write_key, write_value)

    def group_by_key(self) -> "Grouped[K, V]":
        """Group by the current keys, which must be the keys that the input topic is partitioned by."""
        self._check_keys("group_by_key", "group_by")
        return Grouped(self._topology, self._node, self._key, self._value)

    def join(self, table: "Table[K, W]", function: Callable[[V, W], X], *, value: Any = None) -> "Stream[K, X]":
        """Inner-join each record with the table's value for its key; records without a match are dropped."""
        return self._join(table, function, value, keep_unmatched=False)

    def left_join(
        self, table: "Table[K, W]", function: Callable[[V, W | None], X], *, value: Any = None
    ) -> "Stream[K, X]":
        """Left-join each record with the table's value for its key, or with None if there is no match."""
        return self._join(table, function, value, keep_unmatched=True)

    def to(self, topic: str, *, key: Any = None, value: Any = None) -> None:
        """Write to a topic. Omitted types default to the stream's known types, else JSON; ``int`` is Java's Long."""
        write_key = self._key if key is None else _serde(key)
        write_value = self._value if value is None else _serde(value)
        self._node.children.append(Sink(topic=topic, key=write_key, value=write_value))

    def _join(
        self, table: "Table[K, W]", function: Callable[..., X], value: Any, *, keep_unmatched: bool
    ) -> "Stream[K, X]":
        self._check_keys("join", "repartition() first")
        if table.topology is not self._topology:
            raise TopologyError("the table belongs to another App")
        node = Join(store=table.store, joined=function, keep_unmatched=keep_unmatched)
        self._node.children.append(node)
        return self._next(node, _serde(value))

    def _check_keys(self, operation: str, remedy: str) -> None:
        if self._rekeyed:
            raise TopologyError(
                f"{operation} requires records partitioned by key, but map_pairs changed the keys: use {remedy}"
            )

    def _next(self, node: Node, value: Serde) -> "Stream[Any, Any]":
        """Return the results of a node that leaves keys as they are."""
        return Stream(self._topology, node, self._key, value, rekeyed=self._rekeyed)

    def _transform(self, step: Callable[[Batch], Batch]) -> Node:
        node = Transform(step=step)
        self._node.children.append(node)
        return node


class Grouped(Generic[K, V]):
    """A stream grouped by key, ready for aggregation, like Kafka Streams' KGroupedStream."""

    def __init__(self, topology: Topology, node: Node, key: Serde, value: Serde) -> None:
        self._topology = topology
        self._node = node
        self._key = key
        self._value = value

    def count(self, *, name: str) -> "Table[K, int]":
        """Count the records of each key, in the store ``name``."""
        return self.aggregate(int, lambda count, _: count + 1, value=int, name=name)

    def reduce(self, function: Callable[[V, V], V], *, name: str) -> "Table[K, V]":
        """Combine the values of each key, two at a time."""
        missing = object()

        def add(total: Any, one: V) -> V:
            return one if total is missing else function(total, one)

        return self._aggregate(lambda: missing, add, self._value, name)

    def aggregate(
        self, initial: Callable[[], W], add: Callable[[W, V], W], *, name: str, value: Any = None
    ) -> "Table[K, W]":
        """Aggregate per key: ``add(total, value)`` returns the next one, beginning with ``initial()``."""
        return self._aggregate(initial, add, _serde(value), name)

    def _aggregate(
        self, initial: Callable[[], Any], add: Callable[[Any, Any], Any], value: Serde, name: str
    ) -> "Table[K, Any]":
        self._topology.claim(name, "store")
        node = Aggregate(store=StoreSpec(name=name, key=self._key, value=value), initial=initial, add=add)
        self._node.children.append(node)
        return Table(self._topology, node, node.store)


class Table(Generic[K, V]):
    """The latest value per key and its changelog, like Kafka Streams' KTable."""

    def __init__(self, topology: Topology, node: Node, store: StoreSpec) -> None:
        self.topology = topology
        self._node = node
        self.store = store

    def to_stream(self) -> Stream[K, V]:
        """Return the table's changes as a stream of keys and new values; a deletion is a tombstone (None)."""
        return Stream(self.topology, self._node, self.store.key, self.store.value)


def _serde(kind: Any) -> Serde:
    return JSON if kind is None else serde_of(kind)


def source_stream(topology: Topology, topics: tuple[str, ...], key: Any, value: Any) -> Stream[Any, Any]:
    if not topics or not all(isinstance(topic, str) for topic in topics):
        raise TopologyError("stream() takes one or more topic names: stream('orders', 'returns')")
    source = Source(topics=topics, key=serde_of(key), value=serde_of(value))
    topology.sources.append(source)
    return Stream(topology, source, source.key, source.value)


def source_table(topology: Topology, topic: str, key: Any, value: Any, name: str) -> Table[Any, Any]:
    topology.claim(name, "store")
    store = StoreSpec(name=name, key=serde_of(key), value=serde_of(value))
    source = Source(topics=(topic,), key=store.key, value=store.value, table=store)
    topology.sources.append(source)
    return Table(topology, source, store)
