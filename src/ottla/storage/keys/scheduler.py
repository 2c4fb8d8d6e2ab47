"""All key indexes of a broker share one limit on memory, and take turns at their background work.

The work runs on the event loop in short steps. It is mostly Python, so a thread would hold the interpreter's lock and
delay every system call of the loop.
"""

from collections.abc import Callable
from typing import Final

from ottla.runtime.logging import get_logger
from ottla.storage.deleted_files import DeletedFiles
from ottla.storage.disk import Disk
from ottla.storage.keys.buffer import ENTRY_MEMORY_BYTES
from ottla.storage.keys.files import RunFiles
from ottla.storage.keys.index import KeyIndex
from ottla.storage.keys.source import Source

_log = get_logger("ottla.storage.keys")

ENTRIES_PER_STEP: Final = 400
"""For this many new entries a turn has one more step of writing. So merges keep up with any load, and with a build."""
BUILD_BUFFER_BYTES: Final = 1 << 20
"""Enough for an index that is only built, and gets no appends."""


class KeyIndexes:
    """The ``Scheduler`` of the indexes that it opens. Its owner calls ``work``, ``retry`` and ``purge``."""

    def __init__(self, disk: Disk, buffer_bytes_max: int = BUILD_BUFFER_BYTES) -> None:
        self.buffered_bytes = 0
        self.deleted_files = DeletedFiles(disk)
        self.on_work: Callable[[], None] | None = None
        """Called when there may be new work."""
        self.on_erasure: Callable[[], None] | None = None
        self._buffer_bytes_max = buffer_bytes_max
        self._buffered: dict[KeyIndex, int] = {}
        self._filling: dict[KeyIndex, None] = {}
        self._writing: dict[KeyIndex, None] = {}
        self._failed: dict[KeyIndex, None] = {}
        self._new_entries = 0

    def open(self, log: Source) -> KeyIndex:
        """Open the index of a log with those of its files that are valid. ``work`` builds the rest."""
        files = RunFiles(log, self.deleted_files)
        try:
            runs = files.load()
        except OSError as error:
            _log.warning("key index not loaded, rebuilding it", directory=log.directory, reason=error)
            runs = []
        index = KeyIndex(log, files, runs, self)
        self.wake(index)
        return index

    def work(self) -> bool:
        """Do one turn of background work. Return True if more is pending."""
        _take_step(self._filling, KeyIndex.fill_step)
        for _ in range(1 + self._new_entries // ENTRIES_PER_STEP):
            _take_step(self._writing, KeyIndex.write_step)
        self._new_entries = 0
        return bool(self._filling or self._writing)

    def retry(self) -> None:
        """Resume the indexes whose work failed."""
        while self._failed:
            index, _ = self._failed.popitem()
            index.retry()

    def purge(self) -> None:
        """Remove the large files that are no longer used. Blocking, any thread. Raises ``OSError``."""
        self.deleted_files.purge(now_ms=0)

    # Calls of the indexes --------------------------------------------------------------------------------------------

    def wake(self, index: KeyIndex) -> None:
        self._filling[index] = None
        self._writing[index] = None
        if self.on_work is not None:
            self.on_work()

    def found_erasure(self) -> None:
        if self.on_erasure is not None:
            self.on_erasure()

    def retry_later(self, index: KeyIndex) -> None:
        self._failed[index] = None

    def account(self, index: KeyIndex, entries: int) -> None:
        self._buffered[index] = self._buffered.get(index, 0) + entries
        self.buffered_bytes += entries * ENTRY_MEMORY_BYTES
        if entries <= 0:
            return
        if self._writing:
            self._new_entries += entries
        while self.buffered_bytes > self._buffer_bytes_max:
            max(self._buffered, key=self._buffered.__getitem__).evict()

    def forget(self, index: KeyIndex) -> None:
        self.buffered_bytes -= self._buffered.pop(index, 0) * ENTRY_MEMORY_BYTES
        for queue in (self._filling, self._writing, self._failed):
            queue.pop(index, None)


def _take_step(queue: dict[KeyIndex, None], step: Callable[[KeyIndex], bool]) -> None:
    """Let the first index that has work do one step, and move it to the end. Those before it leave the queue."""
    while queue:
        index = next(iter(queue))
        del queue[index]
        if step(index):
            queue[index] = None
            return
