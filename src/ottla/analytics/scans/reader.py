"""Fetches ranges of offsets of one topic, without a consumer group.

A reader delivers every committed record of its ranges, or raises. It takes the fetched bytes of the consumer's
``read_ranges``: their batch headers tell transaction markers from the gaps of compaction, and each batch is
decompressed in the thread that needs it.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Final
from zlib import crc32

from msgspec import Struct

from ottla.analytics.errors import TopicChangedError
from ottla.analytics.scans.cluster import Ranges, Snapshot
from ottla.analytics.scans.execution import Execution
from ottla.client import (
    Consumer,
    ErrorCode,
    KafkaError,
    KafkaTimeoutError,
    RecordBatch,
    TopicRecreatedError,
    UnknownTopicError,
)
from ottla.client._internal import Fetched, RangeRead, begin_ranges, iter_batches, split_batch, topic_id_of
from ottla.formats.detection.sampling import SampleSize, read_sample
from ottla.model import TopicPartition
from ottla.records.batch import iter_headers

FETCH_BYTES: Final = 4 * 1024 * 1024
SAMPLE_FETCH_BYTES: Final = 64 * 1024
SAMPLE_SIZE: Final = SampleSize(records=1000, size_bytes=8 * 1024 * 1024, whole_batches=True)

FIRST_CHUNK_RECORDS: Final = 1024
CHUNK_RECORDS_MAX: Final = 16 * 1024
CHUNK_BYTES_MAX: Final = 2 * 1024 * 1024


class Coverage(Struct, kw_only=True):
    """The offsets of a partition that a reader has passed, and a checksum of those that have a record."""

    offsets: range
    checksum: int = 0
    is_compacted: bool = False


class Reader:
    """Reads ``ranges`` once."""

    def __init__(self, execution: Execution, snapshot: Snapshot, ranges: Ranges) -> None:
        self._execution = execution
        self._cluster = execution.cluster
        self._snapshot = snapshot
        self._remaining = {partition: offsets for partition, offsets in ranges.items() if offsets}
        self._consumer: Consumer[bytes, bytes] | None = None
        self._read: RangeRead | None = None
        self.coverage = {partition: Coverage(offsets=offsets[:0]) for partition, offsets in self._remaining.items()}

    @property
    def compacted(self) -> set[int]:
        """The partitions in which the reader has found gaps."""
        return {partition for partition, coverage in self.coverage.items() if coverage.is_compacted}

    def chunks(self) -> Iterator[list[RecordBatch]]:
        """Yield lists of batches to decode together. The first ones are small, for statements with a LIMIT."""
        records_max = FIRST_CHUNK_RECORDS
        chunk = []
        records = 0
        size = 0
        for batch in chain.from_iterable(split_batch(whole, CHUNK_BYTES_MAX) for whole in self.batches()):
            chunk.append(batch)
            records += len(batch)
            size += len(batch.values.data)
            if records >= records_max or size >= CHUNK_BYTES_MAX:
                yield chunk
                records_max = min(2 * records_max, CHUNK_RECORDS_MAX)
                chunk = []
                records = 0
                size = 0
        if chunk:
            yield chunk

    def batches(self) -> Iterator[RecordBatch]:
        """Yield the batches of each partition in order. The partitions are interleaved."""
        self._execution.cleanup.callback(self.close)
        self._execution.record_progress(expected=sum(map(len, self._remaining.values())))
        while self._remaining and (fetched := self._execution.request(self._fetch())) is not None:
            yield from self._open(fetched)
        # The garbage collector would run a `finally` in any thread, even while the connection closes.
        self.close()

    def sample(self) -> list[RecordBatch]:
        """Return the first and the last records of the ranges, in an order that does not depend on the fetches."""
        try:
            return self._execution.request(self._sample()) if self._remaining else []
        finally:
            self.close()

    def close(self) -> None:
        consumer = self._consumer
        self._consumer = None
        if consumer is not None:
            self._cluster.portal.run(consumer.close())

    def _open(self, fetched: Fetched) -> Iterator[RecordBatch]:
        partition = fetched.partition.partition
        wanted = self._remaining[partition]
        coverage = self.coverage[partition]
        coverage.is_compacted = coverage.is_compacted or _has_gaps(fetched)
        end = fetched.next_offset
        self._execution.record_progress(read=end - fetched.offset)
        for batch in iter_batches(fetched):
            coverage.offsets = range(wanted.start, batch.next_offset)
            coverage.checksum = crc32(batch.offsets, coverage.checksum)
            yield batch
        coverage.offsets = range(wanted.start, end)
        if end == wanted.stop:
            del self._remaining[partition]

    async def _fetch(self) -> Fetched | None:
        with _reporting_changes(self._snapshot.topic):
            read = self._read or await self._begin()
            return await read.next_fetched()

    async def _begin(self) -> RangeRead:
        consumer = await self._connect(FETCH_BYTES)
        self._read = await begin_ranges(consumer, self._ranges(), self._cluster.timeout_seconds)
        await self._require_same_topic(consumer)
        return self._read

    async def _sample(self) -> list[RecordBatch]:
        with _reporting_changes(self._snapshot.topic):
            consumer = await self._connect(SAMPLE_FETCH_BYTES)
            sample = await read_sample(consumer, self._ranges(), SAMPLE_SIZE)
            await self._require_same_topic(consumer)
            return sample

    async def _connect(self, size: int) -> Consumer[bytes, bytes]:
        arguments = {"fetch_max_bytes": size, "prefetch_bytes": size, **self._cluster.consumer_arguments}
        seconds = self._cluster.timeout_seconds
        arguments["startup_timeout_ms"] = seconds * 1000
        consumer: Consumer[bytes, bytes] = Consumer(**arguments, isolation_level="read_committed")
        try:
            await asyncio.wait_for(consumer.start(), seconds)
        except TimeoutError:
            partitions = ", ".join(map(str, self._ranges()))
            message = f"{partitions} could not be fetched for {seconds:g} s (default_api_timeout_ms)"
            raise KafkaTimeoutError(ErrorCode.REQUEST_TIMED_OUT, message) from None
        self._consumer = consumer
        return consumer

    def _ranges(self) -> dict[TopicPartition, range]:
        topic = self._snapshot.topic
        return {TopicPartition(topic, partition): offsets for partition, offsets in self._remaining.items()}

    async def _require_same_topic(self, consumer: Consumer[bytes, bytes]) -> None:
        if topic_id_of(consumer, self._snapshot.topic) != self._snapshot.topic_id:
            await self._cluster.require_topic(self._snapshot)


@contextmanager
def _reporting_changes(topic: str) -> Iterator[None]:
    try:
        yield
    except (TopicRecreatedError, UnknownTopicError) as error:
        raise TopicChangedError(topic, "it was deleted") from error
    except KafkaError as error:
        if error.code is ErrorCode.OFFSET_OUT_OF_RANGE:
            raise TopicChangedError(topic, "records were deleted before they were read") from error
        raise


def _has_gaps(fetched: Fetched) -> bool:
    """Return True if compaction has removed records from the batches, or whole batches."""
    expected = fetched.offset
    for _, header in iter_headers(fetched.data, partial_tail=True):
        if header.base_offset > expected or header.record_count <= header.last_offset_delta:
            return True
        expected = header.next_offset
    return expected < fetched.next_offset
