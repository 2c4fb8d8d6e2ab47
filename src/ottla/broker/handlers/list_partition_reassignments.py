"""ListPartitionReassignments (46), version 0: the partitions that are moving to other brokers.

Behaviour:
- Partitions that do not exist or do not move are left out.
- Beyond Apache Kafka: a tagged field requests the balancer's status instead (``wire.balancer``). Only the active
  controller has it, so other nodes forward such a request.
"""

from collections.abc import Callable

from msgspec import Struct, json

from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.reassignments import reassigning_partitions
from ottla.metadata.image import ClusterImage
from ottla.wire.balancer import BALANCER_TAG, BalancerStatus
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.list_partition_reassignments_request import ListPartitionReassignmentsRequest
from ottla.wire.messages.list_partition_reassignments_response import (
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)


class ListPartitionReassignmentsHandler(Struct, frozen=True, kw_only=True):
    image: Callable[[], ClusterImage]
    balancer_status: Callable[[], BalancerStatus | None] = lambda: None
    """Returns None unless this node is the active controller."""

    def handle(
        self, context: RequestContext, request: ListPartitionReassignmentsRequest
    ) -> ListPartitionReassignmentsResponse:
        if BALANCER_TAG in dict(request.unknown_tagged_fields):
            status = self.balancer_status()
            if status is None:
                return ListPartitionReassignmentsResponse(error_code=int(ErrorCode.NOT_CONTROLLER), topics=[])
            tagged = ((BALANCER_TAG, json.encode(status)),)
            return ListPartitionReassignmentsResponse(error_message=None, topics=[], unknown_tagged_fields=tagged)
        topics = request.topics
        asked = None if topics is None else {topic.name: topic.partition_indexes for topic in topics}
        return ListPartitionReassignmentsResponse(
            error_message=None,
            topics=[
                OngoingTopicReassignment(
                    name=topic.name,
                    partitions=[
                        OngoingPartitionReassignment(
                            partition_index=index,
                            replicas=list(partition.replicas),
                            adding_replicas=list(partition.adding_replicas),
                            removing_replicas=list(partition.removing_replicas),
                        )
                        for index, partition in partitions
                    ],
                )
                for topic, partitions in reassigning_partitions(self.image(), asked)
            ],
        )
