"""Emits the closed windows of an aggregation. When many close at once, it takes several steps, with commits in between.

Closed windows never change, so the progress of such a *run* is a store time and a number of rows from there. The task
processes no further batch until the run has ended. Marks never decrease, so the number is the difference of two totals:

    STORE:run-start      the store time of the run's first row
    STORE:run-emitted    the rows that all runs have emitted
    STORE:run-finished   that total when the last run ended
"""

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final

from ottla.streams.operators.context import Context
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import Row, SegmentedSpec, SegmentedStore, pack_time

FORWARD_RECORDS_MAX: Final = 10_000
"""Bounds the deserialized results in memory when records have many windows, or many windows close at once."""
_START: Final = ":run-start"
_EMITTED: Final = ":run-emitted"
_FINISHED: Final = ":run-finished"


def has_unfinished_run(marks: Mapping[str, int]) -> bool:
    """Return True if the task that has committed these marks still has to emit windows for its committed input."""
    stores = [name.removesuffix(_START) for name in marks if name.endswith(_START)]
    return any(unfinished_from(store, marks) is not None for store in stores)


def unfinished_from(store: str, marks: Mapping[str, int]) -> int | None:
    """Return the store time from which an unfinished run needs the rows, or None if there is no such run."""
    return marks[store + _START] if _rows_of_run(store, marks) else None


def lowest_needed_key(store: StoreSpec, marks: Mapping[str, int]) -> bytes | None:
    """Return the local key from which an aggregation with these marks has windows to emit; None for other stores.

    Without a run these are its open windows: without exactly-once, the changelog may be far ahead of the marks.
    """
    if not isinstance(store, SegmentedSpec) or store.name not in marks:
        return None
    time = unfinished_from(store.name, marks)
    if time is None:
        time = max(0, marks[store.name] - store.retention_ms)
    return pack_time(time // store.layout.segment_ms)


def _rows_of_run(store: str, marks: Mapping[str, int]) -> int:
    return marks.get(store + _EMITTED, 0) - marks.get(store + _FINISHED, 0)


class ClosedWindows:
    """Passes each closed window of a store to ``emit`` once. ``open_from`` is the store time of the first open one."""

    def __init__(
        self, entries: SegmentedStore, context: Context, emit: Callable[[list[Row]], None], open_from: int
    ) -> None:
        self._entries = entries
        self._context = context
        self._emit = emit
        self._name = entries.spec.name
        self._open_from = open_from
        self.needed_from = open_from
        """The lowest store time that must not expire."""
        self._last: Row | None = None
        """The last row that the unfinished run has emitted."""
        if (start := unfinished_from(self._name, context.marks)) is not None:
            self.needed_from = start
            emitted = islice(entries.by_time(start, open_from - 1), _rows_of_run(self._name, context.marks) - 1, None)
            self._last = next(emitted, None)
            context.unfinished[self._name] = self._emit_piece

    def close_below(self, open_from: int) -> None:
        """Emit the windows below a store time, or as many as the step allows."""
        self._open_from = open_from
        if self._name not in self._context.unfinished:
            self._emit_piece()

    def _emit_piece(self) -> int:
        """Emit the next windows. Return how many."""
        context = self._context
        rows = self._entries.by_time(self.needed_from, self._open_from - 1, after=self._last)
        if context.piece_records_max is None:
            while piece := list(islice(rows, FORWARD_RECORDS_MAX)):
                self._emit(piece)
            self._finish()
            return 0
        piece = list(islice(rows, min(context.piece_records_max, FORWARD_RECORDS_MAX)))
        if next(rows, None) is None:
            self._finish()
        else:
            self._note_progress(piece)
        if piece:
            self._emit(piece)
        return len(piece)

    def _note_progress(self, piece: list[Row]) -> None:
        marks = self._context.marks
        if self._name not in self._context.unfinished:
            self._context.unfinished[self._name] = self._emit_piece
            _, self.needed_from, *_ = piece[0]
            marks[self._name + _START] = self.needed_from
        marks[self._name + _EMITTED] = marks.get(self._name + _EMITTED, 0) + len(piece)
        self._last = piece[-1]

    def _finish(self) -> None:
        self.needed_from = self._open_from
        self._last = None
        if self._context.unfinished.pop(self._name, None) is not None:
            marks = self._context.marks
            marks[self._name + _FINISHED] = marks[self._name + _EMITTED]
