"""The permissions of the client of one request, in the form in which rules ask for them."""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.broker.authorization import audit
from ottla.broker.server.authorized_operations import NOT_ASKED
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.image import ClusterImage
from ottla.model import Uuid
from ottla.security.acls.authorizer import Authorizer, Verdict
from ottla.security.acls.model import CLUSTER, OPERATIONS_OF, Operation, Resource, ResourceType
from ottla.security.acls.super_users import misspelt_super_user
from ottla.wire.errors import ErrorCode

_ERRORS: Final[Mapping[ResourceType, ErrorCode]] = {
    ResourceType.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceType.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceType.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceType.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    ResourceType.USER: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
}


class Denial(NamedTuple):
    """The error for a denied request or item."""

    code: int
    message: str | None = None


def topic(name: str) -> Resource:
    return Resource(ResourceType.TOPIC, name)


def group(group_id: str) -> Resource:
    return Resource(ResourceType.GROUP, group_id)


def transactional_id(name: str) -> Resource:
    return Resource(ResourceType.TRANSACTIONAL_ID, name)


class Access(Struct, frozen=True, kw_only=True):
    """``check`` is for the resources that a client names, and is audited. ``allows`` is for filtering, and is not."""

    context: RequestContext
    authorizer: Callable[[], Authorizer]
    image: Callable[[], ClusterImage]
    auto_creates_topics: bool
    is_loaded: bool
    denials: dict[ResourceType, int]
    """The node's counts of failed checks."""

    def allows(self, operation: Operation, resource: Resource) -> bool:
        return self._verdict(operation, resource).allowed

    def allows_some(self, operation: Operation, resource_type: ResourceType) -> bool:
        context = self.context
        return self.authorizer().allows_some(context.principal, context.client_address[0], operation, resource_type)

    def sees_topic(self, name: str) -> bool:
        return self.allows(Operation.DESCRIBE, topic(name))

    def check(self, operation: Operation, resource: Resource) -> Denial | None:
        """Return the error if the operation is denied."""
        verdict = self._verdict(operation, resource)
        if verdict.allowed:
            audit.allowed(self.context, operation, resource, verdict)
            return None
        if audit.is_inquiry(self.context, operation):
            audit.not_visible(self.context, resource, verdict)
        else:
            self.denials[resource.type] += 1
            audit.denied(self.context, operation, resource, verdict, self._hint(operation))
        return Denial(int(_ERRORS[resource.type]), f"{self.context.principal} needs {operation.title} on {resource}")

    def check_topic(self, operation: Operation, name: str, topic_id: Uuid = Uuid.ZERO) -> Denial | None:
        """Check a topic that a request names by name or by id. The error for an id does not reveal the name."""
        if topic_id == Uuid.ZERO:
            return self.check(operation, topic(name))
        known = self.image().topics_by_id.get(topic_id)
        if known is None:
            # The handler must not get the id: the topic may appear while the request waits.
            return Denial(int(ErrorCode.UNKNOWN_TOPIC_ID))
        denial = self.check(operation, topic(known.name))
        return denial and Denial(denial.code, f"{self.context.principal} needs {operation.title} on the topic")

    def topic_reads(self) -> Callable[[str], bool]:
        """Return a function that authorizes each read of a topic, and audits only the first."""
        audited: set[str] = set()

        def may_read(name: str) -> bool:
            if name in audited:
                return self.allows(Operation.READ, topic(name))
            audited.add(name)
            return self.check(Operation.READ, topic(name)) is None

        return may_read

    def check_either(self, on_cluster: Operation, operation: Operation, resource: Resource) -> Denial | None:
        """Check an operation that a permission on the cluster allows too."""
        verdict = self._verdict(on_cluster, CLUSTER)
        if not verdict.allowed:
            return self.check(operation, resource)
        audit.allowed(self.context, operation, resource, verdict)
        return None

    def authorized_operations(self, possible: int, resource: Resource) -> int:
        """Return the allowed part of a handler's bit field of operations (KIP-430)."""
        if possible == NOT_ASKED:
            return NOT_ASKED
        allowed = (operation for operation in OPERATIONS_OF[resource.type] if self.allows(operation, resource))
        return possible & sum(1 << operation for operation in allowed)

    def _verdict(self, operation: Operation, resource: Resource) -> Verdict:
        return self.authorizer().authorize(self.context.principal, self.context.client_address[0], operation, resource)

    def _hint(self, operation: Operation) -> str:
        principal = self.context.principal
        misspelt = misspelt_super_user(principal, self.authorizer().super_users)
        if misspelt is not None:
            return f"super.users has {misspelt}; it must be exactly {principal}"
        if operation is Operation.CLUSTER_ACTION:
            return f"if the client is a node of this cluster, add {principal} to super.users"
        return ""
