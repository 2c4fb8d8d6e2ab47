"""What a task records about the topics that it writes, so that their readers can restore the order of event time.

Mostly each task writes only the partition with its own number. The offsets are then the order, and readers need not
sort. That ends with the first record for another partition: one with a new key, without a key, or from a producer with
another partitioner. From then on the task stamps the topic as it does a repartition topic.

    TOPIC:order    the last order time
    TOPIC:flags    the ``OutputFlags``; flags are only added, so the number never decreases
"""

from collections.abc import Mapping, Sequence
from enum import IntFlag
from typing import Protocol

from msgspec.structs import replace

from ottla.streams.batch import Output
from ottla.streams.event_time.ordering import TaskOrdering
from ottla.streams.event_time.stamps import advance_order_time, order_time_key, stamp


class OutputFlags(IntFlag):
    """How a task has written an output topic."""

    SHUFFLED = 1
    """It writes partitions that other tasks may write too."""
    UNSTAMPED = 2
    """It may have written records out of order without their order times, so sorting could swap two of its records."""

    @classmethod
    def of(cls, topic: str, processor_metadata: Mapping[str, int]) -> "OutputFlags":
        return cls(processor_metadata.get(_flags_key(topic), 0))


class Partitioning(Protocol):
    """Where the producer puts records."""

    def count(self, topic: str) -> int:
        """Return the number of a topic's partitions, or 0 if it is not known."""
        ...

    def partitions_of(self, output: Output) -> Sequence[int | None]:
        """Return the partition of each record, or None for one that may go to any."""
        ...


class OutputOrder:
    """Keeps the order times and the flags of one task in its processor metadata."""

    def __init__(
        self,
        ordering: TaskOrdering,
        inputs: Sequence[str],
        partition: int,
        partitioning: Partitioning | None,
        processor_metadata: dict[str, int],
    ) -> None:
        """Without ``partitioning``, only repartition topics are tracked."""
        self._ordering = ordering
        self._inputs = inputs
        self._partition = partition
        self._partitioning = partitioning
        self._processor_metadata = processor_metadata
        # Otherwise readers would take the application for a writer of a topic that only its earlier code has written.
        for topic in written_topics(processor_metadata) - ordering.written:
            processor_metadata.pop(order_time_key(topic), None)
            processor_metadata.pop(_flags_key(topic), None)

    def track(self, output: Output) -> Output:
        """Return records as they are to be written."""
        topic = output.topic
        if topic in self._ordering.stamped:
            return stamp(output, self._processor_metadata)
        if topic in self._ordering.results and self._partitioning is not None:
            return self._track_result(output, self._partitioning)
        if topic in self._ordering.unordered_repartitions:
            advance_order_time(output, self._processor_metadata)
        return output

    def _track_result(self, output: Output, partitioning: Partitioning) -> Output:
        topic = output.topic
        task_count = max(map(partitioning.count, self._inputs))
        if OutputFlags.SHUFFLED not in OutputFlags.of(topic, self._processor_metadata):
            if (placed := self._in_own_partition(output, partitioning, task_count)) is not None:
                return self._unstamped(placed)
            self._add_flag(topic, OutputFlags.SHUFFLED)
        return self._unstamped(output) if task_count == 1 else stamp(output, self._processor_metadata, as_text=True)

    def _in_own_partition(self, output: Output, partitioning: Partitioning, task_count: int) -> Output | None:
        """Return the records if all go to the task's own partition, and no other task need write that one."""
        if partitioning.count(output.topic) != task_count:
            return None
        if task_count == 1:
            return output
        own = [self._partition] * len(output.keys)
        # With their partitions, so that the producer need not hash the keys again.
        return replace(output, partitions=own) if list(partitioning.partitions_of(output)) == own else None

    def _unstamped(self, output: Output) -> Output:
        if not advance_order_time(output, self._processor_metadata):
            self._add_flag(output.topic, OutputFlags.UNSTAMPED)
        return output

    def _add_flag(self, topic: str, flag: OutputFlags) -> None:
        self._processor_metadata[_flags_key(topic)] = int(OutputFlags.of(topic, self._processor_metadata) | flag)


def initial_flags(ordering: TaskOrdering, processor_metadata: Mapping[str, int], *, resumes: bool) -> dict[str, int]:
    """Return the flags that a task's processor metadata lacks. ``resumes``: the task has run before.

    Offsets without flags are those of an earlier release, of Kafka Streams, or of a seek: what was written before them
    has no order times.
    """
    flags = int(OutputFlags.UNSTAMPED) if resumes else 0
    return {key: flags for key in map(_flags_key, ordering.results) if key not in processor_metadata}


def written_topics(processor_metadata: Mapping[str, int]) -> set[str]:
    """Return the topics that a task writes."""
    topics = {name.rpartition(":")[0] for name in processor_metadata}
    return {topic for topic in topics if {order_time_key(topic), _flags_key(topic)} & processor_metadata.keys()}


def _flags_key(topic: str) -> str:
    return f"{topic}:flags"
