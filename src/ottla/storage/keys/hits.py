"""Read the records that entries point to. No record is returned unless it has the checksum in its entry."""

from typing import Final, NamedTuple

from ottla.records.batch import BATCH_OVERHEAD, CODEC_MASK, MAGIC, BatchHeader, read_header, verify_crc
from ottla.records.compression import decompress_start
from ottla.records.crc import crc32c
from ottla.records.errors import CorruptRecord
from ottla.records.reader import Record, read_body, read_record
from ottla.storage.errors import CorruptLogError
from ottla.storage.keys.entries import ENTRY
from ottla.storage.keys.source import Source, open_segment, segment_at
from ottla.storage.segments.file_region import FileHandle
from ottla.storage.segments.segment import Segment
from ottla.wire.errors import KafkaError

CACHE_BYTES_MAX: Final = 16 << 20
ONE_READ_BYTES_MAX: Final = 4096


class KeyedRecord(NamedTuple):
    """A record that was found by its key."""

    record: Record
    batch: BatchHeader
    bytes_read: int
    """The bytes that were read or decompressed to get it."""


class WrongEntry(Exception):
    """The log is intact, and does not have the record that an entry describes."""


class HitReader:
    """Reads records while the log does not change. A compressed batch is decompressed at most twice."""

    def __init__(self, log: Source) -> None:
        self._log = log
        self._segment: Segment | None = None
        self._file: FileHandle
        self._bodies: dict[BatchHeader, bytes | bytearray] = {}
        self._cached_bytes = 0

    def read(self, entry: bytes) -> KeyedRecord:
        """Return the record of an entry. Raises ``WrongEntry``, ``OSError``, and ``KafkaError`` for a damaged log."""
        _, offset, position, start, size, checksum = ENTRY.unpack(entry)
        disk = self._log.disk
        segment = segment_at(self._log, offset)
        if segment is not self._segment:
            self._file = open_segment(disk, segment)
            self._segment = segment
        end = BATCH_OVERHEAD + start + size
        # Most appends to a key are small batches, whose header and record take one read.
        first_bytes = disk.read(self._file.fd, end if end <= ONE_READ_BYTES_MAX else BATCH_OVERHEAD, position)
        header_bytes = first_bytes[:BATCH_OVERHEAD]
        bytes_read = size
        try:
            header = read_header(header_bytes)
            if header.attributes & CODEC_MASK:
                bytes_read += self._decompress(segment, position, header, start + size)
                data = bytes(self._bodies[header][start : start + size])
            elif end <= ONE_READ_BYTES_MAX:
                data = first_bytes[BATCH_OVERHEAD + start :]
            else:
                data = disk.read(self._file.fd, size, position + BATCH_OVERHEAD + start)
        except KafkaError as error:
            raise _diagnose(segment, offset) from error
        if crc32c(data, crc32c(header_bytes)) != checksum:
            raise _diagnose(segment, offset)
        return KeyedRecord(read_record(header, data), header, bytes_read)

    def _decompress(self, segment: Segment, position: int, header: BatchHeader, end: int) -> int:
        """Cache a batch's records up to byte ``end``. Return the number of bytes that were read or decompressed.

        A key usually has one record in a large batch, so the rest is only decompressed for a later record.
        """
        cached = self._bodies.get(header, b"")
        if len(cached) >= end:
            return 0
        if header.magic != MAGIC or not BATCH_OVERHEAD <= header.size <= segment.size - position:
            raise CorruptRecord(f"no batch begins at position {position}")
        if self._cached_bytes > CACHE_BYTES_MAX:
            self._bodies.clear()
            self._cached_bytes = 0
        batch = memoryview(self._log.disk.read(self._file.fd, header.size, position))
        body = read_body(batch, header) if cached else decompress_start(header.codec, batch[BATCH_OVERHEAD:], end)
        self._bodies[header] = body
        self._cached_bytes += len(body)
        return max(len(body), header.size)


def _diagnose(segment: Segment, offset: int) -> Exception:
    """Return the error for a record that differs from its entry. A damaged record fails only its own key."""
    location = segment.locate(offset)
    if location is not None:
        batch = segment.read(location.position, location.size)
        try:
            verify_crc(batch, 0, read_header(batch))
        except CorruptRecord as error:
            return CorruptLogError(segment.log_path, location.position, error.message or "checksum")
    return WrongEntry(f"the entry of offset {offset} does not match {segment.log_path}")
