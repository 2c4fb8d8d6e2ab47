"""Persistent queries: each is a streams application in a worker process, restarted with backoff when it fails.

A failure that needs an operator is retried too, since no statement restarts a query. The query is in the state ERROR
meanwhile, and processes nothing.

Servers that share a command topic share the work: each runs every query, and its instances are one group.
"""

import asyncio
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from ottla.operations.applications.loss_counts import FAILED_EXPRESSION
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.services.errors import causes, describe
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster, replicas_of
from ottla.sql.execution.processing_log import Losses, ProcessingLog
from ottla.sql.execution.provisioning import provide_late_topic, register_schemas, result_retention_ms
from ottla.sql.execution.query_listener import QueryListener
from ottla.sql.execution.recomputation.catch_up import CatchUp, Offsets, only_committed
from ottla.sql.execution.table_reader import TableReader
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query, topology_of
from ottla.sql.plan.commands import Query
from ottla.sql.plan.selection import Selection
from ottla.sql.properties import COMMIT_INTERVAL, GUARANTEE, OFFSET_RESET
from ottla.streams.app import App
from ottla.streams.embedding import Pacing
from ottla.streams.losses.policy import count_loss
from ottla.streams.queries.router import Router
from ottla.streams.queries.status import TaskStatus
from ottla.streams.runtime.checkpoints import ChangelogLostError
from ottla.streams.runtime.copartitioning import PartitionCountError
from ottla.streams.runtime.health import split_keys_problem
from ottla.streams.runtime.settings import OWN_SETTINGS
from ottla.streams.runtime.watermarks.discovery import KnownWriters
from ottla.streams.runtime.watermarks.stages import Stage, stages_of
from ottla.streams.worker import Worker

log = get_logger(__name__)

SETTLED_SECONDS: Final = 10.0
"""How long a query that failed has to run to count as running."""
CATCH_UP_SECONDS: Final = 5.0
"""How long pull queries wait at most, after the state is restored, for the query to catch up with its input."""
BACKLOG_COMMIT_INTERVAL_MS: Final = 1000
"""The commit interval during a backlog, unless the query has an interval of its own."""


def upstream_stages(upstream: Mapping[str, Query]) -> tuple[Stage, ...]:
    """Return the stages of queries by application id. One whose function is missing must not fail its readers too."""
    stages: list[Stage] = []
    for group, query in upstream.items():
        with suppress(SqlError):
            stages += stages_of(group, topology_of(query, group).split())
    # A query stops to coalesce when a join needs its table, and CREATE warns about the history.
    return tuple(replace(stage, coalesced=()) for stage in stages)


class RunningQuery:
    """One persistent query, as a worker process runs it."""

    def __init__(
        self,
        query: Query,
        application_id: str,
        cluster: Cluster,
        *,
        paused: bool = False,
        upstream: Mapping[str, Query] | None = None,
        past_outputs: tuple[str, ...] = (),
        keeps_versions: bool = False,
        earlier_selections: tuple[Selection, ...] = (),
    ) -> None:
        """``upstream`` has the queries whose results reach it, by application id."""
        self.query = query
        self.log = ProcessingLog(query.id, cluster)
        self.table: TableReader | None = None
        """While it runs, if its result is a table."""
        self.started = time.monotonic()
        """When it was started last, on the monotonic clock."""
        self._application_id = application_id
        self._cluster = cluster
        self._paused = paused
        self._upstream = upstream or {}
        self._past_outputs = past_outputs
        self._keeps_versions = keeps_versions
        self._earlier_selections = earlier_selections
        self._failure: str | None = None
        """Why the query ended last, if it did."""
        self._changelog_lost = False
        """Whether that was because its state cannot be restored."""
        self._stopping = asyncio.Event()
        self._worker: Worker | None = None
        self._listener: QueryListener | None = None
        self._settled = False
        self._settling = asyncio.Lock()
        self._restored_at = 0.0
        self._catch_up: CatchUp | None = None
        self._caught_up_at: float | None = None

    @property
    def failure(self) -> str | None:
        """Why the query is stalled or retrying, or else why it ended last, if it did."""
        if (stall := self._stall) is not None:
            return stall
        if self._worker is not None and (cause := self._worker.inspector.health.retry_cause) is not None:
            return f"retrying from the last commit after {cause}"
        return self._failure

    @property
    def state(self) -> str:
        """RUNNING, PAUSED or ERROR, as ksqlDB calls it."""
        worker = self._worker
        settled = worker is not None and worker.is_restored and time.monotonic() - self.started >= SETTLED_SECONDS
        if self._stall is not None or (self._failure is not None and not settled):
            return "ERROR"
        return "PAUSED" if self._paused else "RUNNING"

    @property
    def has_started(self) -> bool:
        """True if the query has its tasks with their state."""
        return self._worker is not None and self._worker.is_restored

    @property
    def outage(self) -> str | None:
        """Why the query makes no progress although it is running, or None."""
        worker = self._worker
        # Before it has joined its group, the lack of heartbeats is no fault.
        if worker is None or not (worker.is_restored or worker.inspector.health.is_retrying):
            return None
        return worker.inspector.outage()

    @property
    def losses(self) -> Losses:
        """Those of the processing log, and the current warnings about its inputs."""
        losses = self.log.losses
        if self._worker is None:
            return losses
        health = self._worker.inspector.health
        split_keys = [self._with_recovery(split_keys_problem(health.split_inputs))] if health.split_inputs else []
        return replace(losses, warnings=(*losses.warnings, *split_keys, *health.key_schemas.warnings()))

    @property
    def upstream_warnings(self) -> tuple[str, ...]:
        """Why it does not wait for an application before it, or does not sort what that writes."""
        return () if self._worker is None else tuple(self._worker.inspector.health.upstream_warnings.values())

    @property
    def hold_warning(self) -> str | None:
        """The delayed records that its results wait for."""
        return None if self._worker is None else self._worker.inspector.health.hold_warning

    @property
    def stalled_by(self) -> tuple[str, ...]:
        """The groups of the queries and applications before it that it waits for, and that make no progress."""
        return () if self._worker is None else self._worker.inspector.health.stalled_by

    @property
    def has_lost_state(self) -> bool:
        """True if the query cannot restore its state, so that no pull query needs to wait for it."""
        return self._changelog_lost and self.state == "ERROR"

    @property
    def _stall(self) -> str | None:
        return None if self._listener is None else self._listener.stall

    async def run(self) -> None:
        """Run until ``stop``."""
        backoff = Backoff()
        while not self._stopping.is_set():
            self.started = time.monotonic()
            try:
                await self._run_once()
            except Exception as error:
                self._note_failure(error)
            finally:
                self._worker = self._listener = self.table = None
            if time.monotonic() - self.started > SETTLED_SECONDS:
                backoff.reset()
            await backoff.wait(self._stopping)

    def stop(self) -> None:
        """Commit, and end ``run``."""
        self._stopping.set()
        if self._worker is not None:
            self._worker.stop()

    async def tasks(self) -> list[TaskStatus]:
        """Return the tasks that run in this process."""
        return [] if self._worker is None else await self._worker.inspector.task_statuses()

    def offer_lease(self) -> str | None:
        """Let the server read the table itself. Return the path of the lease, if it is granted now."""
        if self._listener is None or self.table is None or not self._settled:
            return None
        return self._listener.lease.offer(self.table.store)

    async def is_settled(self) -> bool:
        """Return True if the query has caught up with its input since it started, or has had a while to do so."""
        worker = self._worker
        if self._settled or worker is None or not worker.is_restored:
            return self._settled
        now = time.monotonic()
        self._restored_at = self._restored_at or now
        is_overdue = self._paused or now - self._restored_at > CATCH_UP_SECONDS
        async with self._settling:
            if is_overdue or await self._has_caught_up(worker):
                self._settled = True
        return self._settled

    async def _has_caught_up(self, worker: Worker) -> bool:
        """Return True if the stores have all input from before the first call, even while more is arriving."""
        if self._caught_up_at is None:
            admin = self._cluster.admin
            committed = {self._application_id: only_committed(await admin.group_offsets(self._application_id))}
            topology = worker.inspector.topology
            topics = await admin.describe_topics(sorted(topology.readers()))
            ranges = {topic.name: await admin.offsets(topic) for topic in topics}
            self._catch_up = self._catch_up or CatchUp(stages_of(self._application_id, topology.split()))
            if not self._catch_up.observe(Offsets(committed=committed, ranges=ranges), time.monotonic()):
                return False
            self._caught_up_at = time.monotonic()
        # A commit writes the stores after the offsets, so one that began earlier has to end first.
        return worker.inspector.health.commit_seconds <= time.monotonic() - self._caught_up_at

    async def _run_once(self) -> None:
        query, schemas = self.query, self._cluster.schemas
        app = await self._application()
        environment = Environment(
            schemas=schemas,
            on_error=self._expression_failed,
            on_warning=self.log.warn,
            result_retention_ms=await result_retention_ms(query, self._cluster),
            keeps_versions=self._keeps_versions,
            earlier_selections=self._earlier_selections,
        )
        built = build_query(query, app.topology, environment)
        if query.sink is not None:
            await register_schemas(query.sink, self._cluster)
            await provide_late_topic(query, self._cluster)
        self._settled = False
        self._restored_at = 0.0
        self._catch_up = None
        self._caught_up_at = None
        self._worker = Worker(app, pacing=self._pacing())
        prefix = self._application_id.removesuffix(query.application)
        self._worker.known_writers = KnownWriters(
            stages=upstream_stages(self._upstream), past_outputs=self._past_outputs, group_prefix=prefix
        )
        self._worker.listener = self._listener = QueryListener(
            self._worker.inspector, schemas, query.plan.sources, self.log
        )
        if built.materialization is not None:
            router = Router(app.topology, self._worker.inspector, self._cluster.peers)
            self.table = TableReader(router, built.materialization)
        if not self._stopping.is_set():
            await self._worker.run()

    def _expression_failed(self, reason: str) -> None:
        count_loss(FAILED_EXPRESSION)
        self.log.expression_failed(reason)

    def _pacing(self) -> Pacing:
        backlog_ms = 0 if COMMIT_INTERVAL in self.query.settings else BACKLOG_COMMIT_INTERVAL_MS
        return Pacing(paused=self._paused, sleeps_when_idle=True, backlog_commit_interval_ms=backlog_ms)

    async def _application(self) -> App:
        server, own = self._cluster.settings, dict(self.query.settings)
        # It has decided the first offsets. A partition that is added later is read from its beginning.
        own.pop(OFFSET_RESET, None)
        interval_ms, guarantee = own.pop(COMMIT_INTERVAL, None), own.pop(GUARANTEE, None)
        config = {name: value for name, value in server.clients.items() if name not in OWN_SETTINGS} | own
        config |= {"replication.factor": await self._replication_factor(), "application.server": server.address}
        app = App(
            self._application_id,
            config["bootstrap.servers"],
            exactly_once=guarantee != "at_least_once",
            state_dir=server.state_dir,
            commit_interval_ms=None if interval_ms is None else int(interval_ms),
            on_error="skip",
            config=config,
        )
        app.on_skipped = self.log.record_skipped
        app.on_dropped = self.log.records_dropped
        return app

    async def _replication_factor(self) -> int:
        """Return the replicas of the internal topics: those of the result, or of a source table.

        A result that has merely inherited a single replica leaves them to the cluster's default.
        """
        if self.query.replicas is not None:
            return self.query.replicas
        topic = (await self._cluster.topics()).get((self.query.sink or self.query.plan.sources[0]).topic)
        return replicas if topic is not None and (replicas := replicas_of(topic)) > 1 else -1

    def _note_failure(self, error: Exception) -> None:
        cause = next(cause for cause in causes(error) if not isinstance(cause, BaseExceptionGroup))
        self._changelog_lost = isinstance(cause, ChangelogLostError)
        if isinstance(cause, ChangelogLostError):
            self._failure = self._with_recovery(cause.loss)
            log.error("query failed", query=self.query.id, reason=self._failure)
        elif isinstance(cause, PartitionCountError):
            self._failure = self._with_recovery(cause.problem)
            log.error("query failed", query=self.query.id, reason=self._failure)
        else:
            sink = self.query.sink
            self._failure = self._cluster.for_users(describe(cause), "" if sink is None else sink.topic)
            log.error("query failed", query=self.query.id, exc_info=error)

    def _with_recovery(self, problem: str) -> str:
        return f"{problem}. To compute the result again from its sources, {self._recovery()}"

    def _recovery(self) -> str:
        query = self.query
        if query.sink is None:
            return f"run RECOMPUTE TABLE {query.reads[0]}"
        if query.kind == "INSERTQUERY":
            return f"run TERMINATE {query.id} and repeat its INSERT"
        return f"run RECOMPUTE {query.sink.kind} {query.sink.name}"
