"""The work of a tiered partition's leader: retention of the whole log, deletions and uploads.

Each round first reads the metadata topic to its end. A leader that decided on an older state could count segments
twice, or take uploaded records for deleted (KAFKA-20732).
"""

import asyncio
from bisect import bisect_right
from collections.abc import Awaitable, Callable
from itertools import pairwise
from operator import attrgetter
from random import Random

from msgspec import Struct

from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.downloads import Downloads
from ottla.broker.tiered.parts import FAILURES, TieredParts, id_of, lineage_of, reason_of
from ottla.broker.tiered.uploads import RemoteWriter, latest_ms, prepare_upload
from ottla.metadata.image import ClusterImage
from ottla.model import Uuid
from ottla.model.backoff import backoff_delay
from ottla.runtime.logging import get_logger
from ottla.runtime.object_store import ObjectNotFoundError
from ottla.storage.remote_history import RemoteHistory
from ottla.storage.segments.segment import Segment
from ottla.tiering.layout import PartitionDescriptor, decode_document, descriptor_key, encode_document, segment_keys
from ottla.tiering.lineage import RemoteSegment
from ottla.tiering.remote_log import RemoteLog
from ottla.tiering.retention import Span, TieredLog, deletable, is_upload_due, retained_start
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)


class LeaderParts(Struct, frozen=True, kw_only=True):
    """``checkpoint`` writes the log start offsets. ``catch_up`` waits until ``image`` has all committed metadata."""

    shared: TieredParts
    writer: RemoteWriter
    downloads: Downloads
    image: Callable[[], ClusterImage]
    catch_up: Callable[[], Awaitable[None]]
    checkpoint: Callable[[], Awaitable[None]]
    retain_local: Callable[[Partition], None]
    rng: Random


class TieredLeader:
    """One partition during one leader epoch. Call ``stop`` when that ends."""

    def __init__(self, partition: Partition, parts: LeaderParts) -> None:
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self.error: str | None = None
        """Why the last round has failed."""
        self._parts = parts
        self._id = id_of(partition)
        self._task: asyncio.Task[None] | None = None
        self._described: PartitionDescriptor | None = None
        self._uploads_seen: dict[Uuid, float] = {}
        self._attempt: tuple[int, Uuid] | None = None
        """Base offset and id of the last upload. A retry uses the id again, so that an outage adds no records."""

    @property
    def _remote(self) -> RemoteLog:
        return self._parts.shared.metadata.get(self._id)

    @property
    def is_busy(self) -> bool:
        """True until all uploads and deletions that are due have ended."""
        return bool(self._remote.uploading) or self._has_work()

    def wake(self) -> None:
        """Begin to work, unless there is nothing to do. The metadata topic must have been read before."""
        if (self._task is None or self._task.done()) and self._has_work():
            self._task = self._parts.shared.supervisor.spawn(self._run(), name=f"tier {self.partition.topic_partition}")

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def pending(self) -> list[tuple[Segment, int]]:
        """Return the rolled segments that are ready for their upload, each with the offset that follows it."""
        own = self.partition.log
        if not own.config.remote_storage_enable or own.config.remote_log_copy_disable:
            return []
        tiered_end = self._remote.tiered_end(own.local_start_offset, lineage_of(own))
        segments = own.segments[bisect_right(own.segments, tiered_end, key=attrgetter("base_offset")) - 1 :]
        stable, now_ms = self.partition.last_stable_offset, self._parts.shared.clock.now_ms()
        ready, later_bytes = [], sum(segment.size for segment in segments)
        for segment, following in pairwise(segments):
            later_bytes -= segment.size
            is_due = is_upload_due(own.config, age_ms=now_ms - latest_ms(segment), later_bytes=later_bytes)
            if following.base_offset > stable or not is_due:
                break
            ready.append((segment, following.base_offset))
        return ready

    def _has_work(self) -> bool:
        own = self.partition.log
        if own.failure is not None:
            return False
        if not own.config.remote_storage_enable:
            return bool(self._remote)
        return bool(
            self.partition.awaits_remote_log
            or self._restored()
            or self._lost_history()
            or self.pending()
            or self._deletable()
            or self._retained_start() > own.log_start_offset
            or (self._remote.finished and self._descriptor() != self._described)
        )

    async def _run(self) -> None:
        shared, failures = self._parts.shared, 0
        while True:
            try:
                await shared.metadata.current(self._id)
                if not self._has_work():
                    self.error = None
                    return
                await self._round()
                failures, self.error = 0, None
            except FAILURES as error:
                self.error, config = reason_of(error), shared.config()
                log.warning("tiering will be retried", partition=self.partition.topic_partition, reason=self.error)
                backoff_ms = backoff_delay(failures, initial=config.backoff_ms, longest=config.backoff_ms_max)
                failures += 1
                await asyncio.sleep(backoff_ms * (1 + self._parts.rng.uniform(-1, 1) * config.backoff_jitter) / 1000)

    async def _round(self) -> None:
        if not self.partition.log.config.remote_storage_enable:
            await self._delete_all()
        elif self.partition.awaits_remote_log:
            await self._resume()
        elif restored := self._restored():
            self._adopt(restored)
        elif predecessor := self._lost_history():
            await self._recover_history(predecessor)
        else:
            try:
                # First, because it makes room in a bucket that is full.
                await self._expire()
            finally:
                await self._describe()
            await self._upload()

    # -- deleting ----------------------------------------------------------------------------------------------------

    def _retained_start(self) -> int:
        own = self.partition.log
        ends = [*(segment.base_offset for segment in own.segments[1:]), own.log_end_offset]
        local = [
            Span(segment.base_offset, end, segment.size, latest_ms(segment))
            for segment, end in zip(own.segments, ends, strict=True)
        ]
        tiered = TieredLog(
            remote=self._remote,
            local=local,
            lineage=lineage_of(own),
            log_start_offset=own.log_start_offset,
            high_watermark=self.partition.high_watermark,
        )
        return retained_start(tiered, own.config, self._parts.shared.clock.now_ms())

    def _deletable(self) -> list[RemoteSegment]:
        """Return the segments to delete. An abandoned upload stays for ``file.delete.delay.ms``, so that none of its
        requests arrives after the deletion."""
        own, remote, now = self.partition.log, self._remote, self._parts.shared.clock.monotonic()
        seen = self._uploads_seen = {upload: self._uploads_seen.get(upload, now) for upload in remote.uploading}
        recent = {upload for upload, since in seen.items() if (now - since) * 1000 < own.config.file_delete_delay_ms}
        segments = deletable(
            remote, lineage_of(own), log_start_offset=own.log_start_offset, leader_epoch=self.leader_epoch
        )
        return [segment for segment in segments if segment.segment_id not in recent]

    async def _expire(self) -> None:
        partition = self.partition
        if (start := self._retained_start()) > partition.log.log_start_offset:
            log.info("log start advanced", partition=partition.topic_partition, offset=start)
            partition.log.advance_log_start(start)
            partition.follower_waiters.notify_changed()
            self._parts.retain_local(partition)
        if segments := self._deletable():
            await self._parts.checkpoint()
            self._described = None  # It is deleted with the last segment.
            await self._parts.writer.delete(self._id, segments)

    async def _delete_all(self) -> None:
        """Delete the remote segments of a topic that is not tiered any more (KIP-950)."""
        segments = list(self._remote)
        # They could be those of a later leader, under settings that this broker has not applied yet.
        await self._parts.catch_up()
        if not self.partition.log.config.remote_storage_enable:
            self._described = None
            await self._parts.writer.delete(self._id, segments)

    # -- uploading ---------------------------------------------------------------------------------------------------

    async def _upload(self) -> None:
        parts, partition = self._parts, self.partition
        async with parts.writer.uploads.slot():
            if not (pending := self.pending()):
                return
            segment, next_offset = pending[0]
            if self._attempt is None or self._attempt[0] != segment.base_offset:
                self._attempt = segment.base_offset, Uuid.random(parts.rng)
            upload = prepare_upload(partition.log, segment, next_offset, self._attempt[1], parts.shared.clock.now_ms())
            await parts.writer.upload(self._id, upload)
        self._attempt = None
        log.debug("segment uploaded", partition=partition.topic_partition, offset=segment.base_offset)
        parts.retain_local(partition)

    def _descriptor(self) -> PartitionDescriptor:
        image, name = self._parts.image(), self.partition.topic_partition.topic
        return PartitionDescriptor(
            partitions=len(image.topics[name].partitions),
            configs=dict(image.topic_config(name)),
            log_start_offset=self.partition.log.log_start_offset,
        )

    async def _describe(self) -> None:
        if self._remote.finished and (descriptor := self._descriptor()) != self._described:
            await self._parts.shared.bucket.put_async(descriptor_key(self._id), encode_document(descriptor))
            self._described = descriptor

    # -- continuing from the bucket ----------------------------------------------------------------------------------

    async def _resume(self) -> None:
        """Begin to lead an empty log: at the end of the remote log, if there is one.

        The producers' state is not loaded: its open transactions would never end, because their markers are lost.
        """
        partition, latest = self.partition, self._remote.latest()
        if latest is not None:
            if latest.last_epoch > self.leader_epoch:
                raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH, "a later leader has uploaded segments")
            manifest = await self._parts.downloads.manifest(segment_keys(self._id, latest))
            described_start = await self._described_start()
            if not partition.awaits_remote_log or partition.leader_epoch != self.leader_epoch:
                return
            first = self._remote.piece_from(described_start, manifest.lineage)
            end = max(described_start, latest.next_offset)
            start = end if first is None else first.start
            self._continue_at(end, RemoteHistory(start, manifest.lineage.between(start, end), ()))
            if not latest.restored:
                log.error(
                    "an empty replica leads from the end of the remote log: records that were not uploaded are lost",
                    partition=partition.topic_partition,
                    offset=end,
                )
        partition.begin_leading(self._parts.shared.clock.now_ms())

    async def _described_start(self) -> int:
        """Return the start of the log according to the bucket, or 0 if it does not have a valid descriptor."""
        try:
            data = await self._parts.shared.bucket.get_async(descriptor_key(self._id))
            return decode_document(data, PartitionDescriptor).log_start_offset
        except (ObjectNotFoundError, ValueError):
            return 0

    def _continue_at(self, end: int, history: RemoteHistory) -> None:
        own = self.partition.log
        try:
            own.truncate_fully_and_start_at(end, self._parts.shared.clock.now_ms(), history)
        except OSError as error:
            own.fail(error)
            raise

    def _restored(self) -> list[RemoteSegment]:
        """Return the segments of `ottla topic restore` if the log is empty and ends before them."""
        finished, own = self._remote.finished, self.partition.log
        is_behind = finished and finished[-1].restored and finished[-1].next_offset > own.log_end_offset
        return finished if is_behind and not own.size else []

    def _adopt(self, restored: list[RemoteSegment]) -> None:
        """Let the empty log end where the restored segments do. They all have leader epoch 0."""
        partition, own = self.partition, self.partition.log
        start, end = max(own.log_start_offset, restored[0].start_offset), restored[-1].next_offset
        epochs = [(0, start), (self.leader_epoch, end)] if self.leader_epoch else [(0, start)]
        self._continue_at(end, RemoteHistory(start, epochs, ()))
        partition.replace_log(own)
        partition.follower_waiters.notify_changed()

    def _lost_history(self) -> RemoteSegment | None:
        """Return the segment before the log's first leader epoch, if the epochs of remote records are missing.

        After a power cut has destroyed their file, a log only finds the epochs of its local batches.
        """
        own = self.partition.log
        epoch, offset = own.epochs.entries[0]
        if offset <= own.log_start_offset:
            return None
        earlier = (
            segment
            for segment in self._remote.containing(offset - 1)
            if any(first < offset for _, first in segment.epochs)
            and all(other <= epoch for other, first in segment.epochs if first < offset)
        )
        return max(earlier, key=attrgetter("last_epoch"), default=None)

    async def _recover_history(self, predecessor: RemoteSegment) -> None:
        manifest = await self._parts.downloads.manifest(segment_keys(self._id, predecessor))
        own = self.partition.log
        known = own.epochs.entries
        earlier = manifest.lineage.between(own.log_start_offset, known[0].start_offset)
        if earlier:
            own.epochs.replace((*earlier, *(entry for entry in known if entry.epoch > earlier[-1][0])))
            log.warning("leader epochs recovered from remote storage", partition=own.topic_partition)
