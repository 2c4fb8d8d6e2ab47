"""What is done by the clock, called by hand."""

import asyncio
from itertools import pairwise

from msgspec.structs import replace

from ottla.broker.logs.housekeeping import TAIL_BATCHES_KEPT, Housekeeping
from ottla.config.broker import BrokerConfig
from ottla.model.packed_dict import STEP_ROWS
from ottla.records.validate import Origin
from ottla.replication.durability import FlushPolicy
from ottla.runtime.clock import ClockJumps
from ottla.storage.segments.file_region import FileRegion
from ottla.transactions.producer_state import ProducerSnapshotEntry


def housekeeping(bench, flushed):
    config = BrokerConfig.parse({"node.id": "1"})
    return Housekeeping(
        store=bench.store,
        partitions=bench.partitions,
        config=lambda: config.storage,
        clock=bench.clock,
        jumps=ClockJumps(bench.clock),
        close_overdue=lambda: None,
        flush_soon=flushed.append,
        transaction_ms_max=config.transactions.timeout_ms_max,
    )


def test_logs_are_flushed_when_flush_ms_has_passed(make_bench, one_led, make_batch):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led(), one_led()])
        for index, flush_ms in ((0, 1000), (1, 2**63 - 1)):
            partition = bench.partitions.get("orders", index)
            partition.set_config(replace(partition.log.config, flush_ms=flush_ms))
            partition.append(make_batch(b"a"), origin=Origin.CLIENT, required_acks=1, now_ms=bench.clock.now_ms())
        flushed = []
        duties = housekeeping(bench, flushed)
        await duties.flush()
        assert not flushed
        bench.clock.advance(1000)
        await duties.flush()
        assert [log.topic_partition.partition for log in flushed] == [0]
        flushed[0].flush()
        await duties.flush()
        assert len(flushed) == 1

    asyncio.run(main())


def test_a_quiet_partition_forgets_the_positions_of_old_batches_and_still_finds_them(make_bench, one_led, make_batch):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led()])
        partition = bench.partitions.get("orders", 0)
        segment = partition.log.active_segment
        for _ in range(3):
            for _ in range(20):
                partition.append(make_batch(b"a"), origin=Origin.CLIENT, required_acks=1, now_ms=bench.clock.now_ms())
            await housekeeping(bench, []).release_idle()
            assert len(segment._tail_positions) == TAIL_BATCHES_KEPT
            stored = [position for position, _ in segment.headers()]
            assert [segment.locate(offset).position for offset in range(partition.log.log_end_offset)] == stored

    asyncio.run(main())


def test_other_tasks_run_while_many_idle_producers_are_packed_and_expire(make_bench, one_led):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led()])
        table = bench.partitions.get("orders", 0).log.producers
        now_ms = bench.clock.now_ms()
        table.load((ProducerSnapshotEntry(number, 0, 0, number, 0, now_ms, -1, -1) for number in range(2500)), now_ms)
        before = table.snapshot()
        release = asyncio.create_task(housekeeping(bench, []).release_idle())
        unpacked = []
        while not release.done():
            unpacked.append(len(table._producers.objects))
            await asyncio.sleep(0)
        assert max(earlier - later for earlier, later in pairwise([*unpacked, 0])) <= 2 * STEP_ROWS
        assert not table._producers.objects
        assert table.snapshot() == before

        bench.clock.advance(25 * 3_600_000)
        expiry = asyncio.create_task(housekeeping(bench, []).expire_producers())
        left = []
        while not expiry.done():
            left.append(len(table))
            await asyncio.sleep(0)
        assert max(earlier - later for earlier, later in pairwise([*left, 0])) <= STEP_ROWS
        assert not len(table)

    asyncio.run(main())


def test_flushed_segments_close_their_files_and_stay_readable(make_bench, one_led, make_batch):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led()])
        partition = bench.partitions.get("orders", 0)
        log = partition.log
        for number in range(3):
            partition.append(make_batch(b"a"), origin=Origin.CLIENT, required_acks=1, now_ms=bench.clock.now_ms())
            log.roll(bench.clock.now_ms())
            if number == 1:
                log.flush()
        first = log.segments[0]
        stored = first.read(0, first.size)
        being_sent = FileRegion(first.handle, 0, first.size, 0)
        await housekeeping(bench, []).release_idle()
        assert [segment.open_handle is None for segment in log.segments] == [True, True, False, False]
        assert being_sent.pread() == stored
        assert first.read(first.locate(0).position, first.size) == stored

    asyncio.run(main())


def test_retention_leaves_compacted_logs_to_the_cleaner(make_bench, one_led, make_batch):
    policies = (("delete",), ("compact",), ("compact", "delete"))

    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led() for _ in policies])
        partitions = [bench.partitions.get("orders", index) for index in range(len(policies))]
        for partition, policy in zip(partitions, policies, strict=True):
            config = replace(partition.log.config, cleanup_policy=frozenset(policy), retention_ms=1000)
            partition.set_config(config)
            for _ in range(2):
                now_ms = bench.clock.now_ms()
                partition.append(
                    make_batch(b"a", timestamp=now_ms), origin=Origin.CLIENT, required_acks=1, now_ms=now_ms
                )
                partition.log.roll(now_ms)
            if "delete" not in policy:
                partition.log.advance_log_start(1)
        bench.clock.advance(2000)
        await housekeeping(bench, []).retain()
        assert [len(partition.log.segments) for partition in partitions] == [1, 3, 3]

    asyncio.run(main())


def test_after_a_jump_of_the_clock_nothing_is_flushed_late_and_no_producer_forgotten_early(
    make_bench, one_led, make_batch
):
    async def main():
        bench = make_bench(FlushPolicy.NEVER)
        bench.publish(orders=[one_led()])
        partition = bench.partitions.get("orders", 0)
        partition.set_config(replace(partition.log.config, flush_ms=1000))
        flushed = []
        duties = housekeeping(bench, flushed)

        batch = make_batch(b"a", producer=(7, 0, 0))
        partition.append(batch, origin=Origin.CLIENT, required_acks=1, now_ms=bench.clock.now_ms())
        bench.clock.jump(-3_600_000)
        await duties.flush()
        assert flushed == [partition.log]
        bench.clock.jump(30 * 24 * 3_600_000)
        await duties.expire_producers()
        assert partition.log.producers.get(7) is not None
        bench.clock.advance(23 * 3_600_000)
        await duties.expire_producers()
        assert partition.log.producers.get(7) is not None
        bench.clock.advance(3_600_000)
        await duties.expire_producers()
        assert partition.log.producers.get(7) is None

    asyncio.run(main())
