"""The consumer groups of a restored topic: which are running, and where the others continue.

A group's offset in the source becomes the offset that the first record it has not consumed gets in the new topic.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from ottla.backup.topic_restore.destination import GROUP_PREFIX
from ottla.backup.topic_restore.survey import PartitionSurvey
from ottla.client import Admin, GroupDescription, KafkaError, OffsetAndMetadata
from ottla.groups.records import CommittedOffset, OffsetKey
from ottla.model import TopicPartition
from ottla.operations import offset_reset
from ottla.operations.groups import committed_offsets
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
        current = {name for name, group in self.described.items() if topic in _topics_of(group)}
        return sorted(filter(self._is_running, {*current, *former}))

    def has_members(self, name: str) -> bool:
        return name in self.described and bool(self.described[name].members)

    def _is_running(self, name: str) -> bool:
        # A query whose input is missing has left its group. Its server starts it again as soon as the topic exists.
        query = _SQL_QUERY_GROUP.match(name)
        return self.has_members(name) or (query is not None and self.has_members(f"{query[1]}servers"))


async def read_groups(admin: Admin, topics: Collection[str]) -> ClusterGroups:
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
        if group.type != "share":
            committed[name] = {
                partition: found.offset
                for partition, found in (await admin.group_offsets(name)).items()
                if partition.topic in topics and isinstance(found, OffsetAndMetadata)
            }
    return ClusterGroups(described, committed, undescribed)


def stored_positions(offsets: Mapping[OffsetKey, CommittedOffset], topic: str) -> Positions:
    """Return the offsets in a topic of the backup."""
    found: Positions = defaultdict(dict)
    for key, committed in offsets.items():
        if key.topic == topic and committed.offset >= 0 and not key.group_id.startswith(GROUP_PREFIX):
            found[key.group_id][key.partition] = committed.offset
    return dict(found)


def new_offset(
    *, current: int | None, stored: int | None, restored: range, survey: PartitionSurvey, is_source: bool
) -> int | None:
    """Return the offset at which a group continues in one partition, or None to leave it as it is.

    ``current`` is its offset in the cluster, and ``stored`` that in the backup. ``restored`` has the offsets that an
    earlier run has written. ``is_source`` is True if the topic was emptied, and not deleted.
    """
    base = restored.start
    if current is not None and base < current <= restored.stop:
        return None  # It has consumed restored records, or an earlier run has moved it.
    if current == base and 0 < survey.records == len(restored):
        return None  # An earlier run may have moved it here. Repeating records is better than skipping them.
    if current is not None and is_source:
        return base + survey.records_before(current)  # It may have got further since the backup.
    if stored is not None:
        return base + survey.records_before(stored)
    return None if current is None else base  # This is an offset of another topic with the same name.


async def move_groups(admin: Admin, rows: Sequence[SeekRow]) -> dict[str, str]:
    """Commit the offsets. Return why groups were not moved: they may have started during the restore."""
    by_group = defaultdict(list)
    for row in rows:
        by_group[row.group].append(row)
    errors = {}
    for group, own in by_group.items():
        try:
            now = await committed_offsets(admin, group)
            if all(now.get(TopicPartition(row.topic, row.partition)) in (None, row.before) for row in own):
                await offset_reset.carry_out(admin, group, own)
            else:
                errors[group] = "it has consumed restored records"
        except KafkaError as error:
            if isinstance(error, ConnectionError):
                raise
            errors[group] = str(error)
    return errors


def _topics_of(group: GroupDescription) -> set[str]:
    subscribed = {topic for member in group.members for topic in member.subscribed}
    return subscribed | {partition.topic for member in group.members for partition in member.assignment}
