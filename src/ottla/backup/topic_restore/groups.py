"""The consumer groups and share groups of a restored topic: which are running, and where the others continue.

A group's offset in the source becomes the offset that the first record it has not consumed gets in the new topic.
That of a share group is its start offset, so the jobs that it had finished out of order run again.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from ottla.backup.cut import Plan
from ottla.backup.topic_restore.destination import GROUP_PREFIX
from ottla.backup.topic_restore.survey import PartitionSurvey
from ottla.client import Admin, GroupDescription, KafkaError, OffsetAndMetadata
from ottla.model import TopicPartition
from ottla.monitoring.jobs import RunningSink
from ottla.monitoring.observers.consumer_groups import SINK_GROUP_PREFIX
from ottla.operations import offset_reset
from ottla.operations.groups import committed_offsets, share_progress, topics_of_members
from ottla.operations.rows import SeekRow
from ottla.wire.errors import ErrorCode

Positions = dict[str, dict[int, int]]
"""Offsets in one topic, by group and partition."""
_SQL_QUERY_GROUP: Final = re.compile(r"(_confluent-ksql-.*?)query_")


class ClusterGroups(NamedTuple):
    """The groups of the running cluster, as far as the user may describe them."""

    described: Mapping[str, GroupDescription]
    committed: Mapping[str, Mapping[TopicPartition, int]]
    undescribed: Mapping[str, KafkaError] = {}
    """The groups that are listed, but whose members and offsets are unknown."""
    sinks: Sequence[RunningSink] | None = ()
    """None if Connect has not told which are running."""

    def notices(self) -> list[str]:
        return [
            f"the group {name} cannot be described, so it may be reading the restored topics: {error}"
            for name, error in self.undescribed.items()
        ]

    def positions(self, topic: str) -> Positions:
        found: Positions = defaultdict(dict)
        for group, offsets in self.committed.items():
            for partition, offset in offsets.items():
                if partition.topic == topic:
                    found[group][partition.partition] = offset
        return dict(found)

    def readers(self, topic: str, former: Collection[str]) -> list[str]:
        """Return the running groups that read a topic, or that did: a deleted topic is in no assignment."""
        current = {name for name, group in self.described.items() if topic in topics_of_members(group)}
        current.update(sink.group for sink in self.sinks or () if sink.reads(topic))
        return sorted(filter(self._is_running, {*current, *former}))

    def share_groups(self, plan: Plan) -> set[str]:
        """Return the cluster's share groups, and those that only the backup has."""
        stored = {progress.group_id for progress in plan.share_progress} - self.described.keys()
        return stored | {name for name, group in self.described.items() if group.type == "share"}

    def is_in_use(self, name: str) -> bool:
        """Return True if a program would overwrite the group's offsets. Ottla's sinks are not members of theirs."""
        return self._has_members(name) or any(sink.group == name for sink in self.sinks or ())

    def _has_members(self, name: str) -> bool:
        return name in self.described and bool(self.described[name].members)

    def _is_running(self, name: str) -> bool:
        if self.sinks is None and name.startswith(SINK_GROUP_PREFIX):
            return True
        # A query whose input is missing has left its group. Its server starts it again as soon as the topic exists.
        query = _SQL_QUERY_GROUP.match(name)
        return self.is_in_use(name) or (query is not None and self._has_members(f"{query[1]}servers"))


async def read_groups(admin: Admin, topics: Collection[str], sinks: Sequence[RunningSink] | None = ()) -> ClusterGroups:
    names = [group.group_id for group in await admin.list_groups() if not group.group_id.startswith(GROUP_PREFIX)]
    answers = await admin.describe_groups(names)
    described = {name: group for name, group in answers.items() if not isinstance(group, KafkaError)}
    undescribed = {
        name: error
        for name, error in answers.items()
        if isinstance(error, KafkaError) and error.code is not ErrorCode.GROUP_ID_NOT_FOUND
    }
    committed = {}
    for name, group in described.items():
        if group.type == "share":
            starts = await _start_offsets(admin, name)
            committed[name] = {partition: offset for partition, offset in starts.items() if partition.topic in topics}
        else:
            committed[name] = {
                partition: found.offset
                for partition, found in (await admin.group_offsets(name)).items()
                if partition.topic in topics and isinstance(found, OffsetAndMetadata)
            }
    return ClusterGroups(described, committed, undescribed, sinks)


def stored_positions(plan: Plan, topic: str) -> Positions:
    """Return the offsets in a topic of the backup."""
    found: Positions = defaultdict(dict)
    for key, committed in plan.group_offsets.items():
        if key.topic == topic and committed.offset >= 0 and not key.group_id.startswith(GROUP_PREFIX):
            found[key.group_id][key.partition] = committed.offset
    for progress in plan.share_progress:
        if progress.partition.topic == topic and progress.start_offset >= 0:
            found[progress.group_id][progress.partition.partition] = progress.start_offset
    return dict(found)


def new_offset(
    *, current: int | None, stored: int | None, restored: range, survey: PartitionSurvey, trusts_current: bool
) -> int | None:
    """Return the offset at which a group continues in one partition, or None to leave it as it is.

    ``current`` is its offset in the cluster, and ``stored`` that in the backup. ``restored`` has the offsets that an
    earlier run has written. ``trusts_current`` is True if ``current`` tells which of the source's records it has read.
    """
    base = restored.start
    if current is not None and base < current <= restored.stop:
        return None  # It has consumed restored records, or an earlier run has moved it.
    if current == base and 0 < survey.records == len(restored):
        return None  # An earlier run may have moved it here. Repeating records is better than skipping them.
    if current is not None and trusts_current:
        return base + survey.records_before(current)  # It may have got further since the backup.
    if stored is not None:
        return base + survey.records_before(stored)
    return None if current is None else base  # Nothing tells which records it has read.


async def move_groups(admin: Admin, rows: Sequence[SeekRow], share_groups: Collection[str]) -> dict[str, str]:
    """Commit the offsets. Return why groups were not moved: they may have started during the restore."""
    by_group = defaultdict(list)
    for row in rows:
        by_group[row.group].append(row)
    errors = {}
    for group, own in by_group.items():
        is_share_group = group in share_groups
        try:
            now = await (_start_offsets(admin, group) if is_share_group else committed_offsets(admin, group))
            if any(now.get(TopicPartition(row.topic, row.partition)) not in (None, row.before) for row in own):
                errors[group] = "it has consumed restored records"
            elif is_share_group:
                await offset_reset.restart_share_group(admin, group, own)
            else:
                await offset_reset.carry_out(admin, group, own)
        except KafkaError as error:
            if isinstance(error, ConnectionError):
                raise
            errors[group] = str(error)
    return errors


async def _start_offsets(admin: Admin, group: str) -> dict[TopicPartition, int]:
    try:
        return {partition: known.start_offset for partition, known in (await share_progress(admin, group)).items()}
    except KafkaError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return {}
