"""A producer fills the disks beside transactions and a consumer group. `tools/soak disks` uses real file systems."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from harness.clusters import OttlaNode, ottla
from harness.processes import free_port, wait_until
from harness.several import OttlaCluster, read_all, wait_in_sync
from harness.small_disks import SmallDisk, small_disk
from ottla.client.sync import Admin

kafka = pytest.importorskip("confluent_kafka")

MIB = 1 << 20
SECONDS = 90.0
PADDING = b"." * 20_000
CONFIG = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
}
REMEDIES = {
    "delete": ("topic", "delete", "runaway", "--yes"),
    "retention": ("config", "set", "topic", "runaway", "retention.ms=1", "--yes"),
    "trim": ("topic", "trim", "runaway", "--offset", "end", "--yes"),
}


@contextmanager
def cluster_on(path: Path, megabytes: Sequence[int]) -> Iterator[tuple[OttlaCluster, list[SmallDisk]]]:
    cluster = OttlaCluster(path, count=len(megabytes), config=CONFIG)
    with ExitStack() as stack:
        disks = [stack.enter_context(small_disk(path / f"disk-{n}", size * MIB)) for n, size in enumerate(megabytes)]
        stack.callback(cluster.kill)
        for node, disk in zip(cluster.nodes.values(), disks, strict=True):
            node.data = disk.root / "data"
            node.launcher = disk.launcher
        cluster.start()
        cluster.wait_for_brokers()
        with Admin(cluster.bootstrap) as admin:
            for topic in ("runaway", "payments"):
                admin.create_topic(topic, partitions=3)
                wait_in_sync(admin, topic, len(disks))
        yield cluster, disks


def client(cluster: OttlaCluster, **settings: object) -> dict[str, object]:
    named = {name.replace("_", "."): value for name, value in settings.items()}
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 200, **named}


def run_command(cluster: OttlaCluster, *arguments: str) -> str:
    done = ottla(*arguments, "-b", cluster.bootstrap)
    return (done.stdout + done.stderr).decode()


def full_brokers(cluster: OttlaCluster) -> set[int]:
    with Admin(cluster.bootstrap) as admin:
        answers = admin.describe_log_dirs()
    return {node for node, found in answers.items() if isinstance(found, list) and found[0].disk.is_full}


def run_away(cluster: OttlaCluster, count: int) -> set[bytes]:
    """Produce until all records are stored, or the producers of full disks wait. Return the acknowledged ones."""
    acknowledged: set[bytes] = set()

    def note(error: object, message: Any) -> None:
        if error is None:
            acknowledged.add(message.value())

    producer = kafka.Producer(client(cluster, enable_idempotence=True, batch_size=100_000))
    for number in range(count):
        producer.produce("runaway", b"%d" % number + PADDING, partition=number % 3, on_delivery=note)
    majority = len(cluster.nodes) // 2 + 1
    wait_until(
        lambda: not producer.flush(0.2) or len(full_brokers(cluster)) >= majority, seconds=SECONDS, what="full disks"
    )
    producer.purge()
    producer.flush(0)
    return acknowledged


def pay(cluster: OttlaCluster, stop: Event, committed: list[bytes]) -> None:
    """Commit transactions until `stop`, and one more. None may fail: a full disk only delays them."""
    producer = kafka.Producer(client(cluster, transactional_id="payer", transaction_timeout_ms=600_000))
    producer.init_transactions(SECONDS)
    is_last = False
    while not is_last:
        is_last = stop.wait(0.05)
        values = [b"payment %d" % (len(committed) + partition) for partition in range(3)]
        producer.begin_transaction()
        for partition, value in enumerate(values):
            producer.produce("payments", value, partition=partition)
        producer.commit_transaction(3 * SECONDS)
        committed += values


def open_transaction(cluster: OttlaCluster) -> Any:
    producer = kafka.Producer(client(cluster, transactional_id="slow", transaction_timeout_ms=600_000))
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce("runaway", b"committed on a full disk", partition=0)
    assert not producer.flush(SECONDS)
    return producer


def consume_and_commit(cluster: OttlaCluster, group: str, expected: set[bytes]) -> None:
    """Read until all expected records have come, which are committed ones, and commit the offsets."""
    consumer = kafka.Consumer(client(cluster, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False))
    try:
        consumer.subscribe(["runaway"])
        missing = set(expected)
        deadline = time.monotonic() + SECONDS
        while missing:
            assert time.monotonic() < deadline, f"{len(missing)} acknowledged records are missing"
            missing -= {message.value() for message in consumer.consume(500, 0.1) if not message.error()}
        assert all(offset.error is None for offset in consumer.commit(asynchronous=False))
    finally:
        consumer.close()


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("megabytes", "remedy", "restarts"),
    [
        ((12, 12, 12), "delete", True),
        pytest.param((64, 64, 64), "retention", False, marks=pytest.mark.soak),
        pytest.param((64, 64, 64), "trim", True, marks=pytest.mark.soak),
        pytest.param((32, 48, 256), "delete", False, marks=pytest.mark.soak),
        pytest.param((64,), "retention", True, marks=pytest.mark.soak),
        pytest.param((64,), "trim", False, marks=pytest.mark.soak),
    ],
    ids=str,
)
def test_full_disks_lose_nothing_and_recover(
    tmp_path: Path, megabytes: tuple[int, ...], remedy: str, restarts: bool
) -> None:
    """`restarts`: another program then takes the reserves, and all nodes are killed."""
    stop = Event()
    payments: list[bytes] = []
    with ThreadPoolExecutor(1) as pool, cluster_on(tmp_path, megabytes) as (cluster, disks), ExitStack() as stack:
        stack.callback(stop.set)
        paying = pool.submit(pay, cluster, stop, payments)
        slow = open_transaction(cluster)
        wait_until(lambda: bool(payments) or paying.done(), seconds=SECONDS, what="the first payment")
        acknowledged = run_away(cluster, sorted(megabytes)[len(megabytes) // 2] * MIB // len(PADDING))
        assert len(acknowledged) * len(PADDING) > min(megabytes) * MIB // 2
        assert all(disk.free_bytes() > MIB for disk in disks)
        health = run_command(cluster, "cluster", "health")
        assert " is full: " in health
        assert "its largest topic is runaway" in health

        slow.commit_transaction(SECONDS)
        acknowledged.add(b"committed on a full disk")
        consume_and_commit(cluster, "readers", acknowledged)
        assert all(node.running() for node in cluster.nodes.values())
        if restarts:
            cluster.kill()
            for disk in disks:
                disk.fill()
            cluster.start()
            cluster.wait_for_brokers()
            consume_and_commit(cluster, "later readers", acknowledged)

        said = run_command(cluster, *REMEDIES[remedy])
        assert "error" not in said
        wait_until(lambda: not full_brokers(cluster), seconds=SECONDS, what="room on all disks", pause=0.2)
        stop.set()
        paying.result()
        assert sorted(read_all(cluster.bootstrap, "payments", len(payments))) == sorted(payments)
        with Admin(cluster.bootstrap) as admin:
            wait_in_sync(admin, "payments", len(disks))
        assert all(node.running() for node in cluster.nodes.values())


@pytest.mark.soak
def test_one_small_disk_of_three_does_not_stop_producers(tmp_path: Path) -> None:
    with cluster_on(tmp_path, (32, 256, 256)) as (cluster, disks):
        acknowledged = run_away(cluster, 3000)
        assert len(acknowledged) == 3000
        assert full_brokers(cluster) == {1}
        assert disks[0].free_bytes() > 4 * MIB
        consume_and_commit(cluster, "readers", acknowledged)
        assert "error" not in run_command(cluster, *REMEDIES["trim"])
        with Admin(cluster.bootstrap) as admin:
            wait_in_sync(admin, "runaway")
        assert not full_brokers(cluster)


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_a_connector_and_a_query_can_be_stopped_on_a_full_disk(tmp_path: Path) -> None:
    ports = {service: free_port() for service in ("connect", "sql")}

    def command(*arguments: str, data: bytes = b"") -> str:
        option = "--url" if arguments[0] == "connect" else "--server"
        done = ottla(*arguments, option, f"http://127.0.0.1:{ports[arguments[0]]}", data=data, seconds=SECONDS)
        assert done.returncode == 0, done.stderr
        return done.stdout.decode()

    def wait_for(text: str, *arguments: str) -> None:
        wait_until(lambda: text in command(*arguments), seconds=SECONDS, what=f"{text} in {arguments}", pause=0.5)

    with small_disk(tmp_path / "disk", 64 * MIB) as disk, ExitStack() as stack:
        node = OttlaNode(disk.root / "data", config=CONFIG, launcher=disk.launcher)
        node.options = ["--services", ",".join(f"{service}:{port}" for service, port in ports.items())]
        node.start()
        stack.callback(node.stop)
        admin = stack.enter_context(Admin(node.bootstrap))
        admin.create_topic("products")
        settings = (
            "name=generator connector.class=DatagenConnector kafka.topic=products quickstart=product max.interval=20 "
            "value.converter=JsonConverter value.converter.schemas.enable=false"
        )
        command("connect", "create", "-", data=settings.replace(" ", "\n").encode())
        command("sql", "-e", "CREATE STREAM products (id INT) WITH (KAFKA_TOPIC='products', VALUE_FORMAT='JSON');")
        command("sql", "-e", "CREATE STREAM copied WITH (KAFKA_TOPIC='copied') AS SELECT * FROM products;")
        assert read_all(node.bootstrap, "copied", 1)
        (disk.root / "large").write_bytes(bytes(disk.free_bytes() - 12 * MIB))
        wait_for("Kafka has not acknowledged", "connect", "status", "generator")

        command("connect", "pause", "generator")
        wait_for("0  PAUSED", "connect", "status", "generator")
        command("sql", "-e", "PAUSE ALL;")
        wait_for("PAUSED", "sql", "-e", "SHOW QUERIES;")
        command("sql", "-e", "TERMINATE ALL;")
        command("connect", "delete", "generator", "--yes")
        assert "generator" not in command("connect", "list")
        assert admin.describe_log_dirs()[1][0].disk.is_full
