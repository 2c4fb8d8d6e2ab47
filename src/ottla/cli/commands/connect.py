"""`ottla connect`: starts a worker, and manages connectors, and copies of databases."""

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, BinaryIO, Final

import click
import msgspec

from ottla.cli.connection import Connection, key_values, resolved, service_settings
from ottla.cli.launch.standalone_service import start_command
from ottla.cli.options import (
    HELP_NAMES,
    Failure,
    Number,
    confirm,
    connection_options,
    output_option,
    settings_options,
    yes_option,
)
from ottla.cli.output.printing import Column, count_text, print_columns, print_data, put, say, show_all
from ottla.cli.output.rows import ConnectorOffsetRow, ConnectorRow
from ottla.connect.copies.reports import ResyncRequest, TableProgress
from ottla.connect.verify.reports import LIMIT_MAX, TIMEOUT_SECONDS_MAX, Report, VerifyRequest

if TYPE_CHECKING:
    from ottla.cli.connect.client import ConnectClient

DEFAULT_URL: Final = "http://localhost:8083"
PREVIEW_RECORDS: Final = 10
CONNECTORS: Final = (
    Column("CONNECTOR", lambda row: row.connector),
    Column("TYPE", lambda row: row.type),
    Column("CLASS", lambda row: row.connector_class.rpartition(".")[2]),
    Column("STATE", lambda row: row.state),
    Column("TASKS", lambda row: f"{sum(task.state == 'RUNNING' for task in row.tasks)}/{len(row.tasks)}"),
    Column(
        "NOTE", lambda row: next((task.trace.split("\n")[0][:100] for task in row.tasks if task.trace), ""), if_any=True
    ),
)
TASKS: Final = (
    Column("TASK", lambda row: row.task),
    Column("STATE", lambda row: row.state),
    Column("WORKER", lambda row: row.worker),
)
OFFSETS: Final = (
    Column("PARTITION", lambda row: msgspec.json.encode(row.partition).decode()),
    Column("OFFSET", lambda row: msgspec.json.encode(row.offset).decode()),
)

name_argument: Final = click.argument("name", metavar="CONNECTOR")
file_argument: Final = click.argument("file", type=click.File("rb"))
changes_option: Final = click.option(
    "-c", "changes", metavar="KEY=VALUE", multiple=True, callback=key_values, help="Override a setting; repeatable."
)


def worker_option(command: Callable[..., Any]) -> Callable[..., Any]:
    """``--url``: the parameter ``worker`` of the command, a ``ConnectClient``."""

    @functools.wraps(command)
    def with_worker(*args: Any, url: str | None, connection: Connection, **kwargs: Any) -> Any:
        from ottla.cli.connect.client import ConnectClient
        from ottla.cli.service_login import CONNECT_URL

        url = url or connection.config.get(CONNECT_URL, DEFAULT_URL)
        return command(*args, worker=ConnectClient(url, connection.config), **kwargs)

    return click.option(
        "--url",
        metavar="URL",
        envvar="KAFKA_CONNECT_URL",
        help="Ottla or Kafka Connect worker.  [env: KAFKA_CONNECT_URL; default: ottla.connect.url of the "
        f"profile, else {DEFAULT_URL}]",
    )(settings_options(with_worker))


@click.group(name="connect", context_settings=HELP_NAMES)
def command() -> None:
    """Run Kafka Connect and manage connectors, which copy records between topics and other systems."""


command.add_command(
    start_command(
        "connect",
        "Start a Connect worker. Workers with the same group.id share their connectors.",
        "Kafka Connect worker properties: group.id, config.storage.topic, value.converter ...",
    )
)


@command.command(name="list")
@worker_option
@output_option(list[ConnectorRow])
def list_connectors(*, worker: "ConnectClient", output: str) -> None:
    """List connectors with their running and total tasks."""
    show_all(output, worker.connectors(), CONNECTORS)


@command.command()
@file_argument
@changes_option
@click.option("--update", is_flag=True, help="Replace the configuration if the connector exists.")
@click.option(
    "--check",
    is_flag=True,
    help="First check the database's settings and privileges. On an error, print the SQL that fixes it and stop.",
)
@worker_option
def create(file: BinaryIO, *, changes: dict[str, str], update: bool, check: bool, worker: "ConnectClient") -> None:
    """Create a connector from FILE: the JSON of a POST or PUT request, or Java properties. - reads stdin."""
    from ottla.cli.connect.files import read_connector

    connector = read_connector(file, changes)
    name = _name_of(connector.config)
    if check:
        _check(worker, connector.config)
    if update and name in {row.connector for row in worker.connectors()}:
        worker.call("PUT", name, "/config", connector.config)
        say(f"updated connector {name}")
    else:
        worker.create(name, connector.config, connector.initial_state)
        say(f"created connector {name}")


@command.command()
# Click's own error for a surplus argument would quote it, and it may have a password.
@click.argument("urls", metavar="SOURCE_URL TARGET_URL", nargs=-1)
@click.option(
    "--table",
    "patterns",
    metavar="PATTERN",
    multiple=True,
    help="Copy only these tables: TABLE or SCHEMA.TABLE, with the wildcards * and ?; repeatable.",
)
@click.option("--name", help="Names the copy, its connectors and its topics.  [default: SOURCE-to-TARGET]")
@click.option(
    "--source-config",
    "source_changes",
    metavar="KEY=VALUE",
    multiple=True,
    callback=key_values,
    help="Override a setting of the source connector; repeatable.",
)
@click.option(
    "--sink-config",
    "sink_changes",
    metavar="KEY=VALUE",
    multiple=True,
    callback=key_values,
    help="Override a setting of the sink connector; repeatable.",
)
@click.option("--replace", "replaces", is_flag=True, help="Discard the --table and the settings of earlier runs.")
@click.option("--no-wait", is_flag=True, help="Do not wait until the existing rows have been copied.")
@click.option(
    "--timeout",
    type=Number(1),
    default=120,
    show_default=True,
    help="Stop waiting after this many seconds without progress.",
)
@worker_option
def copy(
    urls: tuple[str, ...],
    *,
    patterns: tuple[str, ...],
    name: str | None,
    source_changes: dict[str, str],
    sink_changes: dict[str, str],
    replaces: bool,
    no_wait: bool,
    timeout: int,
    worker: "ConnectClient",
) -> None:
    """Keep a live copy of a PostgreSQL, MySQL or MariaDB database in another database, or in Iceberg.

    A URL is postgresql://USER:PASSWORD@HOST:PORT/DATABASE, mysql://... or mariadb://... The target can also be
    sqlite:FILE, iceberg:DIRECTORY or iceberg+https://CATALOG. Both sides are checked first. Run the command again to
    change the copy. Settings that you do not mention stay, and --table replaces the earlier patterns.
    """
    from ottla.cli.connect import copies
    from ottla.connect.copies.configs import default_name

    source, target = copies.parse_urls(urls)
    request = copies.CopyRequest(
        source=source,
        target=target,
        name=name or default_name(source, target),
        patterns=patterns,
        source_changes=source_changes,
        sink_changes=sink_changes,
        replaces=replaces,
    )
    table_filter = copies.create(worker, request)
    if not no_wait:
        copies.follow(worker, request.name, table_filter, stall_seconds=timeout)


@command.command()
@click.argument("name", metavar="COPY")
@worker_option
@output_option(list[TableProgress])
def progress(name: str, *, worker: "ConnectClient", output: str) -> None:
    """Show the state and the lag of each table of a copy, or of any sink that reads a change-capture source."""
    from ottla.cli.connect import copies

    sink = worker.sink_of(name)
    rows = worker.tables(sink)
    if output in ("table", "wide"):
        copies.show(worker, sink, rows, wide=output == "wide")
    else:
        print_data(output, msgspec.to_builtins(rows))


@command.command()
@click.argument("name", metavar="COPY")
@click.argument("table")
@worker_option
def resync(name: str, table: str, *, worker: "ConnectClient") -> None:
    """Copy one table afresh, while the others continue. Rows that only the copy has are removed."""
    accepted = worker.call("POST", worker.sink_of(name), "/resync", ResyncRequest(table=table))
    if accepted["warning"]:
        say(f"warning: {accepted['warning']}")
    say(f"copying {accepted['table']} afresh; `ottla connect progress {name}` shows how far it is")


@command.command()
@name_argument
@worker_option
@output_option(ConnectorRow)
def status(name: str, *, worker: "ConnectClient", output: str) -> None:
    """Show a connector's tasks, and why they have failed or are waiting. Exits with 1 if one has failed."""
    row = worker.connector(name)
    if output in ("table", "wide"):
        put(f"{row.connector}  {row.type}  {row.connector_class}  {row.state}\n\n")
        print_columns(row.tasks, TASKS)
        put("".join(f"\ntask {task.task}: {task.trace}\n" for task in row.tasks if task.trace))
        if any(task.trace for task in row.tasks):
            say("\n`ottla explain 'MESSAGE'` shows what a message means, and how to fix it.")
    else:
        print_data(output, msgspec.to_builtins(row))
    if "FAILED" in (row.state, *(task.state for task in row.tasks)):
        raise click.exceptions.Exit(1)


def _add_state_command(verb: str, done: str, summary: str) -> None:
    @command.command(name=verb, help=summary)
    @name_argument
    @worker_option
    def change_state(name: str, *, worker: "ConnectClient") -> None:
        worker.call("PUT", name, f"/{verb}")
        say(f"{done} connector {name}")


_add_state_command("pause", "paused", "Pause a connector.")
_add_state_command("resume", "resumed", "Resume a paused or stopped connector.")
_add_state_command("stop", "stopped", "Stop a connector, so that its offsets can be changed.")


@command.command()
@name_argument
@click.option("--task", type=Number(0), help="Restart only this task.")
@click.option("--failed", is_flag=True, help="Restart only the failed tasks.")
@worker_option
def restart(name: str, *, task: int | None, failed: bool, worker: "ConnectClient") -> None:
    """Restart a connector's tasks from their last commit."""
    if task is not None and failed:
        raise click.UsageError("pass either --task or --failed")
    every = f"/restart?includeTasks=true&onlyFailed={str(failed).lower()}"
    worker.call("POST", name, every if task is None else f"/tasks/{task}/restart")
    say(f"restarting connector {name}")


@command.command()
@name_argument
@click.option("--reset", is_flag=True, help="Delete the offsets: the connector starts over.")
@click.option("--set", "file", type=click.File("rb"), help="Store the offsets in this file, as -o json prints them.")
@yes_option
@worker_option
@output_option(list[ConnectorOffsetRow])
def offsets(name: str, *, reset: bool, file: BinaryIO | None, yes: bool, worker: "ConnectClient", output: str) -> None:
    """Show or change how far a connector has got. For a change it is stopped, and then resumed if it was running."""
    if reset and file is not None:
        raise click.UsageError("pass either --reset or --set")
    if reset or file is not None:
        body = None if file is None else {"offsets": _read_offsets(file)}
        state = worker.connector(name).state
        confirm("Change them?", [f"the offsets of {name} will be {'deleted' if reset else 'replaced'}"], yes=yes)
        worker.call("PUT", name, "/stop")
        try:
            worker.call("DELETE" if reset else "PATCH", name, "/offsets", body)
            changed = worker.call("GET", name, "/offsets")
        finally:
            if state != "STOPPED":
                worker.call("PUT", name, "/pause" if state == "PAUSED" else "/resume")
    else:
        changed = worker.call("GET", name, "/offsets")
    show_all(output, msgspec.convert(changed["offsets"], list[ConnectorOffsetRow]), OFFSETS)


@command.command()
@name_argument
@click.option("--table", "tables", metavar="TABLE", multiple=True, help="Compare only this table; repeatable.")
@click.option("--repair", is_flag=True, help="Copy the differing keys again, and verify them again.")
@click.option(
    "--timeout",
    type=Number(1, TIMEOUT_SECONDS_MAX),
    default=VerifyRequest().timeout_seconds,
    show_default=True,
    help="Seconds to wait for a connector that is behind.",
)
@click.option(
    "--limit",
    type=Number(0, LIMIT_MAX),
    default=VerifyRequest().limit,
    show_default=True,
    help="The most keys to list for each table.",
)
@worker_option
@output_option(Report)
def verify(
    name: str, *, tables: tuple[str, ...], repair: bool, timeout: int, limit: int, worker: "ConnectClient", output: str
) -> None:
    """Compare a copy with its source database, or a connector's tables with its topics.

    CONNECTOR is a copy, a JDBC or Iceberg sink, or a PostgreSQL or MySQL source. Writes may continue. Exits with 0 if
    they are equal or were repaired, 1 if keys differ, and 4 if it cannot tell.
    """
    from ottla.cli.connect import verification

    request = VerifyRequest(tables=tables, repair=repair, timeout_seconds=timeout, limit=limit)
    report = verification.follow(name, worker.verify(worker.sink_of(name), request))
    if output in ("table", "wide"):
        verification.print_report(report)
    else:
        print_data(output, msgspec.to_builtins(report))
    raise click.exceptions.Exit(verification.EXIT_CODES[report.verdict])


@command.command()
@name_argument
@yes_option
@worker_option
def delete(name: str, *, yes: bool, worker: "ConnectClient") -> None:
    """Delete a connector. Its offsets stay, and so does a replication slot that it has created."""
    row = worker.connector(name)
    confirm("Delete it?", [f"connector {name} ({row.connector_class}) will be deleted"], yes=yes)
    worker.call("DELETE", name)
    say(f"deleted connector {name}")


@command.command()
@file_argument
@changes_option
@click.option("--dry-run", is_flag=True, help="Print the first records as JSON lines, and write nothing.")
@click.option("--limit", type=Number(1), help=f"With --dry-run: how many records.  [default: {PREVIEW_RECORDS}]")
@click.option("--wait", type=Number(0), default=5, show_default=True, help="With --dry-run: seconds to wait for more.")
@click.option("--config", "properties", type=click.Path(dir_okay=False, exists=True), help="Worker properties.")
@connection_options
def run(
    file: BinaryIO,
    *,
    changes: dict[str, str],
    dry_run: bool,
    limit: int | None,
    wait: int,
    properties: str | None,
    connection: Connection,
) -> None:
    """Run the connector in FILE in the foreground, without a REST API, or preview its records.

    FILE may also be MirrorMaker 2's mm2.properties, which names its own clusters.
    """
    from msgspec.structs import replace

    from ottla.cli.connect import foreground
    from ottla.cli.connect.files import read_connector
    from ottla.connect.config.worker_settings import worker_settings
    from ottla.connect.connectors.mirror.dedicated import deployments
    from ottla.runtime import loop
    from ottla.runtime.logging import log_to_stderr

    if limit is not None and not dry_run:
        raise click.UsageError("--limit needs --dry-run")
    config = read_connector(file, changes, or_mirror_maker=True).config
    log_to_stderr("warning")
    try:
        if "connector.class" not in config:
            runs = [replace(run, worker=resolved(run.worker, "connect")) for run in deployments(config)]
        else:
            config.setdefault("name", "dry-run" if dry_run else "")
            worker_config = service_settings("connect", properties, {})
            runs = [foreground.standalone(config | {"name": _name_of(config)}, worker_config)]
        workers = [worker_settings(deployment.worker) for deployment in runs]
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if not dry_run:
        loop.run(foreground.run_deployments(runs))
        return
    for deployment, worker in zip(runs, workers, strict=True):
        for connector in deployment.connectors.values():
            foreground.preview(connector, worker, limit=limit or PREVIEW_RECORDS, idle_seconds=wait)


def _check(worker: "ConnectClient", config: dict[str, str]) -> None:
    from ottla.cli.connect.findings import sql_script

    report = worker.check(config)
    put(sql_script(report["findings"]))
    if errors := sum(finding["severity"] == "error" for finding in report["findings"]):
        raise Failure(
            f"the check has found {count_text(errors, 'error')}, so nothing was changed",
            "review the SQL above, run it as the database's administrator, and repeat this command.",
        )
    say("the check has found no error" if report["checked"] else "only the configuration of this connector is checked")


def _name_of(config: dict[str, str]) -> str:
    if not config.get("name"):
        raise Failure("the configuration has no name", "add one to the file, or pass -c name=NAME.")
    return config["name"]


def _read_offsets(file: BinaryIO) -> list[ConnectorOffsetRow]:
    from ottla.settings.properties import decode_text

    try:
        document = msgspec.json.decode(decode_text(file.read()))
        listed = document.get("offsets") if isinstance(document, dict) else document
        return msgspec.convert(listed, list[ConnectorOffsetRow])
    except msgspec.MsgspecError as error:
        raise Failure(f"{file.name} is not a JSON list of partitions and offsets: {error}") from None
