"""Three brokers for a test, each in a process of its own and each a voter of the metadata quorum.

Only one broker is killed or paused at a time, because the quorum needs the other two. The methods wait for the metadata
of every broker that answers, so a test needs no waits of its own.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import partial
from random import SystemRandom
from typing import Final

from ottla.client._internal import Portal
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.model import Uuid
from ottla.net.peer import Peer, PeerLost
from ottla.testing.node_process import NodeProcess
from ottla.testing.ports import ReservedPort
from ottla.testing.real_clock import RealClock
from ottla.testing.temporary import Fault, TemporaryKafka
from ottla.wire.apis import ApiKey
from ottla.wire.messages.metadata_request import MetadataRequest
from ottla.wire.messages.metadata_response import MetadataResponse

HOST: Final = "127.0.0.1"
NODE_IDS: Final = (1, 2, 3)
SETTLE_SECONDS: Final = 60.0
POLL_SECONDS: Final = 0.02

CLUSTER_SETTINGS: Final = {
    # These do not depend on how many brokers run when a topic is created.
    "default.replication.factor": "3",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    # The first consumer of a group does not wait for others.
    "group.initial.rebalance.delay.ms": "0",
}
RESERVED_SETTINGS: Final = (
    "advertised.listeners",
    "broker.id",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
)


class KafkaCluster(TemporaryKafka):
    """Three brokers for tests, with the node ids 1, 2 and 3: ``with KafkaCluster() as cluster`` starts them.

    Topics have three replicas and ``min.insync.replicas=2``. ``config`` contains settings for all brokers. Raises
    ``ConfigError`` for one that would have to differ between them.
    """

    node_ids: Final = NODE_IDS

    def __init__(self, *, config: Mapping[str, str] | None = None) -> None:
        super().__init__(config, replication_factor=-1)
        for key in RESERVED_SETTINGS:
            if key in self._config:
                raise ConfigError(key, f"{key} cannot be set: KafkaCluster chooses it for each broker")
        self._nodes: dict[int, NodeProcess] = {}
        self._client_ports: dict[int, int] = {}
        self._absent: int | None = None
        """The broker that is killed or paused."""
        self._portal: Portal

    def leader(self, topic: str, partition: int = 0) -> int:
        """Return the node id of a partition's leader. After a kill or a pause, wait for the failover first."""
        with self._lock:
            self._check_running()
            view = self._wait_for("agree on their metadata", self._agree)[0]
        for described in view.topics:
            for candidate in described.partitions:
                if described.name == topic and candidate.partition_index == partition:
                    if candidate.leader_id < 0:
                        raise RuntimeError(f"partition {partition} of topic {topic!r} has no leader")
                    return candidate.leader_id
        raise ValueError(f"partition {partition} of topic {topic!r} does not exist")

    def controller(self) -> int:
        """Return the node id of the active controller."""
        with self._lock:
            return self._serving_clients().administer(lambda admin: admin.describe_quorum()).leader

    def kill(self, node_id: int) -> Fault:
        """Kill a broker with SIGKILL. It is down until ``resume()``, or for a ``with`` block, and then returns with its
        address and data. The return is complete when it is in the ISR of its partitions again."""
        node = self._node(node_id)
        return self._take_out(node_id, "down", node.kill, partial(_start, [node]))

    def pause(self, node_id: int) -> Fault:
        """Freeze a broker with SIGSTOP until ``resume()``, or for a ``with`` block. Its connections stay open, so the
        others replace it only after ``broker.session.timeout.ms``."""
        node = self._node(node_id)
        return self._take_out(node_id, "paused", node.pause, node.unpause)

    def restart(self, node_id: int) -> None:
        """Kill a broker and start it again. If it is down already, only start it."""
        with self._lock:
            was_down = not self._node(node_id).is_alive
            if node_id == self._absent:
                self.resume()
            if not was_down:
                self.kill(node_id).end()

    # -- private -----------------------------------------------------------------------------------------------------

    def _start_nodes(self, cleanup: ExitStack) -> str:
        client_ports = {node_id: cleanup.enter_context(closing(ReservedPort(HOST))) for node_id in NODE_IDS}
        quorum_ports = {node_id: cleanup.enter_context(closing(ReservedPort(HOST))) for node_id in NODE_IDS}
        voters = ",".join(f"{node_id}@{HOST}:{reserved.port}" for node_id, reserved in quorum_ports.items())
        shared = {"ottla.cluster.id": str(Uuid.random(SystemRandom())), **self._default_settings(), **CLUSTER_SETTINGS}
        for node_id in NODE_IDS:
            settings = {
                **shared,
                **self._config,
                "node.id": str(node_id),
                "listeners": f"PLAINTEXT://{HOST}:{client_ports[node_id].port}",
                "controller.quorum.voters": voters,
                "log.dirs": str(self._directory / f"data-{node_id}"),
            }
            # An invalid setting is raised here, instead of printed by a child process.
            BrokerConfig.parse(settings)
            self._nodes[node_id] = NodeProcess(node_id, settings, (client_ports[node_id], quorum_ports[node_id]))
            cleanup.callback(self._nodes[node_id].kill)
            self._client_ports[node_id] = client_ports[node_id].port
        self._absent = None
        self._portal = cleanup.enter_context(closing(Portal("ottla test cluster")))
        _start(list(self._nodes.values()))
        self._settle()
        return self._addresses()

    def _node(self, node_id: int) -> NodeProcess:
        if node_id not in NODE_IDS:
            raise ValueError(f"there is no broker {node_id!r}: the node ids are 1, 2 and 3")
        self._check_running()
        return self._nodes[node_id]

    def _take_out(self, node_id: int, state: str, leave: Callable[[], None], come_back: Callable[[], None]) -> Fault:
        def begin() -> None:
            leave()
            self._absent = node_id

        def recover() -> None:
            come_back()
            self._absent = None
            # Until then, the loss of another broker could leave a partition with one replica in sync.
            self._wait_for(
                f"take broker {node_id} back into the ISR of its partitions",
                lambda views: self._agree(views) and all(_is_in_sync(node_id, view) for view in views),
            )

        return self._begin_fault(f"broker {node_id} is {state}", begin, recover)

    def _present(self) -> list[int]:
        return [node_id for node_id in NODE_IDS if node_id != self._absent]

    def _addresses(self) -> str:
        return ",".join(f"{HOST}:{self._client_ports[node_id]}" for node_id in self._present())

    def _admin_config(self) -> dict[str, str]:
        return {"bootstrap.servers": self._addresses()}

    def _nodes_are_alive(self) -> bool:
        return all(node.is_alive for node in self._nodes.values())

    def _can_serve(self) -> bool:
        return True

    def _settle(self) -> None:
        self._wait_for("agree on their metadata", self._agree)

    def _agree(self, views: Sequence[MetadataResponse]) -> bool:
        """Return True if all views have exactly the present brokers, and the same topics and leaders."""
        present = self._present()
        return all(
            sorted(broker.node_id for broker in view.brokers) == present and _leaders(view) == _leaders(views[0])
            for view in views
        )

    def _wait_for(self, goal: str, holds: Callable[[Sequence[MetadataResponse]], bool]) -> list[MetadataResponse]:
        """Return the metadata of each present broker as soon as ``holds`` is True for them."""
        clock = RealClock()
        deadline = clock.monotonic() + SETTLE_SECONDS
        lost: PeerLost | None = None
        while clock.monotonic() < deadline:
            try:
                views = [self._portal.run(_metadata(self._client_ports[node_id])) for node_id in self._present()]
            except PeerLost as error:
                # A broker that was paused closes connections until it has reached the controller.
                lost = error
            else:
                if holds(views):
                    return views
            time.sleep(POLL_SECONDS)
        raise RuntimeError(f"the brokers did not {goal} within {SETTLE_SECONDS:g} s") from lost


def _start(nodes: Sequence[NodeProcess]) -> None:
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_ready()


async def _metadata(port: int) -> MetadataResponse:
    """Ask this very broker; a client would choose any."""
    with closing(await Peer.connect(HOST, port, client_id="ottla-testing")) as peer:
        response: MetadataResponse = await peer.request(ApiKey.METADATA, MetadataRequest(topics=None))
        return response


def _leaders(view: MetadataResponse) -> dict[tuple[Uuid, int], int]:
    return {
        (topic.topic_id, partition.partition_index): partition.leader_id
        for topic in view.topics
        for partition in topic.partitions
    }


def _is_in_sync(node_id: int, view: MetadataResponse) -> bool:
    partitions = (partition for topic in view.topics for partition in topic.partitions)
    return all(node_id in partition.isr_nodes for partition in partitions if node_id in partition.replica_nodes)
