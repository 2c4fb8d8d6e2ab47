"""What watermarks cost: a windowed count behind a group_by, in this checkout and in an earlier one.

    mkdir /tmp/earlier && git archive COMMIT src | tar -x -C /tmp/earlier
    python bench/event_time.py --earlier /tmp/earlier [--records 200000]

The application is one process that reads four partitions, with default settings. All runs share this checkout's broker.

    live      the time from sending a record to reading its committed count, at 50 records a second
    backlog   --records and ten times as many, exactly once; in order, and jittered within the grace period

A backlog is timed from the assignment of the tasks until the input and the repartition topic are committed. "counted"
is the share of the records that the final counts include. Wrong counts fail the run, except in the earlier checkout.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

from harness.event_time.brokers import is_drained, read_all  # noqa: E402  # the path above comes first
from harness.processes import end, first_line  # noqa: E402
from harness.streams import create  # noqa: E402
from ottla.client import Admin, Consumer, KafkaError, Producer  # noqa: E402
from runs import (  # noqa: E402
    EARLIER,
    POLL_SECONDS,
    TIMEOUT_SECONDS,
    Run,
    RunFailed,
    add_earlier_option,
    exit_status,
    in_checkout,
    report_latencies,
    running_broker,
)

APPLICATION = HERE / "streams_applications" / "regrouped_windows.py"
CURRENT = "this"
PARTITIONS = 4
ZONES = 100
WINDOW_MS = 60_000
GRACE_MS = 1_000
LIVE_PER_SECOND = 50
LIVE_WARM_UP_RECORDS = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class Benchmark:
    checkouts: dict[str, Path]
    bootstrap: str
    admin: Admin
    producer: Producer
    scratch: Path

    async def live(self, checkout: str, guarantee: str, records: int) -> None:
        """Send records at a fixed rate. Each has its own zone, so that no two results are coalesced."""
        name = f"live-{checkout}-{guarantee}"
        sent_at: dict[bytes, float] = {}
        latencies: list[float] = []

        async def send() -> None:
            for number in range(LIVE_WARM_UP_RECORDS + records):
                zone = b"zone%d" % number
                sent_at[zone] = time.perf_counter()
                await self.producer.send_soon(f"{name}-input", zone, partition=number % PARTITIONS)
                await asyncio.sleep(1 / LIVE_PER_SECOND)

        await create(self.bootstrap, {f"{name}-input": PARTITIONS})
        options = {"auto_offset_reset": "earliest", "isolation_level": "read_committed"}
        async with (
            self._running(checkout, name, f"{name}-input", guarantee) as (run, interval_ms),
            Consumer(self.bootstrap, topics=[f"{name}-output"], **options) as consumer,
        ):
            sending = asyncio.create_task(send())
            while len(latencies) < LIVE_WARM_UP_RECORDS + records:
                zones = [record.key.split()[0] for record in await consumer.get_many(1_000, 1.0)]
                latencies += [1000 * (time.perf_counter() - sent_at[zone]) for zone in zones]
                run.progress(len(latencies))
            await sending
        report_latencies(f"{checkout}, commits {interval_ms} ms", latencies[LIVE_WARM_UP_RECORDS:])

    async def write_backlog(self, topic: str, records: int, jitter_ms: int) -> Counter[bytes]:
        """Write a record for each millisecond. Return the counts by the keys of the output."""
        await create(self.bootstrap, {topic: PARTITIONS})
        rng = random.Random(1)
        zones = [b"zone%d" % number for number in range(ZONES)]
        start_ms = int(time.time() * 1000) - records
        expected: Counter[bytes] = Counter()
        for partition in range(PARTITIONS):
            times = range(start_ms + partition, start_ms + records, PARTITIONS)
            timestamps = [time_ms - int(rng.random() * jitter_ms) for time_ms in times]
            values = rng.choices(zones, k=len(timestamps))
            await (await self.producer.send_columns(topic, None, values, timestamps, partition=partition))
            starts = (timestamp - timestamp % WINDOW_MS for timestamp in timestamps)
            expected.update(b"%s %d" % window for window in zip(values, starts, strict=True))
        return expected

    async def backlog(self, checkout: str, topic: str, expected: Counter[bytes]) -> bool:
        """Return True if the counts are right."""
        name, records = f"{checkout}-{topic}", expected.total()
        async with self._running(checkout, name, topic, "exactly-once") as (run, _):
            start = run.progress(0)
            while not await is_drained(self.admin, name, [topic, f"{name}-zones-repartition"]):
                run.progress(0)
                await asyncio.sleep(POLL_SECONDS)
            measured = run.progress(records).since(start)
            peak_megabytes = run.peak_megabytes()
        written = await read_all(self.bootstrap, f"{name}-output")
        counts = {record.key: int.from_bytes(record.value) for record in written}
        print(
            f"  {checkout:28}{records / measured.seconds:11,.0f}{records / measured.cpu_seconds:11,.0f}"
            f"{peak_megabytes:9.0f}{sum(counts.values()) / records:9.1%}  {'right' if counts == expected else 'WRONG'}",
            flush=True,
        )
        return counts == expected

    @asynccontextmanager
    async def _running(self, checkout: str, name: str, topic: str, guarantee: str) -> AsyncIterator[tuple[Run, int]]:
        """Yield the application once it has its tasks, and its commit interval."""
        await create(self.bootstrap, {f"{name}-output": PARTITIONS})
        source = self.checkouts[checkout] / "src"
        arguments = [name, self.bootstrap, topic, self.scratch / name, guarantee, WINDOW_MS, GRACE_MS]
        command = list(map(str, [sys.executable, APPLICATION, *arguments]))
        run = Run(name, in_checkout(self.checkouts[checkout], command), self.scratch / f"{name}.log")
        try:
            interval_ms, _, module = first_line(run.process, seconds=TIMEOUT_SECONDS).partition(" ")
            while not await self._has_tasks(name):
                run.progress(0)
                await asyncio.sleep(POLL_SECONDS)
            if not Path(module).is_relative_to(source):
                raise RunFailed(f"it has imported {module.strip()}, which is not in {source}")
            yield run, int(interval_ms)
        finally:
            end(run.process)

    async def _has_tasks(self, name: str) -> bool:
        group = (await self.admin.describe_groups([name]))[name]
        return not isinstance(group, KafkaError) and any(member.assignment for member in group.members)


async def measure(options: argparse.Namespace, scratch: Path) -> bool:
    checkouts = {CURRENT: HERE.parent}
    if options.earlier is not None:
        checkouts[EARLIER] = options.earlier
    is_right = True
    with running_broker(options.broker, scratch) as node:
        async with Admin(node.bootstrap) as admin, Producer(node.bootstrap) as producer:
            benchmark = Benchmark(
                checkouts=checkouts, bootstrap=node.bootstrap, admin=admin, producer=producer, scratch=scratch
            )
            for guarantee in ("at-least-once", "exactly-once"):
                print(f"live, {guarantee}")
                for checkout in checkouts:
                    await benchmark.live(checkout, guarantee, options.live_records)
            print(f"{'':32}records/s  per CPU s  peak MB  counted")
            for jitter_ms, records in product((0, GRACE_MS), (options.records, 10 * options.records)):
                print(f"backlog of {records:,}, {'jittered' if jitter_ms else 'in order'}")
                topic = f"backlog-{jitter_ms}-{records}"
                expected = await benchmark.write_backlog(topic, records, jitter_ms)
                for checkout in checkouts:
                    is_right &= await benchmark.backlog(checkout, topic, expected) or checkout != CURRENT
    return is_right


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_earlier_option(parser)
    parser.add_argument("--records", type=int, default=200_000, help="the smaller backlog")
    parser.add_argument("--live-records", type=int, default=400)
    parser.add_argument("--broker", choices=("ottla", "apache"), default="ottla")
    return exit_status(partial(measure, parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())
