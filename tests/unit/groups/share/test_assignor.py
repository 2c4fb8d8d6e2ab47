"""The simple assignor covers every partition, leaves no member idle, is balanced, and moves few partitions."""

from collections import Counter
from math import ceil
from random import Random

import pytest

from harness import seeds
from ottla.groups.assignors.spec import MemberSpec
from ottla.groups.share.assignor import assign, partitions_of
from ottla.model import Uuid

TOPICS = [Uuid(bytes([number] * 16)) for number in range(1, 5)]


def reassign(subscriptions, assignable, previous):
    members = {
        name: MemberSpec(topics=frozenset(topics), target=previous.get(name, {}))
        for name, topics in subscriptions.items()
    }
    return assign(members, assignable)


def pairs(targets):
    return [(name, partition) for name, target in targets.items() for partition in partitions_of(target)]


def test_equal_subscriptions_are_balanced_after_any_change():
    random = Random(seeds.seed())
    targets = {}
    for _ in range(500):
        subscriptions = dict.fromkeys(random.sample("abcdefghijklmn", random.randint(1, 14)), TOPICS)
        assignable = {topic: tuple(range(random.randint(1, 5))) for topic in TOPICS[: random.randint(1, 3)]}
        partitions = list(partitions_of(assignable))
        targets = reassign(subscriptions, assignable, targets)

        sharing = ceil(len(subscriptions) / len(partitions))
        assert Counter(partition for _, partition in set(pairs(targets))) == dict.fromkeys(partitions, sharing)
        loads = [len(list(partitions_of(targets[name]))) for name in subscriptions]
        assert min(loads) >= max(1, max(loads) - 1)
        assert reassign(subscriptions, assignable, targets) == targets


def test_different_subscriptions_are_covered_by_their_subscribers():
    random = Random(seeds.seed())
    targets = {}
    for _ in range(200):
        subscriptions = {name: random.sample(TOPICS, random.randint(1, 3)) for name in "abcdef"[: random.randint(1, 6)]}
        assignable = {topic: tuple(range(random.randint(1, 5))) for topic in TOPICS}
        targets = reassign(subscriptions, assignable, targets)

        subscribed = {topic: assignable[topic] for topics in subscriptions.values() for topic in topics}
        assert {partition for _, partition in pairs(targets)} == set(partitions_of(subscribed))
        assert all(targets[name] and set(targets[name]) <= set(topics) for name, topics in subscriptions.items())
        assert reassign(subscriptions, assignable, targets) == targets


@pytest.mark.parametrize("partitions", [1, 2, 7, 60])
def test_the_others_lose_no_more_partitions_than_a_new_member_gets(partitions):
    assignable = {TOPICS[0]: tuple(range(partitions))}
    before = {}
    for number in range(30):
        after = reassign(dict.fromkeys([*before, str(number)], TOPICS), assignable, before)
        assert len(set(pairs(before)) - set(pairs(after))) <= len(after[str(number)][TOPICS[0]])
        before = after
