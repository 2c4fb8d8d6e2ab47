"""Delete files in two steps: rename them to ``.deleted`` at once, and remove them after ``file.delete.delay.ms``.

Readers that still use a file have that much time.
"""

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

from ottla.storage.disk import Disk
from ottla.storage.file_names import DELETED_SUFFIX


class _RenamedFiles(NamedTuple):
    due_ms: int
    paths: tuple[str, ...]


class DeletedFiles:
    """The deleted files of one log. ``purge`` may be called from any thread."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._waiting: deque[_RenamedFiles] = deque()

    def add(self, paths: Iterable[str], due_ms: int) -> list[str]:
        """Rename those of ``paths`` that exist, and return them. Raises ``OSError``."""
        found = []
        try:
            for path in paths:
                try:
                    self._disk.rename(path, path + DELETED_SUFFIX)
                except FileNotFoundError:
                    continue
                found.append(path)
        finally:
            self._waiting.append(_RenamedFiles(due_ms, tuple(path + DELETED_SUFFIX for path in found)))
        return found

    def purge(self, now_ms: int) -> int:
        """Remove the files that are due; return how many. Blocks if files are large. Raises ``OSError``."""
        removed = 0
        while self._waiting and self._waiting[0].due_ms <= now_ms:
            removed += sum(self._disk.unlink_if_exists(path) for path in self._waiting.popleft().paths)
        return removed
