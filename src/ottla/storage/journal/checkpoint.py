"""Sync the segments of the logs that have entries in a journal file, so that the file can be used again."""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from ottla.storage.flush.requests import FlushRequest
from ottla.storage.log import Log
from ottla.wire.errors import ErrorCode, KafkaError

CONCURRENT_SYNCS: Final = 32
"""Enough for the file system to commit them together, and few enough that a producer's flush does not wait long."""


class Checkpoint:
    """One pass over the logs, on the event loop. ``on_done`` is not called if a sync fails, or after ``cancel``."""

    def __init__(
        self, logs: Iterable[Log], flush_segments: Callable[[FlushRequest], None], on_done: Callable[[], None]
    ) -> None:
        self._waiting = deque(logs)
        self._flush_segments = flush_segments
        self._on_done = on_done
        self._running = 0
        self._cancelled = False

    def advance(self) -> None:
        """Begin the next syncs, or call ``on_done`` if all have ended."""
        while self._waiting and self._running < CONCURRENT_SYNCS:
            log = self._waiting.popleft()
            _forget_missing_link(log)
            if log.depends_on_journal:
                self._running += 1
                self._flush_segments(FlushRequest(log, log.flushed_offset, self._on_synced))
        if not self._running:
            self._on_done()

    def cancel(self) -> None:
        self._cancelled = True

    def _on_synced(self, error: KafkaError | None) -> None:
        self._running -= 1
        # Any other error means that the log was truncated, which has synced the rest of it.
        if error is not None and error.code is ErrorCode.KAFKA_STORAGE_ERROR:
            self.cancel()
        if not self._running and not self._cancelled:
            self.advance()


def _forget_missing_link(log: Log) -> None:
    """Have the log linked again if its link is gone, for example after a script has removed all ``.deleted`` files."""
    link = log.journal_link
    if link is not None and not log.disk.exists(link.path(log.directory)):
        log.journal_link = None
