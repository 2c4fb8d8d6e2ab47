"""A running sink. Records are gathered for a moment and put together; then the task says which offsets to commit.
In a backlog, the next batch is converted in a second thread while the task waits for the other system.

Partitions are divided among the tasks by a fixed function, so the sink's consumer group has offsets but no members and
no rebalances (docs/design/connect.md#tasks).

``sink_offsets`` decides what is committed, and ``sink_group`` commits it and keeps it from expiring.

A sink with a ``checkpoint`` writes in three steps: commit how far the batch goes with that checkpoint, put, commit that
it is written. After a kill between the first step and the last, ``recover`` gets the same records again.
"""

import asyncio
import math
from collections.abc import Mapping
from contextlib import AsyncExitStack
from functools import partial
from operator import attrgetter
from typing import Final, cast

from ottla.client import Admin, Consumer, ConsumerRecord, OffsetAndMetadata, Producer, TopicPartition
from ottla.client._internal import skipped_offsets, take_skipped_ranges
from ottla.connect.api.connector import SinkConnector, SinkTask
from ottla.connect.api.records import SinkRecord
from ottla.connect.connectors.changes.errors import TableError
from ottla.connect.tasks.background import BackgroundWrite
from ottla.connect.tasks.contexts import SinkTaskContext
from ottla.connect.tasks.input import TaskInput
from ottla.connect.tasks.offsets import sink_group
from ottla.connect.tasks.output import KafkaTopics
from ottla.connect.tasks.pipeline import Pipeline
from ottla.connect.tasks.run import IDLE_SECONDS, Run, Stopping
from ottla.connect.tasks.sink_group import SinkGroup, Subscription
from ottla.connect.tasks.sink_offsets import Offsets, Recovery
from ottla.connect.tasks.source import send
from ottla.connect.tasks.topic_creation import TopicCreation
from ottla.records.columns import total_size
from ottla.runtime.futures import wait_for
from ottla.runtime.supervisor import Supervisor

GATHER_SECONDS: Final = 0.1
GATHERED_BYTES_MAX: Final = 8 * 1024 * 1024
GATHERED_RECORDS_MAX: Final = 10_000
FLUSH_SECONDS: Final = 1.0
MISSING_SECONDS: Final = 1.0
"""How often to look for topics that do not exist yet."""
TOPICS_SECONDS: Final = 10.0
"""How often to look for new partitions, and for new topics of a pattern."""
CONSUMER_DEFAULTS: Final = {"auto.offset.reset": "earliest", "isolation.level": "read_committed"}
_PARTITION: Final = attrgetter("topic", "partition")


async def run_sink(run: Run) -> None:
    """Work until the run is to stop. Raises what goes wrong."""
    given, connector = run.specification, cast(SinkConnector, run.config.connector)
    group_id = sink_group(given.name, run.clients.consumer)
    consumer = Consumer.from_config(
        {**CONSUMER_DEFAULTS, **run.clients.consumer, "group.id": group_id}, dialect="java", enable_auto_commit=False
    )
    pipeline = Pipeline(run.config, run.policy)
    async with Admin.from_config(run.clients.consumer_admin) as admin, consumer, AsyncExitStack() as stack:
        producer = None
        if run.policy.topic:
            await TopicCreation(run.config, run.clients.admin).ensure([run.policy.topic])
            producer = await stack.enter_async_context(Producer.from_config(run.clients.producer, dialect="java"))
        context = SinkTaskContext(run.config, run.policy, run.clients.admin, given.task, given.task_count)
        context.input = TaskInput(run.config, KafkaTopics(run.clients, run.clients.consumer_admin))
        task = await run.thread.call(lambda: connector.open(run.config.values, context))
        async with run.running(context, partial(_close, task, context)):
            group = SinkGroup(run, admin, consumer, Subscription(run, admin, context))
            await run.owner.take_over_offsets()
            supervisor = Supervisor(log_failure=False)
            try:
                supervisor.spawn(group.keep_offsets(), "keep offsets")
                sink = _Sink(run, group, consumer, task, pipeline, dead_letter_producer=producer)
                await supervisor.run_unless_failed(sink.run())
            finally:
                await supervisor.stop()


def _close(task: SinkTask, context: SinkTaskContext) -> None:
    try:
        task.close()
    finally:
        context.input.release()


class _Sink:
    def __init__(
        self,
        run: Run,
        group: SinkGroup,
        consumer: Consumer,
        task: SinkTask,
        pipeline: Pipeline,
        *,
        dead_letter_producer: Producer | None,
    ) -> None:
        self._run = run
        self._group = group
        self._subscription = group.subscription
        self._offsets = group.offsets
        self._consumer = consumer
        self._task = task
        self._pipeline = pipeline
        self._dead_letter_producer = dead_letter_producer
        self._writing: BackgroundWrite[None] = BackgroundWrite()
        self._flush_at = 0.0

    async def run(self) -> None:
        loop, stopping = asyncio.get_running_loop(), self._run.stopping
        refresh_at = 0.0
        async with self._writing:
            while not stopping.is_set():
                if loop.time() >= refresh_at:
                    await self._writing.finish()
                    known = len(self._offsets.consumed)
                    await self._refresh_partitions()
                    # A snapshot creates its topics one after the other.
                    expects_more = self._subscription.missing or len(self._offsets.consumed) > known
                    refresh_at = loop.time() + (MISSING_SECONDS if expects_more else TOPICS_SECONDS)
                while self._run.recaptures:
                    request = self._run.recaptures.pop(0)
                    self._run.resyncs[request.id].set_result(await self._rebuild(request.table.topic))
                if self._offsets.consumed:
                    await self._next_batch()
                else:
                    await wait_for(stopping, MISSING_SECONDS)
                    # A task without partitions can have other work, such as the rebuild of a table.
                    await self._flush(closing=False)
            await self._writing.finish()
        await self._flush(closing=True)

    async def _rebuild(self, topic: str | None) -> str:
        """Have the task build a topic's table anew, for `ottla connect resync`. Return why it does not."""
        rebuild = getattr(self._task, "rebuild", None)
        refusal = f"the copy of {topic} was not rebuilt, and only gets the rows again"
        if rebuild is None or topic is None:
            return f"{refusal}: this sink rebuilds no tables"
        await self._writing.finish()
        try:
            await self._run.call(lambda: rebuild(topic))
        except TableError as error:
            self._run.policy.warning = f"{refusal}: {error}"
            return self._run.policy.warning
        return ""

    async def _next_batch(self) -> None:
        records, is_full = await self._gather()
        self._run.counts.read += len(records)
        converted = None
        if is_full and self._task.records_max is None:
            converted = await self._run.ahead_thread.call(lambda: self._pipeline.incoming_ahead(records))
        await self._writing.finish()
        positions = self._positions()
        if skipped := skipped_offsets(self._consumer):
            self._run.policy.left_out["deleted before they were read"] = sum(skipped.values())
            await self._tell_missed(positions)
        if positions and not await self._subscription.is_current({partition.topic for partition in positions}):
            # The consumer may have continued a new topic of the same name at the old one's offset.
            await self._refresh_partitions(rewind=True)
        elif converted is None:
            await self._put(records)
            await self._advance(positions)
        else:
            self._writing.start(self._put_converted(converted, _ends(records), positions))

    async def _tell_missed(self, positions: Offsets) -> None:
        # A task need not inherit the defaults of its protocol.
        if (missed := getattr(self._task, "missed", None)) is None:
            return
        for partition, position in positions.items():
            for offsets in take_skipped_ranges(self._consumer, partition, position):
                await self._run.call(partial(missed, partition, offsets))

    async def _put_converted(self, converted: list[SinkRecord], ends: Offsets, positions: Offsets) -> None:
        await self._write(converted, ends)
        await self._advance(positions)

    async def _advance(self, positions: Offsets) -> None:
        loop = asyncio.get_running_loop()
        self._offsets.record_consumed(positions)
        if positions or loop.time() >= self._flush_at:
            await self._flush(closing=False)
            self._flush_at = loop.time() + FLUSH_SECONDS

    async def _gather(self) -> "tuple[list[ConsumerRecord[bytes, bytes]], bool]":
        """Return the next records, and whether they fill a batch."""
        loop, records, size, is_full = asyncio.get_running_loop(), [], 0, False
        batches = await self._consumer.poll(2 * IDLE_SECONDS)
        deadline = loop.time() + GATHER_SECONDS
        while batches:
            for batch in batches:
                records += batch.records
                size += total_size(batch.values)
            is_full = size >= GATHERED_BYTES_MAX or len(records) >= GATHERED_RECORDS_MAX
            if is_full or loop.time() >= deadline:
                break
            batches = await self._consumer.poll(max(0.0, deadline - loop.time()))
        return _in_order(records), is_full

    def _positions(self) -> Offsets:
        """Return the consumer's positions in the partitions in which it has moved."""
        positions = {partition: self._consumer.position(partition) for partition in self._offsets.consumed}
        return self._offsets.moved(positions)

    async def _put(self, records: "list[ConsumerRecord[bytes, bytes]]") -> None:
        while records:
            offered = records[: self._task.records_max]
            converted, count = await self._convert(offered)
            await self._write(converted, _ends(records[:count]))
            records = records[count:]
            if records:
                # If the conversion has stopped short, the next record fails the task.
                stops = self._run.stopping.is_set()
                await self._flush(closing=stops or count < len(offered))
                if stops:
                    raise Stopping

    async def _convert(self, records: "list[ConsumerRecord[bytes, bytes]]") -> tuple[list[SinkRecord], int]:
        return await self._run.convert(lambda: self._pipeline.incoming(records))

    async def _write(self, records: list[SinkRecord], ends: Offsets) -> None:
        if records:
            checkpoint = await self._run.call(self._task.checkpoint)
            await self._group.commit(self._offsets.decide_checkpoint(checkpoint, ends))
            await self._run.call(lambda: self._task.put(records), repeats_reports=True)
            self._run.counts.written += len(records)
        self._offsets.record_consumed(ends)
        self._run.topics.update(partition.topic for partition in ends)

    async def _flush(self, *, closing: bool) -> None:
        """Commit what the task has made durable, after its dead letters."""
        consumed = dict(self._offsets.consumed)
        durable = await self._run.call(lambda: self._task.flush(dict(consumed), closing=closing))
        if self._dead_letter_producer is not None:
            receipts = [
                await send(self._dead_letter_producer, letter) for letter in self._run.policy.take_dead_letters()
            ]
            for receipt in receipts:
                await receipt
        self._offsets.record_flush(consumed, durable)
        if commit := self._offsets.decide_commit():
            await self._group.commit(commit)
            self._run.record_commit()

    async def _refresh_partitions(self, *, rewind: bool = False) -> None:
        """Read all partitions that this task has now. With ``rewind``, read again what was not put."""
        partitions, recreated = await self._subscription.refresh()
        self._run.reason = self._subscription.missing
        known = self._offsets.consumed.keys()
        kept = {partition for partition in partitions & known if partition.topic not in recreated}
        if kept == partitions == known and not rewind:
            return
        self._offsets.retain(kept)
        if new := partitions - kept:
            await self._take_on(new, recreated)
        await self._consumer.assign(dict(self._offsets.consumed))

    async def _take_on(self, partitions: set[TopicPartition], recreated: set[str]) -> None:
        stored = await self._group.load({partition for partition in partitions if partition.topic not in recreated})
        starts = {partition: offset.offset for partition, offset in stored.items()}
        starts |= await self._reset_offsets(partitions - stored.keys(), recreated)
        chosen = await self._run.call(lambda: self._task.assigned(dict(starts)))
        self._offsets.record_start(starts, chosen)
        if (recovery := self._offsets.recovery(partitions)) is not None:
            await self._recover(recovery)

    async def _reset_offsets(self, partitions: set[TopicPartition], recreated: set[str]) -> Offsets:
        """Return where to begin in partitions without a committed offset, as ``auto.offset.reset`` says."""
        policy = self._reset_policy()
        at_end = {partition for partition in partitions if policy != "earliest" and partition.topic not in recreated}
        starts = await self._consumer.start_offsets(partitions - at_end) if partitions - at_end else {}
        if at_end:
            starts |= (ends := await self._consumer.end_offsets(at_end))
            # Without this commit a restart would skip the records that arrive until then.
            await self._group.commit({partition: OffsetAndMetadata(end) for partition, end in ends.items()})
        return starts

    async def _recover(self, recovery: Recovery) -> None:
        """Read the records again that an earlier run has begun to write, and have the task write those missing."""
        log_ends = await self._consumer.end_offsets(recovery.ends)
        ends = {partition: min(end, log_ends[partition]) for partition, end in recovery.ends.items()}
        ranges = {partition: range(self._offsets.consumed[partition], end) for partition, end in ends.items()}
        # After a stop, the next run recovers.
        records = await self._run.unless_stopping(self._read(ranges))
        converted, count = await self._convert(records := _in_order(records))
        if count < len(records):
            await self._convert(records[count:])  # Raises: the configuration has changed since.
        await self._run.call(lambda: self._task.recover(recovery.checkpoint, converted), repeats_reports=True)
        self._offsets.record_consumed(ends)
        await self._flush(closing=False)

    async def _read(self, ranges: Mapping[TopicPartition, range]) -> "list[ConsumerRecord[bytes, bytes]]":
        """Like the task's ordinary reading, this outlasts any outage of a leader."""
        skip_deleted = self._reset_policy() not in ("none", "error")
        batches = self._consumer.read_ranges(ranges, stall_seconds=math.inf, skip_deleted=skip_deleted)
        return [record async for batch in batches for record in batch]

    def _reset_policy(self) -> str:
        return str((CONSUMER_DEFAULTS | dict(self._run.clients.consumer))["auto.offset.reset"]).strip().lower()


def _in_order(records: "list[ConsumerRecord[bytes, bytes]]") -> "list[ConsumerRecord[bytes, bytes]]":
    """Sort records by partition: the order in which they are fetched again after a kill must not matter."""
    return sorted(records, key=_PARTITION)


def _ends(records: "list[ConsumerRecord[bytes, bytes]]") -> Offsets:
    last_offsets = {(record.topic, record.partition): record.offset for record in records}
    return {TopicPartition(*partition): offset + 1 for partition, offset in last_offsets.items()}
