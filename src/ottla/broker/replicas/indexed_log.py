"""A log with a key index, as the rules in ``keys`` read it."""

from collections.abc import Iterator
from itertools import chain

from ottla.broker.replicas.append_rules import IndexReads
from ottla.keys.erasure import tombstone_of
from ottla.keys.erasure_request import Erasure
from ottla.keys.keyed_log import Hit, Outcome
from ottla.records.batch import BatchHeader, read_header
from ottla.records.builder import batch_of_one
from ottla.storage.errors import KeyIndexNotReady
from ottla.storage.keys.hits import KeyedRecord
from ottla.storage.log import Log
from ottla.wire.errors import ErrorCode, KafkaError


class IndexedLog:
    """A ``KeyedLog`` for one synchronous block. ``not_ready`` is the error code while the index is being built.

    An erased key begins with the erasure's tombstone, whether the files still have its earlier records or not. With a
    ``high_watermark``, that holds only for the erasures below it.
    """

    def __init__(
        self, log: Log, not_ready: ErrorCode, reads: IndexReads | None = None, *, high_watermark: int | None = None
    ) -> None:
        assert log.key_index is not None
        self.start_offset = log.log_start_offset
        self.end_offset = log.log_end_offset
        self._log = log
        self._index = log.key_index
        self._reader = log.key_index.reader()
        self._not_ready = not_ready
        self._reads = reads or IndexReads()
        self._erasures_below = self.end_offset if high_watermark is None else high_watermark
        self._outcomes: dict[int, Outcome] = {}

    def oldest_first(self, key: bytes, start: int) -> Iterator[Hit]:
        erasure = self._erasure_of(key)
        if erasure is None or start >= erasure.offset:
            return self._read(self._index.oldest_first(key, start))
        if start <= self.start_offset:
            return self._read(self._index.oldest_first(key, erasure.offset))
        # The reader continues from earlier records of the key. It must learn of their end even without the tombstone.
        return chain([_tombstone(erasure, key)], self._read(self._index.oldest_first(key, erasure.offset + 1)))

    def newest_first(self, key: bytes, end: int) -> Iterator[Hit]:
        erasure = self._erasure_of(key)
        start = 0 if erasure is None else erasure.offset
        return self._read(self._index.newest_first(key, end, start=start, reader=self._reader))

    def outcome(self, batch: BatchHeader) -> Outcome:
        if not batch.is_transactional:
            return Outcome.COMMITTED
        if batch.base_offset not in self._outcomes:
            self._outcomes[batch.base_offset] = self._transaction_outcome(batch)
        return self._outcomes[batch.base_offset]

    def was_compacted(self, start: int) -> bool:
        """Return True if compaction may have removed records from ``start`` on, whatever the policy is now."""
        try:
            return self._index.contiguous_from() > max(start, self.start_offset)
        except KeyIndexNotReady as error:
            raise KafkaError(self._not_ready, str(error)) from error

    def _erasure_of(self, key: bytes) -> Erasure | None:
        erasures = self._index.erasures
        return erasures.latest(key, self._erasures_below) if erasures.in_order else None

    def _read(self, hits: Iterator[Hit]) -> Iterator[Hit]:
        self._reads.count += 1
        try:
            for hit in hits:
                self._reads.count += 1
                self._reads.size += hit.bytes_read
                yield hit
        except KeyIndexNotReady as error:
            raise KafkaError(self._not_ready, str(error)) from error

    def _transaction_outcome(self, batch: BatchHeader) -> Outcome:
        producer = self._log.producers.get(batch.producer_id)
        open_since = None if producer is None else producer.transaction_first_offset
        if open_since is not None and open_since <= batch.last_offset:
            return Outcome.OPEN
        try:
            aborted = self._log.aborted_transactions(batch.base_offset, batch.next_offset)
        except OSError as error:
            raise self._log.fail_read(error) from error
        if any(transaction.producer_id == batch.producer_id for transaction in aborted):
            return Outcome.ABORTED
        return Outcome.COMMITTED


def _tombstone(erasure: Erasure, key: bytes) -> Hit:
    header = read_header(batch_of_one(erasure.timestamp, key, None))
    batch = header._replace(base_offset=erasure.offset, partition_leader_epoch=erasure.leader_epoch)
    return KeyedRecord(tombstone_of(erasure, key), batch, 0)
