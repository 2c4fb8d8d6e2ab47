"""Several brokers in one process, without controllers and processes: real logs, both coordinators, real sockets between
them. The test publishes the metadata; records are replicated as long as ``replicating`` is true."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any, Self

from harness.listening import Server
from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.broker.coordinators.transaction.markers import LocalMarkers, MarkerSender, remote_markers
from ottla.broker.coordinators.transaction.producer_ids import ProducerIdBlock, ProducerIds
from ottla.broker.coordinators.transaction.verification import TransactionVerification, other_coordinators
from ottla.broker.handlers.add_partitions_to_txn import AddPartitionsToTxnHandler
from ottla.broker.handlers.api_versions import ApiVersionsHandler
from ottla.broker.handlers.write_txn_markers import WriteTxnMarkersHandler
from ottla.broker.logs.directory_assignments import directory_assignments
from ottla.broker.logs.log_dir_moves import append_region
from ottla.broker.replicas.fetch import FetchTarget
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.partition import PartitionSettings
from ottla.broker.server.dispatch import Dispatch, Route
from ottla.config.broker import BrokerConfig
from ottla.config.log import LogConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage, Provenance
from ottla.metadata.record import MetadataRecord
from ottla.model import TopicPartition, Uuid
from ottla.replication.durability import FlushPolicy
from ottla.runtime.clock import Clock, SystemClock
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log_store import LogStore
from ottla.wire.apis import API_SPECS, ApiKey
from ottla.wire.messages.config_record import ConfigRecord
from ottla.wire.messages.feature_level_record import FeatureLevelRecord
from ottla.wire.messages.partition_change_record import PartitionChangeRecord
from ottla.wire.messages.partition_record import PartitionRecord
from ottla.wire.messages.register_broker_record import BrokerEndpoint, RegisterBrokerRecord
from ottla.wire.messages.topic_record import TopicRecord

LISTENER = "REPLICATION"


class Broker:
    """One broker. ``transactions``, ``groups``, ``verification`` and ``partitions`` are those of ``broker.node``."""

    def __init__(self, directory: Path, node_id: int, clock: Clock, settings: dict[str, str]) -> None:
        self.node_id, self.clock = node_id, clock
        self.config = config = BrokerConfig.parse({"node.id": str(node_id), **settings})
        self.supervisor = Supervisor()
        self.store = LogStore.open([directory], cluster_id="cluster", node_id=node_id, rng=Random(node_id))
        self.store.load(lambda topic: LogConfig(), now_ms=clock.now_ms())
        self.partitions = partitions = Partitions(
            node_id=node_id,
            store=self.store,
            settings=PartitionSettings(
                flush_policy=FlushPolicy.NEVER,
                flushes=None,  # type: ignore[arg-type]  # this policy never flushes
                decompressed_bytes_max=1 << 20,
                replica_lag_time_max_ms=30_000,
                propose_isr=lambda partition, change: None,
            ),
            clock=clock,
            properties=dict,
            report_directory=directory_assignments(None, self.supervisor),  # type: ignore[arg-type]  # not used
        )
        self.groups = GroupCoordinator(
            node_id=node_id,
            config=config.groups,
            partitions=partitions,
            create_topic=None,  # type: ignore[arg-type]  # the test creates the topics
            clock=clock,
            supervisor=self.supervisor,
            random=Random(node_id),
        )
        self.markers = LocalMarkers(partitions=partitions, groups=self.groups, clock=clock, timeout_seconds=5)
        self.others = [self._others(purpose) for purpose in ("markers", "verification")]
        self.producer_ids = ProducerIds(self._allocate)
        self.transactions = TransactionCoordinator(
            node_id=node_id,
            config=config.transactions,
            partitions=partitions,
            create_topic=None,  # type: ignore[arg-type]
            producer_ids=self.producer_ids,
            markers=MarkerSender(
                image=lambda: partitions.image,
                channels={node_id: self.markers},
                others=remote_markers(self.others[0], self.supervisor),
            ),
            clock=clock,
            supervisor=self.supervisor,
        )
        self.verification = TransactionVerification(
            coordinator=self.transactions,
            enabled=lambda: True,
            seconds_max=10.0,
            others=other_coordinators(self.others[1], self.supervisor),
        )
        self.served: list[int] = []
        """The API keys of the requests that other brokers have sent."""
        self.listen()

    def listen(self) -> None:
        """Open a listener at a new port."""
        self.server = Server(self._dispatch().serve)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        self.partitions.on_image(delta, image)
        self.groups.on_image(delta, image)
        self.transactions.on_image(image)

    async def close(self) -> None:
        self.transactions.close()
        self.groups.close()
        for others in self.others:
            others.close()
        await self.server.listener.stop(0.1)
        await self.server.supervisor.stop()
        await self.supervisor.stop()
        self.store.close(clean=False)
        assert not self.supervisor.failure.done(), self.supervisor.failure.result()

    async def _allocate(self) -> ProducerIdBlock:
        return ProducerIdBlock(first=self.node_id * 1000, length=1000)

    def _others(self, purpose: str) -> BrokerChannel:
        return BrokerChannel(
            image=lambda: self.partitions.image, listener_name=LISTENER, client_id=purpose, seconds_max=5.0
        )

    def _dispatch(self) -> Dispatch:
        routes: dict[int, Route] = {}

        def route(key: ApiKey, build: Callable[[], Any]) -> None:
            spec = API_SPECS[key]
            routes[key] = Route(
                api_key=key,
                min_version=spec.lowest,
                max_version=spec.latest_stable,
                advertised_min=spec.advertised_lowest,
                build=lambda: _Counted(build(), self.served, key),
            )

        def image() -> ClusterImage:
            return self.partitions.image

        route(ApiKey.API_VERSIONS, lambda: ApiVersionsHandler(routes=routes, image=image, supported_features={}))
        route(ApiKey.WRITE_TXN_MARKERS, lambda: WriteTxnMarkersHandler(markers=self.markers))
        route(
            ApiKey.ADD_PARTITIONS_TO_TXN, lambda: AddPartitionsToTxnHandler(coordinator=self.transactions, image=image)
        )
        return Dispatch(routes=routes, listener_name=LISTENER, clock=self.clock, fail=self.supervisor.fail)


class _Counted:
    def __init__(self, handler: Any, served: list[int], key: int) -> None:
        self._handler, self._served, self._key = handler, served, key

    def handle(self, context: Any, request: Any) -> Any:
        self._served.append(self._key)
        return self._handler.handle(context, request)


class Cluster:
    """The brokers by node id, and their metadata."""

    def __init__(
        self, directory: Path, node_ids: tuple[int, ...] = (1, 2), clock: Clock | None = None, **settings: str
    ) -> None:
        given = {key.replace("_", "."): value for key, value in settings.items()}
        self.clock = clock or SystemClock()
        self.brokers = {node_id: Broker(directory / str(node_id), node_id, self.clock, given) for node_id in node_ids}
        self.image = ClusterImage()
        self.replicating = True
        self._pump: asyncio.Task[None] | None = None

    def __getitem__(self, node_id: int) -> Broker:
        return self.brokers[node_id]

    async def __aenter__(self) -> Self:
        self.publish(FeatureLevelRecord(name="transaction.version", feature_level=2))
        for node_id in self.brokers:
            self.register(node_id)
        self._pump = asyncio.create_task(self._replicate())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._pump is not None
        self._pump.cancel()
        await asyncio.wait([self._pump])
        for broker in self.brokers.values():
            await broker.close()
        if not self._pump.cancelled():
            self._pump.result()

    # -- metadata

    def publish(self, *messages: Any) -> None:
        """Apply metadata records at all brokers."""
        delta = ImageDelta(self.image)
        for message in messages:
            delta.apply(MetadataRecord(message, message.LATEST_STABLE_VERSION))
        self.image = delta.finish(Provenance(offset=self.image.provenance.offset + 1))
        for broker in self.brokers.values():
            broker.on_image(delta, self.image)

    def register(self, node_id: int) -> None:
        """Register a broker with its present address."""
        port = self.brokers[node_id].server.listener.port
        endpoint = BrokerEndpoint(name=LISTENER, host="127.0.0.1", port=port)
        self.publish(RegisterBrokerRecord(broker_id=node_id, broker_epoch=node_id, fenced=False, end_points=[endpoint]))

    def create(self, topic: str, *leaders: int, **configs: str) -> None:
        """Create a topic with a replica on each broker. ``leaders`` has the leader of each partition."""
        topic_id = Uuid(topic.encode().ljust(16, b"\0")[:16])
        node_ids = list(self.brokers)
        self.publish(
            *(
                ConfigRecord(resource_type=2, resource_name=topic, name=name.replace("_", "."), value=value)
                for name, value in configs.items()
            ),
            TopicRecord(name=topic, topic_id=topic_id),
            *(
                PartitionRecord(
                    partition_id=index,
                    topic_id=topic_id,
                    replicas=[leader, *(node_id for node_id in node_ids if node_id != leader)],
                    isr=node_ids,
                    leader=leader,
                    leader_epoch=0,
                    partition_epoch=0,
                )
                for index, leader in enumerate(leaders)
            ),
        )

    def lead(self, topic: str, leader: int, partition: int = 0, isr: tuple[int, ...] | None = None) -> None:
        """Elect another leader, or -1 for none."""
        change = PartitionChangeRecord(
            partition_id=partition,
            topic_id=self.image.topics[topic].topic_id,
            leader=leader,
            isr=None if isr is None else list(isr),
        )
        self.publish(change)

    # -- replication

    async def _replicate(self) -> None:
        while True:
            if self.replicating:
                self.replicate()
            await asyncio.sleep(0.001)

    def replicate(self, *, acknowledge: bool = True) -> None:
        """Copy what the followers lack, and tell the leaders unless ``acknowledge`` is false."""
        for topic in self.image.topics.values():
            for index, partition in enumerate(topic.partitions):
                for follower in partition.replicas:
                    if partition.leader >= 0 and follower != partition.leader:
                        self._copy(TopicPartition(topic.name, index), partition.leader, follower, acknowledge)

    def _copy(self, key: TopicPartition, leader_id: int, follower_id: int, acknowledge: bool) -> None:
        leader = self.brokers[leader_id].partitions.get(*key)
        follower = self.brokers[follower_id].partitions.get(*key)
        _, common = leader.end_offset_for_epoch(follower.log.epochs.latest_epoch)
        if follower.log.log_end_offset > max(common, 0):
            follower.log.truncate_to(max(common, 0))
        end = follower.log.log_end_offset
        region = leader.read(end, 1 << 20, isolation=Isolation.LOG_END, at_least_one=True)
        if region is not None:
            append_region(follower.log, region, self.clock.now_ms())
            region.release()
        if not acknowledge:
            return
        for reached in {end, follower.log.log_end_offset}:
            target = FetchTarget(
                topic_id=leader.topic_id, topic=key.topic, partition=key.partition, fetch_offset=reached, max_bytes=1
            )
            leader.record_fetch(target, follower_id, follower_id, self.clock.now_ms())
        follower.follow_high_watermark(leader.high_watermark)
