"""The group protocol of an application: all topics of a sub-topology go together, partition by partition.

Members send their ``application.server`` and their local state in the user data of their subscriptions, and each gets
the assignment of the whole group in that of its assignment. Members of the first releases send none and ignore it; if
one of them is the leader, there are no replicas.

A task that moves is given to no member in the first round. When its owner has given it up, it joins again, and the
second round gives the task to its new owner.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.client import Assignor, GroupMember, TopicPartition
from ottla.streams.runtime.placement import LocalState, Placement, Replication, TaskId
from ottla.streams.runtime.watermarks.stages import Stage
from ottla.streams.topology import SubTopology, Topology

__all__ = ["GroupAssignment", "MemberTasks", "TaskAssignor", "TaskId"]


ASSIGNOR: Final = "ottla-streams"
MOVING: Final = ""
"""The owner of a task whose partitions are claimed by different members."""


class Subscription(Struct, frozen=True, kw_only=True):
    """What a member tells the leader. Later releases may add fields with defaults, here and in the assignment."""

    application_server: str | None = None
    state: LocalState = LocalState()


class MemberTasks(Struct, frozen=True, kw_only=True):
    """The tasks of one member, and the ``host:port`` at which it answers queries."""

    application_server: str | None = None
    active: frozenset[TaskId] = frozenset()
    standby: frozenset[TaskId] = frozenset()
    warmup: frozenset[TaskId] = frozenset()
    """The standby tasks that are to become active when they have caught up."""


class ExternalTopics(Struct, frozen=True):
    """The topics that an application reads and writes, without its internal ones."""

    inputs: tuple[str, ...]
    outputs: tuple[str, ...]

    @classmethod
    def of(cls, topology: Topology, side_outputs: Iterable[str | None]) -> "ExternalTopics":
        internal = topology.repartition_topics()
        outputs = {sink.topic for sink in topology.sinks()}.union(filter(None, side_outputs))
        return cls(tuple(sorted(topology.readers().keys() - internal)), tuple(sorted(outputs - internal)))


class GroupAssignment(Struct, frozen=True, kw_only=True):
    """The result of a rebalance. A task that is moving is active at no member."""

    member_id: str = ""
    """The key of this process in ``members``."""
    members: dict[str, MemberTasks] = {}
    partitions: dict[str, int] = {}
    """The number of partitions of each input topic."""
    subtopologies: dict[str, int] = {}
    """The sub-topology that reads each input topic, for ``ottla streams describe``."""
    topics: ExternalTopics | None = None
    """The application's inputs and outputs, for the console's lineage graph."""
    stages: tuple[Stage, ...] = ()
    """Its sub-topologies, for the applications that read its outputs."""

    @property
    def own(self) -> MemberTasks:
        return self.members.get(self.member_id, MemberTasks())


class TaskAssignor:
    """One member's part in rebalances. Any thread may read ``assignment``, which is replaced after each."""

    def __init__(
        self,
        parts: Sequence[SubTopology],
        replication: Replication,
        local_state: Callable[[], LocalState],
        application_server: str | None = None,
        topics: ExternalTopics | None = None,
        *,
        stages: tuple[Stage, ...] = (),
    ) -> None:
        self.assignment = GroupAssignment()
        self.application_server = application_server
        self._topics = topics
        self._stages = stages
        self._parts = parts
        self._origins = {
            topic: origin for part in parts for source in part.sources for topic, origin in source.origins.items()
        }
        self._replication = replication
        self._local_state = local_state
        self._decided = GroupAssignment()
        """The assignment that this member has computed as the leader."""

    def for_consumer(self) -> Assignor:
        return Assignor(name=ASSIGNOR, assign=self.assign, cooperative=True, user_data=self)

    def subscription_data(self) -> bytes:
        subscription = Subscription(application_server=self.application_server, state=self._local_state())
        return msgspec.msgpack.encode(subscription)

    def assign(
        self, members: Sequence[GroupMember], partitions: Mapping[str, int], _racks: Any = None
    ) -> dict[str, list[TopicPartition]]:
        tasks = _tasks(self._parts, partitions)
        subscriptions = {member.member_id: _decode(member.user_data, Subscription) for member in members}
        # While a new version of an application is rolled out, some members do not read all of its topics.
        states = {
            member.member_id: subscription.state if (subscription := subscriptions[member.member_id]) else None
            for member in members
            if all(member.topics.issuperset(part.topics) for part in self._parts)
        }
        owners = _owners(tasks, members, self._origins)
        stateful = {task for task in tasks if self._parts[task[0]].stores}
        placement = Placement(tasks, stateful, states, owners, self._replication)
        decided = {}
        for member_id, subscription in subscriptions.items():
            placed = {task for task, member in placement.active.items() if member == member_id}
            arriving = {task for task in placed if owners.get(task, member_id) != member_id}
            warmup = {task for task, member in placement.warmups.items() if member == member_id} - placed
            standby = {task for task, holders in placement.standbys.items() if member_id in holders}
            decided[member_id] = MemberTasks(
                application_server=subscription.application_server if subscription else None,
                active=frozenset(placed - arriving),
                standby=frozenset(standby | warmup | (arriving & stateful) if subscription else ()),
                warmup=frozenset(warmup),
            )
        subtopologies = {topic: part.number for part in self._parts for topic in part.topics}
        self._decided = GroupAssignment(
            members=decided,
            partitions=dict(partitions),
            subtopologies=subtopologies,
            topics=self._topics,
            stages=self._stages,
        )
        return {
            member_id: [partition for task in sorted(member.active) for partition in tasks[task]]
            for member_id, member in decided.items()
        }

    def assignment_data(self, member_id: str) -> bytes:
        return msgspec.msgpack.encode(msgspec.structs.replace(self._decided, member_id=member_id))

    def on_assignment(self, data: bytes | None) -> None:
        self.assignment = _decode(data, GroupAssignment) or GroupAssignment()

    def is_outdated(self, member_id: str) -> bool:
        """Return True if a restarted static member must ask for a rebalance. The coordinator starts none: it repeats
        the assignment of the previous process, which may have had another address, or ended between the two rounds.
        """
        assignment = self.assignment
        if not assignment.members:
            return False
        if assignment.own.application_server != self.application_server:
            return True
        active = {task for member in assignment.members.values() for task in member.active}
        return assignment.member_id != member_id and not active.issuperset(_tasks(self._parts, assignment.partitions))


def _tasks(parts: Sequence[SubTopology], partitions: Mapping[str, int]) -> dict[TaskId, list[TopicPartition]]:
    return {
        (part.number, number): [TopicPartition(topic, number) for topic in part.topics if number < partitions[topic]]
        for part in parts
        # A topic may not be known yet. A task begins with all of its topics.
        if all(partitions.get(topic, 0) for topic in part.topics)
        for number in range(max(partitions[topic] for topic in part.topics))
    }


def _owners(
    tasks: Mapping[TaskId, Sequence[TopicPartition]], members: Sequence[GroupMember], origins: Mapping[str, str]
) -> dict[TaskId, str]:
    """Return the member that has each task. A claim of an older generation does not count."""
    claims: dict[TopicPartition, tuple[int, str]] = {}
    for member in members:
        # A member that does not repartition an input yet has the state that belongs to its partitions.
        direct = {origin: topic for topic, origin in origins.items() if topic not in member.topics}
        implied = [
            TopicPartition(direct[place.topic], place.partition) for place in member.owned if place.topic in direct
        ]
        for partition in (*member.owned, *implied):
            claims[partition] = max(claims.get(partition, (-2, "")), (member.generation, member.member_id))
    owners: dict[TaskId, str] = {}
    for task_id, partitions in tasks.items():
        found = {claims[partition][1] for partition in partitions if partition in claims}
        if found:
            owners[task_id] = found.pop() if len(found) == 1 else MOVING
    return owners


def _decode[T](data: bytes | None, kind: type[T]) -> T | None:
    try:
        return msgspec.msgpack.decode(data or b"", type=kind)
    except msgspec.DecodeError:
        return None
