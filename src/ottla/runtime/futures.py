"""End a future from a callback, wait for an event or futures with a time limit, and coalesce periodic waits."""

import asyncio
from collections.abc import Callable, Collection
from typing import Any, Final

from ottla.wire.errors import KafkaError

SLACK: Final = 0.25
"""The share of an interval by which one wait may be shortened."""
EARLY_SECONDS: Final = 0.005
"""How early a timer may fire, because event loops and brokers round to milliseconds."""

Resolve = Callable[[KafkaError | None], None]
"""A callback that receives the end of a wait: None for success, or the error."""


def settle(future: "asyncio.Future[Any]", error: Exception | None, value: object = None) -> None:
    """End ``future`` with ``error``, or with ``value`` if ``error`` is None.

    Do nothing if the future has ended already, for example because the waiting task was cancelled.
    """
    if future.done():
        return
    if error is None:
        future.set_result(value)
    else:
        future.set_exception(error)


async def wait_for(event: asyncio.Event, seconds: float) -> None:
    """Wait until ``event`` is set, at most for ``seconds``."""
    try:
        async with asyncio.timeout(seconds):
            await event.wait()
    except TimeoutError:
        return


async def wait_or_cancel(futures: "Collection[asyncio.Future[None]]", seconds: float) -> None:
    """Wait until all ``futures`` have ended. Cancel the rest after ``seconds``, or when the caller is cancelled.

    Their errors are not raised, and asyncio does not log them as never retrieved.
    """
    if not futures:
        return
    try:
        await asyncio.wait(futures, timeout=seconds)
    finally:
        for future in futures:
            if not future.done():
                future.cancel()
            elif not future.cancelled():
                future.exception()


def coalesced(seconds: float) -> float:
    """Return the next wait of work that repeats every ``seconds``. It is never longer than that.

    After a few waits, they end at multiples of ``seconds`` on the loop's clock. So work with the same interval shares
    one wake-up of the process, which costs more than a heartbeat does.
    """
    if seconds <= EARLY_SECONDS:
        return seconds
    late_seconds = asyncio.get_running_loop().time() % seconds
    if late_seconds > seconds - EARLY_SECONDS:
        return seconds
    return seconds - min(late_seconds, SLACK * seconds)
