"""The rules by which an event store accepts the pages of a key as its whole history."""

from collections.abc import Sequence

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._history.reader import KeyPage
from ottla.client._producer.record import SerializedRecord
from ottla.wire.conditions import NO_RECORD


def possible_loss(first_page: KeyPage, after: int) -> str | None:
    """Return the reason why the key may have lost records above offset ``after``, or None."""
    if first_page.compacted:
        return "the topic is or was compacted, which removes all but the latest record of a key"
    if first_page.log_start_offset > after + 1:
        return (
            f"the records of partition {first_page.partition} below offset {first_page.log_start_offset} were deleted"
        )
    return None


def snapshot_fault(first_page: KeyPage, records: Sequence[ConsumerRecord], after: int) -> str | None:
    """Return the reason why ``records``, read from offset ``after``, do not continue a snapshot of that version."""
    if after == NO_RECORD:
        return None
    is_retained = first_page.log_start_offset <= after and not first_page.compacted
    if is_retained and (not records or records[0].offset != after):
        return f"it has no record at offset {after}, so the snapshot is of another key or topic"
    tombstone = last_tombstone(records)
    if tombstone is not None and tombstone > after:
        return f"a tombstone at offset {tombstone} has deleted it since the snapshot"
    return None


def last_tombstone(records: Sequence[ConsumerRecord]) -> int | None:
    """Return the offset of the last record without a value."""
    return max((record.offset for record in records if record.value is None), default=None)


def may_be_same(stored: ConsumerRecord, sent: SerializedRecord, timestamp_ms: int) -> bool:
    """Return True unless a stored record of the key differs from the one that was sent with this timestamp."""
    has_broker_time = stored.timestamp_type != 0
    return stored.value == sent.value and (has_broker_time or stored.timestamp == timestamp_ms)
