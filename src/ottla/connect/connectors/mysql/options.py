"""The settings that this package reads, parsed once."""

import re
from typing import Final, Self

from msgspec import Struct

from ottla.connect.api import Values
from ottla.connect.connectors.debezium.filters import Patterns
from ottla.connect.connectors.debezium.settings import (
    BINARY_HANDLING_MODE,
    DATABASE_HOSTNAME,
    DATABASE_INITIAL_STATEMENTS,
    DATABASE_PORT,
    DECIMAL_HANDLING_MODE,
    INCREMENTAL_SNAPSHOT_CHUNK_SIZE,
    MAX_BATCH_SIZE,
    SIGNAL_DATA_COLLECTION,
    SNAPSHOT_MODE,
    TIME_PRECISION_MODE,
    SnapshotMode,
    select_overrides,
    snapshot_mode,
)
from ottla.connect.connectors.mysql import settings
from ottla.connect.connectors.mysql.settings import RECOVERY_MODES

_MARIADB_SSL_MODES: Final = {"disable": "disabled", "trust": "required", "verify_full": "verify_identity"}


class ConnectionOptions(Struct, frozen=True, kw_only=True):
    """How to open a session."""

    host: str
    port: int
    user: str
    password: str
    ssl_mode: str
    """In the notation of MySQL's client."""
    truststore: str | None
    keystore: str | None
    initial_statements: tuple[str, ...]
    timeout_seconds: float

    @classmethod
    def parse(cls, config: Values) -> Self:
        statements = re.findall(r"(?:[^;]|;;)+", config[DATABASE_INITIAL_STATEMENTS] or "")
        return cls(
            host=config[DATABASE_HOSTNAME],
            port=config[DATABASE_PORT],
            user=config[settings.DATABASE_USER],
            password=config[settings.DATABASE_PASSWORD] or "",
            ssl_mode=_ssl_mode(config),
            truststore=config[settings.DATABASE_SSL_TRUSTSTORE],
            keystore=config[settings.DATABASE_SSL_KEYSTORE],
            initial_statements=tuple(statement.replace(";;", ";") for statement in statements if statement.strip()),
            timeout_seconds=config[settings.CONNECT_TIMEOUT_MS] / 1000,
        )

    def __repr__(self) -> str:
        return f"{self.user}@{self.host}:{self.port}"  # Without the password.


class SourceFilter(Struct, frozen=True):
    """Applies ``gtid.source.includes`` and ``gtid.source.excludes`` to a UUID, or to MariaDB's `DOMAIN-SERVER`."""

    included: Patterns
    excluded: Patterns

    def has_source(self, source: str) -> bool:
        return source in self.included if self.included else source not in self.excluded

    def has_gtid(self, gtid: str) -> bool:
        return self.has_source(gtid.partition(":")[0] if ":" in gtid else gtid.rpartition("-")[0])


class Options(Struct, frozen=True, kw_only=True):
    """The behaviour of a task."""

    connection: ConnectionOptions
    batch_size: int

    server_id: int | None
    silence_seconds_max: float
    gtid_sources: SourceFilter
    drops_other_sources: bool
    ignores_gtids: bool
    includes_query: bool
    backfills_cascades: bool

    snapshot_mode: SnapshotMode
    starts_at_oldest_binlog: bool
    needs_offset: bool
    locking: settings.Locking
    lock_timeout_seconds: float
    chunk_size: int
    select_overrides: dict[str, str]

    signal_tables: frozenset[str]
    emits_schema_changes: bool
    includes_comments: bool
    tracks_all_tables: bool
    on_unknown_columns: settings.UnknownColumnsMode

    time_mode: str
    decimal_mode: str
    binary_mode: str
    has_precise_unsigned: bool
    boolean_columns: Patterns
    checks_boolean_length: bool

    @classmethod
    def parse(cls, config: Values) -> Self:
        needs_offset = config[SNAPSHOT_MODE] in RECOVERY_MODES
        locking = config[settings.SNAPSHOT_LOCKING_MODE]
        boolean_columns = (config[settings.BOOLEAN_SELECTOR] or ".*") if config[settings.CONVERTERS] else None
        sources = SourceFilter(
            Patterns(config[settings.GTID_SOURCE_INCLUDES]), Patterns(config[settings.GTID_SOURCE_EXCLUDES])
        )
        return cls(
            connection=ConnectionOptions.parse(config),
            batch_size=config[MAX_BATCH_SIZE],
            server_id=config[settings.DATABASE_SERVER_ID],
            silence_seconds_max=config[settings.CONNECT_KEEP_ALIVE_INTERVAL_MS] / 1000,
            gtid_sources=sources,
            drops_other_sources=config[settings.GTID_SOURCE_FILTER_DML_EVENTS],
            ignores_gtids=config[settings.GTID_IGNORE_ON_RECOVERY],
            includes_query=config[settings.INCLUDE_QUERY],
            backfills_cascades=config[settings.FOREIGN_KEY_CASCADE_HANDLING_MODE] == "backfill",
            snapshot_mode="no_data" if needs_offset else snapshot_mode(config),
            starts_at_oldest_binlog=config[SNAPSHOT_MODE] == "never",
            needs_offset=needs_offset,
            locking=locking if locking in ("extended", "none") else "minimal",
            lock_timeout_seconds=config[settings.SNAPSHOT_LOCK_TIMEOUT_MS] / 1000,
            chunk_size=config[INCREMENTAL_SNAPSHOT_CHUNK_SIZE],
            select_overrides=select_overrides(config),
            signal_tables=frozenset(name.replace("`", "") for name in config[SIGNAL_DATA_COLLECTION]),
            emits_schema_changes=config[settings.INCLUDE_SCHEMA_CHANGES],
            includes_comments=config[settings.INCLUDE_SCHEMA_COMMENTS],
            tracks_all_tables=not config[settings.SCHEMA_HISTORY_INTERNAL_STORE_ONLY_CAPTURED_TABLES_DDL],
            on_unknown_columns=config[settings.INCONSISTENT_SCHEMA_HANDLING_MODE],
            time_mode=config[TIME_PRECISION_MODE],
            decimal_mode=config[DECIMAL_HANDLING_MODE],
            binary_mode=config[BINARY_HANDLING_MODE],
            has_precise_unsigned=config[settings.BIGINT_UNSIGNED_HANDLING_MODE] == "precise",
            boolean_columns=Patterns(boolean_columns),
            checks_boolean_length=config[settings.BOOLEAN_LENGTH_CHECKER],
        )


def _ssl_mode(config: Values) -> str:
    mode: str = config[settings.DATABASE_SSL_MODE].replace("-", "_")
    if mode != "preferred":
        return _MARIADB_SSL_MODES.get(mode, mode)
    if not config[settings.DATABASE_USE_SSL]:
        return "disabled"
    return "required" if config[settings.DATABASE_SSL_TRUSTSTORE] or config[settings.DATABASE_SSL_KEYSTORE] else mode
