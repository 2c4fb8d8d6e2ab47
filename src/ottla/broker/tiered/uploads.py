"""Copy a rolled segment to the bucket, and delete remote segments. Each is bracketed by two metadata records."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from random import Random
from typing import Final, NamedTuple

from ottla.broker.tiered.parts import FAILURES, ConcurrencyLimit, Quota, TieredParts, lineage_of
from ottla.model import TopicIdPartition, Uuid
from ottla.records.crc import crc32c
from ottla.records.documents import encode_document
from ottla.runtime.buckets.bucket import PART_BYTES
from ottla.runtime.object_store import ObjectStoreError
from ottla.storage.errors import storage_error
from ottla.storage.log import Log
from ottla.storage.recovery.log_loader import replay_up_to
from ottla.storage.segments import txn_index
from ottla.storage.segments.file_region import FileRegion
from ottla.storage.segments.index_file import IndexFile
from ottla.storage.segments.segment import Segment
from ottla.tiering.catalog import start_record, update_record
from ottla.tiering.layout import (
    CHUNK_BYTES,
    MANIFEST_SUFFIX,
    Indexes,
    Manifest,
    descriptor_key,
    partition_prefix,
    segment_keys,
)
from ottla.tiering.lineage import Epochs, RemoteSegment
from ottla.tiering.remote_log import SegmentState
from ottla.transactions.producer_state import ProducerStateTable

DELETIONS_PER_RECORD_BATCH: Final = 100


class Upload(NamedTuple):
    """All that an upload needs from the log. It stays readable if the segment is deleted or moved meanwhile."""

    segment: RemoteSegment
    records: FileRegion
    indexes: Indexes
    leader_epochs: Epochs


def prepare_upload(log: Log, segment: Segment, next_offset: int, segment_id: Uuid, now_ms: int) -> Upload:
    """Return the upload of a segment whose transactions have all ended. Raises ``OSError`` and ``KafkaError``."""
    lineage = lineage_of(log)
    epochs = lineage.between(segment.base_offset, next_offset)
    if not epochs:
        raise storage_error(f"the records of {segment.log_path} have no leader epoch")
    segment.check_indexes()
    aborted = log.aborted_transactions(segment.base_offset, next_offset)
    producers = ProducerStateTable(expiration_ms=log.producers.expiration_ms)
    replay_up_to(next_offset, log.snapshots, log.segments, producers, now_ms)
    return Upload(
        RemoteSegment(
            segment_id=segment_id,
            start_offset=segment.base_offset,
            next_offset=next_offset,
            size=segment.size,
            max_timestamp=latest_ms(segment),
            epochs=epochs,
        ),
        FileRegion(segment.handle, 0, segment.size, segment.base_offset),
        Indexes(
            offsets=_entries(segment.offset_index.file),
            timestamps=_entries(segment.time_index.file),
            transactions=b"".join(txn_index.ENTRY.pack(txn_index.VERSION, *transaction) for transaction in aborted),
            producers=producers.encoded_snapshot(),
        ),
        lineage.between(0, next_offset),
    )


def latest_ms(segment: Segment) -> int:
    """Return the time from which retention counts the age of a segment."""
    return segment.max_timestamp if segment.max_timestamp >= 0 or not segment.size else segment.modified_ms


def _entries(index: IndexFile) -> bytes:
    return bytes(index.load()[: index.size])


class RemoteWriter:
    """Changes the bucket. The coroutines raise ``FAILURES``, and can be repeated then."""

    def __init__(self, parts: TieredParts, rng: Random) -> None:
        self._parts = parts
        self._rng = rng
        self.uploaded_bytes = 0
        self.uploads = ConcurrencyLimit(lambda: parts.config().uploads_max)
        self._deletions = ConcurrencyLimit(lambda: parts.config().deletions_max)
        self._quota = Quota(
            lambda: parts.config().upload_bytes_per_second_max, parts.config().upload_quota_window, parts.clock
        )

    async def put_objects(self, partition: TopicIdPartition, upload: Upload) -> None:
        """Copy a segment. Call ``finish`` afterwards, and from then on never this again for the same id.

        The caller holds a slot of ``uploads``, and cancels both if the log may be truncated.
        """
        parts, segment = self._parts, upload.segment
        if segment.segment_id not in parts.metadata.get(partition).uploading:
            started = start_record(partition, segment, broker_id=parts.node_id, now_ms=parts.clock.now_ms())
            await parts.metadata.write(partition, [started])
        keys, checksums = segment_keys(partition, segment), list[int]()
        chunks = self._chunks(upload.records, checksums)
        if segment.size <= PART_BYTES:
            await parts.bucket.put_async(keys.log, b"".join([chunk async for chunk in chunks]))
        else:
            await parts.bucket.put_stream_async(keys.log, chunks)
        indexes = b"".join(upload.indexes)
        await parts.bucket.put_async(keys.indexes, indexes)
        manifest = Manifest(
            segment_id=str(segment.segment_id),
            start_offset=segment.start_offset,
            next_offset=segment.next_offset,
            size=segment.size,
            max_timestamp=segment.max_timestamp,
            leader_epochs=upload.leader_epochs,
            chunk_bytes=CHUNK_BYTES,
            chunk_checksums=tuple(checksums),
            index_sizes=upload.indexes.sizes,
            indexes_checksum=crc32c(indexes),
        )
        # An upload that was cleaned up must not become complete: it would look like a segment whose metadata is lost.
        if segment.segment_id in (await parts.metadata.current(partition)).uploading:
            await parts.bucket.put_async(keys.manifest, encode_document(manifest))

    async def finish(self, partition: TopicIdPartition, segment: RemoteSegment) -> None:
        """Record that the bucket has the objects of a segment."""
        parts = self._parts
        if segment.segment_id in parts.metadata.get(partition).uploading:
            await self._record(partition, [segment], SegmentState.COPY_FINISHED)
            self.uploaded_bytes += segment.size
        if not parts.metadata.get(partition).is_finished(segment.segment_id):
            # A later leader has cleaned this upload up, perhaps before its objects were there.
            await parts.bucket.delete_async(segment_keys(partition, segment)[::-1])

    async def _chunks(self, records: FileRegion, checksums: list[int]) -> AsyncIterator[bytes]:
        for start in range(0, len(records), CHUNK_BYTES):
            size = min(CHUNK_BYTES, len(records) - start)
            await self._quota.spend(size)
            chunk = await asyncio.to_thread(records.pread, size, start)
            if len(chunk) < size:
                raise storage_error(f"the segment at offset {records.base_offset} is shorter than its batches")
            checksums.append(crc32c(chunk))
            yield chunk

    async def delete(self, partition: TopicIdPartition, segments: Sequence[RemoteSegment]) -> None:
        """Delete at most ``DELETIONS_PER_RECORD_BATCH`` of ``segments``. Raises the first error after the others.

        The descriptor is deleted with a partition's last segment.
        """
        metadata = self._parts.metadata
        deleting = metadata.get(partition).deleting
        fresh = [segment for segment in segments if segment.segment_id not in deleting][:DELETIONS_PER_RECORD_BATCH]
        # Retries come last and in a random order, so that objects which the bucket refuses keep no others waiting.
        retries = [segment for segment in segments if segment.segment_id in deleting]
        self._rng.shuffle(retries)
        batch = [*fresh, *retries][:DELETIONS_PER_RECORD_BATCH]
        if fresh:
            await self._record(partition, fresh, SegmentState.DELETE_STARTED)
        deleted, errors = await self._delete_objects(partition, batch)
        if len(deleted) == len(metadata.get(partition)):
            await self.delete_descriptor(partition)
        if deleted:
            await self._record(partition, deleted, SegmentState.DELETE_FINISHED)
        if errors:
            raise errors[0]

    async def delete_descriptor(self, partition: TopicIdPartition) -> None:
        """Delete the descriptor of a partition without segments, unless a restore of its orphans would need it."""
        bucket = self._parts.bucket
        descriptor = descriptor_key(partition)
        try:
            names = await bucket.list_async(partition_prefix(partition))
        except ObjectStoreError as error:
            if error.retriable:
                raise
            names = []  # Without the permission to list, no scan would delete it later.
        if not any(name.endswith(MANIFEST_SUFFIX) and name != descriptor for name in names):
            await bucket.delete_async([descriptor])

    async def _delete_objects(
        self, partition: TopicIdPartition, segments: Sequence[RemoteSegment]
    ) -> tuple[list[RemoteSegment], list[Exception]]:
        """Return the segments whose objects are gone, and the errors of others."""
        deleted: list[RemoteSegment] = []
        errors: list[Exception] = []

        async def delete(segment: RemoteSegment) -> None:
            async with self._deletions.slot():
                # During an outage each request would take a whole timeout, before the failure could be reported.
                if any(isinstance(error, ObjectStoreError) and error.retriable for error in errors):
                    return
                try:
                    await self._parts.bucket.delete_async(segment_keys(partition, segment)[::-1])
                except FAILURES as error:
                    errors.append(error)
                else:
                    deleted.append(segment)

        await asyncio.gather(*map(delete, segments))
        return deleted, errors

    async def _record(
        self, partition: TopicIdPartition, segments: Sequence[RemoteSegment], state: SegmentState
    ) -> None:
        parts, now_ms = self._parts, self._parts.clock.now_ms()
        records = [
            update_record(partition, segment.segment_id, state, broker_id=parts.node_id, now_ms=now_ms)
            for segment in segments
        ]
        await parts.metadata.write(partition, records)
