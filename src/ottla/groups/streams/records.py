"""Build the records of a streams group, and read the assignments in them."""

from collections.abc import Mapping

from ottla.groups.records import MessageRecord, ShardRecord
from ottla.groups.streams.commands import Topology
from ottla.groups.streams.reconciliation import CurrentAssignment, MemberState
from ottla.groups.streams.tasks import Task, Tasks, to_rows
from ottla.wire.messages.streams_group_current_member_assignment_key import StreamsGroupCurrentMemberAssignmentKey
from ottla.wire.messages.streams_group_current_member_assignment_value import (
    StreamsGroupCurrentMemberAssignmentValue,
    TaskIds,
)
from ottla.wire.messages.streams_group_member_metadata_key import StreamsGroupMemberMetadataKey
from ottla.wire.messages.streams_group_member_metadata_value import StreamsGroupMemberMetadataValue
from ottla.wire.messages.streams_group_metadata_key import StreamsGroupMetadataKey
from ottla.wire.messages.streams_group_metadata_value import StreamsGroupMetadataValue
from ottla.wire.messages.streams_group_target_assignment_member_key import StreamsGroupTargetAssignmentMemberKey
from ottla.wire.messages.streams_group_target_assignment_member_value import StreamsGroupTargetAssignmentMemberValue
from ottla.wire.messages.streams_group_target_assignment_member_value import TaskIds as TargetTaskIds
from ottla.wire.messages.streams_group_target_assignment_metadata_key import StreamsGroupTargetAssignmentMetadataKey
from ottla.wire.messages.streams_group_target_assignment_metadata_value import StreamsGroupTargetAssignmentMetadataValue
from ottla.wire.messages.streams_group_topology_key import StreamsGroupTopologyKey

_STATES = {int(state): state for state in MemberState}


def group_metadata(group_id: str, value: StreamsGroupMetadataValue) -> MessageRecord:
    return MessageRecord(StreamsGroupMetadataKey(group_id=group_id), value)


def topology(group_id: str, value: Topology) -> MessageRecord:
    return MessageRecord(StreamsGroupTopologyKey(group_id=group_id), value)


def member_metadata(group_id: str, member_id: str, value: StreamsGroupMemberMetadataValue) -> MessageRecord:
    return MessageRecord(StreamsGroupMemberMetadataKey(group_id=group_id, member_id=member_id), value)


def assignment_epoch(group_id: str, epoch: int, timestamp_ms: int) -> MessageRecord:
    value = StreamsGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=timestamp_ms)
    return MessageRecord(StreamsGroupTargetAssignmentMetadataKey(group_id=group_id), value)


def target_assignment(group_id: str, member_id: str, target: Tasks) -> MessageRecord:
    value = StreamsGroupTargetAssignmentMemberValue(
        active_tasks=to_rows(target.active, TargetTaskIds),
        standby_tasks=to_rows(target.standby, TargetTaskIds),
        warmup_tasks=to_rows(target.warmup, TargetTaskIds),
    )
    return MessageRecord(StreamsGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), value)


def current_assignment(group_id: str, member_id: str, current: CurrentAssignment) -> MessageRecord:
    value = StreamsGroupCurrentMemberAssignmentValue(
        member_epoch=current.epoch,
        previous_member_epoch=current.previous_epoch,
        state=int(current.state),
        active_tasks=_rows_with_epochs(current.assigned.active, current.active_since),
        standby_tasks=to_rows(current.assigned.standby, TaskIds),
        warmup_tasks=to_rows(current.assigned.warmup, TaskIds),
        active_tasks_pending_revocation=_rows_with_epochs(current.revoking.active, current.active_since),
        standby_tasks_pending_revocation=to_rows(current.revoking.standby, TaskIds),
        warmup_tasks_pending_revocation=to_rows(current.revoking.warmup, TaskIds),
    )
    return MessageRecord(StreamsGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), value)


def member_tombstones(group_id: str, member_id: str) -> list[ShardRecord]:
    """Return the tombstones of a member, in the order that Apache Kafka's replay requires."""
    keys = (
        StreamsGroupCurrentMemberAssignmentKey,
        StreamsGroupTargetAssignmentMemberKey,
        StreamsGroupMemberMetadataKey,
    )
    return [MessageRecord(key(group_id=group_id, member_id=member_id), None) for key in keys]


def group_tombstones(group_id: str) -> list[ShardRecord]:
    """Return the tombstones of an empty group, in Apache Kafka's order."""
    keys = (StreamsGroupTargetAssignmentMetadataKey, StreamsGroupMetadataKey, StreamsGroupTopologyKey)
    return [MessageRecord(key(group_id=group_id), None) for key in keys]


def read_current_assignment(value: StreamsGroupCurrentMemberAssignmentValue) -> CurrentAssignment:
    active_since = {}
    for row in (*value.active_tasks, *value.active_tasks_pending_revocation):
        epochs = dict(zip(row.partitions, row.assignment_epochs or (), strict=False))
        for partition in row.partitions:
            # The epochs are a tagged field, which older records do not have.
            active_since[Task(row.subtopology_id, partition)] = epochs.get(partition, value.member_epoch)
    return CurrentAssignment(
        epoch=value.member_epoch,
        previous_epoch=value.previous_member_epoch,
        state=_STATES.get(value.state, MemberState.UNKNOWN),
        assigned=Tasks.from_rows(value.active_tasks, value.standby_tasks, value.warmup_tasks),
        revoking=Tasks.from_rows(
            value.active_tasks_pending_revocation,
            value.standby_tasks_pending_revocation,
            value.warmup_tasks_pending_revocation,
        ),
        active_since=active_since,
    )


def _rows_with_epochs(tasks: frozenset[Task], active_since: Mapping[Task, int]) -> list[TaskIds]:
    rows = to_rows(tasks, TaskIds)
    for row in rows:
        row.assignment_epochs = [active_since[Task(row.subtopology_id, partition)] for partition in row.partitions]
    return rows
