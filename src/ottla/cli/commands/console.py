"""`ottla console`: a page for any Kafka cluster."""

import click

from ottla.cli.launch.standalone_service import start_command
from ottla.cli.options import HELP_NAMES


@click.group(name="console", context_settings=HELP_NAMES)
def command() -> None:
    """A page that shows topics, records as they arrive, and groups with their lag."""


command.add_command(start_command("console"))
