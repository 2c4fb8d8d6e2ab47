"""Move a member from its current tasks to its target, one heartbeat at a time.

The member first revokes the tasks that it loses, and stays in its epoch until it reports that. Then it enters the
target's epoch, and gets each new task when other members have released it. A task that only changes its role stays with
the member throughout, so that its state stores stay open.
"""

from collections.abc import Callable, Mapping
from enum import IntEnum

from msgspec import Struct

from ottla.groups.streams.tasks import NO_TASKS, Task, Tasks
from ottla.wire.errors import ErrorCode, KafkaError


class MemberState(IntEnum):
    """The state of a member's reconciliation. The numbers are those of the log, and differ from a consumer's."""

    STABLE = 1
    UNREVOKED_TASKS = 2
    UNRELEASED_TASKS = 3
    UNKNOWN = 127


class CurrentAssignment(Struct, frozen=True, kw_only=True):
    epoch: int = 0
    previous_epoch: int = 0
    state: MemberState = MemberState.STABLE
    assigned: Tasks = NO_TASKS
    revoking: Tasks = NO_TASKS
    active_since: Mapping[Task, int] = {}
    """The epoch in which the member got each active task, including those that it is revoking."""

    @property
    def held(self) -> frozenset[Task]:
        return self.assigned.all | self.revoking.all

    def is_reconciled_to(self, assignment_epoch: int) -> bool:
        return self.state is MemberState.STABLE and self.epoch == assignment_epoch


class Goal(Struct, frozen=True, kw_only=True):
    """A member's target, and the tasks of other members that are in its way."""

    epoch: int
    target: Tasks
    is_active_elsewhere: Callable[[Task], bool]
    is_held_in_process: Callable[[Task], bool]


def reconcile(current: CurrentAssignment, goal: Goal, owned: Tasks | None) -> CurrentAssignment:
    """Return the member's next assignment. ``owned`` is None if the heartbeat does not report the member's tasks."""
    if current.is_reconciled_to(goal.epoch):
        return current
    if current.state is MemberState.UNKNOWN and owned != NO_TASKS:
        raise KafkaError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            "The streams group member is in an unknown state. The member must abandon all its tasks and rejoin.",
        )
    epoch = current.epoch
    if current.state is MemberState.UNREVOKED_TASKS:
        if not _has_revoked(current, owned):
            return current
        epoch += 1
    reduced = _revoke(current, goal.target, epoch)
    return _grant(reduced, goal) if _has_revoked(reduced, owned) else reduced


def _revoke(current: CurrentAssignment, target: Tasks, epoch: int) -> CurrentAssignment:
    """Split the assigned tasks into those that stay and those to revoke. A replica stays until it can become active."""
    assigned = current.assigned
    kept = Tasks(
        active=assigned.active & target.active,
        standby=(assigned.all & target.standby) | (assigned.standby & target.active),
        warmup=(assigned.all & target.warmup) | (assigned.warmup & target.active),
    )
    revoking = Tasks(
        active=assigned.active - target.active,
        standby=assigned.standby - target.all,
        warmup=assigned.warmup - target.all,
    )
    return CurrentAssignment(
        epoch=epoch,
        previous_epoch=current.epoch,
        state=MemberState.UNREVOKED_TASKS,
        assigned=kept,
        revoking=revoking,
        active_since={task: current.active_since[task] for task in assigned.active},
    )


def _has_revoked(current: CurrentAssignment, owned: Tasks | None) -> bool:
    if owned is None:
        return current.revoking == NO_TASKS
    # After a lost response, the member can own a task in its former role.
    lost = current.revoking.all - current.assigned.all
    return owned.active.isdisjoint(current.revoking.active) and owned.all.isdisjoint(lost)


def _grant(reduced: CurrentAssignment, goal: Goal) -> CurrentAssignment:
    """Add the tasks of the target that are free."""
    kept = reduced.assigned
    free = goal.target.without(frozenset(filter(goal.is_held_in_process, goal.target.all - kept.all)))
    activated = frozenset(task for task in free.active - kept.active if not goal.is_active_elsewhere(task))
    assigned = Tasks(
        active=kept.active | activated,
        standby=(kept.standby | free.standby) - activated,
        warmup=(kept.warmup | free.warmup) - activated,
    )
    return CurrentAssignment(
        epoch=goal.epoch,
        previous_epoch=reduced.previous_epoch,
        state=MemberState.STABLE if assigned == goal.target else MemberState.UNRELEASED_TASKS,
        assigned=assigned,
        active_since={task: reduced.active_since.get(task, goal.epoch) for task in assigned.active},
    )
