"""Administration of the start offsets of share groups (KIP-932), and their lag (KIP-1226)."""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from ottla.client._admin.groups import ask_coordinator
from ottla.client._admin.routing import by_topic, outcome
from ottla.client._cluster.cluster import Cluster
from ottla.client._errors import raise_for
from ottla.model import TopicPartition
from ottla.wire.apis import ApiKey
from ottla.wire.errors import KafkaError
from ottla.wire.messages.alter_share_group_offsets_request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.delete_share_group_offsets_request import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
)


class ShareGroupOffset(Struct, frozen=True, kw_only=True):
    """The progress of a share group in one partition."""

    start_offset: int
    """No record before this offset will be delivered again."""
    lag: int | None
    """The number of offsets that wait for delivery or for an acknowledgement; ``None`` if the broker cannot tell."""
    leader_epoch: int = -1


async def share_group_offsets(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition] | None
) -> dict[TopicPartition, ShareGroupOffset | KafkaError]:
    wanted = DescribeShareGroupOffsetsRequestGroup(group_id=group_id, topics=None)
    if partitions is not None:
        wanted.topics = [
            DescribeShareGroupOffsetsRequestTopic(topic_name=name, partitions=numbers)
            for name, numbers in by_topic(partitions).items()
        ]
    request = DescribeShareGroupOffsetsRequest(groups=[wanted])
    answer = await ask_coordinator(
        cluster, group_id, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, lambda response: response.groups[0].error_code
    )
    if isinstance(answer, KafkaError):
        raise answer
    group = answer.groups[0]
    raise_for(group.error_code, group.error_message, _subject(group_id))
    found: dict[TopicPartition, ShareGroupOffset | KafkaError] = {}
    for topic in group.topics:
        for result in topic.partitions:
            if result.start_offset < 0 and not result.error_code:
                continue
            lag = None if result.lag < 0 else result.lag
            offset = ShareGroupOffset(start_offset=result.start_offset, lag=lag, leader_epoch=result.leader_epoch)
            partition = TopicPartition(topic.topic_name, result.partition_index)
            found[partition] = outcome(result.error_code, result.error_message, _subject(group_id), offset)
    return found


async def alter_share_group_offsets(
    cluster: Cluster, group_id: str, offsets: Mapping[TopicPartition, int]
) -> dict[TopicPartition, KafkaError | None]:
    topics: dict[str, AlterShareGroupOffsetsRequestTopic] = {}
    for partition, offset in offsets.items():
        if offset < 0:
            raise ValueError(f"offset {offset} of {partition} is negative")
        topic = topics.setdefault(partition.topic, AlterShareGroupOffsetsRequestTopic(topic_name=partition.topic))
        topic.partitions.append(
            AlterShareGroupOffsetsRequestPartition(partition_index=partition.partition, start_offset=offset)
        )
    request = AlterShareGroupOffsetsRequest(group_id=group_id, topics=list(topics.values()))
    answer = await ask_coordinator(
        cluster, group_id, ApiKey.ALTER_SHARE_GROUP_OFFSETS, request, lambda response: response.error_code
    )
    if not isinstance(answer, KafkaError):
        answer = outcome(answer.error_code, answer.error_message, _subject(group_id), answer)
    if isinstance(answer, KafkaError):
        return dict.fromkeys(offsets, answer)
    return {
        TopicPartition(topic.topic_name, result.partition_index): outcome(
            result.error_code, result.error_message, _subject(group_id), None
        )
        for topic in answer.responses
        for result in topic.partitions
    }


async def delete_share_group_offsets(
    cluster: Cluster, group_id: str, topics: Iterable[str]
) -> dict[str, KafkaError | None]:
    if isinstance(topics, str):
        raise TypeError(f"expected a list of topics: [{topics!r}]")
    names = dict.fromkeys(topics)
    request = DeleteShareGroupOffsetsRequest(
        group_id=group_id, topics=[DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in names]
    )
    answer = await ask_coordinator(
        cluster, group_id, ApiKey.DELETE_SHARE_GROUP_OFFSETS, request, lambda response: response.error_code
    )
    if not isinstance(answer, KafkaError):
        answer = outcome(answer.error_code, answer.error_message, _subject(group_id), answer)
    if isinstance(answer, KafkaError):
        return dict.fromkeys(names, answer)
    return {
        topic.topic_name: outcome(topic.error_code, topic.error_message, _subject(group_id), None)
        for topic in answer.responses
    }


def _subject(group_id: str) -> str:
    return f"offsets of share group {group_id!r}"
