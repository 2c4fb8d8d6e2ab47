"""A broker is frozen with SIGSTOP while clients work. They go on when it is fenced, and every record is there once.

The request timeouts of clients and brokers are longer than the test: nothing here can recover by a timeout.
"""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from harness.processes import wait_until
from harness.several import SECONDS, OttlaCluster, read_all, wait_in_sync
from ottla.client import ConsumerRecord, KafkaError, NewTopic
from ottla.client.sync import Admin, Consumer, Producer

pytestmark = pytest.mark.timeout(120)

NO_TIMEOUT_MS = 600_000
PATIENT: dict[str, Any] = {"request_timeout_ms": NO_TIMEOUT_MS}
PARTITIONS = 3
TRANSACTIONAL_IDS = "abc"
"""One for each partition of the transaction state topic."""


@pytest.fixture
def patient_cluster(tmp_path: Path) -> Iterator[OttlaCluster]:
    config = {
        "request.timeout.ms": str(NO_TIMEOUT_MS),
        "offsets.topic.num.partitions": "3",
        # One coordinator has no replica on the frozen broker, so it sends its markers there before the fencing.
        "transaction.state.log.num.partitions": "3",
        "transaction.state.log.replication.factor": "2",
        "transaction.state.log.min.isr": "1",
    }
    cluster = OttlaCluster(tmp_path, config=config)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def send(producer: Producer, topic: str, numbers: range, prefix: str = "") -> None:
    for number in numbers:
        producer.send_soon(topic, f"{prefix}{number}".encode(), partition=number % PARTITIONS)


def receive(consumer: Consumer[Any, Any], count: int) -> list[ConsumerRecord[Any, Any]]:
    records: list[ConsumerRecord[Any, Any]] = []

    def complete() -> bool:
        records.extend(consumer.get_many())
        return len(records) >= count

    wait_until(complete, seconds=SECONDS, what=f"{count} records")
    return records


def test_producers_transactions_and_a_group_leave_a_frozen_broker(patient_cluster: OttlaCluster) -> None:
    bootstrap = patient_cluster.bootstrap
    sending: dict[str, Any] = {**PATIENT, "delivery_timeout_ms": 2 * NO_TIMEOUT_MS}
    reading: dict[str, Any] = {**PATIENT, "auto_offset_reset": "earliest"}
    with ExitStack() as clients:
        admin = clients.enter_context(Admin(bootstrap, **PATIENT))
        admin.create_topics([NewTopic(name, partitions=PARTITIONS, replication_factor=3) for name in ("plain", "txn")])
        wait_in_sync(admin, "plain")
        wait_in_sync(admin, "txn")
        producer = clients.enter_context(Producer(bootstrap, **sending))
        consumer = clients.enter_context(Consumer(bootstrap, group="readers", topics=["plain"], **reading))
        send(producer, "plain", range(30))
        records = receive(consumer, 30)
        in_transaction = []
        for name in TRANSACTIONAL_IDS:
            transactional = clients.enter_context(Producer(bootstrap, transactional_id=name, **sending))
            # The first transaction opens the coordinator's connections for markers.
            with transactional.transaction():
                send(transactional, "txn", range(3), name)
            transactional.begin_transaction()
            send(transactional, "txn", range(3, 6), name)
            transactional.flush()
            in_transaction.append(transactional)
        wait_in_sync(admin, "__consumer_offsets")
        wait_in_sync(admin, "__transaction_state", 2)
        group = admin.describe_groups(["readers"])["readers"]
        assert not isinstance(group, KafkaError)

        patient_cluster.nodes[group.coordinator].pause()
        send(producer, "plain", range(30, 300))
        with ThreadPoolExecutor(len(in_transaction)) as pool:
            list(pool.map(Producer.commit_transaction, in_transaction))
        records += receive(consumer, 270)
        consumer.commit()

        for partition in range(PARTITIONS):
            values = [int(record.value) for record in records if record.partition == partition]
            assert values == list(range(partition, 300, PARTITIONS))
        assert sum(offset.offset for offset in admin.group_offsets("readers").values()) == 300
    committed = [f"{name}{number}".encode() for name in TRANSACTIONAL_IDS for number in range(6)]
    assert sorted(read_all(bootstrap, "txn", len(committed))) == committed
