"""What a source has written, for one that keeps its topics equal to something else and has to delete what is gone."""

from collections.abc import Callable, Collection, Generator, Hashable, Mapping
from typing import Any, Literal, Protocol

from msgspec import Struct

from ottla.client import ConsumerRecord, TopicPartition
from ottla.connect.api.records import SinkRecord, SourceRecord
from ottla.formats.types.model import DataType

StoredRecord = ConsumerRecord[bytes, bytes]
"""A record as it is in a topic."""


class TopicExtent(Struct, frozen=True, kw_only=True):
    """The offsets of a topic at one moment."""

    topic_id: str
    starts: Mapping[int, int]
    ends: Mapping[int, int]
    """The high watermark of each partition, so every committed record is before it."""


class Topics(Protocol):
    """Reads the topics of the cluster that a source writes to. All methods raise ``KafkaError``."""

    def extent(self, topic: str) -> TopicExtent | None:
        """Return None if the topic does not exist."""
        ...

    def topic_id(self, topic: str) -> str | None:
        """Return None if the topic does not exist. Unlike ``extent``, this works while a partition is offline."""
        ...

    def online_ends(self, topic: str) -> Mapping[int, int | None]:
        """Return the high watermark of each partition, or None if it is offline. A missing topic has no partitions."""
        ...

    def group_offsets(
        self, topics: Collection[str], groups: Collection[str] | None = None, *, prefix: str = ""
    ) -> Mapping[str, Mapping[TopicPartition, int]]:
        """Return the committed offsets in these topics of some consumer groups, or of all, which takes much longer.

        A partition that is assigned to a member and has no offset yet has 0. It raises if groups may be hidden.
        Groups whose names do not start with the ``prefix`` are left out.
        """
        ...

    def keeps_all_keys(self, topic: str) -> bool:
        """Return True if a topic is only compacted, so that retention removes no key's last record."""
        ...

    def tombstone_retention_ms(self, topic: str) -> int | None:
        """Return the delete.retention.ms of a topic that is only compacted, and None for any other."""
        ...

    def keep_tombstones(self, topic: str, retention_ms: int) -> None:
        """Set the delete.retention.ms of a topic. This is the only method that changes anything."""
        ...

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[list[StoredRecord]]:
        """Yield the committed records between offsets, and an empty list after waiting briefly in vain.

        A partition that is not in ``starts`` is read from its beginning. Only one range can be read at a time.
        """
        ...

    def release(self) -> None:
        """Close the connections until they are needed again."""
        ...


class JsonView(Protocol):
    """Keys or values as JSON, so that they can be compared as bytes whatever the converter is.

    With the JSON, which is None for null, comes an object that is equal for equal schemas. A bad record raises
    ``ValueError``.
    """

    encoder: Callable[[DataType], Callable[[Any], bytes]]
    """Returns a quick ``written`` for a schema. Its result may differ where the converter changes a value."""

    def read(self, stored: StoredRecord) -> tuple[bytes | None, Hashable]: ...

    def written(self, topic: str, value: Any, schema: DataType | None) -> tuple[bytes | None, Hashable]:
        """Return what ``read`` would return for a value after the connector has written it."""
        ...

    def schema_as_read(self, topic: str, value: Any, schema: DataType | None) -> DataType | None:
        """Return the schema that a consumer would get for a value."""
        ...


class SourceOutput(Protocol):
    """The way of a task's records to Kafka and back. Transforms and converters raise their own exceptions."""

    topics: Topics
    has_transforms: bool
    skips_bad_records: bool
    """Whether ``errors.tolerance`` lets the worker drop a record that it cannot write."""
    uses_registry: bool

    def flush(self) -> bool:
        """Return True if the records of all earlier polls are committed. Otherwise the next poll should be empty: they
        are then committed at once, whatever ``transaction.boundary`` says."""
        ...

    def transform(self, record: SourceRecord) -> SourceRecord | None:
        """Return what the transforms make of a record, or None if they drop it."""
        ...

    def destination(self, record: SourceRecord) -> str | None:
        """Return the topic that a record would be written to, or None if it would be dropped or skipped."""
        ...

    def refusal(self, record: SourceRecord) -> str | None:
        """Return the cause and the remedy if the schema registry refuses the new schema of a change event's table."""
        ...

    def decode(self, stored: StoredRecord) -> SinkRecord:
        """Return a record as a sink with the same converters would get it."""
        ...

    def json_view(self, part: Literal["key", "value"]) -> JsonView:
        """Return a new view of the keys or the values."""
        ...
