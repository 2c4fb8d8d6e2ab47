"""Runs a user's ``Processor`` as an operator, with its punctuations and timers.

Forwarded records are collected, and passed on when the user's code has returned. So a processor cannot catch the
exceptions of downstream operators, and these get whole batches.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from inspect import iscoroutinefunction, isgeneratorfunction
from itertools import islice
from operator import attrgetter
from typing import Any, Final, cast

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.streams.batch import Batch, Record
from ottla.streams.durations import Duration, duration_ms, timestamp_ms
from ottla.streams.errors import TopologyError
from ottla.streams.operators.context import Context, Forward, Operator, reject_coroutine
from ottla.streams.operators.result_budget import DueResults
from ottla.streams.operators.stateless import batch_of, check_record
from ottla.streams.processors.processor import Clock, Processor, Timer
from ottla.streams.processors.stores import StoreDefinition
from ottla.streams.processors.timers import TimerQueue
from ottla.streams.stores import StoreSpec
from ottla.wire.conditions import is_erasure

_QUEUES: Final[dict[Clock, bytes]] = {"stream": b"s", "wall": b"w"}


class ProcessorSpec(Struct, frozen=True, kw_only=True):
    """The arguments of ``Stream.process``."""

    supplier: Callable[[], Processor[Any, Any, Any, Any]]
    stores: tuple[StoreDefinition[Any], ...]
    timers: StoreSpec | None
    key: Serde
    """The serde of the input's keys, which are also the keys of timers."""


class Punctuation(Struct, eq=False):
    function: Callable[[int], object]
    interval_ms: int
    due_ms: int
    is_cancelled: bool = False

    def cancel(self) -> None:
        self.is_cancelled = True


class TaskProcessorContext:
    """The ``ProcessorContext`` of one processor in one task."""

    def __init__(self, spec: ProcessorSpec, task: Context, *, uses_stream_time: bool) -> None:
        self.current: Record[Any, Any] | None = None
        """The record that is being processed, or one that stands for a timer. None in ``init`` and ``close``."""
        self.firing: Timer[Any] | None = None
        self.forwarded: list[Record[Any, Any]] = []
        self.punctuations: dict[Clock, list[Punctuation]] = {"stream": [], "wall": []}
        self.timers: dict[Clock, TimerQueue] = {}
        if spec.timers is not None:
            store = task.stores[spec.timers.name]
            self.timers = {clock: TimerQueue(store, queue, task.clock) for clock, queue in _QUEUES.items()}
        self._key = spec.key
        self._task = task
        self._uses_stream_time = uses_stream_time
        self._stores = {store: store.open(task, self._timestamp) for store in spec.stores}

    @property
    def partition(self) -> int:
        return self._task.partition

    @property
    def stream_time(self) -> int:
        self._check_clock("stream")
        return self._task.stream_time

    @property
    def wall_clock_ms(self) -> int:
        return self._task.clock()

    def store[S](self, definition: StoreDefinition[S]) -> S:
        if definition not in self._stores:
            raise TopologyError(f"{definition!r} is not connected: pass what App returned for it to process()")
        return cast(S, self._stores[definition])

    def forward(
        self,
        key: Any,
        value: Any,
        *,
        timestamp: int | datetime | None = None,
        headers: Mapping[str, bytes | None] | Iterable[tuple[str, bytes | None]] | None = None,
    ) -> None:
        current = self.current
        if current is None:
            raise TopologyError("a processor can only forward from process, on_timer or a punctuation")
        timestamp = current.timestamp if timestamp is None else timestamp_ms(timestamp)
        checked = (
            current.headers if headers is None else check_record(Record(None, None, 0, cast(Any, headers))).headers
        )
        if value is None and headers is None and is_erasure(current.value, checked) and key != current.key:
            checked = ()  # The next task would erase that key.
        self.forwarded.append(Record(key, value, timestamp, checked, offset=current.offset))

    def schedule(
        self, interval: Duration, function: Callable[[int], object], *, clock: Clock = "stream"
    ) -> Punctuation:
        self._check_clock(clock)
        interval_ms = duration_ms(interval, "interval", minimum_ms=1)
        if iscoroutinefunction(function):
            raise TopologyError("a punctuation cannot be asynchronous: only map_async and sink await their function")
        if clock == "wall":
            due_ms = self._task.clock() + interval_ms
        elif self.current is None:
            # Where the punctuation of the previous instance has stopped, so that a restart does not repeat it.
            due_ms = (self._task.stream_time // interval_ms + 1) * interval_ms
        else:
            due_ms = 0
        punctuation = Punctuation(function, interval_ms, due_ms)
        self.punctuations[clock].append(punctuation)
        return punctuation

    def set_timer(self, key: Any, at: int | datetime, *, clock: Clock = "stream") -> None:
        queue, time_ms, firing = self._queue(clock), timestamp_ms(at), self.firing
        if firing is not None and (firing.key, firing.clock) == (key, clock) and time_ms <= firing.timestamp:
            raise ValueError(
                f"a timer that fired for {firing.timestamp} cannot be set to {time_ms}: it would never stop"
            )
        queue.set(self._timer_key(key), time_ms)

    def cancel_timer(self, key: Any, *, clock: Clock = "stream") -> None:
        self._queue(clock).cancel(self._timer_key(key))

    def timer(self, key: Any, *, clock: Clock = "stream") -> int | None:
        return self._queue(clock).get(self._timer_key(key))

    def _timestamp(self) -> int:
        return 0 if self.current is None else self.current.timestamp

    def _timer_key(self, key: Any) -> bytes:
        if key is None:
            raise ValueError("the key of a timer cannot be None")
        return self._key.serialize(key)

    def _queue(self, clock: Clock) -> TimerQueue:
        self._check_clock(clock)
        if not self.timers:
            raise TopologyError("timers need a store: pass its name to process(), as timers='NAME'")
        return self.timers[clock]

    def _check_clock(self, clock: str) -> None:
        if clock not in _QUEUES:
            raise TopologyError(f"clock must be 'stream' or 'wall', not {clock!r}")
        if clock == "stream" and not self._uses_stream_time:
            raise TopologyError("the processor uses stream time, but its class sets uses_stream_time = False")


class RunProcessor(Operator, DueResults):
    """Fires timers before the record that advances stream time to them, and punctuations after it."""

    def __init__(self, spec: ProcessorSpec, task: Context, forward: Forward) -> None:
        self._processor = processor = _instantiate(spec.supplier)
        self.observes_stream_time = processor.uses_stream_time
        self._context = processor.context = TaskProcessorContext(spec, task, uses_stream_time=self.observes_stream_time)
        self._key = spec.key
        self._task = task
        self._forward = forward
        self._punctuated_ms = task.stream_time
        self._stream_timers = self._context.timers.get("stream") if self.observes_stream_time else None
        if self._stream_timers is not None:
            self.due_in_stream_time = self
            self.predicts_bursts = True
        processor.init()

    def process(self, batch: Batch) -> None:
        context, task, process = self._context, self._task, self._processor.process
        timers, punctuations = context.timers.get("stream"), context.punctuations["stream"]
        for index, record in enumerate(task.interruption.guard(task.records(batch))):
            context.current, scheduled = record, len(punctuations)
            try:
                process(record)
            except Exception as error:
                task.fail(batch, index, error)
            # The record may have set a timer, or scheduled a punctuation, that is due already.
            if timers is not None and timers.may_be_due(task.stream_time):
                task.budget.finish(self)
            if len(punctuations) > scheduled and self._punctuated_ms == task.stream_time:
                self.advance_stream_time(task.stream_time)
        self._pass_on()

    def enter_stream_time(self, stream_time: int) -> None:
        if self.is_due():
            self._task.budget.finish(self)

    def advance_stream_time(self, stream_time: int) -> None:
        self._punctuated_ms = stream_time
        if self._punctuate("stream", stream_time):
            self._task.budget.finish(self)

    def due_times(self, until: int) -> Iterator[int]:
        assert self._stream_timers is not None
        return self._stream_timers.times_until(until)

    def is_due(self) -> bool:
        return self._stream_timers is not None and self._stream_timers.may_be_due(self._task.stream_time)

    def emit_chunk(self, count_max: int) -> int:
        assert self._stream_timers is not None
        count = 0
        for key, time_ms in islice(self._stream_timers.take_due(self._task.stream_time), count_max):
            self._fire(key, time_ms, "stream")
            count += 1
        return count

    def has_wall_clock_calls(self, now_ms: int) -> bool:
        timers = self._context.timers.get("wall")
        if timers is not None and timers.may_be_due(now_ms):
            return True
        return any(punctuation.due_ms <= now_ms for punctuation in self._context.punctuations["wall"])

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        if self._task.budget.unfinished:
            return  # Pending results go first.
        self._punctuate("wall", now_ms)
        if (timers := self._context.timers.get("wall")) is not None:
            # The others stay due, but do not hold up the input: timers may be set faster than they can fire.
            for key, time_ms in timers.take_due(now_ms):
                self._fire(key, time_ms, "wall")
                if time.monotonic() >= self._task.tick_ends_at or self._task.budget.unfinished:
                    break
        self._task.budget.emit_between_records(self)

    def close(self) -> None:
        self._context.current = None
        self._processor.close()

    def _punctuate(self, clock: Clock, now_ms: int) -> bool:
        """Call the punctuations that are due, and return True if there were any. Missed intervals are skipped."""
        punctuations = self._context.punctuations[clock]
        due = [punctuation for punctuation in punctuations if punctuation.due_ms <= now_ms]
        for punctuation in sorted(due, key=attrgetter("due_ms")):
            missed = (now_ms - punctuation.due_ms) // punctuation.interval_ms
            punctuation.due_ms += (missed + 1) * punctuation.interval_ms
            if not punctuation.is_cancelled:
                self._call(punctuation.function, now_ms, Record(None, None, now_ms))
            if punctuation.is_cancelled:
                punctuations.remove(punctuation)
        return bool(due)

    def _fire(self, key: bytes, time_ms: int, clock: Clock) -> None:
        self._task.interruption.check()
        timer = Timer(self._key.deserialize(key), time_ms, clock)
        self._context.firing = timer
        self._call(self._processor.on_timer, timer, Record(timer.key, None, time_ms))
        self._context.firing = None

    def _call(self, function: Callable[[Any], object], argument: object, record: Record[Any, Any]) -> None:
        """Call a function that no input record accounts for. ``record`` stands in for one."""
        self._pass_on()
        self._context.current = record
        try:
            reject_coroutine(function(argument))
        except Exception as error:
            self._task.fail(batch_of([record]), 0, error)
        self._pass_on()

    def _pass_on(self) -> None:
        records = self._context.forwarded
        if records:
            self._context.forwarded = []
            offsets = None if records[0].offset is None else cast(list[int], [record.offset for record in records])
            self._forward(batch_of(records, offsets))


def _instantiate(supplier: Callable[[], object]) -> Processor[Any, Any, Any, Any]:
    processor = supplier()
    if not isinstance(processor, Processor):
        raise TopologyError(f"the supplier of process() must return a Processor, not {type(processor).__name__}")
    if isinstance(getattr(processor, "context", None), TaskProcessorContext):
        raise TopologyError("the supplier of process() must return a new Processor each time: each task needs its own")
    for method in (processor.init, processor.process, processor.on_timer, processor.close):
        if iscoroutinefunction(method):
            raise TopologyError(f"{method.__qualname__} is asynchronous: only map_async and sink await their function")
        if isgeneratorfunction(method):
            raise TopologyError(
                f"{method.__qualname__} is a generator, whose body would never run: use context.forward"
            )
    return processor
