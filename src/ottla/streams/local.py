"""All tasks of an application in one process, without a cluster: records for its own input topics are handed on
directly, and state is in memory.

The test driver and SQL's push queries run like this.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from math import inf
from typing import Any

from ottla.client import murmur2
from ottla.streams.batch import Input, Output
from ottla.streams.errors import RecordError
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.event_time.stamps import merged_by_order_time
from ottla.streams.runtime.copartitioning import internal_partitions
from ottla.streams.runtime.watermarks.stages import Graph, stages_of
from ottla.streams.stores import MemoryBackend, Store
from ottla.streams.stores.versioned import is_versioned, latest_items
from ottla.streams.task import Task
from ottla.streams.topology import Matches, Source, SubTopology, Topology


class LocalRun:
    """Runs a topology. Its outputs go to ``write``, except those for repartition topics; ``tap`` sees those too.

    ``options`` are those of each ``Task``. An exception of the application that they do not skip is raised as it is,
    with an exception note that names the record.
    """

    def __init__(
        self,
        topology: Topology,
        partitions: int,
        write: Callable[[Output], None],
        *,
        tap: Callable[[Output], None] | None = None,
        **options: Any,
    ) -> None:
        self._topology = topology
        self._matches: Matches = topology.matches((), ())
        topology.read_matches(self._matches)
        self.sources: dict[str, Source] = topology.readers()
        self.tasks: list[Task] = []
        self.global_stores = {
            spec.name: Store(spec, MemoryBackend()) for part in topology.global_parts for spec in part.stores
        }
        self._global_parts = topology.global_parts
        self._partitions = partitions
        self._write = write
        self._tap = tap
        self._options = options
        self._repartitions = topology.repartition_topics()
        inputs = dict.fromkeys(self.sources.keys() - self._repartitions, partitions)
        self._counts = internal_partitions(topology, inputs)
        self._offsets: dict[tuple[str, int], int] = defaultdict(int)
        self._tasks: dict[tuple[str, int], Task] = {}
        self.start_global_tasks()
        parts = topology.split()
        self._ordering = Ordering(parts)
        self._stages = stages_of(topology.name, parts)
        self._graph = Graph(self._stages)
        self._delayed = [list(filter(self._graph.is_delayed, part.topics)) for part in parts]
        """For each sub-topology, the inputs whose records can follow newer ones."""
        for part in parts:
            for partition in range(max(self._counts.get(topic, partitions) for topic in part.topics)):
                self.start_task(part, partition, {spec.name: Store(spec, MemoryBackend()) for spec in part.stores}, {})

    def start_global_tasks(self) -> None:
        """Start the tasks that update the global tables, in place of the previous ones."""
        for part in self._global_parts:
            for partition in range(self._partitions):
                self._tasks[part.topics[0], partition] = Task(part, partition, self.global_stores, **self._options)

    def start_task(
        self, part: SubTopology, partition: int, stores: dict[str, Store], processor_metadata: dict[str, int]
    ) -> None:
        """Start a task, in place of the previous one of its partition."""
        self._topology.read_matches(self._matches)  # Another run of the same topology may have other topics.
        task = Task(
            part,
            partition,
            stores,
            global_stores=self.global_stores,
            processor_metadata=processor_metadata,
            **self._options,
        )
        task.holds.follow(self._delayed[part.number])
        previous = next((old for old in self.tasks if old.topology is part and old.partition == partition), None)
        if previous is None:
            self.tasks.append(task)
        else:
            self.tasks[self.tasks.index(previous)] = task
            previous.close()
        self._tasks |= {(topic, partition): task for topic in part.topics}

    def add_input(self, topic: str) -> bool:
        """Return True if a pattern selects a new topic. The tasks read it when they have been started again."""
        side_outputs = self._options.get("dead_letter_topic"), self._options.get("late_topic")
        known = [name for topics in self._matches.values() for name in topics]
        matches = self._topology.matches([*known, topic], side_outputs)
        if matches == self._matches:
            return False
        self._matches = matches
        self.sources |= {name: source for source, topics in matches.items() for name in topics}
        return True

    def process(self, partition: int, records: Input) -> None:
        """Process records of a topic, and all that follows from them."""
        task = self._tasks[records.topic, partition]
        task.add(records)
        self.run(Task.process, [task])

    def send(self, topic: str, key: bytes | None, value: bytes | None, timestamp: int) -> None:
        """Process one record, in the partition that its key belongs to."""
        self.run(Task.process, self.enqueue(Output(topic, [key], [value], [timestamp])))

    def enqueue(self, records: Output) -> list[Task]:
        """Queue records at the tasks of their partitions. Return these tasks."""
        indexes = defaultdict(list)
        for index in range(len(records.keys)):
            indexes[self._partition_of(records, index)].append(index)
        for partition, chosen in indexes.items():
            start = self._offsets[records.topic, partition]
            end = self._offsets[records.topic, partition] = start + len(chosen)
            part = records.chosen(chosen)
            self._tasks[records.topic, partition].add(
                Input(part.topic, part.keys, part.values, part.timestamps, list(range(start, end)), end, part.headers)
            )
        return [self._tasks[records.topic, partition] for partition in indexes]

    def run(self, step: Callable[[Task], list[Output]], tasks: Iterable[Task], *, in_batches: bool = False) -> None:
        """Run a step of some tasks, and process all that follows from it: record by record, unless ``in_batches``."""
        with _raising_causes():
            outputs = deque(output for task in tasks for output in step(task))
            while outputs or (outputs := deque(self._release_holds())):
                for records in self._deliver(outputs.popleft(), in_batches=in_batches):
                    outputs.extend(output for task in self.enqueue(records) for output in task.process())

    def run_backlog(self) -> None:
        """Process all queued records as workers do: each sub-topology after those upstream, in the order of time."""
        with _raising_causes():
            while ready := [task for task in self.tasks if task.can_process()]:
                part = min((task.topology for task in ready), key=lambda part: len(self._ordering.upstream_of(part)))
                self._run_part([task for task in ready if task.topology.number == part.number])
        self.run(Task.process, [], in_batches=True)

    def _release_holds(self) -> list[Output]:
        """Advance the held operators behind repartition topics, until one has results."""
        waiting = [task for task in self.tasks if task.holds.awaits_upstream() and self._delayed[task.topology.number]]
        if not waiting or any(task.can_process() for task in self.tasks):
            return []
        for task in sorted(waiting, key=lambda task: len(self._graph.ancestors(self._stages[task.topology.number]))):
            task.holds.release(task.holds.newest_time(), self._upstream_hold(task))
            if outputs := task.process():
                return outputs
        return []

    def _upstream_hold(self, reader: Task) -> float:
        numbers = {stage.number for stage in self._graph.holding(self._stages[reader.topology.number])}
        return min((task.holds.lowest() for task in self.tasks if task.topology.number in numbers), default=inf)

    def _run_part(self, tasks: list[Task]) -> None:
        ordered = defaultdict(list)
        for task in tasks:
            for output in task.process():
                if output.topic in self._ordering.writers:
                    ordered[output.topic].append(output)
                else:
                    self._pass_on(output)
        for outputs in ordered.values():
            self._pass_on(merged_by_order_time(outputs))

    def _pass_on(self, output: Output) -> None:
        for records in self._deliver(output, in_batches=True):
            for task in self.enqueue(records):
                if task not in self.tasks:  # The task of a global table.
                    self.run(Task.process, [task], in_batches=True)

    def items(self, store: str) -> Iterator[tuple[Any, Any]]:
        """Yield the keys and values of a store in all tasks. Raises ``ValueError`` if there is no such store."""
        partitions = [task.stores[store] for task in self.tasks if store in task.stores]
        if store in self.global_stores:
            partitions = [self.global_stores[store]]
        if not partitions:
            raise ValueError(f"the application has no store {store!r}")
        for partition in partitions:
            yield from latest_items(partition) if is_versioned(partition.spec) else partition.items()

    def _deliver(self, output: Output, *, in_batches: bool) -> list[Output]:
        """Write records. Return those that the application reads."""
        if self._tap is not None:
            self._tap(output)
        if output.topic not in self._repartitions:
            self._write(output)
        if output.topic not in self.sources:
            return []
        return [output] if in_batches else [output.chosen([index]) for index in range(len(output.keys))]

    def _partition_of(self, records: Output, index: int) -> int:
        if records.partitions is not None:
            return records.partitions[index]
        key, count = (records.partition_keys or records.keys)[index], self._counts.get(records.topic, self._partitions)
        return 0 if key is None or count == 1 else (murmur2(key) & 0x7FFFFFFF) % count


@contextmanager
def _raising_causes() -> Iterator[None]:
    """Raise the application's own exception in place of a ``RecordError``."""
    try:
        yield
    except RecordError as error:
        cause = error.__cause__
        assert cause is not None
        if error.topic:
            cause.add_note(f"record: {error.topic}-{error.partition}, offset {error.offset}")
        raise cause from cause.__cause__
