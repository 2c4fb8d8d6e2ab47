"""The services above the broker: which there are, their process beside `ottla start`, and `ottla NAME start` for each
alone.

`python -m ottla.cli.serving SPECIFICATION` is the child process that `ottla start` hands its sockets to.
"""

import errno
import signal
import sys
from collections.abc import Mapping
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

import click
import msgspec
from msgspec import Struct

from ottla.cli.connection import Connection
from ottla.cli.options import HELP_NAMES, Number, connection_options
from ottla.cli.output import say
from ottla.runtime.children import module_command

if TYPE_CHECKING:
    import socket

    from starlette.responses import Response

    from ottla.services.server import Service

DEFAULT_HOST: Final = "127.0.0.1"
BACKLOG: Final = 128
REGISTRY_URL: Final = "schema.registry.url"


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
}


class Specification(Struct, frozen=True):
    """What the child process is told: the settings of its clients, and the descriptor of each service's socket."""

    config: dict[str, str]
    descriptors: dict[str, int]
    at_once: tuple[str, ...] = ()
    """Services that have work to resume."""


def child_command(config: Mapping[str, str], descriptors: Mapping[str, int], at_once: tuple[str, ...]) -> list[str]:
    """Return the command line of the services' process."""
    specification = Specification(dict(config), dict(descriptors), at_once)
    return module_command("ottla.cli.serving", msgspec.json.encode(specification).decode())


def open_socket(host: str, port: int) -> "socket.socket":
    """Listen on an address. Raises ``OSError``."""
    import socket

    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return socket.create_server((host, port), family=family, backlog=BACKLOG)


def url_of(listening: "socket.socket") -> str:
    """Return the address of a service as clients on this machine write it."""
    from ottla.config.addresses import LOCAL_ADDRESSES

    host, port = listening.getsockname()[:2]
    # A socket that listens on all addresses has one that browsers refuse to open.
    host = LOCAL_ADDRESSES.get(host, host)
    return f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"


def make_service(name: str, config: Mapping[str, str], listening: "socket.socket") -> "Service":
    """Make a service that serves ``listening``."""
    known = SERVICES[name]
    if name not in ("sql", "console"):
        # These two read values themselves; the clients of the others do not know this setting.
        config = {key: value for key, value in config.items() if key != REGISTRY_URL}
    host, port = listening.getsockname()[:2]
    if name == "connect":
        config = {"rest.advertised.host.name": host, "rest.advertised.port": str(port), **config}
    elif name == "registry":
        config = {"host.name": host, **config, "port": str(port)}
    service: Service = getattr(import_module(known.module), known.name)(config)
    return service


def write_error(name: str, status: int, code: int | None, message: str) -> "Response":
    """Return an error in the form of a service's API."""
    response: Response = import_module(SERVICES[name].module).write_error(status, code, message)
    return response


def start_command(name: str) -> click.Command:
    """Make `ottla NAME start`: one service in the foreground, for any Kafka cluster."""

    @click.command(name="start", context_settings=HELP_NAMES)
    @click.option("--host", default=DEFAULT_HOST, show_default=True, help="Address to listen on.")
    @click.option(
        "--port", type=Number(0, 65535), default=SERVICES[name].port, show_default=True, help="0: a free one."
    )
    @connection_options
    def start(host: str, port: int, connection: Connection) -> int:
        from ottla.runtime import loop
        from ottla.runtime.telemetry import log_to_stderr

        log_to_stderr("warning")
        try:
            sockets = {name: open_socket(host, port)}
        except OSError as error:
            reason = "another process has it" if error.errno == errno.EADDRINUSE else error.strerror
            say(f"error: {name} cannot listen on {host}, port {port}: {reason}")
            say("fix: choose another port with --port, 0 for a free one, or an address of this machine with --host.")
            return 1
        loop.run(serve(connection.config, sockets, at_once=(name,), announce=True))
        return 0

    start.help = (
        f"Serve the {name} service for a cluster. When it can serve, the first line on stdout is "
        f"`ready {name}=http://HOST:PORT`."
    )
    return start


async def serve(
    config: Mapping[str, str], sockets: "Mapping[str, socket.socket]", *, at_once: tuple[str, ...], announce: bool
) -> None:
    """Serve until SIGTERM or SIGINT."""
    import asyncio
    from functools import partial

    from ottla.services.server import ServiceServer, ServiceSocket

    services = [
        ServiceSocket(name, one, partial(make_service, name, config, one), partial(write_error, name))
        for name, one in sockets.items()
    ]
    server = ServiceServer(services)
    running = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        running.add_signal_handler(number, server.stop)
    if not announce:

        def on_parent_gone() -> None:
            # The end of a file stays readable, so the reader would be called in every turn of the loop.
            running.remove_reader(sys.stdin.fileno())
            server.stop()

        running.add_reader(sys.stdin.fileno(), on_parent_gone)
    async with asyncio.TaskGroup() as group:
        group.create_task(server.run(), name="services")
        for service in services:
            if service.name in at_once:
                await service.wake()
            if announce:
                sys.stdout.write(f"ready {service.name}={url_of(service.socket)}\n")
                sys.stdout.flush()


def _child(text: str) -> None:
    import socket

    from ottla.runtime import loop
    from ottla.runtime.telemetry import log_to_stderr

    log_to_stderr("warning")
    given: Any = msgspec.json.decode(text, type=Specification)
    sockets = {name: socket.socket(fileno=descriptor) for name, descriptor in given.descriptors.items()}
    loop.run(serve(given.config, sockets, at_once=given.at_once, announce=False))


if __name__ == "__main__":
    _child(sys.argv[1])
