"""The brokers of a run, each behind proxies, and how clients without a client library find the right one.

With several brokers each one has a proxy for clients, and two for the other brokers: one for replication, one for the
metadata quorum.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from msgspec import Struct

from chaos.history import Place
from harness import wire
from harness.clusters import ApacheNode, OttlaNode, make_node
from harness.power import JOURNAL
from harness.processes import free_port
from harness.proxy import Proxy
from harness.raw import ANY_EPOCH, ProtocolFailure, RawConnection
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic

Node = OttlaNode | ApacheNode

CLUSTER_ID = "Y2hhb3MtY2x1c3Rlci0wMQ"
LOOK_UP_SECONDS = 1.0
LEADER_NOT_AVAILABLE = 5
# Fewer logs make the starts faster, which take most of the time of a run.
FEW_LOGS = {"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"}
THREE_REPLICAS = {
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    # A broker that is killed is missed within seconds instead of the nine of the default.
    "broker.session.timeout.ms": "2000",
    "broker.heartbeat.interval.ms": "400",
    "replica.lag.time.max.ms": "4000",
}


class Access(Struct, frozen=True, kw_only=True):
    """The two ports of a broker for clients: through its proxy, and without it."""

    proxy: Proxy
    port: int


class Brokers:
    """Connects raw clients to the broker that is responsible. Methods may be called from any thread."""

    def __init__(self, accesses: Mapping[int, Access]) -> None:
        """`accesses` has the brokers by their ids. The id of a single broker does not matter."""
        self._accesses = dict(accesses)
        self._epochs: dict[Place | str, int] = {}
        """The latest known leader epochs."""

    @classmethod
    def one(cls, proxy: Proxy, port: int) -> Brokers:
        """Return a single broker."""
        return cls({1: Access(proxy=proxy, port=port)})

    def __len__(self) -> int:
        return len(self._accesses)

    @property
    def only(self) -> Access:
        """The broker, if there is only one."""
        (access,) = self._accesses.values()
        return access

    @property
    def bootstrap(self) -> str:
        """The addresses for clients."""
        return ",".join(f"127.0.0.1:{access.proxy.port}" for access in self._accesses.values())

    def connect(self, owner: Place | str | None, *, timeout: float, directly: bool = False) -> RawConnection:
        """Connect to the leader of a partition, to the coordinator of a group, or to any broker.

        Raises `OSError`, and `ProtocolFailure` if no broker is responsible now.
        """
        access, leader_epoch = self._find(owner)
        connection = RawConnection("127.0.0.1", access.port if directly else access.proxy.port, timeout=timeout)
        connection.leader_epoch = leader_epoch
        return connection

    def _find(self, owner: Place | str | None) -> tuple[Access, int]:
        """Return the broker, and the leader epoch if it is the leader of a partition."""
        accesses = list(self._accesses.values())
        if len(accesses) == 1:
            return accesses[0], ANY_EPOCH
        random.shuffle(accesses)  # tidy: the order of these calls depends on the timing, so a seed would fix nothing
        for access in accesses:
            try:
                with RawConnection("127.0.0.1", access.port, timeout=LOOK_UP_SECONDS) as connection:
                    if owner is None:
                        return access, ANY_EPOCH
                    found, leader_epoch = _ask(connection, owner)
            except OSError, ProtocolFailure:
                continue
            # Like real clients, ignore metadata that are older than what is known.
            if found in self._accesses and leader_epoch >= self._epochs.get(owner, ANY_EPOCH):
                self._epochs[owner] = leader_epoch
                return self._accesses[found], leader_epoch
        raise ProtocolFailure(f"no broker is responsible for {owner}", LEADER_NOT_AVAILABLE)


def _ask(connection: RawConnection, owner: Place | str) -> tuple[int, int]:
    """Return the id of the leader or coordinator, or -1, and the leader epoch."""
    if isinstance(owner, str):
        return int(wire.call(connection, FindCoordinatorRequest(key=owner, key_type=0), 1).node_id), ANY_EPOCH
    topic, partition = owner
    answer = wire.call(connection, MetadataRequest(topics=[MetadataRequestTopic(name=topic)]), 7)
    leaders = {found.partition_index: (found.leader_id, found.leader_epoch) for found in answer.topics[0].partitions}
    return leaders.get(partition, (-1, ANY_EPOCH))


class Target(Struct, kw_only=True):
    """A broker to which faults apply."""

    node: Node
    proxy: Proxy
    name: str = ""
    """Tells the broker from the others in the history."""
    peers: Sequence[Proxy] = ()
    """The proxies for other brokers."""
    shim_order: Path | None = None
    cuts: int = 0
    """The number of power cuts."""
    copiers: list[Any] = []
    start_seconds: list[float] = []
    """The duration of each start after a fault."""


@contextmanager
def run_brokers(
    kind: str, directory: Path, *, count: int, seed: int, config: Mapping[str, str], **options: Any
) -> Iterator[dict[int, Target]]:
    """Return the brokers, not started, by their ids. At the end they are killed."""
    if kind == "mixed" and count == 1:
        raise ValueError("a mixed cluster needs several brokers: add --brokers 3")
    with ExitStack() as stack:
        make = _make_one if count == 1 else _make_several
        targets = make(kind, directory, stack, count=count, seed=seed, config={**FEW_LOGS, **config}, **options)
        for target in targets.values():
            stack.callback(target.node.kill)
        yield targets


def _make_one(
    kind: str, directory: Path, stack: ExitStack, *, count: int, seed: int, config: Mapping[str, str], **options: Any
) -> dict[int, Target]:
    port = free_port()
    proxy = stack.enter_context(Proxy(port, seed=seed))
    advertised = {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{proxy.port}"}
    node = make_node(kind, directory / "data", port=port, config={**config, **advertised}, **options)
    return {count: Target(node=node, proxy=proxy)}


def _make_several(
    kind: str, directory: Path, stack: ExitStack, *, count: int, seed: int, config: Mapping[str, str], **options: Any
) -> dict[int, Target]:
    ids = range(1, count + 1)
    ports = {number: [free_port() for _ in range(3)] for number in ids}
    proxies = {number: [stack.enter_context(Proxy(port, seed=seed)) for port in ports[number]] for number in ids}
    voters = ",".join(f"{number}@127.0.0.1:{proxies[number][2].port}" for number in ids)
    targets: dict[int, Target] = {}
    for number in ids:
        (client, peer, controller), behind = ports[number], proxies[number]
        settings = {
            **THREE_REPLICAS,
            **config,
            "node.id": str(number),
            "controller.quorum.voters": voters,
            "listeners": f"PLAINTEXT://127.0.0.1:{client},PEERS://127.0.0.1:{peer},CONTROLLER://127.0.0.1:{controller}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{behind[0].port},PEERS://127.0.0.1:{behind[1].port}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PEERS",
        }
        own_kind = ("ottla", "apache")[(number + seed) % 2] if kind == "mixed" else kind
        node = make_node(own_kind, directory / "data" / f"node-{number}", port=client, config=settings, **options)
        if isinstance(node, ApacheNode):
            node.cluster_id = CLUSTER_ID
        elif kind == "mixed":
            node.config["ottla.cluster.id"] = CLUSTER_ID
        targets[number] = Target(node=node, proxy=behind[0], peers=behind[1:], name=f"broker {number}")
    (directory / "data").mkdir(parents=True, exist_ok=True)
    return targets


def start_all(targets: Sequence[Target]) -> None:
    """Start all brokers at once, because none is ready before a majority runs."""
    with ThreadPoolExecutor(len(targets)) as pool:
        for started in [pool.submit(target.node.start) for target in targets]:
            started.result()


def journal_of(data: Path, cuts: int = 0) -> Path:
    """Return the file in which a node records its writes to `data` after this number of power cuts."""
    return data.with_name(f"{data.name}-journal-{cuts}")


def record_disk(target: Target) -> None:
    """Make the node record its writes from its next start on, for simulated power cuts."""
    target.node.env[JOURNAL] = str(journal_of(target.node.data, target.cuts))
