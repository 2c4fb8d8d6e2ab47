"""The permissions of users with a client certificate.

A service cannot log in to Kafka with another's certificate, so it reads the cluster's ACLs and evaluates them itself.
"""

import asyncio
from collections.abc import Collection, Mapping
from time import monotonic
from typing import Any, Final

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.operations.acls import ClusterAcls, load_acls
from ottla.runtime.logging import get_logger
from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.model import Operation, Resource
from ottla.services.http_errors import HttpError
from ottla.services.security.logins import DECISION_SECONDS

log = get_logger(__name__)

ACLS_SECONDS: Final = 5.0


class AclCopy:
    """The cluster's ACLs, at most ``ACLS_SECONDS`` old."""

    def __init__(self, clients: Mapping[str, Any]) -> None:
        self._clients = clients
        self._loading = asyncio.Lock()
        self._authorizer = Authorizer()
        self._expires_at = 0.0

    async def authorizer(self) -> Authorizer:
        """Raises ``HttpError`` 503."""
        try:
            async with asyncio.timeout(DECISION_SECONDS), self._loading:
                if monotonic() >= self._expires_at:
                    self._authorizer = (await read_acls(self._clients)).authorizer()
                    self._expires_at = monotonic() + ACLS_SECONDS
        except (KafkaError, OSError) as error:
            log.warning("the ACLs could not be read", reason=repr(error))
            raise HttpError(
                503, "the service cannot read the cluster's ACLs; it needs Describe on the cluster"
            ) from None
        return self._authorizer


async def read_acls(clients: Mapping[str, Any]) -> ClusterAcls:
    """Return the ACLs. A cluster without an authorizer allows everything. Raises ``KafkaError`` and ``OSError``."""
    try:
        async with Admin.from_config(clients, startup_timeout_ms=0) as admin:
            return await load_acls(admin)
    except KafkaError as error:
        if error.code is not ErrorCode.SECURITY_DISABLED:
            raise
        return ClusterAcls(acls=[], super_users=(), allow_if_no_acl=True)


class CertificatePermissions:
    """Implements ``Permissions`` for a principal at the IP address ``host``."""

    def __init__(self, acls: AclCopy, principal: str, host: str) -> None:
        self._acls, self._principal, self._host = acls, principal, host

    async def allowed(self, operation: Operation, resources: Collection[Resource]) -> set[Resource]:
        authorize = (await self._acls.authorizer()).authorize
        return {item for item in resources if authorize(self._principal, self._host, operation, item).allowed}
