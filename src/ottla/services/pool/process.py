"""One worker process as the pool sees it: its runs, its heartbeats and its end.

Invariant: a run ends only when its entry point has returned or its process has exited, so two runs of a job never
overlap.
"""

import asyncio
import os
import signal
import socket
from contextlib import suppress
from itertools import count
from typing import Final

from msgspec import Struct

from ottla.runtime.children import module_command
from ottla.runtime.futures import settle, wait_for
from ottla.runtime.logging import get_logger, log_level
from ottla.services.pool.channel import Channel, Control, Ended, Handler, Hung, Start
from ottla.services.pool.errors import JobHungError, JobUnavailableError, RemoteError, WorkerLostError
from ottla.services.pool.settings import PoolSettings

log = get_logger(__name__)

HEARTBEATS: Final = 20
"""Heartbeats per timeout. Missed ones are counted instead of seconds, so that a suspended machine kills no worker."""
START_SECONDS: Final = 60.0
"""How long the first heartbeat may take in addition."""
COMMIT_SECONDS: Final = 5.0
"""How long the jobs of a terminated worker may take to commit."""
BLOCKER_SECONDS: Final = 1.0
"""How long a silent worker may take to name the job that blocks it."""


class Run(Struct, frozen=True, kw_only=True):
    """One run of a job."""

    id: int
    name: str
    process: "WorkerProcess"
    handler: Handler | None
    ended: "asyncio.Future[Exception | None]"


class WorkerProcess:
    """Starts a worker, and watches it until it exits."""

    def __init__(self, settings: PoolSettings, *, quarantine: bool) -> None:
        """``quarantine``: the worker is for jobs that have hung before."""
        self.quarantine = quarantine
        self.runs: dict[int, Run] = {}
        self._settings = settings
        self._socket, self._child_socket = socket.socketpair()
        self.channel = Channel(self._socket, self._receive, self._answer)
        self._run_ids = count()
        self._heartbeat_seconds = settings.timeout_seconds / HEARTBEATS
        self._missed = -START_SECONDS / self._heartbeat_seconds
        """Heartbeats that were due since the last message."""
        self._used_at = 0.0
        self._ending = asyncio.Event()
        self._reason: str | None = None
        """Why the pool ends this worker."""
        self._hung: dict[int, str] = {}

    @property
    def accepts_jobs(self) -> bool:
        return not self._ending.is_set()

    def start(self, name: str, entry_point: str, specification: bytes, handler: Handler | None) -> Run:
        """Start a run of a job."""
        ended = asyncio.get_running_loop().create_future()
        run = Run(id=next(self._run_ids), name=name, process=self, handler=handler, ended=ended)
        self.runs[run.id] = run
        self.channel.send(Start(run.id, entry_point, specification))
        return run

    def terminate(self, reason: str) -> None:
        """End the worker after its jobs have committed."""
        self._reason = self._reason or reason
        self._ending.set()

    async def run(self) -> None:
        """Run the worker until it exits. Then fail the runs that it still had."""
        outcome = "was abandoned"
        try:
            status = await self._supervise(await self._spawn())
            outcome = f"exited with status {status}" if status >= 0 else f"was killed by signal {-status}"
        except OSError as error:
            outcome = f"cannot be started: {error}"
        finally:
            self._ending.set()
            self._socket.close()
            self._fail_runs(f"the worker process {self._reason or outcome}")

    async def _spawn(self) -> asyncio.subprocess.Process:
        level = log_level()
        descriptor = self._child_socket.fileno()
        command = module_command("ottla.services.pool.worker", str(descriptor), str(self._heartbeat_seconds), level)
        with self._child_socket:
            # A session of its own: Ctrl-C in the terminal reaches only the services, which stop their jobs in order.
            return await asyncio.create_subprocess_exec(
                *command, stdin=asyncio.subprocess.PIPE, pass_fds=(descriptor,), start_new_session=True
            )

    async def _supervise(self, child: asyncio.subprocess.Process) -> int:
        """Return the exit status."""
        assert child.stdin is not None
        try:
            async with asyncio.TaskGroup() as group:
                receiving = group.create_task(self.channel.run(), name="channel")
                receiving.add_done_callback(lambda _: self._ending.set())
                watching = group.create_task(self._watch(child), name="watchdog")
                status = await child.wait()
                watching.cancel()
                receiving.cancel()
            return status
        finally:
            _signal(child, signal.SIGKILL)
            child.stdin.close()

    async def _watch(self, child: asyncio.subprocess.Process) -> None:
        """End the worker when it is silent, idle or terminated."""
        loop = asyncio.get_running_loop()
        while not self._ending.is_set() and self._missed <= HEARTBEATS:
            await wait_for(self._ending, self._heartbeat_seconds)
            self._missed += 1
            if not self.runs and loop.time() - self._used_at >= self._settings.idle_seconds:
                self.terminate("was idle")
        if self._ending.is_set():
            _signal(child, signal.SIGTERM)
            await asyncio.sleep(COMMIT_SECONDS)
        else:
            self._ending.set()
            _signal(child, signal.SIGUSR1)
            await asyncio.sleep(BLOCKER_SECONDS)
            self.terminate(f"was killed after {self._settings.timeout_seconds:g} s without a heartbeat")
        _signal(child, signal.SIGKILL)

    def _receive(self, message: Control) -> None:
        self._missed = 0
        if isinstance(message, Hung):
            self._end_for_hang(message.run_id, message.reason)
        elif isinstance(message, Ended):
            self._used_at = asyncio.get_running_loop().time()
            self.channel.fail_calls(message.run_id, JobUnavailableError("the job has ended"))
            error = None if message.failure is None else RemoteError(message.failure)
            settle(self.runs.pop(message.run_id).ended, None, error)

    def _end_for_hang(self, run_id: int, reason: str) -> None:
        if run_id in self.runs and run_id not in self._hung:
            self._hung[run_id] = reason
            log.error("job hangs; ending its worker process", job=self.runs[run_id].name, reason=reason)
            self.terminate(f"was ended because {self.runs[run_id].name} hung")

    async def _answer(self, run_id: int, request: bytes) -> bytes:
        handler = self.runs[run_id].handler
        assert handler is not None, "the job's owner does not serve calls"
        return await handler(request)

    def _fail_runs(self, reason: str) -> None:
        if self.runs:
            log.warning("worker process lost", reason=reason, jobs=[run.name for run in self.runs.values()])
        for run in self.runs.values():
            hang = self._hung.get(run.id)
            error = WorkerLostError(reason) if hang is None else JobHungError(f"{run.name} hung: {hang}")
            self.channel.fail_calls(run.id, error)
            settle(run.ended, None, error)
        self.runs.clear()


def _signal(child: asyncio.subprocess.Process, number: int) -> None:
    if child.returncode is None:
        with suppress(ProcessLookupError):
            os.kill(child.pid, number)  # ``send_signal`` would reap a child that has just exited, and lose its status.
