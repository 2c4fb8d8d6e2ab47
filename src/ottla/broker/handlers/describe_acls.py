"""DescribeAcls (29), versions 1-3: the access control entries that match a filter.

Behaviour:
- This broker has no authorizer, so the answer is SECURITY_DISABLED, as that of Apache Kafka without one. Tools such as
  MirrorMaker 2 expect this code; they log an error if the API is missing.

Deviation: a filter with an UNKNOWN element gets the same answer. Apache Kafka closes the connection.
"""

from msgspec import Struct

from ottla.broker.server.request_context import RequestContext
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.describe_acls_request import DescribeAclsRequest
from ottla.wire.messages.describe_acls_response import DescribeAclsResponse


class DescribeAclsHandler(Struct, frozen=True):
    """Refuses the request."""

    def handle(self, _context: RequestContext, _request: DescribeAclsRequest) -> DescribeAclsResponse:
        return DescribeAclsResponse(
            error_code=int(ErrorCode.SECURITY_DISABLED), error_message="No Authorizer is configured on the broker"
        )
