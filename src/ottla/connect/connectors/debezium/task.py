"""The loop of a change-capture task, for any database: polls, offsets, snapshots between transactions, the status.

A task's whole life is one generator, ``Database.run``, which ``poll`` advances. It yields whenever the records and the
offsets are consistent: True if there is more to do at once, False after waiting in vain. It prepares what only its
database needs, and then hands over to ``CaptureLoop.follow`` or ``CaptureLoop.snapshot_only``, which never return.
"""

import time
from collections.abc import Callable, Generator, Iterable, Iterator
from functools import partial
from typing import Any, Final, Protocol

from ottla.connect.api import SourceContext, SourceOffset, SourceRecord
from ottla.connect.connectors.debezium.backfills import Backfills
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.incremental import ChunkReader, IncrementalSnapshot
from ottla.connect.connectors.debezium.key_schemas import KeySchemas
from ottla.connect.connectors.debezium.signals import KafkaSignals, Signals
from ottla.connect.connectors.debezium.snapshot_queue import Backfill, SnapshotQueue
from ottla.runtime.logging import get_logger

WAIT_SECONDS: Final = 0.1
INSPECTION_SECONDS: Final = 60.0
_CHUNK_WAIT_SECONDS: Final = 0.002
_POLL_SECONDS_MAX: Final = 1.0
_BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
_PROBLEMS_SHOWN: Final = 5
_log = get_logger(__name__)


class Database(Protocol):
    """The database's part of a task."""

    def run(self) -> Generator[bool]:
        """Check where the task can resume, take the snapshots that are due, then stream."""
        ...

    def offset(self) -> dict[str, Any] | None:
        """Return the fields of the offset that follows the records so far, or None while there is no position."""
        ...

    def captured(self) -> Iterable[TableId]:
        """Return the tables that exist and that the filters select."""
        ...

    def read_blocking(self) -> Iterator[bool]:
        """Serve the queue's blocking requests, in a transaction that sees every change that has been streamed."""
        ...

    def read_stream(self, seconds: float) -> Iterator[bool]:
        """Turn some of the log into events, waiting at most this long for it. Yield at least once."""
        ...

    def inspect(self) -> Iterable[str]:
        """Compare the catalog with what the connector expects, and return the problems for the task's status.

        It is called when streaming starts and then periodically. It may request backfills, or raise to fail the task.
        """
        ...

    def execute(self, statement: str) -> None:
        """Run ``heartbeat.action.query``."""
        ...

    def received_bytes(self) -> int:
        """Return how much has been read from the server so far. It limits the size of a poll."""
        ...


class Stream(Protocol):
    """What the loop needs to know about the reader of the log."""

    has_effects: bool
    """It has changed something besides the records that must be committed with its position. The loop resets it."""

    @property
    def in_transaction(self) -> bool:
        """Whether it has read only a part of a transaction."""
        ...


class CaptureLoop:
    """Drives a ``Database``. While no record is written, the position is committed every ``idle_commit_seconds``."""

    def __init__(
        self,
        context: SourceContext,
        database: Database,
        *,
        events: Events,
        queue: SnapshotQueue,
        reader: ChunkReader,
        idle_commit_seconds: float,
    ) -> None:
        self._options = options = events.options
        self.partition = {"server": options.prefix}
        self.stored: SourceOffset = context.offset(self.partition) or {}
        """The latest offset: at first the committed one, which is empty for a new connector."""
        self.incremental = IncrementalSnapshot(queue, reader, events)
        self.signals = Signals(queue, self.incremental, events, database.captured)
        self.notices: list[str] = []
        """Problems for the status that change too often for ``Database.inspect``. The database sets them."""
        self._backfills = Backfills(
            context.output, queue, events, reader=reader, snapshot=self.incremental, tables=database.captured
        )
        events.earlier_key_schemas = KeySchemas(queue).earlier
        events.truncates_copies = queue.truncates_copies
        self._context = context
        self._database = database
        self._events = events
        self._queue = queue
        self._idle_commit_seconds = idle_commit_seconds
        self._kafka_signals: KafkaSignals | None = None
        if options.signal_topic is not None:
            self._kafka_signals = KafkaSignals(options.prefix, options.signal_topic, context)
        self._stream: Stream | None = None
        self._findings: list[str] = []
        self._postponed_recaptures: list[Callable[[], None]] = []
        self._next_commit = 0.0
        self._next_inspection = 0.0
        self._steps = database.run()

    def poll(self) -> list[SourceRecord]:
        """Implements ``SourceTask.poll``."""
        # After a shorter empty poll the worker would pause, and a change would have to wait for that.
        seconds = min(max(self._options.poll_seconds, WAIT_SECONDS), _POLL_SECONDS_MAX)
        deadline = time.monotonic() + seconds
        bytes_max = self._database.received_bytes() + _BATCH_BYTES_MAX
        batch_size = self._options.batch_size
        events = self._events
        while (next(self._steps) or not events.records) and time.monotonic() < deadline:
            if len(events.records) >= batch_size or self._database.received_bytes() >= bytes_max:
                break
            if self._backfills.ends_poll:
                break
        self._backfills.end_poll()
        self._advance_offset()
        return events.take()

    def close(self) -> None:
        """End ``Database.run``, whose errors in cleaning up are raised."""
        try:
            self._steps.close()
        finally:
            self._backfills.close()
            if self._kafka_signals is not None:
                self._kafka_signals.close()

    def follow(self, stream: Stream) -> Iterator[bool]:
        """Stream for ever, and read the snapshots that are requested between transactions."""
        self._stream = stream
        self.inspect_soon()
        while True:
            is_busy = yield from self._work_on_snapshots(is_between_transactions=not stream.in_transaction)
            self._run_periodic_work()
            yield from self._database.read_stream(self._wait_seconds(is_busy=is_busy))

    def snapshot_only(self, idle_reason: str) -> Iterator[bool]:
        """Read the snapshots that are requested, and then stay idle for ever, with this reason in the status."""
        while True:
            is_busy = yield from self._work_on_snapshots(is_between_transactions=True)
            if not is_busy:
                status = self._status()
                self._context.waiting(status or idle_reason, kind="warning" if status else "idle")
                time.sleep(self._wait_seconds(is_busy=False))
            yield is_busy

    def sleep(self, setting: str) -> Iterator[bool]:
        """Wait for as many milliseconds as a setting says."""
        end = time.monotonic() + self._options.delay_seconds[setting]
        while (seconds := end - time.monotonic()) > 0:
            self._context.waiting(f"waiting for {setting}", kind="idle")
            time.sleep(min(seconds, WAIT_SECONDS))
            yield False
        self._context.waiting(None)

    def recapture(self, table: TableId, *, only_differences: bool) -> None:
        """Backfill a table at the user's request. Call it between polls."""
        pending = self._queue.pending.get(table)
        if pending is not None and pending.mode == "blocking":
            # Its query would not start over, so the rows that it has passed would be before the new baseline.
            self._postponed_recaptures.append(partial(self.recapture, table, only_differences=only_differences))
        else:
            self._queue.begin(table, Backfill(is_signalled=True, only_differences=only_differences))

    def inspect_soon(self) -> None:
        """Have ``Database.inspect`` called before more of the log is read."""
        self._next_inspection = 0.0

    def abandon_stream(self) -> Iterator[bool]:
        """Commit what was streamed before ``follow`` raised, and forget the stream in order to start over."""
        # Later, a TRUNCATE would restart the new snapshot's backfill, and streamed rows would be after its baseline.
        self._backfills.record_incidents()
        yield from self._backfills.flush()
        self._stream = None
        self.incremental.discard()

    def _work_on_snapshots(self, *, is_between_transactions: bool) -> Generator[bool, None, bool]:
        """Return True if there is more to do soon."""
        if self._events.incidents:
            self._backfills.record_incidents()
        if is_between_transactions and self._queue.pending and self._queue.requests("blocking"):
            yield from self._backfills.flush()
            yield from self._database.read_blocking()
        if recaptures := self._postponed_recaptures:
            self._postponed_recaptures = []
            for recapture in recaptures:
                recapture()
        if self._backfills.has_work:
            yield from self._backfills.step()
        is_reading = is_between_transactions and bool(self._queue.pending) and self.incremental.step()
        return is_reading or self._backfills.is_busy

    def _wait_seconds(self, *, is_busy: bool) -> float:
        if self._events.records:
            return 0.0
        return _CHUNK_WAIT_SECONDS if is_busy else WAIT_SECONDS

    def _run_periodic_work(self) -> None:
        action = self._options.heartbeat_query
        if self._events.heartbeat() and action and not self._context.dry_run:
            self._database.execute(action)
        if self._kafka_signals is not None:
            self._kafka_signals.poll(self.signals)
        if time.monotonic() >= self._next_inspection:
            self._next_inspection = time.monotonic() + INSPECTION_SECONDS
            self._inspect()
        self._context.waiting(self._status())

    def _inspect(self) -> None:
        tables = set(self._database.captured())
        self._backfills.inspect_dropped(tables)
        findings = [*self._database.inspect(), *self._events.names.collisions(tables), *self._backfills.leftovers]
        for finding in findings:
            if finding not in self._findings:
                _log.warning(finding, connector=self._context.name)
        self._findings = findings

    def _status(self) -> str | None:
        """Return the problems as one line, or None if there are none."""
        problems = list(self.incremental.problems)
        if self._kafka_signals is not None and self._kafka_signals.problem is not None:
            problems.append(self._kafka_signals.problem)
        if self.signals.problem is not None:
            problems.append(self.signals.problem)
        problems += _abridged(self._findings + self.notices)
        problems += _abridged(self._backfills.problems)
        problems += _abridged(self._backfills.progress)
        return "; ".join(problems) or None

    def _advance_offset(self) -> None:
        """Commit the position with the poll's records or effects, and now and then without any."""
        position = self._database.offset()
        if position is None:
            return
        offset = position | self._events.transaction_offset()
        stream = self._stream
        if stream is None and self._queue.requests("blocking"):
            offset |= {"snapshot": "INITIAL", "snapshot_completed": False}
        is_due = self._events.records or stream is None or stream.has_effects or time.monotonic() >= self._next_commit
        if is_due and offset != self.stored:
            self._context.advance(self.partition, offset)
            self.stored = offset
            self._next_commit = time.monotonic() + self._idle_commit_seconds
        if stream is not None:
            stream.has_effects = False


def _abridged(problems: list[str]) -> list[str]:
    hidden = len(problems) - _PROBLEMS_SHOWN
    if hidden <= 0:
        return problems
    return [*problems[:_PROBLEMS_SHOWN], f"{hidden} more like these are in the log"]
