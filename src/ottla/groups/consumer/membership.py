"""The heartbeats of members that use the consumer protocol: to join, to report changes, to leave.

All state is in the group's records, except the deadlines. A deadline can remain after an append that failed; it then
has no effect. The deadlines of a member that leaves are cancelled when this is decided; if the record cannot be
written, the member gets a new session.
"""

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from ottla.groups.classic.rebalance import DeadlineKey, Purpose
from ottla.groups.commands import ConsumerHeartbeat, ConsumerHeartbeatResult
from ottla.groups.consumer.context import ConsumerContext
from ottla.groups.consumer.group import LEAVE_EPOCH, STATIC_LEAVE_EPOCH, ConsumerGroup, ConsumerMember
from ottla.groups.consumer.migration import Migration
from ottla.groups.consumer.rebalance import Change, ConsumerRebalance
from ottla.groups.consumer.reconciliation import Reported
from ottla.groups.consumer.records import (
    ConsumerGroupCurrentMemberAssignment,
    ConsumerGroupMemberMetadata,
    ConsumerGroupMetadata,
    ConsumerGroupRecord,
    MemberMetadata,
    MemberState,
    OwnedPartitions,
    ascending_names,
)
from ottla.groups.consumer.regexes import RegexResolution
from ottla.groups.group import Step
from ottla.groups.heartbeats import fenced_epoch, owner_of, unreleased_instance
from ottla.groups.records import GroupKind
from ottla.model.packed_dict import PackedDict


class ConsumerMembership:
    """The consumer groups of one shard."""

    __slots__ = ("_context", "_groups", "_migration", "_rebalance", "_regexes")

    def __init__(
        self,
        *,
        groups: PackedDict[str, ConsumerGroup],
        context: ConsumerContext,
        rebalance: ConsumerRebalance,
        regexes: RegexResolution,
        migration: Migration,
    ) -> None:
        self._groups = groups
        self._context = context
        self._rebalance = rebalance
        self._regexes = regexes
        self._migration = migration

    # -- heartbeats

    def heartbeat(self, command: ConsumerHeartbeat, step: Step) -> ConsumerHeartbeatResult:
        """Handle a heartbeat and return its answer. Raises ``KafkaError`` to refuse it."""
        if command.member_epoch in (LEAVE_EPOCH, STATIC_LEAVE_EPOCH):
            return self._leave(command, step)
        is_joining = command.member_epoch == 0
        group = self._migration.consumer_group(command.group_id, step, joining=is_joining)
        self._rebalance.check_room(group, command.member_id, command.group_instance_id)
        before = self._member(group, command, step)
        after = before
        metadata = _updated(before.metadata, command)
        if metadata != before.metadata:
            after = replace(before, metadata=metadata)
        after = self._rebalance.update(group, Change(before, after), command.owned, step)
        self._migration.finish_upgrade(group, step)
        self._context.extend_session(command.group_id, after.member_id, step.now_ms)
        sends_assignment = is_joining or _is_full(command) or after.current.assigned != before.current.assigned
        return ConsumerHeartbeatResult(
            member_id=after.member_id,
            member_epoch=after.epoch,
            heartbeat_interval_ms=self._context.times_of(command.group_id).heartbeat_interval_ms,
            assignment=after.current.assigned if sends_assignment else None,
        )

    def _member(self, group: ConsumerGroup, command: ConsumerHeartbeat, step: Step) -> ConsumerMember:
        """Return the sender: a known member with its epoch, a new member, or a restarted static member."""
        member_id = command.member_id or self._context.new_member_id()
        is_joining = command.member_epoch == 0
        if command.group_instance_id is None:
            member = group.members.get(member_id)
            if member is None and is_joining:
                return ConsumerMember(member_id=member_id)
            member = group.member(member_id)
            _check_epoch(member, command)
            return member
        existing = group.static_member(command.group_instance_id)
        if not is_joining:
            existing = owner_of(existing, command.group_instance_id, member_id)
            _check_epoch(existing, command)
            return existing
        if existing is None:
            return group.members.get(member_id, ConsumerMember(member_id=member_id))
        if existing.epoch != STATIC_LEAVE_EPOCH and not existing.speaks_classic:
            raise unreleased_instance(command.group_instance_id, member_id, existing.member_id)
        return self._rebalance.replace_static(group, existing, member_id, step)

    def _leave(self, command: ConsumerHeartbeat, step: Step) -> ConsumerHeartbeatResult:
        group = self._existing(command.group_id)
        result = ConsumerHeartbeatResult(member_id=command.member_id, member_epoch=command.member_epoch)
        if command.group_instance_id is None:
            self._remove(group, [group.member(command.member_id)], step)
            return result
        static = group.static_member(command.group_instance_id)
        member = owner_of(static, command.group_instance_id, command.member_id)
        if command.member_epoch != STATIC_LEAVE_EPOCH:
            self._remove(group, [member], step)
            return result
        # The static member keeps its partitions until it returns or its session ends. Epoch 0 accepts commits of all
        # epochs.
        held = {topic_id: dict.fromkeys(epochs, 0) for topic_id, epochs in member.current.assigned.items()}
        away = replace(member.current, epoch=STATIC_LEAVE_EPOCH, assigned=held, revoking={})
        step.write(ConsumerGroupCurrentMemberAssignment(group.group_id, member.member_id, away))
        return result

    def _existing(self, group_id: str) -> ConsumerGroup:
        group = self._groups.get(group_id)
        if group is None:
            raise self._context.shard.not_found(group_id, GroupKind.CONSUMER)
        return group

    def _remove(self, group: ConsumerGroup, members: list[ConsumerMember], step: Step) -> None:
        """Remove members that leave or are fenced. If only classic members are left, change to a classic group."""
        if not self._migration.downgrade_without(group, members, step):
            self._rebalance.fence(group, members, step)

    def remove_members(self, group: ConsumerGroup, members: list[ConsumerMember], step: Step) -> None:
        """Remove members whose LeaveGroup request came in the classic protocol."""
        if members:
            self._remove(group, members, step)

    # -- deadlines

    def on_deadline(self, key: DeadlineKey, step: Step) -> None:
        group = self._groups.get(key.group_id)
        if key.purpose is Purpose.CONSUMER_REGEX:
            self._regexes.on_deadline(group, key.group_id, step)
            return
        member = None if group is None else group.members.get(key.member_id)
        if group is None or member is None:
            return
        if key.purpose is Purpose.CONSUMER_REVOCATION and not _must_revoke(member):
            return
        self._remove(group, [member], step)

    def on_loaded(self, step: Step) -> None:
        """Start the session of every member, and the time in which it must revoke partitions."""
        for group in self._groups.objects.values():
            for member in group.members.values():
                self._context.extend_session(group.group_id, member.member_id, step.now_ms)
                if _must_revoke(member) and not member.speaks_classic:
                    at_ms = step.now_ms + member.metadata.rebalance_timeout_ms
                    self._context.await_revocation(group.group_id, member.member_id, at_ms)

    def on_topics_changed(self, names: Iterable[str]) -> None:
        """Make the groups of new, deleted or changed topics compare their metadata hash at the next heartbeat."""
        changed = tuple(names)
        for group in self._groups.objects.values():
            if any(name in group.subscriptions for name in changed):
                group.checked_epoch = None

    # -- records

    def fold(self, record: ConsumerGroupRecord, *, create: Callable[[str], ConsumerGroup]) -> None:
        """Apply one record. ``create`` adds a group whose first record this is."""
        group = self._groups.get(record.group_id)
        if group is None:
            if record.value is None:
                return
            group = create(record.group_id)
        group.fold(record)
        if record.value is None and isinstance(record, ConsumerGroupMetadata):
            self._regexes.forget(record.group_id)
            del self._groups[record.group_id]

    def revert(self, record: ConsumerGroupRecord, step: Step) -> None:
        """Give a new session to a member whose removal could not be written."""
        if isinstance(record, ConsumerGroupMemberMetadata) and record.value is None:
            group = self._groups.get(record.group_id)
            key = DeadlineKey(Purpose.CONSUMER_SESSION, record.group_id, record.member_id)
            if group is None or record.member_id not in group.members:
                return
            if self._context.deadlines.at(key) is None:
                self._context.extend_session(record.group_id, record.member_id, step.now_ms)


def _must_revoke(member: ConsumerMember) -> bool:
    """Return True if the member has partitions to revoke. A static member has revoked them when it leaves."""
    return member.current.state is MemberState.UNREVOKED_PARTITIONS and member.epoch != STATIC_LEAVE_EPOCH


def _check_epoch(member: ConsumerMember, command: ConsumerHeartbeat) -> None:
    """Raise unless the heartbeat has the member's epoch, or the previous one if the last answer may have been lost."""
    received = command.member_epoch
    if received in (0, member.epoch):
        return
    is_previous = received < member.epoch and received == member.current.previous_epoch
    if not (is_previous and _is_within(command.owned, member.current.assigned)):
        raise fenced_epoch(GroupKind.CONSUMER, received=received, known=member.epoch)


def _is_within(owned: Reported | None, assigned: OwnedPartitions) -> bool:
    if owned is None:
        return False
    return all(
        topic_id in assigned and all(partition in assigned[topic_id] for partition in partitions)
        for topic_id, partitions in owned.items()
    )


def _is_full(command: ConsumerHeartbeat) -> bool:
    """Return True if the heartbeat contains all fields. The member then also gets its whole assignment."""
    subscribes = command.topics is not None or command.regex is not None
    return command.rebalance_timeout_ms != -1 and subscribes and command.owned is not None


def _updated(metadata: MemberMetadata, command: ConsumerHeartbeat) -> MemberMetadata:
    """Return the member's description after this heartbeat. Fields that it does not contain stay."""
    rebalance_timeout_ms = command.rebalance_timeout_ms
    return MemberMetadata(
        instance_id=metadata.instance_id if command.group_instance_id is None else command.group_instance_id,
        rack_id=metadata.rack_id if command.rack_id is None else command.rack_id,
        client_id=command.client_id,
        client_host=command.client_host,
        topics=metadata.topics if command.topics is None else ascending_names(command.topics),
        regex=metadata.regex if command.regex is None else command.regex,
        rebalance_timeout_ms=metadata.rebalance_timeout_ms if rebalance_timeout_ms == -1 else rebalance_timeout_ms,
        assignor=metadata.assignor if command.assignor is None else command.assignor,
        classic=None,
    )
