"""A buffer: the entries of consecutive batches of one segment, in memory until they are written as a run."""

from bisect import bisect_left, insort
from collections.abc import Iterator
from typing import Final

from msgspec import UNSET

from ottla.keys.erasure import read_erasure
from ottla.keys.erasure_request import Erasure
from ottla.records.batch import BATCH_OVERHEAD, MAGIC, BatchHeader, iter_headers, read_header, verify_crc
from ottla.records.errors import CorruptRecord
from ottla.records.reader import read_body
from ottla.storage.disk import Disk
from ottla.storage.keys.entries import entries_of
from ottla.storage.keys.runs import RunHeader
from ottla.storage.keys.source import Anchor, Source, end_offset_of, open_segment
from ottla.storage.segments.segment import Segment

ENTRY_MEMORY_BYTES: Final = 88
"""A ``bytes`` object with one entry, and its slot in a list."""
ENTRIES_MAX: Final = 8192
"""Sorting this many delays the event loop by a few milliseconds."""
LOG_BYTES_MAX: Final = 16 << 20
"""Limits the part of the log that has to be read again after a crash."""
STEP_BYTES: Final = 256 << 10
BATCH_COST_BYTES: Final = 1024
RECORD_COST_BYTES: Final = 64
"""A step counts each batch and each record as this many more bytes, so that small ones do not make it longer."""
INSERTIONS_MAX: Final = 256
"""More new entries than this are sorted in faster than they are inserted."""


class Buffer:
    """Has ``count`` entries, for the batches whose last offset is in ``[start, end)``."""

    def __init__(self, segment: Segment, offset: int, position: int) -> None:
        self.segment = segment
        self.start = offset
        self.end = offset
        self.count = 0
        self.contiguous_from = 0
        self.erasures: list[Erasure] = []
        self.end_position = position
        self._start_position = position
        self._last_header = b""
        self._sorted: list[bytes] = []
        self._unsorted: list[bytes] = []

    @property
    def is_full(self) -> bool:
        return self.count >= ENTRIES_MAX or self.end_position - self._start_position >= LOG_BYTES_MAX

    @property
    def header(self) -> RunHeader:
        anchor = Anchor(
            base_offset=self.segment.base_offset, end_position=self.end_position, last_header=self._last_header
        )
        return RunHeader(
            start=self.start,
            end=self.end,
            count=self.count,
            contiguous_from=self.contiguous_from,
            anchors=(anchor,),
            erasures=tuple(self.erasures) or UNSET,
        )

    def add(self, batch: memoryview, header: BatchHeader, body: bytes | None = None) -> int:
        """Add the segment's next batch, and return the size of its records. Raises ``KafkaError`` before any change."""
        body = body or read_body(batch, header)
        if not header.is_control:
            entries = entries_of(batch, header, body, self.end_position)
            self._unsorted += entries
            self.count += len(entries)
        elif (erasure := read_erasure(header, batch)) is not None:
            self.erasures.append(erasure)
        self._skip_to(header.base_offset)
        if header.was_compacted:
            self.contiguous_from = header.next_offset
        self.end = header.next_offset
        self.end_position += header.size
        self._last_header = bytes(batch[:BATCH_OVERHEAD])
        return len(body)

    def read_step(self, log: Source, limit: int) -> None:
        """Add some of the segment's next batches below offset ``limit``. Raises ``OSError`` and ``KafkaError``."""
        window = self._read_window(log.disk)
        segment_end = end_offset_of(log, self.segment)
        cost = 0
        for position, header in iter_headers(window, partial_tail=True):
            verify_crc(window, position, header)
            # The checksum does not cover the base offset.
            if not self.end <= header.last_offset < segment_end:
                raise CorruptRecord(f"a batch ends at offset {header.last_offset}")
            if header.last_offset >= limit:
                self._skip_to(min(header.base_offset, limit))
                self.end = limit
                return
            cost += self.add(window[position:], header) + BATCH_COST_BYTES + header.record_count * RECORD_COST_BYTES
            if cost >= STEP_BYTES or self.end == limit:
                break
        if self.end_position == self.segment.size:
            self._skip_to(limit)

    def _skip_to(self, offset: int) -> None:
        """Cover the offsets up to ``offset``, which have no records."""
        if offset > self.end:
            self.end = offset
            self.contiguous_from = offset

    def _read_window(self, disk: Disk) -> memoryview:
        """Return the segment's next bytes: at least one whole batch, or nothing at its end."""
        remaining = self.segment.size - self.end_position
        if not remaining:
            return memoryview(b"")
        file = open_segment(disk, self.segment)
        header = read_header(disk.read(file.fd, BATCH_OVERHEAD, self.end_position))
        if header.magic != MAGIC or header.size > remaining:
            raise CorruptRecord("no batch begins here")
        window = disk.read(file.fd, min(max(header.size, STEP_BYTES), remaining), self.end_position)
        if len(window) < max(header.size, BATCH_OVERHEAD):
            raise CorruptRecord("the file ends within a batch")
        return memoryview(window)

    def erasures_from(self, offset: int) -> list[Erasure]:
        """Return the erasures whose markers are at ``offset`` or above."""
        return self.erasures[bisect_left(self.erasures, offset, key=lambda erasure: erasure.offset + 1) :]

    def between(self, low: bytes, high: bytes, *, reverse: bool) -> Iterator[bytes]:
        """Iterate over the entries between two bounds."""
        entries = self.sorted_entries()
        slots = range(bisect_left(entries, low), bisect_left(entries, high))
        return map(entries.__getitem__, reversed(slots) if reverse else slots)

    def sorted_entries(self) -> list[bytes]:
        if len(self._unsorted) > INSERTIONS_MAX:
            self._sorted += self._unsorted
            self._sorted.sort()
        else:
            for entry in self._unsorted:
                insort(self._sorted, entry)
        self._unsorted.clear()
        return self._sorted
