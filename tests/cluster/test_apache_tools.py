"""Apache Kafka's own tools for clusters, against three nodes, some of which are killed meanwhile."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from harness import seeds
from harness.clusters import java
from harness.names import unique
from harness.processes import wait_until
from harness.several import SECONDS, OttlaCluster, read_all, wait_in_sync
from ottla.client import NewTopic
from ottla.client.sync import Admin, Producer

pytestmark = [pytest.mark.usefixtures("apache_kafka"), pytest.mark.timeout(400)]

TOOLS = "org.apache.kafka.tools."
QUIET_SECONDS = 4.0
"""The time between two kills, in which groups and transactions get on."""
REASSIGN = "reassign.ReassignPartitionsCommand"
Run = Callable[..., str]


@pytest.fixture
def run(three: OttlaCluster) -> Run:
    """Run a tool against the cluster, and return what it printed."""

    def call(tool: str, *arguments: str) -> str:
        where = ("--bootstrap-server", three.bootstrap)
        done = java(TOOLS + tool, *((*arguments, *where) if tool == "ClusterTool" else (*where, *arguments)))
        assert done.returncode == 0, done.stdout + done.stderr
        # The tool warns if the bootstrap address that it tries first is that of a stopped node.
        return done.stdout + re.sub(r".* Connection to node -\d+ .* could not be established.*\n", "", done.stderr)

    return call


@pytest.fixture
def admin(three: OttlaCluster) -> Iterator[Admin]:
    with Admin(three.bootstrap) as admin:
        yield admin


@contextmanager
def without(three: OttlaCluster, number: int) -> Iterator[None]:
    """Kill a node, and start it again at the end."""
    three.nodes[number].kill()
    try:
        yield
    finally:
        three.nodes[number].start()


def replicas(admin: Admin, topic: str) -> list[tuple[int, ...]]:
    """Return the replicas of each partition."""
    partitions = admin.describe_topics([topic])[0].partitions
    return [partitions[number].replicas for number in sorted(partitions)]


def test_reassign_partitions(run: Run, admin: Admin, tmp_path: Path) -> None:
    topic = unique("reassigned")
    admin.create_topics([NewTopic(topic, assignment={0: (1, 2), 1: (2, 1)})])
    run("VerifiableProducer", "--topic", topic, "--max-messages", "5000", "--acks", "-1")
    topics = tmp_path / "topics.json"
    topics.write_text(json.dumps({"version": 1, "topics": [{"topic": topic}]}))
    printed = run(REASSIGN, "--generate", "--topics-to-move-json-file", str(topics), "--broker-list", "2,3")
    before, proposed = (json.loads(line) for line in printed.splitlines() if line.startswith("{"))
    assert [one["replicas"] for one in before["partitions"]] == [[1, 2], [2, 1]]
    wanted = [tuple(one["replicas"]) for one in proposed["partitions"]]
    assert {broker for one in wanted for broker in one} == {2, 3}

    plan = ("--reassignment-json-file", str(tmp_path / "plan.json"))
    (tmp_path / "plan.json").write_text(json.dumps(proposed))
    printed = run(REASSIGN, "--execute", *plan, "--throttle", "50000000")
    assert f"Successfully started partition reassignments for {topic}-0,{topic}-1" in printed

    def verified() -> bool:
        return run(REASSIGN, "--verify", *plan).count("is completed") == 2

    wait_until(verified, seconds=SECONDS, what="the end of the moves")
    assert replicas(admin, topic) == wanted
    wait_in_sync(admin, topic, 2)
    assert "No partition reassignments found" in run(REASSIGN, "--list")
    shown = run("TopicCommand", "--describe", "--topic", topic)
    assert "throttled" not in shown


@pytest.fixture
def slow_move(three: OttlaCluster, run: Run, admin: Admin, tmp_path: Path) -> tuple[str, str]:
    """Move a partition from node 1 to node 2 at 100 kB/s, which takes half a minute. Return the topic and the plan."""
    topic, plan = unique("slow"), tmp_path / "plan.json"
    admin.create_topics([NewTopic(topic, assignment={0: (1,)})])
    with Producer(three.bootstrap) as producer:
        for _ in range(400):
            producer.send(topic, seeds.noise(10_000))
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [2]}]}))
    started = run(REASSIGN, "--execute", "--reassignment-json-file", str(plan), "--throttle", "100000")
    assert "throttle limit was set to 100000 B/s" in started
    return topic, str(plan)


def test_throttled_reassignment(run: Run, admin: Admin, slow_move: tuple[str, str]) -> None:
    topic, plan = slow_move
    chosen = ("--reassignment-json-file", plan)
    assert "still in progress" in run(REASSIGN, "--verify", *chosen)
    shown = run("TopicCommand", "--describe", "--topic", topic)
    assert "leader.replication.throttled.replicas=0:1" in shown
    assert "follower.replication.throttled.replicas=0:2" in shown
    run(REASSIGN, "--execute", *chosen, "--additional", "--throttle", "100000000")
    wait_until(lambda: replicas(admin, topic) == [(2,)], seconds=SECONDS, what="the end of the move")
    assert "Clearing topic-level throttles" in run(REASSIGN, "--verify", *chosen)
    assert "throttled.replicas" not in run("TopicCommand", "--describe", "--topic", topic)


def test_cancelled_reassignment(run: Run, admin: Admin, slow_move: tuple[str, str]) -> None:
    topic, plan = slow_move
    assert re.search(rf"{topic}-0: replicas: 2,1\. adding: 2\. removing: 1\.", run(REASSIGN, "--list"))
    printed = run(REASSIGN, "--cancel", "--reassignment-json-file", plan)
    assert f"Successfully cancelled partition reassignment for: {topic}-0" in printed
    assert replicas(admin, topic) == [(1,)]
    assert "throttled.replicas" not in run("TopicCommand", "--describe", "--topic", topic)


def test_topic_command_and_elections_while_a_node_is_gone(three: OttlaCluster, run: Run, admin: Admin) -> None:
    topic = unique("watched")
    two = ("--config", "min.insync.replicas=2")
    run("TopicCommand", "--create", "--topic", topic, "--replica-assignment", "2:1:3,2:3:1", *two)
    run("TopicCommand", "--alter", "--topic", topic, "--partitions", "3", "--replica-assignment", "2:1:3,2:3:1,2:1:3")
    run("TopicCommand", "--create", "--topic", f"{topic}-alone", "--replica-assignment", "2")
    with without(three, 2):
        described = ("--describe", "--topic", f"{topic}.*")

        def faults(kind: str) -> list[str]:
            found: list[str] = re.findall(r"Topic: (\S+)\s+Partition", run("TopicCommand", *described, kind))
            return sorted(found)

        behind = [*[topic] * 3, f"{topic}-alone"]
        wait_until(
            lambda: faults("--under-replicated-partitions") == behind, seconds=SECONDS, what="node 2 to be missed"
        )
        assert faults("--unavailable-partitions") == faults("--under-min-isr-partitions") == [f"{topic}-alone"]
        assert faults("--at-min-isr-partitions") == [topic] * 3
    wait_until(lambda: faults("--under-replicated-partitions") == [], seconds=SECONDS, what="node 2 to catch up")
    assert {one.leader for one in admin.describe_topics([topic])[0].partitions.values()} <= {1, 3}
    election = ("LeaderElectionCommand", "--election-type", "preferred", "--topic", topic, "--partition")
    assert f"Successfully completed leader election (PREFERRED) for partitions {topic}-1" in run(*election, "1")
    assert "Valid replica already elected" in run(*election, "1")


def test_quorum_and_cluster_tools(three: OttlaCluster, run: Run, admin: Admin) -> None:
    run("VerifiableProducer", "--topic", unique("any"), "--max-messages", "1", "--acks", "-1")

    def status() -> dict[str, str]:
        return dict(re.findall(r"^(\w+):\s+(.*)$", run("MetadataQuorumCommand", "describe", "--status"), re.MULTILINE))

    first = status()
    assert re.findall(r'"id": (\d)', first["CurrentVoters"]) == ["1", "2", "3"]
    leader = int(first["LeaderId"])
    with without(three, leader):
        now = status()
        assert int(now["LeaderId"]) != leader
        assert int(now["LeaderEpoch"]) > int(first["LeaderEpoch"])
        table = run("MetadataQuorumCommand", "describe", "--replication")
        rows = re.findall(r"^(\d)\s+\S+\s+(-?\d+)\s+(\d+)\s.*(Leader|Follower|Observer)", table, re.MULTILINE)
        assert [(node, role) for node, _, _, role in rows if role == "Leader"] == [(now["LeaderId"], "Leader")]
        assert len(rows) == 3
        assert first["ClusterId"] in run("ClusterTool", "cluster-id")
        assert f"Broker {leader} is no longer registered" in run("ClusterTool", "unregister", "--id", str(leader))
        assert leader not in {one.node_id for one in admin.describe_cluster(fenced=True).brokers}
        assert len(run("ClusterTool", "list-endpoints").splitlines()) == 3
    wait_until(lambda: len(admin.describe_cluster().brokers) == 3, seconds=SECONDS, what="the node to register again")


@contextmanager
def killed_in_turn(three: OttlaCluster, admin: Admin, topic: str) -> Iterator[None]:
    """Kill one node after the other while the block runs. Each one is in sync again before the next is killed."""
    stop = Event()

    def kill() -> int:
        for count, number in enumerate(cycle(three.nodes)):
            if stop.wait(QUIET_SECONDS):
                return count
            with without(three, number):
                stop.wait(1.0)
            wait_in_sync(admin, topic)
        raise AssertionError

    with ThreadPoolExecutor(1) as pool:
        killing = pool.submit(kill)
        try:
            yield
        finally:
            stop.set()
        assert killing.result() > 0


def events(printed: str, name: str) -> list[dict[str, Any]]:
    """Return the events of one kind that a verifiable client has printed."""
    found = (json.loads(line) for line in printed.splitlines() if line.startswith("{"))
    return [event for event in found if event["name"] == name]


def test_verifiable_clients_while_nodes_are_killed(three: OttlaCluster, run: Run, admin: Admin, tmp_path: Path) -> None:
    topic, count = unique("verified"), 20_000
    admin.create_topic(topic, partitions=3, replication_factor=3, config={"min.insync.replicas": "2"})
    settings = tmp_path / "producer.properties"
    settings.write_text("retries=1000000\n")  # without this, the tool gives up at the first error
    load = ("--max-messages", str(count), "--throughput", "1000", "--acks", "-1", "--command-config", str(settings))
    with killed_in_turn(three, admin, topic), ThreadPoolExecutor(1) as pool:
        sending = pool.submit(run, "VerifiableProducer", "--topic", topic, *load)
        read = ("--group-id", unique("verified"), "--max-messages", str(count), "--verbose")
        seen = run("VerifiableConsumer", "--topic", topic, *read)
        sent = sending.result()
    assert events(sent, "producer_send_error") == []
    assert len(events(sent, "producer_send_success")) == count
    assert {int(event["value"]) for event in events(seen, "record_data")} == set(range(count))
    assert all(event["success"] for event in events(seen, "offsets_committed")[-1:])


def test_copies_are_exact_while_nodes_are_killed(three: OttlaCluster, run: Run, admin: Admin) -> None:
    source, target, count = unique("source"), unique("target"), 2000
    for topic in (source, target):
        admin.create_topic(topic, partitions=1, replication_factor=3, config={"min.insync.replicas": "2"})
    run("VerifiableProducer", "--topic", source, "--max-messages", str(count), "--acks", "-1")
    with killed_in_turn(three, admin, target):
        copier = (
            *("--broker-list", three.bootstrap, "--input-topic", source, "--output-topic", target),
            *("--input-partition", "0", "--consumer-group", unique("copier"), "--transactional-id", unique("copier")),
            *("--transaction-size", "20", "--max-messages", str(count), "--use-group-metadata", "--group-mode"),
            "--enable-random-aborts",
        )
        done = java(TOOLS + "TransactionalMessageCopier", *copier)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    assert sorted(map(int, read_all(three.bootstrap, target, count))) == list(range(count))
