"""ksqlDB's clients decode each line of a result as it arrives. Covers: sql/rest/queries, sql/rest/result_encoding."""

import json
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from harness.sql_api import scope_of
from harness.sql_engine import OfflineEngine
from ottla.sql.execution.processing_log import Losses
from ottla.sql.plan.relation import Column
from ottla.sql.rest import queries
from ottla.sql.rest.api import sql_application
from ottla.sql.rest.result_encoding import DELIMITED, JSON, PROTOBUF, STREAMED, form_of
from ottla.sql.scripts.requests import Request
from ottla.sql.types import INTEGER

PUSH = "SELECT n FROM s EMIT CHANGES"


class IdleEngine(OfflineEngine):
    """Its query is idle before and between two rows, and then fails."""

    async def query(self, *_: Any, **__: Any) -> Any:
        async def changes() -> AsyncIterator[list[Any]]:
            for batch in ([], [], [((1,), False)], [], [], [((2,), False)]):
                yield batch
            raise RuntimeError("the broker is gone")

        return SimpleNamespace(
            plan=Mock(sources=[]),
            losses=Losses(),
            source_warnings=(),
            quota=self.quotas.of(None, ()),
            columns=(Column("N", INTEGER),),
            open=AsyncMock(),
            close=AsyncMock(),
            changes=changes,
        )


async def chunks_of(url: str, text: str, accept: str) -> list[bytes]:
    """Return the parts in which a response is sent."""
    path, _, parameters = url.partition("?")
    body = json.dumps({"ksql" if path == "/query" else "sql": text}).encode()
    scope = scope_of("POST", path, {"accept": accept, "content-length": str(len(body))})
    # With this version, Starlette does not wait for a disconnect.
    scope |= {"query_string": parameters.encode(), "asgi": {"spec_version": "2.4"}}
    send = AsyncMock()
    await sql_application(IdleEngine())(scope, AsyncMock(return_value={"type": "http.request", "body": body}), send)
    return [chunk for call in send.call_args_list if (chunk := call.args[0].get("body"))]


@pytest.mark.parametrize("accept", [STREAMED, PROTOBUF])
@pytest.mark.parametrize(("ending", "last"), [(" LIMIT 2;", "finalMessage"), (";", "errorMessage")])
async def test_each_line_is_one_message_and_is_sent_whole(accept: str, ending: str, last: str) -> None:
    chunks = await chunks_of("/query-stream", PUSH + ending, accept)
    assert all(chunk.endswith(b"\n") for chunk in chunks)
    body = b"".join(chunks)
    messages = [json.loads(line.removeprefix(b"[")[:-1]) for line in body.splitlines()]
    assert messages == json.loads(body)
    assert [next(iter(message)) for message in messages] == ["header", "row", "row", last]


@pytest.mark.parametrize("accept", [STREAMED, PROTOBUF, JSON])
@pytest.mark.parametrize(
    ("url", "empty_lines"), [("/query-stream", 0), ("/query-stream?keepalive=true", 4), ("/query", 4)]
)
async def test_an_empty_line_never_separates_a_comma_from_its_row(accept: str, url: str, empty_lines: int) -> None:
    body = b"".join(await chunks_of(url, f"{PUSH};", accept))
    assert [line for line in body.splitlines() if line in (b"", b",")] == [b""] * empty_lines
    assert len(json.loads(body)) == 4


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        ("", DELIMITED),
        ("text/html", DELIMITED),
        (f"*/*, {JSON}", JSON),
        (f"{STREAMED}, {JSON}, {DELIMITED}", STREAMED),
        (f"{STREAMED};q=0.5, {JSON.upper()}", JSON),
        (f"{JSON};q=0", DELIMITED),
    ],
)
def test_the_accept_header_chooses_by_weight_and_then_by_order(accept: str, expected: str) -> None:
    assert form_of({"accept": accept}, DELIMITED).media_type == expected


@pytest.mark.parametrize(
    ("url", "accept", "expected"),
    [
        ("/query-stream", DELIMITED, b"a\nb\n"),
        ("/query", "*/*", b"\na\nb\n\n"),
        (Request(kind="print", text="").path, DELIMITED, b"\na\nb\n\n"),  # As the console asks.
    ],
)
async def test_an_idle_print_follows_the_same_rule(
    monkeypatch: pytest.MonkeyPatch, url: str, accept: str, expected: bytes
) -> None:
    async def lines() -> AsyncIterator[list[str]]:
        for batch in ([], ["a", "b"], []):
            yield batch

    monkeypatch.setattr(queries, "TopicPrinter", lambda *_: AsyncMock(lines=lines))
    assert b"".join(await chunks_of(url, "PRINT 's';", accept)) == expected
