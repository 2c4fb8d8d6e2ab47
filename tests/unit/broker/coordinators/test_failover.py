"""Coordinators after a change of leader: the new one continues from the replicated log, the old one stops at once."""

import asyncio
import gc
import weakref

import pytest

from harness.coordinating import Cluster
from harness.transacting import add, described, end, init, markers, settled
from ottla.broker.coordinators.machine_driver import BatchProducer
from ottla.groups.commands import CommitOffsets, FetchOffsets, Heartbeat, Join, OffsetToCommit, Sync
from ottla.model import TopicPartition, Uuid
from ottla.model.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from ottla.runtime.clock import ManualClock
from ottla.transactions.transaction import TransactionState
from ottla.wire.errors import ErrorCode, KafkaError

SESSION_MS = 6000


@pytest.fixture
def run(tmp_path):
    """Run a test with two brokers. The first one coordinates groups and transactions, the second one leads the data."""

    def start(body, *, configs=None, **settings):
        async def main():
            settings.setdefault("group_initial_rebalance_delay_ms", "0")
            async with asyncio.timeout(30), Cluster(tmp_path, **settings) as cluster:
                cluster.create(TRANSACTION_STATE, 1, **(configs or {}))
                cluster.create(CONSUMER_OFFSETS, 1, **(configs or {}))
                cluster.create("orders", 2)
                await body(cluster)

        asyncio.run(main())

    return start


async def commit(broker, offset, group="g", **member):
    command = CommitOffsets(
        group_id=group, topics=(("orders", Uuid.ZERO, (OffsetToCommit(partition=0, offset=offset),)),), **member
    )
    result = await broker.groups.ask(group, lambda shard, now_ms, _token: shard.commit_offsets(command, now_ms))
    return result.topics[0][2][0][1]


async def committed(broker, group="g"):
    wanted = FetchOffsets(group_id=group, topics=(("orders", Uuid.ZERO, (0,)),))
    found = await broker.groups.ask(group, lambda shard, _now, _token: shard.fetch_offsets(wanted))
    return found.topics[0][2][0].offset


def join(broker, member_id="", group="g"):
    command = Join(
        group_id=group,
        member_id=member_id,
        group_instance_id=None,
        client_id="c",
        client_host="/127.0.0.1",
        protocol_type="consumer",
        protocols=(("range", b"m"),),
        session_timeout_ms=SESSION_MS,
        rebalance_timeout_ms=60_000,
        requires_known_member_id=False,
    )
    return broker.groups.ask(group, lambda shard, now_ms, token: shard.join(command, now_ms, token))


async def member(broker, group="g"):
    """A stable group of one."""
    joined = await join(broker, group=group)
    command = Sync(
        group_id=group,
        generation=joined.generation,
        member_id=joined.member_id,
        assignments=((joined.member_id, b"all"),),
    )
    await broker.groups.ask(group, lambda shard, now_ms, token: shard.sync(command, now_ms, token))
    return joined


async def beat(broker, joined, group="g"):
    command = Heartbeat(group_id=group, generation=joined.generation, member_id=joined.member_id)
    return await broker.groups.ask(group, lambda shard, now_ms, _token: shard.heartbeat(command, now_ms))


async def loaded(asked):
    """The answer of a coordinator that may still load its log."""
    while True:
        try:
            return await asked()
        except KafkaError as error:
            if error.code is not ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
                raise
            await asyncio.sleep(0.001)


async def code_of(awaitable):
    try:
        await awaitable
    except KafkaError as error:
        return error.code
    return ErrorCode.NONE


# -- groups


def test_offsets_move_with_their_partition_and_back(run):
    async def body(cluster):
        first, second = cluster[1], cluster[2]
        await commit(first, 5)
        cluster.lead(CONSUMER_OFFSETS, 2)
        assert await code_of(committed(first)) is ErrorCode.NOT_COORDINATOR
        assert await code_of(committed(second)) is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        assert await loaded(lambda: committed(second)) == 5
        await commit(second, 6)
        cluster.lead(CONSUMER_OFFSETS, 1)
        assert await loaded(lambda: committed(first)) == 6

    run(body)


def test_members_go_on_with_their_heartbeats(run):
    async def body(cluster):
        joined = await member(cluster[1])
        cluster.lead(CONSUMER_OFFSETS, 2)
        assert await loaded(lambda: beat(cluster[2], joined)) is ErrorCode.NONE
        own = {"member_id": joined.member_id, "generation_or_epoch": joined.generation}
        assert await commit(cluster[2], 7, **own) is ErrorCode.NONE

    run(body)


def test_sessions_start_anew_at_the_new_coordinator(run):
    clock = ManualClock()

    async def body(cluster):
        joined = await member(cluster[1])
        clock.advance(SESSION_MS - 1)
        cluster.lead(CONSUMER_OFFSETS, 2)
        await loaded(lambda: committed(cluster[2]))
        clock.advance(SESSION_MS - 1)
        cluster[2].groups.topic.driver(0).run_deadlines()
        assert await beat(cluster[2], joined) is ErrorCode.NONE
        clock.advance(SESSION_MS + 1)
        cluster[2].groups.topic.driver(0).run_deadlines()
        assert await beat(cluster[2], joined) is ErrorCode.UNKNOWN_MEMBER_ID

    run(body, clock=clock)


def test_a_waiting_join_is_sent_to_the_new_coordinator(run):
    async def body(cluster):
        await member(cluster[1])
        waiting = asyncio.create_task(join(cluster[1]))
        await asyncio.sleep(0.01)
        assert not waiting.done()
        cluster.lead(CONSUMER_OFFSETS, 2)
        assert await code_of(waiting) is ErrorCode.NOT_COORDINATOR

    run(body)


def test_a_commit_that_is_not_replicated_is_no_success_and_is_gone(run):
    async def body(cluster):
        await commit(cluster[1], 5)
        cluster.replicating = False
        waiting = asyncio.create_task(commit(cluster[1], 6))
        reading = asyncio.create_task(committed(cluster[1]))
        await asyncio.sleep(0.01)
        assert not waiting.done()
        assert not reading.done(), "nobody may see what can be lost"
        cluster.lead(CONSUMER_OFFSETS, 2)
        assert await code_of(waiting) is ErrorCode.NOT_COORDINATOR
        assert await code_of(reading) is ErrorCode.NOT_COORDINATOR
        cluster.replicating = True
        cluster.replicate()  # The old leader truncates its log.
        assert await loaded(lambda: committed(cluster[2])) == 5
        cluster.lead(CONSUMER_OFFSETS, 1)
        assert await loaded(lambda: committed(cluster[1])) == 5

    run(body)


def test_a_new_coordinator_answers_when_the_records_of_the_old_one_are_committed(run):
    async def body(cluster):
        await commit(cluster[1], 5)
        cluster.replicating = False
        waiting = asyncio.create_task(commit(cluster[1], 6))
        await asyncio.sleep(0.01)
        cluster.replicate(acknowledge=False)
        cluster.lead(CONSUMER_OFFSETS, 2)
        assert await code_of(waiting) is ErrorCode.NOT_COORDINATOR
        reading = asyncio.create_task(loaded(lambda: committed(cluster[2])))
        await asyncio.sleep(0.05)
        assert not reading.done()
        cluster.replicating = True
        assert await reading == 6

    run(body)


def test_slow_replicas_make_a_commit_fail_in_time(run):
    async def body(cluster):
        cluster.replicating = False
        assert await code_of(commit(cluster[1], 6)) is ErrorCode.COORDINATOR_NOT_AVAILABLE
        cluster.replicating = True
        assert await committed(cluster[1]) == 6, "which may still be stored, as in Apache Kafka"

    run(body, offsets_commit_timeout_ms="50")


def test_too_few_replicas_refuse_commits_and_transactions(run):
    async def body(cluster):
        await commit(cluster[1], 5)
        for topic in (CONSUMER_OFFSETS, TRANSACTION_STATE):
            cluster.lead(topic, 1, isr=(1,))
        assert await code_of(commit(cluster[1], 6)) is ErrorCode.COORDINATOR_NOT_AVAILABLE
        assert await code_of(init(cluster[1])) is ErrorCode.COORDINATOR_NOT_AVAILABLE
        assert await committed(cluster[1]) == 5
        for topic in (CONSUMER_OFFSETS, TRANSACTION_STATE):
            cluster.lead(topic, 1, isr=(1, 2))
        await commit(cluster[1], 6)
        assert (await init(cluster[1])).producer_epoch == 0

    run(body, configs={"min_insync_replicas": "2"})


def test_a_shard_leaves_no_memory_behind(run):
    async def body(cluster):
        await commit(cluster[1], 5)
        await init(cluster[1])
        shards = [
            weakref.ref(coordinator.topic.driver(0)) for coordinator in (cluster[1].groups, cluster[1].transactions)
        ]
        cluster.lead(CONSUMER_OFFSETS, 2)
        cluster.lead(TRANSACTION_STATE, 2)
        await asyncio.sleep(0)
        gc.collect()
        assert [shard() for shard in shards] == [None, None]

    run(body)


# -- transactions


def test_a_decided_transaction_is_ended_by_the_next_coordinator(run):
    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner)
        cluster.lead("orders", -1)
        await end(cluster[1], owner)
        await asyncio.sleep(0.06)
        cluster.lead(TRANSACTION_STATE, 2)
        assert (await loaded(lambda: described(cluster[2]))).state is TransactionState.PREPARE_COMMIT
        cluster.lead("orders", 2)
        assert await settled(cluster[2]) is TransactionState.COMPLETE_COMMIT
        await asyncio.sleep(1.1)
        assert len(markers(cluster[2])) == 1, "the old coordinator sends none"

    run(body)


def test_a_decision_that_is_not_replicated_is_neither_answered_nor_carried_out(run):
    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner)
        cluster.replicating = False
        ending = asyncio.create_task(end(cluster[1], owner))
        await asyncio.sleep(0.01)
        cluster.lead(TRANSACTION_STATE, 2)
        assert await code_of(ending) is ErrorCode.NOT_COORDINATOR
        cluster.replicating = True
        assert (await loaded(lambda: described(cluster[2]))).state is TransactionState.ONGOING
        assert markers(cluster[2]) == []
        await end(cluster[2], owner, commit=False)
        assert await settled(cluster[2]) is TransactionState.COMPLETE_ABORT

    run(body)


def test_producers_stay_fenced(run):
    async def body(cluster):
        old = await init(cluster[1])
        new = await init(cluster[1])
        cluster.lead(TRANSACTION_STATE, 2)
        assert await loaded(lambda: code_of_add(cluster[2], old)) is ErrorCode.PRODUCER_FENCED
        assert await code_of(add(cluster[2], new)) is ErrorCode.NONE
        await end(cluster[2], new)
        await settled(cluster[2])
        last = await init(cluster[2])
        assert (last.producer_id, last.producer_epoch) == (new.producer_id, new.producer_epoch + 1)

    async def code_of_add(broker, owner):
        code = await code_of(add(broker, owner))
        if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            raise KafkaError(code)
        return code

    run(body)


def test_offsets_of_a_transaction_are_committed_by_the_next_coordinator_of_the_group(run):
    async def body(cluster):
        first, second = cluster[1], cluster[2]
        owner = await init(first)
        await add(first, owner, TopicPartition(CONSUMER_OFFSETS, 0))
        guard = first.partitions.get(CONSUMER_OFFSETS, 0).start_verification(
            (owner.producer_id, owner.producer_epoch, -1), first.clock.now_ms(), adds_partition=False
        )
        command = CommitOffsets(
            group_id="g",
            topics=(("orders", Uuid.ZERO, (OffsetToCommit(partition=0, offset=5),)),),
            producer_id=owner.producer_id,
        )
        await first.groups.ask(
            "g",
            lambda shard, now_ms, _token: shard.commit_transactional_offsets(command, now_ms),
            producer=BatchProducer(owner.producer_id, owner.producer_epoch, guard),
        )
        cluster.lead(CONSUMER_OFFSETS, 2)
        assert await loaded(lambda: committed(second)) == -1
        await end(first, owner)
        assert await settled(first) is TransactionState.COMPLETE_COMMIT
        assert await committed(second) == 5

    run(body)
