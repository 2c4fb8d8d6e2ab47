"""Push queries, and pull queries that read topics: a consumer without a group that feeds a ``TransientRun``.

Tables are always read from their beginning. What they yield up to the present is shown only to a client that has asked
for the earliest offset.
"""

import asyncio
import time
from bisect import bisect_left
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import AsyncExitStack
from typing import Final, Literal

from ottla.client import Consumer, KafkaError, RecordBatch, TopicPartition
from ottla.runtime.backoff import Backoff
from ottla.services.errors import is_retriable
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster, fetch_schemas
from ottla.sql.execution.processing_log import ProcessingLog
from ottla.sql.execution.transient_run import Change, TransientRun
from ottla.sql.operators.environment import Environment
from ottla.sql.plan.steps import Plan
from ottla.streams.runtime.intake import CONFIRMATION_SECONDS, input_of
from ottla.streams.runtime.limits.steps import StepPlanner

POLL_SECONDS: Final = 1.0
STEP_RECORDS: Final = 1024
"""Records that are processed before their results are sent."""
SLICE_SECONDS: Final = 0.01
"""How long a query should compute without a pause for the other jobs of its process."""
OUTAGE_SECONDS: Final = 30.0
"""How long a query waits for an unavailable schema registry before it reports the cause to its client."""
PREFETCH_BYTES: Final = 4 * 1024 * 1024
QUEUED_BYTES_MAX: Final = 1024 * 1024
"""A partition is paused while more of it waits for the older records of another."""

Start = Literal["earliest", "latest", "snapshot"]
"""A snapshot is read from the earliest offsets, and ends at those that were the latest when it began."""


class PushQuery:
    """One push query. ``open`` it, read ``changes``, ``close`` it."""

    def __init__(
        self,
        plan: Plan,
        start: Start,
        cluster: Cluster,
        log: ProcessingLog,
        timestamp_ahead_ms: int,
        *,
        query_outputs: Collection[str] = (),
    ) -> None:
        self._sources = plan.sources
        self._start = start
        self._cluster = cluster
        self._run = TransientRun(
            plan,
            Environment(schemas=cluster.schemas, on_error=log.expression_failed, on_warning=log.warn),
            log.record_skipped,
            on_dropped=log.records_dropped,
            timestamp_ahead_ms=timestamp_ahead_ms,
            query_outputs=query_outputs,
        )
        self._log = log
        self._slices = StepPlanner(concurrency=1, deadline_seconds=None)
        self._stack = AsyncExitStack()
        self._stack.callback(self._run.close)
        self._consumer: Consumer
        self._ends: dict[TopicPartition, int] = {}
        """The end offsets when the query was opened."""

    async def open(self) -> None:
        """Choose where to begin: what is written after this is seen. Raises ``SqlError``."""
        topics = await self._cluster.find_topics(*(source.topic for source in self._sources))
        for source in self._sources:
            if source.topic not in topics:
                raise SqlError(f"topic {source.topic!r} does not exist")
        self._run.partition_counts = {name: len(topic.partitions) for name, topic in topics.items()}
        kinds = {
            TopicPartition(source.topic, number): source.kind
            for source in self._sources
            for number in topics[source.topic].partitions
        }
        consumer = Consumer.from_config(
            self._cluster.settings.clients,
            dialect="java",
            isolation_level="read_committed",
            prefetch_bytes=PREFETCH_BYTES,
        )
        self._consumer = await self._stack.enter_async_context(consumer)
        offsets, self._ends = dict(await consumer.start_offsets(kinds)), dict(await consumer.end_offsets(kinds))
        if self._start == "latest":
            offsets |= {partition: self._ends[partition] for partition, kind in kinds.items() if kind == "STREAM"}
        await consumer.assign(offsets)

    async def close(self) -> None:
        """Disconnect, and delete the state."""
        await self._stack.aclose()

    async def changes(self) -> AsyncIterator[list[Change]]:
        """Yield the results as they are produced; an empty list if there were none for a while."""
        if self._start != "earliest":
            while self._behind():
                async for changes in self._read(self._ends):
                    yield changes if self._start == "snapshot" else []
            self._consumer.seek(self._ends)
        for changes in self._run.finish():
            yield changes
        while self._start != "snapshot":
            async for changes in self._read({}):
                yield changes

    def _behind(self) -> set[TopicPartition]:
        return {partition for partition, end in self._ends.items() if self._consumer.position(partition) < end}

    async def _read(self, bounds: Mapping[TopicPartition, int]) -> AsyncIterator[list[Change]]:
        """Poll once, and process what can be. With ``bounds``, later records are left out."""
        consumer, wanted = self._consumer, self._behind() if bounds else self._ends
        for partition in self._ends:
            # Tombstones wait for the record behind them, which must be fetched however many they are.
            has_room = self._run.queued_bytes(partition) < QUEUED_BYTES_MAX or not self._run.has_next(partition)
            (consumer.resume if has_room and partition in wanted else consumer.pause)(partition)
        for batch in filter(len, await consumer.poll(POLL_SECONDS)):
            await self._fetch_schemas(batch)
            partition, records = TopicPartition(batch.topic, batch.partition), input_of(batch)
            self._run.add(
                partition, records.part(0, bisect_left(records.offsets, bounds[partition])) if bounds else records
            )
        lagging = self._behind() | {partition for partition in self._ends if not bounds and consumer.lag(partition) > 0}
        while await self._process(lagging):
            yield self._take()
        if not bounds and self._run.observes_idleness:
            self._run.advance(is_fetched=not lagging and await self._is_fetched())
        yield self._take()

    async def _process(self, lagging: Collection[TopicPartition]) -> bool:
        """Process up to ``STEP_RECORDS``, in slices that follow the query's speed. Return True if more are ready."""
        run = self._run
        end = run.processed + STEP_RECORDS
        while (before := run.processed) < end:
            began = time.monotonic()
            has_more = run.process(min(end - before, self._slices.plan(began).records_max), lagging)
            seconds = time.monotonic() - began
            self._slices.observe(run.processed - before, seconds, SLICE_SECONDS)
            if not has_more:
                return False
            # One record can exceed a slice. Other jobs need hundreds of turns to start, so they then get more than one.
            await asyncio.sleep(max(0.0, seconds - SLICE_SECONDS) / 4)
        return True

    async def _is_fetched(self) -> bool:
        """Ask the brokers whether all records are read: during an outage, the consumer's lag stays 0."""
        try:
            async with asyncio.timeout(CONFIRMATION_SECONDS):
                ends = await self._consumer.end_offsets(self._ends)
        except OSError, KafkaError:
            return False
        return all(self._consumer.position(partition) >= end for partition, end in ends.items())

    def _take(self) -> list[Change]:
        changes = self._run.take()
        self._log.timestamps_replaced(self._run.future.replaced)
        return changes

    async def _fetch_schemas(self, batch: RecordBatch) -> None:
        """Fetch the schemas of a batch. Raises ``SqlError`` for a permanent error, and for an outage that lasts."""
        backoff, deadline = Backoff(0.25, 5.0), time.monotonic() + OUTAGE_SECONDS
        while True:
            try:
                return await fetch_schemas(batch, self._sources, self._cluster.schemas)
            except SqlError as error:
                if not is_retriable(error) or time.monotonic() >= deadline:
                    raise
            await asyncio.sleep(backoff.next_seconds())
