"""The clients of a test's broker or cluster: an admin client, the schema registry, Connect and SQL.

They share one event loop in a thread. It is not the broker's, so they outlive its restarts and are not paused with it.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ottla.client import Admin
from ottla.client._internal import Portal
from ottla.testing.topics import Topics

if TYPE_CHECKING:
    from ottla.testing.registry import TestRegistry
    from ottla.testing.services import ConnectAndSql


CALL_SECONDS: Final = 60.0
CLIENT_ID: Final = "ottla-testing"


class Clients:
    """Starts each client on first use. Not thread-safe."""

    def __init__(
        self,
        *,
        config: Mapping[str, str],
        client_config: Mapping[str, str],
        admin_config: Callable[[], Mapping[str, str]],
        directory: Path,
        registry_socket: socket.socket,
        replication_factor: int,
        settle: Callable[[], None],
    ) -> None:
        """``config`` has the broker's settings, with those of the services. ``admin_config`` names only the brokers
        that answer at present. ``settle`` waits until they have the same metadata."""
        self._config = config
        self._client_config = client_config
        self._admin_config = admin_config
        self._directory = directory
        self._registry_socket = registry_socket
        self._portal = Portal("ottla test clients")
        self._admin: Admin | None = None
        self._registry: TestRegistry | None = None
        self._services: ConnectAndSql | None = None
        self.topics = Topics(
            administer=self.administer,
            settle=settle,
            registry=lambda: self._registry,
            replication_factor=replication_factor,
        )

    @property
    def has_services(self) -> bool:
        return self._registry is not None

    def administer[T](self, action: Callable[[Admin], Awaitable[T]]) -> T:
        """Run ``action`` with an admin client that may do everything, and return its result."""

        async def run() -> T:
            async with asyncio.timeout(CALL_SECONDS):
                return await action(await self._connected_admin())

        return self._portal.run(run())

    def disconnect(self) -> None:
        """Close the admin client, whose next request could otherwise go to a broker that is paused or down."""
        admin = self._admin
        self._admin = None
        if admin is not None:
            self._portal.run(admin.close())

    def registry_url(self) -> str:
        if self._registry is None:
            from ottla.testing.registry import TestRegistry  # noqa: PLC0415 - only tests with schemas need it

            self._registry = self._portal.call(TestRegistry, self._registry_socket, self._client_config, self._config)
        return self._registry.url

    def started_service_url(self, name: str) -> str | None:
        """Return the URL of ``connect`` or ``sql`` if that service has started."""
        if self._services is None or name not in self._services.started:
            return None
        return self._services.urls[name]

    def start_service(self, name: str) -> str:
        """Start ``connect`` or ``sql``, and return its URL when it serves."""
        if self._services is None:
            from ottla.testing.services import ConnectAndSql  # noqa: PLC0415 - only tests of these services need it

            self._services = ConnectAndSql(self._config, self._client_config, self.registry_url(), self._directory)
            self._portal.call(self._services.listen)
        self._services.wait_started(name)
        return self._services.urls[name]

    def reset(self) -> None:
        """Delete the topics, which hold the state of the services too, and the groups without members."""
        # Running services would keep their state in memory, and create their topics again.
        if self._services is not None:
            self._portal.run(self._services.forget())
        try:
            if self._registry is not None:
                self._portal.run(self._registry.forget())
            self.topics.delete_all()
            if self._registry is not None:
                # A broker's lookup for a validated topic may have started it again.
                self._portal.run(self._registry.forget())
            self.administer(Admin.delete_empty_groups)
        finally:
            if self._services is not None:
                self._portal.call(self._services.listen)

    def close(self) -> None:
        with ExitStack() as cleanup:
            cleanup.callback(self._portal.close)
            cleanup.callback(self.disconnect)
            if (registry := self._registry) is not None:
                cleanup.callback(lambda: self._portal.run(registry.stop()))
            if self._services is not None:
                self._portal.run(self._services.close())

    async def _connected_admin(self) -> Admin:
        if self._admin is None:
            config = self._admin_config()
            if "security.protocol" in config:
                admin = Admin.from_config(config, client_id=CLIENT_ID)
            else:
                # ``from_config`` imports more.
                admin = Admin(config["bootstrap.servers"], client_id=CLIENT_ID)
            await admin.start()
            self._admin = admin
        return self._admin
