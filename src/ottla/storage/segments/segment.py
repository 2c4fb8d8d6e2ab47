"""One segment of a log: a ``.log`` file of record batches and the indexes into it.

A segment is *active* or *sealed*. Batches are appended to the active segment, and its indexes grow. A sealed segment
opens its files on demand, until ``release_files``. The active segment keeps the positions of its latest batches in
memory, so that a consumer at the end of the log is served without a system call.
"""

import errno
import os
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from msgspec import Struct

from ottla.records.batch import BATCH_OVERHEAD, LENGTH_OVERHEAD, MAGIC, BatchHeader, read_header
from ottla.storage.disk import Disk
from ottla.storage.errors import CorruptLogError
from ottla.storage.file_names import (
    FILLER,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    SEGMENT_SUFFIXES,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    segment_file,
)
from ottla.storage.segments.file_region import FileHandle
from ottla.storage.segments.offset_index import OffsetIndex
from ottla.storage.segments.time_index import NO_TIMESTAMP, TimeIndex
from ottla.storage.segments.txn_index import AbortedTransaction, TransactionIndex

TAIL_BATCHES_MAX: Final = 1024
HEADER_READ_BYTES: Final = 4096
SCAN_READ_BYTES: Final = 1 << 20


class Location(Struct, frozen=True, gc=False):
    """The byte position of a batch in the ``.log`` file, and its size in bytes."""

    position: int
    size: int


class Segment:
    """The files of one segment. Owned by one ``Log``. Not thread-safe, except the methods that say so."""

    __slots__ = (
        "_disk",
        "_first_timestamp",
        "_handle",
        "_max_timestamp",
        "_max_timestamp_offset",
        "_tail_floor",
        "_tail_last_offsets",
        "_tail_positions",
        "active",
        "base_offset",
        "bytes_since_index_entry",
        "checked",
        "closed",
        "created_ms",
        "directory",
        "filled_to",
        "index_interval_bytes",
        "indexes_full",
        "mark",
        "offset_index",
        "rebuild",
        "size",
        "time_index",
        "txn_index",
    )

    def __init__(
        self, disk: Disk, directory: str, base_offset: int, size: int, *, index_interval_bytes: int, mark: str = ""
    ) -> None:
        self._disk = disk
        self.directory = directory
        self.mark = mark
        """Suffix of all file names while the segment is not part of the log yet, for example ``.cleaned``."""
        self.base_offset = base_offset
        self.size = size
        """Bytes of batches in the ``.log`` file. The file may be longer: see ``filled_to``."""
        self.filled_to = 0
        """The file size, if the file was preallocated or padded. Else a number that is not above ``size``."""
        self.active = False
        self.index_interval_bytes = index_interval_bytes
        self.bytes_since_index_entry = 0
        self.indexes_full = False
        """True if an index has no room for another entry: the log must begin a new segment."""
        self.created_ms = 0
        self.rebuild: Callable[[Segment], None] | None = None
        """Rebuilds the indexes of a segment if they are damaged."""
        self.checked = True
        """True if the indexes have been checked. A segment that was found at start checks them on first use."""
        self.closed = False
        """True if the segment was deleted, or its log closed."""
        self.offset_index = OffsetIndex(disk, self._path(OFFSET_INDEX_SUFFIX), base_offset)
        self.time_index = TimeIndex(disk, self._path(TIME_INDEX_SUFFIX), base_offset)
        self.txn_index = TransactionIndex(disk, self._path(TXN_INDEX_SUFFIX))
        self._handle: FileHandle | None = None
        self._first_timestamp: int | None = None
        self._max_timestamp: int | None = None
        self._max_timestamp_offset = base_offset
        self._tail_floor = base_offset
        self._tail_last_offsets: list[int] = []
        self._tail_positions: list[int] = []

    @classmethod
    def create(
        cls,
        disk: Disk,
        directory: str,
        base_offset: int,
        *,
        index_interval_bytes: int,
        index_bytes_max: int,
        mark: str = "",
    ) -> "Segment":
        """Create an active segment with empty files. Existing files with their names are emptied."""
        segment = cls(disk, directory, base_offset, 0, index_interval_bytes=index_interval_bytes, mark=mark)
        fd = disk.open(segment.log_path, create=True)
        segment._handle = FileHandle(disk, segment.log_path, fd)
        disk.truncate(fd, 0)
        segment._max_timestamp = NO_TIMESTAMP
        segment.offset_index.file.reset(index_bytes_max)
        segment.time_index.reset(index_bytes_max)
        segment.txn_index.reset()
        segment.active = True
        segment._note_fullness()
        return segment

    # Names and files -------------------------------------------------------------------------------------------------

    @property
    def log_path(self) -> str:
        return self._path(LOG_SUFFIX)

    @property
    def paths(self) -> tuple[str, ...]:
        """The paths of all files that a segment can have. Often there is no transaction index."""
        return tuple(self._path(suffix) for suffix in SEGMENT_SUFFIXES)

    @property
    def handle(self) -> FileHandle:
        """The open ``.log`` file. It is opened on first use."""
        handle = self._handle
        if handle is None:
            handle = self._handle = FileHandle(self._disk, self.log_path, self._disk.open(self.log_path))
        return handle

    @property
    def open_handle(self) -> FileHandle | None:
        """The ``.log`` file, or None if it is not open."""
        return self._handle

    def _path(self, suffix: str) -> str:
        return os.path.join(self.directory, segment_file(self.base_offset, suffix) + self.mark)

    # Appending -------------------------------------------------------------------------------------------------------

    def append(self, batches: bytes | bytearray | memoryview, headers: Sequence[tuple[int, BatchHeader]]) -> None:
        """Write whole batches at the end and add them to the indexes.

        After an ``OSError`` the segment has the same batches as before. Bytes that were written beyond ``size`` are cut
        off again. If that fails too, readers do not see them, and the next append overwrites them.
        """
        start = self.size
        self._write_at_end(batches)
        if not start:
            self._first_timestamp = headers[0][1].max_timestamp
        interval = self.index_interval_bytes
        since = self.bytes_since_index_entry
        max_timestamp = self._max_timestamp
        assert max_timestamp is not None, "not an active segment"
        for at, header in headers:
            position = start + at
            last_offset = header.base_offset + header.last_offset_delta
            if header.max_timestamp > max_timestamp:
                self._max_timestamp = max_timestamp = header.max_timestamp
                self._max_timestamp_offset = last_offset
            if since > interval:
                self._index(last_offset, position)
                since = 0
            since += header.batch_length + LENGTH_OVERHEAD
            self._tail_last_offsets.append(last_offset)
            self._tail_positions.append(position)
        self.bytes_since_index_entry = since
        self.size = start + len(batches)
        if len(self._tail_positions) > TAIL_BATCHES_MAX:
            self.shorten_tail(TAIL_BATCHES_MAX // 2)

    def _write_at_end(self, data: bytes | bytearray | memoryview) -> None:
        """Write ``data`` behind the batches. Raises ``OSError`` as ``append`` does."""
        try:
            self._disk.write(self.handle.fd, data, self.size)
        except OSError:
            # Part of the data may be in the file. If the cut fails too, it stays there until the segment is sealed.
            self.filled_to = max(self.filled_to, self.size + len(data))
            self.cut(self.size)
            raise

    def _index(self, last_offset: int, position: int) -> None:
        """Add index entries. A disk error is ignored, because the index can be rebuilt from the log."""
        if self.indexes_full:
            return
        try:
            self.offset_index.append(last_offset, position)
            self.time_index.maybe_append(self.max_timestamp, self._max_timestamp_offset)
        except OSError:
            pass
        self._note_fullness()

    def _note_fullness(self) -> None:
        self.indexes_full = self.offset_index.full or self.time_index.full

    def shorten_tail(self, batches: int) -> None:
        """Keep the positions of only this many batches in memory. Earlier batches are found through the index."""
        surplus = len(self._tail_positions) - batches
        if surplus > 0:
            self._tail_floor = self._tail_last_offsets[surplus - 1] + 1
            del self._tail_last_offsets[:surplus]
            del self._tail_positions[:surplus]

    def index_batch(self, position: int, header: BatchHeader) -> None:
        """Add a batch to the indexes that is in the file already. Used to rebuild the indexes."""
        if header.max_timestamp > self.max_timestamp:
            self._max_timestamp = header.max_timestamp
            self._max_timestamp_offset = header.last_offset
        if self.bytes_since_index_entry > self.index_interval_bytes:
            self._index(header.last_offset, position)
            self.bytes_since_index_entry = 0
        self.bytes_since_index_entry += header.size

    # Finding ---------------------------------------------------------------------------------------------------------

    def locate(self, offset: int) -> Location | None:
        """Return the first batch that ends at ``offset`` or later, or None if the segment has none.

        Raises ``CorruptLogError`` if a batch header that has to be read is damaged.
        """
        if offset >= self._tail_floor and self._tail_positions:
            slot = bisect_left(self._tail_last_offsets, offset)
            positions = self._tail_positions
            if slot == len(positions):
                return None
            after = positions[slot + 1] if slot + 1 < len(positions) else self.size
            return Location(positions[slot], after - positions[slot])
        for position, header in self.headers(self._batch_position(lambda index: index.lookup(offset))):
            if header.base_offset + header.last_offset_delta >= offset:
                return Location(position, header.batch_length + LENGTH_OVERHEAD)
        return None

    def headers_up_to(self, end: int, size: int) -> Iterator[tuple[int, BatchHeader]]:
        """Yield the batches in the last ``size`` bytes before position ``end``, and perhaps some batches before them.

        Yields and raises as ``headers`` does.
        """
        for position, header in self.headers(self._batch_position(lambda index: index.lookup_position(end - size))):
            if position >= end:
                break
            yield position, header

    def _batch_position(self, look_up: Callable[[OffsetIndex], tuple[int, int]]) -> int:
        """Return the position that ``look_up`` finds in the index. Rebuild the index first if that entry is wrong."""
        self.check_indexes()
        entry = look_up(self.offset_index)
        if entry[1] and not self._points_at_batch(*entry):
            self._rebuild_indexes()
            entry = look_up(self.offset_index)
        return entry[1]

    def _points_at_batch(self, last_offset: int, position: int) -> bool:
        """Return True if a batch that ends with ``last_offset`` begins at ``position``.

        Indexes have no checksum, and a reader that follows a wrong entry would skip records.
        """
        if position + BATCH_OVERHEAD > self.size:
            return False
        header = read_header(self.read(position, BATCH_OVERHEAD))
        return header.magic == MAGIC and header.last_offset == last_offset

    def position_for_timestamp(self, timestamp: int) -> int:
        """Return the position from which to search for the first record whose timestamp is at least ``timestamp``."""
        self.check_indexes()
        indexed, offset = self.time_index.lookup(timestamp)
        if indexed >= 0 and not self._has_timestamp(offset, indexed):
            self._rebuild_indexes()
            indexed, offset = self.time_index.lookup(timestamp)
        location = self.locate(offset) if indexed >= 0 else None
        return location.position if location is not None else 0

    def _has_timestamp(self, offset: int, timestamp: int) -> bool:
        """Return True if an entry of the time index is correct."""
        location = self.locate(offset)
        if location is None:
            return False
        header = read_header(self.read(location.position, BATCH_OVERHEAD))
        return header.max_timestamp == timestamp and header.base_offset <= offset

    def headers(self, position: int = 0) -> Iterator[tuple[int, BatchHeader]]:
        """Yield position and header of each batch from ``position`` to the end of the segment.

        A batch must begin at ``position``. Only headers are read. Raises ``CorruptLogError`` if the bytes below
        ``size`` are not whole batches.
        """
        handle = self.handle  # This reference keeps the file open if the segment releases it between two batches.
        end = self.size
        window, window_at = b"", 0
        while position < end:
            at = position - window_at
            if at < 0 or at + BATCH_OVERHEAD > len(window):
                window, window_at, at = (
                    self._disk.read(handle.fd, min(HEADER_READ_BYTES, end - position), position),
                    position,
                    0,
                )
                if len(window) < BATCH_OVERHEAD:
                    raise CorruptLogError(self.log_path, position, f"{end - position} bytes are no whole batch header")
            header = read_header(window, at)
            size = header.batch_length + LENGTH_OVERHEAD
            if size < BATCH_OVERHEAD or header.magic != MAGIC or position + size > end or header.last_offset_delta < 0:
                raise CorruptLogError(self.log_path, position, f"no batch begins here ({header})")
            yield position, header
            position += size

    def read(self, position: int, size: int) -> bytes:
        handle = self.handle
        return self._disk.read(handle.fd, size, position)

    def next_offset(self) -> int:
        """Return the offset after the last batch, or ``base_offset`` if the segment is empty."""
        self.check_indexes()
        following = self.base_offset
        for _, header in self.headers(self.offset_index.last()[1]):
            following = header.next_offset
        return following

    @property
    def max_timestamp(self) -> int:
        """The greatest timestamp in the segment, or -1 if no batch has one."""
        if self._max_timestamp is None:
            self.check_indexes()
            self._max_timestamp, self._max_timestamp_offset = self.time_index.last()
        return self._max_timestamp

    @property
    def max_timestamp_offset(self) -> int:
        """The last offset of the first batch that has the greatest timestamp."""
        assert self.max_timestamp is not None
        return self._max_timestamp_offset

    @property
    def first_timestamp(self) -> int:
        """The greatest timestamp of the first batch, or -1. The age of the segment is counted from it."""
        if self._first_timestamp is None:
            if not self.size:
                return NO_TIMESTAMP
            self._first_timestamp = next(self.headers())[1].max_timestamp
        return self._first_timestamp

    def age_ms(self, now_ms: int, timestamp: int) -> int:
        """Return the age of the segment: by the records' timestamps if they have any, else by the clock."""
        first = self.first_timestamp
        return timestamp - first if first >= 0 else now_ms - self.created_ms

    @property
    def modified_ms(self) -> int:
        return self._disk.modified_ms(self.log_path)

    def aborted_transactions(self, start: int, upper: int) -> tuple[list[AbortedTransaction], bool]:
        """Return the same as ``TransactionIndex.collect``, and rebuild the index first if it is damaged."""
        try:
            return self.txn_index.collect(start, upper)
        except ValueError:
            # Check only after an error: checking first would map the indexes of the whole log for one read.
            self.check_indexes()
            return self.txn_index.collect(start, upper)

    def check_indexes(self) -> None:
        """Check the indexes of a segment that was found at start, once, and rebuild them if they are damaged."""
        if self.checked:
            return
        self.checked = True
        try:
            flaw = self.offset_index.flaw(self.size) or self.time_index.flaw(self.size)
            if flaw is None:
                self.txn_index.entries()
        except (FileNotFoundError, ValueError) as error:
            flaw = str(error)
        if flaw is None and self.offset_index.file.size and not self._points_at_batch(*self.offset_index.last()):
            flaw = "the last entry of the offset index points at no batch"
        if flaw is None and self.time_index.file.size:
            timestamp, offset = self.time_index.last()
            if not self._has_timestamp(offset, timestamp):
                flaw = "the last entry of the time index is untrue"
        if flaw is not None:
            self._rebuild_indexes()

    def _rebuild_indexes(self) -> None:
        if self.rebuild is None:
            raise CorruptLogError(self.offset_index.file.path, 0, "an entry of the index is untrue")
        self.rebuild(self)

    # Changes of state ------------------------------------------------------------------------------------------------

    def activate(self, index_bytes_max: int) -> None:
        """Make the segment active, so that batches can be appended and its indexes grow."""
        self.check_indexes()
        assert self.max_timestamp >= NO_TIMESTAMP
        self.offset_index.file.grow(index_bytes_max)
        self.time_index.file.grow(index_bytes_max)
        if not self.active:
            self._tail_floor = 2**63 - 1 if self.size else self.base_offset
        self.active = True
        self._note_fullness()

    def begin_tail(self, next_offset: int) -> None:
        """Keep positions of batches in memory from ``next_offset`` on. Earlier batches are found through the index."""
        self._tail_floor = next_offset
        self._tail_last_offsets.clear()
        self._tail_positions.clear()

    def preallocate(self, size: int) -> None:
        self._disk.truncate(self.handle.fd, size)
        self.filled_to = size

    def pad(self, count: int) -> None:
        """Pad the file with ``count`` bytes behind the batches. Raises ``OSError`` as ``append`` does."""
        if self._disk.spare_bytes(self.directory) < count:
            raise OSError(errno.ENOSPC, "too little free space for padding")
        self._write_at_end(FILLER * count)
        self.filled_to = max(self.filled_to, self.size + count)

    def seal(self) -> bool:
        """End appends: add the last entry to the time index, and cut all files to their contents.

        Return True if the ``.log`` file was longer than its batches.
        """
        self.time_index.maybe_append(self.max_timestamp, self.max_timestamp_offset)
        self.offset_index.file.trim()
        self.time_index.file.trim()
        longer = self.filled_to > self.size
        if longer:
            self.cut(self.size)
        self.active = False
        self._tail_last_offsets = []
        self._tail_positions = []
        self._tail_floor = 2**63 - 1
        return longer

    def begin_rebuild(self, index_bytes_max: int) -> None:
        """Empty the indexes. Then call ``index_batch`` for each batch, and ``seal`` or ``activate`` at the end."""
        self.checked = True
        self.offset_index.file.reset(index_bytes_max)
        self.time_index.reset(index_bytes_max)
        self.txn_index.reset()
        self.bytes_since_index_entry = 0
        self._note_fullness()
        self._max_timestamp = NO_TIMESTAMP
        self._max_timestamp_offset = self.base_offset
        self._first_timestamp = None

    def cut(self, size: int) -> None:
        """Cut the ``.log`` file to its first ``size`` bytes. The indexes are not changed."""
        self._disk.truncate(self.handle.fd, size)
        self.size = size
        self.filled_to = 0

    def truncate_to(self, offset: int, index_bytes_max: int, now_ms: int) -> None:
        """Delete the batches that end at ``offset`` or later, and make the segment active."""
        location = self.locate(offset)
        if not self.active:
            self.activate(index_bytes_max)
        self.offset_index.truncate_to(offset)
        self.time_index.truncate_to(offset)
        self.txn_index.truncate_to(offset)
        if location is not None:
            self.cut(location.position)
        if not self.size:
            self.created_ms = now_ms
            self._first_timestamp = None
        self.bytes_since_index_entry = 0
        self._note_fullness()
        self.begin_tail(offset)
        self._reread_max_timestamp()

    def _reread_max_timestamp(self) -> None:
        self._max_timestamp, self._max_timestamp_offset = self.time_index.last()
        start = self.offset_index.lookup(self._max_timestamp_offset)[1]
        for _, header in self.headers(start):
            if header.max_timestamp > self._max_timestamp:
                self._max_timestamp = header.max_timestamp
                self._max_timestamp_offset = header.last_offset

    def sync(self) -> None:
        """Make the batches durable. May be called from any thread, also while batches are appended.

        Do nothing if the segment has been deleted or closed in the meantime.
        """
        handle = self._handle
        if handle is None and not self.closed:
            # Not stored: that could replace, and so close, a handle that the event loop has opened meanwhile.
            try:
                handle = FileHandle(self._disk, self.log_path, self._disk.open(self.log_path))
            except FileNotFoundError:
                if not self.closed:
                    raise
        if handle is not None:
            self._disk.sync_data(handle.fd)

    def moved(self, directory: str) -> None:
        """Use the new path of the directory, which has been renamed. Open files stay open."""
        self.directory = directory
        self.offset_index.file.renamed(self._path(OFFSET_INDEX_SUFFIX))
        self.time_index.file.renamed(self._path(TIME_INDEX_SUFFIX))
        self.txn_index.path = self._path(TXN_INDEX_SUFFIX)

    def rename(self, mark: str) -> None:
        """Rename the files to end in another ``mark``, the ``.log`` file first. They need not be open."""
        sources = self.paths
        self.mark = mark
        for source, target in zip(sources, self.paths, strict=True):
            try:
                self._disk.rename(source, target)
            except FileNotFoundError:
                continue
        self.moved(self.directory)

    def close(self) -> None:
        self.closed = True
        self.release_files()

    def release_files(self) -> None:
        """Close the files of a sealed segment until their next use.

        A ``FileRegion`` that has not been released keeps the ``.log`` file open.
        """
        self._handle = None
        self.offset_index.file.close()
        self.time_index.file.close()
        self.txn_index.close()
