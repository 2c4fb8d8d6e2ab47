"""Tells the version conflicts that may lose a record from those of a replay.

A document's version is the offset of its record. In a replay, that record is in the same partition. A version beyond
the partition's end is from another partition, or from before the topic was restored or created again. The offsets then
do not say which record is newer.
"""

import time
from collections.abc import Mapping, Sequence
from typing import Final

from ottla.client import KafkaError
from ottla.connect.api import SinkContext
from ottla.connect.connectors.elasticsearch.actions import Action
from ottla.connect.connectors.elasticsearch.cluster import Item

BACKOFF_SECONDS: Final = 300.0
"""After a request for end offsets has failed, which can take a minute."""


class Conflicts:
    """Those of one task, until it gets other partitions."""

    def __init__(self, context: SinkContext) -> None:
        self._context = context
        self._ends: dict[str, Mapping[int, int]] = {}
        self._retry_at = 0.0

    def unexplained(self, batch: Sequence[Action], items: Sequence[Item]) -> list[Action]:
        """Return the actions that were refused for a version beyond their partition's end, if that can be read."""
        suspects = [(action, item) for action, item in zip(batch, items, strict=True) if self._is_beyond(action, item)]
        topics = {action.record.topic_partition.topic for action, _ in suspects}
        current = {topic for topic in topics if self._refresh(topic)}
        return [
            action
            for action, item in suspects
            if action.record.topic_partition.topic in current and self._is_beyond(action, item)
        ]

    def _is_beyond(self, action: Action, item: Item) -> bool:
        version = item.stored_version
        if version is None or version <= action.record.offset:
            return False
        topic, partition = action.record.topic_partition
        return version >= self._ends.get(topic, {}).get(partition, 0)

    def _refresh(self, topic: str) -> bool:
        """Return True if the topic's present end offsets could be read."""
        if time.monotonic() < self._retry_at:
            return False
        try:
            extent = self._context.input.extent(topic)
        except (KafkaError, OSError):
            self._retry_at = time.monotonic() + BACKOFF_SECONDS
            return False
        if extent is not None:
            self._ends[topic] = extent.ends
        return extent is not None


def describe_loss(index: str) -> str:
    return (
        f"index {index} has ignored records, because their documents have higher versions from another partition or "
        "an earlier topic: if those records are newer, set write.method=upsert, and produce them again"
    )
