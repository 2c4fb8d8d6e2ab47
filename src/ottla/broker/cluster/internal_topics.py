"""The settings with which the brokers' own topics are created."""

from collections.abc import Mapping

from msgspec import Struct

from ottla.config.broker import FIT_BROKERS, GroupsConfig, TransactionsConfig, fit_brokers
from ottla.config.remote_storage import RemoteStorageConfig
from ottla.metadata.controller.replication_defaults import DEFAULT_MIN_ISR, DEFAULT_REPLICAS
from ottla.metadata.controller.state import GrowingTopic
from ottla.model.internal_topics import CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE


class InternalTopic(Struct, frozen=True, kw_only=True):
    """The request to the controller when the topic is needed for the first time."""

    name: str
    partitions: int
    replication_factor: int
    configs: Mapping[str, str]


def consumer_offsets(config: GroupsConfig, brokers: int) -> InternalTopic:
    return InternalTopic(
        name=CONSUMER_OFFSETS,
        partitions=config.offsets_topic_partitions,
        replication_factor=fit_brokers(config.offsets_topic_replication_factor, DEFAULT_REPLICAS, brokers),
        configs={
            "cleanup.policy": "compact",
            "compression.type": "producer",
            "segment.bytes": str(config.offsets_topic_segment_bytes),
        },
    )


def transaction_state(config: TransactionsConfig, brokers: int, active: int) -> InternalTopic:
    """``active`` of the ``brokers`` are there now. More replicas in sync would stop all transactions."""
    return InternalTopic(
        name=TRANSACTION_STATE,
        partitions=config.state_log_partitions,
        replication_factor=fit_brokers(config.state_log_replication_factor, DEFAULT_REPLICAS, brokers),
        configs={
            "unclean.leader.election.enable": "false",
            "compression.type": "uncompressed",
            "cleanup.policy": "compact",
            "min.insync.replicas": str(fit_brokers(config.state_log_min_isr, DEFAULT_MIN_ISR, active)),
            "segment.bytes": str(config.state_log_segment_bytes),
        },
    )


def share_group_state(groups: GroupsConfig, brokers: int, active: int) -> InternalTopic:
    """Only the share coordinator may delete its records, whatever retention the broker has by default."""
    from ottla.config.groups.share import ShareCoordinatorConfig  # noqa: PLC0415 - most starts do not need it

    config = ShareCoordinatorConfig.resolve(groups.properties)
    return InternalTopic(
        name=SHARE_GROUP_STATE,
        partitions=config.topic_partitions,
        replication_factor=fit_brokers(config.topic_replication_factor, DEFAULT_REPLICAS, brokers),
        configs={
            "cleanup.policy": "delete",
            "compression.type": "producer",
            "retention.ms": "-1",
            "retention.bytes": "-1",
            "min.insync.replicas": str(fit_brokers(config.topic_min_isr, DEFAULT_MIN_ISR, active)),
            "segment.bytes": str(config.topic_segment_bytes),
        },
    )


def remote_log_metadata(config: RemoteStorageConfig, brokers: int, active: int) -> InternalTopic:
    return InternalTopic(
        name=REMOTE_LOG_METADATA,
        partitions=config.metadata_partitions,
        replication_factor=fit_brokers(config.metadata_replication_factor, DEFAULT_REPLICAS, brokers),
        configs={
            "cleanup.policy": "delete",
            "retention.ms": "-1",
            "retention.bytes": "-1",
            "remote.storage.enable": "false",
            "unclean.leader.election.enable": "false",
            "min.insync.replicas": str(fit_brokers(config.metadata_min_isr, DEFAULT_MIN_ISR, active)),
        },
    )


def growing_topics(
    groups: GroupsConfig, transactions: TransactionsConfig, remote: RemoteStorageConfig | None = None
) -> tuple[GrowingTopic, ...]:
    """Return the topics that get more replicas when more brokers join: those without a configured number."""
    growing = []
    if groups.offsets_topic_replication_factor == FIT_BROKERS:
        growing.append(GrowingTopic(name=CONSUMER_OFFSETS, replicas=DEFAULT_REPLICAS))
    if transactions.state_log_replication_factor == FIT_BROKERS:
        min_isr = DEFAULT_MIN_ISR if transactions.state_log_min_isr == FIT_BROKERS else 1
        growing.append(GrowingTopic(name=TRANSACTION_STATE, replicas=DEFAULT_REPLICAS, min_isr=min_isr))
    if _fits_brokers(groups, "share.coordinator.state.topic.replication.factor"):
        min_isr = DEFAULT_MIN_ISR if _fits_brokers(groups, "share.coordinator.state.topic.min.isr") else 1
        growing.append(GrowingTopic(name=SHARE_GROUP_STATE, replicas=DEFAULT_REPLICAS, min_isr=min_isr))
    if remote is not None and remote.metadata_replication_factor == FIT_BROKERS:
        min_isr = DEFAULT_MIN_ISR if remote.metadata_min_isr == FIT_BROKERS else 1
        growing.append(GrowingTopic(name=REMOTE_LOG_METADATA, replicas=DEFAULT_REPLICAS, min_isr=min_isr))
    return tuple(growing)


def _fits_brokers(groups: GroupsConfig, key: str) -> bool:
    return int(groups.properties.get(key, FIT_BROKERS)) == FIT_BROKERS
