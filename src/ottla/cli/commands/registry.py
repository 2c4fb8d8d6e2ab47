"""`ottla registry`: the schema registry for any Kafka cluster."""

from typing import Final

import click

from ottla.cli.connection import Connection
from ottla.cli.launch.service_properties import listener_of, with_file
from ottla.cli.launch.services_process import DEFAULT_HOST, SERVICES
from ottla.cli.launch.standalone_service import run_standalone, service_settings_option, without_access_settings
from ottla.cli.options import HELP_NAMES, Number, connection_options

NAME: Final = "registry"


@click.group(name=NAME, context_settings=HELP_NAMES)
def command() -> None:
    """Run a Confluent-compatible schema registry."""


@command.command(context_settings=HELP_NAMES)
@click.option(
    "--config",
    "properties",
    type=click.Path(dir_okay=False, exists=True),
    metavar="FILE",
    help="Confluent Schema Registry properties: host.name, schema.registry.group.id, kafkastore.topic ...",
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
    """Start a schema registry. With several instances, one is the writer and all serve requests.

    Once ready, it prints `ready registry=http://HOST:PORT` as the first line on stdout.
    """
    from ottla.registry.instance_settings import instance_settings

    config = dict(connection.config) if properties is None else with_file(properties, connection)
    config |= assignments
    try:
        listener = listener_of(NAME, config.get("listeners", ""))
        Connection(config=instance_settings(without_access_settings(config)).clients).check()
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    run_standalone(NAME, config, listener[0] if host is None else host, listener[1] if port is None else port)
