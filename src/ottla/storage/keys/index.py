"""The key index of one log: finds the records of a key without a scan (docs/design/storage.md#key-index).

The index is a list of *parts*, each with the entries of one range of offsets: buffers in memory and runs on disk. An
append adds to the last buffer, a full buffer becomes a run, and runs are merged.

There is one way to recover. A part that may differ from the log is dropped, which leaves a *gap*, and ``fill_step``
fills gaps from the log. Lookups raise ``KeyIndexNotReady`` while there is one. No failure of the index fails an append.

The index begins with the segment that has the log start. Its trimmed records are still in the file, and so may be the
marker of an erasure that has to remove them.

Invariants: parts are sorted, not empty and do not overlap; a part has an entry for every keyed record of the batches
whose last offset is in its range. All methods belong to the event loop's thread.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Final, Protocol

from ottla.keys.erasure import Erasures, is_of, key_hash
from ottla.keys.erasure_request import Erasure
from ottla.records.batch import BatchHeader
from ottla.runtime.logging import get_logger
from ottla.storage.disk import Bytes
from ottla.storage.errors import KeyIndexNotReady, storage_error
from ottla.storage.keys.buffer import Buffer
from ottla.storage.keys.entries import bound
from ottla.storage.keys.files import RunFiles
from ottla.storage.keys.hits import HitReader, KeyedRecord, WrongEntry
from ottla.storage.keys.merge import Merge, choose_merge, entry_count, merged_header
from ottla.storage.keys.runs import DamagedRun, Run
from ottla.storage.keys.source import Source, end_offset_of, ends_sealed_segment, segment_at, stored_start_offset
from ottla.storage.segments.segment import Segment
from ottla.wire.errors import KafkaError

_log = get_logger("ottla.storage.keys")

type Part = Buffer | Run
_start: Final = attrgetter("start")
_end: Final = attrgetter("end")


class Scheduler(Protocol):
    """Runs the steps of all indexes, and limits their memory."""

    def wake(self, index: "KeyIndex") -> None:
        """Call ``fill_step`` and ``write_step`` soon, each until it returns False."""

    def retry_later(self, index: "KeyIndex") -> None:
        """Call ``retry`` after a backoff."""

    def account(self, index: "KeyIndex", entries: int) -> None:
        """Record that the index buffers this many more entries, or fewer. If more, this may call ``evict``."""

    def found_erasure(self) -> None:
        """Record that ``erasures`` of an index has grown."""

    def forget(self, index: "KeyIndex") -> None:
        """Make no more calls: the index is closed."""


class KeyIndex:
    """Open one with ``KeyIndexes.open``."""

    def __init__(self, log: Source, files: RunFiles, runs: Sequence[Run], scheduler: Scheduler) -> None:
        self._log = log
        self._files = files
        self._scheduler = scheduler
        self._parts: list[Part] = list(runs)
        self._merges: list[Merge] = []
        """The last one is running. A small merge interrupts a large one, or new runs would pile up meanwhile."""
        self._read_failure: str | None = None
        """Why gaps are not filled until ``retry``."""
        self._write_failure: str | None = None
        """Why no runs are written until ``retry``."""
        self._merge_lacks_space = False
        self._skipped_below = 0
        """Trimmed records that cannot be read are left out up to this offset, so that a trim repairs the index."""
        self.erasures = Erasures()
        """Those of the log's markers. Some may be missing unless the index is ``ready``."""
        for run in runs:
            self._add_erasures(run.erasures)

    # Lookups ---------------------------------------------------------------------------------------------------------

    @property
    def ready(self) -> bool:
        """True if the whole log is indexed."""
        return not self._gaps()

    def require_ready(self) -> None:
        """Raise ``KeyIndexNotReady`` unless the whole log is indexed."""
        if self._gaps():
            raise self._not_ready()

    def contiguous_from(self) -> int:
        """Return an offset from which compaction has removed no record; 0 if it never has. Raises as lookups do."""
        self.require_ready()
        return max((part.contiguous_from for part in self._parts), default=0)

    def oldest_first(self, key: bytes, start: int = 0, end: int | None = None) -> Iterator[KeyedRecord]:
        """Iterate over the key's records with offsets in ``[start, end)``, also uncommitted, aborted and erased.

        The iterator is valid until the next ``await`` or append. Each step may raise ``KeyIndexNotReady``, and
        ``KafkaError`` if the log cannot be read.
        """
        return self._look_up(key_hash(key), key.__eq__, start, end, self.reader(), reverse=False)

    def newest_first(
        self, key: bytes, end: int | None = None, *, start: int = 0, reader: HitReader | None = None
    ) -> Iterator[KeyedRecord]:
        """Iterate as ``oldest_first`` does, but backwards from below ``end``."""
        return self._look_up(key_hash(key), key.__eq__, start, end, reader or self.reader(), reverse=True)

    def first_of(self, erasure: Erasure, start: int, end: int) -> KeyedRecord | None:
        """Return the first record in ``[start, end)`` that has the key of an erasure. Raises as lookups do."""
        hits = self._look_up(erasure.key_hash, partial(is_of, erasure), start, end, self.reader(), reverse=False)
        return next(hits, None)

    def reader(self) -> HitReader:
        """Return a reader with which several lookups share decompressed batches, until the next ``await`` or append."""
        return HitReader(self._log)

    def _look_up(
        self,
        hashed: bytes,
        is_key: Callable[[bytes], bool],
        start: int,
        end: int | None,
        reader: HitReader,
        *,
        reverse: bool,
    ) -> Iterator[KeyedRecord]:
        self.require_ready()
        start = max(start, self._log.local_start_offset)
        end = self._log.log_end_offset if end is None else end
        if start >= end:
            return
        low = bound(hashed, start)
        high = bound(hashed, end)
        parts = [part for part in self._parts if part.end > start]
        for part in reversed(parts) if reverse else parts:
            try:
                for entry in part.between(low, high, reverse=reverse):
                    hit = reader.read(entry)
                    if is_key(hit.record.key or b""):
                        yield hit
            except (DamagedRun, WrongEntry) as error:
                self._rebuild(part, error)
                raise self._not_ready() from error
            except OSError as error:
                raise storage_error(f"{self._log.directory} could not be read: {error}") from error

    def _start_offset(self) -> int:
        return max(stored_start_offset(self._log), min(self._skipped_below, self._log.local_start_offset))

    def _gaps(self) -> list[range]:
        gaps = []
        offset = self._start_offset()
        for part in self._parts:
            if part.start > offset:
                gaps.append(range(offset, part.start))
            if part.end > offset:  # noqa: PLR1730 - every lookup runs this loop
                offset = part.end
        if offset < self._log.log_end_offset:
            gaps.append(range(offset, self._log.log_end_offset))
        return gaps

    def _not_ready(self) -> KeyIndexNotReady:
        if self._read_failure is not None:
            return KeyIndexNotReady(f"the key index cannot be built: {self._read_failure}")
        return KeyIndexNotReady(f"the key index is being built: {sum(map(len, self._gaps()))} offsets are left")

    # Changes of the log ----------------------------------------------------------------------------------------------

    def record_append(self, batches: Bytes, headers: Sequence[tuple[int, BatchHeader]], body: bytes | None) -> None:
        """Index the batches at the end of the active segment. The log end offset is still the one before them."""
        segment = self._log.segments[-1]
        offset = max(self._log.log_end_offset, segment.base_offset)
        buffer = self._buffer_ending_at(segment, offset)
        if buffer is None:
            buffer = Buffer(segment, offset, segment.size - len(batches))
            self._scheduler.wake(self)
        view = memoryview(batches)
        count = buffer.count
        try:
            for position, header in headers:
                buffer.add(view[position:], header, body)
        except KafkaError:
            # This leaves a gap. The step that tries to fill it reports the batch.
            self._scheduler.wake(self)
        self._record_growth(buffer, offset, count)

    def record_swap(self, cleaned: Segment) -> None:
        """Replace the parts of the segments that compaction has just replaced by the runs of the cleaned one."""
        end = end_offset_of(self._log, cleaned)
        self.drop(cleaned.base_offset, end)
        try:
            for run in self._files.adopt_staged(cleaned.base_offset, end):
                insort(self._parts, run, key=_start)
                self._add_erasures(run.erasures)
        except OSError as error:
            _log.warning("rebuilding the key index of a cleaned segment", path=cleaned.log_path, reason=error)

    def record_start_advanced(self) -> None:
        """Drop the parts of the segments below the log start."""
        if self._read_failure is not None:
            self.retry()  # An unreadable batch is skipped once it is trimmed.
        while self._parts and self._parts[0].end <= stored_start_offset(self._log):
            self._remove(self._parts[0])

    def record_truncation(self, offset: int) -> None:
        """Forget the records from ``offset`` on, which are about to be deleted."""
        self.drop(offset, self._log.log_end_offset)
        self.erasures.truncate(offset)

    def drop(self, start: int, end: int) -> None:
        """Drop the parts that have offsets in ``[start, end)``."""
        for part in [part for part in self._parts if part.start < end and part.end > start]:
            self._remove(part)
        self._scheduler.wake(self)

    def _add_erasures(self, erasures: Sequence[Erasure]) -> None:
        if erasures:
            self.erasures.add(erasures)
            self._log.is_erasing = True
            self._scheduler.found_erasure()

    def _rebuild(self, part: Part, reason: Exception) -> None:
        _log.warning("rebuilding a part of the key index", reason=reason)
        self.drop(part.start, part.end)

    def _remove(self, part: Part) -> None:
        self._parts.remove(part)
        if isinstance(part, Buffer):
            self._scheduler.account(self, -part.count)
            return
        for merge in [merge for merge in self._merges if part in merge.inputs]:
            self._abort(merge)
        self._files.remove(part.path, part.size)

    # Buffers ---------------------------------------------------------------------------------------------------------

    def _buffers(self) -> list[Buffer]:
        return [part for part in self._parts if isinstance(part, Buffer)]

    def _buffer_ending_at(self, segment: Segment, offset: int) -> Buffer | None:
        slot = bisect_left(self._parts, offset, key=_end)
        part = self._parts[slot] if slot < len(self._parts) else None
        return part if isinstance(part, Buffer) and part.segment is segment and part.end == offset else None

    def _record_growth(self, buffer: Buffer, previous_end: int, previous_count: int) -> None:
        if buffer.start == previous_end < buffer.end:
            insort(self._parts, buffer, key=_start)
        if buffer.erasures:
            self._add_erasures(buffer.erasures_from(previous_end))
        if buffer.is_full:
            self._spill(buffer)
        self._scheduler.account(self, buffer.count - previous_count)

    def _spill(self, buffer: Buffer) -> None:
        """Replace a buffer by a run. If that cannot be written, the buffer keeps serving lookups."""
        if self._write_failure is not None:
            return
        try:
            run = self._files.write(buffer)
        except OSError as error:
            self._pause_writes(error)
            return
        self._remove(buffer)
        insort(self._parts, run, key=_start)
        self._scheduler.wake(self)

    def evict(self) -> None:
        """Free the memory of all buffers, even if they cannot be written."""
        for buffer in self._buffers():
            self._spill(buffer)
        for buffer in self._buffers():
            self._remove(buffer)
            self._read_failure = self._write_failure

    # Background work -------------------------------------------------------------------------------------------------

    def write_step(self) -> bool:
        """Write or merge runs for a few milliseconds. Return False if there was nothing to do."""
        return self._write_failure is None and (self._spill_step() or self._merge_step())

    def _spill_step(self) -> bool:
        """Spill a buffer that cannot grow any more. It would keep the runs on its two sides from being merged."""
        starts = {part.start for part in self._parts}
        for buffer in self._buffers():
            if buffer.end in starts or ends_sealed_segment(self._log, buffer.end):
                self._spill(buffer)
                return True
        return False

    def fill_step(self) -> bool:
        """Index the first gap for a few milliseconds. Return False if there was nothing to do."""
        gaps = self._gaps()
        if not gaps or self._read_failure is not None:
            return False
        self._scheduler.wake(self)  # The buffer may have to be written afterwards.
        offset = gaps[0].start
        segment = segment_at(self._log, offset)
        limit = min(gaps[0].stop, end_offset_of(self._log, segment))
        try:
            buffer = self._buffer_ending_at(segment, offset) or Buffer(segment, offset, _position_of(segment, offset))
            count = buffer.count
            try:
                buffer.read_step(self._log, limit)
            finally:
                self._record_growth(buffer, offset, count)
        except (OSError, KafkaError) as error:
            self._record_unreadable(segment, self._gaps()[0].start, error)
        return True

    def _record_unreadable(self, segment: Segment, offset: int, error: Exception) -> None:
        reason = f"the batch at offset {offset} cannot be read: {error}"
        if offset < self._log.local_start_offset:
            self._skipped_below = self._log.local_start_offset
            _log.warning("trimmed records not searched for erasures", path=segment.log_path, reason=reason)
            return
        self._read_failure = reason
        _log.error("key index not built", path=segment.log_path, reason=reason)
        self._scheduler.retry_later(self)

    def _merge_step(self) -> bool:
        try:
            self._begin_merge()
            if not self._merges:
                return False
            merged = self._merges[-1].step()
        except DamagedRun as error:
            self._rebuild(next(run for run in self._merges[-1].inputs if run.path == error.path), error)
        except OSError as error:
            self._pause_writes(error)
        else:
            if merged is not None:
                for run in self._merges.pop().inputs:
                    self._remove(run)
                insort(self._parts, merged, key=_start)
        return True

    def _begin_merge(self) -> None:
        busy = {run for merge in self._merges for run in merge.inputs}
        inputs = choose_merge(self._log, [part for part in self._parts if isinstance(part, Run) and part not in busy])
        if inputs is None or (self._merges and 2 * entry_count(inputs) >= entry_count(self._merges[-1].inputs)):
            return
        writer = self._files.writer(merged_header(inputs))
        if self._log.disk.spare_bytes(self._log.directory) >= 2 * writer.run.size:
            self._merges.append(Merge(inputs, writer))
        elif not self._merge_lacks_space:
            # A merge must not take the last space from appends. Buffers and smaller merges are still written.
            self._merge_lacks_space = True
            _log.warning("too little free space to merge key index files", path=writer.run.path, bytes=writer.run.size)
            self._scheduler.retry_later(self)

    def _abort(self, merge: Merge) -> None:
        self._merges.remove(merge)
        self._files.discard(merge.writer)

    def _pause_writes(self, error: OSError) -> None:
        self._write_failure = str(error)
        _log.warning("key index not written", directory=self._log.directory, reason=error)
        while self._merges:
            self._abort(self._merges[-1])
        self._scheduler.retry_later(self)

    def retry(self) -> None:
        """Resume the work that failed."""
        self._read_failure = None
        self._write_failure = None
        self._merge_lacks_space = False
        self._scheduler.wake(self)

    # Closing ---------------------------------------------------------------------------------------------------------

    def save(self) -> None:
        """Write the buffers before ``close``, so that the next start need not read the log. Any thread."""
        with suppress(OSError):
            for buffer in self._buffers():
                self._files.write(buffer)
        while self._merges:
            self._abort(self._merges[-1])

    def close(self) -> None:
        """Free the memory and end the background work. The files stay."""
        self._parts.clear()
        self._merges.clear()
        self._scheduler.forget(self)


def _position_of(segment: Segment, offset: int) -> int:
    if offset == segment.base_offset:
        return 0
    location = segment.locate(offset)
    return segment.size if location is None else location.position
