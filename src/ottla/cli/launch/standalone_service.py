"""`ottla NAME start`: one service in the foreground, for any Kafka cluster."""

from collections.abc import Mapping
from typing import Final

import click

from ottla.cli.connection import Connection, key_values
from ottla.cli.launch.service_properties import EVERYWHERE, own_name
from ottla.cli.launch.services_process import (
    DEFAULT_HOST,
    REGISTRY_USERS,
    SERVICES,
    exposure_warning,
    listen_failure,
    open_socket,
    serve,
)
from ottla.cli.options import HELP_NAMES, Failure, Number, connection_options
from ottla.cli.output.printing import say

ADVERTISED_HOST: Final = {"connect": "rest.advertised.host.name", "registry": "host.name"}
"""The setting in which a service has the name under which other instances reach it."""

service_settings_option: Final = click.option(
    "-c",
    "assignments",
    metavar="KEY=VALUE",
    multiple=True,
    callback=key_values,
    help="Service setting, such as ottla.services.allowed.origins; repeatable.",
)


def start_command(name: str) -> click.Command:
    """Make the command for a service that has no properties file."""

    @click.command(name="start", context_settings=HELP_NAMES)
    @click.option("--host", default=DEFAULT_HOST, show_default=True, help="Address to listen on.")
    @click.option(
        "--port", type=Number(0, 65535), default=SERVICES[name].port, show_default=True, help="Port, 0 for a free one."
    )
    @service_settings_option
    @connection_options
    def start(host: str, port: int, assignments: dict[str, str], connection: Connection) -> None:
        config = {**connection.config, **assignments}
        try:
            Connection(config=without_access_settings(config)).check()
        except ValueError as error:
            raise click.UsageError(str(error)) from None
        run_standalone(name, config, host, port)

    start.help = (
        f"Start the {name} service. Once ready, it prints `ready {name}=http://HOST:PORT` as the first line on stdout."
    )
    return start


def without_access_settings(config: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that the service itself reads: all but those of the guard in front of it."""
    from ottla.services.access import SETTINGS

    return {key: value for key, value in config.items() if key not in SETTINGS}


def run_standalone(name: str, config: Mapping[str, str], host: str, port: int) -> None:
    """Serve one service until SIGTERM or SIGINT."""
    from ottla.runtime import loop
    from ottla.runtime.logging import log_to_stderr
    from ottla.services.access import access_rules

    try:
        access = access_rules(config, (host, config.get(ADVERTISED_HOST.get(name, ""), host)))
        if name in REGISTRY_USERS:
            _check_registry_settings(config)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    log_to_stderr("warning")
    try:
        sockets = {name: open_socket(host, port)}
    except OSError as error:
        raise Failure(
            f"{name} cannot listen on {host}, port {port}: {listen_failure(error)}",
            "choose another port with --port (0 for a free one), or a local address with --host.",
        ) from None
    if name == "connect" and sockets[name].getsockname()[0] in EVERYWHERE:
        config = {ADVERTISED_HOST[name]: own_name(), **config}
    if (warning := exposure_warning(sockets, config, "--host ")) is not None:
        say(warning)
    loop.run(serve(config, sockets, access=access, at_once=(name,), announce=True))


def _check_registry_settings(config: Mapping[str, str]) -> None:
    """Raise ``ValueError`` for a setting of the schema registry's client that cannot be obeyed."""
    from ottla.formats.registry.config import split_config
    from ottla.formats.registry_client import configured_registry

    configured_registry(split_config(config)[0])
