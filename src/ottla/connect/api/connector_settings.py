"""The settings that all connectors have, and those of all sources and all sinks, under Kafka Connect's names.

A setting is ignored only if the connector behaves the same without it. Any other unsupported setting is rejected.
"""

from typing import Final

from ottla.model.topic_names import topic_name_problem
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Support, Type, family, group, ignored
from ottla.settings.values import check_pattern

TASKS_MAX: Final = 256
OFFSETS_TOPIC: Final = "offsets.storage.topic"
LOGIN_PREFIX: Final = "ottla.client."
DEFAULT_CONVERTERS: Final = {"key": "JsonConverter", "value": "JsonConverter", "header": "SimpleHeaderConverter"}
CONVERTER_PREFIXES: Final = tuple(f"{part}.converter" for part in DEFAULT_CONVERTERS)
CONVERTER_SETTINGS: Final = tuple(
    setting
    for part, default in DEFAULT_CONVERTERS.items()
    for setting in (
        Setting(f"{part}.converter", Type.CLASS, f"The class that converts {part}s: the worker's, or else {default}."),
        family(f"{part}.converter.*", f"The settings of the {part} converter."),
    )
)


def check_topic_name(name: str) -> None:
    if topic_name_problem(name) is not None:
        raise ValueError(f"{name!r} is not a valid topic name: use up to 249 ASCII letters, digits, '.', '_' and '-'")


COMMON: Final = Definition(
    *group(
        "Common",
        NAME := Setting("name", Type.STRING, "The unique name of the connector.", required=True, importance="HIGH"),
        CONNECTOR_CLASS := Setting(
            "connector.class", Type.STRING, "The full or simple class name.", required=True, importance="HIGH"
        ),
        MAX_TASKS := Setting(
            "tasks.max", Type.INT, "The maximum number of tasks.", default=1, minimum=1, maximum=TASKS_MAX
        ),
        *CONVERTER_SETTINGS,
        LOGIN_FAMILY := family(
            f"{LOGIN_PREFIX}*",
            "The connector's own login, for all its Kafka clients and the worker's schema registry: `sasl.username` "
            "and `sasl.password`, or other security settings of clients.",
        ),
        PRODUCER_OVERRIDE_FAMILY := family(
            "producer.override.*", "Client settings for a source's records and for dead letters."
        ),
        CONSUMER_OVERRIDE_FAMILY := family("consumer.override.*", "Client settings for the consumers of a sink."),
        ADMIN_OVERRIDE_FAMILY := family("admin.override.*", "Client settings for topic creation and the offsets API."),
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
        TRANSFORM_ALIASES := Setting(
            "transforms", Type.LIST, "The aliases of the transforms, in the order in which they apply.", ()
        ),
        TRANSFORMS_FAMILY := family(
            "transforms.*", "`ALIAS.type`, `ALIAS.predicate`, `ALIAS.negate`, and its own settings."
        ),
        PREDICATE_ALIASES := Setting(
            "predicates", Type.LIST, "The aliases of the predicates that transforms refer to.", ()
        ),
        PREDICATES_FAMILY := family("predicates.*", "`ALIAS.type`, and the predicate's own settings."),
    ),
    *group(
        "Error Handling",
        ERRORS_TOLERANCE := Setting(
            "errors.tolerance",
            Type.STRING,
            "With `all`, a bad record is skipped. With `none` it fails the task.",
            default="none",
            choices=("none", "all"),
        ),
        ERRORS_LOG_ENABLE := Setting(
            "errors.log.enable", Type.BOOLEAN, "Whether to log the position of skipped records.", default=False
        ),
        ERRORS_LOG_INCLUDE_MESSAGES := Setting(
            "errors.log.include.messages", Type.BOOLEAN, "Whether to log their contents too.", default=False
        ),
        ERRORS_RETRY_TIMEOUT := Setting(
            "errors.retry.timeout",
            Type.LONG,
            "How long a transform or converter is retried during an outage before the task fails; -1 for no limit.",
            default=0,
            minimum=-1,
        ),
        ERRORS_RETRY_DELAY_MAX_MS := Setting(
            "errors.retry.delay.max.ms", Type.LONG, "The longest backoff between retries.", 60_000, minimum=0
        ),
        ERRORS_DEADLETTERQUEUE_TOPIC_NAME := Setting(
            "errors.deadletterqueue.topic.name",
            Type.STRING,
            "The topic for skipped records. Unlike in Kafka Connect, sources can have one too.",
            default="",
            validator=lambda name: check_topic_name(name.strip()) if name.strip() else None,
        ),
        ERRORS_DEADLETTERQUEUE_TOPIC_REPLICATION_FACTOR := Setting(
            "errors.deadletterqueue.topic.replication.factor",
            Type.SHORT,
            "Its replication factor if it has to be created, capped at the number of brokers.",
            default=3,
            minimum=-1,
        ),
        ERRORS_DEADLETTERQUEUE_CONTEXT_HEADERS_ENABLE := Setting(
            "errors.deadletterqueue.context.headers.enable",
            Type.BOOLEAN,
            "Whether dead letters get the `__connect.errors.` headers. Those of sources always do.",
            default=False,
        ),
    ),
)
OVERRIDES: Final = {
    "producer": PRODUCER_OVERRIDE_FAMILY,
    "consumer": CONSUMER_OVERRIDE_FAMILY,
    "admin": ADMIN_OVERRIDE_FAMILY,
}
"""By the kind of client."""

SOURCE: Final = Definition(
    *group(
        "Topic Creation",
        TOPIC_CREATION_DEFAULT_PARTITIONS := Setting(
            "topic.creation.default.partitions",
            Type.INT,
            "The partition count of topics that the connector creates; -1 is the cluster's default.",
            default=-1,
            minimum=-1,
        ),
        TOPIC_CREATION_DEFAULT_REPLICATION_FACTOR := Setting(
            "topic.creation.default.replication.factor",
            Type.SHORT,
            "Their replication factor; -1 is the cluster's default.",
            default=-1,
            minimum=-1,
        ),
        TOPIC_CREATION_DEFAULT_FAMILY := family(
            "topic.creation.default.*",
            "Their topic configuration. Without any `topic.creation.` setting, the brokers create the topics.",
        ),
        TOPIC_CREATION_GROUPS := Setting(
            "topic.creation.groups", Type.LIST, "Groups of topics with other settings; the first match wins.", ()
        ),
        TOPIC_CREATION_FAMILY := family(
            "topic.creation.*",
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
        TRANSACTION_BOUNDARY := Setting(
            "transaction.boundary",
            Type.STRING,
            "When a transaction ends: after each batch, at an interval, or where the connector says.",
            default="poll",
            choices=("poll", "interval", "connector"),
        ),
        TRANSACTION_BOUNDARY_INTERVAL_MS := Setting(
            "transaction.boundary.interval.ms", Type.LONG, "That interval.", 60_000, minimum=0, maximum=400_000
        ),
        OFFSETS_STORAGE_TOPIC := Setting(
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
        TOPICS := Setting("topics", Type.LIST, "The topics to consume.", default=(), importance="HIGH"),
        TOPICS_REGEX := Setting(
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
