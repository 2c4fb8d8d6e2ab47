"""`Consumer.read_ranges`: every record of the ranges, no other, and an end or an error in time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing
from random import Random
from typing import Any

import pytest

from ottla.client import (
    Admin,
    Consumer,
    DeserializationError,
    ErrorCode,
    KafkaError,
    KafkaTimeoutError,
    Producer,
    RecordBatch,
    TopicPartition,
    TopicRecreatedError,
    UnknownTopicError,
    sync,
)
from ottla.testing import KafkaBroker

Run = Callable[[Awaitable[Any]], Any]
MakeTopic = Callable[..., str]
SMALL_FETCHES: dict[str, Any] = {"prefetch_bytes": 1, "fetch_max_bytes": 1, "max_partition_fetch_bytes": 1}
"""One batch in each fetch, and no fetch while one is in stock."""


async def offsets_of(batches: AsyncIterator[RecordBatch]) -> list[int]:
    return [record.offset async for batch in batches for record in batch]


async def send_singly(bootstrap: str, topic: str, count: int) -> None:
    async with Producer(bootstrap, linger_ms=0) as producer:
        for _ in range(count):
            await producer.send(topic, b"v")


async def write_transactions(bootstrap: str, topic: str, rng: Random) -> list[tuple[TopicPartition, int, bool]]:
    """Write to the partitions 0 to 2. Return each record's partition and offset, and whether it is committed."""
    written = []
    async with Producer(bootstrap, transactional_id=topic, compression="gzip") as producer:
        for is_committed in [rng.random() < 0.6 for _ in range(11)] + [False]:
            await producer.begin_transaction()
            sent = await asyncio.gather(
                *(producer.send(topic, b"v", partition=rng.randrange(3)) for _ in range(rng.randint(1, 12)))
            )
            await (producer.commit_transaction() if is_committed else producer.abort_transaction())
            written += [(TopicPartition(topic, record.partition), record.offset, is_committed) for record in sent]
    return written


@pytest.mark.parametrize("options", [{}, SMALL_FETCHES], ids=["default", "small fetches"])
def test_generated_ranges_have_exactly_their_committed_records(
    bootstrap: str, make_topic: MakeTopic, run: Run, options: dict[str, Any]
) -> None:
    topic = make_topic(partitions=4)
    rng = Random(62)

    async def main() -> None:
        written = await write_transactions(bootstrap, topic, rng)
        committed = sorted((partition, offset) for partition, offset, is_committed in written if is_committed)
        # Each partition's last record is followed by a marker. The last partition is empty.
        ends = {TopicPartition(topic, 3): 0} | {partition: offset + 2 for partition, offset, _ in sorted(written)}
        async with Consumer(bootstrap, isolation_level="read_committed", **options) as consumer:
            for round_ in range(40):
                ranges = {
                    partition: range(*sorted((rng.randint(0, end), rng.randint(0, end)))) if round_ else range(end)
                    for partition, end in ends.items()
                }
                found = [
                    (TopicPartition(topic, batch.partition), offset)
                    async for batch in consumer.read_ranges(ranges)
                    for offset in batch.offsets
                ]
                found.sort(key=lambda pair: pair[0])
                assert found == [(partition, offset) for partition, offset in committed if offset in ranges[partition]]
                assert [consumer.position(partition) for partition in ranges] == [r.stop for r in ranges.values()]

    run(main())


def test_a_whole_topic_is_read_and_then_followed(bootstrap: str, make_topic: MakeTopic, run: Run) -> None:
    topic = make_topic(count=10)

    async def main() -> None:
        async with Consumer(bootstrap, topics=[topic], fetch_max_wait_ms=20) as consumer:
            offsets: list[int] = []
            async for batch in consumer.read_ranges():
                offsets += batch.offsets
                await send_singly(bootstrap, topic, 1)
            assert offsets == list(range(10))
            assert (await anext(aiter(consumer))).offset == 10
            # A range that ends within a batch, and a read that is left early.
            assert await offsets_of(consumer.read_ranges({TopicPartition(topic, 0): range(2, 5)})) == [2, 3, 4]
            assert (await anext(aiter(consumer))).offset == 5
            async for batch in consumer.read_ranges():
                following = batch.next_offset
                break
            assert (await anext(aiter(consumer))).offset == following

    run(main())


def test_an_open_transaction_ends_a_whole_partition_and_delays_a_range(
    bootstrap: str, make_topic: MakeTopic, run: Run
) -> None:
    topic = make_topic(count=2)
    partition = TopicPartition(topic, 0)

    async def main() -> None:
        async with (
            Producer(bootstrap, transactional_id=topic) as producer,
            Consumer(bootstrap, isolation_level="read_committed", fetch_max_wait_ms=20) as consumer,
        ):
            await producer.begin_transaction()
            await producer.send(topic, b"open")
            assert await offsets_of(consumer.read_ranges([partition])) == [0, 1]
            with pytest.raises(KafkaTimeoutError, match=r"no progress .* offset 2 of 3, where a transaction is still"):
                await offsets_of(consumer.read_ranges({partition: range(3)}, stall_seconds=1))
            reading = asyncio.create_task(offsets_of(consumer.read_ranges({partition: range(3)})))
            await producer.commit_transaction()
            assert await reading == [0, 1, 2]
            with pytest.raises(KafkaTimeoutError, match=r"did not end within 0\.2 s"):
                await offsets_of(consumer.read_ranges({partition: range(99)}, seconds=0.2))

    run(main())


@pytest.mark.parametrize("skip_deleted", [False, True])
@pytest.mark.parametrize("deleted", [7, 10])
def test_records_that_are_deleted_during_the_read(
    bootstrap: str, make_topic: MakeTopic, run: Run, *, skip_deleted: bool, deleted: int
) -> None:
    partition = TopicPartition(make_topic(), 0)

    async def main() -> None:
        await send_singly(bootstrap, partition.topic, 10)
        async with Admin(bootstrap) as admin, Consumer(bootstrap, **SMALL_FETCHES) as consumer:
            batches = consumer.read_ranges({partition: range(9)}, skip_deleted=skip_deleted)
            await anext(batches)
            await admin.delete_records({partition: deleted})
            if skip_deleted:
                # One batch may have been fetched before the deletion.
                assert [offset for offset in await offsets_of(batches) if offset != 1] == list(range(deleted, 9))
                return
            with pytest.raises(KafkaError, match=f"to {min(deleted, 9) - 1} of .* deleted before") as raised:
                await offsets_of(batches)
            assert raised.value.code is ErrorCode.OFFSET_OUT_OF_RANGE

    run(main())


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_topic_that_is_deleted_during_the_read(
    bootstrap: str, make_topic: MakeTopic, run: Run, *, is_recreated: bool
) -> None:
    partition = TopicPartition(make_topic(), 0)

    async def main() -> None:
        await send_singly(bootstrap, partition.topic, 5)
        async with Admin(bootstrap) as admin, Consumer(bootstrap, **SMALL_FETCHES) as consumer:
            batches = consumer.read_ranges([partition])
            await anext(batches)
            await admin.delete_topics([partition.topic])
            if is_recreated:
                await admin.create_topic(partition.topic, partitions=1)
                await send_singly(bootstrap, partition.topic, 6)
            else:
                # Apache Kafka's broker deletes the topic after the answer, but before it leads a later topic.
                await admin.create_topic(f"{partition.topic}-later", partitions=1)
                await send_singly(bootstrap, f"{partition.topic}-later", 1)
            with pytest.raises((TopicRecreatedError, UnknownTopicError), match="while it was read"):
                await offsets_of(batches)
            if is_recreated:
                assert await offsets_of(consumer.read_ranges([partition])) == list(range(6))

    run(main())


def test_pause_leaves_out_the_rest_of_a_partition(bootstrap: str, make_topic: MakeTopic, run: Run) -> None:
    topic = make_topic(partitions=2, count=4)

    async def main() -> None:
        ranges = {TopicPartition(topic, number): range(1000) for number in range(2)}
        async with Consumer(bootstrap) as consumer, aclosing(consumer.read_ranges(ranges)) as batches:
            seen = []
            async for batch in batches:
                seen.append(batch.partition)
                consumer.pause(TopicPartition(topic, batch.partition))
            assert sorted(seen) == [0, 1]

    run(main())


def test_wrong_ranges_are_refused(bootstrap: str, make_topic: MakeTopic) -> None:
    topic = make_topic(count=3)
    partition = TopicPartition(topic, 0)
    cases: list[tuple[Any, type[Exception], str]] = [
        (None, ValueError, "pass ranges or partitions"),
        ({partition: 3}, TypeError, "must be a range"),
        ({partition: range(-1, 3)}, ValueError, "not negative"),
        ({partition: range(0, 3, 2)}, ValueError, "consecutive"),
        ({partition: range(50, 60)}, KafkaError, "has no offset 50: it ends at 3"),
        ([TopicPartition(topic, 1)], UnknownTopicError, "has no partition 1"),
    ]
    with sync.Consumer(bootstrap) as consumer:
        for ranges, kind, text in cases:
            with pytest.raises(kind, match=text):
                list(consumer.read_ranges(ranges))


def test_only_records_of_the_range_are_deserialized(bootstrap: str, make_topic: MakeTopic) -> None:
    partition = TopicPartition(make_topic(count=6), 0)

    def below_four(key: bytes) -> int:
        return [0, 1, 2, 3][int(key)]

    with sync.Consumer(bootstrap, key_deserializer=below_four) as consumer:
        assert [record.key for batch in consumer.read_ranges({partition: range(1, 4)}) for record in batch] == [1, 2, 3]
        with pytest.raises(DeserializationError, match="at offset 4"):
            list(consumer.read_ranges([partition]))
        assert consumer.position(partition) == 4


@pytest.fixture
def compacting() -> Iterator[KafkaBroker]:
    with KafkaBroker(config={"log.cleaner.backoff.ms": "50"}) as broker:
        yield broker


def test_ranges_may_begin_and_end_in_the_gaps_of_compaction(compacting: KafkaBroker) -> None:
    bootstrap = compacting.bootstrap_servers
    partition = TopicPartition("prices", 0)
    config = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    with sync.Admin(bootstrap) as admin, sync.Producer(bootstrap) as producer, sync.Consumer(bootstrap) as consumer:

        def read(offsets: range) -> list[int]:
            return [offset for batch in consumer.read_ranges({partition: offsets}) for offset in batch.offsets]

        admin.create_topic("prices", partitions=1, config=config)
        now_ms = int(time.time() * 1000)
        for number, key in enumerate("abbbbcddde"):
            producer.send("prices", b"v", key=key.encode(), timestamp_ms=now_ms + 10 * number)
            producer.flush()
        kept = [0, 4, 5, 8, 9]
        deadline = time.monotonic() + 60
        while read(range(10)) != kept:
            assert time.monotonic() < deadline, "the topic was not compacted"
            time.sleep(0.05)
        for start in range(11):
            for stop in range(start, 11):
                assert read(range(start, stop)) == [offset for offset in kept if start <= offset < stop]
