"""Reads what was written between the restore points around a moment, before any partition is cut.

The results say which topics and partitions were in use at the moment, where records are missing, and which producers
and groups belong together.
"""

from collections import defaultdict
from typing import Final

from msgspec import Struct

from ottla.backup.cut.derived import DerivedRecords, PendingInputs
from ottla.backup.cut.scan import HORIZON_MS, LATENESS_MS_MAX
from ottla.backup.cut.target import Target, partitions_of
from ottla.groups.records import CommittedOffset, OffsetKey, OffsetRecord, decode_record
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS, SHARE_GROUP_STATE, TRANSACTION_STATE
from ottla.records.batch import BatchHeader, iter_headers
from ottla.records.reader import Record, read_records

_GROUP_ID_POSITION: Final = 4
"""Each key in ``__consumer_offsets`` begins with its type and the length of the group id, of two bytes each."""


class Group(Struct, kw_only=True):
    """A consumer group, as ``__consumer_offsets`` shows it."""

    existed: bool = False
    """True if it has a record from before the moment."""
    coordinator: int | None = None
    """Its partition of ``__consumer_offsets``, if it has a record after the earlier point."""
    producers: set[int] = set()
    """The producers that have committed its offsets in transactions after the earlier point."""
    inputs: set[str] = set()
    """The topics in which it has committed offsets after the earlier point."""
    at_moment: dict[TopicPartition, int] = {}
    afterwards: dict[TopicPartition, int] = {}
    """The highest offsets that it has committed after the moment."""
    start_offsets: dict[OffsetKey, CommittedOffset] = {}
    """The offsets that were set for it after the earlier point, before it committed any progress of its own."""
    has_progress: bool = False


class PartitionSurvey:
    """Takes the batches of a partition in order, from ``start_offset`` on."""

    def __init__(self, target: Target, partition: TopicPartition, start_offset: int, survey: "Survey") -> None:
        assert target.interval is not None
        self.partition = partition
        self.start_offset = start_offset
        self.first_used: int | None = None
        """The offset of the first batch whose time is not after the moment."""
        self.is_recent = False
        """True if such a batch is also newer than the last observation before the moment."""
        self.transactions: set[int] = set()
        """The ids of the producers that have markers."""
        self.writers: set[int] = set()
        """The ids of all its producers. Those without idempotence count as one."""
        self.earlier_writers: set[int] = set()
        """Those that have written before the moment, outside of transactions."""
        self.earlier_transactions: set[int] = set()
        """Those that have written before the moment, in transactions."""
        self.derived = DerivedRecords(partition.topic, survey.pending)
        self._survey = survey
        self._moment_ms = target.moment_ms
        self._interval = target.interval
        self._floor = target.floors[partition]
        self._ceiling = target.ceilings[partition]
        self._log_start = survey.states[partition].start_offset
        self._next_offset = start_offset
        self._has_hole = False
        self._is_after_moment = False

    @property
    def lacks_records(self) -> bool:
        """Return True if offsets that may precede the moment have no records."""
        is_short = max(self._next_offset, self._log_start) < self._ceiling and not self._is_after_moment
        return self._has_hole or is_short

    @property
    def is_used(self) -> bool:
        """Return True if the partition is restored with records."""
        ceiling = self._survey.later_output.get(self.partition)
        return self.first_used is not None and (ceiling is None or self.first_used < ceiling)

    def feed(self, batches: memoryview) -> None:
        for position, header in iter_headers(batches):
            if header.next_offset <= self._next_offset:
                continue
            batch = batches[position : position + header.size]
            self._check_offsets(header)
            if header.is_control:
                self.transactions.add(header.producer_id)
                if header.producer_id not in self.writers:
                    # Its transaction began before the earlier point.
                    self.earlier_transactions.add(header.producer_id)
            self.writers.add(header.producer_id)
            if self.partition.topic == CONSUMER_OFFSETS:
                self._survey.read_groups(self.partition, batch, header)
            if header.base_offset < self._ceiling:
                self._compare_with_moment(batch, header)

    def _check_offsets(self, header: BatchHeader) -> None:
        expected = max(self._next_offset, self._log_start, self._survey.earlier_cuts.get(self.partition, 0))
        self._next_offset = header.next_offset
        if header.next_offset <= expected or expected >= self._ceiling or self._is_after_moment:
            return
        if header.base_offset > expected or header.record_count <= header.last_offset_delta:
            self._has_hole = True

    def _compare_with_moment(self, batch: memoryview, header: BatchHeader) -> None:
        timestamp = header.max_timestamp
        is_certain = header.next_offset <= self._floor
        if header.is_control:
            # A commit is acknowledged before its markers are written.
            if header.producer_id in self.earlier_transactions and timestamp <= self._moment_ms + LATENESS_MS_MAX:
                self._record_use(header)
            if timestamp <= self._moment_ms:
                self._is_after_moment = False
                self.derived.clear()
            elif not is_certain:
                self._is_after_moment = True
            return
        # A timestamp that is later than the backup's copy of its batch does not tell when that was written.
        if self._moment_ms < timestamp <= self._interval.end_ms + HORIZON_MS and not is_certain:
            self._is_after_moment = True
        elif header.is_transactional:
            self.earlier_transactions.add(header.producer_id)
        elif not self._is_after_moment:
            self.earlier_writers.add(header.producer_id)
            self._record_use(header)
            if not is_certain and self.partition.topic not in INTERNAL_TOPICS:
                self.derived.add(batch, header)

    def _record_use(self, header: BatchHeader) -> None:
        if self.first_used is None:
            self.first_used = header.base_offset
        if self._interval.before.start_ms <= header.max_timestamp <= self._moment_ms + LATENESS_MS_MAX:
            self.is_recent = True


class Survey:
    """Feed ``coordinators``, then the ranges of ``pending_inputs`` to ``pending``, then ``partitions``."""

    def __init__(self, target: Target) -> None:
        assert target.interval is not None
        earlier = target.interval.earlier
        self.states = partitions_of(target.topics)
        self.groups: dict[str, Group] = defaultdict(Group)
        self.pending = PendingInputs(target.moment_ms)
        self.later_output: dict[TopicPartition, int] = {}
        """The offsets from which partitions have only the output of a later job."""
        self.earlier_cuts = {
            partition: state.cut_offset
            for partition, state in partitions_of(earlier.topics if earlier else ()).items()
            if partition in self.states and self.states[partition].log_id == state.log_id
        }
        self.coordinators: dict[TopicPartition, PartitionSurvey] = {}
        self.partitions: dict[TopicPartition, PartitionSurvey] = {}
        self._moment_ms = target.moment_ms
        for listed in target.point.group_offsets:
            self.groups[listed.group].existed = True
        for partition, state in self.states.items():
            if partition.topic == CONSUMER_OFFSETS:
                self.coordinators[partition] = PartitionSurvey(target, partition, state.start_offset, self)
            elif partition.topic not in (TRANSACTION_STATE, SHARE_GROUP_STATE):
                start_offset = self.earlier_cuts.get(partition, state.start_offset)
                self.partitions[partition] = PartitionSurvey(target, partition, start_offset, self)

    def pending_inputs(self) -> dict[TopicPartition, range]:
        """Return the offsets that some group has consumed only after the moment."""
        ranges: dict[TopicPartition, range] = {}
        for group in self.groups.values():
            for partition, offset in group.at_moment.items():
                self.pending.consumed[partition] = max(offset, self.pending.consumed.get(partition, 0))
            for partition, stop in group.afterwards.items():
                start = group.at_moment.get(partition, 0)
                if start < stop:
                    known = ranges.get(partition, range(start, stop))
                    ranges[partition] = range(min(start, known.start), max(stop, known.stop))
        return ranges

    def compacted_coordinators(self) -> set[int]:
        """Return the partitions of ``__consumer_offsets`` that may lack commits of the moment."""
        return {partition.partition for partition, found in self.coordinators.items() if found.lacks_records}

    def read_groups(self, partition: TopicPartition, batch: memoryview, header: BatchHeader) -> None:
        if header.is_control:
            return
        is_new = header.base_offset >= self.earlier_cuts.get(partition, 0)
        is_earlier = not is_new or header.max_timestamp <= self._moment_ms
        for record in read_records(batch):
            group = self.groups[_group_id(record)]
            group.existed = group.existed or is_earlier
            if is_new:
                group.coordinator = partition.partition
            decoded = decode_record(record.key or b"", record.value)
            if not isinstance(decoded, OffsetRecord):
                continue
            consumed = TopicPartition(decoded.key.topic, decoded.key.partition)
            if decoded.value is None:
                if is_earlier:
                    group.at_moment.pop(consumed, None)
                continue
            if is_earlier:
                group.at_moment[consumed] = decoded.value.offset
            else:
                group.afterwards[consumed] = max(decoded.value.offset, group.afterwards.get(consumed, 0))
            if not is_new:
                continue
            group.inputs.add(consumed.topic)
            if header.is_transactional:
                group.producers.add(header.producer_id)
            # Streams applications commit their progress with metadata.
            if header.is_transactional or decoded.value.metadata:
                group.has_progress = True
            elif is_earlier and not group.has_progress:
                group.start_offsets[decoded.key] = decoded.value


def _group_id(record: Record) -> str:
    key = record.key or b""
    length = int.from_bytes(key[2:_GROUP_ID_POSITION])
    return key[_GROUP_ID_POSITION : _GROUP_ID_POSITION + length].decode(errors="replace")
