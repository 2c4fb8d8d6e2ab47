"""Measure the disks of a node every second, and report when one becomes full or has room again."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from ottla.config.broker import BrokerConfig
from ottla.model import Uuid
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.log_store import LogStore

log = get_logger(__name__)

CHECK_SECONDS: Final = 1.0


class DiskWatch:
    """``on_changed`` gets the ids of the full directories whenever the state of a disk has changed."""

    def __init__(
        self, store: LogStore, clock: Clock, on_changed: Callable[[frozenset[Uuid]], None] = lambda _: None
    ) -> None:
        self._store = store
        self._clock = clock
        self._on_changed = on_changed
        self._changed = asyncio.Event()
        self._full: set[LogDirectory] = set()
        for directory in store.all_online():
            directory.reserve.on_changed = self._changed.set

    def set_config(self, config: BrokerConfig) -> None:
        """Apply ``ottla.disk.reserve.bytes``, and measure at once."""
        self._store.disk.reserve_bytes = config.storage.reserve_bytes
        self._check()

    def start(self, supervisor: Supervisor) -> None:
        supervisor.spawn(self._run(), name="disk watch")

    async def _run(self) -> None:
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_SECONDS):
                    await self._changed.wait()
            self._check()

    def _check(self) -> None:
        directories = self._store.all_online()
        for directory in directories:
            directory.reserve.check(self._clock.monotonic())
        if not self._changed.is_set():
            return
        self._changed.clear()
        for directory in directories:
            space = directory.reserve.space
            if space.is_full and directory not in self._full:
                self._full.add(directory)
                log.error("disk is full", path=directory.path, usable=space.usable_bytes, needed=space.levels.resume)
            elif not space.is_full and directory in self._full:
                self._full.remove(directory)
                log.warning("disk has room again", path=directory.path, usable=space.usable_bytes)
        self._on_changed(frozenset(directory.directory_id for directory in self._full))
