"""`ottla rest`: the REST proxy for any Kafka cluster."""

import click

from ottla.cli.launch.standalone_service import start_command
from ottla.cli.options import HELP_NAMES


@click.group(name="rest", context_settings=HELP_NAMES)
def command() -> None:
    """Run a Confluent-compatible REST proxy, to produce and consume over HTTP."""


command.add_command(
    start_command(
        "rest", "Start a REST proxy.", "Confluent REST Proxy properties: listeners, schema.registry.url, client.* ..."
    )
)
