"""A controller with its listener in the test process, and brokers that have only the way to it."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

from harness import seeds
from ottla.broker.cluster.controller_channel import ClusterController
from ottla.broker.cluster.lifecycle import BrokerLifecycle, LifecycleSettings
from ottla.broker.handlers.controller_table import ControllerParts, controller_routes
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.kraft.metadata_log import MetadataLog
from ottla.broker.kraft.quorum_handlers import quorum_handlers
from ottla.broker.kraft.raft_driver import DriverSettings, RaftDriver
from ottla.broker.logs.format import open_or_format
from ottla.broker.server.dispatch import Dispatch, Route
from ottla.broker.server.listeners import limits_of
from ottla.config.broker import BrokerConfig
from ottla.metadata.controller import ControllerSettings
from ottla.metadata.image import ClusterImage, Endpoint
from ottla.model import Uuid
from ottla.net.listener import Listener
from ottla.quorum.raft import RaftSettings
from ottla.runtime.clock import SystemClock
from ottla.runtime.supervisor import Supervisor
from ottla.storage.disk import Disk

CONTROLLER_ID = 1


def served(routes: Mapping[int, Route], name: str, supervisor: Supervisor) -> Listener:
    """Serve ``routes`` on a free port."""
    dispatch = Dispatch(routes=routes, listener_name=name, clock=SystemClock(), fail=supervisor.fail)
    listener = Listener(serve=dispatch.serve, spawn=supervisor.spawn, limits=limits_of(BrokerConfig.parse({}), name))
    listener.bind("127.0.0.1", 0)
    listener.start()
    return listener


class ControllerNode:
    """The only voter of a quorum. Its address changes each time that it is served."""

    def __init__(self, directory: Path) -> None:
        disk, rng, clock = Disk(), Random(7), SystemClock()
        identity = open_or_format(str(directory), node_id=CONTROLLER_ID, disk=disk, rng=rng, now_ms=clock.now_ms())
        self.cluster_id = identity.cluster_id
        self.config = BrokerConfig.parse({"node.id": str(CONTROLLER_ID)})
        self.supervisor = Supervisor()
        self.log = MetadataLog.open(str(directory), disk=disk, now_ms=clock.now_ms())
        self.driver = RaftDriver(
            settings=DriverSettings(
                raft=RaftSettings(node_id=CONTROLLER_ID, voters=(CONTROLLER_ID,)),
                controller=ControllerSettings(
                    cluster_id=identity.cluster_id, node_id=CONTROLLER_ID, bootstrap=identity.bootstrap
                ),
            ),
            metadata_log=self.log,
            loader=MetadataLoader(),
            clock=clock,
            rng=rng,
        )
        self.driver.start(self.supervisor)
        self.address: tuple[str, int] | None = None
        self._listener: Listener | None = None
        self.delay_seconds = 0.0
        """The time until other nodes apply what is committed."""

    @property
    def image(self) -> ClusterImage:
        return self.driver.loader.image

    def serve(self) -> None:
        """Serve the listener of the controller on a new port."""
        parts = ControllerParts(
            config=self.config,
            cluster_id=self.cluster_id,
            driver=self.driver,
            quorum_handlers=quorum_handlers(self.driver, self.cluster_id),
        )
        self._listener = served(controller_routes(parts), "CONTROLLER", self.supervisor)
        self.address = ("127.0.0.1", self._listener.port)

    async def hang_up(self) -> None:
        """Close the listener and all its connections. ``address`` stays the old one."""
        if self._listener is not None:
            await self._listener.stop(0)
            self._listener = None

    def feed(self, loader: MetadataLoader) -> None:
        """Let another node apply all that is committed, now and later."""

        def copy(end: int) -> None:
            loader.fold(self.log.read(loader.next_offset, end))

        def later(image: ClusterImage) -> None:
            end = image.provenance.offset + 1
            if self.delay_seconds > 0:
                asyncio.get_running_loop().call_later(self.delay_seconds, copy, end)
            else:
                copy(end)

        self.driver.loader.add_listener(lambda _, image: later(image))

    async def stop(self) -> None:
        await self.hang_up()
        await self.driver.stop()
        await self.supervisor.stop()
        self.log.close()


class RemoteBroker:
    """A broker in another node than the controller: only its registration, its metadata and the way to the
    controller."""

    def __init__(self, controller: ControllerNode, broker_id: int) -> None:
        self.loader = MetadataLoader()
        controller.feed(self.loader)
        self.channel = ClusterController(
            node_id=broker_id, local=None, leader_address=lambda: controller.address, loader=self.loader
        )
        self.directory_id = Uuid(seeds.noise(16))
        self.lifecycle = BrokerLifecycle(
            settings=LifecycleSettings(
                node_id=broker_id,
                cluster_id=controller.cluster_id,
                incarnation_id=Uuid(seeds.noise(16)),
                endpoints=(Endpoint(name="PLAINTEXT", host="127.0.0.1", port=9090 + broker_id),),
                controller_endpoints=None,
                log_dirs=(self.directory_id,),
                heartbeat_interval_ms=50,
                registration_timeout_ms=5000,
            ),
            channel=self.channel,
            loader=self.loader,
        )

    async def join(self) -> None:
        await self.lifecycle.register()
        await self.lifecycle.unfence()


@asynccontextmanager
async def controller_and_broker(directory: Path) -> AsyncIterator[tuple[ControllerNode, RemoteBroker]]:
    """Yield a served controller and broker 2, which has not registered yet."""
    controller = ControllerNode(directory)
    controller.serve()
    broker = RemoteBroker(controller, 2)
    try:
        yield controller, broker
    finally:
        broker.channel.close()
        await controller.stop()
