"""The settings of Debezium's PostgreSQL connector."""

import re
from collections.abc import Callable
from typing import Final, Literal, Self, get_args

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import ConfigError, Definition, Setting, Type, Values
from ottla.connect.connectors.debezium.filters import Patterns, any_case, name_lists
from ottla.connect.connectors.debezium.settings import (
    COMMON,
    DATABASE_HOSTNAME,
    DATABASE_INITIAL_STATEMENTS,
    DATABASE_PORT,
    KEYLESS_TABLE_HANDLING_MODE,
    choice,
)
from ottla.formats.java.regex import Regex
from ottla.settings.setting import family, group, ignored

DEFAULT_PUBLICATION: Final = "dbz_publication"
VERSION_MIN: Final = 12
PublicationMode = Literal["auto", "all_tables", "filtered", "no_tables", "disabled"]
_RESELECT: Final = "io.debezium.processors.reselect.ReselectColumnsPostProcessor"
_IDENTITY: Final = re.compile(r"(.+):\s*(DEFAULT|FULL|NOTHING|INDEX\s+\S+)\s*", re.IGNORECASE)


class SetupError(Exception):
    """The database does not fit the settings. The task restarts with backoff, and proceeds once it does."""


class Address(Struct, frozen=True, kw_only=True):
    """How to connect to the database."""

    host: str
    port: int
    user: str
    password: str | None
    database: str
    ssl_mode: str
    ssl_password: str | None
    ssl_files: dict[str, str]
    """Paths by libpq's names for them."""
    keeps_alive: bool
    initial_statements: str

    @classmethod
    def parse(cls, config: Values) -> Self:
        """Read a valid configuration."""
        return cls(
            host=config[DATABASE_HOSTNAME],
            port=config[DATABASE_PORT],
            user=config[DATABASE_USER],
            password=config[DATABASE_PASSWORD],
            database=config[DATABASE_DBNAME],
            ssl_mode=config[DATABASE_SSLMODE],
            ssl_password=config[DATABASE_SSLPASSWORD],
            ssl_files={file.name.removeprefix("database."): path for file in FILES if (path := config[file])},
            keeps_alive=config[DATABASE_TCP_KEEP_ALIVE],
            initial_statements=config[DATABASE_INITIAL_STATEMENTS] or "",
        )


class Options(Struct, frozen=True, kw_only=True):
    """PostgreSQL's own settings. Those that all of Debezium's connectors have are read by ``debezium``."""

    user: str
    database: str

    slot: str
    is_slot_named: bool
    """False if ``slot`` is the default, which any other connector may have too."""
    is_failover_slot: bool
    drops_slot_on_stop: bool
    advances_slot: bool
    trusts_slot: bool
    """A slot that is ahead of the offset is not a gap."""
    origin: str | None
    idle_commit_seconds: float

    publication: str | None
    """None if the connector chooses the name."""
    publication_mode: PublicationMode
    publishes_via_root: bool
    identities: list[tuple[Regex, str]]
    """Table patterns, and the replica identities to set."""
    sets_missing_identities: bool
    """Any other table without a replica identity gets FULL."""

    hstore_mode: str
    interval_mode: str
    timetz_mode: str
    unknown_mode: str
    numeric_mode: str
    array_mode: str
    char_mode: str
    json_mode: str
    money_scale: int
    placeholder: str
    """What stands for an unchanged TOAST value."""
    is_reselected: Callable[[str], bool]
    """Returns True if the column `SCHEMA.TABLE:COLUMN` is queried instead."""

    @classmethod
    def parse(cls, config: Values) -> Self:
        """Read a valid configuration."""
        is_publication_named = PUBLICATION_NAME in config
        return cls(
            user=config[DATABASE_USER],
            database=config[DATABASE_DBNAME],
            slot=config[SLOT_NAME],
            is_slot_named=SLOT_NAME in config,
            is_failover_slot=config[SLOT_FAILOVER],
            drops_slot_on_stop=config[SLOT_DROP_ON_STOP],
            advances_slot=config[FLUSH_LSN_SOURCE] and config[LSN_FLUSH_MODE] != "manual",
            trusts_slot=config[OFFSET_MISMATCH_STRATEGY] in ("trust_slot", "trust_greater_lsn"),
            origin=(config[SLOT_STREAM_PARAMS] or "").removeprefix("origin=") or None,
            idle_commit_seconds=config[STATUS_UPDATE_INTERVAL_MS] / 1000,
            publication=config[PUBLICATION_NAME] if is_publication_named else None,
            publication_mode=config[PUBLICATION_AUTOCREATE_MODE],
            publishes_via_root=config[PUBLISH_VIA_PARTITION_ROOT],
            identities=replica_identities(config[REPLICA_IDENTITY_AUTOSET_VALUES]),
            sets_missing_identities=config[KEYLESS_TABLE_HANDLING_MODE] == "copy",
            hstore_mode=config[HSTORE_HANDLING_MODE],
            interval_mode=config[INTERVAL_HANDLING_MODE],
            timetz_mode=config[TIMETZ_HANDLING_MODE],
            unknown_mode=config[UNKNOWN_HANDLING_MODE],
            numeric_mode=config[NUMERIC_HANDLING_MODE],
            array_mode=config[ARRAY_HANDLING_MODE],
            char_mode=config[CHAR_HANDLING_MODE],
            json_mode=config[JSON_HANDLING_MODE],
            money_scale=config[MONEY_FRACTION_DIGITS],
            placeholder=config[UNAVAILABLE_VALUE_PLACEHOLDER],
            is_reselected=reselected_columns(config),
        )


def replica_identities(text: str | None) -> list[tuple[Regex, str]]:
    """Parse ``replica.identity.autoset.values`` into table patterns and identities. Raises ``ValueError``."""
    rules = [_IDENTITY.fullmatch(rule) for rule in (text or "").split(",") if rule.strip()]
    if None in rules:
        raise ValueError("each entry has the form TABLE:DEFAULT, TABLE:FULL, TABLE:NOTHING or TABLE:INDEX NAME")
    return [(any_case(rule[1].strip()), rule[2]) for rule in rules if rule]


def reselected_columns(config: Values) -> Callable[[str], bool]:
    """Return whether the column `SCHEMA.TABLE:COLUMN` is re-selected. Raises ``ConfigError``."""
    rules = []
    for name in config[POST_PROCESSORS]:
        given = {f"reselector.{key}": value for key, value in config[RESELECTOR_FAMILY].items()}
        given |= config[POST_PROCESSORS_FAMILY]
        if given.get(f"{name}.type", "").strip() != _RESELECT:
            raise ConfigError(f"post.processors.{name}.type", f"only {_RESELECT} is supported")
        if given.get(f"{name}.reselect.unavailable.values", "true").lower() != "false":
            try:
                rules.append(
                    [Patterns(given.get(f"{name}.reselect.columns.{kind}clude.list")) for kind in ("in", "ex")]
                )
            except ValueError as error:
                raise ConfigError("post.processors", str(error)) from None
    return lambda column: any(
        column in included if included else column not in excluded for included, excluded in rules
    )


def _matches(pattern: str, rule: str) -> Callable[[str], None]:
    def validate(text: str) -> None:
        if not re.fullmatch(pattern, text):
            raise ValueError(rule)

    return validate


_CONNECTION: Final = group(
    "Connection",
    DATABASE_HOSTNAME,
    replace(DATABASE_PORT, default=5432),
    DATABASE_USER := Setting(
        "database.user", Type.STRING, "A role with REPLICATION and SELECT.", required=True, importance="HIGH"
    ),
    DATABASE_PASSWORD := Setting("database.password", Type.PASSWORD, "Its password.", importance="HIGH"),
    DATABASE_DBNAME := Setting("database.dbname", Type.STRING, "The database.", required=True, importance="HIGH"),
    DATABASE_SSLMODE := choice(
        "database.sslmode", "As in libpq.", "prefer", "disable", "allow", "require", "verify-ca", "verify-full"
    ),
    DATABASE_SSLROOTCERT := Setting("database.sslrootcert", Type.STRING, "A file with the certificate authorities."),
    DATABASE_SSLCERT := Setting("database.sslcert", Type.STRING, "A file with the client's certificate."),
    DATABASE_SSLKEY := Setting("database.sslkey", Type.STRING, "A file with its key, in PEM or DER."),
    DATABASE_SSLPASSWORD := Setting("database.sslpassword", Type.PASSWORD, "The password of that file."),
    DATABASE_TCP_KEEP_ALIVE := Setting(
        "database.tcpKeepAlive", Type.BOOLEAN, "Whether TCP probes detect a server that has gone.", True
    ),
    replace(DATABASE_INITIAL_STATEMENTS, documentation="Run on the connection for queries; `;;` is a semicolon."),
    *ignored(
        "database.connectTimeout, database.loginTimeout, database.socketTimeout, database.ApplicationName",
        "it tunes the JDBC driver",
    ),
    *ignored("database.sslfactory", "database.sslmode decides how the certificate is verified"),
    *ignored(
        "database.server.id, database.include.list, database.exclude.list, database.whitelist, database.blacklist, "
        "database.serverTimezone, database.connectionTimeZone, database.allowPublicKeyRetrieval",
        "it is a setting for other databases",
    ),
    *ignored(
        "database.history, database.history.*, schema.history.*, "
        "include.schema.changes, include.schema.comments, schema.refresh.mode",
        "the WAL describes each version of a table, and has no DDL",
    ),
)
FILES: Final = (DATABASE_SSLROOTCERT, DATABASE_SSLCERT, DATABASE_SSLKEY)
_REPLICATION: Final = group(
    "Replication",
    Setting(
        "plugin.name",
        Type.STRING,
        "The output plugin. Any other is replaced by this one, with a warning.",
        "pgoutput",
        choices=("pgoutput",),
        lenient=True,
    ),
    SLOT_NAME := Setting(
        "slot.name",
        Type.STRING,
        "The replication slot. Each connector needs its own.",
        "debezium",
        validator=_matches(r"[a-z0-9_]{1,63}", "a slot's name has up to 63 lower-case letters, digits and underscores"),
    ),
    SLOT_FAILOVER := Setting(
        "slot.failover", Type.BOOLEAN, "Whether a new slot is synchronized to standbys (PostgreSQL 17).", False
    ),
    SLOT_DROP_ON_STOP := Setting(
        "slot.drop.on.stop",
        Type.BOOLEAN,
        "Whether the slot is dropped when the task stops. The next start takes a new snapshot.",
        False,
        aliases=("slot.drop_on_stop",),
    ),
    SLOT_STREAM_PARAMS := Setting(
        "slot.stream.params",
        Type.STRING,
        "`origin=none` leaves out changes that were replicated from elsewhere (PostgreSQL 16).",
        validator=_matches(r"(origin=(any|none))?", "only origin=any and origin=none are supported"),
    ),
    OFFSET_MISMATCH_STRATEGY := choice(
        "offset.mismatch.strategy",
        "If the slot is ahead of the offset: stop, or with `trust_slot` and `trust_greater_lsn` accept the gap.",
        *("trust_offset", "no_validation", "trust_slot", "trust_greater_lsn"),
    ),
    PUBLICATION_NAME := Setting(
        "publication.name",
        Type.STRING,
        "The publication. If another connector has the default one, the slot's name is appended.",
        DEFAULT_PUBLICATION,
        validator=_matches(r"(?s).+", "it is empty"),
    ),
    PUBLICATION_AUTOCREATE_MODE := Setting[PublicationMode](
        "publication.autocreate.mode",
        Type.STRING,
        "`filtered` keeps the publication in step with the captured tables. So does `auto`, but it leaves alone one "
        "that was made by hand. `all_tables` and `no_tables` only create a missing one.",
        "auto",
        choices=get_args(PublicationMode),
    ),
    PUBLISH_VIA_PARTITION_ROOT := Setting(
        "publish.via.partition.root",
        Type.BOOLEAN,
        "Whether changes carry the partitioned table's name, in a publication that the connector creates.",
        True,
    ),
    REPLICA_IDENTITY_AUTOSET_VALUES := Setting(
        "replica.identity.autoset.values",
        Type.STRING,
        "Replica identities to set, such as `public.orders:FULL,public.items:INDEX by_code`.",
        validator=replica_identities,
    ),
    STATUS_UPDATE_INTERVAL_MS := Setting(
        "status.update.interval.ms",
        Type.INT,
        "How often the position is committed and confirmed while no captured table changes.",
        10_000,
        minimum=1,
    ),
    LSN_FLUSH_MODE := choice(
        "lsn.flush.mode", "With `manual`, the slot is never advanced.", "connector", "connector_and_driver", "manual"
    ),
    FLUSH_LSN_SOURCE := Setting(
        "flush.lsn.source", Type.BOOLEAN, "False is the old name for `lsn.flush.mode=manual`.", True
    ),
    *ignored("slot.max.retries, slot.retry.delay.ms", "a failed task restarts with backoff"),
    *ignored("lsn.flush.timeout.*", "confirming a position does not block"),
    *ignored("xmin.fetch.interval.ms", "source.xmin is always null"),
    *ignored(
        "snapshot.isolation.mode, snapshot.locking.mode, snapshot.lock.timeout.ms",
        "a snapshot is one REPEATABLE READ transaction with ACCESS SHARE locks",
    ),
)
_CAPTURE: Final = group(
    "PostgreSQL's schemas, types and messages",
    *(SCHEMA_LISTS := name_lists("schema", "schemas")),
    *(MESSAGE_PREFIX_LISTS := name_lists("message.prefix", "prefixes of logical decoding messages")),
    HSTORE_HANDLING_MODE := choice("hstore.handling.mode", "The type of `hstore`.", "json", "map"),
    INTERVAL_HANDLING_MODE := choice(
        "interval.handling.mode", "The type of `interval`: microseconds, or ISO 8601.", "numeric", "string"
    ),
    TIMETZ_HANDLING_MODE := choice(
        "timetz.handling.mode",
        "A `timetz` is converted to UTC as in Debezium, keeps its offset, or is a plain string with its offset.",
        *("utc", "offset", "string"),
    ),
    UNKNOWN_HANDLING_MODE := choice(
        "unknown.handling.mode",
        "With `include.unknown.datatypes`: the text of such a value is binary data as in Debezium, or a string. "
        "So are then `box`, `circle`, `line`, `lseg`, `path` and `polygon`.",
        *("binary", "string"),
    ),
    NUMERIC_HANDLING_MODE := choice(
        "numeric.handling.mode",
        "With `decimal.handling.mode=precise`: a `numeric` is a decimal as in Debezium, or PostgreSQL's text, which "
        "keeps NaN, infinity and trailing zeros. The JDBC sink makes a `numeric` of it again.",
        *("decimal", "literal"),
    ),
    ARRAY_HANDLING_MODE := choice(
        "array.handling.mode",
        "An array is a list as in Debezium, or PostgreSQL's text, which keeps dimensions and bounds. "
        "The JDBC sink makes an array of it again.",
        *("list", "literal"),
    ),
    CHAR_HANDLING_MODE := choice(
        "char.handling.mode",
        "A `char(n)` is a string with its padding as in Debezium, a string without it, or PostgreSQL's text, "
        "of which the JDBC sink makes a column that ignores the padding again.",
        *("padded", "trimmed", "literal"),
    ),
    JSON_HANDLING_MODE := choice(
        "json.handling.mode",
        "A `json`, or a domain over it, is a document as in Debezium, or PostgreSQL's text. "
        "The JDBC sink makes a `json` of that again, and not a `jsonb`, which would reorder its keys.",
        *("document", "literal"),
    ),
    MONEY_FRACTION_DIGITS := Setting(
        "money.fraction.digits", Type.SHORT, "The scale of `money`.", 2, minimum=0, maximum=20
    ),
    UNAVAILABLE_VALUE_PLACEHOLDER := Setting(
        "unavailable.value.placeholder",
        Type.STRING,
        "Stands for an unchanged TOAST value. After `hex:` it is in hexadecimal.",
        "__debezium_unavailable_value",
        aliases=("toasted.value.placeholder",),
        validator=_matches(r"(?s)hex:([0-9a-fA-F]{2})+|(?!hex:).+", "it is empty, or not valid hexadecimal"),
    ),
    POST_PROCESSORS := Setting(
        "post.processors", Type.LIST, "The names of post processors. They re-select TOAST values.", ()
    ),
    POST_PROCESSORS_FAMILY := family(
        "post.processors.*",
        "`NAME.type`, and `NAME.reselect.columns.include.list` or `.exclude.list` with `SCHEMA.TABLE:COLUMN`.",
    ),
    RESELECTOR_FAMILY := family("reselector.*", "The old spelling, for the name `reselector`."),
)
SETTINGS: Final = Definition(*_CONNECTION, *_REPLICATION, *COMMON, *_CAPTURE)
