"""The counts of the records that an application has dropped (docs/design/streams.md#losses). This is a storage format.

The offset of each input partition is committed with the counts of that partition, as entries of the processor metadata.
So they change together with the results, and their sum over a group's offsets is the application's total. For example,
three late records of the topic ``clicks``, the last at offset 17, are

    {"!20da1901:n:late": 3, "!20da1901:at:late": 17, "!20da1901:first": 1700000000000, "!20da1901:last": 1700000060000}

The keys have the CRC-32 of the topic, because earlier releases and Kafka Streams copy each entry to all inputs of a
task. Only the entries of an offset's own topic count. Nothing of a record's contents is stored.
"""

import struct
from base64 import b64decode
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final
from zlib import crc32

from msgspec import Struct

from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.operations.applications.processor_metadata import unpack_processor_metadata

UNREADABLE: Final = "unreadable"
FAILED: Final = "failed"
DELETED: Final = "deleted before they were read"
"""Counts offsets: how many of them were records is not known any more."""
FAILED_EXPRESSION: Final = "failed expression"
"""Counts the evaluations in SQL that have failed, so that a column was NULL or a row was filtered out."""
ERASED: Final = "erased keys"
"""Counts the erasures that could not be applied: the result lacks nothing, but includes records that are gone."""

REASONS: Final = {
    "late": "the record is late: it has arrived after the grace period",
    "null key": "the record has no key",
    "future timestamp": "the record's timestamp is further in the future than max.timestamp.ahead.ms allows",
    UNREADABLE: "the record cannot be deserialized",
    FAILED: "processing the record has failed",
    DELETED: "the records from this offset on were deleted before they were read",
    FAILED_EXPRESSION: "an expression has failed",
    ERASED: "a key was erased",
}
"""The reasons that make a result incomplete. A tombstone in a stream, for example, is dropped but is no loss."""
NOT_RECORDS: Final = (DELETED, FAILED_EXPRESSION, ERASED)
"""The reasons whose counts are not numbers of skipped records."""

_PREFIX: Final = "!"
_COUNT: Final = "n:"
_LAST_OFFSET: Final = "at:"
_FIRST_TIME: Final = "first"
_LAST_TIME: Final = "last"


class LastLoss(Struct, frozen=True, kw_only=True):
    """The position of a dropped record. ``offset`` is -1 if no single input record accounts for it."""

    partition: TopicPartition
    offset: int
    reason: str

    @property
    def position(self) -> str:
        name = f"{self.partition.topic}-{self.partition.partition}"
        return name if self.offset < 0 else f"{name}, offset {self.offset}"

    def __str__(self) -> str:
        # A later release may have more reasons.
        return f"{self.position}: {REASONS.get(self.reason, self.reason)}"


class LossCounts(Struct, frozen=True, kw_only=True):
    """The losses of one input partition, or of several. Times are wall-clock times in milliseconds."""

    by_reason: dict[str, int]
    first_ms: int
    last_ms: int
    last: LastLoss
    """The last skipped record; without any, the last other loss."""
    deleted_from: tuple[str, ...] = ()
    """The topics in which records were deleted before they were read."""


def committed_losses(metadata: Mapping[TopicPartition, str]) -> LossCounts | None:
    """Return the sum of the losses in the metadata of a group's offsets, or None if there are none."""
    found = (from_entries(partition, _unpack(text)[0]) for partition, text in metadata.items())
    return _total([counts for counts in found if counts is not None])


def deletion_warning(offsets: int, topics: Collection[str]) -> str:
    """Return the warning about input that was deleted unread. Without ``topics`` it names none."""
    source = f"topic {', '.join(sorted(topics))}" if topics else "its input"
    return f"the result lacks {count_text(offsets, 'offset')} of {source}, which were deleted unread"


def erasure_warning(keys: int) -> str:
    """Return the warning about the erasures that a query, an application or a sink could not apply."""
    return f"its result still includes the records of {count_text(keys, 'erased key')}"


def to_entries(counts: LossCounts) -> dict[str, int]:
    """Return the losses of one partition as entries of the processor metadata."""
    fields = {_COUNT + reason: count for reason, count in counts.by_reason.items()}
    fields[_LAST_OFFSET + counts.last.reason] = counts.last.offset
    fields[_FIRST_TIME] = counts.first_ms
    fields[_LAST_TIME] = counts.last_ms
    prefix = _prefix_of(counts.last.partition.topic)
    return {prefix + name: value for name, value in fields.items()}


def from_entries(partition: TopicPartition, processor_metadata: Mapping[str, int]) -> LossCounts | None:
    """Return the losses of one partition, or None if it has none."""
    fields = _below(_prefix_of(partition.topic), processor_metadata)
    by_reason = _below(_COUNT, fields)
    if not by_reason:
        return None
    offsets = _below(_LAST_OFFSET, fields)
    reason = max(offsets, key=offsets.__getitem__, default=min(by_reason))
    return LossCounts(
        by_reason=by_reason,
        first_ms=fields.get(_FIRST_TIME, 0),
        last_ms=fields.get(_LAST_TIME, 0),
        last=LastLoss(partition=partition, offset=offsets.get(reason, -1), reason=reason),
        deleted_from=(partition.topic,) if DELETED in by_reason else (),
    )


def is_loss_key(name: str) -> bool:
    """Return True if a key of the processor metadata belongs to the loss counts of any topic."""
    return name.startswith(_PREFIX)


def is_committed_by_task(metadata: str) -> bool:
    """Return True if an offset's metadata is that of Ottla's streams. Kafka Streams adds nothing to its entries."""
    entries, rest = _unpack(metadata)
    return bool(rest) or any(map(is_loss_key, entries))


def _total(parts: list[LossCounts]) -> LossCounts | None:
    if not parts:
        return None
    by_reason: Counter[str] = Counter()
    for part in parts:
        by_reason.update(part.by_reason)
    newest = max(parts, key=lambda part: (part.last.reason not in NOT_RECORDS, part.last_ms, part.last.partition))
    return LossCounts(
        by_reason=dict(by_reason),
        first_ms=min(part.first_ms for part in parts),
        last_ms=max(part.last_ms for part in parts),
        last=newest.last,
        deleted_from=tuple(sorted({topic for part in parts for topic in part.deleted_from})),
    )


def _unpack(metadata: str) -> tuple[dict[str, int], bytes]:
    """Return the processor metadata of an offset and the bytes after it; nothing for another kind of consumer."""
    try:
        return unpack_processor_metadata(b64decode(metadata))
    except ValueError, struct.error:
        return {}, b""


def _prefix_of(topic: str) -> str:
    return f"{_PREFIX}{crc32(topic.encode()):08x}:"


def _below(prefix: str, entries: Mapping[str, int]) -> dict[str, int]:
    return {name.removeprefix(prefix): value for name, value in entries.items() if name.startswith(prefix)}
