"""Applies the erasures in this broker's logs, as leader or follower. Imported when the first topic has a key index.

A round looks the erased keys up in the key index. If it finds records, the cleaner rewrites their segments, and the
next round looks again. An erasure advances only with a round that finds none, and no other file that may have them.
So a crash, a truncation or a move needs no handling: what is left is found again.

A log keeps its key index until its erasures are finished, also if the topic's setting is switched off.
"""

import asyncio
import os
from contextlib import suppress
from functools import partial
from typing import Final

from ottla.broker.logs.cleaner import CannotClean, LogCleaner
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.partition import Partition
from ottla.keys.erasure_progress import ErasureProgress, Round
from ottla.model import TopicPartition
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.storage.compaction.cleaner_protocol import Erasing
from ottla.storage.compaction.erasable import erasing_job, segments_below_start, segments_of
from ottla.storage.errors import KeyIndexNotReady
from ottla.storage.file_names import (
    CLEANED_SUFFIX,
    DELETED_SUFFIX,
    ERASING_FILE,
    marked_directory,
    parse_marked_directory,
)
from ottla.storage.keys.index import KeyIndex
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.wire.errors import KafkaError

log = get_logger(__name__)

CHECK_SECONDS: Final = 1.0
CHECKS_PER_DEADLINE: Final = 16
PAUSE_FACTOR: Final = 4
"""The pause after a rewrite, in multiples of its duration. The erasures that arrive meanwhile share the next one."""


class Replica:
    """The erasures of one log, until it is truncated, moved or indexed anew."""

    def __init__(self, partition: Partition, index: KeyIndex, now_ms: int) -> None:
        self.partition = partition
        self.log = partition.log
        self.index = index
        self.progress = ErasureProgress(index.erasures, self.log.config.erasure_deadline_ms, now_ms)
        self.obstacle: str | None = None
        """Why the last round has not succeeded."""
        self.next_rewrite_ms = 0
        self.has_erasing_file = False
        self._truncations = self.log.truncations

    @property
    def is_current(self) -> bool:
        partition = self.partition
        is_same_log = partition.log is self.log and self.log.truncations == self._truncations
        # A replica that has finished still says so when its index is gone.
        has_index = self.log.key_index is self.index or (self.log.key_index is None and not self.progress.unfinished)
        return is_same_log and not partition.is_offline and has_index


class Eraser:
    """Rewrites one log at a time."""

    def __init__(self, store: LogStore, partitions: Partitions, cleaner: LogCleaner, clock: Clock) -> None:
        self._store = store
        self._partitions = partitions
        self._cleaner = cleaner
        self._clock = clock
        self._replicas: dict[TopicPartition, Replica] = {}
        self._woken = asyncio.Event()

    def wake(self) -> None:
        self._woken.set()

    def replica_of(self, partition: Partition) -> Replica | None:
        """Return the present state of a partition; None if it has no key index, and had none with erasures."""
        key = partition.topic_partition
        now_ms = self._clock.now_ms()
        replica = self._replicas.get(key)
        if replica is None or replica.partition is not partition or not replica.is_current:
            self._replicas.pop(key, None)
            if partition.log.key_index is None or partition.is_offline:
                return None
            replica = Replica(partition, partition.log.key_index, now_ms)
        if replica.progress.erasures:
            self._replicas[key] = replica
        image = self._partitions.image.partition(*key)
        replica.progress.deadline_ms = partition.log.config.erasure_deadline_ms
        replica.progress.record_time(now_ms, () if image is None else image.isr)
        return replica

    async def run(self) -> None:
        """Sleep until a log has an erasure. From then on, look at such logs regularly."""
        while True:
            self._woken.clear()
            seconds = await self._check_all()
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._woken.wait()

    async def _check_all(self) -> float | None:
        """Return the time until the next check."""
        self._replicas = {key: known for key, known in self._replicas.items() if not known.partition.is_offline}
        pauses = []
        async for partition in self._partitions.in_turns():
            index = partition.log.key_index
            has_erasures = partition.log.is_erasing or (index is not None and bool(index.erasures))
            if not has_erasures and partition.topic_partition not in self._replicas:
                continue
            if (replica := self.replica_of(partition)) is not None:
                await self._advance(replica)
                pauses.append(self._pause_seconds(replica))
        return min(pauses, default=None)

    def _pause_seconds(self, replica: Replica) -> float:
        seconds = self._interval_ms(replica) / 1000
        return min(seconds, CHECK_SECONDS) if replica.progress.unfinished else seconds

    def _interval_ms(self, replica: Replica) -> int:
        """Return the longest time between two checks or rewrites of a log."""
        return min(max(self._cleaner.settings().backoff_ms, 1), replica.progress.deadline_ms // CHECKS_PER_DEADLINE)

    async def _advance(self, replica: Replica) -> None:
        partition = replica.partition
        due = replica.progress.next_round(
            self._clock.now_ms(),
            high_watermark=partition.high_watermark,
            last_stable_offset=partition.last_stable_offset,
        )
        try:
            await self._hold_index(replica)
            if due is None:
                replica.obstacle = None
            else:
                await self._run_round(replica, due)
            self._release_index(replica)
        except (CannotClean, KeyIndexNotReady, KafkaError, OSError) as error:
            obstacle = error.message if isinstance(error, KafkaError) else str(error)
            if obstacle != replica.obstacle:
                log.info("erasure put off", partition=partition.topic_partition, reason=obstacle)
            replica.obstacle = obstacle

    async def _hold_index(self, replica: Replica) -> None:
        """Keep the key index of a log with unfinished erasures, also beyond a restart."""
        held = replica.log
        if replica.progress.unfinished and not replica.has_erasing_file:
            held.is_erasing = True
            path = os.path.join(held.directory, ERASING_FILE)
            await asyncio.to_thread(held.disk.replace_file, path, b"", durable=True)
            replica.has_erasing_file = True

    def _release_index(self, replica: Replica) -> None:
        held = replica.log
        # An index that is being built may lack erasures.
        if held.is_erasing and replica.is_current and replica.index.ready and not replica.progress.unfinished:
            held.disk.unlink_if_exists(os.path.join(held.directory, ERASING_FILE))
            held.is_erasing = False
            replica.has_erasing_file = False
            self._store.update_key_index(held)

    async def _run_round(self, replica: Replica, due: Round) -> None:
        if offsets := await self._find(replica, due):
            started_ms = self._clock.now_ms()
            if started_ms < replica.next_rewrite_ms:
                return
            try:
                await self._rewrite(replica, due, offsets)
            finally:
                now_ms = self._clock.now_ms()
                pause_ms = min(PAUSE_FACTOR * (now_ms - started_ms), self._interval_ms(replica))
                replica.next_rewrite_ms = now_ms + pause_ms
            if await self._find(replica, due):
                return
        self._remove_unfinished_segments(replica.log)
        await asyncio.to_thread(self._remove_copies, replica.log)
        self._check(replica)
        replica.progress.record_done(due)
        replica.obstacle = None

    async def _find(self, replica: Replica, due: Round) -> set[int]:
        """Return an offset in each segment that has to be rewritten."""
        self._check(replica)
        offsets = set()
        for erasure in due.erasures:
            for offset in segments_of(replica.log, erasure, due.end_of(erasure)):
                offsets.add(offset)
                await self._pause(replica)
            await self._pause(replica)
        # Meanwhile a trim may have hidden records from the lookups, and retention may have deleted segments.
        offsets.update(segments_below_start(replica.log))
        return {offset for offset in offsets if offset >= replica.log.segments[0].base_offset}

    async def _pause(self, replica: Replica) -> None:
        await asyncio.sleep(0)
        self._check(replica)

    def _check(self, replica: Replica) -> None:
        if not replica.is_current:
            raise CannotClean("the log was truncated, moved or taken offline")
        # An index that is being built may lack erasures.
        replica.index.require_ready()

    async def _rewrite(self, replica: Replica, due: Round, offsets: set[int]) -> None:
        held = replica.log
        self._cleaner.check_available(held)
        if max(offsets) >= held.active_segment.base_offset:
            replica.partition.end_group()
            held.roll(self._clock.now_ms())
        erasing = Erasing(
            erasures=due.erasures,
            tombstones_below=due.tombstones_below,
            log_start_offset=held.log_start_offset,
            offsets=sorted(offsets),
        )
        await self._cleaner.rewrite(held, partial(erasing_job, held, erasing))

    def _remove_unfinished_segments(self, held: Log) -> None:
        """Remove what a cleaner process has left when it died."""
        for entry in held.disk.entries(held.directory):
            if entry.name.endswith(CLEANED_SUFFIX):
                if held.cleaning is not None:
                    raise CannotClean("the log is being compacted")
                held.disk.unlink_if_exists(os.path.join(held.directory, entry.name))

    def _remove_copies(self, held: Log) -> None:
        """Remove the replaced segments durably. Raises ``CannotClean`` if a log directory has another copy of the
        partition: one that is being moved there, was deleted a moment ago, or was set aside. Blocking."""
        for entry in held.disk.entries(held.directory):
            if entry.name.endswith(DELETED_SUFFIX):
                held.disk.unlink_if_exists(os.path.join(held.directory, entry.name))
        held.disk.sync_directory(held.directory)
        for directory in self._store.directories:
            if directory.failure is not None:
                raise CannotClean(f"the log directory {directory.path} is offline, and may have a copy of the log")
            for entry in held.disk.entries(directory.path):
                path = os.path.join(directory.path, entry.name)
                if path != held.directory and _is_directory_of(held.topic_partition, entry.name):
                    raise CannotClean(f"{path} has another copy of the log")


def _is_directory_of(partition: TopicPartition, name: str) -> bool:
    marked = parse_marked_directory(name)
    if marked is None:
        return name == str(partition)
    # A long topic name is cut to make room for the suffix.
    return marked_directory(partition, "0" * 32, marked[1]).startswith(f"{marked[0]}.{'0' * 32}")
