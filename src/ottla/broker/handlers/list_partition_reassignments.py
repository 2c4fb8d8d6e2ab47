"""ListPartitionReassignments (46), version 0: the partitions that are moving to other brokers.

Behaviour:
- Partitions that do not exist or do not move are left out.
"""

from collections.abc import Callable

from msgspec import Struct

from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.reassignments import reassigning_partitions
from ottla.metadata.image import ClusterImage
from ottla.wire.messages.list_partition_reassignments_request import ListPartitionReassignmentsRequest
from ottla.wire.messages.list_partition_reassignments_response import (
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)


class ListPartitionReassignmentsHandler(Struct, frozen=True, kw_only=True):
    image: Callable[[], ClusterImage]

    def handle(
        self, context: RequestContext, request: ListPartitionReassignmentsRequest
    ) -> ListPartitionReassignmentsResponse:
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
