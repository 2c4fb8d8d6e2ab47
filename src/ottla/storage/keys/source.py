"""The log as the key index sees it, and the evidence that a file of the index belongs to that log.

Apache Kafka and earlier releases change a log without its index. So a run names the last batch that it covers in each
segment, and is used only if these batches are still in place. Compaction moves such a batch if it removes a record
before it. After a truncation, a batch at the same offset has another leader epoch; replication relies on that too.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import Final, Protocol

from msgspec import Struct

from ottla.config.log import LogConfig
from ottla.records.batch import BATCH_OVERHEAD, read_header
from ottla.storage.disk import Disk
from ottla.storage.segments.file_region import FileHandle
from ottla.storage.segments.segment import Segment

_base_offset: Final = attrgetter("base_offset")


class Source(Protocol):
    """A ``Log``, or a cleaned segment that is not part of its log yet."""

    disk: Disk
    directory: str
    config: LogConfig
    segments: list[Segment]
    log_end_offset: int
    is_erasing: bool

    @property
    def local_start_offset(self) -> int: ...


class Anchor(Struct, frozen=True, kw_only=True):
    """The place in one segment up to which it has been indexed."""

    base_offset: int
    end_position: int
    last_header: bytes
    """The header of the batch that ends there. Empty if no batch of the segment is covered."""


def segment_at(log: Source, offset: int) -> Segment:
    """Return the segment that ``offset`` belongs to, or the first one."""
    return log.segments[max(bisect_right(log.segments, offset, key=_base_offset) - 1, 0)]


def stored_start_offset(log: Source) -> int:
    """Return the base offset of the segment with the log start. Retention deletes only the segments before it."""
    return segment_at(log, log.local_start_offset).base_offset


def end_offset_of(log: Source, segment: Segment) -> int:
    """Return the base offset of the next segment, or the end of the log."""
    following = bisect_right(log.segments, segment.base_offset, key=_base_offset)
    return log.segments[following].base_offset if following < len(log.segments) else log.log_end_offset


def ends_sealed_segment(log: Source, offset: int) -> bool:
    """Return True if ``offset`` is the end of a segment that gets no more appends."""
    segment = segment_at(log, offset - 1)
    return not segment.active and offset == end_offset_of(log, segment)


def is_unchanged(log: Source, start: int, end: int, anchors: Sequence[Anchor]) -> bool:
    """Return True if the offsets ``[start, end)`` have the batches that were indexed. Raises ``OSError``."""
    if not stored_start_offset(log) < end <= log.log_end_offset:
        return False
    first = max(bisect_right(log.segments, start, key=_base_offset) - 1, 0)
    segments = log.segments[first : bisect_left(log.segments, end, key=_base_offset)]
    retained = [anchor for anchor in anchors if anchor.base_offset >= log.segments[0].base_offset]
    if list(map(_base_offset, segments)) != list(map(_base_offset, retained)):
        return False
    return all(_is_in_place(log.disk, segment, anchor, end) for segment, anchor in zip(segments, retained, strict=True))


def _is_in_place(disk: Disk, segment: Segment, anchor: Anchor, end: int) -> bool:
    """Return True if the anchor's batch is the segment's last one below offset ``end``."""
    if anchor.end_position > segment.size:
        return False
    file = open_segment(disk, segment)
    if anchor.last_header:
        position = anchor.end_position - read_header(anchor.last_header).size
        if disk.read(file.fd, BATCH_OVERHEAD, position) != anchor.last_header:
            return False
    if anchor.end_position == segment.size:
        return True
    following = disk.read(file.fd, BATCH_OVERHEAD, anchor.end_position)
    return len(following) == BATCH_OVERHEAD and read_header(following).last_offset >= end


def open_segment(disk: Disk, segment: Segment) -> FileHandle:
    """Return the segment's file. A closed one is opened only for the caller.

    ``Segment.handle`` would keep it open for up to a minute, and a scan of many segments could use up the descriptors.
    """
    if segment.open_handle is not None:
        return segment.open_handle
    path = segment.log_path
    return FileHandle(disk, path, disk.open(path, writable=False))
