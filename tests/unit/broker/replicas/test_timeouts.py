"""Requests that share a timer expire each at its own deadline, and answered ones leave nothing behind."""

import asyncio
from functools import partial

import pytest

from ottla.broker.replicas.timeouts import Timeouts


class ManualLoop(asyncio.SelectorEventLoop):
    """A loop whose time only moves in ``pass_ms``."""

    now_ms = 0

    def time(self):
        return self.now_ms / 1000

    async def pass_ms(self, milliseconds):
        self.now_ms += milliseconds
        for _ in range(4):
            await asyncio.sleep(0)

    def timers(self):
        return [timer for timer in self._scheduled if not timer.cancelled()]


@pytest.fixture
def run():
    with asyncio.Runner(loop_factory=ManualLoop) as runner:
        yield lambda main: runner.run(main(runner.get_loop()))


def test_each_request_expires_at_its_own_deadline(run):
    async def main(loop):
        timeouts, expired = Timeouts(), []
        answered = partial(expired.append, "answered")
        timeouts.add(1000, answered)
        await loop.pass_ms(250)
        timeouts.add(1000, partial(expired.append, "second"))
        await loop.pass_ms(250)
        timeouts.add(1000, partial(expired.append, "third"))
        timeouts.add(250, partial(expired.append, "shorter"))
        timeouts.discard(1000, answered)
        assert len(loop.timers()) == 2
        by_quarter = []
        for _ in range(4):
            await loop.pass_ms(250)
            by_quarter.append(expired[:])
            expired.clear()
        assert by_quarter == [["shorter"], [], ["second"], ["third"]]
        assert not loop.timers()

    run(main)


@pytest.mark.parametrize("timeout_ms", [-1, 0, 250])
def test_a_timeout_can_be_used_again_after_it_has_expired(run, timeout_ms):
    async def main(loop):
        timeouts, expired = Timeouts(), []
        for number in range(2):
            expire = partial(expired.append, number)
            timeouts.add(timeout_ms, expire)
            await loop.pass_ms(250)
            timeouts.discard(timeout_ms, expire)
        assert expired == [0, 1]

    run(main)


def test_answered_requests_leave_one_timer_whatever_their_timeouts(run):
    async def main(loop):
        timeouts = Timeouts()
        for timeout_ms in range(10**9, 10**9 + 100):
            timeouts.add(timeout_ms, pytest.fail)
            timeouts.discard(timeout_ms, pytest.fail)
        assert len(loop.timers()) == 1

    run(main)
