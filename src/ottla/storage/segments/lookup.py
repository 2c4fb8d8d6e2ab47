"""Find batches by offset and records by timestamp in the segments of a log.

All functions may raise ``OSError`` and ``CorruptLogError``. A search by timestamp reads and decompresses at least one
batch.
"""

from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from ottla.records.reader import read_records
from ottla.storage.segments.file_region import FileRegion
from ottla.storage.segments.segment import Segment


class TimestampOffset(NamedTuple):
    """A record found by its timestamp."""

    timestamp: int
    offset: int
    leader_epoch: int


def find_region(
    segments: Sequence[Segment],
    bases: Sequence[int],
    offset: int,
    max_bytes: int,
    *,
    upper: int,
    log_end_offset: int,
    at_least_one: bool,
) -> FileRegion | None:
    """Return the bytes for ``Log.read``, or None. ``bases`` has the base offsets of the segments."""
    slot = len(bases) - 1
    if offset < bases[slot]:
        slot = bisect_right(bases, offset) - 1
    while True:
        segment = segments[slot]
        location = segment.locate(offset)
        if location is not None:
            break
        slot += 1
        if slot == len(segments):
            return None
    following = segments[slot + 1].base_offset if slot + 1 < len(segments) else log_end_offset
    position, first_size = location.position, location.size
    available = (segment.size if upper >= following else _position_of(segment, upper)) - position
    if available <= 0:
        return None
    if max_bytes < available:
        if max_bytes >= first_size:
            available = max_bytes
        elif at_least_one:
            available = min(first_size, available)
        else:
            return None
    return FileRegion(segment.handle, position, available, segment.base_offset)


def _position_of(segment: Segment, offset: int) -> int:
    location = segment.locate(offset)
    return segment.size if location is None else location.position


def first_from(segments: Sequence[Segment], timestamp: int, *, start: int, upper: int) -> TimestampOffset | None:
    """Return the first record with offset ``start`` to ``upper`` whose timestamp is at least ``timestamp``, or None.

    A record at ``upper`` does not count.
    """
    for segment in segments:
        if segment.max_timestamp < timestamp:
            continue
        for position, header in segment.headers(segment.position_for_timestamp(timestamp)):
            if header.max_timestamp < timestamp or header.last_offset < start:
                continue
            if header.base_offset >= upper:
                return None
            for record in read_records(segment.read(position, header.size)):
                if record.timestamp >= timestamp and record.offset >= start:
                    result = TimestampOffset(record.timestamp, record.offset, header.partition_leader_epoch)
                    return result if record.offset < upper else None
    return None


def latest_of(segments: Sequence[Segment]) -> TimestampOffset | None:
    """Return the first record that has the greatest timestamp, or None if no record has a timestamp."""
    best: Segment | None = None
    for segment in segments:
        if segment.max_timestamp >= 0 and (best is None or segment.max_timestamp > best.max_timestamp):
            best = segment
    if best is None:
        return None
    location = best.locate(best.max_timestamp_offset)
    if location is None:
        return None
    position = location.position
    header = next(best.headers(position))[1]
    for record in read_records(best.read(position, header.size)):
        if record.timestamp == header.max_timestamp:
            return TimestampOffset(record.timestamp, record.offset, header.partition_leader_epoch)
    return None
