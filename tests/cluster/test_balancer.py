"""Brokers are added, lost and removed under load, and the continuous balancer keeps their bytes within 15 %.

The bytes are those of DescribeLogDirs, and the ISRs those in the metadata log.
"""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple
from urllib.request import urlopen

import pytest
from confluent_kafka import KafkaError, Message, Producer

from harness import seeds
from harness.clusters import OttlaNode
from harness.command import Ottla
from harness.credentials import closed_cluster, plain_login
from harness.processes import free_port, wait_until
from harness.several import OttlaCluster, read_all
from ottla.client import Acl, ConfigResource, NewTopic
from ottla.client import KafkaError as ClientError
from ottla.client.sync import Admin
from ottla.metadata.record import decode_record
from ottla.records.batch import iter_headers
from ottla.records.reader import read_records
from ottla.wire.messages.partition_change_record import PartitionChangeRecord
from ottla.wire.messages.partition_record import PartitionRecord

TOPIC = "orders"
SECONDS_MAX = 300.0
METRICS = "ottla.metrics.listener"
THROTTLED = {"follower.replication.throttled.replicas": "0:99"}
"""A user's throttle, of a replica that does not exist."""


class Scale(NamedTuple):
    other_brokers: tuple[int, ...]
    """They are added first."""
    partitions: int
    megabytes: int
    records_per_second: int
    settings: Mapping[str, str]


BRIEF = Scale(
    other_brokers=(),
    partitions=24,
    megabytes=6,
    records_per_second=20,
    settings={
        "ottla.balancer.interval.ms": "200",
        "confluent.balancer.heal.broker.failure.threshold.ms": "1000",
        "confluent.balancer.throttle.bytes.per.second": "2000000",
    },
)
FULL = Scale(
    other_brokers=(5,),
    partitions=60,
    megabytes=150,
    records_per_second=300,
    settings={"confluent.balancer.heal.broker.failure.threshold.ms": "10000"},
)
"""The default interval and throttle."""


class Writer:
    """Writes numbered records of a kilobyte. The first partitions get up to five times as many as the last ones."""

    def __init__(self, bootstrap: str, partitions: int) -> None:
        self.acknowledged: list[int] = []
        self.errors: list[KafkaError] = []
        self._producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
        self._random = Random(seeds.seed())
        self._weights = [5 - 4 * index / partitions for index in range(partitions)]
        self._sent = 0

    def write(self, count: int) -> None:
        for partition in self._random.choices(range(len(self._weights)), self._weights, k=count):
            self._producer.produce(TOPIC, b"%1000d" % self._sent, partition=partition, on_delivery=self._delivered)
            self._sent += 1
        self._producer.poll(0)

    def flush(self) -> None:
        assert self._producer.flush(SECONDS_MAX) == 0

    @contextmanager
    def writing(self, records_per_second: int) -> Iterator[None]:
        stopped = threading.Event()

        def run() -> None:
            while not stopped.wait(0.1):
                self.write(records_per_second // 10)

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.acknowledged.append(int(message.value() or b""))
        else:
            self.errors.append(error)


def stored(admin: Admin, *brokers: int) -> list[int]:
    """Return the bytes in each broker's logs. The files are larger, because an active segment is preallocated."""
    described = admin.describe_log_dirs(brokers=brokers)
    sizes = []
    for broker in brokers:
        directories = described[broker]
        if isinstance(directories, ClientError):
            raise directories
        sizes.append(sum(replica.size for directory in directories for replica in directory.replicas.values()))
    return sizes


def own_settings(admin: Admin, *brokers: int) -> dict[str, str | None]:
    resources = [ConfigResource("topic", TOPIC), *(ConfigResource("broker", str(number)) for number in brokers)]
    entries = (entry for found in admin.describe_configs(resources).values() for entry in found)
    return {entry.name: entry.value for entry in entries if entry.source_name in ("topic", "broker")}


def shrinking_reassignments(node: OttlaNode) -> list[PartitionChangeRecord]:
    """Return the records that change a partition's replicas, and leave it fewer in sync than it had and could have."""
    in_sync: dict[tuple[bytes, int], int] = {}
    found = []
    changes = 0
    for path in sorted((node.data / "__cluster_metadata-0").glob("*.log")):
        data = path.read_bytes()
        for position, header in iter_headers(data, partial_tail=True):
            for record in () if header.is_control else read_records(data[position : position + header.size]):
                change = decode_record(record.value or b"").message
                if isinstance(change, PartitionRecord | PartitionChangeRecord) and change.isr is not None:
                    key = change.topic_id, change.partition_id
                    if isinstance(change, PartitionChangeRecord) and change.replicas is not None:
                        changes += 1
                        found += [change] if len(change.isr) < min(in_sync[key], len(change.replicas)) else []
                    in_sync[key] = len(change.isr)
    assert changes
    return found


@pytest.mark.parametrize("scale", [BRIEF, pytest.param(FULL, marks=pytest.mark.soak)], ids=["brief", "full"])
@pytest.mark.timeout(1500)
def test_brokers_are_added_lost_and_removed_under_load(tmp_path: Path, scale: Scale) -> None:
    cluster = OttlaCluster(tmp_path, config={**scale.settings, "broker.session.timeout.ms": "9000"})
    for node in cluster.nodes.values():
        node.config[METRICS] = f"127.0.0.1:{free_port()}"
    try:
        cluster.start()
        with Admin(cluster.bootstrap) as admin:
            _add_lose_and_remove(cluster, admin, Ottla(cluster.bootstrap, tmp_path), scale)
    finally:
        cluster.kill()


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_separate_controllers_balance_a_cluster_with_acls(tmp_path: Path) -> None:
    addresses = {number: f"127.0.0.1:{free_port()}" for number in (11, 12, 13)}
    voters = ",".join(f"{number}@{address}" for number, address in addresses.items())
    shared = {**BRIEF.settings, **closed_cluster("operator", "alice"), "controller.quorum.voters": voters}
    nodes = {}
    for number in (*addresses, 1, 2, 3):
        own = {"node.id": str(number), "process.roles": "broker"}
        if number in addresses:
            own |= {"process.roles": "controller", "listeners": f"CONTROLLER://{addresses[number]}"}
        nodes[number] = OttlaNode(tmp_path / str(number), config=shared | own)
    ottla = Ottla(nodes[1].bootstrap, tmp_path)

    def command(user: str, *arguments: str, code: int = 0) -> bytes:
        done = ottla(*arguments, *(f"-X{name}={value}" for name, value in plain_login(user).items()), code=code)
        return done.stdout + done.stderr

    def is_balanced(*numbers: int) -> bool:
        with suppress(ClientError, ConnectionError):
            sizes = stored(admin, *numbers)
            status = admin.describe_balancer()
            is_idle = status is not None and status.state == "balanced"
            return is_idle and max(sizes) < 1.15 * min(sizes) and sum(sizes) > 2 * 12 * 200_000
        return False

    with ExitStack() as stack:
        for node in nodes.values():
            stack.callback(node.kill)
        with ThreadPoolExecutor(5) as pool:
            list(pool.map(OttlaNode.start, [nodes[number] for number in (*addresses, 1, 2)]))
        admin = stack.enter_context(Admin.from_config({"bootstrap.servers": nodes[1].bootstrap, **plain_login("node")}))
        admin.create_acls([Acl("cluster", "kafka-cluster", "User:operator", "alter_configs", "allow")])
        admin.create_acls([Acl("cluster", "kafka-cluster", "User:operator", "describe", "allow")])
        admin.create_topics([NewTopic(TOPIC, 12, 2)])
        producer = Producer({"bootstrap.servers": nodes[1].bootstrap, "log_level": 0, **plain_login("node")})
        for partition in range(12):
            producer.produce(TOPIC, bytes(200_000), partition=partition)
        assert producer.flush(SECONDS_MAX) == 0
        command("operator", "config", "set", "broker", "default", "confluent.balancer.enable=true")

        nodes[3].start()
        wait_until(lambda: is_balanced(1, 2, 3), seconds=SECONDS_MAX, what="the new broker to be filled", pause=0.2)
        assert b"balanced" in command("operator", "cluster", "balancer")
        assert TOPIC.encode() not in command("alice", "cluster", "balancer", code=1)
        nodes[admin.describe_quorum().leader].kill()
        nodes[2].kill()
        wait_until(lambda: is_balanced(1, 3), seconds=SECONDS_MAX, what="the lost broker to be replaced", pause=0.2)


def _add_lose_and_remove(cluster: OttlaCluster, admin: Admin, ottla: Ottla, scale: Scale) -> None:
    nodes = cluster.nodes

    def add(number: int) -> None:
        config = nodes[1].config | {"node.id": str(number), "process.roles": "broker", METRICS: ""}
        nodes[number] = OttlaNode(nodes[1].data.with_name(f"node-{number}"), config=config)
        nodes[number].start()

    def is_balanced(*numbers: int) -> bool:
        with suppress(ClientError, ConnectionError):
            (topic,) = admin.describe_topics([TOPIC])
            placed = all(
                len(one.replicas) == len(set(one.isr) & set(numbers)) == 3 for one in topic.partitions.values()
            )
            sizes = stored(admin, *numbers)
            status = admin.describe_balancer()
            return placed and max(sizes) < 1.15 * min(sizes) and status is not None and status.state == "balanced"
        return False

    def step(name: str, act: Callable[[], object], *numbers: int) -> None:
        began = time.monotonic()
        act()
        try:
            wait_until(lambda: is_balanced(*numbers), seconds=SECONDS_MAX, what=f"balance after: {name}", pause=0.2)
        except TimeoutError as error:
            error.add_note(f"{admin.describe_balancer()}\n{admin.describe_topics([TOPIC])}")
            raise
        sizes = stored(admin, *numbers)
        print(f"{name}: {time.monotonic() - began:.0f} s; MB {[round(size / 1e6, 1) for size in sizes]}")

    def add_and_kill_the_controller() -> None:
        add(4)
        wait_until(lambda: any(nodes[4].data.glob(f"{TOPIC}-*")), seconds=SECONDS_MAX, what="a move to broker 4")
        controller = nodes[admin.describe_quorum().leader]
        controller.kill()
        controller.start()

    writer = _fill(cluster, admin, scale)
    assert ottla.json("cluster", "balancer")["state"] == "off"
    ottla("config", "set", "broker", "default", "confluent.balancer.enable=true")

    brokers = [1, 2, 3]
    with writer.writing(scale.records_per_second):
        for number in scale.other_brokers:
            brokers.append(number)
            step("a broker is added", partial(add, number), *brokers)
        step("a broker is added, and the controller is killed", add_and_kill_the_controller, *brokers, 4)
        step("a broker is lost", nodes[4].kill, *brokers)
        assert re.search("balancer moves a replica .*source=4 .*reason=broker is lost", cluster.log_text())
        quorum = admin.describe_quorum()
        step("it returns", nodes[4].start, *brokers, 4)
        assert not list(nodes[4].data.glob("*-stray"))
        _check_ended_moves(nodes[quorum.leader], quorum.leader_epoch, admin, ottla)
        kept = {**THROTTLED, "min.insync.replicas": "2"}
        wait_until(
            lambda: own_settings(admin, *brokers, 4) == kept, seconds=SECONDS_MAX, what="only the user's settings"
        )
        step("a broker is removed", lambda: ottla("cluster", "decommission", "4", "--yes"), *brokers)
        wait_until(lambda: own_settings(admin, *brokers) == kept, seconds=SECONDS_MAX, what="the user's throttle")
    writer.flush()

    assert not writer.errors
    values = read_all(cluster.bootstrap, TOPIC, len(writer.acknowledged))
    assert sorted(map(int, values)) == sorted(writer.acknowledged)
    assert shrinking_reassignments(nodes[1]) == []


def _check_ended_moves(controller: OttlaNode, epoch: int, admin: Admin, ottla: Ottla) -> None:
    listed = ottla("cluster", "balancer").stdout
    with urlopen(f"http://{controller.config[METRICS]}/metrics", timeout=60) as page:
        counted = page.read()
    # Only the controller that has ended a move knows of it, and a busy machine can cause an election.
    if admin.describe_quorum().leader_epoch == epoch:
        assert re.search(rb"uneven .* completed", listed)
        assert re.search(rb'ottla_balancer_moves_total{.*reason="uneven.*outcome="completed".*} [1-9]', counted)


def _fill(cluster: OttlaCluster, admin: Admin, scale: Scale) -> Writer:
    admin.create_topics([NewTopic(TOPIC, scale.partitions, 3)])
    admin.alter_configs({ConfigResource("topic", TOPIC): THROTTLED})
    writer = Writer(cluster.bootstrap, scale.partitions)
    for _ in range(scale.megabytes):
        writer.write(1000)
        writer.flush()
    return writer
