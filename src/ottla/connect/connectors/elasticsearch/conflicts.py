"""Tells the version conflicts that may lose a record from those of a replay.

A document's version is the offset of its record. In a replay, that record is in the same partition. A version beyond
the partition's end is from another partition, or from before the topic was restored or created again. The offsets then
do not say which record is newer.
"""

from collections.abc import Sequence

from ottla.connect.api import SinkContext, TopicPartition
from ottla.connect.connectors.elasticsearch.actions import Action
from ottla.connect.connectors.elasticsearch.cluster import Item


class Conflicts:
    """Those of one task, until it gets other partitions."""

    def __init__(self, context: SinkContext) -> None:
        self._context = context
        self._ends: dict[TopicPartition, int] = {}

    def unexplained(self, batch: Sequence[Action], items: Sequence[Item]) -> list[Action]:
        """Return the actions that were refused for a version beyond their partition's end, if it is still online.

        Raises ``KafkaError`` if no broker answers. The task's next run then meets the same conflicts.
        """
        suspects = [(action, item) for action, item in zip(batch, items, strict=True) if self._is_beyond(action, item)]
        ends = {
            TopicPartition(topic, number): end
            for topic in {action.record.topic_partition.topic for action, _ in suspects}
            for number, end in self._context.input.online_ends(topic).items()
            if end is not None
        }
        self._ends.update(ends)
        return [
            action
            for action, item in suspects
            if action.record.topic_partition in ends and self._is_beyond(action, item)
        ]

    def _is_beyond(self, action: Action, item: Item) -> bool:
        version = item.stored_version
        if version is None or version <= action.record.offset:
            return False
        return version >= self._ends.get(action.record.topic_partition, 0)


def describe_loss(index: str) -> str:
    return (
        f"index {index} has ignored records, because their documents have higher versions from another partition or "
        "an earlier topic: if those records are newer, set write.method=upsert, and produce them again; "
        "otherwise restart the task to end this warning"
    )
