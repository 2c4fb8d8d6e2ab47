"""Puts the state that some jobs had at the earlier restore point into the target of a later moment."""

from collections.abc import Mapping

from msgspec.structs import replace

from ottla.backup.cut.jobs import Rollback
from ottla.backup.cut.partition_plan import PartitionPlan
from ottla.backup.cut.planner import Planner
from ottla.backup.cut.survey import Survey
from ottla.backup.cut.target import Fallback, Target, partitions_of
from ottla.backup.deviations import Cause
from ottla.backup.layout import PartitionState, TopicState
from ottla.groups.records import CommittedOffset, OffsetKey
from ottla.model import TopicPartition


def with_fallback(target: Target, survey: Survey, rollback: Rollback, earlier: Planner | None) -> Target:
    """``earlier`` has read the topics of the rollback at the earlier point. It is None if there is no such point."""
    if not rollback.topics and not rollback.groups:
        return target
    assert target.interval is not None
    plans = {} if earlier is None else earlier.finish().partitions
    earlier_topics = {} if earlier is None else {topic.name: topic for topic in target.point.topics}
    empty = PartitionPlan(end_offset=0, new_markers=(), leader_epoch=0, timestamp=target.moment_ms)
    topics = {topic.name: topic for topic in target.topics}
    partitions = {}
    for name in rollback.topics & topics.keys():
        states = list(_earlier_states(topics[name], earlier_topics.get(name)))
        for index, state in enumerate(states):
            partition = TopicPartition(name, index)
            plan = partitions[partition] = plans.get(partition, empty)
            states[index] = replace(state, cut_offset=plan.end_offset, end_offset=plan.end_offset)
        topics[name] = replace(earlier_topics.get(name, topics[name]), partitions=tuple(states))
    # A job that is new since the earlier point begins where it was told to.
    offsets = {
        key: committed
        for group in rollback.groups
        for key, committed in survey.groups[group].start_offsets.items()
        if key.topic not in rollback.topics
    }
    if earlier is not None:
        offsets |= {key: offset for key, offset in earlier.group_offsets().items() if key.group_id in rollback.groups}
    rewound = _rewind_inputs(target, topics, offsets)
    ends = {partition: plan.end_offset for partition, plan in partitions.items()}
    # What else is uncertain about the records of these topics no longer matters.
    replaced = (Cause.NOT_COPIED, Cause.COMPACTED, Cause.LATER_RECORDS, Cause.OUTPUT_LEFT_OUT, Cause.OFFSETS_COMPACTED)
    deviations = {
        cause: names - rollback.topics if cause in replaced else names for cause, names in target.deviations.items()
    }
    deviations[Cause.LOG_START] = {*deviations.get(Cause.LOG_START, ()), *rewound}
    offline = {name for name, topic in topics.items() if any(state.is_offline for state in topic.partitions)}
    deviations[Cause.OFFLINE] = {*deviations.get(Cause.OFFLINE, ()), *offline}
    deviations[Cause.JOB_FALLS_BACK] = rollback.topics & topics.keys()
    deviations[Cause.OUTPUT_REPEATED] = rollback.shared_topics & topics.keys()
    return replace(
        target,
        topics=tuple(topics.values()),
        floors={**target.floors, **ends},
        ceilings={**target.ceilings, **ends},
        fallback=Fallback(partitions=partitions, groups=frozenset(rollback.groups), group_offsets=offsets),
        deviations=deviations,
    )


def _rewind_inputs(
    target: Target, topics: dict[str, TopicState], offsets: Mapping[OffsetKey, CommittedOffset]
) -> set[str]:
    """Let ``topics`` start at the jobs' offsets, if the backup has those records. Return the changed ones."""
    earlier = partitions_of(target.point.topics)
    changed = set()
    for key, committed in offsets.items():
        partition = TopicPartition(key.topic, key.partition)
        states = list(topics[key.topic].partitions) if key.topic in topics else []
        if key.partition >= len(states) or partition not in earlier:
            continue
        state = states[key.partition]
        start_offset = max(committed.offset, earlier[partition].start_offset)
        is_copied = earlier[partition].log_id == state.log_id and partition not in target.gaps
        if is_copied and start_offset < state.start_offset:
            states[key.partition] = replace(state, start_offset=start_offset)
            topics[key.topic] = replace(topics[key.topic], partitions=tuple(states))
            changed.add(key.topic)
    return changed


def _earlier_states(topic: TopicState, earlier: TopicState | None) -> tuple[PartitionState, ...]:
    """Return the partitions of a topic at the earlier point. Those that were added up to the moment are empty."""
    if earlier is not None and earlier.topic_id != topic.topic_id:
        return earlier.partitions
    known = () if earlier is None else earlier.partitions
    return (*known, *(replace(state, start_offset=0) for state in topic.partitions[len(known) :]))
