"""Backups of delayed jobs and stored retries: each job of the moment arrives once, or the command names the gap."""

import asyncio
import random
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import confluent_kafka
import pytest

from harness import clusters, seeds
from harness.command import Ottla
from ottla.backup.cut import moment_text
from ottla.client import Admin, ConsumerRecord, Producer, sync
from ottla.client._delays.retries import send_retry
from ottla.client._internal import keep_delivering
from ottla.model.delays import CLOCK_PARTITION, delay_topic, retry_topic

QUEUE = "jobs"
RETRIES = retry_topic("workers", QUEUE)
TARGETS = (QUEUE, RETRIES)
BROKER = {"offsets.topic.num.partitions": "2", "group.initial.rebalance.delay.ms": "0"}


@pytest.fixture
def source(cluster_kind: str, tmp_path: Path) -> Iterator[Ottla]:
    node = clusters.make_node(cluster_kind, tmp_path / "source", config=BROKER)
    node.start()
    with sync.Admin(node.bootstrap) as admin:
        admin.create_topic(QUEUE, partitions=2)
        admin.create_topic("other")
    yield Ottla(node.bootstrap, tmp_path)
    node.kill()


def now_ms() -> int:
    return time.time_ns() // 1_000_000


async def send(producer: Producer, number: int, delay_ms: int, timestamp_ms: int | None = None) -> None:
    """Send a number as a delayed job, and as a retry."""
    job = ConsumerRecord(QUEUE, 0, number, 0, None, b"%d" % number)
    receipt = await send_retry(producer, "workers", job, delay_ms=delay_ms)
    await producer.send(QUEUE, job.value, partition=number % 2, delay_ms=delay_ms, timestamp_ms=timestamp_ms)
    await receipt


@asynccontextmanager
async def delivering(bootstrap: str) -> AsyncIterator[Admin]:
    async with Admin(bootstrap) as admin:
        task = asyncio.create_task(keep_delivering(admin, TARGETS, lambda: None))
        try:
            yield admin
        finally:
            task.cancel()
            await asyncio.wait([task])


async def all_moved(admin: Admin) -> None:
    for topic in await admin.describe_topics(list(map(delay_topic, TARGETS))):
        while True:
            committed = {place.partition: at.offset for place, at in (await admin.group_offsets(topic.name)).items()}
            offsets = await admin.offsets(topic)
            if all(committed.get(level, offsets[level][0]) == offsets[level][1] for level in range(CLOCK_PARTITION)):
                break
            await asyncio.sleep(0.1)


def delivered_after_restore(data: Path) -> list[Counter[int]]:
    """Start a restored directory, and deliver all that waits. Return the numbers in the queue and the retry topic."""

    async def deliver() -> None:
        async with delivering(node.bootstrap) as admin, asyncio.timeout(90):
            await all_moved(admin)

    node = clusters.make_node("ottla", data, config={"group.initial.rebalance.delay.ms": "0"})
    node.start()
    try:
        asyncio.run(deliver())
        return [numbers_in(node.bootstrap, topic) for topic in TARGETS]
    finally:
        node.kill()


def numbers_in(bootstrap: str, topic: str) -> Counter[int]:
    config = {"bootstrap.servers": bootstrap, "group.id": "oracle", "enable.partition.eof": True, "log_level": 0}
    numbers: Counter[int] = Counter()
    with closing(confluent_kafka.Consumer({**config, "fetch.wait.max.ms": 10})) as consumer:
        unread = set(consumer.list_topics(topic, 60).topics[topic].partitions)
        consumer.assign([confluent_kafka.TopicPartition(topic, number, -2) for number in unread])
        while unread:
            for message in consumer.consume(1000, 0.02):
                if message.error() is None:
                    numbers[int(message.value())] += 1
                else:
                    unread.discard(message.partition())
    return numbers


def test_a_job_whose_copy_is_restored_is_not_delivered_again(source: Ottla, tmp_path: Path) -> None:
    """The jobs are moved after the moment, and those of one partition keep timestamps from before it."""
    vault = str(tmp_path / "vault")

    async def main() -> int:
        async with Producer(source.bootstrap) as producer:
            for number in range(20):
                await send(producer, number, 1, now_ms() - 60_000 if number % 2 else None)
            await asyncio.to_thread(source, "backup", "create", vault, "--topic", QUEUE)
            moment_ms = now_ms()
            await asyncio.sleep(0.01)
            async with delivering(source.bootstrap) as admin:
                await all_moved(admin)
                await asyncio.to_thread(source, "backup", "create", vault)
        return moment_ms

    at = moment_text(asyncio.run(main()))
    source("backup", "restore", vault, "--at", at, "--topic", QUEUE, "--data", str(tmp_path / "restored"), "--yes")
    assert delivered_after_restore(tmp_path / "restored") == [Counter(range(20))] * 2


def test_the_commands_name_the_jobs_that_they_lack(source: Ottla, tmp_path: Path) -> None:
    vault = str(tmp_path / "vault")

    async def main() -> int:
        async with Producer(source.bootstrap) as producer:
            await send(producer, 0, 1)
            await asyncio.to_thread(source, "backup", "create", vault)
            await send(producer, 1, 1)
            moment_ms = now_ms() + 1
            await asyncio.sleep(0.01)
        # Movers that stop delete what they have moved.
        async with delivering(source.bootstrap) as admin:
            await all_moved(admin)
        return moment_ms

    at = moment_text(asyncio.run(main()))
    source("backup", "create", vault)
    refused = source("backup", "restore", vault, "--at", at, "--exact", "--data", str(tmp_path / "restored"), code=1)
    (warning,) = [line for line in refused.stderr.decode().splitlines() if "may lack records of the moment" in line]
    assert all(delay_topic(target) in warning for target in TARGETS)

    created = source("backup", "create", str(tmp_path / "partial"), "--exclude-topic", "_ottla_*")
    restored = source("backup", "restore", str(tmp_path / "partial"), "--data", str(tmp_path / "restored"))
    for done in (created, restored):
        assert b"leaves out the delayed records or waiting retries of jobs." in done.stdout + done.stderr


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_restores_of_a_busy_queue_have_each_job_once(source: Ottla, tmp_path: Path) -> None:
    rng = random.Random(seeds.seed())
    vault = str(tmp_path / "vault")
    sent_ms: dict[int, int] = {}

    async def keep_sending(producer: Producer, numbers: range) -> None:
        for number in numbers:
            await send(producer, number, rng.randrange(1, 2000))
            sent_ms[number] = now_ms()

    async def main() -> None:
        async with Producer(source.bootstrap) as producer, delivering(source.bootstrap):
            senders = [asyncio.create_task(keep_sending(producer, range(first, 10**9, 8))) for first in range(8)]
            await asyncio.sleep(3)
            for _ in range(3):
                await asyncio.to_thread(source, "backup", "create", vault)
            for sender in senders:
                sender.cancel()
            await asyncio.wait(senders)

    asyncio.run(main())
    points = [point["moment_ms"] for point in source.json("backup", "list", vault)]
    for moment_ms in [*points, *(rng.randrange(min(points), max(points)) for _ in range(3))]:
        data = tmp_path / str(moment_ms)
        source("backup", "restore", vault, "--at", moment_text(moment_ms), "--data", str(data), "--yes")
        for numbers in delivered_after_restore(data):
            assert [number for number, count in numbers.items() if count > 1] == []
            assert [number for number, at in sent_ms.items() if at < moment_ms and number not in numbers] == []
