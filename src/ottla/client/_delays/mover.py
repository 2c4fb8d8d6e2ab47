"""Moves the records of one delay topic from level to level, and to their target.

The movers of a topic form a consumer group, so each level has one of them.

Invariants:
- A record's offset is committed only after its copy is acknowledged, so a crash loses no record.
- A copy is written only after its move is committed (``model/delay_moves``), so a crash repeats no record.
- A write with an unknown outcome ends the mover. The next one looks for the copy.
- Only committed records are deleted.
- A mover holds a bounded number of records of each level, however many wait.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from ottla.client._admin.topics import delete_records, list_offsets
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._consumer.consumer import Consumer
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.client._delays.clock import BrokerClock
from ottla.client._delays.level import Level, Waiting
from ottla.client._delays.unfinished import CopySearch, deletable
from ottla.client._errors import BatchRejectedError
from ottla.client._group.assignment import RebalanceListener
from ottla.client._producer.batch import Receipt
from ottla.client._producer.partitioner import partition_for_key
from ottla.client._producer.producer import Producer, batcher_of
from ottla.model import TopicPartition
from ottla.model.delay_moves import Move, decode_move, encode_move
from ottla.model.delays import (
    CLOCK_PARTITION,
    RECORD_BYTES_MAX,
    REFUSED_PARTITION,
    REFUSED_WAIT_MS,
    delay_topic,
    level_for,
    wrap_delay,
)
from ottla.runtime.futures import wait_or_cancel
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

FETCH_BYTES: Final = 128 * 1024
HELD_BYTES_MAX: Final = 1024 * 1024
"""A level is not fetched while its records in memory take more."""
IDLE_SECONDS: Final = 5.0
DELETE_SECONDS: Final = 10.0
"""The interval at which moved records are deleted."""
TRIM_CHECK_SECONDS: Final = 1.0
STOP_SECONDS: Final = 5.0
"""How long a stop waits for the records that are being moved, for which the next mover would have to search."""
SESSION_SECONDS: Final = 10
WRITE_TIMEOUT_MS: Final = 30_000
ERROR_CHARACTERS_MAX: Final = 500
KEYLESS_RUN: Final = 100
"""So many records without a key go to one partition, and the next ones to another."""


_Routed = tuple[Waiting, int]
"""A due record and its partition of the target."""
_Refused = tuple[Waiting, Exception]
_Ends = Mapping[tuple[str, int], int | KafkaError]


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


class Mover(RebalanceListener):
    """One member of the group that delivers the delayed records of ``target``. It closes ``producer`` when it ends."""

    def __init__(self, cluster: Cluster, producer: Producer, target: str) -> None:
        self._cluster = cluster
        self._producer = producer
        self._target = target
        self._topic = delay_topic(target)
        self._clock = BrokerClock(producer, self._topic)
        self._loop = asyncio.get_running_loop()
        self._levels: dict[TopicPartition, Level] = {}
        self._moving = asyncio.Lock()
        """Held from taking records to committing them, so that a rebalance leaves no move unfinished."""
        self._move_task: asyncio.Task[None] | None = None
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
            session_timeout_ms=SESSION_SECONDS * 1000,
            heartbeat_interval_ms=2000,
            max_partition_fetch_bytes=FETCH_BYTES,
            prefetch_bytes=4 * FETCH_BYTES,
        )

    async def run(self) -> None:
        """Move records until the task is cancelled. After an exception, another mover continues from the commits."""
        supervisor = Supervisor(log_failure=False)
        async with self._consumer:
            try:
                while True:
                    for batch in await self._consumer.poll(self._seconds_to_wait()):
                        level = self._levels[TopicPartition(batch.topic, batch.partition)]
                        for record in batch:
                            level.add(record)
                    moving = self._move_task = supervisor.spawn(self._move(), name="delayed records")
                    try:
                        await asyncio.wait([moving])
                    finally:
                        await wait_or_cancel([moving], STOP_SECONDS)
                    if moving.cancelled():
                        raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, "the mover's session has expired during a move")
                    moving.result()
            finally:
                # Before the levels go to another mover, whose search would miss a later copy.
                await self._producer.close(flush=False)

    def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        self._levels |= {partition: Level(partition) for partition in partitions}

    async def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        async with self._moving:
            # All of them, because the commits of a group without members expire.
            await self._delete_before({partition: self._levels[partition].committed for partition in partitions})
            for partition in partitions:
                del self._levels[partition]

    async def on_lost(self, partitions: Collection[TopicPartition]) -> None:
        if self._move_task is not None and self._move_task.cancel():
            # Another mover may have the levels already, so the copies that are not yet written must never be.
            await self._producer.close(flush=False)
        await self.on_revoked(partitions)

    def _seconds_to_wait(self) -> float:
        if any(level.search is not None for level in self._levels.values()):
            return 0.0
        times = [level.records[0].leaves_ms for level in self._levels.values() if level.records]
        return min(max(0.0, (min(times, default=inf) - self._clock.now_ms()) / 1000), IDLE_SECONDS)

    async def _move(self) -> None:
        async with self._moving:
            await self._take_over()
            if records := await self._take_leaving():
                await self._write(records)
            await self._commit()
            if self._loop.time() >= self._deleted_at + DELETE_SECONDS:
                await self._delete_moved()
            self._limit_fetching()

    async def _take_over(self) -> None:
        """Look up the unfinished moves of new levels, and continue to search for their copies."""
        if new := [partition for partition, level in self._levels.items() if not level.is_known]:
            for partition, committed in (await self._consumer.committed(new)).items():
                level = self._levels[partition]
                level.is_known = True
                if committed is not None and (move := decode_move(committed.metadata)) is not None:
                    level.move = move
                    level.search = CopySearch(
                        self._cluster, self._target, partition.partition, committed=committed.offset, move=move
                    )
        for level in list(self._levels.values()):
            if level.search is not None and await level.search.advance():
                level.copied = level.search.origins
                level.search = None

    def _ready_levels(self) -> dict[TopicPartition, Level]:
        return {partition: level for partition, level in self._levels.items() if level.is_ready}

    async def _take_leaving(self) -> list[Waiting]:
        for partition, level in self._levels.items():
            if partition.partition == CLOCK_PARTITION:
                level.drop_before(inf)
        if not any(level.records for level in self._levels.values()):
            return []
        await self._clock.synchronize()
        now_ms = self._clock.now_ms()
        await self._drop_trimmed(now_ms)
        return [record for level in self._ready_levels().values() for record in level.take_until(now_ms)]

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

    async def _write(self, records: list[Waiting]) -> None:
        """Write each record to its target, or else to its next level."""
        now_ms = self._clock.now_ms()
        early = [(record, level_for(record.due_ms - now_ms)) for record in records if record.due_ms > now_ms]
        due, refused = await self._choose_partitions([record for record in records if record.due_ms <= now_ms])
        levels = {level for _, level in early} | {REFUSED_PARTITION}
        ends = await self._end_offsets(levels, {partition for _, partition in due})
        refused += [
            (record, end) for record, number in due if isinstance(end := ends[self._target, number], KafkaError)
        ]
        due = [(record, number) for record, number in due if not isinstance(ends[self._target, number], KafkaError)]
        await self._begin_moves(records, ends)
        copies = [await self._copy(record, level) for record, level in early]
        refused += await self._deliver(due)
        copies += [await self._copy(record, REFUSED_PARTITION, error) for record, error in refused]
        for receipt in copies:
            await receipt
        if refused and self._loop.time() >= self._warned_at + REFUSED_WAIT_MS / 1000:
            self._warned_at = self._loop.time()
            logger.error(
                "topic %s has refused %d delayed records: %s. They stay in %s, and are sent again every %d s",
                *(self._target, len(refused), refused[0][1], self._topic, REFUSED_WAIT_MS // 1000),
            )

    async def _choose_partitions(self, records: list[Waiting]) -> tuple[list[_Routed], list[_Refused]]:
        """Return the records with their partitions of the target, or with the reason why it has none."""
        if not records:
            return [], []
        try:
            target = await self._producer.partitions_for(self._target)
            if any((record.delay.partition or 0) >= len(target.partitions) for record in records):
                # The sender may have seen new partitions before this producer.
                await batcher_of(self._producer).sender.cluster.refresh([self._target])
                target = await self._producer.partitions_for(self._target)
        except KafkaError as error:
            return [], [(record, error) for record in records]
        count = len(target.partitions)
        online = [number for number, state in target.partitions.items() if state.leader >= 0] or [0]
        first = self._cluster.rng.randrange(len(online))
        routed = []
        for index, record in enumerate(records):
            partition = record.delay.partition
            # The topic may have been created again with fewer partitions.
            if partition is None or not 0 <= partition < count:
                keyless = online[(first + index // KEYLESS_RUN) % len(online)]
                partition = keyless if record.key is None else partition_for_key(record.key, count)
            routed.append((record, partition))
        return routed, []

    async def _end_offsets(self, levels: Iterable[int], partitions: Iterable[int]) -> _Ends:
        """Return the ends of these levels, and of these partitions of the target. Only the latter can be errors."""
        wanted = [TopicPartition(self._topic, level) for level in levels]
        wanted += [TopicPartition(self._target, number) for number in partitions]
        listed = await list_offsets(self._cluster, dict.fromkeys(wanted, "latest"), read_committed=False)
        ends: dict[tuple[str, int], int | KafkaError] = {}
        for partition, end in listed.items():
            if isinstance(end, KafkaError) and partition.topic == self._topic:
                raise end
            ends[partition] = end if isinstance(end, KafkaError) else end.offset
        return ends

    async def _begin_moves(self, records: list[Waiting], ends: _Ends) -> None:
        """Commit for the level of each record where its copy is going to be."""
        known = [(topic, number, end) for (topic, number), end in ends.items() if isinstance(end, int)]
        levels = {number: end for topic, number, end in known if topic == self._topic}
        target = {number: end for topic, number, end in known if topic == self._target}
        offsets = {}
        for partition, of_level in groupby(records, key=attrgetter("level")):
            taken = [record.offset for record in of_level]
            level = self._levels[partition]
            level.move = Move(stop=taken[-1] + 1, levels=levels, target=target).joined(level.move)
            offsets[partition] = OffsetAndMetadata(taken[0], encode_move(level.move))
        # Only a member can commit. After a longer time, such as with a blocked event loop, it may no longer be one.
        valid_until = -inf
        while self._loop.time() >= valid_until:
            valid_until = self._loop.time() + SESSION_SECONDS / 2
            await self._consumer.commit(offsets)

    async def _copy(self, record: Waiting, partition: int, error: Exception | None = None) -> Receipt:
        reason = None if error is None else str(error)[:ERROR_CHARACTERS_MAX]
        headers = wrap_delay(record.headers, replace(record.delay, delay_ms=0, due_ms=record.due_ms, error=reason))
        return await self._producer.send_soon(
            self._topic, record.value, key=record.key, partition=partition, headers=headers
        )

    async def _deliver(self, records: list[_Routed]) -> list[_Refused]:
        """Write records to the target. Return those that it does not take, each with the reason.

        Raises ``KafkaError`` if it is not known whether a record was written.
        """
        refused: list[_Refused] = []
        while records:
            sent = []
            for record, partition in records:
                try:
                    sent.append((record, partition, await self._send_to_target(record, partition)))
                except (KafkaError, ValueError) as error:
                    refused.append((record, error))
            records = []
            for record, partition, receipt in sent:
                try:
                    await receipt
                except BatchRejectedError:
                    # Because of another record in its batch, which is not sent again.
                    records.append((record, partition))
                except KafkaError as error:
                    if error.code.retriable:
                        raise
                    refused.append((record, error))
        return refused

    async def _send_to_target(self, record: Waiting, partition: int) -> Receipt:
        timestamp_ms = record.delay.timestamp_ms
        if timestamp_ms is None:
            # The clock is a little behind, and a restore to a moment must not have a copy without its original.
            timestamp_ms = max(self._clock.now_ms(), record.appended_ms)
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
        for partition, level in self._ready_levels().items():
            # The position is also behind transaction markers and aborted records.
            offset = level.records[0].offset if level.records else self._consumer.position(partition)
            if offset > level.committed:
                level.finish_before(offset)
                offsets[partition] = OffsetAndMetadata(offset, encode_move(level.move))
        if offsets:
            await self._consumer.commit(offsets)
        for partition, committed in offsets.items():
            self._levels[partition].committed = committed.offset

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
                offsets = await deletable(self._cluster, self._target, offsets)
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
