"""The samples of one cluster. Nothing is sampled before the first request, or an hour after the last one.

Decoding the metadata of thousands of topics takes hundreds of milliseconds. So the samples are taken by an event loop
in another thread, and delay neither the console's requests nor the other services of the process.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import Any, Final

from ottla.client import Admin
from ottla.client._internal import Portal
from ottla.console.monitor.applications import running_applications
from ottla.console.monitor.cached import EXPIRY_SECONDS, Cached
from ottla.console.monitor.groups import GroupSummary
from ottla.console.monitor.history import TOTAL, History
from ottla.console.monitor.sample import BROKER_SECONDS, Sample, Sampler
from ottla.console.monitor.tiers import sample_tiers
from ottla.monitoring.health import ServiceAccess, judge_platform
from ottla.operations.cluster import cluster_info, log_directories
from ottla.runtime import garbage_collector
from ottla.runtime.supervisor import Supervisor

WATCHED_SECONDS: Final = 1.5
"""The least time between samples while a page polls."""
UNWATCHED_SECONDS: Final = 15.0
SLOW_SECONDS: Final = 5.0
HEALTH_WAIT_SECONDS: Final = 30.0
"""A check is slowest when the cluster has a problem, and an old result would then hide it."""
LINGER_SECONDS: Final = 3600.0


class Monitor:
    """Serves each sample from a cache, so that the number of open pages does not affect the cluster."""

    def __init__(self, config: Mapping[str, Any], services: ServiceAccess | None = None) -> None:
        """``config`` has the settings of an admin client. Without ``services``, only the brokers are checked."""
        self._admin = admin = Admin.from_config({"request.timeout.ms": int(BROKER_SECONDS * 1000), **config})
        self._portal = Portal("console monitor")
        self._sampler = Sampler(admin, config)
        self.rate_history, self.size_history, self.lag_history = History(), History(), History()
        self._sample = Cached(self._take_sample, self._spawn, seconds=WATCHED_SECONDS)
        self.cluster = self._cached(partial(cluster_info, admin))
        self.directories = self._cached(partial(log_directories, admin))
        self.health = Cached(
            partial(self._load, partial(judge_platform, admin, None, services)),
            self._spawn,
            seconds=SLOW_SECONDS,
            fresh_wait_seconds=HEALTH_WAIT_SECONDS,
            serves_outdated=False,
        )
        self.applications = self._cached(partial(running_applications, admin))
        self.tiers = self._cached(partial(sample_tiers, admin))
        self._supervisor: Supervisor | None = None
        self._lingering: asyncio.Task[None] | None = None
        self._used_at = 0.0

    async def sample(self) -> Sample:
        """Return the last sample of topics and groups."""
        self._keep_sampling()
        return await self._sample.get()

    async def current_groups(self) -> dict[str, GroupSummary]:
        """Return the groups as they are now, without rates."""
        return await self._load(self._sampler.groups)

    def invalidate(self) -> None:
        """Note that the console has changed the cluster."""
        for cached in (self._sample, self.cluster, self.health, self.tiers):
            cached.invalidate()

    async def start(self) -> None:
        await self._portal.wait_for(self._admin.start())

    async def stop(self) -> None:
        if self._supervisor is not None:
            await self._supervisor.stop()
        await asyncio.to_thread(self._portal.finish, self._close_clients())

    async def _close_clients(self) -> None:
        self._sampler.close()
        await self._admin.close()

    async def _take_sample(self) -> Sample:
        sample, now = await self._load(self._sampler.sample), time.time()
        if sample.has_rates:
            rates = {name: row.rate or 0 for name, row in sample.topics.items()}
            total = sum(rates[name] for name, row in sample.topics.items() if not row.internal)
            self.rate_history.record(now, rates | {TOTAL: total})
        self.size_history.record(now, {TOTAL: sum(sample.broker_sizes.values())})
        lags = {name: group.lag or 0 for name, group in sample.groups.items()}
        self.lag_history.record(now, lags | {TOTAL: sum(lags.values())})
        return sample

    def _cached[T](self, load: Callable[[], Coroutine[Any, Any, T]]) -> Cached[T]:
        return Cached(partial(self._load, load), self._spawn, seconds=SLOW_SECONDS)

    async def _load[T](self, load: Callable[[], Coroutine[Any, Any, T]]) -> T:
        # Decoded responses have no reference cycles. Searching them doubles the CPU time and stops all threads.
        with garbage_collector.paused():
            return await self._portal.wait_for(load())

    def _keep_sampling(self) -> None:
        self._used_at = time.monotonic()
        if self._lingering is None or self._lingering.done():
            self._lingering = self._spawn(self._linger())

    async def _linger(self) -> None:
        """Continue the charts while no page is open, and keep a value ready for every other page."""
        while time.monotonic() - self._used_at < LINGER_SECONDS:
            await self._sample.preload(UNWATCHED_SECONDS)
            for cached in (self.cluster, self.directories, self.health, self.tiers):
                await cached.preload(EXPIRY_SECONDS / 2)
            await asyncio.sleep(UNWATCHED_SECONDS)

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        self._supervisor = self._supervisor or Supervisor()
        return self._supervisor.spawn(coroutine, "console monitor")
