"""The settings of one registry instance, under the names of Confluent's properties file."""

import socket
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.client._internal import CLIENT_SETTINGS
from ottla.registry.cluster.group_protocol import Identity
from ottla.registry.store.records import TOPIC
from ottla.registry.store.settings import DEFAULT_LEVEL, LEVELS
from ottla.services.security.settings import SecuritySettings, split_security
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, ignored

ALL_INTERFACES: Final = ("", "0.0.0.0", "::")  # noqa: S104 - compared with

_STORE_CLIENTS: Final = Setting("kafkastore.*", Type.STRING, "Client settings, such as `kafkastore.sasl.mechanism`.")
SETTINGS: Final = Definition(
    Setting("listeners", Type.STRING, "The address of the REST API: one `http://HOST:PORT` or `https://HOST:PORT`."),
    Setting(
        "host.name",
        Type.STRING,
        "The host at which other instances reach this one; by default that of the listener, or the machine's name.",
    ),
    Setting("port", Type.INT, "The port at which other instances reach this one. The listener's port overrides it."),
    Setting(
        "schema.registry.group.id",
        Type.STRING,
        "The group in which the instances elect their leader.",
        default="schema-registry",
        aliases=("kafkastore.group.id",),
    ),
    Setting(
        "leader.eligibility",
        Type.BOOLEAN,
        "Whether this instance can become the leader.",
        default=True,
        aliases=("master.eligibility",),
        lenient=True,
    ),
    Setting(
        "schema.compatibility.level",
        Type.STRING,
        "The compatibility level where none is configured.",
        default=DEFAULT_LEVEL,
        choices=tuple(LEVELS),
        aliases=("avro.compatibility.level",),
    ),
    Setting("kafkastore.bootstrap.servers", Type.LIST, "The brokers, as `PROTOCOL://HOST:PORT` or `HOST:PORT`."),
    Setting("kafkastore.topic", Type.STRING, "The topic that stores the schemas.", default=TOPIC),
    Setting("kafkastore.topic.replication.factor", Type.INT, "Capped at the number of brokers.", default=3),
    _STORE_CLIENTS,
    *ignored("mode.mutability", "modes can always be changed"),
    *ignored("listeners.*", "the listener is not HTTPS"),
    *ignored("inter.instance.protocol", "instances use the protocol of the listener"),
    *ignored(
        "kafkastore.timeout.ms, kafkastore.init.timeout.ms, kafkastore.write.max.retries, "
        "kafkastore.topic.skip.validation, schema.cache.*, response.mediatype.*, shutdown.graceful.ms",
        "this is not configurable",
    ),
    *ignored(
        "debug, kafkastore.update.handler*, metrics.*, confluent.*, request.logger.name, resource.static.locations",
        "it is specific to Confluent's server",
    ),
)


class InstanceSettings(Struct, frozen=True, kw_only=True):
    """One instance."""

    topic: str = TOPIC
    replicas_max: int = 3
    group_id: str = "schema-registry"
    identity: Identity | None = None
    """Where the others reach it. Without one it is alone, and belongs to no group."""
    level: str = DEFAULT_LEVEL
    """The compatibility of subjects where none is set."""
    clients: Mapping[str, Any] = {}
    security: SecuritySettings = SecuritySettings()
    warnings: tuple[str, ...] = ()
    """About settings that are accepted but not used."""


def instance_settings(config: Mapping[str, Any]) -> InstanceSettings:
    """Parse the settings of an instance and separate those of its clients. Raises ``ConfigError``."""
    security, config = split_security(config)
    values = SETTINGS.parse(config, others=CLIENT_SETTINGS)
    clients: dict[str, Any] = {}
    # With or without the prefix, the later of two settings wins.
    for key, value in config.items():
        if key == "kafkastore.bootstrap.servers" and values[key]:
            servers = [server.rpartition("://") for server in values[key]]
            clients["bootstrap.servers"] = ",".join(address for *_, address in servers)
            if protocol := servers[0][0]:
                clients.setdefault("security.protocol", protocol)
        elif key in values.others or SETTINGS.find(key) is _STORE_CLIENTS:
            clients[key.removeprefix("kafkastore.")] = value
    host = socket.gethostname() if values["host.name"] in ALL_INTERFACES else values["host.name"] or "127.0.0.1"
    port, eligible = values["port"], values["leader.eligibility"]
    return InstanceSettings(
        topic=values["kafkastore.topic"],
        replicas_max=values["kafkastore.topic.replication.factor"],
        group_id=values["schema.registry.group.id"],
        identity=None if port is None else Identity(host=host, port=port, eligible=eligible, scheme=security.scheme),
        level=values["schema.compatibility.level"],
        clients=clients,
        security=security,
        warnings=tuple(values.warnings),
    )
