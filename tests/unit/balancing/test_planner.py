"""Plans for generated clusters, judged by sums over the resulting assignment. Covers: balancing/draft, evening."""

from collections import Counter
from collections.abc import Callable, Mapping
from itertools import permutations
from random import Random

import pytest
from msgspec.structs import replace

from harness import seeds
from ottla.balancing.cluster import Broker, NotEnoughBrokers, Placement, Plan, Reason, broker_with
from ottla.model import TopicPartition
from ottla.operations.reassignment_plan import Layout
from ottla.wire.balancer import DirectoryLoad

MB = 10**6
GB = 10**9
Partitions = dict[TopicPartition, Placement]


def layout_of(partitions: Partitions, brokers: Mapping[int, Broker]) -> Layout:
    return Layout(partitions, {}, partitions, brokers)


def applied(partitions: Partitions, plan: Plan) -> Partitions:
    return partitions | {key: replace(partitions[key], replicas=after, isr=after) for key, after in plan.items()}


def sums(partitions: Partitions, amount: Callable[[Placement], int], *, leaders: bool = False) -> Counter[int]:
    found: Counter[int] = Counter()
    for placed in partitions.values():
        for broker in placed.replicas[: 1 if leaders else None]:
            found[broker] += amount(placed)
    return found


def copied(partitions: Partitions, plan: Plan) -> Counter[int]:
    """Return the bytes that each broker receives."""
    found: Counter[int] = Counter()
    for key, after in plan.items():
        for broker in set(after) - set(partitions[key].replicas):
            found[broker] += partitions[key].size
    return found


def spread(values: list[float]) -> float:
    return max(values) / min(values) - 1


def placed_on(*rows: tuple[tuple[int, ...], int, int]) -> Partitions:
    """Return a topic for each row of replicas, bytes and bytes per second."""
    return {
        TopicPartition(f"t{number}", 0): Placement(replicas=replicas, isr=replicas, size=size, bytes_per_second=rate)
        for number, (replicas, size, rate) in enumerate(rows)
    }


def scattered(random: Random, brokers: list[int], count: int, size: Callable[[], float]) -> Partitions:
    partitions = {}
    for number in range(count):
        replicas = tuple(random.sample(brokers, min(random.choice((1, 2, 3, 3)), len(brokers))))
        rate = int(random.choice((0, 0, random.expovariate(1 / MB))))
        key = TopicPartition(f"t{number % 7}", number // 7)
        partitions[key] = Placement(replicas=replicas, isr=replicas, size=int(size()), bytes_per_second=rate)
    return partitions


def test_a_new_broker_gets_the_large_partitions_and_then_its_share_of_the_small_ones() -> None:
    partitions = placed_on(*(((1, 2, 3), 3 * MB if number % 4 == 0 else 3000, 0) for number in range(16)))
    layout = layout_of(partitions, dict.fromkeys((1, 2, 3, 4), Broker()))
    after = applied(partitions, layout.balanced())
    assert set(sums(after, lambda placed: placed.size).values()) == {9 * MB + 27_000}
    assert set(sums(after, lambda _: 1, leaders=True).values()) == {4}
    assert Counter(layout.reasons().values())[Reason.BYTES] == 3
    assert Counter(layout.reasons().values())[Reason.REPLICAS] == 9


def test_bytes_follow_the_capacity() -> None:
    partitions = placed_on(*(((1,), GB, 0) for _ in range(40)))
    brokers = {1: Broker(capacity=100 * GB), 2: Broker(capacity=300 * GB)}
    after = applied(partitions, layout_of(partitions, brokers).balanced())
    assert sums(after, lambda placed: placed.size) == {1: 10 * GB, 2: 30 * GB}


def test_busy_partitions_are_swapped_with_idle_ones_of_their_size() -> None:
    partitions = placed_on(*(((1,), GB, MB) for _ in range(4)), *(((2,), GB, 0) for _ in range(4)))
    layout = layout_of(partitions, {1: Broker(), 2: Broker()})
    after = applied(partitions, layout.balanced())
    assert sums(after, lambda placed: placed.bytes_per_second) == {1: 2 * MB, 2: 2 * MB}
    assert sums(after, lambda placed: placed.size) == {1: 4 * GB, 2: 4 * GB}
    assert list(layout.reasons().values()) == [Reason.TRAFFIC] * 4


def test_busy_leaders_are_spread_without_copying() -> None:
    partitions = placed_on(*(((1, 2), GB, MB) for _ in range(4)), *(((2, 1), GB, 0) for _ in range(4)))
    after = applied(partitions, layout_of(partitions, {1: Broker(), 2: Broker()}).balanced())
    assert sums(after, lambda placed: placed.bytes_per_second, leaders=True) == {1: 2 * MB, 2: 2 * MB}
    assert sums(after, lambda _: 1, leaders=True) == {1: 4, 2: 4}


def test_a_leadership_is_passed_on_over_a_third_broker() -> None:
    partitions = placed_on(((1, 2), 0, 0), ((1, 2), 0, 0), ((2, 3), 0, 0))
    plan = layout_of(partitions, dict.fromkeys((1, 2, 3), Broker())).balanced(leaders_only=True)
    assert sums(applied(partitions, plan), lambda _: 1, leaders=True) == {1: 1, 2: 1, 3: 1}


def test_a_nearly_full_disk_is_relieved_and_takes_nothing() -> None:
    def disk(usable: int, *topics: int) -> DirectoryLoad:
        return DirectoryLoad(
            total_bytes=100 * GB, usable_bytes=usable, sizes={f"t{one}": {0: 3 * GB} for one in topics}
        )

    # Other files fill one of the two disks of broker 1, which has no more of Kafka's bytes than broker 2.
    partitions = placed_on(*(((1,), 3 * GB, 0) for _ in range(4)), *(((2,), 3 * GB, 0) for _ in range(4)))
    brokers = {
        1: broker_with([disk(90 * GB, 0, 1), disk(8 * GB, 2, 3)], rack=None),
        2: broker_with([disk(90 * GB), disk(90 * GB)], rack=None),
    }
    layout = layout_of(partitions, brokers)
    assert layout.balanced() == {TopicPartition("t2", 0): (2,), TopicPartition("t3", 0): (2,)}
    assert set(layout.reasons().values()) == {Reason.DISK}


def test_a_requested_move_may_make_a_disk_nearly_full_but_not_full() -> None:
    def broker(usable: int) -> Broker:
        return broker_with([DirectoryLoad(total_bytes=1000 * GB, usable_bytes=usable, sizes={"t": {0: GB}})], rack=None)

    partitions = placed_on(((1,), 6 * GB, 0))
    (key,) = partitions
    assert layout_of(partitions, {1: Broker(), 2: broker(8 * GB)}).resized(2) == {key: (1, 2)}
    assert layout_of(partitions, {2: broker(8 * GB), 3: broker(200 * GB)}).away_from(1) == {key: (3,)}
    with pytest.raises(NotEnoughBrokers, match="these have too little disk space: 2"):
        layout_of(partitions, {1: Broker(), 2: broker(7 * GB)}).away_from(1)


def any_cluster(random: Random) -> tuple[Partitions, dict[int, Broker]]:
    """Return a cluster with any mix of racks, disks, new and draining brokers, and from tiny to huge partitions."""
    ids = list(range(random.randint(2, 9)))
    racks = random.choice(([None], ["a", "b"], ["a", "b", "c"], ["a", "b", "c", "d", None]))
    capacities = random.choice(([0], [1000 * GB], [1000 * GB, 2000 * GB, 4000 * GB]))
    rooms = random.choice(([2**60], [2**60], [2**60, 2 * GB, -1]))
    brokers = {
        broker: Broker(
            rack=random.choice(racks),
            assignable=random.random() > 0.1,
            capacity=random.choice(capacities),
            room=random.choice(rooms),
        )
        for broker in ids
    }
    skew = random.choice((0.1, 1, 3))
    used = ids[: random.randint(1, len(ids))]
    count = random.choice((3, 10, 30, 100))
    return scattered(
        random, used, count, lambda: random.choice((0, 1, 1)) * GB * random.lognormvariate(0, skew)
    ), brokers


@pytest.mark.slow
def test_every_plan_is_safe_and_final() -> None:
    for seed in seeds.several(200):
        partitions, brokers = any_cluster(Random(seed))
        plan = layout_of(partitions, brokers).balanced()
        received = copied(partitions, plan)
        for key, after in plan.items():
            before = partitions[key].replicas
            domains = [len({brokers[one].rack or one for one in replicas}) for replicas in (before, after)]
            assert len(set(after)) == len(before), seed
            assert domains[1] >= domains[0], seed
            assert all(brokers[new].assignable and brokers[new].room >= 0 for new in set(after) - set(before)), seed
        assert all(size <= brokers[broker].room for broker, size in received.items()), seed
        left = {one: replace(broker, room=broker.room - received[one]) for one, broker in brokers.items()}
        again = layout_of(applied(partitions, plan), left).balanced()
        assert again == {}, seed


@pytest.mark.slow
def test_bytes_end_within_15_percent_or_no_move_would_help() -> None:
    for seed in seeds.several(100):
        random = Random(seed)
        capacities = [random.choice((1, 1, 2)) for _ in range(random.randint(4, 8))]
        brokers = {one: Broker(capacity=capacity * 1000 * GB) for one, capacity in enumerate(capacities)}
        count = random.choice((8, 20, 40, 120))
        partitions = scattered(random, list(brokers)[:-1], count, lambda: GB * random.uniform(0.2, 2))  # noqa: B023
        after = applied(partitions, layout_of(partitions, brokers).balanced())
        stored = sums(after, lambda placed: placed.size)
        levels = {one: stored[one] / capacities[one] for one in brokers}
        if count >= 40:
            assert spread(list(levels.values())) < 0.15, seed
        for high, low in permutations(brokers, 2):
            gap = levels[high] - levels[low]
            for placed in after.values() if gap > 0.15 * levels[low] else ():
                # With few partitions, none is left that would close the gap without reversing it.
                fits = placed.size / capacities[high] + placed.size / capacities[low] <= gap
                assert not (fits and high in placed.replicas and low not in placed.replicas), seed


@pytest.mark.slow
def test_a_new_broker_is_filled_with_little_more_than_its_share_and_noise_moves_nothing() -> None:
    for seed in seeds.several(30):
        random = Random(seed)
        old = dict.fromkeys(range(random.randint(3, 8)), Broker())
        partitions = scattered(random, list(old), 150, lambda: GB * random.uniform(0.2, 2))  # noqa: B023
        partitions = {key: replace(placed, bytes_per_second=0) for key, placed in partitions.items()}
        partitions = applied(partitions, layout_of(partitions, old).balanced())
        brokers = old | {99: Broker()}
        plan = layout_of(partitions, brokers).balanced()
        share = sums(partitions, lambda placed: placed.size).total() / len(brokers)
        assert 0.9 * share < copied(partitions, plan).total() < 1.2 * share, seed
        balanced = applied(partitions, plan)
        noisy = {key: replace(one, size=int(one.size * random.uniform(0.98, 1.02))) for key, one in balanced.items()}
        assert not copied(noisy, layout_of(noisy, brokers).balanced()), seed
