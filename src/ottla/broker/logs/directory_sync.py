"""Sync the directories and names of new partitions before the first record has to wait for that.

The first flush of a partition makes it durable, which syncs four names besides the record. That is done here in
advance, one log after the other, while the disk has little other work. The logs of coordinators are also extended
(``storage.flush.preallocation``), because a client that joins a group waits for the first flush of one.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.storage.log import Log
from ottla.wire.errors import KafkaError

BEGIN_SECONDS: Final = 0.02
"""The pause before the first sync. The client that created a topic may write to it at once."""
PAUSE_SECONDS: Final = 0.001
"""The pause between two logs."""


class DirectorySync:
    """The logs to sync. Used only on the event loop. ``run`` is the task."""

    def __init__(self, settle: Callable[[Log], Awaitable[None]]) -> None:
        self._settle = settle
        self._waiting: deque[Log] = deque()
        self._added = asyncio.Event()

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, log: Log) -> None:
        self._waiting.append(log)
        self._added.set()

    async def run(self) -> None:
        while True:
            await self._added.wait()
            await asyncio.sleep(BEGIN_SECONDS)
            while self._waiting:
                log = self._waiting.popleft()
                if log.recovery_point > 0:
                    continue  # The flush of its first records has synced the names.
                if log.topic_partition.topic in INTERNAL_TOPICS and not log.log_end_offset:
                    log.fill_ahead.begin(log.active_segment, log.config.segment_bytes)
                try:
                    await self._settle(log)
                except KafkaError:
                    # The directory is offline. The log store has handled that.
                    continue
                await asyncio.sleep(PAUSE_SECONDS)
            self._added.clear()
