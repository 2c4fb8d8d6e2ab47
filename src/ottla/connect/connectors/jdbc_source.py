"""Rows of database tables as records, by a column that only grows. Takes a configuration written for Confluent's JDBC
source, and stores offsets in its form, so that either can go on where the other stopped.
"""

import re
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ottla.connect.config.allowed_directories import UNRESTRICTED, AllowedDirectories
from ottla.connect.config.connector_settings import Rule, anything, boolean, is_true, number, only, unsupported
from ottla.connect.connectors import names, required
from ottla.connect.connectors.postgres_database import PostgresDatabase, connect_options
from ottla.connect.connectors.sqlite_database import SqliteDatabase
from ottla.connect.connectors.tables import Database, Table, TableName
from ottla.connect.data import ConfigError, SourceRecord
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

OffsetOf = Callable[[dict[str, Any]], dict[str, Any] | None]

PROTOCOL: Final = "1"
"""Confluent's version of what is stored with an offset."""
INCLUDED: Final = ("table.whitelist", "table.include.list")
EXCLUDED: Final = ("table.blacklist", "table.exclude.list")
WAIT_SECONDS: Final = 0.1
"""How soon to look again for transactions that have to end first."""


def _zone_problem(value: str) -> str | None:
    try:
        ZoneInfo(value)
    except (ZoneInfoNotFoundError, ValueError):
        return f"unknown time zone {value!r}"
    return None


SETTINGS: Final[Mapping[str, Rule]] = {
    "connection.url": anything,
    "connection.user": anything,
    "connection.password": anything,
    # A connector that cannot connect starts again by itself.
    "connection.attempts": number(1),
    "connection.backoff.ms": number(0),
    "dialect.name": only("", "sqlitedatabasedialect", "postgresqldatabasedialect"),
    "mode": only("incrementing"),
    "incrementing.column.name": anything,
    "incrementing.relaxed.monotonic": boolean,
    "validate.non.null": boolean,
    "table.whitelist": anything,
    "table.include.list": anything,
    "table.blacklist": anything,
    "table.exclude.list": anything,
    "table.types": only("table"),
    "schema.pattern": anything,
    "catalog.pattern": unsupported("the connection URL selects the database"),
    "query": unsupported("store its result in a table"),
    "query.suffix": unsupported(),
    "quote.sql.identifiers": only("always"),
    "numeric.mapping": only("none", "precision_only", "best_fit", "best_fit_eager_double"),
    "numeric.precision.mapping": boolean,
    "timestamp.granularity": only("connect_logical"),
    "transaction.isolation.mode": only("default", "read_committed"),
    "db.timezone": _zone_problem,
    "topic.prefix": anything,
    "poll.interval.ms": number(0, 2**31 - 1),
    "batch.max.rows": number(1, 1_000_000),
    "table.poll.interval.ms": number(0),
    # For other modes than incrementing.
    "timestamp.column.name": anything,
    "timestamp.initial": anything,
    "timestamp.delay.interval.ms": number(0),
}


def check(config: Mapping[str, str]) -> list[ConfigError]:
    errors = required(config, "connection.url", "mode", "incrementing.column.name", "topic.prefix")
    if any(config.get(key) for key in INCLUDED) and any(config.get(key) for key in EXCLUDED):
        errors.append(ConfigError(EXCLUDED[0], "tables can be included or excluded, but not both"))
    url = config.get("connection.url", "")
    if url.startswith("jdbc:postgresql:"):
        try:
            connect_options(url.removeprefix("jdbc:"))
        except ConfigError as error:
            errors.append(error)
    elif url and (reason := _sqlite_url_fault(url)):
        errors.append(ConfigError("connection.url", reason))
    return errors


def _sqlite_url_fault(url: str) -> str | None:
    if not url.startswith("jdbc:sqlite:"):
        return "this database is not supported; use jdbc:sqlite:FILE or jdbc:postgresql://HOST:PORT/DATABASE"
    if "?" in url:
        return "parameters in a SQLite URL are not supported; use jdbc:sqlite:FILE"
    if url.endswith(":memory:"):
        return "an in-memory database has no tables to read; use jdbc:sqlite:FILE"
    return None


def files(config: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the files that a task opens, each with the setting that names it."""
    url = config.get("connection.url", "")
    if url.startswith("jdbc:sqlite:"):
        return [("connection.url", url.removeprefix("jdbc:sqlite:"))]
    return []


def open_task(
    config: Mapping[str, str], offset_of: OffsetOf, allowed: AllowedDirectories = UNRESTRICTED
) -> "JdbcSource":
    database = _connect(config, allowed)
    try:
        return JdbcSource(config, database, offset_of)
    except BaseException:
        database.close()
        raise


class JdbcSource:
    """Reads tables in turn."""

    def __init__(self, config: Mapping[str, str], database: Database, offset_of: OffsetOf) -> None:
        self._config = config
        self._database = database
        self._offset_of = offset_of
        self._column = config["incrementing.column.name"]
        self._limit = int(config.get("batch.max.rows", "1000"))
        self._pause = int(config.get("poll.interval.ms", "5000")) / 1000
        self._list_pause = int(config.get("table.poll.interval.ms", "60000")) / 1000
        self._readings: dict[TableName, _Reading] = {}
        self._missing: list[str] = []
        """Names of tables in the configuration that there are not; they are looked for again."""
        self._next_poll = self._next_list = 0.0
        self._list()

    def poll(self) -> list[SourceRecord]:
        if time.monotonic() < self._next_poll:
            return []
        if time.monotonic() >= self._next_list:
            self._list()
        counts, records = [], []
        for name in self._readings:
            rows = self._rows(name)
            records += [self._readings[name].record(row) for row in rows]
            counts.append(len(rows))
        if max(counts, default=0) < self._limit:
            pause = min(self._pause, WAIT_SECONDS) if self._database.waits else self._pause
            self._next_poll = time.monotonic() + pause
        return records

    def close(self) -> None:
        self._database.close()

    def _rows(self, name: TableName) -> Sequence[tuple[Any, ...]]:
        """Return the next rows of a table, with the columns that it had when they were read.

        Columns may change at any time. Rows would lack new ones, and SQLite takes the name of one that is gone for a
        text.
        """
        while True:
            reading = self._readings[name]
            rows = self._database.rows(reading.table, self._column, reading.last, self._limit)
            if not rows or self._database.describe(name).schema == reading.table.schema:
                return rows
            self._readings[name] = self._reading(name)

    def _list(self) -> None:
        """Look which tables there are."""
        self._next_list = time.monotonic() + self._list_pause
        chosen, missing = chosen_tables(self._config, self._database.tables())
        self._readings = {name: self._reading(name) for name in chosen}
        if missing != self._missing:
            self._missing = missing
            if missing:
                log.warning("some configured tables do not exist; reading the others", tables=missing)

    def _reading(self, name: TableName) -> "_Reading":
        """Return how to go on with a table, with the columns that it has now."""
        table = self._database.describe(name)
        self._check_column(table)
        known = self._readings.get(name)
        partition, last = (known.partition, known.last) if known is not None else self._stored(name)
        return _Reading(table, self._column, self._config["topic.prefix"], partition, last)

    def _check_column(self, table: Table) -> None:
        schema = dict(table.schema.fields).get(self._column)
        if schema is None:
            reason = f"table {table.name.short} has no column {self._column!r}"
        elif schema.type in ("string", "boolean", "float", "double") or schema.name not in (None, _DECIMAL):
            reason = f"the column of table {table.name.short} is not of an integer type"
        elif schema.optional and is_true(self._config, "validate.non.null", default=True):
            reason = (
                f"the column of table {table.name.short} is nullable, and rows with NULL are never read: declare it "
                "NOT NULL, or set validate.non.null=false"
            )
        else:
            return
        raise ConfigError("incrementing.column.name", reason)

    def _stored(self, name: TableName) -> tuple[dict[str, Any], int]:
        """Return under which partition the offset of a table is stored, and the last number that was read."""
        # Older drivers of Java leave the database out of the name; the oldest connectors had the table alone.
        forms = [{"protocol": PROTOCOL, "table": ".".join(name.parts[start:])} for start in range(len(name.parts))][:2]
        for partition in forms:
            found = self._offset_of(partition)
            if found is not None:
                return partition, int(found["incrementing"])
        oldest = self._offset_of({"table": name.short})
        return forms[0], -1 if oldest is None else int(oldest["incrementing"])


_DECIMAL: Final = "org.apache.kafka.connect.data.Decimal"


class _Reading:
    """One table, and the last number that was read of it."""

    def __init__(self, table: Table, column: str, prefix: str, partition: dict[str, Any], last: int) -> None:
        self.table = table
        self.partition = partition
        self.last = last
        self._schema = table.schema
        self._topic = prefix + table.name.short
        self._place = next(number for number, one in enumerate(table.columns) if one.name == column)

    def record(self, row: tuple[Any, ...]) -> SourceRecord:
        value = {}
        for column, found in zip(self.table.columns, row, strict=True):
            try:
                value[column.name] = found if found is None or column.change is None else column.change(found)
            except (ValueError, TypeError, ArithmeticError) as error:
                raise ValueError(
                    f"table {self.table.name.short}, row {row[self._place]}: column {column.name} holds a value that "
                    f"does not match its type: {error}"
                ) from None
        self.last = int(row[self._place])
        return SourceRecord(
            topic=self._topic,
            value=value,
            value_schema=self._schema,
            partition=self.partition,
            offset={"incrementing": self.last},
        )


def chosen_tables(config: Mapping[str, str], tables: Sequence[TableName]) -> tuple[list[TableName], list[str]]:
    """Return the tables that a configuration means, and the names of those that there are not.

    Raises ``ConfigError`` for a name that may mean several, and if there is none of the named tables.
    """
    pattern = config.get("schema.pattern")
    if pattern is not None:
        likeness = re.escape(pattern).replace("%", ".*").replace("_", ".")
        tables = [name for name in tables if len(name.parts) < 2 or re.fullmatch(likeness, name.parts[-2])]
    included = next((config[key] for key in INCLUDED if config.get(key)), None)
    if included is None:
        excluded = names(next((config[key] for key in EXCLUDED if config.get(key)), ""))
        return [name for name in tables if not any(name.matches(one) for one in excluded)], []
    chosen, missing = [], []
    for wanted in names(included):
        found = [name for name in tables if name.matches(wanted)]
        if len(found) > 1:
            raise ConfigError(
                INCLUDED[0], f"{wanted!r} is ambiguous: it matches {', '.join(name.full for name in found)}"
            )
        if not found:
            missing.append(wanted)
        chosen += found
    if missing and not chosen:
        raise ConfigError(INCLUDED[0], f"table {' or '.join(map(repr, missing))} does not exist")
    return chosen, missing


def _connect(config: Mapping[str, str], allowed: AllowedDirectories) -> Database:
    url = config["connection.url"].removeprefix("jdbc:")
    mapping = config.get("numeric.mapping", "").lower()
    if not mapping:
        mapping = "precision_only" if is_true(config, "numeric.precision.mapping") else "none"
    zone = ZoneInfo(config.get("db.timezone", "UTC"))
    if url.startswith("sqlite:"):
        path = allowed.resolve(url.removeprefix("sqlite:"))
        return SqliteDatabase(str(path), numeric_mapping=mapping, zone=zone)
    user, password = config.get("connection.user"), config.get("connection.password")
    return PostgresDatabase(url, user, password, numeric_mapping=mapping, zone=zone)
