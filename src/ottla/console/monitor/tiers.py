"""A sample of the partitions with tiered storage (KIP-405): which offsets are local, and which remote."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from ottla.client import Admin, ConfigResource, KafkaError, ListedOffset, TopicMetadata, TopicPartition
from ottla.console.monitor.topics import known_offsets
from ottla.operations.partitions import replica_sizes
from ottla.operations.tiering import is_tiering_disabled
from ottla.operations.topics import existing_topics
from ottla.wire.tiering_status import TieringStatus

ENABLED: Final = "remote.storage.enable"


class TieredPartition(Struct, frozen=True, kw_only=True):
    """Remote storage has the offsets from ``start`` to before ``remote_end``, the broker those from ``local_start`` to
    before ``end``. An offset is None if the broker does not report it."""

    topic: str
    partition: int
    start: int
    local_start: int | None
    remote_end: int | None
    end: int
    local_size: int
    remote_size: int | None
    error: str | None
    """Why the last upload or deletion failed. Only Ottla's brokers report this and ``remote_size``."""


async def sample_tiers(admin: Admin) -> list[TieredPartition]:
    """Return the partitions of the topics with remote storage, except those without a leader."""
    statuses = await admin.describe_tiered_storage()
    reported = {
        TopicPartition(tiers.topic, tiers.partition): tiers
        for status in statuses.values()
        if isinstance(status, TieringStatus)
        for tiers in status.partitions
    }
    if any(isinstance(status, TieringStatus) for status in statuses.values()):
        tiered = await existing_topics(admin, {partition.topic for partition in reported})
    else:
        responding = [broker for broker, status in statuses.items() if status is None]
        tiered = [] if responding and await is_tiering_disabled(admin, responding[0]) else await _configured(admin)
    if not tiered:
        return []
    bounds = await known_offsets(admin, tiered)
    local_starts = _offsets(await admin.list_offsets(dict.fromkeys(bounds, "earliest_local")))
    last_remote = _offsets(await admin.list_offsets(dict.fromkeys(bounds, "latest_tiered")))
    sizes: dict[TopicPartition, int] = {}
    for (partition, _), size in (await replica_sizes(admin, list(bounds))).items():
        sizes[partition] = max(size, sizes.get(partition, 0))
    return [
        TieredPartition(
            topic=partition.topic,
            partition=partition.partition,
            start=start,
            local_start=local_starts.get(partition),
            remote_end=max(start, last_remote[partition] + 1) if partition in last_remote else None,
            end=end,
            local_size=sizes.get(partition, 0),
            remote_size=reported[partition].remote_bytes if partition in reported else None,
            error=reported[partition].error if partition in reported else None,
        )
        for partition, (start, end) in sorted(bounds.items())
    ]


async def _configured(admin: Admin) -> list[TopicMetadata]:
    """Return the topics with remote storage by their configuration. That takes seconds with thousands of topics."""
    topics = {ConfigResource("topic", topic.name): topic for topic in await admin.list_topics()}
    configs = await admin.describe_configs(topics, names=[ENABLED]) if topics else {}
    return [
        topics[resource]
        for resource, entries in configs.items()
        if not isinstance(entries, KafkaError) and any(entry.value == "true" for entry in entries)
    ]


def _offsets(listed: Mapping[TopicPartition, ListedOffset | KafkaError]) -> dict[TopicPartition, int]:
    return {partition: result.offset for partition, result in listed.items() if not isinstance(result, KafkaError)}
