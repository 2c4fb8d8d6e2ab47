"""A task: one sub-topology for one partition. Synchronous and without any input or output of its own.

Records go in as batches of columns, results come out as ``Output``. The same task runs in a worker, in
the test driver and under SQL. Of several inputs the one whose next record is oldest goes first, and of records of one
time those of tables, so a stream meets a table as it was at that time. The caller names the inputs whose next records
are still to be fetched (``intake``): the task does not run ahead of them.
"""

from collections import deque
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.services.errors import ErrorClass, classify
from ottla.streams.operators import Output, compile_topology
from ottla.streams.stores import Store
from ottla.streams.topology import Batch, Join, SubTopology, walk

__all__ = ["Input", "Output", "RecordError", "Task", "UnavailableError", "refuse"]


class Input(Struct, frozen=True):
    """Records of one partition, as bytes; ``next_offset`` is where to go on behind them."""

    topic: str
    keys: list[bytes | None]
    values: list[bytes | None]
    timestamps: list[int]
    offsets: list[int]
    next_offset: int

    def part(self, start: int, end: int) -> "Input":
        """Return the records from number ``start`` up to ``end``."""
        return Input(
            self.topic,
            self.keys[start:end],
            self.values[start:end],
            self.timestamps[start:end],
            self.offsets[start:end],
            self.offsets[end] if end < len(self.offsets) else self.next_offset,
        )


class RecordError(Exception):
    """A record that the program cannot process; the cause says why."""

    def __init__(self, topic: str, partition: int, offset: int, reason: str) -> None:
        super().__init__(f"{topic}-{partition}, offset {offset}: {reason}")
        self.topic, self.partition, self.offset = topic, partition, offset


class UnavailableError(ConnectionError):
    """Records cannot be processed yet, because a service that the program needs does not answer. The cause says which.

    The records may be good, so they are never left out.
    """


def refuse(error: RecordError) -> None:
    """End the program: the way to treat a record that cannot be processed, unless the program names another."""
    raise error


class Task:
    """Processes the records of one partition. ``failed`` is told of each record that cannot be processed: it raises,
    or the record is left out."""

    def __init__(
        self,
        topology: SubTopology,
        partition: int,
        stores: Mapping[str, Store],
        *,
        failed: Callable[[RecordError], None] = refuse,
    ) -> None:
        self.topology = topology
        self.partition = partition
        self.stores = stores
        self.positions: dict[str, int] = {}
        """The offset after the last processed record, by topic, of topics that were read since the last commit."""
        self.processed = 0
        """How many records the task has processed."""
        self._failed = failed
        self._sources: Final = {topic: source for source in topology.sources for topic in source.topics}
        self._queues: Final = {
            topic: _Queue(topic, is_stream=any(isinstance(node, Join) for node in walk([source])))
            for topic, source in self._sources.items()
        }
        self._outputs: list[Output] = []
        self._run = compile_topology(topology, stores, self._outputs.append)

    def add(self, records: Input) -> None:
        """Queue records of one of the task's topics."""
        self._queues[records.topic].add(records)

    def queued(self, topic: str) -> int:
        """Return how many records of a topic wait."""
        return self._queues[topic].size

    def queued_bytes(self, topic: str) -> int:
        """Return the size of the keys and values of a topic that the task holds."""
        return self._queues[topic].size_bytes

    def can_process(self, awaited: Collection[str] = ()) -> bool:
        """Return True if a record is queued, and each of the ``awaited`` topics has one."""
        queues = self._queues
        return any(queue.size for queue in queues.values()) and all(queues[topic].size for topic in awaited)

    def process(self, records_max: int | None = None, awaited: Collection[str] = ()) -> list[Output]:
        """Process queued records, oldest first, up to a number. Return the records to write.

        Stop when the queue of an ``awaited`` topic is empty: its next record may be older than those of the others.
        Raises the exceptions of ``failed``, ``UnavailableError``, and fatal errors such as ``StateError``. After one,
        drop the task with all its uncommitted changes.
        """
        left = records_max if records_max is not None else sum(queue.size for queue in self._queues.values())
        while left > 0 and self.can_process(awaited):
            heads = sorted(queue.head for queue in self._queues.values() if queue.size)
            records = self._queues[heads[0][2]].take(heads[1] if len(heads) > 1 else None, left)
            left -= len(records.offsets)
            self._process(records)
            self.processed += len(records.offsets)
            self.positions[records.topic] = records.next_offset
        outputs = list(self._outputs)
        self._outputs.clear()
        return outputs

    def _process(self, records: Input) -> None:
        """Process records. If that fails, undo it and process each half, until the failing record is alone."""
        written = len(self._outputs)
        try:
            self._run[records.topic](self._decode(records))
        except Exception as error:
            error_class = classify(error, ErrorClass.BAD_RECORD)
            place = f"{records.topic}-{self.partition}, from offset {records.offsets[0]}"
            if error_class is ErrorClass.RETRIABLE:
                raise UnavailableError(f"{place}: {error}") from error
            if error_class is ErrorClass.FATAL:
                error.add_note(f"while processing {place}")
                raise
            del self._outputs[written:]
            for store in self.stores.values():
                store.undo()
            count = len(records.offsets)
            if count > 1:
                self._process(records.part(0, count // 2))
                self._process(records.part(count // 2, count))
                return
            reason = str(error) if isinstance(error, _Undecodable) else f"{type(error).__name__}: {error}"
            failure = RecordError(records.topic, self.partition, records.offsets[0], reason)
            failure.__cause__ = error
            self._failed(failure)
        for store in self.stores.values():
            store.accept()

    def _decode(self, records: Input) -> Batch:
        source = self._sources[records.topic]
        keys = _decoded(source.key, records.keys, "key")
        return Batch(keys, _decoded(source.value, records.values, "value"), records.timestamps)


class _Undecodable(ValueError):
    """Bytes that are not of the type that the program reads."""


def _decoded(serde: Serde, column: list[bytes | None], part: str) -> list[Any]:
    deserialize = serde.deserialize
    try:
        return [None if data is None else deserialize(data) for data in column]
    except Exception as error:
        raise _Undecodable(f"the {part} cannot be deserialized as {serde.name}: {error}") from error


class _Queue:
    """Records of one topic that wait. ``is_stream``: they probe a table, and yield to its records of equal time."""

    __slots__ = ("_batch_bytes", "_batches", "_position", "_rank", "_topic", "size", "size_bytes")

    def __init__(self, topic: str, *, is_stream: bool) -> None:
        self._topic = topic
        self._rank = int(is_stream)
        self._batches: deque[Input] = deque()
        self._position = 0
        """Records of the first batch that were taken."""
        self._batch_bytes: deque[int] = deque()
        self.size = 0
        self.size_bytes = 0
        """Of whole batches: the first one is held until its last record is taken."""

    @property
    def head(self) -> tuple[int, int, str]:
        """The order among queues: the time of the next record, tables before streams, then the name."""
        return self._batches[0].timestamps[self._position], self._rank, self._topic

    def add(self, records: Input) -> None:
        if records.offsets:
            batch_bytes = sum(sum(map(len, filter(None, column))) for column in (records.keys, records.values))
            self._batches.append(records)
            self._batch_bytes.append(batch_bytes)
            self.size_bytes += batch_bytes
            self.size += len(records.offsets)

    def take(self, other: tuple[int, int, str] | None, count_max: int) -> Input:
        """Take records of the first batch as long as they come before the head of the ``other`` queue."""
        batch, start = self._batches[0], self._position
        end = min(len(batch.offsets), start + count_max)
        if other is not None:
            time, rank, _ = other
            last = time if self._rank <= rank else time - 1
            timestamps = batch.timestamps
            end = next((index for index in range(start + 1, end) if timestamps[index] > last), end)
        self.size -= end - start
        if end < len(batch.offsets):
            self._position = end
        else:
            self._batches.popleft()
            self.size_bytes -= self._batch_bytes.popleft()
            self._position = 0
        return batch if end - start == len(batch.offsets) else batch.part(start, end)
