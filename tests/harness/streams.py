"""Runs streams programs in the test's process, feeds them and reads their results."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

from ottla.client import Admin, Consumer, ConsumerRecord, Producer, murmur2
from ottla.runtime import loop
from ottla.streams import App
from ottla.streams.worker import Worker

SECONDS = 90
WORDS = [f"word{number}" for number in range(300)]


def run[T](main: Awaitable[T], seconds: float = SECONDS) -> T:
    async def limited() -> T:
        return await asyncio.wait_for(main, seconds)

    return loop.run(limited())


async def create(bootstrap: str, topics: dict[str, int]) -> None:
    async with Admin(bootstrap) as admin:
        for topic, partitions in topics.items():
            await admin.create_topic(topic, partitions=partitions)
        while not topics.keys() <= {topic.name for topic in await admin.list_topics()}:
            await asyncio.sleep(0.05)  # Apache Kafka's brokers learn of it later than its controller.


def keys_of_partition(partition: int, partitions: int, count: int = 1) -> list[bytes]:
    """Return keys that murmur2 puts into a partition. With others there, an application repartitions its input."""
    keys = (b"key%d" % number for number in itertools.count())
    return list(
        itertools.islice((key for key in keys if (murmur2(key) & 0x7FFF_FFFF) % partitions == partition), count)
    )


async def send_lines(producer: Producer, topic: str, count: int, rng: random.Random) -> Counter[str]:
    """Write lines of words. Return how often each word is in them."""
    lines = [rng.choices(WORDS, k=5) for _ in range(count)]
    await (await producer.send_many(topic, [(b"%d" % n, " ".join(line).encode()) for n, line in enumerate(lines)]))
    return Counter(word for line in lines for word in line)


async def read_counts(bootstrap: str, topic: str, expected: Counter[str], *, exactly: bool = True) -> None:
    """Read committed counts until they are the expected ones. No count may come twice, or go back."""
    counts: dict[str, int] = {}
    async with Consumer(
        bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed"
    ) as consumer:
        while any(counts.get(word, 0) < count for word, count in expected.items()):
            for record in await consumer.get_many(10_000, 1.0):
                assert record.key is not None
                assert record.value is not None
                word, count = record.key.decode(), int.from_bytes(record.value, "big")
                assert count > counts.get(word, 0) or not exactly, (word, count, counts[word])
                counts[word] = count
        if exactly:
            assert counts == expected


def counting(name: str, bootstrap: str, **options: Any) -> App:
    app = App(name, bootstrap, **options)
    words = app.stream(f"{name}-lines", value=str).flat_map(str.split).group_by(str, key=str, name="words")
    words.count(name="counts").to_stream().to(f"{name}-counts", value=int)
    return app


def look_up(worker: Worker, store: str, key: Any) -> Any:
    """Return the value of a key in a store of this worker, or None. It may not be committed yet."""
    tasks = worker._tasks
    values = (stores[store].get(key) for stores in (*tasks.stores.values(), tasks.global_stores) if store in stores)
    return next((value for value in values if value is not None), None)


@asynccontextmanager
async def running(app: App) -> AsyncIterator[Worker]:
    """Run a program in this process. What ends it early is raised."""
    worker = Worker(app)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(worker.run())
        yield worker
        worker.stop()
        await task


async def read_records(bootstrap: str, topic: str, count: int) -> list[ConsumerRecord]:
    """Read committed records from the start of a topic until there are at least ``count``."""
    records: list[ConsumerRecord] = []
    async with Consumer(
        bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed"
    ) as consumer:
        while len(records) < count:
            records += await consumer.get_many(10_000, 1.0)
    return records


async def read_values(bootstrap: str, topic: str, count: int) -> list[bytes | None]:
    return [record.value for record in await read_records(bootstrap, topic, count)]


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.02)


async def wait_running(worker: Worker, tasks: int) -> None:
    """Wait until so many tasks of a worker have restored their state."""
    while len(worker._running) < tasks:
        await asyncio.sleep(0.02)
