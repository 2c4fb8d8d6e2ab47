"""Checks the batches of a fetch response by their headers and checksums, without decoding their records."""

from enum import Enum
from struct import Struct
from typing import Final, NamedTuple

from ottla.backup.layout import LastBatch
from ottla.records.batch import (
    ATTRIBUTES_POSITION,
    BATCH_OVERHEAD,
    LENGTH_OVERHEAD,
    MAGIC,
    MAGIC_POSITION,
    BatchHeader,
    CorruptRecord,
    read_header,
)
from ottla.records.crc import crc32c
from ottla.records.legacy import to_record_batches

_unpack_fields: Final = Struct(">qi4xbI2xi30xi").unpack_from
"""Reads the base offset, length, magic, CRC, last offset delta and record count."""


class Batches(NamedTuple):
    """All that a partition has from some offset up to ``end_offset``."""

    data: memoryview
    end_offset: int
    has_holes: bool
    """True if compaction has left some of these offsets without a record."""
    last_batch: LastBatch | None
    """None if there is no batch, or if the last one was converted from an older format."""


class Comparison(Enum):
    SAME = "same"
    DIVERGED = "diverged"
    COMPACTED = "compacted"
    """The source has no batch left to compare."""


def take_batches(records: memoryview, start_offset: int, end_offset: int) -> Batches | None:
    """Return the whole batches that have offsets of the range; None if the records end before they reach it.

    Messages of formats 0 and 1 are converted. Raises ``CorruptRecord``.
    """
    try:
        return _take(records, start_offset, end_offset)
    except _OlderFormat:
        batches = _take(memoryview(to_record_batches(records)), start_offset, end_offset)
    # Another fetch would group the messages into other batches.
    return None if batches is None else batches._replace(last_batch=None)


def compare(last: LastBatch, header: BatchHeader) -> Comparison:
    """Compare a copy's last batch with the first one that the source returns for the last offset of that batch."""
    if header.base_offset >= last.next_offset:
        return Comparison.COMPACTED
    place = (header.base_offset, header.next_offset, header.partition_leader_epoch)
    if place != (last.base_offset, last.next_offset, last.leader_epoch):
        return Comparison.DIVERGED
    if header.crc == last.crc:
        return Comparison.SAME
    is_rewritten = header.record_count <= header.last_offset_delta or header.delete_horizon is not None
    return Comparison.COMPACTED if is_rewritten else Comparison.DIVERGED


class _OlderFormat(Exception):
    pass


def _take(records: memoryview, start_offset: int, end_offset: int) -> Batches | None:
    size = len(records)
    first = 0
    last = -1
    position = 0
    expected = start_offset
    has_holes = False
    while expected < end_offset and position + BATCH_OVERHEAD <= size:
        base_offset, length, magic, crc, last_delta, count = _unpack_fields(records, position)
        if magic < MAGIC:
            raise _OlderFormat
        following = position + LENGTH_OVERHEAD + length
        if magic != MAGIC or following < position + BATCH_OVERHEAD:
            raise CorruptRecord(f"the batch at offset {expected} has format {magic} and length {length}")
        if following > size:
            break
        if crc32c(records[position + ATTRIBUTES_POSITION : following]) != crc:
            raise CorruptRecord(f"the batch at offset {base_offset} has a wrong checksum")
        if last < 0 and base_offset + last_delta < start_offset:
            first = position = following
            continue
        if base_offset != expected or count <= last_delta:
            # Only the first batch may begin below the expected offset: a log can start in the middle of one.
            if base_offset < expected and last >= 0:
                raise CorruptRecord(f"a batch at offset {base_offset} follows one that ends at {expected - 1}")
            has_holes = has_holes or base_offset > expected or read_header(records, position).was_compacted
            if base_offset >= end_offset:
                expected = end_offset
                break
        expected = base_offset + last_delta + 1
        last = position
        position = following
    if expected < end_offset and position + MAGIC_POSITION < size and records[position + MAGIC_POSITION] < MAGIC:
        raise _OlderFormat  # Such a message can be shorter than the header of a batch.
    if expected == start_offset:
        return None
    last_batch = None if last < 0 else describe(read_header(records, last))
    return Batches(records[first:position], expected, has_holes, last_batch)


def describe(header: BatchHeader) -> LastBatch:
    return LastBatch(header.base_offset, header.next_offset, header.partition_leader_epoch, header.crc)
