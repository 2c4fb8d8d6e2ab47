"""One run of a task, from its start to a stop or a failure: what sources and sinks do alike."""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import cached_property
from typing import Any, Final, Protocol

from msgspec.structs import replace

from ottla.connect.api.connector_settings import ERRORS_RETRY_DELAY_MAX_MS, ERRORS_RETRY_TIMEOUT
from ottla.connect.api.context import WaitKind
from ottla.connect.api.errors import RetriableError
from ottla.connect.api.records import SourceOffset, SourcePartition
from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.contexts import Context
from ottla.connect.tasks.error_policy import RECORD_BYTES_MAX, ErrorPolicy
from ottla.connect.tasks.messages import Counts, Progress, Recapture, TaskSpecification
from ottla.connect.tasks.thread import TaskThread
from ottla.runtime.backoff import Backoff
from ottla.runtime.futures import wait_for
from ottla.runtime.supervisor import Supervisor
from ottla.services.errors import describe, is_retriable
from ottla.services.quotas.meter import Meter
from ottla.services.topic_machine import TopicRecord

IDLE_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 0.3
"""The first backoff, as in Kafka Connect."""
PROGRESS_SECONDS: Final = 0.5
DROPS_SECONDS: Final = 5.0
"""The least time between reports of dropped records, each of which is written to the status topic."""
STALL_SECONDS: Final = 10.0
"""How long a call of the connector or a write to Kafka may take before the status mentions it."""


class Owner(Protocol):
    """The Connect worker, as its task sees it."""

    async def fence_earlier_tasks(self) -> None:
        """Fence the producers of the connector's tasks if their number has changed."""
        ...

    async def source_offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        """Return the connector's offsets, once all transactions of earlier runs have ended."""
        ...

    async def copy_offsets(self, records: list[TopicRecord]) -> None:
        """Write records to the worker's offsets topic. Raises ``RemoteError``."""
        ...

    async def take_over_offsets(self) -> None:
        """Return when the worker has stopped renewing this sink task's offsets, which it does between runs."""
        ...

    async def progress(self, progress: Progress) -> None: ...

    async def failed(self, error: Exception, dropped: dict[str, int]) -> None: ...


class Stopping(Exception):
    """The task was told to stop while it was retrying or recovering."""


class Run:
    """Calls the connector in its thread, retries, and reports why the task is waiting."""

    def __init__(
        self, specification: TaskSpecification, config: ConnectorConfig, owner: Owner, stopping: asyncio.Event
    ) -> None:
        self.specification = specification
        self.config = config
        self.owner = owner
        self.stopping = stopping
        self.clients: ConnectorClients = specification.clients.overridden(config.values)
        record_bytes_max = int(self.clients.producer.get("max.request.size", RECORD_BYTES_MAX))
        self.policy = ErrorPolicy(config, specification.task, record_bytes_max)
        self.threads: list[TaskThread] = []
        self.thread = self._new_thread()
        self.topics: set[str] = set()
        """The topics that were written or read since the last report."""
        self.has_committed = False
        self._committed_drops: dict[str, int] = {}
        self.counts = Counts()
        self.recaptures: list[Recapture] = []
        """The repairs that a source's task gets before its next poll."""
        self.resyncs: dict[str, asyncio.Future[str]] = {}
        """By the ID of a sink's request: why its table is not rebuilt, or an empty text."""
        self.reason: str | None = None
        """What the runtime is waiting for."""
        self.meter: Meter | None = None
        """Applies the quotas of the connector's author."""
        self._retry_reason: str | None = None
        self._is_unacknowledged = False

    async def recapture(self, request: Recapture) -> str | None:
        """Queue a request. For a sink, wait until the task has served it, which it does only once."""
        if self.config.connector.kind == "source":
            self.recaptures.append(request)
            return None
        if request.id not in self.resyncs:
            self.resyncs[request.id] = asyncio.get_running_loop().create_future()
            self.recaptures.append(request)
        return await asyncio.shield(self.resyncs[request.id])

    @property
    def logs_in_itself(self) -> bool:
        """True if its records are read or written with the connector's own login, whose quotas the brokers apply."""
        kind: Final = "producer" if self.config.connector.kind == "source" else "consumer"
        return self.clients.login(kind) != self.specification.clients.login(kind)

    @cached_property
    def ahead_thread(self) -> TaskThread:
        """The thread in which a sink's next batch is converted."""
        return self._new_thread()

    @asynccontextmanager
    async def running(self, context: Context, close: Callable[[], None]) -> AsyncIterator[None]:
        """Report progress during the block, and close the task after it."""
        supervisor = Supervisor()
        try:
            await self.owner.progress(Progress())
            supervisor.spawn(self._report_progress(context), "progress")
            yield
        except Stopping:
            pass
        except Exception as error:
            # At once: the task and the clients may need a while to close.
            await self.owner.failed(error, self._committed_drops)
            raise
        finally:
            await supervisor.stop()
            await self.thread.close(close)
        if dropped := self.policy.dropped():
            # The last periodic report may be seconds old.
            await self.owner.progress(Progress(has_committed=self.has_committed, dropped=dropped))

    def record_commit(self) -> None:
        """Note that offsets were committed, so that the next run does not meet the records dropped so far."""
        self.has_committed = True
        self._committed_drops = self.policy.dropped()

    async def call[T](self, function: Callable[[], T], *, repeats_reports: bool = False) -> T:
        """Call the connector, and again for as long as it raises ``RetriableError``.

        With ``repeats_reports``, another attempt reports the same bad records again.
        """
        return await self._retry(function, lambda error: isinstance(error, RetriableError), math.inf, repeats_reports)

    async def convert[T](self, function: Callable[[], T]) -> T:
        """Call the pipeline, and again during an outage, until ``errors.retry.timeout``."""
        timeout_ms = self.config.values[ERRORS_RETRY_TIMEOUT]
        return await self._retry(function, is_retriable, math.inf if timeout_ms < 0 else timeout_ms / 1000, True)

    async def wait_for_kafka[T](self, pending: "asyncio.Future[T]", each_second: Callable[[], Awaitable[None]]) -> None:
        """Wait for a write, and show in the status if it takes long."""
        seconds = 0
        while not pending.done() and not (await asyncio.wait([pending], timeout=1))[0]:
            seconds += 1
            if seconds >= STALL_SECONDS:
                self._is_unacknowledged = True
            await each_second()
        self._is_unacknowledged = False

    def _new_thread(self) -> TaskThread:
        given = self.specification
        self.threads.append(TaskThread(f"task {given.name}-{given.task}", call_seconds=given.call_timeout_ms / 1000))
        return self.threads[-1]

    async def _retry[T](
        self, function: Callable[[], T], retries: Callable[[Exception], bool], seconds: float, repeats_reports: bool
    ) -> T:
        loop = asyncio.get_running_loop()
        deadline, reported = loop.time() + seconds, len(self.policy.dead_letters)
        skipped = self.policy.skipped
        backoff = Backoff(RETRY_SECONDS, max(self.config.values[ERRORS_RETRY_DELAY_MAX_MS] / 1000, IDLE_SECONDS))
        while True:
            try:
                result = await self.thread.call(function)
            except Exception as error:
                if not retries(error) or loop.time() >= deadline:
                    raise
                self.counts.retries += 1
                if repeats_reports:
                    del self.policy.dead_letters[reported:]
                    self.policy.skipped = skipped
                cause = str(error) if isinstance(error, RetriableError) else describe(error)
                self._retry_reason = f"retrying after an error: {cause}"
                backoff_ms = getattr(error, "backoff_ms", None)
                delay = backoff.next_seconds() if backoff_ms is None else backoff_ms / 1000
                await wait_for(self.stopping, min(delay, deadline - loop.time()))
                if self.stopping.is_set():
                    raise Stopping from error
            else:
                self._retry_reason = None
                return result

    async def unless_stopping[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Return the result of ``work``. If the task is told to stop first, cancel it and raise ``Stopping``."""
        limit = asyncio.timeout(None)

        async def expire_when_stopping() -> None:
            await self.stopping.wait()
            limit.reschedule(0)

        supervisor = Supervisor()
        try:
            async with limit:
                watcher = supervisor.spawn(expire_when_stopping(), "wait for a stop")
                try:
                    return await work
                finally:
                    watcher.cancel()
        except TimeoutError:
            if limit.expired():
                raise Stopping from None
            raise
        finally:
            await supervisor.stop()

    async def _report_progress(self, context: Context) -> None:
        loop = asyncio.get_running_loop()
        reported = Progress()
        reported_config: dict[str, str] = {}
        drops_due_at = 0.0
        while True:
            await asyncio.sleep(PROGRESS_SECONDS)
            dropped = reported.dropped
            if loop.time() >= drops_due_at:
                dropped = self.policy.dropped()
            if dropped != reported.dropped:
                drops_due_at = loop.time() + DROPS_SECONDS
            reason, kind = self._wait(context)
            if (warning := self.policy.warning) is not None:
                reason, kind = (f"{reason}; {warning}", kind) if reason and kind != "idle" else (warning, "warning")
            progress = Progress(reason, has_committed=self.has_committed, wait_kind=kind, dropped=dropped)
            task_config = context.task_config
            if progress != reported or self.topics or task_config != reported_config:
                reported = progress
                if task_config != reported_config:
                    reported_config = task_config
                    shown = {key: self.config.without_secrets(text) for key, text in task_config.items()}
                    progress = replace(progress, task_config=shown)
                topics = tuple(self.topics)
                self.topics = set()
                waiting_for = reason and self.config.without_secrets(reason)
                await self.owner.progress(replace(progress, waiting_for=waiting_for, topics=topics))

    def _wait(self, context: Context) -> tuple[str | None, WaitKind]:
        """Return what the task is waiting for, and what that means for its health."""
        if self._retry_reason is not None:
            return self._retry_reason, "stalled"
        if self._is_unacknowledged:
            return "Kafka has not acknowledged the last records", "stalled"
        reason = self.reason or context.reason
        kind = context.wait_kind if reason and not self.reason else "warning"
        if self.thread.busy_seconds <= STALL_SECONDS:
            if self.meter is not None and self.meter.throttled and (reason is None or kind == "idle"):
                return self.meter.throttled, "idle"
            return reason, kind
        if reason is None or kind == "idle":
            reason = "a call to the other system has not returned"
        return reason, "stalled"
