"""Rules for the APIs that read, write and delete records."""

import inspect
from functools import partial
from typing import Any, Final

from ottla.broker.authorization.access import Access, Denial, topic, transactional_id
from ottla.broker.authorization.responses import Handle, refuse_items
from ottla.broker.server.results import amend
from ottla.model import Uuid
from ottla.model.delays import is_delay_topic, target_of
from ottla.net.connection import CloseConnection
from ottla.security.acls.model import CLUSTER, Operation
from ottla.wire.conditions import withhold_offset
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.delete_records_request import DeleteRecordsRequest, DeleteRecordsTopic
from ottla.wire.messages.delete_records_response import DeleteRecordsPartitionResult, DeleteRecordsTopicResult
from ottla.wire.messages.describe_erasures_request import DescribeErasuresRequest
from ottla.wire.messages.describe_erasures_response import DescribeErasuresResponse
from ottla.wire.messages.describe_producers_request import DescribeProducersRequest, TopicRequest
from ottla.wire.messages.describe_producers_response import PartitionResponse, TopicResponse
from ottla.wire.messages.erase_key_request import EraseKeyRequest
from ottla.wire.messages.erase_key_response import EraseKeyResponse, EraseKeyResult
from ottla.wire.messages.fetch_by_key_request import FetchByKeyRequest
from ottla.wire.messages.fetch_by_key_response import FetchByKeyResponse, KeyPartitionData
from ottla.wire.messages.fetch_request import FetchRequest
from ottla.wire.messages.fetch_response import FetchableTopicResponse, FetchResponse, PartitionData
from ottla.wire.messages.list_offsets_request import ListOffsetsRequest, ListOffsetsTopic
from ottla.wire.messages.list_offsets_response import ListOffsetsPartitionResponse, ListOffsetsTopicResponse
from ottla.wire.messages.offset_for_leader_epoch_request import OffsetForLeaderEpochRequest, OffsetForLeaderTopic
from ottla.wire.messages.offset_for_leader_epoch_response import EpochEndOffset, OffsetForLeaderTopicResult
from ottla.wire.messages.produce_request import ProduceRequest, TopicProduceData
from ottla.wire.messages.produce_response import PartitionProduceResponse, ProduceResponse, TopicProduceResponse

KEY_INDEX: Final = "ottla.key.index"


def produce(access: Access, request: ProduceRequest, handle: Handle) -> Any:
    """Write on the transactional id, if there is one, and on each topic. With acks=0 a denial closes the connection.

    A delay topic also needs Write on its target, to which workers copy the records with their own permissions.

    Only a user with Read on the topic learns from a conflict whether a key has records, and at which offset.
    """
    name = request.transactional_id
    whole = None if name is None else access.check(Operation.WRITE, transactional_id(name))
    denials: list[Denial | None] = []
    unreadable: list[TopicProduceData] = []
    for data in request.topic_data:
        denial = whole or access.check_topic(Operation.WRITE, data.name, data.topic_id)
        denial = denial or _check_delay_target(access, data)
        denials.append(denial)
        if denial is None and _has_unreadable_keys(access, data):
            unreadable.append(data)
    result = _produce_allowed(request, handle, denials) if any(denials) else handle(request)
    return amend(result, partial(_withhold_offsets, unreadable)) if unreadable else result


def fetch(access: Access, request: FetchRequest, handle: Handle) -> Any:
    """Read on each topic, or ClusterAction for a follower.

    The handler asks before each read, because a fetch session has partitions that the request does not name. So a
    revoked ACL applies at once, also to a waiting fetch, and the id of another client's session gives no access.
    """
    if request.replica_id < 0 and request.replica_state.replica_id < 0:
        return handle(request, access.topic_reads())
    if access.check(Operation.CLUSTER_ACTION, CLUSTER) is None:
        return handle(request)
    if request.session_epoch > 0:
        # The follower then sends a full fetch, and gets the error for each partition.
        return FetchResponse(error_code=int(ErrorCode.FETCH_SESSION_ID_NOT_FOUND))
    code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    responses = [
        FetchableTopicResponse(
            topic=wanted.topic,
            topic_id=wanted.topic_id,
            partitions=[
                PartitionData(partition_index=partition.partition, error_code=code, high_watermark=-1, records=b"")
                for partition in wanted.partitions
            ],
        )
        for wanted in request.topics
    ]
    return FetchResponse(responses=responses)


def fetch_by_key(access: Access, request: FetchByKeyRequest, handle: Handle) -> Any:
    """Read on the topic. It is checked again after a wait, during which it may have been revoked."""

    def refusals() -> list[KeyPartitionData]:
        denial = access.check(Operation.READ, topic(request.topic))
        if denial is None:
            return []
        return [
            KeyPartitionData(partition_index=part.partition_index, error_code=denial.code, error_message=denial.message)
            for part in request.partitions
        ]

    def check_again(response: FetchByKeyResponse) -> None:
        response.partitions = refusals() or response.partitions

    if refused := refusals():
        return FetchByKeyResponse(partitions=refused)
    result = handle(request)
    return amend(result, check_again) if inspect.isawaitable(result) else result


def erase_key(access: Access, request: EraseKeyRequest, handle: Handle) -> Any:
    """Delete on the topic."""
    denial = access.check(Operation.DELETE, topic(request.topic))
    if denial is None:
        return handle(request)
    refused = [
        EraseKeyResult(partition_index=index, error_code=denial.code, error_message=denial.message)
        for index in request.partitions
    ]
    return EraseKeyResponse(partitions=refused)


def describe_erasures(access: Access, request: DescribeErasuresRequest, handle: Handle) -> Any:
    """Describe on each topic. The others are left out."""

    def hide(response: DescribeErasuresResponse) -> None:
        response.replicas = [
            replica for replica in response.replicas if access.allows(Operation.DESCRIBE, topic(replica.topic))
        ]

    return amend(handle(request), hide)


def list_offsets(access: Access, request: ListOffsetsRequest, handle: Handle) -> Any:
    """Describe on each topic."""

    def refusal(wanted: ListOffsetsTopic) -> ListOffsetsTopicResponse | None:
        denial = access.check(Operation.DESCRIBE, topic(wanted.name))
        if denial is None:
            return None
        partitions = [
            ListOffsetsPartitionResponse(partition_index=partition.partition_index, error_code=denial.code)
            for partition in wanted.partitions
        ]
        return ListOffsetsTopicResponse(name=wanted.name, partitions=partitions)

    return refuse_items(request, handle, ("topics", "topics"), refusal)


def offset_for_leader_epoch(access: Access, request: OffsetForLeaderEpochRequest, handle: Handle) -> Any:
    """ClusterAction, or Describe on each topic."""

    def refusal(wanted: OffsetForLeaderTopic) -> OffsetForLeaderTopicResult | None:
        denial = access.check_either(Operation.CLUSTER_ACTION, Operation.DESCRIBE, topic(wanted.topic))
        if denial is None:
            return None
        partitions = [
            EpochEndOffset(partition=partition.partition, error_code=denial.code) for partition in wanted.partitions
        ]
        return OffsetForLeaderTopicResult(topic=wanted.topic, partitions=partitions)

    return refuse_items(request, handle, ("topics", "topics"), refusal)


def delete(access: Access, request: DeleteRecordsRequest, handle: Handle) -> Any:
    """Delete on each topic."""

    def refusal(wanted: DeleteRecordsTopic) -> DeleteRecordsTopicResult | None:
        denial = access.check(Operation.DELETE, topic(wanted.name))
        if denial is None:
            return None
        partitions = [
            DeleteRecordsPartitionResult(
                partition_index=partition.partition_index, low_watermark=-1, error_code=denial.code
            )
            for partition in wanted.partitions
        ]
        return DeleteRecordsTopicResult(name=wanted.name, partitions=partitions)

    return refuse_items(request, handle, ("topics", "topics"), refusal)


def describe_producers(access: Access, request: DescribeProducersRequest, handle: Handle) -> Any:
    """Read on each topic."""

    def refusal(wanted: TopicRequest) -> TopicResponse | None:
        denial = access.check(Operation.READ, topic(wanted.name))
        if denial is None:
            return None
        partitions = [
            PartitionResponse(partition_index=index, error_code=denial.code, error_message=denial.message)
            for index in wanted.partition_indexes
        ]
        return TopicResponse(name=wanted.name, partitions=partitions)

    return refuse_items(request, handle, ("topics", "topics"), refusal)


def _produce_allowed(request: ProduceRequest, handle: Handle, denials: list[Denial | None]) -> Any:
    """Append to the topics without a denial. ``denials`` has one entry for each topic of the request."""
    remaining = iter(denials)

    def refusal(data: TopicProduceData) -> TopicProduceResponse | None:
        denial = next(remaining)
        if denial is None:
            return None
        partitions = [
            PartitionProduceResponse(
                index=partition.index, error_code=denial.code, base_offset=-1, error_message=denial.message
            )
            for partition in data.partition_data
        ]
        return TopicProduceResponse(name=data.name, topic_id=data.topic_id, partition_responses=partitions)

    result = refuse_items(request, handle, ("topic_data", "responses"), refusal)
    if request.acks != 0:
        return result
    first = next(filter(None, denials))
    return _close_after(result, f"produce with acks=0 failed: {ErrorCode(first.code).name}")


def _check_delay_target(access: Access, data: TopicProduceData) -> Denial | None:
    name = _writable_name(access, data)
    if not is_delay_topic(name):
        return None
    return access.check(Operation.WRITE, topic(target_of(name, access.image().topics)))


def _writable_name(access: Access, data: TopicProduceData) -> str:
    # Write was allowed in this turn, so the topic of an id exists.
    return data.name if data.topic_id == Uuid.ZERO else access.image().topics_by_id[data.topic_id].name


def _has_unreadable_keys(access: Access, data: TopicProduceData) -> bool:
    """Return True for a topic with a key index that the user may not read. The user may write to it."""
    name = _writable_name(access, data)
    # Other topics have no conflicts, and are spared a second decision for each request.
    return KEY_INDEX in access.image().topic_config(name) and not access.allows(Operation.READ, topic(name))


def _withhold_offsets(unreadable: list[TopicProduceData], response: ProduceResponse) -> None:
    for answered in response.responses:
        if any((data.name, data.topic_id) == (answered.name, answered.topic_id) for data in unreadable):
            for result in answered.partition_responses:
                result.error_message = withhold_offset(result.error_message)
                for error in result.record_errors:
                    error.batch_index_error_message = withhold_offset(error.batch_index_error_message)


def _close_after(result: Any, reason: str) -> Any:
    """Close the connection when the allowed records are appended. A transactional append waits for the coordinator."""
    if not inspect.isawaitable(result):
        raise CloseConnection(reason)

    async def close() -> None:
        await result
        raise CloseConnection(reason)

    return close()
