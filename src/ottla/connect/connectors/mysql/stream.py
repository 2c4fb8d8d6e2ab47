"""Turns binlog events into change events, and keeps the position and the schema history in step with them."""

import re
from collections import Counter
from collections.abc import Generator, Iterator
from typing import Any, Final, NamedTuple

from ottla.connect.api import PermanentError
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import IncrementalSnapshot
from ottla.connect.connectors.debezium.signals import Signals
from ottla.connect.connectors.debezium.tables import ConversionError, Row, TableSchema
from ottla.connect.connectors.mysql.binlog import events
from ottla.connect.connectors.mysql.binlog.dump import Dump
from ottla.connect.connectors.mysql.binlog.events import Event, Query, TransactionStart
from ottla.connect.connectors.mysql.binlog.rows import (
    OPERATIONS,
    MismatchError,
    RowReader,
    TableMap,
    mapped_table,
)
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import identifier
from ottla.connect.connectors.mysql.ddl.statements import DatabaseChange, TableChange
from ottla.connect.connectors.mysql.position import Coordinates, GapError, Position
from ottla.connect.connectors.mysql.recovery import Recovery, parse_statement
from ottla.runtime.logging import get_logger

_STARTS: Final = (events.GTID, events.ANONYMOUS_GTID, events.TAGGED_GTID, events.MARIADB_GTID)
_LEADING_COMMENTS: Final = re.compile(r"\A(?:\s+|/\*(?!M?!).*?\*/)+", re.DOTALL)
_STATEMENTS: Final = ""
"""Statements are counted like the rows of a table with this name."""
_log = get_logger(__name__)


class _Table(NamedTuple):
    name: str
    reader: RowReader
    schema: TableSchema
    is_captured: bool


class _Transaction:
    def __init__(self, start: TransactionStart, coordinates: Coordinates, position: Position) -> None:
        self.start, self.coordinates, self.is_open = start, coordinates, start.is_open
        self.id = start.gtid or f"file={coordinates.file},pos={coordinates.pos}"
        self.handled = position.partial.setdefault(self.id, {})
        self.is_announced = bool(self.handled)
        self.is_followed = True
        self.thread: int | None = None
        self.query: str | None = None
        self.tables: dict[bytes, _Table | None] = {}
        """By the number in their table map. None for those that are left out."""
        self._seen: Counter[str] = Counter()

    def is_new(self, table: str) -> bool:
        """Count a row, and return False if it was handled before a restart."""
        self._seen[table] = count = self._seen[table] + 1
        if count <= self.handled.get(table, 0):
            return False
        self.handled[table] = count
        return True

    def micros(self, event: Event) -> int:
        return self.start.commit_micros or event.seconds * 10**6


class Stream:
    def __init__(
        self, capture: Capture, dump: Dump, position: Position, snapshot: IncrementalSnapshot, signals: Signals
    ) -> None:
        self.has_effects = False
        """True if more than the position has changed, so that it must be committed. The task resets it."""
        self._capture, self._dump, self._position = capture, dump, position
        self._events, self._snapshot, self._signals = capture.events, snapshot, signals
        self._recovery = Recovery(capture)
        self._options = capture.options
        self._batch_size = capture.options.batch_size
        self._transaction: _Transaction | None = None
        self._tables: dict[TableId, tuple[bytes, _Table | None]] = {}
        # A dump that starts at GTIDs passes earlier positions first.
        self._is_aligned = dump.cursor == position.coordinates

    @property
    def in_transaction(self) -> bool:
        return self._transaction is not None

    def read(self, seconds: float) -> Iterator[bool]:
        """Handle the events that arrive within some time. Yield as the task does."""
        received = self._dump.received_bytes
        for event in self._dump.read(seconds):
            yield from self._handle(event)
            if self._transaction is None and self._is_aligned:
                self._position.coordinates = self._dump.cursor
                self._position.server = self._capture.server.identity
            if len(self._events.records) >= self._batch_size:
                yield True
        yield self._dump.received_bytes > received

    def _handle(self, event: Event) -> Iterator[bool]:
        kind = event.kind
        if kind in OPERATIONS:
            yield from self._rows(event)
        elif kind == events.TABLE_MAP:
            yield from self._table_map(event)
        elif kind in _STARTS:
            self._begin(event, events.parse_gtid(event))
        elif kind in (events.XID, events.XA_PREPARE):
            self._commit(event)
        elif kind in (events.QUERY, events.COMPRESSED_QUERY):
            self._query(event, events.parse_query(event))
        elif kind == events.TRANSACTION_PAYLOAD:
            for inner in events.payload_events(event):
                yield from self._handle(inner)
        elif kind in (events.ROWS_QUERY, events.ANNOTATE_ROWS):
            if self._options.includes_query:
                self._current(event).query = event.body[kind == events.ROWS_QUERY :].decode(errors="replace")
        elif kind not in events.WITHOUT_CHANGES and not event.flags & events.IGNORABLE:
            self._unsupported(event)

    def _unsupported(self, event: Event) -> None:
        where = self._coordinates(event)
        if event.kind == events.INCIDENT:
            raise GapError(f"the server has recorded at {where} that changes are missing from its binlog")
        if event.kind != events.PARTIAL_UPDATE_ROWS:
            raise PermanentError(f"the binlog event at {where} has the unknown type {event.kind}, and may hold changes")
        if (table := self._mapped(event)) is not None:
            raise PermanentError(
                f"a change to {table.name} at {where} has only a part of a JSON value: "
                "set binlog_row_value_options='' in the server and its sessions, and reset the offsets"
            )

    def _begin(self, event: Event, start: TransactionStart) -> _Transaction:
        transaction = self._transaction = _Transaction(start, self._coordinates(event), self._position)
        if start.gtid and self._options.drops_other_sources:
            transaction.is_followed = self._options.gtid_sources.has_gtid(start.gtid)
        return transaction

    def _current(self, event: Event) -> _Transaction:
        return self._transaction or self._begin(event, TransactionStart(None, is_open=event.kind != events.QUERY))

    def _commit(self, event: Event) -> None:
        transaction, position = self._current(event), self._position
        if transaction.is_announced and self._events.tracks_transactions:
            self._events.end(transaction.id, transaction.micros(event) // 1000)
        if position.gtids is not None and transaction.start.gtid:
            position.gtids.add(transaction.start.gtid)
        del position.partial[transaction.id]
        position.seconds, position.last_commit = event.seconds, self._dump.cursor
        self._transaction, self._is_aligned = None, True

    def _table_map(self, event: Event) -> Iterator[bool]:
        transaction, description = self._current(event), event.body[8:]
        table = TableId(*map(self._capture.server.fold, mapped_table(event.body)[0]))
        if table not in self._tables or self._tables[table][0] != description:
            resolved = (yield from self._resolve(table, event)) if self._capture.is_needed(table) else None
            self._tables[table] = description, resolved
        transaction.tables[event.body[:6]] = self._tables[table][1] if transaction.is_followed else None

    def _resolve(self, table: TableId, event: Event) -> Generator[bool, None, _Table | None]:
        capture, table_map = self._capture, TableMap(event.body)
        definition, doubt = capture.history.tables.get(table), "it is not in the schema history"
        try:
            reader = None if definition is None else RowReader(table_map, definition, capture.charsets)
        except MismatchError as error:
            reader, doubt = None, str(error)
        if reader is None or definition is None:
            start = self._current(event).coordinates
            try:
                definition = yield from self._recovery.definition(table, start, self._dump.cursor)
                reader = RowReader(table_map, definition, capture.charsets)
            except MismatchError as error:
                self._inconsistent(f"the columns of {table} at {start} are unknown: {doubt}, and {error}")
                return None
            capture.history.put(table, definition)
            self.has_effects = True
        if (is_captured := capture.is_captured(table)) and table not in capture.queue.known:
            capture.queue.complete(table)
        schema = capture.stream_schema(table, definition)
        return _Table(str(table), reader, schema, is_captured)

    def _inconsistent(self, problem: str) -> None:
        if (mode := self._options.on_unknown_columns) == "fail":
            raise PermanentError(
                f"{problem}. Reset the offsets for a new snapshot, or set inconsistent.schema.handling.mode=warn to "
                "skip these rows"
            )
        if mode == "warn":
            _log.warning("skipping rows", connector=self._capture.context.name, reason=problem)

    def _mapped(self, event: Event) -> _Table | None:
        try:
            return self._current(event).tables[event.body[:6]]
        except KeyError:
            where = self._coordinates(event)
            raise PermanentError(f"the rows at {where} have no table map: the offset is within a statement") from None

    def _rows(self, event: Event) -> Iterator[bool]:
        if (table := self._mapped(event)) is None:
            return
        transaction, operation, rows = self._current(event), OPERATIONS[event.kind], table.reader.rows(event)
        database, name = table.schema.id
        source = self._source(event, db=database, table=name, thread=transaction.thread, query=transaction.query)
        for index, values in enumerate(rows):
            new_values = next(rows) if operation == "u" else values
            if not transaction.is_new(table.name):
                continue
            if operation == "c" and table.name in self._options.signal_tables:
                _, kind, data, *_ = *values, None, None
                self._signals.handle((kind or b"").decode(errors="replace"), data)
                self.has_effects = True
            if table.is_captured:
                self._announce(transaction, event)
                try:
                    self._change(table.schema, operation, values, new_values, source | {"row": index})
                except ConversionError as error:
                    self._events.reject(error, error.row, {"table": table.name, "binlog": str(self._dump.cursor)})
            if len(self._events.records) >= self._batch_size:
                yield True

    def _announce(self, transaction: _Transaction, event: Event) -> None:
        if self._events.tracks_transactions:
            if not transaction.is_announced:
                self._events.begin(transaction.id, transaction.micros(event) // 1000)
            transaction.is_announced, self._events.transaction_id = True, transaction.id

    def _change(self, table: TableSchema, operation: str, values: list[Any], new: list[Any], source: Row) -> None:
        key, row = table.decode(values, partial=True)  # A zero date is None also in a required column.
        new_key = key
        if operation == "c":
            self._events.create(table, key, row, source)
        elif operation == "d":
            self._events.delete(table, key, row, source)
        else:
            new_key, new_row = table.decode(new, partial=True)
            if key is not None and new_key is not None and key != new_key:
                self._events.change_key(table, (key, row), (new_key, new_row), source)
            else:
                self._events.update(table, key, row, new_row, source)
        for changed in (key, new_key):
            if self._snapshot.table == table.id:
                self._snapshot.changed(table, changed)

    def _query(self, event: Event, query: Query) -> None:
        transaction = self._current(event)
        if query.sql == b"BEGIN" or query.sql.startswith(b"XA START"):
            transaction.is_open, transaction.thread = True, query.thread
            return
        if query.sql.startswith((b"ROLLBACK", b"XA ROLLBACK")):
            _log.warning("changes that were rolled back may have been captured", binlog=str(self._coordinates(event)))
        if query.sql in (b"COMMIT", b"ROLLBACK"):
            transaction.is_open = False
        elif not transaction.start.is_void and transaction.is_new(_STATEMENTS):
            self._statement(event, query)
        if not transaction.is_open:
            self._commit(event)

    def _statement(self, event: Event, query: Query) -> None:
        capture = self._capture
        try:
            sql, changes = parse_statement(capture, query)
        except ValueError as error:
            _log.warning(
                "all definitions will be read from the server", binlog=str(self._dump.cursor), reason=str(error)
            )
            capture.history.reset(capture.tracked())
            self._tables.clear()
            self.has_effects = True
            return
        ddl, source = _LEADING_COMMENTS.sub("", sql), self._source(event)
        for change in changes:
            if isinstance(change, DatabaseChange):
                if capture.tracks_database(change.database):
                    capture.history.change_database(change, capture.charsets.of_collation(query.server_collation))
                    capture.schema_changes.of_database(change.database, ddl, source)
                    self._tables.clear()
                    self.has_effects = True
            elif change.kind not in ("WRITE", "TRUNCATE"):
                self._redefine(change, _statement_for(change, ddl, is_only=len(changes) == 1), source)
            elif capture.is_captured(change.table) and self._current(event).is_followed:
                self._write(change, event, source)

    def _write(self, change: TableChange, event: Event, source: Row) -> None:
        capture, table = self._capture, change.table
        definition = capture.history.tables.get(table)
        if change.kind == "TRUNCATE":
            if definition is None and table in capture.server.tables():
                definition = capture.server.describe(table)[1]  # The event has no row, so any version will do.
            if definition is not None:
                source = source | {"db": table.namespace, "table": table.name}
                self._events.truncate(capture.stream_schema(table, definition), source)
            if self._snapshot.table == table:
                self._snapshot.truncated()
        elif definition is not None or table in capture.server.tables():
            problem = f"a change to {table} was logged as a statement: set binlog_format=ROW in every session"
            self._events.reject(ValueError(problem), b"", {"binlog": str(self._coordinates(event))})

    def _redefine(self, change: TableChange, ddl: str, source: Row) -> None:
        capture, table = self._capture, change.table
        if not any(name is not None and capture.is_tracked(name) for name in (table, change.origin)):
            return
        definition = capture.history.change_table(change)
        if change.kind == "DROP" or not capture.is_tracked(table):
            capture.history.drop(table)
        else:
            capture.history.put(table, definition)
        self.has_effects = True
        for name in (table, change.origin or table):
            self._tables.pop(name, None)
            if self._snapshot.table == name:
                self._snapshot.discard()
        if change.kind == "INDEX":
            capture.schema_changes.of_database(table.namespace, ddl, source | {"table": ""})
        else:
            capture.schema_changes.of_table(change.kind, table, definition, ddl, source)

    def _coordinates(self, event: Event) -> Coordinates:
        return Coordinates(self._dump.cursor.file, event.start)

    def _source(self, event: Event, **fields: object) -> Row:
        transaction = self._current(event)
        fields |= {"server_id": event.server_id, "gtid": transaction.start.gtid}
        micros = transaction.micros(event)
        if event.kind not in OPERATIONS:  # As in Debezium.
            micros -= micros % 1000
        return self._capture.source(micros, self._coordinates(event), **fields)


def _statement_for(change: TableChange, ddl: str, *, is_only: bool) -> str:
    """Return the part of a statement that is about one table."""
    if change.kind == "DROP":
        return f"DROP TABLE {identifier(*change.table)}"
    if is_only or change.origin is None:
        return ddl
    return f"RENAME TABLE {identifier(*change.origin)} TO {identifier(*change.table)}"
