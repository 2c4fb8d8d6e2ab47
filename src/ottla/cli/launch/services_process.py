"""The services above the broker: which there are, their sockets, and the process that serves them.

`python -m ottla.cli.launch.services_process` is the child process that `ottla start` hands its sockets to. It reads its
``Specification`` from standard input.
"""

import errno
import signal
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from importlib import import_module
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.connect.config.allowed_directories import ALLOWED_DIRECTORIES
from ottla.runtime.children import module_command, receive_settings

if TYPE_CHECKING:
    import socket

    from starlette.responses import Response

    from ottla.services.access import AccessRules
    from ottla.services.metrics import Neighbours
    from ottla.services.pool.pool import WorkerPool
    from ottla.services.quotas.cluster_quotas import ProcessQuotas
    from ottla.services.server import Service

DEFAULT_HOST: Final = "127.0.0.1"
EVERYWHERE: Final = ("0.0.0.0", "::", "")  # noqa: S104 - compared with
BACKLOG: Final = 128
REGISTRY_URL: Final = "schema.registry.url"
CONVERTER_REGISTRY: Final = "ottla.converter.registry."
"""Connect's module for it takes too long to import at a start."""
SQL_LISTENER: Final = "ksql.advertised.listener"
REGISTRY_USERS: Final = ("sql", "console", "rest")
"""The services that read values themselves; the clients of the others do not know the registry's settings."""
USER_ACTORS: Final = ("console", "rest")
"""The services that work with the credentials of their callers, so that the brokers apply ACLs and quotas."""
POOL_USERS: Final = ("sql", "connect")
"""The services that run jobs: their classes also take the worker pool."""


class KnownService(Struct, frozen=True):
    """One service: its usual port, and the class that serves it, called with the settings of a client. Its module has
    ``write_error``, too."""

    port: int
    module: str
    name: str


SERVICES: Final[Mapping[str, KnownService]] = {
    "registry": KnownService(8081, "ottla.registry.service", "Registry"),
    "connect": KnownService(8083, "ottla.connect.service", "Connect"),
    "sql": KnownService(8088, "ottla.sql.service", "Sql"),
    "console": KnownService(8080, "ottla.console.service", "Console"),
    "rest": KnownService(8082, "ottla.rest_proxy.service", "RestProxy"),
}


class Specification(Struct, frozen=True):
    """What the child process is told: the settings of the services, and the descriptor of each service's socket."""

    config: dict[str, str]
    descriptors: dict[str, int]
    at_once: tuple[str, ...] = ()
    """Services that have work to resume."""
    advertised_hosts: tuple[str, ...] = ()
    own_config: dict[str, dict[str, str]] = {}
    """Further settings of single services, by their names."""
    node_metrics: tuple[str, ...] = ()
    """The URLs of the nodes' metrics, which the console includes in its own."""
    lent_login: dict[str, str] | None = None
    """The settings of the Kafka clients, if they log in and the services have no authentication."""
    log_level: str = "warning"


def child_command() -> list[str]:
    """Return the command line of the services' process."""
    return module_command("ottla.cli.launch.services_process")


def open_socket(host: str, port: int) -> "socket.socket":
    """Listen on an address. Raises ``OSError``."""
    import socket

    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), family=family, backlog=BACKLOG)


def listen_failure(error: OSError) -> str:
    """Return the reason why ``open_socket`` has failed."""
    return "the port is in use by another process" if error.errno == errno.EADDRINUSE else str(error.strerror)


def url_of(listening: "socket.socket", scheme: str = "http", name: str | None = None) -> str:
    """Return the address of a service as clients on this machine write it, or with the ``name`` in its certificate."""
    from ottla.config.addresses import LOCAL_ADDRESSES

    host, port = listening.getsockname()[:2]
    # A socket that listens on all addresses has one that browsers refuse to open.
    host = name or LOCAL_ADDRESSES.get(host, host)
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


def exposure_warning(sockets: "Mapping[str, socket.socket]", config: Mapping[str, str], host_option: str) -> str | None:
    """Return a warning that names the services which other machines can reach; None if there are none.

    ``host_option`` is how this command sets their address, up to the value.
    """
    from ottla.model.hosts import is_loopback
    from ottla.services.security.settings import split_security

    addresses = {name: listening.getsockname()[:2] for name, listening in sockets.items()}
    exposed = {
        name: f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        for name, (host, port) in addresses.items()
        if not is_loopback(host)
    }
    security, _ = split_security(config)
    if not exposed or (security.methods and security.tls is not None):
        return None
    listed = ", ".join(f"{name} ({address})" for name, address in exposed.items())
    if security.methods:
        return f"warning: exposed to the network without TLS, so credentials are sent in plain text: {listed}."
    warning = f"warning: exposed to the network without authentication: {listed}."
    if "connect" in exposed and not config.get(ALLOWED_DIRECTORIES):
        warning += f" Connectors can read and write any file of this user until {ALLOWED_DIRECTORIES} is set."
    return f"{warning} For local access only, use {host_option}{DEFAULT_HOST}."


def make_service(
    name: str,
    config: Mapping[str, str],
    listening: "socket.socket",
    pool: "WorkerPool",
    neighbours: "Neighbours",
    *,
    quotas: "ProcessQuotas | None" = None,
) -> "Service":
    """Make a service that serves ``listening``. The console also exports the metrics of its ``neighbours``."""
    from ottla.services import access
    from ottla.services.pool.settings import POOL_SETTINGS
    from ottla.services.security.settings import split_security

    known = SERVICES[name]
    foreign = access.SETTINGS if name == "connect" else (*access.SETTINGS, ALLOWED_DIRECTORIES)
    config = {key: value for key, value in config.items() if key not in (*foreign, *POOL_SETTINGS)}
    if name not in REGISTRY_USERS:
        config = {key: value for key, value in config.items() if key != REGISTRY_URL}
    host, port = listening.getsockname()[:2]
    if name == "connect":
        config = {"rest.advertised.host.name": host, "rest.advertised.port": str(port), **config}
    elif name == "registry":
        config = {"host.name": host, **config, "port": str(port)}
    elif name == "sql":
        config = {SQL_LISTENER: url_of(listening, split_security(config)[0].scheme), **config}
    elif name == "console":
        from ottla.console.sso.settings import with_redirect_uri

        config = with_redirect_uri(config, url_of(listening, split_security(config)[0].scheme))
    make = getattr(import_module(known.module), known.name)
    further: dict[str, object] = {} if name in USER_ACTORS else {"quotas": quotas}
    if name == "console":
        further["neighbours"] = neighbours
    if name in POOL_USERS:
        further["pool"] = pool
    service: Service = make(config, **further)
    return service


def write_error(name: str, status: int, code: int | None, message: str) -> "Response":
    """Return an error in the form of a service's API."""
    response: Response = import_module(SERVICES[name].module).write_error(status, code, message)
    return response


async def serve(
    config: Mapping[str, str],
    sockets: "Mapping[str, socket.socket]",
    *,
    access: "AccessRules",
    at_once: tuple[str, ...],
    announce: bool,
    own_config: Mapping[str, Mapping[str, str]] | None = None,
    node_metrics: tuple[str, ...] = (),
    lent_login: Mapping[str, str] | None = None,
) -> None:
    """Serve until SIGTERM or SIGINT."""
    import asyncio
    from functools import partial

    from ottla.runtime.limits import raise_open_files_limit
    from ottla.services.metrics import Neighbours
    from ottla.services.pool.pool import WorkerPool
    from ottla.services.pool.settings import pool_settings
    from ottla.services.quotas.cluster_quotas import ProcessQuotas
    from ottla.services.quotas.threads import UserThreads
    from ottla.services.security.settings import split_security
    from ottla.services.server import ServiceServer, ServiceSocket

    raise_open_files_limit()
    pool = WorkerPool(pool_settings(config))
    quotas = ProcessQuotas(is_embedded=not announce)
    services: list[ServiceSocket] = []
    neighbours = Neighbours(
        node_urls=node_metrics, services=lambda: [service.metrics for service in services if service.metrics]
    )
    for name, listening in sockets.items():
        settings = {**config, **(own_config or {}).get(name, {})}
        make = partial(make_service, name, settings, listening, pool, neighbours, quotas=quotas)
        services.append(ServiceSocket(name, listening, make, partial(write_error, name)))
    security, _ = split_security(config)
    server = ServiceServer(services, access=access, tls=security.tls)
    running = asyncio.get_running_loop()
    running.set_default_executor(UserThreads())
    for number in (signal.SIGINT, signal.SIGTERM):
        running.add_signal_handler(number, server.stop)
    if not announce:

        def on_stop_request() -> None:
            # The parent closes the pipe for an orderly stop; ``_exit_with_parent`` handles its death.
            # The end of a file stays readable, so the reader would be called in every turn of the loop.
            running.remove_reader(sys.stdin.fileno())
            server.stop()

        running.add_reader(sys.stdin.fileno(), on_stop_request)
    async with pool, _known_as_open(lent_login, sockets), asyncio.TaskGroup() as group:
        group.create_task(server.run(), name="services")
        for service in services:
            if announce:
                if service.name in at_once and await server.wake(service) is None:
                    return
                sys.stdout.write(f"ready {service.name}={url_of(service.socket, security.scheme)}\n")
                sys.stdout.flush()
            elif service.name in at_once:
                # The services of a node share this process, so one that cannot start must not end it.
                group.create_task(server.resume(service), name=f"resume {service.name}")


@asynccontextmanager
async def _known_as_open(
    lent_login: Mapping[str, str] | None, sockets: "Mapping[str, socket.socket]"
) -> AsyncIterator[None]:
    """Let `ottla doctor` find services that lend a login."""
    if lent_login is None:
        yield
        return
    import socket

    from ottla.client._internal import applicable
    from ottla.monitoring.open_services import announce_open
    from ottla.runtime.supervisor import Supervisor

    supervisor = Supervisor()
    try:
        for name, listening in sockets.items():
            address = f"{socket.gethostname()}:{listening.getsockname()[1]}"
            supervisor.spawn(announce_open(applicable(lent_login, "admin"), name, address), f"open {name}")
        yield
    finally:
        await supervisor.stop()


def _exit_with_parent() -> None:
    """End this process as soon as its parent has died, so that a restarted broker can listen on the services' ports.

    An orderly stop would hold them for too long: the event loop may be importing a service, or waiting for the broker.
    """
    import os
    import select
    import threading
    import time

    parent = os.getppid()

    def watch() -> None:
        lifeline = select.poll()
        lifeline.register(sys.stdin.fileno(), select.POLLHUP)
        lifeline.poll()
        while os.getppid() == parent:  # A parent that is alive has asked for an orderly stop.
            time.sleep(0.01)
        os._exit(1)

    threading.Thread(target=watch, name="parent", daemon=True).start()


def _child() -> None:
    _exit_with_parent()

    import socket

    from ottla.runtime import loop
    from ottla.runtime.logging import log_to_stderr
    from ottla.services.access import access_rules

    given = receive_settings(Specification)
    log_to_stderr(given.log_level)
    sockets = {name: socket.socket(fileno=descriptor) for name, descriptor in given.descriptors.items()}
    access = access_rules(given.config, given.advertised_hosts)
    loop.run(
        serve(
            given.config,
            sockets,
            access=access,
            at_once=given.at_once,
            announce=False,
            own_config=given.own_config,
            node_metrics=given.node_metrics,
            lent_login=given.lent_login,
        )
    )


if __name__ == "__main__":
    _child()
