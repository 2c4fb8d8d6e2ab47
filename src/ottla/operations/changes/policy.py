"""The settings that decide which records a topic keeps, resolved as Apache Kafka's and Ottla's brokers do.

The local retention is not among them: it removes only segments that the bucket has, and is ignored without one.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple, Self

from msgspec import Struct

LASTING_TOMBSTONES_MS: Final = 100 * 365 * 24 * 3_600_000
"""The delete.retention.ms that change capture sets once a topic has rows that only tombstones hide.

Apache Kafka adds it to the current time, so the largest number would overflow.
"""


class _Key(NamedTuple):
    """A topic key's default, and the broker keys that override it, by precedence."""

    default: str
    broker_keys: tuple[str, ...]


TOPIC_KEYS: Final = {
    "cleanup.policy": _Key("delete", ("log.cleanup.policy",)),
    "delete.retention.ms": _Key("86400000", ("log.cleaner.delete.retention.ms",)),
    "min.compaction.lag.ms": _Key("0", ("log.cleaner.min.compaction.lag.ms",)),
    "remote.storage.enable": _Key("false", ()),
    "retention.bytes": _Key("-1", ("log.retention.bytes",)),
    "retention.ms": _Key("604800000", ("log.retention.ms", "log.retention.minutes", "log.retention.hours")),
    "unclean.leader.election.enable": _Key("false", ("unclean.leader.election.enable",)),
}
BROKER_KEYS: Final = tuple(name for key in TOPIC_KEYS.values() for name in key.broker_keys)
_UNITS_MS: Final = {"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
UNLIMITED: Final = -1


class RetentionPolicy(Struct, frozen=True, kw_only=True):
    """The limits that are in effect. Without ``delete`` in the cleanup policy, the retention is ``UNLIMITED``."""

    retention_ms: int
    retention_bytes: int
    compact: bool
    delete_retention_ms: int
    min_compaction_lag_ms: int
    remote_storage_enable: bool
    unclean_leader_election_enable: bool

    @classmethod
    def resolve(cls, own: Mapping[str, str], broker: Mapping[str, str]) -> Self:
        """Return the policy of a topic with its ``own`` settings on a broker. Raises ``ValueError``."""
        values = {name: own[name] if name in own else _inherited(key, broker) for name, key in TOPIC_KEYS.items()}
        cleanup = {part.strip() for part in values["cleanup.policy"].split(",")}
        deletes = "delete" in cleanup
        is_tiered = _is_true(values["remote.storage.enable"])
        return cls(
            retention_ms=max(UNLIMITED, int(values["retention.ms"])) if deletes else UNLIMITED,
            retention_bytes=max(UNLIMITED, int(values["retention.bytes"])) if deletes else UNLIMITED,
            compact="compact" in cleanup and not is_tiered,
            delete_retention_ms=int(values["delete.retention.ms"]),
            min_compaction_lag_ms=int(values["min.compaction.lag.ms"]),
            remote_storage_enable=is_tiered,
            unclean_leader_election_enable=_is_true(values["unclean.leader.election.enable"]),
        )


def _inherited(key: _Key, broker: Mapping[str, str]) -> str:
    for name in key.broker_keys:
        if name in broker:
            return str(int(broker[name]) * _UNITS_MS[name]) if name in _UNITS_MS else broker[name]
    return key.default


def _is_true(text: str) -> bool:
    return text.strip().lower() == "true"
