"""All brokers start again, and one of them has lost its disk or stays away. min.insync.replicas is 1."""

from collections.abc import Callable
from typing import Any

import pytest

from ottla.metadata.controller.sessions import LastContact
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.model import Uuid

BROKERS = (2, 3, 4)
"""The controller is node 1."""


@pytest.fixture
def cluster(make_cluster: Callable[..., Any]) -> Any:
    cluster = make_cluster()
    cluster.join(*BROKERS)
    topic = NewTopic(name="t", assignments=((0, BROKERS),), configs=(("min.insync.replicas", "1"),))
    cluster.take(cluster.controller.create_topics(CreateTopics(topics=(topic,))))
    return cluster


def replace_controller(cluster: Any) -> None:
    for broker in BROKERS:
        cluster.controller.state.sessions.forget(broker)
    cluster.take(cluster.controller.activate(cluster.now_ms))


def restart(cluster: Any, broker: int) -> None:
    cluster.register(broker, run=1, previous_epoch=cluster.epochs[broker])


def pass_session(cluster: Any, *alive: int) -> None:
    for _ in range(3):
        for broker in alive:
            cluster.beat(broker)
        cluster.advance(4000)


@pytest.mark.parametrize("lost", BROKERS)
def test_the_brokers_that_return_lead_without_the_third(cluster: Any, lost: int) -> None:
    replace_controller(cluster)
    others = tuple(broker for broker in BROKERS if broker != lost)
    for broker in others:
        restart(cluster, broker)
    pass_session(cluster, *others)
    partition = cluster.image.partition("t", 0)
    assert (partition.leader, partition.isr, partition.recovering) == (others[0], others, False)


def test_the_mark_of_a_clean_shutdown_does_not_count_in_a_new_directory(cluster: Any) -> None:
    """`rm -r DIR/*` leaves the mark behind, because its name begins with a dot."""
    replace_controller(cluster)
    cluster.register(2, run=1, previous_epoch=cluster.epochs[2], log_dirs=(Uuid(bytes([201] * 16)),))
    assert cluster.image.partition("t", 0).isr == (3, 4)


def test_a_broker_leaves_the_isr_if_another_member_is_known_to_run(cluster: Any) -> None:
    replace_controller(cluster)
    cluster.beat(3)
    restart(cluster, 2)
    assert cluster.image.partition("t", 0).isr == (3, 4)


@pytest.mark.parametrize("new_controller", [False, True])
def test_a_broker_that_ends_during_its_start_leaves_the_isr(cluster: Any, new_controller: bool) -> None:
    replace_controller(cluster)
    restart(cluster, 2)
    assert cluster.image.partition("t", 0).isr == BROKERS
    if new_controller:
        replace_controller(cluster)
    pass_session(cluster, 3, 4)
    assert cluster.image.partition("t", 0).isr == (3, 4)


def test_the_last_leader_does_not_return_with_a_new_disk(cluster: Any) -> None:
    pass_session(cluster, 2)
    pass_session(cluster)
    assert cluster.image.partition("t", 0).last_known_elr == (2,)
    restart(cluster, 4)
    cluster.beat(4)
    cluster.register(2, run=1, log_dirs=(Uuid(b"the next disk id"),))
    cluster.beat(2)
    assert cluster.image.partition("t", 0).leader == 4


@pytest.mark.parametrize(("silent_ms", "remaining_ms"), [(0, 9000), (3000, 6000), (60_000, 4500)])
def test_the_session_of_the_former_leader_counts_from_its_last_answer(
    cluster: Any, silent_ms: int, remaining_ms: int
) -> None:
    contact = LastContact(node_id=2, at_ms=cluster.now_ms - silent_ms)
    cluster.take(cluster.controller.activate(cluster.now_ms, contact))
    cluster.advance(remaining_ms - 1)
    assert cluster.image.partition("t", 0).isr == BROKERS
    cluster.beat(3)
    cluster.beat(4)
    cluster.advance(1)
    assert cluster.image.partition("t", 0).isr == (3, 4)
