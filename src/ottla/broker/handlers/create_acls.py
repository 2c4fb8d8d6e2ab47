"""CreateAcls (30), versions 1-3: add access control entries.

Behaviour:
- This controller has no authorizer, so each creation gets SECURITY_DISABLED, as from Apache Kafka without one.

Deviation: a creation with an UNKNOWN element gets the same answer. Apache Kafka closes the connection.
"""

from msgspec import Struct

from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.create_acls_request import CreateAclsRequest
from ottla.wire.messages.create_acls_response import AclCreationResult, CreateAclsResponse


class CreateAclsHandler(Struct, frozen=True):
    """Refuses each creation."""

    def handle(self, _context: RequestContext, request: CreateAclsRequest) -> CreateAclsResponse:
        refusal = AclCreationResult(
            error_code=int(ErrorCode.SECURITY_DISABLED), error_message="No Authorizer is configured."
        )
        return CreateAclsResponse(results=[refusal] * len(request.creations))
