"""Tiered storage of one broker: its parts, and the periodic pass over the tiered partitions.

Invariants:
- A local segment is deleted only when finished uploads of this log's lineage have all its offsets, or when it lies
  below the start of the log. Each replica checks that for itself, in the metadata topic and in its own bucket.
- The bucket is changed only while this history of the cluster owns it (``owner``). No local segment is deleted for its
  upload before all brokers were seen in the same bucket.
- Produce never waits for the bucket or for the metadata topic, except after the election of an empty replica
  (``Partition.awaits_remote_log``).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import suppress
from itertools import islice
from random import Random
from typing import Final

from msgspec import Struct

from ottla.broker.cluster.broker_channel import BrokerChannel
from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.deleted_topics import DeletedTopics
from ottla.broker.tiered.downloads import Downloads
from ottla.broker.tiered.fetches import RemoteFetches
from ottla.broker.tiered.follower import TieredFollowers
from ottla.broker.tiered.leader import LeaderParts, TieredLeader
from ottla.broker.tiered.metadata_topic import MetadataTopic
from ottla.broker.tiered.offsets import RemoteOffsets
from ottla.broker.tiered.orphans import Orphans
from ottla.broker.tiered.owned_bucket import OwnedBucket
from ottla.broker.tiered.owner import BucketOwner, OwnerParts
from ottla.broker.tiered.parts import FAILURES, TieredParts, id_of, lineage_of, reason_of
from ottla.broker.tiered.schema_copies import SchemaCopies
from ottla.broker.tiered.seen_segments import SeenSegments
from ottla.broker.tiered.uploads import RemoteWriter
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.config.remote_storage import ENDPOINT, TAKE_OVER, URL, RemoteStorageConfig
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.model.backoff import backoff_delay
from ottla.operations.errors import OperationError
from ottla.operations.tiering import describe_foreign_claim, foreign_claim_fix
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.runtime.buckets.urls import open_bucket
from ottla.runtime.clock import Clock
from ottla.runtime.futures import wait_for
from ottla.runtime.logging import get_logger
from ottla.runtime.object_store import ObjectStoreError, check_endpoint
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log_store import LogStore
from ottla.storage.retention import expired_segments
from ottla.tiering.layout import probe_key, segment_keys
from ottla.tiering.ownership import poll_ms
from ottla.wire.errors import KafkaError
from ottla.wire.tiering_status import DeletedPartition, JobKind, PartitionTiers, TieringStatus

log = get_logger(__name__)

PROBE_SECONDS: Final = 5.0
START_SECONDS: Final = 3.0
"""A start waits so long for the bucket to name its owner."""
PROBED_MANIFESTS: Final = 8
QUIET_FAILURES: Final = 3
"""So many failed passes in a row are usual while the metadata topic is created or changes its leader."""
PASS_PAUSE_SECONDS: Final = 0.05
"""Many changes of the metadata in a row share one pass."""


def configured_bucket(config: RemoteStorageConfig) -> AsyncBucket:
    """Return the broker's bucket. Raises ``ConfigError``."""
    try:
        if config.endpoint:
            check_endpoint(config.endpoint)
    except ValueError as error:
        raise ConfigError(ENDPOINT, f"{ENDPOINT}: {error}") from None
    try:
        return open_bucket(config.url, config.endpoint, config.options)
    except ValueError as error:
        raise ConfigError(URL, f"{URL}: {error}") from None


class BrokerParts(Struct, frozen=True, kw_only=True):
    """The parts of a node that tiered storage uses. ``config`` returns the present configuration, and ``channel`` new
    connections to the other brokers. See ``LeaderParts`` for ``checkpoint`` and ``catch_up``, and ``OwnerParts`` for
    ``ended_epoch``."""

    config: Callable[[], BrokerConfig]
    ended_epoch: int
    partitions: Partitions
    store: LogStore
    channel: Callable[[str], BrokerChannel]
    create_topic: Callable[[str], Awaitable[None]]
    checkpoint: Callable[[], Awaitable[None]]
    catch_up: Callable[[], Awaitable[None]]
    clock: Clock
    supervisor: Supervisor
    rng: Random


class TieredStorage:
    """Handlers and replica fetchers use ``fetches``, ``offsets``, ``followers`` and ``status``."""

    def __init__(self, bucket: AsyncBucket, broker: BrokerParts) -> None:
        self._broker = broker
        partitions = self._partitions = broker.partitions
        metadata = MetadataTopic(
            node_id=broker.config().node_id,
            partitions=partitions,
            brokers=broker.channel("tiering"),
            create=broker.create_topic,
            clock=broker.clock,
        )
        self._changed = asyncio.Event()
        self._unguarded_bucket = bucket
        self.owner = BucketOwner(
            OwnerParts(
                node_id=broker.config().node_id,
                ended_epoch=broker.ended_epoch,
                config=self._config,
                image=lambda: partitions.image,
                bucket=bucket,
                metadata=metadata,
                on_change=self._changed.set,
                clock=broker.clock,
                rng=broker.rng,
            )
        )
        parts = self._parts = TieredParts(
            node_id=broker.config().node_id,
            config=self._config,
            bucket=OwnedBucket(bucket, self.owner),
            metadata=metadata,
            clock=broker.clock,
            supervisor=broker.supervisor,
        )
        self.downloads = Downloads(parts)
        self.writer = RemoteWriter(parts, broker.rng)
        orphans = Orphans(parts, self.downloads, catch_up=broker.catch_up, origin=self.owner.confirmed_origin)
        self.fetches = RemoteFetches(parts, self.downloads)
        self.offsets = RemoteOffsets(parts, self.downloads)
        self.followers = TieredFollowers(parts, self.downloads, broker.channel("tiering-follower"))
        self._leader_parts = LeaderParts(
            shared=parts,
            writer=self.writer,
            downloads=self.downloads,
            orphans=orphans,
            image=lambda: partitions.image,
            catch_up=broker.catch_up,
            checkpoint=broker.checkpoint,
            retain_local=self._retain_local,
            rng=broker.rng,
        )
        self._deleted_topics = DeletedTopics(
            parts,
            self.writer,
            orphans,
            image=lambda: partitions.image,
            catch_up=broker.catch_up,
            delay_ms=lambda: broker.config().log_defaults.file_delete_delay_ms,
        )
        self._leaders: dict[Partition, TieredLeader] = {}
        self._seen = SeenSegments(parts, self._on_seen)
        self._schemas = SchemaCopies(partitions, bucket, self.owner)
        self._unread: dict[Partition, Exception] = {}
        """Why the last pass could not read the remote logs of these partitions."""
        partitions.on_awaiting_remote_log = self._changed.set
        self._loops: list[asyncio.Task[None]] = []

    def _config(self) -> RemoteStorageConfig:
        config = self._broker.config().remote_storage
        assert config is not None, "the bucket cannot be changed at run time"
        return config

    async def claim_bucket(self) -> None:
        """Begin to check the bucket's owner. Call it before ``start``.

        Raises ``OperationError`` on a single node whose data is behind the bucket: it would give the offsets of
        uploaded records to new ones. A node of a cluster can only know that while it serves the others.
        """
        self._loops.append(self._broker.supervisor.spawn(self.owner.run(), name="bucket owner"))
        if self._broker.config().is_clustered or self._parts.metadata.topic is None:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(START_SECONDS):
                await self.owner.check()
        foreign = self.owner.status().foreign
        if foreign is not None and foreign.session != self._config().take_over:
            fix = foreign_claim_fix(f"start with `-c {TAKE_OVER}={foreign.session}`")
            raise OperationError(describe_foreign_claim(self._parts.bucket.url, foreign), fix)

    def start(self) -> None:
        spawn = self._broker.supervisor.spawn
        self._loops += [
            spawn(self._copy_schemas(), name="schema copies"),
            spawn(self._repeat(self._pass, self._changed), name="tiered storage"),
            spawn(self._repeat(self._deleted_topics.clean_up, asyncio.Event()), name="deleted topics"),
        ]

    def stop(self) -> None:
        """End uploads and deletions before a shutdown. Reads continue."""
        for loop in self._loops:
            loop.cancel()
        for leader in self._leaders.values():
            leader.stop()

    def on_image(self, delta: ImageDelta, image: ClusterImage) -> None:
        """Apply a new image. Call ``Partitions.on_image`` before."""
        for partition, leader in list(self._leaders.items()):
            if not _is_elected(partition) or partition.leader_epoch != leader.leader_epoch:
                self._leaders.pop(partition).stop()
        if delta.changed_configs:
            for partition in self._partitions:
                if not partition.log.config.remote_storage_enable:
                    with suppress(KafkaError):  # The log is offline then.
                        partition.log.advance_log_start(partition.log.local_start_offset)
        self.owner.on_image(image)
        self._changed.set()

    # -- the periodic pass -------------------------------------------------------------------------------------------

    async def _repeat(self, work: Callable[[], Awaitable[None]], changed: asyncio.Event) -> None:
        failures = 0
        while True:
            changed.clear()
            wait_ms = self._config().interval_ms
            try:
                await work()
                failures = 0
            except FAILURES as error:
                report = log.debug if failures < QUIET_FAILURES else log.warning
                report("tiering will be retried", reason=reason_of(error))
                wait_ms = backoff_delay(failures, initial=self._config().backoff_ms, longest=wait_ms)
                failures += 1
            await wait_for(changed, wait_ms / 1000)
            await asyncio.sleep(min(PASS_PAUSE_SECONDS, wait_ms / 1000))

    async def _copy_schemas(self) -> None:
        while True:
            wait_ms = poll_ms(self._config().interval_ms)
            try:
                await self._schemas.update()
            except FAILURES as error:
                log.warning("the schemas will be copied to the bucket later", reason=reason_of(error))
                wait_ms = max(wait_ms, self._config().backoff_ms_max)
            await asyncio.sleep(wait_ms / 1000)

    async def _pass(self) -> None:
        """Apply local retention to all tiered partitions, and wake the leaders that have work."""
        self.fetches.drop_unclaimed()
        tiered = [partition async for partition in self._partitions.in_turns() if self._is_managed(partition)]
        self._seen.keep_only(tiered)
        self._unread = await self._sync(tiered)
        errors = list(self._unread.values())
        for partition in filter(self._is_managed, tiered):
            leader = self._leader(partition) if _is_elected(partition) else None
            if partition in self._unread:
                continue
            try:
                self._retain_local(partition)
            except FAILURES as error:
                errors.append(error)
            if leader is not None:
                leader.wake()
            await asyncio.sleep(0)
        if errors:
            raise errors[0]

    def _is_managed(self, partition: Partition) -> bool:
        config = partition.log.config
        may_have_segments = config.remote_log_delete_on_disable and self._parts.metadata.topic is not None
        return not partition.is_offline and (
            config.remote_storage_enable or (partition.is_leader and may_have_segments)
        )

    async def _sync(self, partitions: Collection[Partition]) -> dict[Partition, Exception]:
        """Read the remote logs of partitions. Return the errors of those that could not be read."""
        metadata, outcomes = self._parts.metadata, dict[int, Exception | None]()
        errors: dict[Partition, Exception] = {}
        for partition in partitions:
            try:
                topic, index = await metadata.locate(id_of(partition))
            except FAILURES as error:  # The metadata topic cannot be created.
                return dict.fromkeys(partitions, error)
            if index not in outcomes:
                try:
                    await metadata.sync(topic, index)
                    outcomes[index] = None
                except FAILURES as error:
                    outcomes[index] = error
            if (failure := outcomes[index]) is not None:
                errors[partition] = failure
        return errors

    def _leader(self, partition: Partition) -> TieredLeader:
        leader = self._leaders.get(partition)
        # A new epoch can reach the partition later than ``on_image``.
        if leader is None or leader.leader_epoch != partition.leader_epoch:
            if leader is not None:
                leader.stop()
            leader = self._leaders[partition] = TieredLeader(partition, self._leader_parts)
        return leader

    def _on_seen(self, partition: Partition) -> None:
        if self._is_managed(partition):
            self._retain_local(partition)

    def _retain_local(self, partition: Partition) -> None:
        own, now_ms = partition.log, self._broker.clock.now_ms()
        if not own.config.remote_storage_enable or partition.awaits_remote_log:
            return
        tiered_end = self._parts.metadata.get(id_of(partition)).tiered_end(own.local_start_offset, lineage_of(own))
        # Records below the start of the log are deleted whatever the bucket has.
        upper = max(own.local_start_offset, min(own.log_start_offset, tiered_end))
        if self.owner.shares_bucket:
            uploaded_end = self._seen.seen_end(partition, tiered_end)
            if partition.is_leader and not partition.is_offline:
                uploaded_end = partition.require_leader().limit_local_retention(uploaded_end, now_ms)
            upper = max(upper, uploaded_end)
        self._broker.store.retain(own, now_ms, min(upper, partition.high_watermark))
        start, end = own.log_start_offset, own.log_end_offset
        if len(own.segments) == 1 and expired_segments(
            own.segments, own.config, log_start_offset=start, log_end_offset=end, upper=end, now_ms=now_ms
        ):
            # Only a rolled segment is uploaded, and can be deleted then.
            own.roll(now_ms)

    # -- reporting ---------------------------------------------------------------------------------------------------

    async def status(self, partitions: Collection[Partition], probe: bool) -> TieringStatus:
        """Return the state of those of ``partitions`` that are tiered and that this broker leads."""
        led = [partition for partition in partitions if _is_elected(partition) and self._is_reported(partition)]
        probe_ms, probe_error = await self._probe() if probe else (None, None)
        try:
            errors = await asyncio.wait_for(self._sync(led), PROBE_SECONDS)
        except FAILURES as error:
            errors = dict.fromkeys(led, error)
        if probe and probe_error is None:
            await asyncio.gather(self._probe_manifests(led), self._probe_owner())
        self._changed.set()  # `ottla topic restore` waits for the next pass.
        return TieringStatus(
            url=self._parts.bucket.url,
            partitions=[self._tiers(partition, errors.get(partition)) for partition in led if _is_elected(partition)],
            damaged=list(dict.fromkeys((*self.downloads.damaged(), *self._seen.damaged()))),
            probe_ms=probe_ms,
            probe_error=probe_error,
            ownership=self.owner.status(),
            undeleted=self.undeleted(),
        )

    def known_tiers(self) -> Iterator[PartitionTiers]:
        """Yield the state of the tiered partitions that this broker leads, as of the last pass."""
        for partition in tuple(self._leaders):
            if partition in self._leaders and self._is_reported(partition):
                yield self._tiers(partition, self._unread.get(partition))

    def undeleted(self) -> list[DeletedPartition]:
        """Return the partitions of deleted topics whose objects this broker has failed to delete."""
        return [
            DeletedPartition(topic=partition.topic, partition=partition.partition, error=error)
            for partition, error in self._deleted_topics.failures.items()
        ]

    def _is_reported(self, partition: Partition) -> bool:
        """Return True if a partition is tiered, or if the deletion of its objects fails since it is not any more."""
        leader = self._leaders.get(partition)
        return partition.log.config.remote_storage_enable or (leader is not None and bool(leader.failures))

    def _tiers(self, partition: Partition, error: Exception | None) -> PartitionTiers:
        own, leader, remote = partition.log, self._leader(partition), self._parts.metadata.get(id_of(partition))
        tiered_end = remote.tiered_end(own.local_start_offset, lineage_of(own))
        failures = dict(leader.failures)
        if error is not None:
            failures[JobKind.METADATA] = reason_of(error)
        try:
            pending, is_busy = leader.pending(), leader.is_busy
        except FAILURES as failure:  # A local segment cannot be read.
            pending, is_busy = [], True
            failures[JobKind.UPLOAD] = reason_of(failure)
        by_importance = {kind.value: failures[kind] for kind in JobKind if kind in failures}
        return PartitionTiers(
            topic=partition.topic_partition.topic,
            partition=partition.topic_partition.partition,
            start_offset=own.log_start_offset,
            local_start_offset=own.local_start_offset,
            remote_end_offset=tiered_end if tiered_end > own.log_start_offset else None,
            end_offset=partition.high_watermark,
            local_bytes=own.size,
            remote_bytes=remote.size,
            remote_segments=len(remote.finished),
            pending_bytes=sum(segment.size for segment, _ in pending),
            pending_segments=len(pending),
            is_busy=is_busy,
            error=next(iter(by_importance.values()), None),
            failures=by_importance,
            awaits_remote_log=partition.awaits_remote_log,
        )

    async def _probe_manifests(self, partitions: Collection[Partition]) -> None:
        """Read the first and the last manifest of some partitions, so that ``damaged`` shows a wrong bucket."""
        logs = ((id_of(partition), self._parts.metadata.get(id_of(partition)).finished) for partition in partitions)
        keys = (segment_keys(partition, finished[end]) for partition, finished in logs if finished for end in (0, -1))
        reads = map(self.downloads.manifest, islice(keys, PROBED_MANIFESTS))
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*reads, return_exceptions=True), PROBE_SECONDS)

    async def _probe_owner(self) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self.owner.check(), PROBE_SECONDS)

    async def _probe(self) -> tuple[int | None, str | None]:
        """Write, read and delete an object. Return the milliseconds that this took, or the error."""
        if self._config().is_read_only:
            return None, None
        bucket, clock = self._unguarded_bucket, self._broker.clock
        key, began = probe_key(self._parts.node_id), clock.monotonic()
        try:
            async with asyncio.timeout(PROBE_SECONDS):
                await bucket.put_async(key, b"probe")
                await bucket.get_async(key)
                await bucket.delete_async([key])
        except TimeoutError:
            return None, f"{bucket.url} has not answered within {PROBE_SECONDS:.0f} s"
        except ObjectStoreError as error:
            return None, str(error)
        return round((clock.monotonic() - began) * 1000), None


def _is_elected(partition: Partition) -> bool:
    return partition.is_leader or partition.awaits_remote_log
