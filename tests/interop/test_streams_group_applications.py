"""Kafka Streams applications with `group.protocol=streams`, and Apache Kafka's tool for their groups."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import IO, Any

import pytest

import oracle
from harness import streams_smoke
from harness.clusters import java, make_node
from harness.processes import end, wait_until
from harness.raw_transactions import read_committed
from harness.twins import Twin
from harness.wire import call
from ottla.client.sync import Admin, Producer
from ottla.wire.messages.streams_group_describe_request import StreamsGroupDescribeRequest

pytestmark = pytest.mark.usefixtures("apache_kafka")

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.min.heartbeat.interval.ms": "200",
    "group.streams.heartbeat.interval.ms": "200",
    "group.streams.num.standby.replicas": "1",
}
APPLICATION = """
application.id=count
group.protocol=streams
processing.guarantee=exactly_once_v2
transaction.timeout.ms=120000
statestore.cache.max.bytes=0
default.dsl.store=in_memory
"""
WORDS = "abcdefgh"


@pytest.fixture
def node(cluster_kind: str, tmp_path: Path) -> Iterator[Any]:
    node = make_node(cluster_kind, tmp_path / "data", config=SETTINGS)
    try:
        node.start()
        yield node
    finally:
        node.kill()


def test_an_application_counts_exactly_across_a_failover(node: Any, tmp_path: Path) -> None:
    with node.connect() as connection:
        connection.create_topic("words", 2)
        connection.create_topic("counts", 1)
    with two_instances(node, tmp_path) as closer:
        wait_until(lambda: standby_members(node) == 2, seconds=180, what="a standby task on each instance", pause=0.2)
        count_words(node, times=1)
        members = tool(node, "--describe", "--members")
        assert members.count("ACTIVE:") == members.count("STANDBY:") == 2, members
        closer.write(b"\n")
        wait_until(lambda: standby_members(node) == 0, seconds=180, what="the failover", pause=0.2)
        count_words(node, times=2)
    wait_until(lambda: group(node).group_state == "Empty", seconds=180, what="the members to leave")
    with Admin(node.bootstrap) as admin:
        internal = {"count-totals-changelog", "count-totals-repartition"}
        assert internal <= {topic.name for topic in admin.list_topics()}
        assert "successful" in tool(node, "--delete", "--delete-all-internal-topics")
        wait_until(
            lambda: internal.isdisjoint(topic.name for topic in admin.list_topics()),
            seconds=60,
            what="the deletion of the topics",
        )


@pytest.mark.soak
def test_smoke_test_exactly_once_under_restarts(node: Any, tmp_path: Path) -> None:
    def restart(number: int) -> None:
        node.kill() if number % 2 else node.stop()
        node.start()

    with node.connect() as connection:
        for topic in streams_smoke.TOPICS:
            connection.create_topic(topic, streams_smoke.PARTITIONS)
    verdict = streams_smoke.run_smoke_test(node.bootstrap, tmp_path, restart, 60, "group.protocol=streams\n")
    assert "SUCCESS" in verdict.split(), verdict[-3000:]
    assert group(node, "SmokeTest").topology is not None


@contextmanager
def two_instances(node: Any, directory: Path) -> Iterator[IO[bytes]]:
    """Run `StreamsCount`, and yield its standard input."""
    files = [directory / f"{name}.properties" for name in ("first", "second")]
    for path in files:
        path.write_text(f"{APPLICATION}bootstrap.servers={node.bootstrap}\nstate.dir={directory / path.stem}\n")
    class_path = oracle.compiled(Path(streams_smoke.__file__).with_name("StreamsCount.java"))
    command = [oracle.require_java(), *streams_smoke.FLAGS, "-cp", class_path, "StreamsCount", *files]
    with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0) as process:
        try:
            yield process.stdin
            process.stdin.close()
            assert process.wait(180) == 0
        finally:
            end(process)


def count_words(node: Any, *, times: int) -> None:
    """Send each word once more, and check that the output has each count up to `times` exactly once."""
    with Producer(node.bootstrap) as producer:
        for index, word in enumerate(WORDS):
            producer.send("words", value=word.encode(), partition=index % 2)
    expected = [f"{word}={count}".encode() for word in WORDS for count in range(1, times + 1)]
    with closing(Twin(node, set())) as link:
        wait_until(lambda: len(read_committed(link, "counts")) >= len(expected), seconds=180, what="counts", pause=0.2)
        assert sorted(read_committed(link, "counts")) == expected


def group(node: Any, group_id: str = "count") -> Any:
    with node.connect() as connection:
        return call(connection, StreamsGroupDescribeRequest(group_ids=[group_id]), 1).groups[0]


def standby_members(node: Any) -> int | None:
    """Return the number of members with standby tasks, or None during a rebalance."""
    found = group(node)
    if found.group_state != "Stable":
        return None
    return sum(1 for member in found.members if member.assignment.standby_tasks)


def tool(node: Any, *arguments: str) -> str:
    main_class = "org.apache.kafka.tools.streams.StreamsGroupCommand"
    done = java(main_class, "--bootstrap-server", node.bootstrap, "--group", "count", *arguments, seconds=180)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
