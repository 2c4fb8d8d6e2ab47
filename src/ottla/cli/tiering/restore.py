"""`ottla topic restore`: rebuild a topic from the objects in the cluster's bucket.

The objects are copied within the bucket to the id of a new topic, and recorded in ``__remote_log_metadata``. The
partitions' leaders then continue at their end (``broker.tiered.leader``). The source is never changed, so no two
clusters own the same object. Until the end the new topic refuses records, which also marks it as one to resume.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.tiering.source import REQUESTS_IN_FLIGHT, StoredTopic, gather_all
from ottla.cli.tiering.transactions import overlapping, with_aborted
from ottla.client import Admin, ConfigResource, Producer, TopicMetadata, UnknownTopicError
from ottla.config.remote_storage import ENDPOINT, URL
from ottla.model import TopicIdPartition, TopicPartition
from ottla.model.internal_topics import REMOTE_LOG_METADATA
from ottla.operations.errors import OperationError, raise_first
from ottla.operations.tiered_topics import ENABLE, WHILE_RESTORING, is_being_restored
from ottla.operations.tiering import partition_tiers
from ottla.records.crc import crc32c
from ottla.records.documents import encode_document
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.runtime.buckets.urls import open_bucket
from ottla.storage.segments.txn_index import AbortedTransaction
from ottla.tiering.catalog import RESTORED_BY, metadata_partition, start_record, update_record
from ottla.tiering.layout import Manifest, Origin, partition_prefix, segment_keys
from ottla.tiering.remote_log import SegmentState
from ottla.tiering.restore import RestoredLog
from ottla.wire.tiering_status import TieringStatus

WAIT_SECONDS: Final = 120
POLL_SECONDS: Final = 0.1


async def broker_settings(admin: Admin, names: Sequence[str]) -> dict[str, str]:
    """Return those of a broker's settings that have a value."""
    broker = ConfigResource("broker", str((await admin.describe_cluster()).brokers[0].node_id))
    described = await admin.describe_configs([broker], names=names)
    raise_first(described)
    entries = (entry for found in described.values() if isinstance(found, list) for entry in found)
    return {entry.name: entry.value for entry in entries if entry.value is not None}


async def cluster_bucket(admin: Admin, endpoint: str | None, options: Mapping[str, str]) -> AsyncBucket:
    """Return the bucket that the brokers use. They do not reveal their credentials."""
    settings = await broker_settings(admin, [URL, ENDPOINT])
    if not (url := settings.get(URL)):
        raise OperationError("the cluster has no tiered storage", f"start its nodes with {URL} set to the bucket.")
    try:
        return open_bucket(url, endpoint or settings.get(ENDPOINT) or "", options)
    except ValueError as error:
        raise OperationError(str(error)) from None


async def interrupted_restore(admin: Admin, name: str) -> TopicMetadata | None:
    """Return the topic if its restore was interrupted, or None if it does not exist."""
    try:
        (topic,) = await admin.describe_topics([name])
    except UnknownTopicError:
        return None
    settings = {entry.name: entry.value for entry in await admin.describe_config(name)}
    if not is_being_restored(settings):
        raise OperationError(f"the topic {name} exists", "restore it under another name with --as.")
    return topic


class Restore(Struct, frozen=True, kw_only=True):
    """The restore of ``source`` as the topic ``name``. ``configs`` are its settings afterwards.

    ``unfinished``: the transactions to restore as aborted, of a topic with one partition.
    """

    admin: Admin
    producer: Producer
    bucket: AsyncBucket
    source: StoredTopic
    name: str
    configs: Mapping[str, str]
    unfinished: Sequence[AbortedTransaction]

    def __post_init__(self) -> None:
        if self.configs.get(ENABLE, "true").strip().lower() != "true":
            fix = "to keep the topic from uploading more, use -c remote.log.copy.disable=true."
            raise OperationError(f"a restored topic needs {ENABLE}=true: its records stay in the bucket", fix)

    async def create(self, replicas: int, *, validate_only: bool) -> None:
        """Create the topic, after checking that the cluster accepts its final settings."""
        create = partial(self.admin.create_topic, partitions=len(self.source.logs), replication_factor=replicas)
        await create(self.name, config=self.configs, validate_only=True)
        await create(self.name, config=WHILE_RESTORING, validate_only=validate_only)

    async def apply_configs(self, *, validate_only: bool) -> None:
        """Give the topic its final settings, which ends the restore."""
        changes = {ConfigResource("topic", self.name): {**dict.fromkeys(WHILE_RESTORING), **self.configs}}
        raise_first(await self.admin.alter_configs(changes, validate_only=validate_only))

    async def run(self) -> None:
        """Copy and record the segments, wait until the brokers serve them, and apply the topic's settings."""
        topic = await _wait_for(lambda: self._topic(self.name), f"the topic {self.name}")
        metadata = await _wait_for(lambda: self._topic(REMOTE_LOG_METADATA), REMOTE_LOG_METADATA)
        origin = Origin(owner=str(metadata.topic_id), takeover=await self._takeover())
        for index, log in enumerate(self.source.logs):
            target = TopicIdPartition(topic.topic_id, self.name, index)
            await self._copy_log(log, target, metadata_partition(target, len(metadata.partitions)), origin)
        await _wait_for(self._is_served, f"the replicas of {self.name}")
        logs = enumerate(self.source.logs)
        raise_first(
            await self.admin.delete_records({TopicPartition(self.name, n): log.start_offset for n, log in logs})
        )
        await self.apply_configs(validate_only=False)

    async def _topic(self, name: str) -> TopicMetadata | None:
        return (await self.admin.find_topics([name])).get(name)

    async def _takeover(self) -> str:
        """Return the cluster's latest takeover. The topic's later uploads name it, and are of the same history."""
        answers = await self.admin.describe_tiered_storage(partitions=[], probe=True)
        takeovers = [status.ownership.takeover for status in answers.values() if isinstance(status, TieringStatus)]
        if not takeovers:
            raise_first(answers)
        return max(takeovers, default="")

    async def _is_served(self) -> bool:
        logs, served = self.source.logs, set[int]()
        for tiers in await partition_tiers(self.admin, self.name, len(logs)):
            log = logs[tiers.partition]
            if tiers.start_offset > log.start_offset or tiers.end_offset > log.end_offset:
                fix = f"delete the topic {self.name}, and run the command again."
                raise OperationError(
                    f"an earlier attempt has restored other offsets of partition {tiers.partition}", fix
                )
            if tiers.end_offset == log.end_offset:
                served.add(tiers.partition)
        return len(served) == len(logs)

    async def _copy_log(self, log: RestoredLog, target: TopicIdPartition, metadata_index: int, origin: Origin) -> None:
        """Copy in ascending order, so that the recorded segments never have a gap."""
        copied = set(await self.bucket.list_async(partition_prefix(target)))
        for start in range(0, len(log.manifests), REQUESTS_IN_FLIGHT):
            manifests, now_ms = log.manifests[start : start + REQUESTS_IN_FLIGHT], time.time_ns() // 1_000_000
            segments = [manifest.segment for manifest in manifests]
            started = [start_record(target, segment, broker_id=RESTORED_BY, now_ms=now_ms) for segment in segments]
            await self._record(started, metadata_index)
            missing = (
                manifest for manifest in manifests if segment_keys(target, manifest.segment).manifest not in copied
            )
            await gather_all(self._copy_segment(manifest, target, origin) for manifest in missing)
            finished = [
                update_record(
                    target, segment.segment_id, SegmentState.COPY_FINISHED, broker_id=RESTORED_BY, now_ms=now_ms
                )
                for segment in segments
            ]
            await self._record(finished, metadata_index)

    async def _copy_segment(self, manifest: Manifest, target: TopicIdPartition, origin: Origin) -> None:
        old = self.source.segment(target.partition, manifest)
        new = segment_keys(target, manifest.segment)
        await self.bucket.copy_async(old.keys.log, new.log)
        if unfinished := overlapping(self.unfinished, manifest):
            indexes = with_aborted(await old.indexes(), unfinished)
            data = b"".join(indexes)
            await self.bucket.put_async(new.indexes, data)
            manifest = replace(manifest, index_sizes=indexes.sizes, indexes_checksum=crc32c(data))
        else:
            await self.bucket.copy_async(old.keys.indexes, new.indexes)
        await self.bucket.put_async(new.manifest, encode_document(replace(manifest, origin=origin)))

    async def _record(self, values: Sequence[bytes], index: int) -> None:
        for receipt in [await self.producer.send_soon(REMOTE_LOG_METADATA, value, partition=index) for value in values]:
            await receipt


async def _wait_for[T](look: Callable[[], Awaitable[T | None]], subject: str) -> T:
    deadline = time.monotonic() + WAIT_SECONDS
    while not (found := await look()):
        if time.monotonic() > deadline:
            fix = "`ottla doctor` shows the cause. Run the same command again to resume."
            raise OperationError(f"waited {WAIT_SECONDS} s for {subject}", fix)
        await asyncio.sleep(POLL_SECONDS)
    return found
