"""Notices that a copy was written from another log than the one that its topic is now.

After a restore, the copy can have changes that the topic has lost, and no later record need undo them. The committed
offsets go back with the topic, so each sink stores the positions with its copy.
"""

from collections.abc import Collection
from typing import Final

from msgspec import Struct

from ottla.client import KafkaError
from ottla.connect.api.input import SinkInput

REASON: Final = "its topic was restored or created again"


class Position(Struct, frozen=True):
    """A copy has the records of a partition before ``end``, and perhaps later ones."""

    topic: str
    topic_id: str
    partition: int
    end: int


def is_from_another_log(positions: Collection[Position], topics: SinkInput, *, is_rebuildable: bool) -> bool:
    """Return True if a topic has another ID now, or ends before a position. A deleted topic replaces no copy.

    The ends are unknown while a partition is offline. That raises ``KafkaError`` only for a copy that would be rebuilt:
    a warning is not worth holding up the other partitions.
    """
    ids = {topic: topics.topic_id(topic) for topic in {position.topic for position in positions}}
    if any(ids[position.topic] not in (None, position.topic_id) for position in positions):
        return True
    try:
        extents = {topic: topics.extent(topic) for topic in ids}
    except (KafkaError, OSError):
        if is_rebuildable:
            raise
        return False
    for position in positions:
        extent = extents[position.topic]
        if extent is not None and extent.ends.get(position.partition, 0) < position.end:
            return True
    return False


def may_differ(copy: str, *, keep: str, refill: str = "empty or drop the table") -> str:
    """Return the warning about a copy from another log that the sink may not rebuild, with both ways to end it."""
    return (
        f"{copy} may differ from its source, because {REASON}: if the topic has all rows, stop the connector, "
        f"reset its offsets, and {refill}; to keep the copy as it is, {keep}"
    )
