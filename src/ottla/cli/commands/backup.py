"""`ottla backup`: create, list, verify, prune, change-key, forget, restore."""

import functools
import time
from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

import click
from msgspec import Struct, to_builtins

from ottla.backup.restore.report import Report
from ottla.backup.rows import PointRow, TopicsReport, Verdict, point_rows
from ottla.cli.connection import Connection, key_values, run_client
from ottla.cli.options import (
    HELP_NAMES,
    Failure,
    Number,
    byte_rate,
    confirm,
    connection_options,
    duration_ms,
    output_option,
    parse_moment,
    setting_values,
    yes_option,
)
from ottla.cli.output.printing import Column, count_text, moment, print_data, put, say, show_all, size_text

if TYPE_CHECKING:
    from ottla.backup.keep_rules import KeepRules
    from ottla.backup.layout import TopicSelection
    from ottla.backup.store import BackupStore

FOLLOW_INTERVAL_MS: Final = 60_000
POINTS: Final = (
    Column("RESTORE-POINT", lambda row: moment(row.moment_ms)),
    Column("TOPICS", lambda row: row.topics),
    Column("PARTITIONS", lambda row: row.partitions),
    Column("OFFSETS", lambda row: row.offsets),
    Column("NEW", lambda row: size_text(row.new_bytes)),
    Column("OMISSIONS", lambda row: len(row.omissions), if_any=True),
    Column("OFFLINE", lambda row: len(row.offline_partitions), if_any=True),
    Column("CLUSTER", lambda row: row.cluster_id, wide=True),
)


class Location(Struct, frozen=True, kw_only=True):
    """Where a backup is, as the command line gives it."""

    url: str
    endpoint: str
    options: dict[str, str]
    key_file: str | None = None
    key_config: str | None = None

    def open(self) -> "closing[BackupStore]":
        """Return the store, for a ``with`` statement. Raises ``click.UsageError``."""
        from ottla.backup.store import open_store

        key = _key("--key", self.key_file, self.key_config)
        try:
            return closing(open_store(self.url, self.endpoint, self.options, key=key))
        except ValueError as error:
            raise click.UsageError(str(error)) from None


def _key(option: str, file: str | None, config: str | None) -> bytes | None:
    """Return the key of the options that begin with ``option``. Raises ``click.UsageError``."""
    from ottla.backup.user_key import key_from_config, key_from_file

    if file is not None and config is not None:
        raise click.UsageError(f"give only one of {option}-file and {option}-config")
    try:
        if file is not None:
            return key_from_file(file)
        return None if config is None else key_from_config(config)
    except ValueError as error:
        raise click.UsageError(f"{option}-{'config' if file is None else 'file'}: {error}") from None


def store_options[CommandT: Callable[..., Any]](function: CommandT) -> CommandT:
    """``URL``, and the options for its store and its key: the parameter ``location`` of the command."""

    @click.argument("url")
    @click.option("--endpoint", metavar="URL", help="The object store's address, if it is not the provider's own.")
    @click.option(
        "--store-option",
        "options",
        metavar="K=V",
        multiple=True,
        callback=key_values,
        help="Credentials, region or encryption, like the broker's rsm.config.K; repeatable.",
    )
    @click.option("--key-file", metavar="FILE", help="The key of an encrypted backup. With it, a new one is encrypted.")
    @click.option(
        "--key-config",
        metavar="FILE",
        help="Instead of --key-file: a properties file whose encryption.key refers to one of its config.providers.",
    )
    @functools.wraps(function)
    def located(
        *,
        url: str,
        endpoint: str | None,
        options: dict[str, str],
        key_file: str | None,
        key_config: str | None,
        **others: Any,
    ) -> Any:
        location = Location(url=url, endpoint=endpoint or "", options=options, key_file=key_file, key_config=key_config)
        return function(location=location, **others)

    return located  # type: ignore[return-value]


def keep_options[CommandT: Callable[..., Any]](function: CommandT) -> CommandT:
    """The rules for the restore points that stay: the parameter ``keep`` of the command."""

    @click.option("--keep", "newest", type=Number(1), help="Keep this many of the newest restore points.")
    @click.option(
        "--keep-within",
        "--older-than",
        "within_ms",
        metavar="DURATION",
        callback=duration_ms,
        help="Remove only restore points older than this, such as 30d.",
    )
    @click.option("--keep-hourly", type=Number(1), help="Keep the last restore point of this many hours.")
    @click.option("--keep-daily", type=Number(1), help="Keep the last restore point of this many days (UTC).")
    @click.option("--keep-weekly", type=Number(1), help="Keep the last restore point of this many weeks.")
    @click.option("--keep-monthly", type=Number(1), help="Keep the last restore point of this many months.")
    @functools.wraps(function)
    def ruled(*, newest: int | None, within_ms: int | None, **others: Any) -> Any:
        from ottla.backup.keep_rules import PERIODS, KeepRules

        counts = {period: others.pop(f"keep_{period}") for period in PERIODS}
        periods = {period: count for period, count in counts.items() if count is not None}
        return function(keep=KeepRules(newest=newest, within_ms=within_ms, periods=periods), **others)

    return ruled  # type: ignore[return-value]


def _selection(include: tuple[str, ...], exclude: tuple[str, ...], *, all_topics: bool) -> "TopicSelection | None":
    """Return None without any of the options. Raises ``click.UsageError``."""
    from ottla.backup.layout import TopicSelection
    from ottla.backup.topic_selection import is_always_selected

    if all_topics and (include or exclude):
        raise click.UsageError("--all-topics cannot be combined with --topic or --exclude-topic")
    for pattern in exclude:
        if is_always_selected(pattern):
            raise click.UsageError(f"{pattern} cannot be excluded: a restore of the other topics needs it")
    if not (all_topics or include or exclude):
        return None
    return TopicSelection(include=tuple(sorted(set(include))), exclude=tuple(sorted(set(exclude))))


@click.group(name="backup", context_settings=HELP_NAMES)
def command() -> None:
    """Back up any Kafka cluster, and restore it as of any moment.

    URL is s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory.
    """


@command.command()
@store_options
@click.option(
    "--topic",
    "include",
    metavar="PATTERN",
    multiple=True,
    help="Only these topics (wildcards * and ?), with offsets and schemas; repeatable. Later runs keep the selection.",
)
@click.option("--exclude-topic", "exclude", metavar="PATTERN", multiple=True, help="Not these topics; repeatable.")
@click.option("--all-topics", is_flag=True, help="End the selection of an earlier run.")
@click.option("--follow", is_flag=True, help="Keep running, and add a restore point at each interval.")
@click.option(
    "--interval",
    "interval_ms",
    metavar="DURATION",
    callback=duration_ms,
    help="With --follow: the time between restore points.  [default: 1m]",
)
@click.option(
    "--rate-limit", metavar="BYTES", callback=byte_rate, help="Read at most this much per second, such as 20M."
)
@click.option("--full", is_flag=True, help="Copy everything again, for example after damage.")
@click.option(
    "--timeout",
    "timeout_ms",
    default="2m",
    show_default=True,
    metavar="DURATION",
    callback=duration_ms,
    help="Give up after the cluster has failed for this long.",
)
@click.option("--no-metric", is_flag=True, help="Write nothing to the cluster: no metric, and no health check.")
@keep_options
@connection_options
def create(
    *,
    location: Location,
    include: tuple[str, ...],
    exclude: tuple[str, ...],
    all_topics: bool,
    follow: bool,
    interval_ms: int | None,
    rate_limit: int | None,
    full: bool,
    timeout_ms: int,
    no_metric: bool,
    keep: "KeepRules",
    connection: Connection,
) -> None:
    """Add a restore point to the backup at URL. Copies only what is new, and resumes an interrupted run.

    With a --keep option it then prunes. If partitions are offline, it adds the point and exits with status 1.
    """
    from ottla.backup.create.run import CreateOptions
    from ottla.cli.calls.backups import create_backup
    from ottla.cli.termination import run_until_terminated

    if interval_ms is not None and not follow:
        raise click.UsageError("--interval needs --follow")
    if follow and interval_ms is None:
        interval_ms = FOLLOW_INTERVAL_MS
    selection = _selection(include, exclude, all_topics=all_topics)
    options = CreateOptions(
        bytes_per_second=rate_limit, timeout_seconds=timeout_ms / 1000, is_full=full, selection=selection
    )
    with location.open() as store:
        work = create_backup(store, connection, options, interval_ms=interval_ms, with_metric=not no_metric, keep=keep)
        if follow:
            run_client(run_until_terminated(work))
        else:
            run_client(work)


@command.command(name="list")
@store_options
@output_option(list[PointRow])
def list_points(*, location: Location, output: str) -> None:
    """List the restore points of the backup at URL."""
    with location.open() as store:
        journal = run_client(store.read_journal(skip_damaged=True))
        rows = point_rows(journal)
    show_all(output, rows, POINTS)
    if output in ("table", "wide") and rows:
        for omission in rows[-1].omissions:
            say(f"warning: {omission}")
    if journal.entries[-1].moment_ms is None:
        say("a run has copied records that no restore point has yet: it is still running, or the next one resumes it")
    for error in journal.damaged_entries.values():
        raise error


@command.command()
@store_options
@output_option(Verdict, formats=("table", "json", "yaml"))
def verify(*, location: Location, output: str) -> None:
    """Check the backup at URL. Reads every object, and checks that each restore point is complete."""
    from ottla.cli.calls.backups import verdict_lines, verify_backup

    with location.open() as store:
        verdict = run_client(verify_backup(store))
    if output == "table":
        put("".join(f"{line}\n" for line in verdict_lines(verdict)))
    else:
        print_data(output, to_builtins(verdict))
    if not verdict.is_intact:
        fix = "`ottla backup create --full` adds a restore point that needs no earlier records; then prune the others."
        raise Failure(f"{store.url} is damaged", fix)
    if not verdict.points:
        raise Failure(f"{store.url} has no restore point yet", "`ottla backup create` completes the first one.")


@command.command()
@store_options
@keep_options
@click.option("--dry-run", is_flag=True, help="Show the plan without applying it.")
@yes_option
def prune(*, location: Location, keep: "KeepRules", dry_run: bool, yes: bool) -> None:
    """Remove old restore points from the backup at URL. The newest one always stays.

    A point stays if any --keep option keeps it. Also removes what interrupted runs have left; without an option,
    only that.
    """
    from ottla.backup import prune as pruning
    from ottla.cli.calls.backups import THINNING_NOTICE, prune_preview

    with location.open() as store:
        plan = run_client(pruning.plan_prune(store, keep, time.time_ns() // 1_000_000))
        if plan.thins:
            say(THINNING_NOTICE)
        if dry_run:
            say(f"{prune_preview(plan)}; nothing was changed")
            return
        confirm("Remove these restore points?", [prune_preview(plan)], yes=yes or not plan.removed_moments)
        chunks = run_client(pruning.prune(store, plan))
    say(f"removed {count_text(len(plan.removed_moments), 'restore point')} and {count_text(chunks, 'chunk')}")


@command.command(name="change-key")
@store_options
@click.option("--new-key-file", metavar="FILE", help="The key that opens the backup from now on.")
@click.option("--new-key-config", metavar="FILE", help="Instead of --new-key-file: a file like that of --key-config.")
def change_key(*, location: Location, new_key_file: str | None, new_key_config: str | None) -> None:
    """Replace the key of the encrypted backup at URL. The records are not encrypted again."""
    if location.key_file is None and location.key_config is None:
        raise click.UsageError("give the present key with --key-file or --key-config")
    new_key = _key("--new-key", new_key_file, new_key_config)
    if new_key is None:
        raise click.UsageError("give the new key with --new-key-file or --new-key-config")
    with location.open() as store:
        run_client(store.change_key(new_key))
    say(f"only the new key opens {store.url} now")


@command.command()
@click.argument("url")
@connection_options
def forget(*, url: str, connection: Connection) -> None:
    """Remove the backup at URL from the cluster's health checks and alerts. The backup itself stays."""
    from ottla.backup.store import location_url
    from ottla.cli.calls.backups import forget_backup

    try:
        url = location_url(url)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    run_client(forget_backup(url, connection))
    say(f"the health checks no longer watch {url}")


@command.command()
@store_options
@click.option("--data", required=True, type=click.Path(), metavar="DIR", help="The new data directory.")
@click.option(
    "--at",
    metavar="TIME",
    help="A date and time (UTC without an offset), epoch milliseconds, or -1h.  [default: the newest restore point]",
)
@click.option(
    "--topic",
    "patterns",
    metavar="PATTERN",
    multiple=True,
    help="Only these topics (wildcards * and ?), and the schemas; repeatable.",
)
@click.option("--apply-retention", is_flag=True, help="Keep retention settings that delete restored records at once.")
@click.option("--exact", is_flag=True, help="Fail before writing if any topic may differ from the moment of --at.")
@yes_option
@output_option(Report, formats=("table", "json", "yaml"))
def restore(
    *,
    location: Location,
    data: str,
    at: str | None,
    patterns: tuple[str, ...],
    apply_retention: bool,
    exact: bool,
    yes: bool,
    output: str,
) -> None:
    """Write the backup at URL to a data directory for `ottla start`. Its connectors are paused."""
    from ottla.backup.restore.run import Request
    from ottla.cli.calls.restores import restore_backup
    from ottla.cli.output.restore_report import print_report

    at_ms = None if at is None else parse_moment(at, "--at")
    request = Request(data=data, at_ms=at_ms, patterns=patterns, apply_retention=apply_retention)
    with location.open() as store:
        report = run_client(restore_backup(store, request, exact=exact, yes=yes))
    if output == "table":
        print_report(report)
    else:
        print_data(output, to_builtins(report))


@command.command(name="restore-topic")
@store_options
@click.argument("topics", metavar="TOPIC...", nargs=-1, required=True)
@click.option("--as", "new_name", metavar="NAME", help="The new name; with several topics, such as '{topic}-restored'.")
@click.option(
    "--at",
    metavar="TIME",
    help="As for `restore`.  [default: the newest restore point in which the topics have records]",
)
@click.option("-r", "--replicas", type=Number(1), help="Replication factor.  [default: the broker's]")
@click.option(
    "-c",
    "--config",
    "configs",
    metavar="K=V",
    multiple=True,
    callback=setting_values,
    help="Topic setting; repeatable.",
)
@click.option("--apply-retention", is_flag=True, help="Keep retention settings that delete restored records at once.")
@click.option("--without-schemas", is_flag=True, help="Leave the schema registry and the records' ids as they are.")
@click.option(
    "--schemas-topic", metavar="NAME", help="The topic of the cluster's registry.  [default: as in the backup]"
)
@click.option(
    "--groups/--no-groups",
    "with_groups",
    default=None,
    help="Commit the groups' positions as new offsets.  [default: unless the name is new]",
)
@click.option("--exact", is_flag=True, help="Fail before writing if any topic may differ from the moment of --at.")
@click.option("--dry-run", is_flag=True, help="Check everything, and show the plan without applying it.")
@yes_option
@connection_options
@output_option(TopicsReport, formats=("table", "json", "yaml"))
def restore_topic(
    *,
    location: Location,
    topics: tuple[str, ...],
    new_name: str | None,
    at: str | None,
    exact: bool,
    dry_run: bool,
    yes: bool,
    connection: Connection,
    output: str,
    **options: Any,
) -> None:
    """Restore TOPICs from the backup at URL into the running cluster, with their settings and schemas.

    The committed records return to their partitions, with new offsets. A topic must be missing or empty. If the
    command is interrupted, run it again.
    """
    from ottla.backup.topic_restore.run import Request
    from ottla.cli.calls.topic_restores import restore_topics
    from ottla.cli.output.topic_restore_report import print_topics_report

    names = {topic: topic if new_name is None else new_name.replace("{topic}", topic) for topic in topics}
    if len(set(names.values())) < len(names):
        raise click.UsageError("with several topics, --as needs {topic}, as in --as '{topic}-restored'")
    if options["without_schemas"] and options["schemas_topic"] is not None:
        raise click.UsageError("--schemas-topic conflicts with --without-schemas")
    request = Request(names=names, at_ms=None if at is None else parse_moment(at, "--at"), **options)
    with location.open() as store:
        report = run_client(restore_topics(store, connection, request, dry_run=dry_run, exact=exact, yes=yes))
    if output == "table":
        print_topics_report(report)
    else:
        print_data(output, to_builtins(report))
