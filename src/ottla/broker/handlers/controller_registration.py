"""ControllerRegistration (70), version 0: a voter tells the active controller its addresses and features (KIP-919).

Behaviour:
- A second registration of the same run changes nothing.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.features import FeatureRange
from ottla.metadata.image import ControllerRegistration, Endpoint
from ottla.wire.messages.controller_registration_request import ControllerRegistrationRequest
from ottla.wire.messages.controller_registration_response import ControllerRegistrationResponse


class ControllerRegistrationHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the controller of this node."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(
        self, context: RequestContext, request: ControllerRegistrationRequest
    ) -> ControllerRegistrationResponse:
        registration = ControllerRegistration(
            controller_id=request.controller_id,
            incarnation_id=request.incarnation_id,
            endpoints=tuple(
                Endpoint(name=one.name, host=one.host, port=one.port, security_protocol=one.security_protocol)
                for one in request.listeners
            ),
            features=tuple(
                FeatureRange(one.name, one.min_supported_version, one.max_supported_version) for one in request.features
            ),
            zk_migration_ready=request.zk_migration_ready,
        )
        await self.submit(lambda controller, _: controller.register_controller(registration))
        return ControllerRegistrationResponse(error_message=None)
