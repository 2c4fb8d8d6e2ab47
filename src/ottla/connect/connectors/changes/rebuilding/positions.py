"""Notices that a copy was written from another log than the one that its topic is now.

After a restore, the copy can have changes that the topic has lost, and no later record need undo them. The committed
offsets go back with the topic, so each sink stores the positions with its copy.
"""

from collections.abc import Collection
from typing import Final

from msgspec import Struct

from ottla.connect.api.input import SinkInput

REASON: Final = "its topic was restored or created again"


class Position(Struct, frozen=True):
    """A copy has the records of a partition before ``end``, and perhaps later ones."""

    topic: str
    topic_id: str
    partition: int
    end: int


def is_replaced(topic: str, topic_id: str, topics: SinkInput) -> bool:
    """Return True if a topic has another ID now. A deleted topic replaces no copy."""
    return topics.topic_id(topic) not in (None, topic_id)


def is_from_another_log(positions: Collection[Position], topics: SinkInput, *, is_rebuildable: bool) -> bool:
    """Return True if a topic is replaced, or ends before a position.

    An offline partition raises ``KafkaError`` for a copy that would be rebuilt. Any other copy is judged by the online
    partitions: a warning is not worth holding them up.
    """
    by_topic: dict[tuple[str, str], list[Position]] = {}
    for position in positions:
        by_topic.setdefault((position.topic, position.topic_id), []).append(position)
    return any(
        is_replaced(topic, topic_id, topics) or _ends_before(topic, own, topics, needs_all=is_rebuildable)
        for (topic, topic_id), own in by_topic.items()
    )


def _ends_before(topic: str, positions: Collection[Position], topics: SinkInput, *, needs_all: bool) -> bool:
    if needs_all:
        extent = topics.extent(topic)
        return extent is not None and any(extent.ends.get(each.partition, 0) < each.end for each in positions)
    ends = topics.online_ends(topic)
    return bool(ends) and any((end := ends.get(each.partition, 0)) is not None and end < each.end for each in positions)


def may_differ(copy: str, *, keep: str, refill: str = "empty or drop the table") -> str:
    """Return the warning about a copy from another log that the sink may not rebuild, with both ways to end it."""
    return (
        f"{copy} may differ from its source, because {REASON}: if the topic has all rows, stop the connector, "
        f"reset its offsets, and {refill}; to keep the copy as it is, {keep}"
    )
