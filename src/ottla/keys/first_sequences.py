"""Keep the order of a new producer's batches when its first one is rejected.

A partition accepts any sequence number from a producer that it does not know. So the batches that are in flight behind
a rejected first batch would be written, although their producer may have failed them with it. With conditions, a
rejected first batch is routine. ``transactions.postponed`` covers retriable errors.
"""

from typing import Final

from ottla.records.batch import BatchHeader
from ottla.wire.errors import ErrorCode, KafkaError

PRODUCERS_MAX: Final = 1000


class FirstSequences:
    """The sequence number of the rejected batch of each producer that has no state in a partition."""

    def __init__(self) -> None:
        self._rejected: dict[tuple[int, int], int] = {}

    def check(self, header: BatchHeader) -> None:
        """Raise OUT_OF_ORDER_SEQUENCE_NUMBER for a batch behind a rejected one, as for a known producer."""
        producer = header.producer_id, header.producer_epoch
        first = self._rejected.get(producer)
        if first is not None and header.base_sequence > first:
            raise KafkaError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"Out of order sequence number for producer {header.producer_id}: {header.base_sequence} (incoming "
                f"seq. number) follows the rejected batch at {first}",
            )
        self._rejected.pop(producer, None)

    def record_rejected(self, header: BatchHeader) -> None:
        if len(self._rejected) == PRODUCERS_MAX:
            del self._rejected[next(iter(self._rejected))]
        self._rejected[header.producer_id, header.producer_epoch] = header.base_sequence
