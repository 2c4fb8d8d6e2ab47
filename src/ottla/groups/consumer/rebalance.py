"""The reaction of a consumer group to a change of its members: epochs, target assignments, reconciliation, removal.

One ``ConsumerRebalance`` serves all groups of a shard, for members of both protocols. Decisions use the group as it was
before the command; it changes when the records are applied. The records of a command have Kafka's order: the member,
the group's epoch, the target assignment, the member's current assignment.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from ottla.groups.assignors import ASSIGNORS
from ottla.groups.assignors.spec import GroupSpec, MemberSpec
from ottla.groups.classic.rebalance import Purpose
from ottla.groups.consumer.context import ConsumerContext
from ottla.groups.consumer.group import ConsumerGroup, ConsumerMember
from ottla.groups.consumer.reconciliation import Goal, Reported, reconcile
from ottla.groups.consumer.records import (
    Assignment,
    AssignmentEpoch,
    ConsumerGroupCurrentMemberAssignment,
    ConsumerGroupMemberMetadata,
    ConsumerGroupMetadata,
    ConsumerGroupPartitionMetadata,
    ConsumerGroupRegularExpression,
    ConsumerGroupTargetAssignmentMember,
    ConsumerGroupTargetAssignmentMetadata,
    CurrentAssignment,
    GroupEpoch,
    MemberState,
)
from ottla.groups.consumer.regexes import RegexResolution
from ottla.groups.consumer.subscriptions import Subscriptions
from ottla.groups.consumer.topics import Topic, group_hash
from ottla.groups.group import Step
from ottla.groups.heartbeats import group_full, may_assign
from ottla.groups.records import GroupKind
from ottla.model import Uuid


class Change(NamedTuple):
    """A member before and after a command. For a new member, ``before`` has no content."""

    before: ConsumerMember
    after: ConsumerMember


class ConsumerRebalance:
    """The rebalance protocol of consumer groups."""

    __slots__ = ("_context", "_regexes")

    def __init__(self, context: ConsumerContext, regexes: RegexResolution) -> None:
        self._context = context
        self._regexes = regexes

    # -- new, changed and removed members

    def check_room(self, group: ConsumerGroup, member_id: str, instance_id: str | None) -> None:
        """Raise GROUP_MAX_SIZE_REACHED if the group has no room for this member. A static member keeps its place."""
        limit = self._context.consumer.max_size
        if len(group.members) >= limit and member_id not in group.members and group.static_member(instance_id) is None:
            raise group_full(GroupKind.CONSUMER, limit)

    def replace_static(self, group: ConsumerGroup, old: ConsumerMember, member_id: str, step: Step) -> ConsumerMember:
        """Replace a restarted static member: the new member id keeps the partitions and starts in epoch 0."""
        new = replace(old, member_id=member_id, current=replace(old.current, epoch=0, previous_epoch=0))
        _write_removal(group, old, step)
        step.write(ConsumerGroupMemberMetadata(group.group_id, member_id, new.metadata))
        target = group.targets.get(old.member_id, {})
        step.write(ConsumerGroupTargetAssignmentMember(group.group_id, member_id, target))
        step.write(ConsumerGroupCurrentMemberAssignment(group.group_id, member_id, new.current))
        return new

    def update(self, group: ConsumerGroup, change: Change, reported: Reported | None, step: Step) -> ConsumerMember:
        """Store the member's description, compute a new target if the group needs one, and reconcile the member."""
        subscription_changed, epoch = self.write_changes(group, change, step)
        target_epoch, target = self._update_target(group, epoch, change, step)
        return self.move_member(
            group, change.after, (target_epoch, target), reported, step, subscription_changed=subscription_changed
        )

    def write_changes(self, group: ConsumerGroup, change: Change, step: Step) -> tuple[bool, int]:
        """Write the member and, if the change can affect the assignment, the group's next epoch.

        Returns True if the member's subscription changed, and the group's epoch.
        """
        before, after = change
        if after.metadata != before.metadata:
            step.write(ConsumerGroupMemberMetadata(group.group_id, after.member_id, after.metadata))
        names_changed = after.metadata.topics != before.metadata.topics
        regex = self._regexes.update(group, before.metadata.regex, after.metadata.regex, step)
        epoch = group.epoch
        must_bump = names_changed or regex.is_resolved or self._changes_assignor(group, change)
        if must_bump or not group.metadata_is_fresh:
            epoch = self._update_epoch(group, change, step, must_bump=must_bump)
        return names_changed or regex.has_changed, epoch

    def fence(self, group: ConsumerGroup, members: Sequence[ConsumerMember], step: Step) -> None:
        """Remove these members. Their partitions are free at once, and the other members get a new target."""
        for member in members:
            _write_removal(group, member, step)
            self._context.forget_member(group.group_id, member.member_id)
        subscriptions = group.subscriptions.copy()
        for member in members:
            subscriptions.remove(member.metadata)
        for regex in group.resolved:
            if not subscriptions.members_with(regex):
                step.write(ConsumerGroupRegularExpression(group.group_id, regex, None))
                subscriptions.remove_matches(group.resolved[regex].topics)
        metadata_hash = group_hash(self._context.topics, subscriptions.topics())
        step.write(
            ConsumerGroupMetadata(group.group_id, GroupEpoch(epoch=group.epoch + 1, metadata_hash=metadata_hash))
        )
        if len(members) == len(group.members):
            # An empty group has nothing to assign, and its next member need not wait for the assignment interval.
            empty = AssignmentEpoch(epoch=group.epoch + 1, timestamp_ms=0)
            step.write(ConsumerGroupTargetAssignmentMetadata(group.group_id, empty))

    # -- epochs

    def _changes_assignor(self, group: ConsumerGroup, change: Change) -> bool:
        """Return True if most members prefer another assignor after the change than before."""
        if change.before.metadata.assignor == change.after.metadata.assignor:
            return False
        default = self._context.consumer.assignors[0]
        return (group.assignor_with(None, None) or default) != (group.assignor_with(*change) or default)

    def _update_epoch(self, group: ConsumerGroup, change: Change, step: Step, *, must_bump: bool) -> int:
        """Return the group's epoch, a new one if its topics have changed or if ``must_bump`` is set."""
        subscriptions = _subscriptions_after(group, change)
        metadata_hash = group_hash(self._context.topics, subscriptions.topics())
        epoch = group.epoch
        if must_bump or metadata_hash != group.metadata_hash:
            epoch += 1
            step.write(ConsumerGroupMetadata(group.group_id, GroupEpoch(epoch=epoch, metadata_hash=metadata_hash)))
        group.checked_epoch = epoch
        if group.has_partition_metadata:
            step.write(ConsumerGroupPartitionMetadata(group.group_id, None))
        return epoch

    def _update_target(self, group: ConsumerGroup, epoch: int, change: Change, step: Step) -> tuple[int, Assignment]:
        """Return the assignment epoch and the member's target. Compute a new one if the group has a newer epoch.

        A new target must also respect the interval between two assignments.
        """
        after = change.after
        if group.assignment_epoch >= epoch or not self._may_assign(group, step.now_ms):
            return group.assignment_epoch, group.target_of(after)
        settings = self._context.consumer
        name = group.assignor_with(change.before, after) or settings.assignors[0]
        members = {member.member_id: member for member in group.members.values()}
        old = group.static_member(after.instance_id)
        if old is not None and old.member_id != after.member_id:
            del members[old.member_id]
        members[after.member_id] = after
        targets = ASSIGNORS.get(name, ASSIGNORS[settings.assignors[0]])(self._spec(group, change, members))
        for member_id in members:
            target = targets.get(member_id, {})
            if target != group.targets.get(member_id):
                step.write(ConsumerGroupTargetAssignmentMember(group.group_id, member_id, target))
        step.write(
            ConsumerGroupTargetAssignmentMetadata(
                group.group_id, AssignmentEpoch(epoch=epoch, timestamp_ms=step.now_ms)
            )
        )
        return epoch, targets.get(after.member_id, {})

    def _may_assign(self, group: ConsumerGroup, now_ms: int) -> bool:
        interval_ms = self._context.times_of(group.group_id).assignment_interval_ms
        return may_assign(last_ms=group.assignment_timestamp_ms, interval_ms=interval_ms, now_ms=now_ms)

    def _spec(self, group: ConsumerGroup, change: Change, members: dict[str, ConsumerMember]) -> GroupSpec:
        subscribed = _SubscribedTopics(group, self._context.topics.named)
        specs = {
            member_id: MemberSpec(
                topics=subscribed.of(member), instance_id=member.instance_id, target=group.target_of(member)
            )
            for member_id, member in members.items()
        }
        return GroupSpec(
            members=specs,
            is_homogeneous=_subscriptions_after(group, change).is_homogeneous(len(members)),
            partitions=subscribed.partitions,
            is_targeted=group.is_targeted,
        )

    # -- reconciliation

    def move_member(
        self,
        group: ConsumerGroup,
        member: ConsumerMember,
        goal: tuple[int, Assignment],
        reported: Reported | None,
        step: Step,
        *,
        subscription_changed: bool,
    ) -> ConsumerMember:
        """Reconcile a member with its target, and write its assignment if it changed."""
        target_epoch, target = goal
        if not subscription_changed and member.is_reconciled_to(target_epoch):
            return member
        current = reconcile(
            member.current,
            Goal(
                epoch=target_epoch,
                target=target,
                is_subscribed=self._is_subscribed(group, member),
                is_taken=group.is_taken,
            ),
            reported,
            subscription_changed=subscription_changed,
        )
        if current == member.current:
            return member
        step.write(ConsumerGroupCurrentMemberAssignment(group.group_id, member.member_id, current))
        self._watch_revocation(group, member, current, step.now_ms)
        return replace(member, current=current)

    def _is_subscribed(self, group: ConsumerGroup, member: ConsumerMember) -> Callable[[Uuid], bool]:
        identified = self._context.topics.identified
        names = frozenset(_topic_names(group, member))

        def is_subscribed(topic_id: Uuid) -> bool:
            topic = identified(topic_id)
            return topic is not None and topic.name in names

        return is_subscribed

    def _watch_revocation(
        self, group: ConsumerGroup, member: ConsumerMember, current: CurrentAssignment, now_ms: int
    ) -> None:
        """Set the deadline for a member to revoke partitions: its rebalance timeout.

        Classic members have a deadline for their next join instead.
        """
        if member.speaks_classic:
            return
        if current.state is MemberState.UNREVOKED_PARTITIONS:
            at_ms = now_ms + member.metadata.rebalance_timeout_ms
            self._context.await_revocation(group.group_id, member.member_id, at_ms)
        else:
            self._context.cancel(Purpose.CONSUMER_REVOCATION, group.group_id, member.member_id)


class _SubscribedTopics:
    """The topic ids to which members subscribe, computed once for all members with the same subscription."""

    __slots__ = ("_group", "_known", "_named", "partitions")

    def __init__(self, group: ConsumerGroup, named: Callable[[str], Topic | None]) -> None:
        self._group = group
        self._named = named
        self._known: dict[tuple[tuple[str, ...], str], frozenset[Uuid]] = {}
        self.partitions: dict[Uuid, int] = {}
        """The number of partitions of each topic, for the members seen so far."""

    def of(self, member: ConsumerMember) -> frozenset[Uuid]:
        key = (member.metadata.topics, member.metadata.regex)
        known = self._known.get(key)
        if known is None:
            topics = [self._named(name) for name in _topic_names(self._group, member)]
            existing = {topic.topic_id: topic.partitions for topic in topics if topic is not None}
            self.partitions.update(existing)
            known = self._known[key] = frozenset(existing)
        return known


def _topic_names(group: ConsumerGroup, member: ConsumerMember) -> Iterable[str]:
    resolved = group.resolved.get(member.metadata.regex) if member.metadata.regex else None
    return member.metadata.topics if resolved is None else (*member.metadata.topics, *resolved.topics)


def _subscriptions_after(group: ConsumerGroup, change: Change) -> Subscriptions:
    subscriptions = group.subscriptions.copy()
    before, after = change
    subscriptions.remove(before.metadata)
    subscriptions.add(after.metadata)
    regex = before.metadata.regex
    if regex and not subscriptions.members_with(regex) and regex in group.resolved:
        subscriptions.remove_matches(group.resolved[regex].topics)
    return subscriptions


def _write_removal(group: ConsumerGroup, member: ConsumerMember, step: Step) -> None:
    step.write(ConsumerGroupCurrentMemberAssignment(group.group_id, member.member_id, None))
    step.write(ConsumerGroupTargetAssignmentMember(group.group_id, member.member_id, None))
    step.write(ConsumerGroupMemberMetadata(group.group_id, member.member_id, None))
