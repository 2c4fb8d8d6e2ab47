"""Other replicas for existing partitions, and the elections that an operator asks for."""

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.pure_controller import Cluster
from ottla.metadata.controller.isr import IsrProposal
from ottla.metadata.controller.leadership import Election
from ottla.metadata.controller.reassignments import Reassignment, reassigning_partitions
from ottla.metadata.controller.topics import CreateTopics, NewTopic, TopicRef
from ottla.metadata.image import PartitionImage
from ottla.model import TopicPartition
from ottla.wire.errors import ErrorCode


@pytest.fixture
def five(make_cluster: Callable[..., Cluster]) -> Cluster:
    return cluster_of_five(make_cluster)


def cluster_of_five(make_cluster: Callable[..., Cluster], *replicas: int, **configs: str) -> Cluster:
    """Return five brokers with the topic ``t``: one partition on brokers 1, 2 and 3."""
    cluster = make_cluster(broker_session_timeout_ms=10**9)
    cluster.join(1, 2, 3, 4, 5)
    new = NewTopic(name="t", assignments=((0, replicas or (1, 2, 3)),), configs=tuple(configs.items()))
    (created,) = cluster.take(cluster.controller.create_topics(CreateTopics(topics=(new,))))
    assert created.problem is None
    return cluster


def partition(cluster: Cluster) -> PartitionImage:
    found = cluster.image.partition("t", 0)
    assert found is not None
    return found


def move(cluster: Cluster, *replicas: int, **options: Any) -> ErrorCode:
    """Ask for these replicas; without any, cancel."""
    wanted = Reassignment(topic="t", partition=0, replicas=replicas or None)
    (problem,) = cluster.take(cluster.controller.alter_partition_reassignments([wanted], **options))
    return ErrorCode.NONE if problem is None else problem.code


def propose(cluster: Cluster, *isr: int) -> ErrorCode:
    """Send the leader's proposal."""
    now = partition(cluster)
    proposal = IsrProposal(
        topic_id=cluster.image.topics["t"].topic_id,
        partition=0,
        leader_epoch=now.leader_epoch,
        partition_epoch=now.partition_epoch,
        new_isr=tuple((replica, -1) for replica in isr),
    )
    (outcome,) = cluster.take(
        cluster.controller.alter_partition(
            broker_id=now.leader, broker_epoch=cluster.epochs[now.leader], proposals=[proposal]
        )
    )
    code: ErrorCode = outcome.error
    return code


def moving(cluster: Cluster) -> list[tuple[int, tuple[int, ...], tuple[int, ...], tuple[int, ...]]]:
    return [
        (index, each.replicas, each.adding_replicas, each.removing_replicas)
        for _, partitions in reassigning_partitions(cluster.image, None)
        for index, each in partitions
    ]


def test_a_replica_moves_when_the_new_one_is_in_sync(five: Cluster) -> None:
    assert move(five, 1, 2, 4) is ErrorCode.NONE
    assert moving(five) == [(0, (1, 2, 4, 3), (4,), (3,))]
    assert partition(five).isr == (1, 2, 3)
    assert propose(five, 1, 2) is ErrorCode.NONE
    assert moving(five), "the new replica is not in sync"
    before = partition(five)
    assert propose(five, 1, 2, 4) is ErrorCode.NONE
    after = partition(five)
    assert (after.replicas, after.isr, moving(five)) == ((1, 2, 4), (1, 2, 4), [])
    assert after.leader_epoch == before.leader_epoch + 1, "broker 3 must learn that it is no follower any more"
    assert after.directories == tuple(five.image.brokers[replica].log_dirs[0] for replica in after.replicas)


def test_the_leader_is_told_if_the_move_takes_its_leadership(five: Cluster) -> None:
    move(five, 4, 5)
    assert partition(five).leader == 1
    assert propose(five, 1, 2, 3, 4, 5) is ErrorCode.NEW_LEADER_ELECTED
    after = partition(five)
    assert (after.replicas, after.isr, after.leader) == ((4, 5), (4, 5), 4)


def test_another_order_is_reached_at_once_and_keeps_the_leader(five: Cluster) -> None:
    assert move(five, 3, 2, 1) is ErrorCode.NONE
    after = partition(five)
    assert (after.replicas, after.leader, moving(five)) == ((3, 2, 1), 1, [])


def test_fewer_replicas_wait_until_the_remaining_ones_are_in_sync(five: Cluster) -> None:
    propose(five, 1, 2)
    assert move(five, 2, 3) is ErrorCode.NONE
    assert partition(five).replicas == (2, 3, 1)
    assert propose(five, 1, 2, 3) is ErrorCode.NEW_LEADER_ELECTED
    assert (partition(five).replicas, partition(five).leader) == ((2, 3), 2)


def test_a_cancelled_move_returns_to_the_first_replicas(five: Cluster) -> None:
    assert move(five) is ErrorCode.NO_REASSIGNMENT_IN_PROGRESS
    move(five, 4, 5)
    propose(five, 1, 2, 3, 4)
    assert move(five) is ErrorCode.NONE
    assert (partition(five).replicas, partition(five).isr, moving(five)) == ((1, 2, 3), (1, 2, 3), [])


def test_no_cancellation_loses_the_only_replicas_in_sync(make_cluster: Callable[..., Cluster]) -> None:
    cluster = cluster_of_five(make_cluster, 1)
    move(cluster, 4, 5)
    propose(cluster, 1, 4)
    cluster.beat(1, want_fence=True)
    assert (partition(cluster).leader, partition(cluster).isr) == (4, (4,))
    assert move(cluster) is ErrorCode.INVALID_REPLICA_ASSIGNMENT
    assert partition(cluster).replicas == (4, 5, 1)


def test_a_new_target_replaces_the_old_one(five: Cluster) -> None:
    move(five, 1, 2, 4)
    move(five, 1, 2, 4, 5)
    assert moving(five) == [(0, (1, 2, 4, 5, 3), (4, 5), (3,))]
    propose(five, 1, 2, 3, 5)
    assert moving(five), "broker 4 is still new"
    move(five, 1, 2, 5)
    assert (partition(five).replicas, moving(five)) == ((1, 2, 5), [])


def test_the_first_replicas_as_the_new_target_end_a_move(five: Cluster) -> None:
    """Apache Kafka 4.3.1 waits for broker 4, which it also removes, and never ends."""
    move(five, 1, 2, 4)
    assert move(five, 1, 2, 3) is ErrorCode.NONE
    assert (partition(five).replicas, moving(five)) == ((1, 2, 3), [])


@pytest.mark.parametrize(
    ("replicas", "options", "code"),
    [
        ((1, 9), {}, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ((1, 1), {}, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ((1, 2), {"allow_replication_factor_change": False}, ErrorCode.INVALID_REPLICATION_FACTOR),
        ((1, 2, 5), {"allow_replication_factor_change": False}, ErrorCode.NONE),
    ],
)
def test_targets(five: Cluster, replicas: tuple[int, ...], options: dict[str, bool], code: ErrorCode) -> None:
    move(five, 1, 2, 4)
    assert move(five, *replicas, **options) is code


def test_each_partition_has_its_own_answer(five: Cluster) -> None:
    wanted = [
        Reassignment(topic="t", partition=0, replicas=(4,)),
        Reassignment(topic="t", partition=0, replicas=(5,)),
        Reassignment(topic="t", partition=1, replicas=(4,)),
        Reassignment(topic="u", partition=0, replicas=(4,)),
        Reassignment(topic="t", partition=0, replicas=()),
    ]
    problems = five.take(five.controller.alter_partition_reassignments(wanted))
    assert [None if problem is None else (problem.code.name, problem.message) for problem in problems] == [
        None,
        ("INVALID_REQUEST", "The request contains this partition more than once."),
        ("UNKNOWN_TOPIC_OR_PARTITION", "Unable to find partition t:1."),
        ("UNKNOWN_TOPIC_OR_PARTITION", "Unable to find a topic named u."),
        ("INVALID_REQUEST", "The request contains this partition more than once."),
    ]
    assert list(reassigning_partitions(five.image, {"t": [1], "u": [0]})) == []
    assert len(list(reassigning_partitions(five.image, {"t": [0, 1]}))) == 1


def test_a_topic_is_deleted_while_it_moves(five: Cluster) -> None:
    move(five, 4, 5)
    (deleted,) = five.take(five.controller.delete_topics([TopicRef(name="t")]))
    assert deleted.problem is None
    assert moving(five) == []


def elect(cluster: Cluster, election: Election, *asked: TopicPartition) -> list[tuple[str, ErrorCode]]:
    outcomes = cluster.take(cluster.controller.elect_leaders(election, asked or None))
    return [(str(each), ErrorCode.NONE if problem is None else problem.code) for each, problem in outcomes]


def test_an_operator_elects_the_preferred_leader(five: Cluster) -> None:
    first = TopicPartition("t", 0)
    assert elect(five, Election.PREFERRED, first) == [("t-0", ErrorCode.ELECTION_NOT_NEEDED)]
    assert elect(five, Election.PREFERRED) == []
    five.beat(1, want_fence=True)
    assert elect(five, Election.PREFERRED, first) == [("t-0", ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE)]
    five.beat(1)
    propose(five, 1, 2, 3)
    assert elect(five, Election.PREFERRED) == [("t-0", ErrorCode.NONE)]
    assert partition(five).leader == 1
    unknown = [TopicPartition("t", 7), TopicPartition("u", 0)]
    assert {code for _, code in elect(five, Election.PREFERRED, *unknown)} == {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}


def test_an_unclean_election_needs_a_partition_without_leader(make_cluster: Callable[..., Cluster]) -> None:
    cluster = cluster_of_five(make_cluster, 1, 2)
    first = TopicPartition("t", 0)
    assert elect(cluster, Election.UNCLEAN, first) == [("t-0", ErrorCode.ELECTION_NOT_NEEDED)]
    propose(cluster, 1)
    cluster.beat(1, want_fence=True)
    assert partition(cluster).leader == -1
    assert elect(cluster, Election.UNCLEAN, first) == [("t-0", ErrorCode.NONE)]
    after = partition(cluster)
    assert (after.leader, after.isr, after.recovering) == (2, (2,), True)
    cluster.beat(2, want_fence=True)
    assert elect(cluster, Election.UNCLEAN, first) == [("t-0", ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE)]


def test_a_topic_that_allows_it_is_soon_led_again(make_cluster: Callable[..., Cluster]) -> None:
    cluster = cluster_of_five(make_cluster, 1, 2)
    propose(cluster, 1)
    cluster.beat(1, want_fence=True)
    resource = cluster.controller.legacy_alter_configs
    from ottla.metadata.image import ConfigResource, ResourceType

    topic = ConfigResource(ResourceType.TOPIC, "t")
    cluster.take(resource([(topic, {"unclean.leader.election.enable": "true"})]))
    assert partition(cluster).leader == -1
    cluster.advance(300_000)
    assert partition(cluster).leader == 2


class Copies:
    """The records of the partition: how many are committed, and how many each broker has."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.committed = 0
        self.held = dict.fromkeys(range(1, 6), 0)

    def write(self) -> None:
        """Commit one record, if the ISR is large enough."""
        now = partition(self.cluster)
        if now.leader != -1 and len(now.isr) >= min(2, len(now.replicas)):
            self.committed += 1
            self.held.update(dict.fromkeys(now.isr, self.committed))

    def check(self) -> None:
        now = partition(self.cluster)
        replicas = set(now.replicas)
        assert now.replicas
        assert len(replicas) == len(now.replicas) == len(now.directories)
        assert {*now.isr, *now.elr, *now.adding_replicas, *now.removing_replicas} <= replicas
        assert not set(now.isr) & set(now.elr)
        assert not set(now.adding_replicas) & set(now.removing_replicas)
        assert now.leader in now.isr or now.leader == -1
        assert replicas - set(now.removing_replicas)
        if now.recovering:
            self.committed = min(self.committed, self.held[now.leader] if now.leader != -1 else self.committed)
        elif now.leader != -1:
            assert self.held[now.leader] == self.committed, "a clean election chose a leader without all records"


STEPS = st.tuples(
    st.sampled_from(("move", "move", "cancel", "sync", "sync", "leave", "return", "crash", "prefer", "write", "write")),
    st.permutations((1, 2, 3, 4, 5)),
    st.integers(1, 3),
)


@given(st.lists(STEPS, max_size=25))
@settings(max_examples=150, deadline=None)
def test_any_history_reaches_its_last_target_without_loss(steps: list[tuple[str, list[int], int]]) -> None:
    cluster = cluster_of_five(Cluster, **{"min.insync.replicas": "2"})
    copies = Copies(cluster)
    target = (1, 2, 3)
    for run, (step, order, count) in enumerate(steps, 1):
        before = partition(cluster)
        new_target = take_step(copies, step, order, count, run)
        copies.check()
        if new_target is None and not moving(cluster):
            assert set(before.adding_replicas) <= set(partition(cluster).isr), "removed replicas before others have all"
        target = new_target or target
    for broker_id in range(1, 6):
        cluster.beat(broker_id)
    if partition(cluster).leader == -1:
        elect(cluster, Election.UNCLEAN)
    for _ in range(2):
        sync(copies, list(partition(cluster).replicas))
    assert (partition(cluster).replicas, moving(cluster)) == (target, [])


def take_step(copies: Copies, step: str, order: list[int], count: int, run: int) -> tuple[int, ...] | None:
    """Take one step of a history. Return the new target, if it sets one."""
    cluster, broker_id = copies.cluster, order[0]
    if step == "move":
        assert move(cluster, *order[:count]) is ErrorCode.NONE
        return tuple(order[:count])
    if step == "cancel":
        original = tuple(each for each in partition(cluster).replicas if each not in partition(cluster).adding_replicas)
        return original if move(cluster) is ErrorCode.NONE else None
    if step == "sync":
        sync(copies, order[:count])
    elif step == "leave":
        cluster.beat(broker_id, want_fence=True)
    elif step == "return":
        cluster.beat(broker_id)
    elif step == "crash":
        cluster.controller.state.sessions.forget(broker_id)
        cluster.register(broker_id, run=run)
    elif step == "prefer":
        elect(cluster, Election.PREFERRED)
    else:
        copies.write()
    return None


def sync(copies: Copies, followers: list[int]) -> None:
    """Let these followers read everything, and the leader propose them."""
    cluster = copies.cluster
    now = partition(cluster)
    if now.leader == -1:
        return
    isr = [each for each in now.replicas if each == now.leader or (each in followers and _active(cluster, each))]
    copies.held.update(dict.fromkeys(isr, copies.held[now.leader]))
    assert propose(cluster, *isr) in (ErrorCode.NONE, ErrorCode.NEW_LEADER_ELECTED)


def _active(cluster: Cluster, broker_id: int) -> bool:
    return cluster.image.brokers[broker_id].active
