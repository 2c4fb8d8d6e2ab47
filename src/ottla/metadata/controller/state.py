"""The data for the controller's decisions: the image with all appended records, the settings, the brokers' sessions.

This image is ahead of the committed one, so that a decision sees the records of earlier decisions. If these records are
lost with the leadership, this state is dropped too, and the next leader starts from its own log.
"""

from collections.abc import Callable, Mapping
from random import Random
from typing import Final, NamedTuple

from msgspec import Struct, field

from ottla.config.describe import ConfigLayers
from ottla.metadata.controller.sessions import BrokerSessions
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import (
    CLUSTER_DEFAULT,
    DIRECTORY_UNASSIGNED,
    BrokerRegistration,
    ClusterImage,
    ConfigResource,
    Endpoint,
    PartitionImage,
    ResourceType,
)
from ottla.metadata.record import MetadataRecord
from ottla.model import Decision, Uuid
from ottla.security.quotas.mutations import MutationBuckets
from ottla.wire.errors import ErrorCode, KafkaError

RECORDS_PER_OPERATION_MAX: Final = 10_000
"""The largest number of partitions that one request may create, as in Kafka."""


class Problem(NamedTuple):
    """The reason why one item of a request was refused."""

    code: ErrorCode
    message: str | None = None

    @classmethod
    def of(cls, error: KafkaError) -> "Problem":
        return cls(error.code, error.message)


GROWTH_CHECK_MS: Final = 1000
"""The wait before the controller looks for growing topics with too few replicas. Brokers that start together are all
there then."""

MetadataDecision = Decision[MetadataRecord, object]

Charge = Callable[[int], None]
"""Counts the partitions that a client creates or deletes in one topic. Raises ``KafkaError`` above its quota."""


class GrowingTopic(Struct, frozen=True, kw_only=True):
    """The number of replicas that a topic gets when there are enough brokers, and of those in sync."""

    name: str
    replicas: int
    min_isr: int = 1


class ControllerSettings(Struct, frozen=True, kw_only=True):
    """Settings of the node. ``static_config`` has the broker keys from its properties file and its command line."""

    cluster_id: str
    node_id: int
    incarnation_id: Uuid = Uuid.ZERO
    endpoints: tuple[Endpoint, ...] = ()
    default_partitions: int = 1
    default_replication_factor: int = -1
    """-1: as many replicas as there are brokers, up to three."""
    broker_session_timeout_ms: int = 9000
    mutation_burst_seconds: int = 11
    service_user: str | None = None
    """The user to which no default quota applies."""
    idle_record_interval_ms: int = 0
    """The interval at which an idle leader writes a NoOp record; 0: never."""
    leader_rebalance_interval_ms: int = 300_000
    """The interval at which leaders move back to preferred replicas; 0: never."""
    growing_topics: tuple[GrowingTopic, ...] = ()
    """The internal topics whose replication factor is not configured."""
    service_topics: tuple[str, ...] = ()
    """Name patterns of the other topics that grow with the cluster."""
    static_config: Mapping[str, str] = field(default_factory=dict)
    bootstrap: tuple[MetadataRecord, ...] = ()
    """The records of ``bootstrap.checkpoint``, which the first leader writes to an empty log."""


class ControllerState:
    """The state. Only ``apply_all`` changes the replicated part; time and heartbeats change the sessions in memory."""

    def __init__(self, settings: ControllerSettings, image: ClusterImage, *, rng: Random) -> None:
        self.settings = settings
        self.image = image
        self.rng = rng
        self.next_offset = image.provenance.offset + 1
        """The offset of the next record."""
        self.sessions = BrokerSessions(settings.broker_session_timeout_ms, own_broker_id=settings.node_id)
        self.mutations = MutationBuckets(settings.mutation_burst_seconds, settings.service_user)
        self.last_append_ms = 0
        self.next_rebalance_ms = 0
        self.next_growth_ms: int | None = None
        self.next_token_sweep_ms = 0
        self._colliding: dict[str, dict[str, None]] = {}
        self._merged_of: Mapping[ConfigResource, Mapping[str, str]] | None = None
        self._merged: Mapping[str, str] = {}
        for name in image.topics:
            self._note_name(name)

    def apply_all(self, records: tuple[MetadataRecord, ...], base_offset: int) -> None:
        """Apply records that were written from ``base_offset`` on."""
        delta = ImageDelta(self.image)
        for record in records:
            delta.apply(record)
        self.image = delta.finish(self.image.provenance)
        for topic in delta.created_topics():
            self._note_name(topic.name)
        for gone in delta.deleted_topics.values():
            self._colliding.get(gone.name.replace(".", "_"), {}).pop(gone.name, None)
        for broker_id in delta.changed_brokers:
            if broker_id not in self.image.brokers:
                self.sessions.forget(broker_id)
        self.next_offset = base_offset + len(records)

    def skip_to(self, next_offset: int) -> None:
        """Skip offsets without metadata records (a control batch)."""
        self.next_offset = next_offset

    def expect_growth(self, now_ms: int) -> None:
        """Check the growing topics soon: a broker may have become active, or a topic is still growing."""
        if (self.settings.growing_topics or self.settings.service_topics) and len(self.image.brokers) > 1:
            self.next_growth_ms = now_ms + GROWTH_CHECK_MS

    # --- look-ups ---------------------------------------------------------------------------------------------------

    def is_active(self, broker_id: int) -> bool:
        broker = self.image.brokers.get(broker_id)
        return broker is not None and broker.active

    def has_room(self, partition: PartitionImage, replica: int) -> bool:
        """Return False if the replica's broker has reported its disk as full."""
        session = self.sessions.session(replica)
        broker = self.image.brokers.get(replica)
        if session is None or broker is None or not session.full_dirs:
            return True
        directory = partition.directory_of(replica)
        if directory in broker.log_dirs:
            return directory not in session.full_dirs
        return not self.is_full(broker)

    def is_full(self, broker: BrokerRegistration) -> bool:
        """Return True if the broker has no directory with room. Otherwise it puts a new replica into such a one."""
        session = self.sessions.session(broker.broker_id)
        return session is not None and bool(session.full_dirs) and session.full_dirs.issuperset(broker.log_dirs)

    def default_dir(self, broker_id: int) -> Uuid:
        """Return the log directory for a new replica on the broker."""
        broker = self.image.brokers.get(broker_id)
        return DIRECTORY_UNASSIGNED if broker is None else broker.default_dir

    def require_broker(self, broker_id: int, broker_epoch: int) -> BrokerRegistration:
        """Return the broker. Raises StaleBrokerEpoch unless it is registered with this epoch."""
        broker = self.image.brokers.get(broker_id)
        if broker is None:
            message = f"No broker registration found for broker id {broker_id}"
            raise KafkaError(ErrorCode.STALE_BROKER_EPOCH, message)
        if broker.epoch != broker_epoch:
            message = f"Expected broker epoch {broker.epoch}, but got broker epoch {broker_epoch}"
            raise KafkaError(ErrorCode.STALE_BROKER_EPOCH, message)
        return broker

    def layers(self, broker_id: int | None = None) -> ConfigLayers:
        """Return the broker keys: this node's own file, the dynamic settings of the cluster and of one broker."""
        own = {} if broker_id is None else self.image.config(ConfigResource(ResourceType.BROKER, str(broker_id)))
        return ConfigLayers(static=self.settings.static_config, cluster=self.image.config(CLUSTER_DEFAULT), broker=own)

    def topic_setting(self, topic: str, name: str) -> str | None:
        """Return the value of a topic key whose broker key has the same name; ``None`` means the default."""
        own = self.image.topic_config(topic).get(name)
        if own is not None:
            return own
        if self._merged_of is not self.image.configs:
            # Called for every partition when a broker leaves, so the settings are merged once until they change.
            self._merged_of, self._merged = self.image.configs, self.layers(self.settings.node_id).merged
        return self._merged.get(name)

    def min_isr(self, topic: str) -> int:
        return int(self.topic_setting(topic, "min.insync.replicas") or 1)

    def unclean_election_enabled(self, topic: str) -> bool:
        return (self.topic_setting(topic, "unclean.leader.election.enable") or "false").strip().lower() == "true"

    def colliding_topic(self, name: str) -> str | None:
        """Return a topic whose name differs only in dots and underscores, since both would have the same metrics."""
        if "." not in name and "_" not in name:
            return None
        return next(iter(self._colliding.get(name.replace(".", "_"), {})), None)

    def _note_name(self, name: str) -> None:
        if "." in name or "_" in name:
            self._colliding.setdefault(name.replace(".", "_"), {})[name] = None
