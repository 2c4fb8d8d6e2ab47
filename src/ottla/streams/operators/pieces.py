"""Emits results that are due all at once in pieces, so that the task can commit in between.

An operator describes such results as ``DueResults``, whose progress is in its stores and marks. Each step has a budget
of results. Those beyond it wait, and the task takes no input until they are emitted. They wait only where nothing can
overtake them, so the results and their order are the same for every budget:

    between two records   always: timers and TTLs, which precede their record, and whatever idle input closes
    within a batch        if no other branch meets them, and if the operator can finish the batch without them

Anywhere else they are emitted at once. See docs/design/streams.md#steps.
"""

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from ottla.streams.operators.interruption import Interruption

PIECE_RESULTS_MAX: Final = 10_000
"""Bounds the deserialized results in memory."""
UNLIMITED: Final = 1 << 62
_UNFINISHED: Final = "unfinished"
"""The mark that is odd while results wait. It counts the changes, because marks never decrease."""


class DueResults(Protocol):
    """Results that an operator owes, in their order."""

    def is_due(self) -> bool:
        """Return False if none is left."""
        ...

    def emit_piece(self, count_max: int) -> int:
        """Emit the next ones. Return how many were taken, also those that have turned out to need no result."""
        ...


class Pieces:
    """The budget of one task's current step, and the results that wait for the next."""

    def __init__(self, interruption: Interruption) -> None:
        self.left = UNLIMITED
        """How many results the step may still emit. It is not positive once any wait."""
        self.emitted = 0
        self.unfinished: dict[DueResults, None] = {}
        """Each precedes those upstream of it, which would add to it."""
        self.splits_batches = False
        """Whether results may wait while the other operators finish their batch."""
        self.record_can_wait_at: object = None
        """The operator that may ``postpone`` the current record: it is alone, and has changed nothing on its way."""
        self.postponed: Callable[[], None] | None = None
        self._interruption = interruption

    def emit(self, results: DueResults) -> None:
        """Emit results from within a batch. The caller must ``finish`` them before anything that follows them."""
        if self.splits_batches:
            self.emit_between_records(results)
        else:
            self.finish(results)

    def emit_between_records(self, results: DueResults) -> None:
        """Emit results as far as the budget allows, and at least one unless they wait already."""
        if results in self.unfinished and self.left <= 0:
            return
        while results.is_due():
            self._emit_piece(results, max(1, self.left))
            if self.left <= 0 and results.is_due():
                self.unfinished.pop(results, None)
                self.unfinished[results] = None
                return
        self.unfinished.pop(results, None)

    def finish(self, results: DueResults) -> None:
        """Emit all results now, whatever the budget."""
        while results.is_due():
            self._emit_piece(results, PIECE_RESULTS_MAX)
        self.unfinished.pop(results, None)

    def resume(self, results: DueResults) -> None:
        """Let the results wait that are due when an operator is built: its predecessor has left them."""
        if results.is_due():
            self.unfinished[results] = None

    def postpone(self, process: Callable[[], None]) -> None:
        """Leave the current record uncommitted. After the results that wait, ``process`` is called in its place."""
        self.postponed = process

    def update_marks(self, marks: dict[str, int]) -> None:
        """Note for a commit whether results wait: downstream tasks must not advance their watermarks past them."""
        if bool(self.unfinished) != has_waiting_results(marks):
            marks[_UNFINISHED] = marks.get(_UNFINISHED, 0) + 1

    def _emit_piece(self, results: DueResults, count_max: int) -> None:
        self._interruption.check()
        count = results.emit_piece(min(count_max, PIECE_RESULTS_MAX))
        self.left -= count
        self.emitted += count


def has_waiting_results(marks: Mapping[str, int]) -> bool:
    """Return True if the task that has committed these marks still has to emit results for its committed input."""
    return marks.get(_UNFINISHED, 0) % 2 == 1
