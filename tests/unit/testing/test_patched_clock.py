"""The broker of a test keeps the machine's time while the test replaces Python's. Covers: testing/real_clock."""

import time
from unittest.mock import patch

from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.testing import KafkaBroker

YEAR_MS = 365 * 86_400_000


def test_records_of_both_clocks_are_accepted_and_the_broker_stamps_the_real_time() -> None:
    real_ms = time.time_ns() // 1_000_000
    with (
        patch("time.time_ns", lambda: (real_ms - YEAR_MS) * 1_000_000),
        KafkaBroker() as kafka,
        Producer(kafka.bootstrap_servers) as producer,
        Admin(kafka.bootstrap_servers) as admin,
    ):
        topic = kafka.topic()
        for timestamp_ms in (real_ms - YEAR_MS, real_ms, real_ms + YEAR_MS):
            producer.send(topic, b"", timestamp_ms=timestamp_ms)
        stamped = kafka.topic(config={"message.timestamp.type": "LogAppendTime"})
        producer.send(stamped, b"")
        producer.flush()
        partitions = [TopicPartition(topic, 0), TopicPartition(stamped, 0)]
        newest = admin.list_offsets(dict.fromkeys(partitions, real_ms))
    assert [newest[partition].offset for partition in partitions] == [1, 0]
