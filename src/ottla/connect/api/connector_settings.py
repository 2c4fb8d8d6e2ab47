"""The settings that all connectors have, and those of all sources and all sinks, under Kafka Connect's names.

A setting is ignored only if the connector behaves the same without it. Any other unsupported setting is rejected.
"""

from typing import Final

from ottla.model.topic_names import topic_name_problem
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Support, Type, group, ignored
from ottla.settings.values import check_pattern

TASKS_MAX: Final = 256
OFFSETS_TOPIC: Final = "offsets.storage.topic"
LOGIN_PREFIX: Final = "ottla.client."
_DEFAULT_CONVERTERS: Final = {"key": "JsonConverter", "value": "JsonConverter", "header": "SimpleHeaderConverter"}
CONVERTER_PREFIXES: Final = tuple(f"{part}.converter" for part in _DEFAULT_CONVERTERS)
CONVERTER_SETTINGS: Final = tuple(
    setting
    for part, default in _DEFAULT_CONVERTERS.items()
    for setting in (
        Setting(f"{part}.converter", Type.CLASS, f"The class that converts {part}s: the worker's, or else {default}."),
        Setting(f"{part}.converter.*", Type.STRING, f"The settings of the {part} converter."),
    )
)


def check_topic_name(name: str) -> None:
    if topic_name_problem(name) is not None:
        raise ValueError(f"{name!r} is not a valid topic name: use up to 249 ASCII letters, digits, '.', '_' and '-'")


COMMON: Final = Definition(
    *group(
        "Common",
        Setting("name", Type.STRING, "The unique name of the connector.", required=True, importance="HIGH"),
        Setting("connector.class", Type.STRING, "The full or simple class name.", required=True, importance="HIGH"),
        Setting("tasks.max", Type.INT, "The maximum number of tasks.", default=1, minimum=1, maximum=TASKS_MAX),
        *CONVERTER_SETTINGS,
        Setting(
            f"{LOGIN_PREFIX}*",
            Type.STRING,
            "The connector's own login, for all its Kafka clients and the worker's schema registry: `sasl.username` "
            "and `sasl.password`, or other security settings of clients.",
        ),
        Setting("producer.override.*", Type.STRING, "Client settings for a source's records and for dead letters."),
        Setting("consumer.override.*", Type.STRING, "Client settings for the consumers of a sink."),
        Setting("admin.override.*", Type.STRING, "Client settings for topic creation and the offsets API."),
        Setting("tasks.max.enforce", Type.BOOLEAN, "`tasks.max` is never exceeded", support=Support.IGNORED),
        Setting(
            "config.action.reload",
            Type.STRING,
            "config providers are read whenever a task starts",
            choices=("restart", "none"),
            support=Support.IGNORED,
        ),
        *ignored("connector.plugin.version", "each connector has one version"),
        *ignored("confluent.license*, confluent.topic.*", "no license is needed"),
        *ignored("internal.key.converter*, internal.value.converter*", "the internal topics hold JSON"),
        *ignored("offset.flush.*", "offsets are committed with each batch"),
        *ignored("topic.creation.enable", "it is a setting of the worker"),
        *ignored("_*, #*", "it is taken for a comment"),
    ),
    *group(
        "Transforms",
        Setting("transforms", Type.LIST, "The aliases of the transforms, in the order in which they apply.", ()),
        Setting("transforms.*", Type.STRING, "`ALIAS.type`, `ALIAS.predicate`, `ALIAS.negate`, and its own settings."),
        Setting("predicates", Type.LIST, "The aliases of the predicates that transforms refer to.", ()),
        Setting("predicates.*", Type.STRING, "`ALIAS.type`, and the predicate's own settings."),
    ),
    *group(
        "Error Handling",
        Setting(
            "errors.tolerance",
            Type.STRING,
            "With `all`, a bad record is skipped. With `none` it fails the task.",
            default="none",
            choices=("none", "all"),
        ),
        Setting("errors.log.enable", Type.BOOLEAN, "Whether to log the position of skipped records.", default=False),
        Setting("errors.log.include.messages", Type.BOOLEAN, "Whether to log their contents too.", default=False),
        Setting(
            "errors.retry.timeout",
            Type.LONG,
            "How long a transform or converter is retried during an outage before the task fails; -1 for no limit.",
            default=0,
            minimum=-1,
        ),
        Setting("errors.retry.delay.max.ms", Type.LONG, "The longest backoff between retries.", 60_000, minimum=0),
        Setting(
            "errors.deadletterqueue.topic.name",
            Type.STRING,
            "The topic for skipped records. Unlike in Kafka Connect, sources can have one too.",
            default="",
            validator=lambda name: check_topic_name(name.strip()) if name.strip() else None,
        ),
        Setting(
            "errors.deadletterqueue.topic.replication.factor",
            Type.SHORT,
            "Its replication factor if it has to be created, capped at the number of brokers.",
            default=3,
            minimum=-1,
        ),
        Setting(
            "errors.deadletterqueue.context.headers.enable",
            Type.BOOLEAN,
            "Whether dead letters get the `__connect.errors.` headers. Those of sources always do.",
            default=False,
        ),
    ),
)

SOURCE: Final = Definition(
    *group(
        "Topic Creation",
        Setting(
            "topic.creation.default.partitions",
            Type.INT,
            "The partition count of topics that the connector creates; -1 is the cluster's default.",
            default=-1,
            minimum=-1,
        ),
        Setting(
            "topic.creation.default.replication.factor",
            Type.SHORT,
            "Their replication factor; -1 is the cluster's default.",
            default=-1,
            minimum=-1,
        ),
        Setting(
            "topic.creation.default.*",
            Type.STRING,
            "Their topic configuration. Without any `topic.creation.` setting, the brokers create the topics.",
        ),
        Setting("topic.creation.groups", Type.LIST, "Groups of topics with other settings; the first match wins.", ()),
        Setting(
            "topic.creation.*",
            Type.STRING,
            "`GROUP.include` and `GROUP.exclude` (regular expressions), and the settings of the group's topics.",
        ),
    ),
    *group(
        "Delivery",
        Setting(
            "exactly.once.support",
            Type.STRING,
            "Records and offsets are written in one transaction with either value.",
            default="requested",
            choices=("requested", "required"),
        ),
        Setting(
            "transaction.boundary",
            Type.STRING,
            "When a transaction ends: after each batch, at an interval, or where the connector says.",
            default="poll",
            choices=("poll", "interval", "connector"),
        ),
        Setting("transaction.boundary.interval.ms", Type.LONG, "That interval.", 60_000, minimum=0, maximum=400_000),
        Setting(
            OFFSETS_TOPIC,
            Type.STRING,
            "A topic for the connector's offsets, which its own clients create and use; by default the worker's.",
            default="",
            validator=lambda name: check_topic_name(name.strip()) if name.strip() else None,
        ),
    ),
)

SINK: Final = Definition(
    *group(
        "Common",
        Setting("topics", Type.LIST, "The topics to consume.", default=(), importance="HIGH"),
        Setting(
            "topics.regex",
            Type.STRING,
            "A regular expression for the topics to consume. Set exactly one of `topics` and `topics.regex`.",
            default="",
            validator=check_pattern,
            importance="HIGH",
        ),
        *ignored("topic.creation.*", "sinks create no topics"),
    ),
)

SECTIONS: Final = {"All connectors": COMMON, "All sources": SOURCE, "All sinks": SINK}
"""Of the reference page."""
