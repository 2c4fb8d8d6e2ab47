"""Keeps the pipelined batches of an idempotent producer in order when one of them is refused with a retriable error.

The batches behind it get a retriable error too. The check of sequence numbers does not suffice: a partition without
state for the producer would append them, as Apache Kafka does, and OUT_OF_ORDER_SEQUENCE_NUMBER makes librdkafka fail
its transaction. See docs/design/request-path.md#order-behind-a-refused-batch.
"""

from collections import OrderedDict
from typing import Final

from msgspec import Struct

from ottla.model import Uuid
from ottla.records.batch import TRANSACTIONAL_FLAG, BatchHeader
from ottla.transactions.producer_state import ProducerStateTable
from ottla.wire.errors import ErrorCode, KafkaError

BATCHES_MAX: Final = 10_000
IN_FLIGHT_MAX: Final = 5
"""Of an idempotent producer. One that sends more batches without a retry has given the postponed one up."""

type Place = tuple[str | Uuid, int]
"""A partition, with its topic's id if the broker does not know the name."""


class _Postponed(Struct):
    sequence: int
    by_leader: bool
    """False if the retry may have gone to another broker."""
    later_batches: int = 0
    first_later_sequence: int | None = None
    is_old: bool = False


class PostponedBatches:
    """The batch that each such producer has to send next, for all partitions of a broker."""

    def __init__(self) -> None:
        self.batches: OrderedDict[tuple[Place, int, int], _Postponed] = OrderedDict()
        """By partition, producer id and epoch. While it is empty, no batch needs a ``check``."""

    def record(self, place: Place, header: BatchHeader, *, by_leader: bool) -> None:
        """Record that a batch was refused with a retriable error."""
        self._await(place, header, _Postponed(header.base_sequence, by_leader))

    def record_rejected(self, place: Place, header: BatchHeader) -> None:
        """Record that the batch of a producer without state was refused permanently. Later ones are then out of order,
        as those of a known producer: kafka-python fails them together with it, so they must not be appended."""
        self._await(place, header, _Postponed(header.base_sequence, by_leader=True, later_batches=IN_FLIGHT_MAX))

    def forget(self, place: Place, header: BatchHeader) -> None:
        """Record that a batch was refused permanently, so that later ones do not wait for it."""
        key = (place, header.producer_id, header.producer_epoch)
        if key in self.batches and self.batches[key].sequence == header.base_sequence:
            del self.batches[key]

    def check(self, place: Place, header: BatchHeader, producers: ProducerStateTable) -> None:
        """Raise ``KafkaError`` for a batch that would overtake a postponed one."""
        key = (place, header.producer_id, header.producer_epoch)
        postponed = self.batches.get(key)
        sequence = header.base_sequence
        if postponed is None or sequence < postponed.sequence:
            return
        is_retry = sequence == postponed.sequence
        # A producer retries in order. If it begins with a later batch, it no longer has the postponed one.
        went_elsewhere = not postponed.by_leader and sequence == postponed.first_later_sequence
        has_passed = _has_passed(producers, header, postponed.sequence) or producers.follows_refusal(header)
        if is_retry or went_elsewhere or has_passed:
            del self.batches[key]
            return
        if postponed.first_later_sequence is None:
            postponed.first_later_sequence = sequence
        postponed.later_batches += 1
        is_given_up = postponed.by_leader and postponed.later_batches > IN_FLIGHT_MAX
        raise KafkaError(
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER if is_given_up else ErrorCode.NOT_ENOUGH_REPLICAS,
            f"Producer {header.producer_id} must first retry its batch with sequence number {postponed.sequence}",
        )

    def check_gap(self, place: Place, header: BatchHeader, producers: ProducerStateTable, inherited_end: int) -> None:
        """Raise as ``check`` does for a batch that is out of order, if the previous leader may have postponed the
        missing ones: one of the producer's last five batches is before ``inherited_end``.

        A transaction needs no such wait, because its abort hides repeated records.
        """
        state = producers.get(header.producer_id)
        if state is None or state.producer_epoch != header.producer_epoch or header.attributes & TRANSACTIONAL_FLAG:
            return
        is_awaited = (place, header.producer_id, header.producer_epoch) in self.batches
        is_inherited = any(batch.last_offset < inherited_end for batch in state.batches)
        if is_inherited and header.base_sequence > state.last_sequence and not is_awaited:
            self._await(place, header, _Postponed(state.last_sequence + 1, by_leader=True))
            self.check(place, header, producers)

    def expire(self) -> None:
        """Forget the refusals from before the previous call. The batches behind them have long arrived."""
        self.batches = OrderedDict((key, postponed) for key, postponed in self.batches.items() if not postponed.is_old)
        for postponed in self.batches.values():
            postponed.is_old = True

    def _await(self, place: Place, header: BatchHeader, postponed: _Postponed) -> None:
        key = (place, header.producer_id, header.producer_epoch)
        earlier = self.batches.get(key)
        if header.producer_id < 0 or (earlier is not None and earlier.sequence < postponed.sequence):
            return
        self.batches[key] = postponed
        self.batches.move_to_end(key)
        if len(self.batches) > BATCHES_MAX:
            self.batches.popitem(last=False)


def _has_passed(producers: ProducerStateTable, header: BatchHeader, sequence: int) -> bool:
    """Return True if the log has that sequence number, which another leader may have appended, or a later epoch."""
    state = producers.get(header.producer_id)
    return state is not None and (state.producer_epoch, state.last_sequence) >= (header.producer_epoch, sequence)
