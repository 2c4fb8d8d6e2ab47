"""The settings of the Iceberg sink, and the options of each table that follow from them."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api import ConfigError, Definition, Setting, Type, Values
from ottla.connect.api.connector_settings import TRANSFORM_ALIASES, TRANSFORMS_FAMILY
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER
from ottla.connect.connectors.iceberg.catalog_settings import CATALOG_SETTINGS
from ottla.formats.java.regex import compile_pattern
from ottla.settings.setting import family, group, ignored
from ottla.settings.values import parse_list

_PER_TABLE: Final = "iceberg.table."
_TABLE_NAME: Final = re.compile(r"[\w-]{1,255}(\.[\w-]{1,255}){1,8}")
_TERM: Final = re.compile(r"(year|month|day|hour)s?\(([^(),]+)\)|(bucket|truncate)\(([^(),]+),([^(),]+)\)|[^(),]+")
_OLD_SUFFIXES: Final = {"route-regex": "routeRegex", "id-columns": "idColumns", "partition-by": "partitionBy"}
_NOT_A_TABLE_PROPERTY: Final = re.compile(r".*[.-]impl|(s3|gcs|adls|hdfs|client)\..*")
"""pyiceberg also reads a table's properties to choose classes and to configure its file system."""
_WRITABLE: Final = {"write.format.default": ("parquet",), "format-version": ("1", "2")}


class PartitionTerm(Struct, frozen=True):
    """A field of a partition spec."""

    column: str
    transform: str = "identity"
    width: int | None = None
    """The number of buckets, or the length to truncate to."""


class TableOptions(Struct, frozen=True, kw_only=True):
    """How to write one table."""

    branch: str
    id_columns: tuple[str, ...]
    partition_by: tuple[PartitionTerm, ...]
    auto_create: bool
    create_properties: Mapping[str, str]
    write_properties: Mapping[str, str]
    evolve: bool
    force_optional: bool
    case_insensitive: bool
    replaces_rows: bool
    instructions: frozenset[str]
    """The top-level fields that have the route or the operation. They need no column."""

    def fold(self, name: str) -> str:
        """Return the form in which the names of fields and columns are compared."""
        return name.lower() if self.case_insensitive else name


def check_table_name(name: str) -> None:
    """Raise ``ValueError`` unless the name is safe as part of a path."""
    if not _TABLE_NAME.fullmatch(name):
        raise ValueError(f"{name[:100]!r} is not a table name: expected NAMESPACE.TABLE of letters, digits, _ and -")


def partition_terms(text: str) -> tuple[PartitionTerm, ...]:
    """Parse a list such as ``region, day(ts), bucket(id, 16)``. Raises ``ValueError``."""
    terms = []
    for term in filter(None, map(str.strip, re.split(r",(?![^()]*\))", text))):
        match = _TERM.fullmatch(term)
        if match is None or (match[3] and not (match[5].strip().isdecimal() and 0 < int(match[5]) < 2**31)):
            raise ValueError(
                f"{term!r} is not a column, year(c), month(c), day(c), hour(c), bucket(c, n) or truncate(c, n)"
            )
        column = (match[2] or match[4] or term).strip()
        terms.append(PartitionTerm(column, match[1] or match[3] or "identity", int(match[5]) if match[3] else None))
    return tuple(terms)


def _flag(name: str, documentation: str, *aliases: str, default: bool = False) -> Setting[bool]:
    return Setting(name, Type.BOOLEAN, documentation, default=default, aliases=aliases)


SETTINGS: Final = Definition(
    *group(
        "Tables",
        TABLES := Setting(
            "iceberg.tables",
            Type.LIST,
            "The tables to write, as `NAMESPACE.TABLE`.",
            default=(),
            validator=lambda names: list(map(check_table_name, names)),
            importance="HIGH",
        ),
        ROUTE_FIELD := Setting(
            f"{TABLES}.route-field",
            Type.STRING,
            "The field that selects a record's tables, with dots for a nested one.",
            aliases=(f"{TABLES}.routeField",),
        ),
        DYNAMIC := _flag(
            f"{TABLES}.dynamic-enabled", "The route field has the name of the table.", f"{TABLES}.dynamic.enabled"
        ),
        TABLE_FAMILY := family(
            f"{_PER_TABLE}*",
            "For one table: `NAME.route-regex`, which the route field must match, and `NAME.commit-branch`, "
            "`NAME.id-columns` and `NAME.partition-by`, which replace the defaults.",
        ),
        DEFAULT_COMMIT_BRANCH := Setting(
            f"{TABLES}.default-commit-branch", Type.STRING, "The branch to commit to.", default="main"
        ),
        DEFAULT_ID_COLUMNS := Setting(
            f"{TABLES}.default-id-columns",
            Type.STRING,
            "The columns that identify a row. Otherwise the table's identifier fields, or the fields of the key.",
            default="",
        ),
        UPSERT := _flag(
            f"{TABLES}.upsert-mode-enabled",
            "A record replaces the row with its ID, and a tombstone deletes it.",
            f"{TABLES}.upsertModeEnabled",
        ),
        CDC_FIELD := Setting(
            f"{TABLES}.cdc-field",
            Type.STRING,
            "The field with the operation: `D` deletes the row with the record's ID, and any other replaces it.",
            aliases=(f"{TABLES}.cdcField",),
        ),
        PLACEHOLDER,
        WRITE_PROPS_FAMILY := family(f"{TABLES}.write-props.*", "Table properties to override while writing."),
        INTERVAL := Setting(
            "iceberg.control.commit.interval-ms",
            Type.INT,
            "How long a task gathers records before it commits them.",
            default=300_000,
            minimum=0,
            aliases=("iceberg.control.commitIntervalMs",),
            importance="HIGH",
        ),
    ),
    *group(
        "Schemas",
        AUTO_CREATE_ENABLED := _flag(
            f"{TABLES}.auto-create-enabled", "Create missing tables and namespaces.", f"{TABLES}.autoCreateEnabled"
        ),
        AUTO_CREATE_PROPS_FAMILY := family(f"{TABLES}.auto-create-props.*", "The properties of new tables."),
        DEFAULT_PARTITION_BY := Setting(
            f"{TABLES}.default-partition-by",
            Type.STRING,
            "The partition spec of new tables, such as `region, day(ts), bucket(id, 16)`.",
            default="",
            validator=partition_terms,
        ),
        EVOLVE := _flag(
            f"{TABLES}.evolve-schema-enabled",
            "Add columns, widen them and make them optional. Otherwise a field without a column is left out, or in a "
            "change event is an error.",
            f"{TABLES}.evolveSchemaEnabled",
        ),
        SCHEMA_FORCE_OPTIONAL := _flag(
            f"{TABLES}.schema-force-optional", "Create all columns as optional, except for ID columns."
        ),
        SCHEMA_CASE_INSENSITIVE := _flag(f"{TABLES}.schema-case-insensitive", "Match fields to columns in any case."),
        _REPLACE_NULL := _flag(
            f"{TABLES}.replace-null-with-default",
            "Write a field's default instead of null. In change events and upserts, only if it is set explicitly.",
            default=True,
        ),
    ),
    *CATALOG_SETTINGS,
    *ignored(
        "iceberg.control.*, iceberg.kafka.*, iceberg.connect.group-id, iceberg.coordinator.*, "
        "iceberg.coordinator-executor-keep-alive-timeout-ms",
        "each task commits for itself, without a coordinator or a control topic",
    ),
)


def table_options(config: Values, table: str) -> TableOptions:
    """Return the options of a table, from a valid configuration."""

    def setting(default: Setting[str]) -> str:
        given = _table_setting(config, table, default.name.removeprefix(f"{TABLES}.default-"))
        return (config[default] if given is None else given).strip()

    return TableOptions(
        branch=setting(DEFAULT_COMMIT_BRANCH) or "main",
        id_columns=tuple(parse_list(setting(DEFAULT_ID_COLUMNS))),
        partition_by=partition_terms(setting(DEFAULT_PARTITION_BY)),
        auto_create=config[AUTO_CREATE_ENABLED],
        create_properties=config[AUTO_CREATE_PROPS_FAMILY],
        write_properties=config[WRITE_PROPS_FAMILY],
        evolve=config[EVOLVE],
        force_optional=config[SCHEMA_FORCE_OPTIONAL],
        case_insensitive=config[SCHEMA_CASE_INSENSITIVE],
        replaces_rows=replaces_rows(config),
        instructions=frozenset(path.partition(".")[0] for path in (config[ROUTE_FIELD], config[CDC_FIELD]) if path),
    )


def replaces_rows(config: Values) -> bool:
    """Return True if the tables have one row for each ID, instead of one for each record."""
    return bool(config[UPSERT] or config[CDC_FIELD])


def replaces_nulls(config: Values, *, is_captured: bool) -> bool:
    """Return True if a field's default is written instead of null. In the row of a table, that null is SQL's NULL."""
    return config[_REPLACE_NULL] and (_REPLACE_NULL in config or not (is_captured or replaces_rows(config)))


def unwraps_deletes_to_tombstones(config: Values) -> bool:
    """Return True if an unwrap transform leaves no other notice of a delete than a tombstone."""
    for alias in config[TRANSFORM_ALIASES]:
        prefix = f"{alias}."
        settings = config[TRANSFORMS_FAMILY].items()
        given = {name.removeprefix(prefix): value for name, value in settings if name.startswith(prefix)}
        if str(given.get("type")).strip().endswith(("ExtractNewRecordState", "UnwrapFromEnvelope")):
            mode = given.get("delete.tombstone.handling.mode") or given.get("delete.handling.mode") or ""
            return not mode.strip().lower().startswith("rewrite")
    return False


def route_regex(config: Values, table: str) -> str | None:
    """Return the pattern that selects the records of a table."""
    return _table_setting(config, table, "route-regex")


def table_errors(config: Values) -> Iterator[ConfigError]:
    """Yield the errors in the choice of tables and in the families of settings."""
    if bool(config[TABLES]) == config[DYNAMIC]:
        yield ConfigError(TABLES.name, f"set exactly one of {TABLES} and {DYNAMIC}")
    if config[DYNAMIC] and not config[ROUTE_FIELD]:
        yield ConfigError(ROUTE_FIELD.name, f"{DYNAMIC} needs this setting")
    for table in config[TABLES]:
        if config[ROUTE_FIELD] and route_regex(config, table) is None:
            yield config.error(ROUTE_FIELD, f"{table} would get no records: set {_PER_TABLE}{table}.route-regex")
    families = {
        TABLE_FAMILY: _check_table_setting,
        AUTO_CREATE_PROPS_FAMILY: _check_property,
        WRITE_PROPS_FAMILY: _check_property,
    }
    for setting, check in families.items():
        for name, value in config[setting].items():
            try:
                check(config, name, value)
            except ValueError as error:
                yield ConfigError(f"{setting.prefix}{name}", str(error))


def _table_setting(config: Values, table: str, suffix: str) -> str | None:
    given: Mapping[str, str] = config[TABLE_FAMILY]
    return given.get(f"{table}.{suffix}", given.get(f"{table}.{_OLD_SUFFIXES.get(suffix)}"))


def _check_table_setting(config: Values, name: str, value: Any) -> None:
    table, _, suffix = name.rpartition(".")
    if config[TABLES] and table not in config[TABLES]:
        raise ValueError(f"{table} is not listed in {TABLES}")
    match suffix:
        case "route-regex" | "routeRegex":
            if not config[ROUTE_FIELD]:
                raise ValueError(f"this setting needs {ROUTE_FIELD}")
            compile_pattern(value)
        case "partition-by" | "partitionBy":
            partition_terms(value)
        case _ if suffix not in ("commit-branch", "id-columns", "idColumns"):
            raise ValueError("unknown setting: a table has route-regex, commit-branch, id-columns and partition-by")


def _check_property(_config: Values, name: str, value: Any) -> None:
    if _NOT_A_TABLE_PROPERTY.fullmatch(name):
        raise ValueError("table properties that name a class or configure the storage are not supported")
    if name in _WRITABLE and value.lower() not in _WRITABLE[name]:
        raise ValueError(f"only {' or '.join(_WRITABLE[name])} is supported")
