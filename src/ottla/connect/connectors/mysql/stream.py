"""Turns binlog events into change events, and keeps the position and the schema history in step with them."""

from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import suppress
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
from ottla.connect.connectors.mysql.ddl.model import TableDefinition
from ottla.connect.connectors.mysql.position import Coordinates, GapError, Position, ReadEnd
from ottla.connect.connectors.mysql.recovery import Recovery
from ottla.connect.connectors.mysql.server import SetupError
from ottla.connect.connectors.mysql.unlogged.cascades import Cascades
from ottla.connect.connectors.mysql.unlogged.statements import Statement
from ottla.connect.connectors.mysql.unlogged.suspects import Suspects
from ottla.connect.connectors.mysql.unlogged.xa import XaTransaction, ended_xid, prepared_xid
from ottla.runtime.logging import get_logger

_STARTS: Final = (events.GTID, events.ANONYMOUS_GTID, events.TAGGED_GTID, events.MARIADB_GTID)
_STATEMENTS: Final = ""
"""Statements are counted like the rows of a table with this name."""
_SIGNAL_COLUMNS: Final = 3
_PRIVILEGES: Final = (b"GRANT", b"REVOKE", b"FLUSH PRIVILEGES")
_log = get_logger(__name__)


class _Table(NamedTuple):
    name: str
    reader: RowReader
    schema: TableSchema
    is_captured: bool


class _Transaction:
    def __init__(self, start: TransactionStart, coordinates: Coordinates, position: Position) -> None:
        self.start = start
        self.coordinates = coordinates
        self.is_open = start.is_open
        self.id = start.gtid or f"file={coordinates.file},pos={coordinates.pos}"
        self.handled = position.partial.setdefault(self.id, {})
        self.is_announced = bool(self.handled)
        self.is_followed = True
        self.thread: int | None = None
        self.query: str | None = None
        self.tables: dict[bytes, _Table | None] = {}
        """By the number in their table map. None for those that are left out."""
        self.parents: dict[bytes, tuple[TableId, bytes]] = {}
        """The tables from which changes cascade, each with its table map, by the same number."""
        self.xa: XaTransaction | None = None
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
        self.has_new_privileges = False
        """True after a statement that may hide or reveal tables. The task resets it."""
        self.cascades = Cascades(capture)
        self._capture = capture
        self._dump = dump
        self._position = position
        self._events = capture.events
        self._snapshot = snapshot
        self._signals = signals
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
        identity = self._capture.server.identity
        for event in self._dump.read(seconds):
            was_in_transaction = self._transaction is not None
            yield from self._handle(event)
            if self._transaction is None and self._is_aligned:
                self._position.move(self._dump.cursor, identity, event, is_commit=was_in_transaction)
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
        elif kind == events.XID:
            self._commit(event)
        elif kind == events.XA_PREPARE:
            self._prepare(event)
            self._commit(event)
        elif kind in (events.QUERY, events.COMPRESSED_QUERY):
            yield from self._query(event, events.parse_query(event))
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
        if start.is_xa:
            transaction.xa = self._capture.prepared.begin(transaction.id)
        return transaction

    def _current(self, event: Event) -> _Transaction:
        return self._transaction or self._begin(event, TransactionStart(None, is_open=event.kind != events.QUERY))

    def _commit(self, event: Event) -> None:
        transaction = self._current(event)
        position = self._position
        if transaction.xa is not None:
            self._end_xa(transaction.id)  # It still has this name if it has ended in one phase.
        if transaction.is_announced and self._events.tracks_transactions:
            self._events.end(transaction.id, transaction.micros(event) // 1000)
        if position.gtids is not None and transaction.start.gtid:
            position.gtids.add(transaction.start.gtid)
        del position.partial[transaction.id]
        position.seconds = event.seconds
        position.last_commit = self._dump.cursor
        self._transaction = None
        self._is_aligned = True

    def _prepare(self, event: Event) -> None:
        if (xid := prepared_xid(event.body)) is not None:
            self._capture.prepared.prepare(self._current(event).id, xid)

    def _end_prepared(self, event: Event, query: Query) -> None:
        capture = self._capture
        ended = self._end_xa(ended_xid(query.sql))
        if ended is None:
            # A snapshot has missed its rows, or else another connector has captured them before a rollback.
            for table in capture.captured() if self._current(event).is_followed else ():
                capture.suspects.add(table, "an XA transaction from before the connector's start has ended")
        elif query.sql.startswith(b"XA ROLLBACK"):
            for table in filter(capture.is_captured, ended.writes):
                capture.suspects.add(table, "an XA transaction was rolled back after its rows were captured")

    def _end_xa(self, name: str) -> XaTransaction | None:
        """Have the tables backfilled that a transaction has changed without rows. Return it if it is known."""
        capture = self._capture
        if (ended := capture.prepared.end(name)) is not None:
            for table in filter(capture.is_captured, ended.unlogged):
                capture.suspects.add(table, ended.unlogged[table])
        return ended

    def _suspects(self, transaction: _Transaction) -> Suspects:
        return self._capture.suspects if transaction.xa is None else transaction.xa

    def _table_map(self, event: Event) -> Iterator[bool]:
        transaction = self._current(event)
        description = event.body[8:]
        table = TableId(*map(self._capture.server.fold, mapped_table(event.body)[0]))
        if table not in self._tables or self._tables[table][0] != description:
            resolved = (yield from self._resolve(table, event)) if self._capture.is_needed(table) else None
            self._tables[table] = description, resolved
        transaction.tables[event.body[:6]] = self._tables[table][1] if transaction.is_followed else None
        if self.cascades.is_parent(table) and transaction.is_followed:
            transaction.parents[event.body[:6]] = table, event.body
        if transaction.xa is not None and transaction.is_followed and table not in transaction.xa.writes:
            transaction.xa.writes[table] = self._capture.prepared.begin_writes(table)

    def _resolve(self, table: TableId, event: Event) -> Generator[bool, None, _Table | None]:
        capture = self._capture
        table_map = TableMap(event.body)
        definition = capture.history.tables.get(table)
        reader = None
        cause = "it is not in the schema history"
        if definition is not None:
            try:
                reader = RowReader(table_map, definition, capture.charsets)
            except MismatchError as error:
                cause = str(error)
        if reader is None or definition is None:
            start = self._current(event).coordinates
            try:
                definition = yield from self._recovery.definition(table, start, self._dump.cursor)
                reader = RowReader(table_map, definition, capture.charsets)
            except MismatchError as error:
                self._skip_rows(table, f"the columns of {table} at {start} are unknown: {cause}, and {error}")
                return None
            self._replace_definition(table, definition)
        if (is_captured := capture.is_captured(table)) and table not in capture.queue.known:
            capture.queue.complete(table)
        schema = capture.stream_schema(table, definition)
        return _Table(str(table), reader, schema, is_captured)

    def _replace_definition(self, table: TableId, definition: TableDefinition) -> None:
        capture = self._capture
        if capture.is_captured(table) and table in capture.history.tables:
            capture.queue.backfill(table, "it was changed by DDL that is not in the binlog")
        elif capture.is_captured(table) and table not in capture.history:
            capture.adopt(table)
        capture.history.put(table, definition)
        self.cascades.reset()
        self.has_effects = True

    def _skip_rows(self, table: TableId, problem: str) -> None:
        """Leave out rows that cannot be read, if that is allowed or a backfill was about to replace them anyway."""
        capture = self._capture
        mode = self._options.on_unknown_columns
        may_backfill = self._options.snapshot_mode == "when_needed" and capture.queue.refusal(table) is None
        if mode == "fail" and not may_backfill and table not in capture.queue.pending:
            raise PermanentError(
                f"{problem}. Reset the offsets for a new snapshot, or set inconsistent.schema.handling.mode=warn to "
                "skip these rows and backfill the table"
            )
        if mode != "skip":
            _log.warning("skipping rows", connector=capture.context.name, reason=problem)
        if capture.is_captured(table):
            capture.queue.backfill(table, problem)
            self.has_effects = True

    def _mapped(self, event: Event) -> _Table | None:
        try:
            return self._current(event).tables[event.body[:6]]
        except KeyError:
            where = self._coordinates(event)
            raise PermanentError(f"the rows at {where} have no table map: the offset is within a statement") from None

    def _rows(self, event: Event) -> Iterator[bool]:
        transaction = self._current(event)
        if transaction.parents and (parent := transaction.parents.get(event.body[:6])):
            self.cascades.rows(*parent, event, self._suspects(transaction))
        if (table := self._mapped(event)) is None:
            return
        operation = logged_operation = OPERATIONS[event.kind]
        rows = table.reader.rows(event)
        is_versioned = table.reader.is_versioned
        database, name = table.schema.id
        source = self._source(event, db=database, table=name, thread=transaction.thread, query=transaction.query)
        for index, logged_values in enumerate(rows):
            values = logged_values
            new_values = next(rows) if logged_operation == "u" else values
            if is_versioned:
                if (change := table.reader.current_change(logged_operation, values, new_values)) is None:
                    continue
                operation, values, new_values = change
            if not transaction.is_new(table.name):
                continue
            if operation == "c" and table.name in self._options.signal_tables:
                self._signal(table, values)
            if table.is_captured and not (table.schema.key_schema is None and self._is_in_snapshot(table.schema.id)):
                self._announce(transaction, event)
                try:
                    self._change(table.schema, operation, values, new_values, source | {"row": index})
                except ConversionError as error:
                    self._events.reject(error, error.row, {"table": table.name, "binlog": str(self._dump.cursor)})
            if len(self._events.records) >= self._batch_size:
                yield True

    def _is_in_snapshot(self, table: TableId) -> bool:
        """Without a key, a change that a snapshot's rows reflect cannot be applied a second time.

        Return True if that is known to be the case. Where it is only possible, the status says so.
        """
        assert self._transaction is not None
        # The rows of an XA transaction are logged before its commit.
        if self._transaction.xa is None and self._capture.is_in_snapshot(table, self._transaction.coordinates):
            return True
        self._capture.queue.check_keyless_change(table, self._is_before)
        return False

    def _is_before(self, read_end: str) -> bool:
        """Return True if the current transaction is before an encoded ``ReadEnd``."""
        assert self._transaction is not None
        end = ReadEnd.decode(read_end)
        if end.server != self._capture.server.identity:
            return self._position.lacks(end.gtids)
        return self._transaction.coordinates.order < (end.exact or end.coordinates).order

    def _signal(self, table: _Table, values: list[Any]) -> None:
        if len(values) < _SIGNAL_COLUMNS:
            _log.warning("ignoring a signal: its table needs the columns id, type and data", table=table.name)
            return
        _, kind, data = values[:_SIGNAL_COLUMNS]
        self._signals.handle((kind or b"").decode(errors="replace"), data)
        self.has_effects = True

    def _announce(self, transaction: _Transaction, event: Event) -> None:
        if self._events.tracks_transactions:
            if not transaction.is_announced:
                self._events.begin(transaction.id, transaction.micros(event) // 1000)
            transaction.is_announced = True
            self._events.transaction_id = transaction.id

    def _change(self, table: TableSchema, operation: str, values: list[Any], new: list[Any], source: Row) -> None:
        key, row = table.decode(values, partial=True)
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
        assert self._transaction is not None
        if (xa := self._transaction.xa) is not None and not self._events.is_change_skipped:
            xa.writes[table.id].add(key)
            xa.writes[table.id].add(new_key)
        for changed in (key, new_key):
            if self._snapshot.table == table.id:
                self._snapshot.changed(table, changed)

    def _query(self, event: Event, query: Query) -> Iterator[bool]:
        transaction = self._current(event)
        if query.sql == b"BEGIN" or query.sql.startswith(b"XA START"):
            transaction.is_open = True
            transaction.thread = query.thread
            if query.sql != b"BEGIN":
                transaction.xa = self._capture.prepared.begin(transaction.id)
            return
        if query.sql.startswith((b"XA COMMIT", b"XA ROLLBACK")):
            self._end_prepared(event, query)
        elif query.sql.startswith(b"ROLLBACK"):
            self._roll_back(transaction)
        if query.sql in (b"COMMIT", b"ROLLBACK"):
            transaction.is_open = False
        elif not transaction.start.is_void and transaction.is_new(_STATEMENTS):
            yield from self._statement(event, query)
        if not transaction.is_open:
            self._commit(event)

    def _roll_back(self, transaction: _Transaction) -> None:
        """The server only logs a rollback, after the rows that it undoes, if something else cannot be undone."""
        for table in transaction.tables.values():
            if table is not None and table.is_captured:
                self._suspects(transaction).add(
                    table.schema.id, "changes to it were rolled back after they were logged"
                )

    def _statement(self, event: Event, query: Query) -> Iterator[bool]:
        capture = self._capture
        transaction = self._current(event)
        statement = Statement(
            capture, self._snapshot, self.cascades, self._source(event), suspects=self._suspects(transaction)
        )
        statement.apply(query, is_followed=transaction.is_followed)
        self.has_effects |= statement.has_effects
        self.has_new_privileges |= query.sql.lstrip()[:20].upper().startswith(_PRIVILEGES)
        for table in statement.redefined:
            self._tables.pop(table, None)
        # The server's definition is only of use until the next statement changes the table, so it is taken at once.
        for table in filter(capture.is_captured, statement.redefined & capture.history.unknown):
            with suppress(MismatchError, SetupError):
                definition = yield from self._recovery.definition(table, transaction.coordinates, self._dump.cursor)
                self._replace_definition(table, definition)

    def _coordinates(self, event: Event) -> Coordinates:
        return Coordinates(self._dump.cursor.file, event.start)

    def _source(self, event: Event, **fields: object) -> Row:
        transaction = self._current(event)
        fields |= {"server_id": event.server_id, "gtid": transaction.start.gtid}
        micros = transaction.micros(event)
        if event.kind not in OPERATIONS:  # As in Debezium.
            micros -= micros % 1000
        return self._capture.source(micros, self._coordinates(event), **fields)
