"""The stored values of a share group, and the records of Apache Kafka that hold them."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from msgspec import Struct

from ottla.groups.consumer.records import Assignment
from ottla.groups.records import MessageRecord
from ottla.model import Uuid
from ottla.wire.messages.share_group_current_member_assignment_key import ShareGroupCurrentMemberAssignmentKey
from ottla.wire.messages.share_group_current_member_assignment_value import (
    ShareGroupCurrentMemberAssignmentValue,
    TopicPartitions,
)
from ottla.wire.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey
from ottla.wire.messages.share_group_member_metadata_value import ShareGroupMemberMetadataValue
from ottla.wire.messages.share_group_metadata_key import ShareGroupMetadataKey
from ottla.wire.messages.share_group_metadata_value import ShareGroupMetadataValue
from ottla.wire.messages.share_group_state_partition_metadata_key import ShareGroupStatePartitionMetadataKey
from ottla.wire.messages.share_group_state_partition_metadata_value import (
    ShareGroupStatePartitionMetadataValue,
    TopicInfo,
    TopicPartitionsInfo,
)
from ottla.wire.messages.share_group_target_assignment_member_key import ShareGroupTargetAssignmentMemberKey
from ottla.wire.messages.share_group_target_assignment_member_value import (
    ShareGroupTargetAssignmentMemberValue,
    TopicPartition,
)
from ottla.wire.messages.share_group_target_assignment_metadata_key import ShareGroupTargetAssignmentMetadataKey
from ottla.wire.messages.share_group_target_assignment_metadata_value import ShareGroupTargetAssignmentMetadataValue


class ShareMember(Struct, frozen=True, kw_only=True):
    """A member's description from its heartbeats. ``topics`` are in ascending order."""

    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()


class CurrentAssignment(Struct, frozen=True, kw_only=True):
    """The epoch and the partitions that a member was last given."""

    epoch: int = 0
    previous_epoch: int = -1
    assigned: Assignment = {}


class StateTopic(NamedTuple):
    """The partitions of one topic that have state in the share coordinator, or may have."""

    name: str
    initializing: frozenset[int] = frozenset()
    initialized: frozenset[int] = frozenset()
    is_deleting: bool = False


def epoch_record(group_id: str, epoch: int, metadata_hash: int) -> MessageRecord:
    value = ShareGroupMetadataValue(epoch=epoch, metadata_hash=metadata_hash)
    return MessageRecord(ShareGroupMetadataKey(group_id=group_id), value)


def assignment_epoch_record(group_id: str, epoch: int, timestamp_ms: int) -> MessageRecord:
    value = ShareGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=timestamp_ms)
    return MessageRecord(ShareGroupTargetAssignmentMetadataKey(group_id=group_id), value)


def member_record(group_id: str, member_id: str, member: ShareMember) -> MessageRecord:
    value = ShareGroupMemberMetadataValue(
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=list(member.topics),
    )
    return MessageRecord(ShareGroupMemberMetadataKey(group_id=group_id, member_id=member_id), value)


def target_record(group_id: str, member_id: str, target: Assignment) -> MessageRecord:
    rows = [TopicPartition(topic_id=topic_id, partitions=list(indexes)) for topic_id, indexes in target.items()]
    value = ShareGroupTargetAssignmentMemberValue(topic_partitions=rows)
    return MessageRecord(ShareGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), value)


def current_record(group_id: str, member_id: str, current: CurrentAssignment) -> MessageRecord:
    value = ShareGroupCurrentMemberAssignmentValue(
        member_epoch=current.epoch,
        previous_member_epoch=current.previous_epoch,
        assigned_partitions=[
            TopicPartitions(topic_id=topic_id, partitions=list(indexes))
            for topic_id, indexes in current.assigned.items()
        ],
    )
    return MessageRecord(ShareGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), value)


def state_topics_record(group_id: str, topics: Mapping[Uuid, StateTopic]) -> MessageRecord:
    value = ShareGroupStatePartitionMetadataValue()
    for topic_id, topic in topics.items():
        for rows, indexes in (
            (value.initializing_topics, topic.initializing),
            (value.initialized_topics, topic.initialized),
        ):
            if indexes:
                rows.append(TopicPartitionsInfo(topic_id=topic_id, topic_name=topic.name, partitions=sorted(indexes)))
        if topic.is_deleting:
            value.deleting_topics.append(TopicInfo(topic_id=topic_id, topic_name=topic.name))
    return MessageRecord(ShareGroupStatePartitionMetadataKey(group_id=group_id), value)


def member_tombstones(group_id: str, member_id: str) -> list[MessageRecord]:
    """Return the records that remove a member, in the order that Apache Kafka's replay requires."""
    keys = (ShareGroupCurrentMemberAssignmentKey, ShareGroupTargetAssignmentMemberKey, ShareGroupMemberMetadataKey)
    return [MessageRecord(key(group_id=group_id, member_id=member_id), None) for key in keys]


def group_tombstones(group_id: str) -> list[MessageRecord]:
    """Return the records that remove an empty group, in the order that Apache Kafka's replay requires."""
    keys = (ShareGroupTargetAssignmentMetadataKey, ShareGroupStatePartitionMetadataKey, ShareGroupMetadataKey)
    return [MessageRecord(key(group_id=group_id), None) for key in keys]


def read_member(value: ShareGroupMemberMetadataValue) -> ShareMember:
    return ShareMember(
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        topics=tuple(sorted(value.subscribed_topic_names)),
    )


def read_assignment(rows: Iterable[TopicPartition | TopicPartitions]) -> Assignment:
    return {row.topic_id: tuple(sorted(row.partitions)) for row in rows if row.partitions}


def read_current(value: ShareGroupCurrentMemberAssignmentValue) -> CurrentAssignment:
    assigned = read_assignment(value.assigned_partitions)
    return CurrentAssignment(epoch=value.member_epoch, previous_epoch=value.previous_member_epoch, assigned=assigned)


def read_state_topics(value: ShareGroupStatePartitionMetadataValue) -> dict[Uuid, StateTopic]:
    topics = {row.topic_id: StateTopic(row.topic_name, is_deleting=True) for row in value.deleting_topics}
    for row in value.initializing_topics:
        topic = topics.get(row.topic_id, StateTopic(row.topic_name))
        topics[row.topic_id] = topic._replace(initializing=frozenset(row.partitions))
    for row in value.initialized_topics:
        topic = topics.get(row.topic_id, StateTopic(row.topic_name))
        topics[row.topic_id] = topic._replace(initialized=frozenset(row.partitions))
    return topics
