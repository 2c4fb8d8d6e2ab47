"""Find the segments that erasures have to rewrite, and describe that work as a job of the cleaner."""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ottla.config.cleaner import CleanerConfig
from ottla.keys.erasure_request import Erasure
from ottla.records.batch import BATCH_OVERHEAD, read_header
from ottla.records.reader import read_records
from ottla.storage.compaction.cleanable_range import Cleanable, cleaning_job
from ottla.storage.compaction.cleaner_protocol import CleaningJob, Erasing
from ottla.storage.keys.source import end_offset_of, segment_at
from ottla.storage.log import Log
from ottla.storage.segments.segment import Segment

SMALL_SEGMENT_BYTES: Final = 1 << 20


def segments_of(log: Log, erasure: Erasure, end: int) -> Iterator[int]:
    """Yield an offset in each segment that has a record of the erased key below ``end``.

    The log may change between two steps. Raises as lookups in the key index do.
    """
    start = 0
    while log.key_index is not None and (hit := log.key_index.first_of(erasure, start, end)) is not None:
        start = end_offset_of(log, segment_at(log, hit.record.offset))
        yield hit.record.offset


def segments_below_start(log: Log) -> list[int]:
    """Return the base offsets of the segments that still have records below the log start offset.

    Raises ``OSError`` and ``KafkaError``.
    """
    found = []
    for segment in log.segments:
        if segment.base_offset >= log.log_start_offset:
            break
        if segment.size and _begins_below(segment, log.log_start_offset):
            found.append(segment.base_offset)
    return found


def _begins_below(segment: Segment, offset: int) -> bool:
    header = read_header(segment.read(0, BATCH_OVERHEAD))
    # The cleaner reports a damaged batch.
    if header.last_offset < offset or not BATCH_OVERHEAD <= header.size <= segment.size:
        return True
    return any(record.offset < offset for record in read_records(segment.read(0, header.size)))


def erasing_job(log: Log, erasing: Erasing, config: CleanerConfig, now_ms: int) -> CleaningJob:
    """Return the input of a ``CleaningPass`` that rewrites the segments with ``erasing.offsets``. They are sealed."""
    bases = {segment_at(log, offset).base_offset for offset in erasing.offsets}
    if not log.config.compact and all(limit < 0 for limit in log.config.retention):
        bases = _with_small_neighbours(log, bases)
    upper = end_offset_of(log, segment_at(log, max(bases)))
    whole = Cleanable(
        first_dirty_offset=upper, upper_offset=upper, clean_bytes=0, cleanable_bytes=0, overdue_ms=0, point_valid=True
    )
    return replace(cleaning_job(log, whole, config, now_ms), erasing=replace(erasing, offsets=sorted(bases)))


def _with_small_neighbours(log: Log, bases: set[int]) -> set[int]:
    """Add the preceding segments that are cheap to merge. Each erasure rolls the log, and nothing else would ever
    reduce the number of its segments. With retention, a merged segment would keep its old records for longer."""
    chosen = set(bases)
    merged_bytes = None
    for segment in reversed(log.segments):
        if segment.base_offset in bases:
            merged_bytes = (merged_bytes or 0) + segment.size
        elif merged_bytes is not None and segment.size <= _cheap_bytes(merged_bytes, log.config.segment_bytes):
            merged_bytes += segment.size
            chosen.add(segment.base_offset)
        else:
            merged_bytes = None
    return chosen


def _cheap_bytes(merged_bytes: int, segment_bytes: int) -> int:
    return min(max(merged_bytes, SMALL_SEGMENT_BYTES), segment_bytes - merged_bytes)
