"""Transactions over several brokers: the coordinator, the partitions and the offsets are on different ones."""

import asyncio

import pytest

from harness.coordinating import Cluster
from harness.transacting import DATA, add, described, end, init, markers, settled
from ottla.broker.coordinators.transaction.verification import Asking
from ottla.model import TopicPartition
from ottla.model.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from ottla.transactions.transaction import TransactionState
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode


@pytest.fixture
def run(tmp_path):
    """Run a test with two brokers: 1 coordinates the transactions, 2 leads the data and coordinates the groups."""

    def start(body, **settings):
        async def main():
            async with asyncio.timeout(30), Cluster(tmp_path, **settings) as cluster:
                cluster.create(TRANSACTION_STATE, 1)
                cluster.create(CONSUMER_OFFSETS, 2)
                cluster.create("orders", 2, 1)
                await body(cluster)

        asyncio.run(main())

    return start


async def ask(broker, owner, *places, asking=Asking.ABORTABLE_ERROR, name="tx"):
    return await broker.verification.ask(name, (owner.producer_id, owner.producer_epoch), places or (DATA,), asking)


def test_markers_reach_the_leaders_on_other_brokers(run):
    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner, DATA, TopicPartition("orders", 1), TopicPartition(CONSUMER_OFFSETS, 0))
        await end(cluster[1], owner)
        assert await settled(cluster[1]) is TransactionState.COMPLETE_COMMIT
        assert [header.producer_id for header in markers(cluster[2])] == [owner.producer_id]
        assert len(markers(cluster[1], TopicPartition("orders", 1))) == 1
        assert len(markers(cluster[2], TopicPartition(CONSUMER_OFFSETS, 0))) == 1
        assert cluster[2].served.count(ApiKey.WRITE_TXN_MARKERS) == 1

    run(body)


def test_transactions_that_end_together_share_a_request(run):
    async def body(cluster):
        names = [f"tx{number}" for number in range(20)]
        owners = {name: await init(cluster[1], name) for name in names}
        await asyncio.gather(*(add(cluster[1], owner, name=name) for name, owner in owners.items()))
        await asyncio.gather(*(end(cluster[1], owner, name=name) for name, owner in owners.items()))
        states = [await settled(cluster[1], name) for name in names]
        assert set(states) == {TransactionState.COMPLETE_COMMIT}
        assert len(markers(cluster[2])) == len(names)
        assert cluster[2].served.count(ApiKey.WRITE_TXN_MARKERS) <= 3

    run(body)


def test_a_broker_that_cannot_be_reached_gets_its_markers_later(run):
    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner)
        await cluster[2].server.listener.stop(0.1)
        await end(cluster[1], owner)
        await asyncio.sleep(0.1)
        assert (await described(cluster[1])).state is TransactionState.PREPARE_COMMIT
        cluster[2].listen()
        cluster.register(2)
        assert await settled(cluster[1]) is TransactionState.COMPLETE_COMMIT

    run(body)


def test_a_marker_follows_its_partition_to_the_new_leader(run):
    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner)
        cluster.lead("orders", -1)
        await end(cluster[1], owner)
        await asyncio.sleep(0.06)
        assert (await described(cluster[1])).state is TransactionState.PREPARE_COMMIT
        cluster.lead("orders", 1)
        assert await settled(cluster[1]) is TransactionState.COMPLETE_COMMIT
        assert len(markers(cluster[1])) == 1

    run(body)


def test_another_broker_verifies_that_a_partition_takes_part(run):
    async def body(cluster):
        owner = await init(cluster[1])
        assert await ask(cluster[2], owner) == {DATA: ErrorCode.TRANSACTION_ABORTABLE}
        assert await ask(cluster[2], owner, asking=Asking.OLD_ERRORS) == {DATA: ErrorCode.INVALID_TXN_STATE}
        await add(cluster[1], owner)
        assert await ask(cluster[2], owner) == {}
        other = TopicPartition("orders", 1)
        assert await ask(cluster[2], owner, DATA, other) == {other: ErrorCode.TRANSACTION_ABORTABLE}
        assert (await described(cluster[1])).partitions == (DATA,), "to verify adds nothing"
        await end(cluster[1], owner)
        await settled(cluster[1])
        await init(cluster[1])
        assert await ask(cluster[2], owner) == {DATA: ErrorCode.INVALID_PRODUCER_EPOCH}

    run(body)


def test_another_broker_adds_partitions_for_clients_of_version_2(run):
    async def body(cluster):
        owner = await init(cluster[1])
        assert await ask(cluster[2], owner, asking=Asking.ADDING) == {}
        found = await described(cluster[1])
        assert (found.state, found.partitions, found.client_version) == (TransactionState.ONGOING, (DATA,), 2)
        owner = await end(cluster[1], owner, client_version=2)
        assert await ask(cluster[2], owner, asking=Asking.ADDING) == {}, "the end of the previous one is waited for"
        assert ApiKey.ADD_PARTITIONS_TO_TXN in cluster[1].served

    run(body)


def test_a_coordinator_that_cannot_be_reached_verifies_nothing(run):
    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner)
        await cluster[1].server.listener.stop(0.1)
        assert await ask(cluster[2], owner) == {DATA: ErrorCode.NETWORK_EXCEPTION}
        cluster.lead(TRANSACTION_STATE, -1)
        assert await ask(cluster[2], owner) == {DATA: ErrorCode.COORDINATOR_NOT_AVAILABLE}

    run(body)


def test_questions_of_one_producer_do_not_share_a_request(run):
    """The response names a transactional id once."""

    async def body(cluster):
        owner = await init(cluster[1])
        await add(cluster[1], owner)
        other = TopicPartition("orders", 1)
        both = await asyncio.gather(ask(cluster[2], owner), ask(cluster[2], owner, other))
        assert both == [{}, {other: ErrorCode.TRANSACTION_ABORTABLE}]
        assert cluster[1].served.count(ApiKey.ADD_PARTITIONS_TO_TXN) == 2

    run(body)
