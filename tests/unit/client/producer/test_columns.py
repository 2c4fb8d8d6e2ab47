"""Columns of records are sent as the records one by one would be.
Covers: client/_producer/producer (``send_columns``)."""

import asyncio
from random import Random
from typing import Any

import pytest

from ottla.client import Consumer, Producer, ProducerRecord
from ottla.testing import KafkaBroker

Rows = list[tuple[int, int, bytes | None, bytes | None]]


async def read(bootstrap: str, topic: str, count: int) -> Rows:
    """Return partition, timestamp, key and value of each record, sorted."""
    rows: Rows = []
    async with Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest") as consumer:
        while len(rows) < count:
            records = await consumer.get_many(count, 1.0)
            rows += [(one.partition, one.timestamp, one.key, one.value) for one in records]
    return sorted(rows, key=repr)


def test_columns_arrive_like_single_records(kafka: KafkaBroker) -> None:
    together, single = kafka.topic(partitions=3), kafka.topic(partitions=3)
    keys = [b"key %d" % (number % 50) for number in range(5_000)]
    values = [None if number % 7 == 0 else b"%d" % number for number in range(5_000)]
    times = [1_700_000_000_000 + number // 3 - number % 2 for number in range(5_000)]

    async def main() -> None:
        async with Producer(kafka.bootstrap_servers) as producer:
            assert await (await producer.send_columns(together, keys, values, times)) == 5_000
            for key, value, time in zip(keys, values, times, strict=True):
                await producer.send_soon(single, value, key=key, timestamp_ms=time)
            await producer.flush()
        rows = await read(kafka.bootstrap_servers, together, 5_000)
        assert rows == await read(kafka.bootstrap_servers, single, 5_000)

    asyncio.run(main())


def test_columns_without_keys_go_to_the_partition_asked_for(kafka: KafkaBroker) -> None:
    topic = kafka.topic(partitions=3)

    async def main() -> None:
        async with Producer(kafka.bootstrap_servers) as producer:
            await producer.send_columns(topic, None, [b"a", b"b"], [1, 2], partition=2)
            await producer.flush()
        assert await read(kafka.bootstrap_servers, topic, 2) == [(2, 1, None, b"a"), (2, 2, None, b"b")]

    asyncio.run(main())


@pytest.mark.parametrize("options", [{}, {"batch_size": 300}])
def test_each_record_keeps_its_own_headers(kafka: KafkaBroker, options: dict[str, int]) -> None:
    topic, random = kafka.topic(partitions=3), Random(7)
    choices = [(), (), (("a", b"1"),), (("a", b"2"), ("b", None)), (("large", b"x" * 5_000),)]
    headers = [own for _ in range(600) for own in [random.choice(choices)] * random.choice((1, 1, 12))]
    keys = [b"%d" % number for number in range(len(headers))]

    async def main() -> None:
        async with Producer(kafka.bootstrap_servers, **options) as producer:
            await (await producer.send_columns(topic, keys, keys, [5] * len(keys), record_headers=headers))
            with pytest.raises(TypeError, match="header"):
                await producer.send_columns(topic, None, [b"v"], [5], record_headers=[[("a", "text")]])
            with pytest.raises(ValueError, match="record_headers"):
                await producer.send_columns(topic, None, [b"v"], [5], record_headers=[])
        found = {}
        async with Consumer(kafka.bootstrap_servers, topics=[topic], auto_offset_reset="earliest") as consumer:
            while len(found) < len(keys):
                for batch in await consumer.poll(1.0):
                    assert batch.headers == [tuple(record.headers) for record in batch.records]
                    assert batch.tail(1).headers == batch.headers[1:]
                    assert batch.before(batch.offsets[-1]).headers == batch.headers[:-1]
                    found |= dict(zip(batch.keys, batch.headers, strict=True))
        assert found == dict(zip(keys, headers, strict=True))

    asyncio.run(main())


def test_headers_belong_to_the_records_of_one_call(kafka: KafkaBroker) -> None:
    topic = kafka.topic(partitions=1)
    calls: list[dict[str, bytes | None]] = [{"large": b"x" * 20_000}, {}, {"a": b"1", "b": None}, {"a": b"2"}]

    async def main() -> None:
        async with Producer(kafka.bootstrap_servers, linger_ms=1000) as producer:
            for headers in calls:
                await producer.send_columns(topic, None, [b"v"] * 100, [5] * 100, headers=headers)
            with pytest.raises(TypeError, match="header"):
                await producer.send_columns(topic, None, [b"v"], [5], headers=[("a", "text")])  # type: ignore[list-item]
        found: list[dict[str, bytes | None]] = []
        async with Consumer(kafka.bootstrap_servers, topics=[topic], auto_offset_reset="earliest") as consumer:
            while len(found) < 400:
                found += [dict(record.headers) for record in await consumer.get_many(400, 1.0)]
        assert found == [headers for headers in calls for _ in range(100)]

    asyncio.run(main())


def test_interceptors_see_each_record_of_columns(kafka: KafkaBroker) -> None:
    topic = kafka.topic(partitions=1)

    class Marks:
        def on_send(self, record: ProducerRecord) -> ProducerRecord:
            return ProducerRecord(topic, record.value + b"!", record.key, record.partition, (), record.timestamp_ms)

        def on_acknowledgement(self, *_: Any) -> None:
            return

    async def main() -> None:
        async with Producer(kafka.bootstrap_servers, interceptors=[Marks()]) as producer:
            await (await producer.send_columns(topic, [b"k"], [b"a"], [5]))
        assert await read(kafka.bootstrap_servers, topic, 1) == [(0, 5, b"k", b"a!")]

    asyncio.run(main())


def test_columns_of_different_lengths_are_refused(kafka: KafkaBroker) -> None:
    async def main() -> None:
        async with Producer(kafka.bootstrap_servers) as producer:
            for columns in (([b"k"], [b"a", b"b"], [1, 2]), (None, [b"a"], [1, 2])):
                with pytest.raises(ValueError, match="differ in length"):
                    await producer.send_columns("any", *columns)

    asyncio.run(main())
