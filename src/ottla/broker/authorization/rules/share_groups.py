"""Rules for the administration of share groups. Their heartbeat has the rule of consumer groups."""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from ottla.broker.authorization.access import Access, Denial, group, topic
from ottla.broker.authorization.responses import Handle, refuse, refuse_items, split
from ottla.broker.authorization.rules.groups import describe_with_topics
from ottla.broker.server.results import amend
from ottla.security.acls.model import Operation
from ottla.wire.messages.alter_share_group_offsets_request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.alter_share_group_offsets_response import (
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)
from ottla.wire.messages.delete_share_group_offsets_request import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.delete_share_group_offsets_response import DeleteShareGroupOffsetsResponseTopic
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.describe_share_group_offsets_response import (
    DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
)
from ottla.wire.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.wire.messages.share_group_describe_response import DescribedGroup


def describe(access: Access, request: ShareGroupDescribeRequest, handle: Handle) -> Any:
    """Describe on each group, and on every topic that is assigned in it."""

    def topics_of(found: DescribedGroup) -> list[str]:
        return [assigned.topic_name for member in found.members for assigned in member.assignment.topic_partitions]

    return describe_with_topics(access, request, handle, DescribedGroup, topics_of)


def describe_offsets(access: Access, request: DescribeShareGroupOffsetsRequest, handle: Handle) -> Any:
    """Describe on each group and on each topic. A request for all topics leaves out the denied ones."""

    def refusal(wanted: DescribeShareGroupOffsetsRequestGroup) -> DescribeShareGroupOffsetsResponseGroup | None:
        denial = access.check(Operation.DESCRIBE, group(wanted.group_id))
        return denial and DescribeShareGroupOffsetsResponseGroup(
            group_id=wanted.group_id, error_code=denial.code, error_message=denial.message
        )

    def handle_groups(allowed: DescribeShareGroupOffsetsRequest, permits_topic: object = None) -> Any:
        return _describe_allowed_topics(access, allowed, handle)

    return refuse_items(request, handle_groups, ("groups", "groups"), refusal)


def alter_offsets(access: Access, request: AlterShareGroupOffsetsRequest, handle: Handle) -> Any:
    """Read on the group and on each topic."""

    def refused(wanted: AlterShareGroupOffsetsRequestTopic, denial: Denial) -> AlterShareGroupOffsetsResponseTopic:
        partitions = [
            AlterShareGroupOffsetsResponsePartition(
                partition_index=partition.partition_index, error_code=denial.code, error_message=denial.message
            )
            for partition in wanted.partitions
        ]
        return AlterShareGroupOffsetsResponseTopic(topic_name=wanted.topic_name, partitions=partitions)

    return _change_offsets(access, request, handle, Operation.READ, refused)


def delete_offsets(access: Access, request: DeleteShareGroupOffsetsRequest, handle: Handle) -> Any:
    """Delete on the group, and Read on each topic."""

    def refused(wanted: DeleteShareGroupOffsetsRequestTopic, denial: Denial) -> DeleteShareGroupOffsetsResponseTopic:
        return DeleteShareGroupOffsetsResponseTopic(
            topic_name=wanted.topic_name, error_code=denial.code, error_message=denial.message
        )

    return _change_offsets(access, request, handle, Operation.DELETE, refused)


def _change_offsets(
    access: Access, request: Any, handle: Handle, on_group: Operation, refused: Callable[[Any, Denial], Any]
) -> Any:
    denial = access.check(on_group, group(request.group_id))
    if denial is not None:
        return refuse(request, denial)
    allowed, denied = split(request.topics, lambda wanted: access.check(Operation.READ, topic(wanted.topic_name)))

    def add_denied(response: Any) -> None:
        if not response.error_code:
            response.responses[:0] = [refused(wanted, reason) for wanted, reason in denied]

    return amend(handle(replace(request, topics=allowed)), add_denied)


def _describe_allowed_topics(access: Access, request: DescribeShareGroupOffsetsRequest, handle: Handle) -> Any:
    groups = []
    refusals = []
    for wanted in request.groups:
        allowed, denied = split(
            wanted.topics or (), lambda named: access.check(Operation.DESCRIBE, topic(named.topic_name))
        )
        groups.append(replace(wanted, topics=allowed) if denied else wanted)
        refusals.append([_undescribed(named, denial) for named, denial in denied])

    def change(response: DescribeShareGroupOffsetsResponse) -> None:
        for found, refused in zip(response.groups, refusals, strict=True):
            if not found.error_code:
                found.topics = [row for row in found.topics if access.sees_topic(row.topic_name)] + refused

    return amend(handle(replace(request, groups=groups)), change)


def _undescribed(
    wanted: DescribeShareGroupOffsetsRequestTopic, denial: Denial
) -> DescribeShareGroupOffsetsResponseTopic:
    partitions = [
        DescribeShareGroupOffsetsResponsePartition(
            partition_index=index, start_offset=-1, error_code=denial.code, error_message=denial.message
        )
        for index in wanted.partitions
    ]
    return DescribeShareGroupOffsetsResponseTopic(topic_name=wanted.topic_name, partitions=partitions)
