"""Tells the version conflicts that lose a record from those of a replay. The rule is pure.

A document's version is the offset of its record. In a replay, that record is in the same partition. A version beyond
the partition's end is therefore from another partition, or from before the topic was restored or created again.
"""

from collections.abc import Callable, Sequence
from functools import cache

from ottla.connect.api.output import TopicExtent
from ottla.connect.connectors.elasticsearch.actions import Action
from ottla.connect.connectors.elasticsearch.cluster import Item


def lost_actions(
    batch: Sequence[Action], items: Sequence[Item], extent_of: Callable[[str], TopicExtent | None]
) -> list[Action]:
    """Return the actions that were refused for a version which their partition does not have."""
    extent_of = cache(extent_of)
    lost = []
    for action, item in zip(batch, items, strict=True):
        version = item.stored_version
        if version is None or version <= action.record.offset:
            continue
        topic, partition = action.record.topic_partition
        extent = extent_of(topic)
        if extent is not None and version >= extent.ends.get(partition, 0):
            lost.append(action)
    return lost


def describe_loss(index: str) -> str:
    return (
        f"index {index} has ignored records, because their documents have higher versions from another partition or "
        "an earlier topic: set write.method=upsert, and produce the current values of those keys again"
    )
