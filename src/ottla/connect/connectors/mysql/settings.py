"""The settings of Debezium's MySQL and MariaDB connectors."""

from typing import Final, Literal

from msgspec.structs import replace

from ottla.connect.api import Definition, Setting, Type
from ottla.connect.connectors.debezium.filters import Patterns, name_lists
from ottla.connect.connectors.debezium.settings import (
    COMMON,
    DATABASE_HOSTNAME,
    DATABASE_INITIAL_STATEMENTS,
    DATABASE_PORT,
    choice,
)
from ottla.settings.setting import group, ignored, rejected

Locking = Literal["minimal", "extended", "none"]
UnknownColumnsMode = Literal["fail", "warn", "skip"]
RECOVERY_MODES: Final = ("recovery", "schema_only_recovery")
_BOOLEAN_CONVERTERS: Final = tuple(
    f"io.debezium.connector.{package}.converters.TinyIntOneToBooleanConverter" for package in ("binlog", "mysql")
)

_CONNECTION: Final = group(
    "Connection",
    DATABASE_HOSTNAME,
    replace(DATABASE_PORT, default=3306),
    DATABASE_USER := Setting(
        "database.user",
        Type.STRING,
        "An account with SELECT, RELOAD, REPLICATION SLAVE and REPLICATION CLIENT.",
        required=True,
        importance="HIGH",
    ),
    DATABASE_PASSWORD := Setting("database.password", Type.PASSWORD, "Its password.", importance="HIGH"),
    DATABASE_SERVER_ID := Setting(
        "database.server.id",
        Type.LONG,
        "The connector's ID as a replica, unique on the server. By default, or if it is taken, it is random.",
        minimum=1,
        maximum=0xFFFF_FFFF,
    ),
    DATABASE_SSL_MODE := choice(
        "database.ssl.mode",
        "As in MySQL's client, or in MariaDB's JDBC driver.",
        *("preferred", "disabled", "required", "verify_ca", "verify_identity"),
        *("disable", "trust", "verify-ca", "verify-full"),
    ),
    DATABASE_USE_SSL := Setting(
        "database.useSSL", Type.BOOLEAN, "False turns `preferred` into `disabled`.", True, aliases=("driver.useSSL",)
    ),
    DATABASE_SSL_TRUSTSTORE := Setting(
        "database.ssl.truststore", Type.STRING, "A PEM file with the certificate authorities."
    ),
    DATABASE_SSL_KEYSTORE := Setting(
        "database.ssl.keystore", Type.STRING, "A PEM file with the client's certificate and its unencrypted key."
    ),
    DATABASE_INITIAL_STATEMENTS,
    CONNECT_TIMEOUT_MS := Setting(
        "connect.timeout.ms", Type.INT, "The longest wait for a connection.", 30_000, minimum=1
    ),
    CONNECT_KEEP_ALIVE_INTERVAL_MS := Setting(
        "connect.keep.alive.interval.ms",
        Type.LONG,
        "The task reconnects if the server, which sends a heartbeat every second, is silent for this long.",
        60_000,
        minimum=2000,
    ),
    *ignored("database.ssl.truststore.password, database.ssl.keystore.password", "PEM files have none"),
    *ignored(
        "database.connectionTimeZone, database.serverTimezone, driver.connectionTimeZone, driver.serverTimezone, "
        "database.forceConnectionTimeZoneToSession",
        "sessions use UTC, so TIMESTAMP values do not depend on any time zone",
    ),
    *ignored(
        "database.allowPublicKeyRetrieval, driver.allowPublicKeyRetrieval, database.protocol, database.jdbc.driver, "
        "database.characterEncoding, database.useUnicode, database.zeroDateTimeBehavior, database.tinyInt1isBit, "
        "database.autoReconnect, database.useCursorFetch, database.enabledTLSProtocols",
        "it is for the JDBC driver",
    ),
    *ignored("connector.adapter", "the kind of server is detected"),
    *ignored(
        "database.dbname, database.names, plugin.name, schema.include.list, schema.whitelist",
        "it is a setting for other databases",
    ),
    *ignored(
        "connect.keep.alive, connect.keep.alive.max.reconnect.attempts, use.nongraceful.disconnect, "
        "binlog.net.read.timeout, binlog.net.write.timeout, database.server.id.offset",
        "a failed task restarts with backoff",
    ),
)
FILES: Final = (DATABASE_SSL_TRUSTSTORE, DATABASE_SSL_KEYSTORE)
_BINLOG: Final = group(
    "Binlog",
    *(DATABASE_LISTS := name_lists("database", "databases")),
    SNAPSHOT_LOCKING_MODE := Setting[Locking | Literal["minimal_percona", "minimal_percona_no_table_locks"]](
        "snapshot.locking.mode",
        Type.STRING,
        "Writes are blocked while MySQL starts the snapshot (`minimal`), until its end (`extended`), or not at all.",
        "minimal",
        choices=("minimal", "extended", "none", "minimal_percona", "minimal_percona_no_table_locks"),
    ),
    SNAPSHOT_LOCK_TIMEOUT_MS := Setting(
        "snapshot.lock.timeout.ms", Type.LONG, "How long to try for that lock, a second at a time.", 10_000, minimum=0
    ),
    FOREIGN_KEY_CASCADE_HANDLING_MODE := choice(
        "foreign.key.cascade.handling.mode",
        "Before MySQL 9.6 the binlog lacks the rows that a foreign key deletes or updates. `backfill` reads a table "
        "again after a change that may have cascaded to it; with `ignore` its topic may differ from it.",
        *("backfill", "ignore"),
    ),
    INCLUDE_QUERY := Setting(
        "include.query", Type.BOOLEAN, "Whether `source.query` has the statement, if the server logs it.", False
    ),
    GTID_SOURCE_INCLUDES := Setting(
        "gtid.source.includes", Type.STRING, "Regular expressions for the GTID sources.", validator=Patterns
    ),
    GTID_SOURCE_EXCLUDES := Setting(
        "gtid.source.excludes", Type.STRING, "The same for those to leave out.", validator=Patterns
    ),
    GTID_SOURCE_FILTER_DML_EVENTS := Setting(
        "gtid.source.filter.dml.events", Type.BOOLEAN, "Whether the rows of other sources are dropped.", True
    ),
    GTID_IGNORE_ON_RECOVERY := Setting(
        "gtid.ignore.on.recovery", Type.BOOLEAN, "Whether to resume by file and position only.", False
    ),
    Setting("binlog.buffer.size", Type.INT, "Transactions are not buffered.", 0, minimum=0, maximum=0),
    *ignored("event.deserialization.failure.handling.mode", "an event that may hold changes is never skipped"),
    *ignored("gtid.new.channel.position", "a new source is read from its beginning"),
    *ignored("min.row.count.to.stream.results", "rows are streamed"),
    *ignored("snapshot.new.tables", "a table that is added to the lists gets an incremental snapshot"),
)
_HISTORY: Final = group(
    "Schema history",
    INCLUDE_SCHEMA_CHANGES := Setting(
        "include.schema.changes", Type.BOOLEAN, "Whether DDL is written to the topic `topic.prefix`.", True
    ),
    INCLUDE_SCHEMA_COMMENTS := Setting(
        "include.schema.comments", Type.BOOLEAN, "Whether schemas have the comments of columns.", False
    ),
    SCHEMA_HISTORY_INTERNAL_STORE_ONLY_CAPTURED_TABLES_DDL := Setting(
        "schema.history.internal.store.only.captured.tables.ddl",
        Type.BOOLEAN,
        "Whether to leave out the other tables of the captured databases, also from schema change events.",
        False,
        aliases=tuple(f"database.history.store.only.{word}.tables.ddl" for word in ("captured", "monitored")),
    ),
    INCONSISTENT_SCHEMA_HANDLING_MODE := Setting[UnknownColumnsMode](
        "inconsistent.schema.handling.mode",
        Type.STRING,
        "For rows whose columns cannot be established: stop, or skip them with or without a warning.",
        "fail",
        choices=("fail", "warn", "skip"),
    ),
    *ignored(
        "schema.history.internal, schema.history.internal.*, database.history, database.history.*",
        "the history is stored with the offsets",
    ),
    *ignored("ddl.parser.type, ddl.parser.mode, resolve.create.table.like.schema", "there is one parser"),
)
_TYPES: Final = group(
    "MySQL's types",
    BIGINT_UNSIGNED_HANDLING_MODE := choice(
        "bigint.unsigned.handling.mode", "`long` wraps around above 2^63; `precise` is a decimal.", "long", "precise"
    ),
    CONVERTERS := Setting(
        "converters", Type.LIST, "With `boolean`, `TINYINT(1)` is a boolean.", (), choices=("boolean",)
    ),
    *ignored("include.unknown.datatypes", "a column of an unknown type is never left out"),
    Setting("boolean.type", Type.CLASS, "That converter.", _BOOLEAN_CONVERTERS[0], choices=_BOOLEAN_CONVERTERS),
    BOOLEAN_SELECTOR := Setting(
        "boolean.selector", Type.STRING, "Regular expressions for its columns; by default all.", validator=Patterns
    ),
    BOOLEAN_LENGTH_CHECKER := Setting(
        "boolean.length.checker", Type.BOOLEAN, "False applies it to `TINYINT` of any length.", True
    ),
    *ignored("enable.time.adjuster", "years are captured as they are stored"),
    *rejected("post.processors", "the binlog has complete rows, and other post processors are Java classes"),
)


def _adapted(setting: Setting) -> Setting:
    if setting.name == "snapshot.mode":
        modes = tuple(mode for mode in (*setting.choices, *RECOVERY_MODES) if mode != "exported")
        text = "When existing rows are read. `never` streams from the oldest binlog; `recovery` requires an offset."
        return replace(setting, choices=modes, documentation=text)
    return replace(setting, default="adaptive_time_microseconds") if setting.name == "time.precision.mode" else setting


_SHARED: Final = (
    _adapted(setting) for setting in COMMON if setting.name not in ("converters", "include.unknown.datatypes")
)
SETTINGS: Final = Definition(*_CONNECTION, *_BINLOG, *_HISTORY, *_SHARED, *_TYPES)
