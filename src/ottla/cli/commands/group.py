"""`ottla group`: list, describe, seek, delete, delete-offsets."""

import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import (
    HELP_NAMES,
    complete_group,
    confirm,
    connection_options,
    output_option,
    states_option,
    yes_option,
)
from ottla.cli.output.printing import Column, count_text, print_columns, print_data, put, say, show_all
from ottla.operations.rows import GroupDescription, GroupRow, SeekRow

if TYPE_CHECKING:
    from ottla.client import Admin
    from ottla.model import TopicPartition

STATES: Final = (
    *("Stable", "Empty", "Dead", "PreparingRebalance", "CompletingRebalance"),
    *("Assigning", "Reconciling", "NotReady"),
)
GROUPS: Final = (
    Column("GROUP", lambda row: row.group),
    Column("STATE", lambda row: row.state),
    Column("TYPE", lambda row: row.type),
    Column("PROTOCOL", lambda row: row.protocol_type, wide=True),
)
SETTINGS: Final = (Column("SETTING", lambda row: row.name), Column("VALUE", lambda row: row.value))
SEEKS: Final = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("BEFORE", lambda row: row.before),
    Column("AFTER", lambda row: row.after),
    Column("CHANGE", lambda row: None if row.change is None else f"{row.change:+}"),
)

watch_option: Final = click.option(
    "-w",
    "--watch",
    is_flag=False,
    flag_value=2.0,
    type=click.FloatRange(0.1),
    metavar="[SECONDS]",
    help="Refresh every SECONDS.",
)


@click.group(name="group", context_settings=HELP_NAMES)
def command() -> None:
    """List, describe and delete consumer groups, and reset their offsets.

    These commands also apply to share groups and streams groups. `ottla config set group NAME KEY=VALUE` changes the
    settings of a group.
    """


@command.command(name="list")
@click.argument("patterns", metavar="[PATTERN]...", nargs=-1)
@states_option(STATES)
@click.option(
    "-t",
    "--type",
    "types",
    type=click.Choice(["classic", "consumer", "share", "streams"]),
    multiple=True,
    help="Only groups of this type.",
)
@watch_option
@connection_options
@output_option(list[GroupRow])
def list_groups(
    patterns: tuple[str, ...],
    states: tuple[str, ...],
    types: tuple[str, ...],
    *,
    watch: float | None,
    connection: Connection,
    output: str,
) -> None:
    """List groups. PATTERN filters them by name (wildcards * and ?)."""
    from fnmatch import fnmatchcase

    async def look(admin: "Admin") -> None:
        from ottla.operations import groups

        rows = await groups.list_groups(admin, states, types)
        chosen = [row for row in rows if not patterns or any(fnmatchcase(row.group, pattern) for pattern in patterns)]
        show_all(output, chosen, GROUPS)

    run_client(watching(connection, look, watch))


@command.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True, shell_complete=complete_group)
@watch_option
@connection_options
@output_option(list[GroupDescription])
def describe(names: tuple[str, ...], *, watch: float | None, connection: Connection, output: str) -> None:
    """Describe groups: members, committed offsets, lag.

    A share group has finished all records before its start offset (DONE-BEFORE; `committed` in JSON). Its backlog
    (`lag`) counts the later offsets that are not finished, including the records in flight, which members have
    acquired. Warnings name the cause of a stall, and the latest records that were given up. Apache Kafka reports
    neither these nor the records in flight. The members of a streams group are shown with their tasks.

    Delayed jobs and waiting retries are not in the backlog until they are due.
    """
    from ottla.cli.output.groups import print_description

    async def look(admin: "Admin") -> None:
        import msgspec

        from ottla.operations import groups

        described = [await groups.describe_group(admin, name) for name in names]
        if output not in ("table", "wide"):
            print_data(output, msgspec.to_builtins(described))
            return
        for index, group in enumerate(described):
            if index:
                put("\n")
            print_description(group, wide=output == "wide")
            if group.type in ("share", "streams"):
                await _print_settings(admin, group.group)
            if group.type == "share":
                await _print_troubles(admin, group)

    run_client(watching(connection, look, watch))


@command.command()
@click.argument("name", shell_complete=complete_group)
@click.option("--to", "target", metavar="start|end|N|-N|+N|@TIME", help="Reset every partition to this position.")
@click.option(
    "--to-group", metavar="GROUP", help="Copy the committed offsets of this group.", shell_complete=complete_group
)
@click.option(
    "--to-file",
    type=click.File("rb"),
    metavar="FILE",
    help="Read offsets from a file: `topic partition offset` lines, or the JSON of `group describe` or `group seek`.",
)
@click.option("--topic", "topics", multiple=True, metavar="TOPIC[:PARTITION]", help="Only this topic; repeatable.")
@click.option("--share", is_flag=True, help="Create the group as a share group if it does not exist.")
@click.option("--dry-run", is_flag=True, help="Show the changes without applying them.")
@yes_option
@connection_options
@output_option(list[SeekRow])
def seek(
    name: str,
    target: str | None,
    to_group: str | None,
    to_file: Any,
    *,
    topics: tuple[str, ...],
    share: bool,
    dry_run: bool,
    yes: bool,
    connection: Connection,
    output: str,
) -> None:
    """Reset the committed offsets of the group NAME.

    Shows a preview and asks for confirmation. The group must have no active members. Without --topic, all partitions
    with a committed offset are reset (with --to-group and --to-file: all partitions of that source). A reset drops the
    offset's metadata; --to-group NAME clears the metadata and keeps the offsets. A streams application or SQL query
    keeps the part that describes its state.

    A share group gets new start offsets, and receives all later records again, even those that it has accepted. Its
    stored retries are kept.
    """
    if sum(option is not None for option in (target, to_group, to_file)) != 1:
        raise click.UsageError("pass one of --to, --to-group and --to-file")
    from ottla.operations import groups, offset_reset

    try:
        goal = offset_reset.ResetTarget.parse(target, to_group, None if to_file is None else to_file.read())
        chosen = offset_reset.parse_chosen(topics)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    kind = run_client(with_admin(connection, lambda admin: groups.type_of(admin, name)))
    if share and kind not in (None, "share"):
        raise click.UsageError(f"--share does not apply: {name} is a {kind} group")
    is_share = share or kind == "share"
    rows = run_client(with_admin(connection, lambda admin: offset_reset.plan(admin, name, goal, chosen, say)))
    show_all(output, rows, SEEKS)
    changed = [row for row in rows if row.change != 0 or to_group == name or is_share]
    if dry_run or not changed:
        say("nothing was changed" + ("" if changed else ": all offsets are already at the target"))
        return
    confirm(f"Reset {count_text(len(changed), 'offset')} of {name}?", (), yes=yes)
    if is_share:
        run_client(with_admin(connection, lambda admin: offset_reset.restart_share_group(admin, name, changed)))
    else:
        run_client(with_admin(connection, lambda admin: offset_reset.carry_out(admin, name, changed)))
    say(f"reset {count_text(len(changed), 'offset')} of {name}")


@command.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True, shell_complete=complete_group)
@yes_option
@connection_options
def delete(names: tuple[str, ...], *, yes: bool, connection: Connection) -> int:
    """Delete groups and their committed offsets, and the stored retries of share groups.

    The groups must have no active members.
    """
    from ottla.cli.errors.messages import say_outcomes
    from ottla.operations.changes.deletions import delete_groups

    preview = []
    if not yes:
        from ottla.cli.output.groups import lag_text

        described = run_client(with_admin(connection, lambda admin: _describe_all(admin, names)))
        preview = [
            f"{group.group}: {group.state}, {count_text(len(group.partitions), 'offset')}, {lag_text(group)}"
            + (f", waiting retries {group.waiting_retries:,}" if group.waiting_retries else "")
            for group in described
        ]
    confirm(f"Delete {', '.join(names)}?", preview, yes=yes)
    return say_outcomes("deleted", run_client(with_admin(connection, lambda admin: delete_groups(admin, names))))


@command.command(name="delete-offsets")
@click.argument("name", shell_complete=complete_group)
@click.option(
    "--topic",
    "topics",
    multiple=True,
    required=True,
    metavar="TOPIC[:PARTITION]",
    help="Topic whose offsets to delete; repeatable.",
)
@yes_option
@connection_options
def delete_offsets(name: str, topics: tuple[str, ...], *, yes: bool, connection: Connection) -> None:
    """Delete committed offsets of the group NAME.

    The group must no longer subscribe to the topics. A share group must have no active members, and loses its state
    for whole topics.
    """
    from ottla.operations import groups, offset_reset
    from ottla.operations.errors import raise_first

    chosen = offset_reset.parse_chosen(topics)
    is_share = run_client(with_admin(connection, lambda admin: groups.type_of(admin, name))) == "share"
    if is_share and any(number is not None for _, number in chosen):
        raise click.UsageError("the offsets of a share group can be deleted only for whole topics")

    async def look(admin: "Admin") -> "dict[TopicPartition, int]":
        committed = await groups.positions(admin, name)
        if not committed:
            await groups.describe_group(admin, name)
        return committed

    committed = run_client(with_admin(connection, look))
    partitions = [partition for partition in sorted(committed) if offset_reset.is_chosen(partition, chosen)]
    if not partitions:
        say("nothing was deleted: the group has no such offsets")
        return
    confirm(
        f"Delete {count_text(len(partitions), 'offset')} of {name}?",
        [f"{partition}: {committed[partition]}" for partition in partitions],
        yes=yes,
    )
    if is_share:
        names = {partition.topic for partition in partitions}
        results = run_client(with_admin(connection, lambda admin: admin.delete_share_group_offsets(name, names)))
    else:
        results = run_client(with_admin(connection, lambda admin: admin.delete_group_offsets(name, partitions)))
    raise_first(results)
    say(f"deleted {count_text(len(partitions), 'offset')} of {name}")


async def watching(connection: Connection, look: "Callable[[Admin], Awaitable[None]]", seconds: float | None) -> None:
    import asyncio

    async with connection.admin() as admin:
        while True:
            if seconds is not None and sys.stdout.isatty():
                put("\x1b[H\x1b[2J")
            await look(admin)
            sys.stdout.flush()
            if seconds is None:
                return
            await asyncio.sleep(seconds)


async def with_admin(connection: Connection, act: "Callable[[Admin], Awaitable[Any]]") -> Any:
    async with connection.admin() as admin:
        return await act(admin)


async def _describe_all(admin: "Admin", names: Sequence[str]) -> list[GroupDescription]:
    from ottla.operations import groups

    return [await groups.describe_group(admin, name) for name in names]


async def _print_troubles(admin: "Admin", group: GroupDescription) -> None:
    from ottla.client._internal import read_held_retries, share_group_snapshot
    from ottla.model import TopicPartition
    from ottla.monitoring.observers.share_groups import describe_troubles

    snapshot = await share_group_snapshot(admin, group.group, len(group.members))
    log_starts = {TopicPartition(row.topic, row.partition): row.start or 0 for row in group.partitions}
    retries = await read_held_retries(admin, snapshot)
    for trouble in describe_troubles(group.group, snapshot, log_starts, retries, round(time.time() * 1000)):
        put(f"warning: {trouble}\n")


async def _print_settings(admin: "Admin", name: str) -> None:
    """Print the settings in which a group differs from the broker's defaults."""
    from ottla.client import KafkaError
    from ottla.operations.configs import describe_config

    try:
        own = [entry for entry in await describe_config(admin, "group", name) if entry.source == "group"]
    except KafkaError as error:
        say(f"the settings of {name} are not shown: {error}")
        return
    if own:
        put("\n")
        print_columns(own, SETTINGS)
