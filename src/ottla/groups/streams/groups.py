"""The streams groups of a shard: their commands, their deadlines, and their creation and deletion.

A deadline can outlive its reason, for example after an append that failed. So the reason is checked when it passes.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from enum import Enum, auto
from typing import Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ottla.config.groups.streams import StreamsGroupConfig
from ottla.groups.consumer.group import STATIC_LEAVE_EPOCH
from ottla.groups.deadlines import Deadlines
from ottla.groups.group import Step
from ottla.groups.kinds import ShardContext
from ottla.groups.records import GroupKind, MessageRecord, ShardRecord
from ottla.groups.streams import records
from ottla.groups.streams.commands import StreamsHeartbeat, StreamsHeartbeatResult, Topology
from ottla.groups.streams.group import StreamsGroup, StreamsMember, TaskOffsets
from ottla.groups.streams.heartbeat import Heartbeat, sender
from ottla.groups.streams.rebalance import Rebalance, remove_member
from ottla.groups.streams.tasks import NO_TASKS
from ottla.model import Decision
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.streams_group_member_metadata_key import StreamsGroupMemberMetadataKey
from ottla.wire.messages.streams_group_metadata_key import StreamsGroupMetadataKey

_LOADED_ENDPOINTS_EPOCH_MAX: Final = 2**30


class DescribedStreamsGroup(Struct, frozen=True, kw_only=True):
    state: str
    epoch: int
    assignment_epoch: int
    topology: Topology | None
    members: tuple[StreamsMember, ...]
    task_offsets: Mapping[str, TaskOffsets]


class _Purpose(Enum):
    SESSION = auto()
    REVOCATION = auto()
    INITIAL_DELAY = auto()


class _Deadline(NamedTuple):
    purpose: _Purpose
    group_id: str
    member_id: str = ""


class StreamsGroups:
    """``GroupsOfKind`` for streams groups."""

    def __init__(self, context: ShardContext) -> None:
        self._context = context
        self._deadlines: Deadlines[_Deadline] = Deadlines()
        self.groups: dict[str, StreamsGroup] = {}

    # -- commands

    def heartbeat(self, command: StreamsHeartbeat, now_ms: int) -> Decision[ShardRecord, object]:
        """Answer with a ``StreamsHeartbeatResult``. Raises ``KafkaError`` if the heartbeat is refused."""
        step = Step(now_ms)
        result = self._leave(command, step) if command.member_epoch < 0 else self._join_or_stay(command, step)
        return step.decision(result)

    def describe(self, group_id: str) -> Decision[ShardRecord, object]:
        """Answer with a ``DescribedStreamsGroup``. Raises GROUP_ID_NOT_FOUND."""
        group = self._existing(group_id)
        topology = group.topology
        with suppress(KafkaError):
            topology = group.configured_topology(self._context.topics).topology
        described = DescribedStreamsGroup(
            state=group.state_name,
            epoch=group.metadata.epoch,
            assignment_epoch=group.assignment_epoch,
            topology=topology,
            members=tuple(group.members.values()),
            task_offsets=dict(group.task_offsets),
        )
        return Decision(response=described)

    def _join_or_stay(self, command: StreamsHeartbeat, step: Step) -> StreamsHeartbeatResult:
        group = self.groups.get(command.group_id) or self._new_group(command, step)
        config = self._config(group)
        delay = _Deadline(_Purpose.INITIAL_DELAY, group.group_id)
        delay_ends_ms = self._deadlines.at(delay)
        if delay_ends_ms is None and group.is_empty and config.initial_rebalance_delay_ms > 0:
            delay_ends_ms = step.now_ms + config.initial_rebalance_delay_ms
        heartbeat = Heartbeat(group, command, step, config=config, topics=self._context.topics)
        result = heartbeat.decide(in_initial_delay=delay_ends_ms is not None)
        # A new group is added before its records are applied, to keep the part of its state that is only in memory.
        self.groups[group.group_id] = group
        if delay_ends_ms is not None:
            self._deadlines.schedule(delay, delay_ends_ms)
        self._extend_session(group, heartbeat.member, step.now_ms)
        if heartbeat.member.current != heartbeat.before.current:
            self._watch_revocation(group, heartbeat.member, step.now_ms)
        return result

    def _new_group(self, command: StreamsHeartbeat, step: Step) -> StreamsGroup:
        group_id = command.group_id
        if command.is_joining:
            self._context.claim(group_id, GroupKind.STREAMS, step)
            return StreamsGroup(group_id)
        if self._context.find(group_id) is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Streams group {group_id} not found.")
        raise self._context.not_found(group_id, GroupKind.STREAMS)

    def _leave(self, command: StreamsHeartbeat, step: Step) -> StreamsHeartbeatResult:
        group = self._existing(command.group_id)
        if command.shutdown_application and not group.is_empty:
            # This counts even if the sender has been fenced meanwhile: its fatal error concerns all members.
            group.request_shutdown(command.member_id)
        member = sender(group, command)
        if command.member_epoch == STATIC_LEAVE_EPOCH:
            # The tasks wait for the member's return until its session ends.
            active_since = dict.fromkeys(member.current.assigned.active, 0)
            away = replace(member.current, epoch=STATIC_LEAVE_EPOCH, revoking=NO_TASKS, active_since=active_since)
            step.write(records.current_assignment(group.group_id, member.member_id, away))
        else:
            remove_member(group, member, step)
        return StreamsHeartbeatResult(member_epoch=command.member_epoch)

    def _existing(self, group_id: str) -> StreamsGroup:
        if group_id not in self.groups:
            raise self._context.not_found(group_id, GroupKind.STREAMS)
        return self.groups[group_id]

    def _config(self, group: StreamsGroup) -> StreamsGroupConfig:
        return self._context.config(StreamsGroupConfig.resolve, group.group_id)

    # -- deadlines

    def next_deadline(self) -> int | None:
        return self._deadlines.next()

    def on_deadline(self, step: Step) -> None:
        deadline = self._deadlines.pop(step.now_ms)
        if deadline is None or deadline.group_id not in self.groups:
            return
        group = self.groups[deadline.group_id]
        member = group.members.get(deadline.member_id)
        if deadline.purpose is _Purpose.INITIAL_DELAY:
            self._assign_after_delay(group, step)
        elif member is not None and (deadline.purpose is _Purpose.SESSION or member.current.revoking != NO_TASKS):
            remove_member(group, member, step)

    def _assign_after_delay(self, group: StreamsGroup, step: Step) -> None:
        if group.is_empty:
            return
        try:
            configured = group.configured_topology(self._context.topics)
        except KafkaError:
            return  # The members get this error with their next heartbeats.
        rebalance = Rebalance(group, configured, self._config(group), step)
        rebalance.update_epoch(members_changed=False)
        rebalance.update_target(group.members.values(), group.task_offsets)

    def _extend_session(self, group: StreamsGroup, member: StreamsMember, now_ms: int) -> None:
        deadline = _Deadline(_Purpose.SESSION, group.group_id, member.member_id)
        self._deadlines.schedule(deadline, now_ms + self._config(group).session_timeout_ms)

    def _watch_revocation(self, group: StreamsGroup, member: StreamsMember, now_ms: int) -> None:
        if member.current.revoking != NO_TASKS:
            deadline = _Deadline(_Purpose.REVOCATION, group.group_id, member.member_id)
            self._deadlines.schedule(deadline, now_ms + max(member.metadata.rebalance_timeout_ms, 0))

    # -- the log and the topics

    def apply(self, record: MessageRecord) -> None:
        group_id = record.group_id
        if record.value is None and isinstance(record.key, StreamsGroupMetadataKey):
            self._forget(group_id)
            return
        if record.value is None and isinstance(record.key, StreamsGroupMemberMetadataKey):
            for purpose in (_Purpose.SESSION, _Purpose.REVOCATION):
                self._deadlines.cancel(_Deadline(purpose, group_id, record.key.member_id))
        if record.value is not None and group_id not in self.groups:
            self.groups[group_id] = StreamsGroup(group_id)
        if group_id in self.groups:
            self.groups[group_id].apply(record)

    def on_loaded(self, step: Step) -> None:
        rng = self._context.random
        for group in self.groups.values():
            # If the count began at 0 again, a member could take other endpoints for those that it knows.
            group.endpoints_epoch = rng.randrange(1, _LOADED_ENDPOINTS_EPOCH_MAX)
            for member in group.members.values():
                self._extend_session(group, member, step.now_ms)
                self._watch_revocation(group, member, step.now_ms)

    def revert(self, record: MessageRecord, step: Step) -> None:
        """Forget a group that was never stored, and try again later to remove a member whose deadline has passed."""
        group = self.groups.get(record.group_id)
        if group is None or not isinstance(record.key, StreamsGroupMemberMetadataKey):
            return
        member = group.members.get(record.key.member_id)
        if group.topology is None and group.is_empty:
            self._forget(group.group_id)
        elif member is None:
            group.task_offsets.pop(record.key.member_id, None)
        elif record.value is None:
            self._extend_session(group, member, step.now_ms)
            self._watch_revocation(group, member, step.now_ms + self._config(group).heartbeat_interval_ms)

    def on_topics_changed(self, names: Collection[str]) -> None:
        changed = frozenset(names)
        for group in self.groups.values():
            group.on_topics_changed(changed)

    def _forget(self, group_id: str) -> None:
        self.groups.pop(group_id, None)
        self._deadlines.cancel(_Deadline(_Purpose.INITIAL_DELAY, group_id))
