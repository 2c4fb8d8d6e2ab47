"""The rules by which an event store accepts the pages of a key as its whole history."""

from collections.abc import Sequence

from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._history.reader import KeyPage
from ottla.client._history.version import Version, version_of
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


def snapshot_fault(first_page: KeyPage, records: Sequence[ConsumerRecord], version: Version) -> str | None:
    """Return the reason why ``records``, read from the offset of a version, do not continue a snapshot of it."""
    after = version.offset
    if after == NO_RECORD:
        return None
    is_retained = first_page.log_start_offset <= after and not first_page.compacted
    origin = "so the snapshot is from before a restore, or of another key, topic or cluster"
    tombstone = last_tombstone(records)
    if tombstone is not None and tombstone > after:
        return f"a tombstone at offset {tombstone} has deleted it since the snapshot"
    if begins_at(records, after):
        if version.digest and version != version_of(records[0]):
            return f"it has another event at offset {after}, {origin}"
    elif is_retained:
        return f"it has no record at offset {after}, {origin}"
    return None


def begins_at(records: Sequence[ConsumerRecord], offset: int) -> bool:
    """Return True if the first record has this offset."""
    return bool(records) and records[0].offset == offset


def last_tombstone(records: Sequence[ConsumerRecord]) -> int | None:
    """Return the offset of the last record without a value."""
    return max((record.offset for record in records if record.value is None), default=None)
