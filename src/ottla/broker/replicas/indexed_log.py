"""A log with a key index, as the rules in ``keys`` read it."""

from collections.abc import Iterator

from ottla.broker.replicas.append_rules import IndexReads
from ottla.keys.keyed_log import Hit, Outcome
from ottla.records.batch import BatchHeader
from ottla.storage.errors import KeyIndexNotReady
from ottla.storage.log import Log
from ottla.wire.errors import ErrorCode, KafkaError


class IndexedLog:
    """A ``KeyedLog`` for one synchronous block. ``not_ready`` is the error code while the index is being built."""

    def __init__(self, log: Log, not_ready: ErrorCode, reads: IndexReads | None = None) -> None:
        assert log.key_index is not None
        self.start_offset = log.log_start_offset
        self.end_offset = log.log_end_offset
        self._log = log
        self._index = log.key_index
        self._reader = log.key_index.reader()
        self._not_ready = not_ready
        self._reads = reads or IndexReads()
        self._outcomes: dict[int, Outcome] = {}

    def oldest_first(self, key: bytes, start: int) -> Iterator[Hit]:
        return self._read(self._index.oldest_first(key, start))

    def newest_first(self, key: bytes, end: int) -> Iterator[Hit]:
        return self._read(self._index.newest_first(key, end, reader=self._reader))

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
