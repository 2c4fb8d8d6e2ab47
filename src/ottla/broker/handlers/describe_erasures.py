"""DescribeErasures (20302), version 0: how far this broker's replicas have applied erasures. Only Ottla has this API.

Behaviour:
- Every online replica of the named topics, or of all topics, is listed if it has a key index, or has dropped it
  after its last erasure. No key is named.
- ``peers`` has the other replicas that may have unfinished erasures. A client uses that for those that do not answer,
  or have not fetched the last marker.
"""

from msgspec import Struct

from ottla.broker.logs.eraser import Replica
from ottla.broker.parts import Erasures
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.server.request_context import RequestContext
from ottla.wire.messages.describe_erasures_request import DescribeErasuresRequest
from ottla.wire.messages.describe_erasures_response import DescribeErasuresResponse, ErasurePeer, ReplicaErasures


class DescribeErasuresHandler(Struct, frozen=True, kw_only=True):
    partitions: Partitions
    erasures: Erasures
    node_id: int

    def handle(self, context: RequestContext, request: DescribeErasuresRequest) -> DescribeErasuresResponse:
        response = DescribeErasuresResponse()
        if (eraser := self.erasures.eraser) is None:
            return response
        topics = None if request.topics is None else set(request.topics)
        for partition in self.partitions:
            is_wanted = topics is None or partition.topic_partition.topic in topics
            if is_wanted and (replica := eraser.replica_of(partition)) is not None:
                response.replicas.append(self._describe(replica, context.now_ms))
        return response

    def _describe(self, replica: Replica, now_ms: int) -> ReplicaErasures:
        progress = replica.progress
        topic, index = replica.partition.topic_partition
        unfinished = progress.unfinished
        described = ReplicaErasures(
            topic=topic,
            partition_index=index,
            is_leader=replica.partition.is_leader,
            is_indexed=replica.log.key_index is None or replica.index.ready,
            unfinished=len(unfinished),
            has_records=progress.has_records,
            peers=self._peers(replica, now_ms),
        )
        if progress.erasures:
            described.last_offset = progress.erasures.in_order[-1].offset
        described.log_start_offset = replica.log.log_start_offset
        if unfinished:
            described.deadline_ms = progress.due_ms(unfinished[0])
            described.overdue_ms = progress.overdue_ms(now_ms)
            described.reason = _reason(replica, now_ms)
        return described

    def _peers(self, replica: Replica, now_ms: int) -> list[ErasurePeer]:
        assigned = self.partitions.image.partition(*replica.partition.topic_partition)
        if assigned is None:
            return []
        peers = []
        for node in assigned.replicas:
            if node == self.node_id:
                continue
            peer = ErasurePeer(broker_id=node)
            if (erasure := replica.progress.first_unconfirmed(node)) is not None:
                peer.deadline_ms = replica.progress.due_ms(erasure)
                # A new replica copies what is left, however old the erasures are.
                if node not in assigned.adding_replicas:
                    peer.overdue_ms = replica.progress.unconfirmed_ms(erasure, now_ms)
            peers.append(peer)
        return peers


def _reason(replica: Replica, now_ms: int) -> str:
    """Return what the oldest unfinished erasure waits for."""
    partition = replica.partition
    oldest = replica.progress.unfinished[0]
    if replica.obstacle is not None:
        return replica.obstacle
    if oldest.offset + 1 >= partition.high_watermark:
        return "the request is not replicated yet"
    if not replica.progress.has_records and replica.progress.keeps_tombstone(oldest, now_ms):
        return "the tombstone stays for consumers"
    if not replica.progress.has_records and oldest.offset >= partition.last_stable_offset:
        return f"the tombstone is behind a transaction that is open since offset {partition.last_stable_offset}"
    return "the segments are being rewritten"
