"""The registration of a broker: register, catch up, become unfenced, send heartbeats, shut down in order (KIP-631).

Talks to the active controller through a ``ControllerChannel``. ``LocalController`` is the one for the controller in the
same process.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final, Protocol, cast

from msgspec import Struct

from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.metadata.controller.brokers import Heartbeat, HeartbeatReply, Registration
from ottla.metadata.controller.directories import DirectoryAssignment
from ottla.metadata.controller.isr import IsrOutcome, IsrProposal
from ottla.metadata.controller.producer_ids import ProducerIdBlock
from ottla.metadata.controller.topics import CreateTopics, TopicCreation
from ottla.metadata.features import broker_features, controller_features
from ottla.metadata.image import ControllerRegistration, Endpoint
from ottla.model import Decision, Uuid
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

RETRY_S: Final = 0.1
SHUTDOWN_TIMEOUT_S: Final = 5.0
SHUTDOWN_RETRY_S: Final = 0.05
NO_CONTROLLER_S: Final = 1.0
"""A shutdown goes on without a controller after this time: all nodes of the cluster may be stopping."""
NODE_ID_IN_USE: Final = (
    "another broker has this node.id, or the session of this broker's previous run has not expired yet "
    "(broker.session.timeout.ms)"
)


class ControllerChannel(Protocol):
    """The requests of a broker to the active controller. All raise ``KafkaError``. After NOT_CONTROLLER the request can
    be sent again."""

    async def register_controller(self, registration: ControllerRegistration) -> None: ...

    async def register_broker(self, registration: Registration) -> int: ...

    async def heartbeat(self, heartbeat: Heartbeat) -> HeartbeatReply: ...

    async def allocate_producer_ids(self, *, broker_id: int, broker_epoch: int) -> ProducerIdBlock: ...

    async def alter_partition(
        self, *, broker_id: int, broker_epoch: int, proposals: Sequence[IsrProposal]
    ) -> list[IsrOutcome]: ...

    async def assign_replicas_to_dirs(
        self, *, broker_id: int, broker_epoch: int, assignments: Sequence[DirectoryAssignment]
    ) -> list[ErrorCode]: ...

    async def create_topics(self, command: CreateTopics) -> list[TopicCreation]:
        """Create topics. Those that were created are in the image of this broker when this returns."""
        ...


class LocalController:
    """The controller of this process."""

    def __init__(self, driver: RaftDriver) -> None:
        self._driver = driver

    @property
    def leads(self) -> bool:
        """True if this node leads the quorum. Its controller may not be active yet, and then answers NOT_CONTROLLER."""
        return self._driver.raft.is_leader

    @property
    def is_active(self) -> bool:
        return self._driver.controller is not None

    async def catch_up(self) -> None:
        """See ``ClusterController.catch_up``."""
        await self._driver.submit(lambda _controller, _now_ms: Decision())

    async def register_controller(self, registration: ControllerRegistration) -> None:
        await self._driver.submit(lambda controller, _: controller.register_controller(registration))

    async def register_broker(self, registration: Registration) -> int:
        epoch = await self._driver.submit(lambda controller, now_ms: controller.register_broker(registration, now_ms))
        return cast("int", epoch)

    async def heartbeat(self, heartbeat: Heartbeat) -> HeartbeatReply:
        reply = await self._driver.submit(lambda controller, now_ms: controller.heartbeat(heartbeat, now_ms))
        return cast("HeartbeatReply", reply)

    async def allocate_producer_ids(self, *, broker_id: int, broker_epoch: int) -> ProducerIdBlock:
        block = await self._driver.submit(
            lambda controller, _: controller.allocate_producer_ids(broker_id=broker_id, broker_epoch=broker_epoch)
        )
        return cast("ProducerIdBlock", block)

    async def alter_partition(
        self, *, broker_id: int, broker_epoch: int, proposals: Sequence[IsrProposal]
    ) -> list[IsrOutcome]:
        outcomes = await self._driver.submit(
            lambda controller, _: controller.alter_partition(
                broker_id=broker_id, broker_epoch=broker_epoch, proposals=proposals
            )
        )
        return cast("list[IsrOutcome]", outcomes)

    async def assign_replicas_to_dirs(
        self, *, broker_id: int, broker_epoch: int, assignments: Sequence[DirectoryAssignment]
    ) -> list[ErrorCode]:
        outcomes = await self._driver.submit(
            lambda controller, _: controller.assign_replicas_to_dirs(
                broker_id=broker_id, broker_epoch=broker_epoch, assignments=assignments
            )
        )
        return cast("list[ErrorCode]", outcomes)

    async def create_topics(self, command: CreateTopics) -> list[TopicCreation]:
        creations = await self._driver.submit(lambda controller, _: controller.create_topics(command))
        return cast("list[TopicCreation]", creations)


class LifecycleSettings(Struct, frozen=True, kw_only=True):
    """The identity of this broker. ``previous_epoch`` is the broker epoch before a clean shutdown, else -1."""

    node_id: int
    cluster_id: str
    incarnation_id: Uuid
    endpoints: tuple[Endpoint, ...]
    controller_endpoints: tuple[Endpoint, ...] | None
    """None if this node is not a controller."""
    log_dirs: tuple[Uuid, ...]
    rack: str | None = None
    previous_epoch: int = -1
    heartbeat_interval_ms: int = 2000
    registration_timeout_ms: int = 60_000


class BrokerLifecycle:
    """``broker_epoch`` is -1 until the broker is registered. ``fenced`` is the controller's last answer."""

    def __init__(self, *, settings: LifecycleSettings, channel: ControllerChannel, loader: MetadataLoader) -> None:
        self.settings = settings
        self.broker_epoch = -1
        self.fenced = True
        self.on_confirmed: Callable[[], None] | None = None
        """Called for each answer of the controller that says that this broker is not fenced."""
        self._channel = channel
        self._loader = loader
        self._offline_dirs: tuple[Uuid, ...] = ()
        self._cordoned_dirs: tuple[Uuid, ...] = ()
        self._full_dirs: frozenset[Uuid] = frozenset()
        self._beat_now = asyncio.Event()
        self._shutting_down = False
        self._trouble = ""
        """The last problem that was logged."""

    async def register(self) -> int:
        """Register this node with the controller. Return the broker epoch. Raises ``KafkaError``."""
        await self._retried(self._register_once)
        log.info("broker registered", node=self.settings.node_id, epoch=self.broker_epoch)
        return self.broker_epoch

    async def unfence(self) -> None:
        """Ask the controller to unfence this broker until it does. Call this when the broker is ready to serve."""
        # The first heartbeat reports the state of the directories while the broker is still fenced. The controller
        # writes the records of both together.
        with suppress(KafkaError):
            await asyncio.gather(self._beat(want_fence=True), self._beat())
        while self.fenced:
            await asyncio.sleep(RETRY_S)
            await self._beat_once()

    def start(self, supervisor: Supervisor) -> None:
        """Start to send heartbeats."""
        supervisor.spawn(self._run(), "broker heartbeats")

    def report_offline_dirs(self, directories: Sequence[Uuid]) -> None:
        """Report failed directories to the controller at once."""
        self._offline_dirs = tuple(dict.fromkeys((*self._offline_dirs, *directories)))
        self._beat_now.set()

    def report_cordoned_dirs(self, directories: Sequence[Uuid]) -> None:
        """Report to the controller at once that only these directories take no new partitions."""
        if self._cordoned_dirs != tuple(directories):
            self._cordoned_dirs = tuple(directories)
            self._beat_now.set()

    def report_full_dirs(self, directories: frozenset[Uuid]) -> None:
        """Report to the controller at once that only the disks of these directories are full."""
        self._full_dirs = directories
        self._beat_now.set()

    async def shut_down(self) -> bool:
        """Hand over all leaderships. Return True if the controller allowed the shutdown in time."""
        self._shutting_down = True
        if self.broker_epoch < 0:
            return True
        loop = asyncio.get_running_loop()
        answered = loop.time()
        try:
            async with asyncio.timeout(SHUTDOWN_TIMEOUT_S):
                while True:
                    try:
                        if (await self._beat(want_shut_down=True)).should_shut_down:
                            return True
                        answered = loop.time()
                    except KafkaError as error:
                        if error.code is not ErrorCode.NOT_CONTROLLER or loop.time() - answered > NO_CONTROLLER_S:
                            raise
                    await asyncio.sleep(SHUTDOWN_RETRY_S)
        except (TimeoutError, KafkaError) as error:
            log.warning(
                "controlled shutdown not completed", reason=str(error) or "the controller did not allow it in time"
            )
            return False

    async def allocate_producer_ids(self) -> ProducerIdBlock:
        return await self._channel.allocate_producer_ids(
            broker_id=self.settings.node_id, broker_epoch=self.broker_epoch
        )

    async def alter_partition(self, proposals: Sequence[IsrProposal]) -> list[IsrOutcome]:
        return await self._channel.alter_partition(
            broker_id=self.settings.node_id, broker_epoch=self.broker_epoch, proposals=proposals
        )

    async def assign_replicas_to_dirs(self, assignments: Sequence[DirectoryAssignment]) -> list[ErrorCode]:
        return await self._channel.assign_replicas_to_dirs(
            broker_id=self.settings.node_id, broker_epoch=self.broker_epoch, assignments=assignments
        )

    async def create_topics(self, command: CreateTopics) -> list[TopicCreation]:
        return await self._channel.create_topics(command)

    # --- one by one -------------------------------------------------------------------------------------------------

    async def _register_once(self) -> None:
        settings = self.settings
        registration = Registration(
            broker_id=settings.node_id,
            cluster_id=settings.cluster_id,
            incarnation_id=settings.incarnation_id,
            endpoints=settings.endpoints,
            features=broker_features(),
            log_dirs=settings.log_dirs,
            rack=settings.rack,
            previous_epoch=settings.previous_epoch,
        )
        if settings.controller_endpoints is None:
            self.broker_epoch = await self._channel.register_broker(registration)
            return
        controller = ControllerRegistration(
            controller_id=settings.node_id,
            incarnation_id=settings.incarnation_id,
            endpoints=settings.controller_endpoints,
            features=controller_features(),
        )
        _, self.broker_epoch = await asyncio.gather(
            self._channel.register_controller(controller), self._channel.register_broker(registration)
        )

    async def _beat(self, *, want_fence: bool = False, want_shut_down: bool = False) -> HeartbeatReply:
        reply = await self._channel.heartbeat(
            Heartbeat(
                broker_id=self.settings.node_id,
                broker_epoch=self.broker_epoch,
                metadata_offset=self._loader.image.provenance.offset,
                want_fence=want_fence,
                want_shut_down=want_shut_down,
                offline_log_dirs=self._offline_dirs,
                cordoned_log_dirs=self._cordoned_dirs,
                full_dirs=self._full_dirs,
            )
        )
        self.fenced = reply.is_fenced
        self._trouble = ""
        if not reply.is_fenced and self.on_confirmed is not None:
            self.on_confirmed()
        return reply

    async def _run(self) -> None:
        pause = self.settings.heartbeat_interval_ms / 1000
        while not self._shutting_down:
            try:
                async with asyncio.timeout(pause):
                    await self._beat_now.wait()
            except TimeoutError:
                pass
            self._beat_now.clear()
            if self._shutting_down:
                return
            pause = await self._beat_once()

    async def _beat_once(self) -> float:
        """Send one heartbeat. Return the seconds until the next one is due.

        No refusal ends the heartbeats. If the controller does not know this broker any more, it is registered again.
        """
        interval = self.settings.heartbeat_interval_ms / 1000
        try:
            reply = await self._beat()
            return RETRY_S if reply.is_fenced else interval
        except KafkaError as error:
            self._report(f"heartbeat refused: {error}")
            if error.code is ErrorCode.NOT_CONTROLLER:
                return RETRY_S
            if error.code is not ErrorCode.STALE_BROKER_EPOCH:
                return interval
        self.fenced = True
        try:
            await self.register()
        except KafkaError as error:
            self._report(f"not registered again: {error}")
        return RETRY_S

    def _report(self, trouble: str) -> None:
        """Log a problem once, not for each attempt."""
        if trouble != self._trouble:
            self._trouble = trouble
            log.warning(trouble, node=self.settings.node_id)

    async def _retried(self, attempt: Callable[[], Awaitable[None]]) -> None:
        cause = "no controller answered"
        try:
            async with asyncio.timeout(self.settings.registration_timeout_ms / 1000):
                while True:
                    try:
                        await attempt()
                        return
                    except KafkaError as error:
                        if error.code not in (ErrorCode.NOT_CONTROLLER, ErrorCode.DUPLICATE_BROKER_REGISTRATION):
                            raise
                        cause = str(error) if error.code is ErrorCode.NOT_CONTROLLER else NODE_ID_IN_USE
                        self._report(f"waiting to register: {cause}")
                    await asyncio.sleep(RETRY_S)
        except TimeoutError:
            message = f"broker {self.settings.node_id} was not registered in time: {cause}"
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message) from None
