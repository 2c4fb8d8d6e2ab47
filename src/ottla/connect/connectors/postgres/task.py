"""The task: checks where it can resume, takes the snapshots that are due, then streams.

Invariant: the slot is only told positions that Kafka has committed. A slot that is ahead of the offset is therefore a
gap, never an artifact of a crash.
"""

import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import psycopg

from ottla.connect.api import (
    PermanentError,
    SourceContext,
    SourceOffset,
    SourcePartition,
    SourceRecord,
    SourceTask,
    Values,
)
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.settings import snapshot_mode
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue, has_completed_snapshot
from ottla.connect.connectors.debezium.task import CaptureLoop
from ottla.connect.connectors.postgres.connection import literal
from ottla.connect.connectors.postgres.database import Database
from ottla.connect.connectors.postgres.position import Position
from ottla.connect.connectors.postgres.publication import Publication
from ottla.connect.connectors.postgres.settings import SetupError
from ottla.connect.connectors.postgres.slot import Slot, wal_end
from ottla.connect.connectors.postgres.snapshot import Snapshots
from ottla.connect.connectors.postgres.snapshot_plan import SnapshotPlan
from ottla.connect.connectors.postgres.stream import Stream
from ottla.runtime.logging import get_logger

RETAINED_BYTES_REPORTED: Final = 1 << 30
_VERSION_MIN: Final = 12
_WATERMARK_SECONDS: Final = 0.005
_log = get_logger(__name__)


class PostgresTask(SourceTask):
    """Also implements ``debezium.task.Database``."""

    def __init__(self, config: Values, context: SourceContext) -> None:
        self._config = config
        self._context = context
        self._mode = snapshot_mode(config)
        self._queue = SnapshotQueue(context, config["topic.prefix"])
        self._database = database = Database(config, context)
        self._publication = Publication(config, database.connection, database.catalog)
        self._plan = SnapshotPlan(database, self._publication, self._queue)
        self._snapshots = Snapshots(database, self._queue, self._has_streamed)
        self._slot: Slot | None = None
        self._stream: Stream | None = None
        self._position: Position | None = None
        self._system: str | None = None
        self._next_watermark = 0.0
        self._loop = CaptureLoop(
            config,
            context,
            self,
            events=database.events,
            queue=self._queue,
            reader=self._snapshots,
            idle_commit_seconds=config["status.update.interval.ms"] / 1000,
        )

    def poll(self) -> list[SourceRecord]:
        return self._loop.poll()

    def committed(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        for partition, offset in offsets:
            if partition == self._loop.partition and self._slot is not None:
                self._slot.confirm(offset["lsn_commit"])

    def close(self) -> None:
        with suppress(psycopg.Error):
            self._loop.close()
        if self._slot is not None:
            self._slot.close()
            if self._config["slot.drop.on.stop"] and self._position is not None:
                self._drop_slot(self._slot)
        self._database.connection.close()

    def run(self) -> Generator[bool, None, None]:
        if (version := self._database.connection.version) < _VERSION_MIN:
            raise PermanentError(f"PostgreSQL {version} is not supported: the connector needs {_VERSION_MIN} or later")
        if is_first_start := not self._loop.stored:
            yield from self._loop.sleep("snapshot.delay.ms")
        if self._mode == "initial_only":
            yield from self._snapshot_only("the snapshot is complete")
        if self._database.connection.value("SHOW wal_level") != "logical":
            raise SetupError("the server's wal_level must be logical: change it, and restart the server")
        if self._context.dry_run:
            self._publication.check(set(filter(self._is_needed, self._database.catalog.tables())))
            yield from self._snapshot_only("a dry run shows only the snapshot, because streaming needs a slot")
        slot = self._slot = Slot(self._config, self._context, self._database.connection)
        position = yield from self._establish(slot)
        while self._queue.requests("blocking"):
            yield from self.read_blocking()
        if is_first_start:
            yield from self._loop.sleep("streaming.delay.ms")
        yield from slot.start(position.complete)
        self._stream = Stream(
            self._database,
            slot,
            position,
            queue=self._queue,
            snapshot=self._loop.incremental,
            signals=self._loop.signals,
            on_new_table=self._plan.queue_streamed,
        )
        yield from self._loop.follow(self._stream)

    def offset(self) -> dict[str, Any] | None:
        if self._position is None:
            return None
        offset: dict[str, Any] = dict(self._position.offset())
        offset["table_filter"] = self._database.filter.fingerprint
        if self._system is not None:
            offset["system_id"] = self._system
        return offset

    def captured(self) -> list[TableId]:
        return self._database.captured()

    def read_blocking(self) -> Iterator[bool]:
        assert self._position is not None
        self._database.wait_for_streamed_changes()
        with self._database.connection.transaction():
            yield from self._read_tables(self._position.complete)

    def read_stream(self, seconds: float) -> Iterator[bool]:
        assert self._stream is not None
        yield self._stream.read(seconds)

    def inspect(self) -> Iterator[str]:
        assert self._slot is not None
        database = self._database
        needed = dict.fromkeys(table for table in database.catalog.tables() if self._is_needed(table))
        self._plan.forget_uncaptured()
        yield from self._publication.mismatches(needed)
        if not any(table in database.filter for table in needed):
            yield "no table matches the include and exclude lists, which name a table as SCHEMA.TABLE"
        state = self._slot.state()
        if state is not None and state.retained_bytes >= RETAINED_BYTES_REPORTED:
            yield f"the slot {self._slot.name} retains {state.retained_bytes:,} bytes of WAL"

    def execute(self, statement: str) -> None:
        self._database.connection.query(statement)

    def received_bytes(self) -> int:
        streamed = 0 if self._slot is None else self._slot.received_bytes
        return self._database.connection.received_bytes + streamed

    def _establish(self, slot: Slot) -> Generator[bool, None, Position]:
        """Prepare the publication and the slot, queue the snapshots that are due, and return where to stream from."""
        database = self._database
        stored = self._loop.stored
        state = yield from slot.wait_until_released()
        self._system = slot.identify()[0]
        # Debezium does not record how far its snapshot got.
        is_resumed = bool(stored) and ("table_filter" in stored or has_completed_snapshot(stored))
        position = Position.restore(stored)
        if is_resumed and (gap := slot.gap(state, position, stored.get("system_id")) or self._publication_gap()):
            if self._mode != "when_needed" and not (state is None and self._config["slot.drop.on.stop"]):
                raise PermanentError(f"{gap}: set snapshot.mode=when_needed for a new snapshot, or reset the offsets")
            _log.warning("starting over after a gap in the WAL", connector=self._context.name, reason=gap)
            is_resumed = False
        if state is not None and not is_resumed and (state.is_lost or self._publication_gap()):
            slot.drop()  # It could not decode the WAL from before the publication.
            state = None
        needed = [table for table in database.catalog.tables() if self._is_needed(table)]
        self._publication.prepare(set(needed))
        if is_resumed:
            database.events.restore_transaction(stored)
            self._plan.queue_added(stored.get("table_filter"))
            self._position = position
        elif state is not None and self._mode == "no_data":
            self._plan.queue_all()
            self._position = Position(state.confirmed)
        else:
            yield from self._first_snapshot(slot, is_new=state is None)
        assert self._position is not None
        return self._position

    def _first_snapshot(self, slot: Slot, *, is_new: bool) -> Iterator[bool]:
        """Read the tables exactly as they were where the stream begins."""
        self._context.waiting("creating a replication slot, which waits for the open transactions in the server")
        lsn, snapshot = yield from slot.create(temporary=not is_new)
        self._context.waiting(None)
        with self._database.connection.transaction():
            self._database.connection.query(f"SET TRANSACTION SNAPSHOT {literal(snapshot)}")
            slot.release_snapshot()
            self._position = Position(lsn)
            self._plan.queue_all()
            if self._queue.pending:
                yield from self._read_tables(lsn)

    def _read_tables(self, lsn: int) -> Iterator[bool]:
        for has_rows in self._snapshots.read_blocking(lsn):
            self._context.waiting(None if has_rows else "the server is sorting a snapshot's rows or waiting for a lock")
            yield has_rows

    def _snapshot_only(self, idle_reason: str) -> Iterator[bool]:
        """Read the tables and stay idle. There is no slot, which would retain the WAL for ever."""
        stored = self._loop.stored
        self._position = Position.restore(stored) if stored else Position(wal_end(self._database.connection))
        if "table_filter" not in stored and not (stored and has_completed_snapshot(stored)):
            self._plan.queue_all()
        yield from self._loop.snapshot_only(idle_reason)

    def _has_streamed(self, lsn: int) -> bool:
        if self._slot is None or self._position is None or self._position.complete >= lsn:
            return True
        if time.monotonic() >= self._next_watermark:
            self._next_watermark = time.monotonic() + _WATERMARK_SECONDS
            self._slot.send_status(reply=True)
        return False

    def _is_needed(self, table: TableId) -> bool:
        return table in self._database.filter or str(table) in self._database.signal_tables

    def _publication_gap(self) -> str | None:
        if self._publication.is_for_all_tables() is None:
            return f"the publication {self._publication.name} does not exist, so the slot's changes cannot be decoded"
        return None

    def _drop_slot(self, slot: Slot) -> None:
        try:
            for _ in slot.wait_until_released():
                pass
            slot.drop()
        except (psycopg.Error, ConnectionError) as error:
            _log.warning("the slot could not be dropped", slot=slot.name, reason=str(error))
