"""The blocking clients: from threads, beside a running loop, with everything the asynchronous ones do."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from itertools import islice
from typing import Any

import pytest

from ottla.client import (
    ConfigResource,
    FencedError,
    KafkaError,
    RebalanceListener,
    RecordTooLargeError,
    TopicPartition,
)
from ottla.client.sync import Admin, Consumer, Producer

Run = Callable[[Awaitable[Any]], Any]


def read_all(bootstrap: str, topic: str, count: int) -> list[bytes | None]:
    values: list[bytes | None] = []
    with Consumer(
        bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level="read_committed"
    ) as consumer:
        for record in consumer:
            values.append(record.value)
            if len(values) == count:
                break
    return values


def test_the_smallest_program(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    with Producer(bootstrap) as producer:
        metadata = producer.send(topic, key=b"42", value=b"...")
        assert (metadata.topic, metadata.offset) == (topic, 0)
        futures = [producer.send_soon(topic, b"%d" % number) for number in range(500)]
        assert [future.result(30).offset for future in futures] == list(range(1, 501))
        assert producer.send_many(topic, [b"many"] * 1000) == 1000
        producer.flush()
        with pytest.raises(RecordTooLargeError):
            producer.send(topic, b"x" * 2_000_000)
    assert read_all(bootstrap, topic, 1501) == [b"...", *(b"%d" % number for number in range(500)), *[b"many"] * 1000]
    with pytest.raises(RuntimeError, match="closed"):
        producer.send(topic, b"late")
    assert not any(thread.name == "ottla producer" for thread in threading.enumerate())


def test_a_client_may_be_closed_inside_its_block(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    with Producer(bootstrap) as producer:
        producer.send_soon(topic, b"last")
        producer.close()
    with Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest") as consumer:
        assert next(iter(consumer)).value == b"last"
        consumer.close()


def test_many_threads(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic(partitions=3)
    failures: list[BaseException] = []
    with Producer(bootstrap) as producer:

        def work(name: int) -> None:
            try:
                for number in range(200):
                    producer.send_soon(topic, b"%d" % number, key=b"%d" % name)
                assert producer.send(topic, b"last", key=b"%d" % name).offset >= 0
            except BaseException as failure:
                failures.append(failure)

        threads = [threading.Thread(target=work, args=(name,)) for name in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert failures == []
    assert len(read_all(bootstrap, topic, 8 * 201)) == 8 * 201


def test_inside_a_running_loop(bootstrap: str, make_topic: Callable[..., str], run: Run) -> None:
    topic = make_topic()

    async def notebook() -> None:
        # A cell of a notebook is not asynchronous, but a loop runs around it.
        asyncio.get_running_loop()
        with Producer(bootstrap) as producer, Admin(bootstrap) as admin:
            producer.send(topic, b"x")
            assert topic in [one.name for one in admin.list_topics()]
            values = admin.describe_configs([ConfigResource("topic", topic)], names=["retention.ms"])
            assert not isinstance(values[ConfigResource("topic", topic)], KafkaError)

    run(notebook())


def test_callbacks_must_not_call_the_client(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    producer = Producer(bootstrap, value_serializer=lambda value: producer.flush() or value)
    with producer, pytest.raises(RuntimeError, match="calls back"):
        producer.send(topic, b"x")


def test_transactions(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    with Producer.from_config({"bootstrap.servers": bootstrap, "transactional.id": topic}) as older:
        with older.transaction():
            older.send_soon(topic, b"kept")
        older.begin_transaction()
        older.send_soon(topic, b"lost")
        older.abort_transaction()
        with Producer(bootstrap, transactional_id=topic) as younger:
            with younger.transaction():
                younger.send(topic, b"more")
            with pytest.raises(FencedError), older.transaction():
                older.send(topic, b"fenced")
    assert read_all(bootstrap, topic, 2) == [b"kept", b"more"]


def test_a_second_loop_continues_with_the_next_record_and_commits_the_finished_ones(
    bootstrap: str, make_topic: Callable[..., str], unique: Callable[[str], str]
) -> None:
    topic, group = make_topic(), unique("group")
    partition = TopicPartition(topic, 0)
    with Producer(bootstrap) as producer:
        producer.send_many(topic, [b"%d" % number for number in range(100)])
    with Consumer(bootstrap, group=group, topics=[topic], auto_offset_reset="earliest") as consumer:
        offsets = [record.offset for record in islice(consumer, 3)]
        assert consumer.position(partition) == 3
        consumer.commit()
        assert consumer.committed([partition])[partition].offset == 3
        offsets += [record.offset for record in islice(consumer, 3)]
        consumer.seek({partition: 5})
        offsets += [record.offset for record in islice(consumer, 3)]
    assert offsets == [0, 1, 2, 3, 4, 5, 5, 6, 7]
    with Consumer(bootstrap, group=group) as reader:
        assert reader.committed([partition])[partition].offset == 8


def test_a_seek_takes_effect_before_the_next_record(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    with Producer(bootstrap) as producer:
        producer.send_many(topic, [b"x"] * 10)
    offsets: list[int] = []
    with Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest") as consumer:
        for record in consumer:
            offsets.append(record.offset)
            if offsets.count(3) == 1 and record.offset == 3:
                consumer.seek({TopicPartition(topic, 0): 3})
            if record.offset == 9:
                break
    assert offsets == [0, 1, 2, 3, 3, 4, 5, 6, 7, 8, 9]


class Committing(RebalanceListener):
    """Commits the offsets of revoked partitions, in the thread of the program."""

    def __init__(self) -> None:
        self.consumer: Consumer
        self.threads: list[threading.Thread] = []

    def on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        self.threads.append(threading.current_thread())

    def on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        self.threads.append(threading.current_thread())
        self.consumer.commit()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_listener_may_commit(
    bootstrap: str, make_topic: Callable[..., str], unique: Callable[[str], str], protocol: Any
) -> None:
    topic, listener = make_topic(partitions=2), Committing()
    with Producer(bootstrap) as producer:
        producer.send_many(topic, [b"x"] * 100)
    options: Any = {
        "group": unique("group"),
        "topics": [topic],
        "auto_offset_reset": "earliest",
        "group_protocol": protocol,
        "enable_auto_commit": False,
        "heartbeat_interval_ms": 100,
    }
    listener.consumer = first = Consumer(bootstrap, listener=listener, **options)
    with first:
        assert len(list(islice(first, 100))) == 100
        with Consumer(bootstrap, **options) as second:
            deadline = time.monotonic() + 60
            while not second.assignment() and time.monotonic() < deadline:
                assert first.get_many(seconds=0.1) == []
            assert second.assignment()
            assert second.get_many(seconds=0.5) == []
    assert set(listener.threads) == {threading.current_thread()}


def test_only_stored_offsets_are_committed(
    bootstrap: str, make_topic: Callable[..., str], unique: Callable[[str], str]
) -> None:
    topic, group = make_topic(), unique("group")
    partition = TopicPartition(topic, 0)
    with Producer(bootstrap) as producer:
        producer.send_many(topic, [b"x"] * 10)
    options: Any = {"group": group, "topics": [topic], "auto_offset_reset": "earliest"}
    with Consumer(bootstrap, enable_auto_offset_store=False, auto_commit_interval_ms=10, **options) as consumer:
        assert len(consumer.get_many(5, 30.0)) == 5
        consumer.commit()
        assert consumer.get_many(1, 0.1)
        assert consumer.committed([partition]) == {partition: None}
        consumer.store_offsets({partition: 2})
        consumer.commit()
        assert consumer.committed([partition])[partition].offset == 2
        consumer.store_offsets({partition: 4})
        with pytest.raises(ValueError, match="not assigned"):
            consumer.store_offsets({TopicPartition(topic, 7): 1})
    with Consumer(bootstrap, **options) as consumer:
        assert consumer.get_many(1, 30.0)[0].offset == 4
        with pytest.raises(RuntimeError, match="enable_auto_offset_store"):
            consumer.store_offsets({partition: 2})


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
def test_a_client_does_not_outlive_a_fork(bootstrap: str, make_topic: Callable[..., str]) -> None:
    topic = make_topic()
    with Producer(bootstrap) as producer, Consumer(bootstrap, topics=[topic]) as consumer, Admin(bootstrap) as admin:
        producer.send(topic, b"x")
        reader, writer = os.pipe()
        child = os.fork()
        if child == 0:
            refused = b""
            for call in (partial(producer.send, topic), consumer.get_many, admin.list_topics):
                try:
                    call()
                except RuntimeError as error:
                    refused += b"." if "create one after the fork" in str(error) else b"?"
            os.write(writer, refused)
            os._exit(0)
        os.waitpid(child, 0)
        assert os.read(reader, 9) == b"..."
        os.close(reader)
        os.close(writer)
        producer.send(topic, b"z")
