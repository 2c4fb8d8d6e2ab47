"""Asynchronous maps."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from ottla.streams import App, TestDriver, TopologyError, UnavailableError


def run(function: Callable[[int], Awaitable[int]], count: int, on_error: Any = None, **options: Any) -> TestDriver:
    app = App("app", "", on_error=on_error)
    app.stream("in", value=int).map_async(function, value=int, **options).to("out")
    return send(TestDriver(app), count)


def send(driver: TestDriver, count: int) -> TestDriver:
    with driver.batch():
        for number in range(count):
            driver.send("in", number, key=b"key")
    return driver


class Probe:
    """Doubles a number. Later calls return sooner."""

    def __init__(self) -> None:
        self.calls: list[int] = []
        self.running = self.most = 0

    async def __call__(self, number: int) -> int:
        self.calls.append(number)
        self.running += 1
        self.most = max(self.most, self.running)
        for _ in range(20 - number):
            await asyncio.sleep(0)
        self.running -= 1
        return 2 * number


def test_calls_are_bounded_and_results_are_in_order() -> None:
    probe = Probe()
    assert [value for _, value in run(probe, 20, concurrency=3).read("out", value=int)] == list(range(0, 40, 2))
    assert (probe.calls, probe.most) == (list(range(20)), 3)


def test_operators_that_observe_stream_time_leave_the_concurrency() -> None:
    app, probe = App("app", ""), Probe()
    doubled = app.stream("in", value=int).filter(lambda number: number % 3).map_async(probe, concurrency=4, value=int)
    doubled.to_table(name="latest", ttl=2).to_stream().to("out")
    values = [value for _, value in send(TestDriver(app), 7).read("out", value=int)]
    assert (values, probe.most) == ([2, 4, None, 8, 10], 4)


async def fails_for_odd(number: int) -> int:
    for _ in range(5 - number):
        await asyncio.sleep(0)
    if number % 2:
        raise KeyError(number)
    return number


def test_the_policy_gets_each_failure_in_order() -> None:
    driver = run(fails_for_odd, 5, "dead_letter")
    assert [value for _, value in driver.read("out", value=int)] == [0, 2, 4]
    assert [value for _, value in driver.read("app-dead-letters", value=int)] == [1, 3]


def test_the_first_failure_stops_the_task_and_further_calls() -> None:
    calls = []

    def counted(number: int) -> Awaitable[int]:
        calls.append(number)
        return fails_for_odd(number)

    with pytest.raises(KeyError) as raised:
        run(counted, 100, concurrency=4)
    assert (raised.value.__notes__, calls) == (["record: in-0, offset 1"], [0, 1, 2, 3])


def test_a_timeout_is_retriable_and_never_skipped() -> None:
    async def hangs(_: int) -> int:
        return await asyncio.Future[int]()

    with pytest.raises(UnavailableError, match="in-0, from offset 0: the function of map_async timed out after 1 ms"):
        run(hangs, 2, "skip", timeout=1)


def test_only_the_call_that_fails_is_retried() -> None:
    calls: list[int] = []

    async def flaky(number: int) -> int:
        calls.append(number)
        if number == 1 and calls.count(1) < 3:
            raise ConnectionResetError
        if number == 2:
            raise KeyError(number)
        return number

    driver = run(flaky, 4, "skip", concurrency=1)
    assert [value for _, value in driver.read("out", value=int)] == [0, 1, 3]
    assert calls == [0, 1, 1, 1, 2, 3]


@pytest.mark.parametrize("retries", [0, 2])
def test_an_outage_ends_the_step_when_the_retries_are_used_up(retries: int) -> None:
    calls: list[int] = []

    async def refused(number: int) -> int:
        calls.append(number)
        raise ConnectionRefusedError("refused")

    with pytest.raises(UnavailableError, match="in-0, from offset 0: refused"):
        run(refused, 5, "skip", concurrency=1, retries=retries)
    assert calls == [0] * (retries + 1)


def test_a_cancelled_call_is_a_failure() -> None:
    async def cancelled(_: int) -> int:
        raise asyncio.CancelledError

    with pytest.raises(RuntimeError, match="was cancelled"):
        run(cancelled, 1)


def test_misuse_is_rejected() -> None:
    synchronous: Any = abs
    with pytest.raises(TopologyError, match="returned int, which cannot be awaited"):
        run(synchronous, 1, "skip")
    with pytest.raises(TopologyError, match="concurrency=0 must be an integer of at least 1"):
        run(Probe(), 1, concurrency=0)
    with pytest.raises(TopologyError, match="retries=-1 must be an integer of at least 0"):
        run(Probe(), 1, retries=-1)


async def test_all_calls_of_a_driver_share_one_event_loop() -> None:
    loops: set[asyncio.AbstractEventLoop] = set()

    async def note_loop(number: int) -> int:
        loops.add(asyncio.get_running_loop())
        return number

    with run(note_loop, 1) as driver:
        driver.restart()
        send(driver, 1)
    assert [loop.is_closed() for loop in loops] == [True]
