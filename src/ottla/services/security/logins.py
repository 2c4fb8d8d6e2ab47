"""Verifies a password or a token by logging in to Kafka with it, and asks the broker what that user may do.

A login is repeated after ``LOGIN_SECONDS``, so a changed password or an expired token stops working within this time.
Permissions are not cached.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from time import monotonic
from typing import Any, Final

from ottla.client import AuthenticationError, ErrorCode, KafkaError
from ottla.client._internal import Cluster, Sasl, admin_options, applicable, group_operations
from ottla.runtime.logging import get_logger
from ottla.security.acls.model import CLUSTER, Operation, Resource, ResourceType
from ottla.security.audit import INQUIRY_CLIENT_ID
from ottla.services.http_errors import HttpError
from ottla.wire.apis import ApiKey
from ottla.wire.messages.describe_cluster_request import DescribeClusterRequest
from ottla.wire.messages.metadata_request import MetadataRequest, MetadataRequestTopic

log = get_logger(__name__)

LOGIN_SECONDS: Final = 30.0
DECISION_SECONDS: Final = 20.0
CONCURRENT_LOGINS_MAX: Final = 64
"""Well below the number of unauthenticated connections that a broker accepts."""


class MechanismNotOffered(HttpError):
    """The brokers have not looked at the credentials."""


class _Login:
    """The connection of one user. ``lock`` keeps it open while a request is on it."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.holders = 0
        self.cluster: Cluster | None = None
        self.sasl: Sasl | None = None
        """The mechanism that has succeeded last."""
        self.expires_at = 0.0

    def close(self) -> None:
        if self.cluster is not None:
            self.cluster.close()
        self.cluster, self.expires_at = None, 0.0


class Logins:
    """The logins of the users of one service, by a digest of their credentials."""

    def __init__(self, clients: Mapping[str, Any]) -> None:
        options = admin_options(applicable(clients, "admin"))
        self._bootstrap, self._tls = options["bootstrap_servers"], options.get("tls", False)
        self._logins: dict[str, _Login] = {}
        self._connecting = asyncio.Semaphore(CONCURRENT_LOGINS_MAX)

    def close(self) -> None:
        for login in self._logins.values():
            login.close()

    @asynccontextmanager
    async def session(self, key: str, candidates: Sequence[Sasl]) -> AsyncIterator[tuple[Cluster, Sasl]]:
        """Yield a connection of the first of ``candidates`` that Kafka accepts. Raises ``HttpError`` 401 and 503."""
        if key not in self._logins:
            self._close_expired()
        login = self._logins.setdefault(key, _Login())
        login.holders += 1
        try:
            async with asyncio.timeout(DECISION_SECONDS), login.lock:
                if monotonic() >= login.expires_at:
                    await self._log_in(login, candidates)
                assert login.cluster is not None
                assert login.sasl is not None
                yield login.cluster, login.sasl
        except AuthenticationError as error:
            login.expires_at = 0.0
            if error.code is ErrorCode.UNSUPPORTED_SASL_MECHANISM and len(candidates) == 1:
                raise MechanismNotOffered(401, f"authentication failed: {error.message}") from None
            raise HttpError(401, "authentication failed: Kafka does not accept these credentials") from None
        except (KafkaError, OSError) as error:
            log.warning("a user could not be checked", reason=repr(error))
            raise HttpError(503, "the credentials cannot be checked, because the cluster does not respond") from None
        finally:
            login.holders -= 1

    async def _log_in(self, login: _Login, candidates: Sequence[Sasl]) -> None:
        login.close()
        ordered = sorted(candidates, key=lambda sasl: type(sasl) is not type(login.sasl))
        async with self._connecting:
            for sasl in ordered:
                cluster = Cluster(self._bootstrap, client_id=INQUIRY_CLIENT_ID, tls=self._tls, sasl=sasl)
                try:
                    await cluster.__aenter__()
                except AuthenticationError:
                    if sasl is ordered[-1]:
                        raise
                else:
                    login.cluster, login.sasl, login.expires_at = cluster, sasl, monotonic() + LOGIN_SECONDS
                    return

    def _close_expired(self) -> None:
        now = monotonic()
        for key in [key for key, login in self._logins.items() if not login.holders and login.expires_at <= now]:
            self._logins.pop(key).close()


class LoginPermissions:
    """Implements ``Permissions`` with the authorized operations that brokers report to the user (KIP-430)."""

    def __init__(self, logins: Logins, key: str, candidates: Sequence[Sasl]) -> None:
        self._logins, self._key, self._candidates = logins, key, candidates

    def continue_with(self, newer: "LoginPermissions") -> None:
        """Use the credentials of a later request of the same user from now on."""
        self._key, self._candidates = newer._key, newer._candidates  # noqa: SLF001 - of the same class

    async def verify(self) -> Sasl:
        """Return the mechanism with which Kafka accepts the user. Raises ``HttpError``."""
        async with self._logins.session(self._key, self._candidates) as (_, sasl):
            return sasl

    async def allowed(self, operation: Operation, resources: Collection[Resource]) -> set[Resource]:
        async with self._logins.session(self._key, self._candidates) as (cluster, _):
            reported = await _topic_operations(cluster, [item for item in resources if item[0] is ResourceType.TOPIC])
            groups = [item for item in resources if item[0] is ResourceType.GROUP]
            operations = await asyncio.gather(*(group_operations(cluster, group.name) for group in groups))
            reported.update(zip(groups, operations, strict=True))
            if CLUSTER in resources:
                request = DescribeClusterRequest(include_cluster_authorized_operations=True)
                response = await cluster.ask_any(ApiKey.DESCRIBE_CLUSTER, request)
                reported[CLUSTER] = response.cluster_authorized_operations
        # A broker that reports nothing sets only the sign bit.
        return {resource for resource in resources if reported.get(resource, 0) >> operation & 1}


async def _topic_operations(cluster: Cluster, topics: Sequence[Resource]) -> dict[Resource, int]:
    if not topics:
        return {}
    request = MetadataRequest(
        topics=[MetadataRequestTopic(name=topic.name) for topic in topics],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    response = await cluster.ask_any(ApiKey.METADATA, request)
    by_name = {found.name: found.topic_authorized_operations for found in response.topics}
    return {topic: by_name.get(topic.name, 0) for topic in topics}
