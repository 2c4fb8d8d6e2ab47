"""Snapshots that are read in chunks while the log is streamed, as in DBLog, but without writing watermarks.

A chunk is read in key order together with the log's position. It is held back until the stream has reached that
position. A change that is streamed in the meantime supersedes its row in the chunk, so the last event of a key is never
older than an earlier one, and the topic ends up equal to the table.
"""

from collections.abc import Callable, Collection
from typing import Any, Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.retries import Retries
from ottla.connect.connectors.debezium.snapshot_queue import Request, SnapshotQueue
from ottla.connect.connectors.debezium.tables import Row, TableSchema

SUBJECT: Final = "Incremental Snapshot"


class UnreadableTableError(Exception):
    """A table cannot be read for now, because of privileges or locks for example. The others can."""

    def __init__(self, reason: str, *, is_invalid_query: bool = False) -> None:
        super().__init__(reason)
        self.is_invalid_query = is_invalid_query
        """Whether the SQL is at fault, so that waiting will not help."""


class Chunk(Struct, frozen=True, kw_only=True):
    """Consecutive rows of a table, whose keys are unique."""

    table: TableSchema
    rows: list[tuple[Row | None, Row]]
    source: Row
    """The `source` block of their events."""
    position: Any
    """In the log. No change that the rows reflect is after it."""
    rest: Request | None
    """None after the last chunk."""


RowFilter = Callable[[Chunk], list[tuple[Row | None, Row]]]
"""Returns the rows of a chunk that need an event."""


class ChunkReader(Protocol):
    """The database's part of an incremental snapshot."""

    def read_chunk(self, request: Request) -> Chunk | None:
        """Return the next rows, which must reflect every change that has been streamed.

        Return None to be called again later, also after changing the request in the queue. Raises
        ``UnreadableTableError``.
        """
        ...

    def describe(self, table: TableId) -> tuple[TableSchema, Row] | None:
        """Return the current schema of a table and a `source` block for its chunks, or None if it does not exist.

        Raises ``UnreadableTableError``.
        """
        ...

    def has_streamed(self, position: Any) -> bool:
        """Return True if the stream has reached the position of a chunk."""
        ...


class IncrementalSnapshot:
    """Works through the incremental requests of a queue."""

    def __init__(self, queue: SnapshotQueue, reader: ChunkReader, events: Events) -> None:
        self.is_paused = False
        self.table: TableId | None = None
        """Of the chunk that is held back. The connector reports the changes to it."""
        self.row_filter: Callable[[TableId], RowFilter | None] = lambda _: None
        """For a backfill that emits only differences. Its table waits until this returns one. ``Backfills`` sets it."""
        self._queue = queue
        self._reader = reader
        self._events = events
        self._held: tuple[Request, Chunk] | None = None
        self._rows: dict[str, tuple[Row | None, Row]] = {}
        self._retries = Retries()
        self._last_read_failed = False

    @property
    def problems(self) -> list[str]:
        """Why tables cannot be read."""
        return [reason for table, reason in self._retries.reasons.items() if table in self._queue.pending]

    def is_failing(self, table: TableId) -> bool:
        return table in self._retries.reasons

    def step(self) -> bool:
        """Emit the held chunk if it is due, else read one. Call it between transactions. Return True while busy."""
        if self._held is not None:
            request, chunk = self._held
            if self.is_paused or self._queue.pending.get(request.table) is not request:
                self.discard()
            elif self._reader.has_streamed(chunk.position):
                self._emit(chunk)
            return True
        if self.is_paused:
            return False
        due = self._next_request()
        if due is not None:
            self._read(due)
        return due is not None

    def changed(
        self, table: TableSchema, key: Row | None, row: Row | None = None, absent: Collection[str] = ()
    ) -> None:
        """Record a streamed change. ``absent`` are the fields of ``row`` that the log does not have."""
        assert self._held is not None
        _, chunk = self._held
        # The event of a change takes the place of its row in the chunk, unless it is skipped or lacks values.
        is_superseded = not (absent or self._events.is_change_skipped)
        if table.key_schema != chunk.table.key_schema:
            self.discard()
        elif is_superseded:
            self._rows.pop(repr(key), None)
        elif row is None or not set(table.row_schema.fields) <= set(chunk.table.row_schema.fields):
            if repr(key) in self._rows:
                self.discard()
        elif held := self._rows.get(repr(key)):
            _, held_row = held
            held_row.update((name, value) for name, value in row.items() if name not in absent)

    def truncated(self) -> None:
        self._rows.clear()

    def _next_request(self) -> Request | None:
        due = filter(self._is_due, self._queue.requests("incremental"))
        if self._last_read_failed:
            # Otherwise tables whose attempts outlast their backoff would keep all later ones from being read.
            return min(due, key=lambda request: self._retries.due_at(request.table), default=None)
        return next(due, None)

    def _is_due(self, request: Request) -> bool:
        backfill = self._queue.backfills.get(request.table)
        if backfill is not None and backfill.needs_baseline:
            return False
        if backfill is not None and backfill.only_differences and self.row_filter(request.table) is None:
            return False
        return self._retries.is_due(request.table)

    def _read(self, request: Request) -> None:
        self._last_read_failed = False
        try:
            chunk = self._reader.read_chunk(request)
        except UnreadableTableError as error:
            if error.is_invalid_query and self._queue.has_later_request(request.table):
                # The later signal is probably its correction, and would otherwise wait for ever.
                self._queue.finish_reading(request.table)
                self._retries.record_success(request.table)
                self._events.notify(SUBJECT, "ABORTED", scanned_collection=str(request.table), reason=str(error))
                return
            self._last_read_failed = True
            self._retries.record_failure(request.table, f"the snapshot of {request.table} cannot proceed: {error}")
            return
        if chunk is not None:
            if request.is_sample:
                chunk = replace(chunk, rows=chunk.rows[:1], rest=None)
            self._retries.record_success(request.table)
            self.table = request.table
            self._held = request, chunk
            self._rows = {repr(key): (key, row) for key, row in chunk.rows}  # Keys can hold lists and NaN.

    def _emit(self, chunk: Chunk) -> None:
        chunk = replace(chunk, rows=list(self._rows.values()))
        select = self.row_filter(chunk.table.id)
        self._events.read(chunk.table, chunk.rows if select is None else select(chunk), chunk.source)
        self.discard()
        if chunk.rest is not None:
            self._queue.put(chunk.rest)
            return
        self._queue.finish_reading(chunk.table.id)
        self._events.notify(SUBJECT, "TABLE_SCAN_COMPLETED", scanned_collection=str(chunk.table.id), status="SUCCEEDED")
        if not self._queue.requests("incremental"):
            self._events.notify(SUBJECT, "COMPLETED")

    def discard(self) -> None:
        """Drop the held chunk, so that it is read again."""
        self.table = None
        self._held = None
        self._rows = {}
