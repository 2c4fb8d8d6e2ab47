"""The tables that a task cannot write now, for a sink whose tables store up to where they were rebuilt.

A held table's records are dropped and their offsets stay, while the other tables continue. Once it has been rebuilt, or
may work again, they are read again from the topic. Each task that needs a rebuild runs one, and the first to swap wins.
"""

import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from typing import Final, Protocol

from msgspec import Struct

from ottla.connect.api import SinkRecord, TopicPartition
from ottla.connect.connectors.changes.errors import SNAPSHOT_REMEDY, RebuildNeededError, TableError
from ottla.connect.connectors.changes.holds import Holds
from ottla.connect.connectors.changes.rebuilding import absence
from ottla.connect.connectors.changes.rebuilding.positions import Position, is_from_another_log
from ottla.connect.connectors.changes.rebuilding.rebuild import Input, Rebuild, Target
from ottla.connect.connectors.changes.rebuilding.routes import Routes, has_earlier_records
from ottla.connect.connectors.changes.rows import Change
from ottla.runtime.logging import get_logger
from ottla.services.errors import describe

log = get_logger(__name__)

_TURN_SECONDS: Final = 1.0
"""How long one flush works on the held tables."""


class ContestedTarget(Target, Protocol):
    """A target that other tasks may rebuild too."""

    def is_superseded(self) -> bool:
        """Return True if the table has been replaced since this target was opened."""
        ...

    def close(self) -> None:
        """Discard the new version, unless it was swapped in."""
        ...


class Sink(Protocol):
    """The task whose tables are held."""

    def can_rebuild(self, table: str) -> bool:
        """Return True if the sink may create a table, and has created it if it exists."""
        ...

    def open_target(self, table: str, reason: str) -> ContestedTarget:
        """Return the target for a rebuild that begins now."""
        ...

    def forget(self, table: str) -> None:
        """Discard what is known of a table, because it may have been changed or replaced while it was held."""
        ...

    def write_again(self, table: str, records: Sequence[SinkRecord]) -> None:
        """Write those of the records that are for a table and that it does not have. It may be held again."""
        ...


class _Hold(Struct, kw_only=True):
    offsets: dict[TopicPartition, int] = {}
    """Of the first records that were dropped."""
    error: TableError | None = None
    """None while its records are read again."""
    topics: set[str] = set()
    is_forced: bool = False
    running: tuple[Rebuild, ContestedTarget] | None = None
    failure: str | None = None
    """Why the last rebuild has failed."""
    retry_time: float = 0.0


class HeldTables:
    """Those of one task."""

    def __init__(self, sink: Sink, given: Input) -> None:
        self._sink = sink
        self._given = given
        self._context = given.context
        self.routes = Routes(given.context, given.read)
        self._held: dict[str, _Hold] = {}
        self._gaps = Holds()
        self._absence = absence.Absence(given.context)
        self._is_catching_up = False
        self._from_this_log: set[str] = set()
        self._committed: dict[TopicPartition, int] = {}

    @property
    def is_stalled(self) -> bool:
        """A table may need an operator."""
        return any(map(_is_stalled, self._held.values()))

    @property
    def lines(self) -> list[str]:
        """The lines for the task's status."""
        lines = []
        for table, hold in self._held.items():
            if isinstance(hold.error, RebuildNeededError):
                status = hold.running[0].status if hold.running else hold.failure or "starting"
                lines.append(f"table {table} is being rebuilt, because {hold.error.reason}: {status}")
            elif hold.error is not None:
                lines.append(str(hold.error))
        remedy = f"drop the copy, {SNAPSHOT_REMEDY}, and if this message remains, reset this connector's offsets"
        return lines + self._gaps.missed_lines(remedy)

    def drops(self, table: str, record: SinkRecord) -> bool:
        """Return True if a table is held. The record is then read again later."""
        hold = self._held.get(table)
        if hold is None:
            return False
        partition = record.topic_partition
        hold.offsets[partition] = min(record.offset, hold.offsets.get(partition, record.offset))
        return True

    def hold(self, error: TableError, record: SinkRecord) -> None:
        """Hold a table from a record on. After a ``RebuildNeededError`` it is rebuilt."""
        hold = self._held.setdefault(error.table, _Hold())
        hold.topics.add(record.topic_partition.topic)
        self.drops(error.table, record)
        if isinstance(error, RebuildNeededError):
            hold.error = error
        elif hold.error is None:
            hold.error = error
            hold.retry_time = time.monotonic() + self._given.backoff_seconds

    def force_rebuild(self, topic: str) -> list[str]:
        """Begin to replace a topic's tables by its rows, and return them. Raises ``TableError`` if the sink may not."""
        tables = self.routes.tables_of(topic)
        if not tables:
            raise TableError(topic, "the topic has no change events with schemas for their keys and rows")
        for table in tables:
            if not self._sink.can_rebuild(table):
                raise TableError(table, "the sink replaces only copies that it has created")
        for table in tables:
            hold = self._held.setdefault(table, _Hold())
            _stop(hold)
            hold.error = RebuildNeededError(table, "that was requested")
            hold.is_forced = True
            hold.retry_time = 0.0
            hold.topics.add(topic)
        return tables

    def is_merged(self, table: str) -> bool:
        """Return True if several topics fill a table. Their types may differ permanently, so none decides."""
        # Only one range can be read at a time.
        topics = self.routes.known_topics_of(table) if self._is_catching_up else self.routes.topics_of(table)
        return len(topics) > 1

    def has_earlier_records(self, table: str, record: SinkRecord) -> bool:
        """Return True if a table that begins with this record may lack rows."""
        topic = record.topic_partition.topic
        firsts = {partition: offset for partition, offset in self._committed.items() if partition.topic == topic}
        firsts[record.topic_partition] = record.offset
        if not has_earlier_records(self._context, firsts, self._gaps.missed):
            return False
        # A topic that is spread over tables, such as one for each day, has earlier records for each new one.
        return self._is_catching_up or set(self.routes.tables_of(topic)) <= {table}

    def is_from_another_log(self, table: str, positions: Iterable[Position], is_rebuildable: bool = True) -> bool:
        """Return True if the topics from which a table was written up to these positions have been replaced."""
        if table in self._from_this_log:
            return False
        # The connector may have lost the right to describe a topic that it no longer reads.
        subscribed = [position for position in positions if position.topic in self._context.partition_counts]
        if is_from_another_log(subscribed, self._context.input, is_rebuildable=is_rebuildable):
            return True
        self._from_this_log.add(table)
        return False

    def earlier_change(self, table: str, topic: str) -> Change | None:
        """Return a table's last write before the committed offsets, or else its first, if a topic can be read now."""
        if self._is_catching_up:
            return None
        ends = {partition.partition: end for partition, end in self._committed.items() if partition.topic == topic}
        return self.routes.last_change(topic, table, ends) or self.routes.first_change(topic, table)

    def missed(self, partition: TopicPartition, offsets: range) -> None:
        self._gaps.note_missed(partition, offsets)

    def note_records(self, records: Sequence[SinkRecord]) -> None:
        """Look at the records of a put before they are written."""
        self._gaps.forget_missed_plain_records(records)
        for record in self._absence.overdue(records):
            for table in filter(self._sink.can_rebuild, self.routes.tables_of(record.topic_partition.topic)):
                if table not in self._held or not self._held[table].is_forced:
                    self.hold(RebuildNeededError(table, absence.REASON), record)

    def assigned(self, partitions: Mapping[TopicPartition, int]) -> None:
        """Take on partitions with their committed offsets, also those whose topic was created again."""
        self._committed.update(partitions)
        self._from_this_log.clear()
        self._absence.assigned(partitions)
        self._gaps.release(partitions)
        for hold in self._held.values():
            for partition in partitions:
                hold.offsets.pop(partition, None)

    def committable(self, offsets: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the offsets, held back at the dropped and the missed records."""
        committable = self._gaps.committable(offsets)
        for hold in self._held.values():
            for partition in hold.offsets.keys() & committable.keys():
                committable[partition] = min(hold.offsets[partition], committable[partition])
        self._committed.update(committable)
        return committable

    def recover(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Give each table a turn to be rebuilt, or to catch up with the offsets that the task has reached."""
        due = [table for table, hold in self._held.items() if hold.retry_time <= time.monotonic()]
        for table in due:
            deadline = time.monotonic() + _TURN_SECONDS / len(due)
            hold = self._held[table]
            if not isinstance(hold.error, RebuildNeededError) or self._advance(table, hold, deadline):
                self._catch_up(table, offsets, deadline)
        if not self._held:
            self._context.input.release()

    def close(self) -> None:
        for hold in self._held.values():
            _stop(hold)

    def _advance(self, table: str, hold: _Hold, deadline: float) -> bool:
        """Work on a rebuild, and return True once it is complete."""
        try:
            rebuild, target = hold.running or self._start(table, hold)
            if not (target.is_superseded() or rebuild.advance(deadline)):
                return False
        except Exception as error:  # Each kind of target has errors of its own, and none concerns another table.
            _stop(hold)
            hold.failure = error.reason if isinstance(error, TableError) else describe(error)
            hold.retry_time = time.monotonic() + self._given.backoff_seconds
            return False
        _stop(hold)
        if rebuild.is_check:
            return True
        for partition, offsets in list(self._gaps.missed.items()):
            if partition.topic in hold.topics:
                self._gaps.note_rebuilt(partition, offsets.stop)
        log.info("rebuilt a table", table=table)
        return True

    def _start(self, table: str, hold: _Hold) -> tuple[Rebuild, ContestedTarget]:
        assert hold.error is not None
        for topic in hold.topics:
            self.routes.sample(topic)
        hold.topics.update(self.routes.topics_of(table))
        topics = [topic for topic in sorted(hold.topics) if self._context.input.extent(topic) is not None]
        reason = hold.error.reason
        target = self._sink.open_target(table, reason)
        hold.failure = None
        hold.running = (Rebuild(table, topics, target, self._given, reason=reason, is_forced=hold.is_forced), target)
        return hold.running

    def _catch_up(self, table: str, ends: Mapping[TopicPartition, int], deadline: float) -> None:
        """Write a table's dropped records. It stays held if that fails, or takes until the deadline."""
        self._sink.forget(table)
        positions = self._held.pop(table).offsets
        self._is_catching_up = True
        try:
            for partition in list(positions):
                if table not in self._held:
                    self._read_again(table, partition, positions, ends.get(partition, 0), deadline)
        finally:
            self._is_catching_up = False
            for partition, position in positions.items():
                if position < ends.get(partition, 0):
                    offsets = self._held.setdefault(table, _Hold()).offsets
                    offsets[partition] = min(position, offsets.get(partition, position))

    def _read_again(
        self, table: str, partition: TopicPartition, positions: dict[TopicPartition, int], end: int, deadline: float
    ) -> None:
        topic, number = partition
        extent = self._context.input.extent(topic)
        if extent is None or positions[partition] >= end:
            del positions[partition]
            return
        if deleted := range(positions[partition], min(end, extent.starts.get(number, 0))):
            self.missed(partition, deleted)
        with closing(self._context.input.read(topic, {number: positions[partition]}, {number: end})) as batches:
            for batch in batches:
                self._sink.write_again(table, batch.records)
                positions[partition] = batch.positions.get(number, positions[partition])
                if table in self._held or time.monotonic() >= deadline:
                    return


def _is_stalled(hold: _Hold) -> bool:
    if hold.running is not None:
        return hold.running[0].is_blocked
    return hold.failure is not None if isinstance(hold.error, RebuildNeededError) else hold.error is not None


def _stop(hold: _Hold) -> None:
    if hold.running is not None:
        rebuild, target = hold.running
        hold.running = None
        rebuild.close()
        target.close()
