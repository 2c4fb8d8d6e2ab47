"""The settings of the two JDBC sinks: Confluent's, with Aiven's additions, and Debezium's."""

from typing import Final, Literal

from ottla.connect.api import Definition, Setting, Type
from ottla.connect.connectors.changes.rows import Action
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER
from ottla.connect.connectors.jdbc.connection import CONNECTION, time_zone
from ottla.connect.connectors.jdbc.sink.options import KeyMode
from ottla.settings.setting import Support, group, ignored, rejected

_KEY_MODES: Final = ("none", "kafka", "record_key", "record_value", "record_header")
_KEY_MODE: Final = "Where the primary key comes from; `kafka` is the topic, the partition and the offset."
_KEY_FIELDS: Final = "The fields of the primary key; by default all. For a primitive key, the name of its column."
_INSERT_MODE: Final = "The statement for a record. `upsert` and `update` need a primary key."
_RETRIES: Final = "How often a batch is retried during an outage before the task restarts."
_BACKOFF: Final = "The delay before each retry, and between checks of a table that cannot be written."
_OTHER_DATABASE: Final = "it is for another database"
_WRITES: Final = (
    DELETE_ENABLED := Setting(
        "delete.enabled", Type.BOOLEAN, "Whether a tombstone or a delete event deletes its row.", default=False
    ),
    USE_REDUCTION_BUFFER := Setting(
        "use.reduction.buffer",
        Type.BOOLEAN,
        "Whether `upsert` and `update` write only the last state of each key in a batch.",
        default=True,
    ),
    PLACEHOLDER,
    Setting(
        "batch.size",
        Type.INT,
        "all records of a poll are written in one transaction",
        minimum=0,
        support=Support.IGNORED,
    ),
)


def _check_pairs(entries: tuple[str, ...]) -> None:
    for entry in entries:
        if not all(entry.partition(":")):
            raise ValueError(f"{entry!r} does not have the form topic:table")


def _default_class(name: str, *classes: str, aliases: tuple[str, ...] = ()) -> Setting:
    documentation = "Only the default strategy is supported."
    return Setting(name, Type.CLASS, documentation, choices=classes, aliases=aliases, importance="LOW")


CONFLUENT: Final = Definition(
    *group("Connection", *CONNECTION),
    *group(
        "Writes",
        INSERT_MODE := Setting[Action | Literal["multi"]](
            "insert.mode",
            Type.STRING,
            f"{_INSERT_MODE} `multi` is the same as `insert`.",
            default="insert",
            choices=("insert", "upsert", "update", "multi"),
            importance="HIGH",
        ),
        *_WRITES,
        MAX_RETRIES := Setting("max.retries", Type.INT, _RETRIES, default=10, minimum=0),
        RETRY_BACKOFF_MS := Setting("retry.backoff.ms", Type.INT, _BACKOFF, default=3000, minimum=0),
        *ignored("mssql.use.merge.holdlock", _OTHER_DATABASE),
    ),
    *group(
        "Data mapping",
        TABLE_NAME_FORMAT := Setting(
            "table.name.format",
            Type.STRING,
            "The table's name, with `${topic}` for the topic. Dots separate the database, the schema and the table.",
            default="${topic}",
        ),
        TABLE_NAME_NORMALIZE := Setting(
            "table.name.normalize",
            Type.BOOLEAN,
            "Whether all characters of a table's name other than letters and digits become underscores.",
            default=False,
        ),
        TOPICS_TO_TABLES_MAPPING := Setting(
            "topics.to.tables.mapping",
            Type.LIST,
            "Pairs of the form `topic:table`, which override `table.name.format`.",
            default=(),
            validator=_check_pairs,
        ),
        PK_MODE := Setting[KeyMode](
            "pk.mode", Type.STRING, _KEY_MODE, default="none", choices=_KEY_MODES, importance="HIGH"
        ),
        PK_FIELDS := Setting("pk.fields", Type.LIST, _KEY_FIELDS, default=()),
        FIELDS_WHITELIST := Setting(
            "fields.whitelist", Type.LIST, "The value's fields to write besides the key; by default all.", ()
        ),
        REPLACE_NULL_WITH_DEFAULT := Setting(
            "replace.null.with.default", Type.BOOLEAN, "Whether a null becomes its field's default.", False
        ),
        STRING_OUTPUT_VALUE_COLUMN_NAME := Setting(
            "string.output.value.column.name", Type.STRING, "The column for values that are plain strings."
        ),
        DB_TIMEZONE := time_zone("db.timezone"),
        TIMESTAMP_FIELDS_LIST := Setting(
            "timestamp.fields.list", Type.LIST, "The integer and string fields that are timestamps.", ()
        ),
        TIMESTAMP_PRECISION_MODE := Setting(
            "timestamp.precision.mode",
            Type.STRING,
            "The unit of the integers in `timestamp.fields.list`.",
            default="microseconds",
            choices=("microseconds", "nanoseconds"),
        ),
        *ignored("date.timezone", "a date is the same day in every time zone"),
        *ignored("date.calendar.system", "all dates are in the proleptic Gregorian calendar"),
        *ignored("table.types", "any table or view that the database can write to is accepted"),
    ),
    *group(
        "Tables",
        AUTO_CREATE := Setting("auto.create", Type.BOOLEAN, "Whether a missing table is created.", default=False),
        AUTO_EVOLVE := Setting("auto.evolve", Type.BOOLEAN, "Whether missing columns are added.", default=False),
        QUOTE_SQL_IDENTIFIERS := Setting(
            "quote.sql.identifiers",
            Type.STRING,
            "With `never`, PostgreSQL's names are converted to lower case, as the server does with unquoted names.",
            default="always",
            choices=("always", "never"),
        ),
        SQL_QUOTE_IDENTIFIERS := Setting(
            "sql.quote.identifiers", Type.BOOLEAN, "Aiven's name: false means `never`.", True, importance="LOW"
        ),
    ),
)

DEBEZIUM: Final = Definition(
    *group(
        "Connection",
        *CONNECTION,
        *ignored("connection.provider", "each task has one connection"),
        *ignored("connection.restart.on.errors", "the connector always reconnects"),
        *rejected("hibernate.default_schema, hibernate.default_catalog", "qualify the name in collection.name.format"),
        *ignored("hibernate.*", "Hibernate is not used"),
    ),
    *group(
        "Writes",
        Setting(
            "insert.mode",
            Type.STRING,
            _INSERT_MODE,
            default="insert",
            choices=("insert", "upsert", "update"),
            importance="HIGH",
        ),
        *_WRITES,
        TRUNCATE_ENABLED := Setting(
            "truncate.enabled", Type.BOOLEAN, "Whether a truncate event empties its table.", default=False
        ),
        KEYLESS_TABLE_HANDLING_MODE := Setting(
            "keyless.table.handling.mode",
            Type.STRING,
            "With `copy`, the events of a table without a key add and remove rows. The source needs the same setting.",
            default="skip",
            choices=("skip", "copy"),
        ),
        FLUSH_MAX_RETRIES := Setting("flush.max.retries", Type.INT, _RETRIES, default=5, minimum=0),
        FLUSH_RETRY_DELAY_MS := Setting("flush.retry.delay.ms", Type.LONG, _BACKOFF, default=1000, minimum=0),
        *ignored("dialect.postgres.unnest.insert.enabled", "rows are always sent with COPY"),
        *ignored("dialect.sqlserver.identity.insert", _OTHER_DATABASE),
    ),
    *group(
        "Data mapping",
        COLLECTION_NAME_FORMAT := Setting(
            "collection.name.format",
            Type.STRING,
            "The table's name. `${topic}` is the topic with underscores for its dots, and `${source.table}` is a field "
            "of the event's `source`.",
            default="${topic}",
            aliases=("table.name.format",),
        ),
        PRIMARY_KEY_MODE := Setting[KeyMode](
            "primary.key.mode", Type.STRING, _KEY_MODE, default="none", choices=_KEY_MODES, importance="HIGH"
        ),
        PRIMARY_KEY_FIELDS := Setting("primary.key.fields", Type.LIST, _KEY_FIELDS, default=()),
        FIELD_INCLUDE_LIST := Setting(
            "field.include.list", Type.LIST, "The fields to write, each as `field` or `topic:field`.", ()
        ),
        FIELD_EXCLUDE_LIST := Setting(
            "field.exclude.list", Type.LIST, "The fields to skip, each as `field` or `topic:field`.", ()
        ),
        USE_TIME_ZONE := time_zone("use.time.zone", "database.time_zone"),
        _default_class("column.naming.strategy", "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"),
        _default_class(
            "collection.naming.strategy",
            "io.debezium.sink.naming.DefaultCollectionNamingStrategy",
            "io.debezium.connector.jdbc.naming.DefaultCollectionNamingStrategy",
            "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy",
            aliases=("table.naming.strategy",),
        ),
    ),
    *group(
        "Tables",
        SCHEMA_EVOLUTION := Setting(
            "schema.evolution",
            Type.STRING,
            "With `basic`, missing tables are created and missing columns are added.",
            default="none",
            choices=("none", "basic"),
        ),
        QUOTE_IDENTIFIERS := Setting(
            "quote.identifiers",
            Type.BOOLEAN,
            "If false, PostgreSQL's names are converted to lower case, as the server does with unquoted names.",
            default=False,
        ),
        DIALECT_POSTGRES_POSTGIS_SCHEMA := Setting(
            "dialect.postgres.postgis.schema", Type.STRING, "The schema of PostGIS's types.", default="public"
        ),
        *ignored("auto.create, auto.evolve", "Debezium's sink has schema.evolution instead"),
    ),
)
