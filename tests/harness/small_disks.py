"""Small disks for nodes that run as processes.

With `OTTLA_DISKS=tmpfs` they are real file systems, which needs the right to mount. Otherwise this file is the node's
launcher: it counts the blocks below the directory, and fails the node's writes as a file system of that size would.
"""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace

BLOCK_BYTES = 4096
COUNTED_BELOW_BYTES = 16 * 2**20
FOREIGN_FILE = "of-another-program"


class SmallDisk:
    """A directory with room for `capacity` bytes."""

    def __init__(self, root: Path, capacity: int, *, is_mounted: bool = False) -> None:
        self.root = root
        self.capacity = capacity
        self.is_mounted = is_mounted

    @property
    def launcher(self) -> list[str]:
        """The `ottla` command for a node on this disk."""
        if self.is_mounted:
            return [sys.executable, "-m", "ottla"]
        # Without -P, the modules beside this file would hide those of the standard library.
        return [sys.executable, "-P", __file__, str(self.root), str(self.capacity)]

    def free_bytes(self) -> int:
        if self.is_mounted:
            return shutil.disk_usage(self.root).free
        used = 0
        for directory, _, names in os.walk(self.root):
            for name in names:
                with suppress(FileNotFoundError):
                    used += os.stat(os.path.join(directory, name)).st_blocks * 512
        return max(self.capacity - used, 0)

    def foreign_bytes(self) -> int:
        try:
            return (self.root / FOREIGN_FILE).stat().st_size
        except FileNotFoundError:
            return 0

    def fill_until(self, free_bytes: int) -> None:
        """Take all but so much of the free space at once, as another program would."""
        with open(self.root / FOREIGN_FILE, "xb") as file:
            os.posix_fallocate(file.fileno(), 0, self.free_bytes() - free_bytes)

    def fill(self) -> None:
        """Take all free space, as another program would."""
        with suppress(OSError), open(self.root / FOREIGN_FILE, "ab", buffering=0) as file:
            while free := self.free_bytes():
                file.write(b"x" * free)


@contextmanager
def small_disk(root: Path, capacity: int) -> Iterator[SmallDisk]:
    root.mkdir(parents=True)
    if os.environ.get("OTTLA_DISKS") != "tmpfs":
        yield SmallDisk(root, capacity)
        return
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={capacity}", "tmpfs", str(root)], check=True)
    try:
        yield SmallDisk(root, capacity, is_mounted=True)
    finally:
        subprocess.run(["umount", "--lazy", str(root)], check=True)


def limited_calls(disk: SmallDisk) -> list[tuple[object, str, object]]:
    """Return the replacements that confine a process to the disk, as arguments for `setattr`."""
    pwrite = os.pwrite
    # Counting the blocks for each write would slow a node with many partitions down, so a large room is estimated.
    room = foreign_bytes = 0

    def write(fd: int, data: bytes | memoryview, position: int) -> int:
        nonlocal room, foreign_bytes
        blocks = -(-(position + memoryview(data).nbytes) // BLOCK_BYTES)
        growth = blocks * BLOCK_BYTES - os.fstat(fd).st_blocks * 512
        if growth > 0:
            if room - growth < COUNTED_BELOW_BYTES or foreign_bytes != disk.foreign_bytes():
                foreign_bytes = disk.foreign_bytes()
                room = disk.free_bytes()
            if growth > room:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            room -= growth
        return pwrite(fd, data, position)

    def usage(_: str) -> SimpleNamespace:
        return SimpleNamespace(total=disk.capacity, free=disk.free_bytes())

    return [(os, "pwrite", write), (shutil, "disk_usage", usage)]


if __name__ == "__main__":
    import runpy

    for replacement in limited_calls(SmallDisk(Path(sys.argv.pop(1)), int(sys.argv.pop(1)))):
        setattr(*replacement)
    runpy.run_module("ottla", run_name="__main__")
