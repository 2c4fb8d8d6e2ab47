"""Reads existing rows: whole tables while the stream waits, or chunks for an incremental snapshot.

Rows are read in key order, so a snapshot resumes after the last committed key. The rest then comes from a later
snapshot than the stream's position. The changes in between are streamed afterwards, in order, so each key still ends
with its current row.

A transaction holds the metadata lock of each table that it has read. DDL waits for that lock, and all other statements
on the table wait behind the DDL. So even a blocking snapshot reads in chunks, and releases the lock after each.
MariaDB only releases locks with the transaction, so there the snapshot starts a new one when DDL is waiting.
"""

import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import Chunk, UnreadableTableError
from ottla.connect.connectors.debezium.snapshot_queue import SIGNAL_ADVICE, Request
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.connect.connectors.mysql.binlog.dump import Dump
from ottla.connect.connectors.mysql.binlog.resume import read_landmark
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import (
    BATCH_BYTES_MAX,
    NO_SUCH_TABLE,
    WAIT_SECONDS,
    Connection,
    RefusedError,
    identifier,
)
from ottla.connect.connectors.mysql.ddl.model import TableDefinition
from ottla.connect.connectors.mysql.position import FIRST_EVENT, Coordinates, Position, ReadEnd
from ottla.connect.connectors.mysql.recovery import Recovery
from ottla.connect.connectors.mysql.scan import Scan
from ottla.connect.connectors.mysql.snapshot_start import begin_first_snapshot, begin_later_snapshot

SUBJECT: Final = "Initial Snapshot"
_START_ATTEMPTS: Final = 5
_LOCKED_OR_DENIED: Final = frozenset({1044, 1142, 1143, 1205, 1213, 1317, 1412, 3572})
"""The errors of a valid query: a missing privilege, a lock, KILL QUERY, or concurrent DDL."""
_CHUNK_ROWS_MIN: Final = 1024
_PROBED_TABLES_PER_CHUNK: Final = 50
_LOCK_WAIT_TIMEOUT: Final = 1205


class Snapshots:
    """Serves the requests of the queue."""

    def __init__(self, capture: Capture) -> None:
        self.streamed: tuple[Dump, Position] | None = None
        """The task sets it while it streams."""
        self._capture = capture
        self._queue = capture.queue
        self._connection = capture.connection
        self._server = capture.server
        self._overrides = capture.options.select_overrides
        self._batch_size = capture.options.batch_size
        self._locked: list[TableId] = []
        """The tables of the blocking snapshot, if it may give way to DDL for them."""
        self._chunks_until_probe = 0
        self._prober: Connection | None = None
        self._chunk_size = capture.options.chunk_size

    @contextmanager
    def first(self) -> Iterator[Position]:
        """Start the history anew, and open a transaction that sees the tables as they are at the yielded position."""
        capture = self._capture
        with ExitStack() as locks:
            for _ in range(_START_ATTEMPTS):
                position = begin_first_snapshot(capture, locks)
                self._connection.query("SAVEPOINT unlocked")
                statements = self._read_definitions()
                self._release_tables()
                if not self._is_overtaken(position):
                    break
            if self._connection.is_mariadb and position.coordinates.file:
                position.gtids = self._server.gtids_at(position.coordinates)
            else:
                self._record_visible(position)
            if capture.options.snapshot_mode != "initial_only":
                position.landmark = read_landmark(capture, Coordinates(position.coordinates.file, FIRST_EVENT))
            position.seconds = int(time.time())
            self._announce(statements, capture.source(time.time_ns() // 1000, position.coordinates, snapshot="true"))
            yield position
            self._connection.query("ROLLBACK")  # After a savepoint, MariaDB would treat COMMIT as a write.

    def read_again(self, position: Position) -> Iterator[bool]:
        """Serve the blocking requests in a transaction of their own."""
        while True:
            visible, exact = begin_later_snapshot(self._capture)
            if self._sees_streamed_changes(visible):
                break
            time.sleep(WAIT_SECONDS)
            yield False
        self._connection.query("SAVEPOINT unlocked")
        self._record_visible(position)
        self.record_read_end(position, dict.fromkeys(exact, visible.coordinates))
        yield from self.read_blocking(position)
        self._connection.query("ROLLBACK")

    def record_read_end(self, position: Position, exact: Mapping[TableId, Coordinates] | None = None) -> None:
        """Record that the current transaction may see changes to the requested tables that are yet to be streamed."""
        end = self._server.end().coordinates
        read_end = ReadEnd(server=self._server.identity, coordinates=end, gtids=position.snapshot_gtids)
        for request in self._queue.requests("blocking"):
            own = replace(read_end, exact=(exact or {}).get(request.table))
            self._queue.set_read_end(request.table, own.encode())

    def read_blocking(self, position: Position) -> Iterator[bool]:
        """Serve the blocking requests within the current transaction. Yield after each batch."""
        self._capture.events.notify(SUBJECT, "STARTED")
        source = self._capture.source(int(time.time()) * 10**6, position.coordinates)
        requests = self._queue.requests("blocking")
        scans = list(filter(None, map(self._open, requests)))
        tables = [request.table for request in requests]
        for index, scan in enumerate(scans):
            table = scan.request.table
            # In a later transaction, a table without a key would have rows that the stream adds once more.
            self._locked = tables if all(later.has_unique_event_key for later in scans[index:]) else []
            of_table = source | {"db": table.namespace, "table": table.name}
            try:
                yield from self._copy(scan, position, of_table, is_first=scan is scans[0], is_last=scan is scans[-1])
            except RefusedError, ValueError:
                # DDL has changed the table, and this transaction cannot read it any more.
                self._release_tables()
                self._queue.postpone(self._queue.pending[table])
        self.close()
        self._capture.events.notify(SUBJECT, "COMPLETED")

    def close(self) -> None:
        """Close the second connection that a blocking snapshot may have opened."""
        if self._prober is not None:
            self._prober.close()
            self._prober = None

    def read_chunk(self, request: Request) -> Chunk | None:
        """Implements ``ChunkReader``."""
        try:
            self._connection.query("SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1")
            return self._read_chunk(request) if self._sees_streamed_changes(self._server.begin_snapshot()) else None
        except (RefusedError, ValueError) as error:
            if isinstance(error, RefusedError) and error.code in NO_SUCH_TABLE and self._is_gone(request.table):
                return None
            is_invalid = isinstance(error, RefusedError) and error.code not in _LOCKED_OR_DENIED
            raise UnreadableTableError(str(error), is_invalid_query=is_invalid) from error
        finally:
            self._connection.query("COMMIT")
            self._connection.query("SET lock_wait_timeout = DEFAULT, innodb_lock_wait_timeout = DEFAULT")

    def describe(self, table: TableId) -> tuple[TableSchema, Row] | None:
        """Implements ``ChunkReader``."""
        capture = self._capture
        try:
            definition = capture.history.tables.get(table) or self._server.describe(table)[1]
            end = self._server.end().coordinates
        except (RefusedError, ValueError) as error:
            if isinstance(error, RefusedError) and error.code in NO_SUCH_TABLE:
                return None
            raise UnreadableTableError(str(error)) from error
        source = capture.source(
            time.time_ns() // 1000, end, snapshot="incremental", db=table.namespace, table=table.name
        )
        return capture.snapshot_schema(table, definition), source

    def has_streamed(self, position: Coordinates) -> bool:
        """Implements ``ChunkReader``."""
        return self.streamed is None or self.streamed[0].cursor.order >= position.order

    def _is_overtaken(self, position: Position) -> bool:
        """Return True if DDL has come between the start of the transaction and the reading of the definitions."""
        options = self._capture.options
        if options.locking == "extended" or options.snapshot_mode == "initial_only":
            return False
        has_changes = Recovery(self._capture).forget_later_definitions(position.gtids or position.coordinates)
        # Without a snapshot, a later start would lose the changes in between.
        return has_changes and options.snapshot_mode != "no_data"

    def _record_visible(self, position: Position) -> None:
        """Record how far beyond the position the transaction may see. After a failover the server must have that."""
        if position.gtids is not None:
            position.snapshot_gtids = str(self._server.executed())

    def _release_tables(self) -> None:
        """Release the metadata locks of a blocking snapshot. The transaction keeps its view of the rows."""
        self._connection.query("ROLLBACK TO SAVEPOINT unlocked")

    def _read_definitions(self) -> dict[TableId, tuple[str, TableDefinition]]:
        history = self._capture.history
        statements = {}
        history.reset()
        for database, (charset, _) in self._server.databases().items():
            if self._capture.tracks_database(database):
                history.put_charset(database, charset)
        for table in self._capture.tracked():
            try:
                statements[table] = self._server.describe(table)
            except RefusedError, ValueError:
                history.put(table, None)  # It is reported if its rows are needed.
            else:
                history.put(table, statements[table][1])
        return statements

    def _announce(self, statements: dict[TableId, tuple[str, TableDefinition]], source: Row) -> None:
        """Add the schema change events that would recreate the tables."""
        changes = self._capture.schema_changes
        variables = self._server.variables
        settings = ", ".join(f"{name}={variables[name]}" for name in ("character_set_server", "collation_server"))
        changes.of_database("", f"SET {settings}", source)
        by_database: dict[str, list[TableId]] = {}
        for table in statements:
            by_database.setdefault(table.namespace, []).append(table)
            changes.of_table("DROP", table, None, f"DROP TABLE IF EXISTS {identifier(*table)}", source)
        for database, (charset, collation) in self._server.databases().items():
            if self._capture.tracks_database(database):
                name = identifier(database)
                create = f"CREATE DATABASE {name} CHARSET {charset} COLLATE {collation}"
                for ddl in (f"DROP DATABASE IF EXISTS {name}", create, f"USE {name}"):
                    changes.of_database(database, ddl, source)
            for table in by_database.get(database, ()):
                changes.of_table("CREATE", table, statements[table][1], statements[table][0], source)

    def _sees_streamed_changes(self, visible: Position) -> bool:
        """A transaction is in the binlog before other sessions see it, with semisynchronous replication for long."""
        if self.streamed is None:
            return True
        _, position = self.streamed
        if visible.gtids is not None and position.gtids is not None:
            return visible.gtids.covers(position.gtids)
        return position.last_commit is None or visible.coordinates.order >= position.last_commit.order

    def _read_chunk(self, request: Request) -> Chunk | None:
        # The stream discards the chunk if it meets a change to the definition before the chunk's position.
        definition = self._capture.history.tables.get(request.table) or self._server.describe(request.table)[1]
        scan = self._scan(request, definition)
        if not scan.has_unique_event_key:
            self._connection.query(f"{self._scan(request).select()} LIMIT 0")
            self._queue.put(replace(request, mode="blocking"))
            return None
        request = scan.request
        superseded = self._capture.prepared.superseded_keys(request.table)
        highest = () if request.end_key else self._connection.query(scan.select_highest_key())
        end_key = request.end_key or next(iter(highest), None)
        rows = list(self._connection.rows(f"{scan.select(end_key)} LIMIT {self._chunk_size}{self._row_locks()}"))
        rest = None
        if len(rows) == self._chunk_size:
            rest = replace(request, last_key=scan.key_of(rows[-1]), end_key=end_key)
        end = self._server.end().coordinates
        database, name = request.table
        source = self._capture.source(time.time_ns() // 1000, end, snapshot="incremental", db=database, table=name)
        decoded = scan.decode(rows)
        if superseded:
            decoded = [(key, row) for key, row in decoded if repr(key) not in superseded]
        return Chunk(table=scan.schema, rows=decoded, source=source, position=end, rest=rest)

    def _row_locks(self) -> str:
        """Without GTIDs, only a locking read notices a transaction that has been streamed but is not yet visible."""
        if self._server.has_gtids:
            return ""
        # A read that waits for a row while it holds others could make the application the victim of a deadlock.
        return " FOR SHARE NOWAIT" if self._connection.version >= (8, 0) else " LOCK IN SHARE MODE"

    def _is_gone(self, table: TableId) -> bool:
        """The table stays known, because a later one of its name must replace the rows in its topic."""
        if is_gone := table not in self._server.tables():
            self._queue.complete(table)
            self._queue.stale.pop(table, None)  # There is nothing left for the topic to differ from.
            self._queue.save(table)
        return is_gone

    def _scan(self, request: Request, definition: TableDefinition | None = None) -> Scan:
        definition = definition or self._server.describe(request.table)[1]
        return Scan(self._capture, definition, request, request.query or self._overrides.get(str(request.table)))

    def _open(self, request: Request) -> Scan | None:
        """Return the scan of a table that has rows."""
        try:
            scan = self._scan(request)
            has_rows = self._connection.query(f"{scan.select(ordered=False)} LIMIT 1")
        except RefusedError, ValueError:
            self._queue.postpone(request)
            return None
        finally:
            self._release_tables()
        if self._capture.prepared.has_changed(request.table):
            self._suspect_after_blocking(scan)
        if not has_rows:
            place = {"db": request.table.namespace, "table": request.table.name}
            self._begin(scan, self._capture.source(time.time_ns() // 1000, Coordinates("", 0), **place))
            self._complete(request.table, 0)
        return scan if has_rows else None

    def _begin(self, scan: Scan, source: Row) -> None:
        if scan.schema.key_schema is None:
            self._queue.check_keyless_selection(scan.request, is_overridden=str(scan.request.table) in self._overrides)
        if scan.request.is_whole_table:
            self._capture.events.truncate_keyless(scan.schema, source)

    def _suspect_after_blocking(self, scan: Scan) -> None:
        """A blocking snapshot cannot wait for an XA transaction, whose end is in the stream. An incremental one can."""
        table = scan.request.table
        reason = "it was read while an XA transaction was prepared"
        if scan.has_unique_event_key:
            self._capture.suspects.add(table, reason)
        else:
            self._queue.report_stale(table, "xa", f"{reason}: wait until none is, and {SIGNAL_ADVICE}")

    def _copy(self, scan: Scan, position: Position, source: Row, *, is_first: bool, is_last: bool) -> Iterator[bool]:
        self._begin(scan, source)
        connection = self._connection
        events = self._capture.events
        total = 0
        batch: list[tuple[Any, ...]] = []

        def emit(ends: str) -> None:
            nonlocal total
            starts = "" if total else "first" if is_first else "first_in_data_collection"
            events.read_marked(scan.schema, scan.decode(batch), source, starts, ends)
            total += len(batch)

        bytes_max = connection.received_bytes + BATCH_BYTES_MAX
        for row in self._rows(scan, position):
            if batch and (
                len(batch) + len(events.records) >= self._batch_size or connection.received_bytes > bytes_max
            ):
                emit("")
                has_event_key = scan.schema.key_schema is not None
                self._queue.record_progress(scan.request, scan.key_of(batch[-1]), has_event_key=has_event_key)
                batch.clear()
                yield True
                bytes_max = connection.received_bytes + BATCH_BYTES_MAX
            batch.append(row)
        emit("last" if is_last else "last_in_data_collection")
        self._complete(scan.request.table, total)
        if not is_last:  # The locks are released before the last rows are written to Kafka.
            yield True

    def _rows(self, scan: Scan, position: Position) -> Iterator[tuple[Any, ...]]:
        """Yield the remaining rows. A table with a key is not locked while they are being handled."""
        limit = max(self._batch_size, _CHUNK_ROWS_MIN)
        clause = f" LIMIT {limit}" if scan.has_key_ranges() else ""
        last_key = None
        while True:
            held: list[tuple[Any, ...]] = []
            count = 0
            bytes_max = self._connection.received_bytes + BATCH_BYTES_MAX
            for count, row in enumerate(self._connection.rows(scan.select(after=last_key) + clause), 1):  # noqa: B007
                if len(held) >= limit or self._connection.received_bytes > bytes_max:
                    yield from held
                    held.clear()
                    bytes_max = self._connection.received_bytes + BATCH_BYTES_MAX
                held.append(row)
            self._release_tables()
            yield from held
            if not clause or count < limit:
                return
            last_key = scan.key_of(held[-1])
            if self._connection.is_mariadb and self._is_ddl_waiting():
                self._connection.query("ROLLBACK")
                self._server.begin_snapshot()
                self._connection.query("SAVEPOINT unlocked")
                self._record_visible(position)

    def _is_ddl_waiting(self) -> bool:
        """Return True if another session cannot read one of the snapshot's tables at once."""
        self._chunks_until_probe -= 1
        if self._chunks_until_probe > 0 or not self._locked:
            return False
        self._chunks_until_probe = len(self._locked) // _PROBED_TABLES_PER_CHUNK
        if self._prober is None:
            self._prober = self._capture.connect()
            self._prober.query("SET lock_wait_timeout = 0")
        for table in self._locked:
            try:
                self._prober.query(f"SELECT 1 FROM {identifier(*table)} LIMIT 0")  # noqa: S608
            except RefusedError as error:
                if error.code == _LOCK_WAIT_TIMEOUT:
                    return True
        return False

    def _complete(self, table: TableId, count: int) -> None:
        self._queue.finish_reading(table)
        details = {"scanned_collection": str(table), "total_rows_scanned": str(count), "status": "SUCCEEDED"}
        self._capture.events.notify(SUBJECT, "TABLE_SCAN_COMPLETED", **details)
