"""Results that no input record would produce again are neither lost, repeated nor premature after a fault.

Covers: streams/worker, streams/runtime/idleness, streams/runtime/intake, streams/runtime/writer.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import AsyncExitStack
from itertools import product
from typing import Any

import pytest

from harness.clusters import Cluster
from harness.streams import create, read_values, run, running, until
from ottla.client import Admin, KafkaError, NewTopic, Producer, RecordBatch
from ottla.streams import App, Stream, Ttl, Tumbling
from ottla.streams.embedding import WorkerListener
from ottla.streams.runtime import idleness, intake
from ottla.streams.worker import Worker

pytestmark = pytest.mark.timeout(200)


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    return unique("recovery")


async def send(cluster: Cluster, topic: str, value: bytes, timestamp_ms: int | None = None) -> None:
    async with Producer(cluster.bootstrap) as producer:
        await producer.send(topic, value, key=b"key", timestamp_ms=timestamp_ms)


def closed_by_idleness(kind: str, stream: Stream[bytes, bytes], idle_ms: int) -> Stream[Any, Any]:
    """Return a stream that has a record only when the input has been idle."""
    if kind == "window":
        return stream.group_by_key().window(Tumbling(1, idle=idle_ms)).count(name="counts").to_stream(emit="final")
    if kind == "join":
        return stream.left_join(stream.filter(lambda _: False), lambda *_: 1, within=1, idle=idle_ms, name="join")
    return stream.to_table(name="rows", ttl=Ttl(1, idle=idle_ms)).to_stream().filter(lambda row: row is None)


def test_an_outage_of_the_broker_is_not_idleness(cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    confirmation_seconds, idle_seconds = 0.75, 2
    monkeypatch.setattr(intake, "CONFIRMATION_SECONDS", confirmation_seconds)
    monkeypatch.setattr(idleness, "INTERVAL_SECONDS", confirmation_seconds / 3)
    # With the short commit interval, the worker spends the outage in a commit.
    cases = list(product(["window", "join", "ttl"], [0, 60_000]))
    outage = threading.Barrier(len(cases), action=cluster.pause, timeout=60)
    begun: list[int] = []
    closed_at: dict[tuple[str, int], float] = {}

    def application(kind: str, interval_ms: int) -> App:
        app = App(f"{name}-{kind}-{interval_ms}", cluster.bootstrap, commit_interval_ms=interval_ms)
        stream = app.stream(f"{name}-in").peek(lambda _: begun.append(outage.wait()))
        closed = closed_by_idleness(kind, stream, idle_seconds * 1000)
        closed.peek(lambda _: closed_at.setdefault((kind, interval_ms), time.monotonic()))
        return app

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-in": 1})
        await send(cluster, f"{name}-in", b"x")
        async with AsyncExitStack() as stack:
            for case in cases:
                await stack.enter_async_context(application(*case).running())
            try:
                await until(lambda: begun)
                await asyncio.sleep(idle_seconds + 1)
                assert closed_at == {}
            finally:
                resumed_at = time.monotonic()
                cluster.resume()
            await until(lambda: len(closed_at) == len(cases))
        earliest = resumed_at + idle_seconds - confirmation_seconds
        assert [case for case, at in closed_at.items() if at < earliest and case[0] != "ttl"] == []

    run(main())


def test_a_window_that_closed_just_before_a_stop_is_not_emitted_again(cluster: Cluster, name: str) -> None:
    """The last commit finds a record that is queued, and none that was processed since the commit before."""
    app, closed = App(name, cluster.bootstrap, exactly_once=True, commit_interval_ms=0), []
    windows = app.stream(f"{name}-in").group_by_key().window(Tumbling(1, idle=100)).reduce(max, name="values")
    windows.to_stream(emit="final").peek(closed.append).to(f"{name}-out")

    class StopsWithBacklog(Worker, WorkerListener):
        def __init__(self, app: App) -> None:
            super().__init__(app)
            self.listener = self

        def _seconds_to_commit(self) -> float:
            return 1.0 if closed else super()._seconds_to_commit()

        async def prepare(self, batches: Iterable[RecordBatch]) -> None:
            if closed and batches:
                self.stop()

    async def main() -> None:
        now_ms = time.time_ns() // 1_000_000
        await create(cluster.bootstrap, {f"{name}-in": 1, f"{name}-out": 1})
        await send(cluster, f"{name}-in", b"first", now_ms)
        async with asyncio.TaskGroup() as group:
            group.create_task(StopsWithBacklog(app).run())
            await until(lambda: closed)
            await send(cluster, f"{name}-in", b"second", now_ms + 600_000)
        async with running(app):
            assert await read_values(cluster.bootstrap, f"{name}-out", 2) == [b"first", b"second"]

    run(main())


def test_at_least_once_keeps_the_state_behind_a_result_that_was_not_written(cluster: Cluster, name: str) -> None:
    def application(padding: int) -> App:
        app = App(name, cluster.bootstrap, commit_interval_ms=60_000)
        stream = app.stream(f"{name}-in")
        stream.to(f"{name}-seen")
        unmatched = stream.left_join(stream.filter(lambda _: False), lambda left, _: left, within=1, name="join")
        unmatched.map(lambda value: value + bytes(padding), value=bytes).to(f"{name}-out")
        return app

    async def process(padding: int, value: bytes, timestamp_ms: int, seen: int) -> None:
        await send(cluster, f"{name}-in", value, timestamp_ms)
        async with application(padding).running():
            await read_values(cluster.bootstrap, f"{name}-seen", seen)

    async def main() -> None:
        now_ms = time.time_ns() // 1_000_000
        async with Admin(cluster.bootstrap) as admin:
            await admin.create_topics([NewTopic(f"{name}-out", 1, 1, {"max.message.bytes": "1000"})])
        await create(cluster.bootstrap, {f"{name}-in": 1, f"{name}-seen": 1})
        await process(0, b"first", now_ms, seen=1)
        with pytest.raises(KafkaError, match="MESSAGE_TOO_LARGE"):
            await process(2_000, b"second", now_ms + 10, seen=2)
        await process(0, b"third", now_ms + 20, seen=4)
        assert (await read_values(cluster.bootstrap, f"{name}-out", 1))[0] == b"first"

    run(main())


def test_a_task_is_given_up_although_a_function_has_outlasted_the_rebalance(cluster: Cluster, name: str) -> None:
    entered, released = threading.Event(), threading.Event()

    def block(_: bytes) -> None:
        entered.set()
        released.wait(60)

    def application(function: Callable[[bytes], object], **config: int) -> App:
        app = App(name, cluster.bootstrap, exactly_once=True, config={"heartbeat.interval.ms": 200, **config})
        app.stream(f"{name}-in").peek(function).to_table(name="rows").to_stream().to(f"{name}-out")
        return app

    async def main() -> None:
        await create(cluster.bootstrap, {f"{name}-in": 1, f"{name}-out": 1})
        await send(cluster, f"{name}-in", b"first")
        async with application(block, **{"max.poll.interval.ms": 1_000}).running() as slow:
            await until(entered.is_set)
            await until(lambda: not slow._worker._consumer.assignment())
            async with application(len).running():
                await read_values(cluster.bootstrap, f"{name}-out", 1)
                released.set()
                async with asyncio.timeout(20):
                    await until(lambda: not slow._worker._tasks.stores)
                await send(cluster, f"{name}-in", b"second")
                assert await read_values(cluster.bootstrap, f"{name}-out", 2) == [b"first", b"second"]

    run(main())
