"""SHOW QUERIES and EXPLAIN. States are those of the queries on this server. ``catalog`` is the user's view."""

import asyncio
from collections.abc import Sequence

from msgspec.structs import replace

from ottla.runtime.slicing import time_sliced
from ottla.security.acls.model import CLUSTER, Operation
from ottla.services.security.callers import Caller
from ottla.sql.columnar.backlog import path_text
from ottla.sql.execution.authorization import HIDDEN_FAILURE
from ottla.sql.execution.engine import Engine
from ottla.sql.execution.query_jobs import UPSTREAM_STALLED, QueryStatus
from ottla.sql.execution.recomputation.status import with_recomputation
from ottla.sql.execution.remote_queries import RemotePullQuery
from ottla.sql.health.losses import Incompleteness
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.operators.topology import topology_of
from ottla.sql.parser.ast import Select
from ottla.sql.parser.statement_ast import Explain, Parsed
from ottla.sql.plan.commands import Query
from ottla.sql.plan.relation import Column
from ottla.sql.plan.steps import Plan
from ottla.sql.planner.explanation import plan_text, pull_plan_text
from ottla.sql.properties import Properties
from ottla.sql.rest import entities
from ottla.sql.rest.entities import Entity
from ottla.sql.rest.transient import TransientQueries, TransientQuery
from ottla.streams.queries.status import TaskStatus
from ottla.streams.runtime.watermarks.observer import stall_warning


class QueryDescriptions:
    """Describes the persistent queries of the cluster and the push queries of this server."""

    def __init__(self, engine: Engine, transient: TransientQueries) -> None:
        self._engine = engine
        self._transient = transient

    async def show(self, caller: Caller, catalog: Catalog) -> Entity:
        statuses = await statuses_of(self._engine, catalog, caller)
        persistent = [entities.persistent_query(query, statuses.get(query.id)) for query in catalog.queries.values()]
        push = [
            entities.push_query(query.id, query.text, query.quota.throttled)
            for query in (await self._transient.of(caller)).push_queries()
        ]
        return {"@type": "queries", "queries": persistent + push}

    async def describe_all(self, caller: Caller, catalog: Catalog) -> Entity:
        statuses = await statuses_of(self._engine, catalog, caller)
        queries = list(catalog.queries.values())
        tasks = await asyncio.gather(*(self._tasks(query, catalog) for query in queries))
        persistent = [
            self._running(query, statuses.get(query.id), own)
            async for query, own in time_sliced(zip(queries, tasks, strict=True))
        ]
        push = list(map(self._pushing, (await self._transient.of(caller)).push_queries()))
        return {"@type": "query_descriptions", "queryDescriptions": persistent + push}

    async def explain(
        self, statement: Explain, text: str, properties: Properties, caller: Caller, catalog: Catalog
    ) -> Entity:
        """Describe a query, or plan the statement ``text`` without running it. Raises ``SqlError``."""
        engine, subject = self._engine, statement.subject
        if isinstance(subject, Select):
            description = await self._select(subject, text, properties, caller)
        elif not isinstance(subject, str):
            description = self._persistent(await engine.plan(Parsed(subject, text), properties, caller))
        elif (transient := (await self._transient.of(caller)).find(subject)) is not None:
            description = self._pushing(transient)
        else:
            query = catalog.query(subject)
            status = (await statuses_of(engine, catalog, caller)).get(query.id)
            description = self._running(query, status, await self._tasks(query, catalog))
        return {"@type": "queryDescription", "queryDescription": description}

    async def _select(self, select: Select, text: str, properties: Properties, caller: Caller) -> Entity:
        query = await self._engine.query(select, "", properties, caller=caller)
        if isinstance(query, RemotePullQuery):
            table = self._engine.catalog.find(select.source.name)
            details = {"sources": [table.name], "executionPlan": pull_plan_text(query.plan, table)}
        else:
            details = _plan_fields(query.plan)
        kind = "PULL" if select.emit is None else "PUSH"
        return _description("", text, query.columns, properties) | details | {"queryType": kind}

    def _persistent(self, query: Query, tasks: Sequence[TaskStatus] | None = None) -> Entity:
        sink, group = query.sink, self._engine.queries.application_id(query)
        job = self._engine.queries.running.get(query.id)
        path = path_text(query, is_joined=job is not None and job.specification.keeps_versions)
        if tasks is not None and path.endswith("in columns"):
            records = sum(task.decoded_in_columns for task in tasks)
            path += f" ({records} records decoded in columns since its tasks started on this server)"
        return _description(query.id, query.text, query.plan.columns, query.settings) | {
            **_plan_fields(query.plan),
            "executionPlan": f"{plan_text(query.plan, sink)}\n{path}",
            "sinks": [] if sink is None else [sink.name],
            "topology": topology_of(query, group).describe(),
            "queryType": "PERSISTENT",
            "consumerGroupId": group,
        }

    async def _tasks(self, query: Query, catalog: Catalog) -> list[TaskStatus] | None:
        """Return the tasks on this server, or None if the caller may not see the query's progress."""
        if catalog.hides_progress(query):
            return None
        running = self._engine.queries.running.get(query.id)
        return [] if running is None else await running.tasks()

    def _running(self, query: Query, status: QueryStatus | None, tasks: Sequence[TaskStatus] | None) -> Entity:
        status = status or QueryStatus()
        errors = [{"timestamp": 0, "errorMessage": status.failure, "type": "UNKNOWN"}] if status.failure else []
        progress: Entity = {"queryErrors": errors, "tasksMetadata": list(map(_task_metadata, tasks or ()))}
        progress |= entities.throttle_fields(status.throttled) | entities.recomputation_fields(status)
        progress |= entities.loss_fields(status.losses)
        return self._persistent(query, tasks) | self._state(status.state) | progress

    def _pushing(self, query: TransientQuery) -> Entity:
        assert query.plan is not None
        description = _description(query.id, query.text, query.plan.columns, query.properties)
        description |= entities.throttle_fields(query.quota.throttled)
        return description | _plan_fields(query.plan) | self._state("RUNNING") | {"queryType": "PUSH"}

    def _state(self, state: str) -> Entity:
        return {"state": state, "ksqlHostQueryStatus": {entities.host_name(self._engine.cluster.settings): state}}


async def statuses_of(engine: Engine, catalog: Catalog, caller: Caller) -> dict[str, QueryStatus]:
    """Ask each persistent query of a user's view for its status."""
    running = {query_id: job for query_id, job in engine.queries.running.items() if query_id in catalog.queries}
    queries = [catalog.queries[query_id] for query_id in running]
    incompleteness, _ = await asyncio.gather(
        Incompleteness.look_up(engine.losses, engine.catalog.queries.values(), queries),
        asyncio.gather(*(job.refresh() for job in running.values())),
    )

    def may_show(query: Query) -> bool:
        return query.id in catalog.queries and not catalog.hides_progress(query)

    has_groups = any(job.status.input_warnings(names_groups=True) or job.status.stalled_by for job in running.values())
    names_groups = has_groups and await caller.may(Operation.DESCRIBE, CLUSTER)
    statuses = {}
    for query in queries:
        status = running[query.id].status
        status = replace(status, losses=incompleteness.of_query(query, status.losses, may_show))
        if catalog.hides_progress(query):
            status = QueryStatus(state=status.state, failure=status.failure and HIDDEN_FAILURE)
        else:
            recomputation = catalog.recomputation_of(query.id)
            wait = None if recomputation is None else engine.switch.waits.get(recomputation.id)
            status = with_recomputation(status, query, catalog, engine.switch.lags.get(query.id), wait)
        upstream = status.input_warnings(names_groups=names_groups)
        waits = [_waiting_warning(group, engine, catalog, names_groups=names_groups) for group in status.stalled_by]
        losses = replace(status.losses, warnings=(*status.losses.warnings, *upstream, *waits))
        statuses[query.id] = replace(status, failure=catalog.revoked.get(query.id, status.failure), losses=losses)
    return statuses


def _waiting_warning(group: str, engine: Engine, catalog: Catalog, *, names_groups: bool) -> str:
    """Say that a query waits for another one, or for an application. Name it only to a user that may know it."""
    job = engine.queries.of_application(group)
    if job is None:
        return stall_warning(group) if names_groups else UPSTREAM_STALLED
    query_id = job.specification.query.id
    if query_id not in catalog.queries:
        return UPSTREAM_STALLED
    advice = f"RESUME {query_id}" if job.specification.paused else "Fix it"
    return (
        f"results wait for query {query_id}, which has a backlog and makes no progress. {advice}, or TERMINATE it to "
        "go on without its records"
    )


def _description(query_id: str, text: str, columns: Sequence[Column], properties: Properties) -> Entity:
    return {
        "id": query_id,
        "statementText": text,
        "windowType": None,
        "fields": entities.fields(columns),
        "sinks": [],
        "topology": "",
        "overriddenProperties": properties,
        "ksqlHostQueryStatus": {},
        "queryErrors": [],
        "tasksMetadata": [],
        "consumerGroupId": "",
        "state": None,
    }


def _task_metadata(task: TaskStatus) -> Entity:
    """The first three fields are ksqlDB's, whose clients require them."""
    return {
        "taskId": task.id,
        "topicOffsets": [],
        "timeCurrentIdlingStarted": None,
        "state": task.state,
        "lag": task.lag,
        "watermark": task.watermark,
        "heldBackBy": task.held_back_by,
    }


def _plan_fields(plan: Plan) -> Entity:
    return {
        "windowType": None if plan.window is None else plan.window.kind,
        "sources": list(dict.fromkeys(source.name for source in plan.sources)),
        "executionPlan": plan_text(plan),
    }
