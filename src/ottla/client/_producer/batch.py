"""A batch of records, and the objects that tell a program whether its records were written.

A batch keeps its records as columns and encodes them once, when it is sent; this keeps the cost of a record low. If a
batch is refused as too large, it is split, and its receipts follow their records into the parts (KIP-126).
"""

import asyncio
from collections.abc import Callable, Generator, Mapping, Sequence
from itertools import pairwise, repeat
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from ottla.model import TopicPartition, Uuid
from ottla.records.batch import BATCH_OVERHEAD
from ottla.records.builder import BatchBuilder, batch_of_one, record_size_max
from ottla.records.compression import Codec
from ottla.records.reader import Header
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ottla.client._producer.accumulator import PartitionQueue

SEQUENCE_MODULUS: Final = 2**31
NO_PRODUCER: Final = (-1, -1)


class RecordMetadata(Struct, frozen=True, gc=False):
    """Partition and offset of an acknowledged record. ``offset`` is -1 with acks=0."""

    topic: str
    partition: int
    offset: int
    timestamp: int


class Receipt(Struct, gc=False, eq=False):
    """The result of a queued record. ``await`` it for the record's ``RecordMetadata``, or ask without waiting.

    It is cheaper than a future because it does nothing until it is used. Any number of tasks may wait for it.
    """

    _batch: "Batch"
    _index: int

    def __await__(self) -> Generator[Any, None, RecordMetadata]:
        batch = self._batch
        if not batch.settled:
            yield from batch.wait().__await__()
        if batch.parts:
            batch = self._follow()
        if batch.error is not None:
            raise batch.error_of(self._index)
        return batch.metadata(self._index)

    def done(self) -> bool:
        """Return True if the record is acknowledged or has failed."""
        return self._batch.settled

    def result(self) -> RecordMetadata:
        """Return partition and offset of the record. Raises ``KafkaError`` if it failed, and
        ``asyncio.InvalidStateError`` if it is neither acknowledged nor failed yet.
        """
        batch = self._batch
        if not batch.settled:
            raise asyncio.InvalidStateError("the record is still in flight")
        if batch.parts:
            batch = self._follow()
        if batch.error is not None:
            raise batch.error_of(self._index)
        return batch.metadata(self._index)

    def exception(self) -> Exception | None:
        """Return the error of the record, or ``None``. Raises ``asyncio.InvalidStateError`` if it is neither
        acknowledged nor failed yet.
        """
        batch = self._batch
        if not batch.settled:
            raise asyncio.InvalidStateError("the record is still in flight")
        if batch.parts:
            batch = self._follow()
        return None if batch.error is None else batch.error_of(self._index)

    def count_in(self, delivery: "Delivery") -> None:
        """Count the record's result in ``delivery``."""
        batch = self._follow()
        if batch.settled:
            delivery.expect(1)
            delivery.settle(1, self.exception())
        else:
            batch.count_in(delivery, self._index, self._index + 1)

    def add_done_callback(self, callback: "Callable[[Receipt], object]") -> None:
        """Call ``callback`` with this receipt when the record is acknowledged or has failed; at once if it has already.
        The callback must not raise.
        """
        if self._batch.settled:
            callback(self)
        else:
            self._batch.call_when_settled(lambda: callback(self))

    def _follow(self) -> "Batch":
        """Return the batch that holds the record now: after a split, one of the parts."""
        while self._batch.parts:
            self._batch, self._index = self._batch.part_of(self._index)
        return self._batch


class Delivery:
    """Counts the results of many records.

    After ``Producer.flush`` no record is pending, even if sending was interrupted: ``acknowledged`` plus ``failed`` is
    the number of records that were queued.
    """

    __slots__ = ("_pending", "_waiting", "acknowledged", "error", "failed")

    def __init__(self) -> None:
        self.acknowledged = 0
        self.failed = 0
        self.error: Exception | None = None
        self._pending = 0
        self._waiting: list[asyncio.Future[None]] = []

    @property
    def pending(self) -> int:
        """The number of records that are neither acknowledged nor failed."""
        return self._pending

    def __await__(self) -> Generator[Any, None, int]:
        return self.wait().__await__()

    async def wait(self) -> int:
        """Wait until no record is pending. Return the number of acknowledged records. Raises the first error."""
        while self._pending:
            future = asyncio.get_running_loop().create_future()
            self._waiting.append(future)
            await future
        if self.error is not None:
            raise self.error
        return self.acknowledged

    def expect(self, records: int) -> None:
        """Add pending records."""
        self._pending += records

    def settle(self, records: int, error: Exception | None) -> None:
        """Count pending records as acknowledged, or as failed with ``error``."""
        self._pending -= records
        if error is None:
            self.acknowledged += records
        else:
            self.failed += records
            self.error = self.error or error
        if not self._pending:
            _wake_all(self._waiting)


class Rejection(Struct, frozen=True, kw_only=True):
    """The errors of a batch that was rejected because of some of its records."""

    invalid: Mapping[int, KafkaError]
    """By the index of each record that the broker has named."""
    others: KafkaError

    def error_among(self, runs: Sequence[int]) -> KafkaError:
        """Return the error of the first invalid record in the runs (start, stop, ...), or else that of the others."""
        for start, stop in zip(runs[::2], runs[1::2], strict=True):
            for index in range(start, stop):
                if index in self.invalid:
                    return self.invalid[index]
        return self.others


class Batch:
    """Records of one partition that are sent together."""

    __slots__ = (
        "_base_offset",
        "_built",
        "_callbacks",
        "_deliveries",
        "_log_append_time",
        "_transactional",
        "_waiting",
        "attempts",
        "conditional_on",
        "created_at",
        "error",
        "first",
        "full",
        "headers",
        "in_doubt",
        "keys",
        "last_failure",
        "number",
        "parts",
        "producer",
        "queue",
        "rejection",
        "retries",
        "sequence",
        "settled",
        "size",
        "timestamps",
        "values",
    )

    def __init__(self, queue: "PartitionQueue", now: float, number: int, first: int = 0) -> None:
        self.queue = queue
        self.number = number
        self.first = first
        """The index that the first of these records had in the batch opened under ``number``: above zero after a
        split.
        """
        self.parts: tuple[Batch, ...] = ()
        """The batches into which this one was split. They are sent in its place."""
        self.created_at = now
        self.attempts = 0
        self.retries = 0
        """The number of attempts that followed one whose records may have reached the log."""
        self.last_failure = ""
        """Why the batch waits for a retry."""
        self.full = False
        self.settled = False
        self.error: Exception | None = None
        self.rejection: Rejection | None = None
        self.conditional_on: Uuid | None = None
        """For a conditional append: the id of the topic to which its expected offset refers."""
        self.in_doubt = False
        """True if an attempt that has ended may be in the log, or may still get there."""
        self.size = BATCH_OVERHEAD
        """An upper bound of the size without compression."""
        self.timestamps: list[int] = []
        self.keys: list[bytes | None] | None = None
        """``None`` if no record has a key."""
        self.values: list[bytes | None] = []
        self.headers: dict[int, Sequence[Header]] = {}
        """By index of the record; most records have no headers."""
        self.producer = NO_PRODUCER
        """The producer id and epoch with which it was sent."""
        self.sequence = -1
        self._base_offset = -1
        self._log_append_time = -1
        self._built: bytes | None = None
        self._transactional = False
        self._waiting: list[asyncio.Future[None]] = []
        self._callbacks: list[Callable[[], object]] = []
        self._deliveries: dict[Delivery, list[int]] = {}
        """The records that each ``Delivery`` counts, as a list of runs: start, stop, start, stop ..."""

    @property
    def partition(self) -> TopicPartition:
        return self.queue.partition

    @property
    def order(self) -> tuple[int, int]:
        """A value that is smaller than that of every later batch of the same partition."""
        return self.number, self.first

    @property
    def count(self) -> int:
        return len(self.values)

    @property
    def divisible(self) -> bool:
        """True if the batch may be split."""
        return len(self.values) > 1 and self.conditional_on is None

    def with_keys(self) -> list[bytes | None]:
        """Return the column of keys; make it if there is none."""
        if self.keys is None:
            self.keys = [None] * len(self.values)
        return self.keys

    def count_in(self, delivery: Delivery, start: int, stop: int) -> None:
        """Count the records from ``start`` to before ``stop`` in ``delivery``."""
        runs = self._deliveries.setdefault(delivery, [])
        if runs and runs[-1] == start:
            runs[-1] = stop
        else:
            runs += start, stop
        delivery.expect(stop - start)

    def call_when_settled(self, callback: Callable[[], object]) -> None:
        self._callbacks.append(callback)

    async def wait(self) -> None:
        """Wait until the batch is acknowledged or has failed."""
        while not self.settled:
            future = asyncio.get_running_loop().create_future()
            self._waiting.append(future)
            await future

    def metadata(self, index: int) -> RecordMetadata:
        """Return partition, offset and timestamp of a record in an acknowledged batch."""
        topic, partition = self.queue.partition
        offset = self._base_offset + index if self._base_offset >= 0 else -1
        stamped = self._log_append_time if self._log_append_time >= 0 else self.timestamps[index]
        return RecordMetadata(topic, partition, offset, stamped)

    def error_of(self, index: int) -> Exception:
        """Return the error of a record in a failed batch."""
        assert self.error is not None
        return self.error if self.rejection is None else self.rejection.error_among((index, index + 1))

    def number_as(self, producer: tuple[int, int], sequence: int, *, transactional: bool) -> None:
        """Set producer id, epoch and first sequence number. The batch is encoded with them."""
        self.producer, self.sequence, self._transactional = producer, sequence, transactional
        self._built = None

    def encoded(self) -> bytes:
        """Return the encoded batch. The bytes stay the same until the batch gets other numbers."""
        if self._built is None:
            self._built = self._write()
        return self._built

    def forget_numbers(self) -> None:
        """Remove the sequence numbers: the broker has said that the batch is not in the log, so it counts as never
        sent.
        """
        self.attempts = 0
        self.producer, self.sequence, self._built = NO_PRODUCER, -1, None

    def split(self, count: int) -> "tuple[Batch, ...]":
        """Divide the records among ``count`` batches; their sequence numbers stay the same. This batch is settled when
        all parts are.
        """
        records = len(self.values)
        edges = [records * number // count for number in range(count + 1)]
        self.full = True
        self.parts = tuple(self._part(start, stop) for start, stop in pairwise(edges))
        self.timestamps, self.keys, self.values, self.headers = [], None, [], {}
        self._built, self._deliveries = None, {}
        for part in self.parts:
            part.call_when_settled(self._part_settled)
        return self.parts

    def part_of(self, index: int) -> "tuple[Batch, int]":
        """Return the part that holds a record after ``split``, and the record's index there."""
        position = self.first + index
        part = next(part for part in reversed(self.parts) if part.first <= position)
        return part, position - part.first

    def settle(self, *, base_offset: int = -1, log_append_time: int = -1, error: Exception | None = None) -> None:
        """Note that the batch is acknowledged or has failed, and wake all that wait for it."""
        if self.settled:
            return
        # Marked as full, so that the next record opens another batch.
        self.settled = self.full = True
        self.error = error
        self._base_offset, self._log_append_time = base_offset, log_append_time
        # Receipts need only the timestamps.
        self._built = None
        self.keys, self.values, self.headers = None, [], {}
        if self._waiting:
            _wake_all(self._waiting)
        for delivery, runs in self._deliveries.items():
            own_error = error if self.rejection is None else self.rejection.error_among(runs)
            delivery.settle(sum(runs[1::2]) - sum(runs[::2]), own_error)
        assert self.timestamps or not self._deliveries
        callbacks, self._callbacks = self._callbacks, []
        for callback in callbacks:
            callback()

    def _part(self, start: int, stop: int) -> "Batch":
        part = Batch(self.queue, self.created_at, self.number, self.first + start)
        part.full = True
        part.attempts, part.retries = self.attempts, self.retries
        part.timestamps, part.values = self.timestamps[start:stop], self.values[start:stop]
        part.keys = None if self.keys is None else self.keys[start:stop]
        part.headers = {index - start: self.headers[index] for index in self.headers if start <= index < stop}
        keys = part.keys or repeat(None, stop - start)
        part.size += sum(
            record_size_max(key, value, part.headers.get(index, ()))
            for index, (key, value) in enumerate(zip(keys, part.values, strict=True))
        )
        if self.sequence >= 0:
            part.producer, part._transactional = self.producer, self._transactional
            part.sequence = (self.sequence + start) % SEQUENCE_MODULUS
        for delivery, runs in self._deliveries.items():
            edges = [min(max(edge, start), stop) - start for edge in runs]
            mine = [edge for run in zip(edges[::2], edges[1::2], strict=True) if run[0] < run[1] for edge in run]
            if mine:
                part._deliveries[delivery] = mine
        return part

    def _part_settled(self) -> None:
        if all(part.settled for part in self.parts):
            self.settle()

    def _write(self) -> bytes:
        if len(self.values) == 1 and self.queue.codec is Codec.NONE:
            return batch_of_one(
                self.timestamps[0],
                None if self.keys is None else self.keys[0],
                self.values[0],
                self.headers.get(0, ()),
                producer_id=self.producer[0],
                producer_epoch=self.producer[1],
                base_sequence=self.sequence,
                transactional=self._transactional,
            )
        builder = BatchBuilder(
            codec=self.queue.codec,
            level=self.queue.level,
            producer_id=self.producer[0],
            producer_epoch=self.producer[1],
            base_sequence=self.sequence,
            transactional=self._transactional,
        )
        builder.fill(self.timestamps, self.keys, self.values, self.headers)
        return builder.build()


def _wake_all(waiting: list[asyncio.Future[None]]) -> None:
    for future in waiting:
        if not future.done():
            future.set_result(None)
    waiting.clear()
