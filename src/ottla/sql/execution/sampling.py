"""Reads the oldest and the latest records of a topic, from which columns are inferred, or all for a rare field."""

import time
from collections.abc import AsyncGenerator, Mapping
from typing import Final

from ottla.client import Consumer, ConsumerRecord, TopicPartition
from ottla.client._internal import metered
from ottla.services.quotas.meter import Meter
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster
from ottla.sql.formats.samples import Sample, Sampled

RECORDS_MAX: Final = 500
BYTES_MAX: Final = 2 * 1024 * 1024
"""So much is read at each end of the topic."""
PARTITION_RECORDS_MIN: Final = 10
"""The last offsets of a partition may be transaction markers or aborted records."""
SECONDS_MAX: Final = 15.0
SCAN_SECONDS_MAX: Final = 30.0
"""Clients wait only so long for the first response to a query: `ottla sql` for a minute."""
POLL_SECONDS: Final = 0.1


async def sample_topic(name: str, cluster: Cluster) -> Sample:
    """Return a sample of the committed records. Raises ``SqlError`` and ``KafkaError``."""
    topics = await cluster.find_topics(name)
    if name not in topics:
        raise SqlError(f"topic {name!r} does not exist")
    partitions = [TopicPartition(name, number) for number in topics[name].partitions]
    consumer = Consumer.from_config(
        cluster.settings.clients, dialect="java", isolation_level="read_committed", prefetch_bytes=BYTES_MAX
    )
    async with consumer:
        starts, ends = await consumer.start_offsets(partitions), await consumer.end_offsets(partitions)
        filled = [partition for partition in partitions if starts[partition] < ends[partition]]
        count = max(RECORDS_MAX // (len(filled) or 1), PARTITION_RECORDS_MIN)
        oldest = {partition: starts[partition] for partition in filled}
        latest = {
            partition: ends[partition] - count for partition in filled if ends[partition] - count > starts[partition]
        }
        records = [*await _read(consumer, oldest, ends, count), *await _read(consumer, latest, ends, count)]
    records.sort(key=lambda record: record.timestamp)
    return {
        "key": [Sampled(record.key, record.headers) for record in records if record.key is not None],
        "value": [Sampled(record.value, record.headers) for record in records if record.value is not None],
    }


class TopicScan:
    """Reads the committed values of topics, for a limited time."""

    def __init__(self, cluster: Cluster, meter: Meter | None = None) -> None:
        self._meter = meter
        self._cluster = cluster
        self._deadline = time.monotonic() + SCAN_SECONDS_MAX
        self.is_incomplete = False
        """True if the time ran out before the end of a topic."""

    async def values(self, name: str) -> AsyncGenerator[list[Sampled], None]:
        """Yield the values up to the current end offsets, in batches. Raises ``KafkaError``."""
        with metered(self._meter):
            consumer = Consumer.from_config(
                self._cluster.settings.clients,
                dialect="java",
                topics=[name],
                isolation_level="read_committed",
                auto_offset_reset="earliest",
                prefetch_bytes=BYTES_MAX,
            )
        async with consumer:
            ends = await consumer.end_offsets()
            await consumer.assign(await consumer.start_offsets())
            while any(consumer.position(partition) < end for partition, end in ends.items()):
                if time.monotonic() > self._deadline:
                    self.is_incomplete = True
                    return
                for batch in await consumer.poll(POLL_SECONDS):
                    yield [Sampled(record.value, record.headers) for record in batch if record.value is not None]


async def _read(
    consumer: Consumer, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int], count: int
) -> list[ConsumerRecord]:
    """Return up to ``count`` records of each partition."""
    records: list[ConsumerRecord] = []
    wanted, size_bytes, deadline = dict.fromkeys(starts, count), 0, time.monotonic() + SECONDS_MAX
    await consumer.assign(dict(starts))
    for partition in starts:
        consumer.resume(partition)
    while wanted:
        if time.monotonic() > deadline:
            raise SqlError(f"cannot read a sample of {next(iter(wanted))} within {SECONDS_MAX:g} s")
        for batch in await consumer.poll(POLL_SECONDS):
            partition = TopicPartition(batch.topic, batch.partition)
            for record in map(batch.__getitem__, range(min(len(batch), wanted.get(partition, 0)))):
                records.append(record)
                wanted[partition] -= 1
                size_bytes += len(record.key or b"") + len(record.value or b"")
                if size_bytes >= BYTES_MAX or len(records) == RECORDS_MAX:
                    return records
        for partition, left in list(wanted.items()):
            if not left or consumer.position(partition) >= ends[partition]:
                consumer.pause(partition)
                del wanted[partition]
    return records
