"""`ottla dead-letters`: list, redrive, discard."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final, Literal

import click

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import (
    HELP_NAMES,
    complete_group,
    complete_topic,
    confirm,
    confirm_on_terminal,
    connection_options,
    output_option,
    yes_option,
)
from ottla.cli.output.printing import Column, count_text, moment, print_pairs, printable, put, say, show_all
from ottla.cli.records.schema_values import known_registry, registry_option

if TYPE_CHECKING:
    from ottla.client import Admin, GroupDescription, RedriveResult
    from ottla.formats.display.dead_letters import DeadLetterRow
    from ottla.formats.display.registered import RegisteredValues

CELL_CHARACTERS_MAX: Final = 60
READER_SECONDS: Final = 8.0
"""A worker needs a few seconds to find a new retry topic."""
LETTERS: Final = (
    Column("ID", lambda row: row.id),
    Column("TIME", lambda row: moment(row.timestamp)),
    Column("GROUP", lambda row: row.group, wide=True),
    Column("SOURCE", lambda row: _source(row)),  # noqa: PLW0108 - defined below
    Column("OFFSET", lambda row: row.source_offset),
    Column("ATTEMPTS", lambda row: row.attempts),
    Column("ERROR", lambda row: _abridged(row.error)),
    Column("KEY", lambda row: row.key and _abridged(row.key.text), if_any=True),
    Column("VALUE", lambda row: f"({row.missing})" if row.missing else row.value and _abridged(row.value.text)),
)
FIXES: Final = {
    "RESOURCE_NOT_FOUND": "pass --topic, or run the group's workers with dead_letter_topic.",
    "NON_EMPTY_GROUP": "run the command again when that has ended.",
}
"""The general remedies for these error codes do not apply."""

topic_option: Final = click.option(
    "--topic",
    metavar="TOPIC",
    shell_complete=complete_topic,
    help="The dead-letter topic; by default the group's.",
)
dry_run_option: Final = click.option("--dry-run", is_flag=True, help="Show the changes without applying them.")


def _checked_ids(_context: click.Context, _parameter: click.Parameter, ids: tuple[str, ...]) -> tuple[str, ...] | None:
    from ottla.client._internal import DeadLetterId

    try:
        return tuple(str(DeadLetterId.parse(text)) for text in ids) or None
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


ids_argument: Final = click.argument("ids", metavar="[ID]...", nargs=-1, callback=_checked_ids)


def _list_shape() -> object:
    from ottla.formats.display.dead_letters import DeadLetterRow

    return list[DeadLetterRow]


@click.group(name="dead-letters", context_settings=HELP_NAMES)
def command() -> None:
    """List, redrive and discard the jobs that a share group has given up.

    The consumer group GROUP.dead-letters remembers which dead letters are redriven or discarded. They stay in their
    topic.
    """


@command.command(name="list")
@click.argument("group", required=False, shell_complete=complete_group)
@topic_option
@click.option("-n", "--limit", type=click.IntRange(1), default=100, show_default=True, help="Only the oldest N.")
@click.option("--full", is_flag=True, help="Print each one in full, with its headers and its traceback.")
@registry_option
@connection_options
@output_option(_list_shape)
def list_letters(
    group: str | None,
    *,
    topic: str | None,
    limit: int,
    full: bool,
    registry: str | None,
    connection: Connection,
    output: str,
) -> None:
    """List the waiting dead letters of GROUP, the oldest first.

    With only --topic, it lists all records of that topic. That also works for the dead-letter topics of connectors and
    streams applications.
    """
    if group is None and topic is None:
        raise click.UsageError("pass GROUP, --topic, or both")

    async def read() -> "list[DeadLetterRow]":
        from ottla.formats.display.dead_letters import dead_letter_rows
        from ottla.formats.display.records import UNLIMITED

        async with _admin(connection) as admin:
            letters = await admin.list_dead_letters(group, topic=topic, limit=limit + 1)
        if len(letters) > limit:
            say(f"only the oldest {limit:,} are shown; pass --limit for more")
        return await dead_letter_rows(letters[:limit], _registered_values(registry, connection), UNLIMITED)

    rows = run_client(read())
    if full and output in ("table", "wide"):
        _print_in_full(rows)
    else:
        show_all(output, rows, LETTERS)


@command.command()
@click.argument("group", shell_complete=complete_group)
@ids_argument
@topic_option
@click.option(
    "--to",
    type=click.Choice(["auto", "source", "retry"]),
    default="auto",
    show_default=True,
    help="source: the job's own topic, from which every group gets it; refused if it has a key index. retry: this "
    "group's retry topic, which only ShareConsumer.run and `ottla work` read. auto: retry if the topic has other "
    "groups, a key index or compaction, and otherwise source.",
)
@dry_run_option
@yes_option
@connection_options
def redrive(
    group: str,
    ids: tuple[str, ...] | None,
    *,
    topic: str | None,
    to: Literal["auto", "source", "retry"],
    dry_run: bool,
    yes: bool,
    connection: Connection,
) -> int:
    """Send the jobs of all waiting dead letters of GROUP again, or of those with these IDs.

    A job starts with fresh attempts. If it fails again, it gets a new dead letter, which waits for the next redrive.
    An interrupted redrive continues when it is run again. The exit code is 1 if a dead letter could not be redriven.
    """

    def run(*, before: Sequence[str] | None, dry_run: bool) -> "RedriveResult":
        return _with_admin(
            connection,
            lambda admin: admin.redrive_dead_letters(group, ids, topic=topic, to=to, before=before, dry_run=dry_run),
        )

    result = run(before=None, dry_run=True)
    if dry_run:
        return _report("would redrive", result)
    if result.count:
        confirm_on_terminal(f"Redrive {_summary(result)}?", yes=yes)
    result = run(before=result.ends, dry_run=False)
    code = _report("redrove", result)
    for name in run_client(_unread_retry_topics(connection, group, result)):
        say(
            f"warning: the group {group} has members, but none reads {name}. The jobs wait there until it has a worker "
            "that uses ShareConsumer.run or `ottla work`."
        )
    return code


@command.command()
@click.argument("group", shell_complete=complete_group)
@ids_argument
@topic_option
@dry_run_option
@yes_option
@connection_options
def discard(
    group: str, ids: tuple[str, ...] | None, *, topic: str | None, dry_run: bool, yes: bool, connection: Connection
) -> int:
    """Discard all waiting dead letters of GROUP, or those with these IDs. They are no longer listed or redriven."""

    def run(*, before: Sequence[str] | None, dry_run: bool) -> "RedriveResult":
        return _with_admin(
            connection,
            lambda admin: admin.discard_dead_letters(group, ids, topic=topic, before=before, dry_run=dry_run),
        )

    result = run(before=None, dry_run=True)
    if dry_run:
        return _report("would discard", result)
    if result.count:
        confirm(f"Discard {_summary(result)} of {group}?", (), yes=yes)
    return _report("discarded", run(before=result.ends, dry_run=False))


@asynccontextmanager
async def _admin(connection: Connection) -> "AsyncIterator[Admin]":
    from ottla.client import KafkaError
    from ottla.operations.errors import OperationError

    try:
        async with connection.admin() as admin:
            yield admin
    except KafkaError as error:
        if error.code.name not in FIXES:
            raise
        raise OperationError(str(error.message), fix=FIXES[error.code.name]) from None


def _with_admin(connection: Connection, act: "Callable[[Admin], Awaitable[RedriveResult]]") -> "RedriveResult":
    async def run() -> "RedriveResult":
        async with _admin(connection) as admin:
            return await act(admin)

    return run_client(run())


async def _unread_retry_topics(connection: Connection, group: str, result: "RedriveResult") -> list[str]:
    """Return the retry topics of a redrive that no member reads, if the group has members and the user may see that."""
    import asyncio

    from ottla.client import KafkaError
    from ottla.model.delays import delay_topic, is_retry_topic

    unread = sorted(filter(is_retry_topic, result.sent))
    if not unread:
        return []

    def is_empty(described: "GroupDescription | KafkaError") -> bool:
        if isinstance(described, KafkaError):
            return described.code.name == "GROUP_ID_NOT_FOUND"
        return not described.members

    loop = asyncio.get_running_loop()
    deadline = loop.time() + READER_SECONDS
    async with connection.admin() as admin:
        while True:
            # The readers of a retry topic are the members of its delay topic's group.
            groups = await admin.describe_groups([group, *map(delay_topic, unread)])
            if isinstance(groups[group], KafkaError) or is_empty(groups[group]):
                return []
            unread = [name for name in unread if is_empty(groups[delay_topic(name)])]
            if not unread or loop.time() >= deadline:
                return unread
            await asyncio.sleep(0.25)


def _report(verb: str, result: "RedriveResult") -> int:
    put(f"{verb} {_summary(result)}\n")
    for letter_id, reason in result.skipped.items():
        say(printable(f"skipped {letter_id}: {reason}"))
    if result.skipped_count > len(result.skipped):
        say(f"skipped {result.skipped_count - len(result.skipped):,} more")
    return 1 if result.skipped_count else 0


def _summary(result: "RedriveResult") -> str:
    total = count_text(result.count, "dead letter")
    if len(result.sent) == 1:
        return f"{total} to {next(iter(result.sent))}"
    parts = ", ".join(f"{count:,} to {topic}" for topic, count in sorted(result.sent.items()))
    return f"{total} ({parts})" if parts else total


def _registered_values(named: str | None, connection: Connection) -> "RegisteredValues | None":
    from ottla.cli.records.display import registered_values

    url = known_registry(named, connection.config)
    if url is None:
        return None
    config = connection.config if named else {"max.retries": "0", **connection.config}
    return registered_values(url, config, is_required=named is not None)


def _print_in_full(rows: "Sequence[DeadLetterRow]") -> None:
    for index, row in enumerate(rows):
        if index:
            put("\n")
        pairs: list[tuple[str, object]] = [
            ("id", row.id),
            ("time", moment(row.timestamp)),
            ("group", row.group),
            ("source", _source(row)),
            ("offset", row.source_offset),
            ("attempts", row.attempts),
            ("error", row.error),
        ]
        if row.missing is not None:
            pairs.append(("job", row.missing))
        else:
            pairs += [("key", row.key and row.key.text), ("value", row.value and row.value.text)]
            pairs += [("header", f"{name}={'' if value is None else value.text}") for name, value in row.headers]
        print_pairs(pairs)
        for line in (row.traceback or "").splitlines():
            put(f"    {printable(line)}\n")


def _source(row: "DeadLetterRow") -> str | None:
    if row.source_topic is None or row.source_partition is None:
        return row.source_topic
    return f"{row.source_topic}-{row.source_partition}"


def _abridged(text: str | None) -> str | None:
    return text if text is None or len(text) <= CELL_CHARACTERS_MAX else f"{text[: CELL_CHARACTERS_MAX - 3]}..."
