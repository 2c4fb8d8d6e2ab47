"""Controllers of Ottla and brokers of Apache Kafka in one cluster, and voters of both kinds in one quorum."""

from __future__ import annotations

from collections.abc import Container, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from harness.apache_brokers import bootstrap, make_brokers, start_all
from harness.clusters import ApacheNode, OttlaNode
from harness.exact_copy import ExactCopy
from harness.processes import free_port, wait_until
from ottla.client import KafkaError
from ottla.client.sync import Admin

pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")

CONFIG = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "num.partitions": "2",
    "broker.session.timeout.ms": "6000",
    "broker.heartbeat.interval.ms": "500",
}


@pytest.fixture
def under_ottla(apache_kafka, tmp_path: Path) -> Iterator[tuple[OttlaNode, ApacheNode]]:
    """A controller of Ottla, and a broker of Apache Kafka that registers with it."""
    (apache,) = make_brokers(tmp_path, 1)
    address = f"127.0.0.1:{free_port()}"
    voters = {"controller.quorum.voters": f"11@{address}"}
    alone = {"node.id": "11", "process.roles": "controller", "listeners": f"CONTROLLER://{address}"}
    controller = OttlaNode(
        tmp_path / "controller", config={**CONFIG, **voters, **alone, "ottla.cluster.id": apache.cluster_id}
    )
    apache.config = {
        **CONFIG,
        **voters,
        "node.id": "1",
        "process.roles": "broker",
        "listeners": f"PLAINTEXT://{apache.bootstrap}",
    }
    try:
        controller.start()
        apache.start()
        yield controller, apache
    finally:
        apache.kill()
        controller.kill()


def test_a_broker_of_apache_kafka_serves_under_a_controller_of_ottla(
    under_ottla: tuple[OttlaNode, ApacheNode],
) -> None:
    """Topics, groups and transactions work, also after a restart of the controller."""
    controller, apache = under_ottla
    with ExactCopy(apache.bootstrap) as load:
        load.wait_progress()
        controller.kill()
        controller.start()
        with Admin(apache.bootstrap) as admin:
            admin.create_topic("later", partitions=3)
            assert [one.node_id for one in admin.describe_quorum().voters] == [11]
        load.wait_progress()
        load.finish()


def wait_leader(admin: Admin, nodes: Container[int]) -> int:
    """Return the leader of the metadata quorum, once there is one."""
    found: list[int] = []

    def is_known() -> bool:
        with suppress(KafkaError):
            found.append(admin.describe_quorum().leader)
        return bool(found) and found[-1] in nodes

    wait_until(is_known, seconds=60, what="a leader", pause=0.2)
    return found[-1]


def wait_topics(admin: Admin, names: set[str]) -> None:
    """Wait until the cluster has exactly these topics. A broker learns of a new one a little after the controller."""
    wait_until(lambda: {topic.name for topic in admin.list_topics()} == names, seconds=30, what=f"the topics {names}")


def test_voters_of_both_kinds_elect_each_other(apache_kafka, tmp_path: Path) -> None:
    apaches = make_brokers(tmp_path, 2, config=CONFIG)
    address = f"127.0.0.1:{free_port()}"
    voters = ",".join(
        [*(f"{number}@127.0.0.1:{node.controller_port}" for number, node in enumerate(apaches, 1)), f"11@{address}"]
    )
    for node in apaches:
        node.config["controller.quorum.voters"] = voters
    ottla = OttlaNode(
        tmp_path / "ottla",
        config={
            **CONFIG,
            "node.id": "11",
            "controller.quorum.voters": voters,
            "ottla.cluster.id": apaches[0].cluster_id,
        },
    )
    nodes = {1: apaches[0], 2: apaches[1], 11: ottla}
    topics: set[str] = set()

    def commit(*running: int) -> int:
        """Create a topic on these nodes, and return their leader."""
        with Admin(bootstrap([nodes[number] for number in running])) as admin:
            leader, name = wait_leader(admin, running), f"topic-{len(topics)}"
            admin.create_topic(name, partitions=3, replication_factor=2)
            topics.add(name)
            wait_topics(admin, topics)
        return leader

    try:
        start_all(apaches)
        first = commit(1, 2)
        (second,) = {1, 2} - {first}
        ottla.start()
        # In each election, one of the two running voters has missed a commit, so only the other one can win.
        ottla.kill()
        commit(first, second)
        nodes[first].kill()
        ottla.start()
        assert commit(second, 11) == second
        nodes[second].kill()
        nodes[first].start()
        assert commit(first, 11) == 11
        # A restarted leader knows a lower high watermark than its followers, and is usually elected again.
        ottla.kill()
        ottla.start()
        commit(first, 11)
    finally:
        for node in nodes.values():
            node.kill()


@pytest.mark.parametrize("founder", [1, 11])
def test_both_kinds_join_each_other_in_changeable_voters(apache_kafka, tmp_path: Path, founder: int) -> None:
    """Node 1 is of Apache Kafka, the others are of Ottla. Two nodes join the founder, and then it is lost."""
    apache = ApacheNode(tmp_path / "1")
    nodes = {1: apache, 11: OttlaNode(tmp_path / "11"), 12: OttlaNode(tmp_path / "12")}
    ports = {1: apache.controller_port, 11: free_port(), 12: free_port()}
    first_of_all = sorted(nodes, key=lambda number: number != founder)
    servers = ",".join(f"127.0.0.1:{ports[number]}" for number in first_of_all)
    for number, node in nodes.items():
        node.config = {
            **CONFIG,
            "node.id": str(number),
            "listeners": f"PLAINTEXT://{node.bootstrap},CONTROLLER://127.0.0.1:{ports[number]}",
            "controller.quorum.bootstrap.servers": servers,
            "controller.quorum.auto.join.enable": "true",
        }
    # Ottla founds a quorum without the others only if it does not know of them.
    nodes[founder].config["controller.quorum.bootstrap.servers"] = f"127.0.0.1:{ports[founder]}"
    apache.config["controller.quorum.voters"] = ""
    nodes[11].config["ottla.cluster.id"] = apache.cluster_id if founder == 11 else ""
    try:
        for number in first_of_all:
            if number == 1:
                apache.start("--standalone" if founder == 1 else "--no-initial-controllers")
            else:
                nodes[number].start()
        rest = [number for number in nodes if number != founder]
        with Admin(",".join(nodes[number].bootstrap for number in rest)) as admin:

            def voters() -> set[int]:
                with suppress(KafkaError):
                    return {one.node_id for one in admin.describe_quorum().voters}
                return set()

            wait_until(lambda: voters() == set(nodes), seconds=60, what="three voters", pause=0.2)
            nodes[founder].kill()
            assert wait_leader(admin, rest) in rest
            admin.create_topic("later", partitions=2, replication_factor=2)
    finally:
        for node in nodes.values():
            node.kill()


def test_a_directory_with_changeable_voters_goes_to_apache_kafka_and_back(apache_kafka, tmp_path: Path) -> None:
    apache = ApacheNode(tmp_path / "data")
    ottla = OttlaNode(tmp_path / "data", port=apache.port)
    address = f"127.0.0.1:{apache.controller_port}"
    shared = {
        "listeners": f"PLAINTEXT://{apache.bootstrap},CONTROLLER://{address}",
        "controller.quorum.bootstrap.servers": address,
    }
    ottla.config, apache.config = {**shared, "node.id": "1"}, {**shared, "controller.quorum.voters": ""}
    turns = (ottla, apache, ottla)
    try:
        for number, node in enumerate(turns):
            node.start()
            with Admin(node.bootstrap) as admin:
                admin.create_topic(f"topic-{number}", partitions=1)
                wait_topics(admin, {f"topic-{earlier}" for earlier in range(number + 1)})
                assert admin.describe_features()["kraft.version"].level == 1
            node.stop()
    finally:
        for node in turns:
            node.kill()
