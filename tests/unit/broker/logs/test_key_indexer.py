"""A running node builds key indexes in the background, and keeps them ready through compaction and moves."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.nodes import config_of
from ottla.broker.node import Node
from ottla.client import Admin, ConfigResource, EventStore, IncompleteHistoryError, Producer
from ottla.storage.keys.buffer import Buffer
from ottla.storage.log import Log

pytestmark = pytest.mark.slow

TOPIC = "accounts"
ROUNDS = 20
KEYS = 50


@asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Node]:
    node = Node(config_of(directory / "a", directory / "b", **{"log.cleaner.backoff.ms": "30"}))
    await node.start()
    try:
        yield node
        assert not node._supervisor.failure.done()
    finally:
        await node.stop()


async def fill(node: Node, config: dict[str, str]) -> None:
    async with Admin(node.bootstrap) as admin:
        await admin.create_topic(TOPIC, partitions=1, config={"internal.segment.bytes": "4000", **config})
    async with Producer(node.bootstrap, linger_ms=0) as producer:
        for number in range(ROUNDS):
            await producer.send_many(TOPIC, [(b"key-%d" % key, b"%d" % number) for key in range(KEYS)])
            await producer.flush()


async def set_key_index(node: Node, value: str) -> None:
    async with Admin(node.bootstrap) as admin:
        await admin.alter_configs({ConfigResource("topic", TOPIC): {"ottla.key.index": value}})


def log_of(node: Node) -> Log:
    return node.partitions.get(TOPIC, 0).log


def history(node: Node) -> list[int]:
    return [int(hit.record.value) for hit in log_of(node).key_index.oldest_first(b"key-7")]


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.01)


async def test_the_index_follows_its_setting_and_is_rebuilt_after_a_loss(tmp_path: Path) -> None:
    async with running(tmp_path) as node:
        await fill(node, {})
        assert node._store.key_indexes is None
        await set_key_index(node, "true")
        await until(lambda: log_of(node).key_index and log_of(node).key_index.ready)
        assert history(node) == list(range(ROUNDS))
    min(tmp_path.rglob("*.keys")).unlink()
    async with running(tmp_path) as node:
        await until(lambda: log_of(node).key_index.ready)
        assert history(node) == list(range(ROUNDS))
        await set_key_index(node, "false")
        await until(lambda: log_of(node).key_index is None)
        assert not list(tmp_path.rglob("*.keys*"))


async def test_the_cleaner_process_indexes_its_segments(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(Buffer, "read_step")  # The broker's own process cannot fill a gap now.
    async with running(tmp_path) as node:
        await fill(node, {"ottla.key.index": "true", "cleanup.policy": "compact"})
        await until(lambda: history(node)[0] > 0)
        assert history(node)[-1] == ROUNDS - 1


async def test_a_store_notices_compaction_from_before_the_index(tmp_path: Path) -> None:
    async with running(tmp_path) as node, Admin(node.bootstrap) as admin:
        await fill(node, {})
        size = log_of(node).size
        await admin.alter_configs({ConfigResource("topic", TOPIC): {"cleanup.policy": "compact"}})
        await until(lambda: log_of(node).size < size)
        await admin.alter_configs({ConfigResource("topic", TOPIC): {"cleanup.policy": "delete"}})
        await set_key_index(node, "true")
        await until(lambda: log_of(node).key_index)
        async with EventStore(node.bootstrap, TOPIC) as store:
            with pytest.raises(IncompleteHistoryError, match="was compacted"):
                await store.load("key-7")
            snapshot = await store.append("new", [b"1"], expected=-1)
            await store.append("new", [b"2"], expected=snapshot)
            assert (await store.load("new", after=snapshot)).events == [b"2"]


async def test_a_moved_replica_needs_no_rebuild(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with running(tmp_path) as node:
        await fill(node, {"ottla.key.index": "true"})
        monkeypatch.setattr(node._store.key_indexes, "work", lambda: False)
        source = log_of(node)
        target = next(path for path in (tmp_path / "a", tmp_path / "b") if str(path) != source.log_directory)
        node._moves.alter(source.topic_partition, str(target))
        await until(lambda: log_of(node) is not source)
        assert history(node) == list(range(ROUNDS))
