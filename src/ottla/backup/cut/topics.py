"""Decides which topics and partitions existed at a moment between two restore points, and what each of them lacks.

The observations before and after the moment settle most of them. If a topic was created, deleted or extended between
these two, the change precedes the moment only if something has used it by then. Each such decision concerns one topic.
"""

import itertools
from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from ottla.backup.cut.derived import find_later_output
from ottla.backup.cut.jobs import Jobs
from ottla.backup.cut.survey import Survey
from ottla.backup.cut.target import Target, partitions_of, with_topics
from ottla.backup.deviations import Cause
from ottla.backup.layout import PartitionState, Point, TopicOffsets, TopicState
from ottla.backup.trimmed_topics import is_trimmed_by_its_reader
from ottla.model import TopicPartition
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.model.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS
from ottla.services.state_topics import is_state_topic

LOSSES: Final = (Cause.OFFLINE, Cause.DELETED, Cause.NOT_COPIED, Cause.COMPACTED)
_FIRST_UNUSED_LOG_ID: Final = 2**62


def topics_at_moment(target: Target, survey: Survey, jobs: Jobs, seams: Mapping[TopicPartition, int]) -> Target:
    """Return the target with the topics of the moment. ``seams`` are the offsets at which copies were joined."""
    derived = {partition: found.derived for partition, found in survey.partitions.items() if found.earlier_writers}
    survey.later_output, suspects = find_later_output(derived)
    chooser = _Chooser(target, survey, jobs)
    target = with_topics(target, chooser.topics())
    states = partitions_of(target.topics)
    ceilings = dict(target.ceilings)
    for partition, offset in survey.later_output.items():
        if partition in states and states[partition].log_id == survey.states[partition].log_id:
            chooser.deviations[Cause.OUTPUT_LEFT_OUT].add(partition.topic)
            ceilings[partition] = max(offset, target.floors[partition])
    chooser.deviations[Cause.LATER_RECORDS] |= suspects & {topic.name for topic in target.topics}
    later = partitions_of(chooser.later.values())
    gaps = {
        partition: offset
        for partition, offset in seams.items()
        if partition in survey.partitions
        and (survey.partitions[partition].lacks_records or later[partition].start_offset > offset)
    }
    return replace(target, ceilings=ceilings, gaps=gaps, deviations=chooser.deviations)


class _Chooser:
    def __init__(self, target: Target, survey: Survey, jobs: Jobs) -> None:
        assert target.interval is not None
        self.deviations: dict[Cause, set[str]] = defaultdict(set)
        self._interval = target.interval
        self._survey = survey
        self._jobs = jobs
        self._candidates = {topic.name: topic for topic in target.topics}
        earlier = target.interval.earlier
        self._earlier = {topic.name: topic for topic in earlier.topics} if earlier else {}
        self.later = {topic.name: topic for topic in target.interval.later.topics}
        self._unused_log_ids = itertools.count(_FIRST_UNUSED_LOG_ID)
        self._committed = {partition for group in survey.groups.values() for partition in group.at_moment}

    def topics(self) -> list[TopicState]:
        names = dict.fromkeys([*self._candidates, *self._earlier, *self._interval.before.topics])
        topics = [topic for name in names if (topic := self._topic(name)) is not None]
        for topic in topics:
            if any(state.is_offline for state in topic.partitions):
                self.deviations[Cause.OFFLINE].add(topic.name)
            if topic.name not in INTERNAL_TOPICS:
                self._check_records(topic)
            elif topic.name == CONSUMER_OFFSETS and self._has_diverged(topic):
                self.deviations[Cause.NOT_COPIED].add(topic.name)
        compacted = self._survey.compacted_coordinators()
        inputs = {
            name for group in self._survey.groups.values() if group.coordinator in compacted for name in group.inputs
        }
        self.deviations[Cause.OFFSETS_COMPACTED] = inputs & {topic.name for topic in topics}
        return topics

    def _has_diverged(self, topic: TopicState) -> bool:
        later = self.later.get(topic.name)
        if later is None:
            return True
        return any(own.log_id != other.log_id for own, other in zip(topic.partitions, later.partitions, strict=False))

    def _topic(self, name: str) -> TopicState | None:
        candidate = self._candidates.get(name)
        if name in INTERNAL_TOPICS or self._interval.earlier is None:
            return candidate or self._earlier.get(name)
        if _is_hidden(name, self._interval.later):
            if name in self._earlier:
                self.deviations[Cause.NOT_COPIED].add(name)
            return self._earlier.get(name)
        before = self._interval.before.topics.get(name)
        after = self._interval.after.topics.get(name)
        if before is None and after is not None and _is_hidden(name, self._interval.earlier):
            return self._copy_of(name, after, after)
        if before is None:
            return None if after is None else self._created(name, after)
        if after is not None and after.topic_id == before.topic_id:
            return self._copy_of(name, before, after)
        if after is not None and self._has_recent_records(name, after):
            return self._copy_of(name, None, after)
        topic = self._copy_of(name, before, before)
        if topic is not None:
            self.deviations[Cause.DELETED].add(name)
        return topic

    def _created(self, name: str, after: TopicOffsets) -> TopicState | None:
        """Return a topic that was created between the two observations, unless its records say that it came later."""
        topic = self._candidates.get(name)
        if topic is None or topic.topic_id != after.topic_id or self._used_partitions(topic):
            return self._copy_of(name, None, after)
        found = [self._survey.partitions[TopicPartition(name, index)] for index in range(len(topic.partitions))]
        is_complete = not any(after.start_offsets) and not any(partition.lacks_records for partition in found)
        is_needed = name in self._jobs.needed_topics or is_state_topic(name)
        if name in self._jobs.later_topics or (any(after.end_offsets) and is_complete and not is_needed):
            self.deviations[Cause.TOPIC_LEFT_OUT].add(name)
            return None
        self.deviations[Cause.TOPIC_KEPT].add(name)
        return self._copy_of(name, after, after)

    def _copy_of(self, name: str, before: TopicOffsets | None, after: TopicOffsets) -> TopicState | None:
        """Return the backup's copy of a topic, with the partitions of the moment."""
        copies = (self._candidates.get(name), self._earlier.get(name))
        topic = next((copy for copy in copies if copy is not None and copy.topic_id == after.topic_id), None)
        if topic is None:
            self.deviations[Cause.NEVER_COPIED].add(name)
            return None
        count = len(after.end_offsets)
        known = len(before.end_offsets) if before is not None else 0
        if known < count:
            used = max(self._used_partitions(topic), default=0) + 1
            if used <= known:
                count = known
                self.deviations[Cause.PARTITIONS_LEFT_OUT].add(name)
            elif used < count:
                # With fewer partitions than it had, the keys of the restored records would change their partitions.
                self.deviations[Cause.PARTITIONS_KEPT].add(name)
        # A topic that was extended and then deleted has partitions that no restore point has.
        missing = [
            PartitionState(log_id=next(self._unused_log_ids), start_offset=0, cut_offset=0, end_offset=0)
            for _ in range(len(topic.partitions), count)
        ]
        copied = map(_without_later_trim, topic.partitions[:count], after.end_offsets)
        return replace(topic, partitions=(*copied, *missing))

    def _used_partitions(self, topic: TopicState) -> list[int]:
        if topic.topic_id != self._id_of_candidate(topic.name):
            return []
        partitions = [TopicPartition(topic.name, index) for index in range(len(topic.partitions))]
        return [
            partition.partition
            for partition in partitions
            if self._survey.partitions[partition].is_used or partition in self._committed
        ]

    def _id_of_candidate(self, name: str) -> str | None:
        return self._candidates[name].topic_id if name in self._candidates else None

    def _has_recent_records(self, name: str, after: TopicOffsets) -> bool:
        """Return True if the successor of a deleted topic was written to before the moment."""
        if after.topic_id != self._id_of_candidate(name):
            return False
        found = (self._survey.partitions[TopicPartition(name, index)] for index in range(len(after.end_offsets)))
        return any(partition.is_used and partition.is_recent for partition in found)

    def _check_records(self, topic: TopicState) -> None:
        """Record how the copies of a topic may differ from the moment."""
        name = topic.name
        later = self.later.get(name)
        is_current = later is not None and later.topic_id == topic.topic_id
        if later is not None and is_current and _lasting_configs(later) != _lasting_configs(topic):
            self.deviations[Cause.SETTINGS].add(name)
        is_trimmed = is_trimmed_by_its_reader(name)
        for index, state in enumerate(topic.partitions):
            partition = TopicPartition(name, index)
            before = self._interval.before.offsets(topic.topic_id, partition)
            after = self._interval.after.offsets(topic.topic_id, partition)
            if after is None:
                continue
            start = 0 if before is None else before.start
            if later is None or not is_current or later.partitions[index].log_id != state.log_id:
                # The copy ends at the earlier point: the topic was deleted after the observation, or its log diverged.
                if is_current or after.stop > state.cut_offset:
                    self.deviations[Cause.NOT_COPIED].add(name)
            elif self._survey.partitions[partition].lacks_records:
                self.deviations[Cause.COMPACTED if _is_compacted(topic) else Cause.NOT_COPIED].add(name)
            # No backup has what retention deleted before it began, but an application still needed its own records.
            elif state.start_offset > start and after.stop > 0 and (self._interval.earlier or is_trimmed):
                self.deviations[Cause.NOT_COPIED].add(name)
            if after.start > max(start, state.start_offset) and not is_trimmed:
                self.deviations[Cause.LOG_START].add(name)


def _without_later_trim(state: PartitionState, later_end_offset: int) -> PartitionState:
    """Return a partition at offset 0 if it got its first record after the moment, and lost it before any copy."""
    if later_end_offset == 0 and state.start_offset > 0:
        return replace(state, start_offset=0, cut_offset=0, end_offset=0)
    return state


def _is_hidden(topic: str, point: Point) -> bool:
    """Return True if a topic existed at a restore point that does not have it."""
    return topic in point.excluded_topics or topic in point.denied_topics


def _is_compacted(topic: TopicState) -> bool:
    return "compact" in {**topic.inherited_configs, **topic.configs}.get("cleanup.policy", "")


def _lasting_configs(topic: TopicState) -> dict[str, str]:
    """Return the settings without those that come and go with each move of the balancer, and are never restored."""
    return {name: value for name, value in topic.configs.items() if name not in THROTTLED_REPLICAS}
