"""`ottla doctor`: find the faults of a cluster or a directory, and explain how to fix them."""

import sys
from pathlib import Path

import click

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import (
    HELP_NAMES,
    Scope,
    connection_options,
    output_option,
    reject_service_options,
    scope_options,
)
from ottla.cli.output.printing import print_data
from ottla.operations.rows import ClusterHealth, HealthRow


@click.command(name="doctor", context_settings=HELP_NAMES)
@click.argument("directory", required=False, type=click.Path(path_type=Path, file_okay=False, exists=True))
@scope_options
@connection_options
@output_option(ClusterHealth)
def command(directory: Path | None, *, scope: Scope, connection: Connection, output: str) -> int:
    """Diagnose a running cluster with its connectors, queries and queues, or the data DIRECTORY of a stopped broker.

    Checks the local machine first. It changes nothing, but records in the topic _ottla_losses which offsets were
    deleted before a group had read them; brokers with tiered storage write and delete one small object in their bucket.
    Exits with 1 if something needs attention, and with 3 if the cluster is unreachable.
    """
    import msgspec

    from ottla.cli.output.health import print_health
    from ottla.operations.health import verdict

    rows = _machine()
    if directory is not None:
        from ottla.cli.checks.data_directory import judge_directory

        reject_service_options("a DIRECTORY")
        rows += judge_directory(directory)
    else:
        from ottla.cli.checks.services import examine

        rows += run_client(examine(connection, scope, deep=True)).checks
    health = verdict(rows)
    if output in ("table", "wide"):
        print_health(health)
    else:
        print_data(output, msgspec.to_builtins(health))
    return 0 if health.healthy else 1


def _machine() -> list[HealthRow]:
    import importlib.metadata

    from ottla import __version__
    from ottla.cli.output.printing import size_text
    from ottla.model.counts import count_text
    from ottla.operations.findings import ok, warning
    from ottla.runtime.host.cgroups import available_resources

    resources = available_resources()
    limit = "" if resources.memory_bytes is None else f", memory limit {size_text(resources.memory_bytes)}"
    version = ".".join(map(str, sys.version_info[:3]))
    rows = [ok("ottla", f"{__version__}, Python {version}, {count_text(resources.cores, 'processor')}{limit}")]
    try:
        rows.append(ok("event loop", f"uvloop {importlib.metadata.version('uvloop')}"))
    except importlib.metadata.PackageNotFoundError:
        rows.append(
            warning(
                "event loop", "asyncio (standard library)", "`pip install uvloop` speeds up the broker and clients."
            )
        )
    rows.append(_scanner())
    try:
        import resource
    except ImportError:
        return rows
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < 4096:
        fix = f"run `ulimit -n {hard if hard > 0 else 65536}` before starting a broker: it keeps segment files open."
        rows.append(warning("open files", f"at most {soft}", fix))
    else:
        rows.append(ok("open files", "no limit" if soft < 0 else f"at most {soft}"))
    return rows


def _scanner() -> HealthRow:
    """Report whether the compiled code that reads batches is installed."""
    from ottla.operations.findings import ok, warning
    from ottla.records.scan import COMPILED

    if COMPILED:
        return ok("record scanner", "compiled")
    fix = "reinstall Ottla with a C compiler available to speed up the broker and consumers."
    return warning("record scanner", "pure Python", fix)
