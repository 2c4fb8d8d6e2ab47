"""A worker that retries from its last commit reports the cause, and an idle one rarely wakes up.
Covers: streams/worker, streams/runtime/inputs/poller, streams/embedding."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from math import inf
from unittest.mock import AsyncMock, Mock, patch

import pytest

from ottla.client._consumer.consumer import IDLE_FETCH_EXTRA_MS
from ottla.runtime.supervisor import Supervisor
from ottla.streams.app import App
from ottla.streams.embedding import Pacing
from ottla.streams.runtime.inputs.poller import IDLE_POLL_SECONDS
from ottla.streams.worker import POLL_SECONDS, Worker


def joined_worker(pacing: Pacing, config: dict[str, int] | None = None) -> tuple[Worker, AsyncMock]:
    """Return a worker without tasks that has been idle for long, and its consumer."""
    worker = Worker(App("query", "127.0.0.1:1", exactly_once=True, config=config), pacing=pacing)
    consumer = AsyncMock(_fetcher=Mock())
    worker._writer = AsyncMock(open=False)
    worker._committer = AsyncMock()
    worker._joined = True
    worker._poller._consumer = consumer
    worker._poller._active_at = -inf
    return worker, consumer


async def test_a_retriable_error_is_reported_until_the_next_commit(monkeypatch: pytest.MonkeyPatch) -> None:
    worker, _ = joined_worker(Pacing())
    health = worker.inspector.health
    causes: list[str | None] = []

    async def turn() -> None:
        causes.append(health.retry_cause)
        if len(causes) == 1:
            raise ConnectionError("no broker")
        worker._rewind_due = False
        await worker._commit()
        raise ValueError("fatal")

    monkeypatch.setattr(worker, "_turn", turn)
    monkeypatch.setattr("ottla.streams.worker.BACKOFF_SECONDS", (0.001, 10.0))
    with pytest.raises(ValueError, match="fatal"):
        await worker._run(Supervisor())
    assert [*causes, health.retry_cause] == [None, "ConnectionError: no broker", None]


@pytest.mark.parametrize("wake", [Worker.stop, lambda worker: worker.on_assigned([])], ids=["stop", "rebalance"])
async def test_an_idle_worker_waits_long_until_it_is_woken(wake: Callable[[Worker], None]) -> None:
    worker, consumer = joined_worker(Pacing(sleeps_when_idle=True))

    async def wait_for_ever(_: float) -> None:
        asyncio.get_running_loop().call_soon(wake, worker)
        await asyncio.Event().wait()

    consumer.poll.side_effect = wait_for_ever
    with patch.multiple("ottla.streams.runtime.inputs.poller", time=Mock(monotonic=lambda: 50.0), coalesced=float):
        assert await worker._poll() == []
        consumer.poll.side_effect = None
        await worker._poll()
    assert [call.args for call in consumer.poll.call_args_list] == [(IDLE_POLL_SECONDS,), (POLL_SECONDS,)]
    assert [call.args for call in consumer._fetcher.extend_wait.call_args_list] == [(IDLE_FETCH_EXTRA_MS,), (0,)]


@pytest.mark.parametrize(("session_ms", "heartbeat_ms"), [(6_000, 2_000), (10_000, 3_333), (2_000, 500)])
async def test_an_idle_worker_takes_a_turn_before_its_lease_expires(session_ms: int, heartbeat_ms: int) -> None:
    config = {"session.timeout.ms": session_ms, "heartbeat.interval.ms": heartbeat_ms}
    worker, consumer = joined_worker(Pacing(sleeps_when_idle=True), config)
    with patch("ottla.streams.runtime.inputs.poller.coalesced", float):
        await worker._poll()
    (seconds,) = consumer.poll.call_args.args
    assert 1 < seconds < (session_ms - heartbeat_ms) / 1000


@pytest.mark.parametrize(("needs_turns", "seconds"), [(False, 0.8), (True, POLL_SECONDS)])
async def test_a_worker_without_work_waits_until_its_commit(needs_turns: bool, seconds: float) -> None:
    worker, consumer = joined_worker(Pacing(sleeps_when_idle=True))
    worker._writer = AsyncMock(open=True)
    worker._commits = Mock(seconds_left=lambda _: 0.8)
    worker._tasks.stores[0, 0] = {}
    worker._running[0, 0] = Mock(needs_turns=lambda: needs_turns, is_ready=lambda _: False)
    await worker._poll()
    consumer.poll.assert_called_once_with(seconds)


async def test_by_default_a_worker_keeps_turning_for_its_wall_clock_timers() -> None:
    worker, consumer = joined_worker(Pacing())
    await worker._poll()
    consumer.poll.assert_called_once_with(POLL_SECONDS)


async def test_the_commit_interval_begins_when_a_commit_has_ended() -> None:
    worker, _ = joined_worker(Pacing())
    clock = Mock(monotonic=Mock(return_value=50.0))

    async def commit_slowly(_: object) -> None:
        clock.monotonic.return_value += 5.0

    worker._committer = AsyncMock(commit=commit_slowly)
    with patch("ottla.streams.runtime.commit_schedule.time", clock):
        await worker._commit()
        assert (clock.monotonic(), worker._seconds_to_commit()) == (55.0, pytest.approx(0.1))


@pytest.mark.parametrize(("backlog_ms", "caught_up", "seconds"), [(1000, False, 1), (1000, True, 0.1), (0, False, 0.1)])
def test_the_commit_interval_can_grow_with_a_backlog(backlog_ms: int, caught_up: bool, seconds: float) -> None:
    worker, _ = joined_worker(Pacing(backlog_commit_interval_ms=backlog_ms))
    worker._running[0, 0] = Mock(has_backlog=lambda: not caught_up)
    with patch("ottla.streams.runtime.commit_schedule.time", monotonic=lambda: 50.0):
        worker._commits.restart()
        assert worker._seconds_to_commit() == pytest.approx(seconds)
