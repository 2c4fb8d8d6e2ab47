"""Mirroring between two clusters, from MirrorMaker 2's own file."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import oracle
from harness.clusters import Cluster, make_node, ottla_command
from harness.processes import end, spawn, wait_until
from ottla.client import ConfigResource, ConsumerRecord, NewTopic, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.connect.api import PermanentError
from ottla.connect.tasks.contexts import SourceTaskContext
from ottla.connect.testing import SourceTester

pytestmark = pytest.mark.timeout(240)

PROPERTIES = """
clusters = A, B
A.bootstrap.servers = {source}
B.bootstrap.servers = {target}
A->B.enabled = true
A->B.topics = orders.*
replication.factor=1
tasks.max=2
checkpoints.topic.replication.factor=1
offset.storage.replication.factor=1
refresh.topics.interval.seconds=1
sync.topic.configs.interval.seconds=1
emit.checkpoints.interval.seconds=1
sync.group.offsets.enabled=true
sync.group.offsets.interval.seconds=1
offset.lag.max=10
"""


@pytest.fixture
def clusters(tmp_path: Path) -> Iterator[tuple[Cluster, Cluster]]:
    source, target = (make_node("ottla", tmp_path / name) for name in "AB")
    source.start()
    target.start()
    yield source, target
    source.stop()
    target.stop()


def until(condition: Callable[[], object], what: str) -> None:
    wait_until(lambda: bool(condition()), seconds=90, what=what, pause=0.2)


def records_of(cluster: Cluster, topic: str) -> list[ConsumerRecord[bytes, bytes]]:
    with Admin(cluster.bootstrap) as admin, Consumer(cluster.bootstrap, isolation_level="read_committed") as consumer:
        found = [described for described in admin.list_topics() if described.name == topic]
        partitions = [TopicPartition(topic, number) for described in found for number in described.partitions]
        ends, records = consumer.end_offsets(partitions), []
        consumer.assign(dict.fromkeys(partitions, 0))
        while any(consumer.position(partition) < end for partition, end in ends.items()):
            records += [record for batch in consumer.poll(0.1) for record in batch]
    return sorted(records, key=lambda record: record.partition)


def contents(cluster: Cluster, topic: str) -> list[tuple[object, ...]]:
    return [(r.partition, r.timestamp, r.key, r.value, r.headers) for r in records_of(cluster, topic)]


def produce(cluster: Cluster, partitions: int, count: int) -> None:
    """Write a transaction after an aborted one, so that offsets differ between the clusters."""
    with Producer(cluster.bootstrap, transactional_id="writer") as producer:
        producer.begin_transaction()
        producer.send("orders", b"aborted", partition=0)
        producer.abort_transaction()
        with producer.transaction():
            for n in range(count):
                value, headers = (None, [("null", None)]) if n % 7 == 0 else (b"\xff%d" % n * 50, [("trace", b"\x00")])
                producer.send_soon("orders", value, key=b"%d" % n, partition=n % partitions, headers=headers)


def test_records_arrive_once_through_a_kill_and_a_group_fails_over(
    clusters: tuple[Cluster, Cluster], tmp_path: Path
) -> None:
    try:
        java, classes = (
            oracle.require_java(),
            oracle.compiled(Path(__file__).with_name("TranslateOffsets.java"), against="mirror"),
        )
    except oracle.OracleMissing as missing:
        pytest.skip(str(missing))
    source, target = clusters
    (tmp_path / "mm2.properties").write_text(PROPERTIES.format(source=source.bootstrap, target=target.bootstrap))
    command = [*ottla_command(), "connect", "run", str(tmp_path / "mm2.properties")]
    with Admin(source.bootstrap) as upstream, Admin(target.bootstrap) as downstream:
        config = {"retention.ms": "-1", "segment.ms": "999999"}
        upstream.create_topics([NewTopic("orders", partitions=2, config=config), NewTopic("private", partitions=1)])
        produce(source, 2, 10_000)
        mirror = spawn(command, stderr=tmp_path / "log")
        try:
            until(lambda: records_of(target, "A.orders"), "the first records")
            end(mirror, signal.SIGKILL)
            upstream.create_partitions({"orders": 3})
            upstream.alter_configs(
                {ConfigResource("topic", "orders"): {"retention.ms": "86400000", "segment.ms": None}}
            )
            produce(source, 3, 600)
            mirror = spawn(command, stderr=tmp_path / "log")
            until(lambda: len(records_of(target, "A.orders")) >= 10_600, "all records")
            assert contents(target, "A.orders") == contents(source, "orders")

            # The group has read all of partition 0, and all but 55 records of partition 2.
            originals, copies = records_of(source, "orders"), records_of(target, "A.orders")
            last = max(index for index, record in enumerate(originals) if record.partition == 0)
            committed = {
                TopicPartition("orders", 0): originals[last].offset + 1,
                TopicPartition("orders", 2): originals[-55].offset,
            }
            upstream.alter_group_offsets("billing", committed)
            until(lambda: len(downstream.group_offsets("billing")) == 2, "the group's offsets")
            until(lambda: len(records_of(target, "A.checkpoints.internal")) == 2, "the checkpoints")
            until(lambda: records_of(target, "A.heartbeats"), "mirrored heartbeats")
        finally:
            assert end(mirror) == 0, (tmp_path / "log").read_text()
        first, third = (offset.offset for _, offset in sorted(downstream.group_offsets("billing").items()))
        assert first == copies[last].offset + 1
        assert copies[-65].offset <= third <= copies[-55].offset
        own = {entry.name: entry.value for entry in downstream.describe_config("A.orders") if entry.source == 1}
        assert own == {"retention.ms": "86400000"}
        assert not any("private" in topic.name for topic in downstream.list_topics())
    read = subprocess.run(
        [java, "-cp", classes, "TranslateOffsets", target.bootstrap, "A", "billing"],
        capture_output=True,
        text=True,
        check=True,
    )
    assert sorted(read.stdout.splitlines()) == [f"A.orders-0 {first}", f"A.orders-2 {third}", "upstream [A]"]


def test_a_cluster_is_not_copied_into_itself(cluster: Cluster) -> None:
    config = {
        "connector.class": "MirrorSourceConnector",
        "source.cluster.bootstrap.servers": cluster.bootstrap,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    }
    with pytest.raises(PermanentError, match="copied into itself"):
        SourceTester(config, kafka={"bootstrap.servers": cluster.bootstrap})


def test_a_mirror_says_that_it_leaves_delayed_jobs_behind(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    shown: list[str | None] = []
    monkeypatch.setattr(SourceTaskContext, "waiting", lambda _self, reason, **_: shown.append(reason))
    config = {
        "connector.class": "MirrorSourceConnector",
        "source.cluster.bootstrap.servers": cluster.bootstrap,
        "topics": ".*mirrored-jobs",
    }
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic("mirrored-jobs", partitions=1)
        producer.send("mirrored-jobs", b"tomorrow", delay_ms=86_400_000)
        producer.send("mirrored-jobs", b"now")

    def status(settings: dict[str, str]) -> str | None:
        with SourceTester(config | settings, kafka={"bootstrap.servers": cluster.bootstrap}, dry_run=True) as mirror:
            assert [record.value for record in mirror.read(1)] == [b"now"]
            assert mirror.poll() == []
        return shown[-1]

    assert "the delayed jobs and waiting retries of mirrored-jobs are not mirrored" in (status({}) or "")
    assert status({"topics.exclude": "_ottla_delayed_.*,_ottla_retry_.*"}) is None


def test_deleted_markers_and_aborted_records_that_a_mirror_has_read_are_no_loss(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.connect.connectors.mirror.source.CHECK_SECONDS", 0.1)
    counted: list[int] = []
    monkeypatch.setattr(SourceTaskContext, "dropped", lambda _self, _reason, count: counted.append(count))
    partition = TopicPartition("mirrored-transactions", 0)
    config = {
        "connector.class": "MirrorSourceConnector",
        "source.cluster.bootstrap.servers": cluster.bootstrap,
        "topics": partition.topic,
    }
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap, transactional_id=partition.topic) as producer:
        admin.create_topic(partition.topic, partitions=1)
        with producer.transaction():
            producer.send(partition.topic, b"committed")
        with SourceTester(config, kafka={"bootstrap.servers": cluster.bootstrap}, dry_run=True) as mirror:

            def has_stored(offset: int) -> bool:
                mirror.poll()
                return [stored for _, stored in mirror.offsets] == [{"offset": offset}]

            assert [record.value for record in mirror.read(1)] == [b"committed"]
            until(lambda: has_stored(1), "the offset of the marker")
            producer.begin_transaction()
            producer.send(partition.topic, b"aborted")
            producer.abort_transaction()
            until(lambda: has_stored(3), "the offset of the aborted transaction")

            with producer.transaction():
                producer.send(partition.topic, b"later")
            admin.delete_records({partition: 4})
            mirror.restart()
            assert [record.value for record in mirror.read(1)] == [b"later"]
            assert counted == []

            until(lambda: has_stored(5), "the offset of the last marker")
            mirror.close()
            with producer.transaction():
                producer.send(partition.topic, b"lost")
            admin.delete_records({partition: 7})
            mirror.restart()
            until(lambda: has_stored(7), "the offset after the loss")
    assert counted == [1]
