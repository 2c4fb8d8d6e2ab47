"""StreamsGroupDescribe (89), versions 0-1: streams groups with their topologies, members, tasks and targets.

Behaviour:
- A group that does not exist, or is of another kind, is answered with GROUP_ID_NOT_FOUND.
- If the cluster does not have the protocol, each group is answered with UNSUPPORTED_VERSION.
- Once all topics exist, the topology shows the number of partitions of each internal topic.

Versions:
- v1: the name of the assignor, and the topology description (KIP-1331), which is always "not stored".
"""

import asyncio
from collections.abc import Callable, Mapping

from msgspec import Struct, convert

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.server.authorized_operations import GROUP_OPERATIONS, NOT_ASKED
from ottla.broker.server.request_context import RequestContext
from ottla.groups.streams.assignor import ASSIGNOR_NAME
from ottla.groups.streams.group import NO_OFFSETS, StreamsMember, TaskOffsets
from ottla.groups.streams.groups import DescribedStreamsGroup
from ottla.groups.streams.tasks import Task, Tasks, to_rows
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.wire.messages.streams_group_describe_response import (
    Assignment,
    DescribedGroup,
    Member,
    StreamsGroupDescribeResponse,
    TaskIds,
    TaskOffset,
    Topology,
)

NOT_REQUESTED = 0
NOT_STORED = 1


class StreamsGroupDescribeHandler(Struct, frozen=True, kw_only=True):
    """Uses the group coordinator. ``is_enabled`` returns True if the cluster has the protocol."""

    coordinator: GroupCoordinator
    is_enabled: Callable[[], bool]

    async def handle(
        self, _context: RequestContext, request: StreamsGroupDescribeRequest
    ) -> StreamsGroupDescribeResponse:
        groups = await asyncio.gather(*(self._describe(group_id, request) for group_id in request.group_ids))
        return StreamsGroupDescribeResponse(groups=groups)

    async def _describe(self, group_id: str, request: StreamsGroupDescribeRequest) -> DescribedGroup:
        if not self.is_enabled():
            return DescribedGroup(group_id=group_id, error_code=int(ErrorCode.UNSUPPORTED_VERSION))
        if not group_id:
            return DescribedGroup(group_id=group_id, error_code=int(ErrorCode.INVALID_GROUP_ID))
        try:
            group: DescribedStreamsGroup = await self.coordinator.ask(
                group_id, lambda shard, _now_ms, _token: shard.streams.describe(group_id)
            )
        except KafkaError as error:
            return DescribedGroup(group_id=group_id, error_code=int(error.code), error_message=error.message or None)
        return DescribedGroup(
            group_id=group_id,
            group_state=group.state,
            group_epoch=group.epoch,
            assignment_epoch=group.assignment_epoch,
            topology=None if group.topology is None else convert(group.topology, Topology, from_attributes=True),
            members=[_member(member, group.task_offsets.get(member.member_id, NO_OFFSETS)) for member in group.members],
            authorized_operations=GROUP_OPERATIONS if request.include_authorized_operations else NOT_ASKED,
            topology_description_status=NOT_STORED if request.include_topology_description else NOT_REQUESTED,
            assignor_name=ASSIGNOR_NAME,
        )


def _member(member: StreamsMember, reported: TaskOffsets) -> Member:
    described = convert(member.metadata, Member, from_attributes=True)
    described.member_id = member.member_id
    described.member_epoch = member.current.epoch
    described.assignment = _assignment(member.current.assigned)
    described.target_assignment = _assignment(member.target)
    described.task_offsets = _offsets(reported.offsets)
    described.task_end_offsets = _offsets(reported.end_offsets)
    return described


def _assignment(tasks: Tasks) -> Assignment:
    return Assignment(
        active_tasks=to_rows(tasks.active, TaskIds),
        standby_tasks=to_rows(tasks.standby, TaskIds),
        warmup_tasks=to_rows(tasks.warmup, TaskIds),
    )


def _offsets(offsets: Mapping[Task, int]) -> list[TaskOffset]:
    return [
        TaskOffset(subtopology_id=task.subtopology_id, partition=task.partition, offset=offset)
        for task, offset in sorted(offsets.items())
    ]
