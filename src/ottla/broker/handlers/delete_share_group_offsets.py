"""DeleteShareGroupOffsets (92), version 0: delete the state that a share group without members has for some topics.

Behaviour:
- If the group subscribes to such a topic again, ``share.auto.offset.reset`` decides where it starts.
- A topic that does not exist, or for which the group has no state, is answered with UNKNOWN_TOPIC_OR_PARTITION.
"""

from collections.abc import Callable

from msgspec import Struct

from ottla.broker.coordinators.group.share_state import ChangeResult, ShareGroupState
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.image import ClusterImage
from ottla.model import Uuid
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.delete_share_group_offsets_request import DeleteShareGroupOffsetsRequest
from ottla.wire.messages.delete_share_group_offsets_response import (
    DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
)


class DeleteShareGroupOffsetsHandler(Struct, frozen=True, kw_only=True):
    """Changes the group and its share state. ``is_enabled`` returns True if the cluster has share groups."""

    state: ShareGroupState
    image: Callable[[], ClusterImage]
    is_enabled: Callable[[], bool]

    async def handle(
        self, _context: RequestContext, request: DeleteShareGroupOffsetsRequest
    ) -> DeleteShareGroupOffsetsResponse:
        try:
            return DeleteShareGroupOffsetsResponse(responses=await self._delete(request))
        except KafkaError as error:
            message = error.message or error.code.description
            return DeleteShareGroupOffsetsResponse(error_code=int(error.code), error_message=message)

    async def _delete(self, request: DeleteShareGroupOffsetsRequest) -> list[DeleteShareGroupOffsetsResponseTopic]:
        if not self.is_enabled():
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        if not request.group_id:
            raise KafkaError(ErrorCode.INVALID_GROUP_ID)
        topics = self.image().topics
        names = [wanted.topic_name for wanted in request.topics]
        topic_ids = {name: topics[name].topic_id for name in names if name in topics}
        result = await self.state.delete(request.group_id, frozenset(topic_ids.values()))
        return [_topic(name, topic_ids.get(name), result) for name in names]


def _topic(name: str, topic_id: Uuid | None, result: ChangeResult) -> DeleteShareGroupOffsetsResponseTopic:
    if topic_id is None:
        error = KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    elif topic_id not in result.change.deleted:
        error = KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "There is no offset information to delete.")
    elif topic_id in result.errors:
        error = result.errors[topic_id]
    else:
        return DeleteShareGroupOffsetsResponseTopic(topic_name=name, topic_id=topic_id)
    return DeleteShareGroupOffsetsResponseTopic(
        topic_name=name, error_code=int(error.code), error_message=error.message or error.code.description
    )
