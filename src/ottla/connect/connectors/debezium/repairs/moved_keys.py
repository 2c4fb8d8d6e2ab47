"""Emits a table's rows again for consumers that may have applied the records of a moved key in the wrong order.

After a change of the key, a row's old record or its delete is in one partition, and its new record in another. A
consumer that lags may apply the older one last. Once its group has committed the offsets after all old records, any
record that is written later is also applied later, so emitting the rows once more corrects its copy.

A sink that starts later reads the same records, so it gets the rows too. Other later groups do not: each look at the
topic with a new group would cost a backfill.
"""

import time
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from ottla.client import KafkaError, TopicPartition
from ottla.connect.api.output import TopicExtent, Topics
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.snapshot_queue import SIGNAL_ADVICE, Backfill, MovedKeys, SnapshotQueue
from ottla.runtime.backoff import Backoff
from ottla.runtime.logging import get_logger

GroupOffsets = Mapping[str, Mapping[TopicPartition, int]]

_INTERVAL_SECONDS_MAX: Final = 60.0
_SINK_PREFIX: Final = "connect-"
_log = get_logger(__name__)


class MovedKeysRepair:
    """Watches the consumer groups of the topics in ``SnapshotQueue.moved_keys``."""

    def __init__(self, topics: Topics, queue: SnapshotQueue) -> None:
        self._topics = topics
        self._queue = queue
        self._backoff = Backoff(1, _INTERVAL_SECONDS_MAX)
        self._next_check = 0.0
        self._lagging: dict[TableId, list[str]] = {}
        """The groups that were behind at the last check."""
        self._refusal: str | None = None
        """Why the last check could not look for later sinks."""

    @property
    def progress(self) -> list[str]:
        """Which tables wait for which groups. A later sink that is behind has a status of its own."""
        found = []
        for table, moved in self._queue.moved_keys.items():
            if moved.only_sinks and self._refusal is not None:
                found.append(
                    f"the keys of {table} have moved, so a new sink needs its rows again, but the consumer groups "
                    f"cannot be described ({self._refusal})"
                )
            elif not moved.only_sinks and (groups := self._lagging.get(table)):
                found.append(
                    f"the keys of {table} have moved, so its rows are emitted again when the group {groups[0]} has "
                    "caught up: start its consumers, or delete the group"
                )
        return found

    def watch(self, table: TableId, moved: MovedKeys) -> None:
        self._update(table, moved)
        self._lagging.pop(table, None)
        self._backoff.reset()
        self._next_check = 0.0

    def step(self) -> None:
        """Request the backfills that are due."""
        queue = self._queue
        if time.monotonic() < self._next_check:
            return
        busy = queue.pending.keys() | queue.backfills.keys()
        due = {table: moved for table, moved in queue.moved_keys.items() if table not in busy}
        if not due:
            return
        self._next_check = time.monotonic() + self._backoff.next_seconds()
        try:
            groups = self._group_offsets(due)
            ended = {
                table
                for table, moved in due.items()
                if moved.only_sinks and not may_have_old_records(moved, self._topics.extent(moved.topic))
            }
        except KafkaError as error:
            _log.warning("the consumer groups cannot be described", reason=str(error))
            if not error.retriable:
                self._refusal = str(error)
                for table, moved in due.items():
                    if not moved.only_sinks:
                        self._leave_to_operator(table, error)
            return
        self._refusal = None
        for table, moved in due.items():
            self._lagging[table] = lagging_groups(moved, groups)
            caught_up, remaining = after_commits(moved, groups)
            if caught_up:
                reason = f"its keys have moved while the group {caught_up[0]} may have been behind"
                queue.begin(table, Backfill(reason=reason, deletes=False))
            if table in ended:
                self._update(table, None)
            elif remaining != moved:
                self._update(table, remaining)

    def _group_offsets(self, due: Mapping[TableId, MovedKeys]) -> GroupOffsets:
        """While the same groups are behind, ask only them and the sinks. Each group of the cluster costs a request."""
        topics = {moved.topic for moved in due.values()}
        behind = {table: self._lagging.get(table, []) for table, moved in due.items() if not moved.only_sinks}
        if all(behind.values()):
            groups = self._topics.group_offsets(topics, {name for names in behind.values() for name in names})
            if all(lagging_groups(due[table], groups) == names for table, names in behind.items()):
                return {**groups, **self._topics.group_offsets(topics, prefix=_SINK_PREFIX)}
        return self._topics.group_offsets(topics)

    def _leave_to_operator(self, table: TableId, error: KafkaError) -> None:
        self._update(table, None)
        text = (
            "keys have moved to other partitions, because their schema or the number of partitions has changed, so a "
            f"sink may apply an older record last, and the consumer groups cannot be described ({error}): wait until "
            f"the sinks have caught up, and {SIGNAL_ADVICE}"
        )
        self._queue.report_stale(table, "moved", text)

    def _update(self, table: TableId, moved: MovedKeys | None) -> None:
        if moved is None:
            del self._queue.moved_keys[table]
        else:
            self._queue.moved_keys[table] = moved
        self._queue.save(table)


def after_commits(moved: MovedKeys, groups: GroupOffsets) -> tuple[list[str], MovedKeys]:
    """Return the groups that need the rows now, and what to remember."""
    lagging = lagging_groups(moved, groups)
    passed = [group for group in _watched(moved, groups) if group not in lagging]
    caught_up = [group for group in passed if group not in moved.repaired_groups]
    # A sink whose offsets were reset reads the old records again.
    kept = [group for group in moved.repaired_groups if group in passed or not group.startswith(_SINK_PREFIX)]
    repaired = (*kept, *caught_up)
    only_sinks = moved.only_sinks or bool(repaired and not lagging)
    return caught_up, replace(moved, repaired_groups=repaired, only_sinks=only_sinks)


def lagging_groups(moved: MovedKeys, groups: GroupOffsets) -> list[str]:
    """Return the groups that read the topic, and have not passed the old records."""
    ends = {TopicPartition(moved.topic, partition): end for partition, end in moved.ends.items()}
    return [
        group
        for group in _watched(moved, groups)
        if any(groups[group].get(place, 0) < end for place, end in ends.items())
    ]


def may_have_old_records(moved: MovedKeys, extent: TopicExtent | None) -> bool:
    """Return False once retention has deleted them, or the topic is gone or has begun again."""
    if extent is None or any(extent.ends.get(partition, 0) < end for partition, end in moved.ends.items()):
        return False
    return any(extent.starts.get(partition, 0) < end for partition, end in moved.ends.items())


def _watched(moved: MovedKeys, groups: GroupOffsets) -> list[str]:
    return sorted(
        group
        for group, offsets in groups.items()
        if any(place.topic == moved.topic for place in offsets)
        and (group.startswith(_SINK_PREFIX) or not (moved.only_sinks or group in moved.repaired_groups))
    )
