"""A sink's topics, for one that reads records again: after it has held a table, or to build a table anew."""

from collections.abc import Generator, Mapping
from typing import NamedTuple, Protocol

from ottla.connect.api.output import TopicExtent
from ottla.connect.api.records import SinkRecord


class InputBatch(NamedTuple):
    """Records as ``put`` would get them, and the offsets after them by partition."""

    records: list[SinkRecord]
    positions: Mapping[int, int]


class SinkInput(Protocol):
    """Reads any partition of the connector's topics, and moves no offset. All methods raise ``KafkaError``."""

    def extent(self, topic: str) -> TopicExtent | None:
        """Return None if the topic does not exist."""
        ...

    def topic_id(self, topic: str) -> str | None:
        """Return None if the topic does not exist. Unlike ``extent``, this works while a partition is offline."""
        ...

    def online_ends(self, topic: str) -> Mapping[int, int | None]:
        """Return the high watermark of each partition, or None if it is offline. A missing topic has no partitions."""
        ...

    def tombstone_retention_ms(self, topic: str) -> int | None:
        """Return the delete.retention.ms of a topic that is only compacted, and None for any other."""
        ...

    def read(self, topic: str, starts: Mapping[int, int], ends: Mapping[int, int]) -> Generator[InputBatch]:
        """Yield the committed records between offsets, and an empty batch after waiting briefly in vain.

        The last batch has ``ends`` as its positions. Only one range can be read at a time. A record that cannot be
        converted is left out if errors are tolerated, and otherwise raises ``BadRecordError``.
        """
        ...

    def release(self) -> None:
        """Close the connections until they are needed again."""
        ...
