"""What a broker tells the controller about itself when it registers."""

from ottla.broker.cluster.lifecycle import LifecycleSettings
from ottla.broker.kraft.bootstrap import Incarnation
from ottla.config.broker import BrokerConfig
from ottla.metadata.image import Endpoint
from ottla.storage.log_store import LogStore


def registration_of(
    config: BrokerConfig, cluster_id: str, incarnation: Incarnation, endpoints: tuple[Endpoint, ...], store: LogStore
) -> LifecycleSettings:
    return LifecycleSettings(
        node_id=config.node_id,
        cluster_id=cluster_id,
        incarnation_id=incarnation.incarnation_id,
        endpoints=endpoints,
        controller_endpoints=incarnation.controller_endpoints if config.is_controller else None,
        log_dirs=tuple(directory.directory_id for directory in store.directories if directory.failure is None),
        rack=config.rack,
        previous_epoch=previous_broker_epoch(store),
        heartbeat_interval_ms=config.registration.heartbeat_interval_ms,
        registration_timeout_ms=config.registration.initial_timeout_ms,
    )


def previous_broker_epoch(store: LogStore) -> int:
    """Return the epoch of the last process in the log directories, or -1 unless it has left all its data there."""
    epochs = {directory.broker_epoch for directory in store.directories}
    return epochs.pop() if len(epochs) == 1 else -1
