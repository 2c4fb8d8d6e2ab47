"""The fixture's broker under freezegun and time-machine. librdkafka has the real clock, Python clients the test's."""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from functools import partial

import confluent_kafka
import freezegun
import pytest
import time_machine

from ottla.client.sync import Admin, Consumer, Producer
from ottla.testing import KafkaBroker

Freeze = Callable[[datetime], AbstractContextManager[object]]
PAST, FUTURE = datetime(2001, 1, 1, tzinfo=UTC), datetime(2101, 1, 1, tzinfo=UTC)

pytestmark = [
    pytest.mark.timeout(120),
    pytest.mark.parametrize(
        "freeze", [freezegun.freeze_time, partial(time_machine.travel, tick=False)], ids=["freezegun", "time-machine"]
    ),
]


def write_with_librdkafka(kafka: KafkaBroker, topic: str) -> None:
    errors: list[object] = []
    producer = confluent_kafka.Producer(dict(kafka.client_config))
    producer.produce(topic, b"real", on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None]


@pytest.mark.parametrize("moment", [PAST, FUTURE], ids=["past", "future"])
def test_a_group_reads_what_both_kinds_of_clients_wrote(freeze: Freeze, moment: datetime) -> None:
    # The first rebalance ends by a timer, and retention is checked many times meanwhile.
    config = {"group.initial.rebalance.delay.ms": "300", "log.retention.check.interval.ms": "10"}
    began_ms = time.time_ns() // 1_000_000
    with freeze(moment), KafkaBroker(config=config) as kafka:
        topic, other = kafka.topic(), kafka.topic()
        write_with_librdkafka(kafka, topic)
        with Producer(kafka.bootstrap_servers) as producer:
            producer.send(other, b"frozen", timestamp_ms=time.time_ns() // 1_000_000)
        timestamps: dict[bytes | None, int] = {}
        settings = kafka.client_config | {"group.id": "readers", "auto.offset.reset": "earliest"}
        with Consumer.from_config(settings, topics=[topic, other], dialect="java") as consumer:
            while len(timestamps) < 2:
                timestamps |= {record.value: record.timestamp for record in consumer.get_many(seconds=0.1)}
    assert timestamps[b"frozen"] == moment.timestamp() * 1000
    assert timestamps[b"real"] >= began_ms


def test_a_jump_of_the_tests_clock_expires_nothing(freeze: Freeze) -> None:
    with KafkaBroker(config={"log.retention.check.interval.ms": "10"}) as kafka:
        kept, expiring = (kafka.topic(config={"retention.ms": text}) for text in ("86400000", "1"))
        write_with_librdkafka(kafka, kept)
        with freeze(FUTURE), Admin(kafka.bootstrap_servers) as admin:
            write_with_librdkafka(kafka, expiring)
            described = {topic.name: topic for topic in admin.describe_topics([kept, expiring])}
            while admin.offsets(described[expiring]) != {0: (1, 1)}:
                time.sleep(0.01)
            assert admin.offsets(described[kept]) == {0: (0, 1)}


def test_the_certificates_are_valid_by_the_real_clock(freeze: Freeze) -> None:
    with freeze(PAST), KafkaBroker(security_protocol="SASL_SSL") as kafka:
        write_with_librdkafka(kafka, kafka.topic())
