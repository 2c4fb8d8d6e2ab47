"""The image: the state of the cluster at one offset of the metadata log, made of immutable values.

A new image copies the maps that changed and shares everything else with the old one: a change of one topic copies the
map of topics, but not their partitions. Maps iterate in the order of their records.
"""

from collections.abc import Iterator, Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple

from msgspec import Struct, field

from ottla.metadata.features import ELIGIBLE_LEADER_REPLICAS_VERSION, METADATA_VERSION, FeatureRange, RecordVersions
from ottla.model import Uuid
from ottla.model.decommissioned import decommissioned_nodes
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.security.quotas.entities import Quotas

NO_LEADER: Final = -1

DIRECTORY_MIGRATING: Final = Uuid(bytes(16))
DIRECTORY_UNASSIGNED: Final = Uuid(bytes(15) + b"\x01")
DIRECTORY_LOST: Final = Uuid(bytes(15) + b"\x02")


class ResourceType(IntEnum):
    """The kinds of things that have a configuration, with their numbers in the protocol."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32


class ConfigResource(NamedTuple):
    """A resource with a configuration. ``name`` is empty for the default of all brokers."""

    type: int
    name: str


CLUSTER_DEFAULT: Final = ConfigResource(ResourceType.BROKER, "")


class Endpoint(Struct, frozen=True, kw_only=True):
    """An address at which a node accepts connections; ``name`` is the name of the listener."""

    name: str
    host: str
    port: int
    security_protocol: int = 0


class BrokerRegistration(Struct, frozen=True, kw_only=True):
    """A registered broker and its state. ``epoch`` is the offset of its registration."""

    broker_id: int
    epoch: int
    incarnation_id: Uuid
    endpoints: tuple[Endpoint, ...] = ()
    features: tuple[FeatureRange, ...] = ()
    rack: str | None = None
    fenced: bool = True
    in_controlled_shutdown: bool = False
    log_dirs: tuple[Uuid, ...] = ()
    cordoned_log_dirs: tuple[Uuid, ...] | None = None

    @property
    def active(self) -> bool:
        """True if the broker may lead partitions and be in their ISR."""
        return not self.fenced and not self.in_controlled_shutdown

    def endpoint(self, listener_name: str) -> Endpoint | None:
        return next((endpoint for endpoint in self.endpoints if endpoint.name == listener_name), None)

    def has_online_dir(self, directory: Uuid) -> bool:
        if directory in (DIRECTORY_UNASSIGNED, DIRECTORY_MIGRATING):
            return True
        if directory == DIRECTORY_LOST:
            return False
        return not self.log_dirs or directory in self.log_dirs

    @property
    def all_dirs_cordoned(self) -> bool:
        """Return True if no directory accepts new partitions."""
        cordoned = self.cordoned_log_dirs
        return cordoned is not None and len(cordoned) > 0 and all(directory in cordoned for directory in self.log_dirs)

    @property
    def default_dir(self) -> Uuid:
        """Return the directory for a new replica: the only one, or UNASSIGNED if the broker must choose."""
        return self.log_dirs[0] if len(self.log_dirs) == 1 else DIRECTORY_UNASSIGNED


class ControllerRegistration(Struct, frozen=True, kw_only=True):
    controller_id: int
    incarnation_id: Uuid
    endpoints: tuple[Endpoint, ...] = ()
    features: tuple[FeatureRange, ...] = ()
    zk_migration_ready: bool = False


class PartitionImage(Struct, frozen=True, kw_only=True):
    """One partition. ``elr``: eligible leader replicas (KIP-966). ``directories`` has an entry for each replica."""

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int
    partition_epoch: int
    removing_replicas: tuple[int, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    recovering: bool = False
    """True after an unclean election, until the leader has recovered (LeaderRecoveryState)."""
    directories: tuple[Uuid, ...] = ()
    elr: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()

    def directory_of(self, broker_id: int) -> Uuid:
        if len(self.directories) != len(self.replicas) or broker_id not in self.replicas:
            return DIRECTORY_MIGRATING
        return self.directories[self.replicas.index(broker_id)]


class TopicImage(Struct, frozen=True, kw_only=True):
    """A topic; ``partitions[i]`` is partition ``i``."""

    name: str
    topic_id: Uuid
    partitions: tuple[PartitionImage, ...]

    @property
    def internal(self) -> bool:
        return self.name in INTERNAL_TOPICS


class Provenance(Struct, frozen=True, kw_only=True):
    """The last record that the image contains: its offset, its epoch and the time of its append."""

    offset: int = -1
    epoch: int = -1
    appended_ms: int = -1


class ClusterImage(Struct, frozen=True, kw_only=True):
    """The content of all metadata records. ACLs, credentials and tokens are kept as records."""

    provenance: Provenance = Provenance()
    features: Mapping[str, int] = field(default_factory=dict)
    brokers: Mapping[int, BrokerRegistration] = field(default_factory=dict)
    controllers: Mapping[int, ControllerRegistration] = field(default_factory=dict)
    topics: Mapping[str, TopicImage] = field(default_factory=dict)
    topics_by_id: Mapping[Uuid, TopicImage] = field(default_factory=dict)
    configs: Mapping[ConfigResource, Mapping[str, str]] = field(default_factory=dict)
    next_producer_id: int = 0
    client_quotas: Quotas = field(default_factory=dict)
    acls: Mapping[Uuid, Any] = field(default_factory=dict)
    scram_credentials: Mapping[tuple[str, int], Any] = field(default_factory=dict)
    delegation_tokens: Mapping[str, Any] = field(default_factory=dict)

    @property
    def metadata_version(self) -> int:
        return self.features.get(METADATA_VERSION, 7)

    @property
    def versions(self) -> RecordVersions:
        return RecordVersions(self.metadata_version)

    @property
    def elr_enabled(self) -> bool:
        return self.features.get(ELIGIBLE_LEADER_REPLICAS_VERSION, 0) > 0

    @property
    def empty(self) -> bool:
        """True if the image contains no record, because the log is empty."""
        return not self.features and not self.brokers and not self.topics and not self.configs

    @property
    def decommissioned(self) -> frozenset[int]:
        """The nodes that are leaving the cluster, or have left it."""
        return decommissioned_nodes(self.config(CLUSTER_DEFAULT))

    def assignable_brokers(self) -> list[BrokerRegistration]:
        """Return the brokers that may get new replicas, including fenced ones."""
        leaving = self.decommissioned
        return [
            broker
            for broker in self.brokers.values()
            if broker.broker_id not in leaving and not broker.all_dirs_cordoned
        ]

    def config(self, resource: ConfigResource) -> Mapping[str, str]:
        """Return the settings of one resource that differ from the defaults."""
        return self.configs.get(resource, {})

    def topic_config(self, topic: str) -> Mapping[str, str]:
        return self.config(ConfigResource(ResourceType.TOPIC, topic))

    def partition(self, topic: str, partition: int) -> PartitionImage | None:
        image = self.topics.get(topic)
        if image is None or not 0 <= partition < len(image.partitions):
            return None
        return image.partitions[partition]

    def active_brokers(self) -> Iterator[BrokerRegistration]:
        return (broker for broker in self.brokers.values() if not broker.fenced)
