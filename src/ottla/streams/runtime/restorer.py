"""Brings the state of tasks up to date from their changelogs, beside the tasks that run.

A changelog is read up to its very end, past transactions that are still open: of the records before that end none may
be missed, and until a transaction has ended it is not known whether its records count. A changelog that
no longer covers its committed checkpoint is not read at all, and the local state is left as it is. Those of standby
tasks are followed beyond their end, except while an active task waits for its state.

Records are collected in a buffer and written in the order of their keys, so that each page on disk is written once per
buffer. Writes take turns with the running tasks, under the worker's lock.
"""

import asyncio
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final
from weakref import WeakSet

from msgspec import Struct

from ottla.client import (
    Admin,
    Consumer,
    ErrorCode,
    KafkaError,
    RecordBatch,
    TopicMetadata,
    TopicPartition,
    UnknownTopicError,
)
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger
from ottla.services.errors import is_retriable
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.checkpoints import ChangelogLostError, Checkpoint
from ottla.streams.runtime.compatibility.shapes import RECORDED
from ottla.streams.runtime.limits.emission_progress import read_progress
from ottla.streams.runtime.settings import Settings
from ottla.streams.runtime.topics import retentions_of
from ottla.streams.stores import Backend, Changes, Store
from ottla.streams.stores.segmented import SegmentedSpec
from ottla.streams.stores.store import ENTRY_OVERHEAD_BYTES
from ottla.streams.topology import TopologyError
from ottla.streams.windows.closing import lowest_needed_key

log = get_logger(__name__)


POLL_SECONDS: Final = 0.1
BACKOFF_SECONDS: Final = (0.25, 5.0)
MISSING_SECONDS: Final = 10.0
"""How long a changelog may be unknown before it counts as deleted: not all brokers know a new topic at once."""
BUFFER_BYTES_MAX: Final = 32 << 20
"""The memory for the records of all changelogs that are read and not written yet."""
WRITE_KEYS_MAX: Final = 4096
TURN_SECONDS: Final = 0.1
"""How long the restorer writes before running tasks and heartbeats get their turn."""


class Replica(Struct, kw_only=True, eq=False):
    """A store, and how far its changelog is read."""

    store: Store
    inputs: Collection[TopicPartition]
    """The inputs of the store's task. Their committed offsets have the changelog's checkpoints."""
    is_standby: bool
    start: int = 0
    end: int | None = None
    """Where the changelog ended when reading began; None before that."""
    position: int = 0
    unread: int = 0
    """How many offsets follow the position, as of the last fetch."""
    buffer: Changes = {}
    buffered_bytes: int = 0
    needed_from: bytes | None = None
    """The task needs the entries from this local key on, even if they are beyond the retention."""

    def has_lost_needed_entries(self) -> bool:
        """Return True if the backend may have dropped such entries, as it does while it is a standby replica."""
        backend, needed = self.store.backend, self.needed_from
        highest = next(backend.scan(reverse=True), None)
        if needed is None or highest is None or self.store.spec.expired_below(highest[0]) <= needed:
            return False
        lowest, _, _ = next(backend.scan())
        return lowest[: len(needed)] > needed

    def collect(self, batch: RecordBatch) -> None:
        keys, values = [key or b"" for key in batch.keys], batch.values
        self.store.replay(zip(keys, zip(values, batch.timestamps, strict=True), strict=True), self.buffer)
        self.buffered_bytes += sum(map(len, keys)) + sum(map(len, filter(None, values)))
        self.buffered_bytes += ENTRY_OVERHEAD_BYTES * len(keys)

    def write(self) -> Iterator[None]:
        """Move the buffer to the backend, with one step for each item. Only the last step advances its offset."""
        backend, buffer = self.store.backend, self.buffer
        self.buffer, self.buffered_bytes = {}, 0
        if self.store.indexes_values:
            backend.write(buffer, self.position, indivisible=True)
            yield
            return
        keys = sorted(buffer)
        expired_below = self.store.spec.expired_below(keys[-1]) if keys else b""  # Expiry logs no tombstones.
        if self.needed_from is not None:
            expired_below = min(expired_below, self.needed_from)
        for start in range(0, len(keys) or 1, WRITE_KEYS_MAX):
            end = start + WRITE_KEYS_MAX
            offset = self.position if end >= len(keys) else backend.offset
            backend.write({key: buffer[key] for key in keys[start:end]}, offset, expired_below)
            yield


class Restorer:
    """Reads changelogs for the stores that are added. ``lock`` is held while their backends are changed."""

    def __init__(
        self, application: str, settings: Settings, lock: asyncio.Lock, retried: Callable[[Exception], None]
    ) -> None:
        self.extents: dict[TopicPartition, Checkpoint] = {}
        """Each changelog as it was when its last restoration began."""
        self.recovered_metadata: dict[TopicPartition, dict[str, int]] = {}
        """The processor metadata from each changelog's progress record, for a task whose offsets have lost theirs."""
        self.complete: WeakSet[Backend] = WeakSet()
        """The backends that have reached the end of their changelog once, and may be behind it since."""
        self._application = application
        self._settings = settings
        self._lock = lock
        self._retried = retried
        self._replicas: dict[TopicPartition, Replica] = {}
        self._added = asyncio.Event()
        self._missing_since: float | None = None

    def add(
        self, stores: Mapping[TopicPartition, Store], inputs: Collection[TopicPartition], *, is_standby: bool = False
    ) -> None:
        """Bring the stores of the task that reads ``inputs`` up to date, by their changelogs."""
        for changelog, store in stores.items():
            self._replicas[changelog] = Replica(store=store, inputs=inputs, is_standby=is_standby)
            self._added.set()

    def drop(self, changelog: TopicPartition) -> None:
        """Write no more to a store."""
        self._replicas.pop(changelog, None)

    def follows(self, changelog: TopicPartition) -> bool:
        """Return True if a store is not up to date yet, or is a standby replica."""
        return changelog in self._replicas

    def lag(self, changelog: TopicPartition) -> int | None:
        """Return how many offsets a store is behind, or None if that is not known."""
        replica = self._replicas.get(changelog)
        if replica is None or replica.end is None:
            return None
        return replica.position + replica.unread - replica.store.backend.offset

    async def run(self) -> None:
        """Restore added stores until cancelled. Raises errors that are not retriable."""
        backoff = Backoff(*BACKOFF_SECONDS)
        while True:
            await self._added.wait()
            self._added.clear()
            try:
                reader: Consumer = Consumer(**self._settings.restore_consumer)
                async with Admin(**self._settings.admin) as admin, reader:
                    while self._replicas:
                        if new := {name: replica for name, replica in self._replicas.items() if replica.end is None}:
                            await self._begin(admin, reader, new)
                        await self._read(reader)
                        await self._write()
                        backoff.reset()
            except (ConnectionError, KafkaError) as error:
                if not is_retriable(error) and not is_out_of_range(error):
                    raise
                log.warning("restoring state failed, retrying", app=self._application, error=error)
                self._retried(error)
                for changelog, replica in self._replicas.items():
                    self.add({changelog: replica.store}, replica.inputs, is_standby=replica.is_standby)
                await asyncio.sleep(backoff.next_seconds())

    async def _begin(self, admin: Admin, reader: Consumer, new: Mapping[TopicPartition, Replica]) -> None:
        """Check the new changelogs against their checkpoints, and read them too. Raises ``ChangelogLostError``."""
        # Checkpoints first: one that is committed after the end offsets were read would be beyond them.
        committed = await self._committed_metadata(admin, new)
        topics = await self._describe(admin, new)
        retentions = await retentions_of(admin, topics)
        starts, ends = await extents_of(admin, new)
        processor_metadata = {
            changelog: checkpoints.decode_processor_metadata(committed[changelog]) for changelog in new
        }
        without_metadata = {
            changelog: range(starts[changelog], ends[changelog])
            for changelog, replica in new.items()
            if _may_have_lost_metadata(replica, processor_metadata[changelog])
        }
        emissions = await read_progress(self._settings.restore_consumer, without_metadata)
        async with self._lock:
            for changelog, replica in new.items():
                topic_id, retention = topics[changelog.topic].topic_id, retentions[changelog.topic]
                start, end = starts[changelog], ends[changelog]
                extent = Checkpoint(topic_id=topic_id, start_offset=start, end_offset=end)
                decoded = (checkpoints.decode(metadata, changelog.topic) for metadata in committed[changelog])
                for checkpoint in filter(None, decoded):
                    if loss := checkpoints.find_loss(checkpoint, extent, may_expire=retention.may_expire):
                        raise ChangelogLostError(self._application, changelog, loss)
                if self._replicas.get(changelog) is replica:
                    kept_offset = replica.store.backend.offset
                    if not replica.is_standby:
                        spec = replica.store.spec
                        recovered = emissions[changelog].as_metadata(spec.name) if changelog in emissions else {}
                        self.recovered_metadata[changelog] = recovered
                        replica.needed_from = lowest_needed_key(spec, processor_metadata[changelog] | recovered)
                    if replica.has_lost_needed_entries():
                        replica.store.begin("", 0, 0, 0)  # No changelog has this name, so the state is discarded.
                    replica.store.begin(str(topic_id), start, end, retention.delete_retention_ms)
                    if replica.store.backend.offset != kept_offset:
                        self.complete.discard(replica.store.backend)
                    replica.start = replica.position = replica.store.backend.offset
                    self.extents[changelog], replica.end, replica.unread = extent, end, end - replica.position
        self._finish()
        await reader.assign({changelog: replica.position for changelog, replica in self._begun().items()})

    async def _read(self, reader: Consumer) -> None:
        """Collect the records that are fetched, or wait a moment for some."""
        restoring = {changelog for changelog, replica in self._replicas.items() if not replica.is_standby}
        unwanted, paused = reader.assignment() - (restoring or self._replicas.keys()), reader.paused()
        if unwanted - paused:
            reader.pause(*unwanted)
        if paused - unwanted:
            reader.resume(*(paused - unwanted))
        seconds, ends_at = POLL_SECONDS, time.monotonic() + TURN_SECONDS
        while self._replicas and (batches := await reader.poll(seconds)):
            for batch in batches:
                replica = self._replicas.get(TopicPartition(batch.topic, batch.partition))
                if replica is not None and replica.end is not None:
                    replica.collect(batch)
            if self._exceeds_buffer() or time.monotonic() >= ends_at:
                break
            seconds = 0.0
        for changelog, replica in self._begun().items():
            replica.position = max(replica.position, reader.position(changelog))
            replica.unread = max(0, reader.lag(changelog), (replica.end or 0) - replica.position)

    async def _write(self) -> None:
        """Write the buffers that are due, in turns."""
        steps = self._write_steps()
        has_more = self._exceeds_buffer() or any(map(_is_due, self._begun().values()))
        while has_more:
            async with self._lock:
                ends_at = time.monotonic() + TURN_SECONDS
                has_more = any(time.monotonic() >= ends_at for _ in steps)
            await asyncio.sleep(0)
        self._finish()
        await asyncio.sleep(0)

    def _write_steps(self) -> Iterator[None]:
        for changelog, replica in sorted(self._begun().items(), key=lambda item: -item[1].buffered_bytes):
            if self._replicas.get(changelog) is replica and (_is_due(replica) or self._exceeds_buffer()):
                for _ in replica.write():
                    yield
                    if self._replicas.get(changelog) is not replica:
                        break

    def _finish(self) -> None:
        for changelog, replica in self._begun().items():
            if (offset := replica.store.backend.offset) < (replica.end or 0):
                continue
            self.complete.add(replica.store.backend)
            if not replica.is_standby:
                self.drop(changelog)
                log.info("state restored", changelog=changelog, offset=offset, from_offset=replica.start)

    def _begun(self) -> dict[TopicPartition, Replica]:
        return {changelog: replica for changelog, replica in self._replicas.items() if replica.end is not None}

    def _exceeds_buffer(self) -> bool:
        return sum(replica.buffered_bytes for replica in self._replicas.values()) > BUFFER_BYTES_MAX

    async def _committed_metadata(
        self, admin: Admin, replicas: Mapping[TopicPartition, Replica]
    ) -> dict[TopicPartition, list[str]]:
        """Return for each changelog the metadata strings of its task's committed offsets."""
        inputs = {partition for replica in replicas.values() for partition in replica.inputs}
        offsets = _raise_errors(await admin.group_offsets(self._application, inputs))
        return {
            changelog: [offsets[partition].metadata for partition in replica.inputs if partition in offsets]
            for changelog, replica in replicas.items()
        }

    async def _describe(self, admin: Admin, changelogs: Collection[TopicPartition]) -> dict[str, TopicMetadata]:
        """Return the topics of changelogs. Raises ``TopologyError`` if one was deleted or lacks a partition."""
        advice = "Restart the application for recovery instructions"
        try:
            described = await admin.describe_topics(sorted({partition.topic for partition in changelogs}))
        except UnknownTopicError as error:
            self._missing_since = self._missing_since or time.monotonic()
            if time.monotonic() - self._missing_since < MISSING_SECONDS:
                raise
            raise TopologyError(f"a changelog was deleted: {error.message}. {advice}") from None
        self._missing_since = None
        topics = {topic.name: topic for topic in described}
        for partition in changelogs:
            if partition.partition not in topics[partition.topic].partitions:
                raise TopologyError(
                    f"{partition.topic} has no partition {partition.partition}: partitions were added to an input "
                    f"topic. {advice}"
                )
        return topics


async def extents_of(
    admin: Admin, partitions: Collection[TopicPartition]
) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int]]:
    """Return the start offsets and the high watermarks of partitions. Raises ``KafkaError``."""
    starts = _raise_errors(await admin.list_offsets(dict.fromkeys(partitions, "earliest")))
    ends = _raise_errors(await admin.list_offsets(dict.fromkeys(partitions, "latest")))
    return {name: start.offset for name, start in starts.items()}, {name: end.offset for name, end in ends.items()}


def _may_have_lost_metadata(replica: Replica, processor_metadata: Mapping[str, int]) -> bool:
    """Return True if an active task's store may have windows, and its offsets were not committed by that task."""
    spec = replica.store.spec
    return (
        not replica.is_standby
        and isinstance(spec, SegmentedSpec)
        and not processor_metadata.keys() & {RECORDED, spec.name}
    )


def _is_due(replica: Replica) -> bool:
    """Return True if a replica has read to the end, and its backend lacks some of that."""
    return replica.position >= (replica.end or 0) and replica.position > replica.store.backend.offset


def _raise_errors[T](results: Mapping[TopicPartition, T | KafkaError]) -> dict[TopicPartition, T]:
    """Return the results of an admin call. Raises the first that is an error."""
    values = {}
    for partition, result in results.items():
        if isinstance(result, KafkaError):
            raise result
        values[partition] = result
    return values


def is_out_of_range(error: Exception) -> bool:
    """Return True if a log was truncated while it was read. The next attempt looks up its offsets again."""
    return isinstance(error, KafkaError) and error.code is ErrorCode.OFFSET_OUT_OF_RANGE
