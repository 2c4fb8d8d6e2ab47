"""The verification of transactions by a partition (KIP-890), with one ``Guard`` per question to the coordinator.

Before the first record of a transaction is appended, the broker asks the transaction coordinator whether the partition
belongs to the transaction. It creates a ``Guard`` before it asks, and the append must present this guard. If a
transactional batch or a marker is appended in the meantime, the guard becomes invalid, because the answer may be about
a transaction that has ended.

For a client of transaction version 2, the same question also adds the partition to the transaction. Such a client may
start its next transaction before the marker of the last one has arrived; that marker does not invalidate the new guard.
"""

from typing import NamedTuple

from ottla.records.batch import NO_SEQUENCE, BatchHeader
from ottla.records.origin import Origin
from ottla.transactions.producer_state import Duplicate, ProducerStateTable
from ottla.wire.errors import ErrorCode, KafkaError


class Asker(NamedTuple):
    """The producer whose first batch waits, and the sequence of that batch (-1 for coordinators, which use none)."""

    producer_id: int
    producer_epoch: int
    sequence: int = NO_SEQUENCE


class Guard:
    """One unanswered question; ``lowest_sequence`` is the lowest sequence of the batches that wait for the answer."""

    __slots__ = ("adds_partition", "lowest_sequence", "made_ms", "producer_epoch")

    def __init__(self, producer_epoch: int, sequence: int, now_ms: int, *, adds_partition: bool) -> None:
        self.producer_epoch = producer_epoch
        self.lowest_sequence = sequence
        self.made_ms = now_ms
        self.adds_partition = adds_partition

    def see(self, producer_epoch: int, sequence: int) -> None:
        """Note another batch that waits for the same answer."""
        if producer_epoch > self.producer_epoch:
            self.producer_epoch, self.lowest_sequence = producer_epoch, sequence
        elif producer_epoch == self.producer_epoch and sequence < self.lowest_sequence:
            self.lowest_sequence = sequence


class Verifications:
    """The guards of one partition, by producer id."""

    __slots__ = ("_guards",)

    def __init__(self) -> None:
        self._guards: dict[int, Guard] = {}

    def __len__(self) -> int:
        return len(self._guards)

    def start(self, producers: ProducerStateTable, asker: Asker, now_ms: int, *, adds_partition: bool) -> Guard | None:
        """Return the guard for a question; ``None`` if the transaction has records here, so that no question is needed.

        Raises ``KafkaError(INVALID_PRODUCER_EPOCH)``.
        """
        producer_id, epoch, sequence = asker
        producers.check_epoch(producer_id, epoch)
        if producers.has_open_transaction(producer_id, epoch):
            return None
        guard = self._guards.get(producer_id)
        if guard is None:
            guard = self._guards[producer_id] = Guard(epoch, sequence, now_ms, adds_partition=adds_partition)
        guard.see(epoch, sequence)
        return guard

    def check_batch(
        self, producers: ProducerStateTable, header: BatchHeader, origin: Origin, guard: Guard | None, *, required: bool
    ) -> Duplicate | None:
        """Check a transactional batch. As in Apache Kafka, a duplicate is found before the transaction is verified."""
        from_client = origin is Origin.CLIENT
        if from_client:
            duplicate = producers.duplicate_of(header)
            if duplicate is not None:
                return duplicate
        self.check(producers, header, guard, required=required)
        if from_client:
            self.check_sequence(producers, header)
        return producers.check(header, origin)

    def check(self, producers: ProducerStateTable, header: BatchHeader, guard: Guard | None, *, required: bool) -> None:
        """Raise unless the coordinator has verified this transactional batch, or no verification is needed.

        Raises ``KafkaError``: INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE.
        """
        producer_id = header.producer_id
        if producers.has_open_transaction(producer_id, header.producer_epoch):
            return
        producers.check_epoch(producer_id, header.producer_epoch)
        if required and (guard is None or self._guards.get(producer_id) is not guard):
            raise KafkaError(ErrorCode.INVALID_TXN_STATE, "Record was not part of an ongoing transaction")

    def check_sequence(self, producers: ProducerStateTable, header: BatchHeader) -> None:
        """Raise OUT_OF_ORDER_SEQUENCE_NUMBER if an earlier batch of the same producer still waits."""
        guard = self._guards.get(header.producer_id)
        if guard is None:
            return
        sequence = header.base_sequence
        state = producers.get(header.producer_id)
        if guard.adds_partition and sequence != 0 and (state is None or not state.batches):
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"Invalid sequence number for producer {header.producer_id}: {sequence} (incoming seq. number). "
                "Expected sequence 0 for a producer without state in a transaction of version 2",
            )
        if sequence > guard.lowest_sequence:
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"Out of order sequence number for producer {header.producer_id}: {sequence} (incoming seq. number), "
                f"{guard.lowest_sequence} (earliest seen sequence)",
            )

    def record(self, header: BatchHeader) -> None:
        """Update the guards after an append. Only transactional batches, markers or data, have an effect."""
        guard = self._guards.get(header.producer_id)
        if guard is None or not header.is_transactional:
            return
        belongs_to_next = guard.adds_partition and header.is_control and header.producer_epoch == guard.producer_epoch
        if not belongs_to_next:
            del self._guards[header.producer_id]

    def expire(self, now_ms: int, after_ms: int) -> None:
        """Drop guards whose question got no answer in time."""
        for producer_id in [known for known, guard in self._guards.items() if now_ms - guard.made_ms >= after_ms]:
            del self._guards[producer_id]

    def clear(self) -> None:
        self._guards.clear()
