"""A task: one sub-topology for one partition. It is synchronous, and does no input or output of its own.

Records go in as ``Input``, results come out as ``Output``. The same task runs in a worker, in the test driver and under
SQL. With several inputs the one whose next record is oldest goes first, and tables go first at equal timestamps, so
a stream meets a table as it was at that time. The caller names the inputs whose next records are still to be fetched
(``runtime/intake``): the task does not run ahead of them. Nor does it run ahead of its watermark, if other tasks write
its inputs (``event_time``).

After any exception, drop the task and roll back its stores.
"""

import time
from bisect import insort
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from math import inf
from typing import Any, Final, NoReturn

from ottla.operations.applications.loss_counts import ERASED, is_loss_key
from ottla.operations.applications.processor_metadata import STREAM_TIME
from ottla.streams.batch import Batch, Input, Output, concatenated
from ottla.streams.errors import RecordError, StepTimeoutError, TopologyError, UnavailableError
from ottla.streams.event_time.holds import Holds
from ottla.streams.event_time.ordering import TaskOrdering
from ottla.streams.event_time.outputs import OutputOrder, Partitioning
from ottla.streams.event_time.reorder import Cursor, is_cursor_key
from ottla.streams.event_time.stamps import without_stamps
from ottla.streams.event_time.stream_time import StreamTime
from ottla.streams.event_time.watermark import Watermark, WatermarkBound
from ottla.streams.failures import Dropped
from ottla.streams.losses.ledger import LossLedger
from ottla.streams.losses.policy import Losses, escalate
from ottla.streams.operators.bursts import BurstSearch
from ottla.streams.operators.context import Context, Wait
from ottla.streams.operators.erasures import ErasureRoute
from ottla.streams.operators.graph import build_graph
from ottla.streams.operators.interruption import Interrupted
from ottla.streams.operators.result_budget import UNLIMITED
from ottla.streams.queues import ERASURE, Head, InputQueue, queues_of
from ottla.streams.stores import Store
from ottla.streams.timestamps import FutureTimestamps
from ottla.streams.topology import SubTopology

__all__ = ["STREAM_TIME", "Input", "Output", "RecordError", "Task", "UnavailableError", "refuse"]


def refuse(error: RecordError) -> None:
    """End the application: the default policy for a record that cannot be processed."""
    raise error


def wall_clock_ms() -> int:
    return time.time_ns() // 1_000_000


def _cannot_wait(_: Callable[[], Awaitable[Any]]) -> NoReturn:
    raise TopologyError("this task has no event loop for asynchronous functions")


def _cursors_of(topics: Collection[str], processor_metadata: Mapping[str, int]) -> dict[str, Cursor]:
    return {topic: Cursor.from_metadata(topic, processor_metadata) for topic in topics}


def _without_input_entries(processor_metadata: Mapping[str, int]) -> dict[str, int]:
    """Return the entries that belong to the whole task, and not to the offset of one input."""
    return {name: value for name, value in processor_metadata.items() if not (is_cursor_key(name) or is_loss_key(name))}


class Task:
    """Processes the records of one partition.

    Its stores must be restored, and ``processor_metadata`` be that of its last commit.

    ``failed`` gets the error of each record that cannot be processed. It raises, or the record is skipped from the
    failing operator on, and written to ``dead_letter_topic`` if there is one. ``on_dropped`` gets the records that
    are late or lack a key, and late ones are written to ``late_topic`` if there is one. Without ``ordering``, the
    caller delivers the records of repartition topics in order. ``splits_work``: the caller can commit between steps,
    so that results which are due all at once may take several.
    """

    def __init__(
        self,
        topology: SubTopology,
        partition: int,
        stores: Mapping[str, Store],
        *,
        global_stores: Mapping[str, Store] | None = None,
        failed: Callable[[RecordError], None] = refuse,
        dead_letter_topic: str | None = None,
        on_dropped: Callable[[Dropped], None] | None = None,
        late_topic: str | None = None,
        processor_metadata: Mapping[str, int] | None = None,
        clock: Callable[[], int] = wall_clock_ms,
        wait: Wait = _cannot_wait,
        ordering: TaskOrdering | None = None,
        partitioning: Partitioning | None = None,
        future: FutureTimestamps | None = None,
        splits_work: bool = False,
    ) -> None:
        self.topology = topology
        self.partition = partition
        self.stores = stores
        self.ordering: Final = ordering or TaskOrdering()
        committed = processor_metadata or {}
        self.processor_metadata: Final = _without_input_entries(committed)
        """Named integers that operators need to resume, besides their stores."""
        self._outputs = OutputOrder(self.ordering, topology.topics, partition, partitioning, self.processor_metadata)
        self.restored_metadata: Final = dict(self.processor_metadata)
        self.positions: dict[str, int] = {}
        """The offset after the last processed record, for each topic that was read since the last commit."""
        self.processed = 0
        self.work_done = 0
        """The work by which steps are sized: for each batch its records, or its due results if those are more."""
        self.future: Final = future
        self.loss_ledger: Final = LossLedger(topology.topics, partition, committed, clock)
        self._losses = Losses(self.loss_ledger, failed, dead_letter_topic, on_dropped, late_topic)
        self._queues = queues_of(topology, future)
        self.watermark: Final = Watermark(self._queues, _cursors_of(self.ordering.inputs, committed))
        self.is_held_back = False
        """Whether the task is blocked at its watermark, and has got neither records nor new bounds since."""
        self._context = Context(
            partition,
            stores,
            self.processor_metadata,
            clock=clock,
            wait=wait,
            fail=self._losses.fail,
            drop=self._losses.drop,
            skips_errors=failed is not refuse,
        )
        self._losses.context = self._context
        self._share_with_operators(global_stores or {})
        self._context.stream_time = self.processor_metadata.get(STREAM_TIME, -1)
        self.dropped: Final = self._context.dropped
        self._graph = build_graph(topology, self._context)
        self.holds: Final = Holds(topology, self._graph.by_node, self.processor_metadata)
        self._stream_time = self._observed_stream_time()
        self.observes_idleness: Final = any(operator.observes_idleness for operator in self._graph.operators)
        self.concurrency: Final = max((operator.concurrency for operator in self._graph.operators), default=1)
        """The smallest batch that uses the concurrency of its operators."""
        self.sinks: Final = [operator for operator in self._graph.operators if operator.is_batch_sink]
        self.interruption: Final = self._context.interruption
        self._splits_work = splits_work
        self._budget = self._context.budget
        self._budget.splits_batches = self._graph.splits_batches
        self._bursts = self._burst_searches() if splits_work else {}
        self._postponed: dict[str, Callable[[], None]] = {}
        """For each topic with a postponed record, the function that processes it after the stateless operators."""

    @property
    def has_unfinished_work(self) -> bool:
        """True if results of processed records are still to be emitted, by ``process``."""
        return bool(self._budget.unfinished)

    @property
    def holds_until_ms(self) -> int:
        """The wall-clock time until which a commit would cut short the batch of a sink; 0 if none would."""
        return max((operator.holds_until_ms for operator in self._graph.operators), default=0)

    @property
    def decoded_in_columns(self) -> int:
        """How many records its sources have read as ``Columns``."""
        return sum(queue.decoded_in_columns for queue in self._queues.values())

    def has_wall_clock_calls(self) -> bool:
        """Return True if ``advance`` may call a user's function now."""
        now_ms = self._context.clock()
        return any(operator.has_wall_clock_calls(now_ms) for operator in self._graph.operators)

    def add(self, records: Input) -> None:
        """Queue records of one of the task's topics."""
        self.is_held_back = False
        if records.topic in self.ordering.inputs:
            self.watermark.add(records)
        else:
            self._queues[records.topic].add(without_stamps(records))

    def accept(self, bounds: Sequence[WatermarkBound]) -> None:
        """Let the watermark advance. All records that were committed before the bounds must have been added."""
        self.is_held_back = False
        self.watermark.bounds = bounds

    def queued(self, topic: str) -> int:
        """Return how many records of a topic wait."""
        buffer = self.watermark.buffers.get(topic)
        return self._queues[topic].size + (0 if buffer is None else buffer.size)

    def reads_columns(self, topic: str) -> bool:
        """Return True if the task works off a backlog of a topic in columns, so that it takes ``Packed`` records."""
        return self._queues[topic].reads_columns and topic not in self.ordering.inputs

    def has_next(self, topic: str) -> bool:
        """Return True if a topic has a queued record whose timestamp is final, so that inputs can be merged."""
        if topic in self.ordering.inputs:
            return self.queued(topic) > 0
        return self._queues[topic].has_final_head

    def next_offset(self, topic: str) -> int | None:
        """Return the lowest offset of the records of a topic that wait, or None."""
        queue, buffer = self._queues[topic], self.watermark.buffers.get(topic)
        return queue.next_offset if buffer is None else buffer.first_unprocessed(queue.size)

    def metadata_for(self, topic: str, position: int) -> dict[str, int]:
        """Return the processor metadata to commit with the position of one input."""
        processor_metadata = self.processor_metadata | self.loss_ledger.entries(topic)
        if (buffer := self.watermark.buffers.get(topic)) is None:
            return processor_metadata
        return processor_metadata | buffer.cursor_metadata(position, self._queues[topic].size)

    def queued_bytes(self, topic: str) -> int:
        """Return the size of the keys and values of a topic that the task holds."""
        return self._queues[topic].size_bytes

    def held_bytes(self, topic: str) -> int:
        """Return the memory of a topic's queue. Records that wait for the watermark have a budget of their own."""
        return self._queues[topic].memory_bytes

    def can_process(self, awaited: Collection[str] = ()) -> bool:
        """Return True if a record is queued, and each of the ``awaited`` topics has one, or if work is left."""
        if self._budget.unfinished:
            return True
        return not self.is_held_back and any(map(self.queued, self._queues)) and all(map(self.has_next, awaited))

    def process(
        self,
        records_max: int | None = None,
        awaited: Collection[str] = (),
        *,
        lags: bool = False,
        batch_records_max: int | None = None,
        ends_at: float = inf,
        takes_input: bool = True,
    ) -> list[Output]:
        """Process queued records, oldest first, up to a number. Return the records to write.

        Stop when the queue of an ``awaited`` topic is empty: its next record may be older than those of the others.
        ``lags``: the inputs have more records than are queued. No batch but the first begins after the monotonic time
        ``ends_at``. Pending results go first, and count as records; without ``takes_input`` nothing follows them.

        Raises the exceptions of ``failed``, ``UnavailableError``, ``StepTimeoutError``, and fatal
        errors such as ``StateError``.
        """
        left = UNLIMITED if records_max is None else records_max
        try:
            with self._losses.as_current():
                while left > 0 and self.can_process(awaited) and (takes_input or self._budget.unfinished):
                    left -= self._work(min(left, batch_records_max or left), awaited)
                    if time.monotonic() >= ends_at:
                        break
                is_caught_up = not lags and not self.can_process()
                if is_caught_up:
                    for queue in self._queues.values():
                        queue.end_backlog()
                if self.holds.is_advance_due or is_caught_up:
                    self._catch_up(max(1, min(left, batch_records_max or left)))
        except Interrupted:
            topics = ", ".join(f"{topic}-{self.partition}" for topic in self._queues)
            raise StepTimeoutError(f"a batch of {topics} has taken too long: going on record by record") from None
        return self._take_outputs()

    def process_queue(self, queue: InputQueue, partition: int, rival: Head | None, count_max: int) -> list[Output]:
        """Process the next records of the caller's own queue, as ``InputQueue.take`` selects them.

        In this way one task reads all partitions of its topics.
        """
        self._context.source_partition = partition
        self._process_next(queue, rival, count_max)
        return self._take_outputs()

    def advance(self, *, caught_up: bool, ends_at: float = inf) -> list[Output]:
        """Let operators react to the wall clock. ``caught_up``: no input has records that are not processed yet.

        Timers that are still due at the monotonic time ``ends_at`` wait for the next call.
        """
        self._losses.origin = None
        self._context.tick_ends_at = ends_at
        self._set_budget(0 if self._budget.unfinished else 1)  # Only the steps of ``process`` can be interrupted.
        now_ms = self._context.clock()
        with self._losses.as_current():
            for operator in self._graph.operators:
                operator.advance_wall_clock(now_ms, caught_up=caught_up and not self._budget.unfinished)
            if (caught_up or self.holds.is_advance_due) and not self._budget.unfinished:
                self._catch_up(1)
        return self._take_outputs()

    def mark_drained(self) -> None:
        """Tell the operators that all input is processed. Only a caller with its own queues has to."""
        for operator in self._graph.operators:
            operator.drained()

    def flush(self) -> list[Output]:
        """Finish the work for all processed records. Call it before each commit."""
        self._losses.origin = None
        with self._losses.as_current():
            if self.holds.holds_any() and not self._splits_work:
                self._catch_up(UNLIMITED)
            for operator in self._graph.operators:
                operator.flush()
        self.holds.is_advance_due = self.holds.holds_any()
        self._budget.update_metadata(self.processor_metadata)
        self.holds.update_metadata()
        return self._take_outputs()

    def close(self) -> None:
        self.watermark.close()
        for operator in self._graph.operators:
            operator.close()

    def _share_with_operators(self, global_stores: Mapping[str, Store]) -> None:
        context = self._context
        context.global_stores = global_stores
        context.future = self.future
        context.origins = {topic: queue.origins for topic, queue in self._queues.items() if queue.origins is not None}

    def _observed_stream_time(self) -> StreamTime | None:
        observers = [operator for operator in self._graph.operators if operator.observes_stream_time]
        return StreamTime(observers, self._context) if observers else None

    def _burst_searches(self) -> dict[str, BurstSearch]:
        searches = {}
        for topic, reached in self._graph.reached.items():
            # The records of every input advance the stream time.
            operators = [
                operator
                for operator in self._graph.operators
                if operator.predicts_bursts and (operator.observes_stream_time or operator in reached)
            ]
            if operators:
                searches[topic] = BurstSearch(operators, self._budget)
        return searches

    def _work(self, count_max: int, awaited: Collection[str]) -> int:
        """Emit pending results, or else process records. Return how many."""
        budget = self._budget
        self._set_budget(count_max)
        emitted_before = budget.emitted
        count = 0
        if budget.unfinished:
            self._losses.origin = None
            budget.emit_between_records(next(iter(budget.unfinished)))
        else:
            count = self._process_merged(count_max, awaited)
            self.is_held_back = not count and budget.left > 0
        if self._splits_work:
            count = max(count, budget.emitted - emitted_before)
        self.work_done += count
        return count

    def _set_budget(self, results_max: int) -> None:
        self._budget.left = results_max if self._splits_work else UNLIMITED

    def _process_merged(self, count_max: int, awaited: Collection[str]) -> int:
        """Process records up to the watermark, or until an awaited or ordered input runs empty. Return how many."""
        heads = self._heads()
        if self.ordering.inputs or self.watermark.has_unsorted_input:
            barrier = self.watermark.release()
            heads = sorted(self._heads() + ([] if barrier is None else [barrier]))
        left = count_max
        budget = self._budget
        while left > 0 and heads and budget.left > 0:
            if (queue := self._queues.get(heads.pop(0)[2])) is None:
                break  # The watermark is reached.
            left -= self._process_next(queue, heads[0] if heads else None, left)
            # Interleaved inputs get here for each record, and the first comparison mostly decides.
            if queue.size <= queue.undated and queue.topic in awaited and not queue.has_final_head:
                break
            if queue.size:
                insort(heads, self._head(queue))
            elif queue.topic in self.ordering.inputs:
                break
        return count_max - left

    def _heads(self) -> list[Head]:
        return sorted(self._head(queue) for queue in self._queues.values() if queue.size)

    def _catch_up(self, results_max: int) -> None:
        """Let the operators forward what they keep for efficiency. Only then can the held ones advance."""
        self._losses.origin = None
        self.holds.is_advance_due &= bool(self._budget.unfinished)
        if self.holds.holds_any():
            self._set_budget(0 if self._budget.unfinished else results_max)
        while True:
            for operator in self._graph.operators:
                operator.caught_up()
            if self._budget.unfinished or not self.holds.advance_next():
                break
        is_waiting = any(map(self.queued, self._queues)) or self.holds.has_waiting_input()
        if self.watermark.is_upstream_idle and not is_waiting and not self.holds.awaits_upstream():
            self.mark_drained()

    def _head(self, queue: InputQueue) -> Head:
        try:
            return queue.head()
        except Exception as error:
            escalate(error, f"{queue.topic}-{self.partition}, from offset {queue.first.offsets[0]}")

    def _process_next(self, queue: InputQueue, rival: Head | None, count_max: int) -> int:
        """Process the next records of a queue. Return how many."""
        self._losses.origin = self._context.input = queue.first
        self._context.topic = queue.topic
        self._context.redated = queue.redated
        if self._bursts and queue.topic in self._bursts:
            return self._process_until_burst(queue, rival, count_max)
        batch, error, position = queue.take(rival, count_max)
        if error is not None:
            self._process_special(batch, error)
        elif self._stream_time is not None:
            self._stream_time.process(self._graph.run_ahead(queue.topic, batch), batch)
        else:
            self._graph.inputs[queue.topic](batch)
        count = len(batch.keys)
        self.processed += count
        self.positions[queue.topic] = position
        return count

    def _process_until_burst(self, queue: InputQueue, rival: Head | None, count_max: int) -> int:
        """Like ``_process_next``, but a record that makes many results due goes alone, if need be after them."""
        topic = queue.topic
        search = self._bursts[topic]
        timestamp = queue.head()[0] + queue.lead_ms
        if self._stream_time is not None and not self._stream_time.enter_in_chunks(timestamp):
            return 0
        if topic in self._postponed or search.is_expected_at(timestamp):
            count_max = 1
        origin = queue.first
        batch, error, position = queue.take(rival, count_max)
        taken = len(batch.keys)
        count = taken if taken == 1 else search.records_before(batch.timestamps)
        if count < taken:
            queue.put_back(origin, batch)
            origin = queue.first
            batch, error, position = queue.take(rival, count)
        if error is not None:
            self._process_special(batch, error)
        elif self._stream_time is not None:
            self._stream_time.process(self._graph.run_ahead(topic, batch), batch)
        elif count > 1:
            self._graph.inputs[topic](batch)
        elif not self._process_single(topic, batch):
            queue.put_back(origin, batch)
            return 0
        self.processed += count
        self.positions[topic] = position
        return count

    def _process_special(self, record: Batch, error: Exception) -> None:
        """Apply the error policy to a bad record, or apply an erasure."""
        if error is not ERASURE:
            self._losses.fail(record, 0, error)
            return
        route = ErasureRoute(self.topology, self._context.topic, self._graph)
        if route.leaves_data:
            assert record.offsets is not None
            self._losses.count(ERASED, 1, record.offsets[0])
        route.apply(record)

    def _process_single(self, topic: str, record: Batch) -> bool:
        """Process one record. Return False if an operator has postponed it."""
        budget = self._budget
        if (process := self._postponed.pop(topic, None)) is not None:
            process()
            return True
        budget.record_can_wait_at = self._graph.first_stateful.get(topic)
        self._graph.inputs[topic](record)
        budget.record_can_wait_at = None
        if budget.postponed is None:
            return True
        self._postponed[topic] = budget.postponed
        budget.postponed = None
        return False

    def _take_outputs(self) -> list[Output]:
        outputs = concatenated(self._context.outputs)
        self._context.outputs.clear()
        if self.future is not None:
            outputs = list(map(self.future.check_output, outputs))
        return list(map(self._outputs.track, outputs))
