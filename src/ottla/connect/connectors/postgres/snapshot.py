"""Reads existing rows: whole tables with COPY while the stream waits, or chunks for an incremental snapshot.

Rows are read in key order, so a snapshot resumes after the last committed key. The rest then comes from a later
snapshot than the stream's position. The changes in between are streamed afterwards, in order, so each key still ends
with its current row.
"""

import time
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import Any, Final

import psycopg
from msgspec.structs import replace

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import Chunk, UnreadableTableError
from ottla.connect.connectors.debezium.settings import INCREMENTAL_SNAPSHOT_CHUNK_SIZE
from ottla.connect.connectors.debezium.snapshot_queue import Request, SnapshotQueue
from ottla.connect.connectors.debezium.tables import ConversionError, Row, TableSchema
from ottla.connect.connectors.postgres.catalog import Table
from ottla.connect.connectors.postgres.connection import TABLE_ERRORS, WAIT_SECONDS, identifier, literal, row_of
from ottla.connect.connectors.postgres.database import Database
from ottla.connect.connectors.postgres.literals import copy_row
from ottla.connect.connectors.postgres.slot import wal_end
from ottla.connect.connectors.postgres.tracking.topics import Topics

SUBJECT: Final = "Initial Snapshot"
# A migration that holds a partition may ask for another that a snapshot holds. The server would end that deadlock by
# failing the migration, so a snapshot gives up before `deadlock_timeout`, which is 1 s by default.
_LOCK_TIMEOUT: Final = "500ms"
_UNLOCK: Final = "ROLLBACK TO probe; RELEASE probe"
"""Releases the locks of ``Snapshots._open``. The transaction keeps its snapshot."""


class _RewrittenError(Exception):
    """A table has to be read with a later snapshot."""


class Scan:
    """The query for one request, and the decoding of its rows. It reads the columns and rows that are published."""

    def __init__(self, database: Database, table: Table, request: Request, query: str | None) -> None:
        catalog = database.catalog
        published = database.published_columns()
        attributes = [column for column in catalog.attributes(table.oid) if published.includes(table.oid, column)]
        self._database = database
        self._names = [attribute.name for attribute in attributes]
        self._row_filter = catalog.row_filter(table.oid, database.publication_names)
        key = catalog.key(table.oid)
        if not set(key).issubset(self._names):
            key = []
        self._from = f"{'' if table.is_partitioned else 'ONLY '}{identifier(*table.id)}"
        self._absent: set[str] = set()
        if query is not None:
            self._from = f"({query.strip().rstrip(';')}\n) AS selected"
            selected, _ = database.connection.query_text(f"SELECT * FROM {self._from} LIMIT 0")
            self._absent = set(self._names) - set(selected)
        self.schema = database.schema(table.id, attributes, key)
        required = {attribute.name for attribute in attributes if attribute.not_null}
        # A query of the user's keeps its own order.
        self._order = [self._names.index(name) for name in key] if query is None and required.issuperset(key) else []
        self.request = request.in_order(catalog.ordering(table.oid, key)) if self._order else request
        self._key = ", ".join(identifier(self._names[index]) for index in self._order)
        self.has_unique_event_key = bool(self._order) and set(self._order) <= set(self.schema.key_indexes)

    def select(self, end_key: Sequence[str] | None = None) -> str:
        """Return the query for the remaining rows. It reads no column that is not needed, nor needs a grant for it."""
        needed = {*self.schema.used, *self._order}
        columns = (
            identifier(name) if index in needed and name not in self._absent else "NULL"
            for index, name in enumerate(self._names)
        )
        conditions = [f"({self.request.condition}\n)" if self.request.condition else "true"]
        if self._row_filter is not None:
            conditions.append(f"({self._row_filter})")
        for operator, bound in ((">", self.request.last_key), ("<=", end_key)):
            if bound and len(bound) == len(self._order):
                conditions.append(f"({self._key}) {operator} {row_of(map(literal, bound))}")
        order = f" ORDER BY {self._key}" if self._order else ""
        return f"SELECT {', '.join(columns)} FROM {self._from} WHERE {' AND '.join(conditions)}{order}"

    def probe(self) -> str:
        """Return a query that has a row if any remain."""
        return f"SELECT true WHERE EXISTS ({self.select()})"

    def highest_key(self) -> list[Any] | None:
        descending = ", ".join(f"{identifier(self._names[index])} DESC" for index in self._order)
        sql = f"SELECT {self._key} FROM {self._from} ORDER BY {descending} LIMIT 1"
        return next(iter(self._database.connection.query_text(sql)[1]), None)

    def key_of(self, values: Sequence[Any]) -> list[str] | None:
        return [values[index] for index in self._order] or None

    def decode(self, rows: Sequence[Sequence[str | None]]) -> list[tuple[Row | None, Row]]:
        decode = self.schema.decode
        partial = bool(self._absent)
        decoded = []
        for values in rows:
            try:
                decoded.append(decode(values, partial=partial))
            except ConversionError as error:
                position = {"table": str(self.schema.id), "key": ", ".join(self.key_of(values) or ())}
                self._database.events.reject(error, error.row, position)
        return decoded


class Snapshots:
    """Serves the requests of a queue. ``has_streamed`` tells whether the stream has reached an LSN."""

    def __init__(
        self, database: Database, queue: SnapshotQueue, topics: Topics, has_streamed: Callable[[int], bool]
    ) -> None:
        self.has_streamed = has_streamed
        self._database = database
        self._queue = queue
        self._topics = topics
        self._connection = database.connection
        self._overrides = database.events.options.snapshot_queries
        self._batch_size = database.events.options.batch_size
        self._writers: dict[TableId, set[str]] = {}
        self._chunk_size: int = database.config[INCREMENTAL_SNAPSHOT_CHUNK_SIZE]

    def read_blocking(self, lsn: int, read_lsn: int) -> Iterator[bool]:
        """Serve the blocking requests, within the current transaction. Yield after each batch.

        The transaction sees no commit from ``read_lsn`` on. A table is only locked while it is read, so that DDL on
        the others does not wait.
        """
        database = self._database
        tables = database.catalog.tables()
        micros, xid = self._connection.query(
            "SELECT (extract(epoch FROM now()) * 1e6)::bigint, txid_snapshot_xmax(txid_current_snapshot())"
        )[0]
        database.events.notify(SUBJECT, "STARTED")
        # The markers of the first and the last row depend on which tables have any.
        with_rows = []
        for request in self._queue.requests("blocking"):
            if request.table not in tables:
                self._topics.record_absence(request.table)
            elif (scan := (yield from self._open(tables[request.table], request))) is not None:
                self._connection.query(_UNLOCK)
                with_rows.append((request, scan))
            if not self._topics.key(request.table):
                self._queue.set_read_end(request.table, self._read_end(request, read_lsn))
        is_first = True
        for request, scan in with_rows:
            if (yield from self._open(tables[request.table], request, scan)) is None:
                continue
            source = database.source(request.table, micros, sequence=f'[null,"{lsn}"]', txId=xid, lsn=lsn)
            try:
                yield from self._copy(request, scan, source, is_first=is_first, is_last=scan is with_rows[-1][1])
            except TABLE_ERRORS as error:
                if not (request.query or request.condition):
                    raise
                # A signal's query would fail after every restart, and no signal is read until it has succeeded.
                self._queue.finish_reading(request.table)
                database.events.notify(SUBJECT, "ABORTED", scanned_collection=str(request.table), reason=str(error))
                return
            self._connection.query(_UNLOCK)
            is_first = False
        database.events.notify(SUBJECT, "COMPLETED")

    def read_chunk(self, request: Request) -> Chunk | None:
        """Implements ``ChunkReader``."""
        database = self._database
        if request.table in self._topics.awaited:
            return None
        try:
            if request.last_key is None:
                self._wait_for_writers(request.table)
            with self._connection.transaction():
                self._connection.query(f"SET LOCAL lock_timeout = '{_LOCK_TIMEOUT}'")
                if (table := database.catalog.table(request.table)) is None:
                    self._topics.record_absence(request.table)
                elif database.sees_streamed_changes():
                    return self._read_chunk(table, request)
        except (*TABLE_ERRORS, psycopg.errors.LockNotAvailable) as error:
            is_invalid = isinstance(error, TABLE_ERRORS) and not isinstance(error, psycopg.errors.InsufficientPrivilege)
            raise UnreadableTableError(self._explain(error, request.table), is_invalid_query=is_invalid) from error
        except _RewrittenError:
            pass
        return None

    def describe(self, table: TableId) -> tuple[TableSchema, Row] | None:
        """Implements ``ChunkReader``."""
        database = self._database
        try:
            with self._connection.transaction():
                self._connection.query(f"SET LOCAL lock_timeout = '{_LOCK_TIMEOUT}'")
                if (found := database.catalog.table(table)) is None:
                    return None
                schema = self._scan(found, Request(table, "incremental")).schema
        except (*TABLE_ERRORS, psycopg.errors.LockNotAvailable) as error:
            raise UnreadableTableError(self._explain(error, table)) from error
        return schema, database.source(table, time.time_ns() // 1000, snapshot="incremental")

    def _read_end(self, request: Request, read_lsn: int) -> str:
        """Return the LSN, and for a copy that the rows replace also the transactions that they reflect."""
        if request.is_whole_table and self._queue.truncates_copies(request.table):
            return f"{read_lsn} {self._connection.value('SELECT txid_current_snapshot()::text')}"
        return str(read_lsn)

    def _explain(self, error: psycopg.Error, table: TableId) -> str:
        """Return why a table cannot be read, with the fix if it is a matter of privileges."""
        reason = error.diag.message_primary or str(error)
        if not isinstance(error, psycopg.errors.InsufficientPrivilege):
            return reason
        role = identifier(self._database.options.user)
        if error.diag.source_function == "check_enable_rls":  # The message may be translated.
            return f"{reason}: ALTER ROLE {role} BYPASSRLS"
        schema = identifier(table.namespace)
        return f"{reason}: GRANT USAGE ON SCHEMA {schema} TO {role} and GRANT SELECT ON {identifier(*table)} TO {role}"

    def _wait_for_writers(self, table: TableId) -> None:
        """Raise while a transaction from before the snapshot is open: it may predate the table's publication.

        Its changes would then be neither in the stream nor in the chunks.
        """
        current = self._database.catalog.writers(table)
        if remaining := self._writers.pop(table, current) & current:
            self._writers[table] = remaining
            raise UnreadableTableError("an open transaction has changed the table")

    def _read_chunk(self, table: Table, request: Request) -> Chunk | None:
        scan = self._scan(table, request)
        if not scan.has_unique_event_key:
            self._connection.query_text(scan.probe())
            self._queue.put(replace(request, mode="blocking"))
            return None
        request = scan.request
        end_key = request.end_key or scan.highest_key()
        _, rows = self._connection.query_text(f"{scan.select(end_key)} LIMIT {self._chunk_size}")
        self._check_storage(table)
        rest = None
        if len(rows) == self._chunk_size:
            rest = replace(request, last_key=scan.key_of(rows[-1]), end_key=end_key)
        source = self._database.source(request.table, time.time_ns() // 1000, snapshot="incremental")
        position = wal_end(self._connection)
        return Chunk(table=scan.schema, rows=scan.decode(rows), source=source, position=position, rest=rest)

    def _scan(self, table: Table, request: Request) -> Scan:
        scan = Scan(self._database, table, request, request.query or self._overrides.get(str(table.id)))
        self._topics.record_events(table.oid, scan.schema)
        return scan

    def _check_storage(self, table: Table) -> None:
        """Raise if a table was rewritten or replaced between the snapshot and its lock: it then looks empty."""
        sql = (
            "SELECT oid::bigint, relfilenode <> pg_relation_filenode(oid) FROM pg_class "
            f"WHERE oid = {table.oid} OR oid IN (SELECT relid FROM pg_partition_tree({table.oid}::oid::regclass))"
        )
        for oid, is_rewritten in self._connection.query(sql):
            if is_rewritten:
                raise _RewrittenError
            if oid != table.oid:
                self._topics.record_partition(table.id, oid)
        # The query has found the table by its name, which is not subject to the snapshot.
        if self._connection.value(f"SELECT to_regclass({literal(identifier(*table.id))})::oid") != table.oid:
            raise _RewrittenError

    def _open(self, table: Table, request: Request, scan: Scan | None = None) -> Generator[bool, None, Scan | None]:
        """Return the scan of a table that has rows. It is then locked against being rewritten, until ``_UNLOCK``."""
        self._connection.query(f"SAVEPOINT probe; SET LOCAL lock_timeout = '{_LOCK_TIMEOUT}'")
        try:
            scan = scan or self._scan(table, request)
            rows = yield from self._connection.run(scan.probe())
            self._check_storage(table)
        except (*TABLE_ERRORS, psycopg.errors.LockNotAvailable, _RewrittenError):
            self._connection.query(_UNLOCK)
            self._postpone(request)
            return None
        if rows:
            return scan
        self._begin(request, scan, self._database.source(table.id, time.time_ns() // 1000))
        self._connection.query(_UNLOCK)
        self._complete(table.id, 0)
        return None

    def _begin(self, request: Request, scan: Scan, source: Row) -> None:
        if scan.schema.key_schema is None:
            self._queue.check_keyless_selection(request, is_overridden=str(request.table) in self._overrides)
        if request.is_whole_table:
            self._database.events.truncate_keyless(scan.schema, source)

    def _postpone(self, request: Request) -> None:
        self._queue.postpone(request)
        if request.is_whole_table and not self._topics.key(request.table):
            self._queue.report_repetition(request.table, "was locked, altered or unreadable during its snapshot")

    def _copy(self, request: Request, scan: Scan, source: Row, *, is_first: bool, is_last: bool) -> Iterator[bool]:
        yield from self._connection.run(f"COPY ({scan.select()}) TO STDOUT")
        self._begin(request, scan, source)
        events = self._database.events
        total = 0
        ended = False
        first_marker = "first" if is_first else "first_in_data_collection"
        last_marker = "last" if is_last else "last_in_data_collection"
        held: list[bytes] = []  # The last row, whose marker depends on whether another one follows.
        while not ended:
            lines, ended = self._connection.copy_data(max(self._batch_size - len(events.records), 1))
            if not lines and not ended:
                yield self._connection.wait(WAIT_SECONDS)
                continue
            lines = held + lines
            held = [] if ended else [lines.pop()]
            values = [copy_row(line) for line in lines]
            rows = scan.decode(values)
            events.read_marked(scan.schema, rows, source, "" if total else first_marker, last_marker if ended else "")
            total += len(rows)
            if ended:
                self._complete(request.table, total)
            elif values:
                has_event_key = scan.schema.key_schema is not None
                self._queue.record_progress(scan.request, scan.key_of(values[-1]), has_event_key=has_event_key)
            if not (ended and is_last):  # The locks are released before the last rows are written to Kafka.
                yield True

    def _complete(self, table: TableId, count: int) -> None:
        self._queue.finish_reading(table)
        details = {"scanned_collection": str(table), "total_rows_scanned": str(count), "status": "SUCCEEDED"}
        self._database.events.notify(SUBJECT, "TABLE_SCAN_COMPLETED", **details)
