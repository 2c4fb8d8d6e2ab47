"""Decide whether the conditions of a batch hold (decision 0120).

A condition is compared with the log end, not with the high watermark: two records with the same expectation must not
both pass. Tombstones count, and so do earlier records of the same batch. Aborted records do not.
"""

from collections.abc import Mapping, Sequence

from ottla.keys.conditional_batch import Condition
from ottla.keys.keyed_log import KeyedLog, Outcome, ReadBudget
from ottla.keys.latest import Latest
from ottla.model.murmur2 import murmur2
from ottla.records.batch import BatchHeader
from ottla.records.validate import RecordError
from ottla.wire.conditions import NO_RECORD, Conflict


def find_misplaced(conditions: Sequence[Condition], partition: int, partition_count: int) -> list[RecordError]:
    """Return an error for each record outside its key's partition. Otherwise two writers with different partitioners
    could both win, each in its own partition."""
    if partition_count == 1:
        return []
    errors = []
    for condition in conditions:
        own = (murmur2(condition.key) & 0x7FFFFFFF) % partition_count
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
    budget = ReadBudget()
    for hit in log.oldest_first(condition.key, min(condition.expected + 1, log.end_offset)):
        if not budget.charge(hit):
            break
        if log.outcome(hit.batch) is not Outcome.ABORTED:
            return hit.batch if _identity(hit.batch) == _identity(header) else None
    return None


def _identity(batch: BatchHeader) -> tuple[int, ...]:
    return batch.producer_id, batch.producer_epoch, batch.base_sequence, batch.last_offset_delta
