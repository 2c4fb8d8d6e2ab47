"""Applications that run as processes: a generated case, or a windowed count. As a program, this is one instance."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import msgspec

from harness.event_time.cases import Case, Generator
from harness.processes import spawn
from ottla.streams import App, Stream, Table, Tumbling
from ottla.streams.task import Task
from ottla.streams.worker import Worker

TESTS = Path(__file__).resolve().parents[2]
RECORDS = 4_000
WINDOW_MS = 1_000
FILLER = "filler"
"""A value that takes time and is then filtered out. Many of them are a backlog that moves no watermark."""
FILLER_SECONDS = 0.0005
STEP_SECONDS = 0.01
CONFIG = {
    "max.partition.fetch.bytes": 2_000,
    "max.poll.records": 25,
    "heartbeat.interval.ms": 100,
    "fetch.max.wait.ms": 50,
    # An instance that is suspended or killed keeps its tasks.
    "session.timeout.ms": 120_000,
}


class Sample(msgspec.Struct, frozen=True, kw_only=True):
    """Names a generated case."""

    kind: str
    seed: int
    start_ms: int

    def case(self, name: str) -> Case:
        return Generator(self.seed, name, RECORDS, self.start_ms).case(self.kind)


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A static member of an application that runs exactly once. Without a ``sample`` it counts zones."""

    name: str
    bootstrap: str
    directory: str
    sample: Sample | None = None
    records_until_kill: int | None = None
    dies_on_revocation: bool = False

    def application(self) -> App:
        config = {**CONFIG, "group.instance.id": Path(self.directory).name}
        app = application(self.name, self.bootstrap, state_dir=self.directory, config=config)
        if self.sample is None:
            write_counts(app, zone_counts(zones(app)).to_stream())
        else:
            self.sample.case(self.name).build(app)
        return app

    def start(self) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "harness.event_time.instances", msgspec.json.encode(self).decode()]
        return spawn(command, stderr=self.log, cwd=TESTS)

    @property
    def log(self) -> Path:
        return Path(f"{self.directory}.log")


def application(name: str, bootstrap: str, **options: Any) -> App:
    """Return an application without a topology. It writes late records to ``NAME-late``."""
    defaults: dict[str, Any] = {"exactly_once": True, "commit_interval_ms": 50, "config": CONFIG}
    return App(name, bootstrap, late_topic=f"{name}-late", **(defaults | options))


def zones(app: App) -> Stream[Any, str]:
    """Return the values of ``NAME-in``, without the fillers."""

    def is_zone(value: str) -> bool:
        if value == FILLER:
            time.sleep(FILLER_SECONDS)
        return value != FILLER

    return app.stream(f"{app.name}-in", value=str).filter(is_zone)


def zone_counts(stream: Stream[Any, str], **window_options: Any) -> Table[Any, int]:
    windows = Tumbling(WINDOW_MS, **window_options)
    return stream.group_by(str, key=str, name="zones").window(windows).count(name="counts")


def write_counts(app: App, counts: Stream[Any, int], suffix: str = "out") -> None:
    """Write ``[zone, window start, count]``."""

    def row(window: Any, count: int) -> tuple[str, list[Any]]:
        return window.key, [window.key, window.start, count]

    counts.map_pairs(row, key=str, value=list).to(f"{app.name}-{suffix}")


def _slow_down_tasks(records_until_kill: int | None) -> None:
    """Spread a backlog over many commits. The process kills itself, so that no load can make the kill come too late."""
    process = Task.process
    processed = 0

    def slow_process(task: Task, *arguments: Any, **options: Any) -> Any:
        nonlocal processed
        time.sleep(STEP_SECONDS)
        if records_until_kill is not None and processed >= records_until_kill:
            os.kill(os.getpid(), signal.SIGKILL)
        before = task.processed
        outputs = process(task, *arguments, **options)
        processed += task.processed - before
        return outputs

    Task.process = slow_process  # type: ignore[method-assign, assignment]


async def _die(*_: object) -> None:
    os.kill(os.getpid(), signal.SIGKILL)


def main() -> None:
    member = msgspec.json.decode(sys.argv[1], type=Member)
    _slow_down_tasks(member.records_until_kill)
    if member.dies_on_revocation:
        Worker.on_revoked = _die  # type: ignore[method-assign, assignment, unused-ignore]
    member.application().run()


if __name__ == "__main__":
    main()
