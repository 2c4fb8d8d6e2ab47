"""The whole configuration table: broker, topic and group keys, their synonyms, and suggestions for misspelt keys.

A row is parsed when its key is first used: the start of a broker needs about a quarter of them.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache
from typing import Final

from ottla.config.key import ConfigError, ConfigKey, Row, iterate_rows, read_key

HOUR_MS: Final = 3_600_000
MINUTE_MS: Final = 60_000

EXTENSION_PREFIXES: Final = ("confluent.", "ottla.")
"""Of the keys that Apache Kafka does not have."""
ONLY_FOR_TOPICS: Final = "is a topic setting without a broker default; set it on each topic"

TOPIC_SYNONYMS: Final[Mapping[str, tuple[tuple[str, int], ...]]] = {
    "segment.bytes": (("log.segment.bytes", 1),),
    "segment.ms": (("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)),
    "segment.jitter.ms": (("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)),
    "segment.index.bytes": (("log.index.size.max.bytes", 1),),
    "flush.messages": (("log.flush.interval.messages", 1),),
    "flush.ms": (("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)),
    "retention.bytes": (("log.retention.bytes", 1),),
    "retention.ms": (("log.retention.ms", 1), ("log.retention.minutes", MINUTE_MS), ("log.retention.hours", HOUR_MS)),
    "max.message.bytes": (("message.max.bytes", 1),),
    "max.decompressed.message.bytes": (("max.decompressed.message.bytes", 1),),
    "index.interval.bytes": (("log.index.interval.bytes", 1),),
    "delete.retention.ms": (("log.cleaner.delete.retention.ms", 1),),
    "min.compaction.lag.ms": (("log.cleaner.min.compaction.lag.ms", 1),),
    "max.compaction.lag.ms": (("log.cleaner.max.compaction.lag.ms", 1),),
    "file.delete.delay.ms": (("log.segment.delete.delay.ms", 1),),
    "min.cleanable.dirty.ratio": (("log.cleaner.min.cleanable.ratio", 1),),
    "cleanup.policy": (("log.cleanup.policy", 1),),
    "unclean.leader.election.enable": (("unclean.leader.election.enable", 1),),
    "min.insync.replicas": (("min.insync.replicas", 1),),
    "compression.type": (("compression.type", 1),),
    "compression.gzip.level": (("compression.gzip.level", 1),),
    "compression.lz4.level": (("compression.lz4.level", 1),),
    "compression.zstd.level": (("compression.zstd.level", 1),),
    "preallocate": (("log.preallocate", 1),),
    "message.timestamp.type": (("log.message.timestamp.type", 1),),
    "message.timestamp.before.max.ms": (("log.message.timestamp.before.max.ms", 1),),
    "message.timestamp.after.max.ms": (("log.message.timestamp.after.max.ms", 1),),
    "local.retention.ms": (("log.local.retention.ms", 1),),
    "local.retention.bytes": (("log.local.retention.bytes", 1),),
    "remote.copy.lag.ms": (("log.remote.copy.lag.ms", 1),),
    "remote.copy.lag.bytes": (("log.remote.copy.lag.bytes", 1),),
}
"""For each topic key: the broker keys that set its default, by precedence, with the factor to the topic key's unit."""

_GROUP_SYNONYMS: Final[Mapping[str, str | None]] = {
    "errors.deadletterqueue.copy.record.enable": None,
    "errors.deadletterqueue.topic.name": None,
    "ottla.deadletterqueue.author": None,
    "share.auto.offset.reset": None,
    "share.isolation.level": None,
    "share.renew.acknowledge.enable": None,
    "streams.assignor.name": "group.streams.assignors",
}
"""The group keys whose default is not set by the broker key ``group.NAME``."""

NOT_IN_KAFKAS_TABLE: Final = frozenset(
    (
        "allow.everyone.if.no.acl.found",
        "follower.replication.throttled.rate",
        "leader.replication.throttled.rate",
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "super.users",
    )
)
"""Keys that are not in Kafka's static table: those of its authorizer, and those that can only be set at run time."""

_BROKER_SYNONYMS: Final[Mapping[str, tuple[str, ...]]] = {
    "log.flush.interval.ms": ("log.flush.interval.ms", "log.flush.scheduler.interval.ms"),
    "log.retention.hours": ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    "log.retention.minutes": ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    "log.retention.ms": ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    "log.roll.hours": ("log.roll.ms", "log.roll.hours"),
    "log.roll.ms": ("log.roll.ms", "log.roll.hours"),
    "log.roll.jitter.hours": ("log.roll.jitter.ms", "log.roll.jitter.hours"),
    "log.roll.jitter.ms": ("log.roll.jitter.ms", "log.roll.jitter.hours"),
}

SQL_PREFIX: Final = "ksql."
"""Of the settings that `ottla start` passes to its SQL server."""
CONNECT_PREFIX: Final = "connect."
"""Of the settings that `ottla start` passes to its Connect worker, without this prefix."""
REST_PREFIX: Final = "ottla.rest."
"""Of the settings that `ottla start` passes to its REST proxy, without this prefix."""
SERVICES_CLIENT_PREFIX: Final = "ottla.services.client."
"""Of the settings that `ottla start` passes to the Kafka clients of its services, without this prefix."""
SERVICES_USER: Final = f"{SERVICES_CLIENT_PREFIX}sasl.username"
"""DescribeConfigs reports the services' user under this key, also if it follows from other settings."""
SCHEMA_REGISTRY_URL: Final = "confluent.schema.registry.url"
REGISTRY_CLIENT_PREFIXES: Final = ("confluent.basic.auth.", "confluent.bearer.auth.", "confluent.ssl.")
"""Of the settings that the broker passes to its client of the schema registry, without ``confluent.``."""
_PLUGIN_PREFIXES: Final = (
    *REGISTRY_CLIENT_PREFIXES,
    "config.providers.",
    "rsm.config.",
    "rlmm.config.",
    "ottla.services.ssl.",
    SERVICES_CLIENT_PREFIX,
    SQL_PREFIX,
    CONNECT_PREFIX,
    REST_PREFIX,
)


@cache
def broker_key(name: str) -> ConfigKey | None:
    """Return the broker key ``name``. A key with a listener's prefix has the definition of the key without it."""
    row = _broker_rows().get(name)
    if row is not None:
        return read_key(row, _differences().get(name))
    base = base_of_listener_key(name)
    key = None if base is None else broker_key(base)
    return None if key is None else key._replace(name=name)


@cache
def topic_key(name: str) -> ConfigKey | None:
    """Return the topic key ``name``, or ``None``."""
    row = _topic_rows().get(name)
    return None if row is None else read_key(row)


@cache
def group_key(name: str) -> ConfigKey | None:
    """Return the group key ``name``, or ``None``."""
    row = _group_rows().get(name)
    return None if row is None else read_key(row)


def broker_keys() -> tuple[ConfigKey, ...]:
    """Return all broker keys in the order of their names."""
    return _all_keys(_broker_rows(), broker_key)


def broker_key_names() -> Collection[str]:
    """Return the names of all broker keys."""
    return _broker_rows().keys()


def topic_keys() -> tuple[ConfigKey, ...]:
    """Return all topic keys in the order of their names."""
    return _all_keys(_topic_rows(), topic_key)


def group_keys() -> tuple[ConfigKey, ...]:
    """Return the group keys that users set, in the order of their names."""
    return tuple(key for key in stored_group_keys() if not key.name.startswith(EXTENSION_PREFIXES))


def stored_group_keys() -> tuple[ConfigKey, ...]:
    """Return all group keys in the order of their names, including the one that the broker sets."""
    return _all_keys(_group_rows(), group_key)


def require_broker_key(name: str) -> ConfigKey:
    """Return the broker key ``name``. Raises ``ConfigError`` with a suggestion if there is none."""
    key = broker_key(name)
    if key is None and is_topic_extension(name):
        raise ConfigError(name, f"{name} {ONLY_FOR_TOPICS}")
    return _unknown("Unknown configuration:", name, _broker_rows()) if key is None else key


def require_topic_key(name: str) -> ConfigKey:
    """Return the topic key ``name``. Raises ``ConfigError`` with Kafka's message and a suggestion if there is none."""
    key = topic_key(name)
    return _unknown("Unknown topic config name:", name, _topic_rows()) if key is None else key


def require_group_key(name: str) -> ConfigKey:
    """Return the group key ``name``. Raises ``ConfigError`` with Kafka's message and a suggestion if there is none."""
    key = group_key(name)
    return _unknown("Unknown group config name:", name, _group_rows()) if key is None else key


def is_topic_extension(name: str) -> bool:
    """Return True for a topic key that Apache Kafka does not have. No broker key sets its default."""
    return name.startswith(EXTENSION_PREFIXES) and topic_key(name) is not None


def is_plugin_key(name: str) -> bool:
    """Return True if the key belongs to a plugin or to the SQL server, which alone knows its meaning."""
    return name.startswith(_PLUGIN_PREFIXES)


def base_of_listener_key(name: str) -> str | None:
    """Return the key without its listener prefix, or ``None`` if it has none.

    For example ``ssl.keystore.type`` for ``listener.name.internal.ssl.keystore.type``.

    SASL keys can also contain the mechanism (``listener.name.internal.plain.sasl.jaas.config``).
    """
    if not name.startswith("listener.name."):
        return None
    _, dot, base = name.removeprefix("listener.name.").partition(".")
    if not dot:
        return None
    # What stands before the key is the mechanism, or the rest of a listener's name with dots.
    rest = base
    while rest and rest not in _broker_rows():
        rest = rest.partition(".")[2]
    return rest or base


def broker_synonyms(name: str) -> tuple[str, ...]:
    """Return all names under which a broker key can be set, including its own, by precedence."""
    base = base_of_listener_key(name)
    return (name, base) if base is not None else _BROKER_SYNONYMS.get(name, (name,))


def group_synonym(name: str) -> str | None:
    """Return the broker key that sets the default of a group key."""
    return None if group_key(name) is None else _GROUP_SYNONYMS.get(name, f"group.{name}")


@cache
def _broker_rows() -> Mapping[str, Row]:
    from ottla.config.tables import (  # noqa: PLC0415 - the tables are read when first asked for
        groups,
        log,
        network,
        node,
        ottla,
        quotas,
        remote_storage,
        replication,
        security,
        share_and_streams_groups,
        transactions,
    )

    areas = (
        network,
        node,
        log,
        replication,
        groups,
        share_and_streams_groups,
        transactions,
        quotas,
        security,
        remote_storage,
        ottla,
    )
    return {row.name: row for area in areas for row in iterate_rows(area.ROWS)}


@cache
def _differences() -> Mapping[str, str]:
    from ottla.config.tables.ottla import DIFFERENCES  # noqa: PLC0415 - as the tables

    return {difference.name: difference.default for difference in DIFFERENCES}


@cache
def _topic_rows() -> Mapping[str, Row]:
    from ottla.config.tables import topic  # noqa: PLC0415 - as the tables

    return {row.name: row for row in iterate_rows(topic.ROWS)}


@cache
def _group_rows() -> Mapping[str, Row]:
    from ottla.config.tables import group  # noqa: PLC0415 - as the tables

    return {row.name: row for row in iterate_rows(group.ROWS)}


def _all_keys(rows: Iterable[str], find: Callable[[str], ConfigKey | None]) -> tuple[ConfigKey, ...]:
    return tuple(key for name in sorted(rows) if (key := find(name)) is not None)


def _unknown(message: str, name: str, known: Iterable[str]) -> ConfigKey:
    from difflib import get_close_matches  # noqa: PLC0415 - only needed to explain a mistake

    near = get_close_matches(name.replace("_", "."), list(known), n=1, cutoff=0.7)
    suggestion = f"Did you mean {near[0]}?" if near else ""
    raise ConfigError(name, f"{message} {name}", suggestion=suggestion)
