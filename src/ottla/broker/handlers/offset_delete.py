"""OffsetDelete (47), version 0: delete offsets of a group.

Behaviour:
- Topics to which the group is subscribed are refused with GROUP_SUBSCRIBED_TO_TOPIC, partitions that do not exist with
  UNKNOWN_TOPIC_OR_PARTITION.
- If the group does not exist, or its protocol does not reveal its topics, the whole request is refused.
- Deleting an offset that does not exist succeeds.
"""

from collections.abc import Callable

from msgspec import Struct

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.server.request_context import RequestContext
from ottla.groups.commands import DeleteOffsets, DeleteOffsetsResult
from ottla.metadata.image import ClusterImage
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.offset_delete_request import OffsetDeleteRequest
from ottla.wire.messages.offset_delete_response import (
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)


class OffsetDeleteHandler(Struct, frozen=True, kw_only=True):
    """Uses the group coordinator, and the image to check that partitions exist."""

    coordinator: GroupCoordinator
    image: Callable[[], ClusterImage]

    async def handle(self, _context: RequestContext, request: OffsetDeleteRequest) -> OffsetDeleteResponse:
        image = self.image()
        command = DeleteOffsets(
            group_id=request.group_id,
            topics=tuple(
                (
                    topic.name,
                    tuple(
                        wanted.partition_index
                        for wanted in topic.partitions
                        if image.partition(topic.name, wanted.partition_index) is not None
                    ),
                )
                for topic in request.topics
            ),
        )
        try:
            result: DeleteOffsetsResult = await self.coordinator.ask(
                request.group_id, lambda shard, _now_ms, _token: shard.delete_offsets(command)
            )
        except KafkaError as error:
            return OffsetDeleteResponse(error_code=int(error.code))
        errors = {(topic, index): error for topic, parts in result.topics for index, error in parts}
        missing = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return OffsetDeleteResponse(
            topics=[
                OffsetDeleteResponseTopic(
                    name=topic.name,
                    partitions=[
                        OffsetDeleteResponsePartition(
                            partition_index=wanted.partition_index,
                            error_code=int(errors.get((topic.name, wanted.partition_index), missing)),
                        )
                        for wanted in topic.partitions
                    ],
                )
                for topic in request.topics
            ]
        )
