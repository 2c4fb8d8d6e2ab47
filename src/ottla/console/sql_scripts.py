"""Runs the scripts of the SQL page: sends the requests that the session prepares, and yields their results.

| message | meaning |
|---|---|
| ``{"entity": ...}`` | the answer to a statement |
| ``{"columns": [...], "types": [...], "is_push": ...}`` | begins a query; its rows, tombstones and warnings follow |
| ``{"printing": ...}``, ``{"line": ...}`` | begins a PRINT; one of its lines |
| ``{"warning": ...}`` | about the next statement |
| ``{"question": ...}`` | the run has stopped before a statement that would destroy data |

A query of topics in standard SQL is answered by ``standard_sql``, in the same messages.

The console keeps nothing between runs. A question has the ``Progress`` with which the script continues.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.console.backends import Backends
from ottla.console.settings import READ_ONLY
from ottla.console.standard_sql.routing import Query, Relation, Route, query_in
from ottla.services.http import JSON, HttpError
from ottla.sql.errors import SqlError
from ottla.sql.scripts.destruction import Destruction
from ottla.sql.scripts.requests import ASSERT_SECONDS, DELIMITED, WITH_TOMBSTONES, Entity, Request, error_in
from ottla.sql.scripts.session import Session, Step
from ottla.sql.scripts.text import Script, Statement

Messages = AsyncGenerator[Any]

_WITHOUT_RELATIONS: Final = (
    "Streams and tables cannot be listed, so it is not known which names are topics. "
    "Write public.NAME for all records of a topic, or latest.NAME for the newest of each key."
)


class Progress(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The session before a statement that the user has agreed to."""

    statement: int
    """The index in the script."""
    properties: dict[str, str]
    variables: dict[str, str]
    command_number: int | None


class ScriptRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    sql: str
    properties: dict[str, str] = {}
    confirmed: Progress | None = None


class Question(Struct, frozen=True, kw_only=True):
    statement: str
    losses: list[str]
    progress: Progress


class ScriptRun:
    """One run of a script, with the clients of one user."""

    def __init__(self, wanted: ScriptRequest, backends: Backends) -> None:
        self._script = Script(wanted.sql)
        self._backends = backends
        progress = wanted.confirmed
        if progress is None:
            self._confirmed_index = None
            self._session = Session(wanted.properties)
        else:
            if not 0 <= progress.statement < len(self._script.statements):
                raise HttpError(400, f"the script has no statement with the index {progress.statement}")
            self._confirmed_index = progress.statement
            self._session = Session(progress.properties, progress.variables, progress.command_number)

    async def messages(self) -> Messages:
        """Yield the messages until the end of the script or a question. Raises ``HttpError`` at the first failure."""
        first = self._confirmed_index or 0
        for index, statement in enumerate(self._script.statements[first:], first):
            route = Route(is_standard=False)
            has_output = False
            try:
                step = self._session.prepare(statement.text)
                query = query_in(statement.text, self._session.variables)
                if query is not None and (route := await self._route(query)).is_standard:
                    for message in await self._answer(route, step.warnings):
                        yield message
                    continue
                self._require_permitted(step)
                if index != self._confirmed_index:
                    for warning in step.warnings:
                        yield {"warning": warning}
                    if step.destruction is not None and (losses := await self._losses(step.destruction)):
                        yield {"question": self._question(index, losses)}
                        return
                async with aclosing(self._run(step, statement)) as messages:
                    async for message in messages:
                        has_output = True
                        yield message
            except SqlError as error:
                raise HttpError(400, self._script.explain(str(error), statement)) from None
            except HttpError as error:
                explained = self._script.explain(error.message, statement)
                if error.status != 400 or route.is_standard or has_output:
                    raise HttpError(error.status, explained) from None
                for message in await self._answer_rejected(route, explained):
                    yield message

    async def _route(self, query: Query) -> Route:
        if "sql" not in self._backends.services:
            return Route(is_standard=True, text=query.text)
        topics = [] if query.is_only_standard else [topic.name for topic in await self._backends.admin.list_topics()]
        try:
            relations = await self._relations() if query.needs_relations(topics) else {}
        except HttpError as error:
            # As a topic, the name of a table would return all its changes in place of its rows.
            raise HttpError(error.status, f"{error.message}\n{_WITHOUT_RELATIONS}") from None
        return query.route(topics, relations)

    async def _relations(self) -> dict[str, Relation]:
        """Return the streams and tables that the user may see."""
        entities = await self._execute(self._session.lookup("SHOW STREAMS; SHOW TABLES;"))
        return {
            relation["name"]: Relation(kind, relation["topic"])
            for entity in entities
            for kind in ("stream", "table")
            for relation in entity.get(f"{kind}s", ())
        }

    async def _answer_rejected(self, route: Route, rejection: str) -> list[Any]:
        """Answer a statement that the SQL server has rejected, or raise the errors of both engines."""
        if not route.text:
            raise HttpError(400, f"{rejection}\n{route.advice}".rstrip()) from None
        try:
            return await self._answer(route, ())
        except HttpError as error:
            status = 400 if error.status == 501 else error.status  # Without the extra, only the rejection counts.
            raise HttpError(status, f"{rejection}\nAs standard SQL: {error.message}") from None

    async def _answer(self, route: Route, warnings: Sequence[str]) -> list[Any]:
        answer = await self._backends.answer_standard_sql(route.text)
        messages: list[Any] = [{"warning": warning} for warning in (*warnings, *route.warnings)]
        messages.append({"columns": answer.columns, "types": answer.types, "is_push": False})
        messages += answer.rows
        if answer.warnings:
            messages.append({"warnings": [{"message": warning} for warning in answer.warnings]})
        return messages

    def _require_permitted(self, step: Step) -> None:
        if step.script_path is not None:
            raise SqlError("the console does not read files: paste the script here, or run it with `ottla sql FILE`")
        if self._backends.read_only and not step.only_reads:
            raise HttpError(403, f"the console is read-only ({READ_ONLY}=true)")

    async def _losses(self, destruction: Destruction) -> list[str]:
        entities = []
        for lookup in destruction.lookups:
            with suppress(HttpError):
                entities += await self._execute(self._session.lookup(lookup))
        return destruction.losses(entities)

    def _question(self, index: int, losses: list[str]) -> Question:
        progress = Progress(
            statement=index,
            properties=self._session.properties,
            variables=self._session.variables,
            command_number=self._session.command_number,
        )
        return Question(statement=self._script.statements[index].excerpt, losses=losses, progress=progress)

    async def _run(self, step: Step, statement: Statement) -> Messages:
        request = step.request
        entities = []
        if request is not None and request.kind == "statement":
            try:
                entities = await self._execute(request)
            finally:
                if not step.only_reads:
                    self._backends.monitor.invalidate()
        elif request is not None:
            async with aclosing(self._stream(request, statement)) as messages:
                async for message in messages:
                    yield message
        self._session.complete(step, entities)
        for entity in entities:
            yield {"entity": entity}

    async def _execute(self, request: Request) -> list[Entity]:
        sql = self._backends.sql
        if not request.waits:
            return await sql.json("POST", request.path, request.body)  # type: ignore[no-any-return]
        # A stream has a thread of its own, so a long wait does not hold up the other pages.
        async with sql.stream(request.path, request.body, JSON, read_seconds=ASSERT_SECONDS) as lines:
            return msgspec.json.decode(b"".join([line async for line in lines]), type=list[Entity])

    async def _stream(self, request: Request, statement: Statement) -> Messages:
        accept = WITH_TOMBSTONES if request.is_push else DELIMITED
        async with self._backends.sql.stream(request.path, request.body, accept) as lines:
            if request.kind == "print":
                yield {"printing": statement.excerpt}
            has_header = False
            async for line in lines:
                if (error := error_in(line)) is not None:
                    raise HttpError(400, error.message)
                if request.kind == "print":
                    yield {"line": line.decode(errors="replace").rstrip("\r\n")}
                elif has_header:
                    yield msgspec.Raw(line)  # Numbers keep their digits.
                else:
                    has_header = True
                    header = msgspec.json.decode(line)
                    yield {"columns": header["columnNames"], "types": header["columnTypes"], "is_push": request.is_push}
            if request.kind == "query" and not has_header:
                raise HttpError(502, "the server terminated the query before its first row")
