"""Queries as jobs of the worker pool: their entry points, and the messages between them and the server.

Queries travel as plans. Rows are pickled, because a value must arrive with its Python type, and only these two
processes have access to their channel.
"""

import asyncio
import pickle
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._internal import metered
from ottla.runtime.supervisor import Supervisor
from ottla.services.pool.context import JobContext
from ottla.services.quotas.meter import job_meter
from ottla.services.security.authors import Authors
from ottla.sql.errors import StateMissing
from ottla.sql.execution.cluster import Cluster, cluster_of
from ottla.sql.execution.persistent_query import RunningQuery
from ottla.sql.execution.processing_log import Losses, ProcessingLog
from ottla.sql.execution.pull_query import pull
from ottla.sql.execution.push_query import PushQuery, Start
from ottla.sql.execution.query_listener import QueryListener
from ottla.sql.formats.schema_access import MayDescribe, schemas_for_job
from ottla.sql.plan.commands import Query
from ottla.sql.plan.selection import Selection
from ottla.sql.plan.steps import Plan
from ottla.sql.planner.pull_queries import PullPlan
from ottla.streams.queries.scans import Forwarded
from ottla.streams.queries.status import TaskStatus

PERSISTENT_QUERY: Final = f"{__name__}:run_persistent_query"
PUSH_QUERY: Final = f"{__name__}:run_push_query"
EVENT_ROWS_MAX: Final = 1000
"""Rows of one event: the server encodes them without a pause."""
UPSTREAM_STALLED: Final = "results wait for a query or an application before this one, which makes no progress"
"""The warning about ``QueryStatus.stalled_by`` for users that may not know the group."""
UPSTREAM_UNORDERED: Final = (
    "the input from a query or an application before this one is not read in the order of event time, so results can "
    "be wrong. SHOW QUERIES has the cause for a user with Describe on the cluster"
)
"""It stands for ``QueryStatus.upstream_warnings``."""
UPSTREAM_HELD: Final = (
    "results wait for delayed records in an outer join, a final window or OVER, which gets no newer input. To release "
    "them without new input, give it IDLE"
)
"""It stands for ``QueryStatus.hold_warning``."""


class PersistentSpecification(Struct, frozen=True, kw_only=True):
    config: dict[str, Any]
    """The settings of the server."""
    query: Query
    application_id: str
    paused: bool
    upstream: dict[str, Query] = {}
    """The queries whose results reach it, by application id."""
    past_outputs: tuple[str, ...] = ()
    """The topics before it that terminated queries have written."""
    keeps_versions: bool = False
    """Whether a stream is joined with its table."""
    earlier_selections: tuple[Selection, ...] = ()
    user: str | None = None
    """The principal whose quotas apply."""
    restricted: bool = False
    """Whether it may use only the schemas that the ACLs let ``user`` read."""


class PushSpecification(Struct, frozen=True, kw_only=True):
    config: dict[str, Any]
    query_id: str
    plan: Plan
    start: Start
    timestamp_ahead_ms: int
    query_outputs: tuple[str, ...] = ()
    """Those of its topics that persistent queries write, or have written."""
    user: str | None = None
    """The principal whose quota applies."""
    restricted: bool = False
    """Whether it may use only the schemas that its user may read, for which it sends a ``SchemaQuestion``."""


class StatusRequest(Struct, frozen=True, tag=True):
    """Asks a persistent query for its ``QueryStatus``."""

    expects_readers: bool = False
    """The time for which the first pull query would wait for it to catch up begins now."""


class TasksRequest(Struct, frozen=True, tag=True):
    """Asks a persistent query for the ``TaskStatus`` of its tasks."""


class PullRequest(Struct, frozen=True, tag=True):
    """Asks a persistent query for a ``PullReply``."""

    plan: PullPlan
    stale: bool
    wants_lease: bool = False


class PullReply(Struct, frozen=True):
    """The pickled rows of a pull query, and the path of the lease with which the server can read the next ones."""

    rows: bytes
    warnings: tuple[str, ...]
    lease: str | None


class ScanRequest(Struct, frozen=True, tag=True):
    """Asks a persistent query for the rows that another server needs for a pull query."""

    forwarded: Forwarded


QueryRequest = StatusRequest | TasksRequest | PullRequest | ScanRequest


class SchemaQuestion(Struct, frozen=True, tag=True):
    """A push query asks the server whether its user may describe one of the topics that use a schema."""

    topics: set[str]


class QueryStatus(Struct, frozen=True, kw_only=True):
    """What SHOW QUERIES reports about a persistent query."""

    state: str = "RUNNING"
    failure: str | None = None
    losses: Losses = Losses()
    has_started: bool = False
    outage: str | None = None
    """Why it makes no progress although it has not failed."""
    stalled_by: tuple[str, ...] = ()
    """The groups of the queries and applications before it that it waits for, and that make no progress."""
    upstream_warnings: tuple[str, ...] = ()
    """They name groups and their topics, so they are only for users that may list all groups."""
    hold_warning: str | None = None
    """The delayed records that its results wait for. It can name a group too."""
    throttled: str | None = None
    """The quota that slows it down, if one does."""
    recomputation: Literal["CATCHING_UP", "REPLACED"] | None = None
    """Its part in a recomputation, which only the server knows."""

    def input_warnings(self, *, names_groups: bool) -> tuple[str, ...]:
        """Return why its input is out of order, and which delayed records it waits for."""
        warnings = self.upstream_warnings
        if warnings and not names_groups:
            warnings = (UPSTREAM_UNORDERED,)
        if self.hold_warning is None:
            return warnings
        return (*warnings, self.hold_warning if names_groups else UPSTREAM_HELD)


async def run_persistent_query(context: JobContext) -> None:
    """Run a persistent query, and serve its status and pull queries."""
    given = context.specification(PersistentSpecification)
    cluster = cluster_of(given.config)
    if given.restricted:
        authors = Authors(cluster.settings.clients)
        cluster = _restricted(cluster, given.query.plan, partial(authors.may_describe_any, given.query.id, given.user))
    running = RunningQuery(
        given.query,
        given.application_id,
        cluster,
        paused=given.paused,
        upstream=given.upstream,
        past_outputs=given.past_outputs,
        keeps_versions=given.keeps_versions,
        earlier_selections=given.earlier_selections,
    )

    async def answer(request: QueryRequest) -> QueryStatus | list[TaskStatus] | PullReply | bytes:
        if isinstance(request, TasksRequest):
            return await running.tasks()
        if not isinstance(request, StatusRequest):
            QueryListener.expect_pull_queries()
        if isinstance(request, PullRequest):
            result = await pull(request.plan, running, stale=request.stale)
            lease = running.offer_lease() if request.wants_lease else None
            return PullReply(pickle.dumps(result.rows), result.warnings, lease)
        if isinstance(request, ScanRequest):
            if running.table is None:
                raise StateMissing(f"query {given.query.id} is not running")
            return await running.table.router.answer(request.forwarded)
        if request.expects_readers:
            await running.is_settled()
        return QueryStatus(
            state=running.state,
            failure=running.failure,
            losses=running.losses,
            has_started=running.has_started,
            outage=running.outage,
            stalled_by=running.stalled_by,
            upstream_warnings=running.upstream_warnings,
            hold_warning=running.hold_warning,
        )

    async with AsyncExitStack() as stack:
        with context.cancel_on_stop():
            await stack.enter_async_context(cluster.admin)
        context.serve(QueryRequest, answer)
        async with _writing(running.log), asyncio.TaskGroup() as group:
            with metered(None if given.user is None else job_meter(context)):
                group.create_task(running.run(), name=f"query {given.query.id}")
            await context.stopping.wait()
            running.stop()


async def run_push_query(context: JobContext) -> None:
    """Run a push query. An event is its ``Losses`` or a pickled list of changes; the first says that it is open."""
    given = context.specification(PushSpecification)
    cluster = cluster_of(given.config)
    if given.restricted:
        cluster = _restricted(cluster, given.plan, lambda topics: context.call(SchemaQuestion(topics), bool))
    log = ProcessingLog(given.query_id, cluster)
    with context.cancel_on_stop():
        async with cluster.admin, _writing(log):
            query = PushQuery(
                given.plan, given.start, cluster, log, given.timestamp_ahead_ms, query_outputs=given.query_outputs
            )
            try:
                with metered(None if given.user is None else job_meter(context)):
                    await query.open()
                await context.emit(pickle.dumps([]))
                reported = Losses()
                async for changes in query.changes():
                    if (losses := log.losses) != reported:
                        reported = losses
                        await context.emit(losses)
                    for start in range(0, len(changes) or 1, EVENT_ROWS_MAX):
                        await context.emit(pickle.dumps(changes[start : start + EVENT_ROWS_MAX]))
            finally:
                await query.close()


def unpickled(rows: bytes) -> list[Any]:
    """Return the rows or changes that a job has sent."""
    return list(pickle.loads(rows))  # noqa: S301 - from a child of this process


def _restricted(cluster: Cluster, plan: Plan, may_describe: MayDescribe) -> Cluster:
    sources = {source.topic for source in plan.sources}
    return replace(cluster, schemas=schemas_for_job(sources, may_describe, cluster.schemas))


@asynccontextmanager
async def _writing(log: ProcessingLog) -> AsyncIterator[None]:
    supervisor = Supervisor()
    supervisor.spawn(log.run(), "processing log")
    try:
        yield
    finally:
        await supervisor.stop()
    await log.flush()
