"""Every acknowledged record survives the loss of any one node, and clients go on."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness.processes import wait_until
from harness.several import OttlaCluster, read_all, wait_in_sync
from ottla.client import Acl, AclFilter, ErrorCode, KafkaError, NewTopic
from ottla.client.sync import Admin, Producer

SAFE = {"min.insync.replicas": "2"}
SECONDS = 30.0


def leader_of(admin: Admin, topic: str) -> int:
    """Return the leader of partition 0."""
    (found,) = admin.describe_topics([topic])
    return found.partitions[0].leader


class Sending:
    """Sends numbered records in a thread and keeps those that were acknowledged."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self.acknowledged: list[int] = []
        self._bootstrap = bootstrap
        self._topic = topic
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._error: BaseException | None = None

    @contextmanager
    def running(self) -> Iterator[None]:
        """Send while the block runs. Raises the first error of the producer."""
        self._thread.start()
        try:
            yield
        finally:
            self._ends.set()
            self._thread.join()
        if self._error is not None:
            raise self._error

    def wait_for_more(self, count: int = 50) -> None:
        """Wait until `count` more records were acknowledged."""
        wanted = len(self.acknowledged) + count
        wait_until(
            lambda: len(self.acknowledged) >= wanted or self._error is not None, seconds=SECONDS, what="more records"
        )

    def _run(self) -> None:
        try:
            # A broker that is paused keeps its connections open: only the timeout of a request finds that out.
            with Producer(self._bootstrap, request_timeout_ms=3000) as producer:
                number = 0
                while not self._ends.is_set():
                    producer.send(self._topic, value=str(number).encode())
                    self.acknowledged.append(number)
                    number += 1
        except BaseException as error:  # the test raises it again
            self._error = error


def numbers(bootstrap: str, topic: str, count: int) -> list[int]:
    """Read the numbers that `Sending` has sent."""
    return [int(value) for value in read_all(bootstrap, topic, count)]


def test_a_topic_has_three_replicas_in_sync(three: OttlaCluster) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("plain", partitions=6, replication_factor=3, config=SAFE)
        wait_in_sync(admin, "plain")
        (topic,) = admin.describe_topics(["plain"])
        assert {one.leader for one in topic.partitions.values()} == {1, 2, 3}
        assert admin.describe_quorum().leader in (1, 2, 3)


def test_every_broker_answers_that_there_is_no_authorizer(three: OttlaCluster) -> None:
    acl = Acl("topic", "orders", "User:alice", "read")
    for node in three.nodes.values():
        with Admin(node.bootstrap) as admin:
            with pytest.raises(KafkaError) as described:
                admin.describe_acls()
            for result in (described.value, admin.create_acls([acl])[acl], *admin.delete_acls([AclFilter()])):
                assert isinstance(result, KafkaError)
                assert result.code is ErrorCode.SECURITY_DISABLED


@pytest.mark.parametrize("how", ["killed", "stopped", "paused"])
def test_no_acknowledged_record_is_lost_with_the_leader(three: OttlaCluster, how: str) -> None:
    topic = f"leader-{how}"
    with Admin(three.bootstrap) as admin:
        admin.create_topic(topic, partitions=1, replication_factor=3, config=SAFE)
        wait_in_sync(admin, topic)
        sending = Sending(three.bootstrap, topic)
        with sending.running():
            sending.wait_for_more()
            leader = leader_of(admin, topic)
            node = three.nodes[leader]
            {"killed": node.kill, "stopped": node.stop, "paused": node.pause}[how]()
            sending.wait_for_more()
            assert leader_of(admin, topic) != leader
            node.resume() if how == "paused" else node.start()
            wait_in_sync(admin, topic)
            sending.wait_for_more()
    assert numbers(three.bootstrap, topic, len(sending.acknowledged)) == sending.acknowledged


def test_a_restart_of_all_nodes_loses_nothing(three: OttlaCluster) -> None:
    with Admin(three.bootstrap) as admin:
        admin.create_topic("restarted", partitions=1, replication_factor=3, config=SAFE)
        wait_in_sync(admin, "restarted")
    with Producer(three.bootstrap) as producer:
        for number in range(100):
            producer.send("restarted", value=str(number).encode())
    assert three.stop() == {1: 0, 2: 0, 3: 0}
    three.start()
    assert numbers(three.bootstrap, "restarted", 100) == list(range(100))


def test_a_broker_that_cannot_open_a_log_hands_over_its_leadership(three: OttlaCluster) -> None:
    three.wait_for_brokers()
    obstacle = three.nodes[1].data / "blocked-0"
    obstacle.write_text("a file where the log's directory belongs")
    with Admin(three.bootstrap) as admin, Producer(three.bootstrap) as producer:
        admin.create_topics([NewTopic("blocked", assignment={0: (1, 2, 3)})])
        wait_in_sync(admin, "blocked", 2)
        wait_until(lambda: leader_of(admin, "blocked") != 1, seconds=SECONDS, what="another leader")
        producer.send("blocked", value=b"stored")
        three.nodes[1].kill()
        obstacle.unlink()
        three.nodes[1].start()
        wait_in_sync(admin, "blocked")
        wait_until(
            lambda: not admin.describe_topics(["blocked"])[0].partitions[0].offline,
            seconds=SECONDS,
            what="the repaired replica to be online",
        )
    assert read_all(three.bootstrap, "blocked", 1) == [b"stored"]
