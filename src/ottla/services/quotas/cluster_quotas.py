"""The cluster's quotas as one service reads them: those of its users, and those that limit the service itself."""

import asyncio
from collections.abc import Mapping
from contextlib import AsyncExitStack
from functools import partial
from math import inf
from time import monotonic
from typing import Any, Final

from msgspec import Struct, field

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.client._internal import security_options
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.security.acls.model import CLUSTER, Operation
from ottla.security.quotas.accounts import Account, Accounts
from ottla.security.quotas.entities import QuotaEntity, Quotas, user_of
from ottla.security.quotas.service_user import ANONYMOUS_USER, ServiceLogin, interference
from ottla.services.quotas.client_ids import own_clients
from ottla.services.quotas.user_quota import UserQuota
from ottla.services.security.callers import Caller

log = get_logger(__name__)

FRESH_SECONDS: Final = 2.0
DENIED_SECONDS: Final = 30.0
"""The time between attempts without the permission. The broker logs each of them."""
PATIENCE_SECONDS: Final = 1.0
"""How long a job waits for newer quotas before it continues with those that are known."""
READ_SECONDS: Final = 5.0
CHECK_SECONDS: Final = 60.0
_CERTIFICATE_KEYS: Final = ("ssl.keystore.", "ssl.certificate.")


class ProcessQuotas(Struct, frozen=True, kw_only=True):
    """What the services of one process share."""

    accounts: Accounts = field(default_factory=Accounts)
    is_embedded: bool = False
    """They belong to `ottla start`, whose brokers know the services' user if it has a password."""


class ClusterQuotas:
    """The quotas are read when they are needed, and are at most a few seconds old."""

    def __init__(
        self, service: str, clients: Mapping[str, Any], shared: ProcessQuotas | None, *, applies_quotas: bool
    ) -> None:
        """``applies_quotas``: the service reads and writes records for authenticated users."""
        self._client_id = f"ottla-{service}"
        """The client id by which a user's quota is looked up."""
        self._service = service
        self._clients = clients
        self._shared = shared or ProcessQuotas()
        self._applies_quotas = applies_quotas
        self._quotas: Quotas | None = None
        self._is_denied = False
        self._stale_at = -inf
        self._reading: asyncio.Task[None] | None = None
        self._admin: Admin | None = None
        self._connection = AsyncExitStack()
        self._supervisor: Supervisor | None = None

    def start(self) -> None:
        """Log the warnings, now and whenever they change. Without security, the quotas are read only on request."""
        self._supervisor = Supervisor()
        if self._applies_quotas or _user_of(self._clients) != ANONYMOUS_USER:
            self._supervisor.spawn(self._log_warnings(), "quotas of the service")

    async def stop(self) -> None:
        supervisor, self._supervisor = self._supervisor, None
        if supervisor is not None:
            await supervisor.stop()
        await self._connection.aclose()

    def of(self, principal: str | None, keys: tuple[str, ...]) -> UserQuota:
        """Return the quota for one job or request of a user."""
        user = None if principal is None else user_of(principal)
        return UserQuota(user, keys, partial(self._account, user or ""))

    async def warnings_for(self, caller: Caller) -> list[str]:
        """Return the warnings, if the user may monitor the cluster."""
        return await self.warnings() if await caller.may(Operation.DESCRIBE, CLUSTER) else []

    async def warnings(self) -> list[str]:
        """Return what the operator has to change so that users cannot slow each other down."""
        quotas = await self._current()
        if self._is_denied:
            reason = "the quotas of users are not applied: allow the service's own user DescribeConfigs on the cluster"
            return [reason] if self._applies_quotas else []
        if not quotas:
            return []
        user = _user_of(self._clients)
        login = ServiceLogin(
            user=user,
            own_client_id=own_clients(self._clients)["client.id"],
            is_exempt=self._shared.is_embedded and user not in (None, ANONYMOUS_USER),
        )
        return interference(quotas, login)

    async def _account(self, user: str, key: str) -> Account | None:
        return self._shared.accounts.find(await self._current(), key, user=user, client_id=self._client_id)

    async def _current(self) -> Quotas:
        if monotonic() >= self._stale_at and self._supervisor is not None:
            if self._reading is None or self._reading.done():
                self._reading = self._supervisor.spawn(self._read(), "read quotas")
            patience_seconds = READ_SECONDS if self._quotas is None else PATIENCE_SECONDS
            if not (await asyncio.wait([self._reading], timeout=patience_seconds))[0]:
                self._stale_at = monotonic() + FRESH_SECONDS
        return self._quotas or {}

    async def _read(self) -> None:
        try:
            async with asyncio.timeout(READ_SECONDS):
                if self._admin is None:
                    admin = Admin.from_config(own_clients(self._clients), startup_timeout_ms=0)
                    self._admin = await self._connection.enter_async_context(admin)
                described = await self._admin.describe_quotas()
        except (KafkaError, OSError) as error:
            log.debug("the quotas cannot be read", reason=repr(error))
            self._quotas = self._quotas or {}
            self._is_denied = isinstance(error, KafkaError) and error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        else:
            self._quotas = {QuotaEntity.of(dict(entity)): values for entity, values in described.items()}
            self._is_denied = False
        self._stale_at = monotonic() + (DENIED_SECONDS if self._is_denied else FRESH_SECONDS)

    async def _log_warnings(self) -> None:
        logged: list[str] = []
        while True:
            warnings = await self.warnings()
            for warning in warnings:
                if warning not in logged:
                    log.warning("quotas", service=self._service, reason=warning)
            if self._is_denied and not self._applies_quotas:
                return  # The service does not need this permission, and each attempt is a line in the audit log.
            logged = warnings
            await asyncio.sleep(CHECK_SECONDS)


def _user_of(clients: Mapping[str, Any]) -> str | None:
    """Return the user of the service's clients, or None if the broker derives it from a token or a certificate."""
    sasl = security_options(clients).get("sasl")
    if sasl is not None:
        return getattr(sasl, "username", None)
    has_certificate = any(key.startswith(_CERTIFICATE_KEYS) for key in clients)
    uses_tls = str(clients.get("security.protocol", "")).upper() == "SSL"
    return None if uses_tls and has_certificate else ANONYMOUS_USER
