"""Long loops that share the event loop with other requests."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable
from typing import Final

SLICE_SECONDS: Final = 0.01


async def time_sliced[T](items: Iterable[T]) -> AsyncIterator[T]:
    """Yield the items. Let other tasks run whenever making and using them has taken ``SLICE_SECONDS``."""
    pause_at = time.monotonic() + SLICE_SECONDS
    for item in items:
        yield item
        if time.monotonic() >= pause_at:
            await asyncio.sleep(0)
            pause_at = time.monotonic() + SLICE_SECONDS
