"""`/inserts-stream`: the first line names a stream or table, and each further line is a row.

Rows are written in order without waiting for each other, and are acknowledged in order while the request is still open.
A body of unknown length may have any number of lines.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import suppress
from decimal import Decimal
from itertools import count
from typing import Any, Final

import msgspec
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from ottla.client import KafkaError
from ottla.runtime.slicing import time_sliced
from ottla.services.http import HttpError, HttpLimits
from ottla.services.quotas.user_quota import WRITES
from ottla.services.security.callers import Caller
from ottla.services.security.routes import caller_of
from ottla.sql.errors import SqlError
from ottla.sql.execution.engine import Engine
from ottla.sql.execution.inserts import Inserter
from ottla.sql.metastore.recomputation import check_names_not_recomputing
from ottla.sql.parser.lexer import substituted, tokenize
from ottla.sql.properties import checked_properties
from ottla.sql.rest.protocol import BAD_REQUEST, Body, Settings
from ottla.sql.rest.result_encoding import DELIMITED, JSON, accepted_type, encode

LINES_MAX: Final = 100_000
"""Rows that wait for their acknowledgment to be sent. A client that sends ``Content-Length`` reads no response before
it has sent all rows, so its request may not have more."""
LINE_BYTES_MAX: Final = HttpLimits().body_bytes_max
MESSAGE_CHARACTERS_MAX: Final = 1000
_decode_row: Final = msgspec.json.Decoder(dict[str, Any], float_hook=Decimal).decode

_Outcome = Awaitable[object] | str
"""The pending write of a row, or the reason why it was rejected."""


class InsertsRequest(Body, kw_only=True):
    """The first line."""

    target: str
    properties: Settings = None


async def insert_rows(engine: Engine, request: Request) -> Response:
    if "content-length" in request.headers:
        body = await request.body()
        if max(body.count(b"\n"), body.count(b"\r")) > LINES_MAX:
            reason = f"the body has more than {LINES_MAX} lines: send several requests, or omit Content-Length"
            raise HttpError(400, reason, BAD_REQUEST)
    lines, caller = _lines(request.stream()), caller_of(request)
    try:
        first = msgspec.json.decode(await anext(lines, b""), type=InsertsRequest)
        first.check()
        checked_properties(first.properties or {})
        inserter = await engine.inserter(_name(_target(first)), caller)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise HttpError(400, f'the first line must be {{"target": "NAME"}}: {error}', BAD_REQUEST) from None
    except (SqlError, KafkaError) as error:
        raise HttpError(400, str(error), BAD_REQUEST) from None
    media_type = accepted_type(request.headers, DELIMITED, [JSON])
    return _Acknowledgments(engine, caller, inserter, lines, media_type)


class _Acknowledgments(Response):
    """Reads the rest of the request while it responds. ``StreamingResponse`` would discard the body."""

    def __init__(
        self, engine: Engine, caller: Caller, inserter: Inserter, lines: AsyncIterator[bytes], media_type: str
    ) -> None:
        super().__init__(media_type=media_type)
        del self.headers["content-length"]
        self._engine = engine
        self._caller = caller
        self._meter = engine.quotas.of(caller.principal, WRITES).meter()
        self._inserter = inserter
        self._lines = lines
        self._outcomes: asyncio.Queue[_Outcome | None] = asyncio.Queue(LINES_MAX)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
        async with asyncio.TaskGroup() as group:
            group.create_task(self._write_rows(), name="inserts")
            async for chunk in self._chunks():
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        await send({"type": "http.response.body", "body": b""})

    async def _write_rows(self) -> None:
        try:
            with suppress(ClientDisconnect):
                async for line in self._lines:
                    if self._meter is not None:
                        await self._meter.wait()
                    await self._outcomes.put(await self._write(line))
        except HttpError as error:
            await self._outcomes.put(error.message)
        if self._meter is not None:
            await self._meter.pause_seconds()  # It reports the last row.
        await self._outcomes.put(None)

    async def _write(self, line: bytes) -> _Outcome:
        try:
            relation = self._inserter.relation
            if not self._engine.catalog.has(relation):  # Its name may now be that of a stream over another topic.
                self._inserter = await self._engine.inserter(relation.name, self._caller)
            check_names_not_recomputing([relation.name], self._engine.catalog)
            record = self._inserter.of_json({_name(key): value for key, value in _decode_row(line).items()})
            if self._meter is not None:
                self._meter.record_written(record.size_bytes)
            return await self._engine.write_soon(self._inserter.relation.topic, record)
        except (ValueError, RecursionError, KafkaError, ConnectionError) as error:
            return str(error)[:MESSAGE_CHARACTERS_MAX]

    async def _chunks(self) -> AsyncIterator[bytes]:
        is_array = self.media_type == JSON
        if is_array:
            yield b"["
        async for number in time_sliced(count()):
            if (outcome := await self._outcomes.get()) is None:
                break
            acknowledgment = await self._acknowledgment(outcome, number)
            yield (b",\n" if is_array and number else b"") + acknowledgment + (b"" if is_array else b"\n")
        if is_array:
            yield b"]\n"

    async def _acknowledgment(self, outcome: _Outcome, number: int) -> bytes:
        if not isinstance(outcome, str):
            try:
                await outcome
                return encode({"status": "ok", "seq": number})
            except KafkaError as error:
                outcome = self._engine.cluster.for_users(str(error), self._inserter.relation.topic)
        return encode({"status": "error", "seq": number, "error_code": BAD_REQUEST, "message": outcome})


async def _lines(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the lines that are not blank, each as soon as it is complete. Raises ``HttpError`` for one too long."""
    pending = bytearray()
    async for chunk in chunks:
        async for part in time_sliced(chunk.splitlines(keepends=True)):
            pending += part
            if len(pending) > LINE_BYTES_MAX:
                raise HttpError(413, f"a line is larger than {LINE_BYTES_MAX} bytes")
            if part.endswith((b"\n", b"\r")):
                if line := pending.strip():
                    yield bytes(line)
                pending.clear()
    if line := pending.strip():
        yield bytes(line)


def _target(first: InsertsRequest) -> str:
    """Return the target with its variables substituted."""
    if "${" not in first.target or not first.variables:
        return first.target
    tokens = substituted(first.target, next(tokenize(first.target)), first.variables)
    return " ".join(token.text for token in tokens[:-1])


def _name(written: str) -> str:
    """Return a name in upper case, unless it is quoted."""
    return written[1:-1] if len(written) > 1 and written[0] == written[-1] == "`" else written.upper()
