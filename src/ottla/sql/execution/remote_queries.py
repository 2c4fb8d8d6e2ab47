"""Persistent, pull and push queries as the server sees them. They run in the worker pool (``query_jobs``)."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

from msgspec.structs import replace

from ottla.client import KafkaError
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services.http_errors import HttpError
from ottla.services.pool.errors import JobUnavailableError, RemoteError
from ottla.services.pool.job import Job
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.meter import Allowance, Usage
from ottla.services.quotas.user_quota import UserQuota
from ottla.services.security.callers import Caller
from ottla.sql.errors import SqlError, StateMissing
from ottla.sql.execution.key_lookups import KeyLookups
from ottla.sql.execution.persistent_query import SETTLED_SECONDS
from ottla.sql.execution.processing_log import Losses
from ottla.sql.execution.pull_query import PAUSE_SECONDS, WAIT_SECONDS, PullResult
from ottla.sql.execution.query_jobs import (
    PERSISTENT_QUERY,
    PUSH_QUERY,
    PersistentSpecification,
    PullReply,
    PullRequest,
    PushSpecification,
    QueryStatus,
    ScanRequest,
    SchemaQuestion,
    StatusRequest,
    TasksRequest,
    unpickled,
)
from ottla.sql.execution.transient_run import Change
from ottla.sql.formats.schema_access import may_read_schema
from ottla.sql.planner.pull_queries import PullPlan
from ottla.streams.queries.router import READ_SECONDS
from ottla.streams.queries.scans import Forwarded
from ottla.streams.queries.status import TaskStatus

log = get_logger(__name__)

STOP_SECONDS: Final = 15.0
START_SECONDS: Final = 5.0
STATUS_SECONDS: Final = 2.0
PULL_SECONDS: Final = 2 * WAIT_SECONDS
"""The deadline of a pull query, which may wait for a worker and then for the state."""


class RemotePersistentQuery:
    """A persistent query. The job restarts the query after an error; this restarts the job if it loses its worker."""

    def __init__(self, pool: WorkerPool, specification: PersistentSpecification, quota: UserQuota) -> None:
        self.specification = specification
        self.status = QueryStatus(state="PAUSED" if specification.paused else "RUNNING")
        """As of the last ``refresh``."""
        self.is_stopped = False
        self._id = specification.query.id
        self._job = Job(pool, f"query {self._id}", PERSISTENT_QUERY, specification)
        self._job.serve(Usage, quota.settle)
        self._quota = quota
        self._backoff = Backoff()
        self._restart_at = 0.0
        self._job_failure: str | None = None
        self._lookups = KeyLookups(specification.query.plan)

    async def run(self) -> None:
        """Run until ``stop``."""
        await self._job.keep_running(self._on_failure)

    async def stop(self) -> None:
        """Commit, and end ``run``."""
        self.is_stopped = True
        await self._job.stop(STOP_SECONDS)

    async def refresh(self, *, expects_readers: bool = False) -> bool:
        """Update ``status``, and return True. It stays as it is if the job does not reply."""
        with suppress(JobUnavailableError, RemoteError, TimeoutError):
            status = await self._job.call(StatusRequest(expects_readers), QueryStatus, seconds=STATUS_SECONDS)
            self.status = replace(status, failure=status.failure or self._job_failure, throttled=self._quota.throttled)
            return True
        return False

    async def tasks(self) -> list[TaskStatus]:
        """Return the tasks that this server runs, or none if the job does not reply."""
        with suppress(JobUnavailableError, RemoteError, TimeoutError):
            return await self._job.call(TasksRequest(), list[TaskStatus], seconds=STATUS_SECONDS)
        return []

    async def wait_for_start(self) -> None:
        """Wait until the query processes records or fails, but at most ``START_SECONDS``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(START_SECONDS):
                while not (self.status.has_started or self.status.failure or self.is_stopped):
                    await asyncio.sleep(PAUSE_SECONDS)
                    await self.refresh()

    async def pull(self, plan: PullPlan, *, stale: bool) -> PullResult:
        """Return the result of a pull query. Raises ``SqlError`` or ``StateMissing``."""
        is_lookup = self._lookups.accepts(plan)
        if is_lookup and (rows := await self._lookups.rows(plan)) is not None:
            return PullResult(rows)
        reply = await self._pull_from_job(PullRequest(plan, stale, wants_lease=is_lookup))
        self._lookups.lease = reply.lease or self._lookups.lease
        return PullResult(unpickled(reply.rows), reply.warnings)

    async def _pull_from_job(self, request: PullRequest) -> PullReply:
        deadline = time.monotonic() + WAIT_SECONDS
        while True:
            try:
                with _as_sql_errors():
                    return await self._job.call(request, PullReply, seconds=PULL_SECONDS)
            except TimeoutError:
                raise StateMissing(f"query {self._id} has not replied within {PULL_SECONDS:g} s") from None
            except JobUnavailableError as error:
                if self.is_stopped:
                    raise StateMissing(f"query {self._id} was paused, replaced or terminated meanwhile") from None
                if time.monotonic() > deadline:
                    raise StateMissing(f"query {self._id} failed: {self._job_failure or error}") from None
            await asyncio.sleep(PAUSE_SECONDS)

    async def scan(self, forwarded: Forwarded) -> bytes:
        """Return the encoded rows of local partitions, for another server. Raises ``StateMissing``."""
        try:
            return await self._job.call(ScanRequest(forwarded), bytes, seconds=READ_SECONDS)
        except (JobUnavailableError, RemoteError, TimeoutError) as error:
            raise StateMissing(f"query {self._id} does not reply: {error}") from None

    def _on_failure(self, error: Exception) -> float:
        log.error(
            "query failed", query=self._id, reason=error, exc_info=error if isinstance(error, RemoteError) else None
        )
        self._lookups.lease = None  # A killed worker has not revoked it.
        self._job_failure = str(error)
        self.status = replace(self.status, state="ERROR", failure=self._job_failure)
        if time.monotonic() - self._restart_at > SETTLED_SECONDS:
            self._backoff.reset()
        seconds = self._backoff.next_seconds()
        self._restart_at = time.monotonic() + seconds
        return seconds


class RemotePullQuery:
    """A pull query that the server has validated."""

    def __init__(self, plan: PullPlan, table: RemotePersistentQuery, *, stale: bool) -> None:
        self.plan = plan
        self.columns = plan.columns
        self._stale = stale
        self.table = table
        """The query that computes the table."""
        self.warnings: tuple[str, ...] = ()
        """About the rows that were read last."""

    async def rows(self) -> list[Sequence[Any]]:
        """Return the rows. Raises ``SqlError`` or ``StateMissing``."""
        result = await self.table.pull(self.plan, stale=self._stale)
        self.warnings = result.warnings
        return result.rows


class RemotePushQuery:
    """A push query: ``open`` it, read ``changes``, ``close`` it. It has no commits, so it ends with its worker."""

    def __init__(self, pool: WorkerPool, specification: PushSpecification, quota: UserQuota, caller: Caller) -> None:
        self._caller = caller
        self.quota = quota
        self.plan = specification.plan
        self.columns = specification.plan.columns
        self.source_warnings: tuple[str, ...] = ()
        """About the incomplete streams and tables that it reads, and the fields of topics that it may lack."""
        self._losses = Losses()
        self._events: asyncio.Queue[bytes | Losses | Exception | None] = asyncio.Queue(1)
        """The job waits while this is full, and so reads no faster than the client."""
        self._job = Job(pool, "a push query", PUSH_QUERY, specification)
        self._job.serve(bytes | Losses | Usage | SchemaQuestion, self._answer)
        self._supervisor = Supervisor()

    @property
    def losses(self) -> Losses:
        """As of the changes that were read last."""
        return replace(self._losses, warnings=(*self._losses.warnings, *self.source_warnings))

    async def open(self) -> None:
        """Start the query: it sees every record that is written after this. Raises ``SqlError``."""
        self._supervisor.spawn(self._run(), "push query")
        try:
            await self._next_changes()
        except JobUnavailableError as error:
            raise StateMissing(f"the query failed: {error}") from None

    async def changes(self) -> AsyncIterator[list[Change]]:
        """Yield the changes as they are produced; an empty list if there were none for a while.

        Only a pull query on a stream ends.
        """
        while (changes := await self._next_changes()) is not None:
            yield changes

    async def close(self) -> None:
        """Cancel the job."""
        await self._supervisor.stop()

    async def _answer(self, message: bytes | Losses | Usage | SchemaQuestion) -> Allowance | bool | None:
        if isinstance(message, SchemaQuestion):
            return await self._may_read_schema(message)
        if isinstance(message, Usage):
            return await self.quota.settle(message)
        await self._events.put(message)
        return None

    async def _may_read_schema(self, question: SchemaQuestion) -> bool:
        try:
            return await may_read_schema(self._caller, question.topics)
        except HttpError as error:  # Kafka has not decided. The client gets this error before that of the job.
            await self._events.put(error)
            return False

    async def _run(self) -> None:
        try:
            await self._job.run()
        except Exception as error:
            await self._events.put(error)
        else:
            await self._events.put(None)

    async def _next_changes(self) -> list[Change] | None:
        while isinstance(event := await self._events.get(), Losses):
            self._losses = event
        if isinstance(event, Exception):
            with _as_sql_errors():
                raise event
        return None if event is None else unpickled(event)


@contextmanager
def _as_sql_errors() -> Iterator[None]:
    """Raise the errors of a job that are meant for the client as what they were."""
    try:
        yield
    except RemoteError as error:
        if error.is_a(StateMissing):
            raise StateMissing(str(error)) from error
        if error.is_a(SqlError, KafkaError):
            raise SqlError(str(error)) from error
        if error.is_a(JobUnavailableError):
            raise JobUnavailableError(str(error)) from error
        raise
