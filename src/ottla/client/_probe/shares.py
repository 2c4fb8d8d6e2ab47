"""The progress of share groups: start offsets and backlog from coordinators, records in flight from leaders."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from ottla.client._admin.groups import ask_coordinator
from ottla.client._admin.in_flight import all_leader_tags, leader_tags
from ottla.client._cluster.cluster import Cluster
from ottla.client._errors import raise_for
from ottla.client._probe.groups import GROUPS_PER_REQUEST, GroupSnapshot
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.errors import KafkaError
from ottla.wire.in_flight import Tags, decode_completion_age, decode_dead_letter_error, decode_in_flight, decode_wait
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
)
from ottla.wire.share_losses import ASK_LOSSES, NO_LOSSES, ShareLosses, decode_losses


async def read_share_group(cluster: Cluster, name: str, members: int) -> GroupSnapshot:
    """Return the progress of one share group. Raises ``KafkaError``."""
    group = _with_progress(GroupSnapshot(type="share", members=members, offsets={}), await _describe(cluster, name))
    _add_reports(group, await all_leader_tags(cluster, name, group.backlog))
    return group


async def read_losses(cluster: Cluster, name: str, partition: TopicPartition) -> ShareLosses:
    """Return what a share group has lost in one partition; nothing on Apache Kafka. Raises ``KafkaError``."""
    topic = DescribeShareGroupOffsetsRequestTopic(topic_name=partition.topic, partitions=[partition.partition])
    described = await _describe(cluster, name, [topic])
    raise_for(described.error_code, described.error_message, f"share group {name!r}")
    result = described.topics[0].partitions[0]
    raise_for(result.error_code, result.error_message, f"share group {name!r} in {partition}")
    return decode_losses(result.unknown_tagged_fields)


async def read_backlogs(groups: dict[str, GroupSnapshot], coordinator: Peer, names: Sequence[str]) -> None:
    """Add the start offsets and the backlog to the share groups with these names."""
    for start in range(0, len(names), GROUPS_PER_REQUEST):
        request = _request(names[start : start + GROUPS_PER_REQUEST])
        response = await coordinator.request(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request)
        for described in response.groups:
            groups[described.group_id] = _with_progress(groups[described.group_id], described)


async def read_in_flight(groups: Mapping[str, GroupSnapshot], leader: Peer, led: Sequence[TopicPartition]) -> None:
    """Add to all share groups what one leader knows of its partitions, such as the records in flight."""
    own = set(led)
    wanted = [(name, shared) for name, group in groups.items() if (shared := own.intersection(group.backlog))]
    for start in range(0, len(wanted), GROUPS_PER_REQUEST):
        for name, reported in (await leader_tags(leader, dict(wanted[start : start + GROUPS_PER_REQUEST]))).items():
            _add_reports(groups[name], reported)


async def _describe(
    cluster: Cluster, name: str, topics: list[DescribeShareGroupOffsetsRequestTopic] | None = None
) -> DescribeShareGroupOffsetsResponseGroup:
    request = _request([name], topics)
    answer: DescribeShareGroupOffsetsResponse | KafkaError = await ask_coordinator(
        cluster, name, ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, request, lambda answer: answer.groups[0].error_code
    )
    if isinstance(answer, KafkaError):
        raise answer
    return answer.groups[0]


def _request(
    names: Sequence[str], topics: list[DescribeShareGroupOffsetsRequestTopic] | None = None
) -> DescribeShareGroupOffsetsRequest:
    return DescribeShareGroupOffsetsRequest(
        groups=[
            DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=topics, unknown_tagged_fields=ASK_LOSSES)
            for name in names
        ]
    )


def _add_reports(group: GroupSnapshot, reported: Mapping[TopicPartition, Tags]) -> None:
    for partition, tags in reported.items():
        if (count := decode_in_flight(tags)) is not None:
            group.in_flight[partition] = count
        if (wait := decode_wait(tags)) is not None:
            group.waits[partition] = wait
        if (age_ms := decode_completion_age(tags)) is not None:
            group.completion_ages_ms[partition] = age_ms
        if (error := decode_dead_letter_error(tags)) is not None:
            group.dead_letter_errors[partition] = error


def _with_progress(group: GroupSnapshot, described: DescribeShareGroupOffsetsResponseGroup) -> GroupSnapshot:
    offsets = {}
    backlog = {}
    losses = {}
    for topic in described.topics:
        for result in topic.partitions:
            partition = TopicPartition(topic.topic_name, result.partition_index)
            backlog[partition] = None if result.error_code or result.lag < 0 else result.lag
            if not result.error_code and result.start_offset >= 0:
                offsets[partition] = result.start_offset
            if (own := decode_losses(result.unknown_tagged_fields)) != NO_LOSSES:
                losses[partition] = own
    return replace(group, offsets=offsets, backlog=backlog, losses=losses, has_error=bool(described.error_code))
