"""The worker processes that the services of one process share, and the choice of a worker for a job."""

import asyncio
from typing import Final, Self

from ottla.runtime.supervisor import Supervisor
from ottla.services.pool.process import WorkerProcess
from ottla.services.pool.settings import PoolSettings

LIGHT_PROCESSES_MIN: Final = 2
LIGHT_JOBS_PER_PROCESS: Final = 5


class WorkerPool:
    """Starts workers on demand. A pool without jobs has no process."""

    def __init__(self, settings: PoolSettings | None = None) -> None:
        self._settings = settings or PoolSettings()
        self._processes: dict[WorkerProcess, asyncio.Task[None]] = {}
        self._processes_max = 0

    def choose(self, *, quarantine: bool, light: bool = False) -> WorkerProcess:
        """Return the worker with the fewest jobs, or a new one if all have jobs and the limit allows it.

        Jobs in quarantine share one additional worker, so that a job that hangs repeatedly does not starve the others.
        ``light`` jobs share workers before all cores have one, because each process costs memory.
        """
        if not self._processes:
            # The default is read from the cgroups' files, so a changed limit applies once the pool has been idle.
            self._processes_max = self._settings.processes_max
        usable = [process for process in self._processes if process.accepts_jobs and process.quarantine == quarantine]
        limit = 1 if quarantine else self._processes_max
        if light:
            jobs = sum(len(process.runs) for process in usable)
            limit = min(limit, max(LIGHT_PROCESSES_MIN, jobs // LIGHT_JOBS_PER_PROCESS + 1))
        if len(usable) >= limit or not all(process.runs for process in usable):
            return min(usable, key=lambda process: len(process.runs))
        process = WorkerProcess(self._settings, quarantine=quarantine)
        self._processes[process] = task = Supervisor().spawn(process.run(), "worker process")
        task.add_done_callback(lambda _: self._processes.pop(process))
        return process

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        """End all workers. Stop the jobs first, or they start new ones."""
        for process in self._processes:
            process.terminate("was stopped")
        if self._processes:
            await asyncio.wait(self._processes.values())
