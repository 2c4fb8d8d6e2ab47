"""Which tables a record goes to, and what it does there."""

from collections.abc import Collection
from enum import Enum, auto
from functools import lru_cache
from typing import Any

from msgspec import Struct

from ottla.connect.api import DataType, SinkRecord, Values
from ottla.connect.connectors.changes.case_conflicts import CaseConflicts
from ottla.connect.connectors.changes.events import read_event
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER, Placeholders
from ottla.connect.connectors.iceberg.settings import (
    CDC_FIELD,
    DYNAMIC,
    ROUTE_FIELD,
    TABLES,
    check_table_name,
    replaces_nulls,
    replaces_rows,
    route_regex,
    unwraps_deletes_to_tombstones,
)
from ottla.formats.java.regex import compile_pattern
from ottla.formats.types.conversion import Convert, with_defaults
from ottla.formats.types.debezium import CDC_STRUCT, TRUNCATE


class UnfitRecordError(ValueError):
    """A record cannot become a row. Any other failure is the table's, and is not subject to the error policy."""


class UnusableNameError(Exception):
    """A captured table has a name that no Iceberg table can have. Its records wait, and other tables continue."""

    def __init__(self, route: str, reason: str) -> None:
        super().__init__(f"{reason}: write its topic with a connector of its own that names the table in {TABLES}")
        self.route = route


class Operation(Enum):
    """What a record does to a table."""

    INSERT = auto()
    REPLACE = auto()
    PATCH = auto()
    """Replace the row, except for the columns that are ``UNCHANGED``."""
    DELETE = auto()
    TRUNCATE = auto()


class Change(Struct, frozen=True, kw_only=True, gc=False):
    """A record as a change to a table."""

    operation: Operation
    value: dict[str, Any] | None = None
    """None for a truncate, and for a delete that has only the key."""
    schema: DataType | None = None
    key: Any = None
    key_schema: DataType | None = None
    is_captured: bool = False
    """True for a row of a change event, of which the table has to keep every column."""
    is_optional: bool = False
    """True for a tombstone that need not identify a row, because a delete event may have preceded it."""


class Router:
    """Reads the fields of a record that are instructions. Raises ``UnfitRecordError`` and ``UnusableNameError``."""

    def __init__(self, config: Values, topics: Collection[str]) -> None:
        self._case_conflicts = CaseConflicts(topics)
        self._config = config
        self._tables: list[str] = list(dict.fromkeys(config[TABLES]))
        self._patterns = {
            table: compile_pattern(regex) for table in self._tables if (regex := route_regex(config, table)) is not None
        }
        self._replaces_rows = replaces_rows(config)
        self._deletes_are_tombstones = unwraps_deletes_to_tombstones(config)
        self._placeholders = Placeholders(config[PLACEHOLDER])
        self._captured_tables: dict[tuple[str, str], set[str]] = {}
        """Those that DebeziumTransform has named, by topic and by the name of the key's schema."""
        self._defaults = lru_cache(maxsize=256)(self._compile_defaults)

    def route(self, record: SinkRecord, *, marks_unchanged: bool = True) -> tuple[Change, list[str]] | None:
        """Return a record's change and the names of its tables, or None if it changes nothing."""
        value = record.value
        if value is None:
            return self._tombstone(record) if self._replaces_rows else None
        if not isinstance(value, dict):
            raise UnfitRecordError(f"the value is {type(value).__name__}, not a struct or a JSON object")
        if self._replaces_rows:
            if (change := self._replacement(record, marks_unchanged=marks_unchanged)) is None:
                return None
            tables = self._tables_of(record, value, is_captured=change.is_captured)
            if CDC_STRUCT in value and (origin := _origin(record)) is not None:
                self._captured_tables.setdefault(origin, set()).update(tables)
            return change, tables
        if _is_truncate(value):
            return None
        value = self._with_defaults(value, record.value_schema)
        change = Change(operation=Operation.INSERT, value=value, schema=record.value_schema)
        return change, self._tables_of(record, value, is_captured=False)

    def lacks_table(self, record: SinkRecord) -> bool:
        """Return True for a tombstone whose table its topic's events name, if none of those has been routed."""
        origin = _origin(record) if record.value is None and self._config[ROUTE_FIELD] and self._replaces_rows else None
        return origin is not None and origin not in self._captured_tables

    def _tombstone(self, record: SinkRecord) -> tuple[Change, list[str]] | None:
        if self._config[ROUTE_FIELD]:
            if self._deletes_are_tombstones:
                raise UnfitRecordError(
                    f"a delete became a tombstone, which has no field {self._config[ROUTE_FIELD]} to select its table: "
                    f"use DebeziumTransform, or unwrap with delete.tombstone.handling.mode=rewrite and set {CDC_FIELD}"
                )
            # Compaction keeps only the tombstone of a delete.
            origin = _origin(record)
            tables = list(self._captured_tables.get(origin, ())) if origin else []
            delete = Change(operation=Operation.DELETE, key=record.key, key_schema=record.key_schema, is_optional=True)
            return (delete, tables) if len(tables) == 1 else None
        is_optional = not self._deletes_are_tombstones and (record.key is None or bool(self._config[CDC_FIELD]))
        change = Change(
            operation=Operation.DELETE, key=record.key, key_schema=record.key_schema, is_optional=is_optional
        )
        return change, self._tables

    def _replacement(self, record: SinkRecord, *, marks_unchanged: bool) -> Change | None:
        cdc_field = self._config[CDC_FIELD]
        try:
            # Without a cdc-field, a row that is marked as deleted is kept with its marker: a soft delete.
            event = read_event(record, markers=bool(cdc_field))
        except ValueError as error:
            raise UnfitRecordError(str(error)) from None
        if event is None:
            return None
        if event.operation == "truncate" or _is_truncate(record.value):
            return Change(operation=Operation.TRUNCATE, is_captured=True)
        row = event.row
        code = cdc_field and _text_at(record.value, cdc_field)
        if event.operation == "delete" or (code and code.lstrip().startswith(("D", "d"))):
            operation = Operation.DELETE
        elif isinstance(row, dict):
            plain = self._with_defaults(row, event.schema)
            row = self._placeholders.mark(plain, event.schema) if marks_unchanged else plain
            # An insert replaces too: a snapshot that is taken again repeats rows as inserts.
            operation = Operation.REPLACE if row is plain else Operation.PATCH
        else:
            raise UnfitRecordError("the change event has no row")
        is_captured = event.source is not None or CDC_STRUCT in record.value or _is_debezium_row(event.schema)
        return Change(
            operation=operation,
            value=row,
            schema=event.schema,
            key=record.key,
            key_schema=record.key_schema,
            is_captured=is_captured,
        )

    def _with_defaults(self, value: dict[str, Any], schema: DataType | None) -> dict[str, Any]:
        fill = None if schema is None else self._defaults(schema)
        return value if fill is None else dict(fill(value))

    def _compile_defaults(self, schema: DataType) -> Convert | None:
        is_captured = any(map(_is_debezium_row, schema.walk())) or schema.field(CDC_STRUCT) is not None
        return with_defaults(schema) if replaces_nulls(self._config, is_captured=is_captured) else None

    def _tables_of(self, record: SinkRecord, value: dict[str, Any], *, is_captured: bool) -> list[str]:
        """Return the names of a record's tables. There are none if its route field is null or matches no pattern."""
        if not (route_field := self._config[ROUTE_FIELD]):
            return self._tables
        route = _text_at(value, route_field)
        if route is None:
            return []
        if not self._config[DYNAMIC]:
            return [table for table, pattern in self._patterns.items() if pattern.fullmatch(route)]
        try:
            check_table_name(route.lower())
        except ValueError as error:
            if is_captured:
                raise UnusableNameError(route, str(error)) from None
            raise UnfitRecordError(f"field {self._config[ROUTE_FIELD]}: {error}") from None
        if is_captured and (conflict := self._case_conflicts.conflict(record, route)):
            raise UnusableNameError(route, conflict)
        return [route.lower()]


def _origin(record: SinkRecord) -> tuple[str, str] | None:
    """Return what tells the captured table of a record from others, even if it is a tombstone."""
    name = None if record.key_schema is None else record.key_schema.name
    return (record.topic_partition.topic, name) if name is not None and name.endswith(".Key") else None


def _is_truncate(value: dict[str, Any]) -> bool:
    """Return True for a truncate event after DebeziumTransform. In any other cdc-field, `T` may mean anything."""
    return len(value) == 1 and _text_at(value, f"{CDC_STRUCT}.op") == TRUNCATE


def _is_debezium_row(schema: DataType | None) -> bool:
    return schema is not None and (schema.name or "").endswith(".Value")


def _text_at(value: Any, path: str) -> str | None:
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    if isinstance(value, bool):
        return str(value).lower()
    return None if value is None else str(value)
