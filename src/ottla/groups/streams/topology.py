"""Configure a topology for the cluster's topics: the number of its tasks, and the partitions of its internal topics.

A subtopology has as many tasks as its largest input has partitions, and each of its changelog topics has a partition
for each task. A repartition topic has the size that the application gives it, or that of the topics with which it is
joined, or that of the subtopology that writes it. The sizes must be exactly Apache Kafka's, since a group does not run
on internal topics of another size.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from ottla.groups.consumer.topics import Topics, group_hash
from ottla.groups.streams.commands import Status, StatusCode, Topology
from ottla.groups.streams.tasks import Task
from ottla.model.partitioning import string_hash
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_topology_value import Subtopology, TopicInfo

TOPICS_NAMED_MAX = 3
SUBTOPOLOGIES_MAX = 2_000
TASKS_MAX = 50_000
"""Topologies are sized and assigned on the event loop, and a small request can describe millions of tasks."""


class ConfiguredTopology(Struct, frozen=True, kw_only=True):
    """A topology for one state of its topics. While it has a ``problem``, it has no tasks."""

    topology: Topology
    """Without a problem, all its internal topics have their number of partitions."""
    metadata_hash: int
    problem: Status | None = None
    missing_topics: tuple[TopicInfo, ...] = ()
    """The internal topics to create."""
    task_counts: Mapping[str, int] = {}

    def tasks(self, *, only_stateful: bool = False) -> list[Task]:
        return [
            Task(subtopology.subtopology_id, partition)
            for subtopology in self.topology.subtopologies
            if subtopology.state_changelog_topics or not only_stateful
            for partition in range(self.task_counts.get(subtopology.subtopology_id, 0))
        ]

    def check_tasks(self, tasks: Iterable[Task]) -> None:
        """Raise INVALID_REQUEST if a member reports a task that does not exist."""
        if self.problem is not None:
            return
        for name, partition in sorted(tasks):
            count = self.task_counts.get(name)
            if count is None:
                raise KafkaError(ErrorCode.INVALID_REQUEST, f"Subtopology {name} does not exist in the topology.")
            if not 0 <= partition < count:
                reason = f"Number of tasks for this subtopology: {count}"
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST, f"Task {partition} for subtopology {name} is invalid. {reason}"
                )


def configure(topology: Topology, topics: Topics) -> ConfiguredTopology:
    """Raise STREAMS_INVALID_TOPOLOGY if the topology cannot run on any topics, or is too large."""
    _check_structure(topology)
    names = required_topics(topology)
    existing = {topic.name: topic.partitions for topic in map(topics.named, names) if topic is not None}
    result = ConfiguredTopology(topology=topology, metadata_hash=group_hash(topics, names))
    sources = {name for subtopology in topology.subtopologies for name in subtopology.source_topics}
    if absent := sources - existing.keys():
        detail = f"Source topics {_summary(absent)} are missing."
        return replace(result, problem=Status(StatusCode.MISSING_SOURCE_TOPICS, detail))
    try:
        sizes = _Sizes(_in_java_order(topology.subtopologies), existing)
        sized = [sizes.apply_to(subtopology) for subtopology in topology.subtopologies]
    except _PartitioningError as error:
        return replace(result, problem=Status(StatusCode.INCORRECTLY_PARTITIONED_TOPICS, str(error)))
    if missing := {topic.name: topic for topic in _internal_topics(sized) if topic.name not in existing}:
        problem = Status(StatusCode.MISSING_INTERNAL_TOPICS, f"Internal topics are missing: {_summary(missing)}")
        return replace(result, problem=problem, missing_topics=tuple(missing.values()))
    task_counts = {subtopology.subtopology_id: sizes.task_count(subtopology) for subtopology in sized}
    if (total := sum(task_counts.values())) > TASKS_MAX:
        raise invalid_topology(f"The topology has {total} tasks. The limit is {TASKS_MAX}.")
    return replace(result, topology=replace(topology, subtopologies=sized), task_counts=task_counts)


def input_topics(subtopology: Subtopology) -> list[str]:
    return [*subtopology.source_topics, *(topic.name for topic in subtopology.repartition_source_topics)]


def required_topics(topology: Topology) -> set[str]:
    """Return the topics that must exist before tasks are assigned."""
    sources = {name for subtopology in topology.subtopologies for name in subtopology.source_topics}
    return sources | {topic.name for topic in _internal_topics(topology.subtopologies)}


def invalid_topology(message: str) -> KafkaError:
    return KafkaError(ErrorCode.STREAMS_INVALID_TOPOLOGY, message)


class _PartitioningError(Exception):
    """The sizes of the existing topics do not fit the topology."""


class _Sizes:
    """The number of partitions that each internal topic must have."""

    def __init__(self, subtopologies: Sequence[Subtopology], existing: Mapping[str, int]) -> None:
        repartition = [topic for subtopology in subtopologies for topic in subtopology.repartition_source_topics]
        self._existing = existing
        self._repartition = {topic.name for topic in repartition}
        self._fixed = {topic.name: topic.partitions for topic in repartition if topic.partitions}
        self._required = dict(self._fixed)
        self._follow_writers(subtopologies)
        for subtopology in subtopologies:
            for group in subtopology.copartition_groups:
                names = {subtopology.source_topics[index] for index in group.source_topics}
                names |= {
                    subtopology.repartition_source_topics[index].name for index in group.repartition_source_topics
                }
                self._copartition(names)
        for subtopology in subtopologies:
            for changelog in subtopology.state_changelog_topics:
                self._required[changelog.name] = self.task_count(subtopology)

    def task_count(self, subtopology: Subtopology) -> int:
        return max(map(self._size, input_topics(subtopology)))

    def apply_to(self, subtopology: Subtopology) -> Subtopology:
        return replace(
            subtopology,
            repartition_source_topics=[self._sized(topic) for topic in subtopology.repartition_source_topics],
            state_changelog_topics=[self._sized(topic) for topic in subtopology.state_changelog_topics],
        )

    def _follow_writers(self, subtopologies: Sequence[Subtopology]) -> None:
        """Size each repartition topic like the first of its writers that has an input of known size."""
        required = self._required
        sinks = {name for subtopology in subtopologies for name in subtopology.repartition_sink_topics}
        failure = "Failed to compute number of partitions for all repartition topics"
        while not sinks <= required.keys():
            known = len(required)
            for writer in subtopologies:
                sizes = [self._existing[name] for name in writer.source_topics]
                sizes += [required[topic.name] for topic in writer.repartition_source_topics if topic.name in required]
                if sizes:
                    for name in writer.repartition_sink_topics:
                        required.setdefault(name, max(sizes))
            if len(required) == known:
                raise invalid_topology(f"{failure}. There may be loops in the topology that cannot be resolved.")
        if not self._repartition <= required.keys():
            raise invalid_topology(f"{failure}, because a repartition source topic is never used as a sink topic.")

    def _copartition(self, names: set[str]) -> None:
        """Give joined topics the size of their source topics, or else of the topology's fixed topics, if it has any."""
        if not names:
            return
        sources = names - self._repartition
        binding = {self._size(name) for name in sources or self._fixed}
        if len(binding) > 1:
            listed = ", ".join(f"{name}={self._size(name)}" for name in sorted(sources or names))
            raise _PartitioningError(f"Following topics do not have the same number of partitions: [{{{listed}}}]")
        size = binding.pop() if binding else max(map(self._size, names))
        for name in sorted(names - sources):
            if name in self._fixed and self._size(name) != size:
                raise _PartitioningError(
                    f"Number of partitions [{self._size(name)}] of repartition topic [{name}] doesn't match number of"
                    f" partitions [{size}] of the source topic."
                )
            self._required[name] = size

    def _size(self, name: str) -> int:
        return self._existing[name] if name in self._existing else self._required[name]

    def _sized(self, topic: TopicInfo) -> TopicInfo:
        expected = topic.partitions or self._required[topic.name]
        found = self._existing.get(topic.name, expected)
        if found != expected:
            raise _PartitioningError(
                f"Existing topic {topic.name} has different number of partitions: expected {expected}, found {found}"
            )
        return replace(topic, partitions=expected)


def _check_structure(topology: Topology) -> None:
    if topology.epoch < 0:
        raise invalid_topology("Topology epoch must be non-negative.")
    if (count := len(topology.subtopologies)) > SUBTOPOLOGIES_MAX:
        raise invalid_topology(f"The topology has {count} subtopologies. The limit is {SUBTOPOLOGIES_MAX}.")
    if len({subtopology.subtopology_id for subtopology in topology.subtopologies}) < len(topology.subtopologies):
        raise invalid_topology("Subtopology ids must be unique.")
    for topic in _internal_topics(topology.subtopologies):
        if topic.partitions < 0:
            raise invalid_topology(f"Topic {topic.name} has a negative number of partitions.")
    for subtopology in topology.subtopologies:
        name = subtopology.subtopology_id
        if not input_topics(subtopology):
            raise invalid_topology(f"No source topics found for subtopology {name}")
        sources = set(range(len(subtopology.source_topics)))
        repartition = set(range(len(subtopology.repartition_source_topics)))
        for group in subtopology.copartition_groups:
            if not (
                sources.issuperset(group.source_topics) and repartition.issuperset(group.repartition_source_topics)
            ):
                raise invalid_topology(f"A copartition group of subtopology {name} has a topic index out of range.")


def _internal_topics(subtopologies: Iterable[Subtopology]) -> list[TopicInfo]:
    return [
        topic
        for subtopology in subtopologies
        for topic in (*subtopology.repartition_source_topics, *subtopology.state_changelog_topics)
    ]


def _in_java_order(subtopologies: Sequence[Subtopology]) -> list[Subtopology]:
    """Sort by id as a Java ``HashMap`` does. Apache Kafka visits them in this order, and the sizes depend on it."""
    buckets = 16
    while len(subtopologies) > buckets * 3 // 4:
        buckets *= 2

    def bucket(subtopology: Subtopology) -> int:
        code = string_hash(subtopology.subtopology_id) & 0xFFFFFFFF
        return (code ^ (code >> 16)) % buckets

    return sorted(subtopologies, key=bucket)


def _summary(names: Collection[str]) -> str:
    named = ", ".join(sorted(names)[:TOPICS_NAMED_MAX])
    others = len(names) - TOPICS_NAMED_MAX
    return f"{named} and {others} additional topics" if others > 0 else named
