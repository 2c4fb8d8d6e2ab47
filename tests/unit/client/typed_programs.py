"""Programs for a type checker in strict mode: never run, checked with the sources (`[tool.mypy]`)."""

from typing import Any, assert_type

from msgspec import Struct

from ottla.client import (
    Admin,
    Append,
    ConfigResource,
    Consumer,
    ConsumerRecord,
    EventStore,
    KafkaError,
    NewEvent,
    NewTopic,
    Plain,
    Producer,
    Tls,
    TopicPartition,
)
from ottla.client.sync import Admin as SyncAdmin
from ottla.client.sync import Consumer as SyncConsumer
from ottla.client.sync import EventStore as SyncEventStore
from ottla.client.sync import Producer as SyncProducer
from ottla.formats import LONG, AvroSerializer, ProtobufSerializer, SchemaDeserializer


class Order(Struct):
    id: int


async def main() -> None:
    async with Producer("localhost:9092", tls=Tls(ca_file="x"), sasl=Plain("a", "b"), transactional_id="x") as producer:
        metadata = await producer.send("orders", key=b"42", value=b"...")
        offset: int = metadata.offset
        receipt = await producer.send_soon("orders", b"x")
        print((await receipt).partition + offset)
        async with producer.transaction():
            await producer.send_many("orders", [b"1", (b"k", b"v")])
            async with Consumer("localhost:9092", group="g", topics=["a"]) as consumer:
                async for record in consumer:
                    value: bytes | None = record.value
                    print(value)
                await producer.send_offsets({TopicPartition("a", 1): 3}, consumer.group_metadata())
    async with Admin("localhost:9092") as admin:
        for name, result in (await admin.create_topics([NewTopic("x")])).items():
            if isinstance(result, KafkaError):
                print(name, result.retriable, result.abortable, result.fatal)
            else:
                print(result.partitions)
        await admin.alter_configs({ConfigResource("topic", "x"): {"retention.ms": None}})


def blocking() -> None:
    with SyncProducer.from_config({"bootstrap.servers": "x"}) as producer:
        n: int = producer.send("t", b"v").offset
        m: int = producer.send_soon("t").result().offset + n
        with producer.transaction() as inner:
            inner.flush()
    with SyncConsumer("x", topics=["t"]) as consumer:
        for record in consumer:
            print(record.offset + m)
    with SyncAdmin("x") as admin:
        admin.list_topics()


async def with_schemas() -> None:
    write = AvroSerializer("http://localhost:8081", Order, subject_name="record", normalize=True)
    async with Producer("localhost:9092", key_serializer=LONG, value_serializer=write) as producer:
        await producer.send("orders", Order(1), key=7)
        await producer.send_many("orders", [Order(1), (7, Order(2))])
    read = SchemaDeserializer("http://localhost:8081", Order)
    with SyncConsumer("x", topics=["t"], key_deserializer=LONG, value_deserializer=read) as consumer:
        print(next(iter(consumer)).value)
    with SyncProducer("x", value_serializer=ProtobufSerializer("http://localhost:8081", message="Order")) as blocking:
        blocking.send("orders", {"id": 1})


def order_of(data: bytes) -> Order:
    return Order(int(data))


def value_of(record: ConsumerRecord) -> Any:
    return record.value


async def with_types() -> None:
    """Records have the types that the deserializers return, and bytes without one."""
    with SyncConsumer("x", topics=["t"], value_deserializer=order_of) as blocking:
        for record in blocking:
            assert_type(record.key, bytes | None)
            assert_type(record.value, Order | None)
            value_of(record)
        held: list[ConsumerRecord] = blocking.get_many()
        value_of(held[0])
    async with Consumer("x", topics=["t"], key_deserializer=LONG, value_deserializer=order_of) as consumer:
        assert_type(await consumer.get_many(), list[ConsumerRecord[Any, Order]])
    async with Consumer("x", topics=["t"]) as plain:
        assert_type(await plain.get_many(), list[ConsumerRecord[bytes, bytes]])


class Cancelled(Struct):
    reason: str


async def event_stores() -> None:
    async with EventStore[Order | Cancelled]("localhost:9092", "orders", Order | Cancelled) as store:
        assert_type((await store.load("k")).events, list[Order | Cancelled])
        await store.append("k", ["text"], expected=-1)  # type: ignore[list-item]
        version = await store.append(
            "k", [NewEvent(event, "id") for event in (await store.load("k")).events], expected=-1
        )
        [moved] = await store.append_many([Append("k", (await store.load("k")).events, expected=version)])
        assert_type(version, int)
        assert_type(await store.append("k", [], expected=(await store.load("k")).version_id), str)
        assert_type((await store.load("k", after=moved)).recorded[0].event, Order | Cancelled)
    with SyncEventStore("localhost:9092", "orders", Order) as blocking:
        assert_type(blocking.load("k").events, list[Order])
