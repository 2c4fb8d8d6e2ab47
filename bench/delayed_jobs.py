"""The memory of a worker and of the broker with waiting jobs: `python bench/delayed_jobs.py --jobs 10000 1000000`.

Each count gets a new broker and a new worker. The jobs have 100 B, and delays from an hour to a week. While they
wait, 20 more with delays of up to 3 s show how late a job is. With --due, the delays are at most so many seconds, and
the run lasts until the worker has handled all jobs.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "tests"), str(HERE.parent / "tools")]

from harness.processes import end, first_line, peak_bytes, spawn, usage  # noqa: E402  # the path above comes first
from ottla.client import Admin, Delivery, Producer, ShareConsumer, ShareRecord  # noqa: E402
from ottla.operations.groups import describe_group  # noqa: E402
from runs import running_broker  # noqa: E402

TOPIC = "jobs"
HOUR_MS = 3_600_000
PROBES = 20
IDLE_SECONDS = 5.0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--jobs", type=int, nargs="+", default=[10_000, 1_000_000])
    parser.add_argument("--due", type=float, metavar="SECONDS")
    parser.add_argument("--broker", choices=["ottla", "apache"], default="ottla")
    parser.add_argument("--worker", metavar="BOOTSTRAP", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.worker:
        asyncio.run(work(arguments.worker))
        return
    for jobs in arguments.jobs:
        with tempfile.TemporaryDirectory() as scratch, running_broker(arguments.broker, Path(scratch)) as node:
            asyncio.run(measure(node.bootstrap, node.pid, Path(scratch), jobs, arguments.due))


async def work(bootstrap: str) -> None:
    """Print for each probe how late it is."""

    async def handle(job: ShareRecord) -> None:
        if job.key is not None:
            print(time.time() - float(job.key), flush=True)

    settings = {"share.auto.offset.reset": "earliest"}
    async with ShareConsumer(bootstrap, group="workers", topics=[TOPIC], group_config=settings) as consumer:
        print("ready", flush=True)
        await consumer.run(handle, concurrency=200)


async def measure(bootstrap: str, broker_pid: int, scratch: Path, jobs: int, due_seconds: float | None) -> None:
    rng = random.Random(0)
    delays_ms = (HOUR_MS, 168 * HOUR_MS) if due_seconds is None else (1, due_seconds * 1000)
    async with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        await admin.create_topic(TOPIC, partitions=1)
        worker = spawn([sys.executable, __file__, "--worker", bootstrap], stderr=scratch / "worker")
        try:
            first_line(worker, seconds=60)
            began = time.monotonic()
            delivery = Delivery()
            for _ in range(jobs):
                await producer.send_counted(TOPIC, bytes(100), delay_ms=rng.uniform(*delays_ms), delivery=delivery)
            await delivery
            print(f"{jobs:,} jobs: sent in {time.monotonic() - began:.1f} s")
            if due_seconds is not None:
                while (group := await describe_group(admin, "workers")).delayed or group.lag:
                    await asyncio.sleep(0.5)
                print(f"  {group.partitions[0].end:,} handled after {time.monotonic() - began:.1f} s")
            await asyncio.sleep(IDLE_SECONDS)
            for _ in range(PROBES):
                delay = rng.uniform(0, 3)
                await producer.send(TOPIC, key=b"%f" % (time.time() + delay), delay_ms=delay * 1000)
            assert worker.stdout is not None
            late = [float(await asyncio.to_thread(worker.stdout.readline)) * 1000 for _ in range(PROBES)]
            before = usage(worker.pid).cpu_seconds
            await asyncio.sleep(IDLE_SECONDS)
            idle = (usage(worker.pid).cpu_seconds - before) / IDLE_SECONDS
            worker_mb, broker_mb = (peak_bytes(pid) / 1e6 for pid in (worker.pid, broker_pid))
            print(f"  peak memory: worker {worker_mb:.0f} MB, broker {broker_mb:.0f} MB")
            print(f"  late by {min(late):.0f} to {max(late):.0f} ms, median {statistics.median(late):.0f} ms")
            print(f"  the idle worker uses {idle:.1%} of a core")
        finally:
            end(worker)


if __name__ == "__main__":
    main()
