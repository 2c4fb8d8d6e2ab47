"""Finds the jobs behind the stored retries that a share group's members hold. A broker knows only the copy's offset."""

import asyncio
from contextlib import aclosing, suppress
from typing import Final

from ottla.client._admin.admin import Admin
from ottla.client._consumer.consumer import Consumer
from ottla.client._probe.groups import GroupSnapshot
from ottla.model import TopicPartition
from ottla.model.delays import Retry, is_retry_topic, unwrap_retry
from ottla.wire.errors import KafkaError

HELD_MS_MIN: Final = 1000
"""Most retries end sooner, and are not worth a read."""
READ_SECONDS: Final = 2.0
FETCH_BYTES: Final = 16 * 1024


async def read_held_retries(admin: Admin, group: GroupSnapshot) -> dict[TopicPartition, Retry]:
    """Return the header of the record with the oldest lock in each retry topic, as far as they can be read."""
    ranges = {
        partition: range(wait.held_offset, wait.held_offset + 1)
        for partition, wait in group.waits.items()
        if wait.held_ms >= HELD_MS_MIN and is_retry_topic(partition.topic)
    }
    retries: dict[TopicPartition, Retry] = {}
    if not ranges:
        return retries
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
                for record in batch:
                    if (retry := unwrap_retry(record.headers)[0]) is not None:
                        retries[TopicPartition(batch.topic, batch.partition)] = retry
    return retries
