"""Reads single jobs of a share group, of which a broker knows only the offsets."""

import asyncio
from collections.abc import Mapping
from contextlib import aclosing, suppress
from typing import Final

from ottla.client._admin.admin import Admin
from ottla.client._consumer.consumer import Consumer
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._probe.groups import GroupSnapshot
from ottla.model import TopicPartition
from ottla.model.delays import Retry, is_retry_topic, unwrap_retry
from ottla.wire.errors import KafkaError

HELD_MS_MIN: Final = 1000
"""Most retries end sooner, and are not worth a read."""
READ_SECONDS: Final = 2.0
FETCH_BYTES: Final = 16 * 1024

Records = dict[TopicPartition, ConsumerRecord[bytes, bytes]]


async def read_held_retries(admin: Admin, group: GroupSnapshot) -> dict[TopicPartition, Retry]:
    """Return the header of the record with the oldest lock in each retry topic, as far as they can be read."""
    ranges = {
        partition: range(wait.held_offset, wait.held_offset + 1)
        for partition, wait in group.waits.items()
        if wait.held_ms >= HELD_MS_MIN and is_retry_topic(partition.topic)
    }
    records = await _first_records(admin, ranges)
    retries = {partition: unwrap_retry(record.headers)[0] for partition, record in records.items()}
    return {partition: retry for partition, retry in retries.items() if retry is not None}


async def read_waiting_jobs(admin: Admin, group: GroupSnapshot) -> Records:
    """Return the first unfinished record of each partition, as far as they can be read.

    A backlog may consist of transaction markers, and a stored retry may not be due. Neither is a waiting job.
    """
    ranges = {
        partition: range(start, start + backlog)
        for partition, start in group.offsets.items()
        if start >= 0 and (backlog := group.backlog.get(partition)) and not is_retry_topic(partition.topic)
    }
    return await _first_records(admin, ranges)


async def _first_records(admin: Admin, ranges: Mapping[TopicPartition, range]) -> Records:
    records: Records = {}
    if not ranges:
        return records
    options = admin._cluster.client_options  # noqa: SLF001 - not part of the public interface
    consumer: Consumer[bytes, bytes] = Consumer(
        **options, max_partition_fetch_bytes=FETCH_BYTES, prefetch_bytes=FETCH_BYTES
    )
    with suppress(OSError, KafkaError):
        async with (
            asyncio.timeout(READ_SECONDS),
            consumer,
            aclosing(consumer.read_ranges(ranges, skip_deleted=True)) as batches,
        ):
            async for batch in batches:
                if (record := next(iter(batch), None)) is not None:
                    partition = TopicPartition(batch.topic, batch.partition)
                    records.setdefault(partition, record)
                    consumer.pause(partition)
    return records
