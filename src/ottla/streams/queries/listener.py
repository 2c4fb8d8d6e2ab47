"""The HTTP server of an application with ``http=``, and the address at which other instances reach it.

TLS and authentication have the settings of the services (docs/design/security.md#users-of-the-services), and are off
until they are set.
"""

import socket
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final
from urllib.parse import urlsplit

from starlette.types import ASGIApp

from ottla.client import ConfigError
from ottla.client._internal import concerns_security, overridden
from ottla.model.hosts import is_loopback
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services import access
from ottla.services.security.authenticator import authenticator_for
from ottla.services.security.peers import Peers
from ottla.services.security.settings import AUTHENTICATION, SecuritySettings, split_security
from ottla.services.server import ServiceServer, ServiceSocket
from ottla.streams.queries.api import LIMITS, Served, query_api, write_error

log = get_logger(__name__)

DEFAULT_HOST: Final = "127.0.0.1"
ADVERTISED: Final = "application.server"
_LOOPBACK_OF_WILDCARD: Final = {"0.0.0.0": DEFAULT_HOST, "::": "::1"}  # noqa: S104 - compared with


class Listener:
    """A listening socket. ``config`` is the application's, with its advertised address and without those settings
    that only the listener reads. ``peers`` has the credentials for requests to other instances."""

    def __init__(self, application: str, address: str | int, config: Mapping[str, Any]) -> None:
        """Raises ``ConfigError``."""
        self._application = application
        host, port = _parse(address)
        try:
            self._security, config = split_security({key: value for key, value in config.items() if value is not None})
            self._security.check_stores()
            clients = _login_settings(config)
            self._authenticator = authenticator_for(self._security, clients, "streams")
            self.peers = Peers(self._security, clients)
            advertised_host = urlsplit(f"//{config.get(ADVERTISED) or ''}").hostname
            rules = {name: str(config[name]) for name in access.SETTINGS if config.get(name) is not None}
            self._rules = access.access_rules(rules, (advertised_host or host,))
            self._socket = socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        except ValueError as error:
            raise ConfigError(str(error)) from None
        except OSError as error:
            raise ConfigError(f"http={address!r}: cannot listen: {error.strerror}") from None
        host, port = self._socket.getsockname()[:2]
        self.url = f"{self._security.scheme}://{_authority(_LOOPBACK_OF_WILDCARD.get(host, host), port)}"
        self.config = {name: value for name, value in config.items() if name not in access.SETTINGS}
        if not config.get(ADVERTISED):
            self.config[ADVERTISED] = _authority(_own_address(host) if host in _LOOPBACK_OF_WILDCARD else host, port)
        if not is_loopback(host) and (missing := _missing_protection(self._security)):
            log.warning(f"queries are exposed to the network without {missing}", address=_authority(host, port))
        if not self.peers.can_authenticate:
            log.warning(f"queries cannot be forwarded: {AUTHENTICATION} does not accept the application's own login")

    def close(self) -> None:
        self._socket.close()

    @asynccontextmanager
    async def serving(self, instance: Served) -> AsyncIterator[None]:
        """Serve requests during a block, and then close the socket."""
        api = query_api(lambda: instance, self._authenticator)
        service = ServiceSocket("queries", self._socket, lambda: _Queries(api), write_error)
        server, supervisor = ServiceServer([service], LIMITS, self._rules, self._security.tls), Supervisor()
        serving = supervisor.spawn(server.run(), "http")
        # Not logged: with port 0, scripts need this line whatever the log level.
        sys.stderr.write(f"{self._application}: listening on {self.url}\n")
        try:
            yield
        finally:
            server.stop()
            try:
                await serving
            finally:
                self.close()
                if self._authenticator is not None:
                    self._authenticator.close()


class _Queries:
    """The API as a service of ``services/server``. It begins and ends with its instance."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def start(self) -> None:
        return

    async def stop(self) -> None:
        return


def _login_settings(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings with which the application's admin client reaches Kafka and logs in."""
    admin = overridden(config, {key.removeprefix("admin."): config[key] for key in config if key.startswith("admin.")})
    return {key: value for key, value in admin.items() if key == "bootstrap.servers" or concerns_security(key)}


def _missing_protection(security: SecuritySettings) -> str | None:
    if not security.methods:
        return "authentication"
    return "TLS, so credentials are sent in plain text" if security.tls is None else None


def _parse(address: str | int) -> tuple[str, int]:
    host, _, port = str(address).rpartition(":")
    if "/" in host or not (port.isascii() and port.isdecimal() and len(port) <= 5 and int(port) < 1 << 16):
        raise ConfigError(f"http={address!r}: use HOST:PORT, or a port of {DEFAULT_HOST}; port 0 takes a free one")
    return host.strip("[]") or DEFAULT_HOST, int(port)


def _own_address(wildcard: str) -> str:
    """Return the address of this machine's host name, which other containers may not be able to resolve."""
    name, family = socket.gethostname(), socket.AF_INET6 if ":" in wildcard else socket.AF_INET
    try:
        return str(socket.getaddrinfo(name, None, family)[0][4][0])
    except OSError:
        return name


def _authority(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
