"""Exponential backoff for a loop that retries. It has jitter, so that many clients do not retry at the same instant."""

import asyncio
import random
from typing import Final

from ottla.model.backoff import backoff_delay
from ottla.runtime.futures import wait_for

_SHORTENING: Final = (0.8, 1.0)


class Backoff:
    """Delays that double from ``initial_seconds`` to ``max_seconds`` until ``reset``."""

    __slots__ = ("_failures", "_initial_seconds", "_jitter", "_max_seconds", "_uniform")

    def __init__(
        self,
        initial_seconds: float = 1.0,
        max_seconds: float = 30.0,
        *,
        jitter: tuple[float, float] = _SHORTENING,
        rng: random.Random | None = None,
    ) -> None:
        """Each delay is multiplied by a factor from the range ``jitter``. Code that is simulated must pass ``rng``."""
        self._initial_seconds = initial_seconds
        self._max_seconds = max_seconds
        self._jitter = jitter
        self._uniform = random.uniform if rng is None else rng.uniform
        self._failures = 0

    def next_seconds(self) -> float:
        """Count a failure, and return the delay before the next attempt."""
        seconds = backoff_delay(self._failures, initial=self._initial_seconds, longest=self._max_seconds)
        self._failures += 1
        return seconds * self._uniform(*self._jitter)

    def reset(self) -> None:
        """Start from the initial delay again, after a success."""
        self._failures = 0

    async def wait(self, stopping: asyncio.Event) -> None:
        """Wait for the next delay, or until ``stopping`` is set."""
        await wait_for(stopping, self.next_seconds())
