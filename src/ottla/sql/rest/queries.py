"""The routes that stream results: SELECT and PRINT over `/query`, `/query-stream` and `/ws/query`."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final
from uuid import uuid4

import msgspec
from msgspec import Struct
from msgspec.structs import replace
from starlette.requests import HTTPConnection, Request
from starlette.responses import Response
from starlette.websockets import WebSocket, WebSocketDisconnect

from ottla.client import KafkaError
from ottla.client._internal import metered
from ottla.runtime.logging import get_logger
from ottla.runtime.slicing import time_sliced
from ottla.services.http import HttpError, read_json
from ottla.services.quotas.user_quota import READS, UserQuota
from ottla.services.security.callers import Caller
from ottla.services.security.routes import caller_of
from ottla.sql.errors import SqlError, StateMissing
from ottla.sql.execution.authorization import HIDDEN_FAILURE, authorize_topic, may_scan, visible_catalog
from ottla.sql.execution.engine import Engine
from ottla.sql.execution.printing import TopicPrinter
from ottla.sql.execution.remote_queries import RemotePullQuery, RemotePushQuery
from ottla.sql.formats.schema_access import schemas_for
from ottla.sql.health.declarations import TEXT_KEYS, declaration_warnings
from ottla.sql.health.losses import Incompleteness
from ottla.sql.metastore.lineage import Lineage
from ottla.sql.parser.ast import Select, all_sources
from ottla.sql.parser.statement_ast import Print
from ottla.sql.plan.steps import Plan
from ottla.sql.properties import Properties, checked_properties
from ottla.sql.rest.protocol import (
    BAD_REQUEST,
    NOT_READY,
    SERVER_ERROR,
    TEXT_MAX,
    KsqlRequest,
    QueryRequest,
    StatementError,
    error_entity,
    statements_of,
    wait_for_command,
)
from ottla.sql.rest.result_encoding import DELIMITED, FRAMES, STREAMED, Form, Header, RowsResponse, encode, form_of
from ottla.sql.rest.result_warnings import ResultWarnings, inference_error, warnings_of
from ottla.sql.rest.transient import TransientQueries, TransientQuery
from ottla.sql.scripts.requests import RECORDS_SKIPPED
from ottla.streams.queries.router import MSGPACK
from ottla.streams.queries.scans import Forwarded

log = get_logger(__name__)

CLOSE_NORMAL, CLOSE_REJECTED, CLOSE_FAILED = 1000, 1003, 1011
CLOSE_REASON_BYTES_MAX: Final = 123
"""RFC 6455, section 5.5."""


class CloseRequest(Struct, kw_only=True, forbid_unknown_fields=True):
    """The body of `/close-query`."""

    query_id: str = msgspec.field(name="queryId")


class Result(Struct, frozen=True):
    """A query that has started. ``close`` must be called, whether or not the chunks were read."""

    chunks: AsyncIterator[bytes]
    media_type: str
    close: Callable[[], Awaitable[None]] = partial(asyncio.sleep, 0)
    is_complete: bool = False
    """Whether all chunks are in memory, and there is nothing to close."""


class QueryRoutes:
    """One public method for each route."""

    def __init__(self, engine: Engine, transient: TransientQueries) -> None:
        self._engine = engine
        self._transient = transient
        self._warned: set[str] = set()
        """The warnings about properties that were logged. They have only known names, so they are few."""

    async def query(self, request: Request) -> Response:
        body: KsqlRequest = await read_json(request, KsqlRequest)
        await wait_for_command(body, self._engine)
        form = form_of(request.headers, STREAMED)
        if form.is_array:  # As in ksqlDB, whose clients of this route skip empty lines.
            form = replace(form, keep_alive=b"\n")
        return await _response(request, await self._start(body, _as_asked(form, request), caller_of(request)))

    async def query_stream(self, request: Request) -> Response:
        body: QueryRequest = await read_json(request, QueryRequest)
        result = await self._start(body, _as_asked(form_of(request.headers, DELIMITED), request), caller_of(request))
        return await _response(request, result)

    async def websocket(self, socket: WebSocket) -> None:
        """Send each line of a result as a text frame. An error is the last frame, and the reason of the close."""
        await socket.accept()
        with suppress(WebSocketDisconnect):
            try:
                body = _websocket_request(socket)
                await wait_for_command(body, self._engine)
                result = await self._start(body, _as_asked(FRAMES, socket), caller_of(socket))
            except (HttpError, ConnectionError) as error:
                await _fail(socket, str(error), CLOSE_REJECTED)
                return
            try:
                async with asyncio.TaskGroup() as group:
                    sending = group.create_task(_send_frames(socket, result.chunks), name="websocket")
                    while (await socket.receive())["type"] != "websocket.disconnect":
                        pass
                    sending.cancel()
            finally:
                await result.close()

    async def close_query(self, request: Request) -> Response:
        body: CloseRequest = await read_json(request, CloseRequest)
        if await self._transient.close(body.query_id, caller_of(request)) is None:
            raise HttpError(400, f"unknown query {body.query_id!r}", BAD_REQUEST)
        return Response(status_code=200)

    async def forwarded_scan(self, request: Request) -> Response:
        """Give another server the rows of local partitions, for its pull query."""
        try:
            forwarded = msgspec.msgpack.decode(await request.body(), type=Forwarded)
            job = self._engine.queries.of_application(forwarded.application)
            if job is None or not await may_scan(caller_of(request), job.specification.query):
                raise StateMissing(f"this server does not run {forwarded.application}, or the user may not describe it")
            return Response(await job.scan(forwarded), media_type=MSGPACK)
        except msgspec.DecodeError as error:
            raise HttpError(400, f"invalid request body: {error}", BAD_REQUEST) from None
        except StateMissing as error:
            raise HttpError(503, str(error), NOT_READY) from None

    def _warn_once(self, warning: str) -> None:
        """Log a warning about a property, since the response to a query has no field for it."""
        if warning not in self._warned:
            self._warned.add(warning)
            log.warning("a query ignores a property", reason=warning)

    async def _start(self, body: KsqlRequest | QueryRequest, form: Form, caller: Caller) -> Result:
        try:
            body.check()
            properties = checked_properties(body.properties or {}, warn=self._warn_once)
            if len(body.text) <= TEXT_MAX and (
                lookup := await self._engine.repeated_lookup(body.text, properties, caller)
            ):
                return await self._pulled(lookup[1], transient_id(lookup[0]), form, caller)
            statements = await statements_of(body, self._engine.catalog.types)
            if len(statements) != 1 or not isinstance(statement := statements[0].statement, Select | Print):
                raise StatementError("expected one SELECT or PRINT; send other statements to /ksql", body.text)
            if isinstance(statement, Print):
                return await self._print(statement, statements[0].text, form, caller)
            return await self._select(statement, statements[0].text, properties, form, caller)
        except (SqlError, KafkaError) as error:
            raise StatementError(str(error), body.text) from None
        except StateMissing as error:
            raise StatementError(str(error), body.text, NOT_READY) from None

    async def _select(self, select: Select, text: str, properties: Properties, form: Form, caller: Caller) -> Result:
        query_id = transient_id(select.source.name)
        query = await self._engine.query(select, query_id, properties, text, caller)
        if isinstance(query, RemotePullQuery):
            return await self._pulled(query, query_id, form, caller)
        reads_table = any(source.kind == "TABLE" for source in query.plan.sources)
        header = form.header(query_id, query.columns, select.emit is None and reads_table)
        query.source_warnings += await self._source_warnings(query.plan, caller)
        # NULLs show in the rows themselves, so they are not worth a sample.
        misread = await declaration_warnings(query.plan.sources, self._engine.cluster, caller, [TEXT_KEYS])
        query.source_warnings += tuple(misread)
        close = await self._open(
            TransientQuery(query_id, text, query.plan, properties, caller.user_key, query.quota), query
        )
        return Result(self._pushed(query, header, form, select), form.media_type, close)

    async def _source_warnings(self, plan: Plan, caller: Caller) -> tuple[str, ...]:
        """Return a warning for each incomplete stream or table from which a push query's result is computed."""
        queries = self._engine.catalog.queries.values()
        if not (upstream := Lineage(queries).upstream_of(plan)):
            return ()
        incompleteness = await Incompleteness.look_up(self._engine.losses, queries, upstream)
        is_administrator = await caller.is_administrator()
        return incompleteness.of_sources(plan, lambda _: is_administrator)

    async def _pulled(self, query: RemotePullQuery, query_id: str, form: Form, caller: Caller) -> Result:
        quota = self._engine.quotas.of(caller.principal, READS)
        await quota.admit()
        try:
            return await _pull_result(self._engine, query, query_id, form, caller, quota=quota)
        except StateMissing:
            # A lookup needs permission only for the table, and the failure of its query may name the sources.
            persistent = query.table.specification.query
            if (await visible_catalog(caller, self._engine.catalog)).hides_progress(persistent):
                raise StateMissing(f"the state of {persistent.id} is not available; {HIDDEN_FAILURE}") from None
            raise

    async def _print(self, statement: Print, text: str, form: Form, caller: Caller) -> Result:
        cluster = self._engine.cluster
        await authorize_topic(caller, statement.topic, cluster, internal=True)
        query_id = transient_id(statement.topic)
        printer = TopicPrinter(statement, replace(cluster, schemas=schemas_for(caller, cluster.schemas)))
        quota = self._engine.quotas.of(caller.principal, READS)
        with metered(quota.meter()):
            close = await self._open(TransientQuery(query_id, text, None, {}, caller.user_key, quota), printer)
        return Result(self._printed(printer, query_id, form), "text/plain", close)

    async def _open(
        self, listed: TransientQuery, query: RemotePushQuery | TopicPrinter
    ) -> Callable[[], Awaitable[None]]:
        """List and open a query. Return the function that closes it."""

        async def close() -> None:
            self._transient.remove(listed.id)
            await query.close()

        self._transient.add(listed)
        try:
            await query.open()
        except BaseException:
            await close()
            raise
        return close

    async def _pushed(self, query: RemotePushQuery, header: Header, form: Form, select: Select) -> AsyncIterator[bytes]:
        """Yield a push query's rows until its limit, until it is terminated, or until a source is recomputed."""
        limit = select.limit
        is_push = select.emit is not None
        names = {source.name for source in all_sources(select) if source.topic is None}
        followed = [source for source in query.plan.sources if is_push and source.name in names]
        sent = 0
        message = "Query Completed"
        failure = None
        warnings = ResultWarnings()
        try:
            yield form.head(header) + form.behind
            async for changes in query.changes():
                rows = []
                for row, is_tombstone in changes:
                    encode_row = form.tombstone if is_tombstone else form.row
                    if encode_row is not None and sent != limit:
                        rows.append(encode_row(header.present(row)))
                        sent += 1
                yield form.lines(rows) or form.keep_alive
                if is_push and (due := form.warnings(warnings.due(query.losses))):
                    yield form.lines(due)
                if sent == limit:
                    message = "Limit Reached"
                    break
                if self._transient.find(header.query_id) is None:
                    break
                if (moved := next(filter(self._engine.catalog.has_moved, followed), None)) is not None:
                    failure = error_entity(NOT_READY, f"{moved.name} was recomputed: run the query again")
                    break
            reason = inference_error(query.plan, query.losses)
            error_says_all = (
                reason is not None and query.losses.error_count == query.losses.count and not query.losses.warnings
            )
            if not error_says_all and (due := form.warnings(warnings.due(query.losses, is_last=True))):
                yield form.lines(due)
            if reason is not None:
                failure = error_entity(RECORDS_SKIPPED, reason)
        except Exception as error:
            if isinstance(error, SqlError | StateMissing | HttpError):
                log.warning("push query failed", query=header.query_id, reason=error)
            else:
                log.error("push query failed", query=header.query_id, reason=error, exc_info=error)
            failure = error_entity(SERVER_ERROR, f"the query failed: {error}")
        yield form.completed(message, warnings_of(query.losses)) if failure is None else form.failed(failure)

    async def _printed(self, printer: TopicPrinter, query_id: str, form: Form) -> AsyncIterator[bytes]:
        """Yield lines of text, whatever the client accepts; as frames they are JSON strings."""
        encode_line, encode_error = (encode, form.error) if form.head is FRAMES.head else (str.encode, encode)
        try:
            async for lines in printer.lines():
                yield b"".join([encode_line(line) + b"\n" for line in lines]) or form.keep_alive
                if self._transient.find(query_id) is None:
                    break
        except (KafkaError, ConnectionError) as error:
            yield encode_error(error_entity(SERVER_ERROR, f"PRINT failed: {error}")) + b"\n"


def transient_id(name: str) -> str:
    return f"transient_{name}_{uuid4().int % 10**19}"


def _as_asked(form: Form, connection: HTTPConnection) -> Form:
    """Apply the parameters ``warnings`` and ``keepalive``. They are in the URL because ksqlDB ignores them there."""
    if _is_set("warnings", connection):
        form = replace(form, has_warnings=True)
    if _is_set("keepalive", connection):
        form = replace(form, keep_alive=b"\n")
    return form


def _is_set(parameter: str, connection: HTTPConnection) -> bool:
    value = connection.query_params.get(parameter, "false")
    if value not in ("true", "false"):
        raise HttpError(400, f"the parameter {parameter} must be true or false, not {value!r}", BAD_REQUEST)
    return value == "true"


async def _pull_result(
    engine: Engine, query: RemotePullQuery, query_id: str, form: Form, caller: Caller, *, quota: UserQuota
) -> Result:
    header = form.header(query_id, query.columns, True)
    present = header.present
    rows = [form.row(present(row)) async for row in time_sliced(await query.rows())]
    await quota.record(read=sum(map(len, rows)) + len(rows) * len(form.before + form.behind))
    if form.has_warnings:  # Only then: it takes longer than a lookup.
        persistent = query.table.specification.query
        incompleteness, _ = await asyncio.gather(
            Incompleteness.look_up(engine.losses, engine.catalog.queries.values(), [persistent]), query.table.refresh()
        )
        subject = f"the result of {persistent.id} is incomplete"
        # The details quote the query's sources, and a lookup needs permission only for its result.
        is_administrator = await caller.is_administrator()
        status = query.table.status
        losses = incompleteness.of_query(persistent, status.losses, lambda _: is_administrator)
        upstream = status.input_warnings(names_groups=True) if is_administrator else ()
        losses = replace(losses, warnings=(*losses.warnings, *upstream, *query.warnings))
        rows += form.warnings(warnings_of(losses, subject))

    async def chunks() -> AsyncIterator[bytes]:
        yield form.whole(header, rows)

    return Result(chunks(), form.media_type, is_complete=True)


async def _response(request: Request, result: Result) -> Response:
    # Streaming costs a quarter of a lookup's time. But over HTTP/2, clients may need a frame for each row.
    if result.is_complete and request.scope.get("http_version") != "2":
        return Response(b"".join([chunk async for chunk in result.chunks]), media_type=result.media_type)
    return RowsResponse(result.chunks, result.media_type, result.close)


def _websocket_request(socket: WebSocket) -> KsqlRequest:
    if (version := socket.query_params.get("version", "1")) != "1":
        raise HttpError(400, f"version {version!r} is not supported: use 1")
    try:
        return msgspec.json.decode(socket.query_params.get("request", ""), type=KsqlRequest)
    except msgspec.DecodeError as error:
        raise HttpError(400, f'the parameter request must be {{"ksql": "SELECT ..."}}: {error}') from None


async def _send_frames(socket: WebSocket, chunks: AsyncIterator[bytes]) -> None:
    with suppress(WebSocketDisconnect):
        async for chunk in chunks:
            async for line in time_sliced(filter(None, chunk.splitlines())):
                if line.startswith(b'{"error"'):
                    await _fail(socket, msgspec.json.decode(line)["error"], CLOSE_FAILED)
                    return
                await socket.send_text(line.decode())
        await socket.close(CLOSE_NORMAL, "done")


async def _fail(socket: WebSocket, message: str, code: int) -> None:
    await socket.send_text(encode({"error": message}).decode())
    await socket.close(code, message.encode()[:CLOSE_REASON_BYTES_MAX].decode(errors="ignore"))
