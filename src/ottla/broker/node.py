"""A node, assembled by hand: its parts, and the order in which they start and stop.

Start: bind addresses, lock and recover directories, join the metadata quorum, open logs, register, start the
coordinators, accept connections.

If the disk of a log directory fails, the directory and its partitions go offline, and the node continues with the
others. If the metadata log is in that directory, or no other is left, the node answers the requests in progress and
stops: ``wait_stopped`` raises ``LogDirectoryFailed``. Apache Kafka halts too. The next start uses the directory again.

Stop: accept no new connections, answer the requests in progress, hand over the leaderships, flush everything, write the
mark of a clean shutdown. After a failure that is a bug (``Supervisor.failure``) the mark is not written, so that the
next start checks the logs.
"""

import asyncio
import shutil
from collections.abc import Awaitable, Callable
from functools import cache, partial
from random import Random, SystemRandom
from typing import TYPE_CHECKING

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.cluster.controller_channel import ClusterController
from ottla.broker.cluster.departure import wait_departed
from ottla.broker.cluster.lifecycle import BrokerLifecycle, LocalController
from ottla.broker.cluster.registration import previous_broker_epoch, registration_of
from ottla.broker.cluster.topic_creation import TopicCreator
from ottla.broker.configs.dynamic_config import DynamicConfig
from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.broker.coordinators.transaction.markers import LocalMarkers, MarkerSender, remote_markers
from ottla.broker.coordinators.transaction.producer_ids import ProducerIds
from ottla.broker.coordinators.transaction.verification import TransactionVerification, other_coordinators
from ottla.broker.handlers.table import Routes, routes_of
from ottla.broker.kraft.bootstrap import Incarnation, make_raft_driver, open_metadata
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.kraft.metadata_log import MetadataLog
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.logs.cleaner import LogCleaner
from ottla.broker.logs.directory_assignments import ReportDirectory, cordon, directory_assignments
from ottla.broker.logs.directory_sync import DirectorySync
from ottla.broker.logs.disk_watch import DiskWatch
from ottla.broker.logs.housekeeping import Housekeeping
from ottla.broker.logs.log_dir_moves import ReplicaMoves
from ottla.broker.logs.missing_bucket import report_missing_bucket
from ottla.broker.logs.upgrade import upgrade_directories
from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.metrics.endpoint import MetricsEndpoint
from ottla.broker.metrics.sources import MetricSources
from ottla.broker.parts import Erasures, Parts, Schemas
from ottla.broker.replicas.hosted_partitions import Partitions, log_config
from ottla.broker.replicas.isr_proposals import isr_proposals
from ottla.broker.replicas.leader_hints import LeaderHints
from ottla.broker.replicas.partition import PartitionSettings
from ottla.broker.replicas.throttles import ReplicationThrottles
from ottla.broker.server.authorization import Authorization
from ottla.broker.server.listeners import Listeners
from ottla.broker.server.quotas import QuotaEnforcement
from ottla.broker.shares.service import ShareParts, Shares
from ottla.config.broker import BrokerConfig
from ottla.config.cleaner import CleanerConfig
from ottla.config.log import LogConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.difference import difference
from ottla.metadata.image import ClusterImage
from ottla.model import Uuid
from ottla.replication.durability import FlushPolicy
from ottla.replication.fetch_session import FetchSessionCache
from ottla.runtime.clock import Clock, ClockJumps, SteadyClock, SystemClock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.disk import Disk
from ottla.storage.errors import LogDirectoryFailed
from ottla.storage.flush.group_commit import GroupCommit
from ottla.storage.log_store import LogStore

if TYPE_CHECKING:
    from ottla.broker.cluster.self_fencing import SelfFencing
    from ottla.broker.replicas.replica_fetchers import ReplicaFetchers
    from ottla.broker.tiered.service import TieredStorage
    from ottla.runtime.buckets.bucket import AsyncBucket

log = get_logger(__name__)


class Node:
    """Broker and controller in one. Create and start it on the event loop that it will use."""

    def __init__(
        self,
        config: BrokerConfig,
        *,
        ephemeral: bool = False,
        disk: Disk | None = None,
        clock: Clock | None = None,
        rng: Random | None = None,
        before_clients: Callable[[TopicCreator], Awaitable[None]] | None = None,
    ) -> None:
        """``ephemeral``: the log directories are removed when the node stops. ``before_clients`` can create
        topics before a client's request would create them with the default settings."""
        self.config = config
        self.partitions: Partitions
        self.bootstrap = ""
        self._ephemeral = ephemeral
        self._before_clients = before_clients
        self._disk = disk or Disk()
        self._clock = clock or SystemClock()
        self._steady_clock = SteadyClock(self._clock)
        self._rng = rng or SystemRandom()
        self._supervisor = Supervisor()
        self._dynamic = DynamicConfig(config)
        self._listeners = Listeners(config, self._supervisor)
        self._throttles = ReplicationThrottles(node_id=config.node_id, config=config.replication, clock=self._clock)
        self._counters = BrokerCounters(config.node_id)
        self.metrics = MetricsEndpoint(config)
        self._started = False
        self._stopped = False
        self._store: LogStore
        self._metadata_log: MetadataLog
        self._driver: RaftDriver
        self._lifecycle: BrokerLifecycle
        self._groups: GroupCoordinator
        self._shares: Shares
        self._schemas: Schemas
        self._erasures: Erasures
        self._producer_ids: ProducerIds
        self._markers: LocalMarkers
        self._transactions: TransactionCoordinator
        self._housekeeping: Housekeeping
        self._flushes: GroupCommit
        self.cleaner: LogCleaner
        self._report_directory: ReportDirectory
        self._moves: ReplicaMoves
        self._other_brokers: list[BrokerChannel] = []
        self._controller: ClusterController
        self._fetchers: ReplicaFetchers | None = None
        self._self_fencing: SelfFencing | None = None
        self._bucket: AsyncBucket | None = None
        self.tiered: TieredStorage | None = None

    # -- life --------------------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Start the node. When this returns, it accepts connections at ``bootstrap``.

        Raises ``AddressError``, ``ConfigError`` (a certificate), ``LogDirectoryError``, ``FormatError`` and
        ``OSError`` (a directory), ``CorruptLogError`` (the metadata log), ``OperationError`` (the bucket has another
        owner). Everything that was started is stopped then.
        """
        loader = MetadataLoader()
        self._listeners.bind(lambda: loader.image)
        try:
            self.metrics.bind()
            await self._supervisor.run_unless_failed(self._assemble(loader))
        except BaseException:
            await self._listeners.abandon()
            await self._abandon()
            raise
        endpoint = self._listeners.endpoints()[0]
        self.bootstrap = f"{endpoint.host}:{endpoint.port}"
        self._started = True
        log.info("node serves", node=self.config.node_id, bootstrap=self.bootstrap)

    async def wait_stopped(self) -> None:
        """Wait for a failure that stops the node, and raise it. Cancel this to stop for other reasons."""
        raise await asyncio.shield(self._supervisor.failure)

    async def wait_decommissioned(self) -> None:
        await wait_departed(self._driver)

    def expect_stop(self) -> None:
        """Tell a node that serves that its services stop before it, so that it does not log their end as a fault."""
        self._schemas.is_stopping = True

    async def stop(self, *, with_all_others: bool = False) -> None:
        """Stop the node in order. Idempotent. ``with_all_others``: no broker remains to which it could hand its
        partitions over."""
        if self._stopped or not self._started:
            return
        self._stopped = True
        clean = not self._supervisor.failure.done()
        if self.tiered is not None:
            self.tiered.stop()
        alone = not self._has_other_brokers()
        hands_over = clean and not alone and not with_all_others and self.config.controlled_shutdown
        if hands_over:
            # Clients are served until other brokers lead. So they find the new leader without an error.
            await self._lifecycle.shut_down()
        self._shares.is_stopping = True
        await self._listeners.stop(self.config.network.stop_timeout_ms / 2000)
        if clean and alone:
            await self._lifecycle.shut_down()
        if self._fetchers is not None:
            await self._fetchers.stop()
        self._transactions.close()
        self._groups.close()
        self._shares.close()
        for brokers in self._other_brokers:
            brokers.close()
        await self._driver.stop()
        self._controller.close()
        await self._listeners.stop_controllers()
        await self._supervisor.stop()
        self.metrics.close()
        if clean:
            self.partitions.finish_deletions()
        if self._bucket is not None:
            self._bucket.close()
        self._flushes.drain()
        await asyncio.to_thread(self._close_files, clean)
        log.info("node stopped", node=self.config.node_id, clean=clean)

    # -- coming up ---------------------------------------------------------------------------------------------------

    async def _assemble(self, loader: MetadataLoader) -> None:
        now_ms = self._clock.now_ms()
        if self.config.remote_storage is not None:
            from ottla.broker.tiered.service import configured_bucket  # noqa: PLC0415 - only with a bucket

            self._bucket = configured_bucket(self.config.remote_storage)
        cluster_id = await self._open_quorum(loader, now_ms)
        authorization = Authorization(self.config, loader)
        if self.config.is_clustered:
            await self._join_quorum(cluster_id, authorization)
        self._make_storage()
        await self._lifecycle.register()
        if not self.config.is_clustered:
            authorization.set_loaded()
        else:
            self._store.mark_running(self._lifecycle.broker_epoch)
        self._follow_config(loader)
        await self._load_logs(loader, now_ms)
        creator = self._start_coordinators(loader)
        await self._lifecycle.unfence()
        self._lifecycle.start(self._supervisor)
        if self._before_clients is not None:
            await self._before_clients(creator)
        await self.partitions.settle()
        if self.tiered is not None:
            await self.tiered.claim_bucket()
        self._erasures = Erasures(self._store, self.partitions, self.cleaner, self._clock, self._supervisor)
        self._housekeeping = Housekeeping(
            store=self._store,
            partitions=self.partitions,
            config=lambda: self._dynamic.current.storage,
            transaction_ms_max=self.config.transactions.timeout_ms_max,
            lag_time_ms_max=self.config.replication.lag_time_ms_max,
            clock=self._clock,
            jumps=ClockJumps(self._clock),
            close_overdue=self._listeners.close_overdue,
            flush_soon=self._flushes.flush_soon,
            on_key_indexes=self._erasures.start,
        )
        self._schemas = Schemas(self.config, self.partitions, authorization, self._clock, self._supervisor)
        loader.add_listener(self._schemas.on_image)
        routes = authorization.protect(
            self._start_self_fencing(routes_of(self._parts(cluster_id, creator, authorization)))
        )
        if self.config.is_clustered:
            from ottla.broker.server.forwarding import forwarded  # noqa: PLC0415 - a single node has none of it

            routes = forwarded(routes, self._controller)
        self._listeners.open(routes, self._clock)
        self._housekeeping.start(self._supervisor)
        self.cleaner.start(self._supervisor)
        self._moves.resume()
        if self.tiered is not None:
            self.tiered.start()
        sources = MetricSources(
            self._driver,
            self._listeners,
            self._store,
            authorization,
            self.partitions,
            self._counters,
            self.tiered,
            self._shares,
            self._schemas,
        )
        self.metrics.start(self._supervisor, sources)

    async def _open_quorum(self, loader: MetadataLoader, now_ms: int) -> str:
        """Lock the directories, replay the metadata log and make the parts that talk to the controller. Return the
        cluster's id."""
        config = self.config
        incarnation = Incarnation(
            incarnation_id=Uuid.random(self._rng),
            controller_endpoints=self._listeners.controller_endpoints(),
            controller_login=self._listeners.controller_login,
        )
        serve = partial(self._listeners.open_controllers, clock=self._steady_clock)
        files = await open_metadata(config, incarnation, self._disk, self._rng, now_ms, serve=serve)
        identity, self._store, self._metadata_log = files.identity, files.store, files.metadata_log
        self._driver = make_raft_driver(
            config, identity, incarnation, (self._metadata_log, loader, self._steady_clock, self._rng)
        )
        self._driver.start(self._supervisor)
        self._controller = ClusterController(
            node_id=config.node_id,
            local=LocalController(self._driver),
            leader_address=self._driver.leader_address,
            loader=loader,
            login=incarnation.controller_login,
        )
        settings = registration_of(config, identity.cluster_id, incarnation, self._listeners.endpoints(), self._store)
        self._lifecycle = BrokerLifecycle(settings=settings, channel=self._controller, loader=loader)
        return identity.cluster_id

    async def _join_quorum(self, cluster_id: str, authorization: Authorization) -> None:
        from ottla.broker.cluster.joining import join_quorum  # noqa: PLC0415 - a single node has none of it

        await join_quorum(
            config=self.config,
            cluster_id=cluster_id,
            driver=self._driver,
            listeners=self._listeners,
            authorization=authorization,
            clock=self._steady_clock,
            supervisor=self._supervisor,
            broker=(self._store, lambda: self._lifecycle.broker_epoch),
        )

    def _make_storage(self) -> None:
        """Make the parts that manage the logs."""
        store = self._store
        self._flushes = GroupCommit(on_failed=store.fail_directory, open_kernel=self._disk.kernel_sync)
        store.on_rolled = self._flushes.flush_soon
        if self.config.storage.flush != FlushPolicy.NEVER:
            new_logs = DirectorySync(self._flushes.wait_settled)
            store.on_created = new_logs.add
            self._supervisor.spawn(new_logs.run(), name="new logs")
        self._report_directory = directory_assignments(self._lifecycle.assign_replicas_to_dirs, self._supervisor)
        self.partitions = self._make_partitions()
        self.cleaner = LogCleaner(
            store=store, partitions=self.partitions, clock=self._clock, settings=self._cleaner_settings
        )
        self._moves = self._make_moves()

    def _follow_config(self, loader: MetadataLoader) -> None:
        loader.add_listener(self._dynamic.on_image)
        quotas = QuotaEnforcement(self.config, self._listeners, self._clock, self._supervisor)
        loader.add_listener(quotas.on_image)
        self._dynamic.subscribe(self._listeners.set_config)
        self._dynamic.subscribe(partial(cordon, self._store, self._lifecycle.report_cordoned_dirs))
        disks = DiskWatch(self._store, self._clock, self._disks_changed)
        self._dynamic.subscribe(disks.set_config)
        disks.start(self._supervisor)
        self._dynamic.subscribe(lambda current: self._throttles.set_config(current.replication))

    async def _load_logs(self, loader: MetadataLoader, now_ms: int) -> None:
        """Recover the logs. From here on the partitions follow the image."""
        store = self._store
        store.recovery_threads = self._dynamic.current.storage.recovery_threads
        store.key_index_buffer_bytes = self.config.storage.key_index_buffer_bytes
        store.topic_id_of = lambda name: topic.topic_id if (topic := loader.image.topics.get(name)) else None
        await self._recover(partial(store.load, cache(self._log_config_of(loader)), now_ms=now_ms))
        upgrade_directories(
            store, loader.image, self._log_config_of(loader), node_id=self.config.node_id, now_ms=now_ms
        )
        loader.add_listener(self.partitions.on_image)
        await self.partitions.drain_backlog()
        self.partitions.set_strays_aside()
        self._supervisor.spawn(self.partitions.run(), name="partition backlog")
        self._make_tiered(loader)
        loader.add_listener(self._copy_partitions)
        loader.add_listener(self._counters.on_image)
        loader.add_listener(lambda _delta, image: self._leave_fenced_brokers(image))

    async def _recover(self, load: Callable[[], None]) -> None:
        """Load the logs. From here on a failing directory is handled.

        In a cluster a thread loads them, because the node must keep answering the metadata quorum.
        """
        online = [directory for directory in self._store.directories if directory.failure is None]
        if self.config.is_clustered:
            loading = asyncio.get_running_loop().run_in_executor(None, load)
            try:
                await asyncio.shield(loading)
            finally:
                # An aborted start closes the store, which the thread must not use any more then.
                await asyncio.wait((loading,))
        else:
            load()
        self._store.on_directory_failed = self._directory_failed
        for directory in online:
            if directory.failure is not None:
                self._directory_failed(directory, directory.failure)

    def _make_tiered(self, loader: MetadataLoader) -> None:
        if self._bucket is None:
            loader.add_listener(report_missing_bucket)
            return
        from ottla.broker.tiered.service import BrokerParts, TieredStorage  # noqa: PLC0415 - only with a bucket

        parts = BrokerParts(
            config=lambda: self._dynamic.current,
            ended_epoch=previous_broker_epoch(self._store),
            partitions=self.partitions,
            store=self._store,
            channel=self._new_other_brokers,
            create_topic=self._topic_creator().create,
            checkpoint=lambda: self._housekeeping.checkpoint_log_starts(),  # noqa: PLW0108 - it is made later
            catch_up=self._controller.catch_up,
            clock=self._clock,
            supervisor=self._supervisor,
            rng=self._rng,
        )
        self.tiered = TieredStorage(self._bucket, parts)
        loader.add_listener(self.tiered.on_image)

    def _copy_partitions(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Copy the partitions that other brokers lead. A single broker does not even import this part."""
        if self._fetchers is None:
            if len(image.brokers) < 2:
                return
            self._fetchers = self._make_fetchers()
            delta = difference(ClusterImage(), image)
        self._fetchers.on_image(delta, image)

    def _make_fetchers(self) -> "ReplicaFetchers":
        from ottla.broker.cluster.node_connections import NodeConnections  # noqa: PLC0415
        from ottla.broker.replicas.replica_fetchers import ReplicaFetchers  # noqa: PLC0415

        config = self.config
        fetchers = ReplicaFetchers(
            node_id=config.node_id,
            partitions=self.partitions,
            connections=NodeConnections(f"broker-{config.node_id}-fetcher", login=self._listeners.broker_login),
            listener_name=config.inter_broker_listener_name,
            broker_epoch=lambda: self._lifecycle.broker_epoch,
            config=config.replication,
            throttles=self._throttles,
            clock=self._clock,
            skip_tiered=None if self.tiered is None else self.tiered.followers.skip_tiered,
        )
        fetchers.start(self._supervisor)
        return fetchers

    def _has_other_brokers(self) -> bool:
        return any(broker.broker_id != self.config.node_id for broker in self.partitions.image.active_brokers())

    def _start_coordinators(self, loader: MetadataLoader) -> TopicCreator:
        """Start the coordinators of groups and transactions. Return the object that creates their topics."""
        config, partitions = self.config, self.partitions
        creator = self._topic_creator()
        self._shares = self._make_shares(creator)
        loader.add_listener(lambda delta, _image: self._shares.on_image(delta, self._client_image()))
        self._groups = GroupCoordinator(
            node_id=config.node_id,
            config=config.groups,
            partitions=partitions,
            create_topic=creator.create,
            clock=self._clock,
            supervisor=self._supervisor,
            random=self._rng,
        )
        self._dynamic.subscribe(lambda current: self._groups.set_config(current.groups))
        loader.add_listener(lambda delta, _image: self._groups.on_image(delta, self._client_image()))
        self._transactions = self._make_transactions(creator)
        loader.add_listener(lambda _delta, _image: self._transactions.on_image(self._client_image()))
        return creator

    def _make_shares(self, creator: TopicCreator) -> Shares:
        parts = ShareParts(
            config=lambda: self._dynamic.current,
            partitions=self.partitions,
            client_image=self._client_image,
            channel=self._new_other_brokers,
            creator=creator,
            counters=self._counters,
            clock=self._clock,
            supervisor=self._supervisor,
            tiered=self.tiered,
        )
        return Shares(parts)

    def _start_self_fencing(self, routes: Routes) -> Routes:
        """Begin to watch for a network partition, if this node is part of a cluster. Return the routes to serve."""
        if not (self.config.is_clustered and self.config.registration.self_fencing):
            return routes
        from ottla.broker.cluster.self_fencing import SelfFencing  # noqa: PLC0415 - a single node has none of it

        self._self_fencing = SelfFencing(
            config=self.config,
            partitions=self.partitions,
            clock=self._clock,
            disconnect=self._listeners.disconnect,
            on_changed=self._move_coordinators,
        )
        self._lifecycle.on_confirmed = self._self_fencing.rule.record_confirmation
        self._supervisor.spawn(self._self_fencing.run(), name="self-fencing")
        return self._self_fencing.observing(routes)

    def _client_image(self) -> ClusterImage:
        return self.partitions.image if self._self_fencing is None else self._self_fencing.client_image()

    def _move_coordinators(self, image: ClusterImage) -> None:
        """Close the coordinators of self-fenced partitions, and load those of partitions that have resumed."""
        if not self._stopped:
            self._groups.topic.on_image(image)
            self._transactions.topic.on_image(image)
            self._shares.on_image(ImageDelta(image), image)

    def _topic_creator(self) -> TopicCreator:
        return TopicCreator(
            create_topics=self._lifecycle.create_topics,
            image=lambda: self.partitions.image,
            groups=self.config.groups,
            transactions=self.config.transactions,
            remote_storage=self.config.remote_storage,
        )

    def _directory_failed(self, directory: LogDirectory, error: OSError) -> None:
        """Continue without the directory, or stop the node if it had the metadata log or was the last one."""
        self.partitions.set_directory_offline(directory.path, f"log directory {directory.path} is offline: {error}")
        self._lifecycle.report_offline_dirs([directory.directory_id])
        if directory is self._store.metadata_directory:
            self._supervisor.fail(LogDirectoryFailed(directory.path, f"failed, and the metadata log is in it: {error}"))
        elif all(other.failure is not None for other in self._store.directories):
            self._supervisor.fail(LogDirectoryFailed(directory.path, f"failed, and no other one is left: {error}"))

    def _disks_changed(self, full: frozenset[Uuid]) -> None:
        self._lifecycle.report_full_dirs(full)
        if self.partitions.create_missing_logs() and self._started:
            self._move_coordinators(self._client_image())
        if self._fetchers is not None:
            self._fetchers.report_room()

    def _make_partitions(self) -> Partitions:
        config = self.config
        return Partitions(
            node_id=config.node_id,
            store=self._store,
            settings=PartitionSettings(
                flush_policy=FlushPolicy(config.storage.flush),
                flushes=self._flushes,
                decompressed_bytes_max=config.storage.batch_decompression_bytes_max,
                replica_lag_time_max_ms=config.replication.lag_time_ms_max,
                propose_isr=isr_proposals(self._lifecycle.alter_partition, self._supervisor),
                verify_transactions=self._verifies_transactions,
            ),
            clock=self._clock,
            properties=lambda: self._dynamic.current.properties,
            report_directory=self._report_directory,
            exempt_topics=config.storage.reserve_exempt_topics,
        )

    def _make_moves(self) -> ReplicaMoves:
        return ReplicaMoves(
            store=self._store,
            partitions=self.partitions,
            supervisor=self._supervisor,
            clock=self._clock,
            report=self._report_directory,
            moves_max=self.config.storage.moves_max,
            bytes_per_second=lambda: self._dynamic.current.storage.move_bytes_per_second_max,
        )

    def _make_transactions(self, creator: TopicCreator) -> TransactionCoordinator:
        config, partitions = self.config, self.partitions
        self._producer_ids = ProducerIds(self._lifecycle.allocate_producer_ids)
        self._markers = LocalMarkers(
            partitions=partitions,
            groups=self._groups,
            clock=self._clock,
            timeout_seconds=config.network.request_timeout_ms / 1000,
        )
        return TransactionCoordinator(
            node_id=config.node_id,
            config=config.transactions,
            partitions=partitions,
            create_topic=creator.create,
            producer_ids=self._producer_ids,
            markers=MarkerSender(
                image=lambda: partitions.image,
                channels={config.node_id: self._markers},
                others=remote_markers(self._new_other_brokers("markers"), self._supervisor),
            ),
            clock=self._clock,
            supervisor=self._supervisor,
        )

    def _new_other_brokers(self, purpose: str) -> BrokerChannel:
        config, partitions = self.config, self.partitions
        brokers = BrokerChannel(
            image=lambda: partitions.image,
            listener_name=config.inter_broker_listener_name,
            client_id=f"broker-{config.node_id}-{purpose}",
            login=self._listeners.broker_login,
            seconds_max=config.network.request_timeout_ms / 1000,
        )
        self._other_brokers.append(brokers)
        return brokers

    def _leave_fenced_brokers(self, image: ClusterImage) -> None:
        for brokers in self._other_brokers:
            brokers.on_image(image)

    def _verifies_transactions(self) -> bool:
        return self._dynamic.current.transactions.verify_partitions

    def _parts(self, cluster_id: str, creator: TopicCreator, authorization: Authorization) -> Parts:
        partitions = self.partitions
        return Parts(
            config=self.config,
            clock=self._steady_clock,
            cluster_id=cluster_id,
            partitions=partitions,
            leader_hints=LeaderHints(image=self._client_image),
            fetch_sessions=FetchSessionCache(rng=self._rng, slots=self.config.fetch.sessions_max),
            producer_ids=self._producer_ids,
            groups=self._groups,
            shares=self._shares,
            schemas=self._schemas,
            authorization=authorization,
            transactions=self._transactions,
            markers=self._markers,
            verification=TransactionVerification(
                coordinator=self._transactions,
                enabled=self._verifies_transactions,
                seconds_max=self.config.network.request_timeout_ms / 1000,
                others=other_coordinators(self._new_other_brokers("verification"), self._supervisor),
            ),
            housekeeping=self._housekeeping,
            erasures=self._erasures,
            store=self._store,
            driver=self._driver,
            creator=creator,
            moves=self._moves,
            check_listeners=self._listeners.check_config,
            throttles=self._throttles,
            counters=self._counters,
            client_image=self._client_image,
            tiered=self.tiered,
        )

    def _log_config_of(self, loader: MetadataLoader) -> Callable[[str], LogConfig]:
        """Return the function for a topic's configuration that is used before the partitions follow the image."""
        properties = self._dynamic.current.properties
        return lambda topic: log_config(loader.image, topic, properties)

    def _cleaner_settings(self) -> CleanerConfig:
        return CleanerConfig.resolve(self._dynamic.current.properties)

    # -- going down --------------------------------------------------------------------------------------------------

    def _close_files(self, clean: bool) -> None:
        self._flushes.close()
        if clean:
            self._store.checkpoint_high_watermarks(self._housekeeping.high_watermarks())
        # This comes before the store unlocks the directory and writes the recovery point.
        self._metadata_log.close(clean=clean)
        self._store.close(clean=clean, broker_epoch=self._lifecycle.broker_epoch)
        if self._ephemeral:
            for directory in dict.fromkeys((*self.config.log_dirs, self.config.metadata_log_dir)):
                shutil.rmtree(directory, ignore_errors=True)

    async def _abandon(self) -> None:
        """Release everything that a failed start has opened."""
        if hasattr(self, "_driver"):
            await self._driver.stop()
        await self._supervisor.stop()
        self.metrics.close()
        if self._bucket is not None:
            self._bucket.close()
        if hasattr(self, "_flushes"):
            self._flushes.drain()
            self._flushes.close()
        if hasattr(self, "_metadata_log"):
            self._metadata_log.close(clean=False)
        if hasattr(self, "_store"):
            self._store.close(clean=False)
