"""The state of a streams group and its members.

Only ``apply`` changes the part that is in the log. As in Apache Kafka, task offsets, the request to shut down and the
epoch of the endpoints are only in memory.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from ottla.groups.consumer.group import FIRST_EPOCH
from ottla.groups.consumer.topics import Topics
from ottla.groups.group import PartitionCheck
from ottla.groups.records import GroupKind, MessageRecord, ShardRecord
from ottla.groups.streams import records
from ottla.groups.streams.commands import Topology
from ottla.groups.streams.reconciliation import CurrentAssignment
from ottla.groups.streams.tasks import NO_TASKS, Task, Tasks
from ottla.groups.streams.topology import ConfiguredTopology, configure, input_topics, required_topics
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_current_member_assignment_key import StreamsGroupCurrentMemberAssignmentKey
from ottla.wire.messages.streams_group_member_metadata_key import StreamsGroupMemberMetadataKey
from ottla.wire.messages.streams_group_member_metadata_value import StreamsGroupMemberMetadataValue
from ottla.wire.messages.streams_group_metadata_key import StreamsGroupMetadataKey
from ottla.wire.messages.streams_group_metadata_value import StreamsGroupMetadataValue
from ottla.wire.messages.streams_group_target_assignment_member_key import StreamsGroupTargetAssignmentMemberKey
from ottla.wire.messages.streams_group_target_assignment_member_value import StreamsGroupTargetAssignmentMemberValue
from ottla.wire.messages.streams_group_target_assignment_metadata_key import StreamsGroupTargetAssignmentMetadataKey
from ottla.wire.messages.streams_group_topology_key import StreamsGroupTopologyKey

NO_TOPOLOGY_EPOCH: Final = -1


def _no_metadata() -> StreamsGroupMemberMetadataValue:
    return StreamsGroupMemberMetadataValue(instance_id=None, rack_id=None, topology_epoch=NO_TOPOLOGY_EPOCH)


class StreamsMember(Struct, frozen=True, kw_only=True):
    """One stream thread of an application."""

    member_id: str
    metadata: StreamsGroupMemberMetadataValue = field(default_factory=_no_metadata)
    current: CurrentAssignment = CurrentAssignment()
    target: Tasks = NO_TASKS


class TaskOffsets(Struct, frozen=True, kw_only=True):
    """A member's last report: for each task, the sums of its positions in its changelogs, and of their end offsets."""

    offsets: Mapping[Task, int] = {}
    end_offsets: Mapping[Task, int] = {}


NO_OFFSETS: Final = TaskOffsets()


class StreamsGroup:
    """The state of one streams group."""

    kind = GroupKind.STREAMS
    protocol_type_name = "streams"

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.metadata = StreamsGroupMetadataValue(epoch=FIRST_EPOCH)
        self.topology: Topology | None = None
        self.assignment_epoch = FIRST_EPOCH
        self.assignment_timestamp_ms = 0
        self.members: dict[str, StreamsMember] = {}
        self.task_offsets: dict[str, TaskOffsets] = {}
        self.shutdown_requested_by: str | None = None
        self.endpoints_epoch = 0
        self._static_members: dict[str, str] = {}
        self._holders: dict[Task, set[str]] = {}
        """The members that have each task in any role, or have not revoked it yet."""
        self._subtopology_of: dict[str, str] = {}
        self._required_topics: set[str] = set()
        self._configured: ConfiguredTopology | None = None

    # -- records

    def apply(self, record: MessageRecord) -> None:
        value = record.value
        match record.key:
            case StreamsGroupMetadataKey():
                self.metadata = value
            case StreamsGroupTopologyKey():
                self._apply_topology(value or Topology())
                self.topology = value
            case StreamsGroupTargetAssignmentMetadataKey():
                if value is not None:
                    self.assignment_epoch = value.assignment_epoch
                    self.assignment_timestamp_ms = value.assignment_timestamp
            case _:
                self._apply_to_member(record)

    def _apply_topology(self, topology: Topology) -> None:
        self._configured = None
        self._required_topics = required_topics(topology)
        self._subtopology_of = {
            topic: subtopology.subtopology_id
            for subtopology in topology.subtopologies
            for topic in input_topics(subtopology)
        }

    def _apply_to_member(self, record: MessageRecord) -> None:
        member_id = record.key.member_id
        value = record.value
        if value is None and member_id not in self.members:
            return
        member = self.members.get(member_id) or StreamsMember(member_id=member_id)
        self._unindex(member)
        match record.key:
            case StreamsGroupMemberMetadataKey() if value is None:
                del self.members[member_id]
            case StreamsGroupMemberMetadataKey():
                self._put(replace(member, metadata=value))
            case StreamsGroupTargetAssignmentMemberKey():
                value = value or StreamsGroupTargetAssignmentMemberValue()
                target = Tasks.from_rows(value.active_tasks, value.standby_tasks, value.warmup_tasks)
                self._put(replace(member, target=target))
            case StreamsGroupCurrentMemberAssignmentKey():
                current = CurrentAssignment() if value is None else records.read_current_assignment(value)
                self._put(replace(member, current=current))
        if not self.members:
            self.shutdown_requested_by = None

    def _put(self, member: StreamsMember) -> None:
        self.members[member.member_id] = member
        if member.metadata.instance_id is not None:
            self._static_members[member.metadata.instance_id] = member.member_id
        for task in member.current.held:
            self._holders.setdefault(task, set()).add(member.member_id)

    def _unindex(self, member: StreamsMember) -> None:
        instance_id = member.metadata.instance_id
        if instance_id is not None and self._static_members.get(instance_id) == member.member_id:
            del self._static_members[instance_id]
        for task in member.current.held:
            self._holders[task].remove(member.member_id)
            if not self._holders[task]:
                del self._holders[task]

    # -- members and topics

    def member(self, member_id: str) -> StreamsMember:
        """Return the member. Raises UNKNOWN_MEMBER_ID."""
        if member_id not in self.members:
            reason = f"Member {member_id} is not a member of group {self.group_id}."
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, reason)
        return self.members[member_id]

    def static_member(self, instance_id: str) -> StreamsMember | None:
        if instance_id not in self._static_members:
            return None
        return self.members[self._static_members[instance_id]]

    def holders(self, task: Task) -> Iterator[StreamsMember]:
        """Yield the members that have the task in any role, or have not revoked it yet."""
        return (self.members[member_id] for member_id in self._holders.get(task, ()))

    def configured_topology(self, topics: Topics) -> ConfiguredTopology:
        """Return the topology for the present topics. Raises ``KafkaError`` if it is invalid or its record is lost."""
        if self.topology is None:
            raise KafkaError(ErrorCode.FENCED_MEMBER_EPOCH, "The group has no topology. The member must rejoin.")
        if self._configured is None:
            self._configured = configure(self.topology, topics)
        return self._configured

    def on_topics_changed(self, names: frozenset[str]) -> None:
        if not self._required_topics.isdisjoint(names):
            self._configured = None

    def request_shutdown(self, member_id: str) -> None:
        """Tell all members to shut down, until the group is empty."""
        if self.shutdown_requested_by is None:
            self.shutdown_requested_by = member_id

    @property
    def has_endpoints(self) -> bool:
        return any(member.metadata.user_endpoint is not None for member in self.members.values())

    # -- the interface of all groups (``groups.group.Group``)

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if self.topology is None or self.topology.epoch != self.metadata.validated_topology_epoch:
            return "NotReady"
        if self.metadata.epoch > self.assignment_epoch:
            return "Assigning"
        is_stable = all(member.current.is_reconciled_to(self.assignment_epoch) for member in self.members.values())
        return "Stable" if is_stable else "Reconciling"

    @property
    def is_empty(self) -> bool:
        return not self.members

    def is_subscribed_to(self, topic: str) -> bool:
        return not self.is_empty and topic in self._subtopology_of

    def expiry_base(self, commit_timestamp: int) -> int | None:
        return commit_timestamp

    def check_offset_delete(self) -> None:
        """Allow it always: the input topics of a running application are refused one by one."""

    def check_delete(self) -> None:
        if self.members:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def tombstones(self) -> list[ShardRecord]:
        assert not self.members, "only an empty group is deleted or replaced"
        return records.group_tombstones(self.group_id)

    def check_commit(
        self, *, member_id: str, group_instance_id: str | None, generation_or_epoch: int, knows_epochs: bool
    ) -> PartitionCheck | None:
        """Accept an earlier epoch only for tasks that have been active on the member since that epoch."""
        if generation_or_epoch < 0 and not self.members:
            return None
        current = self.member(member_id).current
        if not knows_epochs:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "Members of streams groups need OffsetCommit version 9.")
        if generation_or_epoch == current.epoch:
            return None
        if generation_or_epoch > current.epoch:
            raise KafkaError(ErrorCode.STALE_MEMBER_EPOCH)
        return partial(self._check_active_since, current, generation_or_epoch)

    def check_fetch(self, member_id: str | None, member_epoch: int) -> None:
        names_member = member_id is not None or member_epoch >= 0
        if names_member and self.member(member_id or "").current.epoch != member_epoch:
            raise KafkaError(ErrorCode.STALE_MEMBER_EPOCH)

    def _check_active_since(
        self, current: CurrentAssignment, epoch: int, topic: str, _topic_id: Uuid, partition: int
    ) -> None:
        subtopology_id = self._subtopology_of.get(topic)
        since = None if subtopology_id is None else current.active_since.get(Task(subtopology_id, partition))
        if since is None or epoch < since:
            raise KafkaError(ErrorCode.STALE_MEMBER_EPOCH)
