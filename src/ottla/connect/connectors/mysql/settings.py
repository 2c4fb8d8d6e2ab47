"""The settings of Debezium's MySQL and MariaDB connectors."""

from typing import Final

from msgspec.structs import replace

from ottla.connect.api import Definition, Setting, Type
from ottla.connect.connectors.debezium.filters import Patterns
from ottla.connect.connectors.debezium.settings import COMMON, choice, name_lists
from ottla.settings.setting import group, ignored, rejected

FILES: Final = ("database.ssl.truststore", "database.ssl.keystore")
RECOVERY_MODES: Final = ("recovery", "schema_only_recovery")
_BOOLEAN_CONVERTERS: Final = tuple(
    f"io.debezium.connector.{package}.converters.TinyIntOneToBooleanConverter" for package in ("binlog", "mysql")
)

_CONNECTION: Final = group(
    "Connection",
    Setting("database.hostname", Type.STRING, "The server's address.", required=True, importance="HIGH"),
    Setting("database.port", Type.INT, "Its port.", 3306, minimum=1, maximum=65535),
    Setting(
        "database.user",
        Type.STRING,
        "An account with SELECT, RELOAD, REPLICATION SLAVE and REPLICATION CLIENT.",
        required=True,
        importance="HIGH",
    ),
    Setting("database.password", Type.PASSWORD, "Its password.", importance="HIGH"),
    Setting(
        "database.server.id",
        Type.LONG,
        "The connector's ID as a replica, unique on the server. By default, or if it is taken, it is random.",
        minimum=1,
        maximum=0xFFFF_FFFF,
    ),
    choice(
        "database.ssl.mode",
        "As in MySQL's client, or in MariaDB's JDBC driver.",
        *("preferred", "disabled", "required", "verify_ca", "verify_identity"),
        *("disable", "trust", "verify-ca", "verify-full"),
    ),
    Setting(
        "database.useSSL", Type.BOOLEAN, "False turns `preferred` into `disabled`.", True, aliases=("driver.useSSL",)
    ),
    Setting("database.ssl.truststore", Type.STRING, "A PEM file with the certificate authorities."),
    Setting("database.ssl.keystore", Type.STRING, "A PEM file with the client's certificate and its unencrypted key."),
    Setting("database.initial.statements", Type.STRING, "Run on each new connection; `;;` is a semicolon."),
    Setting("connect.timeout.ms", Type.INT, "The longest wait for a connection.", 30_000, minimum=1),
    Setting(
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
_BINLOG: Final = group(
    "Binlog",
    *name_lists("database", "databases"),
    Setting(
        "snapshot.locking.mode",
        Type.STRING,
        "Writes are blocked while MySQL starts the snapshot (`minimal`), until its end (`extended`), or not at all.",
        "minimal",
        choices=("minimal", "extended", "none", "minimal_percona", "minimal_percona_no_table_locks"),
    ),
    Setting(
        "snapshot.lock.timeout.ms", Type.LONG, "How long to try for that lock, a second at a time.", 10_000, minimum=0
    ),
    choice(
        "foreign.key.cascade.handling.mode",
        "Before MySQL 9.6 the binlog lacks the rows that a foreign key deletes or updates. `backfill` reads a table "
        "again after a change that may have cascaded to it; with `ignore` its topic may differ from it.",
        *("backfill", "ignore"),
    ),
    Setting("include.query", Type.BOOLEAN, "Whether `source.query` has the statement, if the server logs it.", False),
    Setting("gtid.source.includes", Type.STRING, "Regular expressions for the GTID sources.", validator=Patterns),
    Setting("gtid.source.excludes", Type.STRING, "The same for those to leave out.", validator=Patterns),
    Setting("gtid.source.filter.dml.events", Type.BOOLEAN, "Whether the rows of other sources are dropped.", True),
    Setting("gtid.ignore.on.recovery", Type.BOOLEAN, "Whether to resume by file and position only.", False),
    Setting("binlog.buffer.size", Type.INT, "Transactions are not buffered.", 0, minimum=0, maximum=0),
    *ignored("event.deserialization.failure.handling.mode", "an event that may hold changes is never skipped"),
    *ignored("gtid.new.channel.position", "a new source is read from its beginning"),
    *ignored("min.row.count.to.stream.results", "rows are streamed"),
    *ignored("snapshot.new.tables", "a table that is added to the lists gets an incremental snapshot"),
)
_HISTORY: Final = group(
    "Schema history",
    Setting("include.schema.changes", Type.BOOLEAN, "Whether DDL is written to the topic `topic.prefix`.", True),
    Setting("include.schema.comments", Type.BOOLEAN, "Whether schemas have the comments of columns.", False),
    Setting(
        "schema.history.internal.store.only.captured.tables.ddl",
        Type.BOOLEAN,
        "Whether to leave out the other tables of the captured databases, also from schema change events.",
        False,
        aliases=tuple(f"database.history.store.only.{word}.tables.ddl" for word in ("captured", "monitored")),
    ),
    choice(
        "inconsistent.schema.handling.mode",
        "For rows whose columns cannot be established: stop, or skip them with or without a warning.",
        *("fail", "warn", "skip"),
    ),
    *ignored(
        "schema.history.internal, schema.history.internal.*, database.history, database.history.*",
        "the history is stored with the offsets",
    ),
    *ignored("ddl.parser.type, ddl.parser.mode, resolve.create.table.like.schema", "there is one parser"),
)
_TYPES: Final = group(
    "MySQL's types",
    choice(
        "bigint.unsigned.handling.mode", "`long` wraps around above 2^63; `precise` is a decimal.", "long", "precise"
    ),
    Setting("converters", Type.LIST, "With `boolean`, `TINYINT(1)` is a boolean.", (), choices=("boolean",)),
    *ignored("include.unknown.datatypes", "a column of an unknown type is never left out"),
    Setting("boolean.type", Type.CLASS, "That converter.", _BOOLEAN_CONVERTERS[0], choices=_BOOLEAN_CONVERTERS),
    Setting(
        "boolean.selector", Type.STRING, "Regular expressions for its columns; by default all.", validator=Patterns
    ),
    Setting("boolean.length.checker", Type.BOOLEAN, "False applies it to `TINYINT` of any length.", True),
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
