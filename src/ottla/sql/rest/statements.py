"""`/ksql`: runs statements in order, until one fails. Those before it stay applied."""

from collections.abc import Mapping
from typing import Any, Final, assert_never

from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from ottla.client import InvalidRecordError, KafkaError
from ottla.masking.statements import masked_statements
from ottla.runtime.slicing import time_sliced
from ottla.security.acls.model import Operation
from ottla.services.http import HttpError, json_response, read_json
from ottla.services.quotas.user_quota import WRITES
from ottla.services.security.callers import Caller, topic
from ottla.services.security.routes import caller_of
from ottla.sql.errors import SqlError
from ottla.sql.execution.authorization import visible_catalog
from ottla.sql.execution.engine import Engine
from ottla.sql.health.declarations import declaration_warnings, relations_read
from ottla.sql.health.history import history_warnings
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.resolution import CommandStatement
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.ast import Select
from ottla.sql.properties import checked_properties, property_name
from ottla.sql.rest import entities, functions, relations, topics
from ottla.sql.rest.assertions import AssertionFailed, assert_schema, assert_topic
from ottla.sql.rest.audit import audited
from ottla.sql.rest.connectors import Connectors, connectors_for
from ottla.sql.rest.entities import Entity
from ottla.sql.rest.protocol import (
    ASSERTION_FAILED,
    BAD_STATEMENT,
    FORBIDDEN,
    THROTTLED,
    USE_QUERY,
    KsqlRequest,
    StatementError,
    statements_of,
    wait_for_command,
)
from ottla.sql.rest.query_descriptions import QueryDescriptions
from ottla.sql.rest.result_encoding import STREAMED
from ottla.sql.rest.transient import TransientQueries

LISTINGS_MAX: Final = 100
"""SHOW, DESCRIBE and EXPLAIN statements of one request: a few characters each can ask for a long response."""

Listing = (
    nodes.Show | nodes.Describe | nodes.DescribeAll | nodes.DescribeFunction | nodes.DescribeConnector | nodes.Explain
)


class WrongRoute(SqlError):
    """A statement whose result is a stream."""


REFUSAL_CODES: Final = {403: FORBIDDEN, 429: THROTTLED}
ERROR_CODES: Final[Mapping[type[Exception], int]] = {WrongRoute: USE_QUERY, AssertionFailed: ASSERTION_FAILED}


class Session(Struct, frozen=True):
    """The properties and variables of one request, under their names as written. Its statements change them."""

    properties: dict[str, Any]
    variables: dict[str, str]
    caller: Caller

    def set_property(self, name: str, value: str | None) -> None:
        for known in [known for known in self.properties if property_name(known) == property_name(name)]:
            del self.properties[known]
        if value is not None:
            checked_properties({name: value})
            self.properties[name] = value

    def define(self, name: str, value: str | None) -> None:
        for known in [known for known in self.variables if known.lower() == name.lower()]:
            del self.variables[known]
        if value is not None:
            self.variables[name] = value


class StatementRoutes:
    """Dispatches each statement to the module that executes it."""

    def __init__(self, engine: Engine, transient: TransientQueries) -> None:
        self._engine = engine
        self._transient = transient
        self._queries = QueryDescriptions(engine, transient)

    async def run(self, request: Request) -> Response:
        body: KsqlRequest = await read_json(request, KsqlRequest)
        await wait_for_command(body, self._engine)
        statements = await statements_of(body, self._engine.catalog.types)
        if sum(isinstance(parsed.statement, Listing) for parsed in statements) > LISTINGS_MAX:
            reason = f"the text has more than {LISTINGS_MAX} SHOW and DESCRIBE statements, counting EXPLAIN"
            raise StatementError(f"{reason}: send several requests", body.text)
        session = Session(dict(body.properties or {}), body.variables, caller_of(request))
        done: list[Entity] = []
        async for parsed in time_sliced(statements):
            try:
                with audited(parsed, session.caller):
                    entity = await self._dispatch(parsed, session)
            except (SqlError, KafkaError) as error:
                code = ERROR_CODES.get(type(error), BAD_STATEMENT)
                raise StatementError(str(error), parsed.text, code, done) from None
            except HttpError as error:
                if error.status not in REFUSAL_CODES:
                    raise
                raise StatementError(error.message, parsed.text, REFUSAL_CODES[error.status], done) from None
            if entity is not None:
                is_connector = isinstance(parsed.statement, nodes.CreateConnector)
                text = masked_statements(parsed.text) if is_connector else parsed.text
                done.append({"warnings": []} | entity | {"statementText": text})
        return json_response(done, media_type=STREAMED)

    async def _dispatch(self, parsed: nodes.Parsed, session: Session) -> Entity | None:
        engine = self._engine
        statement = parsed.statement
        warnings: list[str] = []
        properties = checked_properties(session.properties, warn=warnings.append)
        caller = session.caller
        match statement:
            case nodes.ControlQuery("TERMINATE", str(query_id)) if query := await self._transient.close(
                query_id, caller
            ):
                return {"@type": "terminate_query", "queryId": query.id, "wasTerminatedLocally": True}
            case _ if isinstance(statement, CommandStatement):
                running = set(engine.catalog.queries)
                accepted = await engine.execute(parsed, properties, caller)
                created = [query for query in accepted.change.started if query.id not in running]
                status = entities.command_status(accepted, engine.metastore)
                warnings += accepted.warnings
                visible = await visible_catalog(caller, engine.catalog)
                warnings += await history_warnings(created, engine.catalog, engine.cluster.admin, visible.queries)
                warnings += await declaration_warnings(relations_read(accepted.change), engine.cluster, caller)
                return status | {"warnings": [{"message": message} for message in warnings]}
            case _ if isinstance(statement, Listing):
                return await self._listing(statement, parsed.text, session)
            case Select() | nodes.Print() | nodes.RunScript():
                raise _misdirected(statement)
            case nodes.CreateConnector():
                return await (await self._connectors(caller)).create(statement)
            case nodes.DropConnector():
                return await (await self._connectors(caller)).drop(statement)
            case nodes.AssertTopic():
                await caller.require(Operation.DESCRIBE, topic(statement.topic))
                return await assert_topic(statement, engine.cluster)
            case nodes.AssertSchema():
                await caller.require_administrator()
                return await assert_schema(statement, engine.cluster.schemas)
            case nodes.InsertValues():
                await self._insert(statement, caller)
            case nodes.SetProperty():
                session.set_property(statement.name, statement.value)
            case nodes.DefineVariable():
                session.define(statement.name, statement.value)  # The parser has substituted it.
            case _:
                assert_never(statement)
        return None

    async def _insert(self, statement: nodes.InsertValues, caller: Caller) -> None:
        quota = self._engine.quotas.of(caller.principal, WRITES)
        await quota.admit()
        inserter = await self._engine.inserter(statement.name, caller)
        record = inserter.of_statement(statement)
        await quota.record(written=record.size_bytes)
        topic = inserter.relation.topic
        try:
            await self._engine.write(topic, record)
        except InvalidRecordError as error:
            message = self._engine.cluster.for_users(error.message or "", topic)
            raise InvalidRecordError(error.code, message) from None

    async def _listing(self, statement: Listing, text: str, session: Session) -> Entity:
        caller = session.caller
        catalog = await visible_catalog(caller, self._engine.catalog, statement)
        match statement:
            case nodes.Show():
                return await self._show(statement, session, catalog)
            case nodes.Describe():
                return await relations.describe(
                    self._engine, catalog, caller, statement.name, extended=statement.extended
                )
            case nodes.DescribeAll():
                return await relations.describe_all(
                    self._engine, catalog, caller, statement.kind, extended=statement.extended
                )
            case nodes.DescribeFunction():
                return functions.describe(statement.name)
            case nodes.DescribeConnector():
                connector = await (await self._connectors(caller)).describe(statement.name)
                return connector | {
                    "sources": await relations.over_topics(self._engine, catalog, caller, connector["topics"])
                }
            case nodes.Explain():
                explained = text[len("EXPLAIN") :].lstrip()
                properties = checked_properties(session.properties)
                return await self._queries.explain(statement, explained, properties, caller, catalog)
            case _:
                assert_never(statement)

    async def _show(self, statement: nodes.Show, session: Session, catalog: Catalog) -> Entity:
        engine, extended, caller = self._engine, statement.extended, session.caller
        match what := statement.what:
            case "STREAMS" | "TABLES" if extended:
                return await relations.describe_all(engine, catalog, caller, what.removesuffix("S"), extended=True)
            case "STREAMS" | "TABLES":
                return relations.show(catalog, what.removesuffix("S"))
            case "TOPICS" | "ALL TOPICS":
                return await topics.show(engine.cluster.admin, caller, hidden=what == "ALL TOPICS", extended=extended)
            case "QUERIES":
                listing = self._queries.describe_all if extended else self._queries.show
                return await listing(caller, catalog)
            case "FUNCTIONS":
                return functions.show()
            case "TYPES":
                return entities.types(catalog)
            case "VARIABLES":
                return entities.variables(session.variables)
            case "PROPERTIES":
                return entities.properties(engine.cluster.settings, session.properties)
            case "CONNECTOR PLUGINS":
                return await (await self._connectors(caller)).plugins()
            case _:
                return await (await self._connectors(caller)).show(what.removesuffix("CONNECTORS").strip().lower())

    async def _connectors(self, caller: Caller) -> Connectors:
        cluster = self._engine.cluster
        return await connectors_for(caller, cluster.settings.connect, cluster.peers)


def _misdirected(statement: Select | nodes.Print | nodes.RunScript) -> SqlError:
    if isinstance(statement, nodes.RunScript):
        return SqlError("RUN SCRIPT reads a file of the client: use `ottla sql`, or send the file's statements")
    return WrongRoute(f"send a {'SELECT' if isinstance(statement, Select) else 'PRINT'} to /query-stream or /query")
