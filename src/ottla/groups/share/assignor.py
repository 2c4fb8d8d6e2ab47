"""The ``simple`` assignor of share groups, in which several members can have the same partition.

Topics with the same subscribers form a pool. In a pool of P partitions and M members, every partition has ceil(M / P)
members, and the numbers of partitions of any two members differ by at most one. So no member is idle. Members keep
their partitions where these two rules allow it.

Example: three members and two partitions give ``a: 0, 1``, ``b: 1`` and ``c: 0``.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import ceil
from typing import Final

from ottla.groups.assignors.spec import MemberSpec, TargetAssignments
from ottla.groups.consumer.records import Assignment
from ottla.groups.share.commands import PartitionId
from ottla.model import Uuid

ASSIGNOR_NAME: Final = "simple"


def assign(members: Mapping[str, MemberSpec], assignable: Assignment) -> TargetAssignments:
    """Distribute the ``assignable`` partitions among the members that subscribe to their topics."""
    member_ids = sorted(members)
    pools: dict[tuple[str, ...], list[PartitionId]] = {}
    for topic_id, indexes in sorted(assignable.items()):
        subscribers = tuple(member_id for member_id in member_ids if topic_id in members[member_id].topics)
        if subscribers and indexes:
            pools.setdefault(subscribers, []).extend(PartitionId(topic_id, index) for index in indexes)

    targets: dict[str, list[PartitionId]] = {member_id: [] for member_id in member_ids}
    for subscribers, partitions in pools.items():
        least_loaded_first = sorted(subscribers, key=lambda member_id: len(targets[member_id]))
        previous = {member_id: members[member_id].target for member_id in least_loaded_first}
        for member_id, held in _assign_pool(previous, partitions).items():
            targets[member_id] += held
    return {member_id: by_topic(held) for member_id, held in targets.items()}


def by_topic(partitions: Iterable[PartitionId]) -> Assignment:
    indexes: dict[Uuid, list[int]] = {}
    for topic_id, index in sorted(partitions):
        indexes.setdefault(topic_id, []).append(index)
    return {topic_id: tuple(of_topic) for topic_id, of_topic in indexes.items()}


def partitions_of(assignment: Assignment) -> Iterator[PartitionId]:
    return (PartitionId(topic_id, index) for topic_id, indexes in assignment.items() for index in indexes)


def _assign_pool(previous: Mapping[str, Assignment], partitions: Sequence[PartitionId]) -> dict[str, list[PartitionId]]:
    sharing = ceil(len(previous) / len(partitions))
    quota, extras = divmod(sharing * len(partitions), len(previous))
    vacancies = dict.fromkeys(partitions, sharing)

    held: dict[str, list[PartitionId]] = {}
    for member_id, target in previous.items():
        kept = [partition for partition in partitions_of(target) if vacancies.get(partition)]
        limit = quota
        if extras and len(kept) > quota:
            extras -= 1
            limit += 1
        held[member_id] = kept[:limit]
        for partition in held[member_id]:
            vacancies[partition] -= 1

    # Dealing one partition to each member in turn spreads every topic over the members.
    vacant = deque(partition for turn in range(sharing) for partition in partitions if vacancies[partition] > turn)
    for count in range(quota + 1):
        for own in held.values():
            if vacant and len(own) == count:
                _give(vacant.popleft(), own, held.values())
    return held


def _give(partition: PartitionId, own: list[PartitionId], all_held: Iterable[list[PartitionId]]) -> None:
    """Add a partition to ``own``. If it is there already, trade it with a member that does not have it."""
    # Partitions are shared only if members outnumber them, and a member then has at most one before its last turn.
    if own == [partition]:
        other = next(held for held in all_held if partition not in held)
        own.append(other.pop())
        other.append(partition)
    else:
        own.append(partition)
