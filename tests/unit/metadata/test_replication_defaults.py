"""The replicas and the minimum ISR of topics that are created without them, and the growth of service topics."""

from collections.abc import Callable
from typing import Any

import pytest

from ottla.config.broker import BrokerConfig
from ottla.metadata.controller.configs import MIN_ISR, MIN_ISR_AUTO, ConfigChange, ConfigOperation
from ottla.metadata.controller.isr import IsrProposal
from ottla.metadata.controller.state import GrowingTopic
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.metadata.image import CLUSTER_DEFAULT

Cluster = Any
MakeCluster = Callable[..., Cluster]
SERVICE_TOPICS = (
    "_schemas",
    "connect-configs",
    "connect-offsets",
    "connect-status",
    "_confluent-ksql-default__command_topic",
    "shop-orders-changelog",
    "shop-by-user-repartition",
)


@pytest.fixture
def configured(make_cluster: MakeCluster) -> MakeCluster:
    """Return a function that makes a cluster of so many brokers with the settings of a properties file."""

    def make(brokers: int, properties: dict[str, str] | None = None, **settings: Any) -> Cluster:
        config = BrokerConfig.parse(properties or {})
        cluster = make_cluster(
            default_replication_factor=config.topics.default_replication_factor,
            service_topics=config.topics.growing,
            static_config=config.properties,
            broker_session_timeout_ms=10**9,
            **settings,
        )
        cluster.join(*range(1, brokers + 1))
        return cluster

    return make


def create(cluster: Cluster, name: str = "orders", **request: Any) -> tuple[int, int]:
    command = CreateTopics(topics=(NewTopic(name=name, **request),))
    (created,) = cluster.take(cluster.controller.create_topics(command))
    assert created.problem is None
    answered = {entry.name: entry.value for entry in created.configs}
    assert (created.replication_factor, int(answered[MIN_ISR])) == replication(cluster, name)
    return replication(cluster, name)


def replication(cluster: Cluster, name: str) -> tuple[int, int]:
    """Return the number of replicas and the effective minimum ISR."""
    return len(cluster.image.topics[name].partitions[0].replicas), cluster.controller.state.min_isr(name)


def set_for_cluster(cluster: Cluster, name: str, value: str) -> None:
    change = ConfigChange(name=name, operation=ConfigOperation.SET, value=value)
    decision = cluster.controller.incremental_alter_configs([(CLUSTER_DEFAULT, [change])])
    assert cluster.take(decision) == [(CLUSTER_DEFAULT, None)]


def grow(cluster: Cluster, name: str, *brokers: int) -> tuple[int, int]:
    """Let brokers join, and all replicas of the topic catch up."""
    cluster.join(*brokers)
    cluster.advance(1000)
    topic = cluster.image.topics[name]
    (partition,) = topic.partitions
    proposal = IsrProposal(
        topic_id=topic.topic_id,
        partition=0,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        new_isr=tuple((replica, -1) for replica in partition.replicas),
    )
    epoch = cluster.epochs[partition.leader]
    cluster.take(
        cluster.controller.alter_partition(broker_id=partition.leader, broker_epoch=epoch, proposals=[proposal])
    )
    cluster.advance(1000)
    return replication(cluster, name)


@pytest.mark.parametrize(("brokers", "expected"), [(1, (1, 1)), (2, (2, 1)), (3, (3, 2)), (5, (3, 2))])
def test_a_new_topic_fits_the_cluster(configured: MakeCluster, brokers: int, expected: tuple[int, int]) -> None:
    assert create(configured(brokers)) == expected


def test_a_broker_that_is_down_gets_its_replica(configured: MakeCluster) -> None:
    cluster = configured(3)
    cluster.beat(2, want_fence=True)
    assert create(cluster) == (3, 2)
    assert set(cluster.image.topics["orders"].partitions[0].isr) == {1, 3}


@pytest.mark.parametrize(
    ("properties", "asked", "expected"),
    [
        ({}, {"replication_factor": 1}, (1, 1)),
        ({}, {"replication_factor": 2}, (2, 1)),
        ({}, {"replication_factor": 4}, (4, 2)),
        ({}, {"assignments": ((0, (1, 2, 3)),)}, (3, 2)),
        ({}, {"configs": ((MIN_ISR, "1"),)}, (3, 1)),
        ({"default.replication.factor": "1"}, {}, (1, 1)),
        ({"default.replication.factor": "4"}, {}, (4, 2)),
        ({MIN_ISR: "1"}, {}, (3, 1)),
        ({MIN_ISR: "3"}, {}, (3, 3)),
        ({MIN_ISR_AUTO: "false"}, {}, (3, 1)),
    ],
)
def test_explicit_values_are_obeyed(
    configured: MakeCluster, properties: dict[str, str], asked: dict[str, Any], expected: tuple[int, int]
) -> None:
    assert create(configured(4, properties), **asked) == expected


@pytest.mark.parametrize("min_isr", [1, 3])
def test_a_minimum_that_is_set_at_run_time_is_obeyed(configured: MakeCluster, min_isr: int) -> None:
    cluster = configured(3)
    set_for_cluster(cluster, MIN_ISR, str(min_isr))
    assert create(cluster) == (3, min_isr)
    assert MIN_ISR not in cluster.image.topic_config("orders")


@pytest.mark.parametrize("name", SERVICE_TOPICS)
def test_a_service_topic_grows_with_the_cluster(configured: MakeCluster, name: str) -> None:
    cluster = configured(1)
    assert create(cluster, name) == (1, 1)
    assert grow(cluster, name, 2) == (2, 1)
    assert grow(cluster, name, 3, 4) == (3, 2)


def test_the_offsets_topic_gets_the_minimum_of_a_new_topic(configured: MakeCluster) -> None:
    name = "__consumer_offsets"
    cluster = configured(1, growing_topics=(GrowingTopic(name=name, replicas=3),))
    create(cluster, name, replication_factor=1)
    assert grow(cluster, name, 2, 3) == (3, 2)


@pytest.mark.parametrize(
    ("name", "properties", "asked", "expected"),
    [
        ("orders", {}, {}, (1, 1)),
        ("_schemas", {}, {"replication_factor": 1}, (1, 1)),
        ("_schemas", {"default.replication.factor": "1"}, {}, (1, 1)),
        ("_schemas", {"ottla.growing.topics": ""}, {}, (1, 1)),
        ("_schemas", {MIN_ISR: "1"}, {}, (3, 1)),
        ("orders", {"ottla.growing.topics": "*"}, {}, (3, 2)),
    ],
)
def test_growth_obeys_explicit_values(
    configured: MakeCluster, name: str, properties: dict[str, str], asked: dict[str, Any], expected: tuple[int, int]
) -> None:
    cluster = configured(1, properties)
    create(cluster, name, **asked)
    assert grow(cluster, name, 2, 3) == expected
