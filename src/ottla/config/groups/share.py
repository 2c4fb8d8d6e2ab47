"""The settings of share groups (KIP-932), of their dead-letter topics (KIP-1191) and of the share coordinator."""

from collections.abc import Mapping
from functools import partial
from typing import Self

from msgspec import Struct

from ottla.config.groups.dead_letters import AUTHOR, NAME_PREFIX, Author
from ottla.config.groups.values import broker_value, group_value
from ottla.wire.dead_letters import COPY_RECORD, TOPIC_NAME


class ShareGroupConfig(Struct, frozen=True, kw_only=True):
    """The settings that apply to one share group."""

    session_timeout_ms: int
    heartbeat_interval_ms: int
    assignment_interval_ms: int
    size_max: int
    initialize_retry_interval_ms: int
    auto_offset_reset: str
    """``latest``, ``earliest``, or ``by_duration:`` and an ISO 8601 duration."""
    read_committed: bool | None
    """None is False until the first transaction of an event store in a partition, and then True."""
    delivery_count_limit: int
    record_locks_max: int
    lock_duration_ms: int
    renew_enabled: bool
    dead_letter_topic: str
    """Empty if the group has none."""
    dead_letter_copies_record: bool
    dead_letter_author: Author | None
    """None if the settings were made without an authorizer, or by an earlier release."""
    dead_letter_auto_create: bool
    dead_letter_topic_prefix: str

    @classmethod
    def resolve(cls, broker: Mapping[str, str], overrides: Mapping[str, str]) -> Self:
        """Read the settings of a group from the broker's settings and the group's own."""
        of_broker = partial(broker_value, broker)
        of_group = partial(group_value, broker, overrides)
        has_isolation = "share.isolation.level" in overrides
        return cls(
            session_timeout_ms=of_group("share.session.timeout.ms"),
            heartbeat_interval_ms=of_group("share.heartbeat.interval.ms"),
            assignment_interval_ms=of_group("share.assignment.interval.ms"),
            size_max=of_broker("group.share.max.size"),
            initialize_retry_interval_ms=of_broker("group.share.initialize.retry.interval.ms"),
            auto_offset_reset=of_group("share.auto.offset.reset"),
            read_committed=of_group("share.isolation.level") == "read_committed" if has_isolation else None,
            delivery_count_limit=of_group("share.delivery.count.limit"),
            record_locks_max=of_group("share.partition.max.record.locks"),
            lock_duration_ms=of_group("share.record.lock.duration.ms"),
            renew_enabled=of_group("share.renew.acknowledge.enable"),
            dead_letter_topic=of_group(TOPIC_NAME),
            dead_letter_copies_record=of_group(COPY_RECORD),
            dead_letter_author=Author.parse(of_group(AUTHOR)),
            dead_letter_auto_create=of_broker("errors.deadletterqueue.auto.create.topics.enable"),
            dead_letter_topic_prefix=of_broker(NAME_PREFIX),
        )


class ShareCoordinatorConfig(Struct, frozen=True, kw_only=True):
    """The settings of the share coordinator and of the topic ``__share_group_state``."""

    append_linger_ms: int
    """-1: the broker adapts it to the load."""
    write_timeout_ms: int
    load_buffer_bytes: int
    updates_per_snapshot: int
    cold_snapshot_interval_ms: int
    prune_interval_ms: int
    topic_partitions: int
    topic_replication_factor: int
    """-1: ``fit_brokers(3, brokers)``."""
    topic_min_isr: int
    """-1: ``fit_brokers(2, brokers)``."""
    topic_segment_bytes: int
    topic_compression: int

    @classmethod
    def resolve(cls, broker: Mapping[str, str]) -> Self:
        """Read the settings from ``broker``, the merged static and dynamic keys."""
        of_broker = partial(broker_value, broker)
        return cls(
            append_linger_ms=of_broker("share.coordinator.append.linger.ms"),
            write_timeout_ms=of_broker("share.coordinator.write.timeout.ms"),
            load_buffer_bytes=of_broker("share.coordinator.load.buffer.size"),
            updates_per_snapshot=of_broker("share.coordinator.snapshot.update.records.per.snapshot"),
            cold_snapshot_interval_ms=of_broker("share.coordinator.cold.partition.snapshot.interval.ms"),
            prune_interval_ms=of_broker("share.coordinator.state.topic.prune.interval.ms"),
            topic_partitions=of_broker("share.coordinator.state.topic.num.partitions"),
            topic_replication_factor=of_broker("share.coordinator.state.topic.replication.factor"),
            topic_min_isr=of_broker("share.coordinator.state.topic.min.isr"),
            topic_segment_bytes=of_broker("share.coordinator.state.topic.segment.bytes"),
            topic_compression=of_broker("share.coordinator.state.topic.compression.codec"),
        )
