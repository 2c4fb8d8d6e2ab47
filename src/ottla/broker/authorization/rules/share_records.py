"""The rule for the APIs with which members of share groups fetch and acknowledge records."""

from typing import Any

from ottla.broker.authorization.access import Access, group
from ottla.broker.authorization.responses import Handle, refuse
from ottla.security.acls.model import Operation
from ottla.wire.messages.share_acknowledge_request import ShareAcknowledgeRequest
from ottla.wire.messages.share_fetch_request import ShareFetchRequest


def consume(access: Access, request: ShareFetchRequest | ShareAcknowledgeRequest, handle: Handle) -> Any:
    """Read on the group and on each topic. The handler asks for the topics, because the share session has them."""
    if request.group_id is not None and (denial := access.check(Operation.READ, group(request.group_id))):
        return refuse(request, denial)
    return handle(request, access.topic_reads())
