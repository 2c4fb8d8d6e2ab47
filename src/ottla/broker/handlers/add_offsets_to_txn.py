"""AddOffsetsToTxn (25), versions 0-4: add the offsets of a group to a transaction.

Behaviour:
- The partition of ``__consumer_offsets`` that holds the group's offsets becomes part of the transaction. If the topic
  does not exist yet, it is created.

Versions:
- v0-1: PRODUCER_FENCED is answered as INVALID_PRODUCER_EPOCH.
"""

from msgspec import Struct

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.broker.server.request_context import RequestContext
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS
from ottla.transactions.commands import AddPartitions
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.wire.messages.add_offsets_to_txn_response import AddOffsetsToTxnResponse

FIRST_PRODUCER_FENCED_VERSION = 2


class AddOffsetsToTxnHandler(Struct, frozen=True, kw_only=True):
    """Uses the transaction coordinator, and the group coordinator to find the partition of the group's offsets."""

    coordinator: TransactionCoordinator
    groups: GroupCoordinator

    async def handle(self, context: RequestContext, request: AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse:
        try:
            partition = TopicPartition(CONSUMER_OFFSETS, await self._group_partition(request.group_id))
            command = AddPartitions(
                transactional_id=request.transactional_id,
                producer_id=request.producer_id,
                producer_epoch=request.producer_epoch,
                partitions=(partition,),
            )
            code: ErrorCode = await self.coordinator.ask_patiently(
                request.transactional_id, lambda shard, now_ms, _token: shard.add_partitions(command, now_ms)
            )
        except KafkaError as refused:
            code = refused.code
        if code is ErrorCode.PRODUCER_FENCED and context.api_version < FIRST_PRODUCER_FENCED_VERSION:
            code = ErrorCode.INVALID_PRODUCER_EPOCH
        return AddOffsetsToTxnResponse(error_code=int(code))

    async def _group_partition(self, group_id: str) -> int:
        try:
            return self.groups.partition_of(group_id)
        except KafkaError:
            await self.groups.locate(group_id)
            return self.groups.partition_of(group_id)
