"""Finds the inputs whose keys have state, and puts repartition topics behind them.

    before   orders -> task with state
    after    orders -> forwarding task -> APP-ottla-orders-repartition -> task with state

The operators and the numbers of the sub-topologies stay as they are. A forwarding task copies the bytes of each record,
with its event time as the timestamp, so the repartition topic is sorted like any other.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from copy import copy
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serdes import BYTES
from ottla.records.columns import take
from ottla.streams.batch import Batch, Output
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.origins import with_origins
from ottla.streams.partitioning.placement import Placement
from ottla.streams.partitioning.state_keys import KeyedStore, keyed_stores
from ottla.streams.topology import Sink, Source, Topology, input_repartition, walk


class KeyedPart(Struct, frozen=True, kw_only=True, eq=False):
    """A sub-topology with state by key, and the inputs that are repartitioned together if one does not fit it."""

    sources: Mapping[str, Source]
    """By input topic."""
    keyed_topics: tuple[str, ...]
    """The inputs whose keys have state. The others are only merged with its results: their keys may be anywhere, but
    a further partition would be a task without changelogs."""
    processor_topics: tuple[str, ...]
    """Further inputs, which reach only the stores of processors. They are never repartitioned."""
    changelogs: tuple[str, ...]
    keyed_stores: Mapping[str, KeyedStore]
    """By changelog."""
    targets: tuple[str, ...]
    """The repartition topics of the inputs, which need not exist."""
    repartitions: tuple[Sink, ...]
    """The repartition topics whose records meet those of the inputs by key."""

    def partition_count(self, existing: Mapping[str, int]) -> int:
        """Return how many partitions its state has, or will have. ``existing`` are those of the cluster's topics."""
        internal = (*self.targets, *self.changelogs, *(sink.topic for sink in self.repartitions))
        counts = [existing[topic] for topic in (*self.processor_topics, *internal) if topic in existing]
        counts += [sink.partitions for sink in self.repartitions if sink.partitions]
        return counts[0] if counts else max(existing[topic] for topic in self.keyed_topics or self.sources)


def keyed_parts(topology: Topology) -> list[KeyedPart]:
    sinks = {sink.topic: sink for sink in topology.sinks() if sink.repartition}
    parts = []
    for part in topology.split():
        keyed = list(filter(_is_keyed, part.sources))
        inputs = keyed + [source for source in part.sources if part.stores and not _reaches_state(source)]
        sources = {topic: source for source in inputs for topic in source.topics if topic not in sinks}
        if sources:
            changelogs = tuple(topology.changelog(store.name) for store in part.stores)
            # A response goes to the partition that has subscribed, whatever its key.
            met = [sinks[topic] for topic in part.topics if topic in sinks and sinks[topic].exchange != "response"]
            targets = tuple(input_repartition(topology.name, topic) for topic in sources)
            parts.append(
                KeyedPart(
                    sources=sources,
                    keyed_topics=tuple(topic for topic, source in sources.items() if source in keyed),
                    processor_topics=tuple(topic for topic in part.topics if topic not in sources.keys() | sinks),
                    changelogs=changelogs,
                    targets=targets,
                    repartitions=tuple(met),
                    keyed_stores=keyed_stores(topology, sources.values()),
                )
            )
    return parts


def _is_keyed(source: Source) -> bool:
    return any(node.needs_partitioned_keys for node in walk([source]))


def _reaches_state(source: Source) -> bool:
    return any(node.writes or node.reads for node in walk([source]))


def with_repartitioned(topology: Topology, placements: Mapping[str, Placement]) -> Topology:
    """Return a copy of a topology that repartitions these input topics. It shares the operators' nodes."""
    readers = []
    forwarders = []
    for source in topology.sources:
        if source.topics[0] not in placements:
            readers.append(source)
            continue
        origins = {input_repartition(topology.name, topic): topic for topic in source.topics}
        readers.append(replace(source, topics=tuple(origins), origins=origins, timestamp=None, pattern=None))
        forwarders += [_forwarder(source, topic, target, placements[topic]) for target, topic in origins.items()]
    rewritten = copy(topology)
    rewritten.sources = readers + forwarders
    return rewritten


def _forwarder(source: Source, topic: str, target: str, placement: Placement) -> Source:
    build = partial(_ForwardInput, target, placement, by_key=_is_keyed(source))
    sink = Sink(label="sink", build=build, topic=target, repartition=True, partitions=placement.count)
    sink.has_retractions = True  # Any input may have erasures.
    return Source(
        label="source",
        topics=(topic,),
        key=BYTES,
        value=BYTES if source.timestamp is None else source.value,
        timestamp=source.timestamp,
        is_table=source.is_table,
        children=[sink],
    )


class _ForwardInput(Operator):
    """Writes the input records of a batch as they were read. Unless they go by key, a partition's stay together."""

    def __init__(self, topic: str, placement: Placement, context: Context, _: Forward, *, by_key: bool) -> None:
        self._topic = topic
        self._placement = placement
        self._by_key = by_key
        self._context = context

    def process(self, batch: Batch) -> None:
        context = self._context
        records = context.input
        assert records is not None
        assert batch.offsets is not None
        indexes = _indexes_of(batch.offsets, records.offsets)
        values = with_origins(take(records.values, indexes), context.partition, batch.offsets)
        headers = records.headers and take(records.headers, indexes)
        if self._by_key:
            partitions = self._placement.partitions_of(batch.keys, context.partition)
        else:
            partitions = [context.partition % self._placement.count] * len(indexes)
        context.outputs.append(
            Output(self._topic, batch.keys, values, batch.timestamps, headers, partitions=partitions)
        )


def _indexes_of(wanted: list[int], offsets: list[int]) -> Sequence[int]:
    """Return the indexes of some offsets. They need not ascend, since a task may sort its input by event time."""
    start = bisect_left(offsets, wanted[0])
    if offsets[start : start + len(wanted)] == wanted:
        return range(start, start + len(wanted))
    index_of = {offset: index for index, offset in enumerate(offsets)}
    return [index_of[offset] for offset in wanted]
