"""The settings of the three mirror connectors, under MirrorMaker 2's names."""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

from ottla.formats.java.regex import Regex
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, family, group, ignored, rejected

_PACKAGE: Final = "org.apache.kafka.connect.mirror"
IDENTITY_POLICY: Final = f"{_PACKAGE}.IdentityReplicationPolicy"
_DEFAULT_POLICY: Final = f"{_PACKAGE}.DefaultReplicationPolicy"


Side = Literal["source", "target"]


class Periodic(NamedTuple):
    """The settings of something that is done at intervals."""

    enabled: Setting[bool]
    seconds: Setting[int]


def _check_patterns(patterns: Iterable[str]) -> None:
    for pattern in patterns:
        Regex(pattern)


def _patterns(name: str, documentation: str, *default: str, alias: str = "") -> Setting[tuple[str, ...]]:
    return Setting(
        name, Type.LIST, documentation, default, validator=_check_patterns, aliases=(alias,) if alias else ()
    )


def _periodic(name: str, what: str, seconds: int, *, enabled: bool = True) -> Periodic:
    return Periodic(
        Setting(f"{name}.enabled", Type.BOOLEAN, f"Whether to {what}.", enabled),
        Setting(f"{name}.interval.seconds", Type.LONG, "How often; a negative value turns it off.", seconds),
    )


def _replicas(name: str, topics: str, default: int) -> Setting[int]:
    return Setting(
        name, Type.SHORT, f"Of {topics}, capped at the number of brokers; -1 is the default.", default, minimum=-1
    )


def _default_class(name: str, simple_name: str) -> Setting:
    return Setting(name, Type.CLASS, "Custom classes are not supported.", choices=(f"{_PACKAGE}.{simple_name}",))


CLIENTS: Final = {
    (side, kind): family(f"{side}.{kind}.*".lstrip("."), f"Client settings for the {kind} clients of {clusters}.")
    for side, clusters in (("", "both clusters"), ("source", "the source"), ("target", "the target"))
    for kind in ("consumer", "producer", "admin")
}
# MirrorMaker 2 gives all three connectors the same configuration, so each accepts the settings of the others.
SETTINGS: Final = Definition(
    *group(
        "Clusters",
        SOURCE_CLUSTER_ALIAS := Setting(
            "source.cluster.alias", Type.STRING, "The name of the cluster to read.", "source", importance="HIGH"
        ),
        TARGET_CLUSTER_ALIAS := Setting(
            "target.cluster.alias", Type.STRING, "The name of the worker's cluster.", "target", importance="HIGH"
        ),
        SOURCE_CLUSTER_FAMILY := family(
            "source.cluster.*", "Client settings for the source, such as `bootstrap.servers`."
        ),
        TARGET_CLUSTER_FAMILY := family("target.cluster.*", "Client settings for the target; by default the worker's."),
        *CLIENTS.values(),
        ENABLED := Setting(
            "enabled", Type.BOOLEAN, "With `false`, nothing is mirrored and no checkpoints are written.", True
        ),
        *ignored("admin.timeout.ms, consumer.poll.timeout.ms", "the timeouts are not configurable"),
        *ignored("metric.*, metrics.*, add.source.alias.to.metrics", "there are no JMX metrics"),
        *ignored("use.incremental.alter.configs", "topic configurations are always changed incrementally"),
        *rejected("forwarding.admin.class"),
    ),
    *group(
        "Topics",
        TOPICS := _patterns("topics", "Regular expressions for the topics to mirror.", ".*"),
        TOPICS_EXCLUDE := _patterns(
            "topics.exclude", "Exceptions.", r"mm2.*\.internal", r".*\.replica", "__.*", alias="topics.blacklist"
        ),
        REPLICATION_POLICY_CLASS := Setting(
            "replication.policy.class",
            Type.CLASS,
            "Whether a topic's copy is named `SOURCE.TOPIC` or keeps its name.",
            default=_DEFAULT_POLICY,
            choices=(_DEFAULT_POLICY, IDENTITY_POLICY),
        ),
        REPLICATION_POLICY_SEPARATOR := Setting(
            "replication.policy.separator", Type.STRING, "Between the alias and the topic.", "."
        ),
        REPLICATION_POLICY_INTERNAL_TOPIC_SEPARATOR_ENABLED := Setting(
            "replication.policy.internal.topic.separator.enabled",
            Type.BOOLEAN,
            "Whether the names of the checkpoints and offset syncs topics use that separator too.",
            default=True,
        ),
        REPLICATION_FACTOR := _replicas("replication.factor", "the copies", 2),
        *(REFRESH_TOPICS := _periodic("refresh.topics", "look for new topics and partitions", 600)),
        *(SYNC_TOPIC_CONFIGS := _periodic("sync.topic.configs", "copy the topics' configurations", 600)),
        CONFIG_PROPERTIES_EXCLUDE := _patterns(
            "config.properties.exclude",
            "Topic configurations that are not copied.",
            *(r"(follower|leader)\.replication\.throttled\.replicas", r"message\.timestamp\.difference\.max\.ms"),
            *(r"message\.timestamp\.type", r"unclean\.leader\.election\.enable", r"min\.insync\.replicas"),
            alias="config.properties.blacklist",
        ),
        USE_DEFAULTS_FROM := Setting(
            "use.defaults.from", Type.STRING, "Whose broker defaults apply.", "target", choices=("target", "source")
        ),
        *(
            SYNC_TOPIC_ACLS := _periodic(
                "sync.topic.acls", "copy the topics' ACLs, except for the permission to write", 600
            )
        ),
        _default_class("topic.filter.class", "DefaultTopicFilter"),
        _default_class("config.property.filter.class", "DefaultConfigPropertyFilter"),
    ),
    *group(
        "Offsets",
        EMIT_OFFSET_SYNCS_ENABLED := Setting(
            "emit.offset-syncs.enabled", Type.BOOLEAN, "Whether to write what translation needs.", True
        ),
        OFFSET_LAG_MAX := Setting(
            "offset.lag.max", Type.LONG, "The most records between two offset syncs.", 100, minimum=0
        ),
        OFFSET_SYNCS_TOPIC_LOCATION := Setting[Side](
            "offset-syncs.topic.location", Type.STRING, "Their cluster.", "source", choices=("source", "target")
        ),
        OFFSET_SYNCS_REPLICAS := _replicas("offset-syncs.topic.replication.factor", "their topic", 3),
        GROUPS := _patterns(
            "groups", "Regular expressions for the consumer groups whose offsets are translated.", ".*"
        ),
        GROUPS_EXCLUDE := _patterns(
            "groups.exclude", "Exceptions.", "console-consumer-.*", "connect-.*", "__.*", alias="groups.blacklist"
        ),
        *(
            EMIT_CHECKPOINTS := _periodic(
                "emit.checkpoints", "write the translated offsets to the checkpoints topic", 60
            )
        ),
        CHECKPOINTS_REPLICAS := _replicas("checkpoints.topic.replication.factor", "that topic", 3),
        *(
            SYNC_GROUP_OFFSETS := _periodic(
                "sync.group.offsets", "commit them for the target's groups that have no members", 60, enabled=False
            )
        ),
        *ignored("refresh.groups.enabled, refresh.groups.interval.seconds", "groups are listed for each checkpoint"),
        _default_class("group.filter.class", "DefaultGroupFilter"),
    ),
    *group(
        "Heartbeats",
        *(EMIT_HEARTBEATS := _periodic("emit.heartbeats", "write heartbeats", 1)),
        HEARTBEATS_REPLICAS := _replicas("heartbeats.topic.replication.factor", "their topic", 3),
        HEARTBEATS_REPLICATION_ENABLED := Setting(
            "heartbeats.replication.enabled", Type.BOOLEAN, "Whether to mirror heartbeats whatever `topics` says.", True
        ),
    ),
)
