"""ShareAcknowledge (79), versions 1-2: accept, release or reject records that a member has acquired (KIP-932).

Behaviour:
- The request continues a share session. Epoch -1 closes it, and releases the member's other records.
- The acknowledgements of one partition are applied together or not at all.
- Success means that the share coordinator has committed them, and that the dead-letter topic has the rejected records.
  After an error of either, they may still take effect.

Versions:
- v2: a request with ``is_renew_ack`` may renew locks, and the response has their duration (KIP-1222).
"""

from functools import partial

from msgspec import Struct

from ottla.broker.replicas.leader_hints import LEADER_ERRORS, LeaderHints
from ottla.broker.server.request_context import RequestContext
from ottla.broker.shares.delivery.service import Acknowledged, ShareDelivery
from ottla.model import Uuid
from ottla.net.deferred import Deferred
from ottla.shares.delivery.acknowledgements import batches_by_partition
from ottla.shares.delivery.sessions import FINAL_EPOCH
from ottla.wire.errors import KafkaError
from ottla.wire.messages.share_acknowledge_request import ShareAcknowledgeRequest
from ottla.wire.messages.share_acknowledge_response import (
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
)


class ShareAcknowledgeHandler(Struct, frozen=True, kw_only=True):
    delivery: ShareDelivery
    leader_hints: LeaderHints

    def handle(
        self, context: RequestContext, request: ShareAcknowledgeRequest
    ) -> ShareAcknowledgeResponse | Deferred[ShareAcknowledgeResponse]:
        delivery = self.delivery
        try:
            member = delivery.admit(request.group_id, request.member_id)
            session = delivery.sessions.resume(member, request.share_session_epoch)
        except KafkaError as error:
            return ShareAcknowledgeResponse(error_code=int(error.code), error_message=error.message)
        batches = batches_by_partition(member.group_id, request.topics)
        acknowledged = delivery.acknowledge(session, batches, context.permits_topic, may_renew=request.is_renew_ack)
        if request.share_session_epoch == FINAL_EPOCH:
            delivery.close_session(session)
        return acknowledged.map(partial(self._response, context, member.group_id))

    def _response(self, context: RequestContext, group_id: str, acknowledged: Acknowledged) -> ShareAcknowledgeResponse:
        topics: dict[Uuid, list[PartitionData]] = {}
        leaders: set[int] = set()
        for key, error in acknowledged.items():
            data = PartitionData(partition_index=key.partition)
            if error is not None:
                data.error_code = int(error.code)
                data.error_message = error.message
            if data.error_code in LEADER_ERRORS:
                leader_id, leader_epoch = self.leader_hints.leader("", key.topic_id, key.partition)
                data.current_leader = LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=leader_epoch)
                leaders.add(leader_id)
            topics.setdefault(key.topic_id, []).append(data)
        return ShareAcknowledgeResponse(
            acquisition_lock_timeout_ms=self.delivery.partitions.config(group_id).lock_duration_ms,
            responses=[ShareAcknowledgeTopicResponse(topic_id=id_, partitions=own) for id_, own in topics.items()],
            node_endpoints=[
                NodeEndpoint(node_id=node.node_id, host=node.host, port=node.port, rack=node.rack)
                for node in self.leader_hints.endpoints(sorted(leaders), context.listener_name)
            ],
        )
