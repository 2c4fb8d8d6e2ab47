"""AlterShareGroupOffsets (91), version 0: set the start offsets of a share group without members.

Behaviour:
- The acknowledgements and delivery counts of each named partition are discarded.
- A group that does not exist is created. One with members is answered with NON_EMPTY_GROUP.
- If the share coordinator fails for one partition, all named partitions of that topic have its error.

Deviations:
- The group's epoch increases, which fences partition leaders that still have the former state.
- A start offset below -1 is answered with INVALID_REQUEST.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct

from ottla.broker.coordinators.group.share_state import ShareGroupState
from ottla.broker.server.request_context import RequestContext
from ottla.groups.share.commands import NO_START_OFFSET, PartitionId
from ottla.metadata.image import ClusterImage, TopicImage
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.alter_share_group_offsets_request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.alter_share_group_offsets_response import (
    AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)


class AlterShareGroupOffsetsHandler(Struct, frozen=True, kw_only=True):
    """Changes the group and its share state. ``is_enabled`` returns True if the cluster has share groups."""

    state: ShareGroupState
    image: Callable[[], ClusterImage]
    is_enabled: Callable[[], bool]

    async def handle(
        self, _context: RequestContext, request: AlterShareGroupOffsetsRequest
    ) -> AlterShareGroupOffsetsResponse:
        try:
            return AlterShareGroupOffsetsResponse(responses=await self._alter(request))
        except KafkaError as error:
            message = error.message or error.code.description
            return AlterShareGroupOffsetsResponse(error_code=int(error.code), error_message=message)

    async def _alter(self, request: AlterShareGroupOffsetsRequest) -> list[AlterShareGroupOffsetsResponseTopic]:
        if not self.is_enabled():
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        if not request.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        topics = self.image().topics
        start_offsets = {
            PartitionId(topics[wanted.topic_name].topic_id, partition.partition_index): partition.start_offset
            for wanted in request.topics
            for partition in wanted.partitions
            if _refusal(topics.get(wanted.topic_name), partition) is None
        }
        result = await self.state.reset(request.group_id, start_offsets)
        return [_topic(wanted, topics.get(wanted.topic_name), result.errors) for wanted in request.topics]


def _refusal(topic: TopicImage | None, partition: AlterShareGroupOffsetsRequestPartition) -> KafkaError | None:
    if topic is None or not 0 <= partition.partition_index < len(topic.partitions):
        return KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    if partition.start_offset < NO_START_OFFSET:
        return KafkaError(ErrorCode.INVALID_REQUEST, f"The start offset {partition.start_offset} is invalid.")
    return None


def _topic(
    wanted: AlterShareGroupOffsetsRequestTopic, topic: TopicImage | None, errors: Mapping[Uuid, KafkaError]
) -> AlterShareGroupOffsetsResponseTopic:
    topic_id = Uuid.ZERO if topic is None else topic.topic_id
    results = []
    for partition in wanted.partitions:
        result = AlterShareGroupOffsetsResponsePartition(partition_index=partition.partition_index)
        error = _refusal(topic, partition) or errors.get(topic_id)
        if error is not None:
            result.error_code = int(error.code)
            result.error_message = error.message or error.code.description
        results.append(result)
    return AlterShareGroupOffsetsResponseTopic(topic_name=wanted.topic_name, topic_id=topic_id, partitions=results)
