"""Keeps the pipelined batches of an idempotent producer in order when one of them is refused with a retriable error.

The batches behind it get a retriable error too. The check of sequence numbers does not suffice: a partition without
state for the producer would append them, and OUT_OF_ORDER_SEQUENCE_NUMBER makes librdkafka fail its transaction.
"""

from collections import OrderedDict
from typing import Final

from msgspec import Struct

from ottla.model import TopicPartition
from ottla.records.batch import BatchHeader
from ottla.transactions.producer_state import ProducerStateTable
from ottla.wire.errors import ErrorCode, KafkaError

PRODUCERS_MAX: Final = 100_000
IN_FLIGHT_MAX: Final = 5
"""Of an idempotent producer. One that sends more batches without a retry has given the postponed one up."""


class _Postponed(Struct):
    sequence: int
    later_batches: int = 0


class PostponedBatches:
    """The batch that each such producer has to send next."""

    def __init__(self, producers_max: int = PRODUCERS_MAX) -> None:
        self._producers_max = producers_max
        self._batches: OrderedDict[tuple[TopicPartition, int, int], _Postponed] = OrderedDict()

    def __len__(self) -> int:
        return len(self._batches)

    def record(self, partition: TopicPartition, header: BatchHeader, producers: ProducerStateTable) -> None:
        """Record that a batch was refused with a retriable error."""
        producers.record_postponement(header)
        self._await(partition, header)

    def _await(self, partition: TopicPartition, header: BatchHeader) -> None:
        key = (partition, header.producer_id, header.producer_epoch)
        earlier = self._batches.get(key)
        if header.producer_id >= 0 and (earlier is None or header.base_sequence <= earlier.sequence):
            self._batches[key] = _Postponed(header.base_sequence)
        if len(self._batches) > self._producers_max:
            self._batches.popitem(last=False)

    def record_rejected(self, partition: TopicPartition, header: BatchHeader) -> None:
        """Record that the batch of a producer without state was refused permanently. Later ones are then out of order,
        as those of a known producer: kafka-python fails them together with it, so they must not be appended."""
        self._await(partition, header)
        self._batches[partition, header.producer_id, header.producer_epoch].later_batches = IN_FLIGHT_MAX

    def forget(self, partition: TopicPartition, header: BatchHeader) -> None:
        """Record that a batch was refused permanently, so that later ones do not wait for it."""
        key = (partition, header.producer_id, header.producer_epoch)
        if key in self._batches and self._batches[key].sequence == header.base_sequence:
            del self._batches[key]

    def check(self, partition: TopicPartition, header: BatchHeader, producers: ProducerStateTable) -> None:
        """Raise ``KafkaError`` for a batch that would overtake a postponed one."""
        key = (partition, header.producer_id, header.producer_epoch)
        postponed = self._batches.get(key)
        if postponed is None:
            return
        is_retry = header.base_sequence <= postponed.sequence
        if is_retry or _has_passed(producers, header, postponed.sequence) or producers.follows_refusal(header):
            del self._batches[key]
            return
        postponed.later_batches += 1
        is_given_up = postponed.later_batches > IN_FLIGHT_MAX
        raise KafkaError(
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER if is_given_up else ErrorCode.NOT_ENOUGH_REPLICAS,
            f"Producer {header.producer_id} must first retry its batch with sequence number {postponed.sequence}",
        )


def _has_passed(producers: ProducerStateTable, header: BatchHeader, sequence: int) -> bool:
    """Return True if the log has that sequence number, which another leader may have appended, or a later epoch."""
    state = producers.get(header.producer_id)
    return state is not None and (state.producer_epoch, state.last_sequence) >= (header.producer_epoch, sequence)
