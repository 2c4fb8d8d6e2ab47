"""Records between a connector and its converters.

A value has the Python form that ``ottla.formats.types.model`` gives for its schema: a struct is a ``dict``. Without a
schema it is whatever JSON can hold. Records and their values are immutable: change a copy, with
``msgspec.structs.replace``.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple, TypeVar

from msgspec import Struct

from ottla.client import ConsumerRecord, TopicPartition
from ottla.formats.types.model import DataType

SourcePartition = Mapping[str, Any]
"""An independent part of a source's input, such as ``{"table": "orders"}``. The values are JSON scalars."""
SourceOffset = Mapping[str, Any]
"""A position in a source partition, such as ``{"incrementing": 7}``. The values are JSON scalars."""


class Header(NamedTuple):
    """A header, which ``header.converter`` converts to and from bytes."""

    name: str
    value: Any
    schema: DataType | None = None


class StoredKey(NamedTuple):
    """A key as it is in a topic. Another schema or number of partitions would give the same key another place."""

    partition: int
    data: bytes


class SourceRecord(Struct, frozen=True, kw_only=True, gc=False):
    """A record that a source has read."""

    topic: str
    value: Any
    value_schema: DataType | None = None
    key: Any = None
    key_schema: DataType | None = None
    headers: tuple[Header, ...] = ()
    timestamp_ms: int | None = None
    partition: int | None = None
    """The Kafka partition; by default the producer's partitioner chooses it."""
    source_partition: SourcePartition | None = None
    source_offset: SourceOffset | None = None
    """Where the source resumes once this record is committed. ``SourceContext.advance`` sets it for a whole batch."""
    stored_key: StoredKey | None = None
    """Replaces the key and the partition after the transforms, for a record that supersedes one in the topic."""


class SinkRecord(Struct, frozen=True, kw_only=True, gc=False):
    """A record on its way to a sink."""

    topic: str
    """The topic after the transforms, which names the destination. ``topic_partition`` has the one that was read."""
    value: Any
    value_schema: DataType | None = None
    key: Any = None
    key_schema: DataType | None = None
    headers: tuple[Header, ...] = ()
    timestamp_ms: int | None = None
    partition: int = 0
    offset: int = 0
    original: "ConsumerRecord[bytes, bytes] | None" = None
    """The record as it was consumed."""
    original_value: Any = None
    """The converted value before the transforms."""

    @property
    def topic_partition(self) -> TopicPartition:
        """The partition to which ``offset`` refers, whatever the transforms have done."""
        return TopicPartition(self.topic if self.original is None else self.original.topic, self.partition)


Record = TypeVar("Record", SourceRecord, SinkRecord)
"""Either kind of record; a transform returns the kind that it is given."""
