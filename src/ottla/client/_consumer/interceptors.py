"""Calls the interceptors of a consumer, most often for tracing."""

import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Protocol

from ottla.client._consumer.decode import ConsumerRecord, RecordBatch
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.model import TopicPartition

logger: Final = logging.getLogger("ottla.client")


class ConsumerInterceptor(Protocol):
    """Sees each record that the consumer hands out, and the committed offsets. Its exceptions are logged and ignored.

    With a blocking consumer ``on_consume`` runs in the thread that takes the records, and ``on_commit`` in the client's
    thread.
    """

    def on_consume(self, record: ConsumerRecord) -> ConsumerRecord:
        """Return the record to hand out instead, usually the same. This is called once, when the application gets the
        record. Batches that are read as columns make no records, so it is not called for them.
        """
        ...

    def on_commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """React to offsets that were stored for the group."""
        ...


class Interceptors:
    """The interceptors of one consumer, in order."""

    def __init__(self, interceptors: Sequence[ConsumerInterceptor]) -> None:
        self._all = tuple(interceptors)

    def consumed(self, records: Iterable[ConsumerRecord]) -> Iterable[ConsumerRecord]:
        """Return the records to hand out. The interceptors see each record when it is taken."""
        return map(self._consume, records) if self._all else records

    def batch(self, batch: RecordBatch) -> RecordBatch:
        """Return a batch whose records pass through the interceptors when they are made."""
        return batch.through(self._consume) if self._all else batch

    def committed(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        for interceptor in self._all:
            try:
                interceptor.on_commit(offsets)
            except Exception:
                logger.exception("an interceptor failed in on_commit")

    def _consume(self, record: ConsumerRecord) -> ConsumerRecord:
        for interceptor in self._all:
            try:
                record = interceptor.on_consume(record)
            except Exception:
                logger.exception("an interceptor failed in on_consume")
        return record
