"""BrokerHeartbeat (63), versions 0-2: a broker is alive, and asks to be unfenced or to shut down (KIP-631).

Behaviour:
- The answer says whether the broker has applied its own registration, whether it is fenced, and whether it may stop.
- A heartbeat with an old broker epoch is answered with STALE_BROKER_EPOCH.
- Beyond Apache Kafka: a tagged field names full directories (``wire.disk_status``). Their partitions get other leaders.

Versions:
- v1: the request can contain failed log directories. Their partitions get other leaders.
- v2: the request can contain log directories that take no new partitions.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.brokers import Heartbeat, HeartbeatReply
from ottla.wire.disk_status import full_directories_in
from ottla.wire.messages.broker_heartbeat_request import BrokerHeartbeatRequest
from ottla.wire.messages.broker_heartbeat_response import BrokerHeartbeatResponse


class BrokerHeartbeatHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the controller of this node."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(self, context: RequestContext, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse:
        cordoned = request.cordoned_log_dirs
        heartbeat = Heartbeat(
            broker_id=request.broker_id,
            broker_epoch=request.broker_epoch,
            metadata_offset=request.current_metadata_offset,
            want_fence=request.want_fence,
            want_shut_down=request.want_shut_down,
            offline_log_dirs=tuple(request.offline_log_dirs),
            cordoned_log_dirs=None if cordoned is None else tuple(cordoned),
            full_dirs=full_directories_in(request.unknown_tagged_fields),
        )
        reply: HeartbeatReply = await self.submit(lambda controller, now_ms: controller.heartbeat(heartbeat, now_ms))
        return BrokerHeartbeatResponse(
            is_caught_up=reply.is_caught_up, is_fenced=reply.is_fenced, should_shut_down=reply.should_shut_down
        )
