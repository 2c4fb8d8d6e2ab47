"""What an operator is, and what it may use of its task.

Two rules hold for every operator. Its results do not depend on how records are cut into batches. And it calls a user's
function once per record: an exception goes to ``Context.fail``, and if that returns, the operator drops that record and
continues with the next.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import repeat
from math import inf
from types import CoroutineType
from typing import Any, Protocol

from ottla.formats.serdes import Serde
from ottla.records.columns import has_null
from ottla.streams.batch import Batch, BulkSerde, Input, Output, Record, Serialized, convert_present
from ottla.streams.errors import TopologyError, serialization_error
from ottla.streams.operators.interruption import Interruption
from ottla.streams.operators.result_budget import DueResults, ResultBudget
from ottla.streams.origins import Origins, Position
from ottla.streams.stores import Store
from ottla.streams.timestamps import FutureTimestamps

Forward = Callable[[Batch], None]
"""Passes records to the children of a node. Never call it inside a ``try`` that handles a record's errors."""
Wait = Callable[[Callable[[], Awaitable[Any]]], Any]
"""Runs an asynchronous function on the application's event loop, blocks until it ends, and returns its result."""


class Operator(Protocol):
    """One node of one task. It is built when the task's stores are restored, and dropped when the task fails."""

    observes_stream_time: bool = False
    """Whether it needs ``advance_stream_time``. The task then cuts batches wherever its stream time advances."""
    concurrency: int = 1
    """How many records it works on at a time. A smaller batch takes just as long."""
    holds_until_ms: int = 0
    """The wall-clock time at which it will finish the work that ``flush`` would cut short; 0 if there is none."""
    observes_idleness: bool = False
    """Whether it relies on ``caught_up``. The worker then confirms that with the brokers every second."""
    due_in_stream_time: DueResults | None = None
    """The results that ``enter_stream_time`` emits. The task may emit them in chunks before that call."""
    splits_batches: bool = False
    """Whether it uses ``ResultBudget.emit``, so that results may still be pending at the end of its batch."""
    predicts_bursts: bool = False
    """Whether it has ``due_times``."""
    timed_stores: tuple[str, ...] = ()
    """The stores in which event time closes windows or ends a history. Such an operator can be held
    (``event_time/holds``): while the processor metadata has their ``event_time_key``, records do not advance it."""
    awaits_holds: bool = True
    """False if, when it is held, it waits only for the records that are on their way to it."""
    is_batch_sink: bool = False
    held_bytes: int = 0
    """The memory of a sink's batch."""
    flush_seconds: float = 0.0
    """How long the delivery of that batch is expected to take."""

    def process(self, batch: Batch) -> None:
        """Process at least one record."""
        ...

    def enter_stream_time(self, stream_time: int) -> None:
        """Like ``advance_stream_time``, but it is called before that record is processed."""
        return

    def advance_stream_time(self, stream_time: int) -> None:
        """React to the task's stream time. It is called after each record that has advanced it."""
        return

    def due_times(self, until: int) -> Iterable[int]:
        """Yield the time at which each result becomes due, in ascending order, up to the stream time ``until``."""
        return ()

    def has_waiting_input(self) -> bool:
        """Return True if it has records that the operators behind it have yet to see, as if they were still queued."""
        return False

    def held_from(self) -> float:
        """Return the lowest timestamp of the records that it delays, or a lower bound; ``inf`` if there are none."""
        return inf

    def newest_time(self) -> int:
        """Return the event time that a held operator would have reached without the holds."""
        return -1

    def due_time(self) -> float:
        """Return the event time at which a held operator emits its next result."""
        return inf

    def advance_event_time(self, time: int) -> None:
        """Advance a held operator. It is called between records, and while no results are pending."""
        return

    def has_wall_clock_calls(self, now_ms: int) -> bool:
        """Return True if ``advance_wall_clock`` may call a user's function now."""
        return False

    def advance_wall_clock(self, now_ms: int, *, caught_up: bool) -> None:
        """React to the wall clock, several times a second. ``caught_up``: the task has processed all its input."""
        return

    def caught_up(self) -> None:
        """Forward what was held back for efficiency: the task has processed all its input."""
        return

    def drained(self) -> None:
        """React to the end of all input so far: unlike with ``caught_up``, no record waits, not even upstream."""
        return

    def flush(self) -> None:
        """Finish all work for the records processed so far: their offsets are about to be committed."""
        return

    def close(self) -> None:
        """Release resources. Nothing may be forwarded or stored."""
        return


class Context:
    """The part of a task that its operators share."""

    def __init__(
        self,
        partition: int,
        stores: Mapping[str, Store],
        processor_metadata: dict[str, int],
        *,
        clock: Callable[[], int],
        wait: Wait,
        fail: Callable[[Batch, int, Exception], None],
        drop: Callable[[str, Batch, Sequence[int]], None],
        skips_errors: bool,
    ) -> None:
        self.partition = partition
        self.stores = stores
        self.global_stores: Mapping[str, Store] = {}
        """The stores of the global tables, which all tasks of the process read."""
        self.processor_metadata = processor_metadata
        """Named integers that are committed with the task's offsets, such as an operator's stream time.

        Keys begin with the name of a store, and values must never decrease (``applications/processor_metadata``).
        """
        self.clock = clock
        """Returns the wall-clock time in milliseconds."""
        self.wait = wait
        self.fail = fail
        """Takes a batch, an index and that record's exception. Raises, unless the error policy skips the record."""
        self.drop = drop
        """Takes a reason, a batch, and the indexes of its records that an operator leaves out."""
        self.skips_errors = skips_errors
        self.source_partition = partition
        """The partition of the records that are being processed, if one task is given those of several."""
        self.topic = ""
        """The topic of the records that are being processed."""
        self.input: Input | None = None
        """The serialized records that the current ones are among."""
        self.origins: Mapping[str, Origins] = {}
        """For each repartitioned input, where its current records come from (``streams/origins``)."""
        self.stream_time = -1
        """The task's highest timestamp so far. Only maintained if an operator ``observes_stream_time``."""
        self.future: FutureTimestamps | None = None
        self.redated: Collection[tuple[int, int]] = ()
        """The offset and the new timestamp of each current record whose own timestamp was too far in the future."""
        self.outputs: list[Output] = []
        self.dropped: Counter[str] = Counter()
        """How many records were dropped, by reason: "null key", "null value", "late", "future timestamp",
        "stale response" or "error"."""
        self.shared: dict[Hashable, Any] = {}
        """In-memory state that several operators share, such as the two sides of a join, by store name or by join."""
        self.interruption = Interruption()
        """A loop that calls a user's function for each record must take one column from its ``guard``."""
        self.tick_ends_at = inf
        """The monotonic time from which ``advance_wall_clock`` should leave further work to its next call."""
        self.budget = ResultBudget(self.interruption)
        """An operator that can have any number of results at once must emit them through this budget."""

    def position_of(self, offset: int) -> Position:
        """Return the topic, the partition and the offset at which the application has read a current record."""
        origins = self.origins.get(self.topic)
        return (origins and origins.position_of(offset)) or (self.topic, self.source_partition, offset)

    def records(self, batch: Batch) -> list[Record[Any, Any]]:
        """Return current records as objects, with their positions."""
        if self.topic not in self.origins or batch.offsets is None:
            return batch.records(self.topic, self.partition)
        columns = batch.keys, batch.values, batch.timestamps, batch.headers or repeat(())
        return list(map(Record, *columns, *zip(*map(self.position_of, batch.offsets), strict=True)))

    def apply(
        self, function: Callable[..., Any], batch: Batch, column: list[Any], *others: list[Any]
    ) -> tuple[Batch, list[Any]]:
        """Call a function with each row of the columns. Return the records for which it succeeded, and its results."""
        calls = map(function, self.interruption.guard(column), *others)
        count = len(batch.keys)
        results: list[Any] = []
        failed: list[int] = []
        while True:
            try:
                results += calls  # Keeps the results before an exception.
                if len(results) >= count:
                    break
                raise RuntimeError("the function raised StopIteration")
            except Exception as error:
                self.fail(batch, len(results), error)
                failed.append(len(results))
                results.append(None)
        if results:
            reject_coroutine(results[0])
        return _successes(batch, results, failed) if failed else (batch, results)

    def serialize(
        self, serde: Serde, batch: Batch, column: list[Any], description: str
    ) -> tuple[Batch, list[bytes | None]]:
        """Serialize a column. Return the records for which that succeeded, and the bytes."""
        if type(column) is Serialized:
            return batch, column
        if isinstance(serde, BulkSerde):
            with suppress(Exception):  # The loop below finds the record that has failed.
                return batch, convert_present(serde.serialize_all, column)
        serialize = serde.serialize
        results: list[bytes | None] = []
        failed: list[int] = []
        for item in column:
            try:
                results.append(None if item is None else serialize(item))
            except Exception as error:
                self.fail(batch, len(results), serialization_error(description, serde, error))
                failed.append(len(results))
                results.append(None)
        return _successes(batch, results, failed) if failed else (batch, results)

    def keyed(self, serde: Serde, batch: Batch, *, tombstones: bool = False) -> tuple[Batch, list[Any]]:
        """Return the records that have a key and, unless ``tombstones``, a value; and their serialized keys."""
        batch = self.drop_nulls(batch, batch.keys, "null key")
        if not tombstones:
            batch = self.drop_nulls(batch, batch.values, "null value")
        return self.serialize(serde, batch, batch.keys, "a key")

    def drop_nulls(self, batch: Batch, column: list[Any], reason: str) -> Batch:
        """Return the records for which a column is not None."""
        if not has_null(column):
            return batch
        nulls = [index for index, item in enumerate(column) if item is None]
        self.drop(reason, batch, nulls)
        return batch.without(nulls)

    def future_records(self, batch: Batch) -> list[int]:
        """Return the indexes of the records whose timestamps are, or were at their source, too far in the future."""
        if self.future is None:
            return []
        indexes = self.future.find(self.topic, batch.timestamps)
        if self.redated and batch.offsets is not None:
            records = enumerate(zip(batch.offsets, batch.timestamps, strict=True))
            indexes = sorted(indexes + [index for index, record in records if record in self.redated])
        return indexes

    def drop_future_records(self, batch: Batch) -> Batch:
        """Report the ``future_records``, which must not reach a window, and return the others."""
        indexes = self.future_records(batch)
        for index in indexes:
            assert self.future is not None
            self.fail(batch, index, self.future.error())
        return batch.without(indexes)


def reject_coroutine(result: object) -> None:
    """Raise ``TopologyError`` if a function has returned a coroutine, which nothing would await."""
    if type(result) is CoroutineType:
        result.close()
        raise TopologyError(f"{result.__qualname__} is asynchronous: only map_async and sink await their function")


def _successes(batch: Batch, results: list[Any], failed: list[int]) -> tuple[Batch, list[Any]]:
    excluded = set(failed)
    return batch.without(failed), [result for index, result in enumerate(results) if index not in excluded]
