"""Errors of fetching: which the application has to see, and which partitions pause meanwhile.

Invariant: an error never ends the reading of a partition. The partition keeps its position and pauses, for a moment or
until the application has got the error; then it is fetched again.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from random import Random
from typing import Final

from msgspec import Struct

from ottla.client._cluster.retry import request_backoff
from ottla.client._consumer.positions import Reading
from ottla.runtime.backoff import Backoff

ERRORS_MAX: Final = 16
"""The number of errors without a partition that may wait for the application."""


class PendingError(Struct, eq=False):
    """An error that the application has not got yet, and the partitions that pause until it has."""

    error: Exception
    resting: set[Reading]


class FetchErrors:
    """The errors that wait for the application, each text once. ``take`` returns the next one."""

    def __init__(self, rng: Random, released: Callable[[], None]) -> None:
        """``released`` is called when paused partitions may be fetched again."""
        self._rng = rng
        self._released = released
        self.pending: deque[PendingError] = deque()
        """Errors to raise, the oldest first. ``take`` removes them."""
        self.resting: set[Reading] = set()
        """The partitions that must not be fetched now."""
        self._backoffs: dict[Reading, Backoff] = {}
        """One for each partition whose last fetch failed."""

    def add(self, error: Exception, reading: Reading | None = None) -> None:
        """Queue an error for the application. Its ``reading`` pauses until the application has got the error."""
        known = next((pending for pending in self.pending if str(pending.error) == str(error)), None)
        if known is None:
            if reading is None and sum(not pending.resting for pending in self.pending) >= ERRORS_MAX:
                return
            known = PendingError(error, set())
            self.pending.append(known)
        if reading is not None:
            known.resting.add(reading)
            self.resting.add(reading)

    def take(self) -> Exception:
        """Return the error to raise now. Partitions that paused because of it are fetched again."""
        raised = self.pending.popleft()
        self._release(raised.resting)
        # Several calls may raise this exception, each with its own traceback.
        return raised.error.with_traceback(None)

    def forget(self, current: Callable[[Reading], bool]) -> None:
        """Drop the errors of readings that are not ``current`` any more."""
        for error in [error for error in self.pending if error.resting]:
            error.resting = {reading for reading in error.resting if current(reading)}
            if not error.resting:
                self.pending.remove(error)
        self.resting = {reading for reading in self.resting if current(reading)}
        self._backoffs = {reading: backoff for reading, backoff in self._backoffs.items() if current(reading)}

    def retry(self, reading: Reading) -> bool:
        """Fetch a partition again: at once after the first failure, and after growing pauses from then on. Return True
        for a first failure.
        """
        backoff = self._backoffs.get(reading)
        if backoff is None:
            self._backoffs[reading] = request_backoff(self._rng, initial=0.05)
            return True
        self.resting.add(reading)
        asyncio.get_running_loop().call_later(backoff.next_seconds(), self._release, {reading})
        return False

    def succeeded(self, reading: Reading) -> None:
        """Note a success: the next failure counts as a first one."""
        if self._backoffs:
            self._backoffs.pop(reading, None)

    def _release(self, readings: set[Reading]) -> None:
        self.resting -= readings
        self._released()
