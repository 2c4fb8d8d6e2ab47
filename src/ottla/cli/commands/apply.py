"""`ottla plan`, `ottla apply` and `ottla export`: a cluster's layout in one file."""

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

import click

from ottla.cli.connection import Connection
from ottla.cli.options import HELP_NAMES, connection_options, duration, duration_seconds, output_option
from ottla.cli.output.printing import put, say
from ottla.cli.output.rows import PlanReport

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from ottla.cli.manifest.changes import Change
    from ottla.cli.manifest.run import Run

DIFFERS: Final = 5
HAS_FAILURES: Final = 6
"""The exit codes of `ottla plan --check`. Changes come first, because they may be the repair."""
_SERVICES: Final = {
    "registry": ("--registry", "SCHEMA_REGISTRY_URL", "schema.registry.url", "The schema registry."),
    "connect": ("--connect-url", "KAFKA_CONNECT_URL", "ottla.connect.url", "A Connect worker."),
    "sql": ("--sql-url", "OTTLA_SQL_SERVER", "ottla.sql.url", "A SQL server."),
}

file_argument: Final = click.argument("file", type=click.Path(dir_okay=False, exists=True))


class InvalidFile(click.ClickException):
    """A manifest cannot be read. The command's usage would not help."""

    exit_code = click.UsageError.exit_code


def service_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options of the parameters ``connection`` and ``urls``, which has those given for the services."""

    @functools.wraps(function)
    def with_urls(*args: Any, **kwargs: Any) -> Any:
        urls = {service: url for service in _SERVICES if (url := kwargs.pop(service))}
        return function(*args, urls=urls, **kwargs)

    decorated = connection_options(with_urls)
    for service, (option, variable, key, text) in reversed(_SERVICES.items()):
        help_text = f"{text}  [env: {variable}; default: {key} of the profile, else that of a local `ottla start`]"
        decorated = click.option(option, service, metavar="URL", envvar=variable, help=help_text)(decorated)
    return decorated


@click.command(name="plan", context_settings=HELP_NAMES)
@file_argument
@click.option(
    "--check",
    is_flag=True,
    help=f"Exit with {DIFFERS} if the cluster differs from the file, or else with {HAS_FAILURES} if one of its "
    "connectors or queries has failed.",
)
@service_options
@output_option(PlanReport)
def plan(file: str, *, check: bool, connection: Connection, urls: dict[str, str], output: str) -> int:
    """Show what `ottla apply` would change, and which data that would lose. Changes nothing.

    FILE is a TOML or YAML manifest of topics, groups, schemas, ACLs, quotas, connectors and SQL queries.
    """
    from ottla.cli.manifest import report

    with _open(file, connection, urls) as run:
        planned = run.plan()
    report.show_plan(planned, output)
    report.say_warnings(planned)
    report.check_valid(planned)
    if check and planned.changes:
        return DIFFERS
    return HAS_FAILURES if check and planned.failures else 0


@click.command(name="apply", context_settings=HELP_NAMES)
@file_argument
@click.option("--allow-losses", is_flag=True, help="Also make the changes for which the plan shows a loss.")
@click.option(
    "--wait",
    default="2m",
    show_default=True,
    callback=duration,
    metavar="DURATION",
    help="How long a SQL statement waits for a connector's topic, or for a recomputation.",
)
@service_options
@output_option(PlanReport)
def apply(
    file: str, *, allow_losses: bool, wait: str, connection: Connection, urls: dict[str, str], output: str
) -> None:
    """Change the cluster to match FILE, a TOML or YAML manifest.

    Nothing is changed if a part of the plan is invalid, or has a loss without --allow-losses. What the file neither
    declares nor owns stays as it is. After a failure, run the command again.
    """
    from ottla.cli.manifest import report

    is_text = output in ("table", "wide")
    made: list[Change[object]] = []
    with _open(file, connection, urls) as run:
        planned = run.plan()
        if is_text:
            report.show_plan(planned, output)
        report.say_warnings(planned)
        try:
            report.check_allowed(planned, allow_losses=allow_losses)
            report.carry_out(run, planned, made, duration_seconds(wait), allow_losses=allow_losses)
        finally:
            if not is_text:
                report.show_plan(planned, output, applied=len(made))


@click.command(name="export", context_settings=HELP_NAMES)
@click.option("--format", "file_format", type=click.Choice(["toml", "yaml"]), default="toml", show_default=True)
@click.option(
    "--without",
    type=click.Choice(list(_SERVICES)),
    multiple=True,
    help="Leave out this service; repeatable.",
)
@service_options
def export(file_format: str, without: tuple[str, ...], *, connection: Connection, urls: dict[str, str]) -> None:
    """Print the manifest of a cluster, for `ottla apply`. It has no secrets, and no internal topics."""
    from ottla.cli.manifest.changes import Findings
    from ottla.cli.manifest.file.writing import manifest_text
    from ottla.cli.manifest.model import SERVICE_OF, Manifest
    from ottla.cli.manifest.run import open_run, service_urls

    findings = Findings()
    urls = service_urls(connection, urls, _SERVICES.keys() - without)
    for section, service in SERVICE_OF.items():
        if service not in urls and service not in without:
            findings.warnings.append(f"the file lacks the section {section}: pass {_SERVICES[service][0]} to export it")
    with open_run(connection, urls, Manifest()) as run:
        put(manifest_text(run.export(findings), file_format, findings))
    for warning in findings.warnings:
        say(f"warning: {warning}")


def _open(file: str, connection: Connection, urls: dict[str, str]) -> "AbstractContextManager[Run]":
    from pathlib import Path

    from ottla.cli.manifest.file.documents import ManifestError
    from ottla.cli.manifest.file.reading import read_manifest
    from ottla.cli.manifest.run import open_run, service_urls

    try:
        manifest = read_manifest(Path(file))
    except ManifestError as error:
        raise InvalidFile(str(error)) from None
    return open_run(connection, service_urls(connection, urls, manifest.consulted_services), manifest)
