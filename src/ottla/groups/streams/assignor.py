"""The sticky task assignor.

Its goals, in the order of their priority:

1. Each task is active on one member. No process has two copies of a task, because its members share a state directory.
2. The members' numbers of active tasks differ by at most one.
3. The copies of a task are in processes with different values of the rack-aware tags.
4. No standby task could move to a member that has two tasks fewer.
5. A task stays on its member, or else goes to a process that has its state.
"""

from bisect import insort
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct, field

from ottla.groups.streams.tasks import NO_TASKS, Task, Tasks

ASSIGNOR_NAME = "sticky"


class MemberSpec(Struct, frozen=True, kw_only=True):
    """A member as the assignor sees it."""

    process_id: str
    assigned: Tasks = NO_TASKS
    offsets: Mapping[Task, int] = {}
    """The sum of the changelog offsets of each task whose state the member has on disk."""
    tags: frozenset[tuple[str, str]] = frozenset()
    """The member's rack-aware tags, with their values."""


def assign(
    members: Mapping[str, MemberSpec], tasks: Collection[Task], stateful: Collection[Task], standby_replicas: int
) -> dict[str, Tasks]:
    """Return each member's target. Stateful tasks get fewer standby tasks if there are too few processes."""
    placement = _Placement(members)
    placement.place_active(tasks)
    placement.place_standby(stateful, standby_replicas)
    return placement.targets()


class _Member(Struct, eq=False):
    spec: MemberSpec
    tasks: set[Task] = field(default_factory=set)


class _Process(Struct, eq=False):
    tags: frozenset[tuple[str, str]]
    members: list[_Member] = field(default_factory=list)
    load: tuple[int, float] = (0, 0)
    """The lowest and the average number of tasks of its members."""

    def least_loaded(self) -> _Member:
        return min(self.members, key=lambda member: len(member.tasks))


class _Placement:
    """An assignment while it is computed."""

    def __init__(self, specs: Mapping[str, MemberSpec]) -> None:
        self._members = {member_id: _Member(specs[member_id]) for member_id in sorted(specs)}
        self._processes: dict[str, _Process] = {}
        self._with_state: dict[Task, list[_Member]] = defaultdict(list)
        for member in self._members.values():
            spec = member.spec
            self._processes.setdefault(spec.process_id, _Process(spec.tags)).members.append(member)
            for task in spec.assigned.all.union(spec.offsets):
                self._with_state[task].append(member)
        self._by_load = list(self._processes.values())
        self._distinct_tags = len({process.tags for process in self._by_load})
        self._copies: dict[Task, list[_Process]] = defaultdict(list)
        """The processes that have each task. The first has the active task."""
        self._share = 0
        self._remainder = 0
        """How many more members may have one task more than ``_share``."""

    def place_active(self, tasks: Collection[Task]) -> None:
        self._share_out(len(tasks))
        ordered = _by_partition(tasks)
        for task in ordered:
            owners = (member for member in self._with_state[task] if task in member.spec.assigned.active)
            self._offer(task, owners)
        for task in ordered:
            if not self._copies[task]:
                self._offer(task, self._nearest_to_state(task))
        for task in sorted(tasks):
            if not self._copies[task]:
                self._place(task, self._by_load[0].least_loaded())

    def place_standby(self, tasks: Collection[Task], replicas: int) -> None:
        replicas = min(replicas, len(self._processes) - 1)
        self._share_out(len(self._copies) + replicas * len(tasks))
        for task in _by_partition(tasks) * replicas:
            fewest = self._shared_tags(task, self._best_for_standby(task))
            candidates = (
                member
                for member in self._nearest_to_state(task)
                if self._shared_tags(task, self._process_of(member)) == fewest
            )
            self._offer(task, candidates)
        for task in sorted(tasks):
            while len(self._copies[task]) <= replicas:
                self._place(task, self._best_for_standby(task).least_loaded())
        while sum(self._shed_standby(member) for member in self._members.values()):
            pass

    def targets(self) -> dict[str, Tasks]:
        targets = {}
        for member_id, member in self._members.items():
            active = self._active_of(member)
            targets[member_id] = Tasks(active=active, standby=frozenset(member.tasks - active))
        return targets

    def _active_of(self, member: _Member) -> frozenset[Task]:
        return frozenset(task for task in member.tasks if self._copies[task][0] is self._process_of(member))

    def _shed_standby(self, member: _Member) -> int:
        """Move standby tasks to members that have at least two tasks fewer. Return how many were moved."""
        process = self._process_of(member)
        standby = member.tasks - self._active_of(member)
        moved = 0
        for task in sorted(standby, key=lambda task: (member in self._with_state[task], task)):
            self._copies[task].remove(process)
            other = self._best_for_standby(task).least_loaded()
            if len(other.tasks) + 2 <= len(member.tasks):
                member.tasks.remove(task)
                self._update_load(process)
                self._place(task, other)
                moved += 1
            else:
                self._copies[task].append(process)
        return moved

    def _share_out(self, total: int) -> None:
        self._share, self._remainder = divmod(total, len(self._members))
        self._remainder -= sum(1 for member in self._members.values() if len(member.tasks) > self._share)

    def _nearest_to_state(self, task: Task) -> list[_Member]:
        """Return the members with the task's state, the most recent first, and then others in their processes."""

        def recency(member: _Member) -> tuple[bool, bool, int]:
            assigned = member.spec.assigned
            return task in assigned.active, task in assigned.standby, member.spec.offsets.get(task, 0)

        members = sorted(self._with_state[task], key=recency, reverse=True)
        return members + [self._process_of(member).least_loaded() for member in members]

    def _best_for_standby(self, task: Task) -> _Process:
        """Return the least loaded of the processes that share the fewest tags with the task's copies."""
        by_shared_tags: dict[int, _Process] = {}
        seen_tags = set()
        for process in self._by_load:
            # Of the processes with equal tags, only the least loaded can be the best.
            if process.tags in seen_tags or process in self._copies[task]:
                continue
            seen_tags.add(process.tags)
            shared = self._shared_tags(task, process)
            by_shared_tags.setdefault(shared, process)
            if shared == 0 or len(seen_tags) == self._distinct_tags:
                break
        return by_shared_tags[min(by_shared_tags)]

    def _shared_tags(self, task: Task, process: _Process) -> int:
        return sum(len(process.tags & other.tags) for other in self._copies[task])

    def _offer(self, task: Task, candidates: Iterable[_Member]) -> None:
        """Place a copy of the task on the first candidate that can take it, if any."""
        limit = self._share + 1 if self._remainder > 0 else self._share
        for member in candidates:
            if len(member.tasks) < limit and self._process_of(member) not in self._copies[task]:
                self._place(task, member)
                return

    def _place(self, task: Task, member: _Member) -> None:
        if len(member.tasks) == self._share:
            self._remainder -= 1
        member.tasks.add(task)
        process = self._process_of(member)
        self._copies[task].append(process)
        self._update_load(process)

    def _update_load(self, process: _Process) -> None:
        counts = [len(sibling.tasks) for sibling in process.members]
        process.load = (min(counts), sum(counts) / len(counts))
        self._by_load.remove(process)
        insort(self._by_load, process, key=lambda other: other.load)

    def _process_of(self, member: _Member) -> _Process:
        return self._processes[member.spec.process_id]


def _by_partition(tasks: Iterable[Task]) -> list[Task]:
    """Sort tasks so that a member with too many keeps a part of every subtopology."""
    return sorted(tasks, key=lambda task: (task.partition, task.subtopology_id))
