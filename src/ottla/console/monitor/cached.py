"""A value that is expensive to load: readers get the last one while the next is loaded (stale-while-revalidate)."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, Generic, TypeVar

T = TypeVar("T")

Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]

FRESH_WAIT_SECONDS: Final = 0.15
"""How long a reader waits for a new value if the last one is likely to be out of date."""
EXPIRY_SECONDS: Final = 120.0
"""An older value is not served."""
REST_FACTOR: Final = 3
"""The pause after a load is at least this many times its duration, which bounds the load on a large cluster."""
DURATION_PER_CPU_MAX: Final = 2
"""The brokers' work is similar to the console's. The rest of a longer load is a wait for a broker that hangs."""


class Cached(Generic[T]):
    """Loads a value at most once at a time. If the last load failed, readers get its error."""

    def __init__(
        self,
        load: Callable[[], Awaitable[T]],
        spawn: Spawn,
        *,
        seconds: float,
        fresh_wait_seconds: float = FRESH_WAIT_SECONDS,
    ) -> None:
        self._load = load
        self._spawn = spawn
        self._seconds = seconds
        self._fresh_wait_seconds = fresh_wait_seconds
        self._outcome: tuple[T] | Exception | None = None
        self._loaded_at = self._due_at = -math.inf
        self._invalid = False
        self._loading: asyncio.Task[None] | None = None

    async def get(self) -> T:
        """Return the last value. Wait for the first one and for an expired one; wait up to ``fresh_wait_seconds`` after
        ``invalidate``, and if no reader has come for a while."""
        now = time.monotonic()
        expired = now - self._loaded_at > EXPIRY_SECONDS
        stale = self._invalid or (self._loading is None and now > self._due_at + self._seconds)
        if self._loading is None and (stale or expired or now >= self._due_at):
            self._loading = self._spawn(self._refresh())
        if self._loading is not None and (stale or expired):
            await asyncio.wait([self._loading], timeout=None if expired else self._fresh_wait_seconds)
        if isinstance(self._outcome, Exception):
            raise self._outcome.with_traceback(None)
        if self._outcome is None:
            raise ConnectionError("the console is stopping")
        return self._outcome[0]

    async def preload(self, seconds: float) -> None:
        """Load the value unless it is newer than ``seconds``, and wait for the load. Only readers get its error."""
        if self._loading is None and time.monotonic() >= max(self._loaded_at + seconds, self._due_at):
            self._loading = self._spawn(self._refresh())
        if self._loading is not None:
            await asyncio.wait([self._loading])

    def invalidate(self) -> None:
        """Have the next reader start a load, also if one that began earlier completes meanwhile."""
        self._invalid = True

    async def _refresh(self) -> None:
        started_at, cpu_before, self._invalid = time.monotonic(), time.process_time(), False
        try:
            self._outcome = (await self._load(),)
        except Exception as error:
            self._outcome = error
        self._loading = None
        self._loaded_at = time.monotonic()
        duration = min(self._loaded_at - started_at, DURATION_PER_CPU_MAX * (time.process_time() - cpu_before))
        rest = 0 if isinstance(self._outcome, Exception) else REST_FACTOR * duration
        self._due_at = self._loaded_at + min(max(self._seconds, rest), EXPIRY_SECONDS / 4)
