"""ShareGroupHeartbeat (76), version 1: a member joins, stays in, changes or leaves a share group (KIP-932).

Behaviour:
- The API needs ``share.version`` 1 in the cluster. Otherwise the answer is UNSUPPORTED_VERSION.
- A partition is assigned once the share coordinator has initialized its state. The heartbeat starts that.

Deviations:
- While an assignment is pending, the answer has a shorter heartbeat interval.
- A member that sends its previous epoch has missed an answer, and gets its assignment again.
"""

from collections.abc import Callable
from functools import partial

from msgspec import Struct

from ottla.broker.coordinators.coordinator_topic import as_coordinator
from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.group.share_state import ShareGroupState
from ottla.broker.server.request_context import RequestContext
from ottla.groups.share.commands import ShareHeartbeat, ShareHeartbeatResult
from ottla.groups.share.groups import check_heartbeat
from ottla.net.deferred import Deferred
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.wire.messages.share_group_heartbeat_response import Assignment, ShareGroupHeartbeatResponse, TopicPartitions


class ShareGroupHeartbeatHandler(Struct, frozen=True, kw_only=True):
    """Uses the group coordinator. ``is_enabled`` returns True if the cluster has share groups."""

    coordinator: GroupCoordinator
    state: ShareGroupState
    is_enabled: Callable[[], bool]

    def handle(
        self, context: RequestContext, request: ShareGroupHeartbeatRequest
    ) -> ShareGroupHeartbeatResponse | Deferred[ShareGroupHeartbeatResponse]:
        if not self.is_enabled():
            return _refusal(KafkaError(ErrorCode.UNSUPPORTED_VERSION))
        names = request.subscribed_topic_names
        command = ShareHeartbeat(
            group_id=request.group_id,
            member_id=request.member_id,
            member_epoch=request.member_epoch,
            client_id=context.client_id,
            client_host=f"/{context.client_address[0]}",
            rack_id=request.rack_id,
            topics=None if names is None else tuple(names),
        )
        try:
            check_heartbeat(command)
        except KafkaError as error:
            return _refusal(error)
        result: Deferred[ShareHeartbeatResult] = self.coordinator.begin(
            request.group_id, lambda shard, now_ms, _token: shard.share.heartbeat(command, now_ms)
        )
        return result.map(partial(self._respond, command), _refusal)

    def _respond(self, command: ShareHeartbeat, result: ShareHeartbeatResult) -> ShareGroupHeartbeatResponse:
        if result.needs_initialization:
            self.state.initialize_soon(command.group_id)
        response = ShareGroupHeartbeatResponse(
            member_id=command.member_id,
            member_epoch=result.member_epoch,
            heartbeat_interval_ms=result.heartbeat_interval_ms,
        )
        if result.assignment is not None:
            rows = [
                TopicPartitions(topic_id=topic_id, partitions=list(indexes))
                for topic_id, indexes in result.assignment.items()
            ]
            response.assignment = Assignment(topic_partitions=rows)
        return response


def _refusal(error: Exception) -> ShareGroupHeartbeatResponse:
    told = as_coordinator(error, ErrorCode.UNKNOWN_SERVER_ERROR)
    return ShareGroupHeartbeatResponse(error_code=int(told.code), error_message=told.message or told.code.description)
