"""The settings of streams groups (KIP-1071)."""

from collections.abc import Mapping
from functools import partial
from typing import Self

from msgspec import Struct

from ottla.config.groups.values import broker_value, group_value


class StreamsGroupConfig(Struct, frozen=True, kw_only=True):
    """The settings that apply to one streams group."""

    session_timeout_ms: int
    heartbeat_interval_ms: int
    assignment_interval_ms: int
    initial_rebalance_delay_ms: int
    size_max: int
    standby_replicas: int
    acceptable_recovery_lag: int
    task_offset_interval_ms: int
    rack_aware_tags: tuple[str, ...]

    @classmethod
    def resolve(cls, broker: Mapping[str, str], overrides: Mapping[str, str]) -> Self:
        """Read the settings of a group from the broker's settings and the group's own."""
        of_broker = partial(broker_value, broker)
        of_group = partial(group_value, broker, overrides)
        return cls(
            session_timeout_ms=of_group("streams.session.timeout.ms"),
            heartbeat_interval_ms=of_group("streams.heartbeat.interval.ms"),
            assignment_interval_ms=of_group("streams.assignment.interval.ms"),
            initial_rebalance_delay_ms=of_group("streams.initial.rebalance.delay.ms"),
            size_max=of_broker("group.streams.max.size"),
            standby_replicas=of_group("streams.num.standby.replicas"),
            acceptable_recovery_lag=of_group("streams.acceptable.recovery.lag"),
            task_offset_interval_ms=of_group("streams.task.offset.interval.ms"),
            rack_aware_tags=of_group("streams.rack.aware.assignment.tags"),
        )
