"""Reads existing rows: whole tables while the stream waits, or chunks for an incremental snapshot.

Rows are read in key order, so a snapshot resumes after the last committed key. The rest then comes from a later
snapshot than the stream's position. The changes in between are streamed afterwards, in order, so each key still ends
with its current row.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import Chunk, UnreadableTableError
from ottla.connect.connectors.debezium.snapshot_queue import Request
from ottla.connect.connectors.debezium.tables import Row, TableSchema
from ottla.connect.connectors.mysql.binlog.dump import Dump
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
from ottla.connect.connectors.mysql.position import Coordinates, Position
from ottla.connect.connectors.mysql.recovery import Recovery
from ottla.connect.connectors.mysql.scan import Scan
from ottla.connect.connectors.mysql.server import SetupError

SUBJECT: Final = "Initial Snapshot"
_ACCESS_DENIED: Final = (1044, 1045, 1227)


class Snapshots:
    """Serves the requests of the queue."""

    def __init__(self, capture: Capture) -> None:
        self.streamed: tuple[Dump, Position] | None = None
        """The task sets it while it streams."""
        self._capture, self._queue = capture, capture.queue
        self._connection, self._server = capture.connection, capture.server
        self._overrides = capture.options.select_overrides
        self._batch_size = capture.options.batch_size
        self._chunk_size = capture.options.chunk_size

    @contextmanager
    def first(self) -> Iterator[Position]:
        """Start the history anew, and open a transaction that sees the tables as they are at the yielded position."""
        capture, mode = self._capture, self._capture.options.locking
        with ExitStack() as locks:
            if mode != "none":
                self._lock(locks.enter_context(Connection(capture.options.connection)))
            position = self._server.begin_snapshot()
            statements = self._read_definitions()
            if mode == "none" and capture.options.snapshot_mode != "initial_only":
                Recovery(capture).doubt_later_definitions(position.gtids or position.coordinates)
            if self._connection.is_mariadb and position.coordinates.file:
                position.gtids = self._server.gtids_at(position.coordinates)
            if mode != "extended":
                locks.close()
            position.seconds = int(time.time())
            self._announce(statements, capture.source(time.time_ns() // 1000, position.coordinates, snapshot="true"))
            yield position
            self._connection.query("COMMIT")

    def read_again(self, coordinates: Coordinates) -> Iterator[bool]:
        """Serve the blocking requests in a transaction of their own."""
        while not self._sees_streamed_changes(self._server.begin_snapshot()):
            time.sleep(WAIT_SECONDS)
            yield False
        yield from self.read_blocking(coordinates)
        self._connection.query("COMMIT")

    def read_blocking(self, coordinates: Coordinates) -> Iterator[bool]:
        """Serve the blocking requests within the current transaction. Yield after each batch."""
        self._capture.events.notify(SUBJECT, "STARTED")
        source = self._capture.source(int(time.time()) * 10**6, coordinates)
        scans = list(filter(None, map(self._open, self._queue.requests("blocking"))))
        for scan in scans:
            table = scan.request.table
            of_table = source | {"db": table.namespace, "table": table.name}
            yield from self._copy(scan, of_table, is_first=scan is scans[0], is_last=scan is scans[-1])
        self._capture.events.notify(SUBJECT, "COMPLETED")

    def read_chunk(self, request: Request) -> Chunk | None:
        """Implements ``ChunkReader``."""
        try:
            self._connection.query("SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1")
            return self._read_chunk(request) if self._sees_streamed_changes(self._server.begin_snapshot()) else None
        except (RefusedError, ValueError) as error:
            if isinstance(error, RefusedError) and error.code in NO_SUCH_TABLE and self._is_gone(request.table):
                return None
            raise UnreadableTableError(str(error)) from error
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

    def _lock(self, connection: Connection) -> None:
        """Keep out writes until a connection is closed."""
        connection.query(f"SET lock_wait_timeout = {max(int(self._capture.options.lock_timeout_seconds), 1)}")
        try:
            try:
                connection.query("FLUSH TABLES WITH READ LOCK")
            except RefusedError as error:
                if error.code not in _ACCESS_DENIED:
                    raise
                if tables := self._capture.captured():  # Hosted servers do not allow the global lock.
                    connection.query("LOCK TABLES " + ", ".join(f"{identifier(*table)} READ" for table in tables))
        except RefusedError as error:
            raise SetupError(
                f"the snapshot cannot lock the tables ({error}): it needs RELOAD or LOCK TABLES and a moment without "
                "long statements, or snapshot.locking.mode=none"
            ) from None

    def _read_definitions(self) -> dict[TableId, tuple[str, TableDefinition]]:
        history, statements = self._capture.history, {}
        history.reset()
        for database, (charset, _) in self._server.databases().items():
            if self._capture.tracks_database(database):
                history.put_charset(database, charset)
        for table in self._capture.tracked():
            try:
                statements[table] = self._server.describe(table)
            except (RefusedError, ValueError):
                history.put(table, None)  # It is reported if its rows are needed.
            else:
                history.put(table, statements[table][1])
        return statements

    def _announce(self, statements: dict[TableId, tuple[str, TableDefinition]], source: Row) -> None:
        """Add the schema change events that would recreate the tables."""
        changes, variables = self._capture.schema_changes, self._server.variables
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
        # Without GTIDs, only a locking read waits for a transaction that has been streamed but is not yet visible.
        lock = "" if self._server.has_gtids else " LOCK IN SHARE MODE"
        highest = () if request.end_key else self._connection.query(scan.select_highest_key())
        end_key = request.end_key or next(iter(highest), None)
        rows = list(self._connection.rows(f"{scan.select(end_key)} LIMIT {self._chunk_size}{lock}"))
        rest = None
        if len(rows) == self._chunk_size:
            rest = replace(request, last_key=scan.key_of(rows[-1]), end_key=end_key)
        end, (database, name) = self._server.end().coordinates, request.table
        source = self._capture.source(time.time_ns() // 1000, end, snapshot="incremental", db=database, table=name)
        return Chunk(table=scan.schema, rows=scan.decode(rows), source=source, position=end, rest=rest)

    def _is_gone(self, table: TableId) -> bool:
        if is_gone := table not in self._server.tables():
            self._queue.forget([table])
        return is_gone

    def _scan(self, request: Request, definition: TableDefinition | None = None) -> Scan:
        definition = definition or self._server.describe(request.table)[1]
        return Scan(self._capture, definition, request, request.query or self._overrides.get(str(request.table)))

    def _open(self, request: Request) -> Scan | None:
        """Return the scan of a table that has rows. The probe also locks its definition."""
        try:
            scan = self._scan(request)
            has_rows = self._connection.query(f"{scan.select(ordered=False)} LIMIT 1")
        except (RefusedError, ValueError):
            # The incremental snapshot reports the error and retries, while the other tables are streamed.
            self._queue.put(replace(request, mode="incremental"))
            return None
        if not has_rows:
            self._complete(request.table, 0)
        return scan if has_rows else None

    def _copy(self, scan: Scan, source: Row, *, is_first: bool, is_last: bool) -> Iterator[bool]:
        connection, events, total = self._connection, self._capture.events, 0
        batch: list[tuple[Any, ...]] = []

        def emit(ends: str) -> None:
            nonlocal total
            starts = "" if total else "first" if is_first else "first_in_data_collection"
            events.read_marked(scan.schema, scan.decode(batch), source, starts, ends)
            total += len(batch)

        bytes_max = connection.received_bytes + BATCH_BYTES_MAX
        for row in connection.rows(scan.select()):
            if batch and (
                len(batch) + len(events.records) >= self._batch_size or connection.received_bytes > bytes_max
            ):
                emit("")
                self._queue.put(replace(scan.request, last_key=scan.key_of(batch[-1])))
                batch.clear()
                yield True
                bytes_max = connection.received_bytes + BATCH_BYTES_MAX
            batch.append(row)
        emit("last" if is_last else "last_in_data_collection")
        self._complete(scan.request.table, total)
        if not is_last:  # The locks are released before the last rows are written to Kafka.
            yield True

    def _complete(self, table: TableId, count: int) -> None:
        self._queue.finish_reading(table)
        details = {"scanned_collection": str(table), "total_rows_scanned": str(count), "status": "SUCCEEDED"}
        self._capture.events.notify(SUBJECT, "TABLE_SCAN_COMPLETED", **details)
