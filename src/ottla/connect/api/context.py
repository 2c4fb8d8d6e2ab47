"""What the worker offers to a task. Call these methods from the task's own methods only."""

from collections.abc import Mapping
from typing import Any, Literal, Protocol

from ottla.connect.api.input import SinkInput
from ottla.connect.api.output import SourceOutput
from ottla.connect.api.records import SinkRecord, SourceOffset, SourcePartition
from ottla.connect.config.allowed_directories import AllowedDirectories

WaitKind = Literal["idle", "warning", "stalled"]


class TaskContext(Protocol):
    """A task's identity and surroundings."""

    name: str
    """The name of the connector."""
    task: int
    """The number of this task, from 0."""
    task_count: int
    config: Mapping[str, str]
    """The connector's configuration as text, with the values of config providers filled in."""
    directories: AllowedDirectories
    """Open local files through this."""
    is_confined: bool
    """True for a team's connector, whose drivers must use no credentials but those of its configuration."""
    kafka: Mapping[str, Any]
    """Settings for an admin client of the worker's cluster, in Java's names."""

    def owns(self, name: str, number: int = 0) -> bool:
        """Return True if this task is the one for a table, a file, or the partition ``number`` of a topic."""
        ...

    def waiting(self, reason: str | None, *, kind: WaitKind = "warning") -> None:
        """Show in the task's status why it makes no progress, or only in part; None when it does again.

        Health checks ignore an ``idle`` task. One that is ``stalled`` has records that it cannot move.
        """
        ...

    def set_task_config(self, settings: Mapping[str, str]) -> None:
        """Show this task's share of the work in ``GET /connectors/NAME/tasks``, beside the connector's settings."""
        ...

    def dropped(self, reason: str, count: int = 1) -> None:
        """Count records that the task leaves out although it does not ``report`` them. ``reason`` is a short label."""
        ...


class SourceContext(TaskContext, Protocol):
    """The context of a source task."""

    dry_run: bool
    """True if nothing will be committed. The task must then leave nothing behind in the other system."""

    @property
    def output(self) -> SourceOutput:
        """Reads back what the connector has written."""
        ...

    def offset(self, partition: SourcePartition) -> SourceOffset | None:
        """Return the offset that was committed before this task started."""
        ...

    def offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        """Return all offsets of the connector that were committed before this task started."""
        ...

    def advance(self, partition: SourcePartition, offset: SourceOffset | None) -> None:
        """Commit an offset with the records of the current poll, even if there are none. None deletes the offset.

        It replaces the offsets of the poll's records for that partition.
        """
        ...

    def report(self, error: Exception, data: bytes | None, position: Mapping[str, object]) -> None:
        """Apply the error policy to input that cannot become a record. Raises ``BadRecordError`` unless tolerated.

        ``data`` goes to the dead letter queue, with ``position`` (such as file and line) as headers.
        """
        ...

    def commit_transaction(self) -> None:
        """End the transaction after the records of the current poll, if ``transaction.boundary`` is `connector`."""
        ...


class SinkContext(TaskContext, Protocol):
    """The context of a sink task."""

    @property
    def partition_counts(self) -> Mapping[str, int]:
        """The number of partitions of each topic, including those of other tasks. It is kept up to date."""
        ...

    @property
    def input(self) -> SinkInput:
        """Reads the connector's topics again."""
        ...

    def is_subscribed(self, topic: str) -> bool:
        """Return True if any task of the connector reads this topic, or would once it exists."""
        ...

    def report(self, record: SinkRecord, error: Exception) -> None:
        """Apply the error policy to a record that can never be written. Raises ``BadRecordError`` unless tolerated.

        An outage or a wrong configuration is not a record's fault: raise it instead.
        """
        ...
