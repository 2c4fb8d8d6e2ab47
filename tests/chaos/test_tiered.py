"""Tiered storage on a real S3 server that fails one request in ten, through kills and leader changes.

Afterwards librdkafka and the Java client read every acknowledged record within retention, and the bucket has exactly
the segments that Apache Kafka's own metadata manager finds in `__remote_log_metadata`.
"""

import shutil
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from threading import Event
from typing import Any, Final

import pytest

import oracle
from harness.clusters import TOOL_FLAGS
from harness.faulty_s3 import FaultyS3, faulty_s3
from harness.implicit_acks import ImplicitAcks
from harness.processes import wait_until
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, S3Server, s3_server
from harness.several import OttlaCluster, wait_in_sync
from harness.tiering import QUICK
from ottla.client import ConfigResource
from ottla.client.sync import Admin, Producer
from ottla.model import TopicPartition
from ottla.wire.tiering_status import PartitionTiers, TieringStatus

KEPT, EXPIRING, TRIMMED, TRANSACTIONAL, DELETED = "kept", "expiring", "trimmed", "transactional", "deleted"
TOPICS: Final = (KEPT, EXPIRING, TRIMMED, TRANSACTIONAL)
PARTITIONS: Final = [TopicPartition(topic, index) for topic in TOPICS for index in range(2)]
SEGMENT_BYTES: Final = 16_000
RETENTION_BYTES: Final = 3 * SEGMENT_BYTES
TIERED: Final = {
    "remote.storage.enable": "true",
    "internal.segment.bytes": str(SEGMENT_BYTES),
    "local.retention.bytes": "1",
    "retention.ms": "-1",
}
BACKLOG_BYTES_MAX: Final = 20 * SEGMENT_BYTES
SECONDS: Final = 180
FAILURE_SHARE: Final = 0.1
UNANSWERED_RECORDS_MAX: Final = 5 * 7
"""Five batches of one partition."""

Records = dict[TopicPartition, dict[int, bytes]]


class Workload:
    """An idempotent and a transactional producer of librdkafka. Each returns its acknowledged records."""

    def __init__(self, bootstrap: str) -> None:
        self.stopped = Event()
        self.is_paused = False
        self._config = {
            "bootstrap.servers": bootstrap,
            "reconnect.backoff.max.ms": 200,
            "batch.size": 4000,
            # A producer snapshot has only the last batch, and the segment with the others may not be local any more.
            "max.in.flight": 1,
        }

    def produce(self) -> Records:
        from confluent_kafka import Producer

        implicit, acknowledged = ImplicitAcks(), Records()
        producer = Producer({**self._config, **implicit.settings, "enable.idempotence": True})
        while not self.stopped.wait(0.02):
            if len(producer) < 100 and not self.is_paused:
                self._send(
                    producer, [partition for partition in PARTITIONS if partition.topic != TRANSACTIONAL], acknowledged
                )
            producer.poll(0)
        assert producer.flush(SECONDS) == 0
        assert _count_unplaced(acknowledged) == implicit.records, "a broker has answered without an offset"
        return acknowledged

    def transact(self, rng: Random) -> Records:
        from confluent_kafka import Producer

        implicit, committed, unplaced = ImplicitAcks(), Records(), 0
        transactions = {"transactional.id": "tiered", "transaction.timeout.ms": 900_000}
        producer = Producer({**self._config, **implicit.settings, **transactions})
        _retried(producer.init_transactions)
        while not self.stopped.wait(0.02):
            if self.is_paused:
                continue
            producer.begin_transaction()
            sent = Records()
            for _ in range(rng.randint(1, 12)):
                self._send(producer, [partition for partition in PARTITIONS if partition.topic == TRANSACTIONAL], sent)
            assert producer.flush(SECONDS) == 0
            unplaced += _count_unplaced(sent)
            assert unplaced == implicit.records, "a broker has answered without an offset"
            if rng.random() < 0.7 and _retried(producer.commit_transaction):
                for partition, records in sent.items():
                    committed.setdefault(partition, {}).update(records)
            else:
                assert _retried(producer.abort_transaction)
        return committed

    @staticmethod
    def _send(producer: Any, partitions: list[TopicPartition], acknowledged: Records) -> None:
        def on_delivery(error: object, message: Any) -> None:
            if error is None:
                partition = TopicPartition(message.topic(), message.partition())
                # A record without an offset gets a negative one of its own: see `_located`.
                offset = -int(message.value()) if message.offset() is None else message.offset()
                acknowledged.setdefault(partition, {})[offset] = message.value()

        for topic, index in partitions:
            producer.produce(topic, b"%0500d" % time.monotonic_ns(), partition=index, on_delivery=on_delivery)


def _count_unplaced(acknowledged: Records) -> int:
    return sum(offset < 0 for records in acknowledged.values() for offset in records)


def _retried(call: Any) -> bool:
    """Repeat a call of a transactional producer. Return False if the transaction has to be aborted."""
    from confluent_kafka import KafkaException

    while True:
        try:
            call(SECONDS)
            return True
        except KafkaException as failure:
            if failure.args[0].txn_requires_abort():
                return False
            if not failure.args[0].retriable():
                raise


class Nemesis:
    """The faults. Each begins when uploads are going on, and all replicas are in sync."""

    def __init__(self, cluster: OttlaCluster, admin: Admin, proxy: FaultyS3, rng: Random) -> None:
        self.cluster, self.admin, self.proxy, self.rng = cluster, admin, proxy, rng
        self.trimmed: dict[TopicPartition, int] = {}

    def round(self, number: int) -> None:
        for topic in (*TOPICS, "__remote_log_metadata", "__transaction_state"):
            wait_in_sync(self.admin, topic, len(self.cluster.nodes))
        self._wait_for_requests(self.rng.randint(10, 40))
        self._trim()
        if len(self.cluster.nodes) > 1:
            self._change_leaders()
        if number % 3 == 2:
            self.proxy.failure_share = 1.0
            self._wait_for_requests(30)
        node = self.rng.choice(list(self.cluster.nodes.values()))
        node.kill()
        self.proxy.failure_share = FAILURE_SHARE
        if len(self.cluster.nodes) > 1 and number % 2:
            for partition in PARTITIONS:
                shutil.rmtree(node.data / str(partition))
        node.start()

    def _wait_for_requests(self, count: int) -> None:
        goal = self.proxy.requests + count
        wait_until(lambda: self.proxy.requests >= goal, seconds=SECONDS, what="requests to the bucket")

    def _trim(self) -> None:
        offsets = {
            TopicPartition(TRIMMED, tiers.partition): (tiers.start_offset + tiers.local_start_offset) // 2
            for tiers in self.tiers()
            if tiers.topic == TRIMMED
        }
        self.trimmed |= {
            partition: max(offset, self.trimmed.get(partition, 0)) for partition, offset in offsets.items()
        }
        self.admin.delete_records(offsets)

    def _change_leaders(self) -> None:
        nodes = list(self.cluster.nodes)
        self.admin.alter_reassignments({partition: self.rng.sample(nodes, len(nodes)) for partition in PARTITIONS})
        self.admin.elect_leaders(PARTITIONS)

    def tiers(self) -> list[PartitionTiers]:
        statuses = self.admin.describe_tiered_storage(partitions=PARTITIONS).values()
        return [tiers for status in statuses if isinstance(status, TieringStatus) for tiers in status.partitions]


@pytest.fixture(scope="module")
def s3() -> Iterator[S3Server]:
    with s3_server() as server:
        yield server


@pytest.mark.usefixtures("librdkafka", "apache_kafka")
@pytest.mark.parametrize("brokers", [pytest.param(1, marks=pytest.mark.soak), 3])
def test_acknowledged_records_survive_in_both_tiers(
    s3: S3Server, brokers: int, seed: int, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    rng, prefix = Random(seed), f"brokers-{brokers}"
    with faulty_s3(s3.url, seed=seed, failure_share=FAILURE_SHARE) as proxy:
        cluster = OttlaCluster(tmp_path, count=brokers, config=_settings(proxy.stub.url, prefix))
        try:
            cluster.start()
            with Admin(cluster.bootstrap) as admin:
                nemesis = Nemesis(cluster, admin, proxy, rng)
                acknowledged = _run(nemesis, int(request.config.getoption("--chaos-rounds")))
                wait_until(
                    lambda: _is_settled(nemesis, s3.store(prefix)), seconds=SECONDS, what="the bucket", pause=0.2
                )
                tiers = {TopicPartition(tiers.topic, tiers.partition): tiers for tiers in nemesis.tiers()}
                epoch_bumps = _producer_epoch(admin, TopicPartition(KEPT, 0))
            with ThreadPoolExecutor(1) as pool:
                java = pool.submit(_read_with_java, cluster.bootstrap, tmp_path)
                by_librdkafka = _read_with_librdkafka(cluster.bootstrap)
                by_java, segments = java.result()
        finally:
            cluster.kill()
            print(cluster.log_text()[-20_000:])
    assert by_java == by_librdkafka
    for partition in PARTITIONS:
        read, trimmed = by_java[partition], nemesis.trimmed.get(partition, 0)
        written = _located(acknowledged[partition], read, tiers[partition].start_offset)
        resent = {} if partition.topic == TRANSACTIONAL else _resent(written, read, epoch_bumps)
        _check(partition, written | resent, read, tiers[partition], trimmed)
    stored = {meta["path"]: meta["size"] for meta in s3.store(prefix).list().collect() if meta["path"].endswith(".log")}
    assert segments == {key: f"{size} COPY_SEGMENT_FINISHED" for key, size in stored.items()}
    records = sum(map(len, acknowledged.values()))
    print(f"{records} records, {len(stored)} remote segments, {proxy.failures} of {proxy.requests} requests failed")


def _settings(endpoint: str, prefix: str) -> dict[str, str]:
    return {
        **QUICK,
        "remote.log.manager.task.interval.ms": "200",
        "log.segment.delete.delay.ms": "2000",
        "transaction.state.log.num.partitions": "1",
        "auto.leader.rebalance.enable": "false",
        "offsets.topic.num.partitions": "1",
        "ottla.remote.storage.url": f"s3://{BUCKET}/{prefix}",
        "ottla.remote.storage.endpoint": endpoint,
        "rsm.config.access.key.id": ACCESS_KEY,
        "rsm.config.secret.access.key": SECRET_KEY,
    }


def _run(nemesis: Nemesis, rounds: int) -> Records:
    admin, cluster = nemesis.admin, nemesis.cluster
    for topic in (*TOPICS, DELETED):
        limit = {"retention.bytes": str(RETENTION_BYTES)} if topic == EXPIRING else {}
        admin.create_topic(topic, partitions=2, replication_factor=len(cluster.nodes), config=TIERED | limit)
    with Producer(cluster.bootstrap) as producer:
        for _ in range(6):
            producer.send(DELETED, b"x" * (SEGMENT_BYTES // 2), partition=0)
    workload = Workload(cluster.bootstrap)
    with ThreadPoolExecutor(2) as pool:
        produced, committed = (
            pool.submit(workload.produce),
            pool.submit(workload.transact, Random(nemesis.rng.random())),
        )
        try:
            for number in range(rounds):
                _limit_backlog(nemesis, workload)
                nemesis.round(number)
                if number == 0:
                    wait_until(lambda: _is_deleted(admin), seconds=SECONDS, what="the deletion of a topic")
            wait_until(
                lambda: _has_remote_records(nemesis), seconds=SECONDS, what="uploads of all partitions", pause=0.2
            )
        finally:
            workload.stopped.set()
        acknowledged = produced.result() | committed.result()
    # This uploads the active segments too. An abandoned upload is deleted only when others have all its records.
    for topic in TOPICS:
        change = {ConfigResource("topic", topic): {"local.retention.bytes": "0"}}
        wait_until(
            lambda change=change: not any(admin.alter_configs(change).values()), seconds=SECONDS, what="a setting"
        )
    return acknowledged


def _limit_backlog(nemesis: Nemesis, workload: Workload) -> None:
    """Pause the producers while the uploads are far behind.

    On busy cores they outrun the uploads, and a wiped replica would have more segments to copy in each round.
    """

    def is_small() -> bool:
        workload.is_paused = any(tiers.local_bytes > BACKLOG_BYTES_MAX for tiers in nemesis.tiers())
        return not workload.is_paused

    wait_until(is_small, seconds=SECONDS, what="the backlog of uploads", pause=0.2)


def _is_deleted(admin: Admin) -> bool:
    admin.delete_topics([DELETED])
    return all(topic.name != DELETED for topic in admin.list_topics())


def _has_remote_records(nemesis: Nemesis) -> bool:
    tiers = nemesis.tiers()
    has_expired = all(partition.start_offset for partition in tiers if partition.topic == EXPIRING)
    return has_expired and sum(partition.local_start_offset > 0 for partition in tiers) == len(PARTITIONS)


def _is_settled(nemesis: Nemesis, store: Any) -> bool:
    """Return True if all replicas are in sync, no work is left, and the bucket has only finished segments."""
    topics = nemesis.admin.list_topics(internal=True)
    if any(len(state.isr) < len(state.replicas) for topic in topics for state in topic.partitions.values()):
        return False
    tiers = nemesis.tiers()
    keys = [meta["path"] for meta in store.list().collect() if not meta["path"].startswith("+owners/")]
    return (
        len(tiers) == len(PARTITIONS)
        and all(partition.local_bytes == 0 and not partition.is_busy for partition in tiers)
        and len(keys) == sum(3 * partition.remote_segments + bool(partition.remote_segments) for partition in tiers)
    )


def _producer_epoch(admin: Admin, partition: TopicPartition) -> int:
    producers = admin.describe_producers([partition])[partition]
    assert isinstance(producers, list), producers
    return max(producer.producer_epoch for producer in producers)


def _located(acknowledged: dict[int, bytes], read: dict[int, bytes], start: int) -> dict[int, bytes]:
    """Return the records, with the offsets in ``read`` for those that librdkafka has acknowledged implicitly.

    Values rise with their offsets.
    """
    offsets = {value: offset for offset, value in read.items()}
    unplaced = [value for offset, value in acknowledged.items() if offset < 0]
    missing = [value for value in unplaced if value not in offsets]
    assert not missing or (start > 0 and all(max(missing) < value for value in offsets)), "records were lost"
    placed = {offset: value for offset, value in acknowledged.items() if offset >= 0}
    return {offsets[value]: value for value in unplaced if value in offsets} | placed


def _resent(acknowledged: dict[int, bytes], read: dict[int, bytes], epoch_bumps: int) -> dict[int, bytes]:
    """Return the first copies of the records that librdkafka has sent again in a new epoch.

    It bumps its epoch if a broker becomes leader between two of its requests. No broker can recognize the retries then.
    """
    offsets = {value: offset for offset, value in acknowledged.items()}
    resent = {offset: value for offset, value in read.items() if offset < offsets.get(value, -1)}
    assert len(resent) <= epoch_bumps * UNANSWERED_RECORDS_MAX, f"duplicates at {list(resent)}"
    return resent


def _check(
    partition: TopicPartition,
    acknowledged: dict[int, bytes],
    read: dict[int, bytes],
    tiers: PartitionTiers,
    trimmed: int,
) -> None:
    start = tiers.start_offset
    assert read == {offset: value for offset, value in acknowledged.items() if offset >= start}, partition
    if partition.topic != TRANSACTIONAL:
        assert list(read) == list(range(start, tiers.end_offset)), partition
    if partition.topic == EXPIRING:
        # A batch of one record adds 70 bytes to its value.
        assert len(read) * 570 >= RETENTION_BYTES, "retention has deleted too much"
    else:
        assert start <= trimmed, "records were deleted without a request"


def _read_with_librdkafka(bootstrap: str) -> Records:
    import confluent_kafka

    config = {
        "group.id": "reader",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "auto.offset.reset": "error",
    }
    consumer = confluent_kafka.Consumer({**config, "bootstrap.servers": bootstrap, "fetch.wait.max.ms": 20})
    records, unfinished = {partition: dict[int, bytes]() for partition in PARTITIONS}, set(PARTITIONS)
    try:
        consumer.assign(
            [confluent_kafka.TopicPartition(*partition, confluent_kafka.OFFSET_BEGINNING) for partition in PARTITIONS]
        )
        while unfinished:
            message: Any = consumer.poll(SECONDS)
            assert message is not None, unfinished
            partition = TopicPartition(message.topic(), message.partition())
            if message.error() is None:
                records[partition][message.offset()] = message.value()
            else:
                assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(partition)
    finally:
        consumer.close()
    return records


def _read_with_java(bootstrap: str, directory: Path) -> tuple[Records, dict[str, str]]:
    """Return the records, and size and state of each remote segment by the key of its object."""
    class_path = oracle.compiled(Path(__file__).with_name("TieredReader.java"))
    arguments = [bootstrap, QUICK["rlmm.config.remote.log.metadata.topic.num.partitions"], str(directory), *TOPICS]
    command = [oracle.require_java(), *TOOL_FLAGS, "-cp", class_path, "TieredReader", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    records, segments = {partition: dict[int, bytes]() for partition in PARTITIONS}, {}
    for line in done.stdout.splitlines():
        match line.split():
            case ["record", topic, index, offset, value]:
                records[TopicPartition(topic, int(index))][int(offset)] = value.encode()
            case ["segment", key, size, state]:
                segments[key] = f"{size} {state}"
    return records, segments
