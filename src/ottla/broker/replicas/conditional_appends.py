"""The step that a client's batch passes on a topic with a key index, after duplicate detection and before the write.

The rules are in ``keys``. This module is imported with the first such batch.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from ottla.broker.replicas.append_rules import IndexReads, OffsetConflict
from ottla.broker.replicas.indexed_log import IndexedLog
from ottla.keys.conditional_batch import Condition, read_conditions, without_conditions
from ottla.keys.conditions import find_conflicts, find_equal_record, find_first_attempt, find_misplaced
from ottla.keys.latest import LatestRecords
from ottla.records.batch import BatchHeader, read_header, rewrite_batch
from ottla.records.compression import compress
from ottla.records.errors import CorruptRecord
from ottla.records.reader import read_body
from ottla.records.scan import scan
from ottla.records.validate import ProduceRules, RecordsRejected, Validated
from ottla.runtime.logging import get_logger
from ottla.storage.log import Log
from ottla.transactions.producer_state import Duplicate
from ottla.wire.errors import ErrorCode, KafkaError

logger = get_logger(__name__)

TRY_AGAIN: Final = ErrorCode.NOT_ENOUGH_REPLICAS
"""All clients retry it and know that nothing was appended. Apache Kafka uses it so for unverified transactions."""
WARNING_INTERVAL_MS: Final = 60_000


class ConditionalAppends:
    """The state of one partition while this broker leads it."""

    def __init__(self, partition_count: Callable[[], int]) -> None:
        self._partition_count = partition_count
        self._latest = LatestRecords()
        self._erasure_count = 0
        self._next_warning_ms = 0

    def admit(
        self, log: Log, validated: Validated, rules: ProduceRules, now_ms: int, reads: IndexReads
    ) -> Validated | Duplicate:
        """Check a batch for the end of ``log``. Raises ``KafkaError``, and ``OffsetConflict`` for a conflict."""
        [(_, header)] = validated.headers
        try:
            return self._admit(log, validated, rules, now_ms, reads)
        except KafkaError as error:
            if not error.retriable:
                log.producers.record_refusal(header)
            raise

    def _admit(
        self, log: Log, validated: Validated, rules: ProduceRules, now_ms: int, reads: IndexReads
    ) -> Validated | Duplicate:
        [(_, header)] = validated.headers
        try:
            body = validated.body or read_body(validated.batches, header, limit=rules.decompressed_bytes_max)
            fields = scan(header, body)
            conditions = read_conditions(body, fields)
        except CorruptRecord as error:
            # The index could not read this batch either. CORRUPT_MESSAGE would make the producer retry.
            raise KafkaError(ErrorCode.INVALID_RECORD, error.message) from error
        if not conditions:
            return replace(validated, body=body)
        if reads.is_over_limit:
            raise KafkaError(TRY_AGAIN, "The conditions of this request need more reads; a retry continues them")
        self._check_partition(log, conditions, now_ms)
        duplicate = self._check_offsets(log, header, conditions, reads)
        if duplicate is not None:
            return duplicate
        return _rewritten(validated, without_conditions(body, fields, conditions), rules)

    def _check_partition(self, log: Log, conditions: list[Condition], now_ms: int) -> None:
        errors = find_misplaced(conditions, log.topic_partition.partition, self._partition_count())
        if not errors:
            return
        reason = errors[0].message
        if now_ms >= self._next_warning_ms:
            # Some clients show only the error code, which their application then takes for a conflict.
            self._next_warning_ms = now_ms + WARNING_INTERVAL_MS
            logger.warning("a conditional append was rejected", partition=log.topic_partition, reason=reason)
        raise RecordsRejected(ErrorCode.INVALID_RECORD, reason, errors)

    def _check_offsets(
        self, log: Log, header: BatchHeader, conditions: list[Condition], reads: IndexReads
    ) -> Duplicate | None:
        indexed = IndexedLog(log, TRY_AGAIN, reads)
        keys = [condition.key for condition in conditions if condition.previous_index is None]
        if log.key_index is not None and len(log.key_index.erasures.in_order) != self._erasure_count:
            # A suspended search may have found a record that is erased now.
            self._erasure_count = len(log.key_index.erasures.in_order)
            self._latest = LatestRecords()
        latest = self._latest.find(indexed, keys)
        if latest is None:
            raise KafkaError(TRY_AGAIN, "The conditions of this batch need more reads; a retry continues them")
        errors = find_conflicts(conditions, latest, producer_id=header.producer_id, base_offset=log.log_end_offset)
        if not errors:
            return None
        if _is_unknown_producer(log, header):
            stored = find_first_attempt(indexed, header, conditions[0])
            if stored is not None:
                return Duplicate(stored.base_offset, stored.last_offset, stored.max_timestamp)
        raise OffsetConflict(errors, find_equal_record(indexed, header, conditions))


def _rewritten(validated: Validated, body: bytes, rules: ProduceRules) -> Validated:
    [(_, header)] = validated.headers
    codec = header.codec
    batch = rewrite_batch(header, compress(codec, body, rules.levels.of(codec)), codec)
    if len(batch) > rules.size_max:
        message = f"Compressed at the topic's level, the batch has {len(batch)} bytes, more than {rules.size_max}"
        raise KafkaError(ErrorCode.MESSAGE_TOO_LARGE, message)
    return replace(
        validated, batches=memoryview(batch), headers=[(0, read_header(batch))], body=body, is_conditional=True
    )


def _is_unknown_producer(log: Log, header: BatchHeader) -> bool:
    return header.producer_id >= 0 and log.producers.get(header.producer_id) is None
