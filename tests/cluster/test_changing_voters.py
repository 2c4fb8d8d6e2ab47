"""The voters of the metadata quorum change while clients are served."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness.clusters import OttlaNode, ottla_command
from harness.command import Ottla
from harness.processes import end, free_port, spawn, wait_until
from harness.several import QUICK, SECONDS, OttlaCluster, read_all, wait_in_sync
from ottla.client import KafkaError, NewTopic, TopicPartition
from ottla.client.sync import Admin, Producer

MakeNode = Callable[..., OttlaNode]


@pytest.fixture
def make_node(tmp_path: Path) -> Iterator[MakeNode]:
    """Return a function that makes a node of one cluster, whose first node founds it."""
    address = f"127.0.0.1:{free_port()}"
    nodes: list[OttlaNode] = []

    def make(number: int, **config: str) -> OttlaNode:
        own = address if number == 1 else f"127.0.0.1:{free_port()}"
        node = OttlaNode(tmp_path / str(number))
        node.config = {
            **QUICK,
            "node.id": str(number),
            "controller.quorum.bootstrap.servers": address,
            "listeners": f"PLAINTEXT://127.0.0.1:{node.port},CONTROLLER://{own}",
            **{key.replace("_", "."): value for key, value in config.items()},
        }
        nodes.append(node)
        return node

    try:
        yield make
    finally:
        for node in nodes:
            node.kill()


def voters(admin: Admin) -> set[int]:
    return {voter.node_id for voter in admin.describe_quorum().voters}


def wait_voters(admin: Admin, expected: set[int]) -> None:
    wait_until(lambda: voters(admin) == expected, seconds=SECONDS, what=f"the voters {expected}")


def test_a_running_node_grows_to_three_and_may_then_be_lost(make_node: MakeNode) -> None:
    first = make_node(1)
    first.start()
    sent = 0
    with Producer(first.bootstrap) as producer:

        def send() -> None:
            nonlocal sent
            producer.send("orders", value=str(sent).encode())
            sent += 1

        send()
        others = [make_node(number, controller_quorum_auto_join_enable="true") for number in (2, 3)]
        for node in others:
            node.start()
            send()
        bootstrap = ",".join(node.bootstrap for node in (first, *others))
        with Admin(bootstrap) as admin:
            wait_voters(admin, {1, 2, 3})
            admin.alter_reassignments({TopicPartition("orders", 0): [2, 3, 1]})
            wait_in_sync(admin, "orders")
            # The producer learns the other brokers when the leader moves to one of them.
            admin.elect_leaders([TopicPartition("orders", 0)])
            send()
            first.kill()
            send()
            admin.create_topic("later", partitions=1, replication_factor=2)
            first.start()
            wait_in_sync(admin, "orders")
    assert read_all(bootstrap, "orders", sent) == [str(number).encode() for number in range(sent)]


def test_the_directory_of_a_plain_broker_can_grow(make_node: MakeNode) -> None:
    """One restart with an address for its controller is enough."""
    first = make_node(1)
    grown, first.config = first.config, {"node.id": "1"}
    first.start()
    with Producer(first.bootstrap) as producer:
        producer.send("orders", value=b"kept")
    assert first.stop() == 0
    first.config = grown
    first.start()
    make_node(2, controller_quorum_auto_join_enable="true").start()
    with Admin(first.bootstrap) as admin:
        wait_voters(admin, {1, 2})
    assert read_all(first.bootstrap, "orders", 1) == [b"kept"]


def test_a_node_with_a_new_disk_takes_the_place_of_its_former_self(make_node: MakeNode, tmp_path: Path) -> None:
    nodes = [make_node(number, controller_quorum_auto_join_enable="true") for number in (1, 2, 3)]
    for node in nodes:
        node.start()
    with Admin(nodes[0].bootstrap) as admin:
        wait_voters(admin, {1, 2, 3})
        former = {one.node_id: one.directory_id for one in admin.describe_quorum().voters}
        nodes[2].kill()
        nodes[2].data.rename(tmp_path / "lost")
        nodes[2].start()
        wait_until(
            lambda: (
                {one.node_id: one.directory_id for one in admin.describe_quorum().voters}.get(3)
                not in (None, former[3])
            ),
            seconds=SECONDS,
            what="the new voter",
        )


def test_the_leader_and_a_dead_node_are_decommissioned(make_node: MakeNode, tmp_path: Path) -> None:
    nodes = {number: make_node(number, controller_quorum_auto_join_enable="true") for number in (1, 2, 3)}
    for node in nodes.values():
        node.start()
    first, second, third = nodes.values()
    ottla = Ottla(first.bootstrap, tmp_path)
    values = [b"%d" % number + bytes(100_000) for number in range(30)]
    with Admin(second.bootstrap) as admin:
        wait_voters(admin, {1, 2, 3})
        admin.create_topics([NewTopic("orders", assignment={0: (1, 3)}), NewTopic("wide", assignment={0: (1, 2, 3)})])
        with Producer(first.bootstrap) as producer:
            for value in values:
                producer.send("orders", value=value)
        refused = ottla("cluster", "decommission", "1", "--yes", code=1)
        assert b"too few for the replicas of wide" in refused.stdout
        assert b"`ottla partition move --from 1 -r 2`" in refused.stdout
        ottla("partition", "move", "--from", "1", "-r", "2", "--topic", "wide", "--yes")

        # The first run is killed while the throttle holds the replica back.
        arguments = ["cluster", "decommission", "1", "--yes"]
        slow = [*ottla_command(), *arguments, "--throttle", "1k"]
        interrupted = spawn(slow, stderr=tmp_path / "interrupted", env=ottla.environment)
        try:
            orders = TopicPartition("orders", 0)
            wait_until(lambda: orders in admin.list_reassignments(), seconds=SECONDS, what="the drain")
        finally:
            end(interrupted)
        assert b"decommissioned node 1" in ottla(*arguments).stderr
        assert first.process is not None
        assert first.process.wait(SECONDS) == 0
        first.kill()
        assert voters(admin) == {2, 3}
        assert not [entry for entry in admin.describe_config("orders") if "throttled" in entry.name and entry.value]
        with pytest.raises(RuntimeError, match="ottla cluster recommission 1"):
            first.start()

        ottla = Ottla(second.bootstrap, tmp_path)
        ottla("cluster", "recommission", "1")
        first.start()
        wait_voters(admin, {1, 2, 3})
        third.kill()
        ottla("cluster", "decommission", "3", "--yes")
        assert voters(admin) == {1, 2}
    assert [broker["node_id"] for broker in ottla.json("cluster", "brokers")] == [1, 2]
    assert read_all(second.bootstrap, "orders", len(values)) == values


def test_a_transactional_producer_outlives_the_coordinator_of_its_group(make_node: MakeNode, tmp_path: Path) -> None:
    """librdkafka waits for ever for a coordinator that has left the cluster without redirecting it (its issue 5511)."""
    kafka = pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed")
    topics = ("offsets.topic", "transaction.state.log")
    small = {f"{topic}.{count}": "1" for topic in topics for count in ("num.partitions", "replication.factor")}
    staying, leaving = (make_node(number, **small) for number in (1, 2))
    staying.start()
    offsets = TopicPartition("__consumer_offsets", 0)
    producer = kafka.Producer({"bootstrap.servers": staying.bootstrap, "transactional.id": "copier"})
    consumer = kafka.Consumer({"bootstrap.servers": staying.bootstrap, "group.id": "copiers"})
    group = consumer.consumer_group_metadata()
    consumer.close()

    def commit(offset: int) -> None:
        producer.list_topics(timeout=SECONDS)  # Any metadata response makes it forget the brokers that have left.
        producer.begin_transaction()
        producer.send_offsets_to_transaction([kafka.TopicPartition("orders", 0, offset)], group, SECONDS)
        producer.commit_transaction(SECONDS)

    with Admin(staying.bootstrap) as admin:

        def wait_coordinator(node_id: int) -> None:
            wait_until(
                lambda: list(admin.describe_topics([offsets.topic])[0].partitions[0].replicas) == [node_id],
                seconds=SECONDS,
                what=f"the coordinator on node {node_id}",
            )

        admin.create_topic("orders", partitions=1)
        producer.init_transactions(SECONDS)
        commit(1)
        leaving.start()
        admin.alter_reassignments({offsets: [2]})
        wait_coordinator(2)
        commit(2)
        command = [*ottla_command(), "cluster", "decommission", "2", "--yes", "-b", staying.bootstrap]
        decommission = spawn(command, stderr=tmp_path / "decommission")
        try:
            wait_coordinator(1)
            time.sleep(2)  # The pause between two transactions.
            later = threading.Thread(target=commit, args=(3,), daemon=True)
            later.start()
            later.join(SECONDS)
            assert not later.is_alive()
            assert decommission.wait(2 * SECONDS) == 0
        finally:
            end(decommission)
        assert (tmp_path / "decommission").read_text().count("node 2 redirects its clients for 10 s") == 1
        assert admin.group_offsets("copiers")[TopicPartition("orders", 0)].offset == 3


def test_configured_voters_become_changeable(tmp_path: Path) -> None:
    """kraft.version is raised from 0 to 1 while the cluster runs."""
    cluster = OttlaCluster(tmp_path / "static")
    try:
        cluster.start()
        with Admin(cluster.bootstrap) as admin:
            replicas = admin.describe_quorum().voters
            with pytest.raises(KafkaError, match="UNSUPPORTED_VERSION"):
                admin.remove_voter(3, replicas[2].directory_id)
            wait_until(
                lambda: admin.update_features({"kraft.version": 1}) == {"kraft.version": None},
                seconds=SECONDS,
                what="kraft.version 1",
            )
            wait_until(
                lambda: admin.describe_features()["kraft.version"].level == 1, seconds=SECONDS, what="the new level"
            )
            directory_id = next(one.directory_id for one in admin.describe_quorum().voters if one.node_id == 3)
            admin.remove_voter(3, directory_id)
            wait_voters(admin, {1, 2})
            cluster.stop()
            # The addresses in the log are the old ones now.
            moved = ",".join(f"{number}@127.0.0.1:{free_port()}" for number in cluster.nodes)
            for node in cluster.nodes.values():
                node.config["controller.quorum.voters"] = moved
            cluster.start()
            wait_voters(admin, {1, 2})
    finally:
        cluster.kill()
