"""The share groups of one shard: heartbeats, sessions and descriptions.

Sessions are not stored. A new coordinator gives every member a full session.
"""

from collections.abc import Collection
from typing import Final

from ottla.config.groups.share import ShareGroupConfig
from ottla.groups.consumer.describe import with_topic_names
from ottla.groups.consumer.records import ascending_names
from ottla.groups.consumer.topics import group_hash, topics_by_id
from ottla.groups.deadlines import Deadlines
from ottla.groups.group import ShardDecision, Step
from ottla.groups.heartbeats import check_not_blank, fenced_epoch, group_full
from ottla.groups.kinds import ShardContext
from ottla.groups.records import GroupKind, MessageRecord
from ottla.groups.share import records
from ottla.groups.share.assignor import ASSIGNOR_NAME
from ottla.groups.share.commands import (
    JOIN_EPOCH,
    LEAVE_EPOCH,
    DescribedShareGroup,
    DescribedShareMember,
    ShareHeartbeat,
    ShareHeartbeatResult,
)
from ottla.groups.share.group import ShareGroup, subscribed_names
from ottla.groups.share.rebalance import Outcome, Rebalance, reconcile
from ottla.groups.share.records import ShareMember
from ottla.groups.share.state_changes import StateChanges
from ottla.model import Decision
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey
from ottla.wire.messages.share_group_metadata_key import ShareGroupMetadataKey

MEMBER_ID_LENGTH_MAX: Final = 36


class ShareGroups:
    """``GroupsOfKind`` for share groups. ``state`` has the commands that involve the share coordinator."""

    __slots__ = ("_context", "_sessions", "groups", "state")

    def __init__(self, context: ShardContext) -> None:
        self._context = context
        self._sessions: Deadlines[tuple[str, str]] = Deadlines()
        self.groups: dict[str, ShareGroup] = {}
        self.state = StateChanges(context, self.groups)

    # -- commands

    def heartbeat(self, command: ShareHeartbeat, now_ms: int) -> ShardDecision:
        """Answer with a ``ShareHeartbeatResult``. Raises ``KafkaError`` if the heartbeat is refused."""
        step = Step(now_ms)
        group = self._group_of(command, step)
        self._check_sender(group, command)
        if command.member_epoch == LEAVE_EPOCH:
            self._remove(group, command.member_id, step)
            return step.decision(ShareHeartbeatResult(member_epoch=LEAVE_EPOCH))
        result = self._update(group, command, step)
        self._extend_session(command.group_id, command.member_id, now_ms)
        return step.decision(result)

    def describe(self, group_id: str) -> ShardDecision:
        """Answer with a ``DescribedShareGroup``. Raises GROUP_ID_NOT_FOUND."""
        group = self.groups.get(group_id)
        if group is None:
            raise self._context.not_found(group_id, GroupKind.SHARE)
        members = tuple(
            DescribedShareMember(
                member_id=member_id,
                member_epoch=group.current_of(member_id).epoch,
                rack_id=member.rack_id,
                client_id=member.client_id,
                client_host=member.client_host,
                topics=member.topics,
                assigned=with_topic_names(group.current_of(member_id).assigned, self._context.topics),
            )
            for member_id, member in group.members.items()
        )
        described = DescribedShareGroup(
            state=group.state_name,
            epoch=group.epoch,
            assignment_epoch=group.assignment_epoch,
            assignor=ASSIGNOR_NAME,
            members=members,
        )
        return Decision(response=described)

    def initialized_partitions(self, group_id: str) -> ShardDecision:
        """Answer with the id, the name and the initialized partitions of each existing topic that has any."""
        topics = self.groups[group_id].state_topics if group_id in self.groups else {}
        initialized = {topic_id: sorted(topic.initialized) for topic_id, topic in topics.items() if topic.initialized}
        return Decision(response=with_topic_names(initialized, self._context.topics))

    # -- for the shard

    def apply(self, record: MessageRecord) -> None:
        group_id = record.group_id
        if group_id not in self.groups:
            if record.value is None:
                return
            self.groups[group_id] = ShareGroup(group_id)
        group = self.groups[group_id]
        group.apply(record)
        if isinstance(record.key, ShareGroupMemberMetadataKey):
            group.track_missing_topics(self._context.topics)
        match record:
            case MessageRecord(ShareGroupMetadataKey(), None):
                del self.groups[group_id]
            case MessageRecord(ShareGroupMemberMetadataKey(member_id=member_id), None):
                self._sessions.cancel((group_id, member_id))

    def on_loaded(self, step: Step) -> None:
        for group in self.groups.values():
            for member_id in group.members:
                self._extend_session(group.group_id, member_id, step.now_ms)

    def revert(self, record: MessageRecord, step: Step) -> None:
        """Give a new session to a member whose removal could not be written."""
        if isinstance(record.key, ShareGroupMemberMetadataKey) and record.value is None:
            self._extend_session(record.group_id, record.key.member_id, step.now_ms)

    def on_topics_changed(self, names: Collection[str]) -> None:
        if names:
            for group in self.groups.values():
                group.is_settled = False
                group.track_missing_topics(self._context.topics)

    def next_deadline(self) -> int | None:
        return self._sessions.next()

    def on_deadline(self, step: Step) -> None:
        expired = self._sessions.pop(step.now_ms)
        if expired is None:
            return
        group_id, member_id = expired
        group = self.groups.get(group_id)
        if group is not None and member_id in group.members:
            self._remove(group, member_id, step)

    # -- private

    def _group_of(self, command: ShareHeartbeat, step: Step) -> ShareGroup:
        """Return the group of a heartbeat. A new one is added to ``groups`` when its records are applied."""
        group_id = command.group_id
        if group_id in self.groups:
            return self.groups[group_id]
        if command.member_epoch == JOIN_EPOCH:
            self._context.claim(group_id, GroupKind.SHARE, step)
            return ShareGroup(group_id)
        if command.member_epoch != LEAVE_EPOCH and self._context.find(group_id) is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Share group {group_id} not found.")
        raise self._context.not_found(group_id, GroupKind.SHARE)

    def _check_sender(self, group: ShareGroup, command: ShareHeartbeat) -> None:
        if command.member_epoch == JOIN_EPOCH:
            size_max = self._config(group.group_id).size_max
            if len(group.members) >= size_max and command.member_id not in group.members:
                raise group_full(GroupKind.SHARE, size_max)
            return
        group.check_member(command.member_id)
        current = group.current_of(command.member_id)
        # A member still has its previous epoch if the last answer was lost.
        if command.member_epoch not in (LEAVE_EPOCH, current.epoch, current.previous_epoch):
            raise fenced_epoch(GroupKind.SHARE, received=command.member_epoch, known=current.epoch)

    def _update(self, group: ShareGroup, command: ShareHeartbeat, step: Step) -> ShareHeartbeatResult:
        member_id = command.member_id
        before = group.members.get(member_id, ShareMember())
        member = _updated(before, command)
        if member != before:
            step.write(records.member_record(group.group_id, member_id, member))
        outcome = self._rebalance(group, member_id, member, step, subscription_changed=member.topics != before.topics)

        known = group.current_of(member_id)
        subscribed = topics_by_id(self._context.topics, member.topics)
        current = reconcile(known, outcome.assignment_epoch, outcome.targets.get(member_id, {}), subscribed)
        if current != known:
            step.write(records.current_record(group.group_id, member_id, current))
        is_in_sync = command.member_epoch == known.epoch and command.topics is None
        return ShareHeartbeatResult(
            member_epoch=current.epoch,
            heartbeat_interval_ms=outcome.heartbeat_interval_ms,
            assignment=None if is_in_sync and current.assigned == known.assigned else current.assigned,
            needs_initialization=outcome.needs_initialization,
        )

    def _rebalance(
        self, group: ShareGroup, member_id: str, member: ShareMember, step: Step, *, subscription_changed: bool
    ) -> Outcome:
        config = self._config(group.group_id)
        if group.is_settled and not subscription_changed:
            return Outcome(group.assignment_epoch, group.targets, config.heartbeat_interval_ms)
        members = {**group.members, member_id: member}
        running = self.state.running.get(group.group_id)
        rebalance = Rebalance(group, members, topics=self._context.topics, config=config, running=running)
        return rebalance.decide(step, subscription_changed=subscription_changed)

    def _remove(self, group: ShareGroup, member_id: str, step: Step) -> None:
        step.records += records.member_tombstones(group.group_id, member_id)
        others = [member for other_id, member in group.members.items() if other_id != member_id]
        metadata_hash = group_hash(self._context.topics, subscribed_names(others))
        step.write(records.epoch_record(group.group_id, group.epoch + 1, metadata_hash))
        if not others:
            step.write(records.assignment_epoch_record(group.group_id, group.epoch + 1, 0))

    def _extend_session(self, group_id: str, member_id: str, now_ms: int) -> None:
        self._sessions.schedule((group_id, member_id), now_ms + self._config(group_id).session_timeout_ms)

    def _config(self, group_id: str) -> ShareGroupConfig:
        return self._context.config(ShareGroupConfig.resolve, group_id)


def check_heartbeat(command: ShareHeartbeat) -> None:
    """Raise INVALID_REQUEST for a heartbeat that is invalid in any group."""
    if not 0 < len(command.member_id) <= MEMBER_ID_LENGTH_MAX:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Invalid member id in the request.")
    check_not_blank({"MemberId": command.member_id, "GroupId": command.group_id, "RackId": command.rack_id})
    if command.member_epoch == JOIN_EPOCH and not command.topics:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "SubscribedTopicNames must be set in first request.")
    if command.member_epoch < LEAVE_EPOCH:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "MemberEpoch is invalid.")


def _updated(member: ShareMember, command: ShareHeartbeat) -> ShareMember:
    return ShareMember(
        rack_id=member.rack_id if command.rack_id is None else command.rack_id,
        client_id=command.client_id,
        client_host=command.client_host,
        topics=member.topics if command.topics is None else ascending_names(command.topics),
    )
