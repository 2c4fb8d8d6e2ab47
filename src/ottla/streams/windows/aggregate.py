"""The operator of a windowed aggregation: it keeps the close time, forwards updates, and emits closed windows.

A closed window never changes. So final results need no buffer: they are the entries of the store between the previous
close time and the new one. The close time is in the processor metadata under the store's name, as in Kafka Streams'
``onWindowClose``.
"""

from collections.abc import Callable
from itertools import repeat
from math import inf
from typing import Final

from msgspec import Struct

from ottla.streams.batch import Batch, deserialize_all
from ottla.streams.durations import TIMESTAMP_MAX
from ottla.streams.operators.aggregate import Aggregate, Aggregator
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.tables import View
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.segmented import Row, SegmentedSpec, SegmentedStore
from ottla.streams.stores.spec import event_time_key
from ottla.streams.windows.closing import FORWARD_RECORDS_MAX, ClosedWindows, committed_close_time
from ottla.streams.windows.definitions import Windows
from ottla.streams.windows.finals import FinalResults
from ottla.streams.windows.fixed import FixedWindower
from ottla.streams.windows.idle import IdleClock
from ottla.streams.windows.keys import Windowed
from ottla.streams.windows.late import LateRecords
from ottla.streams.windows.windower import Late, Update, Windower

BULK_RECORDS_MIN: Final = 16
"""Fewer consecutive records of one window are added faster one by one."""
_CLOSE_TIME: Final = "close-time"
_ENDLESS_MS: Final = 1 << 65
"""With this delay, no record advances the close time."""


class WindowedAggregation(Struct, frozen=True, kw_only=True):
    """A windowed aggregation in a topology."""

    windows: Windows
    aggregator: Aggregator
    windower: Callable[[SegmentedStore, Late], Windower]
    store: SegmentedSpec
    idle_store: StoreSpec | None
    """With ``idle``: holds the close time at which the wall clock has last closed a window."""
    view: View
    finals: FinalResults


class WindowAggregate(Operator):
    """Aggregates records in windows. A record that fails does not advance the close time."""

    def __init__(self, aggregation: WindowedAggregation, context: Context, forward: Forward) -> None:
        windows = aggregation.windows
        self._name = aggregation.store.name
        self._context = context
        self._forward = forward if aggregation.finals.has_update_consumers() else None
        self._forward_final = aggregation.finals.forward_in(context)
        self.timed_stores = (self._name,)
        self._event_time_key = event_time_key(self._name)
        self._newest_key = f"{self._name}:newest-record"
        self._is_held = False
        self._view = aggregation.view
        self._delay_ms = windows.delay_ms
        self._entries = SegmentedStore(context.stores[self._name], context.processor_metadata)
        self._late = LateRecords(self._name, windows.grace_ms, context)
        self._windower = aggregation.windower(self._entries, self._late.record)
        self._bulk = Aggregate(aggregation.aggregator, aggregation.store, aggregation.view, context, forward)
        self._idle = None if windows.idle_ms is None else IdleClock(windows.idle_ms, context.clock)
        self.observes_idleness = self._idle is not None
        self._idle_closings = None if aggregation.idle_store is None else context.stores[aggregation.idle_store.name]
        self._close_time = self._resumed_close_time()
        self._closed = ClosedWindows(self._entries, self._windower, context, self._emit_final, self._close_time)
        self.splits_batches = self._forward_final is not None
        self._open_past_end_ms = 1 if self._windower.inclusive else 0
        """A window is closed when the close time is this far past its end."""
        self._first_end = self._find_first_end()
        """No window that is open, or not yet emitted, ends earlier."""
        self._awaits_closing = self._forward_final is not None or self._idle is not None
        """Whether anything happens at the moment when a window closes."""
        self._expire()

    def process(self, batch: Batch) -> None:
        batch, keys = self._context.keyed(self._entries.inner_key, batch)
        if not keys:
            return
        self._is_held = self._event_time_key in self._context.processor_metadata
        if self._is_held:
            self._context.processor_metadata[self._newest_key] = max(self.newest_time(), *batch.timestamps)
        if len(keys) >= BULK_RECORDS_MIN and isinstance(self._windower, FixedWindower):
            self._add_to_fixed_windows(self._windower, batch, keys)
        else:
            self._add_records(batch, keys)
        self._closed.set_close_time(self._close_time)
        self._expire()
        self._late.warn_if_due(self._context.clock())
        if self._idle is not None:
            self._idle.reset()

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        self._late.warn_if_due(now_ms)
        stream_time = self._close_time + self._delay_ms
        if self._idle is None or stream_time < 0:  # Event time begins with the first record.
            return
        elapsed_ms = self._idle.elapsed_ms(now_ms, caught_up=caught_up)
        self._close_time = min(self._close_time + elapsed_ms, TIMESTAMP_MAX)
        if self._first_end + self._open_past_end_ms <= self._close_time:
            self._close_windows(is_between_records=True)
            # Not at every tick: an idle task would never stop committing.
            self._closed.set_close_time(self._close_time)
            assert self._idle_closings is not None
            self._idle_closings.put(_CLOSE_TIME, self._close_time, now_ms)

    def held_from(self) -> float:
        if self._first_end == inf:
            return inf
        # A result has the timestamp of a record in its window. The recorded close time does not change at every tick.
        return self._windower.open_from(self._context.processor_metadata[self._name])

    def newest_time(self) -> int:
        return self._context.processor_metadata.get(self._newest_key, -1)

    def due_time(self) -> float:
        return inf if self._forward_final is None else self._first_end + self._open_past_end_ms + self._delay_ms

    def advance_event_time(self, time: int) -> None:
        self._close_time = max(self._close_time, time - self._delay_ms)
        if self._awaits_closing and self._first_end + self._open_past_end_ms <= self._close_time:
            self._close_windows(is_between_records=True)
        self._closed.set_close_time(self._close_time)
        self._expire()

    def _add_to_fixed_windows(self, windower: FixedWindower, batch: Batch, keys: list[bytes]) -> None:
        """Add records in bulk where possible. After each failed attempt, twice as many are added one by one."""
        start = 0
        singles = BULK_RECORDS_MIN
        while start < len(keys):
            end = self._add_in_bulk(windower, batch, keys, start)
            if end > start:
                singles = BULK_RECORDS_MIN
            else:
                end = min(start + singles, len(keys))
                self._add_records(batch.part(start, end), keys[start:end])
                singles *= 2
            start = end

    def _add_in_bulk(self, windower: FixedWindower, batch: Batch, keys: list[bytes], start: int) -> int:
        """Add the records from an index on that are in one open window and close none. Return the index after them.

        For these records, the window is only a part of their keys.
        """
        if (only := windower.only_window(self._close_time)) is None:
            return start
        window, pane = only
        closes = self._awaits_closing and not self._is_held
        until = min(pane.stop, self._first_end + self._delay_ms) if closes else pane.stop
        end = _end_of_range(batch.timestamps, start, pane.start, until)
        if end - start < BULK_RECORDS_MIN:
            return start
        added, updates = self._bulk.update(batch.part(start, end), window.local_keys(keys[start:end]))
        if not added:
            return end
        self._first_end = min(self._first_end, window.end)
        if not self._is_held:
            self._close_time = max(self._close_time, max(added.timestamps) - self._delay_ms)
        if self._forward is not None:
            windowed = list(map(Windowed, updates.keys, repeat(window.start), repeat(window.end)))
            self._forward(updates.with_keys(windowed))
        return end

    def _add_records(self, batch: Batch, keys: list[bytes]) -> None:
        """Add records to their windows, and forward the updates and the final results in the order of their causes."""
        # The loop runs for each record, so it reads local variables, and compares in place of min() and max().
        add = self._windower.add
        delay_ms = _ENDLESS_MS if self._is_held else self._delay_ms
        close_time = self._close_time
        awaits_closing = self._awaits_closing
        forwards_updates = self._forward is not None
        late = self._late
        updates: list[Update] = []
        indexes: list[int] = []  # For each update, the record that has caused it.
        records = zip(self._context.interruption.guard(keys), batch.values, batch.timestamps, strict=True)
        for index, (key, value, timestamp) in enumerate(records):
            next_close_time = timestamp - delay_ms
            if next_close_time < close_time:  # noqa: PLR1730
                next_close_time = close_time
            try:
                changed = add(key, value, timestamp, next_close_time)
            except Exception as error:
                self._context.fail(batch, index, error)
                continue
            close_time = next_close_time
            if late.is_pending:
                late.drop(batch, index)
            for update in changed:
                if update.end < self._first_end:  # noqa: PLR1730
                    self._first_end = update.end
                if forwards_updates:
                    updates.append(update)
                    indexes.append(index)
            closes_a_window = awaits_closing and self._first_end + self._open_past_end_ms <= close_time
            if closes_a_window or len(updates) >= FORWARD_RECORDS_MAX:
                self._forward_updates(batch, indexes, updates)
                updates = []
                indexes = []
            if closes_a_window:
                self._close_time = close_time
                self._close_windows(is_between_records=False)
        self._forward_updates(batch, indexes, updates)
        self._close_time = close_time

    def _resumed_close_time(self) -> int:
        if (committed := committed_close_time(self._name, self._context.processor_metadata)) is not None:
            return committed
        # Kafka Streams has committed last, or the offsets were moved, deleted or have expired. Closed windows stay
        # closed: the latest record in the store shows which they are, unless idle input has closed more.
        rows = self._entries.by_time(self._entries.retained_from, self._entries.newest)
        stream_time = max((self._windower.window_of(row).timestamp for row in rows), default=-1)
        close_time = stream_time - self._delay_ms
        if self._idle_closings is not None and (closed := self._idle_closings.get(_CLOSE_TIME)) is not None:
            return max(close_time, int(closed))
        return close_time

    def _forward_updates(self, batch: Batch, indexes: list[int], updates: list[Update]) -> None:
        """Forward the updates that the records with these indexes have caused."""
        if self._forward is None or not updates:
            return
        if indexes != list(range(len(batch))):
            batch = batch.chosen(indexes)
        starts = [update.start for update in updates]
        ends = [update.end for update in updates]
        windows = list(map(Windowed, batch.keys, starts, ends))
        aggregates = [update.aggregate for update in updates]
        timestamps = [update.timestamp for update in updates]
        old_values = None
        if self._view.sends_old_values:
            decode = self._entries.store.decode
            old_values = [None if update.previous is None else decode(update.previous) for update in updates]
        self._forward(Batch(windows, aggregates, timestamps, batch.headers, batch.offsets, old_values))

    def _close_windows(self, *, is_between_records: bool) -> None:
        """Emit the windows that have closed since the last call, and find the next one to close."""
        if self._forward_final is not None:
            self._closed.close_until(self._close_time, is_between_records=is_between_records)
        self._first_end = self._find_first_end()

    def _find_first_end(self) -> float:
        open_rows = self._entries.by_time(self._windower.open_from(self._close_time), self._entries.newest)
        first = next(open_rows, None)
        return inf if first is None else self._windower.window_of(first).end

    def _emit_final(self, rows: list[Row]) -> None:
        if self._forward_final is not None:  # An earlier version of the application may have begun the emission.
            self._forward_final(self._final_results(rows))

    def _final_results(self, rows: list[Row]) -> Batch:
        keys = deserialize_all(self._entries.inner_key, [row[0] for row in rows])
        windows = list(map(self._windower.window_of, rows))
        return Batch(
            list(map(Windowed, keys, [window.start for window in windows], [window.end for window in windows])),
            self._entries.store.decode_all([row[3] for row in rows]),
            [window.timestamp for window in windows],
        )

    def _expire(self) -> None:
        # Retention alone could drop windows that are still open, or that a new window would copy.
        needed_from = min(self._entries.retained_from, self._windower.needed_from(self._close_time))
        if self._closed.is_emitting:
            needed_from = min(needed_from, self._closed.needed_from)
        self._entries.expire(needed_from)


def _end_of_range(timestamps: list[int], start: int, lowest: int, until: float) -> int:
    """Return the index of the next timestamp outside a range, at most ``FORWARD_RECORDS_MAX`` after ``start``."""
    end = min(start + FORWARD_RECORDS_MAX, len(timestamps))
    for index in range(start, end):
        if not lowest <= timestamps[index] < until:
            return index
    return end
