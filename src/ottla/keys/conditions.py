"""Decide whether the conditions of a batch hold (docs/design/storage.md#conditional-appends).

A condition is compared with the log end, not with the high watermark: two records with the same expectation must not
both pass. Tombstones count, and so do earlier records of the same batch. Aborted records do not.
"""

from collections.abc import Mapping, Sequence

from ottla.keys.conditional_batch import Condition
from ottla.keys.keyed_log import Hit, KeyedLog, Outcome, ReadBudget
from ottla.keys.latest import Latest
from ottla.model.murmur2 import murmur2
from ottla.records.batch import BatchHeader, TimestampType
from ottla.records.validate import RecordError
from ottla.wire.conditions import NO_RECORD, Conflict


def own_partition(key: bytes, partition_count: int) -> int:
    """Return the partition that Kafka's default partitioner chooses."""
    return (murmur2(key) & 0x7FFFFFFF) % partition_count


def find_misplaced(conditions: Sequence[Condition], partition: int, partition_count: int) -> list[RecordError]:
    """Return an error for each record outside its key's partition. Otherwise two writers with different partitioners
    could both win, each in its own partition."""
    if partition_count == 1:
        return []
    errors = []
    for condition in conditions:
        own = own_partition(condition.key, partition_count)
        if own != partition:
            message = (
                f"A conditional record with this key belongs in partition {own}, not {partition}. Use Kafka's default "
                "partitioner; with librdkafka, set partitioner=murmur2_random"
            )
            errors.append(RecordError(condition.index, message))
    return errors


def find_conflicts(
    conditions: Sequence[Condition], latest: Mapping[bytes, Latest | None], *, producer_id: int, base_offset: int
) -> list[RecordError]:
    """Return an error for each condition that does not hold in a batch that would be appended at ``base_offset``."""
    errors = []
    for condition in conditions:
        in_transaction = False
        if condition.previous_index is not None:
            actual = base_offset + condition.previous_index
        elif (found := latest[condition.key]) is None:
            actual = NO_RECORD
        else:
            actual = found.offset
            in_transaction = found.outcome is Outcome.OPEN and found.batch.producer_id != producer_id
        if in_transaction or actual != condition.expected:
            message = Conflict(expected=condition.expected, actual=actual, in_transaction=in_transaction).message
            if condition.previous_index is not None:
                message += f" (record {condition.previous_index} of this batch has the same key)"
            errors.append(RecordError(condition.index, message))
    return errors


def find_first_attempt(log: KeyedLog, header: BatchHeader, condition: Condition) -> BatchHeader | None:
    """Return the stored batch of which ``header`` is a retry, for a producer whose state the partition has lost.

    The retry would conflict with its own records. If the batch was accepted, it follows the expected record.
    """
    hit = _successor(log, condition, ReadBudget())
    return hit.batch if hit is not None and _identity(hit.batch) == _identity(header) else None


def find_equal_record(log: KeyedLog, header: BatchHeader, conditions: Sequence[Condition]) -> int | None:
    """Return the offset of a record that this producer has probably written already, in an earlier epoch.

    After a rejected batch, librdkafka sends its unconfirmed records again in a new epoch, in which they are no
    duplicates. Equal content is no proof of that, so such a batch is neither confirmed nor reported as a conflict.
    """
    if header.producer_epoch <= 0 or header.is_transactional:
        return None
    budget = ReadBudget()
    for condition in conditions:
        if budget.is_spent:
            break
        hit = _successor(log, condition, budget)
        if hit is None or hit.batch.producer_id != header.producer_id:
            continue
        if hit.batch.producer_epoch < header.producer_epoch and _has_equal_content(hit, condition):
            return hit.record.offset
    return None


def _successor(log: KeyedLog, condition: Condition, budget: ReadBudget) -> Hit | None:
    """Return the key's first record after the expected one that is not aborted, if the budget suffices."""
    for hit in log.oldest_first(condition.key, min(condition.expected + 1, log.end_offset)):
        if not budget.charge(hit):
            break
        if log.outcome(hit.batch) is not Outcome.ABORTED:
            return hit
    return None


def _has_equal_content(hit: Hit, condition: Condition) -> bool:
    record = hit.record
    if hit.batch.timestamp_type is TimestampType.CREATE_TIME and record.timestamp != condition.timestamp:
        return False
    return record.value == condition.value and record.headers == condition.other_headers


def _identity(batch: BatchHeader) -> tuple[int, ...]:
    return batch.producer_id, batch.producer_epoch, batch.base_sequence, batch.last_offset_delta
