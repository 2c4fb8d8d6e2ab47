"""The share coordinator answers as Apache Kafka's does, and either broker continues with the other's share state."""

import time
from contextlib import contextmanager
from pathlib import Path
from random import Random
from typing import Any

import pytest

import oracle
from harness import seeds, share_state
from harness.apache_brokers import make_brokers, make_ottla_broker, move_topics
from harness.clusters import make_node, ottla
from harness.differential import share_state as cases
from harness.processes import wait_until
from harness.recordings import fingerprint
from harness.share_progress import GROUP, GROUP_SETTINGS, PARTITIONS, TOPIC, WorkQueue, join_streams_group
from ottla.client import ConfigResource, TopicPartition
from ottla.client.sync import Admin, Producer, ShareConsumer
from ottla.model.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE
from ottla.shares.coordinator.keys import state_partition
from ottla.shares.coordinator.records import decode_record, encode_record
from ottla.wire.errors import ErrorCode

CONFIG = {
    **cases.CONFIG,
    "node.id": "1",
    "offsets.topic.num.partitions": "1",
    "group.share.assignment.interval.ms": "0",
    "share.coordinator.state.topic.min.isr": "1",
}
PRUNING = {
    "share.coordinator.cold.partition.snapshot.interval.ms": "200",
    "share.coordinator.state.topic.prune.interval.ms": "100",
}


@contextmanager
def running(kind, data, config=CONFIG):
    node = make_node(kind, data, config=config)
    try:
        node.start()
        yield node
        node.stop()
    finally:
        node.kill()


def test_the_same_requests_get_the_same_answers(recording, tmp_path):
    def ask(kind):
        with running(kind, tmp_path / kind, cases.CONFIG) as node:
            answers = cases.answers(node)
        assert_same_format(node)
        return answers

    program = fingerprint(oracle.KAFKA_VERSION, [Path(cases.__file__), Path(share_state.__file__)])
    expected = recording.answer(program, "answers", lambda: ask("apache"))
    for (label, answer), (_, apache_answer) in zip(ask("ottla"), expected, strict=True):
        assert without_standard_messages(answer) == without_standard_messages(apache_answer), label


def without_standard_messages(answer):
    """Leave out the texts that only describe an error code. Those of INVALID_REQUEST tell the cases apart."""
    if isinstance(answer, list):
        return list(map(without_standard_messages, answer))
    if isinstance(answer, dict) and answer["error_code"] != ErrorCode.INVALID_REQUEST:
        return answer | {"error_message": bool(answer["error_message"])}
    return answer


def assert_same_format(node):
    """Check that Ottla would write each record of a broker to the same partition, with the same bytes."""
    records = cases.stored_records(node)
    assert records
    for index, key, value in records:
        record = decode_record(key, value)
        assert encode_record(record) == (key, value)
        assert state_partition(record.key, cases.STATE_PARTITIONS) == index


@pytest.mark.usefixtures("apache_kafka")
@pytest.mark.parametrize(
    ("kinds", "config"),
    [
        pytest.param(("ottla", "apache", "ottla"), CONFIG, id="ottla-first"),
        pytest.param(("apache", "ottla", "apache"), CONFIG | PRUNING, id="apache-first", marks=pytest.mark.soak),
    ],
)
def test_a_share_group_continues_after_a_takeover(kinds, config, tmp_path):
    queue = None
    for kind in kinds:
        with running(kind, tmp_path / "data", config) as node:
            queue = queue or WorkQueue(node, Random(seeds.seed()))
            queue.work(node)
        assert_same_format(node)


@pytest.mark.soak
def test_apache_kafka_continues_behind_a_record_that_many_have_overtaken(tmp_path: Path) -> None:
    count = 50_000
    options: dict[str, Any] = {"group": GROUP, "topics": [TOPIC], "acknowledgement_mode": "explicit"}
    with running("ottla", tmp_path / "data") as node, Producer(node.bootstrap) as producer:
        WorkQueue(node, Random(seeds.seed()))
        for _ in range(count // 1000):
            producer.send_many(TOPIC, [b""] * 1000, partition=0)
        with ShareConsumer(node.bootstrap, **options) as consumer:
            delivered = 0
            while delivered < count:
                records = consumer.get_many(seconds=90)
                assert records
                delivered += len(records)
                for record in records:
                    if record.offset:
                        consumer.acknowledge(record, "accept" if record.offset % 700 else "reject")
            consumer.commit()
        producer.send_many(TOPIC, [b"new"], partition=0)
    with running("apache", tmp_path / "data") as node, ShareConsumer(node.bootstrap, **options) as consumer:
        for offset in (0, count):
            (record,) = consumer.get_many(seconds=90)
            assert record.offset == offset
            consumer.acknowledge(record)
            consumer.commit()


@pytest.mark.parametrize(
    ("source", "target"),
    [
        ("ottla", "ottla"),
        pytest.param("apache", "ottla", marks=pytest.mark.soak),
        pytest.param("ottla", "apache", marks=pytest.mark.soak),
    ],
)
def test_groups_continue_after_a_restore(source, target, tmp_path, request):
    if "apache" in (source, target):
        request.getfixturevalue("apache_kafka")
    backup = str(tmp_path / "backup")
    with running(source, tmp_path / "source", CONFIG | PRUNING) as node, Admin(node.bootstrap) as admin:
        queue = WorkQueue(node, Random(seeds.seed()))
        queue.work(node)
        queue.work(node)
        admin.alter_group_offsets("application", {TopicPartition(TOPIC, 0): 7})
        join_streams_group(node, "application", "before")
        run_backup("create", backup, "--bootstrap", node.bootstrap)
    run_backup("restore", backup, "--data", str(tmp_path / "restored"))

    with running(target, tmp_path / "restored", {}) as node, Admin(node.bootstrap) as admin:
        queue.work(node)
        (settings,) = admin.describe_configs([ConfigResource("group", GROUP)]).values()
        assert {value.name: value.value for value in settings if value.source_name == "group"} == GROUP_SETTINGS
        join_streams_group(node, "application", "after")
        assert admin.group_offsets("application")[TopicPartition(TOPIC, 0)].offset == 7


@pytest.mark.parametrize("source", ["ottla", pytest.param("apache", marks=pytest.mark.soak)])
def test_a_reset_between_two_restore_points_counts_although_its_state_was_pruned(source, tmp_path, request):
    if source == "apache":
        request.getfixturevalue("apache_kafka")
    backup = str(tmp_path / "backup")
    config = CONFIG | PRUNING | {"share.coordinator.state.topic.num.partitions": "1"}
    state = TopicPartition(SHARE_GROUP_STATE, 0)
    with running(source, tmp_path / "source", config) as node, Admin(node.bootstrap) as admin:

        def offset(which):
            return admin.list_offsets({state: which})[state].offset

        queue = WorkQueue(node, Random(seeds.seed()))
        queue.work(node)
        run_backup("create", backup, "--bootstrap", node.bootstrap)
        copied_offset = offset("latest")
        queue.rewind(node)
        queue.rewind(node)  # This makes the snapshots of the first reset redundant.
        moment_ms = time.time_ns() // 1_000_000
        wait_until(lambda: offset("earliest") > copied_offset, seconds=60, what="the pruning")
        assert b"deleted before" not in run_backup("create", backup, "--bootstrap", node.bootstrap).stderr
    restored = run_backup("restore", backup, "--data", str(tmp_path / "restored"), "--at", str(moment_ms), "-o", "json")
    assert b"from the start of a partition" in restored.stdout
    with running("ottla", tmp_path / "restored", {}) as node:
        queue.work(node)


def run_backup(*arguments):
    finished = ottla("backup", *arguments)
    assert finished.returncode == 0, finished.stderr
    return finished


@pytest.mark.soak
@pytest.mark.usefixtures("apache_kafka")
def test_each_kind_of_broker_stores_its_state_at_the_other(tmp_path):
    config = {name: value for name, value in CONFIG.items() if name != "node.id"}
    (apache,) = make_brokers(tmp_path, 1, config=config)
    brokers = {1: apache, 11: make_ottla_broker(tmp_path, apache, node_id=11, config=config)}
    try:
        apache.start()
        queue = WorkQueue(apache, Random(seeds.seed()))
        queue.work(apache)
        brokers[11].start()
        for leader, coordinator in ((11, 1), (1, 11)):
            replicas = {
                TOPIC: [[leader]] * PARTITIONS,
                CONSUMER_OFFSETS: [[leader]],
                SHARE_GROUP_STATE: [[coordinator]] * cases.STATE_PARTITIONS,
            }
            move_topics(apache, replicas, tmp_path / "moves.json")
            queue.work(brokers[leader])
        move_topics(apache, {TOPIC: [[11]] * PARTITIONS}, tmp_path / "moves.json")
        queue.work(apache, leader=brokers[11])
    finally:
        for broker in brokers.values():
            broker.kill()
