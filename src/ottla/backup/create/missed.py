"""Counts the records that the source has deleted between two restore points before they were copied. Pure.

The count follows from the two points alone, so it does not depend on how often a run was killed or began again.
"""

from collections.abc import Collection, Iterator, Sequence

from ottla.backup.layout import Point, TopicState
from ottla.backup.trimmed_topics import is_trimmed_by_its_reader
from ottla.model import TopicPartition
from ottla.model.backup_status import MissedRecords


def missed_records(previous: Point | None, topics: Sequence[TopicState], moment_ms: int) -> MissedRecords | None:
    """Return the total up to a new restore point, without the records that were gone before the backup could read."""
    if previous is None:
        return None
    total = previous.missed
    for partition, offsets in _gaps(previous, topics):
        total = MissedRecords(
            count=len(offsets) + (0 if total is None else total.count),
            first_ms=moment_ms if total is None else total.first_ms,
            last_ms=moment_ms,
            last=f"offsets {offsets[0]} to {offsets[-1]} of {partition}",
        )
    return total


def last_copied(previous: Point | None, denied_topics: Collection[str]) -> tuple[TopicState, ...]:
    """Return how far the denied topics were copied, so that their gaps can be counted when they are readable again."""
    if previous is None:
        return ()
    return tuple(topic for topic in (*previous.topics, *previous.last_copied) if topic.name in denied_topics)


def _gaps(previous: Point, topics: Sequence[TopicState]) -> Iterator[tuple[TopicPartition, range]]:
    earlier = {(topic.name, topic.topic_id): topic.partitions for topic in (*previous.topics, *previous.last_copied)}
    never_readable = set(previous.denied_topics) - {topic.name for topic in previous.last_copied}
    never_readable.update(previous.excluded_topics)
    for topic in topics:
        if is_trimmed_by_its_reader(topic.name) or topic.name in never_readable:
            continue
        before = earlier.get((topic.name, topic.topic_id), ())
        for index, state in enumerate(topic.partitions):
            is_new = index >= len(before)
            if not is_new and before[index].log_id == state.log_id:
                continue  # One copy has no gaps.
            if not is_new and before[index].complete_until_ms == 0:
                continue  # It was offline whenever the backup tried.
            if offsets := range(0 if is_new else before[index].end_offset, state.start_offset):
                yield TopicPartition(topic.name, index), offsets
