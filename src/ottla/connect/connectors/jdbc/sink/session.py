"""Writing records through one connection, in one transaction for each call.

If the database rejects a row, the records are written again in halves, each under a savepoint and in their original
order, until the row stands alone. That also resolves conflicts that only merging and reordering caused.

Upserts and deletes that conflict with other rows go to the waiting store instead, as do later changes of their keys.
"""

import time
from collections.abc import Callable, Collection, Sequence
from contextlib import nullcontext, suppress
from functools import cache, cached_property
from itertools import groupby
from operator import attrgetter
from typing import Final

from ottla.connect.api import SinkRecord
from ottla.connect.connectors.changes.rows import Action, Change, Layout
from ottla.connect.connectors.databases.model import Column, Database, Table, find_column
from ottla.connect.connectors.jdbc.sink.batches import RUN_MIN, Row, Statement, in_order, merged, statement
from ottla.connect.connectors.jdbc.sink.destinations import Destinations, History
from ottla.connect.connectors.jdbc.sink.encoding.encoders import ENCODING_ERRORS
from ottla.connect.connectors.jdbc.sink.encoding.fitting import ColumnValueError, MisfitError
from ottla.connect.connectors.jdbc.sink.encoding.row_encoder import RowEncoder
from ottla.connect.connectors.jdbc.sink.errors import about_table
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.transactions import Reject, Transactions
from ottla.connect.connectors.jdbc.sink.waiting.identity import identity_of
from ottla.connect.connectors.jdbc.sink.waiting.resolver import Resolver
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore

_KEYS_PER_FETCH: Final = 1000
_Encoders = Callable[[Table, Layout, Action], RowEncoder]


class _RejectedEventError(Exception):
    """A change event is never skipped unless errors are tolerated, and it must not stop the other tables."""

    def __init__(self, change: Change, column: Column | None, error: Exception) -> None:
        super().__init__(error)
        self.change = change
        self.column = column
        self.error = error


_Refuse = Callable[[SinkRecord, Exception, Column | None], None]


class Session:
    """A connection of a sink."""

    def __init__(
        self,
        database: Database,
        options: Options,
        store: WaitingStore | None = None,
        topics: Collection[str] = (),
        *,
        history: History | None = None,
        before_commit: Callable[[Database], None] | None = None,
    ) -> None:
        """Without a store, every row that cannot be written at once is rejected."""
        self.database = database
        self._options = options
        self._optional_store = store
        self._waits = store is not None and options.mode == "upsert"
        self.destinations = Destinations(database, options, waits=store is not None, topics=topics, history=history)
        self._transactions = Transactions(database, before_commit)
        self._batches = merged if options.merges and options.mode != "insert" else in_order

    @cached_property
    def resolver(self) -> Resolver:
        return Resolver(self._transactions, self.destinations, self._store, is_tolerant=self._options.is_tolerant)

    @property
    def _store(self) -> WaitingStore:
        assert self._optional_store is not None
        return self._optional_store

    def write(self, changes: Sequence[Change], reject: Reject) -> None:
        """Write or store all changes but the rejected ones, or none. Raises ``TableError`` and the driver's errors."""
        by_record: dict[int, Change] = {}

        def refuse(record: SinkRecord, error: Exception, column: Column | None) -> None:
            if not by_record:
                by_record.update((id(change.record), change) for change in changes)
            change = by_record[id(record)]
            is_skipped = self._options.is_tolerant and not change.layout.is_outdated
            if self._optional_store is not None and change.layout.is_captured and not is_skipped:
                raise _RejectedEventError(change, column, error)
            reject(record, error)

        while True:
            try:
                self._write(changes, refuse)
            except _RejectedEventError as rejected:
                with about_table(self.database, rejected.change.table):
                    self.destinations.make_room(rejected.change, rejected.column, rejected.error)
            else:
                return

    def prepare(self, changes: Sequence[Change]) -> dict[str, Table | None]:
        """Return the tables of changes, after creating or changing them. Raises ``TableError``."""
        by_table: dict[str, list[Change]] = {}
        for name, run in groupby(changes, attrgetter("table")):
            by_table.setdefault(name, []).extend(run)
        # Reading the definitions for each batch is cheap, and no stale one can get a good record rejected.
        tables = {}
        for name, own in by_table.items():
            with about_table(self.database, name):
                tables[name] = self.destinations.prepare(name, own)
        return tables

    def _write(self, changes: Sequence[Change], refuse: _Refuse) -> None:
        tables = self.prepare(changes)
        while (rows := self._encode(changes, tables, refuse)) is None:
            pass
        if not rows:
            return
        with self._store.transaction() if self._waits else nullcontext():
            if self._waits:
                rows = self._without_truncates_of_parents(rows)
            with self._transactions.transaction():
                self._isolate(rows, refuse)

    def _encode(self, changes: Sequence[Change], tables: dict[str, Table | None], refuse: _Refuse) -> list[Row] | None:
        """Return the rows, or None after altering one of the tables, for which all rows have to be encoded again."""
        rows = []
        # The tables were read just now, so the lasting cache would compare all their columns at each lookup.
        encoders: _Encoders = cache(self.destinations.encoder)
        for (name, layout, action), group in groupby(changes, attrgetter("table", "layout", "action")):
            run = list(group)
            encoded = None
            if len(run) >= RUN_MIN and (table := tables[name]) is not None:
                with suppress(*ENCODING_ERRORS):  # Its record is found below.
                    encoded = encoders(table, layout, action).encode_run(run)
            encoded = encoded or self._encode_each(run, tables, encoders, refuse)
            if encoded is None:
                return None
            rows += encoded
        return rows

    def _encode_each(
        self, changes: Sequence[Change], tables: dict[str, Table | None], encoders: _Encoders, refuse: _Refuse
    ) -> list[Row] | None:
        rows = []
        for change in changes:
            table = tables[change.table]
            if table is None:
                if change.action not in ("delete", "truncate"):
                    no_value = ValueError(f"it has no value from which to create the table {change.table}")
                    refuse(change.record, no_value, None)
                continue
            try:
                rows.append(encoders(table, change.layout, change.action).encode(change))
            except MisfitError as misfit:
                try:
                    with about_table(self.database, table.name):
                        tables[change.table] = self.destinations.alter(table, change, misfit)
                    return None
                except ValueError as error:
                    refuse(change.record, error, misfit.column)
            except ValueError as error:
                refuse(change.record, error, error.column if isinstance(error, ColumnValueError) else None)
        return rows

    def _without_truncates_of_parents(self, rows: list[Row]) -> list[Row]:
        """Drop what truncates make obsolete. Store that of a table with children as a delete of each of its rows."""
        for truncate in [row for row in rows if row.statement.action == "truncate"]:
            table = truncate.statement.table
            self._store.remove_table(table.name)
            position = next(position for position, row in enumerate(rows) if row is truncate)
            earlier = [row for row in rows[:position] if row.statement.table.name != table.name]
            if not table.constraints.children:
                rows = earlier + rows[position:]
                continue
            rows = earlier + rows[position + 1 :]
            names = self._store.key_names(table) or table.constraints.unique_keys[0]
            keys = tuple(column for name in names if (column := find_column(table.columns, name)))
            delete = statement("delete", table, keys, len(keys), True)
            query = f"SELECT {', '.join(self.database.quote(name) for name in names)} FROM {table.sql}"  # noqa: S608
            for fetched in self.database.stream(query, _KEYS_PER_FETCH):
                for key in fetched:
                    self._store.add(Row(truncate.record, delete, key), time.monotonic())
        return rows

    def _isolate(self, rows: Sequence[Row], refuse: _Refuse) -> None:
        rows = self._without_waiting(rows)
        if not rows:
            return
        error = self._transactions.attempt(self._batches(rows))
        if error is None:
            if self._waits and self._store.counts():
                self._store.wake(identity_of(row) for row in rows)
            return
        by_table: dict[str, list[Row]] = {}
        for row in rows:
            by_table.setdefault(row.statement.table.name, []).append(row)
        if not self._transactions.is_conflict(error) or not all(self._may_wait(row.statement) for row in rows):
            parts = [rows[: len(rows) // 2], rows[len(rows) // 2 :]] if len(rows) > 1 else []
        elif len(by_table) > 1:
            parts = list(by_table.values())
        else:
            self.destinations.forget_constraints()
            for row in rows:
                self._store.add(row, time.monotonic())
            return
        if not parts:
            refuse(rows[0].record, error, self._rejected_column(rows[0], error))
        for part in parts:
            self._isolate(part, refuse)

    def _rejected_column(self, row: Row, error: Exception) -> Column | None:
        columns = row.statement.columns
        # PostgreSQL's driver rejects a NUL itself, without saying where it is.
        with_nul = (
            column
            for column, value in zip(columns, row.values, strict=True)
            if isinstance(value, str) and "\0" in value
        )
        named = self.database.rejected_column(error, columns)
        return named or (next(with_nul, None) if self.database.dialect == "postgres" else None)

    def _without_waiting(self, rows: Sequence[Row]) -> Sequence[Row]:
        """Store the rows that have to wait even if the database would take them, and return the others."""
        if not self._waits:
            return rows
        statements = {row.statement for row in rows}
        risky = {each for each in statements if self._is_risky(each)}
        tables = self._store.counts().keys() | {each.table.name for each in risky}
        if not tables:
            return rows
        # All changes of such a key are stored, also earlier ones, which could otherwise be stored after it.
        risky_keys = {identity_of(row) for row in rows if row.statement in risky}
        others = []
        for row in rows:
            may_wait = row.statement.table.name in tables and row.statement.action != "truncate"
            if may_wait and ((identity := identity_of(row)) in risky_keys or self._store.has(identity)):
                self._store.add(row, time.monotonic())
            else:
                others.append(row)
        return others

    def _is_risky(self, target: Statement) -> bool:
        """Return True if an attempt would not show that a statement comes too early."""
        constraints = target.table.constraints
        if not self._may_wait(target):
            return False
        # SQLite checks a deferred foreign key only at the commit.
        if self.database.dialect == "sqlite" and constraints.foreign_keys:
            return True
        # The cascade would also remove the children of a later row with the same key.
        return target.action == "delete" and target.is_captured and any(key.cascades for key in constraints.children)

    def _may_wait(self, target: Statement) -> bool:
        options = self._options
        # With a dead letter queue, a plain record that violates a constraint belongs there. A change event never does.
        is_bad_record = options.is_tolerant and not target.is_captured
        return self._waits and target.action != "truncate" and not is_bad_record
