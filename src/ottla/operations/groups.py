"""Consumer groups, share groups and streams groups, with their offsets and lag."""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from ottla.client import Admin, AuthorizationError, ErrorCode, KafkaError, MemberDescription, ShareGroupOffset
from ottla.client import GroupDescription as DescribedGroup
from ottla.model import TopicPartition
from ottla.model.delays import delay_topic, is_retry_topic, retry_topic, waiting_offsets
from ottla.operations.rows import DeadLetterTopic, GroupDescription, GroupMember, GroupPartition, GroupRow
from ottla.operations.topics import existing_topics

Offsets = dict[TopicPartition, int]

DEAD_LETTER_SECONDS: Final = 5.0


async def list_groups(admin: Admin, states: Iterable[str] = (), types: Iterable[str] = ()) -> list[GroupRow]:
    """Return the groups of all coordinators, by name."""
    listed = await admin.list_groups(states=list(states), types=list(types))
    return [
        GroupRow(group=group.group_id, type=group.type, protocol_type=group.protocol_type, state=group.state)
        for group in sorted(listed, key=lambda group: group.group_id)
    ]


async def describe_group(admin: Admin, name: str) -> GroupDescription:
    """Return a group with its members, offsets and lag. Raises ``KafkaError(GROUP_ID_NOT_FOUND)``."""
    group = (await admin.describe_groups([name]))[name]
    if isinstance(group, KafkaError):
        raise group
    if group.type == "classic" and group.state == "Dead":
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"group {name!r} does not exist")
    owners = {partition: member for member in group.members for partition in member.assignment}
    queues: set[str] = set()
    if group.type == "share":
        partitions = await _share_partitions(admin, name, owners)
        queues = {row.topic for row in partitions if not is_retry_topic(row.topic)}
    else:
        committed = await committed_offsets(admin, name)
        keys = sorted({*committed, *owners})
        limits = await bounds(admin, keys)
        partitions = [_partition(key, committed.get(key), limits, owners.get(key)) for key in keys]
    return GroupDescription(
        group=name,
        type=group.type,
        state=group.state,
        assignor=group.assignor,
        coordinator=group.coordinator,
        epoch=group.epoch if group.epoch >= 0 else None,
        lag=sum(partition.lag or 0 for partition in partitions),
        members=[_member(member) for member in group.members],
        partitions=partitions,
        in_flight=total_if_known([partition.in_flight for partition in partitions]),
        dead_letters=await _dead_letters(admin, name) if group.type == "share" else [],
        delayed=await count_waiting(admin, queues),
        waiting_retries=await count_waiting(admin, [retry_topic(name, queue) for queue in queues]),
    )


def topics_of_members(group: DescribedGroup) -> set[str]:
    """Return the topics that the members of a group subscribe to, or have partitions of."""
    subscribed = {topic for member in group.members for topic in member.subscribed}
    return subscribed | {partition.topic for member in group.members for partition in member.assignment}


def total_if_known(counts: Collection[int | None]) -> int | None:
    """Return the sum, or None if there is no count or one is unknown."""
    return None if not counts or None in counts else sum(filter(None, counts))


async def type_of(admin: Admin, name: str) -> str | None:
    """Return classic, consumer, share or streams, or None if the group does not exist."""
    group = (await admin.describe_groups([name]))[name]
    if not isinstance(group, KafkaError):
        return group.type
    if group.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        # A description needs Describe on all topics of the members. The list does not.
        for listed in await admin.list_groups():
            if listed.group_id == name:
                return listed.type
    if group.code is not ErrorCode.GROUP_ID_NOT_FOUND:
        raise group
    return None


async def positions(admin: Admin, name: str) -> Offsets:
    """Return the start offsets of a share group, or the committed offsets of another group."""
    if await type_of(admin, name) != "share":
        return await committed_offsets(admin, name)
    offsets = {}
    for partition, progress in (await admin.share_group_offsets(name)).items():
        if isinstance(progress, KafkaError):
            raise progress
        offsets[partition] = progress.start_offset
    return offsets


async def committed_offsets(admin: Admin, name: str) -> Offsets:
    """Return the committed offsets of a group, without those that the coordinator answers with an error."""
    committed = await admin.group_offsets(name)
    return {partition: commit.offset for partition, commit in committed.items() if not isinstance(commit, KafkaError)}


async def share_progress(admin: Admin, name: str) -> dict[TopicPartition, ShareGroupOffset]:
    """Return the start offsets and the backlog of a share group, without the partitions that have an error."""
    progress = await admin.share_group_offsets(name)
    return {partition: known for partition, known in progress.items() if not isinstance(known, KafkaError)}


async def bounds(admin: Admin, partitions: Collection[TopicPartition]) -> tuple[Offsets, Offsets]:
    """Return the start and end offsets of partitions, without deleted partitions and those without a leader."""
    known = {topic.name: topic for topic in await existing_topics(admin, {key.topic for key in partitions})}
    alive = [
        partition
        for partition in partitions
        if partition.topic in known
        and partition.partition in known[partition.topic].partitions
        and known[partition.topic].partitions[partition.partition].leader >= 0
    ]
    starts = await admin.list_offsets(dict.fromkeys(alive, "earliest"))
    ends = await admin.list_offsets(dict.fromkeys(alive, "latest"))
    return (
        {partition: listed.offset for partition, listed in starts.items() if not isinstance(listed, KafkaError)},
        {partition: listed.offset for partition, listed in ends.items() if not isinstance(listed, KafkaError)},
    )


async def count_waiting(admin: Admin, targets: Iterable[str]) -> int | None:
    """Return the number of offsets that wait for these topics; None if the user sees no delay topic of theirs."""
    counts = []
    for name in map(delay_topic, targets):
        try:
            found = await admin.find_topics([name])
        except AuthorizationError:
            continue
        if not found:
            continue
        # Without the commits, the count includes the records of the last seconds, which are not deleted yet.
        committed = {}
        with suppress(AuthorizationError):
            committed = await committed_offsets(admin, name)
        starts, ends = await bounds(admin, [TopicPartition(name, number) for number in found[name].partitions])
        counts.append(sum(map(len, waiting_offsets(name, committed, starts, ends).values())))
    return sum(counts) if counts else None


def _member(member: MemberDescription) -> GroupMember:
    return GroupMember(
        member_id=member.member_id,
        instance_id=member.instance_id,
        client_id=member.client_id,
        host=member.host,
        epoch=member.epoch if member.epoch >= 0 else None,
        partitions=[str(partition) for partition in member.assignment],
        process_id=member.process_id or None,
        active_tasks=list(member.active_tasks),
        standby_tasks=list(member.standby_tasks),
        warmup_tasks=list(member.warmup_tasks),
    )


async def _dead_letters(admin: Admin, name: str) -> list[DeadLetterTopic]:
    """Return none if they cannot be counted: a broken dead-letter topic must not hide the group."""
    try:
        async with asyncio.timeout(DEAD_LETTER_SECONDS):
            counts = (await admin.count_dead_letters([name]))[name]
    except TimeoutError, ConnectionError:
        return []
    if isinstance(counts, KafkaError):
        return []
    return [DeadLetterTopic(topic=count.topic, waiting=count.waiting, is_exact=count.is_exact) for count in counts]


async def _share_partitions(admin: Admin, name: str, assigned: Iterable[TopicPartition]) -> list[GroupPartition]:
    progress = await admin.share_group_offsets(name)
    keys = sorted({*progress, *assigned})
    limits = await bounds(admin, keys)
    in_flight = await admin.share_group_in_flight(name, keys)
    rows = []
    for key in keys:
        row = replace(_partition(key, None, limits, None), in_flight=in_flight.get(key))
        if isinstance(known := progress.get(key), ShareGroupOffset):
            row = replace(row, committed=known.start_offset, lag=known.lag)
        elif row.end is not None and row.start == row.end:
            # Apache Kafka stores a start offset only with the first acknowledgement.
            row = replace(row, lag=0)
        rows.append(row)
    return rows


def _partition(
    partition: TopicPartition,
    committed: int | None,
    limits: tuple[Mapping[TopicPartition, int], Mapping[TopicPartition, int]],
    owner: MemberDescription | None,
) -> GroupPartition:
    starts, ends = limits
    end = ends.get(partition)
    return GroupPartition(
        topic=partition.topic,
        partition=partition.partition,
        committed=committed,
        start=starts.get(partition),
        end=end,
        lag=None if committed is None or end is None else max(0, end - committed),
        member_id=None if owner is None else owner.member_id,
        client_id=None if owner is None else owner.client_id,
        host=None if owner is None else owner.host,
    )
