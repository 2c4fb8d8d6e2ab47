"""`ottla cluster migrate` moves a cluster from Apache Kafka to Ottla and back, under transactional load.

`tools/soak leave` prints the longest pauses.
"""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from harness.clusters import ApacheNode, OttlaNode
from harness.credentials import closed_cluster, plain_login
from harness.exact_copy import COPY, SOURCE, ExactCopy
from harness.live_migration import SECONDS, SMALL_JVM, Operator
from harness.processes import free_port, wait_until
from ottla.client import Acl, AclFilter, AuthorizationError
from ottla.client.sync import Admin, Consumer, Producer
from ottla.model import TopicPartition, Uuid

pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")
pytestmark = [pytest.mark.soak, pytest.mark.usefixtures("apache_kafka")]

LAYOUTS = {
    "one-node": ("broker,controller",),
    "separate-controller": ("controller", "broker"),
    "three-nodes": ("broker,controller",) * 3,
}


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    with closing(Operator(tmp_path)) as operator:
        yield operator


def start_kafka(operator: Operator, layout: tuple[str, ...]) -> None:
    """Start Apache Kafka with a dynamic quorum, and a node for each of the roles in ``layout``."""
    nodes = {
        node_id: ApacheNode(operator.directory / f"kafka-{node_id}", flags=SMALL_JVM)
        for node_id in range(1, len(layout) + 1)
    }
    roles = dict(enumerate(layout, 1))
    controllers = {
        node_id: f"127.0.0.1:{node.controller_port}"
        for node_id, node in nodes.items()
        if "controller" in roles[node_id]
    }
    initial = ",".join(
        f"{node_id}@{address}:{Uuid.random(Random(node_id))}" for node_id, address in controllers.items()
    )
    replicas = sum("broker" in role for role in layout)
    for node_id, node in nodes.items():
        listeners = [f"PLAINTEXT://{node.bootstrap}"] if "broker" in roles[node_id] else []
        listeners += [f"CONTROLLER://{controllers[node_id]}"] if node_id in controllers else []
        node.cluster_id = nodes[1].cluster_id
        node.config = {
            "node.id": str(node_id),
            "process.roles": roles[node_id],
            "listeners": ",".join(listeners),
            "advertised.listeners": ",".join(listeners),
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": ",".join(controllers.values()),
            "default.replication.factor": str(replicas),
            "offsets.topic.replication.factor": str(replicas),
            "transaction.state.log.replication.factor": str(replicas),
            "transaction.state.log.min.isr": str(min(replicas, 2)),
            "min.insync.replicas": str(min(replicas, 2)),
            "log.cleaner.dedupe.buffer.size": "4000000",
            **operator.secrets,
        }
        if "broker" not in roles[node_id]:
            node.port = node.controller_port

    def start(node_id: int) -> None:
        nodes[node_id].start(
            f"--initial-controllers={initial}" if node_id in controllers else "--no-initial-controllers"
        )
        operator.adopt(node_id, nodes[node_id], is_broker="broker" in roles[node_id])

    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(start, nodes))


def start_ottla(operator: Operator, layout: tuple[str, ...]) -> None:
    """Start combined nodes, with default settings but for fewer partitions of the internal topics."""
    controllers = [f"127.0.0.1:{free_port()}" for _ in layout]
    for node_id, controller in enumerate(controllers, 1):
        node = OttlaNode(operator.directory / f"ottla-{node_id}")
        node.config = {
            "node.id": str(node_id),
            "listeners": f"PLAINTEXT://{node.bootstrap},CONTROLLER://{controller}",
            "controller.quorum.bootstrap.servers": ",".join(controllers[:node_id]),
            "controller.quorum.auto.join.enable": "true",
            "offsets.topic.num.partitions": "3",
            "transaction.state.log.num.partitions": "3",
            "log.cleaner.dedupe.buffer.size": "4000000",
        }
        node.start()
        operator.adopt(node_id, node)
    with Admin(operator.bootstrap) as admin:
        wait_until(lambda: len(admin.describe_quorum().voters) == len(layout), seconds=SECONDS, what="all voters")


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(
    ("source", "layout"), [*(("kafka", layout) for layout in LAYOUTS), ("ottla", "one-node"), ("ottla", "three-nodes")]
)
def test_a_cluster_moves_and_returns_under_load(operator: Operator, source: str, layout: str) -> None:
    start, other = (start_kafka, "ottla") if source == "kafka" else (start_ottla, "kafka")
    start(operator, LAYOUTS[layout])
    with Admin(operator.bootstrap) as admin:
        for topic in (SOURCE, COPY):
            admin.create_topic(topic, partitions=3)
    with ExactCopy(operator.bootstrap) as load:
        load.wait_progress()
        for target in (other, source):
            old = set(operator.processes)
            load.longest_pause = 0.0
            operator.migrate(target)
            load.wait_progress()
            print(f"to {target}: {load.transactions} transactions so far, longest pause {load.longest_pause:.1f} s")
            new = set(operator.processes) - old
            assert len(new) == len(LAYOUTS[layout])
            assert set(filter(operator.is_running, operator.processes)) == new
            with Admin(operator.bootstrap) as admin:
                brokers = {broker.node_id for broker in admin.describe_cluster(fenced=True).brokers}
                assert brokers | {voter.node_id for voter in admin.describe_quorum().voters} == new
        print(operator.transcript)
        assert operator.transcript.count("Give all clients") >= 2
        load.bootstrap = operator.bootstrap
        # On a busy machine, the copies have fallen behind.
        load.finish(seconds=600)


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("layout", ["one-node", "separate-controller"])
def test_a_cluster_with_logins_and_acls_moves_and_returns(operator: Operator, layout: str) -> None:
    """The operator is no super user."""
    operator.secrets = closed_cluster("operator", "alice")
    operator.login = plain_login("operator")
    start_kafka(operator, LAYOUTS[layout])
    acls = [Acl("topic", SOURCE, "User:alice", "all", "allow")]
    acls += [Acl("cluster", "kafka-cluster", "User:operator", operation) for operation in ("alter", "alter_configs")]
    acls += [Acl("topic", "*", "User:operator", operation) for operation in ("describe", "alter_configs")]
    with Admin.from_config({"bootstrap.servers": operator.bootstrap, **plain_login("node")}) as admin:
        admin.create_acls(acls)
        for topic in (SOURCE, COPY):
            admin.create_topic(topic)

    def use(value: bytes) -> None:
        with Producer.from_config({"bootstrap.servers": operator.bootstrap, **plain_login("alice")}) as producer:
            producer.send(SOURCE, value)
            with pytest.raises(AuthorizationError):
                producer.send(COPY, value)

    use(b"first")
    for target in ("ottla", "kafka"):
        operator.migrate(target)
        use(target.encode())
        with Admin.from_config({"bootstrap.servers": operator.bootstrap, **operator.login}) as admin:
            assert len(admin.describe_acls(AclFilter())) == len(acls)
    with Consumer.from_config({"bootstrap.servers": operator.bootstrap, **plain_login("alice")}) as consumer:
        values = [record.value for batch in consumer.read_ranges([TopicPartition(SOURCE, 0)]) for record in batch]
    assert values == [b"first", b"ottla", b"kafka"]
