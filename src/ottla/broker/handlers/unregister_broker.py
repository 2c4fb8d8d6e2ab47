"""UnregisterBroker (64), version 0: forget a broker that will not return.

Behaviour:
- The broker stays in the replica lists of its partitions until they are moved.
- A broker that still runs registers again.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import KafkaError
from ottla.wire.messages.unregister_broker_request import UnregisterBrokerRequest
from ottla.wire.messages.unregister_broker_response import UnregisterBrokerResponse


class UnregisterBrokerHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the active controller."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(self, context: RequestContext, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse:
        try:
            await self.submit(lambda controller, _: controller.unregister_broker(request.broker_id))
        except KafkaError as error:
            return UnregisterBrokerResponse(error_code=int(error.code), error_message=error.message)
        return UnregisterBrokerResponse(error_message=None)
