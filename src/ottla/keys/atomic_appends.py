"""Recognizes an event store's transactions, which a reader without an isolation level gets only if committed.

Kafka's default would hand a projection the events of an aborted append. See docs/design/storage.md#several-keys.
"""

from struct import Struct as Packer
from typing import Final

from ottla.records.batch import (
    BATCH_OVERHEAD,
    CONTROL_FLAG,
    LENGTH_OVERHEAD,
    MAGIC,
    TRANSACTIONAL_FLAG,
    BatchHeader,
    read_header,
)
from ottla.records.errors import CorruptRecord
from ottla.records.reader import read_body, records_of
from ottla.wire.conditions import ATOMIC_HEADER

PRODUCERS_MAX: Final = 10_000

_unpack_start: Final = Packer(">8xi4xb4xh20xq").unpack_from
"""Length, magic, attributes and producer id of a batch."""


class AtomicAppends:
    """All records of a store's transactional producer have the header, so one batch of each producer is opened."""

    def __init__(self) -> None:
        self._other_producers: set[int] = set()

    def are_in(self, data: object) -> bool:
        """Return True if fetched data has a batch of such a transaction. Damage is left for the reader to report."""
        if not isinstance(data, bytes | memoryview):
            return False
        size = len(data)
        position = 0
        while position + BATCH_OVERHEAD <= size:
            length, magic, attributes, producer_id = _unpack_start(data, position)
            end = position + LENGTH_OVERHEAD + length
            if length <= 0 or end > size:
                break
            is_transactional = attributes & (TRANSACTIONAL_FLAG | CONTROL_FLAG) == TRANSACTIONAL_FLAG and magic == MAGIC
            if is_transactional and producer_id not in self._other_producers and self._is_atomic(data[position:end]):
                return True
            position = end
        return False

    def may_be_one(self, header: BatchHeader) -> bool:
        """Return False for a batch that need not be read."""
        return header.is_transactional and not header.is_control and header.producer_id not in self._other_producers

    def _is_atomic(self, batch: bytes | memoryview) -> bool:
        try:
            header = read_header(batch)
            first = next(iter(records_of(header, read_body(batch, header))), None)
        except CorruptRecord:
            return False
        if first is None:
            return False
        if any(name == ATOMIC_HEADER for name, _ in first.headers):
            return True
        if len(self._other_producers) >= PRODUCERS_MAX:
            self._other_producers.clear()
        self._other_producers.add(header.producer_id)
        return False
