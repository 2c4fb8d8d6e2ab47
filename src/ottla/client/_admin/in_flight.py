"""The records in flight of share groups, which only Ottla's partition leaders report (``wire.in_flight``)."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final

from ottla.client._admin.routing import by_topic
from ottla.client._cluster.cluster import Cluster
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.errors import KafkaError
from ottla.wire.in_flight import REQUEST_TAGS, Tags, decode_dead_letter_error, decode_in_flight
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
)

LEADER_SECONDS: Final = 5.0


async def records_in_flight(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, int]:
    """Return the numbers of the partitions whose leader reports one within ``LEADER_SECONDS``."""
    return await _ask_leaders(cluster, group_id, partitions, decode_in_flight)


async def dead_letter_errors(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, str]:
    """Return the reasons of the partitions whose leader cannot write their dead letters."""
    return await _ask_leaders(cluster, group_id, partitions, decode_dead_letter_error)


async def all_leader_tags(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, Tags]:
    """Return all that the leaders report about one group."""
    return await _ask_leaders(cluster, group_id, partitions, lambda tags: tags)


async def leader_tags(
    leader: Peer, partitions_by_group: Mapping[str, Iterable[TopicPartition]]
) -> dict[str, dict[TopicPartition, Tags]]:
    """Return all that one broker reports, by group."""
    return await _ask_leader(leader, partitions_by_group, lambda tags: tags)


async def _ask_leaders[T](
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition], decode: Callable[[Tags], T | None]
) -> dict[TopicPartition, T]:
    wanted = set(partitions)
    await cluster.refresh({partition.topic for partition in wanted})
    led: dict[int, list[TopicPartition]] = {}
    for partition in wanted:
        if (leader := cluster.leader(partition)) >= 0:
            led.setdefault(leader, []).append(partition)
    found: dict[TopicPartition, T] = {}

    async def ask(node_id: int) -> None:
        with suppress(OSError, KafkaError):
            async with asyncio.timeout(LEADER_SECONDS):
                by_group = await _ask_leader(await cluster.peer(node_id), {group_id: led[node_id]}, decode)
            found.update(by_group[group_id])

    await asyncio.gather(*map(ask, led))
    return found


async def _ask_leader[T](
    leader: Peer, partitions_by_group: Mapping[str, Iterable[TopicPartition]], decode: Callable[[Tags], T | None]
) -> dict[str, dict[TopicPartition, T]]:
    groups = [
        DescribeShareGroupOffsetsRequestGroup(
            group_id=group_id,
            topics=[
                DescribeShareGroupOffsetsRequestTopic(topic_name=name, partitions=numbers)
                for name, numbers in by_topic(partitions).items()
            ],
            unknown_tagged_fields=REQUEST_TAGS,
        )
        for group_id, partitions in partitions_by_group.items()
    ]
    request = DescribeShareGroupOffsetsRequest(groups=groups)
    response = await leader.request(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request)
    return {
        group.group_id: {
            TopicPartition(topic.topic_name, result.partition_index): value
            for topic in group.topics
            for result in topic.partitions
            if (value := decode(result.unknown_tagged_fields)) is not None
        }
        for group in response.groups
    }
