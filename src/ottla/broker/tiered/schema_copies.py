"""Keep a copy of the registry's topic in the bucket, so that a restored topic gets its schemas back.

The topic is compacted, and so cannot be tiered. Its leader writes the copy whenever the topic has changed.
"""

import asyncio
from typing import Final

from ottla.broker.replicas.hosted_partitions import Partitions
from ottla.broker.replicas.isolation import Isolation
from ottla.broker.replicas.partition import Partition
from ottla.broker.tiered.owner import BucketOwner
from ottla.records.batch import iter_headers
from ottla.records.documents import encode_document
from ottla.records.reader import read_records
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.tiering.layout import SchemaCopy, schemas_key
from ottla.wire.errors import KafkaError

SCHEMAS_TOPIC: Final = "_schemas"
READ_BYTES: Final = 64 * 1024


class SchemaCopies:
    def __init__(self, partitions: Partitions, bucket: AsyncBucket, owner: BucketOwner) -> None:
        self._partitions = partitions
        self._bucket = bucket
        self._owner = owner
        self._copied: object = None

    async def update(self) -> None:
        """Write the copy if this broker leads the topic, and it has changed. Raises ``FAILURES``."""
        try:
            partition = self._partitions.get(SCHEMAS_TOPIC, 0)
        except KafkaError:
            return
        origin, end = self._owner.origin, partition.high_watermark
        if origin is None or not self._owner.is_owner or not partition.is_leader or not end:
            return
        version = origin, partition.topic_id, partition.leader_epoch, end
        if version != self._copied and partition.require_leader().end_is_known:
            data = encode_document(SchemaCopy(records=await _compacted(partition, end)))
            await self._owner.require()
            partition.require_leader()
            await self._bucket.put_async(schemas_key(origin), data)
            self._copied = version


async def _compacted(partition: Partition, end: int) -> list[tuple[bytes, bytes]]:
    """Return the last value of each key that has one, in the order of the log."""
    values: dict[bytes, bytes] = {}
    offset = partition.log.log_start_offset
    while offset < end:
        region = partition.read(offset, READ_BYTES, isolation=Isolation.HIGH_WATERMARK, at_least_one=True)
        if region is None:
            break
        batches = region.pread()
        for position, header in iter_headers(batches, partial_tail=True):
            offset = header.next_offset
            if header.is_control:
                continue
            for record in read_records(batches[position : position + header.size]):
                values.pop(record.key or b"", None)
                if record.key and record.value is not None:
                    values[record.key] = record.value
        await asyncio.sleep(0)
    return list(values.items())
