"""A node that is only a controller (``process.roles=controller``): it votes and keeps the metadata, but no records.

It has the parts of ``broker.node`` that belong to the metadata quorum, and serves only the listeners for controllers
and brokers of the cluster. If the disk of the metadata log fails, the node stops.
"""

import asyncio
import shutil
from functools import partial
from random import Random, SystemRandom

from ottla.broker.cluster.controller_channel import ClusterController
from ottla.broker.cluster.departure import wait_departed
from ottla.broker.cluster.joining import join_quorum
from ottla.broker.cluster.lifecycle import LocalController
from ottla.broker.kraft.bootstrap import Incarnation, MetadataFiles, make_raft_driver, open_metadata
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.logs.disk_watch import DiskWatch
from ottla.broker.metrics.endpoint import MetricsEndpoint
from ottla.broker.metrics.sources import MetricSources
from ottla.broker.server.authorization import Authorization
from ottla.broker.server.listeners import Listeners
from ottla.config.broker import BrokerConfig
from ottla.metadata.features import controller_features
from ottla.metadata.image import ControllerRegistration
from ottla.model import Uuid
from ottla.runtime.clock import Clock, SteadyClock, SystemClock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.disk import Disk
from ottla.storage.errors import LogDirectoryFailed
from ottla.wire.errors import KafkaError

log = get_logger(__name__)

REGISTRATION_RETRY_SECONDS = 0.5
OVERDUE_CHECK_SECONDS = 2.0


class ControllerNode:
    """Has the same life as ``Node``: create and start it on the event loop that it will use."""

    def __init__(
        self,
        config: BrokerConfig,
        *,
        ephemeral: bool = False,
        disk: Disk | None = None,
        clock: Clock | None = None,
        rng: Random | None = None,
    ) -> None:
        """``ephemeral``: the directory of the metadata log is removed when the node stops."""
        self.config = config
        self.address = ""
        """Host and port of the first listener, once the node has started."""
        self._ephemeral = ephemeral
        self._disk = disk or Disk()
        self._clock = SteadyClock(clock or SystemClock())
        self._rng = rng or SystemRandom()
        self._supervisor = Supervisor()
        self._listeners = Listeners(config, self._supervisor)
        self.metrics = MetricsEndpoint(config)
        self._loader = MetadataLoader()
        self._files: MetadataFiles | None = None
        self._driver: RaftDriver | None = None
        self._controller: ClusterController | None = None
        self._stopped = False

    async def start(self) -> None:
        """Start the node. When this returns, it has the metadata of the cluster. Raises as ``Node.start``."""
        self._listeners.bind(lambda: self._loader.image)
        try:
            self.metrics.bind()
            await self._supervisor.run_unless_failed(self._assemble())
        except BaseException:
            await self._listeners.abandon()
            await self._close(clean=False)
            raise
        endpoint = self._listeners.controller_endpoints()[0]
        self.address = f"{endpoint.host}:{endpoint.port}"
        log.info("controller serves", node=self.config.node_id, address=self.address)

    async def wait_stopped(self) -> None:
        """Wait for a failure that stops the node, and raise it. Cancel this to stop for other reasons."""
        raise await asyncio.shield(self._supervisor.failure)

    async def wait_decommissioned(self) -> None:
        assert self._driver is not None, "the node has started"
        await wait_departed(self._driver)

    async def stop(self) -> None:
        """Stop the node in order. Idempotent."""
        if not self._stopped and self.address:
            clean = not self._supervisor.failure.done()
            await self._close(clean=clean)
            log.info("controller stopped", node=self.config.node_id, clean=clean)

    async def _assemble(self) -> None:
        now_ms = self._clock.now_ms()
        incarnation = Incarnation(
            incarnation_id=Uuid.random(self._rng),
            controller_endpoints=self._listeners.controller_endpoints(),
            controller_login=self._listeners.controller_login,
        )
        serve = partial(self._listeners.open_controllers, clock=self._clock)
        files = self._files = await open_metadata(self.config, incarnation, self._disk, self._rng, now_ms, serve=serve)
        files.store.on_directory_failed = self._directory_failed
        driver = self._driver = make_raft_driver(
            self.config, files.identity, incarnation, (files.metadata_log, self._loader, self._clock, self._rng)
        )
        disks = DiskWatch(files.store, self._clock, self._disks_changed)
        disks.set_config(self.config)
        disks.start(self._supervisor)
        driver.start(self._supervisor)
        self._controller = ClusterController(
            node_id=self.config.node_id,
            local=LocalController(driver),
            leader_address=driver.leader_address,
            loader=self._loader,
            login=incarnation.controller_login,
        )
        authorization = Authorization(self.config, self._loader)
        await join_quorum(
            config=self.config,
            cluster_id=files.identity.cluster_id,
            driver=driver,
            listeners=self._listeners,
            authorization=authorization,
            clock=self._clock,
            supervisor=self._supervisor,
        )
        self._supervisor.spawn(self._register(incarnation, self._controller), "controller registration")
        self._supervisor.spawn(self._keep_house(files), "controller housekeeping")
        self.metrics.start(self._supervisor, MetricSources(driver, self._listeners, files.store, authorization))

    async def _register(self, incarnation: Incarnation, controller: ClusterController) -> None:
        """Tell the active controller the addresses of this one, until it has taken them."""
        registration = ControllerRegistration(
            controller_id=self.config.node_id,
            incarnation_id=incarnation.incarnation_id,
            endpoints=incarnation.controller_endpoints,
            features=controller_features(),
        )
        while True:
            try:
                await controller.register_controller(registration)
                return
            except KafkaError as error:
                log.debug("controller not registered yet", node=self.config.node_id, reason=error)
            await asyncio.sleep(REGISTRATION_RETRY_SECONDS)

    async def _keep_house(self, files: MetadataFiles) -> None:
        """Close overdue connections, and write the recovery point of the metadata log now and then."""
        loop = asyncio.get_running_loop()
        interval = self.config.storage.recovery_point_checkpoint_interval_ms / 1000
        due = loop.time() + interval
        while True:
            await asyncio.sleep(OVERDUE_CHECK_SECONDS)
            self._listeners.close_overdue()
            if loop.time() >= due:
                due = loop.time() + interval
                for path, error in (await asyncio.to_thread(files.store.checkpoint_recovery_points)).items():
                    files.store.fail_directory(path, error)

    def _disks_changed(self, full: frozenset[Uuid]) -> None:
        assert self._driver is not None, "the disks are watched after the driver is made"
        self._driver.is_disk_full = bool(full)

    def _directory_failed(self, directory: LogDirectory, error: OSError) -> None:
        self._supervisor.fail(LogDirectoryFailed(directory.path, f"failed, and the metadata log is in it: {error}"))

    async def _close(self, *, clean: bool) -> None:
        self._stopped = True
        if self._driver is not None:
            await self._driver.stop()
        if self._controller is not None:
            self._controller.close()
        await self._listeners.stop_controllers()
        await self._supervisor.stop()
        self.metrics.close()
        if self._files is not None:
            await asyncio.to_thread(self._close_files, self._files, clean)

    def _close_files(self, files: MetadataFiles, clean: bool) -> None:
        files.metadata_log.close(clean=clean)
        files.store.close(clean=clean)
        if self._ephemeral:
            shutil.rmtree(self.config.metadata_log_dir, ignore_errors=True)
