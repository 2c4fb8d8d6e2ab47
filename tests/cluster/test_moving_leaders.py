"""librdkafka's idempotent producer writes each record once, and in order, while leaders are moved away."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from harness.processes import wait_until
from harness.several import SECONDS, OttlaCluster, read_all
from ottla.client.sync import Admin
from ottla.model import TopicPartition

TOPICS = ("orders", "payments", "refunds")
PARTITIONS = 12
ROUNDS = 60


def write(bootstrap: str, topic: str, stop: threading.Event) -> int:
    """Write consecutive numbers to the partitions in turn, and return their count."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    count = 0
    while not stop.wait(0.002):
        producer.produce(topic, str(count), partition=count % PARTITIONS)
        producer.poll(0)
        count += 1
    assert producer.flush(SECONDS) == 0
    return count


def move_leaders(admin: Admin, shift: int) -> None:
    places = [TopicPartition(topic, number) for topic in TOPICS for number in range(PARTITIONS)]
    replicas = {place: [(place.partition + shift + index) % 3 + 1 for index in range(2)] for place in places}
    assert not any(admin.alter_reassignments(replicas).values())
    wait_until(lambda: not admin.list_reassignments(), seconds=SECONDS, what="the end of the reassignments")


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_no_record_is_repeated(three: OttlaCluster) -> None:
    stop = threading.Event()
    with Admin(three.bootstrap) as admin, ThreadPoolExecutor(len(TOPICS)) as pool:
        for topic in TOPICS:
            admin.create_topic(topic, partitions=PARTITIONS)
        counts = {topic: pool.submit(write, three.bootstrap, topic, stop) for topic in TOPICS}
        try:
            for shift in range(ROUNDS):
                time.sleep(1)  # The producers find the leaders, and have requests in flight again.
                move_leaders(admin, shift)
        finally:
            stop.set()
    for topic, count in counts.items():
        numbers = list(map(int, read_all(three.bootstrap, topic, count.result())))
        assert len(numbers) == count.result()
        for partition in range(PARTITIONS):
            found = [number for number in numbers if number % PARTITIONS == partition]
            assert found == list(range(partition, count.result(), PARTITIONS))
