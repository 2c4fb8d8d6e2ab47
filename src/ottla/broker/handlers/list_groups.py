"""ListGroups (16), versions 0-5: the groups that this broker coordinates.

Behaviour:
- While one of this broker's coordinator partitions loads, the answer is COORDINATOR_LOAD_IN_PROGRESS, because a partial
  list would look complete.

Versions:
- v4: groups can be filtered by state, ignoring case. An empty filter matches all.
- v5: the same by type.
"""

from msgspec import Struct

from ottla.broker.coordinators.group.coordinator import GroupCoordinator
from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import KafkaError
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.list_groups_response import ListedGroup, ListGroupsResponse


class ListGroupsHandler(Struct, frozen=True, kw_only=True):
    """Uses the group coordinator."""

    coordinator: GroupCoordinator

    async def handle(self, _context: RequestContext, request: ListGroupsRequest) -> ListGroupsResponse:
        states = frozenset(state.lower() for state in request.states_filter)
        kinds = frozenset(kind.lower() for kind in request.types_filter)
        try:
            lists = await self.coordinator.ask_all(lambda shard, _now_ms, _token: shard.list_groups(states, kinds))
        except KafkaError as error:
            return ListGroupsResponse(error_code=int(error.code))
        return ListGroupsResponse(
            groups=[
                ListedGroup(
                    group_id=group.group_id,
                    protocol_type=group.protocol_type,
                    group_state=group.state,
                    group_type=group.kind,
                )
                for groups in lists
                for group in groups
            ]
        )
