"""The status of the continuous balancer, which Ottla's controller adds to ListPartitionReassignments."""

from msgspec import json

from ottla.client._admin.routing import TIMEOUT_MS, ask_controller
from ottla.client._cluster.cluster import Cluster
from ottla.client._errors import raise_for
from ottla.wire.apis import ApiKey
from ottla.wire.balancer import BALANCER_TAG, BalancerStatus
from ottla.wire.messages.list_partition_reassignments_request import ListPartitionReassignmentsRequest


async def describe_balancer(cluster: Cluster) -> BalancerStatus | None:
    request = ListPartitionReassignmentsRequest(
        timeout_ms=TIMEOUT_MS, topics=[], unknown_tagged_fields=((BALANCER_TAG, b""),)
    )
    response = await ask_controller(cluster, ApiKey.LIST_PARTITION_REASSIGNMENTS, request)
    raise_for(response.error_code, response.error_message, "the balancer")
    status = dict(response.unknown_tagged_fields).get(BALANCER_TAG)
    return None if status is None else json.decode(status, type=BalancerStatus)
