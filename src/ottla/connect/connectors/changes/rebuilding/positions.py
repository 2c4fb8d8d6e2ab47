"""Notices that a copy was written from another log than the one that its topic is now. The rule is pure.

After a restore, the copy can have changes that the topic has lost, and no later record need undo them. The committed
offsets go back with the topic, so each sink stores the positions with its copy.
"""

from collections.abc import Callable, Iterable
from typing import Final

from msgspec import Struct

from ottla.connect.api.output import TopicExtent

REASON: Final = "its topic was restored or created again"


class Position(Struct, frozen=True):
    """A copy has the records of a partition before ``end``, and perhaps later ones."""

    topic: str
    topic_id: str
    partition: int
    end: int


def is_from_another_log(positions: Iterable[Position], extent_of: Callable[[str], TopicExtent | None]) -> bool:
    """Return True if a topic has another ID now, or ends before a position. A deleted topic replaces no copy."""
    extents: dict[str, TopicExtent | None] = {}
    for position in positions:
        if position.topic not in extents:
            extents[position.topic] = extent_of(position.topic)
        extent = extents[position.topic]
        if extent and (extent.topic_id != position.topic_id or extent.ends.get(position.partition, 0) < position.end):
            return True
    return False


def may_differ(copy: str, *, keep: str, refill: str = "empty or drop the table") -> str:
    """Return the warning about a copy from another log that the sink may not rebuild, with both ways to end it."""
    return (
        f"{copy} may differ from its source, because {REASON}: if the topic has all rows, stop the connector, "
        f"reset its offsets, and {refill}; to keep the copy as it is, {keep}"
    )
