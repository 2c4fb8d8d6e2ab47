"""Membership in a share group. Members share partitions, so an assignment applies at once and nothing is revoked."""

import asyncio
from collections.abc import Callable
from typing import Final

from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink
from ottla.client._cluster.outage_log import logger
from ottla.client._cluster.retry import is_retriable
from ottla.client._errors import error_of
from ottla.client._share.requests import ShareSettings
from ottla.model import Uuid
from ottla.model.backoff import backoff_delay
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.wire.messages.share_group_heartbeat_response import ShareGroupHeartbeatResponse

Assignment = frozenset[tuple[Uuid, int]]
"""Topic ids and partition numbers."""

JOIN_EPOCH: Final = 0
LEAVE_EPOCH: Final = -1
_REMOVED: Final = frozenset({ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND})
NO_SHARE_GROUPS: Final = (
    "this cluster has no share groups: they need Ottla or Apache Kafka 4.2 or newer, with the feature share.version=1"
)
_ADVICE: Final = {
    ErrorCode.UNSUPPORTED_VERSION: NO_SHARE_GROUPS,
    ErrorCode.GROUP_ID_NOT_FOUND: "a group of another type has this name",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "not authorized; this client's user needs Read on the group",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "not authorized; this client's user needs Read on each of its topics",
}


class ShareMembership:
    """Sends the heartbeats of one member, and passes each assignment to ``assign``."""

    def __init__(self, cluster: Cluster, settings: ShareSettings, assign: Callable[[Assignment], None]) -> None:
        self._coordinator = CoordinatorLink(cluster, CoordinatorKind.GROUP, settings.group_id)
        self._settings = settings
        self._assign = assign
        self._epoch = JOIN_EPOCH
        self._interval_seconds = 5.0
        self._has_partitions = False

    async def run(self) -> None:
        """Stay in the group after the first ``heartbeat``. Raises ``KafkaError`` if that is refused."""
        early_heartbeats = 0
        while True:
            if self._has_partitions:
                early_heartbeats = 0
                await asyncio.sleep(self._interval_seconds)
            else:
                # The coordinator assigns partitions once it has initialized their state, which is soon after a join.
                await asyncio.sleep(backoff_delay(early_heartbeats, initial=0.04, longest=self._interval_seconds))
                early_heartbeats += 1
            try:
                await self.heartbeat()
            except KafkaError as error:
                if not is_retriable(error):
                    raise
                logger.warning("share group %s: heartbeat: %s; trying again", self._settings.group_id, error)

    async def heartbeat(self) -> None:
        """Join the group, or confirm the membership. Raises ``KafkaError``."""
        response = await self._send(self._epoch)
        code = ErrorCode.of(response.error_code)
        if code in _REMOVED and self._epoch != JOIN_EPOCH:
            logger.info("share group %s: %s; joining again", self._settings.group_id, code.name)
            self._epoch = JOIN_EPOCH
            self._apply(frozenset())
            return
        if code is not ErrorCode.NONE:
            reason = _ADVICE.get(code) or response.error_message or code.description
            raise error_of(code, f"share group {self._settings.group_id!r}: {reason}")
        self._epoch = response.member_epoch
        self._interval_seconds = response.heartbeat_interval_ms / 1000 or self._interval_seconds
        if response.assignment is not None:
            topics = response.assignment.topic_partitions
            self._apply(frozenset((topic.topic_id, number) for topic in topics for number in topic.partitions))

    async def leave(self) -> None:
        """Leave the group. Raises ``KafkaError`` if the coordinator cannot be reached."""
        if self._epoch != JOIN_EPOCH:
            self._epoch = JOIN_EPOCH
            await self._send(LEAVE_EPOCH)

    def _apply(self, assignment: Assignment) -> None:
        self._has_partitions = bool(assignment)
        self._assign(assignment)

    async def _send(self, epoch: int) -> ShareGroupHeartbeatResponse:
        settings = self._settings
        # A request with the subscription is answered with the assignment, so a lost response needs no special care.
        request = ShareGroupHeartbeatRequest(
            group_id=settings.group_id,
            member_id=settings.member_id,
            member_epoch=epoch,
            rack_id=settings.rack or None,
            subscribed_topic_names=list(settings.topics),
        )
        response: ShareGroupHeartbeatResponse = await self._coordinator.ask(
            ApiKey.SHARE_GROUP_HEARTBEAT, request, lambda answer: answer.error_code, seconds=settings.api_seconds
        )
        return response
