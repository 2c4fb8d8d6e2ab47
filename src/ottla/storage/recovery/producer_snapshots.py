"""The ``.snapshot`` files of a log: list, write and load them.

A snapshot with offset N in its name has the state of the producers after all batches below N. A snapshot is written at
the beginning of each segment, and at the end of the log at a clean shutdown.
"""

import os
from bisect import bisect_right, insort
from collections.abc import Iterable

from ottla.runtime.logging import get_logger
from ottla.storage.disk import Disk
from ottla.storage.file_names import SNAPSHOT_SUFFIX, segment_file
from ottla.transactions.producer_state import (
    CorruptSnapshot,
    ProducerSnapshotEntry,
    ProducerStateTable,
    decode_snapshot,
)

_log = get_logger("ottla.storage.recovery")


class ProducerSnapshots:
    """The snapshot files in one partition's directory."""

    __slots__ = ("_disk", "directory", "offsets")

    def __init__(self, disk: Disk, directory: str, offsets: Iterable[int]) -> None:
        self._disk = disk
        self.directory = directory
        self.offsets = sorted(offsets)

    def path(self, offset: int) -> str:
        return os.path.join(self.directory, segment_file(offset, SNAPSHOT_SUFFIX))

    @property
    def last(self) -> int:
        """The offset of the latest snapshot, or -1 if there is none."""
        return self.offsets[-1] if self.offsets else -1

    def write(self, offset: int, table: ProducerStateTable) -> str:
        """Write the snapshot of ``offset`` without a sync, and return its path.

        After an ``OSError`` there is no file.
        """
        path = self.path(offset)
        fd = self._disk.open(path, create=True)
        try:
            self._disk.truncate(fd, 0)
            self._disk.write(fd, table.encoded_snapshot(), 0)
        except OSError:
            self._disk.unlink_if_exists(path)
            raise
        finally:
            self._disk.close(fd)
        if offset not in self.offsets:
            insort(self.offsets, offset)
        return path

    def load(self, offset_max: int, table: ProducerStateTable, now_ms: int) -> int:
        """Load the latest readable snapshot up to ``offset_max`` into ``table``; return its offset.

        If there is none, empty the table and return -1. Unreadable snapshots are deleted, because an older snapshot and
        the batches after it give the same state.
        """
        for offset in reversed(self.offsets[: bisect_right(self.offsets, offset_max)]):
            entries = self._read(offset)
            if entries is not None:
                table.load(entries, now_ms, self._disk.modified_ms(self.path(offset)))
                return offset
        table.clear()
        return -1

    def remove_after(self, offset: int) -> None:
        for later in self.offsets[bisect_right(self.offsets, offset) :]:
            self.remove(later)

    def remove_strays(self, base_offsets: Iterable[int]) -> None:
        """Remove all snapshots except those at the beginning of a segment, and the one at the end of the log."""
        bases = set(base_offsets)
        last_base = max(bases, default=-1)
        for offset in list(self.offsets):
            if offset not in bases and not (offset == self.last and offset > last_base):
                self.remove(offset)

    def remove(self, offset: int) -> None:
        self._disk.unlink_if_exists(self.path(offset))
        self.forget(offset)

    def forget(self, offset: int) -> None:
        if offset in self.offsets:
            self.offsets.remove(offset)

    def _read(self, offset: int) -> list[ProducerSnapshotEntry] | None:
        path = self.path(offset)
        try:
            return decode_snapshot(self._disk.read_file(path))
        except (CorruptSnapshot, FileNotFoundError) as error:
            _log.warning("producer snapshot unusable", path=path, reason=error)
            self.remove(offset)
            return None
