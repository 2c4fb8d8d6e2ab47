"""Share fetches on a node: waiting, locks, sessions, and the start of the log."""

import asyncio
import time
from pathlib import Path

import pytest

from harness.share_delivery import work_queue
from harness.share_requests import ACCEPT, RELEASE, RENEW, partitions_of
from harness.tiering import FIRST_MS, TIERED, TOPIC, eventually, value_of
from ottla.broker.shares.delivery.fetch import ShareFetch
from ottla.records.builder import build_batch
from ottla.records.reader import read_all_records
from ottla.records.validate import Origin
from ottla.wire.errors import KafkaError

pytestmark = pytest.mark.slow


def append(queue, partition, size):
    batch = memoryview(bytearray(build_batch([(FIRST_MS, None, b"job")] * size)))
    queue.leader.partitions.get(TOPIC, partition).append(batch, origin=Origin.CLIENT, required_acks=1, now_ms=FIRST_MS)


async def member_with_backlogs(queue):
    """Return a member whose session has two loaded partitions, with ten records each."""
    member = await queue.member()
    await member.fetch(partitions=range(2), max_wait_ms=0)
    await eventually(lambda: all(led.stored.checked() for led in queue.leader._shares.delivery.partitions))
    for partition in range(2):
        append(queue, partition, 10)
    await eventually(lambda: all(led.partition.high_watermark for led in queue.leader._shares.delivery.partitions))
    return member


def end_trust(queue):
    for led in queue.leader._shares.delivery.partitions:
        led.stored._trusted_until = 0.0


async def test_a_response_has_only_the_batches_of_its_acquired_records(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(3, 400, 3, 3)
        member = await queue.member()
        assert await member.fetch(max_records=1) == [(0, 2, 1)]
        assert await member.fetch((0, 2, ACCEPT), max_records=401) == [(3, 405, 1)]
        (partition,) = partitions_of(member.response)
        assert [record.value for record in read_all_records(partition.records)] == list(map(value_of, range(3, 406)))
        assert await queue.stored() == (3, 0)
        assert queue.metric("locked_records") == 403
        assert queue.metric("acquired_records_total") == 406
        assert queue.metric("acknowledged_records_total") == 3


async def test_each_new_record_wakes_only_the_fetch_that_has_waited_longest(tmp_path, monkeypatch):
    async with work_queue(tmp_path) as queue:
        fetches = [await queue.waiting(await queue.member()) for _ in range(8)]
        attempts = []
        attempt = ShareFetch.attempt
        monkeypatch.setattr(ShareFetch, "attempt", lambda fetch: attempts.append(attempt(fetch)))
        for offset, fetch in enumerate(fetches):
            await queue.produce(1)
            assert await fetch == [(offset, offset, 1)]
        assert len(attempts) == len(fetches)
        assert not queue.cluster.replica().data_waiters


async def test_a_fetch_that_waits_for_min_bytes_locks_no_record(tmp_path):
    async with work_queue(tmp_path) as queue:
        fetch = await queue.waiting(await queue.member(), min_bytes=1000)
        await queue.produce(1)
        assert queue.metric("locked_records") == 0
        await queue.produce(10)
        assert await fetch == [(0, 10, 1)]


async def test_partitions_with_a_backlog_take_turns_and_a_last_attempt_is_alone_in_its_response(tmp_path):
    async with work_queue(tmp_path, {"share.delivery.count.limit": "2"}, partitions=3) as queue:
        member = await queue.member()
        await member.fetch(partitions=range(3), max_wait_ms=0)
        await eventually(lambda: all(led.stored.checked() for led in queue.leader._shares.delivery.partitions))
        for partition in range(3):
            append(queue, partition, 10)
        for turn in range(6):
            await member.fetch(max_records=1, share_acquire_mode=1)
            assert [data.partition_index for data in partitions_of(member.response)] == [turn % 3]
        await member.acknowledge((0, 1, RELEASE), partition=1)
        assert await member.fetch() == [(2, 9, 1), (2, 9, 1)]
        append(queue, 2, 10)
        assert await member.fetch() == [(0, 0, 2)]


async def test_a_fetch_at_the_limit_of_locks_continues_after_an_acknowledgement_or_a_higher_limit(tmp_path):
    async with work_queue(tmp_path, {"share.partition.max.record.locks": "100"}) as queue:
        await queue.produce(100, 100, 100)
        first, second = await queue.member(), await queue.member()
        assert await first.fetch() == [(0, 99, 1)]
        fetch = await queue.waiting(second)
        # Only the locks count, not the distance from the first of them.
        await first.acknowledge((1, 10, ACCEPT), (11, 99, RENEW), is_renew_ack=True)
        assert await fetch == [(100, 149, 1)]
        fetch = await queue.waiting(await queue.member())
        await queue.configure({"share.partition.max.record.locks": "210"})
        assert await fetch == [(150, 219, 1)]


@pytest.mark.parametrize(("batches", "each"), [([(0, 60)], 10), ([(0, 3), (1, 3)], 1), ([(1, 1000)], 20)])
async def test_a_burst_is_divided_among_the_members(tmp_path: Path, batches: list[tuple[int, int]], each: int) -> None:
    async with work_queue(tmp_path, {"share.partition.max.record.locks": "120"}, partitions=2) as queue:
        members = [await queue.member() for _ in range(6)]
        for member in members:
            await member.fetch(partitions=range(2), max_wait_ms=0)
        led = list(queue.leader._shares.delivery.partitions)
        await eventually(lambda: all(own.stored.checked() for own in led))
        for partition, size in batches:
            append(queue, partition, size)
        await eventually(lambda: sum(own.partition.high_watermark for own in led) == sum(dict(batches).values()))
        for member in members:
            assert sum(last - first + 1 for first, last, _ in await member.fetch()) == each


async def test_a_lock_that_expires_while_the_leader_is_cut_off_costs_no_delivery(tmp_path: Path) -> None:
    async with work_queue(tmp_path) as queue:
        await queue.produce(1)
        member = await queue.member()
        await member.fetch()
        await queue.configure({"share.record.lock.duration.ms": "1000"})
        await member.acknowledge((0, 0, RENEW), is_renew_ack=True)
        queue.led.partition.set_self_fenced(True)
        await eventually(lambda: queue.metric("locked_records") == 0)
        queue.led.partition.set_self_fenced(False)
        assert await member.fetch() == [(0, 0, 1)]


async def test_a_lock_expires_by_the_duration_at_its_last_renewal(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(2)
        slow, other = await queue.member(), await queue.member()
        await slow.fetch()
        await queue.configure({"share.record.lock.duration.ms": "1000"})
        await slow.acknowledge((1, 1, RENEW), is_renew_ack=True)
        assert slow.response.acquisition_lock_timeout_ms == 1000
        assert await other.fetch() == [(1, 1, 2)]
        with pytest.raises(KafkaError, match="INVALID_RECORD_STATE"):
            await slow.acknowledge((0, 1, ACCEPT))
        await slow.acknowledge((0, 0, ACCEPT))


async def test_a_disconnect_releases_the_records_and_the_session_and_ends_the_waiting_fetch(tmp_path):
    limits = {"group.share.max.share.sessions": "2", "group.share.max.size": "2"}
    async with work_queue(tmp_path, broker=limits) as queue:
        await queue.produce(5)
        lost, other, third = [await queue.member() for _ in range(3)]
        await lost.fetch()
        abandoned = await queue.waiting(lost)
        fetch = await queue.waiting(other)
        with pytest.raises(KafkaError, match="SHARE_SESSION_LIMIT_REACHED"):
            await third.fetch(share_session_epoch=0, max_wait_ms=1)
        lost.peer.close()
        await asyncio.gather(abandoned, return_exceptions=True)
        assert await fetch == [(0, 4, 2)]
        await other.acknowledge((0, 1, ACCEPT), share_session_epoch=-1)
        assert queue.metric("sessions") == 0
        assert await third.fetch() == [(2, 4, 2)]


async def test_a_stopping_broker_does_not_deliver_the_records_of_the_connections_that_it_closes(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(5)
        busy, idle = await queue.member(), await queue.member()
        assert await busy.fetch() == [(0, 4, 1)]
        fetch = await queue.waiting(idle)
        await queue.restart()
        with pytest.raises(ConnectionError):
            await fetch
        assert await (await queue.member()).fetch() == [(0, 4, 1)]


async def test_the_end_of_a_replaced_connection_does_not_close_the_new_session(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(5)
        old, new = await queue.member(), await queue.member()
        await old.fetch(member_id="same")
        await old.fetch(member_id="witness", share_session_epoch=0, max_wait_ms=0)
        assert await new.fetch(member_id="same", max_wait_ms=0) == []
        old.peer.close()
        await eventually(lambda: queue.metric("sessions") < 2)
        await new.acknowledge((0, 4, ACCEPT), member_id="same")


async def test_deleted_records_are_passed_even_if_they_fill_the_limit_of_locks(tmp_path):
    async with work_queue(tmp_path, {"share.partition.max.record.locks": "100"}) as queue:
        await queue.produce(100, 10)
        member = await queue.member()
        await member.fetch()
        queue.cluster.replica().delete_records_before(104)
        assert await member.fetch() == [(104, 109, 1)]
        await member.acknowledge((0, 99, RELEASE))
        assert await queue.stored() == (104, 0)


@pytest.mark.parametrize("topic", [{}, TIERED], ids=["local", "tiered"])
async def test_auto_offset_reset(tmp_path, topic):
    async with work_queue(tmp_path, topic=topic) as queue:
        for days in range(20, 0, -1):
            await queue.cluster.produce(build_batch([(int(time.time() - days * 86400) * 1000, None, bytes(100))]))
        if topic:
            await queue.cluster.wait_tiered()
        queue.cluster.replica().delete_records_before(2)
        expected = {"earliest": 2, "latest": 20, "by_duration:P15DT12H": 5, "by_duration:PT1.5S": 20}
        expected["by_duration:P99999999999D"] = 2
        for epoch, (strategy, offset) in enumerate(expected.items(), start=2):
            await queue.configure({"share.auto.offset.reset": strategy})
            await queue.persister.initialize(queue.key, state_epoch=epoch, start_offset=-1)
            await (await queue.member()).fetch(max_wait_ms=0)
            await queue.wait_stored(offset)


async def test_a_waiting_fetch_learns_that_its_topic_is_deleted(tmp_path):
    async with work_queue(tmp_path) as queue:
        shares = queue.leader._shares
        fetch = await queue.waiting(await queue.member())
        await queue.admin.delete_topics([TOPIC])
        with pytest.raises(KafkaError, match="UNKNOWN_TOPIC"):
            await fetch
        assert not list(shares.delivery.partitions)


@pytest.mark.parametrize("max_wait_ms", [0, 10_000])
async def test_partitions_take_turns_although_each_job_outlasts_the_trust_in_their_state(
    tmp_path, monkeypatch, max_wait_ms
):
    monkeypatch.setattr("ottla.broker.shares.delivery.fetch.REFRESH_WAIT_MS", 60_000)
    async with work_queue(tmp_path, partitions=2, broker={"broker.session.timeout.ms": "600000"}) as queue:
        member = await member_with_backlogs(queue)
        served = []
        for _ in range(4):
            ((offset, _, _),) = await member.fetch(max_records=1, share_acquire_mode=1, max_wait_ms=max_wait_ms)
            served += [data.partition_index for data in partitions_of(member.response)]
            end_trust(queue)
            await member.acknowledge((offset, offset, ACCEPT), partition=served[-1])
        assert served == [0, 1, 0, 1]


async def test_a_silent_coordinator_of_one_partition_does_not_stop_the_others(tmp_path, monkeypatch):
    async with work_queue(tmp_path, partitions=2) as queue:
        member = await member_with_backlogs(queue)
        read = queue.persister.read
        monkeypatch.setattr(
            queue.persister, "read", lambda key, **epoch: read(key, **epoch) if key.partition else asyncio.Future()
        )
        end_trust(queue)
        assert await member.fetch() == [(0, 9, 1)]
