"""The requests of a service to its other instances and to other services."""

import asyncio
import inspect
from collections.abc import Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from ottla.client import OAuthBearer
from ottla.client._internal import Sasl, security_options
from ottla.runtime.http_client import basic_auth
from ottla.services.security.settings import BASIC, BEARER, CERTIFICATE, SecuritySettings

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.runtime.tls.server import ServerTls

TEAMS_HEADER: Final = "Ottla-Teams"
"""With it, Connect tells a SQL server that it has teams, and checks the ACLs of each user."""
SESSION_HEADER: Final = "Ottla-Session"
"""A secret with which a client links its requests: those that are still running continue with its latest token."""


class Peers:
    """The other instances have the same security settings as this one. ``clients`` are those of its Kafka clients."""

    def __init__(self, settings: SecuritySettings, clients: Mapping[str, Any]) -> None:
        self.scheme = settings.scheme
        self._settings = settings
        self._clients = clients

    def context(self) -> "SSLContext":
        """Return a context with the listener's stores; without HTTPS, one that trusts the system's and Kafka's CAs."""
        if self._listener is not None:
            return self._listener.client_context()
        import ssl  # noqa: PLC0415 - only for https

        kafka = security_options(self._clients).get("tls")
        if kafka is None or not kafka.verify or not kafka.check_hostname:
            return ssl.create_default_context()
        context: SSLContext = kafka.context()
        context.load_default_certs()
        return context

    def authorization(self) -> str | None:
        """Return the header with the service's own Kafka credentials, if the instances accept them. Blocking."""
        if self._sasl is None or self._method not in self._settings.methods:
            return None
        return authorization_of(self._sasl)

    @property
    def can_authenticate(self) -> bool:
        """True if the other instances accept this one's Kafka credentials or its certificate, or ask for none."""
        methods = self._settings.methods
        return not methods or CERTIFICATE in methods or self._method in methods

    @property
    def _method(self) -> str | None:
        return None if self._sasl is None else BEARER if isinstance(self._sasl, OAuthBearer) else BASIC

    @cached_property
    def _sasl(self) -> Sasl | None:
        return security_options(self._clients).get("sasl")

    @cached_property
    def _listener(self) -> "ServerTls | None":
        if self._settings.tls is None:
            return None
        from ottla.runtime.tls.server import ServerTls  # noqa: PLC0415 - only for https

        return ServerTls(self._settings.tls)


def authorization_of(sasl: Sasl) -> str:
    """Return the ``Authorization`` header for Kafka credentials. It may request a token, outside any event loop."""
    if not isinstance(sasl, OAuthBearer):
        return basic_auth(sasl.username, sasl.password)
    from ottla.client._internal import ClientCredentials  # noqa: PLC0415 - only for tokens

    source = sasl.token
    if isinstance(source, ClientCredentials):  # Its coroutine is for one event loop, and several threads call this.
        return f"Bearer {source.token()}"

    async def request() -> str:
        result = source()
        token = await result if inspect.isawaitable(result) else result
        return token if isinstance(token, str) else token[0]

    return f"Bearer {asyncio.run(request())}"
