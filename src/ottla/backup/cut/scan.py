"""Reads the batch headers of one partition: which batches precede the moment, and the transactions around it."""

from collections import OrderedDict, deque
from typing import Final, NamedTuple, Protocol

from msgspec import Struct

from ottla.backup.cut.target import Target
from ottla.backup.layout import PartitionState
from ottla.model import TopicPartition
from ottla.records.batch import NO_PRODUCER_ID, BatchHeader, iter_headers
from ottla.records.control import EndTransaction, read_end_transaction

HORIZON_MS: Final = 60_000
"""Nothing before a moment depends on a transaction that is decided this much later, even if clocks disagree."""
LATENESS_MS_MAX: Final = 1000
"""How long after its timestamp a batch is expected to be appended, or a marker after its decision."""
_PARTS_BEFORE_CUT: Final = 32
"""How many of a producer's commits before the cut are kept, to match their timestamps with the transaction log."""
_IDLE_MS_MAX: Final = 3_600_000
"""How long a producer's commits before the cut are kept. Some applications take a new id for each transaction."""


class Marker(NamedTuple):
    offset: int
    timestamp: int
    producer_epoch: int
    leader_epoch: int
    coordinator_epoch: int


class Part(Struct, kw_only=True, eq=False):
    """The batches of one transaction in one partition. ``marker`` is None if the copy ends before it."""

    partition: TopicPartition
    producer_id: int
    producer_epoch: int
    start_offset: int
    end_offset: int
    marker: Marker | None = None
    empty_commit_before: Marker | None = None
    """The producer's previous commit marker, if that one has no batches."""
    empty_commits_after: int = 0
    """How many commit markers without batches the producer has before its next committed part.

    Such a marker is a repeated one, or compaction has removed its batches.
    """
    precedes_hole: bool = False
    """True if compaction may have removed whole transactions before the producer's next committed part."""


class Commit(NamedTuple):
    """A part and its commit marker."""

    part: Part
    marker: Marker

    @property
    def raised_epoch(self) -> bool:
        """Return True if the epoch identifies the transaction (KIP-890)."""
        return self.marker.producer_epoch > self.part.producer_epoch


class BatchReader(Protocol):
    """Decodes the records of a topic whose content matters to the cut."""

    def read(self, batch: memoryview, header: BatchHeader, *, is_certain: bool, follows_hole: bool) -> None: ...


class PartitionScan:
    """Takes the batches of a partition in order."""

    def __init__(
        self, target: Target, partition: TopicPartition, state: PartitionState, reader: BatchReader | None
    ) -> None:
        self.partition = partition
        self.state = state
        self.certain_offset = target.floors[partition]
        """Batches that end at or below this offset are restored, whatever the other partitions hold."""
        self.scanned_offset = state.start_offset
        self.highest_producer_id = NO_PRODUCER_ID
        self.leader_epoch = 0
        self.has_old_timestamps = False
        """True if a batch that was chosen by its timestamp is known to have been written long after that time."""
        self.ambiguous_end_offset = 0
        """The end of the last batch that may precede the moment, although the timestamps do not prove it."""
        self.commits: OrderedDict[int, deque[Commit]] = OrderedDict()
        """For each producer id, its last commits below ``certain_offset`` and all later ones.

        The most recent id is last.
        """
        self._target = target
        self._reader = reader
        self._open: dict[int, Part] = {}
        self._aborted: deque[Part] = deque()
        self._last_committed: dict[int, Part] = {}
        """The last committed part of each producer id, since the last hole in the offsets."""
        self._empty_commits: dict[int, Marker] = {}
        """Each producer's last commit marker, if that one has no batches."""
        self._ceiling = target.ceilings[partition]
        self._gap = target.gaps.get(partition)
        self._ends_at_gap = False
        self._appended_ms = target.interval.before.start_ms if target.interval else 0
        """A time before which the next batch above the floor cannot have been appended."""
        self._is_after_moment = False
        self._has_later_marker = False
        self._is_after_horizon = False

    @property
    def is_done(self) -> bool:
        """Return True if the remaining batches cannot change the plan."""
        return self._ends_at_gap or (self._is_after_horizon and not self._open)

    def feed(self, batches: bytes | memoryview) -> None:
        """Take whole batches. Raises ``CorruptRecord``."""
        view = memoryview(batches)
        for position, header in iter_headers(view):
            next_offset = header.next_offset
            if next_offset <= self.scanned_offset:
                continue
            if header.base_offset >= self.state.end_offset or self.is_done:
                return
            if self._gap is not None and self.scanned_offset <= self._gap < next_offset and self._open:
                self._end_at_gap()
                return
            follows_hole = header.base_offset > self.scanned_offset
            if follows_hole:
                self._record_hole()
            self.scanned_offset = next_offset
            self.leader_epoch = max(self.leader_epoch, header.partition_leader_epoch)
            self.highest_producer_id = max(self.highest_producer_id, header.producer_id)
            if next_offset > self.certain_offset:
                self._compare_with_moment(header)
            if self._reader is not None:
                batch = view[position : position + header.size]
                is_certain = next_offset <= self.certain_offset
                self._reader.read(batch, header, is_certain=is_certain, follows_hole=follows_hole)
            if header.is_control:
                self._end_part(header, read_end_transaction(view[position : position + header.size]))
            elif header.is_transactional:
                self._extend_part(header)
            if self.state.is_offline and next_offset >= self.state.end_offset:
                # The partition has later markers, which the copy lacks.
                self._record_hole()

    def parts_open_at(self, offset: int) -> list[Part]:
        """Return the parts that begin below an offset and do not end below it. It is at least ``certain_offset``."""
        committed = [commit.part for commits in self.commits.values() for commit in commits]
        parts = [*committed, *self._aborted, *self._open.values()]
        found = [
            part for part in parts if part.start_offset < offset and (not part.marker or part.marker.offset >= offset)
        ]
        return sorted(found, key=lambda part: part.start_offset)

    def _end_at_gap(self) -> None:
        """Stop here: the marker of an open transaction may be missing, and its producer's next one could commit it."""
        self._ends_at_gap = True
        self.certain_offset = min(self.certain_offset, self.scanned_offset)

    def _record_hole(self) -> None:
        for part in self._last_committed.values():
            part.precedes_hole = True
        self._last_committed.clear()

    def _compare_with_moment(self, header: BatchHeader) -> None:
        """Advance ``certain_offset`` up to the first batch that is newer than the moment."""
        interval = self._target.interval
        if interval is None or header.next_offset > self._ceiling:
            return
        timestamp = header.max_timestamp
        if timestamp > interval.end_ms + HORIZON_MS and not header.is_control:
            # The timestamp is later than the backup's copy of the batch, so it does not tell when that was written.
            if not self._is_after_moment:
                self._record_ambiguous_time(header)
            return
        if timestamp > self._target.moment_ms:
            self._is_after_moment = True
            self._has_later_marker = self._has_later_marker or header.is_control
            return
        if header.is_control:
            # A marker has the broker's time, which outranks the timestamps that producers gave the batches before it.
            self._is_after_moment = False
        if self._is_after_moment:
            # Either this batch came late, or the newer one before it is from a clock that was ahead.
            if timestamp < self._target.moment_ms - HORIZON_MS and not self._has_later_marker:
                self._record_ambiguous_time(header)
            return
        if header.is_control:
            self.has_old_timestamps = False
        elif header.is_transactional:
            return  # Its commit gives its time. A later job's output is not even restored as aborted records.
        elif header.record_count and timestamp < self._appended_ms - LATENESS_MS_MAX:
            self.has_old_timestamps = True
        self.certain_offset = header.next_offset
        self._appended_ms = max(self._appended_ms, timestamp)

    def _record_ambiguous_time(self, header: BatchHeader) -> None:
        # The marker of a transaction gives its time.
        if not header.is_transactional:
            self.ambiguous_end_offset = header.next_offset

    def _extend_part(self, header: BatchHeader) -> None:
        part = self._open.get(header.producer_id)
        if part is not None:
            part.end_offset = header.next_offset
            part.producer_epoch = header.producer_epoch
        elif not self._is_after_horizon:
            self._open[header.producer_id] = Part(
                partition=self.partition,
                producer_id=header.producer_id,
                producer_epoch=header.producer_epoch,
                start_offset=header.base_offset,
                end_offset=header.next_offset,
            )

    def _end_part(self, header: BatchHeader, end: EndTransaction | None) -> None:
        if end is None:
            return
        if self._target.interval is not None and header.max_timestamp > self._target.moment_ms + HORIZON_MS:
            self._is_after_horizon = header.next_offset > self.certain_offset
        marker = Marker(
            offset=header.base_offset,
            timestamp=header.max_timestamp,
            producer_epoch=header.producer_epoch,
            leader_epoch=header.partition_leader_epoch,
            coordinator_epoch=end.coordinator_epoch,
        )
        part = self._open.pop(header.producer_id, None)
        if part is None:
            if end.committed:
                self._record_empty_commit(header.producer_id, marker)
            return
        part.marker = marker
        if not end.committed:
            if header.base_offset >= self.certain_offset:
                self._aborted.append(part)
            return
        part.empty_commit_before = self._empty_commits.pop(header.producer_id, None)
        self._last_committed[header.producer_id] = part
        commit = Commit(part, marker)
        self.commits.setdefault(header.producer_id, deque()).append(commit)
        self.commits.move_to_end(header.producer_id)
        if header.base_offset < self.certain_offset:
            self._forget_before(commit)

    def _record_empty_commit(self, producer_id: int, marker: Marker) -> None:
        self._empty_commits[producer_id] = marker
        if producer_id in self._last_committed:
            self._last_committed[producer_id].empty_commits_after += 1

    def _forget_before(self, certain: Commit) -> None:
        """Drop the commits that cannot affect the cut, now that a later one is below ``certain_offset``."""
        own = self.commits[certain.part.producer_id]
        kept = 1 if certain.raised_epoch else _PARTS_BEFORE_CUT
        while len(own) > kept:
            own.popleft()
        while True:
            producer_id, commits = next(iter(self.commits.items()))
            if commits[-1].marker.timestamp >= certain.marker.timestamp - _IDLE_MS_MAX:
                return
            del self.commits[producer_id]
            self._last_committed.pop(producer_id, None)
