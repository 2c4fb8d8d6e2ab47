"""The queued records of a producer: gathered into batches by partition, until the sender takes them in order.

Invariants, for each partition:
- Batches are sent in the order in which they were opened. A batch gets its sequence numbers when it is first taken,
  without gaps.
- A batch that has to be sent again goes back to the front, in the order of opening, and is then sent alone until it is
  acknowledged. With at most five batches in flight the broker can tell duplicates from gaps.
- A batch that was refused as too large is split. The parts take its position in the queue, and its sequence numbers if
  it had any.
- A batch that was given up after it was sent leaves a gap in the sequence numbers. No new batch is sent until every
  batch that was sent with the old epoch is acknowledged or has failed. A batch that the broker refuses because of the
  gap is not in the log; it gets new numbers in the next epoch.
- A conditional batch is never split, and no other batch is in flight beside it (``conditions``).

Times are seconds of the event loop's clock; the caller passes them in.
"""

import math
from collections import deque
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from ottla.client._producer.batch import NO_PRODUCER, SEQUENCE_MODULUS, Batch, Delivery, Receipt, RecordMetadata
from ottla.model import TopicPartition
from ottla.records.batch import BATCH_OVERHEAD
from ottla.records.compression import Codec

if TYPE_CHECKING:
    from ottla.client._producer.broker_sender import BrokerSender

__all__ = ["Accumulator", "Delivery", "PartitionQueue", "Receipt", "RecordMetadata"]

EPOCH_MAX: Final = 2**15 - 1


class PartitionQueue:
    """The batches of one partition: those that wait, and those in flight."""

    __slots__ = (
        "batch_bytes",
        "codec",
        "gap",
        "in_flight",
        "lane",
        "level",
        "muted_until",
        "next_sequence",
        "partition",
        "producer",
        "refused_from",
        "unproven",
        "waiting",
    )

    def __init__(self, partition: TopicPartition, codec: Codec, level: int | None) -> None:
        self.partition = partition
        self.codec = codec
        self.level = level
        self.waiting: deque[Batch] = deque()
        self.in_flight: list[Batch] = []
        self.producer = NO_PRODUCER
        """Producer id and epoch for the next batch."""
        self.next_sequence = 0
        self.gap = False
        """True if a batch was given up whose sequence numbers were used."""
        self.unproven = True
        """True until the first batch of an epoch is acknowledged; until then it is sent alone. A broker without state
        accepts any first sequence number, and would then refuse the true first batch if that had to be sent again.
        """
        self.refused_from: tuple[int, int] | None = None
        """The first batch that the broker refused because of the gap. No batch after it can be in the log."""
        self.batch_bytes = math.inf
        """Larger batches are split before they are sent, because the broker refused one of about twice this size."""
        self.muted_until = 0.0
        self.lane: BrokerSender | None = None
        """The lane whose list holds this queue."""

    def put_back(self, batch: Batch, muted_until: float) -> None:
        """Queue a batch to be sent again. The queue keeps the order in which batches were opened."""
        if self.refused_from is not None and self.refused_from <= batch.order:
            batch.forget_numbers()
        else:
            self.muted_until = max(self.muted_until, muted_until)
        position = sum(1 for other in self.waiting if other.order < batch.order)
        self.waiting.insert(position, batch)

    def refuse(self, batch: Batch) -> None:
        """React to a broker that refused a batch in flight because of a gap before it: this batch and all later ones
        are sent in the next epoch.
        """
        self.gap = True
        self.refused_from = min(self.refused_from or batch.order, batch.order)
        self.in_flight.remove(batch)
        self.put_back(batch, 0.0)
        for other in self.waiting:
            if other.order > self.refused_from:
                other.forget_numbers()

    def may_send(self, in_flight_max: int) -> bool:
        """Return True if the first batch may be sent now. No batch may overtake one that is sent again."""
        if not self.waiting:
            return False
        head = self.waiting[0]
        if not self.in_flight:
            return not self.gap or head.attempts > 0
        if len(self.in_flight) >= in_flight_max or head.attempts > 0:
            return False
        if head.conditional_on is not None or self.in_flight[0].conditional_on is not None:
            return False
        if self.gap or (self.unproven and self.producer[0] >= 0):
            return False
        for batch in self.in_flight:  # noqa: SIM110 - of few; a generator would cost more than what it looks at
            if batch.attempts > 1:
                return False
        return True

    def close_gap(self) -> bool:
        """Begin the next epoch if no batch of the old one is unfinished. Return True if this closed a gap."""
        if not self.gap or self.in_flight or any(batch.attempts for batch in self.waiting):
            return False
        producer_id, epoch = self.producer
        self.producer = (producer_id, epoch + 1) if 0 <= epoch < EPOCH_MAX else NO_PRODUCER
        self.next_sequence = 0
        self.gap = False
        self.unproven = True
        self.refused_from = None
        return True

    def oldest_sent(self, batch: Batch) -> bool:
        """Return True if every earlier batch that was sent is acknowledged or has failed."""
        return all(other.order >= batch.order for other in (*self.in_flight, *self.waiting) if other.attempts)


class Accumulator:
    """The queues of all partitions, with a limit on their bytes."""

    def __init__(
        self,
        *,
        codec: Codec,
        batch_bytes: int,
        linger_seconds: float,
        buffer_bytes: int,
        level: int | None = None,
    ) -> None:
        self.codec = codec
        self.level = level
        self.batch_bytes = batch_bytes
        self.linger_seconds = linger_seconds
        self.buffer_bytes = buffer_bytes
        self.buffered_bytes = 0
        self.flushing = 0
        """The number of flushes under way. While there are any, batches do not linger."""
        self.open: dict[Batch, None] = {}
        """Unfinished batches, the oldest first."""
        self.opened = 0
        """The number of batches opened so far."""
        self._queues: dict[TopicPartition, PartitionQueue] = {}

    @property
    def empty(self) -> bool:
        """True if every batch is acknowledged or has failed."""
        return not self.open

    @property
    def open_records(self) -> int:
        """The number of records that are neither acknowledged nor failed."""
        return sum(batch.count for batch in self.open)

    @property
    def full(self) -> bool:
        return self.buffered_bytes >= self.buffer_bytes

    def queue(self, partition: TopicPartition) -> PartitionQueue:
        queue = self._queues.get(partition)
        if queue is None:
            queue = self._queues[partition] = PartitionQueue(partition, self.codec, self.level)
        return queue

    def busy_queues(self) -> list[PartitionQueue]:
        """Return the queues with batches that wait or are in flight."""
        return [queue for queue in self._queues.values() if queue.waiting or queue.in_flight]

    def room_for(self, queue: PartitionQueue, size: int, now: float) -> tuple[Batch, bool]:
        """Return the open batch of a partition with room for ``size`` bytes, and True if it was opened by this call."""
        waiting = queue.waiting
        if waiting:
            batch = waiting[-1]
            if not batch.full and batch.attempts == 0:
                if batch.size + size <= self.batch_bytes:
                    return batch, False
                batch.full = True
        self.opened += 1
        batch = Batch(queue, now, self.opened)
        self.open[batch] = None
        waiting.append(batch)
        return batch, True

    def due_at(self, queue: PartitionQueue) -> float:
        """Return the time at which the first batch of a queue should be sent."""
        head = queue.waiting[0]
        if head.full or len(queue.waiting) > 1 or self.flushing or head.attempts > 0:
            return queue.muted_until
        lingered_at = head.created_at + self.linger_seconds
        return max(queue.muted_until, lingered_at)

    def take(self, queue: PartitionQueue, producer: tuple[int, int] = NO_PRODUCER, *, transactional: bool) -> Batch:
        """Take the first batch of a queue and count it as in flight. Number it if it has no sequence numbers;
        ``producer`` is for queues without a producer id.
        """
        batch = queue.waiting.popleft()
        if batch.size > queue.batch_bytes and batch.attempts == 0 and batch.divisible:
            self._replace(batch, min(len(batch.values), math.ceil(batch.size / queue.batch_bytes)))
            batch = queue.waiting.popleft()
        batch.full = True
        if batch.attempts == 0 and producer[0] >= 0:
            # Another partition may have caused a new producer id. Batches with different ids could change order.
            if queue.producer[0] != producer[0] and not queue.in_flight:
                queue.producer, queue.next_sequence, queue.unproven = producer, 0, True
            batch.number_as(queue.producer, queue.next_sequence, transactional=transactional)
            queue.next_sequence = (queue.next_sequence + len(batch.values)) % SEQUENCE_MODULUS
        batch.attempts += 1
        queue.in_flight.append(batch)
        return batch

    def split(self, batch: Batch) -> None:
        """Replace a batch in flight, which was refused as too large, by its halves. Later batches of that size are
        split before they are sent.
        """
        queue = batch.queue
        queue.in_flight.remove(batch)
        self._replace(batch, 2)
        queue.batch_bytes = min(queue.batch_bytes, max(part.size for part in batch.parts))

    def _replace(self, batch: Batch, count: int) -> None:
        parts = batch.split(count)
        for part in parts:
            batch.queue.put_back(part, 0.0)
        del self.open[batch]
        self.open = dict.fromkeys(sorted((*self.open, *parts), key=attrgetter("order")))

    def finish(self, batch: Batch) -> None:
        """Remove a batch that is acknowledged or has failed."""
        queue = batch.queue
        if batch in queue.in_flight:
            queue.in_flight.remove(batch)
        elif batch in queue.waiting:
            queue.waiting.remove(batch)
        if batch in self.open:
            del self.open[batch]
            self.buffered_bytes -= batch.size - BATCH_OVERHEAD

    def restart_sequences(self) -> None:
        """Begin all sequence numbers anew, after the end of a transaction has changed the producer id or epoch."""
        for queue in self._queues.values():
            assert not queue.in_flight, "sequences restart when nothing is in flight"
            queue.producer, queue.next_sequence = NO_PRODUCER, 0
            queue.gap, queue.unproven, queue.refused_from = False, True, None
