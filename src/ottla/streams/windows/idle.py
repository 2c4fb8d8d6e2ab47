"""Lets event time advance with the wall clock while an operator has no input."""

from collections.abc import Callable


class IdleClock:
    """Measures how long an operator has had no record. Only time in which its task is caught up counts.

    So a backlog, a restore, an outage and the time while the application is stopped are not idle.
    """

    def __init__(self, idle_ms: int, clock: Callable[[], int]) -> None:
        self._idle_ms = idle_ms
        self._clock = clock
        self._counted_until: int | None = clock()
        self._silent_ms = 0
        self._reported_ms = 0

    def reset(self) -> None:
        """Start again, because a record has been processed."""
        self._counted_until = self._clock()
        self._silent_ms = 0
        self._reported_ms = 0

    def elapsed_ms(self, now_ms: int, *, caught_up: bool) -> int:
        """Return by how much event time advances now: 0 until the input is idle, then at first the whole silence."""
        if caught_up and self._counted_until is not None:
            self._silent_ms += max(0, now_ms - self._counted_until)  # The wall clock can be set back.
        self._counted_until = now_ms if caught_up else None
        if self._silent_ms < self._idle_ms:
            return 0
        elapsed_ms = self._silent_ms - self._reported_ms
        self._reported_ms = self._silent_ms
        return elapsed_ms
