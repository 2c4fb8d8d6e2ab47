"""The ``simple`` assignor of share groups, in which several members can have the same partition.

Every member gets every partition of its topics, so that a burst on one partition reaches all of them. Each pair of a
member and a partition costs its broker time in every fetch, so beyond ``PAIRS_MAX`` the partitions get fewer members.
Each still has the same number of them, and no member is idle.

Members keep no state for a partition, so an assignment does not depend on the one before.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import cycle, islice
from math import ceil
from typing import Final

from ottla.groups.assignors.spec import MemberSpec, TargetAssignments
from ottla.groups.consumer.records import Assignment
from ottla.groups.share.commands import PartitionId
from ottla.model import Uuid

ASSIGNOR_NAME: Final = "simple"
PAIRS_MAX: Final = 4096
"""For the topics that have the same subscribers, unless these need more to cover all partitions and members."""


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
        fewest = ceil(len(subscribers) / len(partitions))
        sharing = min(len(subscribers), max(fewest, PAIRS_MAX // len(partitions)))
        turns = cycle(subscribers)
        for partition in partitions:
            for member_id in islice(turns, sharing):
                targets[member_id].append(partition)
    return {member_id: by_topic(held) for member_id, held in targets.items()}


def by_topic(partitions: Iterable[PartitionId]) -> Assignment:
    indexes: dict[Uuid, list[int]] = {}
    for topic_id, index in sorted(partitions):
        indexes.setdefault(topic_id, []).append(index)
    return {topic_id: tuple(of_topic) for topic_id, of_topic in indexes.items()}


def partitions_of(assignment: Assignment) -> Iterator[PartitionId]:
    return (PartitionId(topic_id, index) for topic_id, indexes in assignment.items() for index in indexes)
