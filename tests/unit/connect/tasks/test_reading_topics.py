"""How Connect reads its topics back. Covers: connect/tasks/output, connect/verify/topics."""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from harness.processes import wait_until
from ottla.client import NewTopic, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.connect.tasks.output import KafkaTopics
from ottla.connect.tasks.run import Run, Stopping
from ottla.connect.verify import topics as verify_topics
from ottla.connect.verify.control import CannotTell
from ottla.testing import KafkaBroker, KafkaCluster

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def bootstrap() -> Iterator[str]:
    with KafkaBroker(config={"log.retention.ms": "-1"}) as broker:
        yield broker.bootstrap_servers


def test_a_task_gets_its_turns_while_a_transaction_hides_the_end(bootstrap: str) -> None:
    clients: Any = SimpleNamespace(consumer={"bootstrap.servers": bootstrap})
    topics = KafkaTopics(clients)
    with Producer(bootstrap, transactional_id="other") as producer:
        with producer.transaction():
            producer.send("hidden", b"first", partition=0)
        with producer.transaction():
            producer.send("hidden", b"second", partition=0)
            producer.flush()
            batches = topics.read("hidden", {}, {0: 3})
            assert [record.value for record in next(filter(None, batches))] == [b"first"]
            assert next(batches) == []
        assert [record.value for records in batches for record in records] == [b"second"]
    topics.release()


def test_a_source_changes_how_long_its_topic_keeps_tombstones(bootstrap: str) -> None:
    settings = {"bootstrap.servers": bootstrap}
    clients: Any = SimpleNamespace(producer=settings, admin=settings)
    with Admin(bootstrap) as admin:
        admin.create_topics([NewTopic("compacted", config={"cleanup.policy": "compact"})])
    topics = KafkaTopics(clients)
    topics.keep_tombstones("compacted", 10**12)
    wait_until(lambda: topics.tombstone_retention_ms("compacted") == 10**12, seconds=30, what="the new setting")
    topics.release()


def test_the_ends_of_online_partitions_are_known_while_another_is_offline() -> None:
    with KafkaCluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        online = cluster.controller()
        offline = online % 3 + 1
        admin.create_topics([NewTopic("t", assignment={0: [online], 1: [offline]})])
        with Producer(cluster.bootstrap_servers) as producer:
            producer.send("t", b"v", partition=0)
        clients: Any = SimpleNamespace(producer={"bootstrap.servers": cluster.bootstrap_servers})
        topics = KafkaTopics(clients)
        assert (topics.online_ends("t"), topics.online_ends("missing")) == ({0: 1, 1: 0}, {})
        cluster.kill(offline)
        wait_until(lambda: admin.describe_topics(["t"])[0].partitions[1].leader < 0, seconds=30, what="no leader")
        assert topics.online_ends("t") == {0: 1, 1: None}
        topics.release()


async def test_a_stop_ends_the_read_of_a_recovery() -> None:
    run: Any = SimpleNamespace(stopping=asyncio.Event())
    assert await Run.unless_stopping(run, asyncio.sleep(0, "records")) == "records"
    asyncio.get_running_loop().call_soon(run.stopping.set)
    with pytest.raises(Stopping):
        await Run.unless_stopping(run, asyncio.Event().wait())


def test_a_verification_merges_partitions_by_time(bootstrap: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(verify_topics, "_WINDOW_BYTES", 30)
    rng = Random(62)
    with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        admin.create_topic("merged", partitions=4)
        for timestamp_ms in range(1, 61):
            producer.send("merged", b"v", partition=rng.randrange(3), timestamp_ms=timestamp_ms)
            if rng.random() < 0.4:
                producer.flush()
    control: Any = SimpleNamespace(request=SimpleNamespace(timeout_seconds=60))
    with verify_topics.open_topics({"bootstrap.servers": bootstrap}, control) as topics:
        partitions = topics.partitions(["merged"])
        starts = topics.starts(partitions)
        records = topics.read_by_time(starts, topics.readable_ends(partitions))
        assert [record.timestamp for record in records] == list(range(1, 61))
        control.request.timeout_seconds = 0.1
        with pytest.raises(CannotTell, match="cannot be read to its end"):
            list(topics.read(starts, {TopicPartition("merged", 3): 1}))


def test_the_groups_of_a_topic_are_those_with_an_offset_or_an_assignment(bootstrap: str) -> None:
    clients: Any = SimpleNamespace(producer={"bootstrap.servers": bootstrap})
    place = TopicPartition("watched", 0)
    with Admin(bootstrap) as admin, ExitStack() as stack, Producer(bootstrap) as producer:
        topics = KafkaTopics(clients)
        stack.callback(topics.release)
        for name in ("watched", "other"):
            admin.create_topic(name, partitions=1)
        producer.send("watched", b"v")
        producer.flush()
        admin.alter_group_offsets("stopped", {place: 1, TopicPartition("other", 0): 0})
        config = {"bootstrap.servers": bootstrap, "group.id": "new", "enable.auto.commit": "false"}
        with Consumer.from_config(config | {"auto.offset.reset": "earliest"}, topics=["watched"]) as consumer:
            assert consumer.get_many(seconds=60)
            assert topics.group_offsets({"watched"}) == {"stopped": {place: 1}, "new": {place: 0}}
