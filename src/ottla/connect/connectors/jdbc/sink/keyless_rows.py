"""Deleting rows by all of their values, in the copy of a table without a key.

The sink's own table gets an index at its first delete, so that not each one scans it. The index is dropped before
anything that it could hinder, such as a change of a column's type, and the next delete creates it again.
"""
# ruff: noqa: S608 - names are quoted, and values are the driver's literals

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.databases.model import Column, Database, Table
from ottla.connect.connectors.jdbc.sink.alterations import execute_ddl
from ottla.connect.connectors.jdbc.sink.encoding.fitting import MisfitError
from ottla.connect.connectors.jdbc.sink.evolution import is_own
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import digest
from ottla.connect.connectors.jdbc.sink.session import Session

_WITHOUT_EQUALITY: Final = ("json", "xml")
"""PostgreSQL's types that keep their text, and cannot be compared otherwise."""
_INDEXED_FAMILIES: Final = ("integer", "decimal", "float", "boolean", "date", "time", "timestamp", "instant", "text")
_INDEXED_COLUMNS_MAX: Final = 16
_MYSQL_INDEXED_CHARACTERS: Final = 640
"""In all columns together. A key has at most 3,072 bytes."""


def delete_rows(session: Session, changes: Sequence[Change]) -> int:
    """Delete one equal row for each change, and return how many were found."""
    database = session.database
    table = session.destinations.find(changes[0].table)
    assert table is not None
    encoder = session.destinations.encoder(table, changes[0].layout, "insert")
    indexed = _indexed_columns(table, {field.name.lower() for field in changes[0].layout.fields})
    conditions: Counter[str] = Counter()
    for change in changes:
        try:
            row = encoder.encode(change)
        except MisfitError, ValueError:  # The table cannot have such a row.
            continue
        pairs = list(zip(row.statement.columns, row.values, strict=True))
        terms = [_equals(database, column, value) for column, value in pairs]
        terms += [_lookup(database, *pair) for pair in pairs if pair[0].family == "text" and pair[0] in indexed]
        conditions[" AND ".join(terms)] += 1
    total = 0
    for condition, count in conditions.items():
        if database.dialect == "mysql":
            database.execute(f"DELETE FROM {table.sql} WHERE {condition} LIMIT {count}")
            ((deleted,),) = database.execute("SELECT row_count()")
        else:
            place = "(tableoid, ctid)" if database.dialect == "postgres" else "rowid"
            found = f"SELECT {place.strip('()')} FROM {table.sql} WHERE {condition} LIMIT {count}"
            deleted = len(database.execute(f"DELETE FROM {table.sql} WHERE {place} IN ({found}) RETURNING 1"))
        total += deleted
    return total


def create_index(database: Database, table: Table, example: Change) -> None:
    """Create the index for deletes like one, unless it exists. Raises ``TableBusyError`` and the driver's errors."""
    columns = _indexed_columns(table, {field.name.lower() for field in example.layout.fields})
    if not columns or _find_index(database, table) is not None:
        return
    parts = []
    for column in columns:
        part = database.quote(column.name)
        # The entries of an index have a maximum size.
        if column.family == "text" and database.dialect == "postgres":
            part = f"hashtext({part})"
        elif column.type.endswith("text") and database.dialect == "mysql":
            part = f"{part}({_MYSQL_INDEXED_CHARACTERS // len(columns)})"
        parts.append(part)
    execute_ddl(database, f"CREATE INDEX {_index_name(table)} ON {table.sql} ({', '.join(parts)})")


def drop_index(database: Database, table: Table) -> bool:
    """Return False if there was none. Raises ``TableBusyError`` and the driver's errors."""
    if (index := _find_index(database, table)) is not None:
        execute_ddl(database, f"DROP INDEX {index}")
    return index is not None


def _indexed_columns(table: Table, fields: set[str]) -> list[Column]:
    if not is_own(table):
        return []
    columns = [
        column
        for column in table.columns
        if column.name.lower() in fields
        and not column.is_array
        and (column.family in _INDEXED_FAMILIES or column.type == "uuid")
    ]
    return columns[:_INDEXED_COLUMNS_MAX]


def _index_name(table: Table) -> str:
    return f"_ottla_rows_{digest(table.name)}"


def _find_index(database: Database, table: Table) -> str | None:
    """Return the index as DROP INDEX names it."""
    name = _index_name(table)
    match database.dialect:
        case "postgres":
            found = database.execute(
                "SELECT indexrelid::regclass::text FROM pg_index JOIN pg_class c ON c.oid = indexrelid "
                f"WHERE indrelid = to_regclass({database.literal(table.sql)}) AND relname = '{name}'"
            )
            return found[0][0] if found else None
        case "mysql":
            found = database.execute(f"SHOW INDEX FROM {table.sql} WHERE key_name = '{name}'")
            return f"{name} ON {table.sql}" if found else None
        case "sqlite":
            return name if database.execute(f"SELECT 1 FROM sqlite_master WHERE name = '{name}'") else None


def _lookup(database: Database, column: Column, value: Any) -> str:
    """Return a condition on a text that the index can serve. It follows from ``_equals``."""
    name = database.quote(column.name)
    if database.dialect == "postgres":
        if column.type == "bpchar" and value is not None:
            value = str(value).rstrip(" ")  # As the cast to text does.
        return f"hashtext({name}) " + ("IS NULL" if value is None else f"= hashtext({database.literal(str(value))})")
    return f"{name} IS NULL" if value is None else f"{name} = {database.literal(value)}"


def _equals(database: Database, column: Column, value: Any) -> str:
    """Return a condition that is exact: a collation may ignore case, and 1 month equals 30 days."""
    name = database.quote(column.name)
    if value is None:
        return f"{name} IS NULL"
    if database.dialect == "postgres":
        # A literal without a type takes that of the column.
        literal = database.literal(value if isinstance(value, bytes) else str(value))
        if column.type in _WITHOUT_EQUALITY or column.family in ("interval", "geometry"):
            return f"{name}::text = (CASE WHEN false THEN {name} ELSE {literal} END)::text"
        return f"{name} = {literal}"
    literal = database.literal(value)
    if database.dialect == "mysql" and column.family == "json":
        return f"{name} = CAST({literal} AS JSON)"
    if database.dialect == "mysql" and column.family in ("text", "geometry"):
        return f"CAST({name} AS BINARY) = CAST({literal} AS BINARY)"
    return f"{name} = {literal}"
