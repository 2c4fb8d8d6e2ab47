"""Commands that wait for a moment, so that their records are written in one batch.

Offset commits arrive by the hundred with a few dozen bytes each. Written one by one, each costs a batch, an append and,
if the log is flushed, a part of a sync. CommandBatch, they share one of each. No command waits longer for this:
commands that gather while an earlier batch is being flushed could not have joined it, and are written with the next.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from ottla.model import Decision
from ottla.runtime.turn import of_running_loop

ADAPTIVE_LINGER: Final = -1
ADAPTIVE_SECONDS_MAX: Final = 0.005
"""Commands gather at most this long while earlier ones are not acknowledged, because a replica may be slow."""


class CommandBatch[RecordT]:
    """The gathered decisions of one driver with their tokens. Used only on the event loop.

    ``linger_ms`` has the values of ``group.coordinator.append.linger.ms``. -1: gather until the end of the present
    callback or, if earlier records are not acknowledged, until they are (``flush``). 0: do not gather. Other values:
    gather for this time.
    """

    __slots__ = ("_decisions", "_linger_ms", "_timer", "_write")

    def __init__(self, linger_ms: int, write: Callable[[list[tuple[int, Decision[RecordT, object]]]], None]) -> None:
        self._linger_ms = linger_ms
        self._write = write
        self._decisions: list[tuple[int, Decision[RecordT, object]]] = []
        self._timer: asyncio.TimerHandle | None = None

    def add(self, token: int, decision: "Decision[RecordT, object]", *, writing: bool) -> None:
        """Add a decision. ``writing`` is True if earlier records are not acknowledged yet."""
        self._decisions.append((token, decision))
        if self._linger_ms == 0:
            self.flush()
        elif len(self._decisions) == 1:
            self._wait(writing)

    def flush(self) -> None:
        """Write the gathered decisions now."""
        if not self._decisions:
            return
        decisions = self._decisions
        self.discard()
        self._write(decisions)

    def discard(self) -> None:
        """Drop the gathered decisions."""
        self._decisions = []
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _wait(self, writing: bool) -> None:
        turn = of_running_loop()
        if self._linger_ms < 0 and not writing:
            turn.at_end(self.flush)
            return
        seconds = ADAPTIVE_SECONDS_MAX if self._linger_ms < 0 else self._linger_ms / 1000
        self._timer = turn.loop.call_later(seconds, turn.run, self.flush)
