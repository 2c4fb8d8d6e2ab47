"""The objects that all parts of tiered storage share."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from msgspec import Struct

from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.metadata_topic import MetadataTopic
from ottla.config.remote_storage import RemoteStorageConfig
from ottla.model import TopicIdPartition
from ottla.replication.throttle import Throttle
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.runtime.clock import Clock
from ottla.runtime.object_store import ObjectStoreError
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log import Log
from ottla.tiering.lineage import Lineage
from ottla.wire.errors import KafkaError

FAILURES: Final = (ObjectStoreError, KafkaError, OSError)
"""The errors of the bucket, of other brokers and of the disk. The work is retried after them."""
QUOTA_CHECK_SECONDS: Final = 0.05


class TieredParts(Struct, frozen=True, kw_only=True):
    """``config`` returns the present configuration."""

    node_id: int
    config: Callable[[], RemoteStorageConfig]
    bucket: AsyncBucket
    metadata: MetadataTopic
    clock: Clock
    supervisor: Supervisor


class ConcurrencyLimit:
    """A semaphore whose size can change at run time."""

    def __init__(self, size: Callable[[], int]) -> None:
        self._size = size
        self._used = 0
        self._turn = asyncio.Lock()
        self._released = asyncio.Event()

    @asynccontextmanager
    async def slot(self) -> AsyncIterator[None]:
        async with self._turn:
            while self._used >= self._size():
                self._released.clear()
                await self._released.wait()
            self._used += 1
        try:
            yield
        finally:
            self._used -= 1
            self._released.set()


class Quota:
    """A limit of bytes per second that can change at run time. ``window``: samples, and the milliseconds of one."""

    def __init__(self, bytes_per_second: Callable[[], int], window: tuple[int, int], clock: Clock) -> None:
        self._bytes_per_second = bytes_per_second
        self._throttle = Throttle(samples=window[0], sample_ms=window[1])
        self._clock = clock

    async def spend(self, size: int) -> None:
        """Wait until the rate is within the limit, and count ``size`` bytes."""
        while True:
            now_ms = self._clock.monotonic() * 1000
            self._throttle.bytes_per_second_max = self._bytes_per_second()
            if not self._throttle.is_used_up(now_ms):
                self._throttle.record(size, now_ms)
                return
            await asyncio.sleep(QUOTA_CHECK_SECONDS)


def id_of(partition: Partition) -> TopicIdPartition:
    return TopicIdPartition(partition.topic_id, *partition.topic_partition)


def lineage_of(log: Log) -> Lineage:
    return Lineage(log.epochs.entries, log.log_end_offset)


def reason_of(error: BaseException) -> str:
    """Return the message of an error; a ``TimeoutError`` has none."""
    return str(error) or type(error).__name__
