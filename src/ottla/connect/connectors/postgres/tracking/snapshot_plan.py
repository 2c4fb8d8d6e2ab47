"""Decides which tables get a snapshot without a signal: all at first, and later those whose topics may differ.

The catalogs show the present, and the stream may be far behind. So an inspection is held back, like a chunk, until the
stream has reached the position at which it was read. A backfill thus begins after the last event from before the DDL,
and DDL during a backfill is found by a later inspection, which starts it over.
"""

import time
from collections.abc import Callable
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.settings import snapshot_mode
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, Request, SnapshotQueue
from ottla.connect.connectors.postgres.database import Database
from ottla.connect.connectors.postgres.position import parse_lsn
from ottla.connect.connectors.postgres.slot import wal_end
from ottla.connect.connectors.postgres.tracking.fingerprint import Difference, Fingerprint, InspectedTable, difference
from ottla.connect.connectors.postgres.tracking.inspection import Inspection, catalog_version, inspect
from ottla.connect.connectors.postgres.tracking.rows import SampledRows, TableLockedError
from ottla.connect.connectors.postgres.tracking.topics import Topics

INTERVAL_SECONDS: Final = 1.0
PAUSE_FACTOR: Final = 20
"""The pause after an inspection is at least this many times its duration, which matters with thousands of tables."""
_HORIZON: Final = "SELECT txid_snapshot_xmin(txid_current_snapshot())"
# An asynchronous commit is visible at once, but is flushed, and so streamed, up to three wal_writer_delay later.
_WRITTEN: Final = """
SELECT (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END)::text,
    (SELECT 3 * setting::int FROM pg_settings WHERE name = 'wal_writer_delay')
"""


class _Held(Struct, kw_only=True):
    """An inspection that waits for the stream."""

    inspection: Inspection
    version: str
    horizon: int
    position: int
    flushed_at: float | None
    """When every commit before ``position`` will have been flushed. Other WAL may stay unflushed much longer."""


class SnapshotPlan:
    """``has_streamed`` tells whether the stream has reached an LSN."""

    def __init__(self, database: Database, queue: SnapshotQueue, has_streamed: Callable[[int], bool]) -> None:
        self._database = database
        self._connection = database.connection
        self._queue = queue
        self._has_streamed = has_streamed
        self._mode = snapshot_mode(database.config)
        self.topics = Topics(queue, self._may_snapshot)
        database.topic_key = self.topics.key
        self.problems: list[str] = []
        """What the topics lack, with the fixes."""
        self._held: _Held | None = None
        self._version: str | None = None
        """The version of the catalogs that all fingerprints are up to date with."""
        self._horizon = 0
        self._compared: set[TableId] = set()
        """The tables that were like their fingerprints at ``_horizon``."""
        self._absent: set[TableId] = set()
        """The names that have a topic and no table."""
        self._next_inspection = 0.0

    def queue_all(self) -> None:
        """Start from scratch, with the tables as the current transaction sees them."""
        self._forget_uncaptured()
        self._queue.clear_read_ends()
        inspection = inspect(self._database, self._connection.value(_HORIZON))
        for table, inspected in inspection.tables.items():
            if inspected.is_shadowed:
                continue
            if self._may_snapshot(table):
                self._queue.put(Request(table, "blocking"))
            earlier = self.topics.fingerprints.get(table, inspected.fingerprint)
            self.topics.store(table, inspected.fingerprint.succeeding(earlier, is_read=True))
        self.problems = self._find_problems(inspection)

    def queue_added(self, filter_fingerprint: int | None) -> None:
        """Resume after a task whose table filter had this fingerprint. That is None after Debezium."""
        self._forget_uncaptured()
        repeats_snapshot = self._mode == "always" and not self._queue.requests("blocking")
        has_same_filter = filter_fingerprint == self._database.filter.fingerprint
        with self._connection.transaction():
            inspection = inspect(self._database, self._connection.value(_HORIZON))
        for table, inspected in inspection.tables.items():
            if repeats_snapshot and not inspected.is_shadowed and self._may_snapshot(table):
                # The fingerprint stays: the stream resumes before this snapshot, and perhaps before DDL.
                self._queue.put(Request(table, "blocking"))
            if table in self._queue.known or not inspected.fingerprint.membership:
                continue
            if has_same_filter:
                if not inspected.is_born_published:
                    self._read_new(table, inspected, "it was not captured from its creation on")
            elif filter_fingerprint is not None and self._may_snapshot(table):
                self._queue.backfill(table, "it was added to the include lists")
            else:
                self._queue.complete(table)
        self.topics.awaited = self._queue.pending.keys() - self.topics.fingerprints.keys()

    def inspect_soon(self) -> None:
        """Have the catalogs inspected without the usual pause. ``is_settled`` is False until that has been acted on."""
        self._next_inspection = 0.0

    @property
    def is_settled(self) -> bool:
        """Whether the last inspection has been acted on, and no event has contradicted it."""
        return self._next_inspection > 0 and self._held is None and not self.topics.has_news

    def step(self) -> bool:
        """Inspect the catalogs when due, and act when the stream is there. Return True if the status may change."""
        if self._held is None and (started := time.monotonic()) >= self._next_inspection:
            self._held = self._inspect()
            ended = time.monotonic()
            self._next_inspection = ended + max(INTERVAL_SECONDS, PAUSE_FACTOR * (ended - started))
        if self._held is None or not self._is_reached(self._held):
            return False
        problems = self.problems
        absent = self._absent
        self._apply(self._held)
        self._held = None
        return self.problems != problems or self._absent != absent

    def _inspect(self) -> _Held | None:
        """Return None if nothing has changed."""
        # A commit is streamed an instant before it is visible, so a busy stream needs a second try.
        if not self._database.sees_streamed_changes() and not self._database.sees_streamed_changes():
            return None
        with self._connection.transaction():
            horizon = self._connection.value(_HORIZON)
            version = catalog_version(self._database)
            if version == self._version and not self.topics.has_news:
                self._horizon = horizon
                return None
            inspection = inspect(self._database, horizon)
            written, flush_ms = self._connection.query(_WRITTEN)[0]
        self.topics.has_news = False
        self.topics.inspected = inspection.tables
        self.topics.outdated.clear()
        flushed_at = time.monotonic() + flush_ms / 1000
        return _Held(
            inspection=inspection, version=version, horizon=horizon, position=parse_lsn(written), flushed_at=flushed_at
        )

    def _is_reached(self, held: _Held) -> bool:
        if held.flushed_at is not None and time.monotonic() >= held.flushed_at:
            held.position = min(held.position, wal_end(self._connection))
            held.flushed_at = None
        return self._has_streamed(held.position)

    def _apply(self, held: _Held) -> None:
        topics = self.topics
        tables = held.inspection.tables
        compared = {table for table, inspected in tables.items() if self._compare(table, inspected)}
        self._absent = self._queue.known - tables.keys() - topics.outdated
        for table in self._absent:
            topics.record_absence(table)
        is_complete = len(compared) == len(tables) and not topics.outdated
        self._version = held.version if is_complete else None
        if topics.outdated:
            topics.has_news = True
        self._horizon = held.horizon
        self._compared = compared
        self.problems = self._find_problems(held.inspection)
        topics.inspected = {}

    def _compare(self, table: TableId, inspected: InspectedTable) -> bool:
        """Bring a table's fingerprint up to date, with a backfill if needed. Return False if that has to wait."""
        topics = self.topics
        current = inspected.fingerprint
        stored = topics.fingerprints.get(table)
        if stored is None and table in self._queue.known:
            # Its snapshot has not begun, or the offset is from before there were fingerprints.
            if table in topics.awaited and table in topics.outdated:
                return False
            request = self._queue.pending.get(table)
            if table in topics.awaited and request is not None and request.is_whole_table and request.last_key is None:
                # The events since its request may be another table's, so their keys must not count as live.
                self._queue.begin(table, Backfill(), request.mode)
            topics.store(table, current)
            topics.awaited.discard(table)
            return True
        if table in topics.outdated:
            return False
        if not current.membership:  # It is backfilled when it is published again.
            if stored is not None and stored.membership:
                self._update(table, stored, current.succeeding(stored, is_read=False))
            topics.awaited.discard(table)
            return True
        if stored is None:
            stored = Fingerprint(oid=current.oid, key=current.key, is_new=True)
        horizon = max(stored.horizon, self._horizon) if table in self._compared else stored.horizon
        rows = SampledRows(self._connection, inspected, horizon, topics.truncations.get(table))
        try:
            found = difference(stored, inspected, rows)
        except TableLockedError:
            return False
        topics.awaited.discard(table)
        self._repair(table, stored, inspected, found)
        return True

    def _repair(self, table: TableId, stored: Fingerprint, inspected: InspectedTable, found: Difference | None) -> None:
        request = self._queue.pending.get(table)
        backfill = self._queue.backfills.get(table)
        is_comparing = backfill is not None and backfill.only_differences and backfill.baseline is not None
        is_under_way = is_comparing or (request is not None and request.last_key is not None)
        if found is None and stored.suspicion and is_under_way:
            # That backfill ends first. If each loss started it over, frequent losses would never let it end.
            current = inspected.fingerprint.succeeding(stored, is_read=False)
            self._update(table, stored, current.with_suspicion(stored.suspicion))
            self.topics.has_news = True
            return
        reason = stored.suspicion if found is None else found.reason
        if not reason and stored.is_new and not inspected.fingerprint.key and self._queue.truncates_copies(table):
            reason = "it is new and has no key, so its copies begin with a snapshot"
        if reason and stored.is_new:
            self._read_new(table, inspected, reason)
        elif reason:
            keeps_keys = found is not None and found.keeps_keys and not stored.suspicion
            self._queue.backfill(table, reason, keeps_keys=keeps_keys)
        elif self._database.events.options.samples_added_columns and stored.lacks_columns_of(inspected.fingerprint):
            self._queue.sample(table)
        self._update(table, stored, inspected.fingerprint.succeeding(stored, is_read=bool(reason)))

    def _read_new(self, table: TableId, inspected: InspectedTable, reason: str) -> None:
        """Read a table that has appeared under a captured name, and whose first rows may not be in the stream."""
        if self._may_snapshot(table):
            self._queue.backfill(table, reason)
        elif inspected.has_original_name and self._database.filter.is_snapshotted(table):
            # no_data leaves out the rows from before the connector, and this table has none.
            self._queue.put(Request(table, "incremental"))
        else:
            self._queue.complete(table)

    def _update(self, table: TableId, stored: Fingerprint, current: Fingerprint) -> None:
        if replace(current, horizon=stored.horizon) != stored:
            self.topics.store(table, current)

    def _find_problems(self, inspection: Inspection) -> list[str]:
        problems = [problem for table in inspection.tables.values() for problem in table.problems]
        for table, stored in self.topics.fingerprints.items():
            name = inspection.names.get(stored.oid)
            if table not in inspection.tables and name is not None and name not in inspection.tables:
                problems.append(f"{table} was renamed to {name}, which is not captured: change the include lists")
        return problems

    def _forget_uncaptured(self) -> None:
        """Forget the tables that the filters no longer select, so that they are backfilled when they return."""
        for table in [table for table in self._queue.known if table not in self._database.filter]:
            self.topics.forget(table)

    def _may_snapshot(self, table: TableId) -> bool:
        return self._mode != "no_data" and self._database.filter.is_snapshotted(table)
