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
from ottla.connect.connectors.debezium.settings import KEYLESS_TABLE_HANDLING_MODE, TOPIC_PREFIX, snapshot_mode
from ottla.connect.connectors.debezium.snapshot_queue import SnapshotQueue, has_completed_snapshot
from ottla.connect.connectors.debezium.task import WAIT_SECONDS, CaptureLoop
from ottla.connect.connectors.postgres.connection import literal
from ottla.connect.connectors.postgres.database import Database
from ottla.connect.connectors.postgres.position import Position
from ottla.connect.connectors.postgres.replication.continuity import Continuity, GapError
from ottla.connect.connectors.postgres.replication.findings import describe
from ottla.connect.connectors.postgres.replication.keeper import Keeper
from ottla.connect.connectors.postgres.replication.setup import Setup, plan_setup, slot_partition
from ottla.connect.connectors.postgres.replication.synchronous import synchronous_findings
from ottla.connect.connectors.postgres.settings import VERSION_MIN, SetupError
from ottla.connect.connectors.postgres.slot import Slot, SlotState, wal_end
from ottla.connect.connectors.postgres.snapshot import Snapshots
from ottla.connect.connectors.postgres.stream import Stream
from ottla.connect.connectors.postgres.tracking.snapshot_plan import SnapshotPlan
from ottla.runtime.logging import get_logger

RETAINED_BYTES_REPORTED: Final = 1 << 30
_CLAIM_SECONDS_MAX: Final = 5.0
_WATERMARK_SECONDS: Final = 0.005
_log = get_logger(__name__)


class PostgresTask(SourceTask):
    """Also implements ``debezium.task.Database``."""

    def __init__(self, config: Values, context: SourceContext) -> None:
        self._config = config
        self._context = context
        self._mode = snapshot_mode(config)
        copies_keyless = config[KEYLESS_TABLE_HANDLING_MODE] == "copy"
        self._queue = SnapshotQueue(context, config[TOPIC_PREFIX], copies_keyless=copies_keyless)
        self._database = database = Database(config, context)
        self._options = database.options
        self._plan = SnapshotPlan(database, self._queue, self._has_streamed)
        self._snapshots = Snapshots(database, self._queue, self._plan.topics, self._has_streamed)
        self._slot: Slot | None = None
        self._stream: Stream | None = None
        self._position: Position | None = None
        self._keeper: Keeper | None = None
        self._continuity: Continuity | None = None
        self._problems: list[str] = []
        self._is_slot_claimed = context.offset(slot_partition(config)) is not None
        self._next_watermark = 0.0
        self._loop = CaptureLoop(
            context,
            self,
            events=database.events,
            queue=self._queue,
            reader=self._snapshots,
            idle_commit_seconds=self._options.idle_commit_seconds,
        )

    def poll(self) -> list[SourceRecord]:
        if self._keeper is not None:
            self._keeper.check()
            if self._keeper.problems != self._problems:
                self._loop.inspect_soon()
        return self._loop.poll()

    def committed(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        for partition, offset in offsets:
            if partition == self._loop.partition and self._slot is not None:
                self._slot.confirm(offset["lsn_commit"])
            elif partition == slot_partition(self._config):
                self._is_slot_claimed = True

    def recapture(self, namespace: str, table: str, *, only_differences: bool) -> None:
        """Backfill a table at the user's request."""
        self._loop.recapture(TableId(namespace, table), only_differences=only_differences)

    def close(self) -> None:
        with suppress(psycopg.Error):
            self._loop.close()
        if self._keeper is not None:
            self._keeper.close()
        if self._slot is not None:
            self._slot.close()
            if self._options.drops_slot_on_stop and self._position is not None:
                self._drop_slot(self._slot)
        self._database.connection.close()

    def run(self) -> Generator[bool]:
        if (version := self._database.connection.version) < VERSION_MIN:
            raise PermanentError(f"PostgreSQL {version} is not supported: the connector needs {VERSION_MIN} or later")
        if is_first_start := not self._loop.stored:
            yield from self._loop.sleep("snapshot.delay.ms")
        if self._mode == "initial_only":
            yield from self._snapshot_only("the snapshot is complete")
        if self._database.connection.value("SHOW wal_level") != "logical":
            raise SetupError("the server's wal_level must be logical: change it, and restart the server")
        setup = plan_setup(self._config, self._context, self._database.connection)
        setup.raise_errors()
        if self._context.dry_run:
            yield from self._snapshot_only("a dry run shows only the snapshot, because streaming needs a slot")
        slot = self._slot = self._connect_slot()
        position = yield from self._establish(slot, setup)
        while self._queue.requests("blocking"):
            yield from self.read_blocking()
        if is_first_start:
            yield from self._loop.sleep("streaming.delay.ms")
        yield from slot.start(position.complete, setup.publication_names)
        self._stream = Stream(
            self._database,
            slot,
            position,
            queue=self._queue,
            snapshot=self._loop.incremental,
            signals=self._loop.signals,
            topics=self._plan.topics,
        )
        yield from self._loop.follow(self._stream)

    def offset(self) -> dict[str, Any] | None:
        if self._position is None:
            return None
        offset: dict[str, Any] = dict(self._position.offset())
        offset["table_filter"] = self._database.filter.fingerprint
        if self._continuity is not None and self._keeper is not None:
            offset |= self._continuity.offset() | self._keeper.offset()
        return offset

    def captured(self) -> list[TableId]:
        return self._database.captured()

    def read_blocking(self) -> Iterator[bool]:
        assert self._position is not None
        self._database.wait_for_streamed_changes()
        with self._database.connection.transaction():
            self._position.read_lsn = wal_end(self._database.connection)
            yield from self._read_tables(self._position.complete)

    def read_stream(self, seconds: float) -> Iterator[bool]:
        assert self._stream is not None
        if self._plan.step():
            self._loop.inspect_soon()
        yield self._stream.read(seconds)

    def inspect(self) -> Iterator[str]:
        assert self._slot is not None
        assert self._keeper is not None
        assert self._continuity is not None
        self._continuity.follow_timeline()
        yield from map(describe, synchronous_findings(self._database.connection))
        self._keeper.look()
        self._problems = self._keeper.problems
        yield from self._problems
        self._plan.inspect_soon()  # The keeper may have changed the publications.
        yield from self._plan.problems
        state = self._slot.state()
        if state is not None and state.retained_bytes >= RETAINED_BYTES_REPORTED:
            yield f"the slot {self._slot.name} retains {state.retained_bytes:,} bytes of WAL"

    def execute(self, statement: str) -> None:
        self._database.connection.query(f"SET LOCAL row_security = on; {statement}")

    def received_bytes(self) -> int:
        streamed = 0 if self._slot is None else self._slot.received_bytes
        return self._database.connection.received_bytes + streamed

    def _connect_slot(self) -> Slot:
        return Slot(self._config, self._context, self._database.connection)

    def _establish(self, slot: Slot, setup: Setup) -> Generator[bool, None, Position]:
        """Prepare publications and slot, queue the snapshots that are due, and return where to stream from."""
        database = self._database
        stored = self._loop.stored
        state = yield from slot.wait_until_released()
        self._continuity = Continuity(slot, database.connection, setup)
        resumed = yield from self._resume(self._continuity, state)
        if state is not None and state.is_lost:
            slot.drop()
            state = None
        self._keeper = Keeper(self._config, self._context, setup)
        self._keeper.start()
        database.publication_names = setup.publication_names
        if state is None and not setup.is_slot_identifiable:
            yield from self._claim_slot()
        if resumed is not None:
            database.events.restore_transaction(stored)
            self._plan.queue_added(stored.get("table_filter"))
            self._begin_at(resumed)
        elif state is not None and self._mode == "no_data" and not setup.creates_publication:
            self._plan.queue_all()
            self._begin_at(Position(state.confirmed))
        else:
            # A slot that exists skips to the snapshot: it could not decode the WAL from before a publication.
            yield from self._first_snapshot(slot, is_new=state is None)
        assert self._position is not None
        return self._position

    def _resume(self, continuity: Continuity, state: SlotState | None) -> Generator[bool, None, Position | None]:
        """Return the stored position, or None in order to start over. Raises ``PermanentError`` at a gap."""
        stored = self._loop.stored
        # Debezium does not record how far its snapshot got.
        if not stored or not ("table_filter" in stored or has_completed_snapshot(stored)):
            return None
        try:
            return (yield from continuity.resume(stored, state, self._connect_slot))
        except GapError as gap:
            if self._mode != "when_needed" and not (state is None and self._options.drops_slot_on_stop):
                fix = "set snapshot.mode=when_needed for a new snapshot, or reset the offsets"
                raise PermanentError(f"{gap}: {fix}") from None
            _log.warning("starting over after a gap in the WAL", connector=self._context.name, reason=str(gap))
            return None

    def _claim_slot(self) -> Iterator[bool]:
        """Commit that the slot will be this connector's, in case the task fails before it has a position."""
        self._context.advance(slot_partition(self._config), {"creating": True})
        # With another `transaction.boundary` than `poll`, the commit can be far off.
        deadline = time.monotonic() + _CLAIM_SECONDS_MAX
        while not self._is_slot_claimed and time.monotonic() < deadline:
            time.sleep(WAIT_SECONDS / 10)
            yield False
        self._is_slot_claimed = True

    def _begin_at(self, position: Position) -> None:
        self._position = position
        if self._is_slot_claimed:
            self._context.advance(slot_partition(self._config), None)

    def _first_snapshot(self, slot: Slot, *, is_new: bool) -> Iterator[bool]:
        """Read the tables exactly as they were where the stream begins."""
        self._context.waiting("creating a replication slot, which waits for the open transactions in the server")
        lsn, snapshot = yield from slot.create(temporary=not is_new)
        self._context.waiting(None)
        with self._database.connection.transaction():
            self._database.connection.query(f"SET TRANSACTION SNAPSHOT {literal(snapshot)}")
            slot.release_snapshot()
            self._begin_at(Position(lsn))
            self._plan.queue_all()
            if self._queue.pending:
                yield from self._read_tables(lsn)

    def _read_tables(self, lsn: int) -> Iterator[bool]:
        assert self._position is not None
        for has_rows in self._snapshots.read_blocking(lsn, self._position.read_lsn):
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

    def _drop_slot(self, slot: Slot) -> None:
        try:
            for _ in slot.wait_until_released():
                pass
            slot.drop()
        except (psycopg.Error, ConnectionError) as error:
            _log.warning("the slot could not be dropped", slot=slot.name, reason=str(error))
