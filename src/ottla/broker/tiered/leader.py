"""The work of a tiered partition's leader: retention of the whole log, deletions and uploads.

Each is a job of its own (``jobs``), so they run at the same time. Only the recovery of a log holds the others back:
until then its leader epochs do not tell which remote segments belong to it.
"""

import asyncio
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable, Mapping
from itertools import pairwise
from operator import attrgetter
from random import Random
from typing import Final

from msgspec import Struct

from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.downloads import Downloads
from ottla.broker.tiered.jobs import Job, Jobs
from ottla.broker.tiered.orphans import GRACE_INTERVALS, Orphans
from ottla.broker.tiered.parts import FAILURES, TieredParts, id_of, lineage_of
from ottla.broker.tiered.uploads import RemoteWriter, latest_ms, prepare_upload
from ottla.metadata.image import ClusterImage
from ottla.model import Uuid
from ottla.records.documents import decode_document, encode_document
from ottla.runtime.logging import get_logger
from ottla.runtime.object_store import ObjectNotFoundError
from ottla.storage.remote_history import RemoteHistory
from ottla.storage.segments.segment import Segment
from ottla.tiering.layout import PartitionDescriptor, SegmentKeys, descriptor_key, segment_keys
from ottla.tiering.lineage import RemoteSegment
from ottla.tiering.remote_log import RemoteLog
from ottla.tiering.retention import (
    Span,
    TieredLog,
    deletable,
    deletable_of_other_lineages,
    expired_strays,
    is_upload_due,
    retained_start,
)
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.tiering_status import JobKind

log = get_logger(__name__)

FIRST_SCAN_INTERVALS: Final = 10
SCAN_INTERVALS: Final = 120
"""In units of ``remote.log.manager.task.interval.ms``. By default: five minutes after an election, then each hour."""


class LeaderParts(Struct, frozen=True, kw_only=True):
    """``checkpoint`` writes the log start offsets. ``catch_up`` waits until ``image`` has all committed metadata."""

    shared: TieredParts
    writer: RemoteWriter
    downloads: Downloads
    orphans: Orphans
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
        self._parts = parts
        self._id = id_of(partition)
        self._described: PartitionDescriptor | None = None
        self._descriptor_lock = asyncio.Lock()
        self._uploads_seen: dict[Uuid, float] = {}
        self._attempt: RemoteSegment | None = None
        """The last upload. A retry uses its id again, so that an outage adds no records."""
        self._is_uploading = False
        self._stored_id: Uuid | None = None
        """The last upload whose objects are all in the bucket. They are not put again: a record that has timed out may
        still finish it, and other indexes would not match its manifest."""
        # Late requests of the previous leader should have arrived by then.
        interval_ms = parts.shared.config().interval_ms
        self._scan_after(max(partition.log.config.file_delete_delay_ms, FIRST_SCAN_INTERVALS * interval_ms))
        jobs = [
            Job(JobKind.RECOVERY, self._needs_recovery, self._recover),
            Job(JobKind.RETENTION, self._has_expired_records, self._expire),
            Job(JobKind.UPLOAD, self._has_uploads, self._upload),
            Job(JobKind.DELETION, self._has_deletions, self._delete),
            Job(JobKind.DESCRIPTOR, self._is_descriptor_outdated, self._describe),
            Job(JobKind.SCAN, self._is_scan_due, self._scan),
        ]
        self._jobs = Jobs(self._id, jobs, parts.shared, parts.rng)

    @property
    def _remote(self) -> RemoteLog:
        return self._parts.shared.metadata.get(self._id)

    @property
    def failures(self) -> Mapping[JobKind, str]:
        """Why the last step of each failing job has failed."""
        return self._jobs.failures

    @property
    def is_busy(self) -> bool:
        """True until all uploads and deletions that are due have ended."""
        return bool(self._remote.uploading or self._jobs.due() - {JobKind.SCAN})

    def wake(self) -> None:
        """Begin to work, unless there is nothing to do. The metadata topic must have been read before."""
        self._jobs.wake()

    def stop(self) -> None:
        self._jobs.stop()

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

    def _is_tiering(self) -> bool:
        own = self.partition.log
        return own.failure is None and own.config.remote_storage_enable and not self._needs_recovery()

    def _is_disabled(self) -> bool:
        """Return True if the topic is not tiered any more, so that all its objects are deleted (KIP-950)."""
        own = self.partition.log
        return own.failure is None and not own.config.remote_storage_enable

    def _tiered_log(self) -> TieredLog:
        own = self.partition.log
        ends = [*(segment.base_offset for segment in own.segments[1:]), own.log_end_offset]
        local = [
            Span(segment.base_offset, end, segment.size, latest_ms(segment))
            for segment, end in zip(own.segments, ends, strict=True)
        ]
        return TieredLog(
            remote=self._remote,
            local=local,
            lineage=lineage_of(own),
            log_start_offset=own.log_start_offset,
            high_watermark=self.partition.high_watermark,
        )

    # -- retention ---------------------------------------------------------------------------------------------------

    def _retained_start(self) -> int:
        return retained_start(self._tiered_log(), self.partition.log.config, self._parts.shared.clock.now_ms())

    def _has_expired_records(self) -> bool:
        return self._is_tiering() and self._retained_start() > self.partition.log.log_start_offset

    async def _expire(self) -> None:
        partition = self.partition
        start = self._retained_start()
        log.info("log start advanced", partition=partition.topic_partition, offset=start)
        partition.log.advance_log_start(start)
        partition.follower_waiters.notify_changed()
        self._parts.retain_local(partition)

    # -- deleting ----------------------------------------------------------------------------------------------------

    def _has_deletions(self) -> bool:
        return any(self._deletable())

    def _deletable(self) -> tuple[list[RemoteSegment], list[RemoteSegment]]:
        """Return the segments that can be deleted at once, and those that could belong to a later leader's log."""
        own = self.partition.log
        if self._is_disabled():
            return [], self._without_active_uploads(self._remote)
        if not self._is_tiering():
            return [], []
        now_ms = self._parts.shared.clock.now_ms()
        epoch = self.leader_epoch
        expired = deletable(self._remote, lineage_of(own), log_start_offset=own.log_start_offset, leader_epoch=epoch)
        foreign = deletable_of_other_lineages(self._tiered_log(), own.config, leader_epoch=epoch, now_ms=now_ms)
        return self._without_active_uploads(expired), self._without_active_uploads(foreign)

    def _without_active_uploads(self, segments: Iterable[RemoteSegment]) -> list[RemoteSegment]:
        """Leave out the running upload. An abandoned one stays for ``file.delete.delay.ms``, so that none of its
        requests arrives after the deletion."""
        now = self._parts.shared.clock.monotonic()
        delay_ms = self.partition.log.config.file_delete_delay_ms
        self._uploads_seen = {upload: self._uploads_seen.get(upload, now) for upload in self._remote.uploading}
        active = {upload for upload, since in self._uploads_seen.items() if (now - since) * 1000 < delay_ms}
        if self._is_uploading and self._attempt is not None:
            active.add(self._attempt.segment_id)
        return [segment for segment in segments if segment.segment_id not in active]

    async def _delete(self) -> None:
        segments, unconfirmed = self._deletable()
        if unconfirmed:
            try:
                segments += await self._confirmed(unconfirmed)
            except FAILURES:
                # The others need no controller. The error comes again when they are deleted.
                if not segments:
                    raise
        if segments:
            await self._delete_segments(segments)

    async def _confirmed(self, segments: list[RemoteSegment]) -> list[RemoteSegment]:
        """Return the segments that are still deletable under the latest leadership and settings."""
        await self._parts.catch_up()
        latest = self._parts.image().partition(*self.partition.topic_partition)
        if latest is None or latest.leader_epoch != self.leader_epoch:
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH, "the partition has a later leader")
        _, still_deletable = self._deletable()
        confirmed = {segment.segment_id for segment in still_deletable}
        return [segment for segment in segments if segment.segment_id in confirmed]

    async def _delete_segments(self, segments: list[RemoteSegment]) -> None:
        await self._parts.checkpoint()
        if len(segments) < len(self._remote):
            await self._parts.writer.delete(self._id, segments)
            return
        # The descriptor is deleted with the last segment.
        async with self._descriptor_lock:
            self._described = None
            await self._parts.writer.delete(self._id, segments)

    # -- objects without metadata ------------------------------------------------------------------------------------

    def _scan_after(self, delay_ms: int) -> None:
        self._scan_at = self._parts.shared.clock.monotonic() + delay_ms / 1000

    def _is_scan_due(self) -> bool:
        return self._parts.shared.clock.monotonic() >= self._scan_at and (self._is_tiering() or self._is_disabled())

    async def _scan(self) -> None:
        """Delete the incomplete orphans, and the complete ones that retention does not keep."""
        orphans = self._parts.orphans
        was_described = self._described is not None
        listing = await orphans.find(self._id)
        if was_described and not listing.has_descriptor:
            self._described = None  # A late request may have deleted it.
        expired, errors = await self._expired_orphans(listing.complete)
        await orphans.delete([*listing.incomplete, *expired])
        if listing.has_descriptor and len(expired) == len(listing.complete):
            async with self._descriptor_lock:
                if not self._remote:
                    self._described = None
                    await self._parts.writer.delete_descriptor(self._id)
        if errors:
            raise errors[0]
        intervals = GRACE_INTERVALS if listing.has_recent else SCAN_INTERVALS
        self._scan_after(intervals * self._parts.shared.config().interval_ms)

    async def _expired_orphans(self, complete: list[SegmentKeys]) -> tuple[list[SegmentKeys], list[Exception]]:
        """Return the complete orphans to delete, and the errors of those that could not be judged."""
        is_disabled = self._is_disabled()
        if not complete or (not is_disabled and max(self.partition.log.config.retention) < 0):
            return [], []
        strays, errors = await self._parts.orphans.describe(complete)
        if is_disabled:
            return list(strays.values()), errors
        expired = expired_strays(
            strays,
            self.partition.log.config,
            stored_bytes=self._tiered_log().stored_bytes + sum(segment.size for segment in strays),
            now_ms=self._parts.shared.clock.now_ms(),
        )
        return [strays[segment] for segment in expired], errors

    # -- uploading ---------------------------------------------------------------------------------------------------

    def _has_uploads(self) -> bool:
        return self._is_tiering() and bool(self.pending())

    async def _upload(self) -> None:
        parts, partition = self._parts, self.partition
        async with parts.writer.uploads.slot():
            if not (pending := self.pending()):
                return
            if partition.log.is_erasing:  # Nothing rewrites a remote segment.
                raise KafkaError(
                    ErrorCode.POLICY_VIOLATION, "an erasure is not finished; `ottla topic erasures` lists it"
                )
            segment, next_offset = pending[0]
            segment_id = self._upload_id(segment.base_offset, next_offset)
            upload = prepare_upload(partition.log, segment, next_offset, segment_id, parts.shared.clock.now_ms())
            self._attempt = upload.segment
            self._is_uploading = True
            try:
                if segment_id != self._stored_id:
                    await parts.writer.put_objects(self._id, upload)
                    self._stored_id = segment_id
                await parts.writer.finish(self._id, upload.segment)
            finally:
                self._is_uploading = False
        log.debug("segment uploaded", partition=partition.topic_partition, offset=segment.base_offset)
        parts.retain_local(partition)

    def _upload_id(self, start_offset: int, next_offset: int) -> Uuid:
        """Return the id of the failed attempt for these offsets, unless its objects may be being deleted."""
        attempt = self._attempt
        if attempt is None or attempt.segment_id not in self._remote.uploading:
            return Uuid.random(self._parts.rng)
        # A move to another log directory can change the bounds of a segment.
        has_same_bounds = attempt.start_offset == start_offset and attempt.next_offset == next_offset
        return attempt.segment_id if has_same_bounds else Uuid.random(self._parts.rng)

    def _descriptor(self) -> PartitionDescriptor:
        image, name = self._parts.image(), self.partition.topic_partition.topic
        return PartitionDescriptor(
            partitions=len(image.topics[name].partitions),
            configs=dict(image.topic_config(name)),
            log_start_offset=self.partition.log.log_start_offset,
        )

    def _is_descriptor_outdated(self) -> bool:
        return self._is_tiering() and bool(self._remote.finished) and self._descriptor() != self._described

    async def _describe(self) -> None:
        async with self._descriptor_lock:
            if self._is_descriptor_outdated():
                descriptor = self._descriptor()
                await self._parts.shared.bucket.put_async(descriptor_key(self._id), encode_document(descriptor))
                self._described = descriptor

    # -- continuing from the bucket ----------------------------------------------------------------------------------

    def _needs_recovery(self) -> bool:
        own = self.partition.log
        if own.failure is not None or not own.config.remote_storage_enable:
            return False
        return bool(self.partition.awaits_remote_log or self._restored() or self._lost_history())

    async def _recover(self) -> None:
        self.partition.end_group()  # Else the log could seem empty although a batch has been accepted for it.
        if self.partition.awaits_remote_log:
            await self._resume()
        elif restored := self._restored():
            self._adopt(restored)
        elif predecessor := self._lost_history():
            await self._recover_history(predecessor)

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
        except ObjectNotFoundError, ValueError:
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
