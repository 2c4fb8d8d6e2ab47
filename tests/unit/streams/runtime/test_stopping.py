"""An application stops in time, whatever hangs. Covers: streams/runtime/limits/stopping, streams/runner."""

import asyncio
import subprocess
import sys

import pytest

from ottla.streams import App
from ottla.streams.runtime.limits import stopping
from ottla.streams.runtime.limits.stopping import stop_deadline
from ottla.streams.worker import Worker


@pytest.fixture(autouse=True)
def short_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stopping, "COMMIT_SECONDS", 0.01)
    monkeypatch.setattr(stopping, "CLOSE_SECONDS", 0.01)


async def test_a_worker_gives_up_its_commit_and_each_wait_of_its_cleanup(monkeypatch: pytest.MonkeyPatch) -> None:
    events = []

    async def hang(worker: Worker) -> None:
        try:
            worker.stop()
            await asyncio.Event().wait()
        finally:
            events.append(f"may commit: {not worker._rewind_due}")
            await asyncio.Event().wait()

    monkeypatch.setattr(Worker, "_connect_and_run", hang)
    await Worker(App("shop", "127.0.0.1:1")).run()
    task = asyncio.current_task()
    assert task is not None
    assert (events, task.cancelling()) == (["may commit: False"], 0)


async def test_another_cancellation_is_passed_on() -> None:
    requested = asyncio.Event()
    requested.set()

    async def hang() -> None:
        async with stop_deadline(requested, on_expiry=task.cancel):
            await asyncio.Event().wait()

    task = asyncio.create_task(hang())
    await asyncio.wait([task])
    assert task.cancelled()


PROGRAM = """
import concurrent.futures, multiprocessing, os, signal, sys, time
from ottla.streams import App, runner
from ottla.streams.runtime.limits import stopping
from ottla.streams.worker import Worker

def hangs():
    runner.SAME_SIGNAL_SECONDS = -1
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(600)

def hangs_without_signals():
    stopping.EXIT_SECONDS = 0
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(600)

def hangs_in_a_thread():
    exit_later = stopping._exit_if_shutting_down
    stopping._exit_if_shutting_down = lambda _: exit_later(0.0)
    concurrent.futures.ThreadPoolExecutor().submit(time.sleep, 600)
    hangs()

def has_a_child():
    child = multiprocessing.get_context("fork").Process(target=lambda: os.kill(os.getpid(), signal.SIGTERM))
    child.start()
    child.join()

async def run(worker):
    await worker._processing.call(globals()[sys.argv[1]])

stopping.FUNCTION_SECONDS = 0.05
stopping.EXIT_SECONDS = 600
Worker.run = run
stop = runner.Instance.stop
runner.Instance.stop = lambda instance: os.getpid() == parent and (print("stop", file=sys.stderr), stop(instance))
parent = os.getpid()
app = App("shop", "127.0.0.1:1")
app.stream("in").to("out")
try:
    app.run()
except KeyboardInterrupt:
    sys.exit(3)
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="forks a process that has threads")
@pytest.mark.parametrize(
    ("function", "status", "is_stopped"),
    [("hangs", 3, True), ("hangs_without_signals", 1, True), ("hangs_in_a_thread", 1, True), ("has_a_child", 0, False)],
)
def test_one_signal_to_the_process_ends_it(function: str, status: int, is_stopped: bool) -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM, function], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.startswith("stop")) == (status, is_stopped), done.stderr
    assert ("exiting without a commit" in done.stderr) == (status == 1)
