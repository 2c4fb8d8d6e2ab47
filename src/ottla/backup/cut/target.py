"""Chooses the restore points for a moment, and with them the range in which each partition is cut."""

from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.cut.errors import CutError
from ottla.backup.layout import REPARTITION_SUFFIX, PartitionState, Point, Slice, TopicState
from ottla.model import TopicPartition
from ottla.model.internal_topics import SHARE_GROUP_STATE

FindSlices = Callable[[int, int, int], Sequence[Slice]]
"""Returns the slices of a log id from a start offset to an end offset."""


class Interval(Struct, frozen=True, kw_only=True):
    """The times of the restore points before and after a moment. Before the first point, ``start_ms`` is None."""

    start_ms: int | None
    end_ms: int


class Target(Struct, frozen=True, kw_only=True):
    """The moment to restore."""

    moment_ms: int
    point: Point
    """The source of ACLs, quotas and other state that is not in a log."""
    topics: tuple[TopicState, ...]
    floors: Mapping[TopicPartition, int]
    """The offsets below which batches are known to precede the moment. Timestamps decide up to ``cut_offset``."""
    interval: Interval | None = None
    """None if the moment is that of a restore point."""
    pruned_share_state: frozenset[int] = frozenset()
    """The partitions of ``__share_group_state`` that end at the earlier restore point, or are empty without one."""
    notices: tuple[str, ...] = ()


def choose_target(points: Sequence[Point], at_ms: int | None, find_slices: FindSlices) -> Target:
    """Return the newest exact state at or before ``at_ms``; without it, the newest one. Raises ``CutError``."""
    if not points:
        raise CutError("the backup has no restore point", "run `ottla backup create` until it finishes.")
    newest = points[-1]
    if at_ms is None:
        return _at_point(newest)
    if at_ms > newest.moment_ms:
        return _at_point(newest, f"the backup ends at {moment_text(newest.moment_ms)}, before {moment_text(at_ms)}")
    index = bisect_left(points, at_ms, key=lambda point: point.moment_ms)
    later = points[index]
    if later.moment_ms == at_ms:
        return _at_point(later)
    passed_over = []
    if index > 0 and points[index - 1].cut_ms > at_ms:
        index -= 1
        passed_over.append(
            "a nearer restore point was still being read at that moment, and may have later records; "
            f"to restore it, use --at {moment_text(points[index].moment_ms)}"
        )
    earlier = points[index - 1] if index > 0 else None
    loss = _loss_between(earlier, later, find_slices)
    if loss is None:
        return _between(earlier, later, at_ms)
    reason = f"the backup lacks the state of {moment_text(at_ms)}, because {loss}"
    if earlier is None:
        raise CutError(reason, f"the oldest restore point is --at {moment_text(points[0].moment_ms)}.")
    return _at_point(earlier, f"{reason}; the restore point {moment_text(earlier.moment_ms)} is restored", *passed_over)


def moment_text(moment_ms: int) -> str:
    """Return a time as ``--at`` accepts it: ``2026-03-01T02:00:00.250Z``."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=moment_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _at_point(point: Point, *notices: str) -> Target:
    floors = {
        TopicPartition(topic.name, index): partition.cut_offset
        for topic in point.topics
        for index, partition in enumerate(topic.partitions)
    }
    return Target(moment_ms=point.moment_ms, point=point, topics=point.topics, floors=floors, notices=notices)


def _loss_between(earlier: Point | None, later: Point, find_slices: FindSlices) -> str | None:
    """Return why records that were written between two points may have been removed before they were copied."""
    later_topics = {topic.name: topic for topic in later.topics}
    floors: dict[int, int] = {}
    for topic in earlier.topics if earlier else ():
        successor = later_topics.get(topic.name)
        if successor is None or successor.topic_id != topic.topic_id:
            return f"the topic {topic.name} was deleted before the next restore point"
        if topic.name == SHARE_GROUP_STATE:
            continue
        for index, (before, after) in enumerate(zip(topic.partitions, successor.partitions, strict=False)):
            if after.log_id != before.log_id and after.start_offset > before.end_offset:
                return f"records of {topic.name}-{index} were removed before they were copied"
            if after.log_id != before.log_id:
                return f"{topic.name}-{index} was copied again from its start for the next restore point"
            floors[before.log_id] = before.cut_offset
    return _loss_in_logs(later, floors, find_slices, is_first=earlier is None)


def _loss_in_logs(later: Point, floors: Mapping[int, int], find_slices: FindSlices, *, is_first: bool) -> str | None:
    """Return which log lacks records from its floor on. ``floors`` has the log ids of the earlier point."""
    for topic in later.topics:
        if topic.name == SHARE_GROUP_STATE:
            continue
        for index, partition in enumerate(topic.partitions):
            lacks_start = partition.log_id not in floors and partition.start_offset > 0
            if lacks_start and not is_first:
                return f"records of the new partition {topic.name}-{index} were removed before they were copied"
            # No backup has what retention deleted before it began, but an application still needed these records.
            if lacks_start and topic.name.endswith(REPARTITION_SUFFIX):
                return f"records of {topic.name}-{index} were removed before they were copied"
            floor = floors.get(partition.log_id, partition.start_offset)
            if floor >= partition.cut_offset:
                continue
            slices = find_slices(partition.log_id, floor, partition.cut_offset)
            if any(found.compacted_below > floor for found in slices):
                return f"{topic.name}-{index} was compacted before it was copied"
    return None


def _between(earlier: Point | None, later: Point, at_ms: int) -> Target:
    """Take the logs from the later point, and their starts and all settings from the earlier one."""
    earlier_topics = {topic.name: topic for topic in earlier.topics} if earlier else {}
    topics = []
    floors = {}
    pruned: dict[int, PartitionState] = {}
    for topic in later.topics:
        before = earlier_topics.get(topic.name, replace(topic, partitions=()))
        partitions = list(topic.partitions)
        for index, partition in enumerate(topic.partitions):
            floor = partition.start_offset
            if index < len(before.partitions):
                floor = before.partitions[index].cut_offset
                partitions[index] = replace(partition, start_offset=before.partitions[index].start_offset)
            floors[TopicPartition(topic.name, index)] = floor
        if topic.name == SHARE_GROUP_STATE:
            # Brokers prune it every few minutes. That is no reason to restore all other topics to an earlier time.
            pruned = _before_pruning(before, topic)
            partitions = [pruned.get(index, partition) for index, partition in enumerate(partitions)]
        topics.append(replace(before, partitions=tuple(partitions)))
    point = earlier or later
    notices = [f"topic settings, ACLs and quotas are those of the restore point {moment_text(point.moment_ms)}"]
    if earlier is None:
        notices.append(
            "the moment precedes the oldest restore point: topics and records deleted before that are missing"
        )
        # The offsets that the point lists are those of a later time.
        if point.group_offsets:
            reason = f"the backup lacks the group offsets of {moment_text(at_ms)}"
            raise CutError(reason, f"the oldest restore point is --at {moment_text(later.moment_ms)}.")
    return Target(
        moment_ms=at_ms,
        point=point,
        topics=tuple(topics),
        floors=floors,
        interval=Interval(start_ms=earlier.moment_ms if earlier else None, end_ms=max(later.moment_ms, later.cut_ms)),
        pruned_share_state=frozenset(pruned),
        notices=tuple(notices),
    )


def _before_pruning(earlier: TopicState, later: TopicState) -> dict[int, PartitionState]:
    """Return the earlier state of each partition that lacks records between two points. It is empty for a new one."""
    pruned = {}
    for index, after in enumerate(later.partitions):
        if index < len(earlier.partitions):
            if earlier.partitions[index].log_id != after.log_id:
                pruned[index] = earlier.partitions[index]
        elif after.start_offset > 0:
            pruned[index] = replace(after, cut_offset=after.start_offset, end_offset=after.start_offset)
    return pruned
