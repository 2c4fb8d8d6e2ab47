"""No reader gets an outdated value without notice. Covers: console/monitor/cached."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from starlette.requests import Request

from ottla.console.monitor.cached import Cached
from ottla.console.routes import endpoint
from ottla.services.security.callers import UNRESTRICTED


class Source:
    """Each load waits for the next value."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, **options: Any) -> None:
        self.now = 0.0
        clock = SimpleNamespace(monotonic=lambda: self.now, process_time=float)
        monkeypatch.setattr("ottla.console.monitor.cached.time", clock)
        self.values: asyncio.Queue[str] = asyncio.Queue()
        self.values.put_nowait("old")
        self.cached = Cached(self.values.get, asyncio.create_task, seconds=5, **options)

    async def reader(self) -> "asyncio.Task[str]":
        """Start a reader, and return when it waits."""
        task = asyncio.create_task(self.cached.get())
        await asyncio.sleep(0.001)
        return task


@pytest.mark.parametrize("cause", ["pause", "change"])
async def test_a_second_reader_waits_for_the_load_too(monkeypatch: pytest.MonkeyPatch, cause: str) -> None:
    source = Source(monkeypatch, fresh_wait_seconds=3600)
    await source.cached.get()
    if cause == "pause":
        source.now = 60
    else:
        source.cached.invalidate()
    readers = [await source.reader(), await source.reader()]
    source.values.put_nowait("new")
    assert await asyncio.gather(*readers) == ["new", "new"]


async def test_a_load_from_before_a_change_is_not_enough(monkeypatch: pytest.MonkeyPatch) -> None:
    source = Source(monkeypatch, fresh_wait_seconds=3600)
    await source.cached.get()
    source.now = 6
    assert await (await source.reader()) == "old"
    source.cached.invalidate()
    reader = await source.reader()
    for value in ("before the change", "after the change"):
        source.values.put_nowait(value)
    assert await reader == "after the change"


async def test_a_verdict_is_not_served_when_it_is_outdated(monkeypatch: pytest.MonkeyPatch) -> None:
    source = Source(monkeypatch, fresh_wait_seconds=0.001, serves_outdated=False)
    await source.cached.get()
    source.now = 60
    with pytest.raises(ConnectionError, match="no current result"):
        await source.cached.get()


async def test_a_response_with_an_outdated_value_has_its_age(monkeypatch: pytest.MonkeyPatch) -> None:
    source = Source(monkeypatch, fresh_wait_seconds=0.001)
    monkeypatch.setattr(endpoint, "HttpRoute", lambda _method, _path, _rule, respond, **_: respond)
    monkeypatch.setattr(endpoint, "caller_of", lambda _: UNRESTRICTED)
    respond: Any = endpoint.Endpoint("GET", "/", lambda *_: asyncio.gather(source.cached.get())).route(AsyncMock())
    for source.now, age in ((0, None), (6, None), (60, "60"), (61, "61")):
        response = await respond(Request({"type": "http", "headers": []}))
        assert (response.body, response.headers.get("age")) == (b'["old"]', age)
