"""Reads topics up to given offsets, without a consumer group."""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from heapq import merge
from operator import attrgetter
from typing import Any, Final, Literal

from ottla.client import ConsumerRecord, KafkaError, RecordBatch, TopicPartition
from ottla.client._internal import applicable
from ottla.client.sync import Admin, Consumer
from ottla.connect.verify.control import CannotTell, Control

Offsets = dict[TopicPartition, int]
Slice = tuple[RecordBatch, int]
"""A batch, and the number of its records that are before the end."""

_POLL_SECONDS: Final = 0.05
_FETCH_WAIT_MS: Final = 10
"""A fetch at the end of a partition would delay the next one."""


class Topics:
    """The topics of one cluster."""

    def __init__(self, admin: Admin, consumer: "Consumer[Any, Any]", control: Control) -> None:
        self.admin = admin
        self._consumer = consumer
        self._control = control

    def partitions(self, names: Iterable[str] | None = None) -> list[TopicPartition]:
        """Return the partitions of these topics, or of all that the user may describe. Raises ``KafkaError``."""
        topics = self.admin.list_topics() if names is None else self.admin.find_topics(sorted(names)).values()
        return [TopicPartition(topic.name, number) for topic in topics for number in topic.partitions]

    def starts(self, partitions: Iterable[TopicPartition]) -> Offsets:
        return self._offsets(partitions, "earliest")

    def high_watermarks(self, partitions: Iterable[TopicPartition]) -> Offsets:
        """Return the offsets after all records, also those whose transaction is still open or has no marker yet."""
        return self._offsets(partitions, "latest")

    def readable_ends(self, partitions: Iterable[TopicPartition]) -> Offsets:
        """Return the offsets up to which the consumer can read now."""
        return self._consumer.end_offsets(partitions)

    def read(self, starts: Offsets, ends: Offsets) -> Iterator[Slice]:
        """Yield the batches between two offsets of each partition."""
        reading = _Reading(self._consumer, starts, ends, self._control.request.timeout_seconds)
        while reading.remaining:
            yield from reading.poll()

    def read_by_time(self, starts: Offsets, ends: Offsets) -> "Iterator[ConsumerRecord[Any, Any]]":
        """Yield the records between two offsets of each partition, merged by their timestamps.

        In that order a sink that keeps up has got the records of a key that is in several partitions.
        """
        reading = _Reading(self._consumer, starts, ends, self._control.request.timeout_seconds)
        fetched: dict[TopicPartition, deque[Slice]] = {partition: deque() for partition in reading.remaining}

        def records(partition: TopicPartition) -> "Iterator[ConsumerRecord[Any, Any]]":
            queue = fetched[partition]
            while queue or partition in reading.remaining:
                if queue:
                    batch, count = queue.popleft()
                    yield from batch.records[:count]
                    continue
                reading.restrict_to({other for other in reading.remaining if not fetched[other]})
                for batch, count in reading.poll():
                    fetched[TopicPartition(batch.topic, batch.partition)].append((batch, count))

        return merge(*map(records, fetched), key=attrgetter("timestamp"))

    def _offsets(self, partitions: Iterable[TopicPartition], which: Literal["earliest", "latest"]) -> Offsets:
        offsets = {}
        for partition, listed in self.admin.list_offsets(dict.fromkeys(partitions, which)).items():
            if isinstance(listed, KafkaError):
                raise listed
            offsets[partition] = listed.offset
        return offsets


class _Reading:
    """A consumer on its way from some offsets to others. It gives up after ``seconds`` without a record."""

    def __init__(self, consumer: "Consumer[Any, Any]", starts: Offsets, ends: Offsets, seconds: float) -> None:
        self.remaining = {partition: end for partition, end in ends.items() if starts[partition] < end}
        self._consumer = consumer
        self._seconds = seconds
        self._idle_seconds = 0.0
        consumer.assign({})  # That also forgets which partitions were paused.
        consumer.assign({partition: starts[partition] for partition in self.remaining})

    def restrict_to(self, partitions: set[TopicPartition]) -> None:
        """Fetch only some of the remaining partitions for now."""
        paused = self._consumer.paused()
        if resumed := partitions & paused:
            self._consumer.resume(*resumed)
        if others := self.remaining.keys() - partitions - paused:
            self._consumer.pause(*others)

    def poll(self) -> list[Slice]:
        """Return the next batches, if any. Raises ``CannotTell``."""
        consumer = self._consumer
        slices = []
        for batch in consumer.poll(_POLL_SECONDS):
            end = self.remaining.get(TopicPartition(batch.topic, batch.partition), 0)
            if count := bisect_left(batch.offsets, end):
                slices.append((batch, count))
        for partition, end in list(self.remaining.items()):
            if consumer.position(partition) >= end:
                consumer.pause(partition)
                del self.remaining[partition]
        self._idle_seconds = 0.0 if slices else self._idle_seconds + _POLL_SECONDS
        if self.remaining and self._idle_seconds > self._seconds:
            stuck = min(self.remaining.keys() - consumer.paused() or self.remaining)
            raise CannotTell(
                f"partition {stuck.partition} of {stuck.topic} cannot be read up to offset {self.remaining[stuck]}: "
                f"it is offline, or a transaction has been open for {self._seconds} s"
            )
        return slices


@contextmanager
def open_topics(settings: Mapping[str, Any], control: Control) -> Iterator[Topics]:
    """Connect with the settings of a consumer."""
    own = {key: value for key, value in settings.items() if not key.startswith("group.")}
    # If retention overtakes the reader, that must be an error and not a silent gap.
    reading = {
        "isolation.level": "read_committed",
        **own,
        "auto.offset.reset": "none",
        "fetch.max.wait.ms": _FETCH_WAIT_MS,
    }
    with (
        Admin.from_config(applicable(own, "admin")) as admin,
        Consumer.from_config(reading, dialect="java") as consumer,
    ):
        yield Topics(admin, consumer, control)
