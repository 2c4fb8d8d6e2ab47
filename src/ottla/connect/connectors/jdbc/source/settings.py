"""The settings of the JDBC source, under the names of Confluent's connector and of Aiven's."""

from typing import Final

from ottla.connect.api import Definition, Setting, Type
from ottla.connect.connectors.jdbc.connection import CONNECTION, time_zone
from ottla.formats.java.regex import compile_pattern
from ottla.settings.setting import Support, group, ignored

_TABLE_TYPES: Final = ("TABLE", "VIEW", "MATERIALIZED VIEW", "PARTITIONED TABLE", "FOREIGN TABLE")
_GRANULARITIES: Final = tuple(
    f"{unit}_{form}" for unit in ("micros", "nanos") for form in ("long", "string", "iso_datetime_string")
)


def _check_patterns(patterns: tuple[str, ...]) -> None:
    for pattern in patterns:
        compile_pattern(pattern)


def _check_mapping(entries: tuple[str, ...]) -> None:
    for entry in entries:
        pattern, _, columns = entry.rpartition(":")
        if not (pattern and columns):
            raise ValueError(f"{entry!r} does not have the form pattern:column")
        compile_pattern(pattern)


SETTINGS: Final = Definition(
    *group("Database", *CONNECTION),
    *group(
        "Tables",
        TABLE_WHITELIST := Setting(
            "table.whitelist", Type.LIST, "The names of the tables to read; by default all.", (), importance="HIGH"
        ),
        TABLE_BLACKLIST := Setting("table.blacklist", Type.LIST, "The names of the tables to skip.", ()),
        TABLE_INCLUDE_LIST := Setting(
            "table.include.list",
            Type.LIST,
            "Regular expressions for the tables to read. Each must match a whole name, with or without its qualifiers.",
            default=(),
            validator=_check_patterns,
        ),
        TABLE_EXCLUDE_LIST := Setting(
            "table.exclude.list",
            Type.LIST,
            "Regular expressions for the tables to skip.",
            (),
            validator=_check_patterns,
        ),
        TABLE_TYPES := Setting(
            "table.types", Type.LIST, "The kinds of tables to read.", default=("TABLE",), choices=_TABLE_TYPES
        ),
        SCHEMA_PATTERN := Setting(
            "schema.pattern", Type.STRING, "A SQL `LIKE` pattern for PostgreSQL's schemas; by default all."
        ),
        CATALOG_PATTERN := Setting(
            "catalog.pattern", Type.STRING, "A SQL `LIKE` pattern for MySQL's databases; by default the URL's."
        ),
        QUERY := Setting(
            "query", Type.STRING, "A query to read instead of tables. Its topic is `topic.prefix`.", default=""
        ),
        QUERY_SUFFIX := Setting(
            "query.suffix", Type.STRING, "SQL that is appended to each query.", default="", importance="LOW"
        ),
        *ignored("quote.sql.identifiers, sql.quote.identifiers", "names are always taken from the catalog and quoted"),
        *ignored("table.monitoring.startup.polling.limit.ms", "each task lists the tables itself"),
    ),
    *group(
        "Mode",
        MODE := Setting(
            "mode",
            Type.STRING,
            "How new rows are detected; `bulk` reads all rows each time.",
            required=True,
            choices=("bulk", "incrementing", "timestamp", "timestamp+incrementing"),
            importance="HIGH",
        ),
        INCREMENTING_COLUMN_NAME := Setting(
            "incrementing.column.name",
            Type.STRING,
            "The integer column whose value grows with each new row; by default the auto-increment column.",
            default="",
            importance="HIGH",
        ),
        TIMESTAMP_COLUMN_NAME := Setting(
            "timestamp.column.name",
            Type.LIST,
            "The columns with the time of a row's last change. The first one that is not null counts.",
            default=(),
            importance="HIGH",
        ),
        INCREMENTING_COLUMN_MAPPING := Setting(
            "incrementing.column.mapping",
            Type.LIST,
            "The incrementing column by table, as `pattern:column`. The first matching regular expression counts.",
            default=(),
            validator=_check_mapping,
        ),
        TIMESTAMP_COLUMNS_MAPPING := Setting(
            "timestamp.columns.mapping",
            Type.LIST,
            "The timestamp columns by table, as `pattern:[column|column]`.",
            default=(),
            validator=_check_mapping,
        ),
        INCREMENTING_INITIAL := Setting(
            "incrementing.initial", Type.LONG, "Without an offset, reading starts after this number.", default=-1
        ),
        TIMESTAMP_INITIAL := Setting(
            "timestamp.initial",
            Type.LONG,
            "Without an offset, reading starts after this time in epoch milliseconds; -1 is the current time.",
            default=0,
            aliases=("timestamp.initial.ms",),
        ),
        TIMESTAMP_DELAY_INTERVAL_MS := Setting(
            "timestamp.delay.interval.ms",
            Type.LONG,
            "How old a timestamp must be before its row is read, so that open transactions can commit first.",
            default=0,
            minimum=0,
        ),
        VALIDATE_NON_NULL := Setting(
            "validate.non.null", Type.BOOLEAN, "Whether the mode's columns of a table must be NOT NULL.", True
        ),
        TRANSACTION_ISOLATION_MODE := Setting(
            "transaction.isolation.mode",
            Type.STRING,
            "The isolation level of queries.",
            default="DEFAULT",
            choices=("DEFAULT", "READ_UNCOMMITTED", "READ_COMMITTED", "REPEATABLE_READ", "SERIALIZABLE"),
        ),
        Setting(
            "incrementing.relaxed.monotonic",
            Type.BOOLEAN,
            "PostgreSQL's rows that commit out of order are always read",
            support=Support.IGNORED,
        ),
    ),
    *group(
        "Connector",
        TOPIC_PREFIX := Setting(
            "topic.prefix", Type.STRING, "A table's topic is this and its name.", default="", importance="HIGH"
        ),
        POLL_INTERVAL_MS := Setting(
            "poll.interval.ms", Type.INT, "How often to look for new rows.", default=5000, minimum=0
        ),
        TABLE_POLL_INTERVAL_MS := Setting(
            "table.poll.interval.ms", Type.LONG, "How often to look for new tables.", default=60_000, minimum=0
        ),
        BATCH_MAX_ROWS := Setting(
            "batch.max.rows", Type.INT, "The most rows that are read at once.", 1000, minimum=1, maximum=1_000_000
        ),
        NUMERIC_MAPPING := Setting(
            "numeric.mapping",
            Type.STRING,
            "Whether `NUMERIC` columns become integers and doubles where they fit; by default they are decimals.",
            choices=("none", "precision_only", "best_fit", "best_fit_eager_double"),
        ),
        NUMERIC_PRECISION_MAPPING := Setting(
            "numeric.precision.mapping",
            Type.BOOLEAN,
            "If true, the default of `numeric.mapping` is `precision_only`.",
            default=False,
            importance="LOW",
        ),
        DB_TIMEZONE := time_zone("db.timezone"),
        TIMESTAMP_GRANULARITY := Setting(
            "timestamp.granularity",
            Type.STRING,
            "The type of timestamp fields. Connect's logical type has milliseconds.",
            default="connect_logical",
            choices=("connect_logical", *_GRANULARITIES),
        ),
        *ignored("query.retry.attempts", "a task whose query fails restarts automatically"),
        *ignored("poll.linger.ms, max.buffer.size", "rows are not buffered between polls"),
        *ignored("date.calendar.system", "all dates are in the proleptic Gregorian calendar"),
    ),
)
