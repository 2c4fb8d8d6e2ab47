"""The streams worker of a persistent query. This is the only module of SQL that uses the internals of ``Worker``."""

import asyncio
import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import nullcontext
from math import inf
from typing import ClassVar, Final

from ottla.client import RecordBatch, TopicPartition
from ottla.runtime.supervisor import Supervisor
from ottla.services.errors import describe
from ottla.sql.execution.cluster import fetch_schemas
from ottla.sql.execution.leases import Lease
from ottla.sql.formats.schemas import Schemas
from ottla.sql.plan.relation import Relation
from ottla.streams.app import App
from ottla.streams.runtime.assignor import TaskId
from ottla.streams.worker import MISSING_SECONDS, Worker

IDLE_AFTER_SECONDS: Final = MISSING_SECONDS + 1
"""How long after its last records or its last rebalance a worker counts as idle."""
IDLE_POLL_SECONDS: Final = 3.0
"""How long an idle worker waits for records. A rebalance and ``stop`` end the wait."""
IDLE_FETCH_EXTRA_MS: Final = 2500
"""What an idle worker adds to ``fetch.max.wait.ms``: empty fetches are most of its cost."""
BACKLOG_COMMIT_SECONDS: Final = 1.0
"""The default commit interval while there is a backlog: each commit writes every changed key to several topics."""
SHORT_STEP_SECONDS: Final = 0.002
SHORT_STEPS_FOR_SECONDS: Final = 10.0
"""After a pull query, all queries of the process take short steps for so long: they share its event loop."""


class StateWorker(Worker):
    """A worker that fetches the schemas of records before it processes them. If paused, it only keeps its state.

    A process runs hundreds of them, so one that is idle rarely wakes up.
    """

    _pulled_at: ClassVar[float] = -inf

    def __init__(
        self, app: App, schemas: Schemas, sources: Sequence[Relation], *, paused: bool = False, adaptive: bool = False
    ) -> None:
        """``adaptive``: the query has no commit interval of its own, and commits less often during a backlog."""
        super().__init__(app)
        self._backlog_delay_seconds = BACKLOG_COMMIT_SECONDS - app.commit_interval_ms / 1000 if adaptive else 0.0
        self._schemas = schemas
        self._sources = sources
        self._paused = paused
        self._lookup_failures: dict[TaskId, str] = {}
        """Why the schemas of a task's next records could not be fetched."""
        self._active_at = time.monotonic()
        self._idle_wait: asyncio.Timeout | None = None
        self.lease = Lease(self.inspector)

    @property
    def retry_cause(self) -> str | None:
        """The retriable error from which this worker has not recovered yet, or None."""
        cause = self._health.retry_cause
        return None if cause is None else f"retrying from the last commit after {cause}"

    @property
    def stall(self) -> str | None:
        """The registry's failure that keeps a task of this worker from processing, or None."""
        return next(
            (reason for task_id, reason in self._lookup_failures.items() if task_id in self._tasks.stores), None
        )

    @property
    def has_uncommitted_state(self) -> bool:
        return any(store.buffered_bytes for stores in self._tasks.stores.values() for store in stores.values())

    @classmethod
    def expect_pull_queries(cls) -> None:
        cls._pulled_at = time.monotonic()

    def stop(self) -> None:
        super().stop()
        self._wake()

    def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        self.lease.revoke()
        super().on_assigned(partitions)
        self._wake()

    async def _run(self, supervisor: Supervisor) -> None:
        try:
            await super()._run(supervisor)
        finally:
            self.lease.close()

    async def _commit_flushed(self) -> None:
        # A client that has consumed the results of this commit must find them in the store, which is written last.
        with self.lease.suspended() if self.has_uncommitted_state else nullcontext():
            await super()._commit_flushed()

    async def _turn(self) -> None:
        self.lease.renew()
        try:
            await super()._turn()
        except BaseException:
            self.lease.revoke()
            raise

    async def _give_up(self, partitions: Collection[TopicPartition], *, lost: bool) -> None:
        with self.lease.suspended():
            await super()._give_up(partitions, lost=lost)

    def _wake(self) -> None:
        self._active_at = time.monotonic()
        wait, self._idle_wait = self._idle_wait, None
        if wait is not None:
            wait.reschedule(0.0)

    async def _poll(self) -> list[RecordBatch]:
        batches: list[RecordBatch] = []
        has_records = any(intake.task.can_process() for intake in self._running.values())
        if has_records or self._writer.open or self._rewind_due or not self.is_restored:
            self._wake()
        is_active = time.monotonic() - self._active_at < IDLE_AFTER_SECONDS
        self._consumer._fetcher.extend_wait(0 if is_active else IDLE_FETCH_EXTRA_MS)  # noqa: SLF001 - not public API
        if is_active:
            batches = await super()._poll()
        else:
            try:
                async with asyncio.timeout(None) as wait:
                    self._idle_wait = wait
                    batches = await self._consumer.poll(IDLE_POLL_SECONDS)
            except TimeoutError:
                if not wait.expired():
                    raise
            finally:
                self._idle_wait = None
        if batches:
            self._wake()
        return batches

    def _seconds_to_commit(self) -> float:
        has_backlog = not all(intake.is_caught_up() for intake in self._running.values())
        return super()._seconds_to_commit() + (self._backlog_delay_seconds if has_backlog else 0.0)

    def _step_seconds(self) -> float:
        is_pulled = time.monotonic() - self._pulled_at < SHORT_STEPS_FOR_SECONDS
        return SHORT_STEP_SECONDS if is_pulled else super()._step_seconds()

    async def _regulate_inputs(self) -> None:
        # The inputs of a new task are paused until they are regulated.
        if not self._paused:
            await super()._regulate_inputs()

    async def _prepare(self, batches: Iterable[RecordBatch]) -> None:
        for batch in batches:
            task_id = self._tasks.id_of(batch.topic, batch.partition)
            try:
                await fetch_schemas(batch, self._sources, self._schemas)
            except Exception as error:
                self._lookup_failures[task_id] = describe(error)
                raise
            if any(source.topic == batch.topic for source in self._sources):
                self._lookup_failures.pop(task_id, None)
