"""The process that applies the manifest of `ottla start`. It never accepts a loss.

Its one line on stdout is `ready apply=FILE`, or `failed apply=FILE` after an error on stderr.
"""

import sys
from contextlib import suppress
from pathlib import Path

import click

from ottla.cli.connection import Connection
from ottla.cli.errors.messages import explain
from ottla.cli.manifest import report
from ottla.cli.manifest.file.documents import ManifestError
from ottla.cli.manifest.file.reading import read_manifest
from ottla.cli.manifest.run import WAIT_SECONDS, open_run
from ottla.cli.manifest.startup import ChildSettings
from ottla.cli.output.printing import say
from ottla.cli.service_login import URL_KEYS
from ottla.runtime.children import receive_settings


def main() -> None:
    settings = receive_settings(ChildSettings)
    outcome = "failed"
    try:
        _apply(settings)
        outcome = "ready"
    except (click.ClickException, ManifestError) as error:
        say(f"error: {settings.file} was not applied: {error}")
        if fix := getattr(error, "fix", None):
            say(f"fix: {fix}")
    except Exception as error:
        text, _ = explain(error)
        if text is None:
            raise
        sys.stderr.write(text)
    finally:
        with suppress(BrokenPipeError):
            click.echo(f"{outcome} apply={settings.file}")


def _apply(settings: ChildSettings) -> None:
    urls = {service: url for service, url in settings.urls.items() if service in URL_KEYS}
    # A client sends its credentials only to the services that its settings name.
    connection = Connection(config=settings.client | {URL_KEYS[service]: url for service, url in urls.items()})
    with open_run(connection, urls, read_manifest(Path(settings.file))) as run:
        plan = run.plan()
        report.say_warnings(plan)
        if plan.lossy:
            sys.stderr.write(report.plan_text(plan))
        report.check_allowed(plan, allow_losses=False)
        report.carry_out(run, plan, [], WAIT_SECONDS)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main()
