"""Makes topics converge with their tables, or says in the status why they cannot.

A backfill takes the end of the table's topic as its baseline, and runs a ``Comparison``:

| backfill | first | then | after a restart |
|---|---|---|---|
| only differences | load the topic | emit the rows that differ, and delete the stale keys | it starts over |
| all rows, as for a snapshot | emit the rows | load the topic's keys, and delete the stale ones | it resumes |

Invariant: no row of a backfill reaches Kafka before its baseline is taken, and a record from before its first row is
only after the baseline if it was streamed after the backfill was requested.
"""

import sqlite3
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import KafkaError
from ottla.connect.api import SourceRecord
from ottla.connect.api.output import SourceOutput
from ottla.connect.connectors.debezium.comparison.comparison import Comparison, TopicReplacedError, Values
from ottla.connect.connectors.debezium.comparison.destination import Destination, Probe, UnknownDestinationError
from ottla.connect.connectors.debezium.comparison.index import TopicIndex, describe_index_error, temporary_database
from ottla.connect.connectors.debezium.comparison.rules import SameRecord
from ottla.connect.connectors.debezium.comparison.shape import Conversion, NotComparableError
from ottla.connect.connectors.debezium.comparison.stale_keys import StaleKeys, Turn
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import (
    Chunk,
    ChunkReader,
    IncrementalSnapshot,
    RowFilter,
    UnreadableTableError,
)
from ottla.connect.connectors.debezium.repairs.moved_keys import MovedKeysRepair
from ottla.connect.connectors.debezium.repairs.refused_schemas import RefusedSchemas
from ottla.connect.connectors.debezium.retries import Retries
from ottla.connect.connectors.debezium.snapshot_queue import SIGNAL_ADVICE, Backfill, Baseline, SnapshotQueue
from ottla.connect.connectors.debezium.tables import Row
from ottla.operations.changes.policy import LASTING_TOMBSTONES_MS
from ottla.runtime.logging import get_logger

_REBUILD: Final = f"empty the table's copies, and {SIGNAL_ADVICE}"
_TURN_SECONDS: Final = 0.05
_BLOCKED_SECONDS: Final = 5.0
"""How long a table that cannot be read may keep the comparisons of others waiting."""
_DROPPED_LOOKUPS_MAX: Final = 20
"""How many topics of dropped tables one inspection looks at."""
_DROPPED_SHOWN: Final = 5
_log = get_logger(__name__)


class _Running(Struct):
    table: TableId
    backfill: Backfill
    turns: Generator[Turn]
    row_filter: RowFilter | None = None
    """It is set while the rows are being read."""
    has_shown_key: bool = False
    index_error: sqlite3.Error | None = None
    """The row filter has met it. Without a journal, the index cannot be trusted after a failed write."""


class Backfills:
    """Works on the backfills of a queue, one comparison at a time. ``tables`` returns the captured tables."""

    def __init__(
        self,
        output: SourceOutput,
        queue: SnapshotQueue,
        events: Events,
        *,
        reader: ChunkReader,
        snapshot: IncrementalSnapshot,
        tables: Callable[[], Iterable[TableId]],
    ) -> None:
        self.ends_poll = False
        """Whether the poll must end at once, so that its records are committed."""
        self._output = output
        self._queue = queue
        self._events = events
        self._options = events.options
        self._reader = reader
        self._snapshot = snapshot
        self._tables = tables
        self._running: _Running | None = None
        self._next_turn = 0.0
        self._retries = Retries()
        self._moved_keys = MovedKeysRepair(output.topics, queue)
        self._refused = RefusedSchemas(output, queue, events, self._probe)
        self._dropped: dict[TableId, bool] = {}
        """Whether the topic of each table that is gone has records. The oldest answer is first."""
        self._skipped_row: str | None = None
        """The problem of a row whose table is not known."""
        snapshot.row_filter = self._row_filter
        queue.refusal = events.options.snapshot_refusal
        for table, backfill in queue.backfills.items():
            if backfill.baseline is not None and not backfill.is_read:
                self._check_snapshot_query(table)  # It may have been set since the baseline.

    @property
    def has_work(self) -> bool:
        queue = self._queue
        return (
            bool(queue.backfills or queue.moved_keys or (queue.stale and self._refused.tables))
            or self._running is not None
        )

    @property
    def is_busy(self) -> bool:
        """Whether ``step`` has something to do soon."""
        return self._running is not None and self._running.row_filter is None

    @property
    def progress(self) -> list[str]:
        """Which tables are being backfilled, and why."""
        lines = []
        for table, backfill in self._queue.backfills.items():
            if (failure := self._retries.reasons.get(table)) is not None:
                lines.append(f"the backfill of {table} cannot proceed: {failure}")
            elif backfill.reason is not None:
                lines.append(f"{table} is being backfilled: {backfill.reason}")
            elif backfill.baseline is not None:
                lines.append(f"{table} is being backfilled: its topic has records from before this snapshot")
        return lines + self._moved_keys.progress

    @property
    def problems(self) -> list[str]:
        """Which topics do not converge, and why."""
        lines = [
            f"the topic of {table} may differ from the table: {text}"
            for table, warnings in self._queue.stale.items()
            for text in warnings.values()
        ]
        if self._skipped_row is not None:
            lines.append(f"a topic may differ from its table: a change was skipped ({self._skipped_row})")
        return lines

    @property
    def leftovers(self) -> list[str]:
        """Which topics have outlived their tables."""
        names = sorted(str(table) for table, has_records in self._dropped.items() if has_records)
        if not names:
            return []
        listed = ", ".join(names[:_DROPPED_SHOWN])
        if len(names) > _DROPPED_SHOWN:
            listed += f" and {len(names) - _DROPPED_SHOWN} more"
        # A schema history that is rebuilt from MySQL's catalog lacks the tables that the account has no privilege on.
        fix = "delete those topics or exclude the tables, unless the account has only lost its privileges on them"
        return [f"the topics of dropped or renamed tables keep their rows ({listed}): {fix}"]

    def step(self) -> Iterator[bool]:
        """Take the baselines that are due, and go on comparing. Do not stream or add records until it has ended."""
        self._moved_keys.step()
        self._refused.step()
        if due := [table for table in self._queue.backfills if self._is_baseline_due(table)]:
            yield from self.flush()
            for table in due:
                if self._is_baseline_due(table):  # The end of a poll may have taken it.
                    self._describe_and_take_baseline(table)
        if time.monotonic() >= self._next_turn:
            yield from self._continue()

    def flush(self) -> Iterator[bool]:
        """End polls until all records are committed."""
        while not self._output.flush() or self._events.records:
            self.ends_poll = True
            yield True

    def record_incidents(self) -> None:
        """Act on what has happened while the latest records were built."""
        incidents = self._events.incidents
        for table in incidents.truncated:
            self._converge_after_truncate(table)
        for (table, column), reason in incidents.nulled.items():
            fix = f"correct the values or the handling mode of their type, and {SIGNAL_ADVICE}"
            text = f"values of the column {column} were written as null ({reason}): {fix}"
            self._queue.report_stale(table, f"null {column}", text)
        for (table, column), loss in incidents.changed.items():
            fix = "correct them" if loss.setting is None else f"set {loss.setting}"
            text = f"values of the column {column} were changed ({loss.effect}): {fix}, and {SIGNAL_ADVICE}"
            self._queue.report_stale(table, f"changed {column}", text)
        for name, reason in incidents.skipped.items():
            self._record_skipped_row(name, reason)
        incidents.clear()

    def end_poll(self) -> None:
        """Call it before the records of a poll are handed over."""
        self.ends_poll = False
        self.record_incidents()
        self._refused.leave_out()
        for table, (schema, source) in self._events.snapshotted.items():
            backfill = self._queue.backfills.get(table)
            if backfill is not None and backfill.needs_baseline and self._has_begun_blocking(table, backfill):
                # The connection is busy with the rows, and they are not in Kafka yet.
                self._take_baseline(table, Probe(self._output, self._events, schema, source))
        if not self._queue.backfills:
            self._output.topics.release()
        elif self._output.has_transforms or self._output.skips_bad_records:
            self._check_rows_arrive()

    def inspect_dropped(self, existing: set[TableId]) -> None:
        """Find the tables that no longer exist. Only ``leftovers`` names them from now on."""
        dropped = self._queue.known - existing
        for table in (self._queue.stale.keys() | self._queue.moved_keys.keys()) & dropped:
            self._queue.stale.pop(table, None)
            self._queue.moved_keys.pop(table, None)
            self._queue.save(table)
        self._dropped = {table: has_records for table, has_records in self._dropped.items() if table in dropped}
        due = [*sorted(dropped - self._dropped.keys()), *self._dropped]
        for table in due[:_DROPPED_LOOKUPS_MAX]:
            self._dropped.pop(table, None)
            try:
                self._dropped[table] = self._may_have_records(table)
            except KafkaError:
                self._dropped[table] = True
                return  # The other lookups could take as long to fail.

    def close(self) -> None:
        self._end_comparison()

    def _may_have_records(self, table: TableId) -> bool:
        # The table's schema is gone, so records without columns must show where the transforms send its events.
        tombstone = SourceRecord(topic=self._events.names.topic(table), value=None)
        topic = self._output.destination(tombstone) or self._output.destination(replace(tombstone, value={}))
        if topic is None:
            return True
        extent = self._output.topics.extent(topic)
        return extent is not None and extent.starts != extent.ends

    def _converge_after_truncate(self, table: TableId) -> None:
        mode = self._options.truncate_mode
        if mode == "skip":
            fix = f"leave skipped.operations and truncate.handling.mode at their defaults, and {SIGNAL_ADVICE}"
            self._queue.report_stale(table, "truncate", f"it was truncated, and the settings skip that: {fix}")
        elif "d" not in self._options.skipped_operations:
            # This is no snapshot that a user could have declined: the table only has rows that were streamed.
            # A sink that applies a truncate event late loses newer rows of other partitions, so all are emitted.
            has_event = mode == "event"
            reason = "it was truncated"
            backfill = Backfill(
                reason=reason, only_differences=not has_event, needs_rows=False, follows_truncate_event=has_event
            )
            self._queue.begin(table, backfill)

    def _record_skipped_row(self, name: str | None, reason: str) -> None:
        table = next((table for table in self._queue.known if str(table) == name), None)
        if table is None:
            self._skipped_row = reason
            return
        self._queue.report_stale(table, "skipped", f"a row was skipped ({reason}): correct it, and {SIGNAL_ADVICE}")
        if table in self._queue.backfills:
            self._record_omission(table, "rows were skipped")

    def _record_omission(self, table: TableId, omission: str) -> None:
        backfill = self._queue.backfills[table]
        if backfill.omission is None:
            backfill.omission = omission
            self._queue.save(table)

    def _check_snapshot_query(self, table: TableId) -> None:
        if str(table) in self._options.snapshot_queries:
            self._record_omission(table, "snapshot.select.statement.overrides may leave out rows")

    def _check_rows_arrive(self) -> None:
        """A live row whose record the worker drops, or sends elsewhere, would look stale."""
        baselines = {
            self._events.names.topic(table): (table, backfill.baseline)
            for table, backfill in self._queue.backfills.items()
            if backfill.baseline is not None and backfill.omission is None
        }
        for record in self._events.records if baselines else ():
            if record.topic in baselines and record.value is not None and record.value.get("after") is not None:
                table, baseline = baselines[record.topic]
                if self._output.destination(record) != baseline.topic:
                    self._record_omission(table, "a transform or errors.tolerance has kept rows from the topic")
                    del baselines[record.topic]

    def _has_begun_blocking(self, table: TableId, backfill: Backfill) -> bool:
        """Return False if the poll's rows are those of an earlier request, which this backfill has replaced."""
        return backfill.is_read or self._queue.pending[table].mode == "blocking"

    def _is_baseline_due(self, table: TableId) -> bool:
        backfill = self._queue.backfills.get(table)
        if backfill is None or not backfill.needs_baseline:
            return False
        # A blocking snapshot that had no rows gets its baseline now, before anything is streamed.
        return backfill.is_read or (self._queue.pending[table].mode == "incremental" and self._retries.is_due(table))

    def _describe_and_take_baseline(self, table: TableId) -> None:
        backfill = self._queue.backfills[table]
        try:
            probe = self._probe(table)
        except UnreadableTableError as error:
            self._retries.record_failure(table, str(error))
            if backfill.is_read:
                self._queue.begin(table, Backfill())  # What is streamed from now on would be before a later baseline.
            return
        self._retries.record_success(table)
        if probe is None:
            self._delete_nothing(table)
        else:
            self._take_baseline(table, probe)

    def _take_baseline(self, table: TableId, probe: Probe) -> None:
        backfill = self._queue.backfills[table]
        try:
            backfill.baseline = self._decide_baseline(table, backfill, probe)
        except UnknownDestinationError as error:
            # The first snapshot of a table cannot be told from a later one here, and must not raise an alarm.
            if backfill.reason is not None:
                self._report_unknown_keys(table, backfill, str(error))
        except KafkaError as error:
            if error.retriable:
                raise
            self._report_unknown_keys(table, backfill, f"its topic cannot be described ({error})")
        if backfill.baseline is not None:
            self._check_snapshot_query(table)
            self._queue.save(table)
        else:
            self._delete_nothing(table)

    def _decide_baseline(self, table: TableId, backfill: Backfill, probe: Probe) -> Baseline | None:
        """Return None if there is nothing to delete, or no way to."""
        destination = None if "d" in self._options.skipped_operations else probe.destination()
        extent = None if destination is None else self._output.topics.extent(destination.topic)
        if destination is None or extent is None or not any(extent.ends.values()):
            return None
        if backfill.follows_truncate_event and len(extent.ends) == 1 and probe.passes_truncate_event():
            return None  # In a single partition the event is in order with the rows.
        if probe.schema.key_schema is None:
            if not self._queue.truncates_copies(table):
                self._report_unknown_keys(table, backfill, "it has no key (see message.key.columns)")
            return None
        return Baseline(destination.topic, extent.topic_id, dict(extent.ends))

    def _delete_nothing(self, table: TableId) -> None:
        backfill = self._queue.backfills[table]
        if not backfill.needs_rows:
            self._queue.end_backfill(table)
            self._queue.complete(table)
        elif backfill.is_read or backfill.reason is None:
            self._queue.end_backfill(table)
        else:
            backfill.deletes = False
            backfill.only_differences = False
            self._queue.save(table)

    def _continue(self) -> Iterator[bool]:
        """Give the running comparison a turn, or start one."""
        backfills = self._queue.backfills
        if self._running is not None and backfills.get(self._running.table) is not self._running.backfill:
            self._end_comparison()  # The backfill has started over.
        if self._running is None and (table := next(self._waiting(), None)) is not None:
            self._running = _Running(table, backfills[table], self._compare(table, backfills[table]))
        if (running := self._running) is None:
            return
        started = time.monotonic()
        try:
            yield from self._take_turn(running, started + _TURN_SECONDS)
        except TopicReplacedError:
            self._queue.begin(running.table, Backfill(reason="its topic was deleted during a backfill"))
        except (UnreadableTableError, UnknownDestinationError) as error:
            self._interrupt(running, str(error))
        except sqlite3.Error as error:
            self._interrupt(running, describe_index_error(error))
        except KafkaError as error:
            assert running.backfill.baseline is not None
            self._interrupt(running, f"the topic {running.backfill.baseline.topic} cannot be read: {error}")
        if running.row_filter is None:
            # The stream gets as much time as the comparison has had.
            now = time.monotonic()
            self._next_turn = now + min(now - started, _TURN_SECONDS)

    def _waiting(self) -> Iterator[TableId]:
        """Yield the tables whose comparisons can start."""
        for table, backfill in self._queue.backfills.items():
            is_ready = backfill.is_read or backfill.only_differences
            if is_ready and backfill.baseline is not None and self._retries.is_due(table):
                yield table

    def _take_turn(self, running: _Running, deadline: float) -> Iterator[bool]:
        reads_again = running.backfill.reads_again
        for turn in running.turns:
            if running.backfill.reads_again and not reads_again:
                reads_again = True
                self._queue.save(running.table)  # With the delete that needs it.
            if turn is Turn.FLUSH:
                yield from self.flush()
            elif turn is Turn.HOLD:
                yield True
            elif turn is Turn.WAIT or time.monotonic() >= deadline:
                return
            if self._queue.backfills.get(running.table) is not running.backfill:
                return
        self._end_comparison()

    def _compare(self, table: TableId, backfill: Backfill) -> Generator[Turn]:
        assert backfill.baseline is not None
        if (found := self._locate(table, backfill.baseline)) is None:
            return
        conversion = Conversion(self._output, self._events)
        values = _values(conversion, found[0], backfill.baseline) if backfill.only_differences else None
        if values is None and backfill.only_differences:
            backfill.only_differences = False
            self._queue.save(table)
            return
        with closing(temporary_database()) as database:
            comparison = Comparison(conversion, TopicIndex(database), backfill.baseline, values)
            for _ in comparison.load():
                yield Turn.SHARE
            if not backfill.is_read:
                yield from self._filter_rows(table, backfill, comparison)
                # Harmless DDL may have changed the columns meanwhile.
                if (found := self._locate(table, backfill.baseline)) is None:
                    return
            probe, destination = found
            destination = probe.examine(destination, self._tables())
            stale = StaleKeys(self._output, self._events, backfill, comparison, probe=probe, destination=destination)
            yield from stale.run()
            has_expired = any(comparison.extent().starts.values())
            has_lost_keys = has_expired and not self._output.topics.keeps_all_keys(backfill.baseline.topic)
        self._finish(table, backfill, stale, has_lost_keys=has_lost_keys)

    def _locate(self, table: TableId, baseline: Baseline) -> tuple[Probe, Destination] | None:
        """Return None after ending or replacing a backfill whose baseline is of no use."""
        probe = self._probe(table)
        destination = None if probe is None else probe.destination()
        if probe is None or destination is None:
            self._queue.end_backfill(table)
        elif destination.topic != baseline.topic or probe.schema.key_schema is None:
            self._queue.begin(table, Backfill(reason="its topic or its key has changed during a backfill"))
        else:
            return probe, destination
        return None

    def _filter_rows(self, table: TableId, backfill: Backfill, comparison: Comparison) -> Iterator[Turn]:
        """Have the incremental snapshot read the table, and emit only the rows that differ."""
        running = self._running
        assert running is not None
        running.row_filter = partial(_differing_rows, running, comparison)
        self._retries.record_success(table)
        readable_at = time.monotonic()
        while not backfill.is_read:
            if not self._snapshot.is_failing(table):
                readable_at = time.monotonic()
            elif time.monotonic() > readable_at + _BLOCKED_SECONDS and set(self._waiting()) - {table}:
                raise UnreadableTableError("the table cannot be read, so others go first")
            yield Turn.WAIT
            if running.index_error is not None:
                raise running.index_error
        running.row_filter = None

    def _row_filter(self, table: TableId) -> RowFilter | None:
        running = self._running
        return running.row_filter if running and running.backfill is self._queue.backfills.get(table) else None

    def _interrupt(self, running: _Running, reason: str) -> None:
        self._retries.record_failure(running.table, reason)
        self._end_comparison()
        if running.backfill.only_differences and self._queue.backfills.get(running.table) is running.backfill:
            self._queue.start_over(running.table)

    def _finish(self, table: TableId, backfill: Backfill, stale: StaleKeys, *, has_lost_keys: bool) -> None:
        self._retries.record_success(table)
        self._queue.end_backfill(table)
        _log.info("deleted the stale keys of a table", table=str(table), count=stale.deleted)
        if stale.is_withheld:
            text = f"keys that the backfill has not read were kept, because {backfill.omission}: {_REBUILD}"
            self._report_unless_confirmed(table, backfill, text)
        elif has_lost_keys:
            cause = "retention has deleted the beginning of the topic (cleanup.policy=compact would keep each key)"
            self._report_unknown_keys(table, backfill, cause)
        elif stale.has_unknown:
            cause = "the topic has records without a readable key, or that may be another table's or connector's"
            self._report_unknown_keys(table, backfill, cause)
        if stale.tombstones_refusal is not None:
            text = (
                "deleted rows will return when compaction removes their tombstones, and the topic cannot be altered "
                f"({stale.tombstones_refusal}): set its delete.retention.ms to {LASTING_TOMBSTONES_MS}, "
                f"and {SIGNAL_ADVICE}"
            )
            self._queue.report_stale(table, "tombstones", text)
        # The old records of a moved key stay in the topic, so each signal would find them again.
        if stale.moved_keys is not None and not backfill.is_signalled:
            self._moved_keys.watch(table, stale.moved_keys)
        if backfill.reads_again:
            reason = "keys were deleted that a sink may take for those of live rows"
            self._queue.begin(table, Backfill(reason=reason, deletes=False))

    def _end_comparison(self) -> None:
        if self._running is not None:
            self._running.turns.close()
            self._running = None
            self._output.topics.release()

    def _report_unknown_keys(self, table: TableId, backfill: Backfill, cause: str) -> None:
        text = f"rows that are gone may have no delete event, because {cause}: {_REBUILD}"
        self._report_unless_confirmed(table, backfill, text)

    def _report_unless_confirmed(self, table: TableId, backfill: Backfill, text: str) -> None:
        if backfill.is_signalled:
            _log.warning("a snapshot has not deleted all stale keys", table=str(table), why=text)
        else:
            self._queue.report_stale(table, "keys", text)

    def _probe(self, table: TableId) -> Probe | None:
        """Return None if the table does not exist. Raises ``UnreadableTableError``."""
        described = self._reader.describe(table)
        return None if described is None else Probe(self._output, self._events, *described)


def _values(conversion: Conversion, probe: Probe, baseline: Baseline) -> Values | None:
    """Return None if the transforms make records whose values cannot be compared with rows."""
    try:
        shape = conversion.shape(probe.schema, [probe.example_row()], probe.source)
    except NotComparableError:
        return None
    return Values(shape, SameRecord()) if shape.topic == baseline.topic else None


def _differing_rows(running: _Running, comparison: Comparison, chunk: Chunk) -> list[tuple[Row | None, Row]]:
    """A row that fails or is dropped here is emitted too, so that the worker treats it like any other."""
    if running.index_error is not None:
        return chunk.rows
    try:
        compared = comparison.compare(chunk.table, chunk.rows, chunk.source)
    except NotComparableError:
        return chunk.rows
    except sqlite3.Error as error:
        running.index_error = error
        return chunk.rows
    emitted = {*compared.mismatches, *compared.dropped}
    # A sink that has skipped events without a key waits for a row of a snapshot that has one.
    if comparison.has_keyless_records and chunk.rows and not running.has_shown_key:
        running.has_shown_key = True
        emitted.add(0)
    return [chunk.rows[index] for index in sorted(emitted)]
