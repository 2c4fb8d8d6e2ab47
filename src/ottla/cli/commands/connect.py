"""`ottla connect`: Kafka Connect for any Kafka cluster."""

from typing import Final

import click

from ottla.cli.connection import Connection
from ottla.cli.launch.service_properties import listener_of, with_file
from ottla.cli.launch.services_process import DEFAULT_HOST, SERVICES
from ottla.cli.launch.standalone_service import run_standalone, service_settings_option, without_access_settings
from ottla.cli.options import HELP_NAMES, Number, connection_options

NAME: Final = "connect"


@click.group(name=NAME, context_settings=HELP_NAMES)
def command() -> None:
    """Run Kafka Connect to copy records between topics and databases or files."""


@command.command(context_settings=HELP_NAMES)
@click.option(
    "--config",
    "properties",
    type=click.Path(dir_okay=False, exists=True),
    metavar="FILE",
    help="Kafka Connect worker properties: group.id, config.storage.topic, value.converter ...",
)
@click.option("--host", help=f"Address to listen on.  [default: from listeners in FILE, else {DEFAULT_HOST}]")
@click.option(
    "--port",
    type=Number(0, 65535),
    help=f"Port, 0 for a free one.  [default: from listeners in FILE, else {SERVICES[NAME].port}]",
)
@service_settings_option
@connection_options
def start(
    properties: str | None, host: str | None, port: int | None, assignments: dict[str, str], connection: Connection
) -> None:
    """Start a Connect worker. Workers with the same group.id share their connectors.

    Once ready, it prints `ready connect=http://HOST:PORT` as the first line on stdout.
    """
    from ottla.connect.config.worker_settings import worker_settings
    from ottla.connect.data import ConfigError

    config = dict(connection.config) if properties is None else with_file(properties, connection)
    config |= assignments
    try:
        listener = listener_of(NAME, config.get("listeners", ""))
        Connection(config=worker_settings(without_access_settings(config)).clients).check()
    except (ConfigError, ValueError) as error:
        raise click.UsageError(str(error)) from None
    run_standalone(NAME, config, listener[0] if host is None else host, listener[1] if port is None else port)
