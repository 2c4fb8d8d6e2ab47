"""All APIs that the listener of a controller serves: those of the quorum, those of brokers, and the administrative ones
that brokers forward.

Every controller serves them. One that is not active answers NOT_CONTROLLER. Each row also names the API's
authorization rule (``Route.rule``). The rows that a broker has too are in ``shared_table``.
"""

from collections.abc import Callable, Mapping
from functools import partial

from msgspec import Struct, field

from ottla.broker.configs.config_changes import BrokerSettings
from ottla.broker.handlers.shared_table import SHARED_ROWS
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.dispatch import OPEN, Handler, Route
from ottla.config.broker import BrokerConfig
from ottla.metadata.image import ClusterImage
from ottla.wire.apis import ApiKey

Build = Callable[["ControllerParts"], Handler]
Routes = Mapping[int, Route]


class ControllerParts(Struct, frozen=True, kw_only=True):
    """The parts of a node that the handlers of its controller use. ``quorum_handlers`` build the handlers of the
    quorum's own APIs, such as Vote."""

    config: BrokerConfig
    cluster_id: str
    driver: RaftDriver
    quorum_handlers: Mapping[ApiKey, tuple[Callable[[], Handler], str]] = field(default_factory=dict)

    def image(self) -> ClusterImage:
        return self.driver.loader.image


def controller_routes(parts: ControllerParts, wrap: Callable[[Routes], Routes] = dict) -> Routes:
    """Return the routes of the controller of one node. ``wrap`` adds to them, for example their authorization rules."""
    routes = {int(key): Route.serving(key, partial(build, parts), rule=rule) for key, (build, rule) in ROWS.items()}
    routes.update(
        (int(key), Route.serving(key, build, rule=rule)) for key, (build, rule) in parts.quorum_handlers.items()
    )
    routes[int(ApiKey.API_VERSIONS)] = Route.serving(
        ApiKey.API_VERSIONS, partial(_api_versions, parts, routes), rule=OPEN
    )
    routes[int(ApiKey.ENVELOPE)] = Route.serving(
        ApiKey.ENVELOPE, partial(_envelope, parts, routes), rule="cluster.envelope"
    )
    # In place, because the request in an envelope is passed to these routes and must be authorized too.
    routes.update(wrap(routes))
    return routes


def _api_versions(parts: ControllerParts, routes: Routes) -> Handler:
    from ottla.broker.handlers.api_versions import ApiVersionsHandler
    from ottla.metadata.features import SUPPORTED

    return ApiVersionsHandler(
        routes=routes,
        image=parts.image,
        supported_features={name: (levels.lowest, levels.highest) for name, levels in SUPPORTED.items()},
        kraft_version=parts.driver.kraft_version,
    )


def _envelope(parts: ControllerParts, routes: Routes) -> Handler:
    from ottla.broker.handlers.envelope import EnvelopeHandler

    return EnvelopeHandler(routes=routes, applied_offset=lambda: parts.image().provenance.offset)


def _describe_cluster(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.describe_cluster import DescribeControllersHandler

    return DescribeControllersHandler(
        cluster_id=parts.cluster_id, image=parts.image, leader_id=lambda: parts.driver.leader_id
    )


def _broker_registration(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.broker_registration import BrokerRegistrationHandler

    return BrokerRegistrationHandler(submit=parts.driver.submit)


def _broker_heartbeat(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.broker_heartbeat import BrokerHeartbeatHandler

    return BrokerHeartbeatHandler(submit=parts.driver.submit)


def _controller_registration(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.controller_registration import ControllerRegistrationHandler

    return ControllerRegistrationHandler(submit=parts.driver.submit)


def _allocate_producer_ids(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.allocate_producer_ids import AllocateProducerIdsHandler

    return AllocateProducerIdsHandler(submit=parts.driver.submit)


def _alter_partition(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.alter_partition import AlterPartitionHandler

    return AlterPartitionHandler(submit=parts.driver.submit)


def _assign_replicas_to_dirs(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.assign_replicas_to_dirs import AssignReplicasToDirsHandler

    return AssignReplicasToDirsHandler(submit=parts.driver.submit, balancer=lambda: parts.driver.balancer)


def _alter_configs(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.alter_configs import AlterConfigsHandler

    return AlterConfigsHandler(broker=_broker_settings(parts), submit=parts.driver.submit, checks_brokers=False)


def _incremental_alter_configs(parts: ControllerParts) -> Handler:
    from ottla.broker.handlers.incremental_alter_configs import IncrementalAlterConfigsHandler

    return IncrementalAlterConfigsHandler(
        broker=_broker_settings(parts), submit=parts.driver.submit, checks_brokers=False
    )


def _broker_settings(parts: ControllerParts) -> BrokerSettings:
    return BrokerSettings(node_id=parts.config.node_id, static_config=parts.config.properties, image=parts.image)


ROWS: Mapping[ApiKey, tuple[Build, str]] = {
    **SHARED_ROWS,
    ApiKey.ALTER_CONFIGS: (_alter_configs, "configs.alter"),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: (_incremental_alter_configs, "configs.alter"),
    ApiKey.ALTER_PARTITION: (_alter_partition, "cluster.action"),
    ApiKey.DESCRIBE_CLUSTER: (_describe_cluster, "cluster.describe_controllers"),
    ApiKey.BROKER_REGISTRATION: (_broker_registration, "cluster.action"),
    ApiKey.BROKER_HEARTBEAT: (_broker_heartbeat, "cluster.action"),
    ApiKey.ALLOCATE_PRODUCER_IDS: (_allocate_producer_ids, "cluster.action"),
    ApiKey.CONTROLLER_REGISTRATION: (_controller_registration, "cluster.action"),
    ApiKey.ASSIGN_REPLICAS_TO_DIRS: (_assign_replicas_to_dirs, "cluster.action"),
}
