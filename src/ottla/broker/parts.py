"""The parts of a broker from which the handler tables build the handlers."""

import asyncio
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.broker.cluster.topic_creation import TopicCreator
from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.coordinators.transaction.coordinator import TransactionCoordinator
from ottla.broker.coordinators.transaction.markers import LocalMarkers
from ottla.broker.coordinators.transaction.producer_ids import ProducerIds
from ottla.broker.coordinators.transaction.verification import TransactionVerification
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.logs.cleaner import LogCleaner
from ottla.broker.logs.housekeeping import Housekeeping
from ottla.broker.logs.log_dir_moves import ReplicaMoves
from ottla.broker.metrics.counters import BrokerCounters
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.leader_hints import LeaderHints
from ottla.broker.replicas.throttles import ReplicationThrottles
from ottla.broker.server.authorization import Authorization
from ottla.broker.server.dispatch import Handler
from ottla.broker.shares.service import Shares
from ottla.config.broker import BrokerConfig
from ottla.config.log import KEY_VALIDATION, VALUE_VALIDATION
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage, ResourceType
from ottla.replication.fetch_session import FetchSessionCache
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor
from ottla.storage.directories.describe import LogDirectoryDescription, describe_directories, describe_disks
from ottla.storage.log_store import LogStore
from ottla.wire.disk_status import BrokerDisks

if TYPE_CHECKING:
    from ottla.broker.coordinators.group.share_state import ShareGroupState
    from ottla.broker.logs.eraser import Eraser
    from ottla.broker.schemas.validation import SchemaValidation
    from ottla.broker.tiered.service import TieredStorage
    from ottla.storage.keys.scheduler import KeyIndexes


class Schemas:
    """Starts schema validation with the first topic that has it. Until then none of its modules is imported."""

    def __init__(
        self,
        config: BrokerConfig,
        partitions: Partitions,
        authorization: Authorization,
        clock: Clock,
        supervisor: Supervisor,
    ) -> None:
        self.validation: SchemaValidation | None = None
        self.is_stopping = False
        self._arguments = (config, partitions, authorization, clock, supervisor)

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        if self.validation is not None:
            for topic in delta.deleted_topics.values():
                self.validation.refusals.remove_topic(topic.name)
        for resource in delta.changed_configs:
            switches = (image.config(resource).get(key, "") for key in (KEY_VALIDATION, VALUE_VALIDATION))
            if resource.type == ResourceType.TOPIC and any(switch.strip().lower() == "true" for switch in switches):
                self._started().refusals.add_topic(resource.name)

    def _started(self) -> "SchemaValidation":
        if self.validation is None:
            from ottla.broker.schemas.validation import SchemaValidation  # noqa: PLC0415

            self.validation = SchemaValidation(*self._arguments, is_stopping=lambda: self.is_stopping)
            self.validation.start()
        return self.validation


class Erasures:
    """Starts the eraser with the first topic that has a key index. Until then none of its modules is imported."""

    def __init__(
        self, store: LogStore, partitions: Partitions, cleaner: LogCleaner, clock: Clock, supervisor: Supervisor
    ) -> None:
        self.eraser: Eraser | None = None
        self._arguments = (store, partitions, cleaner, clock)
        self._supervisor = supervisor

    def start(self, indexes: "KeyIndexes") -> None:
        from ottla.broker.logs.eraser import Eraser  # noqa: PLC0415

        self.eraser = Eraser(*self._arguments)
        indexes.on_erasure = self.eraser.wake
        self._supervisor.spawn(self.eraser.run(), name="erasures")


class Parts(Struct, frozen=True, kw_only=True, dict=True):
    """The parts of a node that handlers use. Each handler is given only those that it names."""

    config: BrokerConfig
    clock: Clock
    cluster_id: str
    partitions: Partitions
    leader_hints: LeaderHints
    fetch_sessions: FetchSessionCache
    producer_ids: ProducerIds
    groups: GroupCoordinator
    shares: Shares
    schemas: Schemas
    authorization: Authorization
    transactions: TransactionCoordinator
    markers: LocalMarkers
    verification: TransactionVerification
    housekeeping: Housekeeping
    erasures: Erasures
    store: LogStore
    driver: RaftDriver
    creator: TopicCreator
    moves: ReplicaMoves
    throttles: ReplicationThrottles
    check_listeners: Callable[[BrokerConfig], None]
    counters: BrokerCounters
    client_image: Callable[[], ClusterImage]
    """The image from which clients learn the leaders: a self-fenced partition has none."""
    tiered: "TieredStorage | None" = None

    def image(self) -> ClusterImage:
        return self.partitions.image

    def has_consumer_groups(self) -> bool:
        """Return True if the cluster has finalized the protocol and this broker is configured to serve it."""
        return (
            "consumer" in self.config.groups.rebalance_protocols and self.image().features.get("group.version", 0) > 0
        )

    def has_share_groups(self) -> bool:
        return self.image().features.get("share.version", 0) > 0

    @cached_property
    def share_group_state(self) -> "ShareGroupState":
        """The group coordinator's access to share state. It is built on first use, once for all handlers."""
        from ottla.broker.coordinators.group.share_state import ShareGroupState  # noqa: PLC0415

        shares = self.shares
        return ShareGroupState(coordinator=self.groups, persister=shares.persister, supervisor=shares.parts.supervisor)

    async def describe_dirs(self) -> list[LogDirectoryDescription]:
        return await asyncio.to_thread(describe_directories, self.store)

    def describe_disks(self) -> BrokerDisks:
        return describe_disks(self.store, self.partitions.offline())


Build = Callable[[Parts], Handler]
