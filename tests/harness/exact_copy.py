"""A load that shows every lost, repeated or invented record: numbers are written to one topic and copied to another
exactly once, with transactions and a consumer group, while the test changes the cluster below it.

It runs on confluent-kafka, in two threads.
"""

from __future__ import annotations

import threading
import time
from functools import partial
from typing import Any, Self

from harness.processes import wait_until

SOURCE, COPY, GROUP = "orders", "copies", "copiers"
PAUSE_SECONDS = 0.005
BATCH = 100


class ExactCopy:
    """A context manager. ``written`` numbers are acknowledged, ``copied`` ones are in committed transactions.

    ``longest_pause`` is the longest time in seconds between two commits.
    """

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.written = 0
        self.copied = 0
        self.transactions = 0
        self.longest_pause = 0.0
        self.failures: list[str] = []
        self._acknowledged: dict[tuple[int, int], int] = {}
        self._committed_at: float | None = None
        self._sent = 0
        self._is_writing = self._is_copying = True
        parts = (self._write, self._copy)
        self._threads = [threading.Thread(target=self._run, args=(part,), daemon=True) for part in parts]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_failure: object) -> None:
        self._is_writing = self._is_copying = False
        for thread in self._threads:
            thread.join(60)
            assert not thread.is_alive(), "a call of librdkafka does not return"

    def wait_progress(self, numbers: int = 200, *, seconds: float = 60.0) -> None:
        """Wait until that many more numbers are copied. So the cluster serves now, whatever the test did to it."""
        target = self.copied + numbers
        wait_until(lambda: self.copied >= target or bool(self.failures), seconds=seconds, what=f"{numbers} more copies")
        assert not self.failures, self.failures

    def finish(self, *, seconds: float = 60.0) -> None:
        """Write no more, wait for the last copies, and compare both topics with what was written."""
        self._is_writing = False
        self._threads[0].join()
        wait_until(lambda: self.copied >= self.written or bool(self.failures), seconds=seconds, what="the last copies")
        self._is_copying = False
        self._threads[1].join()
        assert not self.failures, self.failures
        assert self.written == self._sent > 0
        assert self._read(SOURCE) == self._acknowledged, "every number is at the offset of its acknowledgement"
        assert sorted(self._read(COPY).values()) == list(range(self.written)), "every number was copied once"

    def _run(self, part: Any) -> None:
        try:
            part()
        except Exception as failure:  # the test reports it
            self.failures.append(f"{part.__name__}: {failure!r}")

    def _write(self) -> None:
        from confluent_kafka import Producer

        # Pipelined batches can be written twice when Apache Kafka takes over a partition (librdkafka issue 4953).
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "max.in.flight": 1})
        while self._is_writing:
            producer.produce(SOURCE, str(self._sent), on_delivery=self._delivered)
            self._sent += 1
            producer.poll(PAUSE_SECONDS)
        left = producer.flush(60)
        assert left == 0, f"{left} numbers were not acknowledged"

    def _delivered(self, error: Any, message: Any) -> None:
        assert error is None, error
        self._acknowledged[message.partition(), message.offset()] = int(message.value())
        self.written += 1

    def _copy(self) -> None:
        from confluent_kafka import Consumer, KafkaException, Producer

        shared = {"bootstrap.servers": self.bootstrap}
        isolation = {"isolation.level": "read_committed", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer({**shared, **isolation, "group.id": GROUP, "session.timeout.ms": 6000})
        producer = Producer({**shared, "transactional.id": GROUP, "transaction.timeout.ms": 30_000})
        _until_done(producer.init_transactions)
        consumer.subscribe([SOURCE])
        while self._is_copying:
            messages = [message for message in consumer.consume(BATCH, 0.2) if not message.error()]
            if not messages:
                continue
            try:
                producer.begin_transaction()
                for message in messages:
                    producer.produce(COPY, message.value())
                positions = consumer.position(consumer.assignment())
                group = consumer.consumer_group_metadata()
                _until_done(partial(producer.send_offsets_to_transaction, positions, group))
                _until_done(producer.commit_transaction)
                self._record_commit(len(messages))
            except KafkaException as failure:
                if not failure.args[0].txn_requires_abort():
                    raise
                _until_done(producer.abort_transaction)
                for partition in consumer.committed(consumer.assignment(), 30):
                    partition.offset = max(partition.offset, 0)
                    consumer.seek(partition)
        consumer.close()

    def _record_commit(self, numbers: int) -> None:
        now = time.monotonic()
        self.longest_pause = max(self.longest_pause, now - (self._committed_at or now))
        self._committed_at = now
        self.transactions += 1
        self.copied += numbers

    def _read(self, topic: str) -> dict[tuple[int, int], int]:
        """Return the committed numbers by partition and offset."""
        from confluent_kafka import Consumer, TopicPartition

        consumer = Consumer(
            {"bootstrap.servers": self.bootstrap, "group.id": "check", "isolation.level": "read_committed"}
        )
        numbers: dict[tuple[int, int], int] = {}
        for partition in consumer.list_topics(topic, 30).topics[topic].partitions:
            end = consumer.get_watermark_offsets(TopicPartition(topic, partition), 30)[1]
            consumer.assign([TopicPartition(topic, partition, 0)])
            deadline = time.monotonic() + 30
            while consumer.position([TopicPartition(topic, partition)])[0].offset < end:
                assert time.monotonic() < deadline, f"{topic}-{partition} cannot be read to its end"
                messages = [message for message in consumer.consume(1000, 0.2) if not message.error()]
                numbers |= {(partition, message.offset()): int(message.value()) for message in messages}
        consumer.close()
        return numbers


def _until_done(action: Any) -> None:
    """Repeat a step of a transaction while its failure says that it may be repeated."""
    from confluent_kafka import KafkaException

    deadline = time.monotonic() + 60
    while True:
        try:
            action(30)
            return
        except KafkaException as failure:
            if not failure.args[0].retriable() or time.monotonic() > deadline:
                raise
