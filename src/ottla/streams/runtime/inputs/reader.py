"""The input side of a worker: queues fetched records at their tasks, applies backpressure, and rewinds the consumer."""

import time
from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import Final

from ottla.client import AuthorizationError, Consumer, KafkaError, RecordBatch, TopicPartition, UnknownTopicError
from ottla.client._internal import expire_metadata, set_partition_fetch_bytes
from ottla.streams.errors import TopologyError
from ottla.streams.runtime.health import Health
from ottla.streams.runtime.inputs.partition_watch import PartitionWatch
from ottla.streams.runtime.intake import Intake, input_of
from ottla.streams.runtime.keyed_inputs import KeyedInputs
from ottla.streams.runtime.limits.queues import QueueBudget
from ottla.streams.runtime.settings import Settings
from ottla.streams.runtime.tasks import AssignedTasks

MISSING_SECONDS: Final = 2.0
"""How long a topic may be missing before the application ends: not all brokers know a new one at once."""
PACKED_RECORDS_MIN: Final = 64
"""For a smaller batch, an object for each key and value costs less than packing them."""


class Reader:
    """Feeds the tasks of one worker from its consumer."""

    def __init__(
        self, consumer: Consumer, tasks: AssignedTasks, keyed_inputs: KeyedInputs, health: Health, settings: Settings
    ) -> None:
        self._consumer = consumer
        self._tasks = tasks
        self._keyed_inputs = keyed_inputs
        self._health = health
        self._settings = settings
        self._queue_budget = QueueBudget(settings.queued_bytes_max)
        self._first_offsets: dict[TopicPartition, int] = {}
        """The first consumed offset of each input: where to rewind to if nothing is committed."""
        self._topics_due = inf
        """When to check that all topics are still there."""

    def enqueue(self, batch: RecordBatch) -> None:
        """Queue records at their task. Nothing may be awaited since the poll: the assignment could change."""
        intake = self._tasks.running.get(self._tasks.id_of(batch.topic, batch.partition))
        packed = len(batch) >= PACKED_RECORDS_MIN and intake is not None and intake.task.reads_columns(batch.topic)
        records = input_of(batch, packed=packed)
        self._first_offsets.setdefault(TopicPartition(batch.topic, batch.partition), records.offsets[0])
        self._keyed_inputs.observe(batch.topic, batch.partition, records.keys)
        if intake is not None:
            intake.task.add(records)
            key_schemas = self._health.key_schemas.observe(batch.topic, records.keys, records.headers)
            intake.task.processor_metadata.update(key_schemas)
            if self._health.split_inputs:
                intake.task.processor_metadata.update(self._keyed_inputs.metadata_for([batch.topic]))

    async def regulate(self) -> None:
        """Pause the inputs whose queues are full, and resume those that have room."""
        running = self._tasks.running
        self._size_fetches(running.values())
        denied = self._queue_budget.denied(running.values(), time.monotonic())
        for intake in running.values():
            intake.pause_full(denied)
        resumable = [
            (task_id, intake, partition)
            for task_id, intake in running.items()
            for partition in intake.resumable(denied)
        ]
        ends = await self._consumer.end_offsets([partition for _, _, partition in resumable]) if resumable else {}
        for task_id, intake, partition in resumable:
            if running.get(task_id) is intake:
                intake.resume(partition, ends)

    def _size_fetches(self, intakes: Iterable[Intake]) -> None:
        """Fetch more at a time while a task reads columns: its records take less memory, and each batch more work."""
        is_columnar = any(intake.task.reads_columns(place.topic) for intake in intakes for place in intake.inputs)
        usual_bytes = self._settings.consumer["max_partition_fetch_bytes"]
        set_partition_fetch_bytes(self._consumer, self._settings.columnar_fetch_bytes if is_columnar else usual_bytes)

    async def rewind(self) -> None:
        """Seek the inputs of all tasks to their committed offsets."""
        partitions = self._tasks.inputs(self._tasks.stores)
        committed = await self._consumer.committed(partitions)
        assigned = self._consumer.assignment()
        for partition in partitions:
            known = committed[partition]
            if partition not in assigned:
                continue
            offset = self._first_offsets.get(partition) if known is None else known.offset
            if offset is not None:
                self._consumer.seek({partition: offset})

    def forget(self, partitions: Iterable[TopicPartition]) -> None:
        """Drop what is known about the inputs of tasks that are closed."""
        for partition in partitions:
            self._first_offsets.pop(partition, None)

    async def watch_partitions(self, assigned: Callable[[], Mapping[str, int]]) -> None:
        """Make the consumer notice new partitions. ``assigned`` returns the counts as of the last rebalance."""
        if "metadata_max_age_ms" in self._settings.consumer:
            return
        topics = self._tasks.input_topics

        def observe(counts: Mapping[str, int]) -> None:
            known = assigned()
            if any(counts.get(topic) != known.get(topic) for topic in topics):
                expire_metadata(self._consumer)

        await PartitionWatch.shared(self._settings.admin).follow(topics, observe)

    def schedule_topic_check(self) -> None:
        self._topics_due = time.monotonic() + MISSING_SECONDS

    async def check_topics_if_due(self) -> None:
        """Raise ``TopologyError`` if a topic was deleted. Otherwise the application would wait silently."""
        if time.monotonic() < self._topics_due:
            return
        self._topics_due = inf
        try:
            await self._consumer.partitions()
        except UnknownTopicError as error:
            raise TopologyError(f"an input topic was deleted: {error.message}") from None
        except AuthorizationError:
            raise
        except ConnectionError, KafkaError:
            self.schedule_topic_check()

    def close(self) -> None:
        """Give the memory of the queues back to the other workers of the process."""
        self._queue_budget.release()
