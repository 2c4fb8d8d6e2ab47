"""The application: handlers for `ottla work`, and `python worker.py blocking|async [fixed]` for the library's workers.

It runs in the directory of a history. The file `outage` there stands for a database that is down, and each attempt
adds a line to `journal` when it begins and when it ends.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

from ottla.client import RejectRecord, ShareConsumer, ShareRecord, sync
from ottla.formats import serde_of

TOPIC = "jobs"
GROUP = "workers"
DEAD_LETTER_TOPIC = "dlq.jobs"
READY = "taking jobs"


@dataclass
class Job:
    name: str
    kind: str
    seconds: float
    failures: int


def handle(job: Job) -> None:
    with _attempt(job):
        time.sleep(job.seconds)


async def handle_async(job: Job) -> None:
    with _attempt(job):
        await asyncio.sleep(job.seconds)


def fixed(value: bytes) -> None:
    name = value[1:].decode() if value.startswith(b"\xff") else json.loads(value)["name"]
    _write(name, "", "fixed")


async def fixed_async(value: bytes) -> None:
    fixed(value)


@contextmanager
def _attempt(job: Job) -> Iterator[None]:
    attempt = uuid4().hex  # tidy: only a name
    outcome = "failed"
    _write(job.name, attempt, "began")
    try:
        if Path("outage").exists():
            raise ConnectionError("the database is down")
        yield
        if job.kind == "crash":
            _write(job.name, attempt, "crashed")
            os.kill(os.getpid(), signal.SIGKILL)
        if job.kind == "reject":
            raise RejectRecord(f"{job.name} is refused")
        if job.kind == "raise" or (job.kind == "flaky" and _count_attempt(job) <= job.failures):
            raise ArithmeticError(f"{job.name} is broken")
        outcome = "done"
    finally:
        _write(job.name, attempt, outcome)


def _count_attempt(job: Job) -> int:
    with Path("attempts", job.name).open("ab") as file:
        file.write(b".")
        return file.tell()


def _write(name: str, attempt: str, event: str) -> None:
    with Path("journal").open("ab", buffering=0) as journal:
        journal.write(json.dumps([time.time(), os.environ["WORKER"], name, attempt, event]).encode() + b"\n")


def main(mode: str, is_fixed: bool) -> None:
    options = {
        "bootstrap_servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "group": GROUP,
        "topics": [TOPIC],
        "group_config": {"share.auto.offset.reset": "earliest"},
        "value_deserializer": None if is_fixed else serde_of(Job),
    }

    async def run_async() -> None:
        async def call(job: ShareRecord) -> None:
            await (fixed_async if is_fixed else handle_async)(job.value)

        async with ShareConsumer(**options) as consumer:
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, consumer.stop)
            print(READY, file=sys.stderr)
            await consumer.run(call, dead_letter_topic=DEAD_LETTER_TOPIC)

    if mode == "async":
        asyncio.run(run_async())
        return
    with sync.ShareConsumer(**options) as consumer:
        signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
        print(READY, file=sys.stderr)
        consumer.run(lambda job: (fixed if is_fixed else handle)(job.value), dead_letter_topic=DEAD_LETTER_TOPIC)


if __name__ == "__main__":
    main(sys.argv[1], "fixed" in sys.argv[2:])
