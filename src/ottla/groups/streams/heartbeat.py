"""Decide the heartbeat of a member that joins a streams group or stays in it.

The decision reads the group as it was before the heartbeat. Its state in memory changes last, when the heartbeat can no
longer be refused.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from ottla.config.groups.streams import StreamsGroupConfig
from ottla.groups.consumer.group import STATIC_LEAVE_EPOCH
from ottla.groups.consumer.topics import Topics
from ottla.groups.group import Step
from ottla.groups.heartbeats import fenced_epoch, group_full, may_assign, owner_of, unreleased_instance
from ottla.groups.records import GroupKind
from ottla.groups.streams import records
from ottla.groups.streams.commands import Status, StatusCode, StreamsHeartbeat, StreamsHeartbeatResult, Topology
from ottla.groups.streams.endpoints import partitions_by_endpoint
from ottla.groups.streams.group import NO_OFFSETS, StreamsGroup, StreamsMember, TaskOffsets
from ottla.groups.streams.rebalance import Rebalance
from ottla.groups.streams.reconciliation import Goal, MemberState, reconcile
from ottla.groups.streams.tasks import NO_TASKS, Task
from ottla.groups.streams.topology import ConfiguredTopology, configure
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_member_metadata_value import KeyValue, StreamsGroupMemberMetadataValue
from ottla.wire.messages.streams_group_topology_value import Subtopology


class Heartbeat:
    """One heartbeat while it is decided. The constructor and ``decide`` raise ``KafkaError`` to refuse it."""

    def __init__(
        self, group: StreamsGroup, command: StreamsHeartbeat, step: Step, *, config: StreamsGroupConfig, topics: Topics
    ) -> None:
        self._group = group
        self._command = command
        self._step = step
        self._config = config
        self._topics = topics
        self.before = _joining(group, command, config.size_max) if command.is_joining else _staying(group, command)
        """The member as the group knows it. A restarted static member has its former id here."""
        self.member = replace(
            self.before, member_id=command.member_id, metadata=_updated(self.before.metadata, command)
        )
        self._own_ids = {self.before.member_id, command.member_id}
        self._configured = self._configure_topology()

    def decide(self, *, in_initial_delay: bool) -> StreamsHeartbeatResult:
        group = self._group
        if self._command.owned is not None:
            self._configured.check_tasks(self._command.owned.all)
        self._write_member()
        rebalance = Rebalance(group, self._configured, self._config, self._step)
        rebalance.update_epoch(members_changed=self._changes_members())
        delay = "initial rebalance delay" if in_initial_delay else self._delay(rebalance)
        assignment_epoch = group.assignment_epoch
        if rebalance.needs_target and delay is None:
            offsets = group.task_offsets | {self.member.member_id: self._task_offsets()}
            targets = rebalance.update_target(self._members(), offsets)
            self.member = replace(self.member, target=targets[self.member.member_id])
            assignment_epoch = rebalance.epoch
        self._reconcile(assignment_epoch)
        self._update_memory()
        return self._result(delay)

    def _configure_topology(self) -> ConfiguredTopology:
        """Store the topology of the first member. Later members must have the same one, or an earlier epoch."""
        stored = self._group.topology
        sent = self._command.topology
        if sent is not None:
            if stored is None:
                self._step.write(records.topology(self._group.group_id, sent))
                return configure(sent, self._topics)
            if sent.epoch > stored.epoch or (sent.epoch == stored.epoch and _by_id(sent) != _by_id(stored)):
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Topology updates are not supported yet.")
        return self._group.configured_topology(self._topics)

    def _write_member(self) -> None:
        group_id = self._group.group_id
        member = self.member
        has_new_id = member.member_id != self.before.member_id
        if has_new_id:
            self._step.records += records.member_tombstones(group_id, self.before.member_id)
        if has_new_id or member.metadata != self.before.metadata:
            self._step.write(records.member_metadata(group_id, member.member_id, member.metadata))
        if has_new_id:
            self._step.write(records.target_assignment(group_id, member.member_id, member.target))

    def _changes_members(self) -> bool:
        """Return True if the member needs a rebalance. A static member may return with another address without one."""
        old = self.before.metadata
        new = self.member.metadata
        if self._command.instance_id is None:
            return new != old
        # No member of the group has these ids if it is new. Two have if it takes the id of another member.
        return (
            len(self._own_ids & self._group.members.keys()) != 1
            or new.process_id != old.process_id
            or new.topology_epoch != old.topology_epoch
            or new.rack_id != old.rack_id
            or new.client_tags != old.client_tags
        )

    def _delay(self, rebalance: Rebalance) -> str | None:
        is_allowed = may_assign(
            last_ms=self._group.assignment_timestamp_ms,
            interval_ms=self._config.assignment_interval_ms,
            now_ms=self._step.now_ms,
        )
        return "assignment interval" if rebalance.needs_target and not is_allowed else None

    def _reconcile(self, assignment_epoch: int) -> None:
        member = self.member
        current = member.current
        if current.epoch == STATIC_LEAVE_EPOCH:
            current = replace(current, epoch=0)
        if self._command.is_joining and member.metadata.process_id != self.before.metadata.process_id:
            # Other members of its new process may have got copies of its tasks while it was away.
            assigned = current.assigned.without(frozenset(filter(self._is_held_in_process, current.assigned.all)))
            current = replace(current, assigned=assigned, revoking=NO_TASKS, state=MemberState.UNRELEASED_TASKS)
        goal = Goal(
            epoch=assignment_epoch,
            target=member.target,
            is_active_elsewhere=self._is_active_elsewhere,
            is_held_in_process=self._is_held_in_process,
        )
        current = reconcile(current, goal, self._command.owned)
        if current != member.current:
            self._step.write(records.current_assignment(self._group.group_id, member.member_id, current))
            self.member = replace(member, current=current)

    def _is_active_elsewhere(self, task: Task) -> bool:
        return any(task in other.current.active_since for other in self._other_holders(task))

    def _is_held_in_process(self, task: Task) -> bool:
        process_id = self.member.metadata.process_id
        return any(other.metadata.process_id == process_id for other in self._other_holders(task))

    def _other_holders(self, task: Task) -> Iterator[StreamsMember]:
        return (other for other in self._group.holders(task) if other.member_id not in self._own_ids)

    def _members(self) -> list[StreamsMember]:
        """Return the group's members after this heartbeat."""
        others = (other for other in self._group.members.values() if other.member_id not in self._own_ids)
        return [*others, self.member]

    def _task_offsets(self) -> TaskOffsets:
        known = self._group.task_offsets.get(self.member.member_id, NO_OFFSETS)
        return TaskOffsets(
            offsets=_latest(self._command.task_offsets, known.offsets),
            end_offsets=_latest(self._command.task_end_offsets, known.end_offsets),
        )

    def _update_memory(self) -> None:
        group = self._group
        offsets = self._task_offsets()
        group.task_offsets.pop(self.before.member_id, None)
        group.task_offsets[self.member.member_id] = offsets
        if self._command.shutdown_application:
            group.request_shutdown(self.member.member_id)
        endpoint = self.member.metadata.user_endpoint
        if (
            endpoint != self.before.metadata.user_endpoint
            or (endpoint is not None and self.member.current.assigned != self.before.current.assigned)
            or (self._configured.metadata_hash != group.metadata.metadata_hash and group.has_endpoints)
        ):
            group.endpoints_epoch += 1

    def _result(self, delay: str | None) -> StreamsHeartbeatResult:
        command = self._command
        assigned = self.member.current.assigned
        # A member that reports other tasks than it was assigned may have missed the response with that assignment.
        knows_assignment = assigned == self.before.current.assigned and command.owned in (None, assigned)
        endpoints = None
        if command.endpoints_epoch != self._group.endpoints_epoch:
            endpoints = partitions_by_endpoint(self._members(), self._configured.topology, self._topics)
        return StreamsHeartbeatResult(
            member_epoch=self.member.current.epoch,
            heartbeat_interval_ms=self._config.heartbeat_interval_ms,
            task_offset_interval_ms=self._config.task_offset_interval_ms,
            acceptable_recovery_lag=self._config.acceptable_recovery_lag,
            statuses=tuple(self._statuses(delay)),
            assignment=None if knows_assignment and not command.is_joining else assigned,
            endpoints_epoch=self._group.endpoints_epoch,
            endpoints=endpoints,
            missing_topics=self._configured.missing_topics,
        )

    def _statuses(self, delay: str | None) -> Iterator[Status]:
        metadata = self.member.metadata
        epoch = self._configured.topology.epoch
        if metadata.topology_epoch < epoch:
            yield Status(
                StatusCode.STALE_TOPOLOGY,
                f"The member's topology epoch {metadata.topology_epoch} is behind the group's topology epoch {epoch}.",
            )
        if delay is not None:
            yield Status(StatusCode.ASSIGNMENT_DELAYED, f"Assignment delayed due to the configured {delay}.")
        if self._configured.problem is not None:
            yield self._configured.problem
        if self._group.shutdown_requested_by is not None:
            yield Status(
                StatusCode.SHUTDOWN_APPLICATION,
                f"Streams group member {self._group.shutdown_requested_by} encountered a fatal error and requested a"
                " shutdown for the entire application.",
            )
        tags = {tag.key for tag in metadata.client_tags}
        if missing := [name for name in self._config.rack_aware_tags if name not in tags]:
            yield Status(
                StatusCode.MISSING_CLIENT_TAGS,
                f"Missing required client tags for rack-aware standby assignment: [{', '.join(missing)}]."
                " Configure them via 'client.tag.<tagKey>' in your Streams config.",
            )


def sender(group: StreamsGroup, command: StreamsHeartbeat) -> StreamsMember:
    """Return the member that a heartbeat names. Raises UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID."""
    if command.instance_id is None:
        return group.member(command.member_id)
    return owner_of(group.static_member(command.instance_id), command.instance_id, command.member_id)


def _joining(group: StreamsGroup, command: StreamsHeartbeat, size_max: int) -> StreamsMember:
    if command.instance_id is not None and (static := group.static_member(command.instance_id)):
        if static.current.epoch != STATIC_LEAVE_EPOCH:
            raise unreleased_instance(command.instance_id, command.member_id, static.member_id)
        return static
    if command.member_id in group.members:
        return group.members[command.member_id]
    if len(group.members) >= size_max:
        raise group_full(GroupKind.STREAMS, size_max)
    return StreamsMember(member_id=command.member_id)


def _staying(group: StreamsGroup, command: StreamsHeartbeat) -> StreamsMember:
    """Return the sender if it has its epoch, or its previous one because the last response was lost."""
    member = sender(group, command)
    current = member.current
    if command.member_epoch == current.epoch:
        return member
    is_previous = command.member_epoch == current.previous_epoch < current.epoch
    if is_previous and command.owned is not None and command.owned.is_within(current.assigned):
        return member
    raise fenced_epoch(GroupKind.STREAMS, received=command.member_epoch, known=current.epoch)


def _updated(known: StreamsGroupMemberMetadataValue, command: StreamsHeartbeat) -> StreamsGroupMemberMetadataValue:
    tags = known.client_tags
    if command.client_tags is not None and command.client_tags != {tag.key: tag.value for tag in tags}:
        tags = [KeyValue(key=key, value=value) for key, value in sorted(command.client_tags.items())]
    timeout_ms = command.rebalance_timeout_ms
    return replace(
        known,
        instance_id=_latest(command.instance_id, known.instance_id),
        rack_id=_latest(command.rack_id, known.rack_id),
        client_id=command.client_id,
        client_host=command.client_host,
        rebalance_timeout_ms=known.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
        topology_epoch=known.topology_epoch if command.topology is None else command.topology.epoch,
        process_id=_latest(command.process_id, known.process_id),
        user_endpoint=command.endpoint if command.is_joining else _latest(command.endpoint, known.user_endpoint),
        client_tags=tags,
    )


def _latest[ValueT](sent: ValueT | None, known: ValueT) -> ValueT:
    return known if sent is None else sent


def _by_id(topology: Topology) -> dict[str, Subtopology]:
    return {subtopology.subtopology_id: subtopology for subtopology in topology.subtopologies}
