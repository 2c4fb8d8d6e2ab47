"""Connect and SQL beside the broker of a test, in the child process that `ottla start` uses for them.

The sockets stay open in the test's process, so the URLs outlive the child.
"""

import shutil
from collections.abc import Mapping
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from typing import Final

from ottla.cli.launch.embedded_services import SQL_CONNECT_URL, plan_services
from ottla.cli.launch.service_choice import SERVICE_SETTINGS
from ottla.cli.launch.services_process import (
    CONVERTER_REGISTRY,
    REGISTRY_URL,
    Specification,
    child_command,
    open_socket,
    url_of,
)
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.services.launcher import ServicesProcess
from ottla.services.security.settings import is_security_setting

START_SECONDS: Final = 60.0
PROBES: Final = {"connect": "/connectors", "sql": "/info"}
"""A request that each service answers once it has started."""


class ConnectAndSql:
    """Serves both on free ports. ``listen``, ``forget`` and ``close`` run on one event loop."""

    def __init__(
        self, config: Mapping[str, str], client_config: Mapping[str, str], registry_url: str, directory: Path
    ) -> None:
        """Of the broker's ``config``, the settings of the services apply. Raises ``ValueError`` for an invalid one."""
        settings = {key: value for key, value in config.items() if key.startswith(SERVICE_SETTINGS)}
        for key in filter(is_security_setting, settings):
            raise ConfigError(key, f"{key} is not supported: the services of a test use plain HTTP without a login")
        plan = plan_services(dict.fromkeys(PROBES, 0), BrokerConfig.parse({**settings, "log.dirs": str(directory)}))
        self._directory = directory
        self._sockets = {name: open_socket(plan.host, 0) for name in PROBES}
        self.urls = {name: url_of(listening) for name, listening in self._sockets.items()}
        self.started: set[str] = set()
        self._config = {**client_config, **plan.settings, REGISTRY_URL: registry_url}
        self._own_config = dict(plan.own_settings)
        self._own_config["sql"] = {SQL_CONNECT_URL: self.urls["connect"], **plan.own_settings["sql"]}
        self._own_config["connect"] = {f"{CONVERTER_REGISTRY}url": registry_url, **plan.own_settings["connect"]}
        self._process: ServicesProcess | None = None

    def listen(self) -> None:
        """Start the child process when a client connects."""
        # ``ServicesProcess`` closes its sockets when it stops.
        sockets = {name: listening.dup() for name, listening in self._sockets.items()}
        self._process = ServicesProcess(sockets, lambda descriptors: (child_command(), self._specify(descriptors)))
        self._process.start()

    def wait_started(self, name: str) -> None:
        """Start a service by a request, so that the test's own first request does not time out. Blocking."""
        with closing(HTTPConnection(self.urls[name].removeprefix("http://"), timeout=START_SECONDS)) as connection:
            connection.request("GET", PROBES[name])
            response = connection.getresponse()
            body = response.read().decode(errors="replace")
        if response.status != HTTPStatus.OK:
            raise RuntimeError(f"the {name} service did not start: {body}")
        self.started.add(name)

    async def forget(self) -> None:
        """Stop the child process and delete its local state."""
        process = self._process
        self._process = None
        if process is not None:
            await process.stop()
        self.started.clear()
        shutil.rmtree(self._directory, ignore_errors=True)

    async def close(self) -> None:
        try:
            await self.forget()
        finally:
            for listening in self._sockets.values():
                listening.close()

    def _specify(self, descriptors: Mapping[str, int]) -> Specification:
        # A child that replaces a crashed one resumes the connectors and queries at once.
        at_once = tuple(sorted(self.started))
        return Specification(self._config, dict(descriptors), at_once=at_once, own_config=self._own_config)
