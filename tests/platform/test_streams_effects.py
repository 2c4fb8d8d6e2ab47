"""Asynchronous maps, batch sinks, timers and TTLs in a real worker: `--cluster ottla` or `--cluster apache`.

Covers: streams/processors, streams/runtime/commit_schedule.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from harness.clusters import Cluster
from harness.streams import create, read_records, read_values, run, until
from ottla.client import Consumer, Producer, TopicPartition
from ottla.streams import App, Processor, Record, RecordError, SinkError, Timer, TopologyError, Ttl
from ottla.streams.runtime.commit_schedule import CommitSchedule
from ottla.streams.task import Task


@pytest.fixture
def name(unique: Callable[[str], str]) -> str:
    return unique("effects")


async def fill(cluster: Cluster, name: str, count: int) -> list[bytes]:
    """Create the topics of a test, and write numbers to its input. Return them."""
    await create(cluster.bootstrap, {f"{name}-in": 1, f"{name}-out": 1})
    values = [b"%d" % number for number in range(count)]
    async with Producer(cluster.bootstrap) as producer:
        await (await producer.send_many(f"{name}-in", [(value, value) for value in values]))
    return values


async def committed(cluster: Cluster, name: str) -> int:
    partition = TopicPartition(f"{name}-in", 0)
    async with Consumer(cluster.bootstrap, group=name) as consumer:
        found = (await consumer.committed([partition]))[partition]
    return 0 if found is None else found.offset


def test_slow_calls_use_all_their_concurrency_on_the_callers_loop(cluster: Cluster, name: str) -> None:
    async def main() -> None:
        values, barrier, calls = await fill(cluster, name, 400), asyncio.Barrier(50), []

        async def call(value: bytes) -> bytes:
            calls.append(value)
            await barrier.wait()  # A step of fewer records would never end.
            await asyncio.sleep(0.11 if value.endswith(b"0") else 0)  # Longer than a step should take.
            return value

        app = App(name, cluster.bootstrap, exactly_once=True)
        app.stream(f"{name}-in").map_async(call, concurrency=50, timeout="20s", value=bytes).to(f"{name}-out")
        async with app.running():
            assert await read_values(cluster.bootstrap, f"{name}-out", 400) == values
        assert calls == values

    run(main())


def test_a_failed_call_names_its_record_and_its_line(cluster: Cluster, name: str) -> None:
    async def invert(value: bytes) -> int:
        await asyncio.sleep(0)
        return 1 // (int(value) - 2)

    async def serve(app: App) -> None:
        async with app.running() as instance:
            await instance.wait()

    async def main() -> None:
        await fill(cluster, name, 5)
        app = App(name, cluster.bootstrap)
        app.stream(f"{name}-in").map_async(invert).to(f"{name}-out")
        with pytest.raises(RecordError, match=rf"offset 2: ZeroDivisionError: .* \(in invert, {__file__}:\d+\)"):
            await serve(app)

    run(main())


@pytest.mark.parametrize("exactly_once", [False, True])
def test_commits_wait_for_the_batch_of_a_sink(
    cluster: Cluster, name: str, exactly_once: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each phase ends with a batch that is empty or not full, so it does not matter where steps end."""
    seen: list[bytes] = []
    batches: list[int] = []
    overdue_checks: list[float] = []
    seconds_left = CommitSchedule.seconds_left

    def note_overdue(schedule: CommitSchedule, tasks: Iterable[Task]) -> float:
        if len(seen) == 2 and time.monotonic() > schedule._due_at:
            overdue_checks.append(schedule._due_at)
        return seconds_left(schedule, tasks)

    async def main() -> None:
        await fill(cluster, name, 2)
        app = App(name, cluster.bootstrap, exactly_once=exactly_once, commit_interval_ms=10)
        values = app.stream(f"{name}-in").peek(seen.append)
        values.sink(lambda records: batches.append(len(records)), max_records=3, max_wait="5m")
        async with app.running(), Producer(cluster.bootstrap) as producer:
            await until(lambda: len(overdue_checks) >= 5)
            assert (batches, await committed(cluster, name)) == ([], 0)
            await producer.send(f"{name}-in", b"fills the batch")
            while await committed(cluster, name) < 3:
                await asyncio.sleep(0.02)
            assert batches == [3]
            await producer.send(f"{name}-in", b"is delivered by the last commit")
            await until(lambda: len(seen) == 4)
        assert (batches, await committed(cluster, name)) == ([3, 1], 4)

    monkeypatch.setattr(CommitSchedule, "seconds_left", note_overdue)
    run(main())


def test_a_failed_batch_is_delivered_again_until_it_succeeds(cluster: Cluster, name: str) -> None:
    failures: list[Exception] = [KeyError("column"), ConnectionResetError(), ConnectionResetError()]
    attempts: list[list[bytes]] = []

    def deliver(records: list[Record[bytes, bytes]]) -> None:
        attempts.append([record.value for record in records])
        if failures:
            raise failures.pop()

    async def serve(app: App) -> None:
        async with app.running() as instance:
            await instance.wait()

    async def main() -> None:
        values = await fill(cluster, name, 3)
        app = App(name, cluster.bootstrap, on_error="skip", commit_interval_ms=10)
        app.stream(f"{name}-in").sink(deliver, max_wait="100ms", retries=1)
        with pytest.raises(SinkError, match="a batch of 3"):
            await serve(app)
        assert await committed(cluster, name) == 0
        async with app.running():
            while await committed(cluster, name) < 3:
                await asyncio.sleep(0.02)
        assert attempts == [values] * 4

    run(main())


def test_a_wait_beyond_the_brokers_transaction_timeout_is_a_clear_error(cluster: Cluster, name: str) -> None:
    async def serve(app: App) -> None:
        async with app.running() as instance:
            await instance.wait()

    async def main() -> None:
        await fill(cluster, name, 1)
        app = App(name, cluster.bootstrap, exactly_once=True)
        app.stream(f"{name}-in").sink(len, max_wait="1h")
        with pytest.raises(TopologyError, match=r"transaction\.max\.timeout\.ms.*max_wait"):
            await serve(app)

    run(main())


def test_timers_and_ttls_outlive_the_process(cluster: Cluster, name: str, tmp_path: Path) -> None:
    class Delay(Processor[bytes, bytes, bytes, bytes]):
        def process(self, record: Record[bytes, bytes]) -> None:
            self.context.set_timer(record.key, record.timestamp + 10**9)
            self.context.forward(record.key, b"set")

        def on_timer(self, timer: Timer[bytes]) -> None:
            self.context.forward(timer.key, b"fired", timestamp=0)

    def application(ttl: Ttl | None, state_dir: Path | None) -> App:
        app = App(name, cluster.bootstrap, exactly_once=True, state_dir=state_dir)
        stream = app.stream(f"{name}-in", timestamp=int)
        stream.process(Delay, timers="timers", value=bytes).to(f"{name}-out")
        stream.to_table(name="rows", ttl=ttl).to_stream().to(f"{name}-rows")
        return app

    async def main() -> None:
        await fill(cluster, name, 2)
        async with application(None, None).running():
            await read_values(cluster.bootstrap, f"{name}-out", 2)
        async with application(Ttl("100ms", idle=0), tmp_path).running(), Producer(cluster.bootstrap) as producer:
            rows = await read_records(cluster.bootstrap, f"{name}-rows", 4)
            assert [(row.key, row.value) for row in rows[2:]] == [(b"0", None), (b"1", None)]
            await producer.send(f"{name}-in", b"%d" % 10**9, key=b"later")
            assert await read_values(cluster.bootstrap, f"{name}-out", 4) == [b"set", b"set", b"fired", b"set"]

    run(main())
