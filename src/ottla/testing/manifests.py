"""A manifest in the broker or cluster of a test, by the same steps as `ottla apply`."""

from collections.abc import Callable, Mapping
from pathlib import Path

import click

from ottla.cli.connection import Connection
from ottla.cli.manifest import report
from ottla.cli.manifest.file.reading import read_manifest
from ottla.cli.manifest.run import WAIT_SECONDS, open_run


def apply_manifest(path: Path, client_config: Mapping[str, str], url_of: Callable[[str], str]) -> None:
    """``url_of`` starts a service, and is called only for those that the manifest needs."""
    manifest = read_manifest(path)
    urls = {service: url_of(service) for service in manifest.services}
    try:
        with open_run(Connection(config=client_config), urls, manifest) as run:
            plan = run.plan()
            report.say_warnings(plan)
            report.check_valid(plan)
            report.carry_out(run, plan, [], WAIT_SECONDS, allow_losses=True)
    except click.ClickException as error:
        raise RuntimeError(f"{path} cannot be applied: {error.message}") from None
