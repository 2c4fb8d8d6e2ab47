"""`ottla backup restore-topic`: a restored topic must look to confluent-kafka as its source did with read_committed."""

import json
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any, NamedTuple
from uuid import UUID

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness import clusters, names, seeds
from harness.command import Ottla
from harness.jobs import add_sink
from harness.processes import free_port, wait_until
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, s3_server
from harness.services import Service, serving
from harness.sql_server import SqlClient
from ottla import model
from ottla.backup.errors import BackupError
from ottla.backup.store import open_store
from ottla.backup.topic_restore.clients import Clients
from ottla.backup.topic_restore.run import Request, prepare_restore
from ottla.backup.topic_restore.topic import OnProgress
from ottla.cli.connection import Connection
from ottla.client import sync
from ottla.runtime import loop

SECONDS = 90
DAY_MS = 86_400_000
PARTITIONS = 3
BROKER = {
    "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": "100",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
}


class Read(NamedTuple):
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Any


Contents = dict[int, dict[int, Read]]
"""The records of a topic, by partition and offset."""


@pytest.fixture(scope="module")
def registry_port() -> int:
    return free_port()


@pytest.fixture(scope="module")
def cluster(
    cluster_kind: str, registry_port: int, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[clusters.Cluster]:
    """A backup has all topics, so these tests do not share the cluster of the others."""
    config = {**BROKER, "confluent.schema.registry.url": f"http://127.0.0.1:{registry_port}"}
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("cluster") / "data", config=config)
    node.start()
    yield node
    node.kill()


@pytest.fixture
def admin(cluster: clusters.Cluster) -> Iterator[sync.Admin]:
    with sync.Admin(cluster.bootstrap) as client:
        yield client


@pytest.fixture
def vault(tmp_path: Path) -> str:
    return str(tmp_path / "vault")


def read(bootstrap: str, topic: str, isolation: str = "read_committed") -> Contents:
    config = {"bootstrap.servers": bootstrap, "log_level": 0}
    waiting = set(AdminClient(config).list_topics(topic, SECONDS).topics[topic].partitions)
    contents: Contents = {index: {} for index in waiting}
    options = {"group.id": "oracle", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    with closing(Consumer({**config, **options, "isolation.level": isolation})) as consumer:
        consumer.assign([TopicPartition(topic, index, -2) for index in waiting])
        deadline = time.monotonic() + SECONDS
        while waiting:
            assert time.monotonic() < deadline
            message: Any
            for message in consumer.consume(1000, 0.02):
                if message.error() is None:
                    found = Read(message.timestamp()[1], message.key(), message.value(), message.headers())
                    contents[message.partition()][message.offset()] = found
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    waiting.discard(message.partition())
    return contents


def in_order(contents: Contents) -> dict[int, list[Read]]:
    return {index: list(records.values()) for index, records in contents.items()}


def own_settings(admin: sync.Admin, topic: str) -> dict[str, str | None]:
    return {entry.name: entry.value for entry in admin.describe_config(topic) if entry.source == 1}


def committed(admin: sync.Admin, group: str, topic: str) -> dict[int, int]:
    offsets: Any = admin.group_offsets(group)
    return {partition.partition: found.offset for partition, found in offsets.items() if partition.topic == topic}


def delete(admin: sync.Admin, *topics: str) -> None:
    admin.delete_topics(topics)
    wait_until(lambda: not admin.find_topics(topics), seconds=SECONDS, what="the deletion")


class History:
    """Writes random records: plain ones, and interleaved transactions that commit, abort or stay open."""

    def __init__(self, bootstrap: str, rng: Random) -> None:
        self.rng = rng
        self._bootstrap = bootstrap
        self._plain = self._producer({"compression.type": "lz4"})
        self._transactional = [
            self._producer({"transactional.id": names.unique("till"), "compression.type": codec})
            for codec in ("none", "zstd")
        ]
        self._open: list[Producer] = []
        for producer in self._transactional:
            producer.init_transactions(SECONDS)

    def write(self, topics: list[str], steps: int, *, age_ms: int = 0) -> None:
        for _ in range(steps):
            producer = self.rng.choice([self._plain, *self._transactional])
            self.send(producer, topics, age_ms)
            if producer in self._open and self.rng.random() < 0.5:
                self._end(producer, commit=self.rng.random() < 0.5)
        self.end_all()

    def leave_open(self, topics: list[str]) -> None:
        self.send(self._transactional[0], topics, 0)

    def end_all(self) -> None:
        for producer in list(self._open):
            self._end(producer, commit=self.rng.random() < 0.5)

    def send(self, producer: Producer, topics: list[str], age_ms: int) -> None:
        rng = self.rng
        if producer is not self._plain and producer not in self._open:
            producer.begin_transaction()
            self._open.append(producer)
        for _ in range(rng.randint(1, 20)):
            producer.produce(
                rng.choice(topics),
                rng.choice([None, b"", rng.randbytes(rng.randint(1, 200))]),
                b"key%d" % rng.randrange(8),
                partition=rng.randrange(PARTITIONS),
                timestamp=time.time_ns() // 1_000_000 - age_ms - rng.randrange(1000),
                headers=rng.choice([[], [("a", b"1"), ("a", None), ("b", rng.randbytes(3))]]),
            )
        assert not producer.flush(SECONDS)

    def _end(self, producer: Producer, *, commit: bool) -> None:
        self._open.remove(producer)
        (producer.commit_transaction if commit else producer.abort_transaction)(SECONDS)

    def _producer(self, config: dict[str, Any]) -> Producer:
        quick = {"linger.ms": 0, "retry.backoff.ms": 5}
        return Producer({"bootstrap.servers": self._bootstrap, "log_level": 0, **quick, **config})


def wait_for_markers(admin: sync.Admin, topics: list[str]) -> None:
    ends: Any = {model.TopicPartition(topic, index): "latest" for topic in topics for index in range(PARTITIONS)}
    wait_until(
        lambda: admin.list_offsets(ends, read_committed=True) == admin.list_offsets(ends),
        seconds=SECONDS,
        what="markers",
    )


def test_deleted_topics_return_with_their_committed_records_settings_and_groups(
    ottla: Ottla, admin: sync.Admin, vault: str
) -> None:
    history = History(ottla.bootstrap, Random(seeds.seed()))
    settings = {
        names.unique("table"): {
            "cleanup.policy": "compact",
            "min.cleanable.dirty.ratio": "0.0",
            "segment.ms": "1800000",
        },
        names.unique("stamped"): {"message.timestamp.type": "LogAppendTime", "max.message.bytes": "20000"},
        names.unique("events"): {"retention.ms": "-1"},
    }
    table, stamped, events = topics = list(settings)
    for topic, config in settings.items():
        admin.create_topic(topic, partitions=PARTITIONS, config=config)
    history.write(topics, 16, age_ms=30 * DAY_MS)
    with sync.Producer(ottla.bootstrap, compression="zstd", max_request_size=5_000_000) as producer:
        producer.send(events, b"larger than a batch may be, until it is compressed" * 60_000, partition=1)
        after_segment_ms = time.time_ns() // 1_000_000 + 3_000_000
        for index in range(PARTITIONS):
            producer.send(table, b"begins a segment", key=b"roll", partition=index, timestamp_ms=after_segment_ms)

    def is_compacted() -> bool:
        records = in_order(read(ottla.bootstrap, table)).values()
        return all(len(own) == len({record.key for record in own}) and own[-1].key == b"roll" for own in records)

    wait_until(is_compacted, seconds=SECONDS, what="compaction")
    ottla("backup", "create", vault)
    history.write(topics, 16)
    wait_for_markers(admin, topics)
    admin.delete_records({model.TopicPartition(events, 0): 5})
    sources = {topic: read(ottla.bootstrap, topic) for topic in topics}
    history.leave_open(topics)
    assert in_order(sources[events]) != in_order(read(ottla.bootstrap, events, "read_uncommitted"))
    positions = {index: history.rng.randrange(max(records) + 1) for index, records in sources[events].items()}
    admin.alter_group_offsets("billing", {model.TopicPartition(events, n): at for n, at in positions.items()})
    ottla("backup", "create", vault)
    history.end_all()
    delete(admin, *topics)
    admin.create_topic(events, partitions=1)  # As a producer's auto-creation does.
    ottla("backup", "create", vault)

    plan = ottla.json("backup", "restore-topic", vault, *topics, "--dry-run")
    assert list(admin.find_topics(topics)) == [events]
    assert not own_settings(admin, events)
    assert ottla.json("backup", "restore-topic", vault, *topics) == plan | {"is_dry_run": False}

    for topic in topics:
        assert in_order(read(ottla.bootstrap, topic, "read_uncommitted")) == in_order(sources[topic])
        assert own_settings(admin, topic) == settings[topic]
    assert committed(admin, "billing", events) == {
        index: sum(offset < at for offset in sources[events][index]) for index, at in positions.items()
    }
    assert not [group for group in admin.list_groups() if group.group_id.startswith("ottla-restore-")]
    assert b"does not mix" in ottla("backup", "restore-topic", vault, stamped, code=1).stderr
    delete(admin, *topics)


class Interrupted(Exception):
    pass


def restore_in_process(bootstrap: str, vault: str, request: Request, on_progress: OnProgress) -> None:
    async def run() -> None:
        connection = Connection(config={"bootstrap.servers": bootstrap})
        with closing(open_store(vault)) as store:
            async with connection.admin() as admin, connection.cluster() as cluster:
                clients = Clients(admin, cluster, connection.config)
                restore = await prepare_restore(store, clients, request, lambda _records, _size: None)
                await restore.run(on_progress)

    loop.run(run())


def interrupt_after(count: int) -> OnProgress:
    def on_progress(records: int, _size: int) -> None:
        nonlocal count
        count -= records
        if count < 0:
            raise Interrupted

    return on_progress


def test_an_interrupted_restore_continues_at_its_moment_and_refuses_other_records(
    ottla: Ottla, admin: sync.Admin, vault: str
) -> None:
    rng = Random(seeds.seed())
    topic = names.unique("old")
    copy, spoiled, raced = (f"{topic}-{suffix}" for suffix in ("copy", "spoiled", "raced"))
    admin.create_topic(topic, partitions=PARTITIONS, config={"max.message.bytes": "4000", "retention.ms": "-1"})
    History(ottla.bootstrap, rng).write([topic], 40, age_ms=30 * DAY_MS)
    wait_for_markers(admin, [topic])
    source = in_order(read(ottla.bootstrap, topic))
    total = sum(map(len, source.values()))
    ottla("backup", "create", vault)
    for count in (total // 2, total * 3 // 4):
        with pytest.raises(Interrupted):
            restore_in_process(ottla.bootstrap, vault, Request(names={topic: copy}), interrupt_after(count))
    with sync.Producer(ottla.bootstrap) as producer:
        between_ms = time.time_ns() // 1_000_000
        producer.send(topic, b"after the moment", partition=2, timestamp_ms=between_ms + 1)
        ottla("backup", "create", vault)
        arguments = ("backup", "restore-topic", vault, topic, "--as", copy)
        assert b"continue it with --at" in ottla(*arguments, "--at", "-1ms", code=1).stderr
        between = (*arguments[:-1], f"{topic}-then", "--at", str(between_ms), "--dry-run")
        assert ottla.json(*between)["topics"][0]["records"] == total
        future = (*arguments[:-1], f"{topic}-then", "--at", str(between_ms + DAY_MS), "--exact")
        assert b"cannot give exactly" in ottla(*future, code=1).stderr
        (report,) = ottla.json(*arguments)["topics"]
        assert 0 < report["resumed_records"] < report["records"] == total
        assert in_order(read(ottla.bootstrap, copy, "read_uncommitted")) == source
        assert own_settings(admin, copy) == own_settings(admin, topic)

        with pytest.raises(Interrupted):
            restore_in_process(ottla.bootstrap, vault, Request(names={topic: spoiled}), interrupt_after(total // 2))
        producer.send(spoiled, b"of another producer", partition=2)
        with pytest.raises(BackupError, match="has not written"):
            restore_in_process(ottla.bootstrap, vault, Request(names={topic: spoiled}), interrupt_after(0))
        with pytest.raises(BackupError, match="another producer is writing"):
            restore_in_process(
                ottla.bootstrap,
                vault,
                Request(names={topic: raced}),
                lambda _records, _size: producer.send(raced, b"of another producer", partition=0) and None,
            )
    delete(admin, topic, copy, spoiled, raced)


def test_an_emptied_topic_keeps_old_records_and_its_consumers_do_not_repeat_them(
    ottla: Ottla, admin: sync.Admin, vault: str
) -> None:
    topic = names.unique("trimmed")
    partition = model.TopicPartition(topic, 0)
    admin.create_topic(topic, partitions=1, config={"retention.ms": str(DAY_MS)})
    with sync.Producer(ottla.bootstrap) as producer:
        for number in range(10):
            # The newest record comes first, so that the source has no segment that its retention could delete.
            producer.send(topic, b"%d" % number, timestamp_ms=time.time_ns() // 1_000_000 - number * DAY_MS)
    admin.alter_group_offsets("stopped", {partition: 2})
    ottla("backup", "create", vault)
    admin.alter_group_offsets("stopped", {partition: 7})
    admin.alter_group_offsets("running", {partition: 10})
    admin.delete_records({partition: -1})
    ottla("backup", "create", vault)
    with sync.Consumer(ottla.bootstrap, topics=[topic], group="running", enable_auto_commit=False) as consumer:
        wait_until(lambda: consumer.poll(0.05) or consumer.assignment(), seconds=SECONDS, what="the assignment")
        assert b"as new ones" in ottla("backup", "restore-topic", vault, topic, code=2).stderr
        assert read(ottla.bootstrap, topic) == {0: {}}
        printed = ottla("backup", "restore-topic", vault, topic, "--yes").stdout.decode()
    assert [record.value for record in read(ottla.bootstrap, topic)[0].values()] == [b"%d" % n for n in range(10)]
    assert committed(admin, "stopped", topic) == {0: 17}
    assert f"running is not moved, and belongs at {topic}-0 at 20" in printed
    assert own_settings(admin, topic) == {"retention.ms": "-1"}
    assert f"`ottla topic alter {topic} -c retention.ms={DAY_MS}`" in printed
    delete(admin, topic)


@pytest.mark.parametrize("loss", ["emptied", "deleted"])
def test_a_queue_continues_at_its_first_unfinished_job(ottla: Ottla, admin: sync.Admin, vault: str, loss: str) -> None:
    topic, group = names.unique("jobs"), names.unique("workers")
    partition = model.TopicPartition(topic, 0)
    admin.create_topic(topic, partitions=1)
    with sync.Producer(ottla.bootstrap) as producer:
        producer.send_many(topic, [b"%d" % number for number in range(5)])
    assert admin.alter_share_group_offsets(group, {partition: 3}) == {partition: None}
    ottla("backup", "create", vault)
    if loss == "emptied":
        admin.delete_records({partition: -1})
        # As if a worker had polled since.
        assert admin.alter_share_group_offsets(group, {partition: 5}) == {partition: None}
    else:
        delete(admin, topic)
    ottla("backup", "restore-topic", vault, topic)
    assert ottla("consume", topic, "--share-group", group, "-n", "2").stdout.split() == [b"3", b"4"]
    delete(admin, topic)


@pytest.mark.soak
@pytest.mark.parametrize(("halt", "state"), [("stop", "STOPPED"), ("pause", "PAUSED")])
def test_a_running_sink_is_named_and_a_stopped_one_repeats_nothing(
    ottla: Ottla, admin: sync.Admin, tmp_path: Path, halt: str, state: str
) -> None:
    topic, sink, vault = names.unique("copied"), names.unique("copy"), str(tmp_path / "vault")
    admin.create_topic(topic, partitions=1)
    ottla("produce", topic, stdin=b"1\n2\n")
    with serving("connect", ottla.bootstrap, tmp_path) as worker:
        add_sink(worker.url, sink, topic, tmp_path)
        wait_until(lambda: committed(admin, f"connect-{sink}", topic) == {0: 2}, seconds=SECONDS, what="the copy")
        ottla("backup", "create", vault, "--topic", topic)
        admin.delete_records({model.TopicPartition(topic, 0): -1})
        assert f"connect-{sink}. A query".encode() in ottla("backup", "restore-topic", vault, topic, code=2).stderr
        ottla("connect", halt, sink, "--url", worker.url)
        wait_until(lambda: state in str(worker.ask(f"/connectors/{sink}/status")), seconds=SECONDS, what=state)
        ottla("backup", "restore-topic", vault, topic)
        ottla("produce", topic, stdin=b"3\n")
        ottla("connect", "resume", sink, "--url", worker.url)
        wait_until(lambda: committed(admin, f"connect-{sink}", topic) == {0: 5}, seconds=SECONDS, what="the new record")
        assert (tmp_path / sink).read_text().split() == ["1", "2", "3"]
        ottla("connect", "delete", sink, "--url", worker.url, "--yes")
    delete(admin, topic)


def test_delayed_jobs_that_do_not_return_with_their_queue_are_named(
    ottla: Ottla, admin: sync.Admin, vault: str, tmp_path: Path
) -> None:
    topic = names.unique("jobs")
    admin.create_topic(topic, partitions=1)
    with sync.Producer(ottla.bootstrap) as producer:
        producer.send(topic, b"now")
        producer.send(topic, b"tomorrow", delay_ms=DAY_MS)
    ottla("backup", "create", vault)
    delete(admin, topic, f"_ottla_delayed_{topic}")
    done = ottla("backup", "restore-topic", vault, topic, "--yes")
    assert f"the delayed jobs and waiting retries of {topic} are not restored" in done.stdout.decode()
    refused = ottla("backup", "restore-topic", vault, f"_ottla_delayed_{topic}", "--yes", code=1)
    assert f"`ottla backup restore --topic {topic}`" in refused.stderr.decode()
    data = tmp_path / "restored"
    ottla("backup", "restore", vault, "--topic", topic, "--data", str(data))
    assert any(b"tomorrow" in segment.read_bytes() for segment in data.glob(f"**/_ottla_delayed_{topic}-*/*.log"))
    delete(admin, topic)


def test_a_query_is_recomputed_as_advised_after_a_restore_from_an_encrypted_bucket(
    ottla: Ottla, admin: sync.Admin, tmp_path: Path
) -> None:
    def wait_for_total(total: int) -> None:
        wait_until(lambda: sql.rows("SELECT * FROM totals;") == [["a", total]], seconds=SECONDS, what=f"{total}")

    topic = names.unique("sales")
    admin.create_topic(topic, partitions=1)
    with sync.Producer(ottla.bootstrap) as producer:
        for amount in (1, 2, 4):
            # Together they fill more than one encrypted segment.
            producer.send(topic, json.dumps({"n": amount, "note": seeds.noise(20_000).hex()}).encode(), key=b"a")
    source = in_order(read(ottla.bootstrap, topic))
    (tmp_path / "key").write_text("correct horse battery staple")
    keys = {"access_key_id": ACCESS_KEY, "secret_access_key": SECRET_KEY, "region": "us-east-1"}
    with s3_server() as bucket, serving("sql", ottla.bootstrap, tmp_path) as server:
        place = [f"s3://{BUCKET}/vault", "--endpoint", bucket.url, "--key-file", str(tmp_path / "key")]
        place += [f"--store-option={key}={value}" for key, value in keys.items()]
        sql = SqlClient(server.url)
        sql.run(
            f"CREATE STREAM sales (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');"
            "CREATE TABLE totals AS SELECT k, SUM(n) AS n FROM sales GROUP BY k;",
            {"auto.offset.reset": "earliest"},
        )
        wait_for_total(7)
        ottla("backup", "create", *place, "--topic", topic)
        admin.delete_records({model.TopicPartition(topic, 0): -1})
        warned = ottla("backup", "restore-topic", *place, topic, "--yes").stderr
        assert in_order(read(ottla.bootstrap, topic)) == source
        assert b"with PARTIAL if the topic was emptied" in warned
        wait_for_total(14)
        sql.run("RECOMPUTE PARTIAL TABLE totals;")
        wait_for_total(7)


def register(registry: Service, subject: str, text: str, **fields: Any) -> int:
    status, answer = registry.ask(f"/subjects/{subject}/versions", {"schema": text, **fields})
    assert status == 200, answer
    return int(answer["id"])


def meaning(registry: Service, path: str) -> list[str]:
    """Return the text of a schema, and the texts that it refers to."""
    status, found = registry.ask(path)
    assert status == 200, found
    paths = [f"/subjects/{used['subject']}/versions/{used['version']}" for used in found.get("references", ())]
    return [found["schema"], *(text for path in paths for text in meaning(registry, path))]


def decoded(registry: Service, record: Read) -> tuple[list[str], bytes]:
    assert record.value is not None
    if record.headers:
        ((_, header),) = record.headers
        return meaning(registry, f"/schemas/guids/{UUID(bytes=header[1:17])}"), header[17:] + record.value
    return meaning(registry, f"/schemas/ids/{int.from_bytes(record.value[1:5])}"), record.value[5:]


def test_records_keep_their_schemas_in_a_registry_that_uses_their_ids(
    ottla: Ottla, admin: sync.Admin, vault: str, *, tmp_path: Path, cluster_kind: str, registry_port: int
) -> None:
    topic = names.unique("orders")
    copy = f"{topic}-copy"
    proto: dict[str, Any] = {"schemaType": "PROTOBUF"}
    money = 'syntax = "proto3"; message Money { %s cents = 1; }'
    order = 'syntax = "proto3"; import "money.proto"; message Other {} message Order { Money price = 1; }'
    other = ("-c", "kafkastore.topic=other-schemas", "-c", "schema.registry.group.id=other")
    extensions = {
        "ottla.key.index": "true",
        "confluent.value.schema.validation": "true",
        "ottla.schema.validation": "payload",
    }
    with (
        serving("registry", ottla.bootstrap, tmp_path, "--port", str(registry_port)) as old,
        serving("registry", ottla.bootstrap, tmp_path, *other) as new,
    ):
        register(old, "money", money % "int64", **proto)
        references = [{"name": "money.proto", "subject": "money", "version": 1}]
        schema_id = register(old, f"{topic}-value", order, references=references, **proto)
        guid = UUID(old.ask(f"/subjects/{topic}-value/versions/1")[1]["guid"])
        register(new, "money", money % "string", **proto)
        assert register(new, "unrelated-value", json.dumps("string")) == schema_id
        admin.create_topic(topic, partitions=1, config=extensions if cluster_kind == "ottla" else {})
        long_like_id = (schema_id << 24).to_bytes(8)
        with sync.Producer(ottla.bootstrap) as producer:
            producer.send(topic, b"\0" + schema_id.to_bytes(4) + b"\2\2" + b"\n\2\x08\7", key=long_like_id)
            header = ("__value_schema_id", b"\1" + guid.bytes + b"\2\2")
            producer.send(topic, b"\n\2\x08\5", key=long_like_id, headers=[header])
        ottla("backup", "create", vault)
        ottla("backup", "restore-topic", vault, topic, "--as", copy, "--schemas-topic", "other-schemas")
        wait_until(lambda: f"{copy}-value" in new.ask("/subjects")[1], seconds=SECONDS, what="the subject")
        restored = read(ottla.bootstrap, copy)[0].values()
        source = read(ottla.bootstrap, topic)[0].values()
        assert [decoded(new, record) for record in restored] == [decoded(old, record) for record in source]
        assert [record.key for record in restored] == [long_like_id] * 2
        assert "string cents" in meaning(new, "/subjects/money/versions/latest")[0]
    assert own_settings(admin, copy) == own_settings(admin, topic)
    if cluster_kind == "ottla":
        assert getattr(admin.latest_record(copy, long_like_id), "offset", None) == 1
