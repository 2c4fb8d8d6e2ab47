"""The settings of one instance of the registry, in the names of Confluent's properties file, beside those of its
clients."""

import socket
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.registry.cluster.group_protocol import Identity
from ottla.registry.store.records import TOPIC
from ottla.registry.store.settings import DEFAULT_LEVEL, LEVELS

EVERYWHERE: Final = ("", "0.0.0.0", "::")  # noqa: S104 - compared with
STORE: Final = "kafkastore."
"""Before the settings of the clients in Confluent's file."""
WITHOUT_EFFECT: Final = (
    "listeners",
    "debug",
    "mode.mutability",
    "kafkastore.timeout.ms",
    "kafkastore.init.timeout.ms",
    "kafkastore.update.handler",
    "kafkastore.write.max.retries",
    "kafkastore.topic.skip.validation",
    "inter.instance.protocol",
    "metrics.",
    "confluent.",
    "schema.cache.",
    "request.logger.name",
    "resource.static.locations",
    "response.mediatype.",
    "shutdown.graceful.ms",
)
"""Settings that need not be obeyed here."""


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


def instance_settings(config: Mapping[str, Any]) -> InstanceSettings:
    """Take the settings of an instance out of those of its clients. Raises ``ValueError`` for one that cannot be."""
    rest = dict(config)
    host, port = rest.pop("host.name", "127.0.0.1"), rest.pop("port", None)
    eligible = str(_first(rest, ("leader.eligibility", "master.eligibility"), "true")).lower() != "false"
    level = str(_first(rest, ("schema.compatibility.level", "avro.compatibility.level"), DEFAULT_LEVEL)).upper()
    if level not in LEVELS:
        raise ValueError(f"schema.compatibility.level={level}: valid values are {', '.join(LEVELS)}")
    taken = {
        "topic": rest.pop("kafkastore.topic", TOPIC),
        "replicas_max": int(rest.pop("kafkastore.topic.replication.factor", 3)),
        "group_id": _first(rest, ("schema.registry.group.id", "kafkastore.group.id"), "schema-registry"),
    }
    clients: dict[str, Any] = {}
    for name, value in rest.items():
        if name == "kafkastore.bootstrap.servers":
            # Its addresses name their protocol: PLAINTEXT://HOST:PORT.
            addresses = [one.strip().rpartition("://") for one in value.split(",")]
            clients["bootstrap.servers"] = ",".join(address for *_, address in addresses)
            if addresses[0][0]:
                clients.setdefault("security.protocol", addresses[0][0])
        elif not name.startswith(WITHOUT_EFFECT):
            clients[name.removeprefix(STORE)] = value
    # All interfaces have no address of their own; this machine's name is the best guess.
    host = socket.gethostname() if host in EVERYWHERE else host
    identity = None if port is None else Identity(host=host, port=int(port), eligible=eligible)
    return InstanceSettings(**taken, level=level, identity=identity, clients=clients)


def _first(settings: dict[str, Any], names: tuple[str, ...], default: str) -> Any:
    """Take a setting that has several names."""
    found = [settings.pop(name) for name in names if name in settings]
    return found[0] if found else default
