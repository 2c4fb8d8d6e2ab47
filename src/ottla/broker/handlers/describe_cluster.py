"""DescribeCluster (60), versions 0-2: cluster id, live brokers, and a broker that accepts requests for the controller.

Versions:
- v1: the client can ask for the endpoints of the controllers. Only the listener of a controller answers with them, and
  it has no others. The other kind of listener answers MISMATCHED_ENDPOINT_TYPE (v0: INVALID_REQUEST).
- v2: the answer can include fenced brokers.

A new controller that still looks for its cluster answers INCONSISTENT_CLUSTER_ID. Apache Kafka has no such state.
"""

from collections.abc import Callable

from msgspec import Struct

from ottla.broker.cluster.metadata_view import brokers_on, contact_id
from ottla.broker.server.authorized_operations import CLUSTER_OPERATIONS
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.image import ClusterImage
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.describe_cluster_request import DescribeClusterRequest
from ottla.wire.messages.describe_cluster_response import DescribeClusterBroker, DescribeClusterResponse

NO_CLUSTER = ErrorCode.INCONSISTENT_CLUSTER_ID
_BROKERS, _CONTROLLERS = 1, 2
_TYPES = {_BROKERS: "BROKER", _CONTROLLERS: "CONTROLLER"}


class DescribeClusterHandler(Struct, frozen=True, kw_only=True):
    node_id: int
    cluster_id: str
    image: Callable[[], ClusterImage]

    def handle(self, context: RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse:
        if request.endpoint_type != _BROKERS:
            return _refused(context, request.endpoint_type, own=_BROKERS)
        image = self.image()
        response = DescribeClusterResponse(
            cluster_id=self.cluster_id,
            controller_id=contact_id(image, self.node_id),
            brokers=[
                DescribeClusterBroker(
                    broker_id=broker.broker_id,
                    host=endpoint.host,
                    port=endpoint.port,
                    rack=broker.rack,
                    is_fenced=broker.fenced,
                )
                for broker, endpoint in brokers_on(image, context.listener_name)
                if request.include_fenced_brokers or not broker.fenced
            ],
        )
        if request.include_cluster_authorized_operations:
            response.cluster_authorized_operations = CLUSTER_OPERATIONS
        return response


class DescribeControllersHandler(Struct, frozen=True, kw_only=True):
    """For the listener of a controller. ``leader_id`` returns the active controller, or None if there is none."""

    cluster_id: str
    image: Callable[[], ClusterImage]
    leader_id: Callable[[], int | None]

    def handle(self, context: RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse:
        if request.endpoint_type != _CONTROLLERS:
            return _refused(context, request.endpoint_type, own=_CONTROLLERS)
        leader_id = self.leader_id()
        response = DescribeClusterResponse(
            endpoint_type=_CONTROLLERS,
            cluster_id=self.cluster_id,
            controller_id=-1 if leader_id is None else leader_id,
            brokers=[
                DescribeClusterBroker(broker_id=controller_id, host=endpoint.host, port=endpoint.port, rack=None)
                for controller_id, controller in self.image().controllers.items()
                for endpoint in controller.endpoints
                if endpoint.name == context.listener_name
            ],
        )
        if request.include_cluster_authorized_operations:
            response.cluster_authorized_operations = CLUSTER_OPERATIONS
        return response


class DescribeNoClusterHandler(Struct, frozen=True):
    """For the listener of a controller whose directory is not formatted yet."""

    def handle(self, context: RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse:
        return DescribeClusterResponse(error_code=int(NO_CLUSTER), error_message="This node has no cluster yet.")


def _refused(context: RequestContext, endpoint_type: int, *, own: int) -> DescribeClusterResponse:
    if endpoint_type in _TYPES:
        code = ErrorCode.MISMATCHED_ENDPOINT_TYPE if context.api_version > 0 else ErrorCode.INVALID_REQUEST
        message = (
            f"The request was sent to an endpoint of type {_TYPES[own]}, but we wanted an endpoint of type "
            f"{_TYPES[endpoint_type]}"
        )
    else:
        code = ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
        message = f"Unsupported endpoint type {endpoint_type}"
    return DescribeClusterResponse(error_code=int(code), error_message=message)
