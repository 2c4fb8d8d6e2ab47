"""The leader of a share partition through failed writes, resets, restarts and changes of leadership."""

import asyncio

import pytest

from harness.share_delivery import work_queue
from harness.share_requests import ACCEPT, RELEASE, partitions_of
from harness.tiering import PARTITION, eventually
from ottla.broker.shares.delivery import led_partitions, stored_ledger
from ottla.shares.state import DeliveryState, StateBatch, StateUpdate
from ottla.wire.errors import ErrorCode, KafkaError

pytestmark = pytest.mark.slow


class HeldWrites:
    """Holds each write of a persister until the test decides its outcome."""

    def __init__(self, persister):
        self.outcomes = asyncio.Queue()
        self.count = 0
        self._write = persister.write
        persister.write = self.write

    async def write(self, key, update):
        self.count += 1
        outcome = await self.outcomes.get()
        if outcome != "lost":
            await self._write(key, update)
        if outcome != "committed":
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)


async def test_acknowledgements_wait_for_their_own_write_and_share_it(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(1, 1, 1)
        members = [await queue.member() for _ in range(3)]
        for member in members:
            await member.fetch(max_records=1)
        writes = HeldWrites(queue.persister)
        first = asyncio.create_task(members[0].acknowledge((0, 0, ACCEPT)))
        await eventually(lambda: writes.count)
        later = [asyncio.create_task(members[n].acknowledge((n, n, ACCEPT))) for n in (1, 2)]
        await eventually(lambda: queue.metric("locked_records") == 0)
        assert not first.done()
        writes.outcomes.put_nowait("committed")
        await first
        await queue.produce(1)
        assert not any(acknowledgement.done() for acknowledgement in later)
        writes.outcomes.put_nowait("committed")
        await asyncio.gather(*later)
        assert await queue.stored() == (3, 0)


@pytest.mark.parametrize("outcome", ["lost", "unanswered"])
async def test_a_failed_write_is_reported_and_repeated_and_pauses_the_delivery(tmp_path, outcome):
    async with work_queue(tmp_path) as queue:
        await queue.produce(4, 4)
        member = await queue.member()
        await member.fetch(max_records=1)
        writes = HeldWrites(queue.persister)
        writes.outcomes.put_nowait(outcome)
        with pytest.raises(KafkaError, match="COORDINATOR_NOT_AVAILABLE"):
            await member.acknowledge((1, 3, ACCEPT, RELEASE, ACCEPT))
        assert await member.fetch(max_wait_ms=0) == []
        assert queue.metric("failing_partitions") == 1
        writes.outcomes.put_nowait("committed")
        assert await member.fetch() == [(2, 2, 2), (4, 7, 1)]
        assert await queue.stored() == (0, 2)


async def test_latest_is_applied_once_so_a_restart_skips_no_record(tmp_path):
    async with work_queue(tmp_path, start_offset=-1) as queue:
        await queue.produce(3)
        await (await queue.member()).fetch(max_wait_ms=0)
        await eventually(queue.led.stored.checked)
        await queue.produce(2)
        await queue.restart()
        assert await (await queue.member()).fetch() == [(3, 4, 1)]


async def test_a_restart_of_the_broker_does_not_use_up_the_last_attempt(tmp_path):
    async with work_queue(tmp_path, {"share.delivery.count.limit": "2"}) as queue:
        await queue.produce(2)
        member = await queue.member()
        await member.fetch()
        assert await member.fetch((0, 1, RELEASE)) == [(0, 0, 2)]
        await queue.restart()
        assert await (await queue.member()).fetch() == [(0, 0, 2)]


@pytest.mark.parametrize("state_epoch", [1, 2], ids=["recreated", "altered"])
@pytest.mark.parametrize("same_session", [False, True])
async def test_the_cached_state_does_not_outlive_a_reset(tmp_path, monkeypatch, state_epoch, same_session):
    monkeypatch.setattr(stored_ledger, "TRUST_SECONDS", 3600)
    async with work_queue(tmp_path, broker={"broker.session.timeout.ms": "600000"}) as queue:
        await queue.produce(5)
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((0, 0, RELEASE), (1, 4, ACCEPT))
        await queue.persister.delete(queue.key)
        await queue.persister.initialize(queue.key, state_epoch=state_epoch, start_offset=0)
        if same_session:
            queue.led.stored._trusted_until -= stored_ledger.TRUST_SECONDS
        else:
            member = await queue.member()
        # A second member gets half of the records.
        assert await member.fetch() == [(0, 4 if same_session else 2, 1)]


async def test_an_acknowledgement_from_before_a_reset_is_refused(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(5)
        member = await queue.member()
        await member.fetch()
        await queue.persister.initialize(queue.key, state_epoch=2, start_offset=1)
        with pytest.raises(KafkaError):
            await member.acknowledge((0, 4, ACCEPT))
        assert await member.fetch() == [(1, 4, 1)]


@pytest.mark.parametrize(("start_offset", "expected"), [(1, [(1, 1, 1), (4, 13, 1)]), (8, [(4, 13, 1)])])
async def test_offsets_that_the_log_has_lost_are_delivered_when_they_are_used_again(tmp_path, start_offset, expected):
    async with work_queue(tmp_path) as queue:
        await queue.produce(4)
        accepted = (StateBatch(start_offset + 1, 10, DeliveryState.ACKNOWLEDGED, 1),)
        update = StateUpdate(
            state_epoch=1, leader_epoch=0, start_offset=start_offset, delivery_complete_count=9, batches=accepted
        )
        await queue.persister.write(queue.key, update)
        await (await queue.member()).fetch(max_wait_ms=0)
        await eventually(queue.led.stored.checked)
        await queue.produce(10)
        await queue.restart()
        assert await (await queue.member()).fetch() == expected


async def test_a_self_fenced_leader_refuses_members_and_keeps_their_locks(tmp_path):
    async with work_queue(tmp_path) as queue:
        await queue.produce(2)
        member = await queue.member()
        await member.fetch()
        fetch = await queue.waiting(await queue.member())
        queue.cluster.replica().set_self_fenced(True)
        for request in (fetch, member.acknowledge((0, 1, ACCEPT))):
            with pytest.raises(KafkaError, match="NOT_LEADER"):
                await request
        queue.cluster.replica().set_self_fenced(False)
        await member.acknowledge((0, 1, ACCEPT))


async def test_only_a_share_partition_without_locks_is_unloaded(tmp_path, monkeypatch):
    monkeypatch.setattr(led_partitions, "IDLE_SECONDS", 0.02)
    async with work_queue(tmp_path) as queue:
        await queue.produce(2)
        member = await queue.member()
        await member.fetch()
        await asyncio.sleep(5 * led_partitions.IDLE_SECONDS)
        await member.acknowledge((0, 1, RELEASE, ACCEPT))
        await asyncio.sleep(5 * led_partitions.IDLE_SECONDS)
        assert queue.led is not None, "it measures for how long its member has had a backlog"
        await member.acknowledge(share_session_epoch=-1)
        await eventually(lambda: queue.led is None)
        assert await (await queue.member()).fetch() == [(0, 0, 2)]


async def test_a_former_leader_names_the_new_one_which_continues_from_the_confirmed_state(tmp_path):
    async with work_queue(tmp_path, nodes=2) as queue:
        await queue.produce(4)
        member = await queue.member()
        await member.fetch()
        await member.acknowledge((1, 2, ACCEPT))
        fetch = await queue.waiting(member)
        (successor,) = set(queue.cluster.nodes) - {queue.cluster.leader_id()}
        await queue.admin.alter_reassignments({PARTITION: [successor]})
        for request in (fetch, member.acknowledge((0, 0, ACCEPT))):
            with pytest.raises(KafkaError, match="NOT_LEADER"):
                await request
            assert partitions_of(member.response)[0].current_leader.leader_id == successor
            assert [node.node_id for node in member.response.node_endpoints] == [successor]
        await eventually(
            lambda: queue.cluster.leader_id() == successor and queue.cluster.replica(successor).high_watermark
        )
        assert await (await queue.member()).fetch() == [(0, 0, 1), (3, 3, 1)]
