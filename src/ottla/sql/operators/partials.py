"""Partial aggregation: during a backlog, one state for each key and pane takes the place of its rows.

A pane is a range of timestamps that are in the same windows. Three rules keep the same rows late as without this:

- A row that closes a window has a state of its own, and so has a row that has missed a window.
- States are forwarded in the order of time, so none follows the row that closes one of its windows.
- A late row keeps its place, and is never held together with a row that closes a window.

See docs/design/sql.md#partial-aggregation.
"""

from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from ottla.sql.columnar.backlog import Backlog
from ottla.sql.operators.partial_loop import EnterPane, Loop, Partial, PartialLoops
from ottla.streams.batch import Batch
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.windows.definitions import FixedWindows

if TYPE_CHECKING:
    from ottla.sql.columnar.grouping import StateRows

UNCOALESCED_RECORDS: Final = 256
"""How many records get an update of their own after each commit or pause, before updates are merged."""
PARTIAL_KEYS_MAX: Final = 50_000
PARTIAL_ROWS_MAX: Final = 500_000
"""Partial states are sent on when there are this many, or they have this many rows."""
RUN_ROWS_MIN: Final = 128
"""Fewer rows between two late ones are added faster one by one than in columns."""
RUNS_MAX: Final = 16
RUN_BYTES_MAX: Final = 2 * 1024 * 1024
"""How many runs, and bytes of keys, wait in columns to be merged. Each run may keep its whole batch in memory."""


class Partials(Struct):
    """Partial states that are not forwarded yet."""

    held: list[Partial] = []
    latest: dict[Any, Partial] = {}
    """The newest partial state of each key."""
    in_columns: list["StateRows"] = []
    """Later rows, none of them late, that are still to be added to these states."""
    rows: int = 0
    """How many rows were added since the last flush."""
    lagging: set["PartialAggregate"] = set()
    """The operators that have added rows and have not caught up since."""


class PartialAggregate(Operator):
    """Runs the chain before an aggregation, and forwards states in place of its rows.

    The tasks of a process commit and rewind together. So before a repartition they may have ``shared`` partial states,
    which any of them forwards. Without a repartition, nothing restores the order of time downstream, so it
    ``closes_at_once``: a row that closes a window is forwarded by the end of its batch.
    """

    def __init__(
        self,
        name: str,
        loops: PartialLoops,
        windows: FixedWindows | None,
        context: Context,
        forward: Forward,
        *,
        shared: Partials | None = None,
        closes_at_once: bool = False,
        backlog: Backlog | None = None,
    ) -> None:
        self._backlog = backlog
        self._loops = loops
        self._windows = windows
        self._context = context
        self._forward = forward
        self._partials = shared or Partials()
        self._closes_at_once = closes_at_once
        self._closing_timestamp = 0
        """The lowest timestamp that may close a window."""
        self._late_before = 0
        """Rows with lower timestamps have missed a window."""
        self._holds_closing_row = False
        self._late_rows_end = 0
        """The index after the last late row among the held states; 0 if there is none."""
        self._closed_key = f"{name}:partials:advanced-at"
        """In the processor metadata: the timestamp of the last row that may have closed a window."""
        if windows is not None and self._closed_key in context.processor_metadata:
            self._advance(windows, context.processor_metadata[self._closed_key])

    def process(self, batch: Batch) -> None:
        context = self._context
        has_future_records = self._windows is not None and context.future_records(batch)
        if not has_future_records and (in_columns := self._in_columns(batch)) is not None:
            for index in in_columns.keyless:
                context.drop("null key", batch, [index])
            self._add_columns(in_columns)
            return
        batch = batch.deserialized()
        if self._partials.rows > UNCOALESCED_RECORDS and not has_future_records:
            self._add(self._loops.add_records, batch)
            return
        # Both the number of rows and their future timestamps count only after the chain's filters.
        rows = self._loops.select(context, batch)
        if has_future_records:
            rows = context.drop_future_records(rows)
        if self._partials.rows + len(rows) > UNCOALESCED_RECORDS:
            self._add(self._loops.add_rows, rows)
        elif rows:
            self._forward_each(rows)

    def caught_up(self) -> None:
        self._partials.lagging.discard(self)
        if not self._partials.lagging:
            self.flush()

    def flush(self) -> None:
        self._forward_partials()
        self._partials.rows = 0
        self._partials.lagging.clear()

    def close(self) -> None:
        # Any rows that are left are not committed, and all tasks will read theirs again.
        self._take_partials()
        self._partials.in_columns.clear()
        self._partials.lagging.discard(self)

    def _in_columns(self, batch: Batch) -> "StateRows | None":
        """Return the rows of a batch, if they are to be added in columns."""
        if self._backlog is None:
            return None
        rows = self._backlog.state_rows(batch, joins_columns=bool(self._partials.in_columns))
        if rows is None or self._partials.rows + len(rows) <= UNCOALESCED_RECORDS:
            return None
        # Windows in the same task may report late rows during the batch, between the rows without a key.
        has_own_windows = self._windows is not None and self._closes_at_once
        return None if rows.keyless and has_own_windows else rows

    def _add(self, loop: Loop, batch: Batch) -> None:
        self._leave_columns()
        self._partials.rows += self._run(loop, batch, self._enter_pane)
        self._forward_if_due()

    def _run(self, loop: Loop, batch: Batch, enter_pane: EnterPane) -> int:
        return loop(self._context, batch, self._partials.held, self._partials.latest, enter_pane)

    def _add_columns(self, rows: "StateRows") -> None:
        partials = self._partials
        if self._windows is not None:
            self._add_in_panes(rows)
        elif rows:
            partials.in_columns.append(rows)
        partials.rows += len(rows)
        # The states are forwarded after the same batch as without columns, so they must be counted near the limit.
        if self._has_too_many_runs() or self._states_at_most() >= PARTIAL_KEYS_MAX:
            self._merge_columns()
        if partials.held and self._states_at_most() >= PARTIAL_KEYS_MAX:
            self._leave_columns()
        self._forward_if_due()

    def _add_in_panes(self, rows: "StateRows") -> None:
        """Keep the runs between late rows in columns. After each short run, twice as many rows are added one by one."""
        start = 0
        singles = RUN_ROWS_MIN
        while start < len(rows):
            if run := rows.in_panes(start, self._pane_in_columns):
                self._partials.in_columns.append(run)
                start += len(run)
            if start < len(rows):
                singles = RUN_ROWS_MIN if len(run) >= RUN_ROWS_MIN else 2 * singles
                end = min(start + singles, len(rows))
                self._leave_columns()
                self._run(self._loops.add_states, rows.part(start, end).as_batch(), self._enter_pane)
                start = end

    def _pane_in_columns(self, timestamp: int) -> range | None:
        """Enter a row's pane, unless that needs the held states: it is late, or closes a window after late rows."""
        if timestamp < self._late_before or (self._late_rows_end and timestamp >= self._closing_timestamp):
            return None
        _, from_ms, until_ms = self._enter_pane(timestamp)
        return range(from_ms, until_ms)

    def _has_too_many_runs(self) -> bool:
        later = self._partials.in_columns[1:]
        return len(later) >= RUNS_MAX or sum(key.nbytes for run in later for key in run.keys) > RUN_BYTES_MAX

    def _states_at_most(self) -> int:
        return len(self._partials.held) + sum(map(len, self._partials.in_columns))

    def _merge_columns(self) -> None:
        if runs := self._partials.in_columns:
            runs[:] = [runs[0].merged(runs[1:])]

    def _leave_columns(self) -> None:
        """Add the rows that are kept in columns to the partial states."""
        self._merge_columns()
        if self._partials.in_columns:
            states = self._partials.in_columns.pop()
            # Their panes were entered already. With an empty range of timestamps, the loop asks for that of each state.
            panes = iter(states.pane_list())
            self._run(self._loops.add_states, states.as_batch(), lambda _: (next(panes), 0, 0))

    def _forward_if_due(self) -> None:
        partials = self._partials
        partials.lagging.add(self)
        if self._states_at_most() >= PARTIAL_KEYS_MAX or partials.rows >= PARTIAL_ROWS_MAX:
            self.flush()
        elif self._holds_closing_row and self._closes_at_once:
            self._forward_partials()

    def _forward_each(self, rows: Batch) -> None:
        self._partials.lagging.add(self)
        self._partials.rows += len(rows)
        if self._windows is not None:
            self._advance(self._windows, max(rows.timestamps))
        self._forward(self._loops.states.single_row_states(self._context, rows))

    def _enter_pane(self, timestamp: int) -> tuple[object, int, int]:
        """Implement ``EnterPane``. A row that needs a state of its own gets a pane that equals no other."""
        windows = self._windows
        assert windows is not None
        if self._late_before <= timestamp < self._closing_timestamp:
            _, pane = windows.starts_at(timestamp)
            return pane.start, pane.start, min(pane.stop, self._closing_timestamp)
        if timestamp < self._late_before:
            if self._holds_closing_row:
                self._forward_partials()
            self._late_rows_end = len(self._partials.held) + 1
        else:
            if self._late_rows_end:
                self._forward_partials()
            self._advance(windows, timestamp)
            self._holds_closing_row = True
        return object(), 0, 0

    def _advance(self, windows: FixedWindows, timestamp: int) -> None:
        """Record which windows a row closes, and when the next one closes."""
        if timestamp >= self._closing_timestamp:
            self._context.processor_metadata[self._closed_key] = timestamp
            _, closing_pane = windows.starts_at(max(timestamp - windows.grace_ms, 0))
            self._late_before = closing_pane.start
            self._closing_timestamp = closing_pane.stop + windows.grace_ms

    def _take_partials(self) -> list[Partial]:
        """Empty the containers in place: a loop may be using them."""
        partials = self._partials.held.copy()
        self._partials.held.clear()
        self._partials.latest.clear()
        return partials

    def _forward_partials(self) -> None:
        states = self._take_held() if self._partials.held else self._take_columns()
        self._holds_closing_row = False
        self._late_rows_end = 0
        if states:
            self._forward(states)

    def _take_held(self) -> Batch:
        self._leave_columns()
        partials = self._take_partials()
        if self._windows is not None:
            partials[self._late_rows_end :] = _in_order_of_time(partials[self._late_rows_end :])
        return self._loops.as_batch(partials)

    def _take_columns(self) -> Batch | None:
        """Like ``_take_held``, if all states are in columns."""
        self._merge_columns()
        if not self._partials.in_columns:
            return None
        states = self._partials.in_columns.pop()
        return (states if self._windows is None else states.in_order_of_time()).as_batch()


def _in_order_of_time(partials: list[Partial]) -> list[Partial]:
    """Sort partial states by their timestamps, except that those of one key keep their order.

    In a repartition topic, records in this order also need no header (``event_time/stamps``).
    """
    return sorted(partials, key=lambda partial: max(partial.timestamp, partial.not_before))
