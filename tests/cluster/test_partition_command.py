"""`ottla partition` against three nodes: replicas and leaders move as its plans say."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from harness import seeds
from harness.clusters import OttlaNode
from harness.command import Ottla
from harness.names import unique
from harness.processes import wait_until
from harness.several import SECONDS, OttlaCluster, wait_in_sync
from ottla.client import ConfigResource, NewTopic, TopicPartition
from ottla.client.sync import Admin


@pytest.fixture
def ottla(three: OttlaCluster, tmp_path: Path) -> Ottla:
    """The command, connected to the three nodes. The previous test may have left one of them fenced."""
    three.wait_for_brokers()
    return Ottla(three.bootstrap, tmp_path)


def replicas(ottla: Ottla, topic: str) -> list[list[int]]:
    """Return the replicas of each partition of a topic."""
    return [row["replicas"] for row in ottla.json("partition", "list", "--topic", topic)]


def led(ottla: Ottla, *options: str) -> list[int]:
    """Return how many partitions each node leads."""
    leaders = [row["leader"] for row in ottla.json("partition", "list", *options)]
    return [leaders.count(node) for node in (1, 2, 3)]


def test_records_move_to_other_brokers(ottla: Ottla, tmp_path: Path) -> None:
    topic = ottla.topic("-p", "2", "-r", "1")
    lines = b"".join(b"%d\n" % number for number in range(1000))
    ottla("produce", topic, stdin=lines)
    before = replicas(ottla, topic)
    plan: list[dict[str, Any]] = ottla.json("partition", "move", "--topic", topic, "-r", "3", "--dry-run")
    assert all(len(row["replicas"]) == 3 for row in plan)
    assert sum(row["bytes_to_copy"] for row in plan) > 0
    assert b"pass --yes" in ottla("partition", "move", "--topic", topic, "-r", "3", code=2).stderr
    assert replicas(ottla, topic) == before

    saved = tmp_path / "plan.json"
    ottla("partition", "move", "--topic", topic, "--to", "3,2", "--yes", "--save", str(saved))
    assert replicas(ottla, topic) == [[3, 2], [2, 3]]
    assert [row["replicas"] for row in json.loads(saved.read_text())["partitions"]] != before
    assert sorted(ottla("consume", topic, "-e").stdout.split()) == sorted(lines.split())
    ottla("partition", "move", "--topic", topic, "--from", "2", "-r", "1", "--yes")
    assert replicas(ottla, topic) == [[3], [3]]
    ottla("partition", "move", "--file", str(saved), "--yes")
    assert replicas(ottla, topic) == [[3, 2], [2, 3]]
    assert b"are not running: 9" in ottla("partition", "move", "--topic", topic, "--to", "9", "--yes", code=1).stderr


def test_a_throttled_move_takes_as_long_as_its_bytes_need(three: OttlaCluster, ottla: Ottla) -> None:
    topic, rate, one_fetch = unique("throttled"), 500_000, 1 << 20
    with Admin(three.bootstrap) as admin:
        admin.create_topics([NewTopic(topic, assignment={0: (1,)})])
        ottla("produce", topic, stdin=(seeds.noise(500).hex().encode() + b"\n") * 3000)
        started = time.monotonic()
        ottla("partition", "move", "--topic", topic, "--to", "3", "--throttle", "500k", "--yes")
        # The last fetch may exceed the limit.
        assert time.monotonic() - started > (3_000_000 - one_fetch) / rate
        described = admin.describe_configs([ConfigResource("topic", topic), ConfigResource("broker", "1")])
    assert replicas(ottla, topic) == [[3]]
    set_here = [one.name for entries in described.values() for one in entries if one.source_name in ("topic", "broker")]
    assert set_here == []


def test_balance_and_elect_after_a_restart(three: OttlaCluster, ottla: Ottla) -> None:
    topic = unique("balanced")
    with Admin(three.bootstrap) as admin:
        admin.create_topics([NewTopic(topic, assignment=dict.fromkeys(range(6), (1, 2, 3)))])
        ottla("partition", "balance", "--topic", topic, "--leaders", "--yes")
        wait_until(lambda: max(led(ottla)) - min(led(ottla)) <= 1, seconds=SECONDS, what="leaders on all nodes")
        before = led(ottla, "--topic", topic)

        three.nodes[2].stop()
        listed = ("partition", "list", "--topic", topic, "-s", "under-replicated")
        wait_until(lambda: len(ottla.json(*listed)) == 6, seconds=SECONDS, what="the loss of node 2 to show")
        three.nodes[2].start()
        wait_in_sync(admin, topic)
        assert len(ottla.json("partition", "elect", "--topic", topic)) == before[1]
        wait_until(lambda: led(ottla, "--topic", topic) == before, seconds=SECONDS, what="all nodes to lead again")


def test_an_admin_finds_a_broker_that_started_after_it(three: OttlaCluster) -> None:
    three.wait_for_brokers()
    three.nodes[3].stop()
    try:
        three.wait_for_brokers()
        with Admin(three.nodes[1].bootstrap) as admin:
            admin.list_topics()
            three.nodes[3].start()
            three.wait_for_brokers()
            (settings,) = admin.describe_configs([ConfigResource("broker", "3")], names=["node.id"]).values()
    finally:
        if not three.nodes[3].running():
            three.nodes[3].start()
    assert [setting.value for setting in settings] == ["3"]


def test_a_move_that_cannot_end_is_cancelled(three: OttlaCluster, ottla: Ottla) -> None:
    topic = unique("cancelled")
    with Admin(three.bootstrap) as admin:
        admin.create_topics([NewTopic(topic, assignment={0: (1,)})])
        three.nodes[3].pause()
        try:
            admin.alter_reassignments({TopicPartition(topic, 0): [3]})
            (row,) = ottla.json("partition", "list", "--topic", topic)
            assert (row["state"], row["adding"], row["removing"]) == (["moving", "not-preferred"], [3], [1])
            ottla("partition", "cancel", "--topic", topic, "--yes")
        finally:
            three.nodes[3].resume()
    assert replicas(ottla, topic) == [[1]]
    assert b"no reassignment in progress" in ottla("partition", "wait").stderr


def test_a_broker_that_is_gone_is_replaced_and_forgotten(three: OttlaCluster, ottla: Ottla) -> None:
    topic, alone, slow = unique("two-left"), unique("alone"), unique("throttled")
    with Admin(three.bootstrap) as admin:
        admin.create_topics([NewTopic(slow, assignment={0: (1, 2)})])
        admin.create_topics([NewTopic(topic, assignment={0: (1, 2), 1: (2, 3)}), NewTopic(alone, assignment={0: (2,)})])
        assert b"decommission 2" in ottla("cluster", "unregister", "2", "--yes", code=1).stderr
        three.nodes[2].kill()
        try:
            # Some partitions are without a leader, others under-replicated.
            faults = ["error", "error"]
            wait_until(lambda: severities(ottla, "partitions") == faults, seconds=SECONDS, what="node 2 to be missed")
            assert severities(ottla, "brokers") == ["error"]
            move = ("partition", "move", "--from", "2", "--throttle", "20M", "--yes")
            ottla(*move, "--topic", slow, "--no-wait")
            wait_until(lambda: throttled(admin, slow) == [slow, "1", "3"], seconds=SECONDS, what="the throttle")
            ottla("topic", "alter", topic, "-c", "leader.replication.throttled.replicas=0:9")
            wait_until(lambda: topic in throttled(admin, topic), seconds=SECONDS, what="the user's throttle")
            assert b"removed the throttle" in ottla("partition", "wait", "--keep-other-throttles").stderr
            wait_until(lambda: throttled(admin, slow) == [], seconds=SECONDS, what="the removal of the throttle")
            assert throttled(admin, topic) == [topic]
            assert f"another tool had set for {topic}".encode() in ottla("partition", "wait").stderr
            wait_until(lambda: throttled(admin, topic) == [], seconds=SECONDS, what="the removal of the user's")
            left = ottla(*move, "--topic", topic, "--topic", alone, code=1)
            assert f"no leader to replicate from): {alone}-0".encode() in left.stderr
            assert replicas(ottla, topic) == [[1, 3], [1, 3]]
            ottla("topic", "delete", alone, "--yes")
            ottla("partition", "move", "--from", "2", "-r", "1", "--yes")
            ottla("cluster", "unregister", "2", "--yes")
            assert [row["node_id"] for row in ottla.json("cluster", "brokers")] == [1, 3]
        finally:
            three.nodes[2].start()
        wait_until(lambda: len(ottla.json("cluster", "brokers")) == 3, seconds=SECONDS, what="node 2 to be back")


def throttled(admin: Admin, topic: str) -> list[str]:
    """Return which of a topic and the brokers 1 and 3 have throttle settings."""
    resources = [ConfigResource("topic", topic), ConfigResource("broker", "1"), ConfigResource("broker", "3")]
    return [
        resource.name
        for resource, entries in admin.describe_configs(resources).items()
        if any("throttled" in entry.name and entry.source_name == resource.kind for entry in entries)
    ]


def test_every_broker_names_the_leader_of_the_quorum_as_controller(three: OttlaCluster, ottla: Ottla) -> None:
    def agree() -> bool:
        named = {ottla.json("cluster", "info", "-b", node.bootstrap)["controller"] for node in three.nodes.values()}
        return named == {ottla.json("cluster", "quorum")["leader"]}

    wait_until(agree, seconds=SECONDS, what="one controller")


def test_a_node_of_another_cluster_fails_the_health_check(three: OttlaCluster, ottla: Ottla, tmp_path: Path) -> None:
    stranger = OttlaNode(tmp_path / "stranger")
    try:
        stranger.start()
        for command in (("cluster", "health"), ("doctor",)):
            checks = ottla.json(*command, "-b", f"{three.bootstrap},{stranger.bootstrap}", code=1)["checks"]
            (row,) = [row for row in checks if row["check"] == "cluster id"]
            assert row["severity"] == "error"
            assert stranger.bootstrap in row["finding"]
    finally:
        stranger.kill()


def severities(ottla: Ottla, check: str) -> list[str]:
    """Return the results of one of the checks of `ottla cluster health`."""
    done = ottla.run("cluster", "health", "-o", "json")
    return [row["severity"] for row in json.loads(done.stdout)["checks"] if row["check"] == check]


def test_a_lost_majority_of_the_controllers_is_named(three: OttlaCluster, ottla: Ottla) -> None:
    """The leader survives, and answers as the leader for some seconds before it resigns."""
    leader = ottla.json("cluster", "quorum")["leader"]
    followers = [node for number, node in three.nodes.items() if number != leader]
    for node in followers:
        node.kill()
    try:
        checks = ottla.json("doctor", code=1)["checks"]
        wrong = [row["check"] for row in checks if not row["healthy"]]
        assert sorted(set(wrong) - {"partitions", "writing"}) == ["brokers", "controller"], checks
        assert wrong.count("brokers") == 2, checks
    finally:
        with ThreadPoolExecutor(2) as pool:
            for started in [pool.submit(node.start) for node in followers]:
                started.result()
