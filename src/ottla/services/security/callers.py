"""The user of one request, and the permissions that the request has used."""

from collections.abc import Callable, Collection, Iterable
from typing import Final, Protocol

from ottla.security.acls.model import CLUSTER, Operation, Resource, ResourceType
from ottla.services.http_errors import HttpError
from ottla.services.security.audit import NO_AUDIT, AuditTrail


class Permissions(Protocol):
    """The decisions of Kafka's authorizer for one user."""

    async def allowed(self, operation: Operation, resources: Collection[Resource]) -> set[Resource]:
        """Return the topics, the groups or the cluster on which the operation is allowed now.

        Raises ``HttpError`` 401 if the user's credentials are no longer valid, and 503 if Kafka does not decide.
        """
        ...


class Caller:
    """``name`` is for messages. ``key`` is equal for the requests of one user with the same credentials.

    ``authorization`` is the header with which the user's own requests to other services are made; a user with a
    client certificate has none. ``principal`` is the user's name in ACLs. For a token it is taken from a claim, which
    must be the one that the broker uses. A user of single sign-on has ``token``, which returns the current access
    token; it may block, and raises ``AuthenticationError`` and ``ConnectionError``.
    """

    def __init__(
        self,
        name: str,
        key: str,
        permissions: Permissions | None,
        authorization: str | None = None,
        *,
        principal: str | None = None,
        audit: AuditTrail = NO_AUDIT,
        token: Callable[[], str] | None = None,
    ) -> None:
        self.name, self.key, self.authorization, self.principal = name, key, authorization, principal
        self.audit = audit
        self.token = token
        self._permissions = permissions
        self._granted: dict[Operation, set[Resource]] = {}

    @property
    def user_key(self) -> str | None:
        """Equal for all requests of one user, whichever token they have; None without authentication."""
        return self.principal or self.key or None

    @property
    def is_restricted(self) -> bool:
        """False if the service has no authentication."""
        return self._permissions is not None

    async def may(self, operation: Operation, *resources: Resource) -> bool:
        """Return True if the operation is allowed on all resources."""
        return await self._allowed(operation, set(resources)) == set(resources)

    async def is_administrator(self) -> bool:
        """Return True if the user may change the cluster's ACLs, and so can obtain any permission."""
        return await self.may(Operation.ALTER, CLUSTER)

    async def permitted(self, operation: Operation, resources: Iterable[Resource]) -> set[Resource]:
        """Return the resources on which the operation is allowed."""
        return await self._allowed(operation, set(resources))

    async def visible_topics(self, names: Iterable[str]) -> set[str]:
        """Return the names that the user may describe."""
        return {resource.name for resource in await self._allowed(Operation.DESCRIBE, set(map(topic, names)))}

    async def require(self, operation: Operation, *resources: Resource) -> None:
        """Raise ``HttpError`` 403 unless the operation is allowed on all resources."""
        if self._permissions is None:
            return
        granted = self._granted.setdefault(operation, set())
        if wanted := set(resources) - granted:
            await self._check(operation, wanted)
            granted |= wanted
        self.audit.allowed(operation, resources)

    async def require_administrator(self) -> None:
        await self.require(Operation.ALTER, CLUSTER)

    async def confirm(self) -> None:
        """Repeat the checks of ``require``, for a request that has been running for a while. Raises ``HttpError``."""
        await self._allowed(Operation.DESCRIBE, set())
        for operation, granted in tuple(self._granted.items()):
            await self._check(operation, set(granted))

    def refusal(self, operation: Operation, resource: Resource) -> HttpError:
        """Write a denial to the audit log, and return its error. Use ``may`` for a permission that is optional."""
        self.audit.denied(operation, resource)
        return HttpError(403, f"not authorized: {self.name} needs {operation.title} on {resource}")

    async def _check(self, operation: Operation, resources: set[Resource]) -> None:
        if denied := resources - await self._allowed(operation, resources):
            raise self.refusal(operation, min(denied))

    async def _allowed(self, operation: Operation, resources: set[Resource]) -> set[Resource]:
        return resources if self._permissions is None else await self._permissions.allowed(operation, resources)


UNRESTRICTED: Final = Caller("an anonymous user", "", None)
"""The caller of a service without authentication, and the service itself."""


def topic(name: str) -> Resource:
    return Resource(ResourceType.TOPIC, name)
