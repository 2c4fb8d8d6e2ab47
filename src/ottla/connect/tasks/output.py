"""Implements ``SourceOutput``, and ``Topics`` for a real cluster. Clients are only opened when a task needs them."""

import time
from collections.abc import Collection, Generator, Iterable, Iterator, Mapping
from contextlib import closing
from itertools import chain, repeat
from typing import Any, Final

from ottla.client import (
    ConfigResource,
    ConsumerRecord,
    ErrorCode,
    KafkaError,
    RecordBatch,
    TopicMetadata,
    TopicPartition,
)
from ottla.client._internal import applicable
from ottla.client.sync import Admin, Consumer
from ottla.connect.api.output import JsonView, StoredRecord, TopicExtent, Topics
from ottla.connect.api.records import SinkRecord, SourceRecord
from ottla.connect.config.client_settings import ConnectorClients
from ottla.connect.tasks.json_view import ConverterView
from ottla.connect.tasks.pipeline import Pipeline
from ottla.formats.framing import Part

_READ_RECORDS: Final = 1000
_TRANSACTION_SECONDS: Final = 0.02
_PREFETCH_BYTES: Final = 8 << 20
_CONSUMER_SETTINGS: Final = {
    "isolation.level": "read_committed",
    "enable.auto.commit": "false",
    "fetch.min.bytes": "1",
}


class TaskOutput:
    """The output of one source task."""

    def __init__(self, pipeline: Pipeline, topics: Topics) -> None:
        self.topics = topics
        self.has_transforms = pipeline.has_transforms
        self.skips_bad_records = pipeline.skips_bad_records
        self.uses_registry = pipeline.uses_registry
        self.written = 0
        """How many records the worker has taken for writing."""
        self.committed = 0
        """How many of them it has committed."""
        self._pipeline = pipeline
        self._is_flushing = False

    def flush(self) -> bool:
        self._is_flushing = self.committed < self.written
        return not self._is_flushing

    def take_flush(self) -> bool:
        """Return True if the last poll has asked for a commit."""
        is_flushing = self._is_flushing
        self._is_flushing = False
        return is_flushing

    def transform(self, record: SourceRecord) -> SourceRecord | None:
        return self._pipeline.transformed(record)

    def destination(self, record: SourceRecord) -> str | None:
        return self._pipeline.destination(record)

    def refusal(self, record: SourceRecord) -> str | None:
        return self._pipeline.refusal(record)

    def decode(self, stored: StoredRecord) -> SinkRecord:
        return self._pipeline.decode(stored)

    def json_view(self, part: Part) -> JsonView:
        return ConverterView(self._pipeline.config, part)


class KafkaTopics:
    """A source looks up offsets with the producer's principal, which may describe what it writes; a sink gives its own
    ``admin_settings``. Records are read with the consumer's principal."""

    def __init__(self, clients: ConnectorClients, admin_settings: Mapping[str, Any] | None = None) -> None:
        self._clients = clients
        self._admin_settings = admin_settings
        self._admin: Admin | None = None
        self._consumer: Consumer[bytes, bytes] | None = None

    def extent(self, topic: str) -> TopicExtent | None:
        if (metadata := self._metadata(topic)) is None:
            return None
        offsets = self._started_admin().offsets(metadata)
        return TopicExtent(
            topic_id=str(metadata.topic_id),
            starts={partition: start for partition, (start, _) in offsets.items()},
            ends={partition: end for partition, (_, end) in offsets.items()},
        )

    def topic_id(self, topic: str) -> str | None:
        metadata = self._metadata(topic)
        return None if metadata is None else str(metadata.topic_id)

    def online_ends(self, topic: str) -> dict[int, int | None]:
        if (metadata := self._metadata(topic)) is None:
            return {}
        online = [TopicPartition(topic, number) for number, known in metadata.partitions.items() if known.leader >= 0]
        ends = self._started_admin().list_offsets(dict.fromkeys(online, "latest"))
        found = {place.partition: end.offset for place, end in ends.items() if not isinstance(end, KafkaError)}
        return {number: found.get(number) for number in metadata.partitions}

    def group_offsets(
        self, topics: Collection[str], groups: Collection[str] | None = None, *, prefix: str = ""
    ) -> dict[str, dict[TopicPartition, int]]:
        admin = self._started_admin()
        if groups is None:
            # Without Describe on the cluster, the list is silently incomplete. This request needs the same right.
            admin.list_reassignments()
            groups = [group.group_id for group in admin.list_groups() if group.type != "share"]
        found = {}
        for name, group in admin.describe_groups([name for name in groups if name.startswith(prefix)]).items():
            if isinstance(group, KafkaError):
                if group.code is ErrorCode.GROUP_ID_NOT_FOUND:
                    continue
                raise group
            offsets = {place: 0 for member in group.members for place in member.assignment if place.topic in topics}
            for place, committed in admin.group_offsets(name).items():
                if place.topic in topics:
                    if isinstance(committed, KafkaError):
                        raise committed
                    offsets[place] = committed.offset
            found[name] = offsets
        return found

    def keeps_all_keys(self, topic: str) -> bool:
        return self.tombstone_retention_ms(topic) is not None

    def tombstone_retention_ms(self, topic: str) -> int | None:
        resource = ConfigResource("topic", topic)
        names = ["cleanup.policy", "delete.retention.ms"]
        values = self._started_admin().describe_configs([resource], names=names)[resource]
        if isinstance(values, KafkaError):
            if values.retriable:
                raise values
            return None
        settings = {value.name: value.value for value in values}
        return int(settings["delete.retention.ms"] or 0) if settings.get("cleanup.policy") == "compact" else None

    def keep_tombstones(self, topic: str, retention_ms: int) -> None:
        resource = ConfigResource("topic", topic)
        # As when it creates the topic, a source uses the principal of its admin client.
        with Admin.from_config(self._clients.admin) as admin:
            error = admin.alter_configs({resource: {"delete.retention.ms": str(retention_ms)}})[resource]
        if error is not None:
            raise error

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[list[StoredRecord]]:
        wanted = {TopicPartition(topic, number): range(starts.get(number, 0), end) for number, end in ends.items()}
        unread = {partition: offsets for partition, offsets in wanted.items() if offsets}
        while unread:
            consumer = self._started_consumer()
            # The task must get its turns while a transaction is open, so only stable offsets are read.
            stable = consumer.end_offsets(unread)
            ranges = {
                place: range(offsets.start, min(offsets.stop, stable[place])) for place, offsets in unread.items()
            }
            with closing(consumer.read_ranges(ranges, skip_deleted=True)) as batches:
                yield from _bounded_lists(chain.from_iterable(map(_records, batches)))
            rests = {place: offsets[len(ranges[place]) :] for place, offsets in unread.items()}
            unread = {place: offsets for place, offsets in rests.items() if offsets}
            if unread:
                time.sleep(_TRANSACTION_SECONDS)
                yield []

    def release(self) -> None:
        for client in (self._consumer, self._admin):
            if client is not None:
                client.close()
        self._consumer = None
        self._admin = None

    def _metadata(self, topic: str) -> TopicMetadata | None:
        try:
            (metadata,) = self._started_admin().describe_topics([topic])
        except KafkaError as error:
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                return None
            raise
        return metadata

    def _started_admin(self) -> Admin:
        if self._admin is None:
            self._admin = Admin.from_config(self._admin_settings or applicable(self._clients.producer, "admin"))
            self._admin.start()
        return self._admin

    def _started_consumer(self) -> Consumer[bytes, bytes]:
        if self._consumer is None:
            settings = {name: value for name, value in self._clients.consumer.items() if not name.startswith("group.")}
            self._consumer = Consumer.from_config(
                settings | _CONSUMER_SETTINGS, dialect="java", prefetch_bytes=_PREFETCH_BYTES
            )
            self._consumer.start()
        return self._consumer


def _records(batch: RecordBatch) -> Iterator[StoredRecord]:
    """Unlike ``batch.records``, the columns parse the headers that all change events have in common only once."""
    place = repeat(batch.topic), repeat(batch.partition)
    return map(ConsumerRecord, *place, batch.offsets, batch.timestamps, batch.keys, batch.values, batch.headers)


def _bounded_lists(records: Iterable[StoredRecord]) -> Iterator[list[StoredRecord]]:
    some = []
    size_bytes = 0
    for record in records:
        some.append(record)
        size_bytes += len(record.value or b"")
        if len(some) >= _READ_RECORDS or size_bytes >= _PREFETCH_BYTES:
            yield some
            some = []
            size_bytes = 0
    if some:
        yield some
