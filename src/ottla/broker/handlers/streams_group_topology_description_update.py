"""StreamsGroupTopologyDescriptionUpdate (93), version 0: a member sends the processors of its topology (KIP-1331).

Apache Kafka passes the description to a Java plugin. Ottla answers as Apache Kafka does without one: heartbeats never
ask for a description, and this request is refused with UNSUPPORTED_VERSION.
"""

from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.streams_group_topology_description_update_request import (
    StreamsGroupTopologyDescriptionUpdateRequest,
)
from ottla.wire.messages.streams_group_topology_description_update_response import (
    StreamsGroupTopologyDescriptionUpdateResponse,
)


class StreamsGroupTopologyDescriptionUpdateHandler:
    def handle(
        self, _context: RequestContext, _request: StreamsGroupTopologyDescriptionUpdateRequest
    ) -> StreamsGroupTopologyDescriptionUpdateResponse:
        return StreamsGroupTopologyDescriptionUpdateResponse(
            error_code=int(ErrorCode.UNSUPPORTED_VERSION),
            error_message="The broker has no streams group topology description plugin configured.",
        )
