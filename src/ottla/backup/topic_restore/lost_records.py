"""Count the last records of a deleted or emptied topic, which came after its last restore point. Pure.

``--follow`` copies records only for a restore point, but its samples show how far the topic has grown since.
"""

from collections.abc import Sequence

from ottla.backup.layout import Point, TopicState


def lost_offsets(points: Sequence[Point], moment_ms: int, topic: TopicState) -> int:
    """Return how many offsets are known to have followed a topic's restore point, and were gone at the next one."""
    following = next((point for point in points if point.moment_ms > moment_ms), None)
    if following is None:
        return 0
    later = next((found for found in following.topics if _is_same(found, topic)), None)
    if later is not None:
        gone_below = dict(enumerate(state.start_offset for state in later.partitions))
    else:
        gone_below = {}
        for sample in following.samples:
            if (listed := sample.changes.get(topic.name)) is not None and listed.topic_id == topic.topic_id:
                gone_below |= {index: end for index, end in enumerate(listed.end_offsets) if end >= 0}
    cuts = dict(enumerate(state.cut_offset for state in topic.partitions))
    return sum(max(0, offset - cuts.get(index, 0)) for index, offset in gone_below.items())


def _is_same(one: TopicState, other: TopicState) -> bool:
    return (one.name, one.topic_id) == (other.name, other.topic_id)
