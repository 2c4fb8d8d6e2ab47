"""How a script passes a query from the SQL server to standard SQL."""

import asyncio
from types import SimpleNamespace
from typing import Any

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
