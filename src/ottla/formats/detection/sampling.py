"""Reads the oldest and the latest records of a topic, from which its formats and columns are inferred."""

from collections import Counter
from collections.abc import Mapping
from contextlib import aclosing
from typing import Final

from msgspec import Struct

from ottla.client import Consumer, RecordBatch, TopicPartition
from ottla.client._internal import split_batch

PARTITIONS_MAX: Final = 50
"""Each needs several offsets: its last ones may be transaction markers or aborted records."""


class SampleSize(Struct, frozen=True, kw_only=True):
    """How much is read at each end of a topic. ``records`` is at least ``PARTITIONS_MAX``."""

    records: int
    size_bytes: int
    whole_batches: bool
    """Keep the further records of a batch that has been fetched and decompressed anyway."""


async def read_sample(
    consumer: Consumer[bytes, bytes], ranges: Mapping[TopicPartition, range], size: SampleSize
) -> list[RecordBatch]:
    """Return the first and the last records of the ranges, by partition and offset. Raises ``KafkaError``."""
    partitions = [partition for partition in sorted(ranges) if ranges[partition]][:PARTITIONS_MAX]
    if not partitions:
        return []
    count = size.records // len(partitions)
    heads = {partition: ranges[partition][:-count] for partition in partitions if len(ranges[partition]) > count}
    tails = {partition: ranges[partition][-count:] for partition in partitions}
    sample = [*await _read(consumer, heads, count, size), *await _read(consumer, tails, count, size)]
    return sorted(sample, key=lambda batch: (batch.partition, batch.next_offset))


async def _read(
    consumer: Consumer[bytes, bytes], ranges: Mapping[TopicPartition, range], count: int, size: SampleSize
) -> list[RecordBatch]:
    """Return the first ``count`` records of each range. After compaction, they span more than so many offsets."""
    if not ranges:
        return []
    sample = []
    taken: Counter[int] = Counter()
    size_bytes = 0
    # Retention may delete the oldest records meanwhile, and the next ones are as good a sample.
    async with aclosing(consumer.read_ranges(ranges, skip_deleted=True)) as batches:
        async for whole in batches:
            for batch in split_batch(whole, size.size_bytes):
                wanted = count - taken[batch.partition]
                if wanted <= 0:
                    break
                is_kept_whole = size.whole_batches or len(batch) <= wanted
                sample.append(batch if is_kept_whole else batch.before(batch.offsets[wanted]))
                taken[batch.partition] += len(batch)
                size_bytes += len(batch.values.data)
                if size_bytes >= size.size_bytes:
                    return sample
                if len(batch) >= wanted:
                    consumer.pause(TopicPartition(batch.topic, batch.partition))
    return sample
