"""With their default settings, other producers retry a conditional append that the broker cannot decide yet."""

import pytest
from confluent_kafka import Producer

from harness.clusters import java
from ottla.keys.keyed_log import READ_RECORDS_MAX
from ottla.wire.conditions import EXPECTED_OFFSET_HEADER

ABORTED = READ_RECORDS_MAX + 1
HEADERS = [(EXPECTED_OFFSET_HEADER, b"-1")]
SECONDS = 60


@pytest.fixture(autouse=True)
def aborted_records(cluster, topic):
    """Give the key more aborted records than the first attempt may read."""
    if cluster.kind != "ottla":
        pytest.skip("Apache Kafka has no conditional append")
    with cluster.connect() as connection:
        connection.create_topic(topic, 1, {"ottla.key.index": "true"})
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic})
    producer.list_topics(topic, SECONDS)
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    for _ in range(ABORTED):
        producer.produce(topic, b"", b"key")
    producer.flush(SECONDS)
    producer.abort_transaction(SECONDS)
    # The coordinator admits the next transaction only after the marker is written.
    producer.begin_transaction()
    producer.produce(topic, b"", b"other")
    producer.commit_transaction(SECONDS)


def test_confluent_kafka(cluster, topic):
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(topic, b"value", b"key", headers=HEADERS, on_delivery=lambda error, _: errors.append(error))
    producer.flush(SECONDS)
    assert errors == [None]


# The client leaves sockets of its background threads to the garbage collector.
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning", "ignore::ResourceWarning")
def test_kafka_python(cluster, topic):
    kafka = pytest.importorskip("kafka", reason="kafka-python is not installed (extra `interop`)")
    producer = kafka.KafkaProducer(bootstrap_servers=cluster.bootstrap)
    try:
        assert producer.send(topic, b"value", b"key", HEADERS).get(SECONDS).offset > ABORTED
    finally:
        producer.close()


async def test_aiokafka(cluster, topic):
    aiokafka = pytest.importorskip("aiokafka", reason="aiokafka is not installed (extra `interop`)")
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=cluster.bootstrap) as producer:
        assert (await producer.send_and_wait(topic, b"value", b"key", headers=HEADERS)).offset > ABORTED


@pytest.mark.usefixtures("apache_kafka")
def test_java(cluster, topic):
    arguments = ["--bootstrap-server", cluster.bootstrap, "--topic", topic, "--sync"]
    arguments += ["--reader-property", "parse.key=true", "--reader-property", "parse.headers=true"]
    done = java("org.apache.kafka.tools.ConsoleProducer", *arguments, text=f"{EXPECTED_OFFSET_HEADER}:-1\tkey\tvalue\n")
    assert done.returncode == 0, done.stderr
