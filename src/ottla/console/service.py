"""The console as a service: the web application and its API, for any Kafka cluster."""

from collections.abc import Mapping
from typing import Any

from starlette.requests import HTTPConnection

from ottla.console.backends import Backends
from ottla.console.routes import assets
from ottla.console.routes.endpoint import write_error
from ottla.console.routes.table import routes
from ottla.console.settings import console_settings
from ottla.console.standard_sql.runner import StandardSql
from ottla.console.users import user_backends
from ottla.monitoring.platform import PlatformMetrics
from ottla.services.http import application
from ottla.services.metrics import Neighbours
from ottla.services.security.authenticator import authenticator_for
from ottla.services.security.routes import Authentication, authenticated, caller_of, public
from ottla.services.security.settings import BASIC

__all__ = ["Console", "write_error"]


class Console:
    """One console."""

    def __init__(self, config: Mapping[str, Any], neighbours: Neighbours | None = None) -> None:
        settings = console_settings(config)
        standard_sql = StandardSql(settings)
        self._backends = Backends(settings, standard_sql)
        authenticator = authenticator_for(settings.security, self._backends.client_config, "console")
        self._authenticator = authenticator
        self._users = None if authenticator is None else user_backends(settings, authenticator, standard_sql)
        self.metrics = PlatformMetrics(
            self._backends.client_config, neighbours or Neighbours(), is_read_only=settings.read_only
        )
        authentication: Authentication | None = authenticator
        pages = assets.routes(authenticated)
        if settings.single_sign_on is not None:
            from ottla.console.sso.routes import SingleSignOn  # noqa: PLC0415 - imports an extra

            assert authenticator is not None
            has_passwords = BASIC in settings.security.methods
            sso = SingleSignOn(
                settings.single_sign_on, authenticator, self._backends.admin, has_passwords=has_passwords
            )
            # The page begins the login. Its files are the same for every cluster.
            authentication, pages = sso.authentication, [*assets.routes(public), *sso.routes]
        self.app = application(
            [*pages, *routes(self.backends_for)], write_error, metrics=self.metrics, authenticator=authentication
        )

    async def backends_for(self, request: HTTPConnection) -> Backends:
        """Return the clients that serve a request. No route gets a client or cached data in any other way."""
        caller = caller_of(request)
        if self._users is not None and caller.authorization is not None:
            return await self._users.of(caller)
        # The console cannot act as the owner of a client certificate, and lends its own clients only to administrators.
        await caller.require_administrator()
        return self._backends

    async def start(self) -> None:
        await self._backends.start()

    async def stop(self) -> None:
        self.metrics.close()
        if self._users is not None:
            await self._users.stop()
        if self._authenticator is not None:
            self._authenticator.close()
        await self._backends.stop()
