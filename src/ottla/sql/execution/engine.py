"""SQL for one cluster: the metastore on the command topic, the persistent queries that follow from it, and the queries
of clients."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager
from functools import partial
from typing import Any, Final
from uuid import uuid4

from msgspec.structs import replace

from ottla.client import ErrorCode, KafkaError, Producer
from ottla.model.machine import Decision
from ottla.runtime.supervisor import Supervisor
from ottla.security.acls.model import Operation
from ottla.services.pool.pool import WorkerPool
from ottla.services.quotas.cluster_quotas import ClusterQuotas, ProcessQuotas
from ottla.services.quotas.fairness import CURRENT_USER, FairSlots
from ottla.services.quotas.user_quota import READS
from ottla.services.security.authors import AuthoredJob, Authors
from ottla.services.security.callers import UNRESTRICTED, Caller, topic
from ottla.services.topic_machine import MachineTopic, TopicDriver, TopicRecord
from ottla.sql.errors import ReadOnly, SqlError
from ottla.sql.execution import provisioning
from ottla.sql.execution.authorization import (
    authored_queries,
    authorize_change,
    authorize_relations,
    authorize_select,
    authorize_statement,
    authorize_topic,
    permissions_of,
    read_only_error,
    require_topics,
    visible_catalog,
)
from ottla.sql.execution.cluster import cluster_of
from ottla.sql.execution.inserts import Inserter, Record
from ottla.sql.execution.lookup_plans import LookupPlans
from ottla.sql.execution.persistent_queries import PersistentQueries
from ottla.sql.execution.processing_log import create_statement
from ottla.sql.execution.push_query import Start
from ottla.sql.execution.query_jobs import PushSpecification
from ottla.sql.execution.recomputation import topics as recomputation_topics
from ottla.sql.execution.recomputation.acls import check_acls
from ottla.sql.execution.recomputation.switch import Switch
from ottla.sql.execution.remote_queries import RemotePullQuery, RemotePushQuery
from ottla.sql.execution.sampling import SCAN_SECONDS_MAX, TopicScan, sample_topic
from ottla.sql.formats.samples import Sample
from ottla.sql.formats.schema_access import schemas_for
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.inference import infer_columns
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.metastore.machine import Accepted, Metastore, with_author
from ottla.sql.metastore.options import Inferred, topic_options
from ottla.sql.metastore.rare_fields import with_rare_fields
from ottla.sql.metastore.recomputation import check_names_not_recomputing
from ottla.sql.metastore.resolution import Request, resolve
from ottla.sql.metastore.topic_inference import infer_topics, rows_needed, shows_all_fields
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.ast import Select, all_sources
from ottla.sql.parser.statements import parse
from ottla.sql.plan.commands import Change, Query
from ottla.sql.plan.relation import Relation
from ottla.sql.plan.steps import Plan
from ottla.sql.planner.pull_queries import PullPlan, is_lookup, plan_pull_query
from ottla.sql.planner.queries import Options, plan_query
from ottla.sql.properties import (
    OFFSET_RESET,
    STANDBY_READS,
    TABLE_SCANS,
    Properties,
    coalesces,
    collection_limits,
    join_grace_ms,
    timestamp_ahead_ms,
)
from ottla.sql.query_cleanup import Cleanup
from ottla.sql.query_limit import check_query_limit
from ottla.sql.server_settings import SERVICE_ID, STATE_DIR, server_settings
from ottla.sql.state_directory import default_state_directory
from ottla.sql.stored_losses import StoredLosses
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.topology import Topology

PREFIX: Final = f"_confluent-ksql-{SERVICE_ID}"
QUERY_PREFIX: Final = f"{PREFIX}query_"
INSERT_MS: Final = 30_000
"""How long a row may take to be written. Clients wait for the answer, `ottla sql` for a minute."""
ATTEMPTS: Final = 10
"""How often a statement is decided, while other commands overtake it."""
TURN_SECONDS: Final = 1.0
"""How long a command keeps those of other users waiting. Then it continues as if it were on another server: it is void
and decided again if another command is written between its decision and its record."""


class Engine:
    """SQL for one cluster. ``properties`` are those of a request, after ``checked_properties``.

    A method with a ``caller`` raises ``HttpError`` unless this user has the permissions for it.
    """

    def __init__(
        self,
        config: Mapping[str, Any],
        pool: WorkerPool | None = None,
        quotas: ProcessQuotas | None = None,
        *,
        keeps_state: bool = False,
    ) -> None:
        """With ``keeps_state``, there is a default for the state directory."""
        self._needs_state_directory = keeps_state and STATE_DIR not in config
        self._pool = pool or WorkerPool()
        self._config = dict(config)
        self.cluster = cluster_of(config)
        self.metastore = Metastore()
        self.catalog = self.metastore.catalog
        clients = self.cluster.settings.clients
        commands = MachineTopic(
            name=f"{PREFIX}_command_topic", config=(("cleanup.policy", "delete"), ("retention.ms", "-1"))
        )
        self._changed = asyncio.Event()
        self._driver = TopicDriver(_Followed(self.metastore, self._changed), commands, clients)
        self._executing = FairSlots(turn_seconds=TURN_SECONDS)
        self._starting_query = asyncio.Lock()
        self._topics_being_deleted: list[str] = []
        self.losses = StoredLosses(QUERY_PREFIX, self.cluster.admin, clients, self.catalog)
        self._lookups = LookupPlans()
        self._authors = Authors(clients)
        self.quotas = ClusterQuotas("sql", clients, quotas, applies_quotas=bool(self.cluster.settings.security.methods))
        # Keys go to the partitions that Java's clients choose: rows of a join meet there.
        self._producer = Producer.from_config({"delivery.timeout.ms": INSERT_MS} | clients, dialect="java", linger_ms=0)
        self.queries: PersistentQueries
        self.switch = Switch(QUERY_PREFIX, self.catalog, self._switch_to)
        self._supervisor: Supervisor | None = None
        self._started = AsyncExitStack()

    async def start(self) -> None:
        """Read the commands, and resume the queries."""
        async with AsyncExitStack() as stack:
            await stack.enter_async_context(self.cluster.admin)
            await stack.enter_async_context(self._producer)
            await self._driver.start()
            stack.push_async_callback(self._driver.stop)
            self.quotas.start()
            stack.push_async_callback(self.quotas.stop)
            if self._needs_state_directory:
                await self._choose_state_directory(stack)
            cleanup = Cleanup(QUERY_PREFIX, self.cluster.admin, self.catalog, self._driver.catch_up)
            self.queries = PersistentQueries(
                QUERY_PREFIX, self.cluster, self._pool, self._config, cleanup, quotas=self.quotas
            )
            stack.push_async_callback(self.queries.stop)
            # Pull queries that arrive now must find the persistent queries, to wait for their state.
            await self.queries.reconcile(self.catalog)
            supervisor = self._supervisor = Supervisor()
            supervisor.spawn(self._follow(), "queries that follow the command topic")
            supervisor.spawn(self._authors.watch(partial(authored_queries, self.catalog), self._revoke), "authors")
            supervisor.spawn(self.switch.run(self.cluster, self.queries), "switch of recomputations")
            stack.push_async_callback(supervisor.stop)
            self._started = stack.pop_all()

    async def _choose_state_directory(self, stack: AsyncExitStack) -> None:
        description = await self.cluster.admin.describe_cluster()
        directory = stack.enter_context(default_state_directory(description.cluster_id))
        self._config[STATE_DIR] = str(directory or "")
        self.cluster = replace(self.cluster, settings=server_settings(self._config))

    async def stop(self) -> None:
        """Commit what the queries have done, and disconnect."""
        await self._started.aclose()

    def not_ready(self) -> str | None:
        """Return why statements cannot be executed, or None if they can."""
        if self._supervisor is not None and self._supervisor.failure.done():
            return f"a background task has failed: {self._supervisor.failure.result()!r}; restart the server"
        return self._driver.not_ready()

    async def catch_up(self, number: int) -> bool:
        """Apply all commands, those of other servers too. Return True if the one with this number is applied."""
        if self.metastore.offset < number:
            await self._driver.catch_up()
        user = CURRENT_USER.get()
        own = [query_id for query_id, job in self.queries.running.items() if user in (None, job.specification.user)]
        await self.queries.reconcile(self.catalog, own)
        return self.metastore.offset >= number

    # Commands

    async def execute(self, parsed: nodes.Parsed, properties: Properties, caller: Caller = UNRESTRICTED) -> Accepted:
        """Execute a ``CommandStatement``. Raises ``SqlError`` and ``KafkaError``."""
        statement, properties = parsed.statement, self._with_defaults(properties)
        creating = statement.replacement if isinstance(statement, nodes.Recompute) else statement
        if isinstance(creating, nodes.CreateAs | nodes.InsertSelect):
            await self._provide_processing_log(creating.query, caller)
        accepted = await self._submit(parsed, properties, caller)
        query = accepted.change.query
        if query is not None and len(query.plan.sources) > 1 and (job := self.queries.running.get(query.id)):
            # A join takes a backlog by timestamp. What is written after its statement is joined as it arrives.
            await job.wait_for_start()
        return accepted

    async def _submit(self, parsed: nodes.Parsed, properties: Properties, caller: Caller) -> Accepted:
        restricted = not await caller.is_administrator()
        inferred = None
        if isinstance(parsed.statement, nodes.CreateSource):
            # Before the command's turn, because a topic or the registry may be slow.
            await self._driver.catch_up()
            inferred = await self._infer(parsed.statement, properties, caller)
        request = Request(parsed, properties, user=caller.principal, restricted=restricted)
        if isinstance(parsed.statement, nodes.Recompute):
            # Only once: a void attempt leaves its topics to the next one.
            request = await recomputation_topics.with_cluster_topics(request, self.cluster)
        async with self._executing.slot(caller.user_key):
            for _ in range(ATTEMPTS):
                await self._driver.catch_up()
                if inferred is None:
                    inferred = await self._infer(parsed.statement, properties, caller)
                try:
                    accepted = await self._attempt(replace(request, inferred=inferred), caller)
                except ReadOnly as error:
                    raise await read_only_error(caller, error) from None
                if accepted is not None:
                    return accepted
        raise SqlError(f"the commands of other users or servers have overtaken this one {ATTEMPTS} times: retry it")

    async def plan(self, parsed: nodes.Parsed, properties: Properties, caller: Caller = UNRESTRICTED) -> Query:
        """Return the persistent query that a statement would start. Raises ``SqlError``."""
        assert isinstance(parsed.statement, nodes.CreateAs | nodes.InsertSelect)
        await self._provide_processing_log(parsed.statement.query, caller)
        await authorize_statement(caller, parsed.statement, self.catalog)
        view = await visible_catalog(caller, self.catalog, parsed.statement)
        query = resolve(Request(parsed, self._with_defaults(properties)), view, self.metastore.offset + 1).query
        assert query is not None
        return query

    async def _infer(self, statement: nodes.Statement, properties: Properties, caller: Caller) -> Inferred | None:
        """Return the undeclared columns of a stream or table over a topic; None if the statement defines none now."""
        if not isinstance(statement, nodes.CreateSource):
            return None
        if statement.name in self.catalog.definitions and not statement.or_replace:
            return None
        await authorize_statement(caller, statement, self.catalog)
        return await infer_columns(statement, self.cluster.schemas, properties, partial(self._sample, caller))

    async def _attempt(self, request: Request, caller: Caller) -> Accepted | None:
        """Return None if the command is void, because another one was written meanwhile."""
        statement, token = request.parsed.statement, uuid4().hex
        await authorize_statement(caller, statement, self.catalog)
        view = await visible_catalog(caller, self.catalog, statement)
        decision = self.metastore.decide(request, token, view)
        assert decision.response is not None
        change, queries = decision.response.change, dict(self.catalog.queries)
        deletes_topic = isinstance(statement, nodes.Drop) and statement.delete_topic
        doomed = self.catalog.find(change.dropped) if change.dropped and deletes_topic else None
        cancelled = {found.id: found for found in map(self.catalog.recomputation_of, change.terminated) if found}
        authored = change.started[0] if change.started else self.catalog.authored_by(change)
        await authorize_change(caller, statement, change, self.catalog, self.cluster)
        check_query_limit(change, caller.principal, self.catalog, self.cluster.settings.persistent_queries_max)
        if change.recomputation is not None and caller.is_restricted:
            acls = await self._authors.authorizer()
            check_acls(change.recomputation, self.catalog, acls, restricted=request.restricted)
        # A query without a sink delivers nothing: pull queries are checked for their own users.
        if authored is not None and authored.sink is not None:
            decision = with_author(decision, await self._authors.author_of(caller, permissions_of(authored)))
        warnings = await self._repetition_warnings(change.query)
        await self._provide(statement, change)
        if change.recomputation is not None:
            warnings += await recomputation_topics.provide(
                request, change.recomputation, view, self.cluster, self._topics_in_use
            )
        with self._reserving_topic(doomed):
            accepted = await self._store(decision, change.query)
            if token in self.metastore.void:
                return None
            sharing = set() if doomed is None else self._relations_on(doomed.topic)
            replaced: tuple[str, ...] = ()
            if change.query is not None:
                # The tables of a new join must keep the versions of all that is written after its statement.
                replaced = (change.query.id, *Lineage(queries.values()).looked_up_by(change.query))
            await self.queries.reconcile(self.catalog, (*change.terminated, *change.paused, *change.resumed, *replaced))
            await self.queries.clean_up(queries[query_id] for query_id in change.terminated)
            if doomed is not None:
                await self._delete_topic(doomed, sharing)
        for recomputation in cancelled.values():
            warnings += await recomputation_topics.delete(recomputation, self.cluster, self._topics_in_use)
        return replace(accepted, warnings=(*accepted.warnings, *warnings))

    async def _repetition_warnings(self, query: Query | None) -> list[str]:
        """Warn if a new query reads the same records as a terminated one, whose results its topic still has."""
        if query is None or query.sink is None or self.catalog.any_query(query.id) is not None:
            return []
        if query.settings.get(OFFSET_RESET) == "latest" or query.flows.isdisjoint(self.catalog.past_flows):
            return []
        if not await provisioning.has_records(query.sink.topic, self.cluster):
            return []
        warning = (
            f"topic {query.sink.topic!r} has the results of an earlier query on the same source, and {query.id} writes "
            f"its own again from the beginning. For a result without duplicates, TERMINATE {query.id} and start again "
            "with an empty topic"
        )
        return [warning]

    async def _store(self, decision: Decision[TopicRecord, Accepted], query: Query | None) -> Accepted:
        """Write a command, after the first offsets of its query."""
        if query is None:
            return await self._driver.submit(lambda: decision)
        # A command that overtook this one could get the same query id, and with it these offsets.
        async with self._starting_query:
            if query.settings.get(OFFSET_RESET) == "latest" and query.id not in self.catalog.queries:
                await provisioning.skip_history(query, self.queries.application_id(query), self.cluster)
            return await self._driver.submit(lambda: decision)

    @contextmanager
    def _reserving_topic(self, doomed: Relation | None) -> Iterator[None]:
        """Keep other commands from using the topic of a relation until it is deleted."""
        if doomed is None:
            yield
            return
        self._topics_being_deleted.append(doomed.topic)
        try:
            yield
        finally:
            self._topics_being_deleted.remove(doomed.topic)

    async def _delete_topic(self, dropped: Relation, sharing: set[str]) -> None:
        """``sharing`` are the relations that had the topic at the drop. Another server may have added one since."""
        await self._driver.catch_up()
        if self._relations_on(dropped.topic) - sharing:
            kept = f"its topic {dropped.topic!r} is kept: a stream or table has been created over it meanwhile"
            raise SqlError(f"{dropped.name} was dropped, but {kept}")
        await provisioning.delete_topic(dropped, self.cluster)

    def _relations_on(self, topic: str) -> set[str]:
        return {name for name, known in self.catalog.definitions.items() if known.relation.topic == topic}

    async def _provide(self, statement: nodes.Statement, change: Change) -> None:
        query = change.query
        if change.definition is not None and change.definition.relation.topic in self._topics_being_deleted:
            raise SqlError(f"topic {change.definition.relation.topic!r} is being deleted by a DROP: retry in a moment")
        if isinstance(statement, nodes.CreateSource | nodes.CreateAs) and change.definition is not None:
            _check_options(statement.options, change.definition.relation.value_format.name)
        if isinstance(statement, nodes.Recompute) and statement.replacement is not None:
            sink = change.started[0].sink
            _check_options(statement.replacement.options, "" if sink is None else sink.value_format.name)
        if isinstance(statement, nodes.CreateSource) and change.definition is not None:
            await provisioning.provide_source(
                change.definition.relation, topic_options(statement.options), self.cluster
            )
        elif isinstance(statement, nodes.CreateAs | nodes.InsertSelect) and query is not None:
            await provisioning.provide_sink(query, topic_options(statement.options), self.cluster)

    async def _revoke(self, job: AuthoredJob, reason: str) -> None:
        reason += f". A user with this permission can RESUME {job.name}, and becomes its author"
        await self._driver.submit(lambda: self.metastore.revoke(job.name, job.author, reason))

    async def _switch_to(self, recomputation_id: str) -> None:
        await self._driver.submit(lambda: self.metastore.switch(recomputation_id))

    async def _topics_in_use(self) -> set[str]:
        await self._driver.catch_up()
        return self.catalog.topics()

    async def _follow(self) -> None:
        """Run what the command topic says, whichever server wrote it."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            await self.queries.reconcile(self.catalog, awaited=())

    async def _provide_processing_log(self, select: Select, caller: Caller) -> None:
        """Create the stream over the processing log when a query first reads it. The caller needs Read on the log."""
        log = self.cluster.settings.processing_log
        names = {source.name for source in all_sources(select) if source.topic is None and not source.branches}
        if log.topic is None or log.stream not in names:
            return
        known = self.catalog.definitions.get(log.stream)
        if known is None or known.relation.topic == log.topic:
            await caller.require(Operation.READ, topic(log.topic))
        if known is None:
            await self.execute(parse(create_statement(log, exists=log.topic in await self.cluster.topics()))[0], {})

    # Rows

    async def inserter(self, name: str, caller: Caller = UNRESTRICTED) -> Inserter:
        """Prepare to write rows to a stream or table. Raises ``SqlError``."""
        relation = (await authorize_relations(caller, Operation.WRITE, [name], self.catalog)).find(name)
        check_names_not_recomputing([name], self.catalog)
        inserter = Inserter(relation, self.cluster.schemas)
        try:
            await self.cluster.admin.describe_topics([relation.topic])
        except KafkaError as error:
            if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise
            raise provisioning.topic_gone(relation) from None
        await provisioning.register_schemas(relation, self.cluster)
        return inserter

    async def write(self, topic: str, record: Record) -> None:
        await (await self.write_soon(topic, record))

    async def write_soon(self, topic: str, record: Record) -> Awaitable[object]:
        """Queue a record, and return its acknowledgment to wait for. Both raise ``KafkaError``."""
        return await self._producer.send_soon(topic, record.value, key=record.key, timestamp_ms=record.timestamp_ms)

    # Queries

    async def repeated_lookup(
        self, text: str, properties: Properties, caller: Caller = UNRESTRICTED
    ) -> tuple[str, RemotePullQuery] | None:
        """Return the table and the query for a text that differs from that of an earlier ``query`` only in its key."""
        if (found := self._lookups.find(text, self.metastore.offset)) is None:
            return None
        name, plan = found
        query = self.catalog.query_of(name)
        if query is None or not self.queries.runs(query):
            return None
        lookup = self._pull_query(plan, query, self._with_defaults(properties))
        await authorize_relations(caller, Operation.READ, [name], self.catalog)
        return name, lookup

    async def query(
        self, select: Select, query_id: str, properties: Properties, text: str = "", caller: Caller = UNRESTRICTED
    ) -> RemotePushQuery | RemotePullQuery:
        """Return a client's query, whose request has ``text``. Raises ``SqlError``.

        A pull query that no store answers is a push query that ends.
        """
        properties = self._with_defaults(properties)
        await self._provide_processing_log(select, caller)
        sources = await authorize_select(caller, select, self.catalog)
        start: Start = "earliest" if properties.get(OFFSET_RESET) == "earliest" else "latest"
        if select.emit is None:
            known = sources.definitions.get(select.source.name)  # The planner reports where an unknown name is.
            if known is not None and is_lookup(select) and self._needs_store(known.relation):
                return await self._pull(select, properties, text, caller)
            start = "snapshot"
        schemas = schemas_for(caller, self.cluster.schemas, refuse_values=True)
        omissions: list[str] = []
        if start == "latest":  # The query reads none of the present records.
            sample = partial(self._sample, caller)
        else:
            sample = partial(self._sample_with_unusual, caller, rows_needed(select), omissions.append)
        options = Options(
            persistent=False,
            coalesce=coalesces(properties),
            limits=collection_limits(properties),
            join_grace_ms=join_grace_ms(properties),
            final_tables=self.catalog.final_tables(),
            combines_rows=self.catalog.combines_rows,
            bounded=select.emit is None,
            topics=await infer_topics(select, schemas, sample),
        )
        plan = await self._plan(select, sources, options, caller)
        await require_topics(caller, Operation.READ, plan.sources)
        table = next((source for source in plan.sources if source.kind == "TABLE"), None)
        if options.bounded and table is not None and properties.get(TABLE_SCANS) == "false":
            raise SqlError(f"this query scans the table {table.name}, but {TABLE_SCANS} is false")
        build(plan, Topology("check"), Environment())
        written = self.catalog.past_outputs() | {
            topic for query in self.catalog.queries.values() for _, topic in query.flows
        }
        specification = PushSpecification(
            config=self._config,
            query_id=query_id,
            plan=plan,
            start=start,
            query_outputs=tuple(source.topic for source in plan.sources if source.topic in written),
            user=caller.principal,
            restricted=not await caller.is_administrator(),
            # A query that ends writes no topic, and closes no window before its end.
            timestamp_ahead_ms=TIMESTAMP_MAX if options.bounded else timestamp_ahead_ms(properties),
        )
        query = RemotePushQuery(self._pool, specification, self.quotas.of(caller.principal, READS), caller)
        if shows_all_fields(select, plan.columns):
            query.source_warnings = tuple(omissions)
        return query

    async def _sample_with_unusual(
        self, caller: Caller, rows_max: int | None, warn: Callable[[str], None], topic: str
    ) -> Sample:
        sample = await self._sample(caller, topic)  # It checks that the caller may read the topic.
        scan = TopicScan(self.cluster, self.quotas.of(caller.principal, READS).meter())
        found = await scan.look_ahead(topic, sample["value"], rows_max)
        if found.shortfall is not None:
            warn(
                f"the result may lack rare fields of the topic {topic}, because {found.shortfall}. "
                "Name them in the query, or declare the columns with CREATE STREAM"
            )
        return {"key": sample["key"], "value": [*sample["value"], *found.values]}

    async def _plan(self, select: Select, sources: Catalog, options: Options, caller: Caller) -> Plan:
        """Plan a client's query. If that fails, it may name fields that the samples of its topics lack."""
        try:
            return plan_query(select, sources.find, options)
        except SqlError:
            if not options.topics:
                raise
        # Sampling has checked that the caller may read these topics.
        scan = TopicScan(self.cluster, self.quotas.of(caller.principal, READS).meter())
        sample = partial(self._sample, caller)
        schemas = schemas_for(caller, self.cluster.schemas, refuse_values=True)
        topics = await with_rare_fields(select, options.topics, schemas, sample, scan.values)
        try:
            return plan_query(select, sources.find, replace(options, topics=topics))
        except SqlError as error:
            if not scan.is_incomplete:
                raise
            raise SqlError(
                f"{error}. The search for rare fields ended after {SCAN_SECONDS_MAX:g} s, before the end of the topic; "
                "declare the columns with CREATE STREAM"
            ) from None

    def _needs_store(self, relation: Relation) -> bool:
        """Return True for a table. ksqlDB has no Debezium tables, so one without a store is read from its topic."""
        if relation.kind != "TABLE":
            return False
        return not relation.value_format.envelope or self.catalog.query_of(relation.name) is not None

    async def _pull(self, select: Select, properties: Properties, text: str, caller: Caller) -> RemotePullQuery:
        name = select.source.name
        # The plan must be for the columns of the query that runs, which may be about to be replaced.
        while True:
            table = (await authorize_relations(caller, Operation.READ, [name], self.catalog)).find(name)
            query = self.catalog.query_of(name)
            if self.catalog.has(table) and (query is None or self.queries.runs(query)):
                break
            await self.queries.reconcile(self.catalog, () if query is None else (query.id,))
        if query is None:
            raise SqlError(
                f"{table.name} is not materialized by a persistent query, so it does not support pull queries. Add "
                "EMIT CHANGES for a push query, or ORDER BY to read its whole topic; or use CREATE SOURCE TABLE or "
                "CREATE TABLE ... AS SELECT"
            )
        plan = plan_pull_query(select, table)
        if plan.keys is None and not plan.is_range_scan and properties.get(TABLE_SCANS) == "false":
            raise SqlError(f"this query scans the table, but {TABLE_SCANS} is false: give each key column a value")
        self._lookups.add(text, self.metastore.offset, select, table, plan)
        return self._pull_query(plan, query, properties)

    def _pull_query(self, plan: PullPlan, query: Query, properties: Properties) -> RemotePullQuery:
        job = self.queries.running[query.id]
        return RemotePullQuery(plan, job, stale=properties.get(STANDBY_READS) == "true")

    async def _sample(self, caller: Caller, name: str) -> Sample:
        await authorize_topic(caller, name, self.cluster, internal=False)
        return await sample_topic(name, self.cluster)

    def _with_defaults(self, properties: Properties) -> Properties:
        return {**self.cluster.settings.properties, **properties}


class _Followed:
    """The metastore as the driver of the command topic sees it; ``changed`` is set with each command."""

    def __init__(self, metastore: Metastore, changed: asyncio.Event) -> None:
        self._metastore = metastore
        self._changed = changed

    def apply(self, record: TopicRecord, offset: int) -> None:
        try:
            self._metastore.apply(record, offset)
        finally:
            self._changed.set()


def _check_options(options: nodes.Options, value_format: str) -> None:
    """Raise ``SqlError`` for an option without an effect. Commands of the log, which may have one, are still read."""
    if "VALUE_DELIMITER" in options and value_format != "DELIMITED":
        raise SqlError(f"VALUE_DELIMITER requires VALUE_FORMAT='DELIMITED', not '{value_format}'")
    other = next((name for name in ("KEY_FORMAT", "VALUE_FORMAT") if name in options), None)
    if "FORMAT" in options and other is not None:
        raise SqlError(f"FORMAT sets both KEY_FORMAT and VALUE_FORMAT: omit either FORMAT or {other}")
