"""A push query shares its process with the jobs of other users."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from ottla.sql.execution import push_query
from ottla.sql.execution.push_query import SLICE_SECONDS, STEP_RECORDS, PushQuery


class Backlog:
    """An endless ``TransientRun`` whose clock is the number of its records."""

    def __init__(self) -> None:
        self.processed = 0
        self.close = Mock()

    def process(self, records_max: int, _: object) -> bool:
        self.processed += records_max
        return True


@pytest.mark.parametrize(
    ("record_seconds", "turns"), [(SLICE_SECONDS / 1000, range(10)), (SLICE_SECONDS * 0.9, range(500, 1025))]
)
async def test_other_jobs_run_between_slow_records(
    record_seconds: float, turns: range, monkeypatch: pytest.MonkeyPatch
) -> None:
    run, seen = Backlog(), set()
    monkeypatch.setattr(push_query, "TransientRun", lambda *_, **__: run)
    monkeypatch.setattr(push_query, "time", SimpleNamespace(monotonic=lambda: run.processed * record_seconds))
    unused: Any = Mock()
    step = asyncio.create_task(PushQuery(unused, "earliest", unused, unused, 0)._process(()))
    while not step.done():
        seen.add(run.processed)
        await asyncio.sleep(0)
    assert step.result()
    assert run.processed == STEP_RECORDS
    assert len(seen) in turns
