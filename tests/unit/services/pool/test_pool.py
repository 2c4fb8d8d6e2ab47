"""The worker pool with real processes: jobs, calls and events, and workers that are killed or hang.
Covers: services/pool."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from harness import pool_jobs
from harness.processes import is_running, wait_until
from ottla.model.resources import Resources
from ottla.services.pool.errors import JobHungError, JobUnavailableError, RemoteError, WorkerLostError
from ottla.services.pool.job import Job
from ottla.services.pool.pool import WorkerPool
from ottla.services.pool.settings import PROCESSES, TIMEOUT_MS, PoolSettings, pool_settings

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]

SECONDS = 60.0


@pytest.fixture(autouse=True)
def importable_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(Path(pool_jobs.__file__).parent), prepend=os.pathsep)


class Counter:
    """The job ``counter``, restarted after each failure."""

    def __init__(self, pool: WorkerPool, file: Path) -> None:
        self.file = file
        self.job = Job(pool, file.name, "pool_jobs:counter", str(file))
        self.failures: list[Exception] = []

    def on_failure(self, error: Exception) -> float:
        self.failures.append(error)
        return 0.0

    async def ask(self, request: str) -> int:
        """Return the reply, once the job is running."""
        while True:
            with suppress(JobUnavailableError):
                return await self.job.call(request, int, seconds=SECONDS)
            await asyncio.sleep(0.01)


@asynccontextmanager
async def counters(home: Path, count: int, **settings: Any) -> AsyncIterator[list[Counter]]:
    async with WorkerPool(PoolSettings(**settings)) as pool, asyncio.TaskGroup() as group:
        started = [Counter(pool, home / f"job-{number}") for number in range(count)]
        for counter in started:
            group.create_task(counter.job.keep_running(counter.on_failure))
        yield started
        await asyncio.gather(*(counter.job.stop(SECONDS) for counter in started))


async def until(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(wait_until, lambda: bool(condition()), seconds=SECONDS, what="the condition")


async def test_jobs_share_a_limited_number_of_workers_which_end_when_idle(tmp_path: Path) -> None:
    async with counters(tmp_path, 4, processes=2, idle_seconds=0.0, timeout_seconds=10.0) as started:
        pids = [await counter.ask("pid") for counter in started]
        assert sorted(map(pids.count, set(pids))) == [2, 2]
        assert os.getpid() not in pids
        await started[0].ask("add")
        for counter in started[::2]:
            await counter.job.stop(SECONDS)
        assert started[0].file.read_text() == "1"
        await until(lambda: not is_running(pids[0]))
        assert await started[1].ask("pid") == pids[1]
    assert not is_running(pids[1])


async def test_the_limits_are_read_once_while_the_pool_has_workers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = [Resources(cores=1, memory_bytes=None), Resources(cores=2, memory_bytes=None)]
    monkeypatch.setattr("ottla.runtime.host.cgroups.available_resources", lambda: limits.pop(0))
    async with counters(tmp_path, 2) as started:
        assert len({await counter.ask("pid") for counter in started}) == 1


async def test_errors_logs_and_deadlines_of_calls(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async with counters(tmp_path, 1) as (counter,):
        with pytest.raises(RemoteError, match="no such key") as raised:
            await counter.ask("raise")
        assert raised.value.is_a(LookupError)
        assert not raised.value.is_a(ValueError)
        assert "pool_jobs.py" in raised.value.__notes__[0]

        await counter.ask("log")
        assert "WARNING ottla.counter counted total=0" in capfd.readouterr().err

        with pytest.raises(TimeoutError):
            await counter.job.call("wait", int, seconds=0.1)
        while await counter.ask("total") != -1:  # The handler is cancelled.
            pass
    with pytest.raises(JobUnavailableError, match="job-0 is not running"):
        await counter.job.call("total", int, seconds=SECONDS)


async def test_a_job_that_fails_leaves_the_others_running(tmp_path: Path) -> None:
    async with WorkerPool(PoolSettings(processes=1)) as pool, asyncio.TaskGroup() as group:
        counter = Counter(pool, tmp_path / "count")
        group.create_task(counter.job.run())
        await counter.ask("add")
        with pytest.raises(RemoteError, match="gave up"):
            await Job(pool, "exits", "pool_jobs:exits", "gave up").run()
        with pytest.raises(RemoteError, match="no attribute 'missing'"):
            await Job(pool, "missing", "pool_jobs:missing", None).run()
        assert await counter.ask("total") == 1
        await counter.job.stop(SECONDS)


async def test_a_job_emits_no_faster_than_its_owner_takes_the_events() -> None:
    events: asyncio.Queue[int] = asyncio.Queue(2)
    async with WorkerPool() as pool, asyncio.TaskGroup() as group:
        job = Job(pool, "emitter", "pool_jobs:emitter", None)
        job.serve(int, events.put)
        group.create_task(job.run())
        assert [await events.get() for _ in range(5)] == list(range(5))
        await until(events.full)
        assert max([await job.call(None, int, seconds=SECONDS) for _ in range(20)]) == 7
        await job.stop(2 * SECONDS)


@pytest.mark.parametrize(("number", "total"), [(signal.SIGKILL, 1), (signal.SIGTERM, 2)])
async def test_a_worker_that_dies_is_replaced_and_only_sigterm_commits(tmp_path: Path, number: int, total: int) -> None:
    async with counters(tmp_path, 2, processes=1) as started:
        for counter in started:
            for request in ("add", "commit", "add"):
                await counter.ask(request)
        pid = await started[0].ask("pid")
        os.kill(pid, number)
        await until(lambda: started[0].failures)
        assert [await counter.ask("total") for counter in started] == [total, total]
        assert await started[0].ask("pid") != pid
        outcome = "was killed by signal 9" if number == signal.SIGKILL else "exited with status 0"
        assert [str(error) for error in started[1].failures] == [f"the worker process {outcome}"]


async def test_a_call_fails_as_soon_as_its_worker_dies(tmp_path: Path) -> None:
    async with counters(tmp_path, 1) as (counter,):
        os.kill(await counter.ask("pid"), signal.SIGKILL)
        with pytest.raises(WorkerLostError):
            await counter.job.call("wait", int, seconds=SECONDS)


@pytest.mark.parametrize(
    ("request_", "reason", "total"), [("block", "it blocked the event loop", 0), ("hang", "its thread is stuck", 1)]
)
async def test_a_hung_job_loses_its_worker_and_resumes_apart_from_the_others(
    tmp_path: Path, request_: str, reason: str, total: int
) -> None:
    async with counters(tmp_path, 2, processes=1, timeout_seconds=2.0) as (other, hung):
        pid = await other.ask("pid")
        await other.ask("add")
        with suppress(WorkerLostError):
            await hung.job.call(request_, int, seconds=SECONDS)
        await until(lambda: hung.failures)
        assert not is_running(pid)
        assert [(type(error), str(error)) for error in hung.failures + other.failures] == [
            (JobHungError, f"job-1 hung: {reason}"),
            (WorkerLostError, "the worker process was ended because job-1 hung"),
        ]
        assert await other.ask("total") == total
        assert await other.ask("pid") != await hung.ask("pid")


async def test_a_job_that_ignores_its_stop_is_gone_when_stop_returns() -> None:
    pids: asyncio.Queue[int] = asyncio.Queue()
    async with WorkerPool() as pool, asyncio.TaskGroup() as group:
        job = Job(pool, "stubborn", "pool_jobs:ignores_stop", None)
        job.serve(int, pids.put)
        group.create_task(job.keep_running(lambda error: pytest.fail(f"restarted after {error}")))
        pid = await pids.get()
        await job.stop(0.0)
        assert not is_running(pid)


async def test_a_cancelled_job_may_finish_closing_on_a_busy_event_loop(tmp_path: Path) -> None:
    pids: asyncio.Queue[int] = asyncio.Queue()
    async with WorkerPool() as pool, asyncio.TaskGroup() as group:
        job = Job(pool, "slow", "pool_jobs:closes_slowly", str(tmp_path / "closed"))
        job.serve(int, pids.put)
        group.create_task(job.run())
        await pids.get()
        await job.stop(0.0)
        assert (tmp_path / "closed").exists()


PARENT = """
import asyncio, sys
from ottla.runtime import loop
from ottla.services.pool.job import Job
from ottla.services.pool.pool import WorkerPool

async def main():
    job = Job(WorkerPool(), "job", "pool_jobs:counter", input())
    running = asyncio.create_task(job.run())
    await asyncio.sleep(0)
    print(await job.call("pid", int, seconds=60), flush=True)
    await job.call("block", int, seconds=60)
    await running

loop.run(main())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere a blocked worker ends when its event loop runs again")
def test_even_a_blocked_worker_ends_with_its_killed_parent(tmp_path: Path) -> None:
    with subprocess.Popen([sys.executable, "-c", PARENT], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdin is not None
        assert parent.stdout is not None
        try:
            parent.stdin.write(f"{tmp_path / 'count'}\n".encode())
            parent.stdin.flush()
            pid = int(parent.stdout.readline())
            wait_until((tmp_path / "count.blocked").exists, seconds=SECONDS, what="the job to block")
        finally:
            parent.kill()
    try:
        wait_until(lambda: not is_running(pid), seconds=SECONDS / 4, what="the worker to end")
    except TimeoutError:
        os.kill(pid, signal.SIGKILL)
        raise
    assert not (tmp_path / "count").exists()


def test_settings() -> None:
    assert pool_settings({"other": "x"}) == PoolSettings()
    settings = pool_settings({PROCESSES: "3", TIMEOUT_MS: "1500"})
    assert (settings.processes_max, settings.timeout_seconds) == (3, 1.5)
    with pytest.raises(ValueError, match=f"{PROCESSES}.*the minimum is 0"):
        pool_settings({PROCESSES: "-1"})
