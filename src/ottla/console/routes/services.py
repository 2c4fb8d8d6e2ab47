"""Forwards requests to the schema registry, Connect and SQL, so that a browser needs to reach only the console."""

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from typing import Any, Final
from urllib.parse import unquote

import msgspec
from starlette.requests import Request

from ottla.console.backends import Backends
from ottla.console.records.sql_search import DELIMITED
from ottla.console.routes.endpoint import Endpoint, Input, StreamEndpoint, body, decode
from ottla.services.guard import SQL_SCRIPT_PATH
from ottla.services.http import HttpError

REGISTRY_ROOTS: Final = ("subjects", "schemas", "config", "compatibility")
CONNECT_ROOTS: Final = ("connectors", "connector-plugins")
_READING_STATEMENT: Final = re.compile(r"\s*(SHOW|LIST|DESCRIBE|EXPLAIN)\s[^;$]*;\s*", re.IGNORECASE)
"""A single statement that changes nothing. A variable could expand to more statements."""


class Statement(Input, frozen=True, kw_only=True):
    sql: str
    properties: dict[str, Any] = {}


class QueryStatement(Statement, frozen=True, kw_only=True):
    warnings: bool = False
    """Whether the warnings about the result are sent among its rows."""


async def registry(request: Request, backends: Backends) -> Any:
    content = await request.body()
    target, value = _target(request, REGISTRY_ROOTS), decode(content, dict[str, Any]) if content else None
    return await backends.in_thread(partial(backends.registry.ask, request.method, target, value))


async def connect(request: Request, backends: Backends) -> Any:
    content = await request.body()
    target, value = _target(request, CONNECT_ROOTS), decode(content, msgspec.Raw) if content else None
    return await backends.masked_connect.forward(request.method, target, value)


async def statement(request: Request, backends: Backends) -> Any:
    wanted = await body(request, Statement)
    return await backends.sql.json("POST", "/ksql", {"ksql": wanted.sql, "streamsProperties": wanted.properties})


async def query(message: bytes, backends: Backends) -> AsyncGenerator[Any]:
    """Yield the columns, then the rows. The SQL server accepts only queries here, so read-only mode allows it."""
    wanted = decode(message, QueryStatement)
    path = "/query-stream?keepalive=true&warnings=true" if wanted.warnings else "/query-stream?keepalive=true"
    async with backends.sql.stream(path, Statement(sql=wanted.sql, properties=wanted.properties), DELIMITED) as lines:
        async for line in lines:
            if line.startswith(b"{") and "message" in (fields := msgspec.json.decode(line)):
                raise HttpError(400, str(fields["message"]))
            yield msgspec.Raw(line)


async def script(message: bytes, backends: Backends) -> AsyncGenerator[Any]:
    """Yield the results of a script. The run applies read-only mode to each statement."""
    from ottla.console.sql_scripts import ScriptRequest, ScriptRun  # noqa: PLC0415 - imports the lexer of SQL

    async with aclosing(ScriptRun(decode(message, ScriptRequest), backends).messages()) as messages:
        async for sent in messages:
            yield sent


async def _is_compatibility_check(request: Request) -> bool:
    return bool(request.path_params["path"].startswith("compatibility/"))


async def _is_reading_statement(request: Request) -> bool:
    return _READING_STATEMENT.fullmatch((await body(request, Statement)).sql) is not None


def _target(request: Request, roots: tuple[str, ...]) -> str:
    """Return the path and query to forward. Dot segments, which a server may resolve, could leave the roots.

    After `#`, the rest would not be sent, so the response would be that of another route.
    """
    path: str = request.path_params["path"]
    segments = [segment.partition(";")[0] for segment in re.split(r"[/\\]", unquote(path))]
    if path.partition("/")[0] not in roots or ".." in segments or not path.isascii() or "#" in path:
        raise HttpError(404, f"not found: {path}")
    arguments = request.scope["query_string"].decode("ascii", "replace")
    return f"/{path}?{arguments}" if arguments else f"/{path}"


ENDPOINTS: Final[tuple[Endpoint | StreamEndpoint, ...]] = (
    *(Endpoint(method, "/api/v1/registry/{path:path}", registry) for method in ("GET", "PUT", "DELETE")),
    Endpoint("POST", "/api/v1/registry/{path:path}", registry, only_reads=_is_compatibility_check),
    *(Endpoint(method, "/api/v1/connect/{path:path}", connect) for method in ("GET", "POST", "PUT", "PATCH", "DELETE")),
    Endpoint("POST", "/api/v1/sql/statements", statement, only_reads=_is_reading_statement),
    StreamEndpoint("/api/v1/sql/query", query),
    StreamEndpoint(SQL_SCRIPT_PATH, script, may_write=True),
)
