"""ShareFetch (78), versions 1-2: acknowledge records of a share group, and acquire more (KIP-932).

Behaviour:
- Epoch 0 opens a share session and -1 closes it. Other requests name only changes of the session's partitions.
- The acknowledgements are committed first. Then the request waits for records, for at most a minute.
- The response has the partitions with records, errors or acknowledgements. The first of a session has all.
- A request with ``max_records`` 0 acquires nothing, but applies ``share.auto.offset.reset`` to new partitions.
- If the broker has no room for a session, the error comes after ``max_wait_ms``, because clients retry at once.

Versions:
- v2: ``share_acquire_mode`` 1 makes ``max_records`` a strict limit (KIP-1206). A request with ``is_renew_ack`` may
  renew locks, and acquires nothing (KIP-1222).

Deviations:
- A member gets at most its share of the unfinished records, even if that divides a batch (``fair_share``).
- The records that a final request releases keep their delivery count (``ShareLedger``).
- Transaction markers and the gaps between batches are archived by the broker, not acquired.
- The deleted records of a batch that begins below the start of the log are not acquired.
- With ``max_bytes`` 0 the response has one batch, as for Fetch.
"""

import asyncio
from collections.abc import Awaitable
from functools import partial

from msgspec import Struct

from ottla.broker.replicas.leader_hints import LEADER_ERRORS, LeaderHints
from ottla.broker.server.request_context import RequestContext
from ottla.broker.shares.delivery.fetch import Fetched, ShareFetchLimits
from ottla.broker.shares.delivery.service import Acknowledged, ShareDelivery
from ottla.broker.shares.delivery.share_partition import Delivery
from ottla.model import Uuid
from ottla.net.deferred import Deferred
from ottla.shares.delivery.acknowledgements import batches_by_partition
from ottla.shares.delivery.selection import Demand
from ottla.shares.delivery.sessions import FINAL_EPOCH, INITIAL_EPOCH, Member, ShareSession
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_fetch_request import ShareFetchRequest
from ottla.wire.messages.share_fetch_response import (
    AcquiredRecords,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareFetchableTopicResponse,
    ShareFetchResponse,
)

BATCH_OPTIMIZED = 0
RECORD_LIMIT = 1
WAIT_MS_MAX = 60_000


class ShareFetchHandler(Struct, frozen=True, kw_only=True):
    """``bytes_max`` is ``fetch.max.bytes``."""

    delivery: ShareDelivery
    leader_hints: LeaderHints
    bytes_max: int

    def handle(
        self, context: RequestContext, request: ShareFetchRequest
    ) -> ShareFetchResponse | Deferred[ShareFetchResponse] | Awaitable[ShareFetchResponse]:
        delivery = self.delivery
        try:
            member = delivery.admit(request.group_id, request.member_id)
            requested = batches_by_partition(member.group_id, request.topics)
            batches = {key: own for key, own in requested.items() if own}
            check(request, acknowledges=bool(batches))
            if request.share_session_epoch == INITIAL_EPOCH:
                session = delivery.open_session(member, context.connection)
            else:
                session = delivery.sessions.resume(member, request.share_session_epoch)
            delivery.update_session(session, requested, forgotten_partitions(member, request))
        except KafkaError as error:
            refusal = ShareFetchResponse(error_code=int(error.code), error_message=error.message)
            if error.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED:
                return asyncio.sleep(min(request.max_wait_ms, WAIT_MS_MAX) / 1000, refusal)
            return refusal
        acknowledged = delivery.acknowledge(session, batches, context.permits_topic, may_renew=request.is_renew_ack)
        if request.share_session_epoch == FINAL_EPOCH:
            delivery.close_session(session)
        response: Deferred[ShareFetchResponse] = Deferred()
        acknowledged.then(partial(self._fetch, context, request, session, response), response.fail)
        return response

    def _fetch(
        self,
        context: RequestContext,
        request: ShareFetchRequest,
        session: ShareSession,
        response: Deferred[ShareFetchResponse],
        acknowledged: Acknowledged,
    ) -> None:
        listed = session.partitions() if request.share_session_epoch == INITIAL_EPOCH else []
        respond = partial(self._response, context, session.member, listed, acknowledged)
        if session.is_open and request.max_records <= 0:
            self.delivery.load(session, context.permits_topic)
        if not session.is_open or request.max_records <= 0:
            response.set(respond({}))
            return
        max_bytes = max(0, min(request.max_bytes, self.bytes_max))
        limits = ShareFetchLimits(
            demand=Demand(
                member_id=session.member.member_id,
                records_max=request.max_records,
                batch_size=request.batch_size,
                is_strict=request.share_acquire_mode == RECORD_LIMIT,
            ),
            min_bytes=min(request.min_bytes, max_bytes),
            max_bytes=max_bytes,
            max_wait_ms=min(request.max_wait_ms, WAIT_MS_MAX),
        )
        self.delivery.fetch(session, limits, context.permits_topic).map(respond).then(response.set, response.fail)

    def _response(
        self,
        context: RequestContext,
        member: Member,
        listed: list[SharePartitionKey],
        acknowledged: Acknowledged,
        fetched: Fetched,
    ) -> ShareFetchResponse:
        topics: dict[Uuid, list[PartitionData]] = {}
        leaders: set[int] = set()
        for key in dict.fromkeys((*fetched, *acknowledged, *listed)):
            data = partition_data(key.partition, fetched.get(key), acknowledged.get(key))
            if data.error_code in LEADER_ERRORS or data.acknowledge_error_code in LEADER_ERRORS:
                leader_id, leader_epoch = self.leader_hints.leader("", key.topic_id, key.partition)
                data.current_leader = LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=leader_epoch)
                leaders.add(leader_id)
            topics.setdefault(key.topic_id, []).append(data)
        return ShareFetchResponse(
            acquisition_lock_timeout_ms=self.delivery.partitions.config(member.group_id).lock_duration_ms,
            responses=[ShareFetchableTopicResponse(topic_id=id_, partitions=own) for id_, own in topics.items()],
            node_endpoints=[
                NodeEndpoint(node_id=node.node_id, host=node.host, port=node.port, rack=node.rack)
                for node in self.leader_hints.endpoints(sorted(leaders), context.listener_name)
            ],
        )


def check(request: ShareFetchRequest, *, acknowledges: bool) -> None:
    """Raise ``KafkaError(INVALID_REQUEST)`` for fields that contradict each other."""
    if request.is_renew_ack and any((request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms)):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "The limits of a fetch that renews locks must all be 0.")
    if request.share_acquire_mode not in (BATCH_OPTIMIZED, RECORD_LIMIT):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Acquire mode {request.share_acquire_mode} is not known.")
    if acknowledges and request.share_session_epoch == INITIAL_EPOCH:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "The first fetch of a share session cannot acknowledge records.")


def forgotten_partitions(member: Member, request: ShareFetchRequest) -> list[SharePartitionKey]:
    return [
        SharePartitionKey(member.group_id, topic.topic_id, partition)
        for topic in request.forgotten_topics_data
        for partition in topic.partitions
    ]


def partition_data(
    index: int, fetched: Delivery | KafkaError | None, acknowledge_error: KafkaError | None
) -> PartitionData:
    data = PartitionData(partition_index=index, records=b"")
    if isinstance(fetched, KafkaError):
        data.error_code = int(fetched.code)
        data.error_message = fetched.message
    elif fetched is not None:
        data.records = fetched.records
        data.acquired_records = [
            AcquiredRecords(first_offset=first_offset, last_offset=last_offset, delivery_count=delivery_count)
            for first_offset, last_offset, delivery_count in fetched.selection.acquired
        ]
    if acknowledge_error is not None:
        data.acknowledge_error_code = int(acknowledge_error.code)
        data.acknowledge_error_message = acknowledge_error.message
    return data
