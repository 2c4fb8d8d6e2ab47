"""A node on a small disk that fills up: what stops, what goes on, and how it recovers."""

import asyncio
import errno
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.nodes import TOPIC, Client, config_of, create, in_loop
from harness.processes import free_port
from harness.small_disks import FOREIGN_FILE, SmallDisk, limited_calls
from ottla.broker.controller_node import ControllerNode
from ottla.broker.node import Node
from ottla.client import KafkaTimeoutError, Producer
from ottla.config.broker import BrokerConfig
from ottla.metadata.controller.topics import CreateTopics, NewTopic, TopicRef
from ottla.records.builder import BatchBuilder
from ottla.storage.compaction.cleaner_process import SparingDisk
from ottla.storage.directories.reserve import Reserve
from ottla.storage.disk import Disk
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.produce_request import PartitionProduceData, ProduceRequest, TopicProduceData

MIB = 1 << 20
STORAGE_ERROR = ErrorCode.KAFKA_STORAGE_ERROR


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SmallDisk:
    """Its reserve is 2 MiB."""
    small = SmallDisk(tmp_path, 8 * MIB)
    for replacement in limited_calls(small):
        monkeypatch.setattr(*replacement)
    monkeypatch.setattr("ottla.broker.logs.disk_watch.CHECK_SECONDS", 0.01)
    return small


@asynccontextmanager
async def running(disk: SmallDisk, **properties: str) -> AsyncIterator[tuple[Node, Client]]:
    node = Node(config_of(disk.root / "data", ottla_flush="never", **properties))
    await node.start()
    try:
        yield node, await Client.connect(node)
    finally:
        await node.stop()


async def until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(0.01)


def is_full(node: Node) -> bool:
    return node._store.directories[0].reserve.space.is_full


async def add_topic(node: Node, name: str) -> None:
    command = CreateTopics(topics=(NewTopic(name=name, partitions=1),))
    await node._driver.submit(lambda controller, _: controller.create_topics(command))


async def send(client: Client, topic: str, value: bytes, sequence: int | None = None) -> ErrorCode:
    builder = BatchBuilder()
    if sequence is not None:
        builder = BatchBuilder(producer_id=7, producer_epoch=0, base_sequence=sequence)
    builder.append(1_700_000_000_000, None, value)
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(records=builder.build())])
    answer = await client.peer.request(ApiKey.PRODUCE, ProduceRequest(acks=-1, timeout_ms=5000, topic_data=[data]), 9)
    return ErrorCode(answer.responses[0].partition_responses[0].error_code)


@pytest.mark.parametrize(("setting", "reserve"), [("-1", 2 * MIB), (str(5 * MIB), 5 * MIB)])
def test_a_producer_stops_at_the_reserve_between_two_checks(
    disk: SmallDisk, monkeypatch: pytest.MonkeyPatch, setting: str, reserve: int
) -> None:
    monkeypatch.setattr("ottla.broker.logs.disk_watch.CHECK_SECONDS", 3600)

    async def scenario() -> None:
        exempt = {"ottla_disk_reserve_exempt_topics": "team-*"}
        async with running(disk, ottla_disk_reserve_bytes=setting, **exempt) as (node, client):
            await create(node, 1)
            while not await send(client, TOPIC, bytes(200_000)):
                pass
            assert reserve - 250_000 < disk.free_bytes() < reserve
            for topic in ("connect-configs", "_schemas", "_confluent-ksql-a_command_topic", "team-configs"):
                await add_topic(node, topic)
                assert await send(client, topic, b"pause") is ErrorCode.NONE

    in_loop(scenario)


def test_batches_behind_a_refused_one_do_not_overtake_it(disk: SmallDisk) -> None:
    async def scenario() -> None:
        async with running(disk) as (node, client):
            await create(node, 1)
            disk.fill()
            await until(lambda: is_full(node))
            assert await send(client, TOPIC, b"first", 0) is STORAGE_ERROR
            (disk.root / FOREIGN_FILE).unlink()
            await until(lambda: not is_full(node))
            assert await send(client, TOPIC, b"second", 1) is ErrorCode.NOT_ENOUGH_REPLICAS
            assert await send(client, TOPIC, b"first", 0) is ErrorCode.NONE
            assert await send(client, TOPIC, b"second", 1) is ErrorCode.NONE
            disk.fill()
            await until(lambda: is_full(node))
            assert await send(client, TOPIC, b"second", 1) is ErrorCode.NONE, "it is stored already"
            assert await client.consume(0) == (0, [b"first", b"second"])

    in_loop(scenario)


@pytest.mark.slow
def test_a_producer_that_times_out_names_the_full_disk(disk: SmallDisk) -> None:
    async def scenario() -> None:
        async with running(disk) as (node, _):
            await create(node, 1)
            async with Producer(node.bootstrap, delivery_timeout_ms=1500, request_timeout_ms=1000) as producer:
                await producer.send(TOPIC, b"room")
                disk.fill()
                await until(lambda: is_full(node))
                with pytest.raises(KafkaTimeoutError, match="last attempt: The disk of broker 1 is full"):
                    await producer.send(TOPIC, b"no room")

    in_loop(scenario)


def test_the_last_space_is_kept_for_the_metadata_and_the_next_start(disk: SmallDisk) -> None:
    reserve_file = disk.root / "data" / ".ottla_reserve"

    async def scenario() -> None:
        async with running(disk) as (node, client):
            await add_topic(node, "connect-offsets")
            for number in range(5):
                await add_topic(node, f"idle-{number}")
                assert await send(client, f"idle-{number}", b"gets a snapshot at the stop") is ErrorCode.NONE
            disk.fill()
            stored = 0
            while not await send(client, "connect-offsets", bytes(25_000)):
                stored += 1
            assert stored > 10
            disk.fill()
            left = os.path.getsize(reserve_file)
        assert left - os.path.getsize(reserve_file) < 40_000, "only the metadata log has taken a step"
        disk.fill()
        async with running(disk) as (node, client):
            assert node.partitions.get("connect-offsets", 0).high_watermark == stored
            await create(node, 1)
            assert await client.produce(0, b"no log") == STORAGE_ERROR
            await add_topic(node, "__consumer_offsets")
            assert len(node.partitions) == 6
            (disk.root / FOREIGN_FILE).unlink()
            await until(lambda: len(node.partitions) == 8)
            assert list(node._groups.topic._led) == [0]
            assert await client.produce(0, b"room") == 0
            assert os.path.getsize(reserve_file) >= MIB

    in_loop(scenario)


def test_partitions_and_copies_avoid_a_full_directory(tmp_path: Path) -> None:
    class TwoDisks(Disk):
        def usage(self, path: str) -> tuple[int, int]:
            return 64 * MIB, MIB if path.startswith(str(tmp_path / "a")) else 32 * MIB

    async def scenario() -> None:
        node = Node(config_of(tmp_path / "a", tmp_path / "b", ottla_flush="never"), disk=TwoDisks())
        await node.start()
        await create(node, 2)
        assert {partition.log.log_directory for partition in node.partitions} == {str(tmp_path / "b")}
        assert await (await Client.connect(node)).produce(0, b"room") == 0
        key = node.partitions.get(TOPIC, 0).topic_partition
        node._moves.alter(key, str(tmp_path / "a"))
        await asyncio.sleep(0.05)
        assert node._store.future_logs.logs[key].size == 0
        await node.stop()

    in_loop(scenario)


def test_the_reserve_file_shrinks_with_the_reserve(disk: SmallDisk) -> None:
    reserve_file = disk.root / ".ottla_reserve"
    reserve_file.write_bytes(bytes(3 * MIB))
    files = Disk()
    reserve = Reserve(files, str(disk.root))
    reserve.open()
    reserve.check(0)
    assert reserve_file.stat().st_size == 3 * MIB, "a starting node does not know the dynamic setting yet"
    reserve.check(60)
    assert reserve_file.stat().st_size == MIB
    files.reserve_bytes = 0
    reserve.check(61)
    assert reserve_file.stat().st_size == 0


def test_a_nearly_full_disk_frees_a_deleted_topic_at_once(disk: SmallDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.broker.logs.housekeeping.PURGE_INTERVAL_MS", 10)

    async def scenario() -> None:
        async with running(disk, log_segment_delete_delay_ms="3600000") as (node, client):
            await create(node, 1)
            while disk.free_bytes() > 3 * MIB:
                assert await send(client, TOPIC, bytes(200_000)) is ErrorCode.NONE
            await node._driver.submit(lambda controller, _: controller.delete_topics([TopicRef(name=TOPIC)]))
            await until(lambda: disk.free_bytes() > 4 * MIB)

    in_loop(scenario)


def test_an_idle_controller_writes_nothing_to_its_full_disk(disk: SmallDisk) -> None:
    address = f"127.0.0.1:{free_port()}"
    properties = {
        "node.id": "1",
        "process.roles": "controller",
        "listeners": f"CONTROLLER://{address}",
        "controller.quorum.voters": f"1@{address}",
        "log.dirs": str(disk.root / "data"),
        "metadata.max.idle.interval.ms": "1",
    }

    async def scenario() -> None:
        node = ControllerNode(BrokerConfig.parse(properties))
        await node.start()
        try:
            state = node._driver.controller.state

            async def records_in_idle_intervals() -> int:
                before = state.next_offset
                for _ in range(3):
                    due_ms = state.last_append_ms
                    await until(lambda due_ms=due_ms: state.last_append_ms > due_ms)
                return state.next_offset - before

            disk.fill()
            while await records_in_idle_intervals():
                pass
            (disk.root / FOREIGN_FILE).unlink()
            while not await records_in_idle_intervals():
                pass
        finally:
            await node.stop()

    in_loop(scenario)


def test_the_cleaner_uses_half_of_the_reserve(disk: SmallDisk) -> None:
    sparing = SparingDisk(str(disk.root), -1)
    sparing.replace_file(str(disk.root / "small"), bytes(6 * MIB + MIB // 2), durable=False)
    with pytest.raises(OSError, match="too little free space") as raised:
        sparing.replace_file(str(disk.root / "large"), bytes(MIB), durable=False)
    assert raised.value.errno == errno.ENOSPC
