"""The consumer instances of one proxy. Each user has names of its own, and cannot see the instances of another."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.rest_proxy.consumers.instance import ConsumerInstance
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.places import Places
from ottla.rest_proxy.settings import INSTANCE_TIMEOUT, INSTANCES, RestSettings
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor

log = get_logger(__name__)

EXPIRY_SECONDS_MAX: Final = 10.0
"""The longest time between two checks for idle instances."""


class InstanceKey(NamedTuple):
    """``user`` is None without authentication."""

    user: str | None
    group: str
    name: str


class _Entry(Struct):
    instance: ConsumerInstance
    used_at: float
    requests: int = 0


class Instances:
    """Bounds the number of instances, and closes those that get no requests."""

    def __init__(self, settings: RestSettings) -> None:
        self.places = Places("consumer instances", INSTANCES, settings.values[INSTANCES])
        self._idle_seconds: float = settings.values[INSTANCE_TIMEOUT] / 1000
        self._entries: dict[InstanceKey, _Entry] = {}
        self._supervisor: Supervisor | None = None

    def add(self, key: InstanceKey, instance: ConsumerInstance) -> None:
        """Raises ``HttpError`` 409 and 429."""
        if key in self._entries:
            raise Code.CONSUMER_ALREADY_EXISTS.error(f"group {key.group!r} has an instance {key.name!r} already")
        self.places.take(key.user)
        self._entries[key] = _Entry(instance, monotonic())
        if self._supervisor is None:
            self._supervisor = Supervisor()
            self._supervisor.spawn(self._expire(), "expiry of consumer instances")

    @contextmanager
    def use(self, key: InstanceKey) -> Iterator[ConsumerInstance]:
        """Yield an instance, which does not expire during the block. Raises ``HttpError`` 404."""
        entry = self._entry(key)
        entry.requests += 1
        try:
            yield entry.instance
        finally:
            entry.requests -= 1
            entry.used_at = monotonic()

    async def delete(self, key: InstanceKey) -> None:
        """Close an instance at its client's request. Raises ``HttpError`` 404."""
        self._entry(key)
        await self._remove(key).close(is_confirmed=True)

    async def stop(self) -> None:
        if self._supervisor is not None:
            await self._supervisor.stop()
        await self._close(list(self._entries))

    async def _expire(self) -> None:
        while True:
            await asyncio.sleep(min(self._idle_seconds / 2, EXPIRY_SECONDS_MAX))
            oldest = monotonic() - self._idle_seconds
            idle = [key for key, entry in self._entries.items() if not entry.requests and entry.used_at <= oldest]
            for key in idle:
                log.info("consumer instance expired", group=key.group, instance=key.name)
            await self._close(idle)

    async def _close(self, keys: list[InstanceKey]) -> None:
        """Close instances whose clients may not have their last responses."""
        await asyncio.gather(*(self._remove(key).close(is_confirmed=False) for key in keys))

    def _remove(self, key: InstanceKey) -> ConsumerInstance:
        self.places.release(key.user)
        return self._entries.pop(key).instance

    def _entry(self, key: InstanceKey) -> _Entry:
        entry = self._entries.get(key)
        if entry is None:
            raise Code.CONSUMER_NOT_FOUND.error(
                f"group {key.group!r} has no instance {key.name!r} in this proxy: create it. An instance ends with its "
                f"proxy, or after {self._idle_seconds:g} s without a request"
            )
        return entry
