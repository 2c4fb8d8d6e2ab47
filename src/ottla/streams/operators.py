"""The nodes of a topology as functions: each processes a batch and calls the functions of its children.

Records that Kafka Streams leaves out are left out here: those without a key or a value where they are aggregated or
joined, and those without a key where they are a table.
"""

from collections.abc import Callable, Mapping
from typing import Any

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.stores import Store
from ottla.streams.topology import Aggregate, Batch, Join, Node, Sink, Source, SubTopology, Transform


class Output(Struct, frozen=True):
    """Records for one topic, as bytes."""

    topic: str
    keys: list[bytes | None]
    values: list[bytes | None]
    timestamps: list[int]


Process = Callable[[Batch], None]


def compile_topology(
    topology: SubTopology, stores: Mapping[str, Store], emit: Callable[[Output], None]
) -> dict[str, Process]:
    """Make one function of each node, which hands its results to the functions of its children. Return them by topic
    of their source."""
    made: dict[int, Process] = {}

    def process_of(node: Node) -> Process:
        if id(node) not in made:
            children = [process_of(child) for child in node.children]

            def forward(batch: Batch) -> None:
                if batch.keys:
                    for child in children:
                        child(batch)

            made[id(node)] = _operator(node, stores, forward, emit)
        return made[id(node)]

    return {topic: process_of(source) for source in topology.sources for topic in source.topics}


def _operator(node: Node, stores: Mapping[str, Store], forward: Process, emit: Callable[[Output], None]) -> Process:
    match node:
        case Source(table=None):
            return forward
        case Source():
            assert node.table is not None
            return _table(stores[node.table.name], forward)
        case Transform():
            step = node.step
            return lambda batch: forward(step(batch))
        case Aggregate():
            return _aggregate(node, stores[node.store.name], forward)
        case Join():
            return _join(node, stores[node.store.name], forward)
        case Sink():
            return _sink(node, emit)
        case _:
            raise TypeError(f"unknown node {node!r}")


def _table(store: Store, forward: Process) -> Process:
    def process(batch: Batch) -> None:
        kept = [row for row in zip(batch.keys, batch.values, batch.timestamps, strict=True) if row[0] is not None]
        for key, value, timestamp in kept:
            store.put(key, value, timestamp)
        forward(Batch([row[0] for row in kept], [row[1] for row in kept], [row[2] for row in kept]))

    return process


def _aggregate(node: Aggregate, store: Store, forward: Process) -> Process:
    """Each key of a batch is sent on once, with its last value and the newest timestamp there was."""
    initial, add = node.initial, node.add

    def process(batch: Batch) -> None:
        totals: dict[Any, Any] = {}
        times: dict[Any, int] = {}
        for key, value, timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True):
            if key is None or value is None:
                continue
            if key in totals:
                total = totals[key]
                times[key] = max(times[key], timestamp)
            else:
                total, newest = store.find(key)
                times[key] = max(timestamp, newest)
            totals[key] = add(initial() if total is None else total, value)
        for key, total in totals.items():
            store.put(key, total, times[key])
        forward(Batch(list(totals), list(totals.values()), list(times.values())))

    return process


def _join(node: Join, store: Store, forward: Process) -> Process:
    joined, keep = node.joined, node.keep_unmatched

    def process(batch: Batch) -> None:
        keys, values, timestamps = [], [], []
        for key, value, timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True):
            if value is None:
                continue
            other = None if key is None else store.get(key)
            if other is not None or keep:
                keys.append(key)
                values.append(joined(value, other))
                timestamps.append(timestamp)
        forward(Batch(keys, values, timestamps))

    return process


def _sink(node: Sink, emit: Callable[[Output], None]) -> Process:
    def process(batch: Batch) -> None:
        keys = _written(node.key, batch.keys, f"a key for topic {node.topic!r}")
        values = _written(node.value, batch.values, f"a value for topic {node.topic!r}")
        emit(Output(node.topic, keys, values, batch.timestamps))

    return process


def _written(serde: Serde, column: list[Any], what: str) -> list[bytes | None]:
    serialize = serde.serialize
    try:
        return [None if one is None else serialize(one) for one in column]
    except Exception as error:
        raise TypeError(f"{what} cannot be serialized as {serde.name}: {error}") from error
