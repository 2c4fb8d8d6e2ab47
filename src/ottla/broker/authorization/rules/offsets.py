"""Rules for the APIs of committed offsets. The group is checked before the topics."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.broker.authorization.access import Access, Denial, group, topic, transactional_id
from ottla.broker.authorization.responses import Handle, refuse, refuse_items, response_to, split
from ottla.broker.server.results import amend
from ottla.security.acls.model import Operation
from ottla.wire.messages.offset_commit_request import OffsetCommitRequest, OffsetCommitRequestTopic
from ottla.wire.messages.offset_commit_response import OffsetCommitResponsePartition, OffsetCommitResponseTopic
from ottla.wire.messages.offset_delete_request import OffsetDeleteRequest
from ottla.wire.messages.offset_delete_response import (
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)
from ottla.wire.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from ottla.wire.messages.offset_fetch_response import (
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
)
from ottla.wire.messages.txn_offset_commit_request import TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic
from ottla.wire.messages.txn_offset_commit_response import (
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)

FIRST_GROUP_ERROR_VERSION: Final = 2
FIRST_BATCHED_VERSION: Final = 8


def commit(access: Access, request: OffsetCommitRequest, handle: Handle) -> Any:
    """Read on the group and on each topic."""
    whole = access.check(Operation.READ, group(request.group_id))
    return _commit(access, request, handle, whole, (OffsetCommitResponseTopic, OffsetCommitResponsePartition))


def commit_in_transaction(access: Access, request: TxnOffsetCommitRequest, handle: Handle) -> Any:
    """Write on the transactional id, and Read on the group and on each topic."""
    whole = access.check(Operation.WRITE, transactional_id(request.transactional_id))
    whole = whole or access.check(Operation.READ, group(request.group_id))
    return _commit(access, request, handle, whole, (TxnOffsetCommitResponseTopic, TxnOffsetCommitResponsePartition))


def _commit(
    access: Access,
    request: OffsetCommitRequest | TxnOffsetCommitRequest,
    handle: Handle,
    whole: Denial | None,
    result_classes: tuple[type[Any], type[Any]],
) -> Any:
    """Commit the offsets of the allowed topics. A denial of the ``whole`` request is given for each partition."""
    if whole is not None and not request.topics:
        return response_to(request)
    topic_result, partition_result = result_classes

    def refusal(wanted: OffsetCommitRequestTopic | TxnOffsetCommitRequestTopic) -> Any:
        denial = whole or access.check_topic(Operation.READ, wanted.name, wanted.topic_id)
        if denial is None:
            return None
        partitions = [
            partition_result(partition_index=partition.partition_index, error_code=denial.code)
            for partition in wanted.partitions
        ]
        return topic_result(name=wanted.name, topic_id=wanted.topic_id, partitions=partitions)

    return refuse_items(request, handle, ("topics", "topics"), refusal)


def delete(access: Access, request: OffsetDeleteRequest, handle: Handle) -> Any:
    """Delete on the group and Read on each topic."""
    whole = access.check(Operation.DELETE, group(request.group_id))
    if whole is not None:
        return refuse(request, whole)
    allowed, denied = split(request.topics, lambda wanted: access.check(Operation.READ, topic(wanted.name)))

    def add_denied(response: OffsetDeleteResponse) -> None:
        for wanted, denial in () if response.error_code else denied:
            partitions = [
                OffsetDeleteResponsePartition(partition_index=partition.partition_index, error_code=denial.code)
                for partition in wanted.partitions
            ]
            response.topics.append(OffsetDeleteResponseTopic(name=wanted.name, partitions=partitions))

    return amend(handle(replace(request, topics=allowed)), add_denied)


def fetch(access: Access, request: OffsetFetchRequest, handle: Handle) -> Any:
    """Describe on each group and on each topic. A request for all offsets of a group omits the denied topics."""
    if access.context.api_version < FIRST_BATCHED_VERSION:
        return _fetch_single(access, request, handle)

    def refusal(wanted: OffsetFetchRequestGroup) -> OffsetFetchResponseGroup | None:
        denial = access.check(Operation.DESCRIBE, group(wanted.group_id))
        return denial and OffsetFetchResponseGroup(group_id=wanted.group_id, error_code=denial.code)

    return refuse_items(request, partial(_fetch_groups, access, handle), ("groups", "groups"), refusal)


def _fetch_groups(access: Access, handle: Handle, request: OffsetFetchRequest) -> Any:
    groups: list[OffsetFetchRequestGroup] = []
    refusals: list[list[OffsetFetchResponseTopics]] = []
    for asked in request.groups:
        allowed, denied = split(
            asked.topics or (), lambda wanted: access.check_topic(Operation.DESCRIBE, wanted.name, wanted.topic_id)
        )
        groups.append(replace(asked, topics=allowed) if denied else asked)
        refusals.append([_refused_in_group(wanted, denial) for wanted, denial in denied])

    def change(response: OffsetFetchResponse) -> None:
        for asked, found, refused in zip(groups, response.groups, refusals, strict=True):
            if asked.topics is None:
                found.topics = [offsets for offsets in found.topics if access.sees_topic(offsets.name)]
            elif not found.error_code:
                found.topics += refused

    return amend(handle(replace(request, groups=groups)), change)


def _fetch_single(access: Access, request: OffsetFetchRequest, handle: Handle) -> Any:
    whole = access.check(Operation.DESCRIBE, group(request.group_id))
    if whole is not None:
        if access.context.api_version >= FIRST_GROUP_ERROR_VERSION:
            return refuse(request, whole)
        return OffsetFetchResponse(topics=[_refused(wanted, whole) for wanted in request.topics or ()])
    allowed, denied = split(request.topics or (), lambda wanted: access.check(Operation.DESCRIBE, topic(wanted.name)))

    def change(response: OffsetFetchResponse) -> None:
        if request.topics is None:
            response.topics = [offsets for offsets in response.topics if access.sees_topic(offsets.name)]
        elif not response.error_code:
            response.topics += [_refused(wanted, denial) for wanted, denial in denied]

    return amend(handle(replace(request, topics=allowed) if denied else request), change)


def _refused(wanted: OffsetFetchRequestTopic, denial: Denial) -> OffsetFetchResponseTopic:
    partitions = [
        OffsetFetchResponsePartition(partition_index=index, committed_offset=-1, error_code=denial.code)
        for index in wanted.partition_indexes
    ]
    return OffsetFetchResponseTopic(name=wanted.name, partitions=partitions)


def _refused_in_group(wanted: OffsetFetchRequestTopics, denial: Denial) -> OffsetFetchResponseTopics:
    partitions = [
        OffsetFetchResponsePartitions(partition_index=index, committed_offset=-1, error_code=denial.code)
        for index in wanted.partition_indexes
    ]
    return OffsetFetchResponseTopics(name=wanted.name, topic_id=wanted.topic_id, partitions=partitions)
