"""The rows of topics and partitions: metadata, offsets, sizes and rates."""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from ottla.client import Admin, KafkaError, TopicMetadata, TopicPartition
from ottla.operations.health import led

CONNECT_TOPICS: Final = ("connect-configs", "connect-offsets", "connect-status")

Bounds = Mapping[TopicPartition, tuple[int, int]]


class TopicSummary(Struct, frozen=True, kw_only=True, gc=False):
    """A row of the topic list. ``size`` is that of all replicas; None if the brokers do not report it.

    ``records`` and ``rate`` count offsets, which include transaction markers and records that compaction has removed.
    """

    name: str
    internal: bool
    partitions: int
    replication_factor: int
    under_replicated: int
    offline: int
    records: int
    size: int | None
    rate: float | None


class PartitionSummary(Struct, frozen=True, kw_only=True, gc=False):
    """A row of the partition list. ``size`` is that of the largest replica."""

    topic: str
    partition: int
    leader: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    state: str
    start: int | None
    end: int | None
    size: int | None
    rate: float | None


def state_owner(topic: TopicMetadata) -> str | None:
    """Return the part of the platform that keeps its state in a topic. Services' topics are known by default names."""
    if topic.internal:
        return "the cluster"
    if topic.name.startswith("_confluent-ksql-") and topic.name.endswith("_command_topic"):
        return "the SQL service"
    return "Connect" if topic.name in CONNECT_TOPICS else "the schema registry" if topic.name == "_schemas" else None


async def known_offsets(
    admin: Admin, topics: Iterable[TopicMetadata], *, read_committed: bool = False
) -> dict[TopicPartition, tuple[int, int]]:
    """Return start and end offsets. A partition without a leader is left out, so that it does not delay the others."""
    partitions = led(list(topics))
    starts = await admin.list_offsets(dict.fromkeys(partitions, "earliest"))
    ends = await admin.list_offsets(dict.fromkeys(partitions, "latest"), read_committed=read_committed)
    return {
        partition: (start.offset, end.offset)
        for partition in partitions
        if not isinstance(start := starts[partition], KafkaError) and not isinstance(end := ends[partition], KafkaError)
    }


def summarize(
    topic: TopicMetadata,
    bounds: Bounds,
    sizes: Mapping[tuple[TopicPartition, int], int],
    rates: Mapping[TopicPartition, float] | None,
) -> tuple[TopicSummary, list[PartitionSummary]]:
    """Return the rows of a topic and of its partitions. ``rates`` is None until there are two samples."""
    rows, all_sizes = [], []
    for number, metadata in sorted(topic.partitions.items()):
        partition = TopicPartition(topic.name, number)
        start, end = bounds.get(partition, (None, None))
        known_sizes = [sizes[partition, broker] for broker in metadata.replicas if (partition, broker) in sizes]
        all_sizes += known_sizes
        if metadata.leader < 0:
            state = "offline"
        elif len(metadata.isr) < len(metadata.replicas):
            state = "under-replicated"
        else:
            state = "ok" if metadata.leader == metadata.replicas[0] else "not-preferred"
        row = PartitionSummary(
            topic=topic.name,
            partition=number,
            leader=metadata.leader,
            replicas=metadata.replicas,
            isr=metadata.isr,
            state=state,
            start=start,
            end=end,
            size=max(known_sizes, default=None),
            rate=None if rates is None else rates.get(partition, 0),
        )
        rows.append(row)
    summary = TopicSummary(
        name=topic.name,
        internal=topic.internal or topic.name.startswith("_") or topic.name in CONNECT_TOPICS,
        partitions=len(rows),
        replication_factor=max((len(row.replicas) for row in rows), default=0),
        under_replicated=sum(row.state == "under-replicated" for row in rows),
        offline=sum(row.state == "offline" for row in rows),
        records=sum((row.end or 0) - (row.start or 0) for row in rows),
        size=sum(all_sizes) if all_sizes else None,
        rate=None if rates is None else sum(row.rate or 0 for row in rows),
    )
    return summary, rows
