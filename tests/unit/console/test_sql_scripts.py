"""How a script passes a query from the SQL server to standard SQL."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from ottla.console.sql_scripts import ScriptRequest, ScriptRun
from ottla.console.standard_sql.routing import Route
from ottla.services.http import HttpError


@pytest.mark.parametrize(("status", "reported"), [(403, 403), (429, 429), (400, 400), (501, 400)])
def test_a_refusal_after_the_servers_rejection_keeps_its_status(status: int, reported: int) -> None:
    """The audit log records a 403. Without the extra (501), the server's rejection is what counts."""

    async def refuse(_: str) -> None:
        raise HttpError(status, "refused")

    backends: Any = SimpleNamespace(answer_standard_sql=refuse)
    run = ScriptRun(ScriptRequest(sql=""), backends)
    with pytest.raises(HttpError, match="rejected\nAs standard SQL: refused") as raised:
        asyncio.run(run._answer_rejected(Route(is_standard=False, text="FROM orders"), "rejected"))
    assert raised.value.status == reported


def test_a_name_is_not_read_as_a_topic_while_tables_cannot_be_listed() -> None:
    """The topic of a table has all its changes, so a sum would be wrong."""
    answered = []

    async def answer(text: str) -> Any:
        answered.append(text)
        return SimpleNamespace(columns=[], types=[], rows=[], warnings=[])

    async def run(sql: str) -> None:
        async for _ in ScriptRun(ScriptRequest(sql=sql), backends).messages():
            pass

    backends: Any = SimpleNamespace(
        services=["sql"],
        admin=SimpleNamespace(list_topics=AsyncMock(return_value=[SimpleNamespace(name="stock")])),
        sql=SimpleNamespace(json=AsyncMock(side_effect=HttpError(502, "the server is down"))),
        answer_standard_sql=answer,
    )
    for sql in ("SELECT sum(n) FROM stock;", "FROM stock JOIN latest.stock USING (n);"):
        with pytest.raises(HttpError, match=r"the server is down\n.*latest\.NAME") as raised:
            asyncio.run(run(sql))
        assert (raised.value.status, answered) == (502, [])
    asyncio.run(run("FROM public.stock; SELECT sum(n) FROM latest.stock;"))
    assert len(answered) == 2
