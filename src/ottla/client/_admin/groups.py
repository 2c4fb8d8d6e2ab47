"""Administration of groups of every type: their members and committed offsets."""

import asyncio
import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from ottla.client._admin.routing import ask_every_broker, outcome
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink
from ottla.client._consumer.offset_lookup import OffsetAndMetadata
from ottla.client._errors import error_of
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.wire.apis import API_SPECS, ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.describe_groups_request import DescribeGroupsRequest
from ottla.wire.messages.leave_group_request import LeaveGroupRequest, MemberIdentity
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.offset_commit_request import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from ottla.wire.messages.offset_delete_request import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from ottla.wire.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)

SECONDS: Final = 30.0
BY_NAME_VERSION: Final = 9
"""The last version of OffsetCommit and OffsetFetch that identifies topics by name; later ones use ids."""
RETENTION_VERSION: Final = 4
"""The last version of OffsetCommit that has a retention time. It has no leader epochs."""
MANY_MEMBERS_VERSION: Final = 3
"""From this version on, LeaveGroup takes many members, also by their instance id."""
REASON_VERSION: Final = 5
"""From this version on, LeaveGroup contains a reason."""
MANY_GROUPS_VERSION: Final = 8
DELAYED: Final = frozenset({ErrorCode.UNSTABLE_OFFSET_COMMIT})
NOT_THIS_KIND: Final = frozenset(
    {ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION, ErrorCode.INVALID_GROUP_ID}
)
DESCRIBED_BY: Final = {
    "consumer": ApiKey.CONSUMER_GROUP_DESCRIBE,
    "classic": ApiKey.DESCRIBE_GROUPS,
    "share": ApiKey.SHARE_GROUP_DESCRIBE,
    "streams": ApiKey.STREAMS_GROUP_DESCRIBE,
}
"""The request for each type of group, in the order in which they are tried."""


class GroupListing(Struct, frozen=True, kw_only=True):
    """An entry in the list of groups. ``type`` is classic, consumer, share or streams."""

    group_id: str
    type: str
    state: str
    protocol_type: str


class MemberDescription(Struct, frozen=True, kw_only=True):
    """A member of a group. In a classic group with an unknown protocol, ``assignment`` is empty."""

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    assignment: tuple[TopicPartition, ...] = ()
    target_assignment: tuple[TopicPartition, ...] = ()
    epoch: int = -1
    subscribed: tuple[str, ...] = ()
    subscribed_regex: str | None = None
    raw_assignment: bytes = b""
    """In a classic group, the assignment as the leader has encoded it, with the assignor's user data."""
    process_id: str | None = None
    """In a streams group, the instance of the application to which the member belongs."""
    active_tasks: tuple[str, ...] = ()
    """In a streams group, task ids such as ``0_3``. ``assignment`` has the partitions that these tasks read."""
    standby_tasks: tuple[str, ...] = ()
    warmup_tasks: tuple[str, ...] = ()


class GroupDescription(Struct, frozen=True, kw_only=True):
    """A group with its members. ``assignor`` is the protocol that the members agreed on, or the broker's assignor."""

    group_id: str
    type: str
    state: str
    assignor: str
    coordinator: int
    members: tuple[MemberDescription, ...]
    epoch: int = -1
    assignment_epoch: int = -1
    protocol_type: str = ""
    """That of a classic group, such as consumer or connect; empty if the group has never had members."""


async def list_groups(cluster: Cluster, *, states: Sequence[str], types: Sequence[str]) -> list[GroupListing]:
    def request(version: int) -> ListGroupsRequest:
        message = ListGroupsRequest()
        if version >= 4:
            message.states_filter = list(states)
        if version >= 5:
            message.types_filter = list(types)
        return message

    answers = await ask_every_broker(cluster, ApiKey.LIST_GROUPS, request)
    found: dict[str, GroupListing] = {}
    for answer in answers.values():
        if isinstance(answer, ConnectionError):
            continue
        if answer.error_code not in (ErrorCode.NONE, ErrorCode.COORDINATOR_NOT_AVAILABLE):
            raise error_of(answer.error_code, "the groups could not be listed")
        for group in answer.groups:
            found[group.group_id] = GroupListing(
                group_id=group.group_id,
                type=group.group_type or "classic",
                state=group.group_state,
                protocol_type=group.protocol_type,
            )
    return [found[name] for name in sorted(found)]


async def describe_groups(cluster: Cluster, names: Iterable[str]) -> dict[str, GroupDescription | KafkaError]:
    wanted = list(dict.fromkeys(names))
    described = await asyncio.gather(*(_described(cluster, name) for name in wanted))
    return dict(zip(wanted, described, strict=True))


async def delete_groups(cluster: Cluster, names: Iterable[str]) -> dict[str, KafkaError | None]:
    async def delete(name: str) -> KafkaError | None:
        answer = await ask_coordinator(
            cluster, name, ApiKey.DELETE_GROUPS, DeleteGroupsRequest(groups_names=[name]), _first_result
        )
        if isinstance(answer, KafkaError):
            return answer
        message = answer.results[0].error_message if answer.results else None
        return outcome(_first_result(answer), message, _group(name), None)

    wanted = list(dict.fromkeys(names))
    return dict(zip(wanted, await asyncio.gather(*map(delete, wanted)), strict=True))


async def group_offsets(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition] | None, *, require_stable: bool
) -> dict[TopicPartition, OffsetAndMetadata | KafkaError]:
    topics: dict[str, list[int]] | None = None
    if partitions is not None:
        topics = {}
        for partition in partitions:
            topics.setdefault(partition.topic, []).append(partition.partition)

    def request(peer: Peer) -> tuple[Message, int]:
        version = min(peer.version_of(ApiKey.OFFSET_FETCH), BY_NAME_VERSION)
        return _offset_fetch(group_id, topics, version, stable=require_stable), version

    answer = await ask_coordinator(cluster, group_id, ApiKey.OFFSET_FETCH, request, _fetch_error, again=DELAYED)
    if isinstance(answer, KafkaError):
        raise answer
    found: dict[TopicPartition, OffsetAndMetadata | KafkaError] = {}
    for topic in answer.groups[0].topics if answer.groups else answer.topics:
        for result in topic.partitions:
            if result.committed_offset < 0 and result.error_code == ErrorCode.NONE:
                continue
            value = OffsetAndMetadata(result.committed_offset, result.metadata or "", result.committed_leader_epoch)
            found[TopicPartition(topic.name, result.partition_index)] = outcome(
                result.error_code, None, f"offset of group {group_id!r}", value
            )
    return found


async def alter_group_offsets(
    cluster: Cluster,
    group_id: str,
    offsets: Mapping[TopicPartition, int | OffsetAndMetadata],
    retention_ms: int | None = None,
    member: tuple[str, int] | None = None,
) -> dict[TopicPartition, KafkaError | None]:
    """Commit offsets. ``member`` is the id and the generation of a member of the group that commits them."""
    if retention_ms is not None and not 0 < retention_ms < 2**62:
        # The broker adds the current time to it, in 64 bits.
        raise ValueError(f"retention_ms must be positive and less than 2**62, not {retention_ms}")
    topics: dict[str, OffsetCommitRequestTopic] = {}
    for partition, offset in offsets.items():
        given = OffsetAndMetadata(offset) if isinstance(offset, int) else offset
        topic = topics.setdefault(partition.topic, OffsetCommitRequestTopic(name=partition.topic, partitions=[]))
        topic.partitions.append(
            OffsetCommitRequestPartition(
                partition_index=partition.partition,
                committed_offset=given.offset,
                committed_leader_epoch=given.leader_epoch if retention_ms is None else -1,
                committed_metadata=given.metadata,
            )
        )

    def request(peer: Peer) -> tuple[Message, int]:
        message = OffsetCommitRequest(group_id=group_id, topics=list(topics.values()))
        version = min(peer.version_of(ApiKey.OFFSET_COMMIT), BY_NAME_VERSION)
        if member is not None:
            message.member_id, message.generation_id_or_member_epoch = member
        if retention_ms is not None:
            message.retention_time_ms = retention_ms
            version = min(version, RETENTION_VERSION)
        return message, version

    answer = await ask_coordinator(cluster, group_id, ApiKey.OFFSET_COMMIT, request, _first_partition)
    return _by_partition(answer, offsets, f"offsets of group {group_id!r}")


async def delete_group_offsets(
    cluster: Cluster, group_id: str, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, KafkaError | None]:
    topics: dict[str, OffsetDeleteRequestTopic] = {}
    wanted = dict.fromkeys(partitions)
    for partition in wanted:
        topic = topics.setdefault(partition.topic, OffsetDeleteRequestTopic(name=partition.topic, partitions=[]))
        topic.partitions.append(OffsetDeleteRequestPartition(partition_index=partition.partition))
    request = OffsetDeleteRequest(group_id=group_id, topics=list(topics.values()))
    answer = await ask_coordinator(
        cluster, group_id, ApiKey.OFFSET_DELETE, request, lambda response: response.error_code
    )
    if not isinstance(answer, KafkaError) and answer.error_code != ErrorCode.NONE:
        answer = error_of(answer.error_code, f"{_group(group_id)}: {ErrorCode.of(answer.error_code).description}")
    return _by_partition(answer, wanted, f"offsets of group {group_id!r}")


async def remove_members(
    cluster: Cluster, group_id: str, member_ids: Sequence[str], instance_ids: Sequence[str], reason: str
) -> dict[str, KafkaError | None]:
    def request(peer: Peer) -> tuple[Message, int]:
        version = peer.version_of(ApiKey.LEAVE_GROUP)
        if version < MANY_MEMBERS_VERSION:
            raise error_of(ErrorCode.UNSUPPORTED_VERSION, "the broker does not support removing members by instance id")
        members = [MemberIdentity(member_id=member_id) for member_id in member_ids]
        members += [MemberIdentity(member_id="", group_instance_id=instance_id) for instance_id in instance_ids]
        if version >= REASON_VERSION:
            for member in members:
                member.reason = reason
        return LeaveGroupRequest(group_id=group_id, members=members), version

    answer = await ask_coordinator(cluster, group_id, ApiKey.LEAVE_GROUP, request, lambda response: response.error_code)
    if isinstance(answer, KafkaError):
        if answer.code is ErrorCode.UNSUPPORTED_VERSION and not instance_ids:
            return {member_id: await _remove_alone(cluster, group_id, member_id) for member_id in member_ids}
        raise answer
    if answer.error_code != ErrorCode.NONE:
        raise error_of(answer.error_code, f"{_group(group_id)}: {ErrorCode.of(answer.error_code).description}")
    return {
        member.group_instance_id or member.member_id: outcome(
            member.error_code, None, f"member {member.member_id!r}", None
        )
        for member in answer.members
    }


async def _remove_alone(cluster: Cluster, group_id: str, member_id: str) -> KafkaError | None:
    """Remove one member, as brokers before Kafka 2.4 require."""

    def request(peer: Peer) -> tuple[Message, int]:
        version = min(peer.version_of(ApiKey.LEAVE_GROUP), MANY_MEMBERS_VERSION - 1)
        return LeaveGroupRequest(group_id=group_id, member_id=member_id), version

    answer = await ask_coordinator(cluster, group_id, ApiKey.LEAVE_GROUP, request, lambda response: response.error_code)
    if isinstance(answer, KafkaError):
        return answer
    return outcome(answer.error_code, None, f"member {member_id!r}", None)


async def group_operations(cluster: Cluster, name: str) -> int:
    """Return the bits of the operations that the client may perform on a group, even if it does not exist (KIP-430).

    There are none without Describe. Raises ``KafkaError``.
    """

    def request(peer: Peer) -> tuple[Message, int]:
        # Later versions answer with an error for a missing group, and without the operations.
        version = min(peer.version_of(ApiKey.DESCRIBE_GROUPS), 5)
        return DescribeGroupsRequest(groups=[name], include_authorized_operations=True), version

    answer = await ask_coordinator(cluster, name, ApiKey.DESCRIBE_GROUPS, request)
    if not isinstance(answer, KafkaError):
        operations: int = answer[0].groups[0].authorized_operations
        return operations
    if answer.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED:
        raise answer
    return 0


async def _described(cluster: Cluster, name: str) -> GroupDescription | KafkaError:
    """Describe a group whose type is not known."""
    refusals: dict[str, KafkaError] = {}
    for kind in DESCRIBED_BY:
        described = await _described_as(cluster, name, kind)
        if not isinstance(described, KafkaError) or described.code not in NOT_THIS_KIND:
            return described
        refusals[kind] = described
    # Every broker knows this type.
    return refusals["classic"]


async def _described_as(cluster: Cluster, name: str, kind: str) -> GroupDescription | KafkaError:
    api_key = DESCRIBED_BY[kind]
    # The modules of the newer requests are loaded on demand.
    request_class: Any = API_SPECS[api_key].load_request()
    request = DescribeGroupsRequest(groups=[name]) if kind == "classic" else request_class(group_ids=[name])
    answer = await ask_coordinator(cluster, name, api_key, request)
    if isinstance(answer, KafkaError):
        return answer
    response, coordinator = answer
    group = response.groups[0]
    if kind == "streams":
        described = streams_description(group, coordinator)
    elif kind != "classic":
        described = _modern(group, kind, coordinator)
    elif group.error_code == ErrorCode.NONE and group.group_state == "Dead":
        # Up to version 5, this state means that the group does not exist.
        return error_of(ErrorCode.GROUP_ID_NOT_FOUND, f"{_group(name)} does not exist")
    else:
        described = _classic(group, coordinator)
    return outcome(group.error_code, group.error_message, _group(name), described)


def _modern(group: Any, kind: str, coordinator: int) -> GroupDescription:
    members = tuple(
        MemberDescription(
            member_id=member.member_id,
            instance_id=getattr(member, "instance_id", None),
            client_id=member.client_id,
            host=member.client_host,
            epoch=member.member_epoch,
            subscribed=tuple(member.subscribed_topic_names),
            subscribed_regex=getattr(member, "subscribed_topic_regex", None) or None,
            assignment=_partitions_of(member.assignment),
            target_assignment=_partitions_of(getattr(member, "target_assignment", member.assignment)),
        )
        for member in group.members
    )
    return _with_epochs(group, kind, coordinator, members)


def _with_epochs(group: Any, kind: str, coordinator: int, members: tuple[MemberDescription, ...]) -> GroupDescription:
    return GroupDescription(
        group_id=group.group_id,
        type=kind,
        state=group.group_state,
        assignor=group.assignor_name or "",
        coordinator=coordinator,
        members=members,
        epoch=group.group_epoch,
        assignment_epoch=group.assignment_epoch,
    )


def _partitions_of(assignment: Any) -> tuple[TopicPartition, ...]:
    return tuple(
        TopicPartition(topic.topic_name, number) for topic in assignment.topic_partitions for number in topic.partitions
    )


def streams_description(group: Any, coordinator: int) -> GroupDescription:
    """Return the description of a group in a StreamsGroupDescribe response."""
    # The subtopologies are null while source topics are missing.
    subtopologies = [] if group.topology is None else group.topology.subtopologies or []
    inputs = {
        part.subtopology_id: [*part.source_topics, *(topic.name for topic in part.repartition_source_topics)]
        for part in subtopologies
    }

    def partitions_read(assignment: Any) -> tuple[TopicPartition, ...]:
        return tuple(
            TopicPartition(topic, number)
            for tasks in assignment.active_tasks
            for topic in inputs.get(tasks.subtopology_id, ())
            for number in tasks.partitions
        )

    members = tuple(
        MemberDescription(
            member_id=member.member_id,
            instance_id=member.instance_id,
            client_id=member.client_id,
            host=member.client_host,
            epoch=member.member_epoch,
            subscribed=tuple(sorted({topic for topics in inputs.values() for topic in topics})),
            assignment=partitions_read(member.assignment),
            target_assignment=partitions_read(member.target_assignment),
            process_id=member.process_id,
            active_tasks=_task_ids(member.assignment.active_tasks),
            standby_tasks=_task_ids(member.assignment.standby_tasks),
            warmup_tasks=_task_ids(member.assignment.warmup_tasks),
        )
        for member in group.members
    )
    return _with_epochs(group, "streams", coordinator, members)


def _task_ids(subtopologies: Iterable[Any]) -> tuple[str, ...]:
    return tuple(f"{tasks.subtopology_id}_{number}" for tasks in subtopologies for number in tasks.partitions)


def _classic(group: Any, coordinator: int) -> GroupDescription:
    ours = group.protocol_type == "consumer"
    members = tuple(
        MemberDescription(
            member_id=member.member_id,
            instance_id=member.group_instance_id,
            client_id=member.client_id,
            host=member.client_host,
            assignment=decode_assignment(bytes(member.member_assignment)) if ours else (),
            raw_assignment=bytes(member.member_assignment),
        )
        for member in group.members
    )
    return GroupDescription(
        group_id=group.group_id,
        type="classic",
        state=group.group_state,
        assignor=group.protocol_data,
        coordinator=coordinator,
        members=members,
        protocol_type=group.protocol_type,
    )


def decode_assignment(data: bytes) -> tuple[TopicPartition, ...]:
    """Return the partitions in the assignment of a classic member; none if it cannot be read."""
    partitions: list[TopicPartition] = []
    try:
        _, topics = struct.unpack_from(">hi", data)
        position = 6
        for _ in range(topics):
            (length,) = struct.unpack_from(">h", data, position)
            name = data[position + 2 : position + 2 + length].decode()
            position += 2 + length
            (count,) = struct.unpack_from(">i", data, position)
            numbers = struct.unpack_from(f">{count}i", data, position + 4)
            position += 4 + 4 * count
            partitions += [TopicPartition(name, number) for number in numbers]
    except ValueError, struct.error:
        return ()
    return tuple(partitions)


def _offset_fetch(
    group_id: str, topics: Mapping[str, list[int]] | None, version: int, *, stable: bool
) -> OffsetFetchRequest:
    if version >= MANY_GROUPS_VERSION:
        wanted = None
        if topics is not None:
            wanted = [OffsetFetchRequestTopics(name=name, partition_indexes=all_) for name, all_ in topics.items()]
        group = OffsetFetchRequestGroup(group_id=group_id, topics=wanted)
        return OffsetFetchRequest(groups=[group], require_stable=stable)
    request = OffsetFetchRequest(group_id=group_id, topics=None)
    if topics is not None:
        request.topics = [OffsetFetchRequestTopic(name=name, partition_indexes=all_) for name, all_ in topics.items()]
    if version >= 7:
        request.require_stable = stable
    return request


def _by_partition(
    answer: Any, partitions: Iterable[TopicPartition], subject: str
) -> dict[TopicPartition, KafkaError | None]:
    if isinstance(answer, KafkaError):
        return dict.fromkeys(partitions, answer)
    return {
        TopicPartition(topic.name, result.partition_index): outcome(result.error_code, None, subject, None)
        for topic in answer.topics
        for result in topic.partitions
    }


async def ask_coordinator(
    cluster: Cluster,
    group_id: str,
    api_key: ApiKey,
    request: Any,
    code_of: Any = None,
    *,
    again: frozenset[ErrorCode] = frozenset(),
) -> Any:
    """Return the coordinator's answer, or the error. Without ``code_of``, the answer is a description; return it with
    the coordinator's node id.
    """
    link = CoordinatorLink(cluster, CoordinatorKind.GROUP, group_id)
    if api_key in (ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_FETCH):
        # Programs that follow a group's progress, such as streams applications, ask several times a second.
        link.reuse_recent_lookup()
    try:
        if code_of is not None:
            return await link.ask(api_key, request, code_of, seconds=SECONDS, again=again)
        answer = await link.ask(
            api_key, request, lambda response: response.groups[0].error_code, seconds=SECONDS, again=again
        )
    except KafkaError as error:
        return error
    return answer, link.node_id


def _first_result(answer: Any) -> int:
    return int(answer.results[0].error_code)


def _first_partition(answer: Any) -> int:
    return next((result.error_code for topic in answer.topics for result in topic.partitions if result.error_code), 0)


def _fetch_error(answer: Any) -> int:
    group = answer.groups[0] if answer.groups else answer
    return int(group.error_code) or _first_partition(group)


def _group(name: str) -> str:
    return f"group {name!r}"
