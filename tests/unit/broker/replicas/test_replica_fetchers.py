"""Followers copy the leader's log over real sockets: appends, truncation, changes of the leader."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from harness.replicas import FETCHES, eventually, replicated
from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.records.control import EndTransaction
from ottla.records.origin import Origin
from ottla.replication.durability import FlushPolicy
from ottla.wire.errors import ErrorCode, KafkaError


def append(broker, batch, acks=-1):
    return broker.partition.append(batch, origin=Origin.CLIENT, required_acks=acks, now_ms=broker.clock.now_ms())


async def acknowledged(broker, batch):
    """Append with acks=all and wait for the acknowledgement."""
    appended = append(broker, batch)
    wait = broker.partition.wait_acknowledged(appended.last_offset)
    if wait is not None:
        async with asyncio.timeout(10):
            await wait
    return appended


def end(broker, producer_id, epoch, *, committed):
    marker = ProducerMarker(
        producer_id=producer_id,
        producer_epoch=epoch,
        end=EndTransaction(committed=committed, coordinator_epoch=0),
        transaction_version=0,
    )
    return broker.partition.append_marker(marker, broker.clock.now_ms())


async def test_a_follower_has_the_same_bytes_and_acknowledges_them(tmp_path, make_batch):
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1)
        for value in (b"a", b"b", b"c"):
            appended = append(replicas[1], make_batch(value, value))
        wait = replicas[1].partition.wait_acknowledged(appended.last_offset)
        assert wait is not None, "the follower has not fetched yet"
        async with asyncio.timeout(10):
            await wait
        await replicas.settled()
        assert replicas[2].stored == replicas[1].stored != b""
        assert replicas[2].partition.high_watermark == 6


async def test_with_the_policy_always_a_follower_flushes_before_it_acknowledges(tmp_path, make_batch):
    async with replicated(tmp_path, policy=FlushPolicy.ALWAYS) as replicas:
        replicas.decide(leader=1)
        for _ in range(20):
            appended = await acknowledged(replicas[1], make_batch(b"x"))
            assert replicas[2].partition.log.recovery_point > appended.last_offset


async def test_by_default_replicas_on_one_host_flush_before_a_record_is_acknowledged(
    tmp_path: Path, make_batch: Callable[..., bytes]
) -> None:
    async with replicated(tmp_path, brokers=3) as replicas:
        replicas.decide(leader=1)
        for _ in range(5):
            appended = await acknowledged(replicas[1], make_batch(b"x"))
            assert all(replicas[node].partition.log.recovery_point > appended.last_offset for node in (1, 2, 3))


async def test_records_of_a_replaced_leader_are_truncated(tmp_path, make_batch):
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1)
        append(replicas[1], make_batch(b"both"))
        await replicas.settled()
        replicas.decide(leader=2, isr=(2,), told=(2,))
        append(replicas[1], make_batch(b"lost", b"lost"))
        append(replicas[2], make_batch(b"kept"))
        replicas.tell(1)
        await replicas.settled()
        assert replicas[1].stored == replicas[2].stored
        assert b"lost" not in replicas[1].stored
        assert b"kept" in replicas[1].stored
        await eventually(lambda: bool(replicas[2].proposals))
        assert replicas[2].proposals[0][1].isr == (2, 1)


async def test_an_unclean_election_takes_back_what_consumers_could_read(tmp_path, make_batch):
    """Broker 2 was away while broker 1 stored records alone. Then broker 2 leads without them."""
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1)
        await acknowledged(replicas[1], make_batch(b"both"))
        await replicas.settled()
        await replicas.lose(2)
        for _ in range(3):
            await acknowledged(replicas[1], make_batch(b"lost"))
        assert replicas[1].partition.high_watermark == 4
        await replicas.lose(1)
        await replicas.bring_back(2)
        replicas.decide(leader=2, isr=(2,))
        await acknowledged(replicas[2], make_batch(b"kept"))
        await replicas.bring_back(1)
        await replicas.settled()
        assert replicas[1].stored == replicas[2].stored
        assert replicas[1].partition.high_watermark == 2


async def test_epochs_without_records_are_forgotten(tmp_path, make_batch):
    """Leaders that were replaced before their first append leave an epoch behind that no other log has."""
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1)
        await acknowledged(replicas[1], make_batch(b"a"))
        await replicas.settled()
        for leader in (2, 1, 2, 1):
            replicas.decide(leader=leader, told=(leader,))
        replicas.tell(1, 2)
        await acknowledged(replicas[1], make_batch(b"b"))
        await replicas.settled()
        assert [entry.epoch for entry in replicas[2].partition.log.epochs.entries] == [0, 4]


async def test_a_follower_that_was_away_catches_up_and_joins_the_isr(tmp_path, make_batch):
    async with replicated(tmp_path, settings={"log.segment.bytes": "1048576"}) as replicas:
        replicas.decide(leader=1)
        await acknowledged(replicas[1], make_batch(b"both"))
        await replicas.lose(2)
        for _ in range(30):
            append(replicas[1], make_batch(b"x" * 100_000), acks=1)
        await replicas.bring_back(2)
        await eventually(lambda: bool(replicas[1].proposals))
        assert replicas[1].proposals[0][1].isr == (1, 2)
        assert replicas[1].proposals[0][1].broker_epochs == (-1, 102)
        replicas.decide(isr=(1, 2))
        await acknowledged(replicas[1], make_batch(b"last"))
        await replicas.settled()
        assert replicas[1].stored == replicas[2].stored
        assert len(replicas[2].partition.log.segments) > 2


async def test_a_follower_that_stops_fetching_leaves_the_isr(tmp_path, make_batch):
    async with replicated(tmp_path, config=replace(FETCHES, lag_time_ms_max=50)) as replicas:
        replicas.decide(leader=1)
        await acknowledged(replicas[1], make_batch(b"a"))
        await replicas[2].fetchers.stop()
        waiting = replicas[1].partition.wait_acknowledged(append(replicas[1], make_batch(b"b")).last_offset)
        replicas[1].partition.check_followers(replicas[1].clock.now_ms())
        assert not replicas[1].proposals
        await asyncio.sleep(0.06)
        replicas[1].partition.check_followers(replicas[1].clock.now_ms())
        [(_, change)] = replicas[1].proposals
        assert change.isr == (1,)
        assert not waiting.done()
        replicas.decide(isr=(1,))
        await waiting


async def test_a_fenced_follower_does_not_join_the_isr(tmp_path, make_batch):
    async with replicated(tmp_path) as replicas:
        replicas.fenced.add(2)
        replicas.decide(leader=1, isr=(1,))
        await acknowledged(replicas[1], make_batch(b"a"))
        await eventually(lambda: replicas[2].partition.high_watermark == 1)
        assert not replicas[1].proposals
        replicas.fenced.clear()
        replicas.tell(1)
        await eventually(lambda: bool(replicas[1].proposals))


async def test_a_follower_continues_where_the_leaders_log_begins(tmp_path, make_batch):
    """DeleteRecords has moved the start of the leader's log into a batch, above the end of the follower's log."""
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1)
        await acknowledged(replicas[1], make_batch(b"a"))
        await replicas.lose(2)
        await acknowledged(replicas[1], make_batch(b"b", b"c"))
        await acknowledged(replicas[1], make_batch(b"d", b"e", b"f"))
        replicas[1].partition.delete_records_before(4)
        await replicas.bring_back(2)
        await replicas.settled()
        log = replicas[2].partition.log
        assert (log.log_start_offset, log.log_end_offset, log.segments[0].base_offset) == (4, 6, 3)
        replicas[1].partition.delete_records_before(-1)
        await eventually(lambda: log.log_start_offset == 6)


async def test_metadata_may_reach_the_follower_first(tmp_path, make_batch):
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1, told=(2,))
        await asyncio.sleep(0.05)
        replicas.tell(1)
        await acknowledged(replicas[1], make_batch(b"a"))
        replicas.decide(leader=1, told=(2,))
        append(replicas[1], make_batch(b"b"))
        await asyncio.sleep(0.05)
        replicas.tell(1)
        await replicas.settled()
        assert replicas[2].partition.high_watermark == 2


async def test_requests_that_wait_are_refused_when_the_leader_moves(tmp_path, make_batch):
    async with replicated(tmp_path) as replicas:
        replicas.decide(leader=1)
        await replicas[2].fetchers.stop()
        waiting = replicas[1].partition.wait_acknowledged(append(replicas[1], make_batch(b"a")).last_offset)
        replicas.decide(leader=2)
        with pytest.raises(KafkaError) as caught:
            await waiting
        assert caught.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert replicas[1].partition.wait_flushed() is None


@pytest.mark.slow
async def test_producers_and_transactions_survive_moves_of_the_leader(tmp_path, make_batch):
    """An idempotent producer and transactions go on with each new leader, and all logs have the same indexes."""
    async with replicated(tmp_path, brokers=3) as replicas:
        for turn in range(12):
            leader = turn % 3 + 1
            replicas.decide(leader=leader)
            broker = replicas[leader]
            plain = make_batch(b"p", b"q", producer=(7, 0, 2 * turn))
            again = make_batch(b"p", b"q", producer=(7, 0, 2 * turn))
            first = await acknowledged(broker, plain)
            await replicas.settled()
            replicas.decide(leader=leader % 3 + 1)
            broker = replicas[leader % 3 + 1]
            repeated = append(broker, again)
            assert repeated.duplicate
            assert repeated.base_offset == first.base_offset
            await acknowledged(broker, make_batch(b"t", producer=(8, 0, turn), transactional=True))
            opened = broker.partition.last_stable_offset
            assert opened == broker.partition.high_watermark - 1
            await replicas.settled()
            replicas.decide(leader=leader)
            replicas[leader].partition.log.roll(0)
            end(replicas[leader], 8, 0, committed=turn % 2 == 0)
            await replicas.settled()
        logs = [replicas[node_id].partition for node_id in (1, 2, 3)]
        assert len({replicas[node_id].stored for node_id in (1, 2, 3)}) == 1
        aborted = [log.log.aborted_transactions(0, log.high_watermark) for log in logs]
        assert len(aborted[0]) == 6
        assert aborted[0] == aborted[1] == aborted[2]
        assert {log.last_stable_offset for log in logs} == {logs[0].high_watermark}
