"""Futures that a callback ends, and waits with a time limit."""

import asyncio

import pytest

from ottla.runtime.futures import settle, wait_for, wait_or_cancel


def test_settle_ends_a_future_with_a_value_or_an_error() -> None:
    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        plain, valued, failed = loop.create_future(), loop.create_future(), loop.create_future()
        settle(plain, None)
        settle(valued, None, 7)
        settle(failed, ValueError("no"))
        assert (await plain, await valued) == (None, 7)
        with pytest.raises(ValueError, match="no"):
            await failed

    asyncio.run(scenario())


def test_settle_leaves_a_future_that_has_ended_as_it_is() -> None:
    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        ended, cancelled = loop.create_future(), loop.create_future()
        ended.set_result(1)
        cancelled.cancel()
        for future in (ended, cancelled):
            settle(future, None, 2)
            settle(future, ValueError("late"))
        assert ended.result() == 1
        assert cancelled.cancelled()

    asyncio.run(scenario())


def test_wait_for_returns_when_the_event_is_set_or_the_time_is_over() -> None:
    async def scenario() -> None:
        event = asyncio.Event()
        await wait_for(event, 0.001)
        assert not event.is_set()
        event.set()
        async with asyncio.timeout(5):
            await wait_for(event, 60)

    asyncio.run(scenario())


async def test_wait_or_cancel_cancels_only_the_late_futures() -> None:
    loop = asyncio.get_running_loop()
    ended, failed, late = loop.create_future(), loop.create_future(), loop.create_future()
    loop.call_soon(settle, ended, None)
    loop.call_soon(settle, failed, ValueError("no"))
    await wait_or_cancel([ended, failed, late], 0.01)
    assert ended.result() is None
    assert isinstance(failed.exception(), ValueError)
    assert late.cancelled()


async def test_wait_or_cancel_cancels_the_futures_with_its_caller() -> None:
    pending = asyncio.get_running_loop().create_future()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.01):
            await wait_or_cancel([pending], 60)
    assert pending.cancelled()


async def test_wait_or_cancel_leaves_no_error_for_asyncio_to_log(caplog: pytest.LogCaptureFixture) -> None:
    failed = asyncio.get_running_loop().create_future()
    failed.set_exception(ValueError("the flush failed"))
    await wait_or_cancel([failed], 60)
    del failed
    assert "the flush failed" not in caplog.text
