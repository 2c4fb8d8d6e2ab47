"""Rules for the APIs of producer ids and transactions."""

from typing import Any, Final

from ottla.broker.authorization.access import Access, Denial, group, topic, transactional_id
from ottla.broker.authorization.responses import Handle, refuse, refuse_items
from ottla.broker.authorization.rules import cluster
from ottla.broker.server.results import amend
from ottla.security.acls.model import CLUSTER, Operation, ResourceType
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.add_offsets_to_txn_request import AddOffsetsToTxnRequest
from ottla.wire.messages.add_partitions_to_txn_request import AddPartitionsToTxnRequest
from ottla.wire.messages.add_partitions_to_txn_response import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopicResult,
)
from ottla.wire.messages.describe_transactions_request import DescribeTransactionsRequest
from ottla.wire.messages.describe_transactions_response import DescribeTransactionsResponse, TransactionState
from ottla.wire.messages.end_txn_request import EndTxnRequest
from ottla.wire.messages.init_producer_id_request import InitProducerIdRequest
from ottla.wire.messages.list_transactions_request import ListTransactionsRequest
from ottla.wire.messages.list_transactions_response import ListTransactionsResponse
from ottla.wire.messages.write_txn_markers_request import WriteTxnMarkersRequest
from ottla.wire.messages.write_txn_markers_response import (
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
)

FIRST_BROKER_ADD_PARTITIONS_VERSION: Final = 4


def init_producer_id(access: Access, request: InitProducerIdRequest, handle: Handle) -> Any:
    """Write on the transactional id. Without one: Write on any topic, or IdempotentWrite on the cluster."""
    if request.transactional_id is not None:
        denial = access.check(Operation.WRITE, transactional_id(request.transactional_id))
    elif access.allows_some(Operation.WRITE, ResourceType.TOPIC):
        denial = None
    else:
        denial = access.check(Operation.IDEMPOTENT_WRITE, CLUSTER)
    return handle(request) if denial is None else refuse(request, denial, producer_epoch=-1)


def add_partitions(access: Access, request: AddPartitionsToTxnRequest, handle: Handle) -> Any:
    """Write on the transactional id and on every topic, or no partition is added. ClusterAction for a broker."""
    if access.context.api_version >= FIRST_BROKER_ADD_PARTITIONS_VERSION:
        return cluster.action(access, request, handle)
    topics = request.v3_and_below_topics
    whole = access.check(Operation.WRITE, transactional_id(request.v3_and_below_transactional_id))
    denials = {wanted.name: whole or access.check(Operation.WRITE, topic(wanted.name)) for wanted in topics}
    if whole is None and not any(denials.values()):
        return handle(request)

    def result(name: str, index: int) -> AddPartitionsToTxnPartitionResult:
        exists = access.image().partition(name, index) is not None
        skipped = ErrorCode.OPERATION_NOT_ATTEMPTED if exists else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        code = (denials[name] or Denial(int(skipped))).code
        return AddPartitionsToTxnPartitionResult(partition_index=index, partition_error_code=code)

    results = [
        AddPartitionsToTxnTopicResult(
            name=wanted.name, results_by_partition=[result(wanted.name, index) for index in wanted.partitions]
        )
        for wanted in topics
    ]
    return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=results)


def add_offsets(access: Access, request: AddOffsetsToTxnRequest, handle: Handle) -> Any:
    """Write on the transactional id and Read on the group."""
    denial = access.check(Operation.WRITE, transactional_id(request.transactional_id))
    denial = denial or access.check(Operation.READ, group(request.group_id))
    return handle(request) if denial is None else refuse(request, denial)


def end(access: Access, request: EndTxnRequest, handle: Handle) -> Any:
    """Write on the transactional id."""
    denial = access.check(Operation.WRITE, transactional_id(request.transactional_id))
    return handle(request) if denial is None else refuse(request, denial)


def write_markers(access: Access, request: WriteTxnMarkersRequest, handle: Handle) -> Any:
    """ClusterAction for a coordinator, or Alter on the cluster for an operator that aborts a hanging transaction."""
    denial = access.check_either(Operation.ALTER, Operation.CLUSTER_ACTION, CLUSTER)
    if denial is None:
        return handle(request)
    markers = [
        WritableTxnMarkerResult(
            producer_id=marker.producer_id,
            topics=[
                WritableTxnMarkerTopicResult(
                    name=wanted.name,
                    partitions=[
                        WritableTxnMarkerPartitionResult(partition_index=index, error_code=denial.code)
                        for index in wanted.partition_indexes
                    ],
                )
                for wanted in marker.topics
            ],
        )
        for marker in request.markers
    ]
    return WriteTxnMarkersResponse(markers=markers)


def describe(access: Access, request: DescribeTransactionsRequest, handle: Handle) -> Any:
    """Describe on each transactional id. Topics without Describe are omitted."""

    def refusal(name: str) -> TransactionState | None:
        denial = access.check(Operation.DESCRIBE, transactional_id(name))
        return denial and TransactionState(transactional_id=name, error_code=denial.code)

    def omit_denied(response: DescribeTransactionsResponse) -> None:
        for state in response.transaction_states:
            state.topics = [added for added in state.topics if access.sees_topic(added.topic)]

    return amend(refuse_items(request, handle, ("transactional_ids", "transaction_states"), refusal), omit_denied)


def list_all(access: Access, request: ListTransactionsRequest, handle: Handle) -> Any:
    """List the transactional ids with Describe."""

    def omit_denied(response: ListTransactionsResponse) -> None:
        response.transaction_states = [
            state
            for state in response.transaction_states
            if access.allows(Operation.DESCRIBE, transactional_id(state.transactional_id))
        ]

    return amend(handle(request), omit_denied)
