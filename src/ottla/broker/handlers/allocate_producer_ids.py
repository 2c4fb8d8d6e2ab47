"""AllocateProducerIds (67), version 0: a broker gets a block of producer ids, which no other broker gets (KIP-730)."""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.producer_ids import ProducerIdBlock
from ottla.wire.messages.allocate_producer_ids_request import AllocateProducerIdsRequest
from ottla.wire.messages.allocate_producer_ids_response import AllocateProducerIdsResponse


class AllocateProducerIdsHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the controller of this node."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(self, context: RequestContext, request: AllocateProducerIdsRequest) -> AllocateProducerIdsResponse:
        block: ProducerIdBlock = await self.submit(
            lambda controller, _: controller.allocate_producer_ids(
                broker_id=request.broker_id, broker_epoch=request.broker_epoch
            )
        )
        return AllocateProducerIdsResponse(producer_id_start=block.first, producer_id_len=block.length)
