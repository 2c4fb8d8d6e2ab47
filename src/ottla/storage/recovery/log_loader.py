"""Open a partition's directory: check its files, cut a torn end, rebuild indexes and producer state.

After a clean shutdown only the last batch headers are read. After any other end every batch is checked, beginning with
the segment that holds the recovery point:

- Damage below the recovery point raises ``CorruptLogError``, and no file is changed: those records were durable.
- Damage above it is normal after a crash. The log is cut behind the last good batch, as Apache Kafka does.
- If the checkpoint with the recovery point cannot be read, damaged records that are followed by good batches count as
  records that were durable.

The indexes and the producer state of the checked segments are rebuilt. The indexes of older segments are checked on
their first use.

Before all that, interrupted changes are finished or undone (``temporary_files``). Loading a directory twice gives the
same result.
"""

import os
from binascii import crc32
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from mmap import mmap
from typing import Final

from msgspec import Struct

from ottla.config.log import LogConfig
from ottla.records.batch import (
    BATCH_OVERHEAD,
    LENGTH_OVERHEAD,
    MAGIC,
    BatchHeader,
    CorruptRecord,
    read_header,
    verify_crc,
)
from ottla.records.control import EndTransaction, read_end_transaction
from ottla.runtime.logging import get_logger
from ottla.storage.directories.checkpoint_files import MalformedFile
from ottla.storage.disk import Disk
from ottla.storage.errors import CorruptLogError
from ottla.storage.file_names import (
    ERASING_FILE,
    FILLER,
    INDEX_SUFFIXES,
    LEADER_EPOCH_CHECKPOINT,
    LOG_SUFFIX,
    PARTITION_METADATA,
    SNAPSHOT_SUFFIX,
    is_key_index_file,
    offset_in,
    parse_segment_file,
    segment_file,
)
from ottla.storage.leader_epochs import LeaderEpochCache
from ottla.storage.recovery.producer_snapshots import ProducerSnapshots
from ottla.storage.recovery.temporary_files import settle_leftovers
from ottla.storage.segments.offset_index import RELATIVE_OFFSET_MAX
from ottla.storage.segments.segment import SCAN_READ_BYTES, Segment
from ottla.storage.segments.txn_index import AbortedTransaction
from ottla.transactions.producer_state import ProducerStateTable

_log = get_logger("ottla.storage.recovery")

MAGIC_BYTE: Final = bytes((MAGIC,))
MAGIC_OFFSET: Final = 16
"""Position of the magic byte in a batch."""
OLD_FORMAT: Final = (
    "message format {}, from before Kafka 0.11, cannot be read. Nothing was changed: start Apache Kafka here, copy the "
    "topic into a new one, delete the old one, and start Ottla again"
)


class LogHints(Struct, frozen=True, kw_only=True):
    """The entries for a log in the checkpoints of its log directory, and the time."""

    clean_shutdown: bool
    recovery_point: int
    recovery_point_known: bool = True
    log_start_offset: int
    now_ms: int


class LoadedLog(Struct, kw_only=True):
    """The parts of an opened log. ``bytes_cut`` counts the bytes that recovery removed from its end."""

    segments: list[Segment]
    snapshots: ProducerSnapshots
    producers: ProducerStateTable
    epochs: LeaderEpochCache
    log_start_offset: int
    log_end_offset: int
    recovery_point: int
    bytes_cut: int = 0
    unsynced: list[str] = []
    is_erasing: bool = False


class Verdict(Struct, frozen=True, kw_only=True):
    """The result of checking a segment: the first ``size`` bytes are good. ``flaw`` says what is wrong behind them."""

    size: int
    next_offset: int
    flaw: str | None
    unsupported: bool = False


def load_log(disk: Disk, directory: str, config: LogConfig, hints: LogHints) -> LoadedLog:
    """Open a partition's directory. Raises ``CorruptLogError`` or ``OSError``; durable records are never changed."""
    return _Loader(disk, directory, config, hints).load()


def replay(segment: Segment, start: int, table: ProducerStateTable, now_ms: int) -> None:
    """Record the batches of ``segment`` that end at ``start`` or later in ``table``. The transaction index stays."""
    location = segment.locate(start)
    if location is None:
        return
    for position, header in segment.headers(location.position):
        if header.producer_id >= 0:
            table.record(header, header.base_offset, now_ms, marker=marker_in(segment, position, header))


def replay_up_to(
    offset: int, snapshots: ProducerSnapshots, segments: Sequence[Segment], table: ProducerStateTable, now_ms: int
) -> int:
    """Load the state that the producers had at ``offset`` into ``table``; return the offset of the snapshot used.

    The latest snapshot at or below ``offset`` is loaded, and the batches after it are recorded.
    """
    loaded = snapshots.load(offset, table, now_ms)
    if loaded < offset:
        for segment, following in zip(segments, [*segments[1:], None], strict=True):
            if segment.base_offset < offset and (following is None or following.base_offset > loaded):
                replay(segment, max(loaded, segment.base_offset), table, now_ms)
    return loaded


def marker_in(segment: Segment, position: int, header: BatchHeader) -> EndTransaction | None:
    """Return the transaction marker of a batch, or None if the batch has none."""
    return read_end_transaction(segment.read(position, header.size)) if header.is_control else None


def rebuild_indexes(segment: Segment, config: LogConfig, table: ProducerStateTable, now_ms: int) -> None:
    """Rebuild a segment's indexes from its batches.

    ``table`` must have the state of the producers at the segment's beginning. It has the state at the end afterwards.
    """
    segment.begin_rebuild(config.segment_index_bytes)
    for position, header in segment.headers():
        segment.index_batch(position, header)
        if header.producer_id >= 0:
            marker = marker_in(segment, position, header)
            completed = table.record(header, header.base_offset, now_ms, marker=marker)
            if completed is not None and completed.aborted:
                segment.txn_index.append(
                    AbortedTransaction(
                        completed.producer_id,
                        completed.first_offset,
                        completed.last_offset,
                        completed.last_stable_offset,
                    )
                )


def verify(segment: Segment, expected_offset: int) -> Verdict:
    """Check length, magic, offsets and checksum of every batch. Reads the whole segment."""
    position = 0
    for window, at, header in _batches(segment):
        if isinstance(header, str):
            return Verdict(size=position, next_offset=expected_offset, flaw=header)
        if 0 <= header.magic < MAGIC and _is_old_message(window[at : at + header.size]):
            reason = OLD_FORMAT.format(header.magic)
            return Verdict(size=position, next_offset=expected_offset, flaw=reason, unsupported=True)
        flaw = _flaw_of(segment, header, expected_offset)
        if flaw is None:
            try:
                verify_crc(window, at, header)
            except CorruptRecord as error:
                flaw = error.message or "checksum"
        if flaw is not None:
            return Verdict(size=position, next_offset=expected_offset, flaw=flaw)
        position += header.size
        expected_offset = header.next_offset
    return Verdict(size=position, next_offset=expected_offset, flaw=None)


def _is_old_message(message: memoryview) -> bool:
    """Return True if the checksum is that of a message of format 0 or 1.

    The magic alone does not prove it: after a torn write that byte may be 0 too.
    """
    crc = int.from_bytes(message[LENGTH_OVERHEAD : LENGTH_OVERHEAD + 4])
    return crc == crc32(message[LENGTH_OVERHEAD + 4 :])


def _flaw_of(segment: Segment, header: BatchHeader, expected_offset: int) -> str | None:
    if header.magic != MAGIC:
        return f"magic {header.magic} is not that of a record batch"
    if header.base_offset < expected_offset:
        return f"base offset {header.base_offset} where {expected_offset} or more must come"
    if header.last_offset_delta < 0:
        return f"last offset delta {header.last_offset_delta}"
    if header.last_offset - segment.base_offset > RELATIVE_OFFSET_MAX:
        return f"offset {header.last_offset} is out of reach of the segment's base {segment.base_offset}"
    return None


def _batches(segment: Segment) -> Iterator[tuple[memoryview, int, BatchHeader | str]]:
    """Yield ``(window, position, header)`` for each batch. The whole batch is in ``window``, at ``position``.

    If a header has a wrong length, the last item has a text in its place that says so.
    """
    position, end = 0, segment.size
    window, window_at = memoryview(b""), 0
    while position < end:
        at = position - window_at
        if at + BATCH_OVERHEAD > len(window):
            window, window_at, at = memoryview(segment.read(position, SCAN_READ_BYTES)), position, 0
        if len(window) - at < BATCH_OVERHEAD:
            yield window, at, f"{end - position} bytes are no whole batch header"
            return
        header = read_header(window, at)
        size = header.batch_length + LENGTH_OVERHEAD
        if size < BATCH_OVERHEAD or position + size > end:
            yield window, at, f"batch size {size} with {end - position} bytes left"
            return
        if at + size > len(window):
            window, window_at, at = memoryview(segment.read(position, max(size, SCAN_READ_BYTES))), position, 0
        yield window, at, header
        position += size


def cut_room(segment: Segment, position: int) -> bool:
    """Cut the segment at ``position`` if only padding follows, and return True if so.

    Padding is filler bytes (``Segment.pad``), or the zeros of a preallocated file.
    """
    fillers = {b"\0", FILLER}
    at = position
    while at < segment.size and fillers:
        window = segment.read(at, min(SCAN_READ_BYTES, segment.size - at))
        fillers = {filler for filler in fillers if window and window.count(filler) == len(window)}
        at += len(window)
    if fillers:
        segment.cut(position)
    return bool(fillers)


def good_batch_after(disk: Disk, segment: Segment, verdict: Verdict) -> bool:
    """Return True if a whole batch with a correct checksum follows the flaw: then it is damage, not a torn write."""
    content = disk.map(segment.log_path)
    try:
        return finds_good_batch(content, verdict.size, verdict.next_offset)
    finally:
        if not isinstance(content, bytes):
            content.close()


def finds_good_batch(content: mmap | bytes, position: int, offset: int) -> bool:
    """Return True if a good batch with offset ``offset`` or later begins anywhere behind ``position``."""
    at = content.find(MAGIC_BYTE, position + MAGIC_OFFSET)
    while at >= 0:
        position = at - MAGIC_OFFSET
        header = content[position : position + BATCH_OVERHEAD]
        if len(header) < BATCH_OVERHEAD:
            return False
        candidate = read_header(header)
        if 0 <= candidate.base_offset - offset <= RELATIVE_OFFSET_MAX and candidate.size >= BATCH_OVERHEAD:
            batch = content[position : position + candidate.size]
            try:
                if len(batch) == candidate.size:
                    verify_crc(batch, 0, candidate)
                    return True
            except CorruptRecord:
                pass
        at = content.find(MAGIC_BYTE, at + 1)
    return False


class _Loader:
    """Loads one log. The methods stand in the order in which they are called."""

    def __init__(self, disk: Disk, directory: str, config: LogConfig, hints: LogHints) -> None:
        self.disk = disk
        self.directory = directory
        self.config = config
        self.hints = hints
        self.sizes: dict[str, int] = {}
        self.segments: list[Segment] = []
        self.unsynced: list[str] = []
        self.producers = ProducerStateTable()
        self.epochs = LeaderEpochCache(disk, directory, self.unsynced.append)
        self.snapshots = ProducerSnapshots(disk, directory, ())
        self.bytes_cut = 0
        self.swapped = False
        """True if an interrupted replacement by a cleaned segment was finished."""
        self.replayed = False
        """True if ``producers`` has the state at the end of the log already."""

    def load(self) -> LoadedLog:
        self.swapped = settle_leftovers(self.disk, self.directory)
        self._find_segments()
        epochs_known = self._load_epochs()
        end = self._recover() if self._suspect() else self._trusted_end()
        start = self._start(end)
        if start > end:
            end = self._start_over(start)
        self._activate(end)
        if not epochs_known:
            self._find_epochs()
        self.epochs.truncate_from_end(end)
        self.epochs.truncate_from_start(start)
        self._load_producers(end)
        clean = self.hints.clean_shutdown and not self.bytes_cut
        if not self.hints.clean_shutdown:
            self._note_unsynced_names()
        return LoadedLog(
            segments=self.segments,
            snapshots=self.snapshots,
            producers=self.producers,
            epochs=self.epochs,
            log_start_offset=start,
            log_end_offset=end,
            recovery_point=end if clean else min(self.hints.recovery_point, end),
            bytes_cut=self.bytes_cut,
            unsynced=self.unsynced,
            is_erasing=ERASING_FILE in self.sizes,
        )

    # Files -----------------------------------------------------------------------------------------------------------

    def _find_segments(self) -> None:
        orphans: list[str] = []
        snapshots = []
        entries = [entry for entry in self.disk.entries(self.directory) if not entry.is_directory]
        self.sizes = {entry.name: entry.size for entry in entries}
        for name, size in self.sizes.items():
            parsed = parse_segment_file(name)
            if parsed is None:
                continue
            base, suffix = parsed
            if suffix == LOG_SUFFIX:
                self.segments.append(self._segment(base, size))
            elif suffix == SNAPSHOT_SUFFIX:
                snapshots.append(base)
            elif suffix in INDEX_SUFFIXES and segment_file(base, LOG_SUFFIX) not in self.sizes:
                orphans.append(name)
        self.snapshots.offsets = sorted(snapshots)
        self._refuse_missing_log(orphans)
        for name in orphans:
            _log.warning("dropping an index without its log", directory=self.directory, name=name)
            self._unlink(name)
        if not self.config.key_index:
            self._drop_key_index()

    def _drop_key_index(self) -> None:
        names = list(filter(is_key_index_file, self.sizes))
        if names:
            _log.warning(
                "dropping a key index: the topic no longer has ottla.key.index, so appends are not conditional",
                directory=self.directory,
                hint="Apache Kafka removes this setting; if it has run here, set it again",
            )
        for name in names:
            self._unlink(name)

    def _refuse_missing_log(self, orphans: list[str]) -> None:
        """Raise ``CorruptLogError`` if a ``.log`` file is missing whose records were durable, while its index exists.

        Ottla never leaves that state for a log without compaction. When it deletes a segment it renames the ``.log``
        file first, but only segments at the beginning of the log or above the recovery point. Compaction may leave such
        an index anywhere, so compacted logs are not checked.
        """
        if self.config.compact or self.swapped or not self.segments:
            return
        first = self.segments[0].base_offset
        durable = self.hints.recovery_point if self.hints.recovery_point_known else self.segments[-1].base_offset
        for name in orphans:
            base = offset_in(name)
            if first < base < durable:
                path = os.path.join(self.directory, segment_file(base, LOG_SUFFIX))
                raise CorruptLogError(path, 0, "the file is missing, its index is there")

    def _segment(self, base: int, size: int) -> Segment:
        segment = Segment(self.disk, self.directory, base, size, index_interval_bytes=self.config.index_interval_bytes)
        segment.created_ms = self.hints.now_ms
        segment.rebuild = self._rebuild
        segment.checked = False
        return segment

    def _rebuild(self, segment: Segment) -> None:
        """Rebuild the indexes of an older segment that were found damaged on first use.

        Raises ``CorruptLogError`` if the batches are damaged too.
        """
        _log.warning("rebuilding indexes", path=segment.log_path)
        verdict = verify(segment, segment.base_offset)
        if verdict.flaw is not None and not cut_room(segment, verdict.size):
            raise CorruptLogError(segment.log_path, verdict.size, verdict.flaw)
        producers = ProducerStateTable()
        self._replay_up_to(segment.base_offset, producers)
        rebuild_indexes(segment, self.config, producers, self.hints.now_ms)
        if not segment.active:
            segment.seal()

    def _unlink(self, name: str) -> None:
        self.disk.unlink_if_exists(os.path.join(self.directory, name))

    def _load_epochs(self) -> bool:
        try:
            self.epochs.load()
        except MalformedFile as error:
            _log.warning("leader epochs unreadable, reading them from the batches", reason=error)
            return False
        return bool(self.epochs.entries) or not any(segment.size for segment in self.segments)

    # The end of the log ----------------------------------------------------------------------------------------------

    def _suspect(self) -> bool:
        """Return True if the end of the log has to be checked: no clean shutdown, or a damaged last segment."""
        if not self.hints.clean_shutdown:
            return True
        if not self.segments:
            return False
        last = self.segments[-1]
        try:
            last.next_offset()
        except CorruptLogError as error:
            _log.warning("tail damaged after a clean shutdown", reason=error)
            last.checked = False
            return True
        return False

    def _trusted_end(self) -> int:
        end = self.segments[-1].next_offset() if self.segments else max(self.hints.log_start_offset, 0)
        self._refuse_short_log(end)
        return end

    def _refuse_short_log(self, end: int) -> None:
        if end < self.hints.recovery_point and self.hints.recovery_point > self.hints.log_start_offset:
            last = self.segments[-1] if self.segments else None
            path = last.log_path if last else self.directory
            reason = f"the log ends at offset {end}, below {self.hints.recovery_point} that was durable"
            raise CorruptLogError(path, last.size if last else 0, reason)

    def _recover(self) -> int:
        """Check the segments from the recovery point on, cut a torn end, rebuild indexes; return the log end offset."""
        if not self.segments:
            self._refuse_short_log(0)
            return max(self.hints.log_start_offset, 0)
        bases = [segment.base_offset for segment in self.segments]
        first = max(bisect_right(bases, self.hints.recovery_point) - 1, 0)
        if first:
            self._cut_padding(self.segments[first - 1], bases[first])
        verdicts = self._verify_from(first)
        end = verdicts[-1].next_offset
        kept = first + len(verdicts)
        for segment in self.segments[kept:]:
            self._drop(segment)
        if kept < len(self.segments):
            # Make the removal durable before the cut. Otherwise a removed segment could come back and look like the
            # next segment after a gap.
            self.disk.sync_directory(self.directory)
            del self.segments[kept:]
        self._cut(self.segments[-1], verdicts[-1])
        self._rebuild_from(first)
        return end

    def _verify_from(self, first: int) -> list[Verdict]:
        """Check the segments up to the first one with a flaw, and return their verdicts.

        Raises ``CorruptLogError``; no file has been changed by then.
        """
        verdicts = []
        end = self.segments[first].base_offset
        for segment in self.segments[first:]:
            if segment.base_offset > end >= self.hints.recovery_point and not self.config.compact:
                # The previous segment has lost whole batches at its end, so this segment was not durable either. In a
                # compacted log such gaps are normal.
                self._refuse_if_unknown(segment, Verdict(size=0, next_offset=end, flaw=f"offset {end} is missing"))
                break
            if segment.base_offset < end and segment.base_offset >= self.hints.recovery_point:
                # The log was truncated and then appended to, and power was lost before the removal of this segment was
                # durable.
                self._refuse_if_unknown(segment, Verdict(size=0, next_offset=end, flaw="it overlaps the one before"))
                break
            if segment.base_offset < end:
                raise CorruptLogError(
                    segment.log_path, 0, f"it overlaps the segment before, which ends at offset {end}"
                )
            verdict = verify(segment, segment.base_offset)
            verdicts.append(verdict)
            end = verdict.next_offset
            if verdict.flaw is not None:
                if verdict.unsupported or end < self.hints.recovery_point:
                    raise CorruptLogError(segment.log_path, verdict.size, verdict.flaw)
                self._refuse_if_unknown(segment, verdict)
                break
        else:
            self._refuse_short_log(end)
        return verdicts

    def _refuse_if_unknown(self, segment: Segment, verdict: Verdict) -> None:
        """Raise ``CorruptLogError`` if the recovery point is unknown and a cut could remove durable records.

        That is so if good batches follow the flaw.
        """
        if self.hints.recovery_point_known:
            return
        following = self.segments[self.segments.index(segment) + 1 :]
        if not any(other.size for other in following) and not good_batch_after(self.disk, segment, verdict):
            return
        raise CorruptLogError(
            segment.log_path,
            verdict.size,
            f"{verdict.flaw}. Good batches follow, and the checkpoint of what was durable is unreadable",
            durable_to=verdict.next_offset + 1,
        )

    def _cut(self, segment: Segment, verdict: Verdict) -> None:
        if verdict.flaw is None or cut_room(segment, verdict.size):
            return
        surplus = segment.size - verdict.size
        _log.warning(
            "cutting the torn end of a log",
            path=segment.log_path,
            position=verdict.size,
            offset=verdict.next_offset,
            bytes_cut=surplus,
            good_batches_follow=good_batch_after(self.disk, segment, verdict),
            reason=verdict.flaw,
        )
        self.bytes_cut += surplus
        segment.cut(verdict.size)

    def _cut_padding(self, segment: Segment, end_offset: int) -> None:
        """Cut the padding of the last segment below the recovery point, and have the file synced.

        All its batches were durable. But if it was sealed just before the crash, the cut of its padding may have been
        lost, or not synced. So may the cut after a failed append, which leaves a part of a batch behind ``end_offset``.
        """
        try:
            segment.next_offset()
        except CorruptLogError as error:
            if not cut_room(segment, error.position):
                verdict = verify(segment, segment.base_offset)
                if verdict.next_offset == end_offset:
                    self._cut(segment, verdict)
        self.unsynced.append(segment.log_path)

    def _drop(self, segment: Segment) -> None:
        _log.warning("dropping a segment behind the torn end", path=segment.log_path, bytes_cut=segment.size)
        self.bytes_cut += segment.size
        segment.close()
        for path in segment.paths:
            self.disk.unlink_if_exists(path)

    def _rebuild_from(self, first: int) -> None:
        base = self.segments[first].base_offset
        self._replay_up_to(base, self.producers)
        self.snapshots.remove_after(base)
        self.replayed = True
        for segment in self.segments[first:]:
            rebuild_indexes(segment, self.config, self.producers, self.hints.now_ms)
            for _, header in segment.headers():
                if header.partition_leader_epoch > self.epochs.latest_epoch:
                    self.epochs.assign(header.partition_leader_epoch, header.base_offset)
            if segment is not self.segments[-1]:
                segment.seal()
                self.unsynced.extend(path for path in segment.paths if self.disk.exists(path))
                self._snapshot(self.segments[self.segments.index(segment) + 1].base_offset)

    def _replay_up_to(self, offset: int, producers: ProducerStateTable) -> int:
        return replay_up_to(offset, self.snapshots, self.segments, producers, self.hints.now_ms)

    def _note_unsynced_names(self) -> None:
        """Have the first flush sync the directory and its small files.

        The last process may have been killed before it synced them. Segments above the recovery point are synced
        anyway.
        """
        self.unsynced += (os.path.join(self.directory, name) for name in (PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT))
        self.unsynced += (self.directory, os.path.dirname(self.directory))

    # Start of the log, epochs and producers --------------------------------------------------------------------------

    def _start(self, end: int) -> int:
        checkpoint = self.hints.log_start_offset
        if self.segments and self.config.remote_storage_enable:
            return checkpoint
        return max(checkpoint, self.segments[0].base_offset) if self.segments else max(checkpoint, end)

    def _start_over(self, start: int) -> int:
        """Remove all segments, because their records lie below the log start offset: they were deleted on purpose."""
        for segment in self.segments:
            self._drop(segment)
        self.segments.clear()
        self.snapshots.remove_after(-1)
        self.epochs.clear()
        self.producers.clear()
        self.replayed = True
        return start

    def _activate(self, end: int) -> None:
        if not self.segments:
            segment = Segment.create(
                self.disk,
                self.directory,
                end,
                index_interval_bytes=self.config.index_interval_bytes,
                index_bytes_max=self.config.segment_index_bytes,
            )
            segment.created_ms = self.hints.now_ms
            self.segments.append(segment)
            self.unsynced.append(self.directory)
        active = self.segments[-1]
        active.activate(self.config.segment_index_bytes)
        active.begin_tail(end)
        active.bytes_since_index_entry = 0

    def _find_epochs(self) -> None:
        """Read the leader epochs from the batches. Slow: only used if their file is lost or damaged."""
        self.epochs.truncate_from_end(-1)
        for segment in self.segments:
            for _, header in segment.headers():
                if header.partition_leader_epoch > self.epochs.latest_epoch:
                    self.epochs.assign(header.partition_leader_epoch, header.base_offset)

    def _load_producers(self, end: int) -> None:
        """Load the state of the producers at the end of the log, and write a snapshot of it."""
        self.snapshots.remove_after(end)
        self.snapshots.remove_strays(segment.base_offset for segment in self.segments)
        if not self.replayed:
            self._replay_up_to(end, self.producers)
        self._snapshot(end)

    def _snapshot(self, offset: int) -> None:
        if offset > max(self.snapshots.last, 0):
            self.unsynced.append(self.snapshots.write(offset, self.producers))
