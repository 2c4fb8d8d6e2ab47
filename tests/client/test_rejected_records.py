"""Records that any broker rejects, and conditions where they would not be checked."""

from collections.abc import Callable
from typing import Any

import pytest

from harness.memory_registry import MemoryRegistry
from ottla.client import (
    EXPECTED_OFFSET,
    BatchRejectedError,
    Delivery,
    InvalidRecordError,
    Producer,
    ProducerRecord,
    UnknownTopicError,
    UnsupportedError,
    sync,
)
from ottla.formats import AvroSerializer

NEW = {EXPECTED_OFFSET: b"-1"}


async def send_counted(producer: Producer, topic: str) -> Delivery:
    delivery = Delivery()
    await producer.send_counted(topic, b"v", key=b"k", headers=NEW, delivery=delivery)
    return delivery


WAYS: list[Callable[[Producer, str], Any]] = [
    lambda producer, topic: producer.send_soon(topic, b"v", key=b"k", headers=NEW),
    lambda producer, topic: producer.send_soon(topic, b"v", key=b"k", headers=[("a", None), *NEW.items()], partition=0),
    lambda producer, topic: producer.send_many(topic, [ProducerRecord(topic, b"v", b"k", headers=NEW)]),
    lambda producer, topic: producer.send_columns(topic, [b"k"], [b"v"], [1], headers=NEW),
    lambda producer, topic: producer.send_columns(topic, [b"k"], [b"v"], [1], record_headers=[NEW]),
    send_counted,
]


@pytest.mark.parametrize("with_schema", [False, True])
def test_no_way_of_sending_writes_a_condition_unchecked_or_creates_its_topic(
    run: Callable[..., Any], bootstrap: str, make_topic: Callable[..., str], with_schema: bool
) -> None:
    topic = make_topic()
    serializer = AvroSerializer(MemoryRegistry(), '"bytes"') if with_schema else None

    async def main() -> None:
        async with Producer(bootstrap, value_serializer=serializer) as producer:
            await producer.send(topic, b"first")
            for send in WAYS:
                with pytest.raises(UnsupportedError, match=EXPECTED_OFFSET):
                    await (await send(producer, topic))
                with pytest.raises(UnknownTopicError):
                    await send(producer, f"{topic}-missing")
            assert (await producer.send(topic, b"second")).offset == 1

    run(main())


def test_transactions_stores_and_histories_are_refused_too(
    bootstrap: str, make_topic: Callable[..., str], cluster_kind: str
) -> None:
    topic = make_topic()
    reason = "need Ottla" if cluster_kind == "apache" else "ottla.key.index=true"
    with sync.Producer(bootstrap, transactional_id=topic) as producer:
        with pytest.raises(UnsupportedError, match=reason), producer.transaction():
            producer.send_soon(topic, b"v", key=b"k", headers=NEW)
        with producer.transaction():
            producer.send(topic, b"v")
    with sync.EventStore(bootstrap, topic) as store, sync.Admin(bootstrap) as admin:
        with pytest.raises(UnsupportedError, match=reason):
            store.append("k", [b"v"], expected=-1)
        with pytest.raises(UnsupportedError, match=reason):
            store.load("k")
        with pytest.raises(UnsupportedError, match=reason):
            admin.latest_record(topic, b"k")


@pytest.mark.parametrize("count", [1, 3])
def test_a_condition_that_another_client_has_stored_can_be_forwarded(
    bootstrap: str, make_topic: Callable[..., str], count: int
) -> None:
    source = make_topic()
    target = make_topic()
    foreign = pytest.importorskip("confluent_kafka").Producer({"bootstrap.servers": bootstrap})
    for _ in range(count):
        foreign.produce(source, b"v", b"k", headers=NEW | {"trace": b"1"})
    assert foreign.flush(60) == 0
    del foreign
    renamed = (("ottla.unchecked.expected.offset", b"-1"), ("trace", b"1"))
    with (
        sync.Consumer(bootstrap, topics=[source], auto_offset_reset="earliest") as consumer,
        sync.Producer(bootstrap) as producer,
    ):
        batch = next(consumer.batches())
        assert batch.headers == [record.headers for record in batch] == [renamed] * len(batch)
        assert producer.send(target, b"v", key=b"k", headers=batch[0].headers).offset == 0
        columns = batch.keys.to_list(), batch.values.to_list(), batch.timestamps
        delivery = producer.send_columns(target, *columns, record_headers=batch.headers)
    assert delivery.acknowledged == len(batch)


def test_invalid_records_are_told_from_the_rest_of_their_batch(
    run: Callable[..., Any], bootstrap: str, make_topic: Callable[..., str]
) -> None:
    topic = make_topic(config={"cleanup.policy": "compact"})

    async def main() -> None:
        async with Producer(bootstrap, linger_ms=60_000) as producer:
            valid = await producer.send_soon(topic, b"0", key=b"k")
            invalid = await producer.send_soon(topic, b"1")
            all_valid = await producer.send_many(topic, [(b"k", b"2")])
            mixed = await producer.send_many(topic, [(b"k", b"3"), (None, b"4")])
            await producer.flush()
            errors = [valid.exception(), invalid.exception(), all_valid.error, mixed.error]
            assert list(map(type, errors)) == [BatchRejectedError, InvalidRecordError] * 2
            with pytest.raises(BatchRejectedError, match=r"another record.*without key") as failure:
                await valid
            assert [record.value for record in failure.value.rejected] == [b"1", b"4"]
            again = await producer.send_soon(topic, b"0", key=b"k")
        assert again.result().offset == 0

    run(main())
