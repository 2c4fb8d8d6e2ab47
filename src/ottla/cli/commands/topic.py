"""`ottla topic`: create, list, describe, alter, add-partitions, trim, erase, erasures, restore, deliver, delete."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from ottla.cli.connection import Connection, key_values, run_client
from ottla.cli.options import (
    DECODINGS,
    HELP_NAMES,
    Failure,
    Number,
    complete_topic,
    confirm,
    connection_options,
    output_option,
    setting_values,
    yes_option,
)
from ottla.cli.output.printing import (
    RED,
    YELLOW,
    Column,
    count_text,
    moment,
    print_columns,
    print_data,
    print_table,
    put,
    say,
    show_all,
    size_text,
    style,
)
from ottla.cli.output.rows import ConfigRow, CreatedRow, ErasureRow, PartitionRow, TopicDescription, TopicRow, TrimRow
from ottla.cli.records.schema_values import registry_option
from ottla.operations.rows import TierRow

if TYPE_CHECKING:
    from ottla.client import ConfigValue, KafkaError, PartitionMetadata, TopicMetadata
    from ottla.formats.display.decodings import Decoding
    from ottla.operations.changes.losses import Loss


TOPICS = (
    Column("NAME", lambda row: row.name),
    Column("PARTITIONS", lambda row: row.partitions),
    Column("REPLICAS", lambda row: row.replication_factor),
    Column("UNDER-REPLICATED", lambda row: row.under_replicated, if_any=True),
    Column("INTERNAL", lambda row: row.internal, wide=True),
    Column("ID", lambda row: row.topic_id, wide=True),
)
PARTITIONS = (
    Column("PARTITION", lambda row: row.partition),
    Column("LEADER", lambda row: None if row.leader < 0 else row.leader),
    Column("REPLICAS", lambda row: row.replicas),
    Column("ISR", lambda row: row.isr),
    Column("START", lambda row: row.start_offset),
    Column("END", lambda row: row.end_offset),
    Column("EPOCH", lambda row: row.leader_epoch, wide=True),
    Column("OFFLINE", lambda row: row.offline, if_any=True),
)
TIERS = (
    Column("PARTITION", lambda row: row.partition),
    Column("TIER", lambda row: row.tier),
    Column("START", lambda row: row.start_offset),
    Column("END", lambda row: row.end_offset),
    Column("SIZE", lambda row: size_text(row.size)),
)
TRIMS = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("START-BEFORE", lambda row: row.start_before),
    Column("START", lambda row: row.start_offset),
    Column("OFFSETS", lambda row: row.records),
)
ERASURES = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("BROKER", lambda row: row.broker),
    Column("REMAINING", lambda row: row.remaining),
    Column("DEADLINE", lambda row: moment(row.deadline_ms)),
    Column("OVERDUE", lambda row: row.overdue_ms > 0, if_any=True),
    Column("REASON", lambda row: row.reason),
)


@click.group(name="topic", context_settings=HELP_NAMES)
def command() -> None:
    """Create, list, describe, alter, trim, restore and delete topics, and erase keys."""


@command.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@click.option(
    "-p", "--partitions", type=Number(1), help="Number of partitions.  [default: the broker's num.partitions]"
)
@click.option("-r", "--replicas", type=Number(1), help="Replication factor.  [default: the broker's]")
@click.option(
    "-c",
    "--config",
    metavar="K=V",
    multiple=True,
    callback=setting_values,
    help="Topic setting, such as retention.ms=7d; repeatable.",
)
@click.option("--if-not-exists", is_flag=True, help="Do nothing if the topic exists.")
@click.option("--dry-run", is_flag=True, help="Validate only.")
@connection_options
@output_option(CreatedRow | list[CreatedRow])
def create(
    names: Sequence[str],
    partitions: int | None,
    replicas: int | None,
    config: dict[str, str],
    *,
    if_not_exists: bool,
    dry_run: bool,
    connection: Connection,
    output: str,
) -> int:
    """Create topics."""
    from ottla.cli.errors.messages import say_outcomes
    from ottla.client import ErrorCode, KafkaError

    options: dict[str, Any] = {"partitions": partitions or -1, "replication_factor": replicas or -1, "config": config}
    outcomes = run_client(_create(connection, names, {**options, "validate_only": dry_run}))
    rows = [outcome for outcome in outcomes.values() if isinstance(outcome, CreatedRow)]
    refused = {name: outcome for name, outcome in outcomes.items() if isinstance(outcome, KafkaError)}
    for name, error in list(refused.items()):
        if if_not_exists and error.code is ErrorCode.TOPIC_ALREADY_EXISTS:
            say(f"{name} already exists")
            del refused[name]
    if output not in ("table", "wide"):
        if rows or len(names) > 1:
            print_data(output, _builtins(rows[0] if len(names) == 1 else rows))
    else:
        done = "would be created" if dry_run else "created"
        for row in rows:
            sizes = f"{count_text(row.partitions, 'partition')}, {count_text(row.replication_factor, 'replica')}"
            say(f"{done} {row.name}: {sizes}")
    return say_outcomes("created", refused)


@command.command(name="list")
@click.argument("patterns", metavar="[PATTERN]...", nargs=-1)
@click.option("--internal", is_flag=True, help="Include internal topics.")
@connection_options
@output_option(list[TopicRow])
def list_topics(patterns: tuple[str, ...], *, internal: bool, connection: Connection, output: str) -> None:
    """List topics. PATTERN filters them by name (wildcards * and ?)."""
    from fnmatch import fnmatchcase

    topics = run_client(_list(connection, internal=internal))
    chosen = [
        topic for topic in topics if not patterns or any(fnmatchcase(topic.name, pattern) for pattern in patterns)
    ]
    show_all(output, [_row(topic) for topic in chosen], TOPICS)


@command.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True, shell_complete=complete_topic)
@click.option("-a", "--all", "all_configs", is_flag=True, help="Include settings with default values.")
@connection_options
@output_option(list[TopicDescription])
def describe(names: tuple[str, ...], *, all_configs: bool, connection: Connection, output: str) -> None:
    """Show partitions, leaders, offsets and settings; for a tiered topic also offsets and bytes per tier."""
    shown = [
        _description(*description, all_configs=all_configs) for description in run_client(_describe(connection, names))
    ]
    if output not in ("table", "wide"):
        print_data(output, _builtins(shown))
        return
    for index, details in enumerate(shown):
        if index:
            put("\n")
        _print_description(details, wide=output == "wide")


@command.command()
@click.argument("name", shell_complete=complete_topic)
@click.option(
    "-c", "--config", metavar="K=V", multiple=True, callback=setting_values, help="Set a topic setting; repeatable."
)
@click.option(
    "-d", "--delete", "deleted", metavar="K", multiple=True, help="Reset a setting to its default; repeatable."
)
@click.option("--dry-run", is_flag=True, help="Validate, and show which records would be lost.")
@yes_option
@connection_options
def alter(
    name: str, config: dict[str, str], deleted: tuple[str, ...], *, dry_run: bool, yes: bool, connection: Connection
) -> None:
    """Change the configuration of the topic NAME.

    Durations and sizes may have a unit: 7d, 1GiB. If the change can delete records, the command warns, and on a
    terminal it asks for confirmation.
    """
    from ottla.cli.commands.config import alter_and_show

    changes: dict[str, str | None] = {**config, **dict.fromkeys(deleted)}
    if not changes:
        raise click.UsageError("nothing to change: pass -c KEY=VALUE or -d KEY")
    alter_and_show(connection, ("topic", name), changes, dry_run=dry_run, yes=yes)


@command.command(name="add-partitions")
@click.argument("name", shell_complete=complete_topic)
@click.option("-n", "--num", type=Number(1), help="Number of partitions to add.")
@click.option("--to", "total", type=Number(1), help="New total number of partitions.")
@click.option("--dry-run", is_flag=True, help="Validate only.")
@yes_option
@connection_options
def add_partitions(
    name: str, num: int | None, total: int | None, *, dry_run: bool, yes: bool, connection: Connection
) -> None:
    """Add partitions to the topic NAME. This cannot be undone, and changes which partition a key maps to.

    If the topic has records, the command warns, and on a terminal it asks for confirmation.
    """
    from ottla.cli.commands.config import confirm_losses

    if (num is None) == (total is None):
        raise click.UsageError("pass either --num or --to")
    before, after, losses = run_client(_partitions_plan(connection, name, num, total))
    confirm_losses("Add the partitions?", losses, yes=yes or dry_run)
    if not dry_run:
        run_client(_add_partitions(connection, name, after))
    say(f"{name}: {before} -> {count_text(after, 'partition')}{' (dry run)' if dry_run else ''}")


@command.command()
@click.argument("name", shell_complete=complete_topic)
@click.option("-o", "--offset", required=True, metavar="N|-N|+N|@TIME|end", help="The new log start offset.")
@click.option("-p", "--partition", "partitions", type=Number(0), multiple=True, help="Only this partition; repeatable.")
@yes_option
@click.option("--dry-run", is_flag=True, help="Show what would be deleted without deleting it.")
@connection_options
def trim(
    name: str, offset: str, partitions: tuple[int, ...], *, yes: bool, dry_run: bool, connection: Connection
) -> None:
    """Delete the records of NAME before an offset. Shows a preview and asks for confirmation.

    -N and +N count offsets. Transaction markers take offsets too, so -N can keep fewer than N records.
    """
    from ottla.operations.positions import parse_position

    try:
        position = parse_position(offset)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="-o") from None
    rows = run_client(_trim_plan(connection, name, position, partitions))
    print_columns(rows, TRIMS)
    if dry_run or not any(row.records for row in rows):
        say("nothing was deleted")
        return
    confirm(f"Delete the records of {count_text(sum(row.records for row in rows), 'offset')}?", (), yes=yes)
    run_client(_trim(connection, rows))
    say(f"trimmed {name}")


@command.command()
@click.argument("name", shell_complete=complete_topic)
@click.option("--key", required=True, help="The key as `ottla consume --key` takes it, without wildcards.")
@click.option("--key-as", type=click.Choice(DECODINGS), help="How the key is decoded, as for `ottla consume`.")
@registry_option
@click.option("--wait", is_flag=True, help="Wait until every replica has removed the records from its files.")
@yes_option
@connection_options
def erase(
    name: str,
    key: str,
    key_as: "Decoding | None",
    registry: str | None,
    *,
    wait: bool,
    yes: bool,
    connection: Connection,
) -> None:
    """Erase all records of one key in NAME, and its snapshot, permanently. Asks for confirmation.

    The topic needs ottla.key.index=true, and you need Delete on it. Reads by key omit the records at once. A tombstone
    with the key stays for consumers, and is removed within ottla.erasure.deadline.ms. Backups, mirrors and derived
    topics keep their copies; the command names the derived topics and the groups that have read NAME.
    """
    from ottla.cli.calls import erasure
    from ottla.cli.calls.erasure_copies import copy_warnings
    from ottla.cli.records.display import DisplayOptions, Readable
    from ottla.cli.records.filters import literal_of

    printed = literal_of(key)
    if printed is None:
        raise click.BadParameter(
            "it has wildcards; write *, ?, [ and a leading ~ as [*], [?], [[] and [~]", param_hint="--key"
        )
    readable = Readable(DisplayOptions(key_as=key_as, registry=registry), connection.config, "%k")
    keys = run_client(erasure.stored_keys(connection, name, printed, readable))
    confirm(f"Erase all records of the key {key} in {name} permanently?", (), yes=yes)
    requested = run_client(erasure.erase(connection, name, keys))
    topics = list(dict.fromkeys(each.topic for each in requested))
    deadline = moment(max(each.deadline_ms for each in requested))
    say(f"erased the key in {' and '.join(topics)}; no file will have it after {deadline}")
    for warning in run_client(copy_warnings(connection, name)):
        say(warning)
    if wait:
        run_client(erasure.wait(connection, topics, for_tombstones=False))
        say("every replica has removed the records")


@command.command()
@click.argument("name", required=False, shell_complete=complete_topic)
@click.option("--wait", is_flag=True, help="Wait until there is none, which includes the removal of the tombstones.")
@connection_options
@output_option(list[ErasureRow])
def erasures(name: str | None, *, wait: bool, connection: Connection, output: str) -> None:
    """List the replicas that have not finished erasing keys, of all topics or of NAME."""
    from msgspec import convert

    from ottla.cli.calls import erasure

    topics = run_client(erasure.with_snapshots(connection, name))
    if wait:
        run_client(erasure.wait(connection, topics, for_tombstones=True))
    statuses = [] if wait else run_client(erasure.describe(connection, topics))
    if statuses or output not in ("table", "wide"):
        show_all(output, convert(statuses, list[ErasureRow], from_attributes=True), ERASURES)
    else:
        say("no erasure is unfinished")


@command.command()
@click.argument("name")
@click.option("--as", "new_name", metavar="NAME", help="Name of the restored topic.  [default: NAME]")
@click.option("--id", "topic_id", metavar="ID", help="The topic's former id, if several topics had its name.")
@click.option("--history", metavar="ID", help="The history to restore, if the bucket was taken over.")
@click.option("-r", "--replicas", type=Number(1), help="Replication factor.  [default: the broker's]")
@click.option(
    "-c", "--config", metavar="K=V", multiple=True, callback=setting_values, help="Change a stored setting; repeatable."
)
@click.option(
    "--endpoint", metavar="URL", help="The object store's address from this machine.  [default: the broker's]"
)
@click.option(
    "--store-option",
    "options",
    metavar="K=V",
    multiple=True,
    callback=key_values,
    help="Like the broker's rsm.config.K; repeatable.",
)
@click.option("--verify", is_flag=True, help="Download the objects and verify their checksums first.")
@click.option("--skip-damaged", is_flag=True, help="Leave out segments with a missing or corrupt object.")
@click.option("--before", metavar="OFFSET", type=Number(1), help="Only the segments that begin below this offset.")
@click.option("--ignore-log-start", is_flag=True, help="Also the segments below the stored log start offset.")
@click.option("--partial-transactions", is_flag=True, help="Also the records of transactions that may be incomplete.")
@click.option("--without-schemas", is_flag=True, help="Leave the schema registry as it is.")
@click.option("--dry-run", is_flag=True, help="Show what the bucket has without restoring it.")
@connection_options
def restore(*, connection: Connection, **arguments: Any) -> None:
    """Rebuild the tiered topic NAME from the cluster's bucket, with its offsets, settings and schemas.

    The objects are copied within the bucket, for which this command needs credentials of its own. Records that were
    never uploaded are not restored. If the command is interrupted, run it again.
    """
    from ottla.cli.tiering.restore_command import RestoreRequest, restore_topic

    run_client(restore_topic(connection, RestoreRequest(**arguments)))


@command.command()
@click.argument("names", metavar="NAME...", nargs=-1, required=True, shell_complete=complete_topic)
@connection_options
def deliver(names: Sequence[str], *, connection: Connection) -> None:
    """Append delayed records to their topics when they are due, until Ctrl-C.

    Ottla's workers do this themselves. Keep the command running for a topic that has only other consumers. Several
    copies share the work.
    """
    from ottla.model.delays import queue_of

    for name in names:
        if (queue := queue_of(name)) is not None:
            raise Failure(
                f"{name} holds delayed jobs or retries of {queue}",
                f"pass {queue}. Only a worker of its own group, such as `ottla work`, delivers a retry.",
            )
    run_client(_deliver(connection, names))


@command.command()
@click.argument("names", metavar="NAME|PATTERN...", nargs=-1, required=True, shell_complete=complete_topic)
@yes_option
@connection_options
def delete(names: Sequence[str], *, yes: bool, connection: Connection) -> int:
    """Delete topics and all their records, also the delayed ones, the stored retries and an event store's snapshots.

    Shows a preview and asks for confirmation. A PATTERN (wildcards * and ?) skips the state topics of the schema
    registry, Connect, SQL and tiered storage.
    """
    from ottla.cli.errors.messages import say_outcomes

    if any(map(_is_pattern, names)):
        names = run_client(_matching(connection, names))
        if not names:
            raise Failure(
                "nothing was deleted: only state topics of services match", "pass a topic's exact name to delete it."
            )
    preview = []
    if not yes:
        for topic, offsets, *_ in run_client(_describe(connection, names)):
            held = sum(end - start for start, end in offsets.values())
            preview.append(
                f"{topic.name}: {count_text(len(topic.partitions), 'partition')}, {count_text(held, 'offset')}"
            )
        preview += run_client(_backlogs(connection, names))
    confirm(f"Delete {', '.join(names)} with all records?", preview, yes=yes)
    return say_outcomes("deleted", run_client(_delete(connection, names)))


async def _create(
    connection: Connection, names: Sequence[str], options: dict[str, Any]
) -> "dict[str, CreatedRow | KafkaError]":
    from ottla.client import KafkaError
    from ottla.operations.tiered_topics import local_retention_hint

    outcomes: dict[str, CreatedRow | KafkaError] = {}
    async with connection.admin() as admin:
        for name in names:
            try:
                topic = await admin.create_topic(name, **options)
            except KafkaError as error:
                outcomes[name] = error
                continue
            if hint := local_retention_hint(name, options["config"]):
                say(hint)
            outcomes[name] = CreatedRow(
                name=topic.name,
                topic_id=str(topic.topic_id),
                partitions=topic.partitions,
                replication_factor=topic.replication_factor,
            )
    return outcomes


def _is_pattern(name: str) -> bool:
    return "*" in name or "?" in name


async def _matching(connection: Connection, names: Sequence[str]) -> list[str]:
    """Return the names, with patterns replaced by the matching topics. Internal topics never match, and the state
    topics of services are skipped with a message."""
    from fnmatch import filter as matching

    from ottla.model.internal_topics import REMOTE_LOG_METADATA
    from ottla.services.state_topics import is_state_topic

    known = [topic.name for topic in await _list(connection, internal=False)]
    names_found: dict[str, None] = {}
    for name in names:
        matches = matching(known, name) if _is_pattern(name) else [name]
        if not matches:
            raise Failure(f"no topic matches {name!r}", "`ottla topic list` lists the topics that you may describe.")
        names_found |= dict.fromkeys(matches)
    skipped = [
        name for name in names_found if (is_state_topic(name) or name == REMOTE_LOG_METADATA) and name not in names
    ]
    if skipped:
        say(f"skipped {', '.join(skipped)}: a service's state topic is deleted only by its exact name")
    return [name for name in names_found if name not in skipped]


async def _list(connection: Connection, *, internal: bool) -> "list[TopicMetadata]":
    async with connection.admin() as admin:
        return await admin.list_topics(internal=internal)


async def _describe(
    connection: Connection, names: Sequence[str]
) -> "list[tuple[TopicMetadata, dict[int, tuple[int, int]], list[ConfigValue], list[TierRow]]]":
    from ottla.client import ErrorCode, KafkaError
    from ottla.operations.tiering import tier_rows

    async with connection.admin() as admin:
        described = []
        for topic in await admin.describe_topics(names):
            # A partition without a leader cannot report its offsets, but the command still shows everything else.
            led = {number: metadata for number, metadata in topic.partitions.items() if metadata.leader >= 0}
            offsets = await admin.offsets(_with(topic, led))
            try:
                configs = await admin.describe_config(topic.name)
            except KafkaError as error:
                if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    raise
                say(f"warning: the settings of {topic.name} are not shown: they need DescribeConfigs on the topic")
                configs = []
            is_tiered = any((entry.name, entry.value) == ("remote.storage.enable", "true") for entry in configs)
            described.append((topic, offsets, configs, await tier_rows(admin, topic) if is_tiered else []))
        return described


def _with(topic: "TopicMetadata", partitions: "Mapping[int, PartitionMetadata]") -> "TopicMetadata":
    from msgspec.structs import replace

    return replace(topic, partitions=partitions)


async def _backlogs(connection: Connection, names: Sequence[str]) -> list[str]:
    from ottla.operations.changes.backlogs import backlog_warnings
    from ottla.operations.changes.deletions import companion_topics

    async with connection.admin() as admin:
        warnings = [f"{topic}: {warning}" for topic, warning in await backlog_warnings(admin, names)]
        return warnings + [f"{name} is deleted too." for name in await companion_topics(admin, names)]


async def _delete(connection: Connection, names: Sequence[str]) -> "dict[str, KafkaError | None]":
    from ottla.operations.changes.deletions import delete_topics
    from ottla.operations.tiered_topics import protect_metadata_topic

    async with connection.admin() as admin:
        await protect_metadata_topic(admin, names, "delete")
        return await delete_topics(admin, names)


async def _deliver(connection: Connection, names: Sequence[str]) -> None:
    import asyncio
    import signal
    from contextlib import suppress

    from ottla.client._internal import keep_delivering

    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, task.cancel)
    with suppress(asyncio.CancelledError):
        async with connection.admin() as admin:
            await admin.describe_topics(names)
            await keep_delivering(admin, names, lambda: say(f"delivering the delayed records of {', '.join(names)}"))


async def _partitions_plan(
    connection: Connection, name: str, more: int | None, total: int | None
) -> "tuple[int, int, list[Loss]]":
    """Return the number of partitions before and after, and the losses."""
    from ottla.operations.changes.partitions import preview_new_partitions

    async with connection.admin() as admin:
        (topic,) = await admin.describe_topics([name])
        before = len(topic.partitions)
        after = before + more if more is not None else total or before
        return before, after, await preview_new_partitions(admin, topic, after)


async def _add_partitions(connection: Connection, name: str, total: int) -> None:
    from ottla.operations.errors import raise_first

    async with connection.admin() as admin:
        raise_first(await admin.create_partitions({name: total}))


async def _trim_plan(connection: Connection, name: str, position: Any, partitions: Sequence[int]) -> list[TrimRow]:
    from ottla.model import TopicPartition
    from ottla.operations import groups
    from ottla.operations.changes.partitions import refuse_compacted
    from ottla.operations.positions import resolve
    from ottla.operations.tiered_topics import protect_metadata_topic

    async with connection.admin() as admin:
        await protect_metadata_topic(admin, [name], "trim")
        (topic,) = await admin.describe_topics([name])
        await refuse_compacted(admin, name)
        missing = set(partitions) - topic.partitions.keys()
        if missing:
            raise click.BadParameter(f"the topic has no partition {min(missing)}", param_hint="-p")
        topic_partitions = [TopicPartition(name, number) for number in partitions or topic.partitions]
        starts, ends = await groups.bounds(admin, topic_partitions)
        offsets = await resolve(admin, position, topic_partitions, starts, ends)
    return [
        TrimRow(
            topic=name,
            partition=topic_partition.partition,
            start_before=starts[topic_partition],
            start_offset=offsets[topic_partition],
            records=offsets[topic_partition] - starts[topic_partition],
        )
        for topic_partition in topic_partitions
    ]


async def _trim(connection: Connection, rows: Sequence[TrimRow]) -> None:
    from ottla.model import TopicPartition
    from ottla.operations.changes.partitions import trim_partitions

    before = {TopicPartition(row.topic, row.partition): row.start_offset for row in rows if row.records}
    async with connection.admin() as admin:
        await trim_partitions(admin, before)


def _row(topic: "TopicMetadata") -> TopicRow:
    return TopicRow(
        name=topic.name,
        topic_id=str(topic.topic_id),
        internal=topic.internal,
        partitions=len(topic.partitions),
        replication_factor=_replicas(topic),
        under_replicated=_under_replicated(topic),
    )


def _replicas(topic: "TopicMetadata") -> int:
    return max((len(partition.replicas) for partition in topic.partitions.values()), default=0)


def _under_replicated(topic: "TopicMetadata") -> int:
    return sum(len(partition.isr) < len(partition.replicas) for partition in topic.partitions.values())


def _description(
    topic: "TopicMetadata",
    offsets: "Mapping[int, tuple[int, int]]",
    configs: "Sequence[ConfigValue]",
    tiers: list[TierRow],
    *,
    all_configs: bool,
) -> TopicDescription:
    partitions = [
        PartitionRow(
            partition=partition.partition,
            leader=partition.leader,
            leader_epoch=partition.leader_epoch,
            replicas=list(partition.replicas),
            isr=list(partition.isr),
            offline=list(partition.offline),
            start_offset=offsets[partition.partition][0] if partition.partition in offsets else None,
            end_offset=offsets[partition.partition][1] if partition.partition in offsets else None,
        )
        for partition in topic.partitions.values()
    ]
    return TopicDescription(
        name=topic.name,
        topic_id=str(topic.topic_id),
        internal=topic.internal,
        partitions=partitions,
        replication_factor=_replicas(topic),
        under_replicated=_under_replicated(topic),
        config=[
            ConfigRow(name=entry.name, value="(hidden)" if entry.sensitive else entry.value, default=entry.is_default)
            for entry in configs
            if all_configs or _is_changed(entry)
        ],
        tiers=tiers,
    )


def _is_changed(config: "ConfigValue") -> bool:
    """Return True if the topic sets the value, or if the brokers have another one than Kafka's default.

    The value of min.insync.replicas is compared too, because Kafka itself sets it to its default for all brokers.
    """
    if config.is_default or config.source_name == "topic":
        return not config.is_default
    return all(config.value != synonym.value for synonym in config.synonyms if synonym.source == "default")


def _print_description(topic: TopicDescription, *, wide: bool) -> None:
    from ottla.operations.changes.units import with_readable
    from ottla.operations.tiered_topics import RESUME_RESTORE, is_being_restored

    put(f"{topic.name}  id {topic.topic_id}\n")
    if is_being_restored({entry.name: entry.value for entry in topic.config}):
        put(style(f"the topic refuses records until its restore has finished: {RESUME_RESTORE}", YELLOW) + "\n")
    leaderless = sum(partition.leader < 0 for partition in topic.partitions)
    if leaderless:
        put(style(f"partitions without a leader: {leaderless}", RED) + "\n")
    elif topic.under_replicated:
        put(style(f"under-replicated partitions: {topic.under_replicated}", YELLOW) + "\n")
    print_columns(topic.partitions, PARTITIONS, wide=wide)
    if topic.tiers:
        print_columns(topic.tiers, TIERS)
    if topic.config:
        print_table(
            ("CONFIG", "VALUE"), [(entry.name, with_readable(entry.name, entry.value)) for entry in topic.config]
        )


def _builtins(value: Any) -> Any:
    import msgspec

    return msgspec.to_builtins(value)
