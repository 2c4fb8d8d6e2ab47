"""Write the log of one restored partition: the batches at their offsets, with all indexes and leader epochs."""

import errno
import os
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.restore.erasures import apply_erasures
from ottla.config.log import LogConfig
from ottla.keys.erasure import read_erasure
from ottla.keys.erasure_request import Erasure
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import (
    BATCH_OVERHEAD,
    DELETE_HORIZON_FLAG,
    HEADER,
    TRANSACTIONAL_FLAG,
    BatchHeader,
    Buffer,
    checksum,
    iter_headers,
    read_header,
    stamp,
)
from ottla.records.builder import BatchBuilder, batch_of_one
from ottla.records.cleaning import empty_batch
from ottla.records.control import EndTransaction
from ottla.records.reader import Record, read_records
from ottla.storage.directories.checkpoint_files import write_topic_id
from ottla.storage.disk import Disk
from ottla.storage.log import Log
from ottla.storage.segments.offset_index import RELATIVE_OFFSET_MAX
from ottla.transactions.producer_state import CompletedTransaction, ProducerStateTable

APPEND_BYTES_MAX: Final = 1024 * 1024
"""The lowest ``segment.bytes``. A log begins a new segment only between two appends."""
APPEND_BATCHES_MAX: Final = 1024
BATCH_BYTES: Final = 64 * 1024
"""The size at which a batch of new records ends."""
SEGMENT_MS_MIN: Final = 3_600_000
"""The lowest ``segment.ms`` during a restore. A lower one would split the segments that compaction has merged."""
INDEX_ENTRY_BYTES: Final = 20
"""The size of an entry in the offset index and the time index together."""
END_OF_TIME_MS: Final = 2**64

KeyValue = tuple[bytes, bytes | None]


class WrittenLog(Struct, frozen=True, kw_only=True):
    """A closed log. ``leader_epoch`` is the highest one of its batches, or -1."""

    start_offset: int
    end_offset: int
    leader_epoch: int
    size: int
    first_segment_size: int
    first_segment_timestamp: int
    """The greatest timestamp of the first segment, which retention would delete first; or -1."""


class _OpenTransactions(ProducerStateTable):
    """Tracks only transactions, for the transaction index. The source's producers do not continue after a restore."""

    __slots__ = ()

    def record(
        self, header: BatchHeader, offset: int, now_ms: int, *, marker: EndTransaction | None = None
    ) -> CompletedTransaction | None:
        return super().record(header, offset, now_ms, marker=marker) if header.attributes & TRANSACTIONAL_FLAG else None


class LogWriter:
    """Appends to one log, which it opens on first use, also after ``close``. An open one holds one file descriptor.

    Methods are blocking, and raise ``OSError`` and ``KafkaError``.
    """

    def __init__(
        self, disk: Disk, data: str, partition: TopicPartition, topic_id: Uuid, config: LogConfig, *, start_offset: int
    ) -> None:
        self.written: WrittenLog | None = None
        """The log when it was last closed."""
        self._disk = disk
        self._directory = os.path.join(data, str(partition))
        self._partition = partition
        self._topic_id = topic_id
        self._config = config
        self._start_offset = start_offset
        self._log: Log | None = None
        self._closed_segments = 0
        self._erasures: list[Erasure] = []

    @property
    def is_open(self) -> bool:
        return self._log is not None

    @property
    def end_offset(self) -> int:
        if self._log is not None:
            return self._log.log_end_offset
        return self._start_offset if self.written is None else self.written.end_offset

    def index_bytes(self, size: int) -> int:
        """Return the most memory that the active segment's indexes take while ``size`` bytes are appended."""
        entries = min(size, self._config.segment_bytes) // max(self._config.index_interval_bytes, BATCH_OVERHEAD)
        return min(entries * INDEX_ENTRY_BYTES, 2 * self._config.segment_index_bytes)

    def copy(self, batches: Buffer, *, below: int) -> bool:
        """Append the batches that the log lacks and that start below an offset. Return False if others follow them."""
        view = memoryview(batches)
        end_offset = self.end_offset
        run: list[tuple[int, BatchHeader]] = []
        run_position = 0
        run_offset = 0
        is_complete = True
        for position, header in iter_headers(view):
            last_offset = header.base_offset + header.last_offset_delta
            if last_offset < end_offset:
                continue
            if header.base_offset >= below:
                is_complete = False
                break
            if run and (
                position + header.size - run_position > APPEND_BYTES_MAX
                or len(run) == APPEND_BATCHES_MAX
                or last_offset - run_offset > RELATIVE_OFFSET_MAX
            ):
                self._append(view[run_position:], run)
                run = []
            if not run:
                run_position = position
                run_offset = header.base_offset
            run.append((position - run_position, header))
            if header.is_control and (erasure := read_erasure(header, view[position:])) is not None:
                self._erasures.append(erasure)
        if run:
            self._append(view[run_position:], run)
        return is_complete

    def extend_to(self, end_offset: int, timestamp: int) -> None:
        """Let the log reach ``end_offset``, also if compaction has removed its last batches."""
        if self.end_offset < end_offset:
            # Without a batch there, consumers and followers would never arrive at the end.
            placeholder = read_header(batch_of_one(timestamp, None, None))
            self._append_new(empty_batch(placeholder), end_offset - 1)

    def append_markers(self, markers: bytes) -> None:
        """Append control batches whose offsets are set."""
        for position, header in iter_headers(markers):
            self._append_new(markers[position : position + header.size], header.base_offset)

    def append_records(self, records: Iterable[KeyValue], timestamp: int) -> None:
        """Append new records behind the restored ones."""
        builder = BatchBuilder()
        for key, value in records:
            builder.append(timestamp, key, value)
            if builder.estimated_size >= BATCH_BYTES:
                self._append_new(builder.build(), self.end_offset)
                builder = BatchBuilder()
        if builder.count:
            self._append_new(builder.build(), self.end_offset)

    def apply_erasures(self) -> None:
        """Remove the records of the erasures that were copied."""
        if self._erasures:
            apply_erasures(self._open(), self._erasures)
            self._erasures.clear()

    def committed_records(self) -> Iterator[Record]:
        """Yield the records that a consumer with ``read_committed`` gets. No transaction may be open."""
        log = self._open()
        aborted: dict[int, list[range]] = {}
        for transaction in log.aborted_transactions(self._start_offset, log.log_end_offset):
            offsets = range(transaction.first_offset, transaction.last_offset)
            aborted.setdefault(transaction.producer_id, []).append(offsets)
        for segment in log.segments:
            for position, header in segment.headers():
                is_aborted = any(header.base_offset in offsets for offsets in aborted.get(header.producer_id, ()))
                if not header.is_control and not is_aborted:
                    records = read_records(segment.read(position, header.size))
                    yield from (record for record in records if record.offset >= self._start_offset)
            if not segment.active:
                segment.close()

    def close(self) -> None:
        """Write what a clean shutdown writes, and close the files. A log without batches is created now."""
        if self._log is None and self.written is not None:
            return
        log = self._open()
        first = log.segments[0]
        written = WrittenLog(
            start_offset=self._start_offset,
            end_offset=log.log_end_offset,
            leader_epoch=log.epochs.latest_epoch,
            size=log.size,
            first_segment_size=first.size,
            first_segment_timestamp=first.max_timestamp,
        )
        # This keeps the log from opening each of its segments for a sync.
        log.mark_flushed(log.log_end_offset)
        log.close()
        self._log = None
        if log.epochs.unwritten:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), log.epochs.path)
        self.written = written

    def abandon(self) -> None:
        """Close the files after a failure."""
        if self._log is not None:
            self._log.release()
            self._log = None

    def _append_new(self, batch: Buffer, offset: int) -> None:
        """Append a batch that the source does not have, in the log's last leader epoch."""
        stamped = bytearray(batch)
        stamp(stamped, 0, base_offset=offset, leader_epoch=max(self._open().epochs.latest_epoch, 0))
        self.copy(stamped, below=read_header(stamped).next_offset)

    def _append(self, batches: memoryview, headers: list[tuple[int, BatchHeader]]) -> None:
        last_position, last = headers[-1]
        # The log may start within its first batch.
        log = self._open(min(self._start_offset, headers[0][1].base_offset))
        if not log.active_segment.size and last.last_offset - log.log_end_offset > RELATIVE_OFFSET_MAX:
            log.truncate_fully_and_start_at(headers[0][1].base_offset)
        batches = batches[: last_position + last.size]
        if any(header.attributes & DELETE_HORIZON_FLAG for _, header in headers):
            batches = _without_delete_horizons(batches)
            headers = list(iter_headers(batches))
        log.append(batches, headers, now_ms=0)
        # No reader needs the positions of the latest batches.
        log.active_segment.begin_tail(log.log_end_offset)
        # Forget the transactions that have ended.
        log.producers.record_high_watermark(log.log_end_offset)
        log.producers.expire(END_OF_TIME_MS)
        while self._closed_segments < len(log.segments) - 1:
            log.segments[self._closed_segments].close()
            self._closed_segments += 1

    def _open(self, base_offset: int | None = None) -> Log:
        """Return the open log. If it is new, its first segment has ``base_offset``, or else the start offset."""
        if self._log is not None:
            return self._log
        start_offset = 0
        if self.written is None:
            start_offset = self._start_offset if base_offset is None else base_offset
            self._disk.make_directory(self._directory)
            write_topic_id(self._disk, self._directory, self._topic_id, durable=False)
        config = replace(
            self._config,
            preallocate=False,
            segment_ms=max(self._config.segment_ms, SEGMENT_MS_MIN),
            segment_jitter_ms=0,
            max_compaction_lag_ms=max(self._config.max_compaction_lag_ms, SEGMENT_MS_MIN),
        )
        self._log = Log.open(
            self._directory,
            self._partition,
            config,
            disk=self._disk,
            clean_shutdown=True,
            log_start_offset=start_offset,
        )
        open_transactions = _OpenTransactions()
        open_transactions.load(self._log.producers.snapshot(), now_ms=0)
        self._log.producers = open_transactions
        self._closed_segments = len(self._log.segments) - 1
        return self._log


def _without_delete_horizons(batches: memoryview) -> memoryview:
    """Return the batches as if no cleaner had seen their tombstones and markers.

    A backup joins values and later tombstones that were never in the source's log together. With its old horizon, the
    first cleaning would remove a tombstone under a consumer that has just read the value. Without one, that cleaning
    sets a new horizon, however late the directory is started. The records' timestamps are relative to the field that
    held the horizon, so only the flag changes.
    """
    copy = memoryview(bytearray(batches))
    for position, header in iter_headers(batches):
        if header.attributes & DELETE_HORIZON_FLAG:
            cleared = header._replace(attributes=header.attributes & ~DELETE_HORIZON_FLAG)
            HEADER.pack_into(copy, position, *cleared)
            HEADER.pack_into(copy, position, *cleared._replace(crc=checksum(copy[position : position + header.size])))
    return copy
