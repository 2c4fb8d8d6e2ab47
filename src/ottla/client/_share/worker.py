"""Runs a handler for each record of a share group, and acknowledges the record by the way the handler ends.

The worker acquires one record for each free slot and no more. A record is accepted only after its handler has returned.
"""

import asyncio
import inspect
from collections import deque
from collections.abc import Awaitable, Callable
from math import inf
from typing import Final

from ottla.client._cluster.outage_log import logger
from ottla.client._consumer.decode import DeserializationError, SchemaUnavailableError
from ottla.client._share.deliveries import Deliveries
from ottla.client._share.fetcher import ShareFetcher
from ottla.client._share.ledger import AckType
from ottla.client._share.records import RejectRecord, ShareRecord
from ottla.runtime.futures import wait_for
from ottla.runtime.supervisor import Supervisor

REGISTRY_BACKOFF_SECONDS: Final = 1.0


class Worker:
    """One call of ``ShareConsumer.run``, which describes the arguments."""

    def __init__(
        self,
        fetcher: ShareFetcher,
        deliveries: Deliveries,
        handler: Callable[[ShareRecord], Awaitable[object]],
        *,
        stopping: asyncio.Event,
        retry_backoff_seconds: float,
    ) -> None:
        self._fetcher = fetcher
        self._deliveries = deliveries
        self._handler = handler
        self._stopping = stopping
        self._retry_backoff_seconds = retry_backoff_seconds
        self._group_id = fetcher.settings.group_id
        self._supervisor = Supervisor()
        self._running: dict[asyncio.Task[None], ShareRecord] = {}
        self._paused_slots: deque[float] = deque()
        """When the backoff ends, for each slot whose record could not be deserialized."""

    async def run(self, concurrency: int, stop_seconds: float) -> None:
        """Handle records until ``stopping`` is set, the task is cancelled, or the consumer fails."""
        fetcher = self._fetcher
        record_limit, fetcher.record_limit = fetcher.record_limit, True
        fetcher.active_at = inf
        try:
            while not self._stopping.is_set():
                await self._fill_slots(concurrency)
        finally:
            fetcher.want(0)
            self._stopping.set()
            try:
                await self._drain(stop_seconds)
            finally:
                self._stopping.clear()
                fetcher.record_limit = record_limit
                fetcher.active_at = -inf
        await fetcher.flush()

    async def _fill_slots(self, concurrency: int) -> None:
        now = asyncio.get_running_loop().time()
        paused = self._paused_slots
        while paused and paused[0] <= now:
            paused.popleft()
        free = concurrency - len(self._running) - len(paused)
        try:
            records = self._deliveries.take(free, auto_renew=True)
        except DeserializationError as error:
            logger.error("share group %s: %s; the record is released", self._group_id, error.message)
            paused.append(now + self._retry_backoff_seconds)
            return
        except SchemaUnavailableError as error:
            if getattr(error.__cause__, "fatal", False):
                raise
            logger.warning("share group %s: %s; trying again", self._group_id, error.message)
            await wait_for(self._stopping, REGISTRY_BACKOFF_SECONDS)
            return
        for record in records:
            # Not in a task group, which would cancel the handlers at once when ``run`` is cancelled.
            task = self._supervisor.spawn(self._handle(record), name="share handler")
            task.add_done_callback(self._finished)
            self._running[task] = record
        if not records:
            self._fetcher.want(free)
            await self._fetcher.wait_changed(paused[0] - now if paused else inf)

    async def _handle(self, record: ShareRecord) -> None:
        try:
            work: object = self._handler(record)
            if not inspect.isawaitable(work):
                advice = "define it with `async def`, or use ottla.client.sync.ShareConsumer"
                self._fetcher.fail(TypeError(f"the handler must return an awaitable: {advice}"))
                return
            await work
        except RejectRecord as reason:
            logger.warning("share group %s: rejected %s: %s", self._group_id, _described(record), reason)
            self._deliveries.acknowledge(record, AckType.REJECT)
        except (Exception, asyncio.CancelledError) as error:
            # Before a stop, a cancellation comes from something that the handler has awaited.
            if isinstance(error, asyncio.CancelledError) and self._stopping.is_set():
                raise
            logger.exception("share group %s: the handler failed for %s", self._group_id, _described(record))
            # The broker redelivers at once. Without a pause, a short outage would use up the attempts of all records.
            await wait_for(self._stopping, self._retry_backoff_seconds)
        else:
            self._deliveries.acknowledge(record, AckType.ACCEPT)

    def _finished(self, task: asyncio.Task[None]) -> None:
        """Free the slot, and release the record unless it was acknowledged."""
        self._deliveries.acknowledge(self._running.pop(task), AckType.RELEASE)
        self._fetcher.notify()

    async def _drain(self, seconds: float) -> None:
        """Wait for the running handlers, and cancel those that take longer."""
        try:
            if self._running:
                await asyncio.wait(self._running, timeout=None if seconds == inf else seconds)
        finally:
            for task, record in self._running.items():
                if task.cancel():
                    logger.warning("share group %s: stopped before %s was handled", self._group_id, _described(record))
                    self._deliveries.acknowledge(record, AckType.RELEASE)
            await asyncio.gather(*self._running, return_exceptions=True)


def _described(record: ShareRecord) -> str:
    return f"{record.topic}-{record.partition} at offset {record.offset} (delivery {record.delivery_count})"
