"""Applies the statements in the binlog: to the history, as schema change events, and as the backfills they call for."""

import re
from collections.abc import Iterable
from typing import Final

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import IncrementalSnapshot
from ottla.connect.connectors.debezium.tables import Row
from ottla.connect.connectors.mysql.binlog.events import Query
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import identifier
from ottla.connect.connectors.mysql.ddl.model import TableDefinition
from ottla.connect.connectors.mysql.ddl.statements import Change, DatabaseChange, FunctionCall, TableChange
from ottla.connect.connectors.mysql.history import Outcome, succeeding
from ottla.connect.connectors.mysql.position import Coordinates
from ottla.connect.connectors.mysql.recovery import parse_statement
from ottla.connect.connectors.mysql.unlogged.cascades import Cascades
from ottla.connect.connectors.mysql.unlogged.suspects import Suspects
from ottla.runtime.logging import get_logger

_LEADING_COMMENTS: Final = re.compile(r"\A(?:\s+|/\*(?!M?!).*?\*/)+", re.DOTALL)
_USE_ROW_FORMAT: Final = "set binlog_format=ROW in every session"
_log = get_logger(__name__)


class Statement:
    """One statement. Its effects must be committed together with its position."""

    def __init__(
        self, capture: Capture, snapshot: IncrementalSnapshot, cascades: Cascades, source: Row, *, suspects: Suspects
    ) -> None:
        self.redefined: set[TableId] = set()
        """The tracked tables that have another definition now, or none."""
        self.has_effects = False
        self._capture = capture
        self._history = capture.history
        self._snapshot = snapshot
        self._cascades = cascades
        self._suspects = suspects
        self._source = source
        self._where = Coordinates(source["file"], source["pos"])
        self._backfills: dict[TableId, str] = {}
        self._displaced: dict[TableId, TableDefinition] = {}

    def apply(self, query: Query, *, is_followed: bool) -> None:
        """``is_followed`` is False if the GTID filters leave out the statement's changes to rows."""
        try:
            sql, changes = parse_statement(self._capture, query)
        except ValueError as error:
            self._forget_definitions(error)
            return
        ddl = _LEADING_COMMENTS.sub("", sql)
        for change in changes:
            if isinstance(change, DatabaseChange):
                self._change_database(change, ddl, query)
            elif isinstance(change, TableChange) and change.kind not in ("WRITE", "TRUNCATE", "ROWS"):
                self._redefine(change, _statement_for(change, ddl, changes))
            elif is_followed:
                self._change_rows(change)
        # A name that only passes by in a swap has no table afterwards.
        for table, reason in self._backfills.items():
            if table in self._history and self._capture.is_captured(table):
                self._capture.queue.backfill(table, reason)
                self.has_effects = True

    def _forget_definitions(self, error: ValueError) -> None:
        _log.warning("all definitions will be read from the server", binlog=str(self._where), reason=str(error))
        self._record_redefined([*self._history.tables, *self._history.unknown])
        self._history.reset(self._capture.tracked())
        for table in self._capture.captured():
            self._capture.queue.backfill(table, f"the statement at {self._where} is not understood")

    def _change_database(self, change: DatabaseChange, ddl: str, query: Query) -> None:
        capture = self._capture
        if capture.tracks_database(change.database):
            tables = (*self._history.tables, *self._history.unknown)
            self._record_redefined(table for table in tables if table.namespace == change.database)
            self._history.change_database(change, capture.charsets.of_collation(query.server_collation))
            capture.schema_changes.of_database(change.database, ddl, self._source)

    def _redefine(self, change: TableChange, ddl: str) -> None:
        capture = self._capture
        table = change.table
        origin = change.origin or table
        is_renamed = change.kind == "ALTER" and origin != table
        self._cascades.reset()
        if capture.is_tracked(table) or capture.is_tracked(origin):
            definition = self._store(change)
            self._record_redefined((table, origin))
            if change.kind == "INDEX":
                capture.schema_changes.of_database(table.namespace, ddl, self._source | {"table": ""})
            else:
                capture.schema_changes.of_table(change.kind, table, definition, ddl, self._source)
        if is_renamed:
            self._history.follow_parent(origin, table, {})
            self.has_effects = True

    def _store(self, change: TableChange) -> TableDefinition | None:
        """Update the history, record why the table needs a backfill, and return its definition."""
        table = change.table
        is_unchanged = change.if_absent and table in self._history
        before = None if change.origin is None else self._history.tables.get(change.origin)
        if change.origin is not None and before is not None:
            self._displaced.setdefault(change.origin, before)
        outcome = self._history.change_table(change)
        definition = outcome.definition
        if change.kind == "DROP" or not self._capture.is_tracked(table):
            self._history.drop(table)
            return definition
        if definition is not None and change.origin != table and table in self._displaced:
            definition = succeeding(self._displaced[table], definition)
        self._history.put(table, definition)
        if not is_unchanged and (reason := self._backfill_reason(change, outcome)):
            self._backfills[table] = reason
        elif change.kind == "ALTER" and definition is not None and before is not None:
            self._sample_added_columns(table, before, definition)
        elif change.kind == "CREATE" and definition is not None and not is_unchanged:
            self._begin_keyless_copy(table, definition)
        return definition

    def _backfill_reason(self, change: TableChange, outcome: Outcome) -> str | None:
        if change.effect is not None:
            return change.effect
        if change.kind != "CREATE":
            return outcome.changed_values if change.origin == change.table else f"{change.origin} was renamed to it"
        if change.table in self._capture.queue.known:
            return "it was created again"
        if change.edit is not None and outcome.definition is None:
            return "it was created by a statement that may have filled it"
        return None

    def _sample_added_columns(self, table: TableId, before: TableDefinition, after: TableDefinition) -> None:
        capture = self._capture
        added = {column.name for column in after.columns} - {column.name for column in before.columns}
        if added and after.key and capture.events.options.samples_added_columns and capture.is_captured(table):
            capture.queue.sample(table)

    def _begin_keyless_copy(self, table: TableId, definition: TableDefinition) -> None:
        """A sink copies a table without a key only from a truncate event on, and a new table gets no snapshot."""
        capture = self._capture
        if capture.queue.truncates_copies(table) and capture.is_captured(table):
            source = self._source | {"db": table.namespace, "table": table.name}
            capture.events.truncate_keyless(capture.stream_schema(table, definition), source)

    def _record_redefined(self, tables: Iterable[TableId]) -> None:
        self.redefined.update(tables)
        self.has_effects = True
        self._cascades.reset()
        if self._snapshot.table in self.redefined:
            self._snapshot.discard()

    def _change_rows(self, change: TableChange | FunctionCall) -> None:
        if isinstance(change, FunctionCall):
            self._suspect_all("a stored function")
        elif change.kind == "WRITE":
            self._write(change.table)
        elif change.kind == "TRUNCATE":
            self._truncate(change.table)
        elif change.effect is not None:
            self._backfills[change.table] = change.effect

    def _truncate(self, table: TableId) -> None:
        capture = self._capture
        if not capture.is_captured(table) or capture.is_in_snapshot(table, self._where):
            return
        definition = self._history.tables.get(table)
        if definition is None and table in capture.server.tables():
            _, definition = capture.server.describe(table)  # The event has no row, so any version will do.
        if definition is not None:
            source = self._source | {"db": table.namespace, "table": table.name}
            capture.events.truncate(capture.stream_schema(table, definition), source)
            self.has_effects = True
        if self._snapshot.table == table:
            self._snapshot.truncated()

    def _write(self, table: TableId) -> None:
        """Handle a name that may be a table that a session has changed with ``binlog_format=STATEMENT``."""
        capture = self._capture
        if capture.is_captured(table) and (table in self._history.tables or table in capture.server.tables()):
            problem = f"a change to {table} was logged as a statement: {_USE_ROW_FORMAT}"
            capture.events.reject(ValueError(problem), b"", {"binlog": str(self._where)})
            self._suspects.add(table, problem)  # The error is tolerated.
        self._cascades.statement(table, self._suspects)
        if capture.server.writes_other_tables(table):
            self._suspect_all(f"the view or the triggers of {table}")

    def _suspect_all(self, writer: str) -> None:
        reason = f"a change through {writer} was logged as a statement: {_USE_ROW_FORMAT}"
        for table in filter(self._capture.is_captured, (*self._history.tables, *self._history.unknown)):
            self._suspects.add(table, reason)


def _statement_for(change: TableChange, ddl: str, changes: list[Change]) -> str:
    """Return the part of a statement that is about one table."""
    if change.kind == "DROP":
        return f"DROP TABLE {identifier(*change.table)}"
    is_plain_rename = change.kind == "ALTER" and change.edit is None
    if len(changes) > 1 and is_plain_rename and change.origin is not None:
        return f"RENAME TABLE {identifier(*change.origin)} TO {identifier(*change.table)}"
    return ddl
