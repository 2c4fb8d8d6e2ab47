"""A log store with group commit, whose syncs end only when a test says so. No thread runs.

So a seed decides which appends, truncations and deletions happen while a sync is under way.
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import Any

from ottla.config.log import LogConfig
from ottla.storage.disk import Bytes, Disk
from ottla.storage.flush.aio_fsync import Synced
from ottla.storage.flush.group_commit import FlushRequest, GroupCommit
from ottla.storage.log_store import LogStore
from ottla.testing.crash_images import Change, RecordingDisk


class SteppedDisk(RecordingDisk):
    """A recording disk that can be full. Each item of ``running`` ends one sync or flush when it is called."""

    def __init__(self, root: str) -> None:
        super().__init__(root)
        self.running: list[Callable[[], None]] = []
        self.is_full = False

    def kernel_sync(self) -> Any:
        return SteppedKernel(self)

    def open(self, path: str, *, create: bool = False, writable: bool = True) -> int:
        if self.is_full and create and not self.exists(path):
            raise OSError(errno.ENOSPC, "the disk is full", path)
        return super().open(path, create=create, writable=writable)

    def write(self, fd: int, data: Bytes, position: int) -> None:
        if self.is_full and position + len(data) > self.size(fd):
            super().write(fd, bytes(data)[: len(data) // 2], position)
            raise OSError(errno.ENOSPC, "the disk is full")
        super().write(fd, data, position)

    def begin_sync(self, fd: int) -> Change:
        """Return the change to record when the sync ends. It covers only what has been written until now."""
        return Change("sync", self._fds[fd], len(self.record))


class SteppedKernel:
    """Takes the place of ``KernelSync``."""

    def __init__(self, disk: SteppedDisk) -> None:
        self._disk = disk
        self._ended: list[Synced] = []
        self._readable, self._writable = os.pipe()
        self._is_open = True

    def fileno(self) -> int:
        return self._readable

    def submit(self, syncs: Sequence[tuple[int, int]]) -> int:
        for token, fd in syncs:
            self._disk.running.append(partial(self._end, token, self._disk.begin_sync(fd)))
        return len(syncs)

    def _end(self, token: int, sync: Change) -> None:
        if not self._is_open:
            return
        self._disk.record.append(sync)
        self._ended.append(Synced(token, 0))
        os.write(self._writable, b".")

    def reap(self) -> list[Synced]:
        os.read(self._readable, len(self._ended))
        ended = self._ended
        self._ended = []
        return ended

    def close(self) -> list[Synced]:
        return []

    def close_descriptor(self) -> None:
        self._is_open = False
        os.close(self._readable)
        os.close(self._writable)


class SteppedGroupCommit(GroupCommit):
    """Runs the flushes of the threads as steps of the disk."""

    def _queue(self, request: FlushRequest) -> None:
        request.log.disk.running.append(partial(self._flush_now, request))

    def _flush_now(self, request: FlushRequest) -> None:
        request.log.flush()
        self._finish(request.log.log_directory, [request], None)


class SteppedStorage:
    """The storage of one broker process. Create it on the event loop, and end it with ``stop``."""

    def __init__(self, disk: SteppedDisk, config_of: Callable[[str], LogConfig]) -> None:
        self.disk = disk
        self.store = open_store(disk.root, disk, config_of)
        self.commit = SteppedGroupCommit(on_failed=self.store.fail_directory, open_kernel=disk.kernel_sync)
        self.store.on_rolled = self.commit.flush_soon

    async def step(self, index: int = 0) -> None:
        """End one of the running syncs, and let the event loop handle that."""
        self.disk.running.pop(index)()
        await turns()

    async def settle(self) -> None:
        """End syncs until none is running."""
        await turns()
        while self.disk.running:
            await self.step()

    async def stop(self, *, clean: bool) -> None:
        """Shut down, or lose the running syncs as a killed process does."""
        self.commit.drain()
        await (self.settle() if clean else turns())
        self.disk.running.clear()
        self.commit.close()
        await turns()
        self.disk.running.clear()
        self.store.close(clean=clean)


def open_store(root: str, disk: Disk, config_of: Callable[[str], LogConfig]) -> LogStore:
    """Open and recover one log directory."""
    # Seeded by the directory's content, so that a deleted log does not get the name of an earlier one.
    rng = Random(" ".join(sorted(os.listdir(root))))
    store = LogStore.open([root], cluster_id="c", node_id=1, disk=disk, rng=rng)
    store.load(config_of, now_ms=0)
    return store


async def turns() -> None:
    """Let the event loop poll its descriptors and run the resulting callbacks."""
    for _ in range(3):
        await asyncio.sleep(0)
