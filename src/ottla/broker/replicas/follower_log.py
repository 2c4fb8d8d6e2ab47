"""The follower's side of one partition: make the log the same as the leader's, byte for byte.

A follower appends the leader's batches with their offsets and leader epochs. It deletes the records that the leader
does not have, and moves its high watermark and the start of its log to where the leader's are.

A ``Follower`` is made for one leader epoch. When the partition gets another leader or another epoch, ``is_current``
becomes False, and an answer to a fetch that was sent before must be discarded.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ottla.broker.replicas.partition import Partition
from ottla.model.internal_topics import SHARE_GROUP_STATE
from ottla.records.batch import BatchHeader, iter_headers, verify_crc
from ottla.records.errors import CorruptRecord
from ottla.replication.fetch_session import FetchPartition
from ottla.runtime.logging import get_logger
from ottla.storage.errors import storage_error
from ottla.wire.disk_status import NO_ROOM
from ottla.wire.errors import KafkaError

log = get_logger(__name__)


class LeaderEnds(NamedTuple):
    """The first offset of the leader's log and the one behind its last record."""

    log_start_offset: int
    log_end_offset: int


class Follower:
    """A replica of this broker that copies the log of another broker, during one leader epoch."""

    __slots__ = ("leader_epoch", "partition")

    def __init__(self, partition: Partition) -> None:
        self.partition = partition
        self.leader_epoch = partition.leader_epoch

    @property
    def is_current(self) -> bool:
        """False if the partition has another leader epoch by now, or its log is offline or deleted."""
        partition = self.partition
        return partition.leader_epoch == self.leader_epoch and not partition.is_leader and not partition.is_offline

    @property
    def has_room(self) -> bool:
        return self.partition.admission.has_room(self.partition.log)

    def position(self, max_bytes: int) -> FetchPartition:
        """Return the place in the leader's log from which this follower continues."""
        own = self.partition.log
        return FetchPartition(
            fetch_offset=own.log_end_offset,
            max_bytes=max(max_bytes, 1) if self.has_room else NO_ROOM,
            current_leader_epoch=self.leader_epoch,
            last_fetched_epoch=own.epochs.latest_epoch,
            log_start_offset=own.log_start_offset,
        )

    def append(self, records: memoryview | bytes, now_ms: int) -> int:
        """Append the whole batches of ``records``, which the leader sent for ``position``. Return their bytes.

        Raises ``CorruptRecord``, and ``KafkaError(KAFKA_STORAGE_ERROR)``. Then nothing was appended.
        """
        headers = list(iter_headers(records, partial_tail=True))
        if not headers:
            return 0
        self._check(records, headers, now_ms)
        position, last = headers[-1]
        size = position + last.size
        self.partition.admission.record_write(self.partition.log, size)
        self.partition.log.append(memoryview(records)[:size], headers, now_ms)
        return size

    def _check(self, records: memoryview | bytes, headers: list[tuple[int, BatchHeader]], now_ms: int) -> None:
        for position, header in headers:
            verify_crc(records, position, header)
        own = self.partition.log
        first = headers[0][1]
        if first.base_offset < own.log_end_offset <= first.last_offset and own.log_start_offset == own.log_end_offset:
            # DeleteRecords has moved the start of the leader's log into its first batch. This log is empty, and has to
            # begin where that batch does.
            self._change(lambda: own.truncate_fully_and_start_at(first.base_offset, now_ms))
        expected = own.log_end_offset
        for _, header in headers:
            if header.base_offset < expected:
                raise CorruptRecord(f"the leader sent offset {header.base_offset} instead of {expected}")
            expected = header.next_offset

    def follow(self, high_watermark: int, log_start_offset: int) -> None:
        """Move the high watermark and the start of the log to where the leader's are, as far as the records are here.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        partition = self.partition
        end = partition.log.log_end_offset
        partition.follow_high_watermark(max(min(high_watermark, end), partition.high_watermark))
        start = min(log_start_offset, end)
        if start <= partition.log.log_start_offset:
            return
        if partition.topic_partition.topic == SHARE_GROUP_STATE:
            # Later snapshots replace the pruned records. A power cut must not keep the new start and lose those.
            partition.flush().add_done_callback(partial(self._prune, start))
        else:
            partition.log.advance_log_start(start)

    def _prune(self, start: int, flush: "asyncio.Future[None]") -> None:
        # A failure of the disk has taken the directory offline. After a truncation, the next fetch repeats this.
        with suppress(KafkaError):
            flush.result()
            if self.is_current:
                self.partition.log.advance_log_start(start)

    def truncate(self, leader_epoch: int, end_offset: int, now_ms: int) -> None:
        """Delete records that the leader does not have. The leader has ``leader_epoch`` up to ``end_offset``.

        If this log has no records of that epoch, it is truncated to the end of the epoch before. The next fetch then
        shows whether the leader has that one.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        own = self.partition.log
        own_epoch, own_end = own.epochs.end_offset_for(leader_epoch, own.log_end_offset)
        if own_epoch in (leader_epoch, -1):
            end = end_offset if own_epoch == -1 else min(own_end, end_offset)
        else:
            end = own_end
        self._truncate_to(end, now_ms)

    def move_into_range(self, leader: LeaderEnds, now_ms: int) -> None:
        """Make the next fetch one that the leader can answer, after it has refused the offset of the last one.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        own = self.partition.log
        if leader.log_end_offset < own.log_end_offset:
            self._truncate_to(leader.log_end_offset, now_ms)
        elif leader.log_start_offset > own.log_end_offset:
            log.info("log starts again", partition=own.topic_partition, offset=leader.log_start_offset)
            self._change(lambda: own.truncate_fully_and_start_at(leader.log_start_offset, now_ms))
            self.partition.follow_high_watermark(leader.log_start_offset)

    def _truncate_to(self, offset: int, now_ms: int) -> None:
        partition = self.partition
        own, high_watermark = partition.log, partition.high_watermark
        if offset < own.log_end_offset:
            # Below the high watermark only if a replica from outside the ISR was elected.
            report = log.warning if offset < high_watermark else log.info
            report(
                "log truncated",
                partition=own.topic_partition,
                offset=offset,
                log_end_offset=own.log_end_offset,
                high_watermark=high_watermark,
            )
        self._change(lambda: own.truncate_to(offset, now_ms))

    def _change(self, change: Callable[[], None]) -> None:
        """Truncate the log. If that fails, take it offline."""
        partition = self.partition
        try:
            change()
        except OSError as error:
            partition.log.fail(error)
            raise storage_error(f"{partition.topic_partition} could not be truncated: {error}") from error
        partition.follow_high_watermark(min(partition.high_watermark, partition.log.log_end_offset))
