"""Serve the flush requests of one log directory with its journal, on the event loop.

A round writes one frame and syncs it. Requests that arrive meanwhile form the next round. A request that the journal
cannot serve is passed on to a flush of the log's own files, so a full journal or a full disk only costs speed.

The two files take turns: while one is written, a checkpoint makes the entries of the other unnecessary.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from msgspec import Struct

from ottla.runtime.turn import of_running_loop
from ottla.storage.disk import Disk
from ottla.storage.errors import SHORTAGES, CorruptLogError
from ottla.storage.flush.file_sync import FileSync
from ottla.storage.flush.pending import PendingFlush
from ottla.storage.flush.requests import Finish, FlushRequest
from ottla.storage.journal.checkpoint import Checkpoint
from ottla.storage.journal.files import ENTRY_HEADER, Entry, JournalFile, journal_paths
from ottla.storage.log import Log

ENTRY_BYTES_MAX: Final = 128 * 1024
"""Writing more than this twice costs more than a sync of the segment."""
CHECKPOINT_SECONDS: Final = 10.0
"""The files change places this often, or sooner if the active one is half full."""


class _Journaled(Struct, frozen=True):
    """A request in the present round."""

    request: FlushRequest
    pending: PendingFlush
    entry: Entry


class JournalWriter:
    """The journal of one log directory. An earlier journal must have been replayed."""

    def __init__(
        self,
        disk: Disk,
        directory: str,
        bytes_max: int,
        *,
        flush_segments: Callable[[FlushRequest], None],
        finish: Finish,
    ) -> None:
        """Create the files, durably. ``flush_segments`` serves a request without the journal. Raises ``OSError``."""
        self._active, self._spare = (JournalFile(disk, path, bytes_max // 2) for path in journal_paths(directory))
        disk.sync_directory(directory)
        self._directory = directory
        self._flush_segments = flush_segments
        self._finish = finish
        self._turn = of_running_loop()
        self._sync = FileSync(self._turn, disk.kernel_sync(), self._end_round)
        self._waiting: list[FlushRequest] = []
        self._round: list[_Journaled] = []
        self._logs: dict[Log, None] = {}
        """The logs with entries in the active file."""
        self._checkpoint: Checkpoint | None = None
        """Set until the spare file may be overwritten."""
        self._checkpoint_due = False
        self._timer: asyncio.TimerHandle | None = None
        self._closed = False

    def add(self, request: FlushRequest) -> None:
        """Serve ``request`` in the next round."""
        if not self._waiting and not self._round:
            # At the end of the turn, so that all appends of this turn share the round.
            self._turn.at_end(self._advance)
        self._waiting.append(request)

    def close(self) -> None:
        """Pass on all unfinished requests, and stop. The files stay until the logs have been closed cleanly."""
        self._closed = True
        self._sync.close()
        if self._timer is not None:
            self._timer.cancel()
        if self._checkpoint is not None:
            self._checkpoint.cancel()
        for journaled in self._round:
            self._flush_segments(journaled.request)
        for request in self._waiting:
            self._flush_segments(request)
        # This closes the files, as soon as no thread syncs them.
        del self._active, self._spare

    def _advance(self) -> None:
        """Do what is due between two rounds."""
        if self._round or self._closed:
            return
        if self._checkpoint is None and (self._checkpoint_due or self._active.is_half_full):
            self._begin_checkpoint()
        if self._waiting:
            self._begin_round()
        if self._timer is None and (self._active.size or self._spare.size):
            self._timer = self._turn.loop.call_later(CHECKPOINT_SECONDS, self._turn.run, self._on_timer)

    # Rounds ----------------------------------------------------------------------------------------------------------

    def _begin_round(self) -> None:
        requests = self._waiting
        self._waiting = []
        taken = []
        room = self._active.room
        for request in requests:
            journaled = _prepare(request, min(room - ENTRY_HEADER.size, ENTRY_BYTES_MAX))
            if journaled is None:
                self._flush_segments(request)
            else:
                taken.append(journaled)
                room -= ENTRY_HEADER.size + len(journaled.entry.data)
        if not taken:
            return
        try:
            self._active.append([journaled.entry for journaled in taken])
        except OSError as error:
            self._report(error)
            for journaled in taken:
                self._flush_segments(journaled.request)
            return
        self._round = taken
        self._sync.begin(self._active.handle)

    def _end_round(self, error: OSError | None) -> None:
        ended = self._round
        self._round = []
        if error is None:
            for journaled in ended:
                log = journaled.request.log
                log.end_journal_flush(journaled.pending)
                self._logs[log] = None
        self._finish(self._directory, [journaled.request for journaled in ended], error)
        self._advance()

    def _report(self, error: OSError) -> None:
        """Take the directory offline after a failed write, unless only space or memory was short."""
        if error.errno not in SHORTAGES:
            self._finish(self._directory, [], error)

    # Checkpoints -----------------------------------------------------------------------------------------------------

    def _on_timer(self) -> None:
        self._timer = None
        self._checkpoint_due = True
        self._advance()

    def _begin_checkpoint(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._checkpoint_due = False
        self._active, self._spare = self._spare, self._active
        self._checkpoint = Checkpoint(self._logs, self._flush_segments, self._end_checkpoint)
        self._logs = {}
        self._checkpoint.advance()

    def _end_checkpoint(self) -> None:
        self._checkpoint = None
        try:
            self._spare.rewind()
        except OSError as error:
            self._report(error)


def _prepare(request: FlushRequest, bytes_max: int) -> _Journaled | None:
    """Read the bytes of a log that are not durable yet. Return None if its own files have to be synced instead."""
    log = request.log
    pending = log.begin_flush()
    if pending is None or log.failure is not None:
        return None
    segment = log.active_segment
    try:
        first = segment.locate(log.flushed_offset)
        if first is None or segment.size - first.position > bytes_max:
            return None
        link = log.journal_link
        if link is None or link.base_offset != segment.base_offset:
            log.link_to_journal()
            return None
        data = segment.read(first.position, segment.size - first.position)
    except (OSError, CorruptLogError):
        # The sync of the segment needs none of this, and reports it if the disk has failed.
        return None
    return _Journaled(request, pending, Entry(link.token, first.position, data))
