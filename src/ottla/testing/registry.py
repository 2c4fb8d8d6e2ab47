"""A schema registry beside the broker of a test, in the same process."""

import socket
from collections.abc import Mapping

from ottla.formats.registry_client import RegistryClient
from ottla.registry.service import Registry, write_error
from ottla.runtime.supervisor import Supervisor
from ottla.services.access import access_rules
from ottla.services.http import HttpLimits
from ottla.services.server import ServiceServer, ServiceSocket


class TestRegistry:
    """Serves on a copy of a listening socket. What is registered is in the broker's topic ``_schemas``."""

    __test__ = False

    def __init__(
        self, listening: socket.socket, client: Mapping[str, str], config: Mapping[str, str] | None = None
    ) -> None:
        """``client`` has the registry's client settings. Of the broker's ``config``, those for origins and host
        names apply."""
        access = access_rules(config or {})
        self.url = f"http://127.0.0.1:{listening.getsockname()[1]}"
        self._client = RegistryClient(self.url)
        self._service = ServiceSocket("registry", listening.dup(), lambda: Registry(dict(client)), write_error)
        # Clients keep their connections; a test does not wait for them to leave.
        self._server = ServiceServer([self._service], HttpLimits(stop_seconds=1), access)
        self._supervisor = Supervisor()
        self._running = self._supervisor.spawn(self._server.run(), "test registry")

    def subjects(self) -> list[str]:
        """Return the subjects that have schemas. Blocking, so not for the registry's event loop."""
        subjects: list[str] = self._client.ask("GET", "/subjects")
        return subjects

    def delete_subject(self, subject: str) -> None:
        """Soft-delete a subject, so that ids which serializers have cached stay valid. Blocking."""
        self._client.delete_subject(subject)

    async def forget(self) -> None:
        """Leave the cluster. The next request makes a new registry of what is there then."""
        await self._service.stop()

    async def stop(self) -> None:
        self._server.stop()
        await self._running
