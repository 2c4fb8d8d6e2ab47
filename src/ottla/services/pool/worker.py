"""A worker process: runs the jobs that the pool sends it, as tasks of one event loop.

SIGTERM lets the jobs commit. If the parent dies the worker exits at once, as if it had been killed too: the parent's
successor may already be starting the same jobs, and not every job is fenced.
"""

import asyncio
import fcntl
import os
import signal
import socket
import sys
import traceback
from contextvars import ContextVar
from pkgutil import resolve_name
from types import FrameType
from typing import Final, NoReturn

from ottla.runtime import garbage_collector, loop
from ottla.runtime.futures import wait_for
from ottla.runtime.logging import get_logger, log_to_stderr
from ottla.runtime.supervisor import Supervisor
from ottla.services.pool.channel import Channel, Control, Ended, Heartbeat, Hung, Start, Stop
from ottla.services.pool.context import JobContext
from ottla.services.pool.errors import Failure, JobUnavailableError

log = get_logger("ottla.services.pool.worker")

UNWIND_TURNS: Final = 50
CANCELS_MAX: Final = 3
"""One cancellation ends one wait, and clients wait again while they close."""

_current_run: Final[ContextVar[int | None]] = ContextVar("current_run", default=None)
"""Inherited by all tasks and callbacks of a job."""


class Worker:
    """The jobs of this process."""

    def __init__(self, connection: socket.socket, heartbeat_seconds: float) -> None:
        self._channel = Channel(connection, self._receive, self._answer)
        self._heartbeat_seconds = heartbeat_seconds
        self._runs: dict[int, tuple[JobContext, asyncio.Task[None]]] = {}
        self._terminating = asyncio.Event()
        self._supervisor = Supervisor()

    async def run(self) -> NoReturn:
        """Run jobs until SIGTERM. The pool kills a worker whose jobs do not stop then."""
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self._terminating.set)
        signal.signal(signal.SIGUSR1, self._report_blocker)
        self._supervisor.spawn(self._channel.run(), "channel").add_done_callback(lambda _: _exit(1))
        while not self._terminating.is_set():
            self._channel.send(Heartbeat())
            await wait_for(self._terminating, self._heartbeat_seconds)
        for context, _ in self._runs.values():
            context.request_stop()
        if tasks := [task for context, task in self._runs.values() if not context.is_hung]:
            await asyncio.wait(tasks)
        _exit(0)

    def _receive(self, message: Control) -> None:
        if isinstance(message, Start) and not self._terminating.is_set():
            context = JobContext(message, self._channel)
            self._runs[message.run_id] = context, self._supervisor.spawn(self._run(message, context), "job")
        elif isinstance(message, Stop) and message.run_id in self._runs:
            self._supervisor.spawn(_stop(*self._runs[message.run_id], message.seconds), "stop of a job")

    async def _run(self, start: Start, context: JobContext) -> None:
        _current_run.set(start.run_id)
        failure = None
        try:
            await resolve_name(start.entry_point)(context)
        except asyncio.CancelledError as error:
            failure = None if context.stopping.is_set() else Failure.of(error)
        except BaseException as error:  # SystemExit in one job must not end the others.
            failure = Failure.of(error)
        del self._runs[start.run_id]
        # Otherwise the run ends with the process, and its owner starts it again.
        if not self._terminating.is_set() and not context.is_hung:
            self._channel.send(Ended(start.run_id, failure))

    async def _answer(self, run_id: int, request: bytes) -> bytes:
        if run_id not in self._runs:
            raise JobUnavailableError("the job has ended")
        return await self._runs[run_id][0].answer(request)

    def _report_blocker(self, _: int, frame: FrameType | None) -> None:
        """Tell the pool which job blocks the event loop: a signal handler runs in the context that it interrupts."""
        log.error("event loop is blocked", stack="\n" + "".join(traceback.format_stack(frame)).rstrip())
        if (run_id := _current_run.get()) is not None:
            self._channel.send_from_signal_handler(Hung(run_id, "it blocked the event loop"))


async def _stop(context: JobContext, task: asyncio.Task[None], seconds: float) -> None:
    context.request_stop()
    await asyncio.wait([task], timeout=seconds)
    await _let_unwind(task)
    for _ in range(CANCELS_MAX):
        task.cancel()
        await _let_unwind(task)
    if not task.done():
        context.report_hang("it did not stop")


async def _let_unwind(task: asyncio.Task[None]) -> None:
    """Wait a second for a task, or longer on a busy event loop: closing clients takes many turns of the loop."""
    for _ in range(UNWIND_TURNS):
        if task.done():
            return
        await asyncio.wait([task], timeout=1 / UNWIND_TURNS)


def _exit(status: int) -> NoReturn:
    """Exit without waiting for threads, which may hang."""
    try:
        sys.stdout.flush()
    finally:
        os._exit(status)


def _die_with_parent() -> None:
    """Have Linux end this process when the parent's end of standard input is closed, even if the event loop is blocked.

    The parent writes nothing there, so that is the only cause of SIGIO. Other systems ignore the signal by default, and
    the worker exits when it reads the end of its channel.
    """
    if sys.platform == "linux":
        fcntl.fcntl(sys.stdin, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(sys.stdin, fcntl.F_SETFL, fcntl.fcntl(sys.stdin, fcntl.F_GETFL) | os.O_ASYNC)


async def _main(descriptor: str, heartbeat_seconds: str, log_level: str) -> None:
    _die_with_parent()
    garbage_collector.relax()  # Batches of records are many young objects without cycles.
    garbage_collector.collect_regularly()
    log_to_stderr(log_level)
    connection = socket.socket(fileno=int(descriptor))
    connection.set_inheritable(False)
    await Worker(connection, float(heartbeat_seconds)).run()


if __name__ == "__main__":
    loop.run(_main(*sys.argv[1:]))
