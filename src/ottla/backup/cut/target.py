"""Chooses the restore points for a moment, and with them the range in which each partition is cut."""

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from datetime import UTC, datetime, timedelta

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.cut.errors import CutError
from ottla.backup.cut.interval import Interval, interval_around
from ottla.backup.cut.partition_plan import PartitionPlan
from ottla.backup.deviations import Cause
from ottla.backup.layout import PartitionState, Point, TopicState
from ottla.groups.records import CommittedOffset, OffsetKey
from ottla.model import TopicPartition
from ottla.model.internal_topics import INTERNAL_TOPICS, SHARE_GROUP_STATE


class Fallback(Struct, frozen=True, kw_only=True):
    """The partitions and groups that are restored as of the earlier restore point (``jobs``)."""

    partitions: Mapping[TopicPartition, PartitionPlan] = {}
    groups: frozenset[str] = frozenset()
    group_offsets: Mapping[OffsetKey, CommittedOffset] = {}


class Target(Struct, frozen=True, kw_only=True):
    """The moment to restore."""

    moment_ms: int
    point: Point
    """The source of ACLs, quotas and other state that is not in a log."""
    topics: tuple[TopicState, ...]
    floors: Mapping[TopicPartition, int]
    """The offsets below which batches are known to precede the moment."""
    ceilings: Mapping[TopicPartition, int]
    """The offsets from which batches are known to follow the moment. Timestamps decide between the two."""
    interval: Interval | None = None
    """None if the moment is that of a restore point."""
    gaps: Mapping[TopicPartition, int] = {}
    """The offsets at which the copies of some partitions were interrupted, so that markers may be missing."""
    fallback: Fallback = Fallback()
    pruned_share_state: frozenset[int] = frozenset()
    """The partitions of ``__share_group_state`` that end at the earlier restore point, or are empty without one."""
    deviations: Mapping[Cause, AbstractSet[str]] = {}
    notices: tuple[str, ...] = ()


def choose_target(points: Sequence[Point], at_ms: int | None) -> Target:
    """Return the state at ``at_ms``; without it, the newest one. Raises ``CutError``.

    Between two points it has the topics of the later one, until ``topics_at_moment`` has the evidence to choose.
    """
    if not points:
        raise CutError("the backup has no restore point", "run `ottla backup create` until it finishes.")
    newest = points[-1]
    if at_ms is None:
        return at_point(newest)
    if at_ms > newest.moment_ms:
        target = at_point(newest)
        return replace(
            target,
            deviations={
                **target.deviations,
                Cause.BACKUP_ENDS: {topic.name for topic in newest.topics} - INTERNAL_TOPICS,
            },
            notices=(f"the backup ends at {moment_text(newest.moment_ms)}, before {moment_text(at_ms)}",),
        )
    index = bisect_left(points, at_ms, key=lambda point: point.moment_ms)
    later = points[index]
    if later.moment_ms == at_ms:
        return at_point(later)
    if index > 0 and points[index - 1].cut_ms > at_ms:
        # That point was still being read at the moment, and may have later records.
        index -= 1
    return between(points[index - 1] if index > 0 else None, later, at_ms)


def moment_text(moment_ms: int) -> str:
    """Return a time as ``--at`` accepts it: ``2026-03-01T02:00:00.250Z``."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=moment_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def at_point(point: Point) -> Target:
    cuts = {partition: state.cut_offset for partition, state in partitions_of(point.topics).items()}
    offline = {topic.name for topic in point.topics if any(state.is_offline for state in topic.partitions)}
    return Target(
        moment_ms=point.moment_ms,
        point=point,
        topics=point.topics,
        floors=cuts,
        ceilings=cuts,
        deviations={Cause.OFFLINE: offline},
    )


def between(earlier: Point | None, later: Point, at_ms: int) -> Target:
    """Take the logs from the later point, and all settings from the earlier one."""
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
    target = Target(
        moment_ms=at_ms,
        point=point,
        topics=(),
        floors={},
        ceilings={},
        interval=interval_around(at_ms, earlier, later),
        notices=tuple(notices),
    )
    earlier_topics = {(topic.name, topic.topic_id): topic for topic in earlier.topics} if earlier else {}
    topics = []
    for topic in later.topics:
        before = earlier_topics.get((topic.name, topic.topic_id), replace(topic, partitions=()))
        partitions = list(topic.partitions)
        for index, state in enumerate(before.partitions[: len(partitions)]):
            partitions[index] = _continued(state, partitions[index])
        if topic.name == SHARE_GROUP_STATE:
            # Brokers prune it every few minutes, and its records are changes to the state before them.
            pruned = _before_pruning(before, topic)
            partitions = [pruned.get(index, state) for index, state in enumerate(partitions)]
            target = replace(target, pruned_share_state=frozenset(pruned))
        topics.append(replace(before, partitions=tuple(partitions)))
    return with_topics(target, topics)


def with_topics(target: Target, topics: Iterable[TopicState]) -> Target:
    """Return a target between two points with these copies, bounded by the observations around the moment."""
    assert target.interval is not None
    bounded = []
    floors = {}
    ceilings = {}
    for topic in topics:
        states = []
        for index, state in enumerate(topic.partitions):
            partition = TopicPartition(topic.name, index)
            before = target.interval.before.offsets(topic.topic_id, partition)
            if before is None:
                before = range(0)
            after = target.interval.after.offsets(topic.topic_id, partition)
            start = min(max(state.start_offset, before.start), state.cut_offset)
            floors[partition] = min(max(start, before.stop), state.cut_offset)
            ceiling = state.cut_offset if after is None else min(after.stop, state.cut_offset)
            ceilings[partition] = max(ceiling, floors[partition])
            states.append(replace(state, start_offset=start))
        bounded.append(replace(topic, partitions=tuple(states)))
    return replace(target, topics=tuple(bounded), floors=floors, ceilings=ceilings)


def partitions_of(topics: Iterable[TopicState]) -> dict[TopicPartition, PartitionState]:
    return {
        TopicPartition(topic.name, index): state for topic in topics for index, state in enumerate(topic.partitions)
    }


def _continued(before: PartitionState, after: PartitionState) -> PartitionState:
    """Return a partition from the earlier point on. It ends there if the later point has another log."""
    if before.log_id == after.log_id:
        return replace(after, start_offset=before.start_offset)
    return before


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
