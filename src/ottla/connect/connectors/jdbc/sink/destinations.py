"""Destination tables: finding, creating and extending them, and matching fields with their columns."""

import struct
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, Final

from ottla.connect.api import DataType, Field
from ottla.connect.connectors.changes.unchanged import Placeholders
from ottla.connect.connectors.jdbc.databases.model import Column, Database, find_column
from ottla.connect.connectors.jdbc.sink.batches import Row, Statement, Table, statement
from ottla.connect.connectors.jdbc.sink.changes import LAYOUTS_MAX, Change, Layout
from ottla.connect.connectors.jdbc.sink.column_types import column_type, inferred_type
from ottla.connect.connectors.jdbc.sink.encoders import Encoders
from ottla.connect.connectors.jdbc.sink.options import Action, Options
from ottla.formats.types.conversion import Convert
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

Encode = Callable[[Change], Row]
"""Raises ``ValueError`` for a bad record."""

_POSTGRES_NAME_BYTES: Final = 63
_MYSQL_NAME_LENGTH: Final = 64
_ENCODING_ERRORS: Final = (
    ValueError,
    TypeError,
    ArithmeticError,
    LookupError,
    AttributeError,
    RecursionError,
    struct.error,
)


class TableError(Exception):
    """No record can be written to a table until an operator acts."""

    def __init__(self, table: str, reason: object) -> None:
        super().__init__(f"table {table}: {reason}")
        self.table = table


class Destinations:
    """The tables of one connection."""

    def __init__(self, database: Database, options: Options) -> None:
        self._database = database
        self._options = options
        self._placeholders = Placeholders(options.placeholder)
        self._encoders = Encoders(database.dialect, options.zone)
        self.encoder: Callable[[Table, Layout, Action], Encode] = lru_cache(LAYOUTS_MAX)(self._compile)
        """Returns the function that makes rows of changes. Raises ``TableError``, or ``ValueError`` for bad records."""

    def prepare(self, name: str, changes: Sequence[Change]) -> Table | None:
        """Return a table as it is now, after creating or extending it for the changes if the options allow that.

        Returns None if there is neither a table nor a row to create it for. Raises ``TableError``.
        """
        database, parts = self._database, self._parts(name)
        sql, columns = database.quote(*parts), database.columns(*parts)
        if not columns and not self._options.creates:
            raise TableError(name, "it does not exist: create it, or let the connector create tables")
        if columns and not self._options.evolves:
            return Table(name, sql, columns)
        layouts = dict.fromkeys(change.layout for change in changes if change.action not in ("delete", "truncate"))
        definitions = self._new_columns(columns, list(layouts), changes)
        if not definitions:
            return Table(name, sql, columns) if columns else None
        if columns:
            statements = [f"ALTER TABLE {sql} ADD COLUMN {definition}" for definition in definitions]
        else:
            layout = next(iter(layouts))
            keys = ", ".join(database.quote(self._name(field.name)) for field in layout.fields[: layout.key_size])
            definitions += [f"PRIMARY KEY ({keys})"] if keys else []
            charset = " CHARACTER SET utf8mb4" if database.dialect == "mysql" else ""
            statements = [f"CREATE TABLE {sql} ({', '.join(definitions)}){charset}"]
        return self._change(name, parts, statements, changes, columns)

    def _change(
        self, name: str, parts: list[str], statements: list[str], changes: Sequence[Change], old: tuple[Column, ...]
    ) -> Table | None:
        database = self._database
        try:
            for text in statements:
                database.execute(text)
                log.info("changed a table", statement=text)
        except Exception as error:
            # Another task may have made the same change just now.
            if database.fault(error) not in ("table", "row") or database.columns(*parts) == old:
                raise
            return self.prepare(name, changes)
        return Table(name, database.quote(*parts), database.columns(*parts))

    def _parts(self, name: str) -> list[str]:
        database = self._database
        if database.dialect == "sqlite":
            return [name]
        parts = [self._name(part) for part in name.split(".")]
        if database.dialect == "postgres" and len(parts) == 3 and parts[0] == database.name:
            del parts[0]
        if len(parts) > 2 or not all(parts):
            advice = "set the table name format, or rename the topic with a RegexRouter transform"
            raise TableError(name, f"its dots do not give the name of a table in this database: {advice}")
        return parts

    def _name(self, name: str) -> str:
        """Return the name that the database would store."""
        if self._database.dialect != "postgres":
            return name
        encoded = name.encode()
        return (encoded if self._options.quotes else encoded.lower())[:_POSTGRES_NAME_BYTES].decode(errors="ignore")

    def _column(self, columns: Sequence[Column], field: Field, layout: Layout) -> Column | None:
        name = self._name(field.name)
        column = find_column(columns, name)
        if column is not None and column.name != name and self._database.dialect == "postgres":
            # Fields that differ only in case each have a column of their own.
            return None if any(self._name(other.name) == column.name for other in layout.fields) else column
        return column

    def _new_columns(self, columns: Sequence[Column], layouts: list[Layout], changes: Sequence[Change]) -> list[str]:
        """Return the definitions of missing columns. A field without a schema gets one when it first has a value."""
        known, definitions = list(columns), []
        for layout in layouts:
            for index, field in enumerate(layout.fields):
                if self._column(known, field, layout) is not None:
                    continue
                is_key, dialect = index < layout.key_size, self._database.dialect
                if field.type.kind == "any":
                    values = (change.values[index] for change in changes if change.layout is layout)
                    sample = next((value for value in values if value is not None), None)
                    if sample is None or not _is_portable_name(field.name):
                        continue
                    definition = inferred_type(field.type, sample, dialect, is_key=is_key)
                else:
                    postgis = self._options.postgis_schema
                    definition = column_type(field.type, dialect, is_key=is_key, postgis_schema=postgis)
                    # Existing rows have no value for a new column, nor have the rows of other layouts.
                    definition += self._constraints(field.type, nullable=bool(columns) or len(layouts) > 1)
                known.append(Column(name=self._name(field.name), type="", family="other"))
                definitions.append(f"{self._database.quote(known[-1].name)} {definition}")
        return definitions

    def _constraints(self, field: DataType, *, nullable: bool) -> str:
        text = "" if nullable or field.optional else " NOT NULL"
        # Debezium gives a named type the epoch or zero as its default where the source has an expression.
        if field.default is None or field.name or not isinstance(value := field.default.value, int | float | str):
            return text
        literal = self._database.literal(value)
        is_expression = self._database.dialect == "mysql" and isinstance(value, str)
        return f"{text} DEFAULT ({literal})" if is_expression else f"{text} DEFAULT {literal}"

    def _compile(self, table: Table, layout: Layout, action: Action) -> Encode:
        matches = [self._column(table.columns, field, layout) for field in layout.fields]
        self._check(table, layout, action, matches)
        unknown = [index for index, column in enumerate(matches) if column is None]
        written = {index: column for index, column in enumerate(matches) if column is not None}
        written = {
            index: column for index, column in written.items() if index < layout.key_size or not column.generated
        }
        target = statement(action, table, tuple(written.values()), layout.key_size)
        if action in ("insert", "upsert") and target.missing and not _is_schemaless(layout):
            raise TableError(table.name, f"the records have no field for the NOT NULL column {target.missing[0].name}")
        fields = [layout.fields[index] for index in written]
        steps = self._steps(fields, target)
        is_whole = len(written) == len(matches)

        def encode(change: Change) -> Row:
            for index in unknown:
                if change.values[index] is not None:
                    raise ValueError(f"table {table.name} has no column for the field {layout.fields[index].name!r}")
            values = list(change.values) if is_whole else [change.values[index] for index in written]
            unavailable = []
            for position, placeholders, convert in steps:
                value = values[position]
                if value in placeholders:
                    unavailable.append(position)
                elif convert is not None and value is not None:
                    try:
                        values[position] = convert(value)
                    except _ENCODING_ERRORS as error:
                        raise ValueError(
                            f"the field {fields[position].name} does not fit its column: {error}"
                        ) from None
            if action != "truncate" and len(unavailable) == len(values):
                raise ValueError(f"it has no value for any column of table {table.name}")
            row = Row(change.record, target, values)
            return row.without(unavailable) if unavailable else row

        return encode

    def _steps(self, fields: list[Field], target: Statement) -> list[tuple[int, tuple[Any, ...], Convert | None]]:
        """Return the position, the placeholders and the encoder of each value that may need attention."""
        steps = []
        for position, (field, column) in enumerate(zip(fields, target.columns, strict=True)):
            placeholders = self._placeholders.forms(field.type) if position >= target.key_size else ()
            if (convert := self._encoders.of(field.type, column)) or placeholders:
                steps.append((position, placeholders, convert))
        return steps

    def _check(self, table: Table, layout: Layout, action: Action, matches: Sequence[Column | None]) -> None:
        missing = [
            field
            for index, (field, column) in enumerate(zip(layout.fields, matches, strict=True))
            if column is None and (field.type.kind != "any" or index < layout.key_size)
        ]
        found = [column for column in matches if column is not None]
        if missing:
            names = ", ".join(field.name for field in missing)
            reason = f"it has no column for {names}: add it, or let the connector add columns"
        elif len(set(found)) < len(found):
            reason = f"two fields belong to the column {max(found, key=found.count).name}"
        elif not found and action != "truncate":
            reason = "none of the fields is written to it"
        else:
            return
        is_configured = any(field.type.kind != "any" or field.name in self._options.key_fields for field in missing)
        if _is_schemaless(layout) and not is_configured:
            raise ValueError(f"table {table.name}: {reason}")
        raise TableError(table.name, reason)


def _is_schemaless(layout: Layout) -> bool:
    """Return True if each record has fields of its own, so that a mismatch is that record's fault."""
    return all(field.type.kind == "any" for field in layout.fields[layout.key_size :] or layout.fields)


def _is_portable_name(name: str) -> bool:
    """Return True if every database accepts a column of this name."""
    return (
        0 < len(name) <= _MYSQL_NAME_LENGTH and name.isprintable() and name == name.rstrip() and max(name) <= "\uffff"
    )
