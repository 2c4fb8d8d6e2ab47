"""Changes of a group's state in the share coordinator: initialization, reset and deletion.

The two coordinators have different logs, so a change has three steps. A ``begin_*`` command records the intent and
answers with a ``StateChange``. The caller sends that to the share coordinator. ``finish`` records the outcome. The
caller runs one change of a group at a time.

Invariants:
- Every partition that may have state is listed in ``state_topics``, so deleting the group leaves nothing behind.
- A failed reset leaves a partition initialized. Initializing it again would discard its progress.
- Each attempt for a partition has a higher state epoch, which fences the requests of earlier attempts.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from ottla.config.groups.share import ShareGroupConfig
from ottla.groups.consumer.topics import topics_by_id
from ottla.groups.group import ShardDecision, Step
from ottla.groups.kinds import ShardContext
from ottla.groups.records import GroupKind, ShardRecord
from ottla.groups.share import records
from ottla.groups.share.assignor import by_topic
from ottla.groups.share.commands import NO_START_OFFSET, PartitionId, StateChange
from ottla.groups.share.group import ShareGroup, subscribed_names
from ottla.groups.share.records import StateTopic
from ottla.model import Decision, Uuid
from ottla.wire.errors import ErrorCode, KafkaError


class RunningChange(NamedTuple):
    change: StateChange
    started_ms: int


class StateChanges:
    """The commands that change the share state of the groups of one shard."""

    __slots__ = ("_context", "_groups", "running")

    def __init__(self, context: ShardContext, groups: Mapping[str, ShareGroup]) -> None:
        self._context = context
        self._groups = groups
        self.running: dict[str, RunningChange] = {}
        """By group id. It is not stored: a new coordinator begins its own attempt."""

    def begin_initialization(self, group_id: str, now_ms: int) -> ShardDecision:
        """Begin to create the state of all subscribed partitions that have none.

        A partition that was added to a topic of the group starts at offset 0, so that none of its records is skipped.
        So does a topic that was created after a member had subscribed to it.
        """
        group = self._existing(group_id)
        topics = topics_by_id(self._context.topics, subscribed_names(group.members.values()))
        start_offsets = {
            partition: 0 if group.starts_at_zero(topics[partition.topic_id]) else NO_START_OFFSET
            for partition in group.uninitialized(topics.values())
        }
        is_retry = any(topic.initializing or topic.is_deleting for topic in group.state_topics.values())
        epoch = group.epoch + 1 if is_retry and start_offsets else group.epoch
        return self._begin_initializing(group, epoch, start_offsets, Step(now_ms))

    def begin_reset(self, group_id: str, start_offsets: Mapping[PartitionId, int], now_ms: int) -> ShardDecision:
        """Begin to replace the state of these partitions. The group must be empty; it is created if need be."""
        step = Step(now_ms)
        group = self._groups.get(group_id)
        if group is None:
            self._context.claim(group_id, GroupKind.SHARE, step)
            group = ShareGroup(group_id)
        group.check_empty()
        epoch = group.epoch + 1 if start_offsets else group.epoch
        _announce_reset(group, start_offsets, step)
        return self._begin_initializing(group, epoch, start_offsets, step)

    def begin_deletion(self, group_id: str, topic_ids: Collection[Uuid] | None, now_ms: int) -> ShardDecision:
        """Begin to delete the state of these topics, or of all. The group must be empty."""
        group = self._existing(group_id)
        group.check_empty()
        topics = dict(group.state_topics)
        deleted = {}
        for topic_id, stored in group.state_topics.items():
            if topic_ids is None or topic_id in topic_ids:
                # An unfinished deletion has not recorded its partitions, so take all that the topic has.
                topic = self._context.topics.identified(topic_id)
                existing = () if topic is None else range(topic.partitions)
                deleted[topic_id] = tuple(sorted({*existing, *stored.initializing, *stored.initialized}))
                topics[topic_id] = StateTopic(stored.name, is_deleting=True)
        change = StateChange(group_id=group_id, state_epoch=group.epoch, deleted=deleted)
        return self._begin(group, change, topics, Step(now_ms))

    def finish(
        self, change: StateChange, failed: Collection[Uuid], now_ms: int, *, stored_epoch: int = 0
    ) -> ShardDecision:
        """Record the outcome of a change, and answer with ``ErrorCode.NONE``.

        ``failed`` has the topics with a failed partition. They count as failed as a whole, because otherwise the next
        attempt would take their remaining partitions for added ones. ``stored_epoch`` is the highest state epoch that
        fenced the change; the next attempt exceeds it. Raises NOT_COORDINATOR if another shard began the change.
        """
        running = self.running.get(change.group_id)
        if running is None or running.change is not change:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)
        step = Step(now_ms)
        group = self._groups.get(change.group_id)
        if group is not None:
            _write_epoch(group, stored_epoch, step)
            _write_topics(group, _finished(group.state_topics, change, failed), step)
        self._end(change.group_id, now_ms, has_failed=bool(failed))
        return step.decision(ErrorCode.NONE)

    def abandon(self, group_id: str, now_ms: int) -> ShardDecision:
        """End the group's change, if it has one, without knowing its outcome."""
        if group_id in self.running:
            self._end(group_id, now_ms, has_failed=True)
        return Decision(response=ErrorCode.NONE)

    def forget_topics(self, topic_ids: Collection[Uuid]) -> list[ShardRecord]:
        """Return the records that remove deleted topics from all groups. The share coordinator drops their state."""
        written: list[ShardRecord] = []
        for group in self._groups.values():
            # If one image both deletes a topic and creates it again, the group has never seen it missing.
            deleted = [topic.name for topic_id, topic in group.state_topics.items() if topic_id in topic_ids]
            group.awaited_topics.update(filter(group.is_subscribed_to, deleted))
            kept = {topic_id: topic for topic_id, topic in group.state_topics.items() if topic_id not in topic_ids}
            if len(kept) < len(group.state_topics):
                written.append(records.state_topics_record(group.group_id, kept))
        return written

    def _existing(self, group_id: str) -> ShareGroup:
        if group_id not in self._groups:
            raise self._context.not_found(group_id, GroupKind.SHARE)
        return self._groups[group_id]

    def _begin_initializing(
        self, group: ShareGroup, epoch: int, start_offsets: Mapping[PartitionId, int], step: Step
    ) -> ShardDecision:
        topics = dict(group.state_topics)
        for topic_id, indexes in by_topic(start_offsets).items():
            topic = self._context.topics.identified(topic_id)
            if topic is None:
                raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID)
            stored = topics.get(topic_id, StateTopic(topic.name))
            initializing = stored.initializing.union(indexes) - stored.initialized
            topics[topic_id] = StateTopic(topic.name, initializing, stored.initialized)
        _write_epoch(group, epoch, step)
        change = StateChange(group_id=group.group_id, state_epoch=epoch, start_offsets=start_offsets)
        return self._begin(group, change, topics, step)

    def _begin(
        self, group: ShareGroup, change: StateChange, topics: Mapping[Uuid, StateTopic], step: Step
    ) -> ShardDecision:
        _write_topics(group, topics, step)
        self.running[group.group_id] = RunningChange(change, step.now_ms)
        return step.decision(change)

    def _end(self, group_id: str, now_ms: int, *, has_failed: bool) -> None:
        del self.running[group_id]
        if has_failed and group_id in self._groups:
            config = self._context.config(ShareGroupConfig.resolve, group_id)
            backoff_ms = min(config.initialize_retry_interval_ms, config.heartbeat_interval_ms)
            self._groups[group_id].initialize_after_ms = now_ms + backoff_ms


def _finished(
    before: Mapping[Uuid, StateTopic], change: StateChange, failed: Collection[Uuid]
) -> dict[Uuid, StateTopic]:
    initialized = by_topic(change.start_offsets)
    after = {}
    for topic_id, topic in before.items():
        if topic_id in failed:
            after[topic_id] = topic
        elif topic_id not in change.deleted:
            done = frozenset(initialized.get(topic_id, ()))
            after[topic_id] = topic._replace(
                initializing=topic.initializing - done, initialized=topic.initialized | done
            )
    return after


def _write_epoch(group: ShareGroup, epoch: int, step: Step) -> None:
    """Raise the group's epoch to ``epoch``. The state epoch is the group's epoch at the time of an attempt."""
    if epoch > group.epoch:
        step.write(records.epoch_record(group.group_id, epoch, group.metadata_hash))
        if group.is_empty:
            step.write(records.assignment_epoch_record(group.group_id, epoch, 0))


def _announce_reset(group: ShareGroup, start_offsets: Mapping[PartitionId, int], step: Step) -> None:
    """List the partitions as initializing, as Apache Kafka does, and take that back in the same batch.

    A restore learns from this record that the share state of an earlier backup no longer applies.
    """
    announced = dict(group.state_topics)
    for topic_id, indexes in by_topic(start_offsets).items():
        if topic_id in announced:
            announced[topic_id] = announced[topic_id]._replace(initializing=frozenset(indexes))
    if announced != group.state_topics:
        step.write(records.state_topics_record(group.group_id, announced))
        step.write(records.state_topics_record(group.group_id, group.state_topics))


def _write_topics(group: ShareGroup, topics: Mapping[Uuid, StateTopic], step: Step) -> None:
    if topics != group.state_topics:
        step.write(records.state_topics_record(group.group_id, topics))
