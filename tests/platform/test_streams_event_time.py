"""What holds a watermark back on a real cluster, and what does not.

Covers: streams/event_time, streams/runtime/watermarks, streams/runtime/idleness.
"""

from __future__ import annotations

import asyncio
import json
import signal
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import Cluster, make_node
from harness.command import Ottla
from harness.event_time import batch
from harness.event_time.brokers import HOUR_MS, read_all, recent_hour_ms, wait_drained, write_zones
from harness.event_time.instances import (
    CONFIG,
    FILLER,
    WINDOW_MS,
    Member,
    application,
    write_counts,
    zone_counts,
    zones,
)
from harness.processes import end
from harness.streams import create, read_records, run, running, until
from ottla.client import Acl, Admin, Producer, TopicPartition
from ottla.streams import App, Tumbling
from ottla.streams.worker import Worker

pytestmark = pytest.mark.timeout(200)

PARTITIONS = 4
FILLERS = 5_000
"""They keep a task busy for three seconds, in steps that are too short to hold up the other tasks."""


class Counting:
    """The topics of an application that counts zones in windows. Times are relative to the start of a window."""

    def __init__(self, name: str, bootstrap: str) -> None:
        self.name = name
        self.bootstrap = bootstrap
        self.input = f"{name}-in"
        self._origin = recent_hour_ms()
        run(create(bootstrap, {self.input: PARTITIONS, f"{name}-out": 1, f"{name}-final": 1, f"{name}-late": 1}))

    def application(self, *, exactly_once: bool = True, **window_options: Any) -> App:
        """Return one that writes updates to ``NAME-out``, and final results to ``NAME-final``."""
        app = application(self.name, self.bootstrap, exactly_once=exactly_once)
        counts = zone_counts(zones(app), **window_options)
        write_counts(app, counts.to_stream())
        write_counts(app, counts.to_stream(emit="final"), "final")
        return app

    def timestamp(self, time_ms: int) -> int:
        return self._origin + time_ms

    async def write(self, partition: int, records: Iterable[tuple[str, int]]) -> None:
        stamped = [(zone, self.timestamp(time_ms)) for zone, time_ms in records]
        await write_zones(self.bootstrap, self.input, partition, stamped)

    async def wait_drained(self, app: App) -> None:
        await wait_drained(self.bootstrap, self.name, set(app.topology.readers()))

    async def drain(self, app: App) -> None:
        async with running(app):
            await self.wait_drained(app)

    async def results(self, suffix: str = "out", *, at_least: int = 0) -> dict[tuple[str, int], list[int]]:
        """Return the counts that were written for each zone and window."""
        topic = f"{self.name}-{suffix}"
        records = await (read_records(self.bootstrap, topic, at_least) if at_least else read_all(self.bootstrap, topic))
        results = defaultdict(list)
        for record in records:
            zone, start, count = json.loads(record.value or b"")
            results[zone, start - self._origin].append(count)
        return dict(results)

    async def last_counts(self) -> batch.Counts:
        return {window: counts[-1] for window, counts in (await self.results()).items()}

    async def late(self) -> int:
        return len(await read_all(self.bootstrap, f"{self.name}-late"))


@pytest.fixture
def counting(cluster: Cluster, unique: Callable[[str], str]) -> Counting:
    return Counting(unique("watermarks"), cluster.bootstrap)


async def write_backlog(counting: Counting, partitions: Iterable[int]) -> batch.Counts:
    """Write the same ten windows to each partition, at different densities. Return the expected counts."""
    written: list[tuple[str, int]] = []
    for partition in partitions:
        times = range(0, 10 * WINDOW_MS, 17 * 3**partition)
        records = [(f"zone{number % 20}", time_ms) for number, time_ms in enumerate(times)]
        await counting.write(partition, records)
        written += records
    return batch.hopping_counts(written, WINDOW_MS, WINDOW_MS)


async def own_partitions(worker: Worker, part: int) -> list[int]:
    statuses = await worker.inspector.task_statuses()
    ids = [status.id.split("_") for status in statuses if status.state == "running"]
    return [int(partition) for number, partition in ids if int(number) == part]


@pytest.mark.parametrize("fault", [signal.SIGSTOP, signal.SIGKILL], ids=["suspended", "killed"])
def test_a_partition_that_nobody_processes_holds_the_watermark_back(
    counting: Counting, tmp_path: Path, fault: signal.Signals
) -> None:
    local, remote = (
        Member(name=counting.name, bootstrap=counting.bootstrap, directory=str(tmp_path / member))
        for member in ("local", "remote")
    )
    app = local.application()
    processes = [remote.start()]

    async def wait_balanced(worker: Worker) -> None:
        async with Admin(counting.bootstrap) as admin:
            while True:
                group = (await admin.describe_groups([counting.name]))[counting.name]
                shares = [len(member.assignment) for member in getattr(group, "members", ())]
                if shares == [PARTITIONS, PARTITIONS] and len(await worker.inspector.task_statuses()) == PARTITIONS:
                    return await until(lambda: worker.is_restored)
                await asyncio.sleep(0.05)

    async def main() -> None:
        async with running(app) as worker:
            await wait_balanced(worker)
            processes[0].send_signal(fault)
            own = await own_partitions(worker, 0)
            stuck = [partition for partition in range(PARTITIONS) if partition not in own]
            expected = await write_backlog(counting, [*stuck, *own])

            while True:
                statuses = await worker.inspector.task_statuses()
                writers = [status for status in statuses if status.id.startswith("0_")]
                readers = [status for status in statuses if status.id.startswith("1_")]
                assert [status.processed for status in readers] == [0, 0]
                has_written = all(status.processed and status.lag == {counting.input: 0} for status in writers)
                if has_written and {status.held_back_by for status in readers} == {f"{counting.input}-{stuck[0]}"}:
                    break
                await asyncio.sleep(0.05)

            if fault == signal.SIGSTOP:
                processes[0].send_signal(signal.SIGCONT)
            else:
                processes.append(remote.start())
            await counting.wait_drained(app)
            while any(status.held_back_by for status in await worker.inspector.task_statuses()):
                await asyncio.sleep(0.05)
        assert (await counting.late(), await counting.last_counts()) == (0, expected)

    try:
        run(main())
    finally:
        for process in processes:
            end(process, signal.SIGKILL)


def test_idle_closes_no_window_until_the_backlog_of_an_upstream_partition_ends(counting: Counting) -> None:
    async def main() -> None:
        await counting.write(0, [("north", 1)])
        await counting.drain(counting.application(idle="1h"))
        await counting.write(1, [*[(FILLER, 2)] * FILLERS, ("north", 3)])
        async with running(counting.application(idle="500ms")):
            assert await counting.results("final", at_least=1) == {("north", 0): [2]}

    run(main())


@pytest.mark.parametrize("exactly_once", [False, True], ids=["at least once", "exactly once"])
def test_live_records_pass_while_the_other_partitions_are_empty(counting: Counting, exactly_once: bool) -> None:
    async def main() -> None:
        async with running(counting.application(exactly_once=exactly_once)):
            for count in (1, 2, 3):
                await counting.write(2, [("north", count)])
                assert await counting.results(at_least=count) == {("north", 0): list(range(1, count + 1))}

    run(main())


def test_steady_traffic_passes_although_one_partition_is_an_hour_behind(counting: Counting) -> None:
    producer = Producer(counting.bootstrap, linger_ms=0)

    async def send_steadily() -> None:
        for time_ms in range(HOUR_MS):
            timestamp_ms = counting.timestamp(time_ms)
            await producer.send(counting.input, b"behind", partition=0, timestamp_ms=timestamp_ms - HOUR_MS)
            for partition in range(1, PARTITIONS):
                await producer.send(counting.input, b"current", partition=partition, timestamp_ms=timestamp_ms)
            await asyncio.sleep(0.001)

    async def main() -> None:
        async with producer, running(counting.application(grace="2h")):
            traffic = asyncio.create_task(send_steadily())
            passed = 0
            while passed < 30:
                passed = (await counting.last_counts()).get(("current", 0), 0)
            assert not traffic.done()
            traffic.cancel()
            with suppress(asyncio.CancelledError):
                await traffic
        assert await counting.late() == 0

    run(main())


def test_a_new_partition_of_the_source_holds_the_watermark_back(counting: Counting) -> None:
    app = application(counting.name, counting.bootstrap, config=CONFIG)
    keyed = zones(app).map_pairs(lambda _, zone: (zone, zone), key=str, value=str)
    by_zone = keyed.repartition(name="zones", partitions=2).group_by_key()
    write_counts(app, by_zone.window(Tumbling(WINDOW_MS)).count(name="counts").to_stream())

    async def main() -> None:
        async with running(app), Admin(counting.bootstrap) as admin:
            await counting.write(0, [("north", 1)])
            await counting.results(at_least=1)
            assert await admin.create_partitions({counting.input: PARTITIONS + 1}) == {counting.input: None}
            while len((await admin.describe_topics([counting.input]))[0].partitions) == PARTITIONS:
                await asyncio.sleep(0.02)
            await counting.write(PARTITIONS, [("north", 3)])
            await counting.write(0, [("north", 5 * WINDOW_MS)])
            await counting.wait_drained(app)
        assert await counting.last_counts() == {("north", 0): 2, ("north", 5 * WINDOW_MS): 1}

    run(main())


def test_an_open_transaction_in_the_source_holds_nothing_back(counting: Counting) -> None:
    async def main() -> None:
        async with Producer(counting.bootstrap, transactional_id=f"{counting.name}-source") as producer:

            async def send(zone: bytes, time_ms: int) -> None:
                await producer.send(counting.input, zone, partition=0, timestamp_ms=counting.timestamp(time_ms))
                await producer.flush()

            async with producer.transaction():
                await send(b"committed", 1)
            with suppress(InterruptedError):
                async with producer.transaction():
                    await send(b"aborted", 2)
                    raise InterruptedError
            async with running(counting.application()):
                async with producer.transaction():
                    await send(b"open", 3)
                    await counting.write(1, [("plain", 4)])
                    assert await counting.results(at_least=2) == {("committed", 0): [1], ("plain", 0): [1]}
                assert (await counting.results(at_least=3))["open", 0] == [1]

    run(main())


@pytest.mark.parametrize("idle", [None, "200ms"], ids=["by a later record", "by idle"])
def test_a_closed_window_stays_closed_until_a_reset(counting: Counting, tmp_path: Path, idle: str | None) -> None:
    name, window = counting.name, ("north", 0)

    async def run_until_final(results: int) -> None:
        async with running(counting.application(idle=idle)):
            await counting.results("final", at_least=results)

    async def assert_replay_is_late() -> None:
        late = await counting.late()
        # Without ``idle``, so that only the stored state can keep the window closed.
        await counting.drain(counting.application(idle=idle and "1h"))
        assert ((await counting.results())[window], await counting.results("final")) == ([1], {window: [1]})
        assert await counting.late() > late

    async def main() -> None:
        await counting.write(0, [("north", 1)])
        if idle is None:
            await counting.write(1, [("north", 5 * WINDOW_MS)])
        await run_until_final(1)
        async with Admin(counting.bootstrap) as admin:
            moved = await admin.alter_group_offsets(name, {TopicPartition(counting.input, 0): 0})
            assert set(moved.values()) == {None}
            await assert_replay_is_late()
            assert await admin.delete_groups([name]) == {name: None}
            await assert_replay_is_late()
        await asyncio.to_thread(Ottla(counting.bootstrap, tmp_path), "streams", "reset", name, "--yes")
        await run_until_final(2)
        assert await counting.results("final") == {window: [1, 1]}

    run(main())


@pytest.fixture
def authorizing_bootstrap(cluster_kind: str, tmp_path: Path) -> Iterator[str]:
    """A cluster on which a resource is open to all until it has an ACL."""
    config = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    node = make_node(cluster_kind, tmp_path / "data", config=config)
    node.start()
    yield node.bootstrap
    node.kill()


def test_watermarks_need_only_the_documented_acls(authorizing_bootstrap: str) -> None:
    counting, user = Counting("shop", authorizing_bootstrap), "User:ANONYMOUS"
    outputs = ["shop-out", "shop-final", "shop-late"]
    acls = [
        Acl("topic", "shop-in", user, "read"),
        *(Acl("topic", topic, user, "write") for topic in outputs),
        # In place of the prefix "shop-", which the input has too.
        *(Acl("topic", prefix, user, "all", pattern_type="prefixed") for prefix in ("shop-zones-", "shop-counts-")),
        Acl("group", "shop", user, "read"),
        Acl("transactional_id", "shop-", user, "write", pattern_type="prefixed"),
        # The test reads the results, and the broker talks to its controller, as the same user.
        *(Acl("topic", topic, user, "read") for topic in outputs),
        Acl("topic", "__", user, "create", pattern_type="prefixed"),
        Acl("cluster", "kafka-cluster", user, "cluster_action"),
        Acl("cluster", "kafka-cluster", user, "describe"),
        *(Acl(kind, "*", "User:other", "describe") for kind in ("topic", "group", "transactional_id")),
    ]

    async def main() -> None:
        expected = await write_backlog(counting, range(PARTITIONS))
        async with Admin(counting.bootstrap) as admin:
            assert set((await admin.create_acls(acls)).values()) == {None}
            while len(await admin.describe_acls()) < len(acls):
                await asyncio.sleep(0.05)
        await counting.drain(counting.application())
        assert (await counting.late(), await counting.last_counts()) == (0, expected)

    run(main())
