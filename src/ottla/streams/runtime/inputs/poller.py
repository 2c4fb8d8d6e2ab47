"""Waits for the records of a worker. Events end the wait, so that a worker without input can wait for long."""

import asyncio
import time
from typing import Final

from ottla.client import Consumer, RecordBatch
from ottla.client._internal import set_idle
from ottla.runtime.futures import coalesced

IDLE_AFTER_SECONDS: Final = 3.0
"""How long after its last records or its last event a worker may sleep."""
IDLE_POLL_SECONDS: Final = 6.0
"""How long a sleeping worker waits for records at most."""
SESSION_SHARE_MAX: Final = 0.6
"""The same limit as a fraction of the session timeout.

Each turn of a SQL query renews a lease that ends with the session, and up to a third of the session may have passed
since the last heartbeat.
"""


class Poller:
    """Polls one consumer."""

    def __init__(self, consumer: Consumer, session_timeout_ms: int) -> None:
        self._sleep_seconds = min(IDLE_POLL_SECONDS, SESSION_SHARE_MAX * session_timeout_ms / 1000)
        self._consumer = consumer
        self._active_at = time.monotonic()
        self._wait: asyncio.Timeout | None = None
        self._is_woken = False

    async def poll(self, seconds: float, *, may_sleep: bool) -> list[RecordBatch]:
        """Wait up to ``seconds`` for records, or longer if the worker ``may_sleep`` and has been idle for a while."""
        if not may_sleep:
            self._active_at = time.monotonic()
        sleeps = time.monotonic() - self._active_at >= IDLE_AFTER_SECONDS
        set_idle(self._consumer, is_idle=sleeps)
        if sleeps:
            seconds = coalesced(self._sleep_seconds)
        elif self._is_woken:
            seconds = 0.0
        self._is_woken = False
        batches: list[RecordBatch] = []
        try:
            async with asyncio.timeout(None) as wait:
                self._wait = wait
                batches = await self._consumer.poll(seconds)
        except TimeoutError:
            if not wait.expired():
                raise
        finally:
            self._wait = None
        if batches:
            self._active_at = time.monotonic()
        return batches

    def wake(self) -> None:
        """End the current wait, or else the next one."""
        self._active_at = time.monotonic()
        wait = self._wait
        self._wait = None
        if wait is None:
            self._is_woken = True
        else:
            wait.reschedule(0.0)
