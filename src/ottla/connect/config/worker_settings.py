"""The settings of a worker, under the names of Connect's own properties files, apart from those of Kafka's clients."""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.connect.config.allowed_directories import ALLOWED_DIRECTORIES, UNRESTRICTED, AllowedDirectories
from ottla.connect.config.client_settings import PREFIXES, ConnectorClients, connector_clients
from ottla.connect.data import ConfigError

PORT: Final = 8083
WITHOUT_EFFECT: Final = (
    "plugin.path",
    "plugin.discovery",
    "listeners",
    "offset.flush.",
    "offset.storage.",
    "config.storage.",
    "status.storage.",
    "internal.key.converter",
    "internal.value.converter",
    "connect.protocol",
    "scheduled.rebalance.max.delay.ms",
    "exactly.once.source.support",
    "topic.creation.enable",
    "task.shutdown.graceful.timeout.ms",
    "confluent.license",
    "confluent.topic.",
)
"""Settings of Java's workers that need not be obeyed here: the connectors come along, offsets are stored with each
transaction, the service's own address is that of its socket, and a topic gets one partition."""
NOT_FOR_CLIENTS: Final = ("rest.", "config.providers", "connector.client.", "ssl.client.auth")


class WorkerSettings(Struct, frozen=True, kw_only=True):
    """One worker of a Connect cluster."""

    group_id: str = "connect-cluster"
    configs_topic: str = "connect-configs"
    offsets_topic: str = "connect-offsets"
    status_topic: str = "connect-status"
    replicas_max: int = 3
    """Of the configs topic, and of the other two unless they have their own."""
    offsets_replicas_max: int | None = None
    status_replicas_max: int | None = None
    session_timeout_ms: int = 10_000
    """How long a worker may be silent before the others take over its connectors."""
    heartbeat_interval_ms: int = 3_000
    worker_id: str = f"127.0.0.1:{PORT}"
    """The address under which others reach this worker."""
    converters: Mapping[str, str] = {}
    """Those of connectors that name none."""
    clients: Mapping[str, Any] = {}
    """For the worker's own clients: its group and its three topics."""
    connector_clients: ConnectorClients = ConnectorClients()
    allowed_directories: AllowedDirectories = UNRESTRICTED

    def with_converters(self, config: Mapping[str, str]) -> dict[str, str]:
        """Return the configuration of a connector with the worker's converters where it has none of its own."""
        return {
            **{
                key: value
                for key, value in self.converters.items()
                if key.partition(".converter")[0] + ".converter" not in config
            },
            **config,
        }


def worker_settings(config: Mapping[str, Any]) -> WorkerSettings:
    """Take a worker's settings out of those of its clients. Raises ``ValueError`` for an invalid one."""
    rest = dict(config)
    host = rest.pop("rest.advertised.host.name", "127.0.0.1")
    port = rest.pop("rest.advertised.port", PORT)
    replicas = {
        kind: int(rest.pop(f"{kind}.storage.replication.factor", -1)) for kind in ("config", "offset", "status")
    }
    explicit = {kind: factor for kind, factor in replicas.items() if factor > 0}
    taken = {
        "group_id": rest.pop("group.id", "connect-cluster"),
        "configs_topic": rest.pop("config.storage.topic", "connect-configs"),
        "offsets_topic": rest.pop("offset.storage.topic", "connect-offsets"),
        "status_topic": rest.pop("status.storage.topic", "connect-status"),
    }
    converters = {key: rest.pop(key) for key in list(rest) if key.startswith(("key.converter", "value.converter"))}
    prefixed = {key: rest.pop(key) for key in list(rest) if key.startswith(PREFIXES)}
    allowed = AllowedDirectories.parse(rest.pop(ALLOWED_DIRECTORIES, ""))
    for key in list(rest):
        if key.startswith(WITHOUT_EFFECT):
            del rest[key]
        elif key.startswith(NOT_FOR_CLIENTS):
            raise ConfigError(key, "this worker setting is not supported: remove it")
    return WorkerSettings(
        **taken,
        replicas_max=explicit.get("config", 3),
        offsets_replicas_max=explicit.get("offset"),
        status_replicas_max=explicit.get("status"),
        session_timeout_ms=int(rest.pop("session.timeout.ms", 10_000)),
        heartbeat_interval_ms=int(rest.pop("heartbeat.interval.ms", 3_000)),
        worker_id=f"{host}:{port}",
        converters=converters,
        clients=rest,
        connector_clients=connector_clients(rest, prefixed),
        allowed_directories=allowed,
    )
