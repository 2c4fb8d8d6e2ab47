"""The reserve of one directory: the measurements of its disk, and its reserve file.

Another program can fill a disk whatever the broker refuses. So each directory holds some space in a file, which
``Disk`` shortens when a write finds no room. Only such a write gets the space, step by step, or the other program would
take it all. ``replication.disk_space`` has the rules.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from threading import Lock
from typing import Final

from ottla.model.disk_reserve import MIB, disk_levels
from ottla.replication.disk_space import METADATA_BYTES, DiskGrowth, DiskSpace
from ottla.storage.disk import Disk
from ottla.storage.file_names import RESERVE
from ottla.wire.disk_status import DiskStatus

FILE_BYTES_MIN: Final = MIB
FILE_BYTES_MAX: Final = 64 * MIB
FILE_GROWTH_SECONDS: Final = 60
"""The file grows by its minimum in this time, so that the short-lived nodes of tests take little space."""
SETTLING_SECONDS: Final = 60
"""The file does not shrink for this long after a start: the dynamic setting of the reserve may not be known yet."""
RELEASE_STEP_BYTES: Final = 32 * 1024


class Reserve:
    """Methods belong to the event loop's thread, except ``release``."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self.space = DiskSpace()
        self.on_changed: Callable[[], None] | None = None
        """Called when the disk has become full or exhausted, or no longer is."""
        self._disk = disk
        self._directory = directory
        self._path = os.path.join(directory, RESERVE)
        self._growth = DiskGrowth()
        self._unmeasured_bytes = 0
        """The bytes that may still be written before the next measurement."""
        self._file_bytes = 0
        self._resizing = Lock()
        self._next_growth_seconds = 0.0
        self._settled_seconds: float | None = None
        self._is_stopping = False

    def open(self) -> None:
        """Let writes use the file that an earlier run has left. The directory must be locked."""
        with suppress(OSError):
            self._file_bytes = self._disk.path_size(self._path)
        self._disk.reserves += (self,)

    def begin_stop(self) -> None:
        """Keep the last space for the next start. A clean shutdown writes a file for each log, and may fail."""
        self._is_stopping = True

    def close(self) -> None:
        self._disk.reserves = tuple(reserve for reserve in self._disk.reserves if reserve is not self)

    def record_write(self, size: int) -> None:
        """Count bytes that are about to be written. A timer alone would let a fast producer overrun the reserve."""
        self._unmeasured_bytes -= size
        if self._unmeasured_bytes < 0:
            self.measure(size)

    def measure(self, pending_bytes: int = 0) -> None:
        """Ask the file system, and count ``pending_bytes`` as used. If it fails, the last state stays."""
        try:
            total, usable = self._disk.usage(self._directory)
        except OSError:
            return
        space = self.space
        before = space.is_full, space.is_exhausted
        space.record(
            total_bytes=total,
            usable_bytes=max(usable - pending_bytes, 0),
            file_bytes=self._file_bytes,
            levels=disk_levels(total, self._disk.reserve_bytes),
        )
        self._unmeasured_bytes = space.unmeasured_bytes_max
        if before != (space.is_full, space.is_exhausted) and self.on_changed is not None:
            self.on_changed()

    def check(self, now_seconds: float) -> None:
        """Measure the disk and its growth, and resize the file if that is due. Call this regularly."""
        self.measure()
        space = self.space
        self._growth.record(space.usable_bytes, now_seconds)
        wanted = min(max(space.levels.reserve // 4, FILE_BYTES_MIN), FILE_BYTES_MAX) if space.levels.reserve else 0
        if self._settled_seconds is None:
            self._settled_seconds = now_seconds + SETTLING_SECONDS
        if self._file_bytes < wanted:
            self._grow(wanted, now_seconds)
        elif self._file_bytes > wanted and space.total_bytes and now_seconds >= self._settled_seconds:
            with self._resizing, suppress(OSError):
                self._resize(min(self._file_bytes, wanted))

    def _grow(self, wanted: int, now_seconds: float) -> None:
        space = self.space
        if self._file_bytes < FILE_BYTES_MIN:
            may_grow = space.usable_bytes >= 2 * FILE_BYTES_MIN
        else:
            has_room = space.usable_bytes >= space.levels.resume + FILE_BYTES_MIN
            may_grow = has_room and now_seconds >= self._next_growth_seconds
        if may_grow:
            self._next_growth_seconds = now_seconds + FILE_GROWTH_SECONDS
            with self._resizing, suppress(OSError):
                self._resize(min(self._file_bytes + FILE_BYTES_MIN, wanted))

    def release(self, device: int, size: int) -> bool:
        """Free space for a write of ``size`` bytes, if it goes to this file system. Return True if some was freed."""
        with self._resizing, suppress(OSError):
            if self._disk.device(self._directory) != device:
                return False
            self._unmeasured_bytes = 0
            remaining = self._file_bytes - size - RELEASE_STEP_BYTES
            # One large batch must not take the space of the metadata log.
            may_take_last = size <= RELEASE_STEP_BYTES and not self._is_stopping
            if self._file_bytes and (may_take_last or remaining >= METADATA_BYTES):
                self._resize(max(remaining, 0))
                return True
        return False

    def _resize(self, size: int) -> None:
        self._disk.allocate(self._path, size)
        self._file_bytes = size

    def status(self) -> DiskStatus:
        space = self.space
        return DiskStatus(
            path=self._directory,
            total_bytes=space.total_bytes,
            usable_bytes=space.usable_bytes,
            reserve_bytes=space.levels.reserve,
            resume_bytes=space.levels.resume,
            warning_bytes=space.levels.warning,
            is_full=space.is_full,
            seconds_left=0 if space.is_full else self._growth.seconds_until(space.levels.reserve),
        )
