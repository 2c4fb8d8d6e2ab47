"""The configuration of the next new node: that of the broker it replaces, with its own identity and addresses."""

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from itertools import count
from typing import Final

from msgspec import Struct

from ottla.cli.migration.steps import AddNode
from ottla.cli.output.rows import NewNode
from ottla.config.addresses import authority
from ottla.config.broker import FIT_BROKERS, fit_brokers
from ottla.config.definitions import CONNECT_PREFIX, EXTENSION_PREFIXES, SQL_PREFIX, broker_key
from ottla.config.listeners import Listener, parse_listeners, parse_protocol_map
from ottla.metadata.controller.replication_defaults import DEFAULT_MIN_ISR, DEFAULT_REPLICAS
from ottla.model.hosts import is_loopback
from ottla.operations.membership.decommission import AUTO_JOIN, BOOTSTRAP_SERVERS
from ottla.operations.membership.members import Member, Membership, Product

UNKNOWN_HOST: Final = "NEW-HOST"
PORT_DISTANCE: Final = 10
_ALL_INTERFACES: Final = ("", "0.0.0.0", "::")  # noqa: S104 - only compared
_OF_ONE_NODE: Final = (
    "*.throttled.rate",
    "*listeners",
    "broker.id",
    "controller.quorum.auto.join.enable",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "ottla.balancer.incoming.replicas",
    "ottla.cluster.id",
    "process.roles",
)
_OF_OTTLA: Final = (*EXTENSION_PREFIXES, CONNECT_PREFIX, SQL_PREFIX)
FITTED_TO_BROKERS: Final = {
    "default.replication.factor": DEFAULT_REPLICAS,
    "offsets.topic.replication.factor": DEFAULT_REPLICAS,
    "share.coordinator.state.topic.min.isr": DEFAULT_MIN_ISR,
    "share.coordinator.state.topic.replication.factor": DEFAULT_REPLICAS,
    "transaction.state.log.min.isr": DEFAULT_MIN_ISR,
    "transaction.state.log.replication.factor": DEFAULT_REPLICAS,
}
"""The settings whose default in Ottla follows the number of brokers. Apache Kafka needs a number."""
_INITIAL_DELAY: Final = "group.initial.rebalance.delay.ms"


class Place(Struct, frozen=True, kw_only=True):
    """What the operator has chosen for the node. ``ports`` are those of its first listeners."""

    node_id: int | None = None
    host: str | None = None
    ports: Sequence[int] = ()
    data: str | None = None


class Inherited(Struct, frozen=True, kw_only=True):
    """The settings that a broker passes on. It reveals only the names of the ``hidden`` ones."""

    settings: Mapping[str, str]
    hidden: Sequence[str]
    dropped: Sequence[str]


def inherited(template: Member, target: Product) -> Inherited:
    """Return the settings from the broker's file, and those that were set for it alone at run time."""
    own = {
        name: entry.value
        for name, entry in sorted(template.settings.items())
        if any(source.name == name and source.source in ("file", "broker") for source in entry.synonyms)
        and not any(fnmatchcase(name, pattern) for pattern in _OF_ONE_NODE)
    }
    dropped = [name for name in own if target == "kafka" and name.startswith(_OF_OTTLA)]
    kept = {name: value for name, value in own.items() if name not in dropped}
    return Inherited(
        settings={name: value for name, value in kept.items() if value is not None and "[hidden]" not in value},
        hidden=[name for name, value in kept.items() if value is None or "[hidden]" in value],
        dropped=dropped,
    )


def template_of(cluster: Membership, node: Member) -> Member:
    """Return the node, or a broker in its place if it is only a controller."""
    return node if node.settings else next(member for member in cluster.brokers if member.settings)


def node_settings(cluster: Membership, step: AddNode, target: Product, place: Place, brokers: int) -> dict[str, str]:
    """Return the settings of the new node, except the hidden ones. The cluster is to have ``brokers`` in the end."""
    template = template_of(cluster, step.replaces)
    node_id = place.node_id if place.node_id is not None else max({*cluster.members, *cluster.decommissioned}) + 1
    controller_name = template.setting("controller.listener.names").split(",")[0].upper()
    voters = [voter.vote.listeners.get(controller_name) for voter in cluster.voters if voter.vote is not None]
    old_host = _host(step.replaces)
    host = place.host or (old_host if is_loopback(old_host) else UNKNOWN_HOST)
    listeners = _listeners(template, step, controller_name, controller_port=next(filter(None, voters), ("", 0))[1])
    ports = _ports(cluster, listeners, host, place.ports)
    addresses = {listener.name: authority(host, port) for listener, port in zip(listeners, ports, strict=True)}
    # Its own address is the last: a node whose address is the first may found a new cluster.
    contacts = [authority(*address) for address in voters if address is not None]
    roles = [role for role, is_wanted in (("broker", step.is_broker), ("controller", step.is_controller)) if is_wanted]
    settings = {
        "node.id": str(node_id),
        "process.roles": ",".join(roles),
        "listeners": ",".join(
            f"{listener.name}://{authority(listener.host if listener.host in _ALL_INTERFACES else host, port)}"
            for listener, port in zip(listeners, ports, strict=True)
        ),
        "advertised.listeners": ",".join(f"{name}://{address}" for name, address in addresses.items()),
        "controller.listener.names": controller_name,
        "log.dirs": place.data or _directories(cluster, template, host, node_id),
        BOOTSTRAP_SERVERS: ",".join([*contacts, addresses[controller_name]] if step.is_controller else contacts),
    }
    if step.is_controller:
        settings[AUTO_JOIN] = "true"
    if target == "ottla":
        settings["ottla.cluster.id"] = cluster.cluster_id
    settings |= inherited(template, target).settings
    return settings | _for_kafka(template, brokers) if target == "kafka" else settings


def describe_node(cluster: Membership, step: AddNode, target: Product, settings: Mapping[str, str]) -> NewNode:
    template = template_of(cluster, step.replaces)
    hidden = list(inherited(template, target).hidden)
    lines = [f"{name}={_escaped(value)}" for name, value in settings.items()]
    if hidden:
        lines.append(f"# Node {template.node_id} does not reveal these settings. Copy them from its configuration.")
        lines.extend(f"#{name}=" for name in hidden)
    file = f"node-{settings['node.id']}.properties"
    # Services would compete with a registry or Connect workers that already use this cluster's topics.
    commands = [f"ottla start --config {file} --services none"]
    if target == "kafka":
        commands = [
            f"kafka-storage.sh format --cluster-id={cluster.cluster_id} --config {file} --no-initial-controllers",
            f"kafka-server-start.sh {file}",
        ]
    return NewNode(
        node_id=int(settings["node.id"]),
        replaces=step.replaces.node_id,
        file=file,
        properties="".join(f"{line}\n" for line in lines),
        hidden=hidden,
        commands=commands,
    )


def listeners_of(member: Member, key: str = "listeners") -> tuple[Listener, ...]:
    addresses = [address.strip() for address in member.setting(key).split(",") if address.strip()]
    names = [address.partition("://")[0].upper() for address in addresses]
    protocols = dict.fromkeys(names, "PLAINTEXT") | parse_protocol_map(member.setting("listener.security.protocol.map"))
    return parse_listeners(key, addresses, protocols)


def _host(node: Member) -> str:
    if node.broker is not None:
        return node.broker.host
    return next((host for host, _ in node.vote.listeners.values()), "") if node.vote is not None else ""


def _listeners(template: Member, step: AddNode, controller_name: str, *, controller_port: int) -> list[Listener]:
    """Return the template's listeners for the roles of the new node."""
    names = template.setting("controller.listener.names").upper().split(",")
    given = listeners_of(template)
    of_broker = [listener for listener in given if listener.name not in names]
    of_controller = [listener for listener in given if listener.name in names] or [
        Listener(name=controller_name, host=of_broker[0].host, port=controller_port, protocol="")
    ]
    return [*(of_broker if step.is_broker else ()), *(of_controller if step.is_controller else ())]


def _ports(cluster: Membership, listeners: Sequence[Listener], host: str, chosen: Sequence[int]) -> list[int]:
    """Return the chosen ports and those after them; else the template's, unless a node runs on that host."""
    if chosen:
        following = count(chosen[-1] + 1)
        return [chosen[index] if index < len(chosen) else next(following) for index in range(len(listeners))]
    used = [port for member in _on_host(cluster, host) for port in _ports_of(member)]
    if not used:
        return [listener.port for listener in listeners]
    return [max(used) + PORT_DISTANCE + index for index in range(len(listeners))]


def _on_host(cluster: Membership, host: str) -> list[Member]:
    return [
        member
        for member in cluster.members.values()
        if _host(member) == host or (is_loopback(host) and is_loopback(_host(member)))
    ]


def _ports_of(member: Member) -> list[int]:
    ports = [listener.port for listener in listeners_of(member)]
    if member.broker is not None:
        ports.append(member.broker.port)
    if member.vote is not None:
        ports.extend(port for _, port in member.vote.listeners.values())
    return ports


def _directories(cluster: Membership, template: Member, host: str, node_id: int) -> str:
    if _on_host(cluster, host):
        return f"node-{node_id}"
    return template.setting("log.dirs") or template.setting("log.dir")


def _for_kafka(template: Member, brokers: int) -> dict[str, str]:
    """Return Apache Kafka's equivalents of the values that only Ottla accepts."""
    settings = {
        name: str(fit_brokers(int(template.setting(name) or FIT_BROKERS), wanted, brokers))
        for name, wanted in FITTED_TO_BROKERS.items()
    }
    delay = broker_key(_INITIAL_DELAY)
    if template.setting(_INITIAL_DELAY) == str(FIT_BROKERS) and delay is not None:
        settings[_INITIAL_DELAY] = "0" if brokers == 1 else str(delay.kafka_default)
    return settings


def _escaped(value: str) -> str:
    return value.replace("\\", "\\\\").replace("\n", "\\n")
