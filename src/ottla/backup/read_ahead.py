"""Overlaps requests to a bucket, and returns their results in order."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable
from typing import Any

from ottla.runtime.supervisor import Supervisor


async def read_ahead[ItemT, ResultT](
    items: Iterable[ItemT], read: Callable[[ItemT], Coroutine[Any, Any, ResultT]], in_flight: int
) -> AsyncGenerator[tuple[ItemT, ResultT]]:
    """Yield each item with its result. An error is raised in its turn. Closing cancels the outstanding reads."""
    supervisor = Supervisor(log_failure=False)
    pending: deque[tuple[ItemT, asyncio.Task[ResultT]]] = deque()
    try:
        for item in items:
            pending.append((item, supervisor.spawn(read(item), "read-ahead")))
            if len(pending) == in_flight:
                oldest, task = pending.popleft()
                yield oldest, await task
        while pending:
            oldest, task = pending.popleft()
            yield oldest, await task
    finally:
        await supervisor.stop()
