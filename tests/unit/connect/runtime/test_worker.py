"""A task that is slow to stop, for example because of its database, delays only its own connector."""

import asyncio
from collections import defaultdict
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from ottla.connect.runtime import worker as module
from ottla.connect.runtime.stored_json import TaskId
from ottla.connect.runtime.worker import Worker


async def test_tasks_start_while_one_of_another_connector_stops(monkeypatch: pytest.MonkeyPatch) -> None:
    started, stopped = asyncio.Queue[tuple[str, str]](), asyncio.Event()

    def runner(task: TaskId, _: int, config: dict[str, str], *__: object) -> Any:
        started.put_nowait((task.connector, config["version"]))
        return Mock(task=task, config=config, team=None, stop=stopped.wait)

    def put(name: str, version: str) -> None:
        configs.connectors[name] = {"version": version}
        worker.changed()

    monkeypatch.setattr(module, "Runner", runner)
    monkeypatch.setattr(Worker, "_be_member", AsyncMock())
    configs: Any = Mock(connectors={}, teams={}, restarts={}, offset=0, resized_at=defaultdict(int))
    configs.configure_mock(
        task_counts=defaultdict(int), target=lambda _: "STARTED", tasks=lambda name: [TaskId(name, 0)]
    )
    configs.effective = configs.connectors.get
    host: Any = Mock(sink_offsets=AsyncMock(), **{"settings.of_team.return_value.with_converters": dict})
    worker = Worker(host, configs, catch_up=AsyncMock())
    worker._leads = worker._alone = True
    worker.start()
    async with asyncio.timeout(20):
        put("slow", "1")
        assert await started.get() == ("slow", "1")
        put("slow", "2")
        put("other", "1")
        assert await started.get() == ("other", "1")
        stopped.set()
        assert await started.get() == ("slow", "2")
        await worker.revoked()
    assert not worker.runners
    await worker.stop()
