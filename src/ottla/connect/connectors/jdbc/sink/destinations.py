"""Destination tables: finding, creating, extending and altering them, and matching fields with their columns."""

import time
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache, partial
from typing import Any, Final, Protocol

from msgspec.structs import replace

from ottla.connect.api import Field
from ottla.connect.connectors.changes.case_conflicts import CaseConflicts
from ottla.connect.connectors.changes.errors import STALE_ROW_REMEDY, RebuildNeededError, TableError, describe_record
from ottla.connect.connectors.changes.families import comment_for, differ, family_of
from ottla.connect.connectors.changes.rows import LAYOUTS_MAX, Action, Change, Layout
from ottla.connect.connectors.changes.unchanged import Placeholders
from ottla.connect.connectors.databases.model import Column, Constraints, Database, Table, find_column
from ottla.connect.connectors.jdbc.sink.alterations import alteration, apply_alteration, execute_ddl, postgres_comment
from ottla.connect.connectors.jdbc.sink.batches import Statement, statement
from ottla.connect.connectors.jdbc.sink.column_types import column_type
from ottla.connect.connectors.jdbc.sink.encoding.encoders import Encoders
from ottla.connect.connectors.jdbc.sink.encoding.fitting import Fitting, MisfitError
from ottla.connect.connectors.jdbc.sink.encoding.row_encoder import RowEncoder, Step
from ottla.connect.connectors.jdbc.sink.evolution import (
    Rebuild,
    Retype,
    Wait,
    confirm_retype,
    decide,
    decide_foreign,
    fallback_type,
    is_own,
    may_leave_family,
    source_family,
)
from ottla.connect.connectors.jdbc.sink.new_columns import NewColumns
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.formats.types.debezium import VARIABLE_SCALE_DECIMAL
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

_POSTGRES_NAME_BYTES: Final = 63
_SKIP_REMEDY: Final = "change the table so that it takes the record, or set errors.tolerance=all to skip it"
_CONSTRAINTS_SECONDS: Final = 10.0
"""How long a table's constraints are cached, unless a row conflicts with them."""


class _MissingFieldError(MisfitError):
    """No record with this schema can be inserted."""


class History(Protocol):
    """What a task knows about its topics."""

    def is_merged(self, table: str) -> bool:
        """Return True if several topics fill a table."""
        ...

    def has_earlier_records(self, changes: Sequence[Change]) -> bool:
        """Return True if a table that began with these changes would lack rows."""
        ...

    def first_change(self, change: Change) -> Change | None:
        """Return the oldest write that the topic of a change has for its table."""
        ...


class Destinations:
    """The tables of one connection."""

    def __init__(
        self,
        database: Database,
        options: Options,
        *,
        waits: bool = True,
        topics: Collection[str] = (),
        history: History | None = None,
    ) -> None:
        """Without ``waits``, change events are written like any other record. ``topics`` are the connector's.

        Without a ``history``, a table follows no change of the source's key or types.
        """
        self._history = history if options.rebuilds else None
        self._case_conflicts = CaseConflicts(topics)
        self._waits = waits
        self._database = database
        self._options = options
        self._placeholders = Placeholders(options.placeholder)
        self._encoders = Encoders(database.dialect, options.zone)
        self._definitions = NewColumns(database, options)
        self._constraints: dict[tuple[str, ...], Constraints] = {}
        self._constraints_expiry = 0.0
        self._matches = lru_cache(LAYOUTS_MAX)(self._match_all)
        self._decide = lru_cache(LAYOUTS_MAX)(self._evolution)
        self.encoder: Callable[[Table, Layout, Action], RowEncoder] = lru_cache(LAYOUTS_MAX)(self._compile)
        """Returns the encoder of such changes. Raises ``TableError``, or ``ValueError`` for bad records."""

    def find(self, name: str) -> Table | None:
        """Return a table as it is now, or None if it does not exist."""
        parts = self.parts(name)
        columns = self._database.columns(*parts)
        if not columns or time.monotonic() >= self._constraints_expiry:
            self.forget_constraints()
        return self._table(name, parts, columns) if columns else None

    def prepare(self, name: str, changes: Sequence[Change]) -> Table | None:
        """Return a table as it is now, after creating or changing it for the changes if the options allow that.

        Returns None if there is neither a table nor a row to create it for. Raises ``TableError``.
        """
        self._check_case(name, changes)
        table = self.find(name)
        if table is None and not self._options.creates:
            raise TableError(name, "it does not exist: create it, or let the connector create tables")
        if table is not None and not self._options.evolves:
            return table
        writes = [change for change in changes if change.action not in ("delete", "truncate")]
        if self._history is not None and table is not None:
            table = self._follow(table, changes, self._history)
        elif (
            self._history is not None
            and writes
            and writes[0].layout.is_captured
            and self._history.has_earlier_records(changes)
        ):
            raise RebuildNeededError(name, "it does not exist")
        if not (statements := self._additions(name, table, writes)):
            return table
        table = self._change(name, statements, changes, table)
        # A new column has the type of its first change, and a later one may have another.
        return table if table is None or self._history is None else self._follow(table, changes, self._history)

    def alter(self, table: Table, change: Change, misfit: MisfitError) -> Table:
        """Return a table after changing the column that a record does not fit, if the options allow that.

        Otherwise raises an error with the SQL: ``ValueError`` if the record is to blame, or else ``TableError``.
        """
        database, options, layout = self._database, self._options, change.layout
        if layout.is_outdated and misfit.new_type and self._has_other_family(misfit.column, layout):
            # The column would keep the wider type after a backfill has replaced the row.
            problem = f"{describe_record(change.record)} cannot be written to the column {misfit.column.name}"
            raise TableError(table.name, f"{problem}: {misfit}: {STALE_ROW_REMEDY}")
        statements = alteration(database, table, misfit.column, misfit.new_type, misfit.comment)
        advice = f"{misfit}: run {'; '.join(statements)}"
        is_table_to_blame = layout.is_captured or isinstance(misfit, _MissingFieldError)
        if not is_table_to_blame and (options.is_tolerant or _is_schemaless(layout) or not options.evolves):
            raise ValueError(advice)
        advice = f"at {describe_record(change.record)}, {advice}"
        # Where bad records are expected, a stray one must not remove a table's constraints.
        if not options.evolves or (options.is_tolerant and not layout.is_captured):
            raise TableError(table.name, advice)
        try:
            apply_alteration(database, statements)
        except Exception as error:
            if database.fault(error) not in ("table", "row"):
                raise
            raise TableError(table.name, f"{advice}, which has failed with: {error}") from error
        log.info("changed a table", statement="; ".join(statements))
        altered = self.find(table.name)
        if altered is None or altered.columns == table.columns:
            raise TableError(table.name, f"{misfit}, and altering the column has had no effect")
        return altered

    def make_room(self, change: Change, column: Column | None, error: Exception) -> None:
        """Give a column a type that holds a change event's rejected value. Raises ``TableError`` with the remedy."""
        layout = change.layout
        table = self.find(change.table)
        place = "" if column is None else f" to the column {column.name}"
        problem = f"{describe_record(change.record)} cannot be written{place}: {str(error).partition(chr(10))[0]}"
        if layout.is_outdated:
            raise TableError(change.table, f"{problem}: {STALE_ROW_REMEDY}")
        if table is not None and column is not None:
            is_key = any(self._column([column], field, layout) for field in layout.fields[: layout.key_size])
            if (new_type := fallback_type(column, self._database.dialect, is_key=is_key)) is not None:
                if self._options.evolves and may_leave_family(table, column):
                    self.alter(
                        table, change, MisfitError(column, f"the column {column.name} rejects a value", new_type)
                    )
                    return
                statements = alteration(self._database, table, column, new_type)
                raise TableError(change.table, f"{problem}: run {'; '.join(statements)}")
        raise TableError(change.table, f"{problem}: {_SKIP_REMEDY}")

    def related_table(self, parts: tuple[str, ...]) -> Table:
        """Return a table that a constraint names."""
        return self._table(parts[-1], parts, self._database.columns(*parts))

    def forget_constraints(self) -> None:
        self._constraints.clear()
        self._constraints_expiry = time.monotonic() + _CONSTRAINTS_SECONDS

    def _table(self, name: str, parts: Sequence[str], columns: tuple[Column, ...]) -> Table:
        key = tuple(parts)
        if key not in self._constraints:
            is_needed = bool(columns) and self._options.mode == "upsert"
            self._constraints[key] = self._database.constraints(*parts) if is_needed else Constraints(table=key)
        return Table(name, self._database.quote(*parts), columns, self._constraints[key])

    def _follow(self, table: Table, changes: Sequence[Change], history: History) -> Table:
        """Return a table after retyping the columns whose source has another type. Raises ``RebuildNeededError``."""
        is_merged = history.is_merged(table.name)

        def decision_for(table: Table, layout: Layout) -> Retype | Rebuild | Wait | None:
            decision = self._decide(table, layout, is_merged=is_merged)
            first_layout = partial(self._first_layout, table, changes, history)
            if isinstance(decision, Retype) and is_own(table) and not is_merged:
                return confirm_retype(decision, first_layout())
            if decision is not None or is_merged or is_own(table):
                return decision
            return decide_foreign(table, layout, self._matches(table, layout), self._database.dialect, first_layout)

        # The last layout is looked at again, in case a type has changed and then changed back.
        for change in (*{change.layout: change for change in changes}.values(), *changes[-1:]):
            layout = change.layout
            while layout.is_captured and (decision := decision_for(table, layout)) is not None:
                # Another task may have rebuilt the table since its constraints were read.
                self.forget_constraints()
                if (current := self.find(table.name) or table) != table:
                    table = current
                    continue
                match decision:
                    case Rebuild(reason):
                        raise RebuildNeededError(table.name, reason)
                    case Wait(reason):
                        raise TableError(table.name, f"at {describe_record(change.record)}, {reason}")
                    case Retype(column=column, field=field, reason=reason):
                        new_type = column_type(field.type, self._database.dialect, is_key=False)
                        table = self.alter(
                            table, change, MisfitError(column, reason, new_type, comment_for(field.type))
                        )
        return table

    def _has_other_family(self, column: Column, layout: Layout) -> bool:
        family = source_family(column)
        fields = [field for field in layout.fields if self._column([column], field, layout)]
        return family is not None and any(differ(family, family_of(field.type)) for field in fields)

    def _evolution(self, table: Table, layout: Layout, *, is_merged: bool) -> Retype | Rebuild | None:
        return decide(table, layout, self._matches(table, layout), is_merged=is_merged)

    def _first_layout(self, table: Table, changes: Sequence[Change], history: History) -> Layout | None:
        """Return the layout of the topic's first row, or None if the table has rows from before that."""
        first = history.first_change(changes[0])
        if first is None:
            return None
        oldest = first.record
        partition = [change.record for change in changes if change.record.topic_partition == oldest.topic_partition]
        is_unwritten = bool(partition) and 0 < partition[0].offset <= oldest.offset
        has_older_rows = is_unwritten and has_rows(self._database, table)
        return None if has_older_rows else first.layout

    def _match_all(self, table: Table, layout: Layout) -> list[Column | None]:
        return [self._column(table.columns, field, layout) for field in layout.fields]

    def _additions(self, name: str, table: Table | None, writes: Sequence[Change]) -> list[str]:
        """Return the statements that create a table, or add the columns that it lacks."""
        database = self._database
        sql = database.quote(*self.parts(name))
        layouts = list(dict.fromkeys(change.layout for change in writes))
        columns = self._new_columns(() if table is None else table.columns, layouts, writes)
        definitions = [self._with_comment(column) for column in columns]
        if table is not None or not columns:
            statements = [f"ALTER TABLE {sql} ADD COLUMN {definition}" for definition in definitions]
        else:
            layout = layouts[0]
            keys = ", ".join(database.quote(self._name(field.name)) for field in layout.fields[: layout.key_size])
            definitions += [f"PRIMARY KEY ({keys})"] if keys else []
            charset = " CHARACTER SET utf8mb4" if database.dialect == "mysql" else ""
            statements = [*self._new_schema(name), f"CREATE TABLE {sql} ({', '.join(definitions)}){charset}"]
        if database.dialect != "postgres" or not statements:
            return statements
        # In one transaction, so that no column is ever without its comment.
        comments = [
            postgres_comment(database, sql, column.name, column.comment) for column in columns if column.comment
        ]
        return ["; ".join(statements + comments)]

    def _new_schema(self, name: str) -> list[str]:
        """Return the statement for a table's missing schema. IF NOT EXISTS would need the privilege in any case."""
        database = self._database
        *schema, _ = self.parts(name)
        if database.dialect != "postgres" or not schema:
            return []
        ((is_missing,),) = database.execute(
            f"SELECT to_regnamespace({database.literal(database.quote(*schema))}) IS NULL"
        )
        return [f"CREATE SCHEMA {database.quote(*schema)}"] if is_missing else []

    def _with_comment(self, column: Column) -> str:
        name = self._database.quote(column.name)
        if not column.comment or self._database.dialect == "postgres":
            return f"{name} {column.declaration}"
        if self._database.dialect == "mysql":
            return f"{name} {column.declaration} COMMENT '{column.comment}'"
        return f"{name} /* {column.comment} */ {column.declaration}"

    def _change(self, name: str, statements: list[str], changes: Sequence[Change], old: Table | None) -> Table | None:
        database = self._database
        try:
            for text in statements:
                execute_ddl(database, text)
                log.info("changed a table", statement=text)
        except Exception as error:
            # Another task may have made the same change just now.
            if database.fault(error) not in ("table", "row") or self.find(name) == old:
                raise
            return self.prepare(name, changes)
        return self.find(name)

    def _check_case(self, name: str, changes: Sequence[Change]) -> None:
        """Raise ``TableError`` if the database takes the names of two captured tables for the same."""
        if not changes or not changes[0].layout.is_captured:
            return
        if (conflict := self._case_conflicts.conflict(changes[0].record, name)) is None:
            return
        database = self._database
        if database.dialect == "postgres":
            if not self._options.quotes:
                raise TableError(name, f"{conflict}: let the connector quote identifiers")
        elif database.dialect == "sqlite" or database.execute("SELECT @@lower_case_table_names")[0][0]:
            raise TableError(name, f"{conflict}: write one of them to another table with a connector of its own")

    def parts(self, name: str) -> list[str]:
        """Return a table's name as the database has it, with its schema if the name has one."""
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

    def _new_columns(self, columns: Sequence[Column], layouts: list[Layout], changes: Sequence[Change]) -> list[Column]:
        """Return the missing columns, each with its whole definition as its declaration."""
        known = list(columns)
        for layout in layouts:
            for index, field in enumerate(layout.fields):
                if self._column(known, field, layout) is not None:
                    continue
                definition = self._definitions.definition(layout, index, changes, is_added=bool(columns))
                if definition is not None:
                    is_copy = self._options.mode == "upsert" or self._options.copies_keyless
                    is_key = index < layout.key_size
                    comment = comment_for(field.type, is_key=is_key) if layout.is_captured and is_copy else ""
                    name = self._name(field.name)
                    known.append(Column(name=name, type="", family="other", declaration=definition, comment=comment))
        return known[len(columns) :]

    def _compile(self, table: Table, layout: Layout, action: Action) -> RowEncoder:
        matches = self._matches(table, layout)
        self._check(table, layout, action, matches)
        written = {index: column for index, column in enumerate(matches) if column is not None}
        written = {
            index: column for index, column in written.items() if index < layout.key_size or not column.generated
        }
        fields = [layout.fields[index] for index in written]
        columns = list(written.values())
        for position in range(layout.key_size):
            if self._keeps_scale(fields[position], columns[position]):
                columns[position] = replace(columns[position], is_loose=True)
        target = statement(action, table, tuple(columns), layout.key_size, layout.is_captured and self._waits)
        # After a change of the key's columns, the source still sends deletes with the old key.
        if target.is_captured and action == "upsert":
            self._check_key(target)
        if action in ("insert", "upsert") and target.missing and (target.is_captured or not _is_schemaless(layout)):
            column = target.missing[0]
            raise _MissingFieldError(column, f"the records have no field for the NOT NULL column {column.name}")
        unknown = {index: layout.fields[index].name for index, column in enumerate(matches) if column is None}
        return RowEncoder(target, list(written), unknown, self._steps(fields, target))

    def _steps(self, fields: list[Field], target: Statement) -> list[Step]:
        """Return a step for each value that may need attention."""
        steps = []
        dialect = self._database.dialect
        for position, (field, column) in enumerate(zip(fields, target.columns, strict=True)):
            is_key = position < target.key_size
            placeholders = () if is_key else self._placeholders.forms(field.type)
            convert = self._encoders.of(field.type, column)
            is_exact = is_key or target.is_captured
            fitting = Fitting(field=field.type, column=column, dialect=dialect, is_key=is_key, is_exact=is_exact)
            check = fitting.check(convert)
            if is_key and column.type == "char" and dialect == "mysql" and field.type.kind in ("string", "any"):
                convert = _without_padding
            # A trigger may replace the null of any other record.
            is_relaxed = target.is_captured or (self._options.evolves and not self._options.is_tolerant)
            has_nulls = field.type.optional and (target.is_captured or field.type.kind != "any")
            forbids_null = is_relaxed and has_nulls and not (is_key or column.takes_null or column.auto_increment)
            if placeholders or check or convert or forbids_null:
                steps.append(Step(position, field.name, placeholders, check, convert, forbids_null))
        return steps

    def _keeps_scale(self, field: Field, column: Column) -> bool:
        """Return True if 1.0 and 1.00 are different values of a field, and its column stores them as they are."""
        is_variable = field.type.name == VARIABLE_SCALE_DECIMAL or field.type.kind == "string"
        return (
            is_variable and column.type == "numeric" and column.scale is None and self._database.dialect == "postgres"
        )

    def _check_key(self, target: Statement) -> None:
        """Raise ``TableError`` unless the key of the change events identifies the table's rows."""
        table, database = target.table, self._database
        names = {column.name.lower() for column in target.keys}
        unique_keys = table.constraints.unique_keys
        if any(names == {name.lower() for name in unique_key} for unique_key in unique_keys):
            return
        if any(other.kind == "VIEW" and other.short == table.constraints.table[-1] for other in database.tables()):
            return
        self.forget_constraints()
        key = ", ".join(database.quote(column.name) for column in target.keys)
        if unique_keys:
            own = ", ".join(unique_keys[0])
            remedy = (
                "rename it" if self._options.rebuilds else "let the connector create and alter tables, and rename it"
            )
            reason = (
                f"the key of the records is ({key}), but its own is ({own}), and the sink replaces only tables that it "
                f"has created: {remedy}, and the sink builds a new one from the topic"
            )
        else:
            index = database.quote(f"{table.constraints.table[-1]}_key")
            reason = f"it has no key: run CREATE UNIQUE INDEX {index} ON {table.sql} ({key})"
        raise TableError(table.name, reason)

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


def _without_padding(value: Any) -> str:
    """Return a string as MySQL returns it from a CHAR column."""
    return str(value).rstrip(" ")


def has_rows(database: Database, table: Table) -> bool:
    return bool(database.execute(f"SELECT 1 FROM {table.sql} LIMIT 1"))  # noqa: S608 - the name is quoted
