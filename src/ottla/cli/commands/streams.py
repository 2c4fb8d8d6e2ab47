"""`ottla streams`: list, describe, reset, run, topology."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, Literal

import click

from ottla.cli.commands.group import SEEKS, watch_option, watching, with_admin
from ottla.cli.connection import Connection, run_client
from ottla.cli.options import (
    HELP_NAMES,
    Failure,
    Number,
    complete_group,
    complete_topic,
    confirm,
    connection_options,
    log_level_option,
    output_option,
    yes_option,
)
from ottla.cli.output.printing import Column, count_text, print_columns, print_data, put, say, show_all, size_text
from ottla.cli.output.rows import ApplicationDescription, ApplicationReset, ApplicationRow

if TYPE_CHECKING:
    from ottla.client import Admin
    from ottla.streams import App

APPLICATIONS: Final = (
    Column("APPLICATION", lambda row: row.application),
    Column("LIBRARY", lambda row: row.library),
    Column("STATE", lambda row: row.state),
    Column("INSTANCES", lambda row: row.instances),
    Column("LAG", lambda row: row.lag),
    Column("INPUTS", lambda row: row.inputs),
)
INSTANCES: Final = (
    Column("INSTANCE", lambda row: row.instance),
    Column("HOST", lambda row: row.host),
    Column("SERVER", lambda row: row.application_server, if_any=True),
    Column("ACTIVE", lambda row: row.active_tasks),
    Column("STANDBY", lambda row: row.standby_tasks, if_any=True),
)
TASK_INPUTS: Final = (
    Column("TASK", lambda row: row[0].task),
    Column("TOPIC", lambda row: row[1].topic),
    Column("PARTITION", lambda row: row[1].partition),
    Column("COMMITTED", lambda row: row[1].committed),
    Column("END", lambda row: row[1].end),
    Column("LAG", lambda row: row[1].lag),
    Column("INSTANCE", lambda row: row[0].instance, wide=True),
)
INTERNAL_TOPICS: Final = (
    Column("INTERNAL TOPIC", lambda row: row.topic),
    Column("KIND", lambda row: row.kind),
    Column("PARTITIONS", lambda row: row.partitions),
    Column("SIZE", lambda row: None if row.size is None else size_text(row.size)),
    Column("OWNER", lambda row: None if row.confirmed else "unconfirmed", if_any=True),
)

target_argument: Final = click.argument("target", metavar="MODULE[:APP]|FILE.py[:APP]")


@click.group(name="streams", context_settings=HELP_NAMES)
def command() -> None:
    """Run, inspect and reset streams applications. list, describe and reset also work for Kafka Streams."""


@command.command(name="list")
@click.argument("patterns", metavar="[PATTERN]...", nargs=-1)
@watch_option
@connection_options
@output_option(list[ApplicationRow])
def list_applications(patterns: tuple[str, ...], *, watch: float | None, connection: Connection, output: str) -> None:
    """List running and stopped applications. PATTERN filters them by name (wildcards * and ?)."""
    from ottla.cli.streams import reports

    async def look(admin: "Admin") -> None:
        show_all(output, await reports.list_applications(admin, patterns), APPLICATIONS)

    run_client(watching(connection, look, watch))


@command.command()
@click.argument("name", metavar="APP", shell_complete=complete_group)
@watch_option
@connection_options
@output_option(ApplicationDescription)
def describe(name: str, *, watch: float | None, connection: Connection, output: str) -> None:
    """Describe an application: instances, lag per task and input, internal topics."""
    import msgspec

    from ottla.cli.streams import reports

    async def look(admin: "Admin") -> None:
        described = await reports.describe(admin, name)
        if output not in ("table", "wide"):
            print_data(output, msgspec.to_builtins(described))
            return
        put(f"{name}  {described.library}  {described.state}  lag {described.lag:,}\n")
        inputs = [(task, row) for task in described.tasks for row in task.inputs]
        tables = ((described.instances, INSTANCES), (inputs, TASK_INPUTS), (described.internal_topics, INTERNAL_TOPICS))
        for rows, columns in tables:
            if rows:
                put("\n")
                print_columns(rows, columns, wide=output == "wide")

    run_client(watching(connection, look, watch))


def _topics_option[CommandT: Callable[..., Any]](flag: str, name: str, text: str) -> Callable[[CommandT], CommandT]:
    return click.option(
        flag, name, multiple=True, metavar="TOPIC", shell_complete=complete_topic, help=f"{text}; repeatable."
    )


@command.command()
@click.argument("name", metavar="APP", shell_complete=complete_group)
@click.option(
    "--to", "target", default="start", show_default=True, metavar="start|end|N|-N|+N|@TIME", help="Where inputs resume."
)
@_topics_option("--input-topic", "input_topics", "Also reset this input, which has no committed offsets")
@_topics_option("--internal-topic", "internal_topics", "Also delete this topic, whose owner is not confirmed")
@_topics_option("--keep-topic", "kept_topics", "Do not delete this topic")
@click.option("--force", is_flag=True, help="Remove the members that stopped instances have left in the group.")
@click.option("--dry-run", is_flag=True, help="Show the changes without applying them.")
@yes_option
@connection_options
@output_option(ApplicationReset)
def reset(
    name: str,
    target: str,
    *,
    input_topics: tuple[str, ...],
    internal_topics: tuple[str, ...],
    kept_topics: tuple[str, ...],
    force: bool,
    dry_run: bool,
    yes: bool,
    connection: Connection,
    output: str,
) -> None:
    """Reset a stopped application, so that it starts with empty state and processes its input again.

    Moves the offsets of its input topics, and deletes its changelog, repartition and subscription topics. Output topics
    stay as they are. Shows a preview and asks for confirmation.
    """
    import msgspec

    from ottla.cli.streams.reset import Request, carry_out, plan
    from ottla.operations.positions import parse_position

    if both := sorted({*internal_topics} & {*kept_topics}):
        raise click.UsageError(f"{both[0]} is passed to both --internal-topic and --keep-topic")
    try:
        position = parse_position(target)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    request = Request(
        name=name,
        position=position,
        input_topics=input_topics,
        internal_topics=internal_topics,
        kept_topics=kept_topics,
        force=force,
    )
    planned = run_client(with_admin(connection, lambda admin: plan(admin, request)))
    if output in ("table", "wide"):
        print_columns(planned.offsets, SEEKS)
        lines = [f"delete {topic}\n" for topic in planned.deleted]
        put("".join(lines + [f"keep {topic}: {reason}\n" for topic, reason in planned.kept.items()]))
    else:
        result = ApplicationReset(
            application=name, offsets=planned.offsets, deleted_topics=planned.deleted, kept_topics=list(planned.kept)
        )
        print_data(output, msgspec.to_builtins(result))
    if dry_run:
        say("nothing was changed")
        return
    offsets, topics = count_text(len(planned.offsets), "offset"), count_text(len(planned.deleted), "topic")
    confirm(f"Reset {offsets} of {name} and delete {topics}?", (), yes=yes)
    run_client(with_admin(connection, lambda admin: carry_out(admin, planned, force=force)))
    say(f"reset {offsets} of {name} and deleted {topics}")


@command.command()
@target_argument
@click.option("--processes", type=Number(1, 1000), metavar="N", help="Run N instances as supervised child processes.")
@log_level_option
def run(target: str, *, processes: int | None, log_level: str) -> None:
    """Run an application until SIGTERM or Ctrl-C.

    APP is the name of the variable; omit it if the module has one App. The cluster and all settings are the App's own.
    """
    from ottla.cli.streams.loading import with_application
    from ottla.runtime.logging import log_to_stderr

    def start(app: "App", own_processes: int | None) -> None:
        with _application_errors():
            app.run(processes=processes or own_processes)

    log_to_stderr(log_level)
    with_application(target, start)


@command.command()
@target_argument
@click.option(
    "-f",
    "--format",
    "form",
    type=click.Choice(["text", "mermaid", "dot"]),
    default="text",
    show_default=True,
    help="Output format; dot is for Graphviz.",
)
def topology(target: str, *, form: Literal["text", "mermaid", "dot"]) -> None:
    """Draw an application's operators, stores and topics. Imports its code, and needs no cluster."""
    from ottla.cli.streams.loading import with_application

    def draw(app: "App", _processes: int | None) -> None:
        with _application_errors():
            put(app.topology.diagram(form) + "\n")

    with_application(target, draw)


@contextmanager
def _application_errors() -> Iterator[None]:
    """Report the library's own errors without a traceback: their messages have the cause and the fix."""
    from ottla.client import ConfigError
    from ottla.streams import RecordError, StateError, TopologyError

    try:
        yield
    except ConfigError as error:
        raise click.UsageError(str(error)) from None
    except (RecordError, StateError, TopologyError) as error:
        raise Failure(str(error)) from None
