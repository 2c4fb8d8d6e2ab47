"""Connectors and their tasks. Subclass these protocols to inherit the optional methods.

A connector is stateless: it declares settings and opens tasks. Each task has a thread of its own in a worker process,
in which all its methods are called one at a time, so they may block. By default, five minutes count as a hang.
"""

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, Literal, Protocol

from ottla.client import RecordMetadata, TopicPartition
from ottla.connect.api.connector_settings import MAX_TASKS
from ottla.connect.api.context import SinkContext, SourceContext
from ottla.connect.api.errors import ConfigError
from ottla.connect.api.findings import Finding
from ottla.connect.api.records import SinkRecord, SourceOffset, SourcePartition, SourceRecord
from ottla.connect.api.remotes import Remote
from ottla.settings.definition import Definition, Values

KeyUse = Literal["ignored", "used", "identity"]
ErasureUse = Literal["deletes", "stores", "none"]


class Connector(Protocol):
    """What sources and sinks have in common."""

    kind: ClassVar[Literal["source", "sink"]]
    settings: ClassVar[Definition] = Definition()
    """Its own settings. The worker adds those of all connectors, and rejects any other name."""
    converters: ClassVar[Mapping[str, str]] = {}
    """Converters that replace the worker's defaults, such as ``{"value.converter": "ByteArrayConverter"}``."""

    def check(self, config: Values) -> Iterable[ConfigError]:
        """Return the errors that involve several settings or a missing ``Driver``, without connecting anywhere.

        A setting that is invalid or missing has its default here, which may be None.
        """
        del config
        return ()

    def files(self, config: Values) -> Iterable[tuple[str, str]]:
        """Return the local paths that tasks open, each after its setting, for the check of allowed directories."""
        del config
        return ()

    def confine(self, config: Values) -> Iterable[Remote | ConfigError] | None:
        """Return the servers that a team's connector would connect to, and what it would borrow from the worker.

        Return an error for each credential that a driver would take from the worker's environment, and for each option
        that runs code or opens a file which ``files`` does not list. None leaves the connector to administrators.
        """
        del config
        return None

    def task_count(self, config: Values) -> int:
        """Return how many tasks can share the work; at most ``tasks.max`` are started."""
        return config[MAX_TASKS]


class SourceTask(Protocol):
    """Reads another system. Its records and offsets are written in one transaction, so delivery is exactly once."""

    @abstractmethod
    def poll(self) -> Sequence[SourceRecord]:
        """Return the next records, a few thousand at most, or none. It may wait up to a second for the first one.

        It is called again while the previous batch is still being committed.
        """

    def committed(self, offsets: Sequence[tuple[SourcePartition, SourceOffset]]) -> None:
        """Take note that these offsets are committed: the other system may discard the data before them."""
        del offsets

    def acknowledged(self, records: Sequence[tuple[SourceRecord, RecordMetadata]]) -> None:
        """Take note of where committed records were written. The worker only keeps track if this is overridden."""
        del records

    def keep_alive(self) -> None:
        """Keep connections from timing out. It is called every second while Kafka is too slow for another poll."""
        return

    def close(self) -> None:
        """Release all resources. What was polled but not committed will be read again."""
        return


class SourceConnector(Connector, Protocol):
    """Copies from another system to Kafka."""

    kind: ClassVar[Literal["source", "sink"]] = "source"

    @abstractmethod
    def open(self, config: Values, context: SourceContext) -> SourceTask:
        """Start a task at the offsets in ``context``."""

    def preflight(self, config: Values, context: SourceContext) -> Iterable[Finding] | None:
        """Connect to the other system, change nothing, and return what would keep a task from working.

        It is called in a thread when a user asks for a check. None means that the connector has no such check.
        An exception is reported as an error, after the findings that were yielded before it.
        """
        del config, context
        return None


class SinkTask(Protocol):
    """Writes to another system. Each partition goes to one task, in the order of its offsets."""

    records_max: int | None = None
    """The most records for the next ``put``. A slow sink sets it, so that it commits often and can stop promptly."""

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        """Take on new partitions, given with their committed offsets. Return the offsets at which to start.

        A sink that stores offsets with its data returns those. This is also called when a topic was deleted and
        created again, with its offsets starting over. A partition is never taken away from a running task.
        """
        return offsets

    def missed(self, partition: TopicPartition, offsets: range) -> None:
        """Take note of records that were deleted before they were read, as by retention. The next ``put`` follows them.

        For as long as no offset after them is committed, each new task is told again.
        """
        del partition, offsets

    @abstractmethod
    def put(self, records: Sequence[SinkRecord]) -> None:
        """Write or buffer records. Pass those that can never be written to ``SinkContext.report``.

        After a ``RetriableError`` it is called again with the same records.
        """

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        """Return the offsets to commit, given those after all that was put or skipped. By default all is durable.

        It is called after each ``put``, every second while there is no input, and with ``closing`` before an orderly
        stop. A sink that buffers returns the offset of its first buffered record, or leaves that partition out.
        """
        del closing
        return offsets

    def checkpoint(self) -> str | None:
        """Return a short description of the destination's state, for a sink that implements ``recover``.

        It is committed before each ``put``.
        """
        return None

    def recover(self, checkpoint: str, records: Sequence[SinkRecord]) -> None:
        """Complete a ``put`` of these records that an earlier task began after ``checkpoint``, without duplicates."""
        del checkpoint
        self.put(records)

    def close(self) -> None:
        """Release all resources and discard buffered records: they will be read again."""
        return


class SinkConnector(Connector, Protocol):
    """Copies from Kafka to another system."""

    kind: ClassVar[Literal["source", "sink"]] = "sink"

    @abstractmethod
    def open(self, config: Values, context: SinkContext) -> SinkTask:
        """Start a task."""

    def key_use(self, config: Values, topic: str) -> KeyUse:
        """Return what the keys of a topic are to this sink. With ``identity``, a record replaces one with an equal key.

        Unless they are ``ignored``, the worker reports keys of which the converter loses a part.
        """
        del config, topic
        return "ignored"

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        """Return what this sink does with the tombstone of an erased key. With ``none``, its task does not get it.

        Unless it ``deletes`` the key's data, the worker reports that the target still has them.
        """
        del config, topic
        return "deletes"
