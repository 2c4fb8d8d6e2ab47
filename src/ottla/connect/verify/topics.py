"""Reads topics up to given offsets, without a consumer group."""

from collections.abc import Generator, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from heapq import merge
from itertools import chain
from operator import attrgetter
from typing import Any, Final, Literal

from ottla.client import ConsumerRecord, KafkaError, KafkaTimeoutError, RecordBatch, TopicPartition
from ottla.client._internal import applicable
from ottla.client.sync import Admin, Consumer
from ottla.connect.verify.control import CannotTell, Control

Offsets = dict[TopicPartition, int]

_WINDOW_BYTES: Final = 2 * 1024 * 1024
"""What a merge holds of each partition."""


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

    def read(self, starts: Offsets, ends: Offsets) -> Generator[RecordBatch]:
        """Yield the batches between two offsets of each partition. Raises ``CannotTell`` and ``KafkaError``."""
        ranges = {
            partition: range(starts[partition], end) for partition, end in ends.items() if starts[partition] < end
        }
        try:
            yield from self._consumer.read_ranges(ranges, stall_seconds=self._control.request.timeout_seconds)
        except KafkaTimeoutError as error:
            raise CannotTell(f"a topic cannot be read to its end: {error.message}") from error

    def read_by_time(self, starts: Offsets, ends: Offsets) -> "Iterator[ConsumerRecord[Any, Any]]":
        """Yield the records between two offsets of each partition, merged by their timestamps.

        In that order a sink that keeps up has got the records of a key that is in several partitions.
        """

        def records(partition: TopicPartition) -> "Iterator[ConsumerRecord[Any, Any]]":
            start = starts[partition]
            while window := self._window(partition, range(start, ends[partition])):
                start = window[-1].next_offset
                yield from chain.from_iterable(window)

        return merge(
            *map(records, [partition for partition in ends if starts[partition] < ends[partition]]),
            key=attrgetter("timestamp"),
        )

    def _window(self, partition: TopicPartition, offsets: range) -> list[RecordBatch]:
        """Return the first batches of a range. The consumer is then free for another partition."""
        window = []
        size_bytes = 0
        with closing(self.read({partition: offsets.start}, {partition: offsets.stop})) as batches:
            for batch in batches:
                window.append(batch)
                size_bytes += len(batch.values.data)
                if size_bytes >= _WINDOW_BYTES:
                    break
        return window

    def _offsets(self, partitions: Iterable[TopicPartition], which: Literal["earliest", "latest"]) -> Offsets:
        offsets = {}
        for partition, listed in self.admin.list_offsets(dict.fromkeys(partitions, which)).items():
            if isinstance(listed, KafkaError):
                raise listed
            offsets[partition] = listed.offset
        return offsets


@contextmanager
def open_topics(settings: Mapping[str, Any], control: Control) -> Iterator[Topics]:
    """Connect with the settings of a consumer."""
    own = {key: value for key, value in settings.items() if not key.startswith("group.")}
    with (
        Admin.from_config(applicable(own, "admin")) as admin,
        Consumer.from_config({"isolation.level": "read_committed", **own}, dialect="java") as consumer,
    ):
        yield Topics(admin, consumer, control)
