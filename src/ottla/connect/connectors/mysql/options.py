"""The settings that this package reads, parsed once."""

import re
from typing import Final, Literal, Self

from msgspec import Struct

from ottla.connect.api import Values
from ottla.connect.connectors.debezium.filters import Patterns
from ottla.connect.connectors.debezium.settings import SnapshotMode, select_overrides, snapshot_mode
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
        statements = re.findall(r"(?:[^;]|;;)+", config["database.initial.statements"] or "")
        return cls(
            host=config["database.hostname"],
            port=config["database.port"],
            user=config["database.user"],
            password=config["database.password"] or "",
            ssl_mode=_ssl_mode(config),
            truststore=config["database.ssl.truststore"],
            keystore=config["database.ssl.keystore"],
            initial_statements=tuple(statement.replace(";;", ";") for statement in statements if statement.strip()),
            timeout_seconds=config["connect.timeout.ms"] / 1000,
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
    locking: Literal["minimal", "extended", "none"]
    lock_timeout_seconds: float
    chunk_size: int
    select_overrides: dict[str, str]

    signal_tables: frozenset[str]
    emits_schema_changes: bool
    includes_comments: bool
    tracks_all_tables: bool
    on_unknown_columns: Literal["fail", "warn", "skip"]

    time_mode: str
    decimal_mode: str
    binary_mode: str
    has_precise_unsigned: bool
    boolean_columns: Patterns
    checks_boolean_length: bool

    @classmethod
    def parse(cls, config: Values) -> Self:
        needs_offset = config["snapshot.mode"] in RECOVERY_MODES
        locking = config["snapshot.locking.mode"]
        boolean_columns = (config["boolean.selector"] or ".*") if config["converters"] else None
        sources = SourceFilter(Patterns(config["gtid.source.includes"]), Patterns(config["gtid.source.excludes"]))
        return cls(
            connection=ConnectionOptions.parse(config),
            batch_size=config["max.batch.size"],
            server_id=config["database.server.id"],
            silence_seconds_max=config["connect.keep.alive.interval.ms"] / 1000,
            gtid_sources=sources,
            drops_other_sources=config["gtid.source.filter.dml.events"],
            ignores_gtids=config["gtid.ignore.on.recovery"],
            includes_query=config["include.query"],
            backfills_cascades=config["foreign.key.cascade.handling.mode"] == "backfill",
            snapshot_mode="no_data" if needs_offset else snapshot_mode(config),
            starts_at_oldest_binlog=config["snapshot.mode"] == "never",
            needs_offset=needs_offset,
            locking="minimal" if locking.startswith("minimal") else locking,
            lock_timeout_seconds=config["snapshot.lock.timeout.ms"] / 1000,
            chunk_size=config["incremental.snapshot.chunk.size"],
            select_overrides=select_overrides(config),
            signal_tables=frozenset(name.replace("`", "") for name in config["signal.data.collection"]),
            emits_schema_changes=config["include.schema.changes"],
            includes_comments=config["include.schema.comments"],
            tracks_all_tables=not config["schema.history.internal.store.only.captured.tables.ddl"],
            on_unknown_columns=config["inconsistent.schema.handling.mode"],
            time_mode=config["time.precision.mode"],
            decimal_mode=config["decimal.handling.mode"],
            binary_mode=config["binary.handling.mode"],
            has_precise_unsigned=config["bigint.unsigned.handling.mode"] == "precise",
            boolean_columns=Patterns(boolean_columns),
            checks_boolean_length=config["boolean.length.checker"],
        )


def _ssl_mode(config: Values) -> str:
    mode: str = config["database.ssl.mode"].replace("-", "_")
    if mode != "preferred":
        return _MARIADB_SSL_MODES.get(mode, mode)
    if not config["database.useSSL"]:
        return "disabled"
    return "required" if config["database.ssl.truststore"] or config["database.ssl.keystore"] else mode
