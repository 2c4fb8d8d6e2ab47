"""The controller keeps replicas off a node that is decommissioned. Covers: model/decommissioned."""

from typing import Any

from ottla.metadata.controller.configs import ConfigChange, ConfigOperation
from ottla.metadata.controller.state import GrowingTopic
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.metadata.features import controller_features
from ottla.metadata.image import CLUSTER_DEFAULT
from ottla.model.decommissioned import decommission_key, decommissioned_nodes

OFFSETS = "__consumer_offsets"


def decommission(cluster: Any, node_id: int) -> None:
    change = ConfigChange(name=decommission_key(node_id), operation=ConfigOperation.SET, value="true")
    cluster.take(cluster.controller.incremental_alter_configs([(CLUSTER_DEFAULT, [change])]))


def create(cluster: Any, name: str) -> None:
    topic = NewTopic(name=name, partitions=6, replication_factor=-1)
    cluster.take(cluster.controller.create_topics(CreateTopics(topics=(topic,))))


def brokers_of(cluster: Any, name: str) -> set[int]:
    return {replica for partition in cluster.image.topics[name].partitions for replica in partition.replicas}


def test_only_keys_with_a_node_id_count() -> None:
    names = [decommission_key(0), decommission_key(12), "ottla.decommissioned.node.", "ottla.decommissioned.node.²"]
    assert decommissioned_nodes([*names, "7", "min.insync.replicas"]) == {0, 12}


def test_neither_new_nor_growing_topics_get_a_replica_there(make_cluster: Any) -> None:
    cluster = make_cluster(broker_session_timeout_ms=10**9, growing_topics=(GrowingTopic(name=OFFSETS, replicas=3),))
    cluster.join(1)
    create(cluster, OFFSETS)
    cluster.join(2, 3)
    decommission(cluster, 3)
    cluster.advance(2000)
    create(cluster, "orders")
    assert brokers_of(cluster, OFFSETS) == brokers_of(cluster, "orders") == {1, 2}


def test_a_successor_of_the_other_product_causes_no_growth(make_cluster: Any) -> None:
    cluster = make_cluster(broker_session_timeout_ms=10**9, growing_topics=(GrowingTopic(name=OFFSETS, replicas=3),))
    cluster.join(1)
    create(cluster, OFFSETS)
    # A broker of Apache Kafka has the features of a controller.
    cluster.register(2, features=controller_features())
    cluster.beat(2)
    cluster.advance(2000)
    assert brokers_of(cluster, OFFSETS) == {1}
