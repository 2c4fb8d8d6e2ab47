"""The settings that Debezium's connectors for relational databases share, with the names of earlier releases."""

import re
from collections.abc import Iterator
from typing import Final, Literal, get_args

from ottla.connect.api import ConfigError, Setting, Type, Values
from ottla.connect.connectors.debezium.filters import (
    COLUMN_LISTS,
    SNAPSHOT_INCLUDE_COLLECTION_LIST,
    TABLE_LISTS,
    NameLists,
    Patterns,
    table_rules,
)
from ottla.connect.connectors.debezium.masking import MASKS, parse_masks
from ottla.settings.setting import family, group, ignored, rejected

SnapshotMode = Literal[
    "always", "initial", "initial_only", "when_needed", "no_data", "recovery", "schema_only_recovery"
]
"""Only MySQL has the last two."""
_GivenSnapshotMode = SnapshotMode | Literal["configuration_based", "never", "schema_only", "exported"]
BadRowMode = Literal["fail", "warn", "skip", "ignore"]
Adjustment = Literal["none", "avro", "avro_unicode"]

ESCAPING_STRATEGY: Final = "EscapingTopicNamingStrategy"
_DEBEZIUM_STRATEGIES: Final = ("Schema", "SchemaUnicode", "Default", "DefaultUnicode")
_STRATEGIES: Final = (
    *(f"io.debezium.schema.{name}TopicNamingStrategy" for name in _DEBEZIUM_STRATEGIES),
    ESCAPING_STRATEGY,
)
_ADJUSTMENTS: Final = get_args(Adjustment)
_BASED: Final = "snapshot.mode.configuration.based."


def choice(name: str, documentation: str, default: str, *others: str) -> Setting[str]:
    """Return a setting with a fixed set of values."""
    return Setting(name, Type.STRING, documentation, default, choices=(default, *others))


def _topic_part(text: str) -> None:
    if not re.fullmatch(r"[A-Za-z0-9._-]+", text):
        raise ValueError("only letters, digits, hyphens, dots and underscores are allowed")


def _key_rules(text: str) -> None:
    for _, columns in table_rules(text):
        for part in columns.split(","):
            Patterns(part)


# Each connector lists these three itself, with its own default or documentation.
DATABASE_HOSTNAME: Final = Setting(
    "database.hostname", Type.STRING, "The server's address.", required=True, importance="HIGH"
)
DATABASE_PORT: Final = Setting("database.port", Type.INT, "Its port.", 0, minimum=1, maximum=65535)
DATABASE_INITIAL_STATEMENTS: Final = Setting(
    "database.initial.statements", Type.STRING, "Run on each new connection; `;;` is a semicolon."
)

TOPICS: Final = group(
    "Topics and names",
    TOPIC_PREFIX := Setting(
        "topic.prefix",
        Type.STRING,
        "The start of all topic names. It also identifies the connector's offsets.",
        required=True,
        aliases=("database.server.name",),
        validator=_topic_part,
        importance="HIGH",
    ),
    TOPIC_DELIMITER := Setting(
        "topic.delimiter", Type.STRING, "Separates the parts of a topic name.", ".", validator=_topic_part
    ),
    TOPIC_NAMING_STRATEGY := Setting(
        "topic.naming.strategy", Type.CLASS, "How topics are named.", _STRATEGIES[0], choices=_STRATEGIES
    ),
    TOPIC_TRANSACTION := Setting(
        "topic.transaction", Type.STRING, "The last part of the transaction topic's name.", "transaction"
    ),
    TOPIC_HEARTBEAT_PREFIX := Setting(
        "topic.heartbeat.prefix",
        Type.STRING,
        "The first part of the heartbeat topic's name.",
        "__debezium-heartbeat",
        aliases=("heartbeat.topics.prefix",),
    ),
    TOPIC_HEARTBEAT_NAME := Setting("topic.heartbeat.name", Type.STRING, "The whole name of the heartbeat topic."),
    SCHEMA_NAME_ADJUSTMENT_MODE := Setting[Adjustment | None](
        "schema.name.adjustment.mode",
        Type.STRING,
        "How schema names are made valid for Avro. The default is `none`, or `avro` with `database.server.name`.",
        default=None,
        choices=_ADJUSTMENTS,
    ),
    FIELD_NAME_ADJUSTMENT_MODE := Setting[Adjustment | None](
        "field.name.adjustment.mode", Type.STRING, "The same for field names.", default=None, choices=_ADJUSTMENTS
    ),
    SANITIZE_FIELD_NAMES := Setting(
        "sanitize.field.names", Type.BOOLEAN, "The old name for `field.name.adjustment.mode=avro`.", False
    ),
    *ignored("topic.cache.size", "names are computed once for each table"),
)
TABLES: Final = group(
    "Tables and columns",
    *TABLE_LISTS,
    *COLUMN_LISTS,
    MESSAGE_KEY_COLUMNS := Setting(
        "message.key.columns",
        Type.STRING,
        "Keys other than the primary key: `TABLE:COLUMN,COLUMN;TABLE:COLUMN`.",
        validator=_key_rules,
    ),
    *MASKS,
    COLUMN_PROPAGATE_SOURCE_TYPE := Setting(
        "column.propagate.source.type",
        Type.STRING,
        "The columns whose schemas get their SQL type as parameters.",
        validator=Patterns,
    ),
    DATATYPE_PROPAGATE_SOURCE_TYPE := Setting(
        "datatype.propagate.source.type",
        Type.STRING,
        "The same by type, which follows the qualified table.",
        validator=Patterns,
    ),
    *ignored(
        "schema.include, table.include",
        "Debezium's examples have it, but Debezium ignores it too; the filter's name ends with .list",
    ),
    *ignored("table.ignore.builtin", "system tables are never captured"),
)
EVENTS: Final = group(
    "Events",
    DECIMAL_HANDLING_MODE := choice("decimal.handling.mode", "The type of decimals.", "precise", "double", "string"),
    TIME_PRECISION_MODE := choice(
        "time.precision.mode",
        "The types of dates and times.",
        *("adaptive", "adaptive_time_microseconds", "connect", "isostring", "microseconds", "nanoseconds"),
    ),
    BINARY_HANDLING_MODE := choice(
        "binary.handling.mode", "The type of binary data.", "bytes", "base64", "base64-url-safe", "hex"
    ),
    INCLUDE_UNKNOWN_DATATYPES := Setting(
        "include.unknown.datatypes", Type.BOOLEAN, "Whether columns of other types become binary data.", False
    ),
    TOMBSTONES_ON_DELETE := Setting(
        "tombstones.on.delete", Type.BOOLEAN, "Whether a tombstone follows each delete event.", True
    ),
    SKIPPED_OPERATIONS := Setting(
        "skipped.operations", Type.LIST, "The operations without events.", ("t",), choices=(*"cudt", "none")
    ),
    TRUNCATE_HANDLING_MODE := choice(
        "truncate.handling.mode", "`include` is the old way to get truncate events.", "skip", "include"
    ),
    KEYLESS_TABLE_HANDLING_MODE := choice(
        "keyless.table.handling.mode",
        "With `copy`, a sink can follow a table without a key: each snapshot of it begins with a truncate event, and "
        "in PostgreSQL it gets `REPLICA IDENTITY FULL`.",
        *("events", "copy"),
    ),
    INCOMPATIBLE_SCHEMA_HANDLING_MODE := choice(
        "incompatible.schema.handling.mode",
        "If the registry refuses a table's new schema: with `fail` the task stops, and no event is left out. With "
        "`backfill` the other tables continue, and that one gets its current rows once the schema is accepted.",
        *("fail", "backfill"),
    ),
    ADDED_COLUMN_HANDLING_MODE := choice(
        "added.column.handling.mode",
        "With `sample`, one row is emitted again after a column was added without values, so that sinks add it at "
        "once and not with the table's next change. It needs a key.",
        *("none", "sample"),
    ),
    SKIP_MESSAGES_WITHOUT_CHANGE := Setting(
        "skip.messages.without.change", Type.BOOLEAN, "Whether to drop updates that change no field.", False
    ),
    PROVIDE_TRANSACTION_METADATA := Setting(
        "provide.transaction.metadata", Type.BOOLEAN, "Whether to emit the boundaries of transactions.", False
    ),
    EXTENDED_HEADERS_ENABLED := Setting(
        "extended.headers.enabled", Type.BOOLEAN, "Whether events get the `__debezium.context.` headers.", True
    ),
    HEARTBEAT_INTERVAL_MS := Setting(
        "heartbeat.interval.ms", Type.INT, "The time between heartbeats; 0 for none.", 0, minimum=0
    ),
    HEARTBEAT_ACTION_QUERY := Setting("heartbeat.action.query", Type.STRING, "A statement to run with each heartbeat."),
    EVENT_CONVERTING_FAILURE_HANDLING_MODE := choice(
        "event.converting.failure.handling.mode",
        "For a value that its field cannot hold: write null and log a warning, or treat the row as bad.",
        *("warn", "skip", "fail"),
    ),
    EVENT_PROCESSING_FAILURE_HANDLING_MODE := Setting[BadRowMode](
        "event.processing.failure.handling.mode",
        Type.STRING,
        "For a bad row: apply the `errors.` settings, or skip it with or without a warning.",
        "fail",
        choices=("fail", "warn", "skip", "ignore"),
    ),
    choice("source.struct.version", "The layout of the `source` block.", "v2"),
    choice(
        "transaction.metadata.factory",
        "The layout of transaction metadata.",
        "io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory",
    ),
    *rejected("converters", "custom converters are Java classes; use a handling mode or a transform"),
    *rejected("sourceinfo.struct.maker", "it is a Java class; use a transform"),
)
SNAPSHOTS: Final = group(
    "Snapshots",
    SNAPSHOT_MODE := Setting[_GivenSnapshotMode](
        "snapshot.mode",
        Type.STRING,
        "When existing rows are read. `never`, `schema_only` and `exported` are old names.",
        "initial",
        choices=(
            "initial",
            "always",
            "initial_only",
            "when_needed",
            "no_data",
            "configuration_based",
            "never",
            "schema_only",
            "exported",
        ),
    ),
    BASED_SNAPSHOT_DATA := Setting(
        f"{_BASED}snapshot.data", Type.BOOLEAN, "With `configuration_based`: whether to read rows.", False
    ),
    BASED_START_STREAM := Setting(
        f"{_BASED}start.stream", Type.BOOLEAN, "With `configuration_based`: whether to stream.", False
    ),
    BASED_SNAPSHOT_ON_DATA_ERROR := Setting(
        f"{_BASED}snapshot.on.data.error", Type.BOOLEAN, "With `configuration_based`: as `when_needed`.", False
    ),
    SNAPSHOT_INCLUDE_COLLECTION_LIST,
    SNAPSHOT_SELECT_STATEMENT_OVERRIDES := Setting(
        "snapshot.select.statement.overrides", Type.LIST, "The tables that have a query of their own.", ()
    ),
    SNAPSHOT_SELECT_STATEMENT_OVERRIDES_FAMILY := family(
        "snapshot.select.statement.overrides.*", "The query for a qualified table."
    ),
    SNAPSHOT_DELAY_MS := Setting("snapshot.delay.ms", Type.LONG, "The wait before the first snapshot.", 0, minimum=0),
    STREAMING_DELAY_MS := Setting("streaming.delay.ms", Type.LONG, "The wait after it.", 0, minimum=0),
    INCREMENTAL_SNAPSHOT_CHUNK_SIZE := Setting(
        "incremental.snapshot.chunk.size", Type.INT, "The rows in a chunk.", 1024, minimum=1, maximum=1_000_000
    ),
    choice("snapshot.query.mode", "How rows are selected.", "select_all"),
    *ignored(f"{_BASED}snapshot.schema, {_BASED}snapshot.on.schema.error", "no schema history is kept"),
    *ignored("snapshot.fetch.size, query.fetch.size", "rows are streamed"),
    *ignored(
        "snapshot.max.threads, snapshot.max.threads.multiplier, legacy.snapshot.max.threads, "
        "snapshot.tables.order.by.row.count",
        "tables are read one at a time, by name",
    ),
    *ignored("incremental.snapshot.watermarking.strategy, read.only", "incremental snapshots write no watermarks"),
    *ignored("incremental.snapshot.allow.schema.changes", "schema changes are always allowed"),
    *rejected(
        "snapshot.mode.custom.name, snapshot.custom.class, snapshot.query.mode.custom.name, "
        "snapshot.locking.mode.custom.name",
        "it names a Java class",
    ),
)
SIGNALS: Final = group(
    "Signals and notifications",
    SIGNAL_DATA_COLLECTION := Setting(
        "signal.data.collection", Type.LIST, "The signal table, with its schema or database.", ()
    ),
    SIGNAL_ENABLED_CHANNELS := Setting(
        "signal.enabled.channels",
        Type.LIST,
        "Where signals come from. Only `source`, the signal table, and `kafka` deliver any.",
        ("source",),
        choices=("source", "kafka", "jmx", "in-process"),
    ),
    SIGNAL_KAFKA_TOPIC := Setting(
        "signal.kafka.topic", Type.STRING, "The signal topic; by default `topic.prefix` and `-signal`."
    ),
    SIGNAL_KAFKA_BOOTSTRAP_SERVERS := Setting(
        "signal.kafka.bootstrap.servers", Type.STRING, "Its cluster; by default the worker's."
    ),
    SIGNAL_CONSUMER_FAMILY := family("signal.consumer.*", "Settings for its consumer.", secret=True),
    NOTIFICATION_ENABLED_CHANNELS := Setting(
        "notification.enabled.channels",
        Type.LIST,
        "With `sink`, the progress of snapshots is written to a topic. It is always logged.",
        (),
        choices=("sink", "log", "jmx"),
    ),
    NOTIFICATION_SINK_TOPIC_NAME := Setting("notification.sink.topic.name", Type.STRING, "That topic."),
    *ignored("signal.kafka.groupId", "the position in the signal topic is one of the connector's offsets"),
    *ignored("signal.poll.interval.ms, signal.kafka.poll.timeout.ms, signal.emit.*", "signals are read continuously"),
)
TUNING: Final = group(
    "Tuning",
    MAX_BATCH_SIZE := Setting("max.batch.size", Type.INT, "The most changes or rows in a batch.", 2048, minimum=1),
    POLL_INTERVAL_MS := Setting(
        "poll.interval.ms", Type.LONG, "The longest wait in a poll. A change ends it at once.", 500, minimum=1
    ),
    *ignored(
        "max.queue.size, max.queue.size.in.bytes, queue.provider.type, poll.dispatch.interval.ms",
        "there is no queue",
    ),
    *ignored(
        "errors.max.retries, retriable.restart.connector.wait.ms, custom.retriable.exception",
        "a failed task restarts with backoff",
    ),
    *ignored(
        "connection.validation.timeout.ms, executor.shutdown.timeout.ms, database.query.timeout.ms, guardrail.*, "
        "memory.management.*, custom.metric.tags, custom.sanitize.pattern, statistics.metrics.enabled, internal.*",
        "it tunes the Java implementation",
    ),
    *ignored("openlineage.*", "no lineage is reported"),
)
COMMON: Final = (*TOPICS, *TABLES, *EVENTS, *SNAPSHOTS, *SIGNALS, *TUNING)


def check_common(config: Values, *lists: NameLists) -> Iterator[ConfigError]:
    """Yield the errors that involve several settings. ``lists`` are the connector's own."""
    for included, excluded in (TABLE_LISTS, COLUMN_LISTS, *lists):
        if config[included] and config[excluded]:
            yield config.error(excluded, f"it cannot be combined with {included}")
    try:
        list(parse_masks(config))
    except ConfigError as error:
        yield error
    for table in config[SNAPSHOT_SELECT_STATEMENT_OVERRIDES]:
        if not config[SNAPSHOT_SELECT_STATEMENT_OVERRIDES_FAMILY].get(table):
            yield ConfigError(f"snapshot.select.statement.overrides.{table}", "this setting is missing")
    if "sink" in config[NOTIFICATION_ENABLED_CHANNELS] and not config[NOTIFICATION_SINK_TOPIC_NAME]:
        yield ConfigError("notification.sink.topic.name", "the sink channel needs this setting")
    if config[SNAPSHOT_MODE] == "configuration_based" and not (
        config[BASED_SNAPSHOT_DATA] or config[BASED_START_STREAM]
    ):
        yield ConfigError(f"{_BASED}start.stream", "the connector would neither read rows nor stream changes")


def snapshot_mode(config: Values) -> SnapshotMode:
    """Return what ``snapshot.mode`` comes down to."""
    match mode := config[SNAPSHOT_MODE]:
        case "configuration_based" if not config[BASED_START_STREAM]:
            return "initial_only"
        case "configuration_based" if config[BASED_SNAPSHOT_DATA]:
            return "when_needed" if config[BASED_SNAPSHOT_ON_DATA_ERROR] else "initial"
        case "configuration_based" | "never" | "schema_only":
            return "no_data"
        case "exported":
            return "initial"
        case _:
            return mode


def select_overrides(config: Values) -> dict[str, str]:
    """Return the snapshot queries by qualified table."""
    queries = config[SNAPSHOT_SELECT_STATEMENT_OVERRIDES_FAMILY]
    return {table.replace('"', ""): queries[table] for table in config[SNAPSHOT_SELECT_STATEMENT_OVERRIDES]}
