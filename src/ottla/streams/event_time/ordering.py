"""Decides which topics are read in the order of event time."""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from ottla.streams.event_time.reorder import is_cursor_key
from ottla.streams.topology import Node, Sink, Source, SubTopology, leads_to_windows, walk

RESULT_METADATA_BYTES_MAX: Final = 1024
"""How much of an offset's metadata may describe the task's output topics. Checkpoints need the rest."""
_RESULT_OVERHEAD_BYTES: Final = 36


class TaskOrdering(Struct, frozen=True, kw_only=True):
    """The ordered topics that the tasks of one sub-topology read and write."""

    inputs: frozenset[str] = frozenset()
    """The topics that they sort."""
    outputs: frozenset[str] = frozenset()
    """The ordered repartition topics that they write."""
    unordered_repartitions: frozenset[str] = frozenset()
    stamped: frozenset[str] = frozenset()
    """The repartition topics that get order times: the ordered ones, and all with retractions.

    Whether a topic is sorted can change while it has unread records, and by timestamps alone a retraction could then
    precede the record that it takes back.
    """
    results: frozenset[str] = frozenset()
    """Their other output topics, whose readers may be any applications."""

    @property
    def written(self) -> frozenset[str]:
        return self.outputs | self.unordered_repartitions | self.results


class Ordering:
    """The ordered topics of an application.

    A sub-topology needs its input in order if its state depends on that, if it passes records on to an output topic,
    whose readers may, or if it writes an ordered topic. The repartition topics that it reads are then ordered. Topics
    on a cycle, such as those of a foreign-key join, never are: their reader would wait for itself.

    Its other inputs are *followed*: if applications turn out to write one, the tasks wait for them, and sort it if
    several of their tasks share its partitions.
    """

    def __init__(self, parts: Sequence[SubTopology]) -> None:
        writers = {topic: part for part in parts for topic in _repartitions_written_by(part)}
        self.windowed_topics = _windowed_topics(parts)
        """The topics whose records can close windows, here or behind a repartition topic."""
        nodes = [node for part in parts for node in walk(part.sources)]
        self.grace_ms = min((node.grace_ms for node in nodes if node.grace_ms is not None), default=0)
        """The shortest grace period of its windows."""
        self.writers: dict[str, SubTopology] = {}
        """The sub-topology that writes each ordered repartition topic."""
        self.followed: set[str] = set()
        self.sorted_inputs: set[str] = set()
        """The followed topics that tasks sort. It changes while they run, and they are then started again."""
        self.table_topics = {topic for part in parts for topic in _table_topics(part)}
        self.leads = {topic: lead_ms for part in parts for topic, lead_ms in part.leads.items()}
        self._parts = parts
        self._repartitions = set(writers)
        pending = list(filter(_needs_order, parts))
        while pending:
            reader = pending.pop()
            self.followed.update(topic for topic in reader.topics if topic not in writers)
            for topic in reader.topics:
                writer = writers.get(topic)
                if writer is None or topic in self.writers or reader.number in _ancestors(writer, writers):
                    continue
                self.writers[topic] = writer
                pending.append(writer)

    def of(self, part: SubTopology) -> TaskOrdering:
        repartitions = frozenset(_repartitions_written_by(part))
        outputs = repartitions.intersection(self.writers)
        retracting = (node.topic for node in walk(part.sources) if isinstance(node, Sink) and node.has_retractions)
        return TaskOrdering(
            inputs=self.inputs_of(part),
            outputs=outputs,
            unordered_repartitions=repartitions - outputs,
            stamped=outputs.union(retracting),
            results=frozenset(self._tracked_results(part)),
        )

    def for_start(self, part: SubTopology, processor_metadata: Mapping[str, int]) -> TaskOrdering:
        """Like ``of``, for a task that starts. It must sort a topic that it has committed with a cursor."""
        for topic in part.topics:
            if topic not in self.writers and any(is_cursor_key(name, topic) for name in processor_metadata):
                self.sorted_inputs.add(topic)
        return self.of(part)

    def inputs_of(self, part: SubTopology) -> frozenset[str]:
        """Return the topics that the tasks of a sub-topology sort."""
        return frozenset(topic for topic in part.topics if topic in self.writers or topic in self.sorted_inputs)

    def warnings(self) -> list[str]:
        """Return a message for each topic that the topology keeps from being read in order where that may matter."""
        writers = {topic: part for part in self._parts for topic in part.outputs}
        messages = []
        for part in self._parts:
            unsorted = (topic for topic in part.topics if topic in writers and topic not in self.writers)
            cyclic = {topic for topic in unsorted if part.number in _ancestors(writers[topic], writers)}
            merged = sorted(cyclic & _merged_with_their_origin(part))
            messages += [
                f"topic {topic} is merged with a stream that it is computed from, so it is read in the order of "
                "arrival, and results that depend on the order can be wrong. In SQL, RECOMPUTE the result. In an "
                "application, repartition that stream before the merge"
                for topic in merged
            ]
            messages += [
                f"topic {topic} is on a cycle, so it is read in the order of arrival: a stream-table join behind it "
                "can give other results for a backlog than for live traffic"
                for topic in self.joined_inputs(part)
                if topic in cyclic and topic not in merged
            ]
            if untracked := sorted(set(part.outputs) - self.of(part).written):
                messages.append(
                    f"one sub-topology writes too many topics to record their order, so other applications read these "
                    f"in the order of arrival: {', '.join(untracked)}"
                )
        return messages

    def _tracked_results(self, part: SubTopology) -> list[str]:
        results = []
        size_bytes = 0
        for topic in part.outputs:
            if topic not in self._repartitions:
                size_bytes += 2 * len(topic) + _RESULT_OVERHEAD_BYTES
                if size_bytes <= RESULT_METADATA_BYTES_MAX:
                    results.append(topic)
        return results

    def joined_inputs(self, part: SubTopology) -> list[str]:
        """Return the topics whose records reach either side of a stream-table join."""
        looked_up = {store.name for node in walk(part.sources) if node.is_table_lookup for store in node.reads}
        topics = []
        for source in part.sources:
            nodes = list(walk([source]))
            joins = any(node.is_table_lookup and node.reads for node in nodes)
            feeds_join = any(store.name in looked_up for node in nodes for store in node.writes)
            topics += [topic for topic in source.topics if joins or feeds_join]
        return topics

    def upstream_of(self, part: SubTopology) -> list[SubTopology]:
        """Return the sub-topologies whose records reach this one through ordered topics, each before its readers."""
        found: dict[int, SubTopology] = {}
        for topic in part.topics:
            if (writer := self.writers.get(topic)) is not None:
                for ancestor in (*self.upstream_of(writer), writer):
                    found.setdefault(ancestor.number, ancestor)
        return list(found.values())


def _needs_order(part: SubTopology) -> bool:
    nodes = list(walk(part.sources))
    if any(map(_depends_on_order, nodes)):
        return True
    # The updates of a count are merged during a backlog, so their order could not help any reader.
    has_state = any(node.writes for node in nodes)
    return not has_state and any(isinstance(node, Sink) and not node.repartition for node in nodes)


def _merged_with_their_origin(part: SubTopology) -> set[str]:
    """Return the repartition topics whose order matters, and that a task merges with an input that feeds them."""
    topics: set[str] = set()
    for origin in part.sources:
        merges = {node for node in walk([origin]) if node.merges_streams}
        for source in _readers_behind(origin) if merges else ():
            nodes = list(walk([source]))
            if not merges.isdisjoint(nodes) and any(_depends_on_order(node) and not node.has_windows for node in nodes):
                topics.update(source.topics)
    return topics


def _readers_behind(source: Source) -> list[Source]:
    """Return the sources of the repartition topics that a source's records reach, up to a foreign-key join."""
    sinks = (node for node in walk([source]) if isinstance(node, Sink) and node.exchange is None)
    readers = [sink.reader for sink in sinks if sink.reader is not None]
    return readers + [further for reader in readers for further in _readers_behind(reader)]


def _table_topics(part: SubTopology) -> list[str]:
    return [topic for source in part.sources if source.is_table for topic in source.topics]


def _depends_on_order(node: Node) -> bool:
    return bool(node.writes or node.reads) and not node.is_commutative


def _windowed_topics(parts: Sequence[SubTopology]) -> frozenset[str]:
    streams = [source for part in parts for source in part.sources if not source.is_table]
    found: set[str] = set()
    for _ in streams:  # Each pass finds the topics that are one more repartition away.
        for source in streams:
            if any(leads_to_windows(node, found) for node in walk([source])):
                found.update(source.topics)
    return frozenset(found)


def _repartitions_written_by(part: SubTopology) -> list[str]:
    return [node.topic for node in walk(part.sources) if isinstance(node, Sink) and node.repartition]


def _ancestors(part: SubTopology, writers: Mapping[str, SubTopology]) -> set[int]:
    """Return the number of a sub-topology, and of all whose records reach it."""
    found = {part.number}
    pending = [part]
    while pending:
        for topic in pending.pop().topics:
            writer = writers.get(topic)
            if writer is not None and writer.number not in found:
                found.add(writer.number)
                pending.append(writer)
    return found
