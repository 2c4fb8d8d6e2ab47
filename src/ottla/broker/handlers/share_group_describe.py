"""ShareGroupDescribe (77), version 1: share groups with their epochs, members and assignments.

Behaviour:
- A group that does not exist, or is of another kind, is answered with GROUP_ID_NOT_FOUND.
- Without ``share.version`` 1 in the cluster, every group is answered with UNSUPPORTED_VERSION.
"""

import asyncio
from collections.abc import Callable

from msgspec import Struct

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.server.authorized_operations import GROUP_OPERATIONS, NOT_ASKED
from ottla.broker.server.request_context import RequestContext
from ottla.groups.share.commands import DescribedShareGroup, DescribedShareMember
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.wire.messages.share_group_describe_response import (
    Assignment,
    DescribedGroup,
    Member,
    ShareGroupDescribeResponse,
    TopicPartitions,
)


class ShareGroupDescribeHandler(Struct, frozen=True, kw_only=True):
    """Uses the group coordinator. ``is_enabled`` returns True if the cluster has share groups."""

    coordinator: GroupCoordinator
    is_enabled: Callable[[], bool]

    async def handle(self, _context: RequestContext, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse:
        allowed = GROUP_OPERATIONS if request.include_authorized_operations else NOT_ASKED
        groups = await asyncio.gather(*(self._describe(group_id, allowed) for group_id in request.group_ids))
        return ShareGroupDescribeResponse(groups=groups)

    async def _describe(self, group_id: str, allowed: int) -> DescribedGroup:
        if not self.is_enabled():
            return DescribedGroup(group_id=group_id, error_code=int(ErrorCode.UNSUPPORTED_VERSION))
        if not group_id:
            return DescribedGroup(group_id=group_id, error_code=int(ErrorCode.INVALID_GROUP_ID))
        try:
            group: DescribedShareGroup = await self.coordinator.ask(
                group_id, lambda shard, _now_ms, _token: shard.share.describe(group_id)
            )
        except KafkaError as error:
            return DescribedGroup(group_id=group_id, error_code=int(error.code), error_message=error.message)
        return DescribedGroup(
            group_id=group_id,
            group_state=group.state,
            group_epoch=group.epoch,
            assignment_epoch=group.assignment_epoch,
            assignor_name=group.assignor,
            members=[_member(member) for member in group.members],
            authorized_operations=allowed,
        )


def _member(member: DescribedShareMember) -> Member:
    assigned = [
        TopicPartitions(topic_id=topic_id, topic_name=name, partitions=list(indexes))
        for topic_id, name, indexes in member.assigned
    ]
    return Member(
        member_id=member.member_id,
        rack_id=member.rack_id,
        member_epoch=member.member_epoch,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=list(member.topics),
        assignment=Assignment(topic_partitions=assigned),
    )
