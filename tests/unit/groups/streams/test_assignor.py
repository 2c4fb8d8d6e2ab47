"""The goals of the sticky task assignor."""

from collections import Counter
from random import Random

import pytest
from msgspec.structs import replace

from harness import seeds
from ottla.groups.streams.assignor import MemberSpec, assign
from ottla.groups.streams.tasks import Task, Tasks


def tasks_of(*counts):
    return [Task(str(number), partition) for number, size in enumerate(counts) for partition in range(size)]


@pytest.mark.parametrize("seed", seeds.several(10))
def test_assignments_are_balanced_spread_over_zones_and_move_the_fewest_active_tasks(seed):
    random = Random(seed)
    tasks = tasks_of(*(random.randint(1, 12) for _ in range(3)))
    stateful = [task for task in tasks if task.subtopology_id != "0"]
    members = {}
    for number in range(25):
        if len(members) > 1 and random.random() < 0.35:
            del members[random.choice(sorted(members))]
        else:
            process = random.randrange(6)
            members[f"m{number}"] = MemberSpec(process_id=str(process), tags=frozenset({("zone", str(process % 3))}))
        replicas = random.randint(0, 2)
        targets = assign(members, tasks, stateful, replicas)

        assert sorted(task for target in targets.values() for task in target.active) == tasks
        share, remainder = divmod(len(tasks), len(members))
        assert {len(target.active) for target in targets.values()} <= {share, share + 1}
        had = [len(member.assigned.active) for member in members.values()]
        most_kept = sum(min(size, share) for size in had) + min(remainder, sum(size > share for size in had))
        assert sum(len(targets[name].active & members[name].assigned.active) for name in members) == most_kept
        processes = {member.process_id for member in members.values()}
        zones = {member.tags for member in members.values()}
        for task in tasks:
            holders = [members[name] for name in members if task in targets[name].all]
            copies = min(1 + replicas, len(processes)) if task in stateful else 1
            assert len(holders) == len({holder.process_id for holder in holders}) == copies
            assert len({holder.tags for holder in holders}) == min(copies, len(zones))
        members = {name: replace(member, assigned=targets[name]) for name, member in members.items()}


def test_an_even_assignment_with_standby_tasks_stays_as_it_is():
    tasks = tasks_of(6, 6)
    members = {name: MemberSpec(process_id=name) for name in "abc"}
    targets = assign(members, tasks, tasks, 1)
    members = {name: replace(member, assigned=targets[name]) for name, member in members.items()}
    assert [len(target.all) for target in targets.values()] == [8, 8, 8]
    assert assign(members, tasks, tasks, 1) == targets


def test_a_task_goes_to_its_standby_or_else_to_the_most_recent_state_on_disk():
    first, second = tasks = tasks_of(2)
    members = {
        "a": MemberSpec(process_id="a"),
        "b": MemberSpec(process_id="b", offsets={first: 900, second: 10}),
        "c": MemberSpec(process_id="c", offsets={second: 20}),
        "d": MemberSpec(process_id="d", assigned=Tasks(standby=frozenset({first}))),
    }
    targets = assign(members, tasks, tasks, 0)
    assert (targets["d"].active, targets["c"].active) == ({first}, {second})


def test_few_tasks_are_spread_over_the_processes():
    members = {f"{process}{thread}": MemberSpec(process_id=process) for process in "ab" for thread in range(4)}
    targets = assign(members, tasks_of(4), [], 0)
    assert Counter(name[0] for name, target in targets.items() if target.active) == {"a": 2, "b": 2}
