"""A running source. Its records, dead letters and offsets are written in one transaction (KIP-618), so after a crash it
resumes after the last record that consumers see.

The next batch is polled and converted while the previous one is being committed.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from time import time_ns
from typing import Any, Final, Protocol, cast, runtime_checkable

from msgspec import Struct

from ottla.client import Admin, Producer, ProducerRecord, Receipt
from ottla.connect.api.connector import SourceConnector, SourceTask
from ottla.connect.api.connector_settings import TRANSACTION_BOUNDARY, TRANSACTION_BOUNDARY_INTERVAL_MS
from ottla.connect.api.errors import PermanentError
from ottla.connect.api.records import SourceOffset, SourcePartition, SourceRecord
from ottla.connect.tasks.background import BackgroundWrite
from ottla.connect.tasks.contexts import OffsetUpdates, SourceTaskContext
from ottla.connect.tasks.messages import RECAPTURE_PARTITION, Recapture
from ottla.connect.tasks.offsets import offset_record, transactional_id
from ottla.connect.tasks.offsets_topic import OffsetsTopic, own_offsets_topic
from ottla.connect.tasks.output import KafkaTopics, TaskOutput
from ottla.connect.tasks.pipeline import Outgoing, Pipeline
from ottla.connect.tasks.run import IDLE_SECONDS, Run
from ottla.connect.tasks.topic_creation import TopicCreation
from ottla.runtime.futures import wait_for

TRANSACTION_MS: Final = 30_000
"""How long writing a batch may take. After a kill other connectors that start wait as long, unless this one starts
again."""
COLUMN_RECORDS_MIN: Final = 16
"""Fewer successive records with the same partition and headers are quicker to send one by one."""


def producer_settings(given: Mapping[str, Any], open_ms: int = 0) -> dict[str, Any]:
    """Return the settings of a source's producer, which keeps a transaction open for ``open_ms``.

    Timeouts that are not set fit those that are.
    """
    delivery_ms = int(given.get("delivery.timeout.ms", max(TRANSACTION_MS, int(given.get("request.timeout.ms", 0)))))
    timeouts = {
        "transaction.timeout.ms": TRANSACTION_MS + open_ms,
        "delivery.timeout.ms": delivery_ms,
        "request.timeout.ms": min(TRANSACTION_MS, delivery_ms) // 2,
    }
    return timeouts | dict(given)


async def run_source(run: Run) -> None:
    """Work until the run is to stop. Raises what goes wrong."""
    given, values = run.specification, run.config.values
    connector = cast(SourceConnector, run.config.connector)
    open_ms = values[TRANSACTION_BOUNDARY_INTERVAL_MS] if values[TRANSACTION_BOUNDARY] == "interval" else 0
    producer = Producer.from_config(
        producer_settings(run.clients.producer, open_ms),
        dialect="java",
        transactional_id=transactional_id(given.group_id, given.name, given.task),
    )
    pipeline = Pipeline(run.config, run.policy)
    await _check_cluster(run)
    await run.owner.fence_earlier_tasks()
    # From its start on, no other process can write for this task.
    async with producer:
        context = SourceTaskContext(run.config, run.policy, run.clients.admin, given.task, given.task_count)
        context.output = TaskOutput(pipeline, KafkaTopics(run.clients))
        context.restore(await _stored_offsets(run))
        task = await run.thread.call(lambda: connector.open(values, context))
        async with run.running(context, lambda: _close(task, context)):
            await _Source(run, task, context, pipeline, _Transactions(run, producer, task)).run()


async def _stored_offsets(run: Run) -> list[tuple[SourcePartition, SourceOffset]]:
    given = run.specification
    workers = await run.owner.source_offsets()
    name = own_offsets_topic(run.config.values, given.offsets_topic)
    if name is None:
        return workers
    topic = OffsetsTopic(name, run.clients)
    await topic.create(given.offsets_replicas_max)
    # The transaction of another connector that was killed stays open until its timeout, however long that is.
    entries = await topic.read(given.name, settled=True, stall_seconds=math.inf)
    own = [(entry["partition"], entry["offset"]) for entry in entries]
    # A kill after a commit leaves the copy behind. Another task might be writing newer copies right now.
    if given.task_count == 1:
        await run.owner.copy_offsets([offset_record(given.name, *pair) for pair in own if pair not in workers])
    return [*workers, *own]


def _close(task: SourceTask, context: SourceTaskContext) -> None:
    try:
        task.close()
    finally:
        context.output.topics.release()


async def _check_cluster(run: Run) -> None:
    """Reject a producer for another cluster: the worker would never see the offsets in its transactions."""
    both = [
        {key: value for key, value in settings.items() if key.startswith(("bootstrap.", "security.", "sasl.", "ssl."))}
        for settings in (run.clients.producer, run.specification.clients.producer)
    ]
    if both[0].get("bootstrap.servers") == both[1].get("bootstrap.servers"):
        return
    async with Admin.from_config(both[0]) as overridden, Admin.from_config(both[1]) as own:
        if (await overridden.describe_cluster()).cluster_id != (await own.describe_cluster()).cluster_id:
            raise PermanentError("producer.override.bootstrap.servers: a source writes only to the worker's cluster")


@runtime_checkable
class _Recapturing(Protocol):
    """A change-capture task, which can read rows again for `ottla connect verify --repair`."""

    def recapture(self, namespace: str, table: str, *, only_differences: bool) -> None: ...


class _Batch(Struct, frozen=True, kw_only=True):
    """The result of one poll."""

    records: list[Outgoing]
    dead_letters: list[ProducerRecord]
    offsets: OffsetUpdates
    ends_transaction: bool
    is_flush: bool
    """The task waits for the commit of all its records."""
    written: int
    """The number of the task's records up to the end of this batch."""

    def __bool__(self) -> bool:
        return bool(self.records or self.dead_letters or self.offsets)


class _Commit(Struct):
    """What a transaction holds."""

    offsets: OffsetUpdates = {}
    receipts: list[tuple[SourceRecord, Receipt]] = []
    written: int = 0
    """That of its last batch."""


class _Source:
    def __init__(
        self, run: Run, task: SourceTask, context: SourceTaskContext, pipeline: Pipeline, transactions: "_Transactions"
    ) -> None:
        self._run, self._task, self._context = run, task, context
        self._pipeline, self._transactions = pipeline, transactions
        self._writing: BackgroundWrite[_Commit | None] = BackgroundWrite()

    async def run(self) -> None:
        loop, stopping = asyncio.get_running_loop(), self._run.stopping
        async with self._writing:
            while not stopping.is_set():
                if await self._pause_for_quota():
                    continue
                idle_until = loop.time() + IDLE_SECONDS
                batch = await self._poll()
                await self._finish_write()
                if batch or self._transactions.is_due(batch):
                    self._writing.start(self._transactions.write(batch))
                elif not batch.is_flush and (seconds := idle_until - loop.time()) > 0:
                    await wait_for(stopping, seconds)
            await self._finish_write()
            self._writing.start(self._transactions.finish())
            await self._finish_write()

    async def _pause_for_quota(self) -> bool:
        """Pause for a moment if the author's quota is used up, and return True if so.

        An open transaction could time out, so it is committed first. One that only the connector may end is continued.
        """
        meter = self._run.meter
        if meter is None or not (seconds := await meter.pause_seconds()):
            return False
        await self._finish_write()
        if self._transactions.waits_for_connector:
            return False
        self._writing.start(self._transactions.finish())
        await self._finish_write()
        await self._run.call(self._task.keep_alive)
        await wait_for(self._run.stopping, seconds)
        return True

    def _recapture(self, request: Recapture) -> None:
        """Pass a repair to the task. Its id is committed with the next poll, and so with the task's note of it."""
        if isinstance(self._task, _Recapturing):
            table = request.table
            self._task.recapture(table.namespace, table.name, only_differences=table.only_differences)
            self._context.advance(RECAPTURE_PARTITION, {"id": request.id})

    async def _poll(self) -> _Batch:
        while self._run.recaptures:
            await self._run.call(partial(self._recapture, self._run.recaptures.pop(0)))
        polled = await self._run.call(self._task.poll)
        self._run.counts.read += len(polled)
        offsets, ends_transaction = self._context.end_poll(polled)
        records = await self._run.convert(lambda: self._pipeline.outgoing(polled)) if polled else []
        dead_letters = self._run.policy.take_dead_letters()
        output = self._context.output
        output.written += len(records)
        return _Batch(
            records=records,
            dead_letters=dead_letters,
            offsets=offsets,
            ends_transaction=ends_transaction,
            is_flush=output.take_flush(),
            written=output.written,
        )

    async def _finish_write(self) -> None:
        """Wait for the write in flight, and tell the task what it has committed."""
        if self._writing.pending is None:
            return
        await self._run.wait_for_kafka(self._writing.pending, lambda: self._run.call(self._task.keep_alive))
        if (commit := await self._writing.finish()) is not None:
            self._context.output.committed = commit.written
            if commit.receipts:
                written = [(record, receipt.result()) for record, receipt in commit.receipts]
                await self._run.call(lambda: self._task.acknowledged(written))
            offsets = [(partition, offset) for partition, offset in commit.offsets.values() if offset is not None]
            await self._run.call(lambda: self._task.committed(offsets))


class _Transactions:
    """Writes batches, and ends transactions where ``transaction.boundary`` says."""

    def __init__(self, run: Run, producer: Producer, task: SourceTask) -> None:
        self._run, self._producer = run, producer
        self._boundary: str = run.config.values[TRANSACTION_BOUNDARY]
        self._creation = TopicCreation(run.config, run.clients.admin)
        self._keeps_receipts = getattr(type(task), "acknowledged", None) not in (None, SourceTask.acknowledged)
        self._open: _Commit | None = None
        self._deadline = 0.0

    @property
    def waits_for_connector(self) -> bool:
        return self._open is not None and self._boundary == "connector"

    def is_due(self, batch: _Batch) -> bool:
        """Return True if a transaction is open, and ends with this batch."""
        if self._open is None:
            return False
        if batch.is_flush:
            return True
        if self._boundary == "connector":
            return batch.ends_transaction
        return self._boundary == "poll" or asyncio.get_running_loop().time() >= self._deadline

    async def write(self, batch: _Batch) -> _Commit | None:
        """Write a batch. Return what was committed, if the transaction has ended."""
        by_topic: defaultdict[str, list[ProducerRecord]] = defaultdict(list)
        for outgoing in batch.records:
            by_topic[outgoing.serialized.topic].append(outgoing.serialized)
        self._run.topics.update(by_topic)
        await self._creation.ensure_for(batch.records)
        await self._creation.ensure(record.topic for record in batch.dead_letters[:1])
        if self._open is None:
            await self._producer.begin_transaction()
            self._open = _Commit()
            interval_ms = self._run.config.values[TRANSACTION_BOUNDARY_INTERVAL_MS]
            self._deadline = asyncio.get_running_loop().time() + interval_ms / 1000
        if self._keeps_receipts:
            for outgoing in batch.records:
                self._open.receipts.append((outgoing.record, await send(self._producer, outgoing.serialized)))
        else:
            for topic, records in by_topic.items():
                await self._send_all(topic, records)
        for record in batch.dead_letters:
            await send(self._producer, record)
        self._run.counts.written += len(batch.records)
        self._open.offsets.update(batch.offsets)
        self._open.written = batch.written
        return await self._commit(self._open) if self.is_due(batch) else None

    async def finish(self) -> _Commit | None:
        """End the open transaction before a stop or a pause. One that the connector has not completed is aborted."""
        if self._open is None:
            return None
        if self._boundary == "interval":
            return await self._commit(self._open)
        await self._producer.abort_transaction()
        return None

    async def _send_all(self, topic: str, records: Sequence[ProducerRecord]) -> None:
        now_ms = time_ns() // 1_000_000
        for (partition, headers), group in groupby(records, attrgetter("partition", "headers")):
            if len(alike := list(group)) < COLUMN_RECORDS_MIN:
                for record in alike:
                    await send(self._producer, record)
                continue
            timestamps = [now_ms if record.timestamp_ms is None else record.timestamp_ms for record in alike]
            keys, values = [record.key for record in alike], [record.value for record in alike]
            await self._producer.send_columns(topic, keys, values, timestamps, partition=partition, headers=headers)

    async def _commit(self, commit: _Commit) -> _Commit:
        given = self._run.specification
        own_topic = own_offsets_topic(self._run.config.values, given.offsets_topic)
        records = [offset_record(given.name, partition, offset) for partition, offset in commit.offsets.values()]
        for record in records:
            await self._producer.send_soon(own_topic or given.offsets_topic, record.value, key=record.key)
        if own_topic is not None:
            await self._run.owner.copy_offsets([record for record in records if record.value is None])
        await self._producer.commit_transaction()
        self._run.record_commit()
        self._open = None
        if own_topic is not None:
            await self._run.owner.copy_offsets([record for record in records if record.value is not None])
        return commit


async def send(producer: Producer, record: ProducerRecord) -> Receipt:
    """Queue a record."""
    return await producer.send_soon(
        record.topic,
        record.value,
        key=record.key,
        partition=record.partition,
        headers=record.headers,
        timestamp_ms=record.timestamp_ms,
    )
