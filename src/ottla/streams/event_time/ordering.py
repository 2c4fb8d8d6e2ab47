"""Decides which repartition topics are read in the order of event time."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from ottla.streams.topology import Node, Sink, SubTopology, leads_to_windows, walk


class TaskOrdering(Struct, frozen=True, kw_only=True):
    """The ordered topics that the tasks of one sub-topology read and write."""

    inputs: frozenset[str] = frozenset()
    outputs: frozenset[str] = frozenset()


class Ordering:
    """The ordered topics of an application.

    A repartition topic is ordered if its reader depends on the order of records, or writes an ordered topic. Topics on
    a cycle, such as those of a foreign-key join, are never ordered: their reader would wait for itself.
    """

    def __init__(self, parts: Sequence[SubTopology]) -> None:
        writers = {topic: part for part in parts for topic in _repartitions_written_by(part)}
        self.windowed_topics = _windowed_topics(parts)
        """The topics whose records can close windows, here or behind a repartition topic."""
        self.writers: dict[str, SubTopology] = {}
        """The sub-topology that writes each ordered topic."""
        self._parts = parts
        pending = [part for part in parts if any(map(_depends_on_order, walk(part.sources)))]
        while pending:
            reader = pending.pop()
            for topic in reader.topics:
                writer = writers.get(topic)
                if writer is None or topic in self.writers or reader.number in _ancestors(writer, writers):
                    continue
                self.writers[topic] = writer
                pending.append(writer)

    def of(self, part: SubTopology) -> TaskOrdering:
        return TaskOrdering(
            inputs=frozenset(topic for topic in part.topics if topic in self.writers),
            outputs=frozenset(topic for topic, writer in self.writers.items() if writer.number == part.number),
        )

    def warnings(self) -> list[str]:
        """Return a message for each topic that the application writes, and reads unordered into a window or a join."""
        sinks = {node.topic: node for part in self._parts for node in walk(part.sources) if isinstance(node, Sink)}
        messages = []
        for part in self._parts:
            for topic in self._timed_inputs(part):
                if topic in self.writers or (sink := sinks.get(topic)) is None:
                    continue
                if sink.repartition:
                    cause = "is on a cycle"
                else:
                    cause = "is written by this application with to() instead of repartition()"
                messages.append(
                    f"topic {topic} {cause}, so it is read in the order of arrival: windows and joins behind it can "
                    "give other results for a backlog than for live traffic"
                )
        return messages

    def _timed_inputs(self, part: SubTopology) -> list[str]:
        """Return the topics whose records reach a window, or either side of a stream-table join."""
        looked_up = {store.name for node in walk(part.sources) if node.is_table_lookup for store in node.reads}
        topics = []
        for source in part.sources:
            nodes = list(walk([source]))
            joins = any(node.is_table_lookup and node.reads for node in nodes)
            feeds_join = any(store.name in looked_up for node in nodes for store in node.writes)
            topics += [topic for topic in source.topics if joins or feeds_join or topic in self.windowed_topics]
        return topics

    def upstream_of(self, part: SubTopology) -> list[SubTopology]:
        """Return the sub-topologies whose records reach this one through ordered topics, each before its readers."""
        found: dict[int, SubTopology] = {}
        for topic in part.topics:
            if (writer := self.writers.get(topic)) is not None:
                for ancestor in (*self.upstream_of(writer), writer):
                    found.setdefault(ancestor.number, ancestor)
        return list(found.values())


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
