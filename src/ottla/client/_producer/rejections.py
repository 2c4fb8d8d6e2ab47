"""The errors of a batch that the broker rejects because of some of its records (KIP-467)."""

from collections.abc import Mapping

from ottla.client._errors import BatchRejectedError, ConflictError, InvalidRecordError, RejectedRecord
from ottla.client._producer.batch import Batch, Rejection
from ottla.wire.conditions import Conflict, parse_conflict
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.produce_response import PartitionProduceResponse


def rejection_of(batch: Batch, result: PartitionProduceResponse) -> Rejection | None:
    """Return the errors of the batch's records, or None if the response blames none of them."""
    code = ErrorCode.of(result.error_code)
    if code not in (ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP):
        return None
    named = _named_records(batch, result)
    if not named:
        return None
    rejected = tuple(named.values())
    invalid = {index: _error_of(batch, index, code, record) for index, record in named.items()}
    others = BatchRejectedError(
        code, f"{batch.partition} rejected this record's batch because of another record in it: {rejected[0].reason}"
    )
    for error in (*invalid.values(), others):
        error.rejected = rejected
    return Rejection(invalid=invalid, others=others)


def conflict_error(topic: str, key: bytes, conflict: Conflict) -> ConflictError:
    """Return the exception for a condition that does not hold."""
    message = f"{conflict.message} (key {key!r:.200} of topic {topic!r}); nothing was written"
    return ConflictError(ErrorCode.INVALID_RECORD, message, key=key, expected=conflict.expected, actual=conflict.actual)


def _named_records(batch: Batch, result: PartitionProduceResponse) -> Mapping[int, RejectedRecord]:
    keys = batch.with_keys()
    named: dict[int, RejectedRecord] = {}
    for entry in result.record_errors:
        index = entry.batch_index
        if 0 <= index < batch.count:
            reason = entry.batch_index_error_message or result.error_message or "the broker gives no reason"
            named.setdefault(index, RejectedRecord(key=keys[index], value=batch.values[index], reason=reason))
    return named


def _error_of(batch: Batch, index: int, code: ErrorCode, record: RejectedRecord) -> InvalidRecordError:
    subject = "a record"
    if batch.conditional_on is not None:
        conflict = parse_conflict(record.reason)
        if conflict is not None and record.key is not None:
            return conflict_error(batch.partition.topic, record.key, conflict)
        if batch.count > 1:
            subject = f"the append because of its event at index {index}"
    return InvalidRecordError(code, f"{batch.partition} rejected {subject}: {record.reason}")
