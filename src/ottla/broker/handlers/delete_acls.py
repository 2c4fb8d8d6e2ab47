"""DeleteAcls (31), versions 1-3: remove the access control entries that match filters.

Behaviour:
- This controller has no authorizer, so each filter gets SECURITY_DISABLED, as from Apache Kafka without one.

Deviation: a filter with an UNKNOWN element gets the same answer. Apache Kafka closes the connection.
"""

from msgspec import Struct

from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.delete_acls_request import DeleteAclsRequest
from ottla.wire.messages.delete_acls_response import DeleteAclsFilterResult, DeleteAclsResponse


class DeleteAclsHandler(Struct, frozen=True):
    """Refuses each filter."""

    def handle(self, _context: RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse:
        refusal = DeleteAclsFilterResult(
            error_code=int(ErrorCode.SECURITY_DISABLED), error_message="No Authorizer is configured."
        )
        return DeleteAclsResponse(filter_results=[refusal] * len(request.filters))
