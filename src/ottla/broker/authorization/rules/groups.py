"""Rules for the APIs of group membership and administration."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from ottla.broker.authorization.access import Access, Denial, group, topic, transactional_id
from ottla.broker.authorization.responses import Handle, refuse, refuse_items
from ottla.broker.server.results import amend
from ottla.security.acls.model import CLUSTER, Operation
from ottla.wire.errors import ErrorCode
from ottla.wire.messages import consumer_group_describe_response, describe_groups_response
from ottla.wire.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.wire.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.delete_groups_response import DeletableGroupResult
from ottla.wire.messages.describe_groups_request import DescribeGroupsRequest
from ottla.wire.messages.describe_groups_response import DescribeGroupsResponse
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.wire.messages.find_coordinator_response import Coordinator
from ottla.wire.messages.heartbeat_request import HeartbeatRequest
from ottla.wire.messages.join_group_request import JoinGroupRequest
from ottla.wire.messages.leave_group_request import LeaveGroupRequest
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.list_groups_response import ListGroupsResponse
from ottla.wire.messages.sync_group_request import SyncGroupRequest

GROUP_KEY, TRANSACTION_KEY = 0, 1
FIRST_BATCHED_COORDINATOR_VERSION: Final = 4
FIRST_DESCRIBE_MESSAGE_VERSION: Final = 6
FIRST_NULL_PROTOCOL_VERSION: Final = 7


def find_coordinator(access: Access, request: FindCoordinatorRequest, handle: Handle) -> Any:
    """Describe on each group or transactional id. Other kinds of keys are for brokers."""

    def check(key: str) -> Denial | None:
        if request.key_type == GROUP_KEY:
            return access.check(Operation.DESCRIBE, group(key))
        if request.key_type == TRANSACTION_KEY:
            return access.check(Operation.DESCRIBE, transactional_id(key))
        return access.check(Operation.CLUSTER_ACTION, CLUSTER)

    def refusal(key: str) -> Coordinator | None:
        denial = check(key)
        return denial and Coordinator(
            key=key, node_id=-1, host="", port=-1, error_code=denial.code, error_message=denial.message
        )

    if access.context.api_version >= FIRST_BATCHED_COORDINATOR_VERSION:
        return refuse_items(request, handle, ("coordinator_keys", "coordinators"), refusal)
    denial = check(request.key)
    return handle(request) if denial is None else refuse(request, denial, node_id=-1, port=-1)


def join(access: Access, request: JoinGroupRequest, handle: Handle) -> Any:
    """Read on the group."""
    denial = access.check(Operation.READ, group(request.group_id))
    no_protocol = None if access.context.api_version >= FIRST_NULL_PROTOCOL_VERSION else ""
    return handle(request) if denial is None else refuse(request, denial, protocol_name=no_protocol)


def read(access: Access, request: SyncGroupRequest | HeartbeatRequest | LeaveGroupRequest, handle: Handle) -> Any:
    """Read on the group."""
    denial = access.check(Operation.READ, group(request.group_id))
    return handle(request) if denial is None else refuse(request, denial)


def consumer_heartbeat(access: Access, request: ConsumerGroupHeartbeatRequest, handle: Handle) -> Any:
    """Read on the group and Describe on every subscribed topic. A regular expression matches only such topics."""
    denial = access.check(Operation.READ, group(request.group_id))
    for name in request.subscribed_topic_names or ():
        denial = denial or access.check(Operation.DESCRIBE, topic(name))
    return handle(request, access.sees_topic) if denial is None else refuse(request, denial)


def describe(access: Access, request: DescribeGroupsRequest, handle: Handle) -> Any:
    """Describe on each group."""

    def refusal(group_id: str) -> describe_groups_response.DescribedGroup | None:
        denial = access.check(Operation.DESCRIBE, group(group_id))
        if denial is None:
            return None
        message = denial.message if access.context.api_version >= FIRST_DESCRIBE_MESSAGE_VERSION else None
        return describe_groups_response.DescribedGroup(group_id=group_id, error_code=denial.code, error_message=message)

    def change(response: DescribeGroupsResponse) -> None:
        for found in response.groups:
            found.authorized_operations = access.authorized_operations(
                found.authorized_operations, group(found.group_id)
            )

    return amend(refuse_items(request, handle, ("groups", "groups"), refusal), change)


def consumer_describe(access: Access, request: ConsumerGroupDescribeRequest, handle: Handle) -> Any:
    """Describe on each group, and on every topic that is assigned in it."""

    def topics_of(found: consumer_group_describe_response.DescribedGroup) -> list[str]:
        return [
            assigned.topic_name
            for member in found.members
            for assigned in (*member.assignment.topic_partitions, *member.target_assignment.topic_partitions)
        ]

    return describe_with_topics(access, request, handle, consumer_group_describe_response.DescribedGroup, topics_of)


def describe_with_topics(
    access: Access,
    request: Any,
    handle: Handle,
    described: Callable[..., Any],
    topics_of: Callable[[Any], Iterable[str]],
) -> Any:
    """Describe on each group, and on ``topics_of`` its description, which is a message of the type ``described``."""

    def refused(group_id: str, denial: Denial) -> Any:
        return described(group_id=group_id, error_code=denial.code, error_message=denial.message)

    def refusal(group_id: str) -> Any:
        denial = access.check(Operation.DESCRIBE, group(group_id))
        return denial and refused(group_id, denial)

    def change(response: Any) -> None:
        for index, found in enumerate(response.groups):
            found.authorized_operations = access.authorized_operations(
                found.authorized_operations, group(found.group_id)
            )
            if not all(access.sees_topic(name) for name in topics_of(found)):
                message = f"{access.context.principal} needs Describe on all topics of the group"
                denial = Denial(int(ErrorCode.TOPIC_AUTHORIZATION_FAILED), message)
                response.groups[index] = refused(found.group_id, denial)

    return amend(refuse_items(request, handle, ("group_ids", "groups"), refusal), change)


def list_all(access: Access, request: ListGroupsRequest, handle: Handle) -> Any:
    """List all groups with Describe on the cluster, and otherwise those with Describe."""

    def omit_denied(response: ListGroupsResponse) -> None:
        response.groups = [
            found for found in response.groups if access.allows(Operation.DESCRIBE, group(found.group_id))
        ]

    return handle(request) if access.allows(Operation.DESCRIBE, CLUSTER) else amend(handle(request), omit_denied)


def delete(access: Access, request: DeleteGroupsRequest, handle: Handle) -> Any:
    """Delete on each group."""

    def refusal(group_id: str) -> DeletableGroupResult | None:
        denial = access.check(Operation.DELETE, group(group_id))
        return denial and DeletableGroupResult(group_id=group_id, error_code=denial.code, error_message=denial.message)

    return refuse_items(request, handle, ("groups_names", "results"), refusal)
