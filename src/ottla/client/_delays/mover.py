"""Moves the records of one delay topic from level to level, and to their target.

The movers of a topic form a consumer group, so each level has one of them.

Invariants:
- A record's offset is committed only after its copy is acknowledged. So a crash can repeat a record, but not lose it.
- Only committed records are deleted.
- A mover holds a bounded number of records of each level, however many wait.
"""

import asyncio
from collections import deque
from collections.abc import Collection, Sequence
from contextlib import nullcontext, suppress
from math import inf
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._admin.topics import delete_records, list_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._consumer.consumer import Consumer
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._delays.clock import BrokerClock
from ottla.client._errors import BatchRejectedError
from ottla.client._group.assignment import RebalanceListener
from ottla.client._producer.batch import Receipt
from ottla.client._producer.producer import Producer, batcher_of
from ottla.model import TopicPartition
from ottla.model.delays import (
    CLOCK_PARTITION,
    RECORD_BYTES_MAX,
    REFUSED_PARTITION,
    REFUSED_WAIT_MS,
    Delay,
    delay_topic,
    leaves_at,
    level_for,
    unwrap_delay,
    wrap_delay,
)
from ottla.records.reader import Header
from ottla.runtime.futures import wait_or_cancel
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import KafkaError

FETCH_BYTES: Final = 128 * 1024
HELD_BYTES_MAX: Final = 1024 * 1024
"""A level is not fetched while its records in memory take more."""
RECORD_OVERHEAD: Final = 500
"""The memory that a held record takes besides its key, value and headers."""
IDLE_SECONDS: Final = 5.0
DELETE_SECONDS: Final = 10.0
"""The interval at which moved records are deleted."""
TRIM_CHECK_SECONDS: Final = 1.0
STOP_SECONDS: Final = 5.0
"""How long a stop waits for the records that are being moved, which would otherwise be repeated."""
WRITE_TIMEOUT_MS: Final = 30_000
ERROR_CHARACTERS_MAX: Final = 500


def moving_producer(cluster: Cluster) -> Producer:
    """Return a producer, not yet started, that can write whatever a sender has put into a queue or a delay topic."""
    return Producer(
        **cluster.client_options,
        request_timeout_ms=WRITE_TIMEOUT_MS / 2,
        # A record may be below its topic's limit only because its sender has compressed it.
        compression="zstd",
        max_request_size=RECORD_BYTES_MAX,
        buffer_memory=RECORD_BYTES_MAX,
        delivery_timeout_ms=WRITE_TIMEOUT_MS,
        max_block_ms=WRITE_TIMEOUT_MS,
        create_topics=False,
    )


class _Waiting(Struct, frozen=True, gc=False):
    """A record that was read from a level."""

    offset: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header]
    delay: Delay
    due_ms: int
    leaves_ms: int
    size: int


class _Level:
    """The first records of an assigned partition, and the mover's progress in it."""

    def __init__(self) -> None:
        self.records: deque[_Waiting] = deque()
        self.has_moved = False
        self.size = 0
        self.committed = 0
        self.committed_earlier = 0
        """At the last deletion. Deleting only up to it leaves a backup the time to copy what its restore point has."""
        self.deleted = 0
        self.checked_at = -inf
        """When the start offset was last looked up."""

    def add(self, record: ConsumerRecord[bytes, bytes]) -> None:
        delay, headers = unwrap_delay(record.headers)
        due_ms = delay.due_at(record.timestamp)
        leaves_ms = leaves_at(record.partition, record.timestamp, due_ms)
        size = RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"")
        for _, value in headers:
            size += len(value or b"")
        self.records.append(_Waiting(record.offset, record.key, record.value, headers, delay, due_ms, leaves_ms, size))
        self.size += size

    def drop_before(self, offset: float) -> None:
        while self.records and self.records[0].offset < offset:
            self.size -= self.records.popleft().size

    def take_until(self, now_ms: int) -> list[_Waiting]:
        taken = []
        while self.records and self.records[0].leaves_ms <= now_ms:
            taken.append(self.records.popleft())
            self.size -= taken[-1].size
            self.has_moved = True
        return taken


class Mover(RebalanceListener):
    """One member of the group that delivers the delayed records of ``target``.

    ``first_move`` is held during the first move from each assigned level, which may repeat that of a crashed mover.
    """

    def __init__(
        self, cluster: Cluster, producer: Producer, target: str, *, first_move: asyncio.Lock | None = None
    ) -> None:
        self._first_move = first_move or asyncio.Lock()
        self._cluster = cluster
        self._producer = producer
        self._target = target
        self._topic = delay_topic(target)
        self._clock = BrokerClock(producer, self._topic)
        self._loop = asyncio.get_running_loop()
        self._levels: dict[TopicPartition, _Level] = {}
        self._moving = asyncio.Lock()
        """Held from taking records to committing them, so that a rebalance repeats none."""
        self._deleted_at = self._loop.time()
        self._warned_at = -inf
        self._consumer: Consumer[bytes, bytes] = Consumer(
            **cluster.client_options,
            group=self._topic,
            topics=[self._topic],
            listener=self,
            assignors=["range"],
            auto_offset_reset="earliest",
            isolation_level="read_committed",
            enable_auto_commit=False,
            session_timeout_ms=10_000,
            heartbeat_interval_ms=2000,
            max_partition_fetch_bytes=FETCH_BYTES,
            prefetch_bytes=4 * FETCH_BYTES,
        )

    async def run(self) -> None:
        """Move records until the task is cancelled. After an exception, another mover continues from the commits."""
        supervisor = Supervisor(log_failure=False)
        async with self._consumer:
            while True:
                for batch in await self._consumer.poll(self._seconds_to_wait()):
                    level = self._levels[TopicPartition(batch.topic, batch.partition)]
                    for record in batch:
                        level.add(record)
                moving = supervisor.spawn(self._move(), name="delayed records")
                try:
                    await asyncio.shield(moving)
                finally:
                    await wait_or_cancel([moving], STOP_SECONDS)

    def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        self._levels |= {partition: _Level() for partition in partitions}

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        async with self._moving:
            # All of them, because the commits of a group without members expire.
            await self._delete_before({partition: self._levels[partition].committed for partition in partitions})
            for partition in partitions:
                del self._levels[partition]

    def _seconds_to_wait(self) -> float:
        times = [level.records[0].leaves_ms for level in self._levels.values() if level.records]
        return min(max(0.0, (min(times, default=inf) - self._clock.now_ms()) / 1000), IDLE_SECONDS)

    async def _move(self) -> None:
        async with self._moving:
            new_levels = [level for level in self._levels.values() if not level.has_moved]
            records = await self._take_leaving()
            is_first = any(level.has_moved for level in new_levels)
            async with self._first_move if is_first else nullcontext():
                await self._write(records)
                await self._commit()
            if self._loop.time() >= self._deleted_at + DELETE_SECONDS:
                await self._delete_moved()
            self._limit_fetching()

    async def _take_leaving(self) -> list[_Waiting]:
        for partition, level in self._levels.items():
            if partition.partition == CLOCK_PARTITION:
                level.drop_before(inf)
        if not any(level.records for level in self._levels.values()):
            return []
        await self._clock.synchronize()
        now_ms = self._clock.now_ms()
        await self._drop_trimmed(now_ms)
        return [record for level in self._levels.values() for record in level.take_until(now_ms)]

    async def _drop_trimmed(self, now_ms: int) -> None:
        """Forget the records that a user has deleted while they were held here."""
        now = self._loop.time()
        leaving = [
            partition
            for partition, level in self._levels.items()
            if level.records and level.records[0].leaves_ms <= now_ms and now >= level.checked_at + TRIM_CHECK_SECONDS
        ]
        if not leaving:
            return
        starts = await list_offsets(self._cluster, dict.fromkeys(leaving, "earliest"), read_committed=False)
        for partition, start in starts.items():
            self._levels[partition].checked_at = now
            if not isinstance(start, KafkaError):
                self._levels[partition].drop_before(start.offset)

    async def _write(self, records: list[_Waiting]) -> None:
        """Write each record to its target, or else to its next level."""
        now_ms = self._clock.now_ms()
        copies = [
            await self._copy(record, level_for(record.due_ms - now_ms)) for record in records if record.due_ms > now_ms
        ]
        refused = await self._deliver([record for record in records if record.due_ms <= now_ms])
        copies += [await self._copy(record, REFUSED_PARTITION, error) for record, error in refused]
        for receipt in copies:
            await receipt
        if refused and self._loop.time() >= self._warned_at + REFUSED_WAIT_MS / 1000:
            self._warned_at = self._loop.time()
            logger.error(
                "topic %s has refused %d delayed records: %s. They stay in %s, and are sent again every %d s",
                *(self._target, len(refused), refused[0][1], self._topic, REFUSED_WAIT_MS // 1000),
            )

    async def _copy(self, record: _Waiting, partition: int, error: Exception | None = None) -> Receipt:
        reason = None if error is None else str(error)[:ERROR_CHARACTERS_MAX]
        headers = wrap_delay(record.headers, replace(record.delay, delay_ms=0, due_ms=record.due_ms, error=reason))
        return await self._producer.send_soon(
            self._topic, record.value, key=record.key, partition=partition, headers=headers
        )

    async def _deliver(self, records: list[_Waiting]) -> list[tuple[_Waiting, Exception]]:
        """Write records to the target. Return those that it does not take, each with the reason."""
        refused: list[tuple[_Waiting, Exception]] = []
        while records:
            try:
                count = await self._partition_count(max(record.delay.partition or 0 for record in records))
            except KafkaError as error:
                return refused + [(record, error) for record in records]
            sent = []
            for record in records:
                try:
                    sent.append((record, await self._send_to_target(record, count)))
                except (KafkaError, ValueError) as error:
                    refused.append((record, error))
            records = []
            for record, receipt in sent:
                try:
                    await receipt
                except BatchRejectedError:
                    # Because of another record in its batch, which is not sent again.
                    records.append(record)
                except KafkaError as error:
                    refused.append((record, error))
        return refused

    async def _partition_count(self, highest_wanted: int) -> int:
        count = len((await self._producer.partitions_for(self._target)).partitions)
        if highest_wanted < count:
            return count
        # The sender may have seen new partitions before this producer.
        await batcher_of(self._producer).sender.cluster.refresh([self._target])
        return len((await self._producer.partitions_for(self._target)).partitions)

    async def _send_to_target(self, record: _Waiting, partition_count: int) -> Receipt:
        partition = record.delay.partition
        if partition is not None and partition >= partition_count:
            # The topic was created again with fewer partitions.
            partition = None
        timestamp_ms = self._clock.now_ms() if record.delay.timestamp_ms is None else record.delay.timestamp_ms
        return await self._producer.send_soon(
            self._target,
            record.value,
            key=record.key,
            partition=partition,
            headers=record.headers,
            timestamp_ms=timestamp_ms,
        )

    async def _commit(self) -> None:
        offsets = {}
        for partition, level in self._levels.items():
            # The position is also behind transaction markers and aborted records.
            offset = level.records[0].offset if level.records else self._consumer.position(partition)
            if offset > level.committed:
                offsets[partition] = offset
        if offsets:
            await self._consumer.commit(offsets)
        for partition, offset in offsets.items():
            self._levels[partition].committed = offset

    async def _delete_moved(self) -> None:
        self._deleted_at = self._loop.time()
        await self._delete_before({partition: level.committed_earlier for partition, level in self._levels.items()})
        for level in self._levels.values():
            level.committed_earlier = level.committed

    async def _delete_before(self, wanted: dict[TopicPartition, int]) -> None:
        levels = self._levels
        offsets = {partition: offset for partition, offset in wanted.items() if offset > levels[partition].deleted}
        if not offsets:
            return
        # After a failure, the next deletion includes these records.
        with suppress(TimeoutError, ConnectionError, KafkaError):
            async with asyncio.timeout(STOP_SECONDS):
                results = await delete_records(self._cluster, offsets)
            for partition, result in results.items():
                if not isinstance(result, KafkaError):
                    levels[partition].deleted = offsets[partition]

    def _limit_fetching(self) -> None:
        paused = self._consumer.paused()
        for partition, level in self._levels.items():
            if level.size > HELD_BYTES_MAX and partition not in paused:
                self._consumer.pause(partition)
            elif level.size <= HELD_BYTES_MAX // 2 and partition in paused:
                self._consumer.resume(partition)
