"""Partitions, their replicas, and the reassignments in progress."""

from collections.abc import Iterator
from typing import Final

from ottla.client import PartitionMetadata, TopicPartition
from ottla.rest_proxy.routes.endpoint import Call
from ottla.rest_proxy.routes.metadata import existing_partition
from ottla.rest_proxy.routes.v3.clusters import BROKER, existing_broker
from ottla.rest_proxy.routes.v3.resources import Identity, Link, Place, Resource, Resources, endpoint, listing, one_of
from ottla.rest_proxy.routes.v3.topics import TOPIC, topic_of


class PartitionData(Resource, frozen=True, kw_only=True, tag="KafkaPartition"):
    """A partition. ``leader`` is null while there is none."""

    topic_name: str
    partition_id: int
    leader: Link | None
    replicas: Link
    reassignment: Link


class ReplicaData(Resource, frozen=True, kw_only=True, tag="KafkaReplica"):
    """A replica of a partition."""

    topic_name: str
    partition_id: int
    broker_id: int
    is_leader: bool
    is_in_sync: bool
    broker: Link


class ReassignmentData(Resource, frozen=True, kw_only=True, tag="KafkaReassignment"):
    """A partition whose replicas are being moved."""

    topic_name: str
    partition_id: int
    adding_replicas: tuple[int, ...]
    removing_replicas: tuple[int, ...]
    replicas: Link


def partition_place(cluster: Place, topic: str, partition: int) -> Place:
    return cluster.child("topics", topic).child("partitions", partition)


async def list_partitions(call: Call, cluster: Place) -> Resources[PartitionData]:
    topic = await topic_of(call)
    partitions = (_partition(cluster, topic.name, partition) for _, partition in sorted(topic.partitions.items()))
    return listing(call, PartitionData, partitions)


async def get_partition(call: Call, cluster: Place) -> PartitionData:
    topic = await topic_of(call)
    return _partition(cluster, topic.name, existing_partition(call, topic))


async def list_replicas(call: Call, cluster: Place) -> Resources[ReplicaData]:
    topic = await topic_of(call)
    return listing(call, ReplicaData, _replicas(cluster, topic.name, existing_partition(call, topic)))


async def get_replica(call: Call, cluster: Place) -> ReplicaData:
    replicas, broker = (await list_replicas(call, cluster)).data, call.number("broker_id")
    own = (replica for replica in replicas if replica.broker_id == broker)
    return one_of(own, f"broker {broker} has no replica of this partition")


async def list_broker_replicas(call: Call, cluster: Place) -> Resources[ReplicaData]:
    broker = (await existing_broker(call)).node_id
    replicas = (
        replica
        for topic in await call.clients.admin.list_topics()
        for _, partition in sorted(topic.partitions.items())
        for replica in _replicas(cluster, topic.name, partition)
        if replica.broker_id == broker
    )
    return listing(call, ReplicaData, replicas)


async def list_reassignments(call: Call, cluster: Place) -> Resources[ReassignmentData]:
    wanted = None
    if call.path("topic") != "-":
        topic = await topic_of(call)
        wanted = [TopicPartition(topic.name, number) for number in topic.partitions]
    reassignments = []
    for partition, move in sorted((await call.clients.admin.list_reassignments(wanted)).items()):
        place = partition_place(cluster, *partition)
        reassignment = ReassignmentData(
            metadata=Identity(f"{place.url}/reassignment", f"{place.name}/reassignment"),
            cluster_id=cluster.cluster_id,
            topic_name=partition.topic,
            partition_id=partition.partition,
            adding_replicas=move.adding,
            removing_replicas=move.removing,
            replicas=place.link("replicas"),
        )
        reassignments.append(reassignment)
    return listing(call, ReassignmentData, reassignments)


async def get_reassignment(call: Call, cluster: Place) -> ReassignmentData:
    number = existing_partition(call, await topic_of(call)).partition
    own = (move for move in (await list_reassignments(call, cluster)).data if move.partition_id == number)
    return one_of(own, "this partition is not being reassigned")


def _partition(cluster: Place, topic: str, partition: PartitionMetadata) -> PartitionData:
    place = partition_place(cluster, topic, partition.partition)
    return PartitionData(
        metadata=place.identity,
        cluster_id=cluster.cluster_id,
        topic_name=topic,
        partition_id=partition.partition,
        leader=place.child("replicas", partition.leader).link() if partition.leader >= 0 else None,
        replicas=place.link("replicas"),
        reassignment=place.link("reassignment"),
    )


def _replicas(cluster: Place, topic: str, partition: PartitionMetadata) -> Iterator[ReplicaData]:
    for broker in partition.replicas:
        yield ReplicaData(
            metadata=partition_place(cluster, topic, partition.partition).child("replicas", broker).identity,
            cluster_id=cluster.cluster_id,
            topic_name=topic,
            partition_id=partition.partition,
            broker_id=broker,
            is_leader=broker == partition.leader,
            is_in_sync=broker in partition.isr,
            broker=cluster.child("brokers", broker).link(),
        )


_PARTITION: Final = f"{TOPIC}/partitions/{{partition:int}}"
_REPLICAS: Final = Resources[ReplicaData]
ENDPOINTS: Final = (
    endpoint("GET", f"{TOPIC}/partitions", list_partitions, "List a topic's partitions.", Resources[PartitionData]),
    endpoint("GET", _PARTITION, get_partition, "Get a partition.", PartitionData),
    endpoint("GET", f"{_PARTITION}/replicas", list_replicas, "List a partition's replicas.", _REPLICAS),
    endpoint("GET", f"{_PARTITION}/replicas/{{broker_id:int}}", get_replica, "Get a replica.", ReplicaData),
    endpoint("GET", f"{BROKER}/partition-replicas", list_broker_replicas, "List a broker's replicas.", _REPLICAS),
    endpoint("GET", f"{_PARTITION}/reassignment", get_reassignment, "Get a reassignment.", ReassignmentData),
    endpoint(
        "GET",
        f"{TOPIC}/partitions/-/reassignment",
        list_reassignments,
        "List the reassignments of a topic, or of all with the topic `-`.",
        Resources[ReassignmentData],
    ),
)
