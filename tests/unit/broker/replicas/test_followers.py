"""Fetches of followers: what wakes one that waits, and what the leader records of it."""

import asyncio

import pytest
from msgspec.structs import replace

from ottla.broker.replicas.fetch import DelayedFetch, FetchLimits, FetchTarget, read_once
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.partition import Partition
from ottla.broker.replicas.timeouts import Timeouts
from ottla.model import Uuid
from ottla.records.origin import Origin
from ottla.replication.durability import FlushPolicy

FOLLOWER = 2
TARGET = FetchTarget(topic_id=Uuid.ZERO, topic="orders", partition=0, fetch_offset=0, max_bytes=1 << 20)


@pytest.fixture
def waiting_fetch(make_bench, one_led, make_batch):
    """Run a test with a follower's fetch that waits, and a function that appends a record."""

    def start(body):
        async def main():
            bench = make_bench(FlushPolicy.AUTO)
            bench.publish(orders=[one_led(isr=(1, FOLLOWER))])
            partition = bench.partitions.get("orders", 0)
            limits = FetchLimits(
                max_bytes=1 << 20, min_bytes=1, isolation=Isolation.LOG_END, replica_id=FOLLOWER, now_ms=0
            )
            delayed = DelayedFetch(bench.partitions, [TARGET], limits, Timeouts())
            delayed.begin(60_000)
            await asyncio.sleep(0)
            assert len(partition.follower_waiters) == 1

            def append():
                partition.append(make_batch(b"x"), origin=Origin.CLIENT, required_acks=-1, now_ms=bench.clock.now_ms())

            async with asyncio.timeout(10):
                await body(partition, append, delayed.result.future())

        asyncio.run(main())

    return start


def test_an_append_wakes_a_follower_before_the_high_watermark_moves(waiting_fetch):
    async def body(partition, append, answer):
        append()
        found = await answer
        assert found.size > 61
        assert partition.high_watermark == 0
        assert len(partition.follower_waiters) == 0
        found.release()

    waiting_fetch(body)


def test_a_follower_is_told_when_the_partition_goes_offline(waiting_fetch):
    async def body(partition, append, answer):
        partition.set_offline("the disk is gone")
        assert (await answer).final

    waiting_fetch(body)


def test_the_progress_of_a_follower_is_recorded_once_a_fetch(waiting_fetch, monkeypatch):
    recorded = []
    record_fetch = Partition.record_fetch

    def record(self, target, *arguments):
        recorded.append(target.fetch_offset)
        record_fetch(self, target, *arguments)

    monkeypatch.setattr(Partition, "record_fetch", record)

    async def body(partition, append, answer):
        append()
        (await answer).release()
        assert recorded == [0]

    waiting_fetch(body)


def test_the_offset_of_a_log_that_diverges_does_not_count(make_bench, one_led, make_batch):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led(epoch=1, partition_epoch=1)])
        partition = bench.partitions.get("orders", 0)
        for epoch in (2, 4):
            partition.append(make_batch(b"x"), origin=Origin.CLIENT, required_acks=-1, now_ms=bench.clock.now_ms())
            bench.publish(orders=[one_led(epoch=epoch, isr=(1, FOLLOWER), partition_epoch=epoch)])
        partition.append(make_batch(b"x"), origin=Origin.CLIENT, required_acks=-1, now_ms=bench.clock.now_ms())
        limits = FetchLimits(max_bytes=1, min_bytes=1, isolation=Isolation.LOG_END, replica_id=FOLLOWER, now_ms=0)

        def fetch(epoch):
            target = replace(TARGET, fetch_offset=3, last_fetched_epoch=epoch)
            found = read_once(bench.partitions, [target], limits).partitions[0]
            return found.diverging, partition.high_watermark

        before = partition.high_watermark
        assert before < 3
        assert fetch(2) == ((2, 2), before), "its third record is one of an earlier leader"
        assert fetch(4) == (None, 3)

    asyncio.run(main())


def test_an_offset_beyond_the_log_does_not_count(make_bench, one_led, make_batch):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led(isr=(1, FOLLOWER))])
        partition = bench.partitions.get("orders", 0)
        partition.append(make_batch(b"x"), origin=Origin.CLIENT, required_acks=-1, now_ms=bench.clock.now_ms())
        limits = FetchLimits(max_bytes=1, min_bytes=1, isolation=Isolation.LOG_END, replica_id=FOLLOWER, now_ms=0)
        (found,) = read_once(bench.partitions, [replace(TARGET, fetch_offset=5)], limits).partitions
        assert (found.error.code.name, partition.high_watermark) == ("OFFSET_OUT_OF_RANGE", 0)

    asyncio.run(main())
