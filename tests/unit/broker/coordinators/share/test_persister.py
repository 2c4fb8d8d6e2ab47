"""The persister and the share coordinator in a node."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import pytest

from harness import seeds
from harness.nodes import TOPIC, Client, config_of, create
from harness.share_state import StateModel
from ottla.broker.coordinators.machine_driver import read_region
from ottla.broker.node import Node
from ottla.model.internal_topics import SHARE_GROUP_STATE
from ottla.records.batch import iter_headers
from ottla.shares.state import SharePartitionKey, StateUpdate
from ottla.wire.errors import KafkaError

SETTINGS = {
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.snapshot.update.records.per.snapshot": "5",
    "ottla.flush": "never",
}


@asynccontextmanager
async def running(directory, disk=None, **settings):
    node = Node(config_of(directory, **SETTINGS | settings), disk=disk)
    await node.start()
    try:
        await create(node, 3)
        yield node
        assert not node._supervisor.failure.done()
    finally:
        await node.stop()


def keys_of(node):
    topic_id = node.partitions.image.topics[TOPIC].topic_id
    return [SharePartitionKey(group, topic_id, partition) for group in ("a", "b") for partition in range(3)]


def moved_to(offset):
    return StateUpdate(state_epoch=1, leader_epoch=0, start_offset=offset, delivery_complete_count=0)


async def initialized(node):
    keys = keys_of(node)
    await asyncio.gather(*(node._shares.persister.initialize(key, state_epoch=1, start_offset=0) for key in keys))
    return keys


def outcome(deferred):
    return deferred.map(lambda response: response, lambda error: error.code).future()


async def run_burst(begin, models, rng, count=100):
    """Begin many commands at once. Their outcomes must be those of the model, which runs them in order."""
    answers, expected = [], []
    for key in rng.choices(list(models), k=count):
        command = models[key].random_command(rng)
        expected.append(models[key].run(command))
        answers.append(outcome(begin(key, command)))
    assert await asyncio.gather(*answers) == expected


async def check_state(node, models):
    for key, model in models.items():
        for command in model.inspections():
            assert await outcome(node._shares.persister._begin(key, command)) == model.run(command)


async def test_concurrent_commands_keep_their_order_through_pruning_and_restarts(tmp_path):
    rng = Random(seeds.seed())
    models = {}
    for _ in range(3):
        async with running(tmp_path) as node:
            models = models or {key: StateModel() for key in keys_of(node)}
            await run_burst(node._shares.persister._begin, models, rng)
            await run_burst(node._shares.coordinator.begin, models, rng)
            await check_state(node, models)
            await node._shares.coordinator.prune()
            start = node.partitions.get(SHARE_GROUP_STATE, 0).log.log_start_offset
    assert start > 0


async def test_the_writes_of_one_turn_share_an_append(tmp_path):
    async with running(tmp_path) as node:
        keys = await initialized(node)
        log = node.partitions.get(SHARE_GROUP_STATE, 0).log
        before = log.log_end_offset
        await asyncio.gather(*(node._shares.persister.write(key, moved_to(5)) for key in keys))
        appended = read_region(log.read(before, 1 << 20, upper=log.log_end_offset, at_least_one=True))
        assert [header.last_offset_delta + 1 for _, header in iter_headers(appended)] == [len(keys)]


async def test_the_state_of_a_deleted_topic_is_deleted_and_pruned(tmp_path):
    async with running(tmp_path) as node:
        key, *_ = await initialized(node)
        client = await Client.connect(node)
        assert await client.delete_topic() == 0
        client.peer.close()
        await node._shares.persister.delete(key)
        with pytest.raises(KafkaError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            await node._shares.persister.read_summary(key)
        await node._shares.coordinator.prune()
        log = node.partitions.get(SHARE_GROUP_STATE, 0).log
        assert log.log_start_offset == log.log_end_offset > 0


async def test_a_topic_that_cannot_be_created_ends_in_an_error(tmp_path):
    settings = {"share.coordinator.state.topic.replication.factor": "3", "request.timeout.ms": "100"}
    async with running(tmp_path, **settings) as node:
        with pytest.raises(KafkaError, match="COORDINATOR_NOT_AVAILABLE"):
            await node._shares.persister.read_summary(keys_of(node)[0])
