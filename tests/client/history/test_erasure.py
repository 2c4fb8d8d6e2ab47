"""Erasure on one broker, from the request to the files, with the consumers, backups and permissions around it."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest

from harness import seeds
from harness.clusters import OttlaNode
from harness.command import Ottla
from harness.erasures import SHORT_DEADLINE, files_with, wait_erased
from harness.key_histories import (
    INDEXED,
    KEYS,
    SECONDS,
    SMALL_BUFFER,
    assert_histories_equal_scan,
    configure,
    histories,
    scan,
    write_generated,
)
from harness.processes import wait_until
from ottla.client import (
    Append,
    AuthorizationError,
    ConfigResource,
    ConflictError,
    DuplicateEventError,
    IncompleteHistoryError,
    NewEvent,
    TopicPartition,
    UnsupportedError,
)
from ottla.client.sync import Admin, Consumer, EventStore, Producer, ShareConsumer
from ottla.testing import KafkaBroker

SMALL_SEGMENTS = {"internal.segment.bytes": "3000"}


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("erasure")


@pytest.fixture(scope="module")
def broker(data: Path) -> Iterator[OttlaNode]:
    config = {
        **SMALL_BUFFER,
        "log.dirs": f"{data / 'first'},{data / 'second'}",
        "log.cleaner.backoff.ms": "100",
        "transaction.state.log.num.partitions": "1",
    }
    with serving(OttlaNode(data / "first", config=config)) as node:
        yield node


@contextmanager
def serving(node: OttlaNode) -> Iterator[OttlaNode]:
    node.start()
    try:
        yield node
    finally:
        node.stop()


@pytest.fixture
def bootstrap(broker: OttlaNode) -> str:
    return broker.bootstrap


@pytest.fixture
def admin(bootstrap: str) -> Iterator[Admin]:
    with Admin(bootstrap) as opened:
        yield opened


@pytest.fixture
def person(unique: Callable[[str], str]) -> bytes:
    return f"{unique('ann')}@example.org".encode()


def write_among_others(bootstrap: str, topic: str, key: bytes, rng: Random) -> None:
    """Write the key in every codec, alone and with others, aborted, and outside its partition. Values contain it."""
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        with Producer(bootstrap, compression=codec) as producer:
            keys = rng.sample([key, key, *KEYS[4:10]], 8)
            producer.send_many(topic, [(each, b"of " + each * 9) for each in keys])
            producer.flush()
            producer.send(topic, b"alone", key=key, partition=rng.randrange(2))
    write_generated(bootstrap, topic, rng, rounds=3)
    with Producer(bootstrap, transactional_id=topic, compression="gzip") as producer:
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            producer.send_many(topic, [(key, b"in a transaction"), (KEYS[4], b"in a transaction")])
            producer.flush()
            end()


def test_no_file_keeps_the_key_and_the_others_keep_their_histories(
    broker: OttlaNode, data: Path, indexed_topic: Callable[..., str], person: bytes, tmp_path: Path
) -> None:
    bootstrap = broker.bootstrap
    topic = indexed_topic(2, SMALL_SEGMENTS)
    write_among_others(bootstrap, topic, person, Random(seeds.seed()))
    expected = scan(bootstrap, topic)
    del expected[person]
    ottla = Ottla(bootstrap, tmp_path)

    assert b"pass --yes" in ottla("topic", "erase", topic, "--key", person.decode(), code=2).stderr
    assert b"wildcards" in ottla("topic", "erase", topic, "--key", "ann*", "--yes", code=2).stderr
    ottla("topic", "erase", topic, "--key-as", "hex", "--key", person.hex(" "), "--yes", "--wait")
    assert files_with(data, [b"of " + person]) == []
    scanned = scan(bootstrap, topic)
    assert {(row.value, row.headers) for row in scanned.pop(person)} == {(None, (("ottla.erased", b"true"),))}
    assert scanned == expected
    assert {row["remaining"] for row in ottla.json("topic", "erasures", topic)} == {"tombstones"}

    broker.stop()
    broker.start()
    with Admin(bootstrap) as admin:
        configure(admin, topic, SHORT_DEADLINE)
        ottla("topic", "erasures", topic, "--wait")
        assert files_with(data, [person]) == []
        assert assert_histories_equal_scan(bootstrap, topic, [*KEYS, person]) == expected
        assert not any(page.compacted for page in admin.key_history(topic, KEYS[4]))

        configure(admin, topic, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"})
        wait_until(lambda: scan(bootstrap, topic) != expected, seconds=SECONDS, what="compaction")
        configure(admin, topic, {"cleanup.policy": "delete"})
        assert any(page.compacted for page in admin.key_history(topic, KEYS[4]))


def test_old_versions_conflict_and_the_key_can_be_used_anew(
    admin: Admin, bootstrap: str, topic: str, person: bytes
) -> None:
    with EventStore(bootstrap, topic) as store:
        first = store.append(person, [b"old", b"old"], expected=-1)
        store.append(b"bob", [b"kept"], expected=-1)
        last = store.append(person, [b"old"], expected=first)
        [erasure] = store.erase(person)

        erased = store.load(person)
        assert (erased.events, erased.version, erased.deleted_at) == ([], erasure.offset, erasure.offset)
        for stale in (-1, first, last):
            with pytest.raises(ConflictError):
                store.append(person, [b"stale"], expected=stale)
        store.append(person, [b"new"], expected=erased.version)
        [second] = store.erase(b"carl")

        configure(admin, topic, SHORT_DEADLINE)
        wait_erased(admin, topic)
        assert store.load(person).events == [b"new"]
        assert store.load(b"bob").events == [b"kept"]
        assert store.load(b"carl").version == -1
        with pytest.raises(ConflictError):
            store.append(b"carl", [b"stale"], expected=second.offset)
        with pytest.raises(IncompleteHistoryError):
            store.load(person, after=last)
    # A reader that had the first page before the erasure must not join the old events with the new ones.
    [page] = admin.key_history(topic, person, partition=0, from_offset=last)
    assert [record.value for record in page.records] == [None, b"new"]


def test_a_repeated_append_to_an_erased_key_is_not_taken_for_a_new_one(
    admin: Admin, bootstrap: str, topic: str, person: bytes
) -> None:
    def assert_refused() -> None:
        with pytest.raises(DuplicateEventError, match=r"was erased.*do not repeat it with new ids"):
            store.append_many(transfer)
        assert (store.load(person).events, store.load(b"bob").events) == ([], [b"in"])

    transfer = [Append(person, [NewEvent(b"out", "t")], -1), Append(b"bob", [NewEvent(b"in", "t")], -1)]
    with EventStore(bootstrap, topic) as store:
        store.append_many(transfer)
        store.erase(person)
        assert_refused()
        configure(admin, topic, SHORT_DEADLINE)
        wait_erased(admin, topic)
        assert_refused()


def test_the_snapshot_is_erased_with_the_events(
    admin: Admin, bootstrap: str, data: Path, topic: str, person: bytes, tmp_path: Path
) -> None:
    def fold(state: list[str], event: bytes) -> list[str]:
        return [*state, event.decode()]

    snapshots = f"{topic}-ottla-snapshots"
    with EventStore(bootstrap, topic, state=list[str], fold=fold, snapshot_every=1) as store:
        store.append(person, [b"private"], expected=-1)
        store.load_state(person)
        assert admin.latest_record(snapshots, person) is not None
        with EventStore(bootstrap, topic) as without_fold:
            assert [erasure.topic for erasure in without_fold.erase(person)] == [topic, snapshots]
        assert store.load_state(person).state == []
        assert {row["topic"] for row in Ottla(bootstrap, tmp_path).json("topic", "erasures", topic)} == {
            topic,
            snapshots,
        }
        for name in (topic, snapshots):
            configure(admin, name, SHORT_DEADLINE)
        wait_erased(admin, topic, snapshots)
    assert files_with(data, [person]) == []


def test_a_load_that_outlasts_an_erasure_writes_no_snapshot(
    admin: Admin, bootstrap: str, indexed_topic: Callable[..., str], person: bytes, tmp_path: Path
) -> None:
    topic = indexed_topic(1, SHORT_DEADLINE)
    snapshots = f"{topic}-ottla-snapshots"
    is_folding, is_erased = threading.Event(), threading.Event()

    def fold(count: int, _: bytes) -> int:
        is_folding.set()
        assert is_erased.wait(SECONDS)
        return count + 1

    with EventStore(bootstrap, topic, state=int, fold=fold, snapshot_every=1) as store, ThreadPoolExecutor() as pool:
        store.append(person, [b"private"], expected=-1)
        loading = pool.submit(store.load_state, person)
        assert is_folding.wait(SECONDS)
        # In another process, because the fold holds the thread of this one's clients.
        Ottla(bootstrap, tmp_path)("topic", "erase", topic, "--key", person.decode(), "--yes")
        Ottla(bootstrap, tmp_path)("topic", "erasures", topic, "--wait")
        is_erased.set()
        loading.result()
    assert admin.latest_record(snapshots, person) is None


@pytest.mark.parametrize("restarts", [False, True])
def test_an_erasure_goes_on_when_the_index_is_switched_off(
    broker: OttlaNode, data: Path, indexed_topic: Callable[..., str], person: bytes, restarts: bool
) -> None:
    topic = indexed_topic(1, {})
    with Admin(broker.bootstrap) as admin, Producer(broker.bootstrap) as producer:
        producer.send(topic, b"private", key=person)
        admin.erase_key(topic, person)
        configure(admin, topic, {"ottla.key.index": "false"})
        wait_erased(admin, topic, remaining=("tombstones",))
    if restarts:
        broker.stop()
        broker.start()
    with Admin(broker.bootstrap) as admin:
        wait_until(
            lambda: any(status.topic == topic for status in admin.describe_erasures()),
            seconds=SECONDS,
            what="the report",
        )
        with pytest.raises(UnsupportedError, match="no key index"):
            admin.latest_record(topic, person)
        configure(admin, topic, SHORT_DEADLINE)
        wait_erased(admin, topic)
    assert files_with(data, [person]) == []
    wait_until(
        lambda: not [*data.glob(f"*/{topic}-0/erasing"), *data.glob(f"*/{topic}-0/*.keys")],
        seconds=SECONDS,
        what="no index",
    )


def test_deleting_the_events_deletes_their_snapshots(
    admin: Admin, bootstrap: str, indexed_topic: Callable[..., str], tmp_path: Path
) -> None:
    topic = indexed_topic(1, {})
    with EventStore(bootstrap, topic, state=int, fold=lambda count, _: count + 1) as store:
        store.load_state(b"ann")
    ottla = Ottla(bootstrap, tmp_path)
    assert f"{topic}-ottla-snapshots is deleted too".encode() in ottla("topic", "delete", topic, code=2).stderr
    ottla("topic", "delete", topic, "--yes")
    wait_until(
        lambda: not any(topic in each.name for each in admin.list_topics()), seconds=SECONDS, what="the deletion"
    )


def test_the_snapshot_topic_gets_the_deadline_of_the_events(bootstrap: str, indexed_topic: Callable[..., str]) -> None:
    topic = indexed_topic(1, {"ottla.erasure.deadline.ms": "3600000"})
    with EventStore(bootstrap, topic, state=int, fold=lambda count, _: count + 1) as store:
        store.load_state(b"ann")
        of_events, of_snapshots = store.erase(b"ann")
    assert abs(of_snapshots.deadline_ms - of_events.deadline_ms) < 3_600_000


@pytest.mark.soak
def test_trimmed_records_and_a_moving_replica_are_erased(
    admin: Admin, bootstrap: str, data: Path, person: bytes
) -> None:
    topic = "moving"
    admin.create_topic(topic, partitions=1, config=INDEXED | SHORT_DEADLINE | {"file.delete.delay.ms": "0"})
    with Producer(bootstrap) as producer:
        producer.send(topic, b"trimmed", key=person)
        producer.send_many(topic, [(person, b"trimmed"), (b"bob", b"kept")])
        producer.flush()
    partition = TopicPartition(topic, 0)
    admin.delete_records({partition: 2})
    target = data / ("second" if (data / "first" / str(partition)).exists() else "first")
    throttle = {ConfigResource("broker", "1"): {"replica.alter.log.dirs.io.max.bytes.per.second": "1"}}
    admin.alter_configs(throttle)
    admin.alter_replica_log_dirs(1, {partition: str(target)})
    wait_until(lambda: any("-future" in name for name in files_with(data, [person])), seconds=SECONDS, what="the copy")

    admin.erase_key(topic, person)
    wait_until(
        lambda: any("-future has another copy" in status.reason for status in admin.describe_erasures(topic)),
        seconds=SECONDS,
        what="the wait for the move",
    )
    admin.alter_configs({resource: dict.fromkeys(settings) for resource, settings in throttle.items()})
    wait_erased(admin, topic)
    assert files_with(data, [person]) == []
    assert {key: [row.offset for row in rows] for key, rows in scan(bootstrap, topic).items()} == {b"bob": [2]}


def test_all_consumers_read_across_the_gaps(admin: Admin, bootstrap: str, topic: str, person: bytes) -> None:
    confluent_kafka = pytest.importorskip("confluent_kafka")
    kafka = pytest.importorskip("kafka")
    with Producer(bootstrap) as producer:
        for key in [person] * 30 + [b"bob", person, person]:
            producer.send(topic, b"value", key=key)
        configure(admin, topic, SHORT_DEADLINE)
        admin.erase_key(topic, person)
        wait_erased(admin, topic)
        producer.send(topic, b"value", key=b"bob")

    def assert_reads(poll: Callable[[], list[int]]) -> None:
        offsets: list[int] = []
        wait_until(lambda: offsets.extend(poll()) or len(offsets) >= 2, seconds=SECONDS, what="two records", pause=0)
        assert offsets == [30, 35]

    # A small fetch has only batches without records.
    limits = {"max.partition.fetch.bytes": 200, "fetch.wait.max.ms": 10}
    librdkafka = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": topic, **limits})
    librdkafka.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    assert_reads(lambda: [message.offset() for message in librdkafka.consume(2, 0.1)])
    librdkafka.close()
    python = kafka.KafkaConsumer(
        topic, bootstrap_servers=bootstrap, auto_offset_reset="earliest", max_partition_fetch_bytes=200
    )
    assert_reads(lambda: [record.offset for records in python.poll(100).values() for record in records])
    python.close()
    admin.alter_configs({ConfigResource("group", f"{topic}-workers"): {"share.auto.offset.reset": "earliest"}})
    with ShareConsumer(bootstrap, topics=[topic], group=f"{topic}-workers") as worker:
        assert_reads(lambda: [record.offset for record in worker.get_many(seconds=0.1)])


def test_a_copy_of_the_tombstone_erases_nothing(
    admin: Admin, bootstrap: str, indexed_topic: Callable[..., str], person: bytes
) -> None:
    source = indexed_topic()
    mirror = indexed_topic()
    with Producer(bootstrap) as producer, Consumer(bootstrap, topics=[source]) as consumer:
        producer.send(mirror, b"copied", key=person)
        admin.erase_key(source, person)
        for record in (record for batch in consumer.read_ranges() for record in batch):
            producer.send(mirror, record.value, key=record.key, headers=record.headers)
    assert [row.value for row in histories(admin, mirror, [person])[person]] == [b"copied", None]
    assert admin.describe_erasures(mirror) == []


def test_a_topic_without_an_index_is_refused(admin: Admin, bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    with pytest.raises(UnsupportedError, match=r"ottla\.key\.index=true"):
        admin.erase_key(topic, b"ann")
    with pytest.raises(UnsupportedError, match=r"ottla\.key\.index=true"):
        admin.describe_erasures(topic)
    assert scan(bootstrap, topic) == {}


def test_erasing_needs_delete() -> None:
    with KafkaBroker(security_protocol="SASL_PLAINTEXT") as broker:
        topic = broker.create_topic("people", config=INDEXED)
        with Admin.from_config(broker.user("app")) as app, Admin.from_config(broker.user("guest")) as guest:
            broker.allow("app", "read,write", f"topic:{topic}")
            with pytest.raises(AuthorizationError, match="needs Delete"):
                app.erase_key(topic, b"ann")
            assert app.describe_erasures() == []
            broker.allow("app", "delete", f"topic:{topic}")
            app.erase_key(topic, b"ann")
            assert [status.topic for status in app.describe_erasures()] == [topic]
            assert guest.describe_erasures() == []


def test_a_backup_keeps_the_key_until_it_is_pruned_and_restores_without_it(
    admin: Admin, bootstrap: str, indexed_topic: Callable[..., str], person: bytes, tmp_path: Path
) -> None:
    topic = indexed_topic(2, SHORT_DEADLINE)
    ottla = Ottla(bootstrap, tmp_path)
    backup = tmp_path / "backup"
    write_among_others(bootstrap, topic, person, Random(seeds.seed()))
    ottla("backup", "create", str(backup), "--topic", topic)
    admin.erase_key(topic, person)
    wait_erased(admin, topic)
    expected = scan(bootstrap, topic)
    assert b"copied again" not in ottla("backup", "create", str(backup)).stderr
    ottla("backup", "verify", str(backup))
    assert files_with(backup, [person]) != []

    ottla("backup", "restore", str(backup), "--data", str(tmp_path / "restored"))
    assert files_with(tmp_path / "restored", [person]) == []
    with serving(OttlaNode(tmp_path / "restored")) as restored:
        assert assert_histories_equal_scan(restored.bootstrap, topic, [*KEYS, person]) == expected
    ottla("backup", "restore-topic", str(backup), topic, "--as", f"{topic}-copy")
    copied = scan(bootstrap, f"{topic}-copy")
    assert {key: len(rows) for key, rows in copied.items()} == {key: len(rows) for key, rows in expected.items()}

    ottla("backup", "create", str(backup), "--full")
    ottla("backup", "prune", str(backup), "--keep", "1", "--yes")
    assert files_with(backup, [person]) == []
    ottla("backup", "verify", str(backup))
