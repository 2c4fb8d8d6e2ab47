"""Fetches partitions from their leaders up to given offsets, and passes the batches to the writer.

The first fetch of a partition on a connection, and the first from a new leader, begins with the last batch of the
copy. If the source has another batch there, its log has diverged: by an unclean election, or because its directory was
rolled back, which need not change the leader epoch.
"""

import asyncio
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.create.batches import Batches, Comparison, compare, take_batches
from ottla.backup.create.copies import Copies
from ottla.backup.create.rate_limit import RateLimit
from ottla.backup.create.settings import TopicSettings
from ottla.backup.create.source import EARLIEST, Source, Topics, TryAgain, all_of, by_leader
from ottla.backup.create.writer import Writer
from ottla.backup.errors import BackupError
from ottla.backup.layout import LastBatch
from ottla.model import TopicPartition, Uuid
from ottla.net.peer import Peer
from ottla.records.batch import BATCH_OVERHEAD, MAGIC, CorruptRecord, magic_at, read_header
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic
from ottla.wire.messages.fetch_response import FetchResponse, PartitionData
from ottla.wire.messages.offset_for_leader_epoch_request import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)

FETCH_BYTES: Final = 4 * 1024 * 1024
FETCHES_IN_FLIGHT: Final = 4
FETCH_WAIT_MS: Final = 500
PARTITIONS_PER_FETCH: Final = 100
TOPIC_ID_VERSION: Final = 13
EMPTY_FETCHES_OF_EMPTY_LOG: Final = 3
EMPTY_FETCHES_MAX: Final = 60
_NO_RECORDS: Final = memoryview(b"")


class Observer(Protocol):
    """Receives the progress and the warnings of a backup."""

    def warn(self, text: str) -> None: ...

    def planned(self, offsets: int) -> None:
        """Report how many offsets remain to be copied."""

    def copied(self, offsets: int, size: int) -> None: ...

    def saved(self) -> None:
        """Report that a checkpoint was written: a killed run would resume from here."""


class Goal(Struct, frozen=True, kw_only=True):
    topics: Topics
    settings: Mapping[str, TopicSettings]
    offsets: Mapping[TopicPartition, int]
    listed_ms: int
    """A time before the offsets were listed."""


class _Lane(Struct, kw_only=True):
    """The partitions that remain to be fetched from one broker. The first ones are completed first, so that a
    partition's slices are few and large."""

    node_id: int
    goal: Goal
    pending: dict[TopicPartition, None]
    failure: str | None = None
    empty_fetches: int = 0

    def give_up(self, partition: TopicPartition, reason: str) -> None:
        del self.pending[partition]
        self.failure = f"{partition}: {reason}"


class Copier(Struct, kw_only=True):
    source: Source
    copies: Copies
    writer: Writer
    rate_limit: RateLimit
    observer: Observer
    now_ms: Callable[[], int]
    copied_bytes: int = 0
    compacted_below: dict[int, int] = {}
    """For each log id whose batches had holes: the highest high watermark at which such batches were read."""
    _compared_on: dict[TopicPartition, tuple[Peer, int]] = {}
    """The connection and the leader epoch with which a partition's log is known to continue its copy."""

    async def copy(self, goal: Goal) -> None:
        """Copy all partitions up to their offsets. If some fail, copy the others and then raise ``TryAgain``."""
        logs = self.copies.logs
        self.observer.planned(sum(max(0, end - logs[partition].end_offset) for partition, end in goal.offsets.items()))
        self._compared_on = {partition: on for partition, on in self._compared_on.items() if partition in logs}
        lanes = [
            _Lane(node_id=node_id, goal=goal, pending=dict.fromkeys(led))
            for node_id, led in by_leader(goal.topics).items()
        ]
        slots = asyncio.Semaphore(FETCHES_IN_FLIGHT)
        while any(lane.pending for lane in lanes):
            await all_of(self._run_until_checkpoint(lane, slots) for lane in lanes if lane.pending)
            if self.writer.needs_checkpoint:
                await self.writer.append_entry(self.copies)
                self.observer.saved()
        for lane in lanes:
            if lane.failure is not None:
                raise TryAgain(lane.failure)

    async def _run_until_checkpoint(self, lane: _Lane, slots: asyncio.Semaphore) -> None:
        try:
            peer = await self.source.cluster.peer(lane.node_id)
            for partition in list(lane.pending):
                self._finish_if_done(lane, peer, partition)
            while lane.pending and not self.writer.needs_checkpoint:
                async with slots:
                    await self._fetch(lane, peer)
        except ConnectionError as error:
            lane.pending.clear()
            lane.failure = f"broker {lane.node_id}: {error}"

    async def _fetch(self, lane: _Lane, peer: Peer) -> None:
        partitions = list(islice(lane.pending, PARTITIONS_PER_FETCH))
        names = {lane.goal.topics[partition.topic].topic_id: partition.topic for partition in partitions}
        version = peer.version_of(ApiKey.FETCH)
        if Uuid.ZERO in names:
            version = min(version, TOPIC_ID_VERSION - 1)
        requested_at = asyncio.get_running_loop().time()
        response: FetchResponse = await peer.request(
            ApiKey.FETCH, self._request(lane, peer, partitions, version), version
        )
        if response.error_code:
            raise ConnectionError(f"a fetch has failed with {ErrorCode.of(response.error_code).name}")
        results = {
            TopicPartition(topic.topic or names[topic.topic_id], result.partition_index): result
            for topic in response.responses
            for result in topic.partitions
        }
        size = sum(len(_records(result)) for result in results.values())
        # A broker that throttles a client returns no partitions.
        if size or response.throttle_time_ms:
            lane.empty_fetches = 0
        else:
            lane.empty_fetches += 1
        await self.writer.wait_for_room()
        for partition, result in results.items():
            await self._take(lane, peer, partition, result, is_first=partition == partitions[0])
        if lane.empty_fetches >= EMPTY_FETCHES_MAX:
            for partition in lane.pending.keys() & partitions:
                lane.give_up(partition, f"broker {lane.node_id} returns no records below the high watermark")
        if any(partition not in lane.pending for partition in partitions):
            lane.empty_fetches = 0
        await self.rate_limit.pay(size, requested_at)

    def _request(self, lane: _Lane, peer: Peer, partitions: list[TopicPartition], version: int) -> FetchRequest:
        fetch_bytes = self.rate_limit.fetch_bytes(FETCH_BYTES)
        topics: dict[str, FetchTopic] = {}
        for partition in partitions:
            topic = lane.goal.topics[partition.topic]
            if partition.topic not in topics:
                by_id = version >= TOPIC_ID_VERSION
                topics[partition.topic] = (
                    FetchTopic(topic_id=topic.topic_id) if by_id else FetchTopic(topic=partition.topic)
                )
            wanted = FetchPartition(
                partition=partition.partition,
                current_leader_epoch=topic.leaders[partition.partition].epoch,
                fetch_offset=self.copies.logs[partition].end_offset,
                partition_max_bytes=fetch_bytes,
            )
            if (last := self._batch_to_compare(lane, peer, partition)) is not None:
                wanted.fetch_offset = last.next_offset - 1
            topics[partition.topic].partitions.append(wanted)
        return FetchRequest(max_wait_ms=FETCH_WAIT_MS, min_bytes=1, max_bytes=fetch_bytes, topics=list(topics.values()))

    async def _take(
        self, lane: _Lane, peer: Peer, partition: TopicPartition, result: PartitionData, *, is_first: bool
    ) -> None:
        if result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and await self._skip_deleted(lane, partition):
            self._finish_if_done(lane, peer, partition)
            return
        if result.error_code:
            if result.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                self.source.denied.add(partition.topic)
            lane.give_up(partition, ErrorCode.of(result.error_code).name)
            return
        records = _records(result)
        start_offset = self.copies.logs[partition].end_offset
        end_offset = lane.goal.offsets[partition]
        # The only sign that compaction has removed all batches up to the high watermark is that none are returned.
        # That holds only for the first partition of a fetch: a pending read from a bucket uses up the others' bytes.
        is_empty = (
            is_first
            and result.preferred_read_replica < 0
            and lane.empty_fetches >= EMPTY_FETCHES_OF_EMPTY_LOG
            and lane.goal.settings[partition.topic].is_compacted
            and result.high_watermark >= end_offset
        )
        if (last := self._batch_to_compare(lane, peer, partition)) is not None:
            if len(records) < BATCH_OVERHEAD and not is_empty:
                return
            if not await self._continues(lane, peer, partition, last, records):
                self.copies.discard(partition, "its log has diverged from the copy")
                lane.give_up(partition, "its log has diverged")
                return
        self._compared_on[partition] = (peer, _leader_epoch(lane, partition))
        try:
            batches = take_batches(records, start_offset, end_offset)
        except CorruptRecord as error:
            fix = "check the broker's disk with `ottla doctor`, or move the partition's leadership to another replica."
            raise BackupError(
                f"broker {lane.node_id} has corrupt records in {partition}: {error.message}", fix
            ) from None
        if batches is None and is_empty and start_offset < end_offset:
            batches = Batches(_NO_RECORDS, end_offset, has_holes=True, last_batch=None)
        if batches is not None:
            self._append(lane, partition, batches, result.high_watermark)
        if partition in lane.pending:
            self._finish_if_done(lane, peer, partition)

    async def _skip_deleted(self, lane: _Lane, partition: TopicPartition) -> bool:
        """Continue at the log start offset if retention or a trim has moved it. Return False if it has not moved."""
        topic = lane.goal.topics[partition.topic]
        alone = replace(topic, leaders={partition.partition: topic.leaders[partition.partition]})
        start_offset = (await self.source.offsets({partition.topic: alone}, EARLIEST))[partition]
        if start_offset <= self.copies.logs[partition].start_offset:
            return False
        self.copies.advance_start(partition, start_offset, self.now_ms())
        return True

    def _append(self, lane: _Lane, partition: TopicPartition, batches: Batches, high_watermark: int) -> None:
        settings = lane.goal.settings[partition.topic]
        if not self.copies.accepts(partition, batches, settings.delete_retention_ms, self.now_ms()):
            lane.give_up(partition, "it may have lost tombstones")
            return
        log = self.copies.logs[partition]
        is_new_slice = self.writer.add(log, batches, settings.retention, high_watermark)
        self.copies.extend(partition, batches, is_new_slice=is_new_slice)
        if batches.has_holes:
            self.compacted_below[log.log_id] = max(high_watermark, self.compacted_below.get(log.log_id, 0))
        self.copied_bytes += len(batches.data)
        self.observer.copied(batches.end_offset - log.end_offset, len(batches.data))

    def _finish_if_done(self, lane: _Lane, peer: Peer, partition: TopicPartition) -> None:
        has_reached = self.copies.logs[partition].end_offset >= lane.goal.offsets[partition]
        if has_reached and self._batch_to_compare(lane, peer, partition) is None:
            self.copies.caught_up(partition, lane.goal.listed_ms)
            del lane.pending[partition]

    def _batch_to_compare(self, lane: _Lane, peer: Peer, partition: TopicPartition) -> LastBatch | None:
        if self._compared_on.get(partition) == (peer, _leader_epoch(lane, partition)):
            return None
        return self.copies.logs[partition].last_batch

    async def _continues(
        self, lane: _Lane, peer: Peer, partition: TopicPartition, last: LastBatch, records: memoryview
    ) -> bool:
        """Return True if the source's log, of which ``records`` are from the copy's last offset on, has that copy."""
        if records:
            comparison = compare(last, read_header(records)) if magic_at(records) == MAGIC else Comparison.DIVERGED
            if comparison is not Comparison.COMPACTED:
                return comparison is Comparison.SAME
        wanted = OffsetForLeaderPartition(
            partition=partition.partition,
            current_leader_epoch=_leader_epoch(lane, partition),
            leader_epoch=last.leader_epoch,
        )
        topic = OffsetForLeaderTopic(topic=partition.topic, partitions=[wanted])
        request = OffsetForLeaderEpochRequest(replica_id=-1, topics=[topic])
        result = (await peer.request(ApiKey.OFFSET_FOR_LEADER_EPOCH, request)).topics[0].partitions[0]
        if result.error_code:
            raise ConnectionError(f"{partition}: {ErrorCode.of(result.error_code).name}")
        return bool(result.leader_epoch == last.leader_epoch and result.end_offset >= last.next_offset)


def _leader_epoch(lane: _Lane, partition: TopicPartition) -> int:
    return lane.goal.topics[partition.topic].leaders[partition.partition].epoch


def _records(result: PartitionData) -> memoryview:
    return memoryview(result.records) if isinstance(result.records, bytes | memoryview) else _NO_RECORDS
