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

from ottla.connect.connectors.jdbc.databases.model import Database, find_column
from ottla.connect.connectors.jdbc.sink.batches import RUN_MIN, Row, Statement, Table, in_order, merged, statement
from ottla.connect.connectors.jdbc.sink.changes import Change, Layout
from ottla.connect.connectors.jdbc.sink.destinations import Destinations
from ottla.connect.connectors.jdbc.sink.encoders import ENCODING_ERRORS
from ottla.connect.connectors.jdbc.sink.fitting import MisfitError
from ottla.connect.connectors.jdbc.sink.options import Action, Options
from ottla.connect.connectors.jdbc.sink.row_encoder import RowEncoder
from ottla.connect.connectors.jdbc.sink.transactions import Reject, Transactions
from ottla.connect.connectors.jdbc.sink.waiting.identity import identity_of
from ottla.connect.connectors.jdbc.sink.waiting.resolver import Resolver
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore

_KEYS_PER_FETCH: Final = 1000
_Encoders = Callable[[Table, Layout, Action], RowEncoder]


class Session:
    """A connection of a sink."""

    def __init__(
        self, database: Database, options: Options, store: WaitingStore | None = None, topics: Collection[str] = ()
    ) -> None:
        """Without a store, a row that conflicts with others is rejected."""
        self.database = database
        self._options = options
        self._optional_store = store
        self._waits = store is not None and options.mode == "upsert"
        self._destinations = Destinations(database, options, waits=store is not None, topics=topics)
        self._transactions = Transactions(database)
        self._batches = merged if options.merges and options.mode != "insert" else in_order

    @cached_property
    def resolver(self) -> Resolver:
        return Resolver(self._transactions, self._destinations, self._store)

    @property
    def _store(self) -> WaitingStore:
        assert self._optional_store is not None
        return self._optional_store

    def write(self, changes: Sequence[Change], reject: Reject, *, commit: bool = True) -> None:
        """Write or store all changes but the rejected ones, or none. Raises ``TableError`` and the driver's errors."""
        rows = self._rows(changes, reject)
        if not rows:
            return
        with self._store.transaction(commit=commit) if self._waits else nullcontext():
            if self._waits:
                rows = self._without_truncates_of_parents(rows)
            with self._transactions.transaction(commit=commit):
                self._isolate(rows, reject)

    def _rows(self, changes: Sequence[Change], reject: Reject) -> list[Row]:
        by_table: dict[str, list[Change]] = {}
        for name, run in groupby(changes, attrgetter("table")):
            by_table.setdefault(name, []).extend(run)
        # Reading the definitions for each batch is cheap, and no stale one can get a good record rejected.
        tables = {}
        for name, own in by_table.items():
            with self._transactions.about(name, ("table", "row")):
                tables[name] = self._destinations.prepare(name, own)
        while (rows := self._encode(changes, tables, reject)) is None:
            pass
        return rows

    def _encode(self, changes: Sequence[Change], tables: dict[str, Table | None], reject: Reject) -> list[Row] | None:
        """Return the rows, or None after altering one of the tables, for which all rows have to be encoded again."""
        rows = []
        # The tables were read just now, so the lasting cache would compare all their columns at each lookup.
        encoders: _Encoders = cache(self._destinations.encoder)
        for (name, layout, action), group in groupby(changes, attrgetter("table", "layout", "action")):
            run = list(group)
            encoded = None
            if len(run) >= RUN_MIN and (table := tables[name]) is not None:
                with suppress(*ENCODING_ERRORS):  # Its record is found below.
                    encoded = encoders(table, layout, action).encode_run(run)
            encoded = encoded or self._encode_each(run, tables, encoders, reject)
            if encoded is None:
                return None
            rows += encoded
        return rows

    def _encode_each(
        self, changes: Sequence[Change], tables: dict[str, Table | None], encoders: _Encoders, reject: Reject
    ) -> list[Row] | None:
        rows = []
        for change in changes:
            table = tables[change.table]
            if table is None:
                if change.action not in ("delete", "truncate"):
                    reject(change.record, ValueError(f"it has no value from which to create the table {change.table}"))
                continue
            try:
                rows.append(encoders(table, change.layout, change.action).encode(change))
            except MisfitError as misfit:
                try:
                    with self._transactions.about(table.name, ("table", "row")):
                        tables[change.table] = self._destinations.alter(table, change.layout, misfit)
                    return None
                except ValueError as error:
                    reject(change.record, error)
            except ValueError as error:
                reject(change.record, error)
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

    def _isolate(self, rows: Sequence[Row], reject: Reject) -> None:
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
            self._destinations.forget_constraints()
            for row in rows:
                self._store.add(row, time.monotonic())
            return
        if not parts:
            reject(rows[0].record, error)
        for part in parts:
            self._isolate(part, reject)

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
