"""ksqlDB's REST API over the engine: the table of its routes, and the form of its errors."""

import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute
from starlette.types import ASGIApp

from ottla.services.health_path import HEALTH_PATH
from ottla.services.http import application, flag, json_response
from ottla.services.metrics import ServiceMetrics
from ottla.services.security.authenticator import Authenticator
from ottla.services.security.routes import (
    HttpRoute,
    Rule,
    SocketRoute,
    administrator,
    authenticated,
    caller_of,
    monitor,
    public,
)
from ottla.sql.execution.engine import Engine
from ottla.sql.health.queries import QueryHealth
from ottla.sql.rest.inserts import insert_rows
from ottla.sql.rest.protocol import BAD_STATEMENT, StatementError, error_entity
from ottla.sql.rest.queries import QueryRoutes
from ottla.sql.rest.result_encoding import STREAMED
from ottla.sql.rest.statements import StatementRoutes
from ottla.sql.rest.status import StatusRoutes
from ottla.sql.rest.termination import terminate_cluster
from ottla.sql.rest.transient import TransientQueries
from ottla.streams.queries.router import FORWARD_PATH

INSERTS_PATH: Final = "/inserts-stream"
Handler = Callable[[Request], Awaitable[Response]]


def sql_application(
    engine: Engine,
    transient: TransientQueries | None = None,
    metrics: ServiceMetrics | None = None,
    authenticator: Authenticator | None = None,
    health: QueryHealth | None = None,
) -> ASGIApp:
    """Return the HTTP application of a SQL server."""
    routes = _routes(engine, transient or TransientQueries(), health or QueryHealth(engine))
    return application(
        routes,
        write_error,
        not_ready=engine.not_ready,
        streaming_paths=re.compile(INSERTS_PATH),
        metrics=metrics,
        authenticator=authenticator,
    )


def write_error(status: int, code: int | None, message: str) -> Response:
    return json_response(error_entity(code or status * 100, message), status=status, media_type=STREAMED)


def _routes(engine: Engine, transient: TransientQueries, health: QueryHealth) -> list[BaseRoute]:
    """Return the routes. Statements, queries and inserts are checked by ``execution.authorization``."""
    status, queries = StatusRoutes(engine), QueryRoutes(engine, transient)
    table: dict[tuple[str, str], tuple[Rule, Handler]] = {
        ("GET", "/"): (authenticated, status.root),
        ("GET", "/info"): (authenticated, status.info),
        ("GET", "/v1/metadata"): (authenticated, status.metadata),
        ("GET", "/v1/metadata/id"): (authenticated, status.metadata_id),
        ("GET", "/healthcheck"): (authenticated, status.health),
        ("GET", HEALTH_PATH): (authenticated, partial(_report, health)),
        ("GET", "/chc/live"): (public, status.live),
        ("GET", "/chc/ready"): (public, status.ready),
        ("GET", "/clusterStatus"): (monitor, status.cluster),
        ("GET", "/is_valid_property/{name}"): (authenticated, status.is_valid_property),
        ("GET", "/status"): (monitor, status.commands),
        ("GET", "/status/{kind}/{entity}/{action}"): (authenticated, status.command),
        ("POST", "/ksql"): (authenticated, StatementRoutes(engine, transient).run),
        ("POST", "/ksql/terminate"): (administrator, partial(terminate_cluster, engine, transient)),
        ("POST", "/query"): (authenticated, queries.query),
        ("POST", "/query-stream"): (authenticated, queries.query_stream),
        ("POST", "/close-query"): (authenticated, queries.close_query),
        ("POST", INSERTS_PATH): (authenticated, partial(insert_rows, engine)),
        ("POST", FORWARD_PATH): (authenticated, queries.forwarded_scan),
    }
    # Queries only read, and `/ksql` audits each of its statements.
    changes = ("/ksql/terminate", "/close-query", INSERTS_PATH)
    routes = [
        HttpRoute(method, path, rule, _with_statement_errors(handler), is_change=path in changes)
        for (method, path), (rule, handler) in table.items()
    ]
    return [*routes, SocketRoute("/ws/query", authenticated, queries.websocket)]


async def _report(health: QueryHealth, request: Request) -> Response:
    return json_response(await health.report(caller_of(request), local=flag(request, "local")))


def _with_statement_errors(handler: Handler) -> Handler:
    """Add the text of a rejected statement to its error, and the entities of the statements before it."""

    async def handle(request: Request) -> Response:
        try:
            return await handler(request)
        except StatementError as error:
            details = {"@type": "statement_error", "statementText": error.text, "entities": error.entities}
            body = error_entity(error.code or BAD_STATEMENT, error.message) | details
            return json_response(body, status=error.status, media_type=STREAMED)

    return handle
