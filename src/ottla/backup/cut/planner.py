"""Moves the cut forward from the certain offsets until it is consistent (see the package for the terms).

Rules, applied until none changes anything:

1. A transaction is restored if one of its commit markers is below the cut, and so are its producer's earlier ones.
2. The cut is after all batches of a restored transaction, and not before any restored group offset.
3. If a transaction has committed an offset, the transactions that it consumed below that offset are restored.

Each rule adds only what happened before something that is already restored. So the cut moves no further than the time
that it took to read the offsets of the restore point. Transactions that are open at the cut get new markers.
"""

from collections import defaultdict
from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from functools import partial
from typing import Final

from msgspec import Struct

from ottla.backup.cut.delay_moves import any_moves, with_moves
from ottla.backup.cut.errors import CutError, UndecidedError
from ottla.backup.cut.group_offsets import GroupOffsetsReader
from ottla.backup.cut.partition_plan import NewMarker, PartitionPlan
from ottla.backup.cut.scan import BatchReader, PartitionScan
from ottla.backup.cut.schemas import SCHEMAS_TOPIC, LaterSchemasReader
from ottla.backup.cut.share_groups import ShareGroupsReader, ShareProgress
from ottla.backup.cut.target import Target, moment_text
from ottla.backup.cut.transaction_log import NOT_COMPLETE, History, TransactionLogReader
from ottla.backup.cut.transactions import Transactions
from ottla.backup.deviations import Cause, deviations_of
from ottla.groups.records import NO_LEADER_EPOCH, CommittedOffset, OffsetKey
from ottla.model import TopicPartition, Uuid
from ottla.model.counts import count_text
from ottla.model.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS, SHARE_GROUP_STATE, TRANSACTION_STATE
from ottla.operations.findings import shown_names

_PRODUCER_ID_GAP: Final = 1_000_000
"""Producers of the source may still be running, with ids that are in no restored log."""


class Plan(Struct, frozen=True, kw_only=True):
    partitions: Mapping[TopicPartition, PartitionPlan]
    group_offsets: Mapping[OffsetKey, CommittedOffset]
    share_progress: tuple[ShareProgress, ...]
    next_producer_id: int
    deviations: Mapping[Cause, AbstractSet[str]]
    """Those of the target, and those that the cut adds."""
    notices: tuple[str, ...]
    """They include the deviations."""


class Planner:
    """Hands out a scan for each partition, and makes the plan when all have been fed."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._topics = {topic.name: topic for topic in target.topics}
        self._scans: dict[TopicPartition, PartitionScan] = {}
        self._group_readers: dict[TopicPartition, GroupOffsetsReader] = {}
        self._transaction_readers: list[TransactionLogReader] = []
        self._later_schemas = LaterSchemasReader()
        self._share_groups = ShareGroupsReader(target)

    def scan(self, topic: str, index: int) -> PartitionScan:
        partition = TopicPartition(topic, index)
        state = self._topics[topic].partitions[index]
        reader: BatchReader | None = None
        if topic == CONSUMER_OFFSETS:
            on_share_partitions = partial(self._share_groups.read_partition_metadata, partition)
            reader = self._group_readers[partition] = GroupOffsetsReader(on_share_partitions)
        elif topic == SHARE_GROUP_STATE:
            reader = self._share_groups
        elif topic == TRANSACTION_STATE:
            reader = TransactionLogReader(self._target, state)
            self._transaction_readers.append(reader)
        elif partition == (SCHEMAS_TOPIC, 0):
            reader = self._later_schemas
        scan = self._scans[partition] = PartitionScan(self._target, partition, state, reader)
        return scan

    def finish(self) -> Plan:
        """Return the plan. Raises ``CutError``."""
        self._check_not_empty()
        settled = self._target.fallback.partitions
        scans = {partition: scan for partition, scan in self._scans.items() if partition not in settled}
        transactions = Transactions(self._target, scans, self._histories())
        ends = {partition: scan.certain_offset for partition, scan in self._scans.items()}
        if self._later_schemas.restored:
            ends[TopicPartition(SCHEMAS_TOPIC, 0)] = self._later_schemas.end_offset
        self._close(ends, transactions)
        group_offsets, group_notices = self._offsets_within(ends)
        share_progress, share_notices = self._share_groups.progress_within(ends)
        highest_producer_id = max((scan.highest_producer_id for scan in self._scans.values()), default=0)
        uncertain = self._uncertain_times(ends, transactions)
        known = self._target.deviations
        deviations = {cause: {*known.get(cause, ()), *uncertain.get(cause, ())} for cause in Cause}
        return Plan(
            partitions={
                partition: settled.get(partition) or self._partition_plan(partition, end, transactions)
                for partition, end in ends.items()
            },
            group_offsets=with_moves(group_offsets, self._later_moves(), ends),
            share_progress=share_progress,
            next_producer_id=highest_producer_id + _PRODUCER_ID_GAP,
            deviations=deviations,
            notices=(
                *self._check_whole(transactions),
                *map(str, deviations_of(deviations)),
                *group_notices,
                *share_notices,
                *self._schema_notices(),
            ),
        )

    def _histories(self) -> dict[int, History]:
        """Return the history of each producer id that has commits or decisions."""
        # Only a decision tells which partition of the transaction log a producer belongs to.
        empty = History(start_ms=max((reader.start_ms for reader in self._transaction_readers), default=NOT_COMPLETE))
        histories = {producer_id: empty for scan in self._scans.values() for producer_id in scan.commits}
        for reader in self._transaction_readers:
            histories.update(reader.histories())
        return histories

    def _close(self, ends: dict[TopicPartition, int], transactions: Transactions) -> None:
        """Apply the rules to ``ends``."""
        while True:
            for key, committed in self.group_offsets().items():
                scan = self._scans.get(TopicPartition(key.topic, key.partition))
                if scan is not None and committed.offset <= scan.scanned_offset:
                    ends[scan.partition] = max(ends[scan.partition], committed.offset)
            consumed: dict[TopicPartition, int] = defaultdict(int)
            for reader in self._group_readers.values():
                for key, committed in reader.offsets_of_transactions().items():
                    partition = TopicPartition(key.topic, key.partition)
                    consumed[partition] = max(consumed[partition], committed.offset)
            added = transactions.restore_required(ends, consumed)
            if not added:
                return
            for part, marker in added:
                ends[part.partition] = max(ends[part.partition], part.end_offset)
                if part.partition in self._group_readers:
                    self._group_readers[part.partition].restore_transaction(marker.offset)

    def _check_not_empty(self) -> None:
        """Refuse a moment before the first restore point and all of its records, such as one with a mistyped year."""
        interval = self._target.interval
        if interval is None or interval.earlier is not None:
            return
        if any(scan.certain_offset > scan.state.start_offset for scan in self._scans.values()):
            return
        raise CutError(
            f"the backup has no record from before {moment_text(self._target.moment_ms)}",
            "check --at; `ottla backup list` shows the restore points.",
        )

    def _check_whole(self, transactions: Transactions) -> list[str]:
        """Refuse a cut that may split a transaction.

        Without ``__transaction_state`` any cut may: return a notice then.
        """
        uncertain = transactions.producers_with_unknown_decisions()
        if not uncertain:
            return []
        if not self._transaction_readers:
            notice = (
                "the backup lacks __transaction_state, so the last transaction of these producers may be restored in "
                f"only some of its partitions: {shown_names(uncertain)}"
            )
            return [notice]
        raise UndecidedError(
            f"the transactions at {moment_text(self._target.moment_ms)} cannot be restored whole: the markers of the "
            f"producers {shown_names(uncertain)} do not match the times in __transaction_state. The brokers' clocks "
            "disagreed, an outage delayed the markers, or that topic was compacted before it was copied",
            "choose another moment with --at; `ottla backup list` shows the restore points.",
            uncertain,
        )

    def group_offsets(self) -> dict[OffsetKey, CommittedOffset]:
        """Return the offsets as they were committed, also those in partitions that were not scanned."""
        offsets = {
            OffsetKey(listed.group, listed.topic, listed.partition): CommittedOffset(
                listed.offset, NO_LEADER_EPOCH, listed.metadata, self._target.moment_ms
            )
            for listed in self._target.point.group_offsets
        }
        for reader in self._group_readers.values():
            offsets.update(reader.offsets())
        fallback = self._target.fallback
        offsets = {key: committed for key, committed in offsets.items() if key.group_id not in fallback.groups}
        offsets.update(fallback.group_offsets)
        return {key: committed for key, committed in offsets.items() if self._is_of_restored_topic(key, committed)}

    def _later_moves(self) -> dict[OffsetKey, CommittedOffset]:
        if not self._group_readers:
            starts = {partition: scan.state.start_offset for partition, scan in self._scans.items()}
            return any_moves(starts, self._target.moment_ms)
        moves = (move for reader in self._group_readers.values() for move in reader.later_moves.items())
        return {key: committed for key, committed in moves if self._is_of_restored_topic(key, committed)}

    def _is_of_restored_topic(self, key: OffsetKey, committed: CommittedOffset) -> bool:
        """Return False for an offset of a deleted topic, which a coordinator may keep after the name is used again."""
        topic = self._topics.get(key.topic)
        return topic is not None and (committed.topic_id == Uuid.ZERO or str(committed.topic_id) == topic.topic_id)

    def _offsets_within(self, ends: Mapping[TopicPartition, int]) -> tuple[dict[OffsetKey, CommittedOffset], list[str]]:
        """Return the offsets of the restored partitions, none beyond its end, and notices for those out of range."""
        offsets = {}
        ahead, behind = set[str](), set[str]()
        for key, committed in self.group_offsets().items():
            partition = TopicPartition(key.topic, key.partition)
            if partition not in ends:
                continue
            if committed.offset > ends[partition]:
                ahead.add(key.group_id)
            elif 0 <= committed.offset < self._scans[partition].state.start_offset:
                behind.add(key.group_id)
            offsets[key] = committed._replace(offset=min(committed.offset, ends[partition]))
        notices = []
        if ahead:
            notices.append(f"offsets beyond the end of a partition are set to its end: {shown_names(sorted(ahead))}")
        if behind:
            notices.append(f"these groups had not consumed records that are deleted: {shown_names(sorted(behind))}")
        return offsets, notices

    def _partition_plan(self, partition: TopicPartition, end: int, transactions: Transactions) -> PartitionPlan:
        scan = self._scans[partition]
        markers = tuple(
            NewMarker(
                producer_id=part.producer_id,
                producer_epoch=part.producer_epoch,
                committed=transactions.is_restored(part),
            )
            for part in scan.parts_open_at(end)
        )
        return PartitionPlan(
            end_offset=end, new_markers=markers, leader_epoch=scan.leader_epoch, timestamp=self._target.moment_ms
        )

    def _uncertain_times(self, ends: Mapping[TopicPartition, int], transactions: Transactions) -> dict[Cause, set[str]]:
        scans = [scan for scan in self._scans.values() if scan.partition.topic not in INTERNAL_TOPICS]
        return {
            Cause.LATER_RECORDS: {scan.partition.topic for scan in scans if scan.has_old_timestamps},
            Cause.EARLIER_RECORDS: {
                scan.partition.topic for scan in scans if scan.ambiguous_end_offset > ends[scan.partition]
            },
            Cause.LAST_TRANSACTION: set(transactions.topics_of_unknown_time()),
        }

    def _schema_notices(self) -> list[str]:
        notices = []
        if self._later_schemas.restored:
            schemas = count_text(self._later_schemas.restored, "schema version")
            notices.append(f"{schemas} from after the moment restored too, so that no id is given to another schema")
        if self._later_schemas.left_out:
            schemas = count_text(self._later_schemas.left_out, "schema version")
            notices.append(f"{schemas} from after the moment left out: restart producers that remember their ids")
        return notices
