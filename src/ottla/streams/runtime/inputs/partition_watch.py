"""Notices new partitions of inputs, with one Metadata request for all workers of a process.

Until a new partition is assigned, results lack its records, and only metadata tells of it. But SQL runs hundreds of
workers, and a short ``metadata.max.age.ms`` in each of their consumers would double the CPU time of idle queries.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final
from weakref import WeakValueDictionary

from ottla.client import Admin, KafkaError
from ottla.runtime.futures import coalesced

INTERVAL_SECONDS: Final = 5.0

Observe = Callable[[Mapping[str, int]], None]
"""Gets the partition counts of the topics that exist; of none if the lookup has failed."""

_SHARED: Final["WeakValueDictionary[tuple[int, str], PartitionWatch]"] = WeakValueDictionary()


class PartitionWatch:
    """The lookups of the workers on one event loop that have the same arguments for their admin clients."""

    def __init__(self, admin_arguments: Mapping[str, Any]) -> None:
        self._admin_arguments = admin_arguments
        self._topics: dict[Observe, Collection[str]] = {}
        self._lock = asyncio.Lock()
        """Its holder does the lookups for all. When that one is cancelled, the next takes over."""

    @classmethod
    def shared(cls, admin_arguments: Mapping[str, Any]) -> "PartitionWatch":
        key = id(asyncio.get_running_loop()), repr(admin_arguments)
        return _SHARED.setdefault(key, cls(admin_arguments))

    async def follow(self, topics: Collection[str], observe: Observe) -> None:
        """Call ``observe`` after each lookup, until this is cancelled."""
        self._topics[observe] = topics
        try:
            async with self._lock:
                while True:
                    await asyncio.sleep(coalesced(INTERVAL_SECONDS))
                    try:
                        await self._look_up_regularly()
                    except OSError, KafkaError:  # The consumers report what is wrong with their own topics.
                        self._report({})
        finally:
            del self._topics[observe]

    async def _look_up_regularly(self) -> None:
        async with Admin(**self._admin_arguments) as admin:
            while True:
                found = await admin.find_topics(topic for topics in self._topics.values() for topic in topics)
                self._report({name: len(topic.partitions) for name, topic in found.items()})
                await asyncio.sleep(coalesced(INTERVAL_SECONDS))

    def _report(self, counts: Mapping[str, int]) -> None:
        for observe in self._topics:
            observe(counts)
