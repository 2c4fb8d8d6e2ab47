"""A topic and a share group of a test's own."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Any

from harness.names import unique
from ottla.client import ShareConsumer, ShareGroupOffset, ShareRecord, sync

LOCK_MS = "share.record.lock.duration.ms"


class WorkQueue:
    """The values of its records are numbers. Record ``n`` is in partition ``n % partitions``."""

    def __init__(self, bootstrap: str, numbers: Iterable[int] = (), *, partitions: int = 1) -> None:
        self.bootstrap = bootstrap
        self.partitions = partitions
        self.topic = unique("jobs")
        self.group = unique("workers")
        self.group_config: dict[str, Any] = {"share.auto.offset.reset": "earliest"}
        with sync.Admin(bootstrap) as admin:
            admin.create_topic(self.topic, partitions=partitions)
        self.send(numbers)

    def send(self, numbers: Iterable[int]) -> None:
        with sync.Producer(self.bootstrap, batch_size=400) as producer:
            for number in numbers:
                producer.send_soon(self.topic, b"%d" % number, partition=number % self.partitions)

    def consumer(self, **options: Any) -> ShareConsumer[bytes, Any]:
        return ShareConsumer(self.bootstrap, **self._options(options))

    def blocking_consumer(self, **options: Any) -> sync.ShareConsumer[bytes, Any]:
        return sync.ShareConsumer(self.bootstrap, **self._options(options))

    def lag(self) -> int | None:
        """Return the number of unfinished offsets; None if that of a partition is not known."""
        with sync.Admin(self.bootstrap) as admin:
            offsets = admin.share_group_offsets(self.group).values()
        lags = [offset.lag for offset in offsets if isinstance(offset, ShareGroupOffset) and offset.lag is not None]
        return sum(lags) if len(lags) == self.partitions else None

    async def drained(self) -> None:
        """Wait until the broker has no record left for the group."""
        while await asyncio.to_thread(self.lag) != 0:
            await asyncio.sleep(0.1)

    def _options(self, options: dict[str, Any]) -> dict[str, Any]:
        identity = {"group": self.group, "topics": [self.topic], "group_config": self.group_config}
        return {**identity, "value_deserializer": int, "fetch_max_wait_ms": 100, **options}


async def take(consumer: ShareConsumer[Any, Any], count: int) -> list[ShareRecord]:
    """Return the next ``count`` records."""
    records: list[ShareRecord] = []
    while len(records) < count:
        records += await consumer.get_many(count - len(records), None)
    return records


def values(records: Iterable[Any]) -> list[Any]:
    return sorted(record.value for record in records)


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(80):
        while not condition():
            await asyncio.sleep(0.01)
