"""The groups that one broker coordinates, with their states, their sizes and their committed offsets."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from ottla.client._admin.groups import BY_NAME_VERSION, MANY_GROUPS_VERSION
from ottla.model import TopicPartition
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.in_flight import DeliveryWait
from ottla.wire.messages.consumer_group_describe_request import ConsumerGroupDescribeRequest
from ottla.wire.messages.describe_groups_request import DescribeGroupsRequest
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.list_groups_response import ListedGroup
from ottla.wire.messages.offset_fetch_request import OffsetFetchRequest, OffsetFetchRequestGroup
from ottla.wire.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.wire.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.wire.share_losses import ShareLosses

GROUPS_PER_REQUEST: Final = 200
"""Keeps each request short, because the broker serves its clients between them."""
_DESCRIBE_APIS: Final[Mapping[str, tuple[ApiKey, Callable[..., Message]]]] = {
    "consumer": (ApiKey.CONSUMER_GROUP_DESCRIBE, ConsumerGroupDescribeRequest),
    "share": (ApiKey.SHARE_GROUP_DESCRIBE, ShareGroupDescribeRequest),
    "streams": (ApiKey.STREAMS_GROUP_DESCRIBE, StreamsGroupDescribeRequest),
}


class GroupSnapshot(Struct, frozen=True, kw_only=True, gc=False):
    """``members`` is None for a group that could not be described. ``has_error``: its offsets could not be read."""

    members: int | None
    offsets: dict[TopicPartition, int]
    has_error: bool = False
    type: str = "classic"
    state: str = ""
    protocol_type: str = ""
    metadata: dict[TopicPartition, str] = {}
    """That of the committed offsets which have any."""
    backlog: dict[TopicPartition, int | None] = {}
    """For each partition of a share group, its unfinished offsets, or None. ``offsets`` has the start offsets."""
    in_flight: dict[TopicPartition, int] = {}
    """The acquired records of a share group, in the partitions whose leader reports them."""
    waits: dict[TopicPartition, DeliveryWait] = {}
    completion_ages_ms: dict[TopicPartition, int] = {}
    """The time since a share group has last completed a record, in the partitions whose leader has seen one."""
    dead_letter_errors: dict[TopicPartition, str] = {}
    losses: dict[TopicPartition, ShareLosses] = {}
    """What a share group has not handled, in the partitions that have a loss. Apache Kafka does not count that."""


async def coordinated_groups(peer: Peer) -> dict[str, GroupSnapshot]:
    """Return the groups of a broker by their ids. A share group has an error until ``shares.read_backlogs``."""
    response = await peer.request(ApiKey.LIST_GROUPS, ListGroupsRequest())
    listed = response.groups
    groups = {}
    for start in range(0, len(listed), GROUPS_PER_REQUEST):
        chunk = listed[start : start + GROUPS_PER_REQUEST]
        members = await _member_counts(peer, chunk)
        committed = await _committed(peer, [group.group_id for group in chunk if _type(group) != "share"])
        for group in chunk:
            fetched = committed.get(group.group_id)
            groups[group.group_id] = GroupSnapshot(
                members=members.get(group.group_id),
                offsets={} if fetched is None else _offsets(fetched),
                metadata={} if fetched is None else _metadata(fetched),
                has_error=fetched is None or bool(fetched.error_code),
                type=_type(group),
                state=group.group_state,
                protocol_type=group.protocol_type,
            )
    return groups


def _offsets(fetched: Any) -> dict[TopicPartition, int]:
    return {
        TopicPartition(topic.name, result.partition_index): result.committed_offset
        for topic in fetched.topics
        for result in topic.partitions
        if not result.error_code and result.committed_offset >= 0
    }


def _metadata(fetched: Any) -> dict[TopicPartition, str]:
    return {
        TopicPartition(topic.name, result.partition_index): result.metadata
        for topic in fetched.topics
        for result in topic.partitions
        if not result.error_code and result.metadata
    }


def _type(group: ListedGroup) -> str:
    return (group.group_type or "classic").lower()


async def _member_counts(peer: Peer, groups: Sequence[ListedGroup]) -> dict[str, int]:
    counts = {group.group_id: 0 for group in groups if group.group_state == "Empty"}
    types = {group.group_id: _type(group) for group in groups if group.group_id not in counts}
    described = []
    if classic := [name for name, kind in types.items() if kind == "classic"]:
        described += (await peer.request(ApiKey.DESCRIBE_GROUPS, DescribeGroupsRequest(groups=classic))).groups
    for wanted, (api_key, request_type) in _DESCRIBE_APIS.items():
        if names := [name for name, kind in types.items() if kind == wanted]:
            described += (await peer.request(api_key, request_type(group_ids=names))).groups
    return counts | {group.group_id: len(group.members) for group in described if not group.error_code}


async def _committed(peer: Peer, names: Sequence[str]) -> dict[str, Any]:
    """Return each group's part of an OffsetFetch response, which has ``topics`` and an ``error_code``."""
    if not names:
        return {}
    version = min(peer.version_of(ApiKey.OFFSET_FETCH), BY_NAME_VERSION)
    if version < MANY_GROUPS_VERSION:
        return {
            name: await peer.request(ApiKey.OFFSET_FETCH, OffsetFetchRequest(group_id=name, topics=None), version)
            for name in names
        }
    request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=name, topics=None) for name in names])
    response = await peer.request(ApiKey.OFFSET_FETCH, request, version)
    return {group.group_id: group for group in response.groups}
