"""Runs the steps of a scenario through a real worker, with random batches, fetches, restarts and rewinds."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import patch

from harness.streams_oracle.jvm import APPLICATION_ID
from harness.streams_oracle.steps import Record
from ottla.client import Admin, Consumer, NewTopic, Producer, TopicPartition
from ottla.streams import App, Stream
from ottla.streams.event_time.stamps import HEADER as ORDER_HEADER
from ottla.streams.task import Output, Task

INTERRUPTIONS = 3


class WorkerRun:
    """One application with one partition. Its topics have its name as a prefix, and keep records of any age."""

    def __init__(self, build: Callable[[App], None], name: str, bootstrap: str, state_dir: Path, seed: str) -> None:
        self.restarts = 0
        self._rng = rng = random.Random(seed)
        self._bootstrap = bootstrap
        self._state_dir = state_dir
        self._app = app = App(name, bootstrap, exactly_once=rng.random() < 0.75, config={"topic.retention.ms": -1})
        with _prefixed_topics(f"{name}-"):
            build(app)
        parts = app.topology.split()
        self._inputs = [TopicPartition(topic, 0) for part in parts for topic in part.topics]
        changelogs = {app.topology.changelog(store.name) for part in parts for store in part.stores}
        self._written = {sink.topic for sink in app.topology.sinks()} | changelogs
        self._internal = app.topology.repartition_topics() | changelogs
        self._processed = 0
        self._interruptions: list[int] = []
        self._is_stopping = False

    async def run(self, steps: Sequence[Record]) -> list[Record]:
        """Return what the application writes, under the topic names that `run_ottla` uses.

        Several inputs are written before the start, so that the task merges them by timestamp. Of a single input, the
        last part arrives while the application runs.
        """
        inputs = {self._topic(step) for step in steps}
        await self._create((inputs | self._written) - self._internal)
        backlog = len(steps) if len(inputs) > 1 else self._rng.randint(len(steps) // 2, len(steps))
        await self._produce(steps[:backlog])
        self._interruptions = sorted(self._rng.sample(range(1, len(steps) // 3), INTERRUPTIONS), reverse=True)
        with (
            patch.object(Task, "process", self._interrupting(Task.process)),
            patch("ottla.streams.runtime.topics.PURGE_SECONDS", inf),  # The repartition topics are compared too.
        ):
            await self._process(asyncio.create_task(self._produce(steps[backlog:])))
        return await self._read()

    async def _create(self, topics: set[str]) -> None:
        async with Admin(self._bootstrap) as admin:
            await admin.create_topics([NewTopic(topic, 1, config={"retention.ms": "-1"}) for topic in topics])
            while not topics <= {topic.name for topic in await admin.list_topics()}:
                await asyncio.sleep(0.02)

    async def _produce(self, steps: Sequence[Record]) -> None:
        """Write batches of random sizes; in transactions, their markers leave gaps between the offsets."""
        rng, start = self._rng, 0
        transactional_id, size_max = rng.choice([None, self._app.name]), rng.choice([10, 40, 150])
        async with Producer(self._bootstrap, transactional_id=transactional_id, linger_ms=1_000) as producer:
            while batch := steps[start : start + rng.randint(1, size_max)]:
                start += len(batch)
                async with nullcontext() if transactional_id is None else producer.transaction():
                    for step in batch:
                        await producer.send_soon(
                            self._topic(step),
                            step.value,
                            key=step.key,
                            timestamp_ms=step.timestamp,
                            headers=step.headers,
                        )
                    await producer.flush()

    async def _process(self, producing: asyncio.Task[None]) -> None:
        """Run the application, with other settings after each stop, until it has committed all its input."""
        app, rng = self._app, self._rng
        while True:
            app.state_dir = rng.choice([self._state_dir, self._state_dir, None])
            app.commit_interval_ms = rng.choice([0, 5, 100])
            app.config["max.poll.records"] = rng.choice([1, 3, 17, 60])
            app.config["max.partition.fetch.bytes"] = app.config["fetch.max.bytes"] = rng.choice([100, 1_000, 3_000])
            self._is_stopping = False
            async with app.running() as instance, Consumer(self._bootstrap, group=app.name) as offsets:
                while instance.is_alive and not instance.is_ready:  # It creates the internal topics.
                    await asyncio.sleep(0.02)
                while instance.is_alive and not (producing.done() and await self._has_committed_all(offsets)):
                    await asyncio.sleep(0.02)
            if not self._is_stopping:
                return await producing
            self.restarts += 1

    def _interrupting(self, process: Callable[..., list[Output]]) -> Callable[..., list[Output]]:
        """Stop the application after some records. With exactly-once, fail too, so that it rewinds."""

        def interrupting(task: Task, *arguments: Any, **options: Any) -> list[Output]:
            before, outputs = task.processed, process(task, *arguments, **options)
            self._processed += task.processed - before
            if self._interruptions and self._processed >= self._interruptions[-1] and not self._is_stopping:
                self._interruptions.pop()
                if self._app.exactly_once and len(self._interruptions) % 2:
                    raise ConnectionError("injected")
                assert self._app.instance is not None
                self._is_stopping = True
                self._app.instance.stop()
            return outputs

        return interrupting

    async def _has_committed_all(self, consumer: Consumer) -> bool:
        # In this order: a commit after the end offsets were read could add to a repartition topic.
        committed = await consumer.committed(self._inputs)
        ends = await consumer.end_offsets(self._inputs)
        return all((0 if known is None else known.offset) == ends[partition] for partition, known in committed.items())

    async def _read(self) -> list[Record]:
        records: list[Record] = []
        partitions = [TopicPartition(topic, 0) for topic in self._written]
        async with Consumer(self._bootstrap, isolation_level="read_uncommitted") as consumer:
            ends = await consumer.end_offsets(partitions)
        async with Consumer(
            self._bootstrap, isolation_level="read_committed", auto_offset_reset="none", fetch_max_wait_ms=10
        ) as consumer:
            await consumer.assign(dict.fromkeys(partitions, 0))
            while any(consumer.position(partition) < end for partition, end in ends.items()):
                for record in await consumer.get_many(10_000, 0.02):
                    prefix = f"{APPLICATION_ID}-" if record.topic in self._internal else ""
                    topic = prefix + record.topic.removeprefix(f"{self._app.name}-")
                    # Only a worker adds the order time, and only to repartition topics.
                    headers = tuple(header for header in record.headers if not (prefix and header[0] == ORDER_HEADER))
                    records.append(Record(topic, record.key, record.value, record.timestamp, headers))
        return records

    def _topic(self, step: Record) -> str:
        return f"{self._app.name}-{step.topic}"


@contextmanager
def _prefixed_topics(prefix: str) -> Iterator[None]:
    """Prefix the topics that a twin names, so that many can share a cluster."""

    def prefixing(method: Callable[..., Any]) -> Callable[..., Any]:
        return lambda owner, topic, **options: method(owner, prefix + topic, **options)

    with ExitStack() as stack:
        for owner, name in [(App, "stream"), (App, "table"), (App, "global_table"), (Stream, "to")]:
            stack.enter_context(patch.object(owner, name, prefixing(getattr(owner, name))))
        yield
