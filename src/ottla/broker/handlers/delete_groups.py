"""DeleteGroups (42), versions 0-3: delete empty groups with all their offsets.

Behaviour:
- Each group has a result of its own. One with members is answered with NON_EMPTY_GROUP, one that does not exist with
  GROUP_ID_NOT_FOUND.
- The state of a share group is deleted first. If that fails, the group remains, and the request can be repeated.

Versions:
- v3: a result can have an error message. As in Apache Kafka, the errors above have none.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.delete_groups_response import DeletableGroupResult, DeleteGroupsResponse

if TYPE_CHECKING:
    from ottla.broker.coordinators.group.share_state import ShareGroupState


class DeleteGroupsHandler(Struct, frozen=True, kw_only=True):
    """Uses the group coordinator."""

    coordinator: GroupCoordinator
    share_state: Callable[[], "ShareGroupState"]

    async def handle(self, _context: RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse:
        group_ids = list(dict.fromkeys(request.groups_names))
        codes = await asyncio.gather(*(self._delete(group_id) for group_id in group_ids))
        return DeleteGroupsResponse(
            results=[
                DeletableGroupResult(group_id=group_id, error_code=int(code))
                for group_id, code in zip(group_ids, codes, strict=True)
            ]
        )

    async def _delete(self, group_id: str) -> ErrorCode:
        try:
            await self._delete_share_state(group_id)
            results: list[tuple[str, ErrorCode]] = await self.coordinator.ask(
                group_id, lambda shard, _now_ms, _token: shard.delete_groups((group_id,))
            )
        except KafkaError as error:
            return error.code
        return results[0][1]

    async def _delete_share_state(self, group_id: str) -> None:
        if await self.coordinator.ask(group_id, lambda shard, _now_ms, _token: shard.is_share_group(group_id)):
            result = await self.share_state().delete(group_id)
            if result.errors:
                raise next(iter(result.errors.values()))
