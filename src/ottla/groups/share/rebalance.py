"""The reaction of a share group to a heartbeat: its next epoch, its target assignment, and the member's partitions.

Members share partitions, so nothing is revoked: a member moves to its target in one heartbeat. Only partitions with
initialized state are assigned. While the group waits for state or for the assignment interval, it asks its members for
an early heartbeat.
"""

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from ottla.config.groups.share import ShareGroupConfig
from ottla.groups.assignors.spec import MemberSpec, TargetAssignments
from ottla.groups.consumer.records import Assignment
from ottla.groups.consumer.topics import Topics, group_hash, topics_by_id
from ottla.groups.group import Step
from ottla.groups.heartbeats import may_assign
from ottla.groups.share import records
from ottla.groups.share.assignor import assign, by_topic, partitions_of
from ottla.groups.share.commands import PartitionId
from ottla.groups.share.group import ShareGroup, subscribed_names
from ottla.groups.share.records import CurrentAssignment, ShareMember
from ottla.groups.share.state_changes import RunningChange
from ottla.model import Uuid

EARLY_HEARTBEAT_MS_MIN: Final = 50


class Outcome(NamedTuple):
    """The group's target assignment after a heartbeat, and the next steps."""

    assignment_epoch: int
    targets: TargetAssignments
    heartbeat_interval_ms: int
    needs_initialization: bool = False


class Rebalance:
    """One check of a group against its ``members``, which include the change of the present heartbeat."""

    def __init__(
        self,
        group: ShareGroup,
        members: Mapping[str, ShareMember],
        *,
        topics: Topics,
        config: ShareGroupConfig,
        running: RunningChange | None,
    ) -> None:
        self._group = group
        self._members = members
        self._topics = topics
        self._config = config
        self._running = running
        self._names = subscribed_names(members.values())
        self._subscribed = topics_by_id(topics, self._names)

    def decide(self, step: Step, *, subscription_changed: bool) -> Outcome:
        """Write a new epoch and a new target assignment if the group needs them."""
        group = self._group
        assignable = self._assignable()
        epoch = group.epoch
        metadata_hash = group_hash(self._topics, self._names)
        if subscription_changed or metadata_hash != group.metadata_hash or self._is_outdated(assignable):
            epoch += 1
            step.write(records.epoch_record(group.group_id, epoch, metadata_hash))

        waits_ms = []
        assignment_epoch = group.assignment_epoch
        targets: TargetAssignments = group.targets
        if assignment_epoch < epoch:
            if self._may_assign(step.now_ms):
                assignment_epoch = epoch
                targets = self._assign(epoch, by_topic(assignable), step)
            else:
                waits_ms.append(group.assignment_timestamp_ms + self._config.assignment_interval_ms - step.now_ms)

        needs_initialization = False
        if self._running is not None:
            # Waiting as long as the change has taken so far is an exponential backoff.
            waits_ms.append(step.now_ms - self._running.started_ms)
        elif group.uninitialized(self._subscribed.values()):
            needs_initialization = step.now_ms >= group.initialize_after_ms
            waits_ms.append(group.initialize_after_ms - step.now_ms)

        group.is_settled = not waits_ms and not step.records
        interval_ms = self._config.heartbeat_interval_ms
        if waits_ms:
            interval_ms = min(interval_ms, max(min(waits_ms), EARLY_HEARTBEAT_MS_MIN))
        return Outcome(assignment_epoch, targets, interval_ms, needs_initialization)

    def _assignable(self) -> set[PartitionId]:
        """Return the subscribed partitions that have state, except those that are being reset."""
        partitions = {
            PartitionId(topic_id, index) for topic_id in self._subscribed for index in self._group.initialized(topic_id)
        }
        if self._running is not None:
            partitions.difference_update(self._running.change.start_offsets)
        return partitions

    def _is_outdated(self, assignable: set[PartitionId]) -> bool:
        """Return True if the target has the group's epoch, but other partitions than the assignable ones."""
        group = self._group
        if group.assignment_epoch < group.epoch:
            return False
        return assignable != {partition for target in group.targets.values() for partition in partitions_of(target)}

    def _may_assign(self, now_ms: int) -> bool:
        """Return True if the assignment interval has passed. It does not delay a group that consumes nothing."""
        group = self._group
        if not any(group.targets.values()):
            return True
        interval_ms = self._config.assignment_interval_ms
        return may_assign(last_ms=group.assignment_timestamp_ms, interval_ms=interval_ms, now_ms=now_ms)

    def _assign(self, epoch: int, assignable: Assignment, step: Step) -> TargetAssignments:
        group = self._group
        subscriptions = dict.fromkeys(member.topics for member in self._members.values())
        topic_ids = {names: frozenset(topics_by_id(self._topics, names)) for names in subscriptions}
        specs = {member_id: MemberSpec(topics=topic_ids[member.topics]) for member_id, member in self._members.items()}
        targets = assign(specs, assignable)
        for member_id, target in targets.items():
            if target != group.targets.get(member_id):
                step.write(records.target_record(group.group_id, member_id, target))
        step.write(records.assignment_epoch_record(group.group_id, epoch, step.now_ms))
        return targets


def reconcile(
    current: CurrentAssignment, epoch: int, target: Assignment, subscribed: Collection[Uuid]
) -> CurrentAssignment:
    """Move a member to its target of ``epoch``, without the topics that it has left since that was computed."""
    assigned = {topic_id: indexes for topic_id, indexes in target.items() if topic_id in subscribed}
    previous_epoch = current.previous_epoch if epoch == current.epoch else current.epoch
    return CurrentAssignment(epoch=epoch, previous_epoch=previous_epoch, assigned=assigned)
