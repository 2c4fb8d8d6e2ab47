"""The simple assignor gives every member every partition, or else covers all of both evenly within its bound."""

from collections import Counter
from random import Random

from harness import seeds
from ottla.groups.assignors.spec import MemberSpec
from ottla.groups.consumer.records import Assignment
from ottla.groups.share.assignor import PAIRS_MAX, assign, partitions_of
from ottla.groups.share.commands import PartitionId
from ottla.model import Uuid

TOPICS = [Uuid(bytes([number] * 16)) for number in range(1, 5)]


def pairs_of(subscriptions: dict[str, list[Uuid]], assignable: Assignment) -> list[tuple[str, PartitionId]]:
    targets = assign({name: MemberSpec(topics=frozenset(own)) for name, own in subscriptions.items()}, assignable)
    return [(name, partition) for name, target in targets.items() for partition in partitions_of(target)]


def test_every_member_gets_all_partitions_of_its_topics() -> None:
    random = Random(seeds.seed())
    for _ in range(30):
        subscriptions = {
            str(name): random.sample(TOPICS, random.randint(1, 3)) for name in range(random.randint(1, 20))
        }
        assignable = {topic: tuple(range(random.randint(1, 12))) for topic in TOPICS}
        expected = [
            (name, (topic, index))
            for name, own in subscriptions.items()
            for topic in own
            for index in assignable[topic]
        ]
        assert sorted(pairs_of(subscriptions, assignable)) == sorted(expected)


def test_a_large_group_is_covered_evenly_by_a_bounded_number_of_pairs() -> None:
    for members, partitions in [(200, 21), (1000, 7), (7, 1000), (3, 5000), (1000, 2500)]:
        pairs = pairs_of(dict.fromkeys(map(str, range(members)), TOPICS), {TOPICS[0]: tuple(range(partitions))})
        assert PAIRS_MAX - partitions < len(pairs) == len(set(pairs)) <= max(PAIRS_MAX, partitions)
        loads = Counter(name for name, _ in pairs)
        sharing = Counter(partition for _, partition in pairs)
        assert (len(loads), len(sharing), len(set(sharing.values()))) == (members, partitions, 1)
        assert max(loads.values()) - min(loads.values()) <= 1
