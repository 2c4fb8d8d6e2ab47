"""What a log has not made durable yet: the sync that is running, and the paths that the next flush has to sync."""

import os
from collections.abc import Iterable

from msgspec import Struct

from ottla.storage.disk import Disk
from ottla.storage.segments.file_region import FileHandle


class PendingFlush(Struct, frozen=True):
    """A sync that has begun. The log is durable below ``end_offset`` when the file has been synced."""

    handle: FileHandle
    end_offset: int
    truncations: int
    """The log's count of truncations at the beginning: if it has changed at the end, the sync proves nothing."""


class UnsyncedPaths:
    """The changed files and directories of a log, apart from appends. ``sync`` may run while the event loop adds."""

    def __init__(self, paths: Iterable[str]) -> None:
        self.paths = dict.fromkeys(paths)

    def add(self, *paths: str) -> None:
        for path in paths:
            self.paths[path] = None

    def discard(self, path: str) -> None:
        self.paths.pop(path, None)

    def moved(self, source: str, target: str) -> None:
        """Follow the renaming of the log's directory."""
        self.paths = {
            os.path.join(target, os.path.basename(path)) if os.path.dirname(path) == source else path: None
            for path in self.paths
            if path != source
        }
        self.add(target)

    def sync(self, disk: Disk, paths: Iterable[str]) -> None:
        """Sync and remove ``paths``. Blocking. Raises ``OSError``."""
        for path in paths:
            # Remove the path before the sync: if the file is changed during the sync, its path is added again.
            self.discard(path)
            try:
                disk.sync_path(path)
            except OSError:
                self.add(path)
                raise
