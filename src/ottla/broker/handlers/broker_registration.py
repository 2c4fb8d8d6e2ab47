"""BrokerRegistration (62), versions 0-4: a broker introduces its present run to the active controller (KIP-631).

Behaviour:
- The answer contains the broker's epoch, which all its later requests to the controller carry.
- While another run of the same broker sends heartbeats, the answer is DUPLICATE_BROKER_REGISTRATION.

Versions:
- v1-2: for the migration from ZooKeeper. A broker that still uses ZooKeeper is answered with BROKER_ID_NOT_REGISTERED.
- v2: the request contains the log directories.
- v3: the request contains the broker's epoch before a clean shutdown.
- v4: features whose lowest level is 0 can be contained.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.brokers import Registration
from ottla.metadata.features import FeatureRange
from ottla.metadata.image import Endpoint
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.broker_registration_request import BrokerRegistrationRequest
from ottla.wire.messages.broker_registration_response import BrokerRegistrationResponse


class BrokerRegistrationHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the controller of this node."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(self, context: RequestContext, request: BrokerRegistrationRequest) -> BrokerRegistrationResponse:
        if request.is_migrating_zk_broker:
            message = "Controller does not support registering ZK brokers."
            raise KafkaError(ErrorCode.BROKER_ID_NOT_REGISTERED, message)
        registration = Registration(
            broker_id=request.broker_id,
            cluster_id=request.cluster_id,
            incarnation_id=request.incarnation_id,
            endpoints=tuple(
                Endpoint(name=one.name, host=one.host, port=one.port, security_protocol=one.security_protocol)
                for one in request.listeners
            ),
            features=tuple(
                FeatureRange(one.name, one.min_supported_version, one.max_supported_version) for one in request.features
            ),
            log_dirs=tuple(request.log_dirs),
            rack=request.rack,
            previous_epoch=request.previous_broker_epoch,
        )
        epoch: int = await self.submit(lambda controller, now_ms: controller.register_broker(registration, now_ms))
        return BrokerRegistrationResponse(broker_epoch=epoch)
