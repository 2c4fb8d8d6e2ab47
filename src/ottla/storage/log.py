"""The log of one partition: a directory of segments. Batches are appended at the end and can be read at any offset.

All methods belong to the event loop's thread. They do not wait until the disk has stored data durably, except
``flush``: call it in a worker thread, also while the loop appends. ``append`` takes batches that the caller has checked
and stamped with offsets. It writes them, updates indexes, leader epochs and producer state, and begins a new segment if
the present one is full or old enough.

Invariants: ``log_start_offset <= log_end_offset``; ``recovery_point <= log_end_offset`` and all below it is durable;
segments are sorted and only the last one is active. With tiered storage the log may start below its first segment.
"""

import os
from bisect import bisect_right
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Protocol, Self

from msgspec import Struct

from ottla.config.log import LogConfig
from ottla.model import TopicPartition, Uuid
from ottla.records.batch import CONTROL_FLAG, BatchHeader
from ottla.records.control import read_end_transaction
from ottla.runtime.logging import get_logger
from ottla.storage.deleted_files import DeletedFiles
from ottla.storage.disk import Disk
from ottla.storage.errors import SHORTAGES, storage_error
from ottla.storage.file_names import SWAP_SUFFIX
from ottla.storage.flush.preallocation import FillAhead
from ottla.storage.leader_epochs import LeaderEpochCache
from ottla.storage.recovery.log_loader import LoadedLog, LogHints, load_log, replay_up_to
from ottla.storage.recovery.producer_history import earlier_batches
from ottla.storage.recovery.producer_snapshots import ProducerSnapshots
from ottla.storage.remote_history import RemoteHistory
from ottla.storage.retention import expired_segments
from ottla.storage.segments.file_region import FileHandle, FileRegion
from ottla.storage.segments.lookup import TimestampOffset, find_region, first_from, latest_of
from ottla.storage.segments.rolling import RollPolicy
from ottla.storage.segments.segment import Segment
from ottla.storage.segments.txn_index import AbortedTransaction
from ottla.transactions.producer_state import CompletedTransaction, ProducerStateTable
from ottla.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from ottla.storage.compaction.cleaner_protocol import Cleaning
    from ottla.storage.keys.index import KeyIndex

_log = get_logger("ottla.storage.log")


class LogEvents(Protocol):
    """The events that a log reports to its store, on the event loop's thread."""

    def log_rolled(self, log: "Log") -> None:
        """Handle that a segment was sealed. It should be flushed soon, whatever the flush policy is."""

    def log_shrinking(self, log: "Log") -> None:
        """Write the lowered recovery point of ``log`` to the checkpoint. Its last records are deleted after this."""

    def log_failed(self, log: "Log", error: OSError) -> None:
        """Take the whole log directory offline, because its disk has failed."""


class PendingFlush(Struct, frozen=True):
    """A sync that has begun. The log is durable below ``end_offset`` when the file has been synced."""

    handle: FileHandle
    end_offset: int
    truncations: int
    """The log's count of truncations at the beginning: if it has changed at the end, the sync proves nothing."""


class Log:
    """A partition's log. Open one with ``Log.open``."""

    def __init__(
        self, directory: str, topic_partition: TopicPartition, config: LogConfig, disk: Disk, loaded: LoadedLog
    ) -> None:
        self.directory = directory
        self.log_directory = os.path.dirname(directory)
        """The log directory (of ``log.dirs``) that holds the partition."""
        self.topic_partition = topic_partition
        self.topic_id: Uuid | None = None
        self.config = config
        self.disk = disk
        self.epochs: LeaderEpochCache = loaded.epochs
        self.epochs.on_written = self._note_unsynced
        self.producers: ProducerStateTable = loaded.producers
        self.log_start_offset = loaded.log_start_offset
        self.log_end_offset = loaded.log_end_offset
        self.recovery_point = loaded.recovery_point
        """All records below it are durable. Advanced by ``flush`` from its thread."""
        self.bytes_cut = loaded.bytes_cut
        """Bytes that recovery removed from the end of the log when it was opened."""
        self.truncations = 0
        """How often the log has been truncated."""
        self.events: LogEvents | None = None
        self.on_start_advanced: Callable[[], None] | None = None
        self.failure: BaseException | None = None
        """Set when the log has failed. Then no record is appended, read or acknowledged any more."""
        self.cleaning: Cleaning | None = None
        """Set while the log is being cleaned. Retention deletes no segments during that time."""
        self.key_index: KeyIndex | None = None
        """Set by ``LogStore.update_key_index`` while a log with ``ottla.key.index`` serves its partition."""
        self.is_erasing = loaded.is_erasing
        """Whether an erasure may be unfinished. It needs the key index, even if the topic no longer has the setting."""
        self.segments: list[Segment] = loaded.segments
        self.producers.recall = partial(earlier_batches, self.segments)
        self._bases = [segment.base_offset for segment in loaded.segments]
        self.active_segment = loaded.segments[-1]
        self.snapshots: ProducerSnapshots = loaded.snapshots
        self._deleted_files = DeletedFiles(disk)
        self._unsynced: dict[str, None] = dict.fromkeys(loaded.unsynced)
        self.fill_ahead = FillAhead()
        self._flush_lock = Lock()
        self._recovery_point_lock = Lock()
        self._released = False
        self._rolling = RollPolicy(str(topic_partition), config)
        self.unflushed_since_ms = 0
        """When the oldest record was appended that is not durable yet."""

    @classmethod
    def open(
        cls,
        directory: str | Path,
        topic_partition: TopicPartition,
        config: LogConfig,
        *,
        disk: Disk | None = None,
        now_ms: int = 0,
        clean_shutdown: bool = False,
        recovery_point: int = 0,
        recovery_point_known: bool = True,
        log_start_offset: int = 0,
    ) -> Self:
        """Open the log in ``directory``, or create both. Blocking.

        The last four arguments come from the checkpoints of the log directory. Without them every batch is checked.

        Raises ``OSError``, and ``CorruptLogError`` if records below ``recovery_point`` are damaged. If
        ``recovery_point_known`` is false, damaged records that are followed by good batches also raise that error.
        """
        disk = disk or Disk()
        path = str(directory)
        created = not disk.is_directory(path)
        if created:
            disk.make_directories(path)
        hints = LogHints(
            clean_shutdown=clean_shutdown,
            recovery_point=recovery_point,
            recovery_point_known=recovery_point_known,
            log_start_offset=log_start_offset,
            now_ms=now_ms,
        )
        log = cls(path, topic_partition, config, disk, load_log(disk, path, config, hints))
        if created:
            log._note_unsynced(os.path.dirname(path))
        return log

    # Appending -------------------------------------------------------------------------------------------------------

    def append(
        self,
        batches: bytes | bytearray | memoryview,
        headers: Sequence[tuple[int, BatchHeader]],
        now_ms: int,
        body: bytes | None = None,
    ) -> None:
        """Append ``batches``, which holds whole batches without gaps.

        ``headers`` has the position of each batch in ``batches`` and its header *as stamped*. Offsets must grow and
        begin at ``log_end_offset`` or above. Leader epochs and producers are recorded here. ``body`` has the
        decompressed records of a single batch, if the caller has them; the key index needs them.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)`` if no batch was appended. If the disk was full, the log stays online.
        After any other error it has failed, and so has its log directory.
        """
        first = headers[0][1]
        last = headers[-1][1]
        last_offset = last.base_offset + last.last_offset_delta
        if self.recovery_point == self.log_end_offset:
            self.unflushed_since_ms = now_ms
        assert first.base_offset >= self.log_end_offset, "offsets must grow"
        if self.failure is not None:
            raise storage_error(f"{self.directory} is offline")
        active = self.active_segment
        try:
            if active.size and self._rolling.is_due(active, self.config, len(batches), headers, now_ms):
                active = self.roll(now_ms, first.base_offset)
            active.append(batches, headers)
        except OSError as error:
            raise self._fail_write(error) from error
        for position, header in headers:
            if header.partition_leader_epoch > self.epochs.latest_epoch:
                self._assign_epoch(header)
            if header.producer_id < 0:
                continue
            if header.attributes & CONTROL_FLAG:
                self._record_marker(memoryview(batches)[position : position + header.size], header, now_ms)
            else:
                self.producers.record(header, header.base_offset, now_ms)
        if self.key_index is not None:
            self.key_index.record_append(batches, headers, body)
        self.log_end_offset = last_offset + 1

    def _assign_epoch(self, header: BatchHeader) -> None:
        try:
            self.epochs.assign(header.partition_leader_epoch, header.base_offset)
        except OSError as error:
            # The epoch is also in the batch. If the disk has failed, the next append fails too.
            _log.warning("leader epochs not written", path=self.epochs.path, reason=error)

    def _record_marker(self, batch: memoryview, header: BatchHeader, now_ms: int) -> None:
        completed = self.producers.record(header, header.base_offset, now_ms, marker=read_end_transaction(batch))
        if completed is not None and completed.aborted:
            self._index_abort(completed)

    def _index_abort(self, completed: CompletedTransaction) -> None:
        aborted = AbortedTransaction(
            completed.producer_id, completed.first_offset, completed.last_offset, completed.last_stable_offset
        )
        index = self.active_segment.txn_index
        try:
            index.append(aborted)
        except OSError as error:
            raise self._fail_write(error, recoverable=False) from error
        self._note_unsynced(index.path)

    def _fail_write(self, error: OSError, *, recoverable: bool = True) -> KafkaError:
        """Take the log offline after a failed write, and return the error for the producer.

        The log stays online if the error is ``recoverable`` and only space, memory or file descriptors were short.
        """
        if not (recoverable and error.errno in SHORTAGES):
            self.fail(error)
        return storage_error(f"{self.topic_partition} could not be written in {self.directory}: {error}")

    def fail_read(self, error: OSError) -> KafkaError:
        """Take the log offline after a failed read, and return the error for the reader.

        The log stays online if only file descriptors or memory were short.
        """
        if error.errno not in SHORTAGES:
            self.fail(error)
        return storage_error(f"{self.topic_partition} could not be read in {self.directory}: {error}")

    def fail(self, error: OSError) -> None:
        """Take the log offline, and with it its log directory: the disk cannot be trusted any more."""
        if self.failure is None:
            self.failure = error
            self.abort_cleaning()
            if self.events is not None:
                self.events.log_failed(self, error)

    def roll(self, now_ms: int, base_offset: int | None = None) -> Segment:
        """Seal the active segment, begin a new one and return it. An empty active segment is returned as it is.

        Raises ``OSError``; then the active segment is unchanged.
        """
        old = self.active_segment
        base = max(self.log_end_offset, base_offset or 0)
        if not old.size:
            return old
        new = None
        try:
            new = Segment.create(
                self.disk,
                self.directory,
                base,
                index_interval_bytes=self.config.index_interval_bytes,
                index_bytes_max=self.config.segment_index_bytes,
            )
            if self.config.preallocate:
                new.preallocate(self.config.segment_bytes)
            cut = old.seal()
        except OSError:
            self._undo_roll(old, base)
            raise
        new.created_ms = now_ms
        self._take_snapshot(base)
        # If the cut is lost with the power, the segment has filler bytes at its end although other segments follow.
        for path in (*old.paths[0 if cut else 1 :], self.directory):
            self._note_unsynced(path)
        self.segments.append(new)
        self._bases.append(base)
        self.active_segment = new
        self._rolling.choose_jitter(self.config)
        if self.events is not None:
            self.events.log_rolled(self)
        return new

    def _undo_roll(self, old: Segment, base: int) -> None:
        new = Segment(self.disk, self.directory, base, 0, index_interval_bytes=self.config.index_interval_bytes)
        for path in new.paths:
            self.disk.unlink_if_exists(path)
        # Otherwise a power cut could bring the new segment back, and hide later records of the old one.
        self._note_unsynced(self.directory)
        if not old.active:
            old.activate(self.config.segment_index_bytes)
            old.begin_tail(self.log_end_offset)

    def _take_snapshot(self, offset: int) -> None:
        if offset <= max(self.snapshots.last, 0):
            return
        try:
            self._note_unsynced(self.snapshots.write(offset, self.producers))
        except OSError as error:
            # Without this snapshot, recovery begins at an older one.
            _log.warning("producer snapshot not written", directory=self.directory, offset=offset, reason=error)

    # Reading ---------------------------------------------------------------------------------------------------------

    def read(self, offset: int, max_bytes: int, *, upper: int, at_least_one: bool) -> FileRegion | None:
        """Return up to ``max_bytes`` of batches, beginning with the batch that holds ``offset``.

        Batches at ``upper`` or above are left out. The bytes may end within a batch. If the first batch is larger than
        ``max_bytes``, it is returned as a whole if ``at_least_one`` is true. Return None if nothing is left.

        Raises ``CorruptLogError``, and ``KafkaError(OFFSET_OUT_OF_RANGE)`` if ``offset`` is not in
        ``[log_start_offset, log_end_offset]``.
        """
        if not self.log_start_offset <= offset <= self.log_end_offset:
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"Received request for offset {offset} for partition {self.topic_partition}, but we only have log "
                f"segments from {self.log_start_offset} to {self.log_end_offset}.",
            )
        if offset < self._bases[0]:
            raise KafkaError(ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE, f"{offset} of {self.topic_partition} is remote")
        if offset >= upper:
            return None
        if self.failure is not None:
            raise storage_error(f"{self.directory} is offline")
        try:
            return find_region(
                self.segments,
                self._bases,
                offset,
                max_bytes,
                upper=upper,
                log_end_offset=self.log_end_offset,
                at_least_one=at_least_one,
            )
        except OSError as error:
            raise self.fail_read(error) from error

    def offset_for_timestamp(self, timestamp: int, *, upper: int) -> TimestampOffset | None:
        """Return the first record below offset ``upper`` whose timestamp is at least ``timestamp``, or None.

        Reads and decompresses one batch or more. Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        try:
            return first_from(self.segments, timestamp, start=self.log_start_offset, upper=upper)
        except OSError as error:
            raise self.fail_read(error) from error

    @property
    def max_timestamp_offset(self) -> TimestampOffset | None:
        """The first record with the greatest timestamp of the log, or None if no record has a timestamp.

        Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.
        """
        try:
            return latest_of(self.segments)
        except OSError as error:
            raise self.fail_read(error) from error

    def aborted_transactions(self, start: int, upper: int) -> list[AbortedTransaction]:
        """Return the aborted transactions with records in ``[start, upper)``, for a consumer that reads committed
        records.

        Raises ``OSError`` and ``CorruptLogError``.
        """
        aborted: list[AbortedTransaction] = []
        for segment in self.segments[max(bisect_right(self._bases, start) - 1, 0) :]:
            more, complete = segment.aborted_transactions(start, upper)
            aborted.extend(more)
            if complete:
                break
        return aborted

    # Truncation and retention ----------------------------------------------------------------------------------------

    def truncate_to(self, offset: int, now_ms: int = 0) -> None:
        """Delete all records at ``offset`` and above, and leader epochs without records there. Raises ``OSError``."""
        if offset >= self.log_end_offset:
            # A leader that was replaced before its first append has left an epoch at the end of the log.
            self.epochs.truncate_from_end(self.log_end_offset)
            return
        if offset < self._bases[0]:
            # A tiered log keeps its start. The follower then finds the local tail of the leader again.
            self.truncate_fully_and_start_at(min(offset, self.log_start_offset), now_ms)
            return
        self._begin_truncation(offset)
        with self._flush_lock:
            self._lower_recovery_point(offset)
            kept = bisect_right(self._bases, offset)
            self._delete_files(self.segments[: kept - 1 : -1], now_ms)
            del self.segments[kept:], self._bases[kept:]
            self.active_segment = self.segments[-1]
            self.active_segment.truncate_to(offset, self.config.segment_index_bytes, now_ms)
            # Durable now: otherwise the deleted records could come back after a power cut, behind newly appended ones.
            self.disk.sync_directory(self.directory)
            self.active_segment.sync()
            self.log_end_offset = offset
            self.log_start_offset = min(self.log_start_offset, offset)
            self.epochs.truncate_from_end(offset)
            self._reload_producers(now_ms)

    def truncate_fully_and_start_at(self, offset: int, now_ms: int = 0, history: RemoteHistory | None = None) -> None:
        """Delete all records, and let the log end at ``offset``. It begins there too, unless it has a ``history`` in
        remote storage. Raises ``OSError``."""
        self._begin_truncation(0)
        with self._flush_lock:
            # Not only to ``offset``: after a crash in the next steps, the log may have no segment at all.
            self._lower_recovery_point(0)
            # Last segment first: a crash in between then leaves a log that has only lost its end.
            for segment in reversed(self.segments):
                self._delete_files([segment], now_ms)
            self.epochs.clear()
            self.producers.clear()
            self.snapshots.remove_after(-1)
            if history is not None:
                # Durable before the segment exists: otherwise a crash could leave a log that lacks its history.
                self.epochs.replace(history.epochs)
                self.producers.load(history.producers, now_ms, now_ms)
                for path in (self.epochs.path, self.snapshots.write(offset, self.producers)):
                    self.disk.sync_path(path)
            self.disk.sync_directory(self.directory)
            self.active_segment = Segment.create(
                self.disk,
                self.directory,
                offset,
                index_interval_bytes=self.config.index_interval_bytes,
                index_bytes_max=self.config.segment_index_bytes,
            )
            self.active_segment.created_ms = now_ms
            self.segments[:] = [self.active_segment]
            self._bases[:] = [offset]
            self.log_start_offset = offset if history is None else history.log_start_offset
            self.log_end_offset = offset
            self._note_unsynced(self.directory)

    def _begin_truncation(self, offset: int) -> None:
        self.abort_cleaning()
        self.truncations += 1
        if self.key_index is not None:
            self.key_index.record_truncation(offset)

    def _lower_recovery_point(self, offset: int) -> None:
        if self.recovery_point > offset:
            self.recovery_point = offset
            if self.events is not None:
                self.events.log_shrinking(self)

    def _reload_producers(self, now_ms: int) -> None:
        end = self.log_end_offset
        self.snapshots.remove_after(end)
        replay_up_to(end, self.snapshots, self.segments, self.producers, now_ms)

    def advance_log_start(self, offset: int) -> None:
        """Hide the records below ``offset`` from readers (DeleteRecords). ``retain`` deletes their segments later.

        Raises ``KafkaError(OFFSET_OUT_OF_RANGE)`` if the log ends below ``offset``.
        """
        if offset > self.log_end_offset:
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"Cannot increment the log start offset to {offset} of partition {self.topic_partition} since it is "
                f"larger than the high watermark {self.log_end_offset}",
            )
        if offset > self.log_start_offset:
            self.log_start_offset = offset
            if self.key_index is not None:
                self.key_index.record_start_advanced()
            if self.on_start_advanced is not None:
                self.on_start_advanced()
            try:
                self.epochs.truncate_from_start(offset)
            except OSError as error:
                raise self._fail_write(error) from error
            self.producers.truncate_start(offset)

    def retain(self, now_ms: int, upper: int) -> int:
        """Delete the expired segments that lie below ``upper``, the high watermark; return how many.

        Their files are renamed now, and ``purge`` removes them later. While the log is being cleaned no segment is
        deleted. A tiered log keeps its start, and ``upper`` must not exceed the uploaded records. Raises ``OSError``.
        """
        if self.cleaning is not None:
            return 0
        count = expired_segments(
            self.segments,
            self.config,
            log_start_offset=self.log_start_offset,
            log_end_offset=self.log_end_offset,
            upper=upper,
            now_ms=now_ms,
        )
        if not count:
            return 0
        if count == len(self.segments):
            self.roll(now_ms)
        if not self.config.remote_storage_enable:
            # Move the log start first, so that no reader looks for a file that has been renamed.
            self.advance_log_start(self._bases[count])
        self._delete_files(self.segments[:count], now_ms)
        del self.segments[:count], self._bases[:count]
        if self.key_index is not None:
            self.key_index.record_start_advanced()
        self._note_unsynced(self.directory)
        return count

    def replace_segments(self, replaced: Sequence[Segment], cleaned: Segment, now_ms: int) -> None:
        """Replace segments by the cleaned segment that was made from them.

        The files of ``cleaned`` must be durable under their ``.cleaned`` names. A crash at any step leaves either the
        old segments or the new one complete. The caller must sync the directory afterwards. After an ``OSError`` the
        log must not be used any more.
        """
        slot = self.segments.index(replaced[0])
        end = slot + len(replaced)
        assert self.segments[slot:end] == list(replaced), "the segments have changed"
        assert self.segments[end].base_offset <= self.recovery_point, "cleaned beyond what is durable"
        cleaned.rename(SWAP_SUFFIX)
        self._delete_files(replaced, now_ms, snapshot_kept=cleaned.base_offset)
        cleaned.rename("")
        self.segments[slot:end] = [cleaned]
        self._bases[slot:end] = [cleaned.base_offset]
        if self.key_index is not None:
            self.key_index.record_swap(cleaned)

    def abort_cleaning(self) -> None:
        """Abort the present cleaning, if there is one: its result will not replace any segment."""
        if self.cleaning is not None:
            self.cleaning.abort()

    def _delete_files(self, segments: Sequence[Segment], now_ms: int, snapshot_kept: int = -1) -> None:
        for segment in segments:
            # Before the renames, so that a flush in another thread does not take the missing file for a failed disk.
            segment.close()
            paths = segment.paths
            if segment.base_offset != snapshot_kept:
                self.snapshots.forget(segment.base_offset)
                paths = (*paths, self.snapshots.path(segment.base_offset))
            for path in self._deleted_files.add(paths, now_ms + self.config.file_delete_delay_ms):
                self._unsynced.pop(path, None)

    def purge(self, now_ms: int) -> int:
        """Remove the files of deleted segments whose delay has passed; return how many.

        Blocks if files are large. May be called from any thread.
        """
        return self._deleted_files.purge(now_ms)

    # Durability ------------------------------------------------------------------------------------------------------

    def _note_unsynced(self, path: str) -> None:
        self._unsynced[path] = None

    def note_created(self, *files: str) -> None:
        """Have the next flush make the new directory, its name and these files in it durable."""
        for path in (*files, self.directory, os.path.dirname(self.directory)):
            self._note_unsynced(path)

    def flush(self, through: int | None = None) -> int:
        """Make all records below ``through`` durable, by default all records; return the new ``recovery_point``.

        Blocking: call it in a worker thread. The event loop may append meanwhile. After an ``OSError`` the directory
        must not be used any more, because the kernel may have dropped the data that it could not write.
        """
        with self._flush_lock:
            if self._released or (through is not None and through <= self.recovery_point):
                return self.recovery_point
            end = self.log_end_offset
            unsynced = list(self._unsynced)
            segments = self.segments[:]
            for segment in reversed(segments):
                segment.sync()
                # A segment that ends at the recovery point counts too: it may have been cut since its last sync.
                if segment.base_offset < self.recovery_point:
                    break
            for path in unsynced:
                # Remove the path before the sync: if the file is changed during the sync, its path is added again.
                self._unsynced.pop(path, None)
                try:
                    self.disk.sync_path(path)
                except OSError:
                    self._unsynced[path] = None
                    raise
            if not self._released:
                self._raise_recovery_point(end)
            return self.recovery_point

    def begin_flush(self) -> PendingFlush | None:
        """Return the file that the caller has to sync to make all present records durable; then call ``end_flush``.

        Return None if more than the active segment's file has to be synced, for example a new segment or directory. Use
        ``flush`` in that case. Does not block; on the event loop.
        """
        # A running ``flush`` has removed paths from ``_unsynced`` that it has not synced yet.
        if not self._flush_lock.acquire(blocking=False):
            return None
        try:
            handle = self.active_segment.open_handle
            if (
                self._unsynced
                or self._released
                or handle is None
                or self.active_segment.base_offset > self.recovery_point
            ):
                return None
            return PendingFlush(handle, self.log_end_offset, self.truncations)
        finally:
            self._flush_lock.release()

    def end_flush(self, pending: PendingFlush) -> None:
        """Raise the recovery point after ``pending.handle`` has been synced. On the event loop.

        If the log has been truncated since ``begin_flush``, the recovery point stays.
        """
        if pending.truncations == self.truncations and not self._released:
            self._raise_recovery_point(pending.end_offset)

    def _raise_recovery_point(self, offset: int) -> None:
        # Called on the loop and in the thread of ``flush``, perhaps at the same time.
        with self._recovery_point_lock:
            self.recovery_point = max(self.recovery_point, offset)

    @property
    def flush_messages_due(self) -> bool:
        """True if at least ``flush.messages`` records are not flushed."""
        return self.log_end_offset - self.recovery_point >= self.config.flush_messages

    def flush_ms_due(self, now_ms: int) -> bool:
        """Return True if a record has not been flushed for at least ``flush.ms``."""
        return self.log_end_offset > self.recovery_point and now_ms - self.unflushed_since_ms >= self.config.flush_ms

    def mark_flushed(self, offset: int) -> None:
        """Raise the recovery point: the caller has made all records below ``offset`` durable."""
        self._raise_recovery_point(min(offset, self.log_end_offset))

    @property
    def size(self) -> int:
        """Bytes of batches in all segments."""
        return sum(segment.size for segment in self.segments)

    @property
    def local_start_offset(self) -> int:
        """The first offset in this log's segments. Offsets from ``log_start_offset`` up to it are in remote storage."""
        return max(self.log_start_offset, self._bases[0])

    # Moving and closing ----------------------------------------------------------------------------------------------

    def moved(self, directory: str) -> None:
        """Use the new path of the partition's directory, which has been renamed."""
        self.abort_cleaning()
        self._unsynced = {
            os.path.join(directory, os.path.basename(path)) if os.path.dirname(path) == self.directory else path: None
            for path in self._unsynced
            if path != self.directory
        }
        self._note_unsynced(directory)
        self.directory = directory
        self.log_directory = os.path.dirname(directory)
        self.snapshots.directory = directory
        self.epochs.moved(directory)
        for segment in self.segments:
            segment.moved(directory)

    def close(self, *, clean: bool = True) -> None:
        """Close the log. Blocking.

        A clean close first writes and flushes the files that Apache Kafka leaves behind at a clean shutdown.
        """
        if clean and self.failure is None:
            if self.epochs.unwritten:
                self.epochs.write()
            self.active_segment.seal()
            self._take_snapshot(self.log_end_offset)
            for path in self.active_segment.paths[1:]:
                if self.disk.exists(path):
                    self._note_unsynced(path)
            self.flush()
            if self.key_index is not None:
                self.key_index.save()
        self.release()

    def release(self) -> None:
        """Close all files without writing to them. Later calls of ``flush`` return the old recovery point."""
        self._released = True
        # This ends a reference cycle: the memory of a deleted log comes back at once.
        self.epochs.on_written = None
        if self.key_index is not None:
            self.key_index.close()
        self.abort_cleaning()
        for segment in self.segments:
            segment.close()
