"""Rules for the APIs that describe, create and delete topics."""

from collections import Counter
from typing import Any, Final

from msgspec.structs import replace

from ottla.broker.authorization.access import Access, Denial, topic
from ottla.broker.authorization.responses import Handle, refuse_items
from ottla.broker.authorization.rules.cluster import cluster_operations
from ottla.broker.server.results import amend
from ottla.model import Uuid
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.security.acls.model import CLUSTER, Operation
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.create_partitions_request import CreatePartitionsRequest, CreatePartitionsTopic
from ottla.wire.messages.create_partitions_response import CreatePartitionsTopicResult
from ottla.wire.messages.create_topics_request import CreatableTopic, CreateTopicsRequest
from ottla.wire.messages.create_topics_response import CreatableTopicResult, CreateTopicsResponse
from ottla.wire.messages.delete_topics_request import DeleteTopicsRequest, DeleteTopicState
from ottla.wire.messages.delete_topics_response import DeletableTopicResult
from ottla.wire.messages.describe_topic_partitions_request import DescribeTopicPartitionsRequest
from ottla.wire.messages.describe_topic_partitions_response import (
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponseTopic,
)
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.wire.messages.metadata_response import MetadataResponse, MetadataResponseTopic

FIRST_CREATED_CONFIGS_VERSION: Final = 5


def metadata(access: Access, request: MetadataRequest, handle: Handle) -> Any:
    """Describe on each topic, and Create to create a missing one. A list of all topics omits the denied ones."""
    lists_all = request.topics is None or (access.context.api_version == 0 and not request.topics)
    auto_creates = access.auto_creates_topics and request.allow_auto_topic_creation
    allowed: list[MetadataRequestTopic] = []
    refusals: list[MetadataResponseTopic] = []
    for wanted in {(wanted.name, wanted.topic_id): wanted for wanted in request.topics or ()}.values():
        refusal = _metadata_refusal(access, wanted, auto_creates=auto_creates)
        if refusal is None:
            allowed.append(wanted)
        else:
            refusals.append(refusal)

    def change(response: MetadataResponse) -> None:
        if lists_all:
            response.topics = [found for found in response.topics if access.sees_topic(found.name or "")]
        elif not allowed:
            # In version 0 the handler has taken the empty list for all topics.
            response.topics = []
        for found in response.topics:
            found.topic_authorized_operations = access.authorized_operations(
                found.topic_authorized_operations, topic(found.name or "")
            )
        response.topics += refusals
        response.cluster_authorized_operations = cluster_operations(access, response.cluster_authorized_operations)

    return amend(handle(replace(request, topics=allowed) if refusals else request), change)


def _metadata_refusal(
    access: Access, wanted: MetadataRequestTopic, *, auto_creates: bool
) -> MetadataResponseTopic | None:
    name = wanted.name or ""
    denial = access.check_topic(Operation.DESCRIBE, name, wanted.topic_id)
    if wanted.topic_id != Uuid.ZERO:
        # Only from version 12 on can the name be null.
        hidden_name = None if access.context.api_version >= 12 else name
        return denial and MetadataResponseTopic(error_code=denial.code, name=hidden_name, topic_id=wanted.topic_id)
    if denial is not None:
        return MetadataResponseTopic(error_code=denial.code, name=name)
    if auto_creates and name not in access.image().topics:
        denial = access.check_either(Operation.CREATE, Operation.CREATE, topic(name))
    return denial and MetadataResponseTopic(error_code=denial.code, name=name, is_internal=name in INTERNAL_TOPICS)


def describe_partitions(access: Access, request: DescribeTopicPartitionsRequest, handle: Handle) -> Any:
    """Describe on each topic. The handler omits the denied ones, so that they take no part in the paging."""
    first = "" if request.cursor is None else request.cursor.topic_name
    refusals = [
        DescribeTopicPartitionsResponseTopic(error_code=denial.code, name=name)
        for name in sorted({wanted.name for wanted in request.topics})
        if name >= first and (denial := access.check(Operation.DESCRIBE, topic(name)))
    ]

    def change(response: DescribeTopicPartitionsResponse) -> None:
        for found in response.topics:
            found.topic_authorized_operations = access.authorized_operations(
                found.topic_authorized_operations, topic(found.name or "")
            )
        if not any(found.error_code == ErrorCode.INVALID_REQUEST for found in response.topics):
            response.topics += refusals

    return amend(handle(request, access.sees_topic), change)


def create(access: Access, request: CreateTopicsRequest, handle: Handle) -> Any:
    """Create on the cluster or on each topic. The response shows a topic's settings only with DescribeConfigs."""
    counts = Counter(wanted.name for wanted in request.topics)

    def refusal(wanted: CreatableTopic) -> CreatableTopicResult | None:
        if counts[wanted.name] > 1:
            return None  # The handler refuses a duplicate, with one result for all its occurrences.
        denial = access.check_either(Operation.CREATE, Operation.CREATE, topic(wanted.name))
        return denial and CreatableTopicResult(name=wanted.name, error_code=denial.code, error_message=denial.message)

    def hide_configs(response: CreateTopicsResponse) -> None:
        for created in response.topics:
            if not created.error_code and not access.allows(Operation.DESCRIBE_CONFIGS, topic(created.name)):
                created.topic_config_error_code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
                created.num_partitions = created.replication_factor = -1
                created.configs = []

    result = refuse_items(request, handle, ("topics", "topics"), refusal)
    return amend(result, hide_configs) if access.context.api_version >= FIRST_CREATED_CONFIGS_VERSION else result


def delete(access: Access, request: DeleteTopicsRequest, handle: Handle) -> Any:
    """Delete on the cluster or on each topic. A client with Describe learns the name and whether the topic exists."""

    def refusal(wanted: DeleteTopicState) -> DeletableTopicResult | None:
        if (wanted.name is None) == (wanted.topic_id == Uuid.ZERO):
            return None  # The controller refuses a topic with both a name and an id, or with neither.
        known = access.image().topics_by_id.get(wanted.topic_id)
        name = wanted.name if known is None else known.name
        if name is None:
            if access.allows(Operation.DELETE, CLUSTER):
                return None
            return DeletableTopicResult(name=None, topic_id=wanted.topic_id, error_code=int(ErrorCode.UNKNOWN_TOPIC_ID))
        denial = access.check_either(Operation.DELETE, Operation.DELETE, topic(name))
        if known is None and not access.allows(Operation.DELETE, CLUSTER):
            denial = denial or access.check(Operation.DESCRIBE, topic(name))
        if denial is None:
            return None
        if not access.sees_topic(name):
            name, denial = wanted.name, denial if known is None else Denial(denial.code)
        elif name not in access.image().topics:
            denial = Denial(int(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
        return DeletableTopicResult(
            name=name, topic_id=wanted.topic_id, error_code=denial.code, error_message=denial.message
        )

    if request.topic_names:
        return refuse_items(
            request, handle, ("topic_names", "responses"), lambda name: refusal(DeleteTopicState(name=name))
        )
    return refuse_items(request, handle, ("topics", "responses"), refusal)


def create_partitions(access: Access, request: CreatePartitionsRequest, handle: Handle) -> Any:
    """Alter on each topic."""

    def refusal(wanted: CreatePartitionsTopic) -> CreatePartitionsTopicResult | None:
        denial = access.check(Operation.ALTER, topic(wanted.name))
        return denial and CreatePartitionsTopicResult(
            name=wanted.name, error_code=denial.code, error_message=denial.message
        )

    return refuse_items(request, handle, ("topics", "results"), refusal)
