"""A user's quota as a job sees it. The job reports its bytes to the service, which keeps the accounts of all jobs."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from time import monotonic
from typing import Final

from msgspec import Struct

from ottla.services.pool.context import JobContext

REPORT_SECONDS: Final = 2.0
"""The longest time for which a job relies on an allowance, so that it follows a changed quota."""


class Usage(Struct, frozen=True, tag=True):
    """The bytes of a job since its last report."""

    read: int = 0
    written: int = 0


class Allowance(Struct, frozen=True, kw_only=True):
    """The reply to a report."""

    fetch_bytes_max: int | None = None
    """None if no quota applies."""
    pause_seconds: float = 0.0
    throttled: str | None = None
    """Why the job has been paused recently, for its status."""


class Meter:
    """Implements ``TrafficMeter``. With a quota it reports after each transfer, without one every few seconds."""

    def __init__(self, report: Callable[[Usage], Awaitable[Allowance]]) -> None:
        self.fetch_bytes_max: int | None = None
        self.throttled: str | None = None
        self._report = report
        self._reporting = asyncio.Lock()
        self._read = 0
        self._written = 0
        self._report_at = -inf
        self._is_paused = False

    def record_read(self, size: int) -> None:
        self._read += size

    def record_written(self, size: int) -> None:
        self._written += size

    def is_clear(self) -> bool:
        return not (self._is_paused or self._reporting.locked() or self._is_report_due())

    async def pause_seconds(self) -> float:
        async with self._reporting:
            if self._is_report_due():
                usage = Usage(self._read, self._written)
                self._read = self._written = 0
                allowance = await self._report(usage)
                self.fetch_bytes_max = allowance.fetch_bytes_max
                self.throttled = allowance.throttled
                self._is_paused = allowance.pause_seconds > 0
                self._report_at = monotonic() + min(allowance.pause_seconds or inf, REPORT_SECONDS)
        # Never 0 during a pause: only the next allowance ends it.
        return max(self._report_at - monotonic(), 0.001) if self._is_paused else 0.0

    async def wait(self) -> None:
        """Return when the job may continue."""
        while not self.is_clear() and (seconds := await self.pause_seconds()):  # noqa: ASYNC110 - a quota has no event
            await asyncio.sleep(seconds)

    def _is_report_due(self) -> bool:
        has_usage = self.fetch_bytes_max is not None and (self._read > 0 or self._written > 0)
        return has_usage or monotonic() >= self._report_at


def job_meter(context: JobContext) -> Meter:
    """Return the meter of a job in the worker pool. Its owner must answer ``Usage`` with an ``Allowance``."""
    return Meter(partial(context.call, reply_type=Allowance))
