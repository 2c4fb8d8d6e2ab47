"""Generated histories of one tiered partition: appends, elections, crashes, trims and failing requests.

The leaders, their logs and their jobs are the real ones. The bucket and the metadata topic are in memory. A request
to them can fail before or after its effect, or take effect long after its sender has given up or crashed. A deposed
leader may keep working for a while. A seed always gives the same history.
"""

import asyncio
from collections.abc import Callable, Sequence
from itertools import groupby
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any, Final, NamedTuple, cast

from ottla.broker.tiered.downloads import Downloads
from ottla.broker.tiered.leader import SCAN_INTERVALS, LeaderParts, TieredLeader
from ottla.broker.tiered.orphans import Orphans
from ottla.broker.tiered.parts import TieredParts, lineage_of
from ottla.broker.tiered.uploads import RemoteWriter
from ottla.config.broker import BrokerConfig
from ottla.config.log import LogConfig
from ottla.model import TopicIdPartition, Uuid
from ottla.records.batch import iter_headers
from ottla.records.builder import BatchBuilder
from ottla.runtime.clock import ManualClock
from ottla.runtime.object_store import ObjectNotFoundError, ObjectStoreError
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log import Log
from ottla.storage.remote_history import RemoteHistory
from ottla.testing.crash_images import FaultyDisk
from ottla.tiering.catalog import RemoteCatalog
from ottla.tiering.lineage import Lineage
from ottla.tiering.remote_log import RemoteLog

PARTITION: Final = TopicIdPartition(Uuid.ONE, "orders", 0)
RECORD_MS: Final = 1000
"""The time between two records."""
SETTINGS: Final = {
    "ottla.remote.storage.url": "file:///unused",
    "remote.log.manager.task.interval.ms": "1",
    "remote.log.manager.task.retry.backoff.ms": "1",
    "remote.log.manager.task.retry.backoff.max.ms": "1",
}
TURNS_MAX: Final = 100_000


class Entry(NamedTuple):
    """One record of the model, which is also one batch."""

    offset: int
    epoch: int
    timestamp: int

    @property
    def batch(self) -> bytes:
        builder = BatchBuilder(base_offset=self.offset, leader_epoch=self.epoch)
        builder.append(self.timestamp, None, b"value")
        return builder.build()


RECORD_BYTES: Final = len(Entry(0, 0, 0).batch)


class Network:
    """Carries the requests that change the bucket or the metadata topic."""

    def __init__(self, rng: Random) -> None:
        self.failure_share = 0.0
        self.late: list[Callable[[], object]] = []
        self._rng = rng

    async def request(self, effect: Callable[[], object] | None = None) -> None:
        try:
            for _ in range(self._rng.choice((1, 1, 2, 12))):
                await asyncio.sleep(0)
        except asyncio.CancelledError:
            if effect is not None:
                self.late.append(effect)
            raise
        outcome = self._rng.choice(("lost", "late", "unanswered")) if self._rng.random() < self.failure_share else "ok"
        if effect is not None and outcome == "late":
            self.late.append(effect)
        elif effect is not None and outcome != "lost":
            effect()
        if outcome != "ok":
            raise ObjectStoreError(outcome, retriable=self._rng.random() < 0.5)

    def deliver_late(self) -> None:
        self._rng.shuffle(self.late)
        while self.late:
            self.late.pop()()


class MemoryBucket:
    url = "memory://bucket"

    def __init__(self, network: Network) -> None:
        self.objects: dict[str, bytes] = {}
        self._network = network

    async def list_async(self, directory: str) -> Sequence[str]:
        await self._network.request()
        names = sorted(name for name in self.objects if name.startswith(f"{directory}/"))
        await self._network.request()
        return names

    async def get_async(self, name: str, span: tuple[int, int] | None = None) -> memoryview:
        await self._network.request()
        if name not in self.objects:
            raise ObjectNotFoundError(name)
        return memoryview(self.objects[name])[slice(*span) if span else slice(None)]

    async def put_async(self, name: str, data: bytes) -> None:
        await self._network.request(lambda: self.objects.update({name: data}))

    async def delete_async(self, names: Sequence[str]) -> None:
        for name in names:
            await self._network.request(lambda name=name: self.objects.pop(name, None))


class MemoryMetadata:
    def __init__(self, network: Network) -> None:
        self.catalog = RemoteCatalog()
        self._network = network

    def get(self, partition: TopicIdPartition) -> RemoteLog:
        return self.catalog.get(partition)

    async def current(self, partition: TopicIdPartition) -> RemoteLog:
        await self._network.request()
        return self.get(partition)

    async def write(self, partition: TopicIdPartition, values: Sequence[bytes]) -> RemoteLog:
        await self._network.request(lambda: [self.catalog.apply(value) for value in values])
        return self.get(partition)


class Replica:
    """The part of a `Partition` that a leader's jobs use. All its records are committed."""

    awaits_remote_log = False
    topic_id = PARTITION.topic_id
    topic_partition = PARTITION.topic_partition
    follower_waiters = SimpleNamespace(notify_changed=lambda: None)

    def __init__(self, log: Log, leader_epoch: int, entries: list[Entry]) -> None:
        self.log = log
        self.leader_epoch = leader_epoch
        self.entries = entries
        """All records of its lineage, from offset 0."""
        self.leader: TieredLeader

    @property
    def high_watermark(self) -> int:
        return self.log.log_end_offset

    last_stable_offset = high_watermark

    def end_group(self) -> None:
        """Its records are written when they are appended."""


class History:
    """`run` plays the history of a seed, and then lets the last leader finish its work without faults."""

    def __init__(self, directory: Path, seed: int) -> None:
        self.rng = Random(seed)
        self.clock = ManualClock()
        self.network = Network(self.rng)
        self.bucket = MemoryBucket(self.network)
        self.metadata = MemoryMetadata(self.network)
        self.config = LogConfig(
            remote_storage_enable=True,
            retention_ms=self.rng.choice((-1, -1, 15 * RECORD_MS, 40 * RECORD_MS)),
            retention_bytes=self.rng.choice((-1, -1, 12 * RECORD_BYTES, 30 * RECORD_BYTES)),
            local_retention_bytes=0,
            file_delete_delay_ms=self.rng.choice((0, 100)),
        )
        self.allowed_start = 0
        """No leader may delete a record of the present lineage from this offset on."""
        self.replicas: list[Replica] = []
        self._running: list[Replica] = []
        self._directory = directory
        self._supervisor = Supervisor(log_failure=False)
        self._remote_config = BrokerConfig.parse(SETTINGS).remote_storage

    @property
    def current(self) -> Replica:
        return self.replicas[-1]

    async def run(self) -> None:
        steps = [self._append] * 6 + [self._elect] * 3 + [self._crash_deposed, self._trim, self._change_faults]
        steps += [self.network.deliver_late, self._pause]
        try:
            self._lead([], start=0)
            for _ in range(self.rng.randrange(10, 40)):
                self.rng.choice(steps)()
                self._pass()
                for _ in range(self.rng.choice((0, 5, 30, 150))):
                    await asyncio.sleep(0)
            self.network.failure_share = 0
            self._crash_deposed()
            await self.settle()
        except BaseException:
            await self.close()
            raise

    async def settle(self) -> None:
        """Let the leader work until it is idle, also after the late requests and the scan that they need."""
        for _ in range(4):
            self.clock.advance(SCAN_INTERVALS + 1)
            self._pass()
            for _ in range(TURNS_MAX):
                await asyncio.sleep(0)
                if len(asyncio.all_tasks()) == 1:
                    break
            else:
                raise AssertionError(f"the leader does not come to rest: {self.current.leader.failures}")
            self.network.deliver_late()
        if self._supervisor.failure.done():
            raise self._supervisor.failure.result()

    async def close(self) -> None:
        await self._supervisor.stop()
        for replica in self.replicas:
            replica.log.release()

    def _pass(self) -> None:
        self._note_allowed_start()
        for replica in self._running:
            self._retain_local(replica)
            replica.leader.wake()

    def _note_allowed_start(self) -> None:
        """Apply retention record by record. A deposed leader still applies it to the records that it shares."""
        retention_ms, retention_bytes = self.config.retention
        for replica in self._running:
            entries = replica.entries
            start = replica.log.log_start_offset if replica is not self.current else 0
            if retention_ms >= 0:
                start = max(start, sum(self.clock.now_ms() - entry.timestamp > retention_ms for entry in entries))
            if retention_bytes >= 0:
                start = max(start, len(entries) - retention_bytes // RECORD_BYTES)
            shared = sum(own == other for own, other in zip(entries, self.current.entries, strict=False))
            self.allowed_start = max(self.allowed_start, min(start, shared))

    def _retain_local(self, replica: Any) -> None:
        log = replica.log
        log.retain(
            self.clock.now_ms(), self.metadata.get(PARTITION).tiered_end(log.local_start_offset, lineage_of(log))
        )

    # -- the steps ---------------------------------------------------------------------------------------------------

    def _append(self) -> None:
        replica = self.current
        for _ in range(self.rng.randint(1, 8)):
            self.clock.advance(RECORD_MS)
            replica.entries.append(Entry(len(replica.entries), replica.leader_epoch, self.clock.now_ms()))
            self._write(replica.log, replica.entries[-1])

    def _write(self, log: Log, entry: Entry) -> None:
        if log.active_segment.size and self.rng.random() < 0.3:
            log.roll(self.clock.now_ms())
        batch = entry.batch
        log.append(batch, list(iter_headers(batch)), self.clock.now_ms())

    def _elect(self) -> None:
        """Elect a replica with other segments. After an unclean election it lacks the last records."""
        previous = self.current
        start = previous.log.log_start_offset
        end = len(previous.entries)
        if start == end:
            return  # An empty replica continues from the bucket, which other tests cover.
        if self.rng.random() < 0.5:
            end = self.rng.randint(start + 1, end)
        self.allowed_start = min(self.allowed_start, end)
        if self.rng.random() < 0.6:
            self._stop(previous)
        self._lead(previous.entries[:end], start)

    def _crash_deposed(self) -> None:
        for replica in self._running[:-1]:
            self._stop(replica)

    def _trim(self) -> None:
        log = self.current.log
        offset = self.rng.randint(log.log_start_offset, (log.log_start_offset + log.log_end_offset) // 2)
        self.allowed_start = max(self.allowed_start, offset)
        log.advance_log_start(offset)

    def _change_faults(self) -> None:
        self.network.failure_share = self.rng.choice((0, 0.1, 0.3, 1))

    def _pause(self) -> None:
        self.clock.advance(self.rng.randrange(10 * RECORD_MS))

    # -- the leaders -------------------------------------------------------------------------------------------------

    def _stop(self, replica: Replica) -> None:
        replica.leader.stop()
        self._running.remove(replica)

    def _lead(self, entries: list[Entry], start: int) -> None:
        epoch = len(self.replicas)
        log = self._open_log(self._directory / str(epoch), entries, start)
        log.epochs.assign(epoch, len(entries))
        replica = Replica(log, epoch, entries)
        replica.leader = TieredLeader(cast("Any", replica), self._parts(replica))
        self.replicas.append(replica)
        self._running.append(replica)

    def _open_log(self, directory: Path, entries: list[Entry], start: int) -> Log:
        """Return a follower's log, which has deleted some of the uploaded records."""
        unsynced = FaultyDisk(lambda number, kind, path: None)
        log = Log.open(directory, PARTITION.topic_partition, self.config, disk=unsynced)
        if entries:
            epochs = [(epoch, next(group).offset) for epoch, group in groupby(entries, key=lambda entry: entry.epoch)]
            lineage = Lineage(epochs, len(entries))
            # It may have deleted them before it lost its last records.
            tiered_end = self.metadata.get(PARTITION).tiered_end(start, lineage_of(self.current.log))
            local_start = self.rng.randint(start, min(tiered_end, len(entries) - 1))
            history = RemoteHistory(start, lineage.between(start, local_start), ())
            log.truncate_fully_and_start_at(local_start, self.clock.now_ms(), history)
            for entry in entries[local_start:]:
                self._write(log, entry)
        return log

    def _parts(self, replica: Replica) -> LeaderParts:
        shared = TieredParts(
            node_id=replica.leader_epoch,
            config=lambda: cast("Any", self._remote_config),
            bucket=cast("Any", self.bucket),
            metadata=cast("Any", self.metadata),
            clock=self.clock,
            supervisor=self._supervisor,
        )
        downloads = Downloads(shared)
        image = SimpleNamespace(
            topics={PARTITION.topic: SimpleNamespace(partitions=[0])},
            topic_config=lambda _: {},
            partition=lambda *_: self.current,
        )
        return LeaderParts(
            shared=shared,
            writer=RemoteWriter(shared, self.rng),
            downloads=downloads,
            orphans=Orphans(shared, downloads, catch_up=self.network.request, origin=self.network.request),
            image=lambda: cast("Any", image),
            catch_up=self.network.request,
            checkpoint=self.network.request,
            retain_local=self._retain_local,
            rng=self.rng,
        )
