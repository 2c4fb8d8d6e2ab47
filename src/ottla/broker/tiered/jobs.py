"""The jobs of a tiered partition's leader. Each has its own task, backoff and error, so none waits for another."""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

from msgspec import Struct

from ottla.broker.tiered.parts import FAILURES, TieredParts, reason_of
from ottla.model import TopicIdPartition
from ottla.model.backoff import backoff_delay
from ottla.runtime.logging import get_logger
from ottla.wire.tiering_status import JobKind

log = get_logger(__name__)


class Job(Struct, frozen=True):
    """``run`` does one step of the work that ``is_due`` finds. Both raise ``FAILURES``."""

    kind: JobKind
    is_due: Callable[[], bool]
    run: Callable[[], Awaitable[None]]


class Jobs:
    """Repeats the jobs of one partition while they are due.

    Each step first reads the metadata topic to its end. A leader that decided on an older state could count segments
    twice, or take uploaded records for deleted (KAFKA-20732).
    """

    def __init__(self, partition: TopicIdPartition, jobs: list[Job], parts: TieredParts, rng: Random) -> None:
        self.failures: dict[JobKind, str] = {}
        """Why the last step of a job has failed."""
        self._partition = partition
        self._jobs = jobs
        self._parts = parts
        self._rng = rng
        self._tasks: dict[JobKind, asyncio.Task[None]] = {}
        self._is_stopped = False

    def due(self) -> set[JobKind]:
        """Return the jobs that have work. Raises ``FAILURES``."""
        return {job.kind for job in self._jobs if job.is_due()}

    def wake(self) -> None:
        """Start the jobs that are due and not running."""
        for job in self._jobs:
            if not self._is_stopped and job.kind not in self._tasks and _may_be_due(job):
                name = f"tier {self._partition.topic_partition} {job.kind}"
                self._tasks[job.kind] = self._parts.supervisor.spawn(self._repeat(job), name=name)

    def stop(self) -> None:
        self._is_stopped = True
        for task in self._tasks.values():
            task.cancel()

    async def _repeat(self, job: Job) -> None:
        attempts = 0
        while True:
            try:
                await self._parts.metadata.current(self._partition)
                if self._is_stopped or not job.is_due():
                    break
                await job.run()
            except FAILURES as error:
                reason = self.failures[job.kind] = reason_of(error)
                log.warning(
                    "tiering will be retried", partition=self._partition.topic_partition, job=job.kind, reason=reason
                )
                await self._back_off(attempts)
                attempts += 1
            else:
                attempts = 0
                self.failures.pop(job.kind, None)
                self.wake()
        self.failures.pop(job.kind, None)
        del self._tasks[job.kind]

    async def _back_off(self, attempts: int) -> None:
        config = self._parts.config()
        backoff_ms = backoff_delay(attempts, initial=config.backoff_ms, longest=config.backoff_ms_max)
        await asyncio.sleep(backoff_ms * (1 + self._rng.uniform(-1, 1) * config.backoff_jitter) / 1000)


def _may_be_due(job: Job) -> bool:
    try:
        return job.is_due()
    except FAILURES:
        return True  # The job's task meets the error again, and reports it.
