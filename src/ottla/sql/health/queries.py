"""The status of each persistent query, for health checks and metrics. Any server reports on all servers."""

import asyncio
import time
from collections.abc import Sequence
from typing import Final
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from ottla.client import KafkaError
from ottla.monitoring.jobs import SQL_PROTOCOL_TYPE, JobStatus, ServiceReport, Stall
from ottla.monitoring.presence import announce
from ottla.monitoring.reports import NoReport, fetch_report
from ottla.runtime.supervisor import Supervisor
from ottla.security.acls.model import CLUSTER, Operation
from ottla.services.security.callers import Caller
from ottla.sql.execution.authorization import visible_catalog
from ottla.sql.execution.engine import Engine
from ottla.sql.execution.query_jobs import UPSTREAM_STALLED
from ottla.sql.execution.remote_queries import RemotePersistentQuery
from ottla.sql.health.losses import drops_of, last_text
from ottla.sql.other_servers import SERVERS_GROUP, client_of, other_addresses, own_address
from ottla.streams.health.progress import ProgressWatch
from ottla.streams.queries.status import TaskStatus

WATCH_SECONDS: Final = 15.0
"""The time between observations while nothing asks, so that a single check finds a stall."""


class QueryHealth:
    """Observes the queries of one server."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._address = own_address(engine.cluster.settings)
        self._watches: WeakKeyDictionary[RemotePersistentQuery, ProgressWatch] = WeakKeyDictionary()
        self._cluster_id: str | None = None

    async def run(self) -> None:
        """While the server has queries, observe them and be a member of the servers' group."""
        queries = self._engine.queries
        while True:
            await queries.wait_until(lambda: bool(queries.running))
            supervisor = Supervisor()
            try:
                clients = self._engine.cluster.settings.clients
                supervisor.spawn(announce(clients, SERVERS_GROUP, SQL_PROTOCOL_TYPE, self._address), "servers' group")
                supervisor.spawn(self._watch(), "progress of queries")
                await queries.wait_until(lambda: not queries.running)
            finally:
                await supervisor.stop()

    async def observe(self, query: RemotePersistentQuery) -> tuple[JobStatus, list[TaskStatus]]:
        """Return the status of a query with the stored losses of all servers, and its tasks on this server."""
        counts, (job, tasks) = await asyncio.gather(
            self._engine.losses.counts(query.specification.query), self._observe_progress(query)
        )
        if counts is not None:
            job = replace(job, drops=drops_of(counts, last_text(counts, query.status.losses)))
        return job, tasks

    async def report(self, caller: Caller, *, local: bool) -> ServiceReport:
        """Return the queries that a caller may see; with ``local`` without those of the other servers."""
        engine = self._engine
        if self._cluster_id is None:
            self._cluster_id = (await engine.cluster.admin.describe_cluster()).cluster_id
        omitted: list[str] = []
        view = await visible_catalog(caller, engine.catalog)
        visible = {query.id for query in view.queries.values() if not view.hides_progress(query)}
        jobs = await self._own_jobs()
        if not local and any(job.name in visible for job in jobs):
            # Each server reports the losses of the whole query, and those of a report are summed.
            own = {job.name for job in jobs}
            others = await self._jobs_of_others(omitted)
            jobs += [replace(job, drops=None) if job.name in own else job for job in others]
        # The note must not show that other queries exist, except to users with permission to list their groups.
        if view.hidden.queries or len(visible) < len(view.queries) or not await caller.may(Operation.DESCRIBE, CLUSTER):
            omitted.append("the queries whose topics the user may not describe")
        return ServiceReport(
            cluster_id=self._cluster_id,
            group=SERVERS_GROUP,
            jobs=[job for job in jobs if job.name in visible],
            not_ready=engine.not_ready(),
            omitted=omitted,
            quota_warnings=[] if local else await engine.quotas.warnings_for(caller),
            successor_topics=view.successor_topics(),
        )

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(WATCH_SECONDS)
            await asyncio.gather(*map(self._observe_progress, self._engine.queries.running.values()))

    async def _own_jobs(self) -> list[JobStatus]:
        observed = await asyncio.gather(*map(self.observe, self._engine.queries.running.values()))
        return [job for job, _ in observed]

    async def _observe_progress(self, query: RemotePersistentQuery) -> tuple[JobStatus, list[TaskStatus]]:
        tasks, has_replied = await asyncio.gather(query.tasks(), query.refresh())
        return self._status(query, tasks, has_replied=has_replied), tasks

    def _status(self, query: RemotePersistentQuery, tasks: Sequence[TaskStatus], *, has_replied: bool) -> JobStatus:
        status, query_id = query.status, query.specification.query.id
        warnings = (*status.losses.warnings, *status.input_warnings(names_groups=False))
        job = JobStatus(name=query_id, instance=self._address, state="running", warnings=warnings)
        if status.stalled_by:
            job = replace(job, warnings=(*job.warnings, UPSTREAM_STALLED))
        # The server pauses a query whose author has lost a permission. No user has asked for that pause.
        revocation = self._engine.catalog.revoked.get(query_id)
        if query.specification.paused and revocation is None:
            return replace(job, state="paused")
        if revocation is not None or status.state == "ERROR":
            self._watches.pop(query, None)
            return replace(job, state="failed", failure=revocation or status.failure, is_revoked=revocation is not None)
        obstacle = None
        if not has_replied:
            obstacle = "its worker process does not respond"
        elif status.outage is not None:
            obstacle = status.outage
            job = replace(job, warnings=(status.outage, *job.warnings))
        elif not status.has_started and not tasks:
            obstacle = "it has not got its tasks"
        elif status.throttled is not None:
            # It may process nothing for as long as its user has to repay a large batch.
            self._watches.pop(query, None)
        watch = self._watches.setdefault(query, ProgressWatch(names_groups=False))
        standstill = watch.observe(time.monotonic(), obstacle, tasks)
        stall = None if standstill is None else Stall(standstill.reason, standstill.seconds)
        return replace(job, state="running" if status.has_started else "starting", stall=stall)

    async def _jobs_of_others(self, omitted: list[str]) -> list[JobStatus]:
        """Return the jobs of the other servers. Add those that do not respond to ``omitted``."""
        try:
            addresses = await other_addresses(self._engine.cluster.admin, self._engine.cluster.settings)
        except (KafkaError, OSError) as error:
            omitted.append(f"other SQL servers, because the group {SERVERS_GROUP} cannot be read: {error!r}")
            return []

        async def ask(address: str) -> list[JobStatus]:
            try:
                report = await asyncio.to_thread(self._fetch, address)
            except (NoReport, KafkaError, OSError) as error:
                omitted.append(f"the SQL server at {address} {error}")
                return []
            if report is None or report.cluster_id != self._cluster_id:
                omitted.append(f"the SQL server at {address} is hidden by another server at that address")
                return []
            omitted.extend(f"on {address}, {part}" for part in report.omitted)
            return report.jobs

        reports = await asyncio.gather(*map(ask, addresses))
        return [job for jobs in reports for job in jobs]

    def _fetch(self, address: str) -> ServiceReport | None:
        return fetch_report(client_of(address, self._engine.cluster.peers), local=True)
