"""The task: checks where it can resume, takes the snapshots that are due, then streams."""

from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from typing import Any, Final

from ottla.connect.api import Finding, PermanentError, SourceContext, SourceRecord, SourceTask, Values
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import Request, has_completed_snapshot
from ottla.connect.connectors.debezium.task import CaptureLoop
from ottla.connect.connectors.mysql.binlog.replica_id import ReplicaId
from ottla.connect.connectors.mysql.binlog.resume import resume_point
from ottla.connect.connectors.mysql.capture import Capture
from ottla.connect.connectors.mysql.connection import Connection
from ottla.connect.connectors.mysql.options import ConnectionOptions
from ottla.connect.connectors.mysql.position import GapError, Position
from ottla.connect.connectors.mysql.recovery import Recovery
from ottla.connect.connectors.mysql.server import SetupError
from ottla.connect.connectors.mysql.snapshot import Snapshots
from ottla.connect.connectors.mysql.stream import Stream
from ottla.connect.connectors.mysql.unlogged import checks
from ottla.connect.connectors.mysql.unlogged.inspection import Inspection
from ottla.runtime.logging import get_logger

IDLE_COMMIT_SECONDS: Final = 10.0
_log = get_logger(__name__)


class BinlogTask(SourceTask):
    """Also implements ``debezium.task.Database``."""

    def __init__(self, config: Values, context: SourceContext, connector: str) -> None:
        self._context = context
        connection = Connection(ConnectionOptions.parse(config))
        try:
            self._capture = capture = Capture(config, context, connection, connector)
        except BaseException:
            connection.close()
            raise
        self._options = capture.options
        self._mode = capture.options.snapshot_mode
        self._events = capture.events
        self._queue = capture.queue
        self._snapshots = Snapshots(capture)
        self._position: Position | None = None
        self._stream: Stream | None = None
        self._replica_id: ReplicaId | None = None
        self._inspection = Inspection(capture)
        self._loop = CaptureLoop(
            context,
            self,
            events=capture.events,
            queue=capture.queue,
            reader=self._snapshots,
            idle_commit_seconds=IDLE_COMMIT_SECONDS,
        )

    def poll(self) -> list[SourceRecord]:
        return self._loop.poll()

    def recapture(self, namespace: str, table: str, *, only_differences: bool) -> None:
        """Backfill a table at the user's request."""
        self._loop.recapture(TableId(namespace, table), only_differences=only_differences)

    def close(self) -> None:
        self._loop.close()
        self._snapshots.close()
        self._capture.connection.close()

    def run(self) -> Generator[bool]:
        if self._mode != "initial_only":
            _refuse(checks.wrong_settings(self._capture))
        position = self._restore()
        while True:
            try:
                if position is None:
                    position = yield from self._start()
                if self._mode == "initial_only":
                    yield from self._loop.snapshot_only("the snapshot is complete")
                yield from self._follow(position)
            except GapError as gap:
                if self._mode not in ("when_needed", "always"):
                    advice = "set snapshot.mode=when_needed for a new snapshot, or reset the offsets"
                    raise PermanentError(f"{gap}: {advice}") from None
                _log.warning("starting over after a gap in the binlog", connector=self._context.name, reason=str(gap))
                yield True
                yield from self._loop.abandon_stream()
                self._capture.prepared.clear()  # Their ends may be in the gap.
                position = self._position = self._stream = self._snapshots.streamed = None

    def offset(self) -> dict[str, Any] | None:
        if self._position is None:
            return None
        capture = self._capture
        offset = self._position.offset() | capture.suspects.offset() | capture.prepared.offset()
        return offset | {"table_filter": capture.filter.fingerprint}

    def captured(self) -> list[TableId]:
        return self._capture.captured_with_hidden()

    def read_blocking(self) -> Iterator[bool]:
        assert self._position is not None
        yield from self._snapshots.read_again(self._position)
        if self._stream is not None:
            self._stream.has_effects = True  # It may have found suspect tables.

    def read_stream(self, seconds: float) -> Iterator[bool]:
        assert self._stream is not None
        assert self._snapshots.streamed is not None
        stream = self._stream
        dump, _ = self._snapshots.streamed
        if not stream.in_transaction:
            if self._inspection.has_unknown_tables(dump.cursor):
                yield from self._inspection.adopt_unknown_tables(dump.cursor)
                stream.cascades.reset()
            stream.has_effects |= self._capture.suspects.start_backfills()
            self._loop.notices = self._capture.suspects.problems
        if stream.has_new_privileges:
            stream.has_new_privileges = False
            self._loop.inspect_soon()
        yield from stream.read(seconds)

    def inspect(self) -> list[str]:
        assert self._stream is not None
        assert self._replica_id is not None
        self._stream.has_effects = True  # It may find suspect tables.
        return [*self._inspection.problems(), *self._replica_id.problems()]

    def execute(self, statement: str) -> None:
        self._capture.connection.query(statement)

    def received_bytes(self) -> int:
        received = self._capture.connection.received_bytes
        if self._snapshots.streamed is not None:
            dump, _ = self._snapshots.streamed
            received += dump.received_bytes
        return received

    def _restore(self) -> Position | None:
        """Return the position to resume at, if there is one, and queue the snapshots that are due."""
        capture = self._capture
        stored = self._loop.stored
        is_ours = "table_filter" in stored
        if not stored and self._options.needs_offset:
            raise PermanentError("snapshot.mode=recovery needs an offset, and there is none")
        if not (is_ours or (stored and has_completed_snapshot(stored))):
            return None
        self._position = Position.restore(stored, is_mariadb=capture.connection.is_mariadb)
        if is_ours:
            self._events.restore_transaction(stored)
            capture.prepared.restore(stored, self._position.partial)
            for table, reason in capture.suspects.stored(stored):
                if capture.is_captured(table):
                    capture.suspects.add(table, reason)
        else:
            capture.history.reset(capture.tracked())  # The position was set by Debezium or by hand.
        for table in [table for table in capture.history.tables if not capture.is_tracked(table)]:
            capture.history.drop(table)
        has_new_filter = is_ours and stored["table_filter"] != capture.filter.fingerprint
        for table in set(capture.tracked()) - capture.history.tables.keys() if has_new_filter else ():
            capture.history.put(table, None)
        if self._mode == "always" and not self._queue.requests("blocking"):
            self._queue_all_tables()
        self._queue.forget(table for table in self._queue.known if not capture.is_captured(table))
        for table in capture.captured():
            # The stream will create a table that the history lacks, or else the inspection finds it.
            if table not in self._queue.known and table in capture.history:
                if has_new_filter and self._mode != "no_data" and capture.filter.is_snapshotted(table):
                    self._queue.put(Request(table, "incremental"))
                else:
                    self._queue.complete(table)
        return self._position

    def _start(self) -> Generator[bool, None, Position]:
        yield from self._loop.sleep("snapshot.delay.ms")
        if self._mode != "initial_only":
            _refuse(dict.fromkeys(checks.unlogged_tables(self._capture, self._capture.captured()).values()))
        if self._options.starts_at_oldest_binlog:
            self._capture.history.reset()
            self._position = position = self._capture.server.beginning()
            return position
        with self._snapshots.first() as position:
            self._position = position
            self._queue.clear_read_ends()
            self._queue_all_tables()
            if self._options.locking == "none" and not self._capture.connection.is_mariadb:
                self._snapshots.record_read_end(position)  # Without a lock, MySQL's position is not exact.
            if self._queue.pending:
                yield from self._snapshots.read_blocking(position)
        yield from self._loop.sleep("streaming.delay.ms")
        return position

    def _follow(self, position: Position) -> Iterator[bool]:
        """Stream for ever. Raises ``GapError``."""
        start = resume_point(self._capture, position)
        yield from Recovery(self._capture).complete_history(start)
        if self._queue.requests("blocking"):
            yield from self._snapshots.read_again(position)
        if self._replica_id is None:
            configured = None if self._context.dry_run else self._options.server_id
            self._replica_id = ReplicaId(self._capture.connection, configured, self._context.name)
        with closing(self._capture.dump(self._replica_id.number, start)) as dump:
            self._snapshots.streamed = dump, position
            self._stream = Stream(self._capture, dump, position, self._loop.incremental, self._loop.signals)
            yield from self._loop.follow(self._stream)

    def _queue_all_tables(self) -> None:
        captured = self._capture.captured()
        self._queue.forget(table for table in self._queue.known if not self._capture.is_captured(table))
        for table in captured:
            if self._mode != "no_data" and self._capture.filter.is_snapshotted(table):
                self._queue.put(Request(table, "blocking"))
            else:
                self._queue.complete(table)


def _refuse(findings: Iterable[Finding]) -> None:
    if problems := [checks.with_fix(finding) for finding in findings]:
        raise SetupError("; ".join(problems))
