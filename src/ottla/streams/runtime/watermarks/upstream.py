"""Computes watermark bounds from the committed offsets and the end offsets of upstream partitions.

Each lookup of these offsets begins a *round*, whose targets are the end offsets at that moment. An upstream task is
*behind* a round until it has committed its input up to the target. Under steady traffic a task is behind the newest
round at every lookup, although it keeps up, and it may lag in event time for ever. So earlier rounds are followed too.
Each round gives one bound: the lowest order time of the writers that are still behind it.

For example, a writer has committed the order time 20 at the second lookup:

    lookup   committed offset   end offset
    1        90                 100
    2        104                110

It is behind round 2, whose bound is therefore 20. It has passed round 1, so the reader may process all records that
existed before lookup 1, whatever their time.

The upstream tasks may belong to any applications. A task is also behind if one before it is, so a backlog holds the
watermark back over any number of topics.

The same lookups keep the writers of the application's repartition topics from drifting apart. When too many of their
records are buffered, all but the slowest writers pause.
"""

from collections.abc import Collection, Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.client import OffsetAndMetadata, TopicPartition
from ottla.streams.event_time.ordering import Ordering
from ottla.streams.event_time.outputs import OutputFlags
from ottla.streams.event_time.reorder import NO_TIME
from ottla.streams.event_time.stamps import order_time_key
from ottla.streams.runtime import checkpoints
from ottla.streams.runtime.placement import TaskId
from ottla.streams.runtime.watermarks.activity import LaggingWriters
from ottla.streams.runtime.watermarks.stages import Graph, Stage
from ottla.streams.windows.closing import has_unfinished_emission

WAITING_RECORDS_MAX: Final = 1_000_000
WAITING_RECORDS_PER_WRITER: Final = 100_000
"""How far the writers may be ahead of the committed offsets of their readers. It covers a few commits of each."""


class UpstreamTask(NamedTuple):
    stage: Stage
    partition: int


_Metadata = Mapping[UpstreamTask, Mapping[str, int]]
"""The processor metadata that each task has committed."""


class Backlog(NamedTuple):
    """Why a task is behind."""

    partition: TopicPartition
    """The input with unprocessed records."""
    group: str
    """The application that has to process them."""


class Lookup(Struct, frozen=True, kw_only=True):
    """Offsets that were read in the order of these fields."""

    began_at: float
    known_until: Mapping[TopicPartition, int]
    """For each input of the local tasks, an offset below which all records existed before this lookup."""
    committed: Mapping[str, Mapping[TopicPartition, OffsetAndMetadata]]
    """The offsets of each group."""
    ends: Mapping[TopicPartition, int]
    """The end offsets. For topics between tasks, high watermarks: a committed record may follow an open transaction."""
    active: Collection[TopicPartition] = ()
    """The partitions of producers that may still have older records to write. They count as having a backlog."""
    wall_clock_ms: int = 0
    abandoned: Collection[str] = ()
    """The groups that no task waits for."""

    def committed_offset(self, group: str, partition: TopicPartition) -> int:
        committed = self.committed[group].get(partition)
        return 0 if committed is None else committed.offset

    def end_offset(self, partition: TopicPartition) -> int:
        """Return 0 for a topic that does not exist."""
        return self.ends.get(partition, 0)

    def processor_metadata(self, task: UpstreamTask) -> dict[str, int]:
        committed = self.committed[task.stage.group]
        offsets = (committed.get(TopicPartition(topic, task.partition)) for topic in task.stage.inputs)
        return checkpoints.decode_processor_metadata(offset.metadata for offset in offsets if offset is not None)


class Progress(Struct, frozen=True, kw_only=True):
    """The watermark bounds for the tasks of a sub-topology. They hold once a task has fetched up to ``fetch_until``."""

    known_until: Mapping[float, Mapping[TopicPartition, int]]
    """The ``known_until`` of each ``WatermarkBound``, by its time."""
    fetch_until: Mapping[TopicPartition, int]
    caught_up_at: float
    """The start of the newest round that all upstream tasks have passed."""


class _Round(Struct):
    number: int
    began_at: float
    known_until: Mapping[TopicPartition, int]
    targets: dict[tuple[str, TopicPartition], int] = {}
    """The offset that a group must commit for a partition.

    For a topic between tasks it is set once its writers have passed.
    """


class Upstream:
    """The tasks whose records reach one stage. ``counts`` has the number of partitions of each topic."""

    def __init__(self, reader: Stage, graph: Graph, ordering: Ordering, counts: Mapping[str, int]) -> None:
        self.held_back_by: TopicPartition | None = None
        """The application's input partition with the backlog that limits the watermark, as of the last lookup."""
        self.waits_for: str | None = None
        """The group of another application, if the backlog is there. ``held_back_by`` is then where it will arrive."""
        self.slowest: set[TaskId] = set()
        """The writers of the application's repartition topics with the oldest backlog."""
        self.too_fast: set[TaskId] = set()
        """The writers that should wait for those."""
        self._reader = reader
        self._graph = graph
        self._ordering = ordering
        self._counts = counts
        self._writers: dict[Stage, dict[str, list[Stage]]] = {}
        """For each stage and each of its inputs, the writers that count. Each stage follows its writers."""
        self._add_stage(reader, ())
        self._inputs = {
            topic: writers
            for topic, writers in self._writers.pop(reader).items()
            if writers or topic in ordering.sorted_inputs
        }
        self._repartitions = [topic for topic in self._inputs if topic in ordering.writers]
        # A quarter of the grace period is left for the disorder within a partition.
        self._lagging: LaggingWriters[UpstreamTask] = LaggingWriters(ordering.grace_ms * 3 / 4)
        self._rounds: list[_Round] = []
        """Oldest first. Only the first can be one that no task is behind."""

    @property
    def inputs(self) -> Collection[str]:
        """The reader's topics that other tasks write, or that it sorts because they did."""
        return self._inputs.keys()

    @property
    def is_trivial(self) -> bool:
        """True if the records arrive in order anyway: the only input has only one writer, or no input has any."""
        if not self._inputs:
            return True
        topic, *others = self._reader.inputs
        if others or topic in self._ordering.sorted_inputs:
            return False
        # Until a lookup, the number of tasks of another application is not known.
        is_known = all(name in self._counts for writer in self._inputs[topic] for name in writer.inputs)
        return is_known and self._writer_count(topic) == 1

    def is_written_by(self, part: int) -> bool:
        return any(self._ordering.writers[topic].number == part for topic in self._repartitions)

    def topics(self) -> set[str]:
        """Return the topics that a lookup must include."""
        return {topic for stage in self._writers for topic in stage.inputs}.union(self._inputs)

    def partitions_by_group(self) -> dict[str, set[TopicPartition]]:
        """Return the partitions whose committed offsets a lookup must include."""
        topics = [(stage.group, topic) for stage in self._writers for topic in stage.inputs]
        topics += [(self._reader.group, topic) for topic in self._repartitions]
        partitions: dict[str, set[TopicPartition]] = {}
        for group, topic in topics:
            partitions.setdefault(group, set()).update(self._partitions_of(topic))
        return partitions

    def interleaved_inputs(self, lookup: Lookup) -> dict[str, OutputFlags]:
        """Return the followed topics whose partitions have several writers, each with all flags of its writers."""
        interleaved = {}
        for topic, writers in self._inputs.items():
            if topic in self._repartitions or self._writer_count(topic) < 2:
                continue
            flags = OutputFlags(0)
            for task in self._tasks_of(*writers):
                flags |= OutputFlags.of(topic, lookup.processor_metadata(task))
            if len(writers) > 1 or OutputFlags.SHUFFLED in flags:
                interleaved[topic] = flags
        return interleaved

    def abandoned_backlogs(self, lookup: Lookup) -> set[str]:
        """Return the abandoned groups that have unprocessed input, which the reader would wait for."""
        if self._reads_one_unsorted_topic() and not self._awaits_first_records(lookup):
            return set()
        return {
            group
            for group, partitions in self.partitions_by_group().items()
            if group in lookup.abandoned
            and any(lookup.committed_offset(group, place) < lookup.end_offset(place) for place in partitions)
        }

    def observe(self, lookup: Lookup) -> Progress:
        """Take the offsets of a lookup, and return the bounds that follow from them."""
        self._begin_round(lookup)
        known_until: dict[float, Mapping[TopicPartition, int]] = {}
        metadata = {task: lookup.processor_metadata(task) for task in self._tasks_of(*self._writers)}
        order_times = self._order_times(metadata, self._inputs)
        # These tasks still have to emit results for input that they have committed.
        unfinished = {task for task, committed in metadata.items() if has_unfinished_emission(committed)}
        oldest_behind: dict[UpstreamTask, Backlog] = {}
        caught_up_at = -inf
        lagging = self._lagging_writers(metadata, lookup)
        for index in reversed(range(len(self._rounds))):
            current = self._rounds[index]
            behind = self._behind(current, lookup, unfinished)
            times = lagging | {task: time for task, time in order_times.items() if task in behind}
            # If several rounds give the same time, the newest applies to the most records.
            known_until.setdefault(min(times.values(), default=inf), current.known_until)
            if not times:
                caught_up_at = current.began_at
                del self._rounds[:index]
                break
            oldest_behind = {task: behind.get(task) or self._source_of(task) for task in times}
        self._find_cause(oldest_behind, order_times)
        self._rank_writers(oldest_behind, order_times, lookup)
        fetch_until = {
            partition: lookup.end_offset(partition)
            for topic in self._inputs
            for partition in self._partitions_of(topic)
        }
        return Progress(known_until=known_until, fetch_until=fetch_until, caught_up_at=caught_up_at)

    def _add_stage(self, stage: Stage, path: Sequence[Stage]) -> None:
        """Add a stage after its writers. ``path`` leads to it from the reader."""
        path = (*path, stage)
        writers = {topic: self._counting_writers(topic, path) for topic in stage.inputs}
        for writer in (writer for stages in writers.values() for writer in stages):
            if writer not in self._writers:
                self._add_stage(writer, path)
        self._writers[stage] = writers

    def _counting_writers(self, topic: str, path: Sequence[Stage]) -> list[Stage]:
        """Return the writers of a topic, except those that close a cycle: no task may wait for itself."""
        reader = self._reader
        writers = [writer for writer in self._graph.writers_of(topic) if writer not in path]
        if topic in self._ordering.writers:
            return [writer for writer in writers if writer.group == reader.group]
        if path[-1] == reader and topic not in self._ordering.followed:
            return []
        return [writer for writer in writers if reader not in self._graph.ancestors(writer)]

    def _begin_round(self, lookup: Lookup) -> None:
        """Add a round. Keep the two oldest of the earlier ones, and about one for each doubling of their age."""
        number = self._rounds[-1].number + 1 if self._rounds else 0
        self._rounds[2:] = [
            earlier for earlier in self._rounds[2:] if earlier.number % _power_of_two(number - earlier.number) == 0
        ]
        self._rounds.append(_Round(number, lookup.began_at, lookup.known_until))

    def _find_cause(self, behind: Mapping[UpstreamTask, Backlog], order_times: Mapping[UpstreamTask, float]) -> None:
        """Find the backlog of the slowest writer that is behind the oldest round."""
        self.held_back_by = None
        self.waits_for = None
        slowest = min(behind, key=lambda task: (order_times[task], behind[task]), default=None)
        if slowest is None or order_times[slowest] == inf:
            return
        backlog = behind[slowest]
        self.held_back_by = backlog.partition
        if backlog.group != self._reader.group:
            self.waits_for = backlog.group
            # The users of this application may not be allowed to know the topics of that one.
            topic = next(topic for topic, writers in self._inputs.items() if slowest.stage in writers)
            self.held_back_by = TopicPartition(topic, slowest.partition % self._count(topic))

    def _lagging_writers(self, metadata: _Metadata, lookup: Lookup) -> dict[UpstreamTask, float]:
        """Return the writers without a backlog that the reader waits for. Only windows lose records by not waiting."""
        topics = self._ordering.windowed_topics.intersection(self._inputs).difference(self._ordering.leads)
        order_times = self._order_times(metadata, topics)
        times = {task: time for task, time in order_times.items() if task.stage.group not in lookup.abandoned}
        return self._lagging.observe(times, lookup.began_at, lookup.wall_clock_ms)

    def _source_of(self, task: UpstreamTask) -> Backlog:
        topic = task.stage.inputs[0]
        return Backlog(TopicPartition(topic, task.partition % self._count(topic)), task.stage.group)

    def _rank_writers(
        self, behind: Collection[UpstreamTask], order_times: Mapping[UpstreamTask, float], lookup: Lookup
    ) -> None:
        """Find the slowest of the writers that are behind the oldest round: unlike the others, they have a backlog."""
        tasks = [task for topic in self._repartitions for task in self._tasks_of(*self._inputs[topic])]
        time = min((order_times[task] for task in tasks if task in behind), default=inf)
        self.slowest = {_id_of(task) for task in tasks if task in behind and order_times[task] == time}
        partitions = [partition for topic in self._repartitions for partition in self._partitions_of(topic)]
        waiting = sum(
            lookup.end_offset(place) - lookup.committed_offset(self._reader.group, place) for place in partitions
        )
        is_congested = waiting > WAITING_RECORDS_MAX + len(tasks) * WAITING_RECORDS_PER_WRITER
        self.too_fast = {_id_of(task) for task in tasks if is_congested and order_times[task] > time}

    def _behind(self, current: _Round, lookup: Lookup, unfinished: set[UpstreamTask]) -> dict[UpstreamTask, Backlog]:
        """Return the tasks that are behind a round, each with a backlog that is the reason."""
        behind: dict[UpstreamTask, Backlog] = {}
        for stage, inputs in self._writers.items():
            if stage.group in lookup.abandoned:
                continue
            for topic, writers in inputs.items():
                causes = [behind[task] for task in self._tasks_of(*writers) if task in behind]
                for partition in self._partitions_of(topic):
                    task = UpstreamTask(stage, partition.partition)
                    if causes:
                        behind.setdefault(task, causes[0])
                        continue
                    target = current.targets.setdefault((stage.group, partition), lookup.end_offset(partition))
                    has_backlog = lookup.committed_offset(stage.group, partition) < target
                    if has_backlog or task in unfinished or partition in lookup.active:
                        behind.setdefault(task, Backlog(partition, stage.group))
        return behind

    def _order_times(self, metadata: _Metadata, topics: Collection[str]) -> dict[UpstreamTask, float]:
        """Return for each writer the lowest order time that it may still write to some inputs."""
        times: dict[UpstreamTask, float] = {}
        for topic in topics:
            for task in self._tasks_of(*self._inputs[topic]):
                time = metadata[task].get(order_time_key(topic), NO_TIME) - self._ordering.leads.get(topic, 0)
                times[task] = min(times.get(task, inf), max(time, NO_TIME))
        # The only input of a task needs no watermark if it is in order. Whether it is shows in the first commit of each
        # writer: the keys of one can stay in its own partition by chance.
        if self._reads_one_unsorted_topic():
            return {task: inf if time > NO_TIME else time for task, time in times.items()}
        return times

    def _reads_one_unsorted_topic(self) -> bool:
        topic, *others = self._reader.inputs
        return not others and topic not in self._repartitions and topic not in self._ordering.sorted_inputs

    def _awaits_first_records(self, lookup: Lookup) -> bool:
        """Return True if a writer has a backlog, and has committed no record to the reader's input yet."""
        return any(
            lookup.committed_offset(task.stage.group, place) < lookup.end_offset(place)
            for topic, writers in self._inputs.items()
            for task in self._tasks_of(*writers)
            if order_time_key(topic) not in lookup.processor_metadata(task)
            for place in (TopicPartition(source, task.partition) for source in task.stage.inputs)
        )

    def _writer_count(self, topic: str) -> int:
        return len(self._tasks_of(*self._inputs[topic]))

    def _tasks_of(self, *stages: Stage) -> list[UpstreamTask]:
        return [
            UpstreamTask(stage, number) for stage in stages for number in range(max(map(self._count, stage.inputs)))
        ]

    def _partitions_of(self, topic: str) -> list[TopicPartition]:
        return [TopicPartition(topic, number) for number in range(self._count(topic))]

    def _count(self, topic: str) -> int:
        """A repartition topic that its application has not created yet still passes a backlog on."""
        return self._counts.get(topic, 1)


def _id_of(task: UpstreamTask) -> TaskId:
    return task.stage.number, task.partition


def _power_of_two(limit: int) -> int:
    """Return the highest power of two that does not exceed a positive number."""
    return 1 << (limit.bit_length() - 1)
