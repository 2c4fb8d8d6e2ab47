"""Clusters as `ottla cluster decommission` and `migrate` see them, without a server."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ottla.client._admin.configs import ConfigSynonym, ConfigValue
from ottla.config.definitions import broker_key, broker_keys
from ottla.metadata.features import FRESH_LEVELS
from ottla.model import Uuid
from ottla.operations.membership.members import Member, Membership, Product, Vote
from ottla.operations.rows import BrokerRow

STATIC_SOURCE = 4
DEFAULT_SOURCE = 5
DYNAMIC_LEVELS = {**dict(FRESH_LEVELS), "kraft.version": 1}
_OTTLA_DEFAULTS = {
    key.name: ConfigValue(name=key.name, value=key.default, source=DEFAULT_SOURCE, read_only=True, sensitive=False)
    for key in broker_keys()
    if key.name == "ottla.flush" or key.default != key.kafka_default
}


def member(
    node_id: int,
    product: Product = "ottla",
    roles: str = "broker,controller",
    *,
    is_running: bool = True,
    rack: str | None = None,
    replicas: int = 0,
    file: Mapping[str, str] | None = None,
) -> Member:
    """Return a node on the host `host-ID`. ``file`` is added to its configuration."""
    host = f"host-{node_id}"
    broker = BrokerRow(
        node_id=node_id,
        host=host,
        port=9092,
        rack=rack,
        controller=False,
        fenced=not is_running,
        leaders=0,
        replicas=replicas,
        behind=0,
    )
    vote = Vote(directory_id=Uuid.ONE, listeners={"CONTROLLER": (host, 9093)})
    given = {
        "process.roles": roles,
        "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093" if "controller" in roles else "PLAINTEXT://:9092",
        "controller.listener.names": "CONTROLLER",
        "log.dirs": "/data",
        **(file or {}),
    }
    settings = (_OTTLA_DEFAULTS if product == "ottla" else {}) | {
        name: _from_file(name, value) for name, value in given.items()
    }
    return Member(
        node_id=node_id,
        is_running=is_running,
        broker=broker if "broker" in roles else None,
        vote=vote if "controller" in roles else None,
        settings=settings if is_running and "broker" in roles else {},
    )


def membership(
    members: Iterable[Member], *, defaults: Iterable[str] = (), features: Mapping[str, int] | None = None
) -> Membership:
    return Membership(
        cluster_id="MkU3OEVBNTcwNTJENDM2Qk",
        members={node.node_id: node for node in members},
        features=DYNAMIC_LEVELS | dict(features or {}),
        defaults=frozenset(defaults),
    )


def _from_file(name: str, text: str) -> ConfigValue:
    key = broker_key(name)
    value = None if key is None or key.sensitive else text
    synonyms = (ConfigSynonym(name=name, value=value, source="file"),)
    return ConfigValue(
        name=name, value=value, source=STATIC_SOURCE, read_only=True, sensitive=value is None, synonyms=synonyms
    )
