"""The periodic work of a broker: checkpoints, retention, expiring producers, releasing idle memory and files,
closing overdue connections, removing followers that lag from the ISR.

Each task runs in a loop of its own. A run that fails is logged and repeated at the next interval: a full disk must not
end retention, which makes room. Blocking work is done in threads.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.config.broker import StorageConfig
from ottla.model import TopicPartition
from ottla.model.packed_dict import run_step
from ottla.runtime.clock import Clock, ClockJumps
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ottla.storage.keys.scheduler import KeyIndexes

log = get_logger(__name__)

OVERDUE_CHECK_MS = 2_000
PURGE_INTERVAL_MS = 5_000
RELEASE_INTERVAL_MS = 60_000
TAIL_BATCHES_KEPT = 8
FOREVER_MS = 2**63 - 1
"""Stands for "never", as in Kafka. It is the default of log.flush.scheduler.interval.ms."""


class Housekeeping(Struct, frozen=True, kw_only=True):
    """The periodic tasks of one broker. ``start`` starts them."""

    store: LogStore
    partitions: Partitions
    config: Callable[[], StorageConfig]
    """Returns the present configuration: producer.id.expiration.ms can change at run time, the intervals cannot."""
    clock: Clock
    jumps: ClockJumps
    close_overdue: Callable[[], None]
    flush_soon: Callable[[Log], None]
    transaction_ms_max: int
    """The longest timeout that a transaction can have."""
    lag_time_ms_max: int = 30_000
    """``replica.lag.time.max.ms``."""
    on_key_indexes: Callable[["KeyIndexes"], None] = lambda indexes: None
    """Called once, when the first topic has a key index."""

    def start(self, supervisor: Supervisor) -> None:
        config = self.config()
        checkpoints: list[tuple[str, int, Callable[[], Awaitable[None]]]] = [
            ("recovery points", config.recovery_point_checkpoint_interval_ms, self.checkpoint_recovery_points),
            ("log starts", config.start_offset_checkpoint_interval_ms, self.checkpoint_log_starts),
            ("high watermarks", config.high_watermark_checkpoint_interval_ms, self.checkpoint_high_watermarks),
        ]
        duties: list[tuple[str, int, Callable[[], Awaitable[None]]]] = [
            *((name, interval_ms, partial(self._unless_exhausted, write)) for name, interval_ms, write in checkpoints),
            ("retention", config.retention_check_interval_ms, self.retain),
            ("purge", PURGE_INTERVAL_MS, self.purge),
            ("producers", config.producer_id_expiration_check_interval_ms, self.expire_producers),
            ("idle state", RELEASE_INTERVAL_MS, self.release_idle),
            ("connections", OVERDUE_CHECK_MS, self.drop_overdue),
            ("followers", max(1, self.lag_time_ms_max // 2), self.check_followers),
        ]
        if config.flush_scheduler_interval_ms < FOREVER_MS:
            duties.append(("flushes", config.flush_scheduler_interval_ms, self.flush))
        for name, interval_ms, duty in duties:
            supervisor.spawn(repeat(name, interval_ms, duty), name=f"housekeeping: {name}")
        if self.store.key_indexes is None:
            self.store.on_first_key_index = partial(self._start_key_indexer, supervisor)
        else:
            self._start_key_indexer(supervisor, self.store.key_indexes)

    def _start_key_indexer(self, supervisor: Supervisor, indexes: "KeyIndexes") -> None:
        from ottla.broker.logs.key_indexer import start_key_indexer  # noqa: PLC0415 - only for topics with a key index

        start_key_indexer(indexes, supervisor)
        self.on_key_indexes(indexes)

    async def _unless_exhausted(self, checkpoint: Callable[[], Awaitable[None]]) -> None:
        """Each checkpoint frees its old file. A program that takes all free space would so get the last of it too."""
        if not any(directory.reserve.space.is_exhausted for directory in self.store.all_online()):
            await checkpoint()

    async def checkpoint_recovery_points(self) -> None:
        self._give_up(await asyncio.to_thread(self.store.checkpoint_recovery_points))

    async def checkpoint_log_starts(self) -> None:
        self._give_up(await asyncio.to_thread(self.store.checkpoint_log_starts))

    async def checkpoint_high_watermarks(self) -> None:
        self._give_up(await asyncio.to_thread(self.store.checkpoint_high_watermarks, self.high_watermarks()))

    def _give_up(self, failed: dict[str, OSError]) -> None:
        """Take directories offline whose disk failed during a checkpoint, just as after a failed append."""
        for path, error in failed.items():
            self.store.fail_directory(path, error)

    def high_watermarks(self) -> dict[TopicPartition, int]:
        return {partition.topic_partition: partition.high_watermark for partition in self.partitions}

    async def retain(self) -> None:
        """Delete expired segments. The cleaner does this for compacted logs, between two cleanings, and
        ``broker.tiered`` for tiered logs."""
        now_ms, deleted = self.clock.now_ms(), 0
        async for partition in self.partitions.in_turns():
            if not (partition.log.config.compact or partition.log.config.remote_storage_enable):
                deleted += self.store.retain(partition.log, now_ms, partition.high_watermark)
        if deleted:
            log.info("retention deleted segments", count=deleted)
            await self.checkpoint_log_starts()

    async def purge(self) -> None:
        """Remove deleted files. They do not wait while a disk is nearly full, nor does retention while one is full."""
        spaces = [directory.reserve.space for directory in self.store.all_online()]
        if any(space.is_full for space in spaces):
            await self.retain()
        is_urgent = any(space.is_nearly_full for space in spaces)
        await asyncio.to_thread(self.store.purge, FOREVER_MS if is_urgent else self.clock.now_ms())

    async def flush(self) -> None:
        """Flush the logs for which ``flush.ms`` has passed or, after a jump of the clock, all logs that have this
        setting."""
        jumped = self.jumps.happened_within(self.config().flush_scheduler_interval_ms)
        now_ms = FOREVER_MS if jumped else self.clock.now_ms()
        async for partition in self.partitions.in_turns():
            if partition.log.flush_ms_due(now_ms):
                self.flush_soon(partition.log)

    async def expire_producers(self) -> None:
        now_ms, expiration_ms = self.clock.now_ms(), self.config().producer_id_expiration_ms
        if self.jumps.happened_within(expiration_ms):
            # Producers from before the jump may look older than they are. If one is forgotten, its retry is stored
            # twice. So all are kept until those from before the jump have expired by any clock.
            return
        async for partition in self.partitions.in_turns():
            await run_in_steps(partition.expire_producers(now_ms, expiration_ms))
            if partition.is_leader and partition.log.producers.late_transaction(now_ms, self.transaction_ms_max):
                # A coordinator ends its transactions sooner, so none knows this one. An administrator can end it.
                log.warning("a transaction hangs", partition=partition.topic_partition)

    async def release_idle(self) -> None:
        """Free the memory and the descriptors that a log has gathered, and gets back cheaply when it needs them."""
        self.partitions.postponed.expire()
        async for partition in self.partitions.in_turns():
            local = partition.log
            # Only a busy partition needs the positions of many batches. A quiet one would gather 80 kB over days.
            local.active_segment.shorten_tail(TAIL_BATCHES_KEPT)
            for sealed, following in pairwise(local.segments):
                # Until its flush a file stays open: a new descriptor might not report an earlier write error.
                if following.base_offset <= local.recovery_point:
                    sealed.release_files()
            await run_in_steps(local.producers.pack_idle(self.clock.now_ms()))

    async def check_followers(self) -> None:
        if self.jumps.happened_within(self.lag_time_ms_max):
            return  # Followers would look as if they had not fetched for long.
        await self.partitions.check_followers()

    async def drop_overdue(self) -> None:
        self.close_overdue()


async def run_in_steps(work: Iterator[int]) -> None:
    while not run_step(work):  # noqa: ASYNC110 - each call does a part of the work
        await asyncio.sleep(0)


async def repeat(name: str, interval_ms: int, duty: Callable[[], Awaitable[None]]) -> None:
    while True:
        await asyncio.sleep(interval_ms / 1000)
        try:
            await duty()
        except (OSError, KafkaError) as error:
            log.error("housekeeping failed", duty=name, error=error)
