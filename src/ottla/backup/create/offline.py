"""Lets a restore point go on without the partitions that have no leader.

Such a partition keeps its copy, so it continues without a gap when it is back.
"""

import time
from typing import Final

from ottla.backup.create.copies import Copies
from ottla.backup.create.source import Topics, TryAgain, leaderless
from ottla.backup.layout import PartitionState, Point
from ottla.backup.offline import offline_partitions
from ottla.model import TopicPartition

LEADER_SECONDS: Final = 10.0
"""An election or the creation of a topic takes less, and is no reason for an incomplete restore point."""


class OfflinePartitions:
    """Serves the attempts at one restore point."""

    def __init__(self, previous: Point | None, timeout_seconds: float) -> None:
        topics = () if previous is None else previous.topics
        self._previous_ms = 0 if previous is None else previous.moment_ms
        self._previous = {(topic.name, topic.topic_id): topic.partitions for topic in topics}
        self._known = offline_partitions(topics).keys()
        self._wait_seconds = min(LEADER_SECONDS, timeout_seconds / 4)
        self._seen_at: dict[TopicPartition, float] = {}

    def require_settled(self, topics: Topics) -> None:
        """Raise ``TryAgain`` while a partition may get a leader any moment, or if none has one."""
        offline = leaderless(topics)
        now = time.monotonic()
        self._seen_at = {partition: self._seen_at.get(partition, now) for partition in offline - self._known}
        waiting = {partition for partition, seen_at in self._seen_at.items() if now - seen_at < self._wait_seconds}
        if len(offline) == sum(len(topic.leaders) for topic in topics.values()):
            waiting = offline
        if waiting:
            raise TryAgain(f"{min(waiting)} is offline")

    def state_of(self, partition: TopicPartition, topic_id: str, copies: Copies) -> PartitionState:
        """Return all that the backup has of an offline partition. All of it precedes the new point's moment."""
        earlier = self._previous.get((partition.topic, topic_id), ())
        before = earlier[partition.partition] if partition.partition < len(earlier) else None
        until_ms = 0
        if before is not None:
            until_ms = self._previous_ms if before.complete_until_ms is None else before.complete_until_ms
        log = copies.logs.get(partition)
        if log is None or (before is not None and until_ms and before.log_id != log.log_id):
            # A new copy may be unfinished, so the earlier one counts. A prune keeps only the logs that points have.
            copies.logs.pop(partition, None)
            log = None
        known = log or before or PartitionState(log_id=copies.new_log_id(), start_offset=0, cut_offset=0, end_offset=0)
        return PartitionState(
            log_id=known.log_id,
            start_offset=known.start_offset,
            cut_offset=known.end_offset,
            end_offset=known.end_offset,
            complete_until_ms=until_ms,
        )
