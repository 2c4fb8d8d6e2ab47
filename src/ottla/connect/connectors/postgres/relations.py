"""A table in the stream. Names and types come from the WAL; only nullability, defaults and the key need the catalog."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import md5
from typing import Any, Final
from uuid import UUID

import msgspec
import psycopg
from msgspec.structs import replace

from ottla.connect.connectors.debezium.tables import Column, ConversionError, Row
from ottla.connect.connectors.postgres.catalog import Attribute
from ottla.connect.connectors.postgres.connection import TABLE_ERRORS, identifier, literal, row_of
from ottla.connect.connectors.postgres.database import Database
from ottla.connect.connectors.postgres.literals import parse_array
from ottla.connect.connectors.postgres.pgoutput import Relation
from ottla.connect.connectors.postgres.tracking.topics import Topics

Tuple = list[str | None]

# The rows of a table that inherits from this one may have the same keys.
_FROM: Final = "SELECT CASE relkind WHEN 'p' THEN '' ELSE 'ONLY ' END || oid::regclass FROM pg_class WHERE oid = {oid}"


class _EnumColumn(msgspec.Struct, frozen=True, kw_only=True):
    index: int
    type_oid: int
    is_array: bool
    recorded: set[str]


class StreamedTable:
    """One version of a captured table."""

    def __init__(self, database: Database, topics: Topics, relation: Relation) -> None:
        self.relation = relation
        self._database = database
        self._topics = topics
        self._names = [attribute.name for attribute in relation.attributes]
        with suppress(TimeoutError):  # The WAL alone describes the table well enough to go on.
            database.wait_for_streamed_changes(seconds=1)
        current = {attribute.name: attribute for attribute in database.catalog.attributes(relation.oid)}
        self._attributes = [
            _merged(attribute, current.get(attribute.name), relation) for attribute in relation.attributes
        ]
        current_key = database.catalog.key(relation.oid)
        self._key = _key(relation, current_key, current)
        is_outdated = not current or not set(current_key).issubset(self._names)
        if not self._key and is_outdated and relation.identity == "f":
            # With this identity the WAL does not say which columns are the key, and the catalogs no longer do.
            self._key = topics.last_key(relation.oid, self._names)
        self.schema = database.schema(relation.id, self._attributes, self._key)
        self.logs_key = all(self._names[index] in relation.identity_columns for index in self.schema.key_indexes)
        """Whether the old row of an update or a delete has the columns of the event key."""
        self.has_table_key = [self._names[index] for index in self.schema.key_indexes] == self._key
        """False if ``message.key.columns`` has chosen another event key."""
        self.has_deferrable_key = database.catalog.has_deferrable_key(relation.oid)
        self.enum_columns = list(self._find_enum_columns())
        self._is_reselected = database.options.is_reselected
        self._version = object()
        """Tells its rows from those before DDL or a change of the publication, which the server describes anew."""
        topics.record_events(relation.oid, self.schema)
        if relation.identity == "f":
            topics.record_full_identity(relation.id)

    def lacks_key(self, old_values: Tuple) -> bool:
        """Return True if the replica identity, which may be a partition's own, has left the event key out of a row."""
        for index in self.schema.key_indexes:
            if old_values[index] is None:
                attribute = self._attributes[index]
                if attribute.not_null or attribute.name not in self.relation.identity_columns:
                    return True
        return False

    def record_labels(self, values: Tuple) -> None:
        """Record the enum labels of a row. One may be added and renamed before the catalogs are inspected."""
        for column in self.enum_columns:
            text = values[column.index]
            if text is None or text in column.recorded:
                continue
            for label in _labels(text) if column.is_array else (text,):
                self._topics.record_label(self.relation.id, column.type_oid, label)
            if not column.is_array:
                column.recorded.add(text)

    def decode(self, values: Tuple) -> tuple[Row | None, Row]:
        """Decode a complete row. Raises ``ConversionError``."""
        try:
            return self.schema.decode(values)
        except ConversionError:
            # A null in a required column means that it became NOT NULL after this change.
            pairs = zip(self._attributes, values, strict=True)
            relaxed = [replace(attribute, not_null=False) if value is None else attribute for attribute, value in pairs]
            if relaxed == self._attributes:
                raise
            self._attributes = relaxed
            self.schema = self._database.schema(self.relation.id, relaxed, self._key)
            return self.schema.decode(values)

    def decode_toasted(
        self, values: Tuple, unchanged: Sequence[int], *, is_moved: bool
    ) -> tuple[Row | None, Row, list[str]]:
        """Decode a row that lacks unchanged TOAST values. Also return the fields that have no real value.

        A value is re-selected if that is configured, if its type has no placeholder, or if no consumer may have it:
        the row ``is_moved`` to another key or into the publication's row filter, or no snapshot has had it.
        """
        schema = self.schema
        text = self._database.options.placeholder
        row_name = (self._version, *(values[self._names.index(name)] for name in self._key))
        is_unknown = is_moved or self._topics.may_lack_row(schema.id, row_name)
        placeholders = {index: _placeholder(schema.used[index], text) for index in unchanged if index in schema.used}
        wanted = [
            index
            for index, placeholder in placeholders.items()
            if is_unknown or placeholder is None or self._is_reselected(f"{schema.id}:{self._names[index]}")
        ]
        found = self._reselect(values, wanted, is_unknown=is_unknown)
        if is_unknown and len(found) < len(wanted) and self._has_lost_its_name():
            # The topic gets no later event of this row, for which a sink that lacks it would wait.
            found = dict.fromkeys(wanted) | found
            self._topics.record_loss(schema.id, "a large value could not be read, because the table is gone")
        for index, value in found.items():
            values[index] = value
            del placeholders[index]
        key, row = schema.decode(values, partial=True)
        if is_unknown and self._key and not placeholders:
            self._topics.record_complete_row(row_name)
        absent = {
            schema.field_names[index]: value for index, value in placeholders.items() if index in schema.field_names
        }
        row.update((name, value) for name, value in absent.items() if value is not None)
        return key, row, list(absent)

    def _has_lost_its_name(self) -> bool:
        """Return True if the table has been dropped or renamed since this version."""
        current = self._database.catalog.table(self.relation.id)
        return current is None or current.oid != self.relation.oid

    def _find_enum_columns(self) -> Iterator[_EnumColumn]:
        for index in self.schema.used:
            type_oid = self._attributes[index].type_oid
            sql_type = self._database.catalog.type(type_oid)
            if (sql_type.element or sql_type).labels is not None:
                yield _EnumColumn(index=index, type_oid=type_oid, is_array=sql_type.element is not None, recorded=set())

    def _reselect(self, values: Tuple, wanted: Sequence[int], *, is_unknown: bool) -> dict[int, str | None]:
        """Return the current values of columns, by index; none if the row is gone."""
        key = [values[self._names.index(name)] for name in self._key]
        if not wanted or not key or None in key:
            return {}
        database = self._database
        current = {attribute.name: attribute.type_oid for attribute in database.catalog.attributes(self.relation.oid)}
        existing = [index for index in wanted if self._names[index] in current]
        dropped: dict[int, str | None] = {}
        if is_unknown and current and len(existing) < len(wanted):
            # No event will ever have these values, and a sink that lacks the row would wait for them.
            dropped = dict.fromkeys(index for index in wanted if index not in existing)
            self._topics.record_loss(self.relation.id, "a large value could not be read, because its column is gone")
        if not existing:
            return dropped
        columns = [self._names[index] for index in existing]
        needed = (attribute for attribute in self._attributes if attribute.name in (*columns, *self._key))
        if any(current.get(attribute.name) != attribute.type_oid for attribute in needed):
            self._topics.record_loss(self.relation.id, "a large value could not be read, because a column has changed")
            return dropped
        database.wait_for_streamed_changes()
        table = database.connection.value(_FROM.format(oid=self.relation.oid))
        condition = f"{row_of(map(identifier, self._key))} = {row_of(literal(value or '') for value in key)}"
        try:
            _, rows = database.connection.query_text(
                f"SELECT {', '.join(map(identifier, columns))} FROM {table} WHERE {condition}"
            )
        except (*TABLE_ERRORS, psycopg.errors.DeadlockDetected) as error:
            # The stream goes on. The backfill waits for the privilege, and the status has the fix.
            self._topics.record_loss(self.relation.id, f"a large value could not be read: {error.diag.message_primary}")
            return dropped
        return dropped | dict(zip(existing, rows[0], strict=True)) if rows else dropped


def _labels(array: str) -> list[str]:
    try:
        return [label for label in parse_array(array) if label is not None]
    except ValueError:  # The event has no value for it either.
        return []


def _merged(logged: Attribute, current: Attribute | None, relation: Relation) -> Attribute:
    is_key = relation.identity != "f" and logged.name in relation.identity_columns
    if current is None:
        return replace(logged, not_null=is_key)
    default = current.default if current.type_oid == logged.type_oid else None
    return replace(logged, not_null=current.not_null or is_key, default=default)


def _key(relation: Relation, current: list[str], attributes: Mapping[str, Attribute]) -> list[str]:
    """Return the key that the table had, as far as the WAL tells, in the order of the ``current`` one."""
    names = {attribute.name for attribute in relation.attributes}
    logged = relation.identity_columns
    if any(name not in names and name in attributes and attributes[name].generated for name in current):
        return []  # The other columns of the key are not unique.
    if relation.identity == "d" and logged and set(logged) != set(current):
        return logged
    if current and names.issuperset(current):
        return current
    return logged if relation.identity == "i" else []


def _placeholder(column: Column, text: str) -> Any:
    """Return what stands for an unchanged value of a column, or None if its type has nothing for that."""
    data = bytes.fromhex(text[4:]) if text.startswith("hex:") else text.encode()
    text = data.decode(errors="replace")
    schema = column.type.schema
    if column.type_name == "hstore":
        return {text: text} if schema.kind == "map" else msgspec.json.encode({text: text}).decode()
    if schema.kind != "array":
        return {"string": text, "bytes": data}.get(schema.kind)
    if schema.item.name == "io.debezium.data.Uuid":
        return [str(UUID(bytes=md5(data, usedforsecurity=False).digest(), version=3))]
    return {"string": [text], "bytes": [data], "int32": list(data), "int64": list(data)}.get(schema.item.kind)
