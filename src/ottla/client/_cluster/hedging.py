"""Hedged attempts: try the next address while an earlier one is still silent, and take the first success."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from ottla.client._cluster.metadata import Address
from ottla.net.peer import PeerLost


async def first_success[T](
    addresses: Sequence[Address],
    attempt: Callable[[Address], Awaitable[T]],
    failures: dict[Address, PeerLost],
    *,
    delay_seconds: float,
) -> T | None:
    """Return the first result of ``attempt``, or None if it raised ``PeerLost`` for every address.

    The next attempt starts when one fails, or after ``delay_seconds`` without an outcome. Slow attempts keep running
    until one succeeds. Each ``PeerLost`` is added to ``failures``; any other error ends all attempts and is raised.
    """

    async def outcome_of(address: Address) -> T | Exception | None:
        try:
            return await attempt(address)
        except PeerLost as error:
            failures[address] = error
            return None
        except Exception as error:
            return error  # Raised below: the task group would wrap it in an ExceptionGroup.

    outcome: T | Exception | None = None
    if len(addresses) == 1:
        outcome = await outcome_of(addresses[0])
    else:
        untried = list(addresses)
        running: list[asyncio.Task[T | Exception | None]] = []
        async with asyncio.TaskGroup() as group:
            while outcome is None and (untried or running):
                if untried:
                    running.append(group.create_task(outcome_of(untried.pop(0)), name="hedged attempt"))
                timeout = delay_seconds if untried else None
                await asyncio.wait(running, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                outcomes = [task.result() for task in running if task.done()]
                outcome = next((found for found in outcomes if found is not None), None)
                running = [task for task in running if not task.done()]
            for task in running:
                task.cancel()
    if isinstance(outcome, Exception):
        raise outcome
    return outcome
