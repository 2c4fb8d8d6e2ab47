"""Groups of consumers with their offsets and lag."""

from collections.abc import Collection, Iterable, Mapping

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.model import TopicPartition
from ottla.operations.rows import GroupDescription, GroupMember, GroupPartition, GroupRow
from ottla.operations.topics import existing_topics

Offsets = dict[TopicPartition, int]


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
    committed = await committed_offsets(admin, name) if group.type in ("classic", "consumer") else {}
    members = [
        GroupMember(
            member_id=member.member_id,
            instance_id=member.instance_id,
            client_id=member.client_id,
            host=member.host,
            epoch=member.epoch if member.epoch >= 0 else None,
            partitions=[str(partition) for partition in member.assignment],
        )
        for member in group.members
    ]
    owners = {
        key: member
        for description, member in zip(group.members, members, strict=True)
        for key in description.assignment
    }
    keys = sorted({*committed, *owners})
    starts, ends = await bounds(admin, keys)
    partitions = [_partition(key, committed.get(key), (starts, ends), owners.get(key)) for key in keys]
    return GroupDescription(
        group=name,
        type=group.type,
        state=group.state,
        assignor=group.assignor,
        coordinator=group.coordinator,
        epoch=group.epoch if group.epoch >= 0 else None,
        lag=sum(partition.lag or 0 for partition in partitions),
        members=members,
        partitions=partitions,
    )


async def committed_offsets(admin: Admin, name: str) -> Offsets:
    """Return the committed offsets of a group, without those that the coordinator answers with an error."""
    committed = await admin.group_offsets(name)
    return {partition: commit.offset for partition, commit in committed.items() if not isinstance(commit, KafkaError)}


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


def _partition(
    partition: TopicPartition,
    committed: int | None,
    limits: tuple[Mapping[TopicPartition, int], Mapping[TopicPartition, int]],
    owner: GroupMember | None,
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
