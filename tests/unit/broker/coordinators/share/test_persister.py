"""The persister and the share coordinator in a node."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import pytest

from harness import seeds
from harness.nodes import TOPIC, Client, config_of, create
from harness.share_state import StateModel
from harness.tiering import eventually, tiered
from ottla.broker.coordinators.machine_driver import read_region
from ottla.broker.node import Node
from ottla.model.internal_topics import SHARE_GROUP_STATE
from ottla.records.batch import iter_headers
from ottla.shares.state import SharePartitionKey, StateUpdate
from ottla.testing.crash_images import PowerCut, RecordingDisk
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


@pytest.mark.slow
async def test_a_power_cut_after_pruning_keeps_the_state(tmp_path):
    (tmp_path / "data").mkdir()
    disk = RecordingDisk(str(tmp_path / "data"))
    async with running(tmp_path / "data", disk) as node:
        keys = await initialized(node)
        partition = node.partitions.get(SHARE_GROUP_STATE, 0)
        await partition.flush()
        for offset in range(1, 9):
            await asyncio.gather(*(node._shares.persister.write(key, moved_to(offset)) for key in keys))
        await node._shares.coordinator.prune()
        assert partition.log.log_start_offset > len(keys)
        await node._housekeeping.checkpoint_log_starts()
        PowerCut(list(disk.record)).write_image(str(tmp_path / "image"), Random(0), keep=0.0)
    async with running(tmp_path / "image") as node:
        for key in keys:
            assert (await node._shares.persister.read(key, leader_epoch=0)).start_offset == 8


@pytest.mark.slow
async def test_state_is_reached_from_any_broker_and_survives_pruning_and_failover(tmp_path):
    rng = Random(seeds.seed())
    async with tiered(tmp_path, SETTINGS, count=3) as cluster:
        nodes = cluster.nodes
        await cluster.admin.create_topic(TOPIC, partitions=3)
        await eventually(lambda: all(TOPIC in node.partitions.image.topics for node in nodes.values()))
        models = {key: StateModel() for key in keys_of(nodes[1])}
        for node in nodes.values():
            await run_burst(node._shares.persister._begin, models, rng)

        coordinator_id = nodes[1]._shares.coordinator.broker_of(next(iter(models)))
        await nodes[coordinator_id]._shares.coordinator.prune()
        logs = [node.partitions.get(SHARE_GROUP_STATE, 0).log for node in nodes.values()]
        await eventually(lambda: all(log.log_start_offset > 0 for log in logs))
        assert all(log.recovery_point == log.log_end_offset for log in logs), "each replica flushes before it prunes"

        stopping = asyncio.create_task(cluster.stop(coordinator_id))
        survivor = next(node for node_id, node in nodes.items() if node_id != coordinator_id)
        while not stopping.done():
            await check_state(survivor, models)
            await asyncio.wait([stopping], timeout=0.005)
        await stopping
        await run_burst(survivor._shares.persister._begin, models, rng)
        await check_state(survivor, models)
