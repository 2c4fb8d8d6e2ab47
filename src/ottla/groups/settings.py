"""The limits and times of a group shard, with Kafka's defaults."""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct


class MigrationPolicy(Enum):
    """The directions in which a group with members may change its protocol. Empty groups may change it always."""

    DISABLED = "disabled"
    UPGRADE = "upgrade"
    DOWNGRADE = "downgrade"
    BIDIRECTIONAL = "bidirectional"

    @property
    def allows_upgrade(self) -> bool:
        return self in (MigrationPolicy.UPGRADE, MigrationPolicy.BIDIRECTIONAL)

    @property
    def allows_downgrade(self) -> bool:
        return self in (MigrationPolicy.DOWNGRADE, MigrationPolicy.BIDIRECTIONAL)


class ConsumerGroupTimes(Struct, frozen=True, kw_only=True):
    """The settings that a consumer group can override: ``consumer.*`` of a group resource."""

    session_timeout_ms: int = 45_000
    heartbeat_interval_ms: int = 5_000
    assignment_interval_ms: int = 1_000
    """Least time between two target assignments, so that members which join in that time share one assignment."""


class ConsumerGroupSettings(Struct, frozen=True, kw_only=True):
    """``group.consumer.*`` of the broker; ``own`` holds the times of groups that override them."""

    times: ConsumerGroupTimes = ConsumerGroupTimes()
    own: Mapping[str, ConsumerGroupTimes] = {}
    assignors: tuple[str, ...] = ("uniform", "range")
    """The first assignor is used if no member of a group names one."""
    max_size: int = 2**31 - 1
    migration_policy: MigrationPolicy = MigrationPolicy.BIDIRECTIONAL
    regex_refresh_interval_ms: int = 600_000

    def times_of(self, group_id: str) -> ConsumerGroupTimes:
        return self.own.get(group_id, self.times)


class GroupSettings(Struct, frozen=True, kw_only=True):
    """``group.*``, ``offset.*`` and ``offsets.*`` of the broker, under the names of their settings."""

    initial_rebalance_delay_ms: int = 3_000
    min_session_timeout_ms: int = 6_000
    max_session_timeout_ms: int = 1_800_000
    max_size: int = 2**31 - 1
    offset_metadata_max_bytes: int = 4_096
    offsets_retention_ms: int = 10_080 * 60_000
    offsets_retention_check_interval_ms: int = 600_000
    new_member_join_timeout_ms: int = 300_000
    """How long the join of a new member may wait. As in Apache Kafka, this is not configurable."""
    consumer: ConsumerGroupSettings = ConsumerGroupSettings()
    properties: Mapping[str, str] = {}
    """All settings of the broker. Share and streams groups resolve theirs from these and from ``overrides``."""
    overrides: Mapping[str, Mapping[str, str]] = {}
    """The settings of the groups that have their own, by group id."""
