"""Apache Kafka serves a directory with key indexes, erasures and validated topics, and Ottla serves it again.

Kafka enforces none of these settings, and its metadata snapshots omit them. It leaves the index files as they are while
it changes the log, so Ottla must not trust them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest

from harness import seeds
from harness.accounts import EXPECTED_OFFSET
from harness.clusters import ApacheNode, OttlaNode
from harness.erasures import SHORT_DEADLINE, files_with, wait_erased
from harness.key_histories import (
    INDEXED,
    KEYS,
    SECONDS,
    SMALL_BUFFER,
    Histories,
    assert_histories_equal_scan,
    configure,
    count_rows,
    histories,
    index_files,
    scan,
    write_generated,
)
from harness.processes import free_port, wait_until
from harness.raw import retry
from ottla.client import TopicPartition, UnsupportedError
from ottla.client.sync import Admin, Producer
from ottla.records.builder import BatchBuilder

pytestmark = pytest.mark.usefixtures("apache_kafka")

TOPICS = ("appended", "compacted", "trimmed")
ERASED = b"ann@example.org"
OTTLA_CONFIG = {**SMALL_BUFFER, "transaction.state.log.num.partitions": "3"}
VALIDATED = {
    "confluent.key.schema.validation": "true",
    "confluent.value.schema.validation": "true",
    "confluent.key.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
    "ottla.schema.validation": "payload",
    "ottla.key.index": "true",
}


def test_histories_equal_a_scan_after_apache_kafka_has_changed_the_logs(tmp_path: Path) -> None:
    rng = Random(seeds.seed())
    ottla = ottla_node(tmp_path)
    written = fill(ottla, rng)

    kafka = ApacheNode(ottla.data, config={"log.cleaner.backoff.ms": "100"})
    with serving(kafka) as admin:
        assert {topic: scan(kafka.bootstrap, topic) for topic in TOPICS} == written
        assert own_settings(admin) == {}
        assert_nothing_is_enforced(kafka, admin)
        configure(admin, "validated", {"retention.ms": "-1"})
        configure(admin, "compacted", {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"})
        wait_until(
            lambda: count_rows(scan(kafka.bootstrap, "compacted")) < count_rows(written["compacted"]),
            seconds=SECONDS,
            what="compaction",
            pause=0.2,
        )
        starts = {TopicPartition("trimmed", 0): 25}
        assert admin.delete_records(starts) == starts
        write_generated(kafka.bootstrap, "appended", rng, rounds=3)
        appended = scan(kafka.bootstrap, "appended")

    with serving(ottla) as admin:
        assert own_settings(admin) == VALIDATED
        assert scan(ottla.bootstrap, "appended") == appended
        for topic in TOPICS:
            assert assert_histories_equal_scan(ottla.bootstrap, topic) != written[topic]


@pytest.mark.soak
def test_the_settings_must_be_set_again_after_a_snapshot_of_apache_kafka(tmp_path: Path) -> None:
    rng = Random(seeds.seed())
    ottla = ottla_node(tmp_path)
    fill(ottla, rng)

    def snapshots() -> set[Path]:
        return set(ottla.data.glob("__cluster_metadata-0/*.checkpoint"))

    kafka = ApacheNode(ottla.data, config={"metadata.log.max.snapshot.interval.ms": "500"})
    with serving(kafka):
        before = snapshots()
        write_generated(kafka.bootstrap, "appended", rng)
        wait_until(lambda: bool(snapshots() - before), seconds=SECONDS, what="a metadata snapshot")

    with serving(ottla) as admin:
        assert own_settings(admin) == {}
        assert "no longer has ottla.key.index" in ottla.log_text()
        with pytest.raises(UnsupportedError, match=r"ottla\.key\.index"):
            histories(admin, "appended", KEYS)
        configure(admin, "appended", INDEXED)
        assert_histories_equal_scan(ottla.bootstrap, "appended")


def ottla_node(directory: Path) -> OttlaNode:
    # The settings need a registry's address. Ottla gets no record for that topic, so it never connects.
    registry = {"confluent.schema.registry.url": f"http://127.0.0.1:{free_port()}"}
    return OttlaNode(directory / "data", config=OTTLA_CONFIG | registry)


@contextmanager
def serving(node: OttlaNode | ApacheNode) -> Iterator[Admin]:
    node.start()
    try:
        with Admin(node.bootstrap) as admin:
            yield admin
    finally:
        node.stop()


def fill(node: OttlaNode, rng: Random) -> dict[str, Histories]:
    """Return the records of each topic. The broker has rewritten batches with conditions, and with an erased key."""
    with serving(node) as admin, Producer(node.bootstrap, compression="lz4") as producer:
        admin.create_topic("validated", partitions=1, config=VALIDATED)
        for topic in TOPICS:
            admin.create_topic(topic, partitions=2, config=INDEXED | {"internal.segment.bytes": "4000"})
            for key in KEYS[:5]:
                producer.send(topic, b"first", key=key, headers={EXPECTED_OFFSET: b"-1", "other": b"header"})
            producer.send_many(topic, [(ERASED, b"private"), (KEYS[5], b"public")] * 3)
            producer.flush()
            write_generated(node.bootstrap, topic, rng, rounds=8)
            producer.send(topic, b"private", key=ERASED)
            configure(admin, topic, SHORT_DEADLINE)
            admin.erase_key(topic, ERASED)
        wait_erased(admin, *TOPICS)
        written = {topic: scan(node.bootstrap, topic) for topic in TOPICS}
    assert all(index_files(node.data, topic) for topic in TOPICS)
    assert files_with(node.data, [ERASED]) == []
    return written


def own_settings(admin: Admin) -> dict[str, str | None]:
    return {entry.name: entry.value for entry in admin.describe_config("validated") if entry.name in VALIDATED}


def assert_nothing_is_enforced(kafka: ApacheNode, admin: Admin) -> None:
    """Kafka takes a record without a schema and with a false condition. Ottla's client does not send one."""
    with Producer(kafka.bootstrap) as producer, pytest.raises(UnsupportedError):
        producer.send("validated", b"garbage", key=b"key", headers={EXPECTED_OFFSET: b"41"})
    with pytest.raises(UnsupportedError):
        histories(admin, "validated", KEYS)
    with pytest.raises(UnsupportedError, match="cannot erase keys"):
        admin.erase_key("appended", KEYS[0])
    with pytest.raises(UnsupportedError, match="cannot erase keys"):
        admin.describe_erasures("appended")
    assert admin.describe_erasures() == []
    batch = BatchBuilder()
    batch.append(0, b"key", b"garbage", [(EXPECTED_OFFSET, b"41")])
    with kafka.connect() as connection:
        assert retry(lambda: connection.produce("validated", 0, batch.build())) == 0
