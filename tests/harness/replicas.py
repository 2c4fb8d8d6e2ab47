"""Brokers' parts that replicate one topic over real sockets, in one process, while the test plays the controller."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

from msgspec.structs import replace

from ottla.broker.cluster.node_connections import NodeConnections
from ottla.broker.handlers.api_versions import ApiVersionsHandler
from ottla.broker.handlers.fetch import FetchHandler
from ottla.broker.handlers.list_offsets import ListOffsetsHandler
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.leader_hints import LeaderHints
from ottla.broker.replicas.partition import Partition, PartitionSettings
from ottla.broker.replicas.preferred_read_replica import ReadReplicas
from ottla.broker.replicas.replica_fetchers import ReplicaFetchers
from ottla.broker.replicas.throttles import ReplicationThrottles
from ottla.broker.server.dispatch import Dispatch, Handler, Route
from ottla.config.broker import ReplicationConfig
from ottla.config.log import LogConfig
from ottla.metadata.delta import ImageDelta, TopicDelta
from ottla.metadata.image import BrokerRegistration, ClusterImage, Endpoint, PartitionImage, Provenance
from ottla.model import Uuid
from ottla.net.connection import ConnectionLimits
from ottla.net.listener import Listener, ListenerLimits
from ottla.records.batch import last_header
from ottla.replication.durability import FlushPolicy
from ottla.replication.fetch_session import FetchSessionCache
from ottla.replication.leader import IsrChange
from ottla.runtime.clock import SystemClock
from ottla.runtime.supervisor import Supervisor
from ottla.storage.flush.group_commit import GroupCommit
from ottla.storage.log_store import LogStore
from ottla.wire.apis import API_SPECS, ApiKey

TOPIC, TOPIC_ID = "orders", Uuid(b"orders".ljust(16, b"\0"))
LISTENER = "PLAINTEXT"
LIMITS = ListenerLimits(
    connection=ConnectionLimits(
        frame_bytes_max=1 << 20,
        queued_bytes_max=1 << 20,
        pending_requests_max=10,
        frame_seconds_max=5,
        idle_seconds_max=60,
    ),
    connections_max=20,
    connections_per_address_max=20,
    receive_buffer_bytes=-1,
    send_buffer_bytes=-1,
)
FETCHES = ReplicationConfig(lag_time_ms_max=30_000, fetch_wait_ms_max=100, fetch_backoff_ms=50)


class ReplicaBroker:
    """The parts of one broker that replicate. ``start`` before use."""

    def __init__(self, node_id: int, directory: Path, policy: FlushPolicy, settings: dict[str, str]) -> None:
        self.node_id = node_id
        self.running = False
        self.proposals: list[tuple[Partition, IsrChange]] = []
        self.clock = SystemClock()
        self._directory, self._policy, self._settings = directory, policy, settings

    async def start(self, config: ReplicationConfig = FETCHES) -> None:
        self._config = config
        self.supervisor = Supervisor()
        self.store = LogStore.open(
            [self._directory], cluster_id="cluster", node_id=self.node_id, rng=Random(self.node_id)
        )
        self.store.load(lambda _topic: LogConfig.resolve({}, self._settings), now_ms=self.clock.now_ms())
        self.flushes = GroupCommit(on_failed=self.store.fail_directory)
        self.partitions = Partitions(
            node_id=self.node_id,
            store=self.store,
            settings=PartitionSettings(
                flush_policy=self._policy,
                flushes=self.flushes,
                decompressed_bytes_max=1 << 20,
                replica_lag_time_max_ms=config.lag_time_ms_max,
                propose_isr=lambda partition, change: self.proposals.append((partition, change)),
                verify_transactions=lambda: False,
            ),
            clock=self.clock,
            properties=lambda: self._settings,
            report_directory=lambda *_: None,
        )
        self.throttles = ReplicationThrottles(node_id=self.node_id, config=config, clock=self.clock)
        self.fetchers = ReplicaFetchers(
            node_id=self.node_id,
            partitions=self.partitions,
            connections=NodeConnections(f"broker-{self.node_id}"),
            listener_name=LISTENER,
            broker_epoch=lambda: 100 + self.node_id,
            config=config,
            throttles=self.throttles,
            clock=self.clock,
        )
        self._listen()
        self.fetchers.start(self.supervisor)
        self.running = True

    def _listen(self) -> None:
        sessions = FetchSessionCache(rng=Random(self.node_id))
        hints = LeaderHints(image=lambda: self.partitions.image)
        routes: dict[int, Route] = {}

        def add(api_key: ApiKey, build: Callable[[], Handler]) -> None:
            spec = API_SPECS[api_key]
            routes[api_key] = Route(
                api_key=api_key,
                min_version=spec.lowest,
                max_version=spec.latest_stable,
                advertised_min=spec.lowest,
                build=build,
            )

        add(
            ApiKey.API_VERSIONS,
            lambda: ApiVersionsHandler(routes=routes, image=lambda: self.partitions.image, supported_features={}),
        )
        add(ApiKey.LIST_OFFSETS, lambda: ListOffsetsHandler(partitions=self.partitions))
        add(
            ApiKey.FETCH,
            lambda: FetchHandler(
                partitions=self.partitions,
                sessions=sessions,
                leader_hints=hints,
                read_replicas=ReadReplicas(image=lambda: self.partitions.image, enabled=self._config.reads_in_rack),
                throttles=self.throttles,
                bytes_max=1 << 24,
                now_ms=self.clock.now_ms,
            ),
        )
        dispatch = Dispatch(routes=routes, listener_name=LISTENER, clock=self.clock, fail=self.supervisor.fail)
        self.listener = Listener(serve=dispatch.serve, spawn=self.supervisor.spawn, limits=LIMITS)
        self.listener.bind("127.0.0.1", 0)
        self.listener.start()

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        self.partitions.on_image(delta, image)
        self.fetchers.on_image(delta, image)

    @property
    def partition(self) -> Partition:
        return self.partitions.get(TOPIC, 0)

    @property
    def stored(self) -> bytes:
        """All batches of the log, as they are in the files."""
        log = self.partition.log
        found, offset = b"", log.log_start_offset
        while (region := log.read(offset, 1 << 24, upper=log.log_end_offset, at_least_one=True)) is not None:
            found += region.pread()
            last = last_header(found)
            assert last is not None
            offset = last.next_offset
        return found

    async def stop(self) -> None:
        """Stop without the mark of a clean shutdown. Idempotent."""
        if not self.running:
            return
        self.running = False
        await self.fetchers.stop()
        await self.listener.stop(0)
        await self.supervisor.stop()
        self.flushes.drain()
        self.flushes.close()
        self.store.close(clean=False)
        if self.supervisor.failure.done():
            raise self.supervisor.failure.result()


class Replicas:
    """The brokers, and the controller's decisions about the one partition that they have."""

    def __init__(self, brokers: Sequence[ReplicaBroker]) -> None:
        self.brokers = {broker.node_id: broker for broker in brokers}
        self.fenced: set[int] = set()
        self.state = PartitionImage(
            replicas=tuple(self.brokers), isr=tuple(self.brokers), leader=-1, leader_epoch=-1, partition_epoch=-1
        )

    def __getitem__(self, node_id: int) -> ReplicaBroker:
        return self.brokers[node_id]

    def image(self, before: ClusterImage) -> tuple[ImageDelta, ClusterImage]:
        """Return the present state as a change of ``before``."""
        delta = ImageDelta(before)
        delta.changed_brokers = dict.fromkeys(self.brokers)
        known = before.topics.get(TOPIC)
        delta.topics[TOPIC_ID] = TopicDelta(name=TOPIC, topic_id=TOPIC_ID, before=known, changed={0: self.state})
        image = delta.finish(Provenance(offset=before.provenance.offset + 1))
        registered = {
            node_id: BrokerRegistration(
                broker_id=node_id,
                epoch=100 + node_id,
                incarnation_id=Uuid.ZERO,
                endpoints=(Endpoint(name=LISTENER, host="127.0.0.1", port=broker.listener.port),),
                fenced=node_id in self.fenced,
                rack=f"rack-{node_id}",
            )
            for node_id, broker in self.brokers.items()
        }
        return delta, replace(image, brokers=registered)

    def decide(
        self, *, leader: int | None = None, isr: tuple[int, ...] | None = None, told: Sequence[int] = ()
    ) -> None:
        """Publish a new leader or ISR. ``told``: only these brokers hear of it; by default all."""
        state = self.state
        self.state = replace(
            state,
            leader=state.leader if leader is None else leader,
            isr=state.isr if isr is None else isr,
            leader_epoch=state.leader_epoch + (leader is not None),
            partition_epoch=state.partition_epoch + 1,
        )
        self.tell(*(told or self.brokers))

    def tell(self, *node_ids: int) -> None:
        """Publish the present state to some brokers."""
        for node_id in node_ids:
            broker = self.brokers[node_id]
            if broker.running:
                broker.on_image(*self.image(broker.partitions.image))

    async def lose(self, node_id: int) -> None:
        """Kill a broker. The controller fences it and removes it from the ISR, unless it is the last member."""
        await self.brokers[node_id].stop()
        self.fenced.add(node_id)
        self.decide(isr=tuple(other for other in self.state.isr if other != node_id) or (node_id,))

    async def bring_back(self, node_id: int) -> None:
        """Start a broker again on its directory."""
        await self.brokers[node_id].start()
        self.fenced.discard(node_id)
        self.tell(*self.brokers)

    async def settled(self, *node_ids: int, seconds: float = 10) -> None:
        """Wait until these logs, by default all, are the same as the leader's, and all records are committed."""
        leader = self.brokers[self.state.leader]

        def facts(broker: ReplicaBroker) -> tuple[object, ...] | None:
            partition = broker.partition
            end = partition.log.log_end_offset
            if partition.high_watermark < end:
                return None
            # A leader's own epoch is known before its first record.
            epochs = tuple(entry for entry in partition.log.epochs.entries if entry.start_offset < end)
            return end, epochs

        def is_settled() -> bool:
            expected = facts(leader)
            return expected is not None and all(
                facts(self.brokers[node_id]) == expected for node_id in node_ids or self.brokers
            )

        await eventually(is_settled, seconds=seconds)


async def eventually(condition: Callable[[], bool], seconds: float = 10) -> None:
    """Wait until ``condition`` holds."""
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(0.002)


@asynccontextmanager
async def replicated(
    directory: Path,
    *,
    brokers: int = 2,
    policy: FlushPolicy = FlushPolicy.AUTO,
    config: ReplicationConfig = FETCHES,
    settings: dict[str, str] | None = None,
) -> AsyncIterator[Replicas]:
    """Run brokers 1 to ``brokers`` without a leader. Call ``decide`` first."""
    started = []
    try:
        for node_id in range(1, brokers + 1):
            broker = ReplicaBroker(node_id, directory / str(node_id), policy, settings or {})
            await broker.start(config)
            started.append(broker)
        yield Replicas(started)
    finally:
        for broker in started:
            await broker.stop()
