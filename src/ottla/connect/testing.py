"""Runs one task of a connector without a broker, for tests and for ``ottla connect run --dry-run``::

    with SourceTester({"connector.class": "FileStreamSource", "file": "in.txt", "topic": "lines"}) as source:
        assert [record.value for record in source.read(2)] == ["one", "two"]
        source.restart()  # Resumes at the committed offsets.

The configuration is validated as the REST API does it. Errors are raised, not retried.
"""

import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Collection, Generator, Iterable, Mapping, Sequence
from typing import Any, Self, cast
from uuid import uuid4

import msgspec

from ottla.client import ConsumerRecord, OffsetAndMetadata, ProducerRecord, TopicPartition, murmur2
from ottla.connect.api.connector import SinkConnector, SinkTask, SourceConnector, SourceTask
from ottla.connect.api.input import InputBatch
from ottla.connect.api.output import StoredRecord, TopicExtent
from ottla.connect.api.records import SinkRecord, SourceOffset, SourcePartition, SourceRecord
from ottla.connect.config.connector_config import ConnectorConfig, ConnectorPlugin, Restrictions
from ottla.connect.plugins import Plugin
from ottla.connect.tasks.contexts import SinkTaskContext, SourceTaskContext
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.input import TaskInput
from ottla.connect.tasks.offsets import partition_key
from ottla.connect.tasks.output import TaskOutput
from ottla.connect.tasks.pipeline import Pipeline
from ottla.connect.tasks.sink_offsets import Commit, SinkOffsets
from ottla.formats.types.model import DataType

__all__ = ["MemoryTopics", "SinkTester", "SourceTester"]

_POLL_PAUSE_SECONDS = 0.01
_READ_RECORDS = 500


class MemoryTopics:
    """Stands in for the cluster of a tester. Each topic has ``partitions``; keys are hashed as in Java."""

    def __init__(self, partitions: int = 1) -> None:
        self.partitions = partitions
        self.groups: dict[str, dict[TopicPartition, int]] = {}
        """The committed offsets of consumer groups, which a test may set."""
        self._ids: dict[str, str] = {}
        self._records: dict[str, list[StoredRecord]] = {}
        self._starts: dict[str, Counter[int]] = {}
        self._ends: dict[str, Counter[int]] = {}

    @property
    def names(self) -> list[str]:
        return list(self._records)

    def records(self, topic: str) -> list[StoredRecord]:
        """Return the records of a topic in the order in which they were written."""
        return list(self._records.get(topic, ()))

    def append(self, record: ProducerRecord) -> None:
        topic = record.topic
        if topic not in self._records:
            self._ids[topic] = str(uuid4())
            self._records[topic] = []
            self._starts[topic] = Counter()
            self._ends[topic] = Counter()
        partition = record.partition
        if partition is None:
            is_hashed = record.key is not None and self.partitions > 1
            partition = (murmur2(record.key) & 0x7FFF_FFFF) % self.partitions if is_hashed else 0
        offset = self._ends[topic][partition]
        self._ends[topic][partition] += 1
        timestamp = time.time_ns() // 1_000_000 if record.timestamp_ms is None else record.timestamp_ms
        headers = record.headers.items() if isinstance(record.headers, Mapping) else record.headers
        stored = ConsumerRecord(topic, partition, offset, timestamp, record.key, record.value, tuple(headers))
        self._records[topic].append(stored)

    def expire(self, topic: str) -> None:
        """Delete the records of a topic, as retention does."""
        self._records[topic] = []
        self._starts[topic] = self._ends[topic].copy()

    def delete(self, topic: str) -> None:
        del self._records[topic]

    def extent(self, topic: str) -> TopicExtent | None:
        if topic not in self._records:
            return None
        numbers = sorted({*range(self.partitions), *self._ends[topic]})
        return TopicExtent(
            topic_id=self._ids[topic],
            starts={number: self._starts[topic][number] for number in numbers},
            ends={number: self._ends[topic][number] for number in numbers},
        )

    def topic_id(self, topic: str) -> str | None:
        return self._ids[topic] if topic in self._records else None

    def online_ends(self, topic: str) -> Mapping[int, int]:
        extent = self.extent(topic)
        return {} if extent is None else extent.ends

    def group_offsets(
        self, topics: Collection[str], groups: Collection[str] | None = None, *, prefix: str = ""
    ) -> dict[str, dict[TopicPartition, int]]:
        return {
            group: {place: offset for place, offset in offsets.items() if place.topic in topics}
            for group, offsets in self.groups.items()
            if (groups is None or group in groups) and group.startswith(prefix)
        }

    def keeps_all_keys(self, topic: str) -> bool:
        del topic
        return False

    def tombstone_retention_ms(self, topic: str) -> int | None:
        del topic
        return None

    def keep_tombstones(self, topic: str, retention_ms: int) -> None:
        """These topics are never compacted."""

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[list[StoredRecord]]:
        records = [
            record
            for record in self._records.get(topic, ())
            if starts.get(record.partition, 0) <= record.offset < ends.get(record.partition, 0)
        ]
        for index in range(0, len(records), _READ_RECORDS):
            yield records[index : index + _READ_RECORDS]

    def release(self) -> None:
        """There is nothing to close."""


class _TaskTester(ABC):
    """The lifecycle of a task under test, which is open from the start."""

    task: SourceTask | SinkTask
    _context: SourceTaskContext | SinkTaskContext

    def __init__(self, config: ConnectorConfig, task: int) -> None:
        self.config = config
        self._policy = ErrorPolicy(config, task)
        self._pipeline = Pipeline(config, self._policy)
        self._open()
        self._is_open = True

    @property
    def dead_letters(self) -> list[ProducerRecord]:
        return self._policy.dead_letters

    @property
    def dropped(self) -> dict[str, int]:
        """The number of records that were not delivered, by reason."""
        return self._policy.dropped()

    @property
    def waiting(self) -> str | None:
        """What the task says that it is waiting for."""
        return self._context.reason

    def restart(self, changes: Mapping[str, str] | None = None) -> None:
        """Close the task without a flush, as a crash does, and open another one at the committed offsets, with
        ``changes`` to the configuration."""
        self.close()
        if changes:
            self.config = _validated({**self.config.text, **changes}, self.config.restrictions, self.config.plugin)
            self._pipeline = Pipeline(self.config, self._policy)
        self._open()
        self._is_open = True

    def close(self) -> None:
        if self._is_open:
            self._is_open = False
            self.task.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @abstractmethod
    def _open(self) -> None:
        """Create the context and the task."""


class SourceTester(_TaskTester):
    """Polls a source through its transforms and converters, and commits after each poll."""

    task: SourceTask
    _context: SourceTaskContext

    def __init__(
        self,
        config: Mapping[str, str],
        *,
        connector: type[SourceConnector] | None = None,
        offsets: Iterable[tuple[SourcePartition, SourceOffset]] = (),
        task: int = 0,
        task_count: int = 1,
        kafka: Mapping[str, Any] | None = None,
        restrictions: Restrictions | None = None,
        dry_run: bool = False,
        topics: MemoryTopics | None = None,
    ) -> None:
        """Raises ``ConfigError``. A ``connector`` that is given need not be installed. ``kafka`` is for connectors that
        use the cluster themselves."""
        self._dry_run = dry_run
        self.topics = topics or MemoryTopics()
        """The committed records. Give them to another tester for a connector whose offsets were reset."""
        self.produced: list[ProducerRecord] = []
        """The serialized records of the last poll."""
        self._offsets = {partition_key(partition): (partition, offset) for partition, offset in offsets}
        self._identity = kafka or {}, task, task_count
        super().__init__(_validated(config, restrictions, None if connector is None else _plugin(connector)), task)

    @property
    def offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        """The committed offsets."""
        return list(self._offsets.values())

    def poll(self, *, commit: bool = True) -> list[SourceRecord]:
        """Poll once and return the transformed records. Without ``commit`` they are lost, as in a crash."""
        polled = self.task.poll()
        updates, _ = self._context.end_poll(polled)
        outgoing = self._pipeline.outgoing(polled)
        self.produced = [record.serialized for record in outgoing]
        for record in self.produced if commit else ():
            self.topics.append(record)
        if commit and updates:
            for key, (partition, offset) in updates.items():
                self._offsets.pop(key, None)
                if offset is not None:
                    self._offsets[key] = partition, msgspec.json.decode(msgspec.json.encode(offset))
            self.task.committed([self._offsets[key] for key in updates if key in self._offsets])
        return [record.record for record in outgoing]

    def read(self, count: int, *, seconds: float = 30.0) -> list[SourceRecord]:
        """Poll until there are at least ``count`` records. Raises ``TimeoutError``."""
        records: list[SourceRecord] = []
        deadline = time.monotonic() + seconds
        while len(records) < count:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(records)} of {count} records in {seconds:g} s; waiting: {self.waiting}")
            records += (polled := self.poll())
            if not polled:
                time.sleep(_POLL_PAUSE_SECONDS)
        return records

    def _open(self) -> None:
        self._context = SourceTaskContext(self.config, self._policy, *self._identity)
        self._context.dry_run = self._dry_run
        self._context.output = TaskOutput(self._pipeline, self.topics)
        self._context.restore(self.offsets)
        self.task = cast(SourceConnector, self.config.connector).open(self.config.values, self._context)


class _GivenRecords:
    """Implements ``SinkInput`` with the records that a ``SinkTester`` was given."""

    def __init__(self) -> None:
        self._logs: dict[str, dict[int, dict[int, SinkRecord]]] = {}

    def add(self, records: Iterable[SinkRecord]) -> None:
        for record in records:
            topic, number = record.topic_partition
            self._logs.setdefault(topic, {}).setdefault(number, {})[record.offset] = record

    def extent(self, topic: str) -> TopicExtent | None:
        if (logs := self._logs.get(topic)) is None:
            return None
        starts = {number: min(log) for number, log in logs.items()}
        ends = {number: max(log) + 1 for number, log in logs.items()}
        return TopicExtent(topic_id=topic, starts=starts, ends=ends)

    def topic_id(self, topic: str) -> str | None:
        return topic if topic in self._logs else None

    def online_ends(self, topic: str) -> Mapping[int, int]:
        extent = self.extent(topic)
        return {} if extent is None else extent.ends

    def tombstone_retention_ms(self, topic: str) -> int | None:
        del topic
        return None

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[InputBatch]:
        records = [
            log[offset]
            for number, log in self._logs.get(topic, {}).items()
            for offset in sorted(log)
            if starts.get(number, 0) <= offset < ends.get(number, 0)
        ]
        yield InputBatch(records, ends)

    def release(self) -> None:
        """There is nothing to close."""


class SinkTester(_TaskTester):
    """Hands records to a sink, and keeps the offsets that it commits."""

    task: SinkTask
    _context: SinkTaskContext

    def __init__(
        self,
        config: Mapping[str, str],
        *,
        connector: type[SinkConnector] | None = None,
        offsets: Mapping[TopicPartition, int] | None = None,
        kafka: Mapping[str, Any] | None = None,
        restrictions: Restrictions | None = None,
        topics: MemoryTopics | None = None,
        task: int = 0,
        task_count: int = 1,
    ) -> None:
        """Raises ``ConfigError``. A ``connector`` that is given need not be installed. ``kafka`` is for connectors that
        use the cluster themselves. A task that reads records again gets those of ``topics``, or else those that it was
        given."""
        self.offsets: dict[TopicPartition, int] = dict(offsets or {})
        """The committed offsets."""
        self._metadata: dict[TopicPartition, str] = {}
        self._kafka = kafka or {}
        self._log_ends = Counter(self.offsets)
        self._topics = topics
        self._given = _GivenRecords()
        self._task_number = task
        self._task_count = task_count
        super().__init__(_validated(config, restrictions, None if connector is None else _plugin(connector)), task)

    def send(
        self,
        topic: str,
        value: Any,
        value_schema: DataType | None = None,
        *,
        key: Any = None,
        key_schema: DataType | None = None,
        partition: int = 0,
    ) -> SinkRecord:
        """Put one record at the next offset of its partition, and return it."""
        record = SinkRecord(
            topic=topic,
            value=value,
            value_schema=value_schema,
            key=key,
            key_schema=key_schema,
            timestamp_ms=time.time_ns() // 1_000_000,
            partition=partition,
            offset=self._log_ends[TopicPartition(topic, partition)],
        )
        self.put([record])
        return record

    def put(self, records: Sequence[SinkRecord]) -> None:
        """Put records as they are, without converters and transforms, and commit what the task allows.

        As the consumer would, it skips those before the task's position: put all records again after a ``restart``.
        If a task with a ``checkpoint`` has not finished a put, those records go to ``recover``.
        """
        self._put(records, [(record.topic_partition, record.offset) for record in records])

    def consume(self, records: "Sequence[ConsumerRecord[bytes, bytes]]") -> None:
        """Like ``put``, but through the converters and transforms."""
        while records:
            converted, count = self._pipeline.incoming(records)
            positions = [(TopicPartition(record.topic, record.partition), record.offset) for record in records[:count]]
            self._put(converted, positions)
            records = records[count:]

    def flush(self, *, closing: bool = False) -> None:
        """Commit what the task allows. With ``closing``, it is told that an orderly stop follows."""
        consumed = dict(self._progress.consumed)
        durable = self.task.flush(dict(consumed), closing=closing)
        self._progress.record_flush(consumed, durable)
        self._commit(self._progress.decide_commit())
        # A partition that the task has named is shown even if it is still at its start.
        for partition in durable.keys() & consumed.keys():
            self.offsets.setdefault(partition, self._progress.committed[partition])

    def _open(self) -> None:
        self._context = SinkTaskContext(self.config, self._policy, self._kafka, self._task_number, self._task_count)
        self._context.input = self._given if self._topics is None else TaskInput(self.config, self._topics)
        self._progress = SinkOffsets()
        self.task = cast(SinkConnector, self.config.connector).open(self.config.values, self._context)

    def _put(self, records: Sequence[SinkRecord], positions: Sequence[tuple[TopicPartition, int]]) -> None:
        if self._topics is None:
            self._given.add(records)
        ends: dict[TopicPartition, int] = {}
        for partition, offset in positions:
            ends[partition] = max(ends.get(partition, 0), offset + 1)
        if new := [partition for partition in ends if partition not in self._progress.consumed]:
            self._take_on(new)
            self._recover(new, records, ends)
        unread = self._unread(ends)
        if wanted := self._between(records, unread):
            self._commit(self._progress.decide_checkpoint(self.task.checkpoint(), unread))
            self.task.put(wanted)
        self._progress.record_consumed(unread)
        self._log_ends |= Counter(ends)
        self.flush()

    def _take_on(self, partitions: Sequence[TopicPartition]) -> None:
        stored = {
            partition: OffsetAndMetadata(self.offsets[partition], self._metadata.get(partition, ""))
            for partition in partitions
            if partition in self.offsets
        }
        self._progress.record_commit(stored)
        counts = self._context.partition_counts
        for topic, number in partitions:
            counts[topic] = max(counts.get(topic, 0), number + 1)
        starts = {partition: self.offsets.get(partition, 0) for partition in partitions}
        self._progress.record_start(starts, self.task.assigned(dict(starts)))
        for partition, commit in stored.items():
            extent = None if self._topics is None else self._topics.extent(partition.topic)
            if extent is not None and (deleted := range(commit.offset, extent.starts[partition.partition])):
                self.task.missed(partition, deleted)

    def _recover(
        self, partitions: Sequence[TopicPartition], records: Sequence[SinkRecord], ends: Mapping[TopicPartition, int]
    ) -> None:
        recovery = self._progress.recovery(partitions)
        if recovery is None:
            return
        begun = self._unread({partition: min(end, ends[partition]) for partition, end in recovery.ends.items()})
        self.task.recover(recovery.checkpoint, self._between(records, begun))
        self._progress.record_consumed(begun)
        self.flush()

    def _unread(self, ends: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Return those ends that are beyond the task's position."""
        return {partition: end for partition, end in ends.items() if end > self._progress.consumed[partition]}

    def _between(self, records: Sequence[SinkRecord], ends: Mapping[TopicPartition, int]) -> list[SinkRecord]:
        """Return the records from the task's position up to ``ends``."""
        consumed = self._progress.consumed
        return [
            record
            for record in records
            if consumed[record.topic_partition] <= record.offset < ends.get(record.topic_partition, 0)
        ]

    def _commit(self, commit: Commit) -> None:
        for partition, stored in commit.items():
            self.offsets[partition] = stored.offset
            self._metadata[partition] = stored.metadata
        self._progress.record_commit(commit)


def _plugin(connector: type[SourceConnector | SinkConnector]) -> ConnectorPlugin:
    return Plugin(connector.__name__, f"{connector.__module__}:{connector.__qualname__}")


def _validated(
    config: Mapping[str, str], restrictions: Restrictions | None, plugin: ConnectorPlugin | None
) -> ConnectorConfig:
    parsed = ConnectorConfig(config, restrictions, plugin=plugin)
    parsed.raise_errors()
    return parsed
