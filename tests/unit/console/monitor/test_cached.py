"""Serving the last value while the next one loads."""

import asyncio
from types import SimpleNamespace

import pytest

from ottla.console.monitor.cached import FRESH_WAIT_SECONDS, Cached


class Source:
    """Each load waits for the next outcome."""

    def __init__(self, seconds: float, fresh_wait_seconds: float = FRESH_WAIT_SECONDS) -> None:
        self.outcomes: asyncio.Queue[int | Exception] = asyncio.Queue()
        self.loads = 0
        self.cached = Cached(self._load, asyncio.create_task, seconds=seconds, fresh_wait_seconds=fresh_wait_seconds)

    async def _load(self) -> int:
        self.loads += 1
        outcome = await self.outcomes.get()
        if isinstance(outcome, Exception):
            raise outcome
        return outcome


async def test_readers_share_one_load() -> None:
    source = Source(seconds=60)
    source.outcomes.put_nowait(1)
    assert await asyncio.gather(*(source.cached.get() for _ in range(5))) == [1] * 5
    assert (await source.cached.get(), source.loads) == (1, 1)


async def test_a_change_is_visible_at_once_unless_loading_is_slow() -> None:
    source = Source(seconds=60)
    for value in (1, 2):
        source.outcomes.put_nowait(value)
        source.cached.invalidate()
        assert await source.cached.get() == value
    source.cached.invalidate()
    assert (await source.cached.get(), source.loads) == (2, 3)


async def test_a_longer_wait_gets_the_value_of_a_slow_load() -> None:
    source = Source(seconds=60, fresh_wait_seconds=60)
    source.outcomes.put_nowait(1)
    assert await source.cached.get() == 1
    source.cached.invalidate()
    asyncio.get_running_loop().call_later(2 * FRESH_WAIT_SECONDS, source.outcomes.put_nowait, 2)
    assert await source.cached.get() == 2


async def test_a_failure_is_reported_instead_of_an_old_value() -> None:
    source = Source(seconds=60)
    for outcome in (1, ConnectionError("gone"), 3):
        source.outcomes.put_nowait(outcome)
    assert await source.cached.get() == 1
    source.cached.invalidate()
    with pytest.raises(ConnectionError, match="gone"):
        await source.cached.get()
    source.cached.invalidate()
    assert await source.cached.get() == 3


async def test_a_preload_spares_the_reader_the_wait_and_hides_no_failure() -> None:
    source = Source(seconds=60)
    source.outcomes.put_nowait(ConnectionError("gone"))
    await source.cached.preload(60)
    await source.cached.preload(60)
    assert source.loads == 1
    with pytest.raises(ConnectionError, match="gone"):
        await source.cached.get()


async def test_the_first_reader_after_a_pause_gets_a_new_value(monkeypatch: pytest.MonkeyPatch) -> None:
    source, now = Source(seconds=5), 0.0
    monkeypatch.setattr("ottla.console.monitor.cached.time", SimpleNamespace(monotonic=lambda: now, process_time=float))
    for value in (1, 2):
        source.outcomes.put_nowait(value)
        assert await source.cached.get() == value
        now += 11


@pytest.mark.parametrize(("cpu_seconds", "loads"), [(0, 2), (5, 1)])
async def test_only_work_lengthens_the_pause(monkeypatch: pytest.MonkeyPatch, cpu_seconds: float, loads: int) -> None:
    """A load that has waited for a broker that hangs must be followed by another soon."""
    clock, finished = SimpleNamespace(monotonic=float, process_time=float), []

    async def load() -> None:
        clock.monotonic, clock.process_time = lambda: 10.0, lambda: cpu_seconds
        finished.append(True)

    monkeypatch.setattr("ottla.console.monitor.cached.time", clock)
    cached = Cached(load, asyncio.create_task, seconds=1)
    await cached.get()
    clock.monotonic = lambda: 12.0
    await cached.preload(0)
    assert len(finished) == loads
