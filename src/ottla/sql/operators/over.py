"""Runs ``steps.Over``: sorts rows in a store, and passes those that are due to the frames of their partitions.

A *run* is the rows that become due together, and may be in each other's frames. Its keys have a common prefix:

| query | prefix | rest of the key | due when |
|---|---|---|---|
| one that ends | partition | sort key, arrival | the input ends |
| endless, and equal times matter | time, partition | sort key, arrival | the close time has passed the time |
| other endless ones | time, arrival | | the close time has reached the time |

An entry without a row is a *reminder* to visit its partition: to emit the rest of a run, or to let its state expire.
The keys and values are a storage format.
"""

from collections.abc import Iterator
from functools import partial
from itertools import groupby, islice
from math import inf
from typing import Any, Final, NamedTuple

from msgspec import Struct

from ottla.formats.serdes import BYTES
from ottla.sql.codegen.expressions import row_function
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.operators import bounded, late_rows
from ottla.sql.operators.analytics import key_by_partition
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.frames import Functions, Partition, Row
from ottla.sql.operators.sort_keys import key_encoder
from ottla.sql.plan import steps
from ottla.streams.batch import Batch
from ottla.streams.dsl import Stream
from ottla.streams.dsl.flow import key_value_store
from ottla.streams.event_time.sorting import Sort
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.result_budget import DueResults
from ottla.streams.stores import Store, StoreSpec
from ottla.streams.stores.spec import event_time_key
from ottla.streams.windows.idle import IdleClock
from ottla.streams.windows.late import LateRecords

_PROGRESS: Final = b"c"
_QUEUE: Final = b"q"
_QUEUE_END: Final = b"r"
_NUMBER_BYTES: Final = 8
_TIME_MIN: Final = -(1 << 63)
_TIME_MAX: Final = (1 << 63) - 1


def append_columns(
    rows: Stream[Any, Any], step: steps.Over, environment: Environment, endings: list[bounded.Ending], sort: Sort
) -> Stream[Any, Any]:
    """Return the rows in their order, with the appended columns."""
    keyed = key_by_partition(rows, step, environment.on_error, sort)
    store = key_value_store(rows.topology, step.store.name, BYTES, INTERNAL)
    if step.bounded:
        endings.append(bounded.Ending(partial(BoundedOver, step, environment, store)))
        node = keyed.node.then(store.name.lower(), endings[-1], writes=[store])
    else:
        node = keyed.node.then(store.name.lower(), partial(StreamOver, step, environment), writes=[store])
        node.has_windows = step.event_time is not None
        node.delayed_by = node if node.has_windows else None
        node.grace_ms = None if step.event_time is None else step.event_time.grace_ms
    if step.event_time is not None and step.event_time.late is not None:
        late_rows.divert(node, step.event_time.late)
    return Stream(rows.topology, node, INTERNAL, INTERNAL)


class _Entry(NamedTuple):
    key: bytes
    run: bytes
    partition: Row
    row: Row | None
    timestamp: int


class _Queue:
    """The rows that wait for their turn."""

    def __init__(self, step: steps.Over, environment: Environment, store: Store) -> None:
        self._step = step
        self._store = store
        self._functions = Functions(step, environment)
        self._sort_key_of = key_encoder(step.order, environment.on_error)
        self._reach_ms = step.reach_ms
        self.first: bytes | None = self._first_from(_QUEUE)
        """The lowest key. A scan that began earlier would have to skip the deleted ones."""

    def add(self, prefix: bytes, partition: Row, row: Row, timestamp: int, arrival: int) -> None:
        """``prefix`` is a ``_time_prefix``, or that of all times."""
        suffix = arrival.to_bytes(_NUMBER_BYTES)
        if self._step.bounded or self._step.awaits_peers:
            run = prefix + INTERNAL.serialize(partition)
            key = run + self._sort_key_of(row) + suffix
        else:
            key = run = prefix + suffix
        self._write(_Entry(key, run, partition, row, timestamp))

    def take(self, end: bytes, count_max: int) -> tuple[Batch, int]:
        """Work on the entries below a key. Return up to ``count_max`` results, and the amount of work."""
        assert self.first is not None
        stored = islice(self._store.scan(self.first, end), count_max + 1)
        entries = [_read_entry(*entry) for entry in stored]
        unfinished_run = entries.pop().run if len(entries) > count_max else None
        self.first = entries[-1].key
        results = Batch([], [], [])
        partitions: dict[bytes, Partition] = {}
        for run, grouped in groupby(entries, lambda entry: entry.run):
            members = list(grouped)
            head = members[0]
            if len(results) == count_max:
                self.first = min(self.first, head.key)
                break
            name = INTERNAL.serialize(head.partition)
            if name not in partitions:
                partitions[name] = Partition(self._functions, self._store, name)
            self._append(partitions[name], members, is_complete=run != unfinished_run)
            if run != unfinished_run:
                self._emit(partitions[name], head, results, count_max)
        for partition in partitions.values():
            partition.save()
        self.first = self._first_from(self.first)
        return results, max(len(entries), len(results))

    def _append(self, partition: Partition, members: list[_Entry], *, is_complete: bool) -> None:
        for entry in members:
            self._store.delete(entry.key, entry.timestamp)
            if entry.row is not None:
                partition.append(entry.row, entry.timestamp, entry.key[len(entry.run) : -_NUMBER_BYTES])
        if members[-1].row is not None:
            if is_complete:
                partition.state.complete = partition.state.count
            if self._reach_ms is not None:
                partition.state.last_time = _time_of(members[-1].run)

    def _emit(self, partition: Partition, head: _Entry, results: Batch, count_max: int) -> None:
        state = partition.state
        for _ in range(min(state.complete - state.emitted, count_max - len(results))):
            row, timestamp = partition.next_result()
            results.keys.append(head.partition)
            results.values.append(row)
            results.timestamps.append(timestamp)
        if state.emitted < state.complete:
            self._remind(head.run, head)
        elif self._reach_ms is not None:
            self._expire(partition, head, self._reach_ms)

    def _expire(self, partition: Partition, head: _Entry, reach_ms: int) -> None:
        """Clear a partition whose last row has left all frames, or else see to it that it has one reminder."""
        state = partition.state
        now = _time_of(head.run)
        if not state.count or (state.expiry_time is not None and state.expiry_time > now):
            return
        if state.last_time + reach_ms <= now and state.emitted == state.count:
            partition.clear(head.timestamp)
            return
        state.expiry_time = min(max(state.last_time + reach_ms, now + 1), _TIME_MAX)
        self._remind(_time_prefix(state.expiry_time) + INTERNAL.serialize(head.partition), head)

    def _remind(self, run: bytes, head: _Entry) -> None:
        self._write(_Entry(run, run, head.partition, None, head.timestamp))

    def _write(self, entry: _Entry) -> None:
        value = INTERNAL.serialize((len(entry.run), entry.partition, entry.row, entry.timestamp))
        self._store.write(entry.key, value, entry.timestamp)
        if self.first is None or entry.key < self.first:
            self.first = entry.key

    def _first_from(self, start: bytes) -> bytes | None:
        return next((key for key, _, _ in self._store.scan(start, _QUEUE_END)), None)


def _read_entry(key: bytes, value: bytes, _: int) -> _Entry:
    run_bytes, partition, row, timestamp = INTERNAL.deserialize(value)
    return _Entry(key, key[:run_bytes], partition, row, timestamp)


def _time_prefix(time: int) -> bytes:
    return _QUEUE + (min(max(time, _TIME_MIN), _TIME_MAX) - _TIME_MIN).to_bytes(_NUMBER_BYTES)


def _time_of(key: bytes) -> int:
    return int.from_bytes(key[len(_QUEUE) : len(_QUEUE) + _NUMBER_BYTES]) + _TIME_MIN


class BoundedOver(bounded.Blocking):
    """Yields the rows partition by partition, at the end of its input."""

    def __init__(
        self, step: steps.Over, environment: Environment, store: StoreSpec, context: Context, forward: Forward
    ) -> None:
        super().__init__(store, context, forward)
        self._queue = _Queue(step, environment, self._store)
        self._arrivals = 0

    def process(self, batch: Batch) -> None:
        for partition, row, timestamp in zip(batch.keys, batch.values, batch.timestamps, strict=True):
            self._arrivals += 1
            self._queue.add(_QUEUE, partition, row, timestamp, self._arrivals)

    def finish(self) -> Iterator[None]:
        while self._queue.first is not None:
            results, _ = self._queue.take(_QUEUE_END, bounded.PAGE_ROWS_MAX)
            if results:
                self._forward(results)
            yield


class _Progress(Struct, array_like=True):
    close_time: int = _TIME_MIN
    """Older rows are late."""
    newest_time: int = _TIME_MIN
    arrivals: int = 0
    emitted: int = 0
    newest_timestamp: int = -1
    lead_ms: int = 0
    """How much later than its timestamp the time of a row can be, as the end of a window is."""


class StreamOver(Operator, DueResults):
    """Yields each row when no earlier one can arrive any more. Without event time, all rows have the time 0."""

    splits_batches = True

    def __init__(self, step: steps.Over, environment: Environment, context: Context, forward: Forward) -> None:
        event_time = step.event_time or steps.EventTime(grace_ms=0)
        self._name = step.store.name
        self._store = context.stores[self._name]
        self._context = context
        self._forward = forward
        self._queue = _Queue(step, environment, self._store)
        self._time_of = row_function([key.value for key in step.order[:1]], environment.on_error)
        self._grace_ms = event_time.grace_ms
        self._wait_ms = 1 if step.awaits_peers else 0
        """How far the close time must be past a row."""
        self._late = LateRecords(self._name, event_time.grace_ms, context)
        self._idle = None if event_time.idle_ms is None else IdleClock(event_time.idle_ms, context.clock)
        self.observes_idleness = self._idle is not None
        self._progress = _Progress(*self._store.get(_PROGRESS) or ())
        self.timed_stores = () if step.event_time is None else (self._name,)
        context.budget.resume(self)

    def process(self, batch: Batch) -> None:
        progress = self._progress
        batch = self._context.drop_nulls(batch, batch.values, "null value")
        is_held = event_time_key(self._name) in self._context.processor_metadata
        for index, (partition, row) in enumerate(zip(batch.keys, batch.values, strict=True)):
            (time,) = self._time_of(row) or (0,)
            if time < progress.close_time:
                self._late.record(progress.close_time - time)
                self._late.drop(batch, index)
                continue
            timestamp = batch.timestamps[index]
            if is_held:
                progress.newest_timestamp = max(progress.newest_timestamp, timestamp)
                progress.lead_ms = max(progress.lead_ms, time - timestamp)
            else:
                progress.close_time = max(progress.close_time, time - self._grace_ms)
            progress.newest_time = max(progress.newest_time, time)
            progress.arrivals += 1
            self._queue.add(_time_prefix(time), partition, row, timestamp, progress.arrivals)
        self._save()
        self._context.budget.emit(self)
        self._late.warn_if_due(self._context.clock())
        if self._idle is not None:
            self._idle.reset()

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        self._late.warn_if_due(now_ms)
        progress = self._progress
        if self._idle is None or progress.emitted == progress.arrivals:
            return
        # Not beyond the newest row: a live one is always a little behind the wall clock, and would be late.
        elapsed_ms = self._idle.elapsed_ms(now_ms, caught_up=caught_up)
        progress.close_time = min(progress.close_time + elapsed_ms, progress.newest_time + self._wait_ms)
        if self.is_due():
            self._context.budget.emit_between_records(self)

    def held_from(self) -> float:
        progress = self._progress
        return progress.close_time - progress.lead_ms if progress.emitted < progress.arrivals else inf

    def newest_time(self) -> int:
        return self._progress.newest_timestamp

    def due_time(self) -> float:
        if self._progress.emitted == self._progress.arrivals or self._queue.first is None:
            return inf
        close_time = _time_of(self._queue.first) + self._wait_ms
        if close_time + self._grace_ms > self._progress.newest_time:
            return inf  # It needs a later row anyway.
        return close_time + self._grace_ms - self._progress.lead_ms

    def advance_event_time(self, time: int) -> None:
        progress = self._progress
        reached = min(progress.newest_time, time + progress.lead_ms)
        progress.close_time = max(progress.close_time, reached - self._grace_ms)
        self._save()
        self._context.budget.emit_between_records(self)

    def is_due(self) -> bool:
        return self._queue.first is not None and self._queue.first < self._due_end()

    def emit_chunk(self, count_max: int) -> int:
        results, work = self._queue.take(self._due_end(), count_max)
        self._progress.emitted += len(results)
        self._save()
        if results:
            self._forward(results)
        return work

    def _due_end(self) -> bytes:
        return _time_prefix(self._progress.close_time - self._wait_ms + 1)

    def _save(self) -> None:
        progress = self._progress
        self._store.put(_PROGRESS, progress, max(progress.newest_time, 0))
