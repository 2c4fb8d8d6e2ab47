"""Rules for the APIs that need a permission on the cluster.

Such a request is allowed or denied as a whole. A function under ``requires`` only builds the response to a denied one.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from ottla.broker.authorization.access import Access, Denial
from ottla.broker.authorization.responses import Handle, Rule, refuse, response_to
from ottla.broker.server.authorized_operations import NOT_ASKED
from ottla.broker.server.results import amend
from ottla.security.acls.model import CLUSTER, Operation
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.alter_client_quotas_request import AlterClientQuotasRequest
from ottla.wire.messages.alter_client_quotas_response import EntityData, EntryData
from ottla.wire.messages.alter_partition_reassignments_request import AlterPartitionReassignmentsRequest
from ottla.wire.messages.alter_partition_reassignments_response import (
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)
from ottla.wire.messages.alter_replica_log_dirs_request import AlterReplicaLogDirsRequest
from ottla.wire.messages.alter_replica_log_dirs_response import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirTopicResult,
)
from ottla.wire.messages.create_acls_request import CreateAclsRequest
from ottla.wire.messages.create_acls_response import AclCreationResult
from ottla.wire.messages.delete_acls_request import DeleteAclsRequest
from ottla.wire.messages.delete_acls_response import DeleteAclsFilterResult
from ottla.wire.messages.describe_client_quotas_request import DescribeClientQuotasRequest
from ottla.wire.messages.describe_cluster_request import DescribeClusterRequest
from ottla.wire.messages.describe_cluster_response import DescribeClusterResponse
from ottla.wire.messages.elect_leaders_request import ElectLeadersRequest
from ottla.wire.messages.elect_leaders_response import PartitionResult, ReplicaElectionResult
from ottla.wire.messages.envelope_request import EnvelopeRequest

type Refusal = Callable[[Access, Any, Denial], Any]
"""Returns the response to a denied request."""


def requires(operation: Operation) -> Callable[[Refusal], Rule]:
    """Return a decorator that makes a rule of a ``Refusal``. The rule requires ``operation`` on the cluster."""

    def rule(refusal: Refusal, access: Access, request: Any, handle: Handle) -> Any:
        denial = access.check(operation, CLUSTER)
        return handle(request) if denial is None else refusal(access, request, denial)

    return lambda refusal: partial(rule, refusal)


def _refuse_whole(_access: Access, request: Any, denial: Denial) -> Any:
    return refuse(request, denial)


action: Final = requires(Operation.CLUSTER_ACTION)(_refuse_whole)
alter: Final = requires(Operation.ALTER)(_refuse_whole)
describe: Final = requires(Operation.DESCRIBE)(_refuse_whole)
describe_configs: Final = requires(Operation.DESCRIBE_CONFIGS)(_refuse_whole)


def envelope(access: Access, request: EnvelopeRequest, handle: Handle) -> Any:
    """ClusterAction. The request in it is then authorized by its own rule, for the original client and address."""
    if not access.is_loaded:
        return refuse(request, Denial(int(ErrorCode.NOT_CONTROLLER)))
    return action(access, request, handle)


def describe_brokers(access: Access, request: DescribeClusterRequest, handle: Handle) -> Any:
    """No permission: every client needs the addresses of the brokers."""

    def change(response: DescribeClusterResponse) -> None:
        response.cluster_authorized_operations = cluster_operations(access, response.cluster_authorized_operations)

    return amend(handle(request), change)


def describe_controllers(access: Access, request: DescribeClusterRequest, handle: Handle) -> Any:
    """Alter."""
    denial = access.check(Operation.ALTER, CLUSTER)
    return describe_brokers(access, request, handle) if denial is None else refuse(request, denial)


def cluster_operations(access: Access, possible: int) -> int:
    """Return the bit field of the authorized operations on the cluster. It is empty without Describe."""
    if possible != NOT_ASKED and not access.allows(Operation.DESCRIBE, CLUSTER):
        return 0
    return access.authorized_operations(possible, CLUSTER)


@requires(Operation.ALTER)
def create_acls(_access: Access, request: CreateAclsRequest, denial: Denial) -> Any:
    result = AclCreationResult(error_code=denial.code, error_message=denial.message)
    return response_to(request, results=[result] * len(request.creations))


@requires(Operation.ALTER)
def delete_acls(_access: Access, request: DeleteAclsRequest, denial: Denial) -> Any:
    result = DeleteAclsFilterResult(error_code=denial.code, error_message=denial.message)
    return response_to(request, filter_results=[result] * len(request.filters))


@requires(Operation.DESCRIBE_CONFIGS)
def describe_client_quotas(_access: Access, request: DescribeClientQuotasRequest, denial: Denial) -> Any:
    return refuse(request, denial, entries=None)


@requires(Operation.ALTER_CONFIGS)
def alter_client_quotas(_access: Access, request: AlterClientQuotasRequest, denial: Denial) -> Any:
    entries = [
        EntryData(
            error_code=denial.code,
            error_message=denial.message,
            entity=[EntityData(entity_type=part.entity_type, entity_name=part.entity_name) for part in entry.entity],
        )
        for entry in request.entries
    ]
    return response_to(request, entries=entries)


@requires(Operation.ALTER)
def elect_leaders(access: Access, request: ElectLeadersRequest, denial: Denial) -> Any:
    results = [
        ReplicaElectionResult(
            topic=wanted.topic,
            partition_result=[
                PartitionResult(partition_id=index, error_code=denial.code, error_message=denial.message)
                for index in wanted.partitions
            ],
        )
        for wanted in request.topic_partitions or ()
    ]
    code = denial.code if access.context.api_version > 0 else 0
    return response_to(request, error_code=code, replica_election_results=results)


@requires(Operation.ALTER)
def alter_reassignments(_access: Access, request: AlterPartitionReassignmentsRequest, denial: Denial) -> Any:
    responses = [
        ReassignableTopicResponse(
            name=wanted.name,
            partitions=[
                ReassignablePartitionResponse(
                    partition_index=partition.partition_index, error_code=denial.code, error_message=denial.message
                )
                for partition in wanted.partitions
            ],
        )
        for wanted in request.topics
    ]
    return refuse(request, denial, responses=responses)


@requires(Operation.ALTER)
def alter_replica_log_dirs(_access: Access, request: AlterReplicaLogDirsRequest, denial: Denial) -> Any:
    results = [
        AlterReplicaLogDirTopicResult(
            topic_name=wanted.name,
            partitions=[
                AlterReplicaLogDirPartitionResult(partition_index=index, error_code=denial.code)
                for index in wanted.partitions
            ],
        )
        for directory in request.dirs
        for wanted in directory.topics
    ]
    return response_to(request, results=results)
