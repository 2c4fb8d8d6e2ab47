"""The routing table of interactive queries: which member serves the state of which input partitions."""

from collections.abc import Iterable

from ottla.groups.consumer.topics import Topics
from ottla.groups.streams.commands import EndpointPartitions, Topology
from ottla.groups.streams.group import StreamsMember
from ottla.groups.streams.tasks import Task
from ottla.groups.streams.topology import input_topics


def partitions_by_endpoint(
    members: Iterable[StreamsMember], topology: Topology, topics: Topics
) -> tuple[EndpointPartitions, ...]:
    """Return one entry for each member with an endpoint. Clients merge the entries of the members of a process."""
    inputs = {
        subtopology.subtopology_id: [topic for topic in map(topics.named, input_topics(subtopology)) if topic]
        for subtopology in topology.subtopologies
    }

    def partitions_of(tasks: Iterable[Task]) -> dict[str, list[int]]:
        partitions: dict[str, list[int]] = {}
        for task in sorted(tasks):
            for topic in inputs.get(task.subtopology_id, ()):
                if task.partition < topic.partitions:
                    partitions.setdefault(topic.name, []).append(task.partition)
        return partitions

    return tuple(
        EndpointPartitions(
            endpoint=member.metadata.user_endpoint,
            active=partitions_of(member.current.assigned.active),
            standby=partitions_of(member.current.assigned.replicas),
        )
        for member in members
        if member.metadata.user_endpoint is not None
    )
