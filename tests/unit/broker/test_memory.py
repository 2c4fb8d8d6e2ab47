"""What is deleted or refused leaves no reference cycles: a broker's garbage collector comes by rarely."""

import asyncio
import gc
import weakref

import pytest

from ottla.broker.replicas.fetch import DelayedFetch, FetchLimits, FetchTarget, read_once
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.timeouts import Timeouts
from ottla.model import Uuid
from ottla.records.origin import Origin
from ottla.wire.errors import KafkaError

TARGET = FetchTarget(topic_id=Uuid.ZERO, topic="orders", partition=0, fetch_offset=0, max_bytes=1 << 20)
LIMITS = FetchLimits(max_bytes=1 << 20, min_bytes=1 << 20, isolation=Isolation.HIGH_WATERMARK)


@pytest.fixture(autouse=True)
def _no_collector():
    gc.collect()
    gc.disable()
    yield
    gc.enable()


def test_a_deleted_partition_is_gone_at_once(make_bench, one_led, make_batch):
    async def main():
        bench = make_bench()
        bench.publish(orders=[one_led()])
        partition = bench.partitions.get("orders", 0)
        partition.append(make_batch(b"x"), origin=Origin.CLIENT, required_acks=1, now_ms=bench.clock.now_ms())
        delayed = DelayedFetch(bench.partitions, [TARGET], LIMITS, Timeouts())
        delayed.begin(60_000)
        await asyncio.sleep(0)
        bench.publish(orders=None)
        found = await delayed.result.future()
        assert found.final
        with pytest.raises(KafkaError):
            partition.require_leader()
        memory = [weakref.ref(partition), weakref.ref(partition.log)]
        del partition, delayed, found
        await asyncio.sleep(0)
        assert [one() for one in memory] == [None, None]

    asyncio.run(main())


def test_a_refused_fetch_is_gone_at_once(make_bench):
    class Request(list):
        """Targets that can be watched."""

    async def main():
        bench = make_bench()
        targets = Request([TARGET])
        memory = weakref.ref(targets)
        assert read_once(bench.partitions, targets, LIMITS).final
        del targets
        assert memory() is None

    asyncio.run(main())


def test_each_caller_of_an_offline_partition_gets_an_error_of_its_own(make_bench, one_led):
    """One that is raised again and again keeps the frames of all callers."""

    async def main():
        bench = make_bench()
        bench.publish(orders=[one_led()])
        partition = bench.partitions.get("orders", 0)
        partition.set_offline("the disk is gone")
        errors = []
        for _ in range(2):
            with pytest.raises(KafkaError) as raised:
                partition.require_leader()
            errors.append(raised.value)
        assert errors[0] is not errors[1]
        assert str(errors[0]) == str(errors[1])

    asyncio.run(main())
