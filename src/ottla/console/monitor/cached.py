"""A value that is expensive to load: readers get the last one while the next is loaded (stale-while-revalidate).

A value is outdated after a change, and when its successor is overdue. Each reader then waits for a new one. If that
takes too long, the reader gets an error, or the old value, whose age ``outdated_ages`` collects.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, Final

Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]

FRESH_WAIT_SECONDS: Final = 0.15
"""How long a reader waits for a new value if the last one is outdated."""
EXPIRY_SECONDS: Final = 120.0
"""An older value is not served."""
REST_FACTOR: Final = 3
"""The pause after a load is at least this many times its duration, which bounds the load on a large cluster."""
DURATION_PER_CPU_MAX: Final = 2
"""The brokers' work is similar to the console's. The rest of a longer load is a wait for a broker that hangs."""

_AGES: Final[ContextVar[list[float]]] = ContextVar("ages")


@contextmanager
def outdated_ages() -> Iterator[list[float]]:
    """Collect the age in seconds of each outdated value that the block gets, also in the tasks that it starts."""
    ages: list[float] = []
    token = _AGES.set(ages)
    try:
        yield ages
    finally:
        _AGES.reset(token)


class Cached[T]:
    """Loads a value at most once at a time. If the last load failed, readers get its error."""

    def __init__(
        self,
        load: Callable[[], Awaitable[T]],
        spawn: Spawn,
        *,
        seconds: float,
        fresh_wait_seconds: float = FRESH_WAIT_SECONDS,
        serves_outdated: bool = True,
    ) -> None:
        self._load = load
        self._spawn = spawn
        self._seconds = seconds
        self._fresh_wait_seconds = fresh_wait_seconds
        self._serves_outdated = serves_outdated
        self._outcome: tuple[T] | Exception | None = None
        self._loaded_at = self._due_at = -math.inf
        self._changes = 0
        self._loaded_changes = 0
        """The number of changes before the last completed load began."""
        self._loading: asyncio.Task[None] | None = None

    async def get(self) -> T:
        """Return the last value. Wait for the first one and for an expired one, and up to ``fresh_wait_seconds`` for
        an outdated one. Raises the error of the load, and ``ConnectionError``."""
        changes = self._changes
        if time.monotonic() >= self._due_at:
            self._start_load()
        if self._is_outdated(changes):
            await self._wait_for_load(changes)
        if self._is_outdated(changes):
            if not self._serves_outdated:
                raise ConnectionError(f"there is no current result after {self._fresh_wait_seconds:g} s")
            _AGES.get([]).append(time.monotonic() - self._loaded_at)
        if isinstance(self._outcome, Exception):
            raise self._outcome.with_traceback(None)
        assert self._outcome is not None, "the wait for the first load has no timeout"
        return self._outcome[0]

    async def preload(self, seconds: float) -> None:
        """Load the value unless it is newer than ``seconds``, and wait for the load. Only readers get its error."""
        if time.monotonic() >= max(self._loaded_at + seconds, self._due_at):
            self._start_load()
        if self._loading is not None:
            await asyncio.wait([self._loading])

    def invalidate(self) -> None:
        """Have the next reader start a load, also if one that began earlier completes meanwhile."""
        self._changes += 1

    def _is_outdated(self, changes: int) -> bool:
        return self._loaded_changes < changes or time.monotonic() > self._due_at + self._seconds

    async def _wait_for_load(self, changes: int) -> None:
        is_expired = time.monotonic() - self._loaded_at > EXPIRY_SECONDS
        with suppress(TimeoutError):
            async with asyncio.timeout(None if is_expired else self._fresh_wait_seconds):
                # The load that is under way may have begun before a change.
                while self._is_outdated(changes):
                    loading = self._start_load()
                    await asyncio.wait([loading])
                    if loading.cancelled():
                        raise ConnectionError("the console is stopping")

    def _start_load(self) -> "asyncio.Task[None]":
        """Return the load that is under way, or a new one."""
        if self._loading is None:
            self._loading = self._spawn(self._refresh())
        return self._loading

    async def _refresh(self) -> None:
        started_at, cpu_before, changes = time.monotonic(), time.process_time(), self._changes
        try:
            self._outcome = (await self._load(),)
        except Exception as error:
            self._outcome = error
        self._loading = None
        self._loaded_changes = changes
        self._loaded_at = time.monotonic()
        duration = min(self._loaded_at - started_at, DURATION_PER_CPU_MAX * (time.process_time() - cpu_before))
        rest = 0 if isinstance(self._outcome, Exception) else REST_FACTOR * duration
        self._due_at = self._loaded_at + min(max(self._seconds, rest), EXPIRY_SECONDS / 4)
