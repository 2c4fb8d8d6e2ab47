"""The cluster and its brokers."""

from typing import Final

from ottla.client import BrokerDescription
from ottla.rest_proxy.routes.endpoint import Call, Endpoint
from ottla.rest_proxy.routes.v3.resources import (
    Link,
    Place,
    Resource,
    Resources,
    cluster_place,
    endpoint,
    listing,
)
from ottla.services.http import JSON, HttpError


class ClusterData(Resource, frozen=True, kw_only=True, tag="KafkaCluster"):
    """A cluster."""

    controller: Link | None
    acls: Link
    brokers: Link
    broker_configs: Link
    consumer_groups: Link
    topics: Link
    partition_reassignments: Link


class BrokerData(Resource, frozen=True, kw_only=True, tag="KafkaBroker"):
    """A running broker."""

    broker_id: int
    host: str
    port: int
    rack: str | None
    configs: Link
    partition_replicas: Link


async def list_clusters(call: Call) -> Resources[ClusterData]:
    cluster = cluster_place(call, await call.clients.cluster_id())
    return listing(call, ClusterData, [await get_cluster(call, cluster)])


async def get_cluster(call: Call, cluster: Place) -> ClusterData:
    controller = (await call.clients.admin.describe_cluster()).controller
    return ClusterData(
        metadata=cluster.identity,
        cluster_id=cluster.cluster_id,
        controller=cluster.child("brokers", controller).link() if controller >= 0 else None,
        acls=cluster.link("acls"),
        brokers=cluster.link("brokers"),
        broker_configs=cluster.link("broker-configs"),
        consumer_groups=cluster.link("consumer-groups"),
        topics=cluster.link("topics"),
        partition_reassignments=cluster.link("topics/-/partitions/-/reassignment"),
    )


async def list_brokers(call: Call, cluster: Place) -> Resources[BrokerData]:
    brokers = sorted((await call.clients.admin.describe_cluster()).brokers, key=lambda broker: broker.node_id)
    return listing(call, BrokerData, (_broker(cluster, broker) for broker in brokers))


async def get_broker(call: Call, cluster: Place) -> BrokerData:
    return _broker(cluster, await existing_broker(call))


async def existing_broker(call: Call) -> BrokerDescription:
    """Return the broker that the path names."""
    number = call.number("broker_id")
    for broker in (await call.clients.admin.describe_cluster()).brokers:
        if broker.node_id == number:
            return broker
    raise HttpError(404, f"broker {number} does not exist or is not running")


def _broker(cluster: Place, broker: BrokerDescription) -> BrokerData:
    place = cluster.child("brokers", broker.node_id)
    return BrokerData(
        metadata=place.identity,
        cluster_id=cluster.cluster_id,
        broker_id=broker.node_id,
        host=broker.host,
        port=broker.port,
        rack=broker.rack,
        configs=place.link("configs"),
        partition_replicas=place.link("partition-replicas"),
    )


BROKER: Final = "/brokers/{broker_id:int}"
ENDPOINTS: Final = (
    Endpoint("GET", "/v3/clusters", list_clusters, "List the one cluster.", Resources[ClusterData], produces=(JSON,)),
    endpoint("GET", "", get_cluster, "Get the cluster.", ClusterData),
    endpoint("GET", "/brokers", list_brokers, "List the brokers.", Resources[BrokerData]),
    endpoint("GET", BROKER, get_broker, "Get a broker.", BrokerData),
)
