"""Throttled replicas: those that catch up wait for the quota, those in sync never do."""

import asyncio

import pytest
from msgspec.structs import replace

from harness.replicas import FETCHES, eventually, replicated
from ottla.records.origin import Origin

NARROW = replace(FETCHES, leader_bytes_per_second_max=1, follower_bytes_per_second_max=1)
LISTS = {"leader": "leader_replication_throttled_replicas", "follower": "follower_replication_throttled_replicas"}


def name_throttled(replicas, sides, listed=("*",)):
    for broker in replicas.brokers.values():
        partition = broker.partition
        partition.set_config(replace(partition.log.config, **{LISTS[side]: listed for side in sides}))


def append(broker, batch):
    return broker.partition.append(batch, origin=Origin.CLIENT, required_acks=-1, now_ms=broker.clock.now_ms())


@pytest.mark.parametrize(("side", "listed"), [("leader", "0:1"), ("follower", "0:2")])
async def test_a_replica_that_catches_up_waits_for_the_quota(tmp_path, make_batch, side, listed):
    async with replicated(tmp_path, config=NARROW) as replicas:
        replicas.decide(leader=1)
        await replicas.settled()
        await replicas.lose(2)
        for _ in range(40):
            append(replicas[1], make_batch(b"x" * 100_000))
        await eventually(lambda: replicas[1].partition.high_watermark == 40)
        await replicas.brokers[2].start(NARROW)
        replicas.fenced.discard(2)
        replicas.tell(2)
        name_throttled(replicas, [side], (listed,))
        replicas.tell(1)
        copied = replicas[2].partition.log
        await eventually(lambda: copied.log_end_offset > 0)
        reached = copied.log_end_offset
        await asyncio.sleep(5 * FETCHES.fetch_wait_ms_max / 1000)
        assert copied.log_end_offset == reached < 40, "one fetch is more than the quota of a second"
        for broker in replicas.brokers.values():
            broker.throttles.set_config(FETCHES)
        await replicas.settled()
        assert replicas[1].stored == replicas[2].stored


async def test_replicas_in_sync_never_wait(tmp_path, make_batch):
    async with replicated(tmp_path, config=NARROW) as replicas:
        replicas.decide(leader=1)
        name_throttled(replicas, LISTS)
        for _ in range(20):
            wait = replicas[1].partition.wait_acknowledged(append(replicas[1], make_batch(b"x" * 1000)).last_offset)
            assert wait is not None
            async with asyncio.timeout(5):
                await wait
