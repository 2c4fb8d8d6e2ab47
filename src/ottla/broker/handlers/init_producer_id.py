"""InitProducerId (22), versions 0-5: a producer id for an idempotent producer, or the next epoch of a transactional
one.

Behaviour:
- Without a transactional id the producer gets a new id with epoch 0, also if it sends its old id and epoch. No other
  producer can have used a new id.
- With a transactional id the producer gets the same producer id with the next epoch, which fences the previous
  producer. An open transaction is aborted first; until then the answer is CONCURRENT_TRANSACTIONS, which clients retry.

Versions:
- v0-3: PRODUCER_FENCED is answered as INVALID_PRODUCER_EPOCH.
- v3: the request can contain the old id and epoch. One without the other is answered with INVALID_REQUEST.
"""

from msgspec import Struct

from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.broker.coordinators.transaction.producer_ids import ProducerIds
from ottla.broker.server.request_context import RequestContext
from ottla.transactions.commands import InitProducerId, ProducerIdAndEpoch, ProducerResult
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.init_producer_id_request import InitProducerIdRequest
from ottla.wire.messages.init_producer_id_response import InitProducerIdResponse

NO_PRODUCER = -1
FIRST_PRODUCER_FENCED_VERSION = 4


class InitProducerIdHandler(Struct, frozen=True, kw_only=True):
    """Uses this broker's block of producer ids and the transaction coordinator."""

    producer_ids: ProducerIds
    coordinator: TransactionCoordinator

    async def handle(self, context: RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse:
        try:
            if (request.producer_id == NO_PRODUCER) != (request.producer_epoch == NO_PRODUCER):
                raise KafkaError(ErrorCode.INVALID_REQUEST)
            if request.transactional_id is None:
                return InitProducerIdResponse(producer_id=await self.producer_ids.next(), producer_epoch=0)
            result = await self._init(request, request.transactional_id)
        except KafkaError as refused:
            result = ProducerResult(error=refused.code)
        error = result.error
        if error is ErrorCode.PRODUCER_FENCED and context.api_version < FIRST_PRODUCER_FENCED_VERSION:
            error = ErrorCode.INVALID_PRODUCER_EPOCH
        return InitProducerIdResponse(
            error_code=int(error), producer_id=result.producer_id, producer_epoch=result.producer_epoch
        )

    async def _init(self, request: InitProducerIdRequest, transactional_id: str) -> ProducerResult:
        if not transactional_id:
            raise KafkaError(ErrorCode.INVALID_REQUEST)
        expected = None
        if request.producer_id != NO_PRODUCER:
            expected = ProducerIdAndEpoch(producer_id=request.producer_id, producer_epoch=request.producer_epoch)
        command = InitProducerId(
            transactional_id=transactional_id, timeout_ms=request.transaction_timeout_ms, expected=expected
        )
        self.coordinator.check_timeout(command.timeout_ms)
        result: ProducerResult = await self.coordinator.ask_with_producer_id(
            transactional_id, lambda shard, now_ms, _token: shard.init_producer_id(command, now_ms)
        )
        return result
