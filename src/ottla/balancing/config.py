"""The settings of the continuous balancer, which may change while it runs."""

from collections.abc import Mapping
from typing import Any, Self

from msgspec import Struct

from ottla.config.definitions import require_broker_key


class BalancerConfig(Struct, frozen=True, kw_only=True):
    """``lost_after_ms`` is negative if the replicas of a broker that is down are never replaced."""

    enabled: bool
    interval_ms: int
    lost_after_ms: int
    moves_max: int
    reserve_bytes: int
    excluded_names: tuple[str, ...]
    excluded_prefixes: tuple[str, ...]

    @classmethod
    def resolve(cls, broker: Mapping[str, str]) -> Self:
        """Read the settings from ``broker``, the merged static and dynamic keys. Raises ``ConfigError``."""

        def read(name: str) -> Any:
            key = require_broker_key(name)
            return key.parse(broker.get(name, key.default))

        return cls(
            enabled=read("confluent.balancer.enable"),
            interval_ms=read("ottla.balancer.interval.ms"),
            lost_after_ms=read("confluent.balancer.heal.broker.failure.threshold.ms"),
            moves_max=read("ottla.balancer.max.concurrent.moves"),
            reserve_bytes=read("ottla.disk.reserve.bytes"),
            excluded_names=read("confluent.balancer.exclude.topic.names"),
            excluded_prefixes=read("confluent.balancer.exclude.topic.prefixes"),
        )

    def excludes(self, topic: str) -> bool:
        return topic in self.excluded_names or topic.startswith(self.excluded_prefixes)
