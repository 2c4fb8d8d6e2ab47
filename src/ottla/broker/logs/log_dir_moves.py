"""Move replicas between the log directories of this broker while they are in use (AlterReplicaLogDirs, KIP-113).

A move copies batches unchanged, in chunks and in a thread, until the future log has caught up. The last step is one
synchronous block on the event loop: it copies the records appended meanwhile, flushes them, and gives the new log to
the partition. So all acknowledged and read records are at least as durable in the new log.

A move that a stop or a kill interrupts continues after the next start. A request to move the replica elsewhere, or
back, cancels it.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from ottla.broker.logs.directory_assignments import ReportDirectory
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.partition import Partition
from ottla.model import TopicPartition
from ottla.records.batch import iter_headers, read_header
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.directories.log_directory import LogDirectory
from ottla.storage.errors import storage_error
from ottla.storage.file_names import FUTURE_DIRECTORY_SUFFIX, NAME_BYTES_MAX
from ottla.storage.log import Log
from ottla.storage.log_store import LogStore
from ottla.storage.segments.file_region import FileRegion
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

CHUNK_BYTES: Final = 1 << 20
RETRY_SECONDS: Final = 5.0
PACE_SECONDS: Final = 0.2
UNTHROTTLED: Final = 2**63 - 1
LAST_CHUNK_BYTES: Final = 64 * 1024
"""The last step on the event loop copies at most this much."""
INDEX_ROUNDS: Final = 3
CATCH_UP_ROUNDS_MAX: Final = 1000
"""If appends are faster than the copy, the thread tries this many rounds before the event loop copies the rest."""


class _MoveCancelled(Exception):
    """The move was cancelled, or the partition is deleted or offline."""


class ReplicaMoves:
    """``report`` tells the controller the directory of a replica. ``bytes_per_second`` returns the present throttle."""

    def __init__(
        self,
        *,
        store: LogStore,
        partitions: Partitions,
        supervisor: Supervisor,
        clock: Clock,
        report: ReportDirectory,
        bytes_per_second: Callable[[], int],
        moves_max: int,
    ) -> None:
        self._store = store
        self._partitions = partitions
        self._supervisor = supervisor
        self._clock = clock
        self._report = report
        self._bytes_per_second = bytes_per_second
        self._moves: dict[TopicPartition, _Move] = {}
        self._slots = asyncio.Semaphore(max(moves_max, 1))

    def alter(self, key: TopicPartition, path: str) -> None:
        """Move a replica to the log directory ``path``. If it is there already, cancel its move. Raises
        ``KafkaError``."""
        if len(f"{key}.{'0' * 32}{FUTURE_DIRECTORY_SUFFIX}") > NAME_BYTES_MAX:
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, "The topic name is too long.")
        directory = self._store.directory_named(path)
        if directory is None:
            raise KafkaError(ErrorCode.LOG_DIR_NOT_FOUND, f"Log dir {path} is not found in the config.")
        if directory.failure is not None:
            raise storage_error(f"Log directory {path} is offline")
        if path in self._store.cordoned:
            raise KafkaError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"Log directory {path} is cordoned")
        partition = self._hosted(key, path)
        move = self._moves.get(key)
        if move is not None:
            if move.future.log_directory == path:
                return
            self._cancel(key, move)
        if partition.log.log_directory != path:
            self._begin(partition, directory)

    def resume(self) -> None:
        """Continue the moves that were running before the start."""
        for key, future in list(self._store.future_logs.logs.items()):
            try:
                partition = self._partitions.get(key.topic, key.partition)
            except KafkaError as error:
                log.warning("a future log that nobody needs is removed", partition=key, reason=error.message)
                self._store.future_logs.discard(future, now_ms=self._clock.now_ms())
                continue
            if future.topic_id != partition.topic_id or future.log_directory == partition.log.log_directory:
                self._store.future_logs.discard(future, now_ms=self._clock.now_ms())
            else:
                self._spawn(partition, future)

    def _hosted(self, key: TopicPartition, path: str) -> Partition:
        try:
            partition = self._partitions.get(key.topic, key.partition)
        except KafkaError as error:
            if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
                raise
            # The replica may be created soon. Then it is created in this directory.
            self._store.preferred_directories[key] = path
            if error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER:
                raise KafkaError(ErrorCode.REPLICA_NOT_AVAILABLE, error.message) from error
            raise
        if partition.log.failure is not None:
            raise storage_error(f"Partition {key} is offline")
        return partition

    def _begin(self, partition: Partition, directory: LogDirectory) -> None:
        current = partition.log
        future = self._store.future_logs.create(
            current, directory, first_batch_offset(current), now_ms=self._clock.now_ms()
        )
        self._spawn(partition, future)

    def _spawn(self, partition: Partition, future: Log) -> None:
        move = _Move(partition, future)
        self._moves[partition.topic_partition] = move
        log.info("moving a replica", partition=partition.topic_partition, to=future.log_directory)
        self._supervisor.spawn(self._run(move), f"move {partition.topic_partition}")

    def _cancel(self, key: TopicPartition, move: "_Move") -> None:
        """Cancel a move. Its task removes the future log when no thread writes to it any more."""
        move.cancelled = True
        del self._moves[key]
        self._store.future_logs.logs.pop(key, None)

    async def _run(self, move: "_Move") -> None:
        key, future = move.partition.topic_partition, move.future
        try:
            async with self._slots:
                await self._move_patiently(move)
            log.info("moved a replica", partition=key, to=future.log_directory)
        except _MoveCancelled as reason:
            log.info("a move of a replica ends", partition=key, reason=str(reason))
            if move.partition.log.failure is None:
                self._store.future_logs.discard(future, now_ms=self._clock.now_ms())
        except KafkaError as error:
            log.warning("a move of a replica is interrupted", partition=key, reason=error.message)
        except OSError as error:
            log.error("a move of a replica failed", partition=key, reason=error)
            future.failure = future.failure or error
            self._store.fail_directory(future.log_directory, error)
        finally:
            if self._moves.get(key) is move:
                del self._moves[key]

    async def _move_patiently(self, move: "_Move") -> None:
        """Copy the log. If the disk is full, keep the copied part and try again later."""
        while True:
            try:
                await self._move(move)
                return
            except KafkaError as error:
                if move.source.failure is not None or move.future.failure is not None:
                    raise
                log.warning(
                    "a move of a replica is put off", partition=move.source.topic_partition, reason=error.message
                )
            await asyncio.sleep(RETRY_SECONDS)

    async def _move(self, move: "_Move") -> None:
        await self._copy_to(move, CHUNK_BYTES)
        if move.source.config.key_index:
            await self._index_keys(move)
        await asyncio.to_thread(move.future.flush)
        self._check(move)
        await asyncio.to_thread(self._store.future_logs.move_in, move.future)
        for _ in range(CATCH_UP_ROUNDS_MAX):
            await self._copy_to(move, LAST_CHUNK_BYTES)
            await asyncio.to_thread(move.future.flush)
            self._check(move)
            if not move.must_start_over and move.lag <= LAST_CHUNK_BYTES:
                break
        self._finish(move)

    async def _index_keys(self, move: "_Move") -> None:
        """Index the copy, then the records that arrived meanwhile. The few after them are indexed when it serves."""
        from ottla.broker.logs.key_indexer import index_future_log  # noqa: PLC0415 - only for topics with a key index

        for _ in range(INDEX_ROUNDS):
            await index_future_log(move.future, lambda: self._check(move))
            await self._copy_to(move, CHUNK_BYTES)

    async def _copy_to(self, move: "_Move", bytes_max: int) -> None:
        """Copy until the end of the log is reached."""
        while True:
            self._check(move)
            if move.must_start_over:
                await self._start_over(move)
                continue
            region = move.next_region(bytes_max)
            if region is None:
                return
            self._require_room(move.future, len(region))
            await asyncio.to_thread(append_region, move.future, region, self._clock.now_ms())
            await self._pace(len(region))

    def _require_room(self, future: Log, size: int) -> None:
        """Raise ``KafkaError`` before a copy makes its disk full, which would stop the producers of other logs."""
        reserve = self._store.reserves[future.log_directory]
        reserve.measure()
        space = reserve.space
        if space.levels.reserve and space.usable_bytes - size < space.levels.resume:
            raise storage_error(f"the disk of {future.log_directory} is nearly full")

    async def _pace(self, copied: float) -> None:
        """Wait as long as the throttle demands. It may change meanwhile."""
        while copied > 0 and (rate := self._bytes_per_second()) < UNTHROTTLED:
            seconds = min(copied / max(rate, 1), PACE_SECONDS)
            await asyncio.sleep(seconds)
            copied -= max(rate, 1) * seconds

    async def _start_over(self, move: "_Move") -> None:
        """Begin again, because the source was truncated, or records were deleted before they were copied."""
        source = move.source
        move.truncations = source.truncations
        start = first_batch_offset(source)
        await asyncio.to_thread(move.future.truncate_fully_and_start_at, start, self._clock.now_ms())

    def _check(self, move: "_Move") -> None:
        if move.cancelled:
            raise _MoveCancelled("it was asked to go elsewhere")
        key = move.partition.topic_partition
        if self._store.logs.get(key) is not move.source or self._store.future_logs.logs.get(key) is not move.future:
            raise _MoveCancelled("the partition is gone")
        if move.source.failure is not None or move.future.failure is not None:
            raise storage_error("a log directory is offline")

    def _finish(self, move: "_Move") -> None:
        """Copy the rest and replace the log. No append can happen while this runs."""
        partition, future, source = move.partition, move.future, move.source
        now_ms = self._clock.now_ms()
        while (region := move.next_region(CHUNK_BYTES)) is not None:
            append_region(future, region, now_ms)
        future.advance_log_start(source.log_start_offset)
        if source.log_start_offset < future.log_start_offset:
            # The older records are in remote storage.
            future.log_start_offset = source.log_start_offset
            future.epochs.replace(source.epochs.entries)
        future.config = source.config
        future.is_erasing = source.is_erasing
        if future.recovery_point < future.log_end_offset:
            future.flush()
        self._store.future_logs.replace(future, now_ms=now_ms)
        self._store.update_key_index(future)
        partition.replace_log(future)
        self._report(partition.topic_id, partition.topic_partition.partition, self._store.directory_id(future))


class _Move:
    """The move of one replica. ``truncations`` is the number of truncations of the source when the copy began."""

    __slots__ = ("cancelled", "future", "partition", "source", "truncations")

    def __init__(self, partition: Partition, future: Log) -> None:
        self.partition = partition
        self.source = partition.log
        self.future = future
        self.truncations = self.source.truncations
        self.cancelled = False
        if future.log_end_offset > self.source.log_end_offset:
            # The source lost records in a crash. The future log must not keep them.
            self.truncations = -1

    @property
    def must_start_over(self) -> bool:
        """True if the source was truncated, or records were deleted before they were copied."""
        if self.truncations != self.source.truncations:
            return True
        end = self.future.log_end_offset
        return end < self.source.local_start_offset and end < first_batch_offset(self.source)

    @property
    def lag(self) -> int:
        """The missing bytes. They are counted only up to a little more than ``LAST_CHUNK_BYTES``."""
        region = self.next_region(2 * LAST_CHUNK_BYTES)
        return 0 if region is None else len(region)

    def next_region(self, bytes_max: int) -> FileRegion | None:
        """Return the next batches to copy, or None if there are none. The last one may be incomplete."""
        source = self.source
        offset = max(self.future.log_end_offset, source.local_start_offset)
        return source.read(offset, bytes_max, upper=source.log_end_offset, at_least_one=True)


def first_batch_offset(source: Log) -> int:
    """Return the offset of the first batch that is not deleted. The log may start within that batch."""
    start = source.local_start_offset
    region = source.read(start, 1, upper=source.log_end_offset, at_least_one=True)
    # After compaction has left a gap, the first batch begins above the start of the log.
    return start if region is None else read_header(region.pread()).base_offset


def append_region(future: Log, region: FileRegion, now_ms: int) -> None:
    """Append the whole batches of ``region``. Blocking. Raises ``OSError``, and ``KafkaError`` for a full disk."""
    data = region.pread()
    headers = list(iter_headers(data, partial_tail=True))
    position, last = headers[-1]
    future.append(memoryview(data)[: position + last.size], headers, now_ms)
