"""The records that an instance has taken from its consumer, until its client is known to have them.

    consumer --add--> unsent --mark_sent--> sent --confirm--> (forgotten, and may be committed)
                        ^                     |
                        +-------resend--------+

The v2 API has no acknowledgement, so the client's next request stands for one. Invariant: no offset is committed
beyond a record that is held here.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from ottla.client import ConsumerRecord, TopicPartition

Record = ConsumerRecord[bytes, bytes]

RECORDS_MAX: Final = 10_000
"""Of one response. A limit on bytes alone would not bound empty records."""


class HeldRecords:
    """The records of the last response and those after it, in the order in which the consumer returned them."""

    def __init__(self) -> None:
        self._sent: list[Record] = []
        self._unsent: list[Record] = []
        self._unsent_bytes = 0

    def add(self, records: Sequence[Record]) -> None:
        self._unsent += records
        self._unsent_bytes += sum(map(_size, records))

    def has(self, size_bytes: int) -> bool:
        """Return True if there are unsent records of at least this size, or as many as a response can have."""
        return bool(self._unsent) and (self._unsent_bytes >= size_bytes or len(self._unsent) >= RECORDS_MAX)

    def next_response(self, bytes_max: int) -> list[Record]:
        """Return the first unsent records that fit. The first is included even if it is larger."""
        size_bytes = 0
        for count, record in enumerate(self._unsent):
            size_bytes += _size(record)
            if count == RECORDS_MAX or (count and size_bytes > bytes_max):
                return self._unsent[:count]
        return list(self._unsent)

    def mark_sent(self, records: Sequence[Record]) -> None:
        """Take the records of a response that has been written. Those that were dropped meanwhile are ignored."""
        # By identity: after a seek, an equal record is one that the client has asked to get again.
        written = set(map(id, records))
        self._sent += [record for record in self._unsent if id(record) in written]
        self._set_unsent([record for record in self._unsent if id(record) not in written])

    def confirm(self) -> None:
        """Forget the last response: the client has it."""
        self._sent = []

    def resend(self) -> None:
        """Begin the next response with the records of the last one: it was lost."""
        self._set_unsent(self._sent + self._unsent)
        self._sent = []

    def drop(self, partitions: Collection[TopicPartition]) -> None:
        """Forget the records of partitions that were revoked, or that continue at another offset."""
        self._sent = [record for record in self._sent if _partition(record) not in partitions]
        self._set_unsent([record for record in self._unsent if _partition(record) not in partitions])

    def confirmed_offsets(self, positions: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return the consumer's positions, moved back to the first record that the client may not have."""
        first = {_partition(record): record.offset for record in reversed(self._sent + self._unsent)}
        return {partition: first.get(partition, position) for partition, position in positions.items()}

    def _set_unsent(self, records: list[Record]) -> None:
        self._unsent, self._unsent_bytes = [], 0
        self.add(records)


def _partition(record: Record) -> TopicPartition:
    return TopicPartition(record.topic, record.partition)


def _size(record: Record) -> int:
    headers = sum(len(name) + len(value or b"") for name, value in record.headers) if record.headers else 0
    return len(record.key or b"") + len(record.value or b"") + headers
