"""Sync one file at a time without blocking the event loop: by the kernel if it can, else in a thread."""

import asyncio
import os
from collections.abc import Callable
from functools import partial
from typing import TypeAlias

from ottla.runtime.turn import Turn
from ottla.storage.flush.aio_fsync import KernelSync
from ottla.storage.segments.file_region import FileHandle

OnSynced: TypeAlias = Callable[[OSError | None], None]


class FileSync:
    """Calls ``on_synced`` on the loop when a sync has ended. It owns ``kernel``. All methods belong to the loop."""

    def __init__(self, turn: Turn, kernel: KernelSync | None, on_synced: OnSynced) -> None:
        self._turn = turn
        self._kernel = kernel
        self._on_synced = on_synced
        self._running: FileHandle | None = None
        if kernel is not None:
            turn.loop.add_reader(kernel.fileno(), turn.run, partial(self._on_kernel_result, kernel))

    def begin(self, file: FileHandle) -> None:
        """Begin a sync. The previous one must have ended."""
        assert self._running is None
        self._running = file
        if self._kernel is not None and self._kernel.submit([(0, file.fd)]):
            return
        self._turn.loop.run_in_executor(None, _sync, file).add_done_callback(self._on_thread_result)

    def close(self) -> None:
        """Report no more results. Blocks while the kernel finishes a sync."""
        if self._kernel is not None:
            self._turn.loop.remove_reader(self._kernel.fileno())
            self._kernel.close()
            self._kernel.close_descriptor()
        self._running = None

    def _on_kernel_result(self, kernel: KernelSync) -> None:
        for synced in kernel.reap():
            self._end(OSError(synced.error, os.strerror(synced.error)) if synced.error else None)

    def _on_thread_result(self, result: asyncio.Future[OSError | None]) -> None:
        self._turn.run(partial(self._end, result.result()))

    def _end(self, error: OSError | None) -> None:
        if self._running is None:
            return
        if error is not None:
            error.filename = self._running.path
        self._running = None
        self._on_synced(error)


def _sync(file: FileHandle) -> OSError | None:
    try:
        file.disk.sync_data(file.fd)
    except OSError as error:
        return error
    return None
