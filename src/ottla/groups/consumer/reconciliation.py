"""The reconciliation of a member: each heartbeat moves its assignment one step closer to the target.

1. Stable.
2. If the member has partitions to revoke: UnrevokedPartitions, in its old epoch, until its heartbeats no longer report
   these partitions.
3. The member gets the epoch of the target and every free partition. While other members still hold partitions of its
   target it is in UnreleasedPartitions, then Stable again.

``reconcile`` is a pure function of the member, the target and the heartbeat. The caller writes the result if it
differs.
"""

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct

from ottla.groups.consumer.records import Assignment, CurrentAssignment, MemberState, OwnedPartitions
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode, KafkaError

type Reported = Mapping[Uuid, Collection[int]]
"""The partitions that the member reports as owned in a heartbeat."""


class Goal(Struct, frozen=True, kw_only=True):
    """The target of a member, with the checks that decide which partitions it may have."""

    epoch: int
    target: Assignment
    is_subscribed: Callable[[Uuid], bool]
    """Return True if the member subscribes to the topic now. The target can be older than the subscription."""
    is_taken: Callable[[Uuid, int], bool]
    """Return True if any member, including this one, holds the partition."""


def reconcile(
    current: CurrentAssignment, goal: Goal, reported: Reported | None, *, subscription_changed: bool
) -> CurrentAssignment:
    """Return the member's next state, or the same object if nothing changes.

    ``reported is None``: the heartbeat does not contain the owned partitions. Raises FENCED_MEMBER_EPOCH for a state in
    the log that only a later release knows.
    """
    match current.state:
        case MemberState.STABLE:
            if current.epoch != goal.epoch:
                return _advance(current, goal, reported, current.epoch)
        case MemberState.UNREVOKED_PARTITIONS:
            if not _still_owns(current.revoking, reported):
                return _advance(current, goal, reported, current.epoch)
        case MemberState.UNRELEASED_PARTITIONS:
            return _advance(current, goal, reported, current.epoch)
        case MemberState.UNKNOWN:
            if reported is None or reported:
                raise KafkaError(
                    ErrorCode.FENCED_MEMBER_EPOCH,
                    "The consumer group member is in a unknown state."
                    " The member must abandon all its partitions and rejoin.",
                )
            return _advance(current, goal, reported, goal.epoch)
    return _drop_unsubscribed(current, goal, reported) if subscription_changed else current


def _advance(
    current: CurrentAssignment, goal: Goal, reported: Reported | None, revoking_epoch: int
) -> CurrentAssignment:
    """Return the next step towards the target. A member with partitions to revoke stays in ``revoking_epoch``."""
    assigned: dict[Uuid, Mapping[int, int]] = {}
    revoking: dict[Uuid, Mapping[int, int]] = {}
    gained: dict[Uuid, list[int]] = {}
    is_waiting = False
    for topic_id in dict.fromkeys((*goal.target, *current.assigned)):
        wanted = goal.target.get(topic_id, ()) if goal.is_subscribed(topic_id) else ()
        held = current.assigned.get(topic_id, {})
        if len(held) == len(wanted) and all(partition in held for partition in wanted):
            if held:
                assigned[topic_id] = held
            continue
        kept = {partition: held[partition] for partition in wanted if partition in held}
        given_up = {partition: epoch for partition, epoch in held.items() if partition not in kept}
        # Partitions that this member has just revoked still count as taken, by itself: it may have them again.
        own = current.revoking.get(topic_id, {})
        missing = [partition for partition in wanted if partition not in kept]
        free = [partition for partition in missing if partition in own or not goal.is_taken(topic_id, partition)]
        is_waiting = is_waiting or len(free) < len(missing)
        if kept:
            assigned[topic_id] = kept
        if given_up:
            revoking[topic_id] = given_up
        if free:
            gained[topic_id] = free
    if revoking and _still_owns(revoking, reported):
        return _step(current, revoking_epoch, MemberState.UNREVOKED_PARTITIONS, assigned, revoking)
    for topic_id, partitions in gained.items():
        assigned[topic_id] = {**assigned.get(topic_id, {}), **dict.fromkeys(partitions, goal.epoch)}
    state = MemberState.UNRELEASED_PARTITIONS if is_waiting else MemberState.STABLE
    return _step(current, goal.epoch, state, assigned, {})


def _drop_unsubscribed(current: CurrentAssignment, goal: Goal, reported: Reported | None) -> CurrentAssignment:
    """Revoke topics to which the member no longer subscribes, without waiting for a new target."""
    dropped = {topic_id: held for topic_id, held in current.assigned.items() if not goal.is_subscribed(topic_id)}
    if not dropped:
        return current
    assigned = {topic_id: held for topic_id, held in current.assigned.items() if topic_id not in dropped}
    revoking = dict(current.revoking)
    for topic_id, held in dropped.items():
        revoking[topic_id] = {**revoking.get(topic_id, {}), **held}
    if _still_owns(revoking, reported):
        return _step(current, current.epoch, MemberState.UNREVOKED_PARTITIONS, assigned, revoking)
    return _step(current, current.epoch, current.state, assigned, current.revoking)


def _step(
    current: CurrentAssignment,
    epoch: int,
    state: MemberState,
    assigned: OwnedPartitions,
    revoking: OwnedPartitions,
) -> CurrentAssignment:
    return CurrentAssignment(
        epoch=epoch, previous_epoch=current.epoch, state=state, assigned=assigned, revoking=revoking
    )


def _still_owns(revoking: OwnedPartitions, reported: Reported | None) -> bool:
    if reported is None:
        return True
    return any(
        partition in revoking.get(topic_id, ()) for topic_id, partitions in reported.items() for partition in partitions
    )
