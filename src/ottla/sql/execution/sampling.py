"""Reads a sample of a topic, from which columns are inferred, or all its values for rare fields and types."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final

from msgspec import Struct

from ottla.client import Consumer, KafkaTimeoutError, RecordBatch, TopicPartition
from ottla.client._internal import metered
from ottla.formats.detection.detector import Sampled, detect
from ottla.formats.detection.sampling import SampleSize, read_sample
from ottla.formats.detection.unusual import FOUND_MAX, UnusualValues
from ottla.services.quotas.meter import Meter
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster
from ottla.sql.formats.samples import Sample

SAMPLE_SIZE: Final = SampleSize(records=500, size_bytes=2 * 1024 * 1024, whole_batches=False)
SECONDS_MAX: Final = 30.0
SCAN_SECONDS_MAX: Final = 30.0
"""Clients wait only so long for the first response to a query: `ottla sql` for a minute."""
LOOK_AHEAD_RECORDS: Final = 500_000
LOOK_AHEAD_BYTES: Final = 128 * 1024 * 1024
"""A topic of JSON up to this size is read before a query, so that its columns hold all records."""
_CHECKED_AT_ONCE: Final = 1000


class LookAhead(Struct, frozen=True, kw_only=True):
    """The values with fields or types that a sample lacks."""

    values: tuple[Sampled, ...] = ()
    shortfall: str | None = None
    """Why the topic may have further fields."""


async def sample_topic(name: str, cluster: Cluster, size: SampleSize = SAMPLE_SIZE) -> Sample:
    """Return a sample of the committed records. Raises ``SqlError`` and ``KafkaError``."""
    async with _consumer(cluster) as consumer:
        ranges = await _ranges(name, cluster, consumer)
        try:
            batches = await asyncio.wait_for(read_sample(consumer, ranges, size), SECONDS_MAX)
        except TimeoutError:
            raise SqlError(f"cannot read a sample of {name} within {SECONDS_MAX:g} s") from None
    records = sorted((record for batch in batches for record in batch), key=lambda record: record.timestamp)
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

    async def values(self, name: str) -> AsyncGenerator[list[Sampled]]:
        """Yield the values up to the current end offsets, in batches. Raises ``KafkaError``."""
        async with aclosing(self._batches(name)) as batches:
            async for batch in batches:
                yield [Sampled(record.value, record.headers) for record in batch if record.value is not None]

    async def look_ahead(self, name: str, sample: Sequence[Sampled], records_max: int | None) -> LookAhead:
        """Search a topic of JSON that is not large, or about the first ``records_max`` values of each partition."""
        if not sample or (await asyncio.to_thread(detect, "value", sample)).name != "json":
            return LookAhead()
        async with _consumer(self._cluster) as consumer:
            counts = list(map(len, (await _ranges(name, self._cluster, consumer)).values()))
        if len(sample) >= sum(counts):
            return LookAhead()
        count = sum(counts) if records_max is None else sum(min(count, records_max) for count in counts)
        size_bytes = count * sum(len(data) for data, _ in sample) // len(sample)
        if count > LOOK_AHEAD_RECORDS or size_bytes > LOOK_AHEAD_BYTES:
            return LookAhead(shortfall="it is too large to be read before the query")
        unusual = await asyncio.to_thread(UnusualValues, [data for data, _ in sample])
        values: list[bytes | None] = []
        async with aclosing(self._batches(name, records_max)) as batches:
            async for batch in batches:
                values += batch.values.to_list()
                if len(values) >= _CHECKED_AT_ONCE:
                    await asyncio.to_thread(unusual.add, values)
                    values.clear()
                    if unusual.is_full:
                        break
        await asyncio.to_thread(unusual.add, values)
        shortfall = None
        if unusual.is_full:
            shortfall = f"the search for them ended after {FOUND_MAX} records with new fields or types"
        elif self.is_incomplete:
            shortfall = f"the search for them ended after {SCAN_SECONDS_MAX:g} s"
        return LookAhead(values=tuple(map(Sampled, unusual.found)), shortfall=shortfall)

    async def _batches(self, name: str, records_max: int | None = None) -> AsyncGenerator[RecordBatch]:
        with metered(self._meter):
            consumer = _consumer(self._cluster, name)
        value_counts: Counter[int] = Counter()
        async with consumer:
            seconds = max(self._deadline - time.monotonic(), 0)
            try:
                async with aclosing(consumer.read_ranges(seconds=seconds, skip_deleted=True)) as batches:
                    async for batch in batches:
                        yield batch
                        if records_max is not None:
                            # Tombstones and blank values have no row.
                            value_counts[batch.partition] += sum(map(_has_row, batch.values.to_list()))
                            if value_counts[batch.partition] >= records_max:
                                consumer.pause(TopicPartition(name, batch.partition))
            except KafkaTimeoutError:
                self.is_incomplete = True


def _has_row(value: bytes | None) -> bool:
    return value is not None and bool(value.strip())


async def _ranges(name: str, cluster: Cluster, consumer: Consumer[bytes, bytes]) -> dict[TopicPartition, range]:
    topics = await cluster.find_topics(name)
    if name not in topics:
        raise SqlError(f"topic {name!r} does not exist")
    partitions = [TopicPartition(name, number) for number in topics[name].partitions]
    starts = await consumer.start_offsets(partitions)
    ends = await consumer.end_offsets(partitions)
    return {partition: range(starts[partition], ends[partition]) for partition in partitions}


def _consumer(cluster: Cluster, *topics: str) -> Consumer[bytes, bytes]:
    return Consumer.from_config(
        cluster.settings.clients,
        dialect="java",
        topics=topics,
        isolation_level="read_committed",
        prefetch_bytes=SAMPLE_SIZE.size_bytes,
    )
