"""The contexts of tasks. They only collect what a task says; the worker or a test acts on it."""

from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import Any

from ottla.client import ConsumerRecord
from ottla.connect.api.connector_settings import TOPICS, TOPICS_REGEX
from ottla.connect.api.context import WaitKind
from ottla.connect.api.input import SinkInput
from ottla.connect.api.records import SinkRecord, SourceOffset, SourcePartition, SourceRecord
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.error_policy import ErrorPolicy, Failure
from ottla.connect.tasks.offsets import partition_key
from ottla.connect.tasks.output import TaskOutput
from ottla.model.internal_topics import is_selected_by
from ottla.wire.conditions import is_erasure

OffsetUpdates = dict[bytes, tuple[SourcePartition, SourceOffset | None]]
"""By ``partition_key``. None deletes an offset."""


def owner_of(name: str, number: int, task_count: int) -> int:
    """Return the task that has a table, a file, or the partition ``number`` of a topic."""
    # The partitions of a topic are spread evenly, and none moves when topics come and go.
    digest = blake2b(name.encode(errors="surrogatepass"), digest_size=4).digest()
    return (int.from_bytes(digest) + number) % task_count


class Context:
    """What sources and sinks have in common."""

    def __init__(
        self, config: ConnectorConfig, policy: ErrorPolicy, kafka: Mapping[str, Any], task: int, task_count: int
    ) -> None:
        self.name = config.name
        self.task = task
        self.task_count = task_count
        self.config: Mapping[str, str] = config.text
        self.directories = config.restrictions.directories
        self.is_confined = config.is_confined
        self.kafka = kafka
        self.reason: str | None = None
        """What the task is waiting for."""
        self.wait_kind: WaitKind = "warning"
        self.task_config: dict[str, str] = {}
        self._class_name = config.plugin.class_name
        self._policy = policy

    def owns(self, name: str, number: int = 0) -> bool:
        return owner_of(name, number, self.task_count) == self.task

    def waiting(self, reason: str | None, *, kind: WaitKind = "warning") -> None:
        self.wait_kind = kind
        self.reason = reason

    def set_task_config(self, settings: Mapping[str, str]) -> None:
        self.task_config = dict(settings)

    def dropped(self, reason: str, count: int = 1) -> None:
        self._policy.left_out[reason] += count


class SourceTaskContext(Context):
    """Implements ``SourceContext``."""

    output: TaskOutput
    """The worker or the tester sets it before the task is opened."""

    def __init__(
        self, config: ConnectorConfig, policy: ErrorPolicy, kafka: Mapping[str, Any], task: int, task_count: int
    ) -> None:
        super().__init__(config, policy, kafka, task, task_count)
        self.dry_run = False
        self._stored: dict[bytes, tuple[SourcePartition, SourceOffset]] = {}
        self._advanced: OffsetUpdates = {}
        self._ends_transaction = False

    def restore(self, offsets: Iterable[tuple[SourcePartition, SourceOffset]]) -> None:
        """Set the committed offsets, before the task is opened."""
        self._stored = {partition_key(partition): (partition, offset) for partition, offset in offsets}

    def offset(self, partition: SourcePartition) -> SourceOffset | None:
        found = self._stored.get(partition_key(partition))
        return None if found is None else found[1]

    def offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        return list(self._stored.values())

    def advance(self, partition: SourcePartition, offset: SourceOffset | None) -> None:
        self._advanced[partition_key(partition)] = partition, offset

    def report(self, error: Exception, data: bytes | None, position: Mapping[str, object]) -> None:
        where = ", ".join(f"{name} {value}" for name, value in position.items())
        self._policy.handle(
            Failure(
                stage="TASK_POLL",
                class_name=self._class_name,
                error=error,
                summary=f"{where}: {error}",
                position=position,
                value=data,
            )
        )

    def commit_transaction(self) -> None:
        self._ends_transaction = True

    def end_poll(self, records: Sequence[SourceRecord]) -> tuple[OffsetUpdates, bool]:
        """Return the offsets after a poll's records, and whether the task has asked for a commit."""
        updates: OffsetUpdates = {}
        previous = None
        for record in reversed(records):
            partition = record.source_partition
            if partition is not None and record.source_offset is not None and partition != previous:
                updates.setdefault(partition_key(partition), (partition, record.source_offset))
                previous = partition
        updates |= self._advanced
        ends_transaction, self._ends_transaction, self._advanced = self._ends_transaction, False, {}
        # Copies, because the task may change its own dictionaries during the next poll.
        copies = {key: (dict(partition), offset and dict(offset)) for key, (partition, offset) in updates.items()}
        return dict(copies), ends_transaction


class SinkTaskContext(Context):
    """Implements ``SinkContext``."""

    input: SinkInput
    """The worker or the tester sets it before the task is opened."""

    def __init__(
        self, config: ConnectorConfig, policy: ErrorPolicy, kafka: Mapping[str, Any], task: int, task_count: int
    ) -> None:
        super().__init__(config, policy, kafka, task, task_count)
        self.partition_counts: dict[str, int] = {}
        self._topics = config.values[TOPICS]
        self._pattern = config.values[TOPICS_REGEX]

    def is_subscribed(self, topic: str) -> bool:
        return topic in self.partition_counts or topic in self._topics or is_selected_by(self._pattern, topic)

    def report(self, record: SinkRecord, error: Exception) -> None:
        if record.original is not None and is_erasure(record.original.value, record.original.headers):
            self._policy.record_unapplied_erasure(record.original)
            return
        original = record.original or ConsumerRecord(record.topic, record.partition, record.offset, -1, None, None)
        self._policy.handle(
            Failure.of_consumed(original, "TASK_PUT", self._class_name, error, f"cannot be written: {error}")
        )
