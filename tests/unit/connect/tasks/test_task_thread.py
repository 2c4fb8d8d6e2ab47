"""The thread of a connector's task: calls in order, and none that hangs holds up the loop."""

import asyncio
import threading

import pytest

from harness.clocks import Stopwatch
from ottla.connect.tasks.thread import TaskHangs, TaskThread


def test_calls_are_carried_out_in_order_and_errors_come_back() -> None:
    async def main() -> None:
        thread = TaskThread("t", call_seconds=60)
        seen: list[int] = []
        await asyncio.gather(*(thread.call(lambda one=number: seen.append(one)) for number in range(5)))  # type: ignore[misc]
        assert seen == list(range(5))
        with pytest.raises(TimeoutError, match="the database's own"):
            await thread.call(lambda: (_ for _ in ()).throw(TimeoutError("the database's own")))
        await thread.close(lambda: seen.append(9))
        assert seen[-1] == 9

    asyncio.run(main())


def test_a_call_that_hangs_is_given_up_and_its_task_closed_when_it_returns() -> None:
    release, closed = threading.Event(), threading.Event()

    async def main() -> None:
        thread = TaskThread("t", call_seconds=0.05)
        with pytest.raises(TaskHangs, match=r"not responded for 0\.05 s"):
            await thread.call(release.wait)
        watch = Stopwatch()
        await thread.close(closed.set)
        assert watch.idle_seconds < 3
        assert not closed.is_set()

    asyncio.run(main())
    release.set()
    assert closed.wait(10)
