"""The tasks that are assigned to one worker. Each is restored first; then it runs until it is revoked or rewound."""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from threading import Lock
from typing import Final
from weakref import WeakSet

from ottla.client import Consumer, OffsetAndMetadata, TopicPartition
from ottla.client._internal import take_skipped_ranges
from ottla.operations.applications.loss_counts import DELETED
from ottla.runtime.logging import get_logger
from ottla.streams.errors import RecordError
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.event_time.outputs import initial_flags
from ottla.streams.event_time.reorder import without_moved_cursors
from ottla.streams.operators.context import Operator
from ottla.streams.partitioning import handover
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.assignor import TaskId
from ottla.streams.runtime.compatibility.check import StateCheck
from ottla.streams.runtime.compatibility.shapes import without_shapes
from ottla.streams.runtime.intake import Intake
from ottla.streams.runtime.keyed_inputs import KeyedInputs
from ottla.streams.runtime.processing import Processing
from ottla.streams.runtime.restorer import Restorer
from ottla.streams.runtime.settings import Program, Settings
from ottla.streams.runtime.standbys import Standbys
from ottla.streams.runtime.writer import ProducerPartitioning
from ottla.streams.stores import Store
from ottla.streams.stores.history import recover_histories
from ottla.streams.task import Task, refuse, wall_clock_ms
from ottla.streams.timestamps import FutureTimestamps

log = get_logger(__name__)

FLUSH_SECONDS_MAX: Final = 5.0
"""How long the batches of sinks may be expected to delay a commit, besides the slowest one."""

_STORES_OF_PROCESS: Final[WeakSet[Store]] = WeakSet()
"""The stores of all applications in this process, whose write buffers share one budget."""
_SINKS_OF_PROCESS: Final[WeakSet[Operator]] = WeakSet()
"""The batch sinks of all applications in this process, whose batches count towards that budget."""
_LOCK: Final = Lock()


class AssignedTasks:
    """The stores of each assigned task, and the tasks that run."""

    def __init__(
        self,
        app: Program,
        settings: Settings,
        consumer: Consumer,
        *,
        restorer: Restorer,
        processing: Processing,
        standbys: Standbys,
        keyed_inputs: KeyedInputs,
    ) -> None:
        self.stores: dict[TaskId, dict[str, Store]] = {}
        self.running: dict[TaskId, Intake] = {}
        """The tasks whose state is restored."""
        self.global_stores: dict[str, Store] = {}
        self.cluster_topics: Collection[str] = ()
        """The topics that existed when the worker started."""
        self._app = app
        self._settings = settings
        self._consumer = consumer
        self._restorer = restorer
        self._processing = processing
        self._standbys = standbys
        self._keyed_inputs = keyed_inputs
        self._origins = app.topology.origins()
        self._parts = app.topology.split()
        self.ordering = Ordering(self._parts)
        self.partitioning = ProducerPartitioning(settings.producer)
        self._part_of = {topic: part.number for part in self._parts for topic in part.topics}
        self._repartitions = app.topology.repartition_topics()
        self._stopped: list[Task] = []
        """Tasks whose operators are still to be closed."""

    @property
    def input_topics(self) -> Collection[str]:
        """The topics that the tasks read, except the repartition topics."""
        return self._part_of.keys() - self._repartitions

    def id_of(self, topic: str, partition: int) -> TaskId:
        return self._part_of[topic], partition

    def inputs(self, task_ids: Iterable[TaskId]) -> list[TopicPartition]:
        """Return the partitions that tasks read, of those that are assigned."""
        assigned = self._consumer.assignment()
        inputs = [TopicPartition(topic, number) for part, number in task_ids for topic in self._parts[part].topics]
        return [partition for partition in inputs if partition in assigned]

    def needs_early_commit(self) -> bool:
        """Return True if the buffers of this process exceed their budget, and a commit of these tasks helps.

        Also if the next commit would take too long to deliver the batches of their sinks.
        """
        seconds = [
            sink.flush_seconds for intake in self.running.values() for sink in intake.task.sinks if sink.held_bytes
        ]
        if sum(seconds) - max(seconds, default=0) > FLUSH_SECONDS_MAX:
            return True
        holds_changes = any(store.buffered_bytes for stores in self.stores.values() for store in stores.values())
        return (holds_changes or bool(seconds)) and _buffered_bytes_of_process() > self._settings.cache_bytes_max

    def count_deleted_input(self) -> None:
        """Count the deleted offsets that a commit passes. A task's next owner would find the later ones again."""
        for intake in self.running.values():
            for partition, position in intake.positions().items():
                for skipped in take_skipped_ranges(self._consumer, partition, position):
                    intake.task.loss_ledger.add(partition.topic, DELETED, len(skipped), skipped.start)

    def assign(self, partitions: Collection[TopicPartition]) -> None:
        """Begin to restore the tasks of new partitions. A running task may gain one if its topic has grown."""
        for partition in partitions:
            task_id = self.id_of(partition.topic, partition.partition)
            if task_id not in self.stores:
                self._restore(task_id, self._standbys.take(task_id))
            elif (intake := self.running.get(task_id)) is None:
                self._consumer.pause(partition)
            elif partition not in intake.inputs:
                self._consumer.pause(partition)
                intake.add(partition)

    def rewind(self) -> None:
        """Drop all tasks with their uncommitted changes, and restore them again."""
        for task_id, stores in self.stores.items():
            self._stop(task_id)
            self._restore(task_id, {name: Store(store.spec, store.backend) for name, store in stores.items()})

    async def start_restored(self) -> list[TopicPartition]:
        """Let the tasks run whose state is up to date. Return their inputs."""
        await self._close_stopped()
        restored = [task_id for task_id in self.stores if task_id not in self.running and not self._restores(task_id)]
        if not restored:
            return []
        committed = await self._consumer.committed(self.inputs(restored))
        for task_id in restored:
            await self._start(task_id, committed)
        log.info("tasks", app=self._app.name, running=sorted(self.running))
        return list(committed)

    async def close(self, task_ids: Collection[TaskId]) -> None:
        """Give tasks up, without a commit."""
        closed = {task_id: self.stores.pop(task_id) for task_id in task_ids if task_id in self.stores}
        for task_id, stores in closed.items():
            self._stop(task_id)
            for name in stores:
                self._restorer.drop(self._changelog(name, task_id))
        try:
            await self._close_stopped()
        finally:
            for task_id, stores in closed.items():
                self._standbys.give_back(task_id, stores)

    def abandon(self) -> None:
        """Forget all tasks without closing their stores, which a function that does not return may still use."""
        self.stores.clear()
        self.running.clear()
        self._stopped.clear()

    def _restore(self, task_id: TaskId, stores: dict[str, Store]) -> None:
        self.stores[task_id] = stores
        with _LOCK:
            _STORES_OF_PROCESS.update(stores.values())
        inputs = self.inputs([task_id])
        if inputs:  # ``pause`` without arguments would pause all partitions.
            self._consumer.pause(*inputs)
        self._restorer.add({self._changelog(name, task_id): store for name, store in stores.items()}, inputs)

    def _restores(self, task_id: TaskId) -> bool:
        return any(self._restorer.follows(self._changelog(name, task_id)) for name in self.stores[task_id])

    async def _start(self, task_id: TaskId, committed: Mapping[TopicPartition, OffsetAndMetadata | None]) -> None:
        offsets = {
            place.topic: found for place in self.inputs([task_id]) if (found := committed.get(place)) is not None
        }
        metadata = {topic: found.metadata for topic, found in offsets.items()}
        self._check_state(task_id, offsets)
        processor_metadata = without_moved_cursors(
            without_shapes(checkpoints.decode_task_metadata(metadata)),
            {topic: found.offset for topic, found in offsets.items()},
        )
        processor_metadata = await self._handed_over(task_id, offsets.keys(), processor_metadata)
        processor_metadata = await self._recovered(task_id, offsets, processor_metadata)
        self._keyed_inputs.on_task_started(processor_metadata)
        ordering = self.ordering.for_start(self._parts[task_id[0]], processor_metadata)
        # A seek may leave offsets without metadata. Only from offset 0 is everything written again, in order.
        has_progress = any(found.offset or found.metadata for found in offsets.values())
        resumes = has_progress or any(store.backend.offset for store in self.stores[task_id].values())
        processor_metadata |= initial_flags(ordering, processor_metadata, resumes=resumes)
        make_task = partial(
            Task,
            self._parts[task_id[0]],
            task_id[1],
            self.stores[task_id],
            global_stores=self.global_stores,
            failed=error_policy(self._app),
            dead_letter_topic=self._app.dead_letter_topic,
            on_dropped=self._app.on_dropped,
            late_topic=self._app.late_topic,
            processor_metadata=processor_metadata,
            wait=self._processing.wait,
            future=FutureTimestamps(
                self._settings.timestamp_ahead_ms_max, wall_clock_ms, self.ordering.windowed_topics
            ),
            ordering=ordering,
            partitioning=self.partitioning,
            splits_work=True,
        )
        task = await self._processing.call(make_task)
        with _LOCK:
            _SINKS_OF_PROCESS.update(task.sinks)
        inputs = self.inputs([task_id])
        if self._settings.consumer["auto_offset_reset"] != "earliest":
            # It must not skip records that an earlier sub-topology has processed.
            for partition in inputs:
                if partition.topic in self._repartitions and committed.get(partition) is None:
                    self._consumer.seek_to_start(partition)
        self.running[task_id] = Intake(task, inputs, self._consumer, self._settings.max_task_idle_ms)

    async def _handed_over(
        self, task_id: TaskId, committed_topics: Collection[str], processor_metadata: dict[str, int]
    ) -> dict[str, int]:
        """Return a task's processor metadata, also if it was committed before its inputs were repartitioned."""
        topics = self._parts[task_id[0]].topics
        if topics[0] in self._origins.values():
            return handover.for_forwarding_task(processor_metadata)
        origins = [self._origins[topic] for topic in topics if topic in self._origins and topic not in committed_topics]
        if origins:
            committed = await self._consumer.committed([TopicPartition(topic, task_id[1]) for topic in origins])
            for offset in filter(None, committed.values()):
                entries = without_shapes(checkpoints.decode_processor_metadata([offset.metadata]))
                for name, value in handover.for_stateful_task(entries).items():
                    processor_metadata[name] = max(value, processor_metadata.get(name, value))
        return processor_metadata | self._keyed_inputs.metadata_for(topics)

    async def _recovered(
        self, task_id: TaskId, offsets: Mapping[str, OffsetAndMetadata], processor_metadata: dict[str, int]
    ) -> dict[str, int]:
        """Add what a task's stores tell about themselves, if its offsets have expired or another tool has set them."""
        stores = self.stores[task_id]
        for name in stores:
            processor_metadata |= self._restorer.recovered_metadata.pop(self._changelog(name, task_id), {})
        foreign = [found for found in offsets.values() if checkpoints.decode_subtopology(found.metadata) is None]
        if stores and (foreign or not offsets):
            replays = await self._replays(task_id, offsets)
            recovered = await self._processing.call(partial(recover_histories, stores, replays=replays))
            for name, value in recovered.items():
                processor_metadata[name] = max(value, processor_metadata.get(name, value))
        return processor_metadata

    async def _replays(self, task_id: TaskId, offsets: Mapping[str, OffsetAndMetadata]) -> bool:
        """Return True if a task reads all its inputs from their first record, as after a reset to the earliest."""
        positions = {
            TopicPartition(topic, task_id[1]): found.offset for topic, found in offsets.items() if found.offset
        }
        if not positions:
            return True
        if any(place.topic in self._repartitions for place in positions):
            return False  # It starts at the committed offset because the processed records are deleted.
        starts = await self._consumer.start_offsets(positions)
        return all(offset <= starts[place] for place, offset in positions.items())

    def _check_state(self, task_id: TaskId, offsets: Mapping[str, OffsetAndMetadata]) -> None:
        empty = {name for name, store in self.stores[task_id].items() if store.backend.offset == 0}
        StateCheck(self._app.topology, self._parts[task_id[0]], offsets, empty).run(self.cluster_topics)

    def _stop(self, task_id: TaskId) -> None:
        if (intake := self.running.pop(task_id, None)) is not None:
            self._stopped.append(intake.task)

    async def _close_stopped(self) -> None:
        while self._stopped:
            task = self._stopped.pop()
            await self._processing.call(task.close)
            for store in task.stores.values():
                store.rollback()

    def _changelog(self, store: str, task_id: TaskId) -> TopicPartition:
        return TopicPartition(self._app.topology.changelog(store), task_id[1])


def error_policy(app: Program) -> Callable[[RecordError], None]:
    return (app.on_skipped or _log_skipped) if app.skip_errors else refuse


def _buffered_bytes_of_process() -> int:
    with _LOCK:
        batches = [sink.held_bytes for sink in _SINKS_OF_PROCESS]
        stores_bytes = sum(store.buffered_bytes for store in _STORES_OF_PROCESS)
    # Without the largest batch, or a sink's max_bytes could not exceed the budget.
    return stores_bytes + sum(batches) - max(batches, default=0)


def _log_skipped(error: RecordError) -> None:
    log.warning("record skipped", record=error)
