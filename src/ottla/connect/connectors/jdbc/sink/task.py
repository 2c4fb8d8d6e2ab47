"""The task of a JDBC sink: retries during an outage, and keeps a table that cannot be written from blocking others.

The partitions with records for such a table are held (``holds``), as are those of a table that is being rebuilt
(``rebuilding``). Between the puts, the task reads them again from the topic until it has caught up.

Single changes that wait for other rows are kept in the waiting store. Their partitions continue; their offsets stay.
"""

import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from itertools import groupby
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from ottla.client import KafkaError
from ottla.connect.api import (
    BadRecordError,
    ConfigError,
    RetriableError,
    SinkContext,
    SinkRecord,
    SinkTask,
    TopicPartition,
)
from ottla.connect.connectors.changes.errors import RebuildNeededError, TableError, describe_record
from ottla.connect.connectors.changes.events import is_change_event
from ottla.connect.connectors.changes.holds import Hold, Holds
from ottla.connect.connectors.changes.keyless import KeylessEvents
from ottla.connect.connectors.changes.rebuilding import absence, positions
from ottla.connect.connectors.changes.rebuilding.routes import Routes, has_earlier_records
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.databases.address import Address
from ottla.connect.connectors.databases.drivers import connect
from ottla.connect.connectors.databases.model import Database
from ottla.connect.connectors.jdbc.sink.batches import RUN_MIN
from ottla.connect.connectors.jdbc.sink.changes import ChangeReader
from ottla.connect.connectors.jdbc.sink.evolution import is_own
from ottla.connect.connectors.jdbc.sink.keyless_tables import KeylessTables, is_keyless_event
from ottla.connect.connectors.jdbc.sink.options import Options
from ottla.connect.connectors.jdbc.sink.rebuilding.positions import Positions
from ottla.connect.connectors.jdbc.sink.rebuilding.rebuilds import Rebuilds, RequestsChangedError
from ottla.connect.connectors.jdbc.sink.rebuilding.requests import Request
from ottla.connect.connectors.jdbc.sink.rebuilding.target import Surroundings
from ottla.connect.connectors.jdbc.sink.session import Session
from ottla.connect.connectors.jdbc.sink.transactions import Reject
from ottla.connect.connectors.jdbc.sink.waiting.resolver import DUE_MAX
from ottla.connect.connectors.jdbc.sink.waiting.store import WaitingStore
from ottla.services.errors import is_retriable

_RESOLVE_SECONDS: Final = 5.0
"""How long one flush applies waiting changes before it lets the task commit, read or stop."""
_BUSY_TURN_SECONDS: Final = 0.5
_IDLE_TURN_SECONDS: Final = 3.0
"""How long one flush rebuilds tables, and then reads held partitions: with a backlog of records, and without."""
_RECHECK_SHARE: Final = 0.2
_RECHECK_FREE_SECONDS: Final = 0.2
"""Longer checks of waiting changes that find nothing to apply take at most that share of the task's time."""
_BACKLOG_RECORDS: Final = 1000
_CAUGHT_UP_SECONDS: Final = 60.0
"""A busy task has caught up once it has had no put of that many records for so long."""


class JdbcSinkTask(SinkTask):
    """Writes each ``put`` in one transaction. It is also the ``History`` of its session."""

    def __init__(self, address: Address, options: Options, context: SinkContext) -> None:
        self._address = address
        self._options = options
        self._context = context
        self._reader = ChangeReader(options, context.partition_counts)
        self._keyless = self._new_keyless_events()
        self._store = WaitingStore()
        self._keyless_tables = KeylessTables(options, context, self._store)
        self._routes = Routes(context, self._reader.read_valid)
        self._rebuilds = Rebuilds(
            Surroundings(options=options, context=context, reader=self._reader, connect=self._open_database),
            self._routes,
        )
        self._holds = Holds()
        self._absence = absence.Absence(context)
        self._positions = Positions(context, self._routes, may_rebuild=options.rebuilds)
        self._is_idle = True
        """There has been no put since the last flush."""
        self._backlog_time = time.monotonic()
        self._next_recheck = 0.0
        self._session: Session | None = None
        self._partitions: set[TopicPartition] = set()
        self._retries = 0
        try:
            self._connect()
        except BaseException:
            self._store.close()
            raise

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        if recreated := self._partitions.intersection(offsets):
            with self._connected() as session:
                self._rebuilds.forget(session.database, dict.fromkeys(recreated, math.inf))
        self._partitions.update(offsets)
        self._keyless.release(offsets)
        self._keyless_tables.assigned(offsets)
        self._holds.release(offsets)
        if self._options.rebuilds and self._options.deletes:
            self._absence.assigned(offsets)
        if self._options.stores_positions:
            self._positions.assigned(offsets)
        for partition in offsets:
            self._store.release(partition)
        return offsets

    def missed(self, partition: TopicPartition, offsets: range) -> None:
        if self._options.mode == "upsert":
            self._holds.note_missed(partition, offsets)

    def put(self, records: Sequence[SinkRecord]) -> None:
        self._is_idle = False
        if len(records) >= _BACKLOG_RECORDS:
            self._backlog_time = time.monotonic()
        self._holds.forget_missed_plain_records(records)
        self._rebuild_after_restore()
        with self._connected() as session:
            for record in self._absence.overdue(records):
                self._rebuild_after_absence(session, record.topic_partition.topic)
            tombstones = (record for record in records if record.value is None and self._options.deletes)
            for topic in {record.topic_partition.topic for record in tombstones if self._reader.lacks_table(record)}:
                self._routes.sample(topic)
            self._write(session, self._keyless.others(self._write_keyless(session, records)))

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        if not closing:
            self._rebuild_after_restore()
        if self._store.counts() or self._holds.held or self._rebuilds.needs_database:
            with self._connected() as session:
                self._refresh(session)
                if not closing:
                    self._recover(session, offsets)
                if self._store.counts():
                    with suppress(RequestsChangedError):  # The next flush continues.
                        self._resolve(session)
                self._rebuilds.forget(session.database, self._holds.written(offsets))
        if self._keyless_tables.needs_database and not closing:
            with self._connected() as session:
                self._keyless_tables.refresh(session.database)
        if self._options.stores_positions and not closing:
            self._store_positions(self._holds.written(offsets))
        if not (self._holds.held or self._rebuilds.pending):
            self._context.input.release()
        self._is_idle = True
        self._show_status()
        written = self._keyless.committable(self._holds.committable(self._holds.written(offsets)))
        for partition in written if self._store.counts() else ():
            if (first := self._store.first_offset(partition)) is not None:
                written[partition] = min(first, written[partition])
        return written

    def rebuild(self, topic: str) -> None:
        """Begin to replace a topic's tables by the rows that it has. Raises ``TableError`` if the sink may not."""
        with self._connected() as session:
            waiting = [name for name, request in self._rebuilds.pending.items() if topic in request.topics]
            for name in self._routes.tables_of(topic) or waiting:
                table = session.destinations.find(name)
                if not self._options.rebuilds:
                    raise TableError(
                        name, "only a connector that upserts, and may create and alter tables, rebuilds one"
                    )
                if table is not None and not is_own(table):
                    raise TableError(name, "the sink replaces only tables that it has created: rename it first")
                request = Request(table=name, reason="that was requested", topics=(topic,), is_forced=True)
                self._rebuilds.request(session.database, request)
            self._refresh(session)

    def close(self) -> None:
        self._disconnect()
        self._rebuilds.close()
        self._store.close()

    def is_merged(self, table: str) -> bool:
        return len(self._routes.known_topics_of(table)) > 1

    def has_earlier_records(self, changes: Sequence[Change]) -> bool:
        firsts = {change.record.topic_partition: change.record.offset for change in reversed(changes)}
        return has_earlier_records(self._context, firsts, self._holds.missed)

    def first_change(self, change: Change) -> Change | None:
        return self._routes.first_change(change.record.topic_partition.topic, change.table)

    def _rebuild_after_restore(self) -> None:
        if not self._positions.needs_check(self._rebuilds.pending):
            return
        with self._connected() as session:
            for name, topics in self._positions.check(session).items():
                self._rebuilds.request(session.database, Request(table=name, reason=positions.REASON, topics=topics))
            self._refresh(session)

    def _store_positions(self, written: Mapping[TopicPartition, int]) -> None:
        if due := self._positions.due(written, self._rebuilds.pending):
            with self._connected() as session:
                self._positions.store(session, due)

    def _rebuild_after_absence(self, session: Session, topic: str) -> None:
        for name in self._routes.tables_of(topic):
            if (table := session.destinations.find(name)) is not None and is_own(table):
                self._rebuilds.request(session.database, Request(table=name, reason=absence.REASON, topics=(topic,)))

    def _new_keyless_events(self) -> KeylessEvents:
        return KeylessEvents(self._needs_key, tombstones=self._options.deletes)

    def _needs_key(self, _topic: str) -> bool:
        # With a dead letter queue, an event without a key goes there.
        return self._options.key_mode == "record_key" and not self._options.is_tolerant

    def _write_keyless(self, session: Session, records: Sequence[SinkRecord]) -> Sequence[SinkRecord]:
        """Write the events of the tables that have no key, and return the other records."""
        if not self._options.copies_keyless:
            return records
        records = self._keyless_tables.without_repeated_deletes(session.database, records)
        by_partition: dict[TopicPartition, list[SinkRecord]] = {}
        for record in filter(is_keyless_event, records):
            by_partition.setdefault(record.topic_partition, []).append(record)
        if not by_partition:
            return records
        of_keyed_tables: set[int] = set()
        for partition, events in by_partition.items():
            try:
                if self._holds.covers(events[0]):
                    of_keyed_tables.update(map(id, self._keyless_tables.of_keyed_tables(session.database, events)))
                else:
                    of_keyed_tables.update(map(id, self._keyless_tables.write(session.database, events)))
            except TableError as error:
                self._hold({partition: events[0].offset}, error)
            else:
                if any(event.value["op"] == "t" and id(event) not in of_keyed_tables for event in events):
                    self._holds.missed.pop(partition, None)
        return [record for record in records if not is_keyless_event(record) or id(record) in of_keyed_tables]

    def _write(self, session: Session, records: Sequence[SinkRecord]) -> None:
        """Write records, and hold the partitions of those whose tables do not take them."""
        rejected: dict[int, tuple[SinkRecord, Exception]] = {}

        def reject(record: SinkRecord, error: Exception) -> None:
            if not self._options.is_tolerant:
                self._context.report(record, error)
            rejected[id(record)] = (record, error)

        while True:
            rejected.clear()
            self._refresh(session)
            records = self._without_held(records)
            changes = self._rebuilds.unapplied(self._changes(records, reject))
            if self._options.rebuilds or self._options.stores_positions:
                self._routes.note(changes)
            tables = self._rebuilds.pending.keys()
            if rebuilding := [change for change in changes if change.table in tables] if tables else []:
                for partition, table in {change.record.topic_partition: change.table for change in rebuilding}.items():
                    self._holds.held[partition] = Hold(offset=_first_offset(records, partition), table=table)
                continue
            try:
                session.write(changes, reject)
            except RequestsChangedError:
                continue
            except TableError as error:
                self._table_failed(session, records, changes, error)
            else:
                break
        # Only now is it certain that these records are not read again.
        for record, reason in rejected.values():
            self._context.report(record, reason)

    def _without_held(self, records: Sequence[SinkRecord]) -> Sequence[SinkRecord]:
        return [record for record in records if not self._holds.covers(record)] if self._holds.held else records

    def _table_failed(
        self, session: Session, records: Sequence[SinkRecord], changes: Sequence[Change], error: TableError
    ) -> None:
        partitions = {change.record.topic_partition for change in changes if change.table == error.table}
        if not partitions:
            raise error
        if isinstance(error, RebuildNeededError):
            topics = tuple(self._routes.known_topics_of(error.table))
            try:
                self._keyless_tables.prepare_rebuild(session, error.table)
                self._rebuilds.request(session.database, Request(table=error.table, reason=error.reason, topics=topics))
            except TableError as refusal:
                error = refusal
            else:
                for partition in partitions:
                    self._holds.held[partition] = Hold(offset=_first_offset(records, partition), table=error.table)
                return
        self._hold({partition: _first_offset(records, partition) for partition in partitions}, error)

    def _hold(self, offsets: Mapping[TopicPartition, int], error: Exception) -> None:
        """Hold partitions until an error is fixed. Raises it if that would leave the task nothing to do."""
        if not self._rebuilds.pending and self._holds.would_fail_all(offsets, self._partitions):
            raise error
        retry_time = time.monotonic() + self._options.backoff_ms / 1000
        for partition, offset in offsets.items():
            self._holds.held[partition] = Hold(offset=offset, error=error, retry_time=retry_time)

    def _refresh(self, session: Session) -> None:
        """Take note of the rebuilds that any task has requested or completed."""
        rebuilds = self._rebuilds
        if not rebuilds.refresh(session.database):
            return
        session.destinations.forget_constraints()
        for applied in rebuilds.applied:
            self._holds.note_rebuilt(applied.partition, applied.end)
        replaced = rebuilds.pending.keys() | {applied.table for applied in rebuilds.applied}
        self._positions.forget(replaced)
        # Waiting changes are encoded for the old table. They are read again, unless the rebuild applies them.
        for table in replaced & self._store.counts().keys():
            for partition, offset in self._store.first_offsets(table).items():
                hold = self._holds.held.get(partition, Hold(offset=offset, table=table))
                self._holds.held[partition] = replace(hold, offset=min(offset, hold.offset))
            self._store.remove_table(table)

    def _recover(self, session: Session, offsets: Mapping[TopicPartition, int]) -> None:
        """Give the rebuilds a turn, and then the held partitions that may be writable now."""
        has_backlog = time.monotonic() - self._backlog_time < _IDLE_TURN_SECONDS
        seconds = _BUSY_TURN_SECONDS if has_backlog else _IDLE_TURN_SECONDS
        if self._rebuilds.pending:
            self._rebuilds.advance(session.database, seconds)
            self._refresh(session)
        due = self._holds.due(time.monotonic(), self._rebuilds.pending)
        for partition in due:
            self._catch_up(session, partition, offsets.get(partition, 0), time.monotonic() + seconds / len(due))

    def _catch_up(self, session: Session, partition: TopicPartition, end: int, deadline: float) -> None:
        """Write a held partition's records before ``end``. It stays held if that fails, or takes until the deadline."""
        topic, number = partition
        position = max(self._holds.held.pop(partition).offset, self._rebuilds.first_unapplied(partition))
        try:
            if position >= end or (extent := self._context.input.extent(topic)) is None:
                return
            if deleted := range(position, min(end, extent.starts.get(number, 0))):
                self.missed(partition, deleted)
            with closing(self._context.input.read(topic, {number: position}, {number: end})) as batches:
                for batch in batches:
                    # The events without a key were noted when they were put.
                    records = self._write_keyless(session, batch.records)
                    self._write(session, self._new_keyless_events().others(records))
                    position = batch.positions.get(number, position)
                    if partition in self._holds.held or time.monotonic() >= deadline:
                        return
        finally:
            if position < end:
                self._holds.held.setdefault(partition, Hold(offset=position))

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
        recheck_start = None
        found = 0
        while time.monotonic() - start < _RESOLVE_SECONDS:
            applied = session.resolver.resolve(self._context.report, cascade_before)
            if applied is not None:
                found += 0 if recheck_start is None else applied
            elif found or (recheck_start is None and start >= self._next_recheck):
                recheck_start = time.monotonic()
                found = 0
                self._store.recheck(DUE_MAX)
            else:
                break
        if (
            recheck_start is not None
            and not found
            and (wasted := time.monotonic() - recheck_start) > _RECHECK_FREE_SECONDS
        ):
            self._next_recheck = recheck_start + wasted / _RECHECK_SHARE

    def _show_status(self) -> None:
        reasons = [*self._holds.errors, *self._rebuilds.lines, *self._positions.lines, *self._missed_lines()]
        for table, count in self._store.counts().items():
            waiting = "1 change waits" if count == 1 else f"{count} changes wait"
            reasons.append(f"table {table}: {waiting}, {self._store.first_reason(table) or 'to be applied in turn'}")
        if self._store.counts() and self._context.task_count > 1:
            reasons.append("changes that depend on each other in a cycle need tasks.max=1")
        status = "; ".join(
            [*reasons, *self._reader.skipped.values(), *self._keyless.lines, *self._keyless_tables.lines]
        )
        is_stalled = bool(self._holds.errors) or self._rebuilds.is_blocked
        self._context.waiting(status or None, kind="stalled" if is_stalled else "warning")

    def _missed_lines(self) -> list[str]:
        remedy = "empty the copy, take a snapshot of the source's table, and reset this connector's offsets"
        if self._options.rebuilds:
            remedy = "drop or rename the copy, and then take a snapshot of the source's table"
        return self._holds.missed_lines(remedy)

    def _changes(self, records: Sequence[SinkRecord], reject: Reject) -> list[Change]:
        changes = []
        held_count = len(self._holds.held)
        for _, group in groupby(records, attrgetter("topic", "key_schema", "value_schema")):
            run = list(group)
            is_whole = len(run) >= RUN_MIN and len(self._holds.held) == held_count
            changes += (self._reader.read_run(run) if is_whole else None) or self._read_each(run, reject)
        return changes

    def _read_each(self, records: Sequence[SinkRecord], reject: Reject) -> list[Change]:
        changes = []
        for record in records:
            if self._holds.held and self._holds.covers(record):
                continue
            try:
                if (change := self._reader.read(record)) is not None:
                    changes.append(change)
            except ConfigError as error:
                self._hold({record.topic_partition: record.offset}, error)
            except ValueError as error:
                if self._options.is_tolerant or not is_change_event(record):
                    reject(record, error)
                    continue
                problem = f"{describe_record(record)} cannot be written: {error}: set errors.tolerance=all to skip it"
                self._hold({record.topic_partition: record.offset}, BadRecordError(problem))
        return changes

    def _open_database(self) -> Database:
        return connect(self._address, self._context.directories, is_confined=self._context.is_confined)

    def _connect(self) -> Session:
        database = self._open_database()
        try:
            if self._options.rebuilds:
                self._rebuilds.drop_leftovers(database)
            self._session = Session(
                database,
                self._options,
                self._store,
                self._context.partition_counts,
                history=self,
                before_commit=self._rebuilds.check_unchanged,
            )
        except BaseException:
            database.close()
            raise
        return self._session

    def _disconnect(self) -> None:
        self._rebuilds.interrupt()
        if self._session is not None:
            self._session.database.close()
            self._session = None

    @contextmanager
    def _connected(self) -> Iterator[Session]:
        """Provide a session, and turn an outage into ``RetriableError`` until the retries are used up."""
        backoff_ms = self._options.backoff_ms
        try:
            yield self._session or self._connect()
        except TableError as error:
            if not error.is_busy:
                raise
            # A report or a backup can hold its lock for hours, so these retries have no limit.
            raise RetriableError(str(error), backoff_ms=backoff_ms) from error
        except KafkaError as error:
            if not is_retriable(error):
                raise
            raise RetriableError(f"a topic cannot be read again: {error}", backoff_ms=backoff_ms) from error
        except Exception as error:
            if self._session is not None and self._session.database.fault(error) != "outage":
                raise
            self._disconnect()
            self._retries += 1
            if self._retries > self._options.max_retries:
                raise
            raise RetriableError(f"the database is unavailable: {error}", backoff_ms=backoff_ms) from error
        self._retries = 0


def _first_offset(records: Sequence[SinkRecord], partition: TopicPartition) -> int:
    return next(record.offset for record in records if record.topic_partition == partition)
