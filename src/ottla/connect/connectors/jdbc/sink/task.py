"""The task of a JDBC sink: retries during an outage, and keeps a table that cannot be written from blocking others.

The partitions with records for such a table are held: their records are dropped and their offsets stay. Once a trial
write succeeds, the task restarts, and so reads them again.

Single changes that wait for other rows are kept in the waiting store. Their partitions continue; their offsets stay.
"""

import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import groupby
from operator import attrgetter
from typing import Final

from msgspec import Struct

from ottla.connect.api import ConfigError, RetriableError, SinkContext, SinkRecord, SinkTask, TopicPartition
from ottla.connect.connectors.changes.keyless import KeylessEvents
from ottla.connect.connectors.jdbc.connection import connect
from ottla.connect.connectors.jdbc.databases.address import Address
from ottla.connect.connectors.jdbc.sink.alterations import TableBusyError
from ottla.connect.connectors.jdbc.sink.batches import RUN_MIN
from ottla.connect.connectors.jdbc.sink.changes import Change, ChangeReader
from ottla.connect.connectors.jdbc.sink.destinations import TableError
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.transactions import Reject
from ottla.connect.connectors.jdbc.sink.waiting.resolver import DUE_MAX
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore

_RESOLVE_SECONDS: Final = 5.0
"""How long one flush applies waiting changes before it lets the task commit, read or stop."""
_SWEEP_SHARE: Final = 0.2
_SWEEP_FREE_SECONDS: Final = 0.2
"""Longer checks of waiting changes that find nothing to apply take at most that share of the task's time."""
_BACKLOG_RECORDS: Final = 1000
_CAUGHT_UP_SECONDS: Final = 60.0
"""A busy task has caught up once it has had no put of that many records for so long."""


class TableRepairedError(Exception):
    """The task has to restart, to read the records that it dropped while their table could not be written."""


class _Hold(Struct, frozen=True):
    offset: int
    """Of the first record that was not written."""
    error: Exception
    changes: Sequence[Change] = ()
    """Those that failed, if the table and not the configuration is to blame."""


class JdbcSinkTask(SinkTask):
    """Writes each ``put`` in one transaction."""

    def __init__(self, address: Address, options: Options, context: SinkContext) -> None:
        self._address = address
        self._options = options
        self._context = context
        self._reader = ChangeReader(options, context.partition_counts)
        # With a dead letter queue, an event without a key goes there.
        self._keyless = KeylessEvents(lambda _: options.key_mode == "record_key" and not options.is_tolerant)
        self._store = WaitingStore()
        self._is_idle = True
        """There has been no put since the last flush."""
        self._backlog_time = time.monotonic()
        self._next_sweep = 0.0
        self._session: Session | None = None
        self._partitions: set[TopicPartition] = set()
        self._holds: dict[TopicPartition, _Hold] = {}
        self._offsets: Mapping[TopicPartition, int] = {}
        self._next_trial = 0.0
        self._retries = 0
        try:
            self._connect()
        except BaseException:
            self._store.close()
            raise

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        self._partitions.update(offsets)
        self._keyless.release(offsets)
        self._holds = {partition: hold for partition, hold in self._holds.items() if partition not in offsets}
        for partition in offsets:
            self._store.release(partition)
        return offsets

    def put(self, records: Sequence[SinkRecord]) -> None:
        records = self._keyless.others(records)
        reported: set[int] = set()
        self._is_idle = False
        if len(records) >= _BACKLOG_RECORDS:
            self._backlog_time = time.monotonic()

        def reject(record: SinkRecord, error: Exception) -> None:
            if id(record) not in reported:
                reported.add(id(record))
                self._context.report(record, error)

        with self._connected() as session:
            self._try_held(session)
            while True:
                changes = self._changes(records, reject)
                try:
                    session.write(changes, reject)
                except TableError as error:
                    self._hold(records, [change for change in changes if change.table == error.table], error)
                else:
                    return

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        if self._store.counts():
            with self._connected() as session:
                self._resolve(session)
        self._is_idle = True
        self._show_status()
        written = self._keyless.committable(
            {**offsets, **{partition: hold.offset for partition, hold in self._holds.items()}}
        )
        for partition in written if self._store.counts() else ():
            if (first := self._store.first_offset(partition)) is not None:
                written[partition] = min(first, written[partition])
        # A restart before new offsets are committed would write their records again.
        if self._holds and not closing and written == self._offsets:
            with self._connected() as session:
                self._try_held(session)
        self._offsets = written
        return written

    def close(self) -> None:
        self._disconnect()
        self._store.close()

    def _resolve(self, session: Session) -> None:
        """Apply the waiting changes that are due, and check others again: the tables may have other writers."""
        start = time.monotonic()
        # A delete may cascade only when the sink has seen the events of the children, and any new row with its key.
        if self._is_idle:
            cascade_before = start
        elif start - self._backlog_time >= _CAUGHT_UP_SECONDS:
            cascade_before = start - _CAUGHT_UP_SECONDS
        else:
            cascade_before = -math.inf
        sweep_start, swept = None, 0
        while time.monotonic() - start < _RESOLVE_SECONDS:
            applied = session.resolver.resolve(self._context.report, cascade_before)
            if applied is not None:
                swept += 0 if sweep_start is None else applied
            elif swept or (sweep_start is None and start >= self._next_sweep):
                sweep_start, swept = time.monotonic(), 0
                self._store.sweep(DUE_MAX)
            else:
                break
        if sweep_start is not None and not swept and (wasted := time.monotonic() - sweep_start) > _SWEEP_FREE_SECONDS:
            self._next_sweep = sweep_start + wasted / _SWEEP_SHARE

    def _show_status(self) -> None:
        reasons = list(dict.fromkeys(str(hold.error) for hold in self._holds.values()))
        for table, count in self._store.counts().items():
            waiting = "1 change waits" if count == 1 else f"{count} changes wait"
            reasons.append(f"table {table}: {waiting}, {self._store.first_reason(table) or 'to be applied in turn'}")
        if self._store.counts() and self._context.task_count > 1:
            reasons.append("changes that depend on each other in a cycle need tasks.max=1")
        status = "; ".join([*reasons, *self._reader.skipped.values(), *self._keyless.lines])
        self._context.waiting(status or None, kind="stalled" if self._holds else "warning")

    def _disconnect(self) -> None:
        if self._session is not None:
            self._session.database.close()
            self._session = None

    def _changes(self, records: Sequence[SinkRecord], reject: Reject) -> list[Change]:
        changes = []
        for _, group in groupby(records, attrgetter("topic", "key_schema", "value_schema")):
            run = list(group)
            together = self._reader.read_run(run) if len(run) >= RUN_MIN and not self._holds else None
            changes += together or self._read_each(run, reject)
        return changes

    def _read_each(self, records: Sequence[SinkRecord], reject: Reject) -> list[Change]:
        changes = []
        for record in records:
            if self._holds and record.topic_partition in self._holds:
                continue
            try:
                if (change := self._reader.read(record)) is not None:
                    changes.append(change)
            except ConfigError as error:
                self._hold_partitions({record.topic_partition: _Hold(record.offset, error)})
            except ValueError as error:
                reject(record, error)
        return changes

    def _hold(self, records: Sequence[SinkRecord], failed: Sequence[Change], error: TableError) -> None:
        first_offsets = {record.topic_partition: record.offset for record in reversed(records)}
        partitions = {change.record.topic_partition for change in failed}
        self._hold_partitions({partition: _Hold(first_offsets[partition], error, failed) for partition in partitions})

    def _hold_partitions(self, holds: Mapping[TopicPartition, _Hold]) -> None:
        self._holds |= holds
        held_topics = {partition.topic for partition in self._holds}
        if all(partition.topic in held_topics for partition in self._partitions):
            raise next(iter(holds.values())).error
        self._show_status()

    def _try_held(self, session: Session) -> None:
        if time.monotonic() < self._next_trial:
            return
        self._next_trial = time.monotonic() + self._options.backoff_ms / 1000
        for changes in {hold.error: hold.changes for hold in self._holds.values() if hold.changes}.values():
            try:
                session.write(changes, lambda _record, _error: None, commit=False)
            except TableError:
                continue
            raise TableRepairedError(f"table {changes[0].table} can be written now; restarting to read its records")

    def _connect(self) -> Session:
        database = connect(self._address, self._context.directories, is_confined=self._context.is_confined)
        try:
            self._session = Session(database, self._options, self._store, self._context.partition_counts)
        except BaseException:
            database.close()
            raise
        return self._session

    @contextmanager
    def _connected(self) -> Iterator[Session]:
        """Provide a session, and turn an outage into ``RetriableError`` until the retries are used up."""
        try:
            yield self._session or self._connect()
        except TableBusyError as error:
            # A report or a backup can hold its lock for hours, so these retries have no limit.
            raise RetriableError(str(error), backoff_ms=self._options.backoff_ms) from error
        except Exception as error:
            if self._session is not None and self._session.database.fault(error) != "outage":
                raise
            self._disconnect()
            self._retries += 1
            if self._retries > self._options.max_retries:
                raise
            raise RetriableError(
                f"the database is unavailable: {error}", backoff_ms=self._options.backoff_ms
            ) from error
        self._retries = 0
