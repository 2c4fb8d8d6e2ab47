"""`ottla partition`: list, move, balance, elect, wait, cancel."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import (
    HELP_NAMES,
    Failure,
    Number,
    byte_rate,
    complete_topic,
    confirm,
    connection_options,
    duration,
    duration_seconds,
    output_option,
    states_option,
    yes_option,
)
from ottla.cli.output.printing import Column, count_text, say, show_all, size_text
from ottla.cli.output.rows import ElectionRow
from ottla.operations.rows import MoveRow, PlacementRow

if TYPE_CHECKING:
    from ottla.balancing.cluster import Reason
    from ottla.client import Admin
    from ottla.model import TopicPartition
    from ottla.operations.partitions import ClusterSnapshot
    from ottla.operations.reassignment_plan import Plan

    Explained = tuple[Plan, Mapping[TopicPartition, Reason]]

PLACES: Final = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("LEADER", lambda row: None if row.leader < 0 else row.leader),
    Column("REPLICAS", lambda row: row.replicas),
    Column("ISR", lambda row: row.isr),
    Column("STATE", lambda row: row.state),
    Column("ADDING", lambda row: row.adding, if_any=True),
    Column("REMOVING", lambda row: row.removing, if_any=True),
)
MOVES: Final = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("BEFORE", lambda row: row.before),
    Column("REPLICAS", lambda row: row.replicas),
    Column("TO-COPY", lambda row: size_text(row.bytes_to_copy)),
    Column("REASON", lambda row: row.reason),
)
ELECTIONS: Final = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("BEFORE", lambda row: None if row.before < 0 else row.before),
    Column("LEADER", lambda row: None if row.leader < 0 else row.leader),
)
STATES: Final = ("offline", "under-min-isr", "under-replicated", "moving", "not-preferred")
GOES_ON: Final = "the reassignment continues: `ottla partition wait` follows it, `ottla partition cancel` cancels it"
BALANCER_MAY_UNDO: Final = (
    "warning: the continuous balancer is on, and may move these replicas again. `ottla cluster decommission` empties a "
    "broker permanently, and confluent.balancer.exclude.topic.names keeps topics in place"
)

topics_option: Final = click.option(
    "--topic",
    "topics",
    multiple=True,
    metavar="TOPIC[:PARTITION]",
    shell_complete=complete_topic,
    help="Only this topic or pattern (wildcards * and ?); repeatable.",
)
partitions_option: Final = click.option(
    "-p", "--partition", "numbers", type=Number(0), multiple=True, help="Only this partition of each topic; repeatable."
)
dry_run_option: Final = click.option("--dry-run", is_flag=True, help="Show the plan without applying it.")


def _brokers(_ctx: click.Context, _parameter: click.Parameter, value: str | None) -> tuple[int, ...]:
    """Parse ids of brokers, separated by commas."""
    words = [] if value is None else [word.strip() for word in value.split(",")]
    if not all(word.isascii() and word.isdigit() for word in words) or len(set(words)) != len(words):
        raise click.BadParameter(f"{value!r} is not a list of distinct broker ids such as 1,2,3")
    return tuple(map(int, words))


throttle_option: Final = click.option(
    "--throttle",
    callback=byte_rate,
    metavar="BYTES/S",
    help="Throttle replication to this rate, such as 20M, until the reassignment completes.",
)
save_option: Final = click.option(
    "--save", "saved", type=click.File("wb"), help="Write the plan to a file, for --file or kafka-reassign-partitions."
)
wait_option: Final = click.option(
    "--wait/--no-wait", default=True, show_default=True, help="Wait for the reassignment to complete."
)


@click.group(name="partition", context_settings=HELP_NAMES)
def command() -> None:
    """List partitions, reassign replicas and elect leaders."""


@command.command(name="list")
@topics_option
@partitions_option
@click.option("--broker", type=Number(0), metavar="ID", help="Only partitions with a replica on this broker.")
@states_option(STATES)
@connection_options
@output_option(list[PlacementRow])
def list_partitions(
    *,
    topics: tuple[str, ...],
    numbers: tuple[int, ...],
    broker: int | None,
    states: tuple[str, ...],
    connection: Connection,
    output: str,
) -> None:
    """List partitions with their leaders, replicas and problems."""
    from ottla.model import TopicPartition
    from ottla.operations.partitions import place_rows

    async def look(admin: "Admin") -> list[PlacementRow]:
        await _check_permitted(admin, topics)
        rows = await place_rows(admin, await admin.list_topics(internal=True))
        chosen = set(_chosen([TopicPartition(row.topic, row.partition) for row in rows], topics, numbers))
        return [row for row in rows if TopicPartition(row.topic, row.partition) in chosen]

    rows = [
        row
        for row in run_client(_with(connection, look))
        if (broker is None or broker in row.replicas) and (not states or set(states) & set(row.state))
    ]
    show_all(output, rows, PLACES)


@command.command()
@topics_option
@partitions_option
@click.option("--to", "targets", callback=_brokers, metavar="ID,...", help="Target brokers.")
@click.option("--from", "source", type=Number(0), metavar="ID", help="Move all replicas off this broker.")
@click.option("-r", "--replicas", type=Number(1), help="New replication factor.")
@click.option(
    "--file",
    "file",
    type=click.File("rb"),
    help="Reassignment plan: the JSON of --dry-run or kafka-reassign-partitions.",
)
@throttle_option
@save_option
@wait_option
@dry_run_option
@yes_option
@connection_options
@output_option(list[MoveRow])
def move(
    *,
    topics: tuple[str, ...],
    numbers: tuple[int, ...],
    targets: tuple[int, ...],
    source: int | None,
    replicas: int | None,
    file: Any,
    **options: Any,
) -> int:
    """Reassign partitions to other brokers. Shows the plan and asks for confirmation.

    --to 2,3 alone assigns the partitions of --topic to exactly these brokers. The first is the preferred leader; with
    several partitions the order rotates. --from 4 drains a broker, and -r 3 changes the replication factor; with
    either, --to limits the candidate brokers.
    """
    if file is not None and (targets or replicas or source is not None):
        raise click.UsageError("--file cannot be combined with --to, --from or --replicas")
    if source is None and file is None and not topics:
        raise click.UsageError("select the partitions with --topic")
    if source is None and file is None and replicas is None and not targets:
        raise click.UsageError("specify the target with --to, --from, --replicas or --file")
    given = None if file is None else _read_file(file.read())

    def plan(picture: "ClusterSnapshot") -> "Explained":
        chosen = _chosen(sorted(given or picture.partitions), topics, numbers)
        _check_brokers(picture, (*targets, *(partition for row in (given or {}).values() for partition in row)))
        if given is not None:
            unknown = next((partition for partition in chosen if partition not in picture.partitions), None)
            if unknown is not None:
                raise Failure(f"the partition {unknown} does not exist", "`ottla topic list` lists the topics.")
            changed = (partition for partition in chosen if given[partition] != picture.partitions[partition].replicas)
            return {partition: given[partition] for partition in changed}, {}
        layout = picture.layout(chosen)
        if source is not None:
            moves = layout.away_from(source, targets, count=replicas)
        else:
            moves = layout.onto(targets) if replicas is None else layout.resized(replicas, targets)
        return moves, layout.reasons()

    return _carry_out(plan, topics or [partition.topic for partition in given or ()], **options)


@command.command()
@topics_option
@click.option("--leaders", "leaders_only", is_flag=True, help="Only balance leadership; copy no data.")
@click.option(
    "--measure",
    callback=duration,
    default="5s",
    show_default=True,
    metavar="DURATION",
    help="Measure the traffic, as the growth of the logs, for this long.",
)
@throttle_option
@save_option
@wait_option
@dry_run_option
@yes_option
@connection_options
@output_option(list[MoveRow])
def balance(*, topics: tuple[str, ...], leaders_only: bool, measure: str, **options: Any) -> int:
    """Balance bytes, traffic and leaders across the brokers.

    Shows each move with its reason, and asks for confirmation. To keep a cluster balanced, see `ottla cluster
    balancer`.
    """

    def plan(picture: "ClusterSnapshot") -> "Explained":
        chosen = _chosen(sorted(picture.partitions), topics, ())
        layout = picture.layout(partition for partition in chosen if partition not in picture.offline)
        return layout.balanced(leaders_only=leaders_only), layout.reasons()

    return _carry_out(plan, topics, traffic_seconds=duration_seconds(measure), **options)


@command.command()
@topics_option
@partitions_option
@click.option(
    "--unclean", is_flag=True, help="Elect an out-of-sync replica for partitions without a leader; can lose records."
)
@dry_run_option
@yes_option
@connection_options
@output_option(list[ElectionRow])
def elect(
    *,
    topics: tuple[str, ...],
    numbers: tuple[int, ...],
    unclean: bool,
    dry_run: bool,
    yes: bool,
    connection: Connection,
    output: str,
) -> int:
    """Run a preferred leader election.

    The first replica in REPLICAS becomes the leader. With --unclean, partitions without a leader elect an out-of-sync
    replica, after confirmation. Records that exist only on other replicas are lost.
    """
    from ottla.cli.errors.messages import say_outcomes

    waiting = run_client(_with(connection, lambda admin: _leaders(admin, topics, numbers)))
    due = {partition: now for partition, (now, first) in waiting.items() if (now < 0 if unclean else now != first)}
    if dry_run or not due:
        rows = [_election(partition, now, -1 if unclean else waiting[partition][1]) for partition, now in due.items()]
        if rows or output not in ("table", "wide"):
            show_all(output, rows, ELECTIONS)
        say("nothing was changed" + ("" if due else ": no election is needed"))
        return 0
    if unclean:
        names = ", ".join(map(str, due))
        confirm(f"Elect out-of-sync leaders for {names}? Records that they lack will be lost.", (), yes=yes)
    outcomes = run_client(_with(connection, lambda admin: admin.elect_leaders(list(due), unclean=unclean)))
    code = say_outcomes(
        "elected", {str(partition): error for partition, error in outcomes.items() if error is not None}
    )
    elected = {partition: now for partition, now in due.items() if outcomes.get(partition) is None}
    after = run_client(_with(connection, lambda admin: _new_leaders(admin, elected)))
    if elected or output not in ("table", "wide"):
        show_all(
            output,
            [_election(partition, now, after.get(partition, -1)) for partition, now in elected.items()],
            ELECTIONS,
        )
    return code


@command.command()
@click.option("--keep-other-throttles", is_flag=True, help="Keep the throttles that you or other tools have set.")
@connection_options
def wait(*, keep_other_throttles: bool, connection: Connection) -> None:
    """Wait for ongoing reassignments, then remove all replication throttles."""
    run_client(_with(connection, lambda admin: _follow(admin, keep_other_throttles=keep_other_throttles)))


@command.command()
@topics_option
@partitions_option
@yes_option
@connection_options
def cancel(*, topics: tuple[str, ...], numbers: tuple[int, ...], yes: bool, connection: Connection) -> int:
    """Cancel ongoing reassignments. Keeps the original replicas, and asks for confirmation."""
    from ottla.cli.errors.messages import say_outcomes
    from ottla.operations import reassignment
    from ottla.operations.partitions import moves_in_progress

    moves = run_client(_with(connection, moves_in_progress))
    chosen = _chosen(sorted(moves), topics, numbers) if moves else []
    if not chosen:
        say("nothing was changed: no reassignment in progress")
        return 0
    preview = []
    for partition in chosen:
        move = moves[partition]
        kept = ",".join(str(replica) for replica in move.replicas if replica not in move.adding)
        preview.append(f"{partition}: keeps {kept}")
    confirm(f"Cancel {count_text(len(chosen), 'move')}?", preview, yes=yes)
    outcomes = run_client(_with(connection, lambda admin: reassignment.cancel(admin, chosen, say)))
    return say_outcomes("cancelled", outcomes)


def _carry_out(
    make_plan: "Callable[[ClusterSnapshot], Explained]",
    topics: Sequence[str],
    *,
    traffic_seconds: float = 0,
    throttle: int | None,
    saved: Any,
    wait: bool,
    dry_run: bool,
    yes: bool,
    connection: Connection,
    output: str,
) -> int:
    """Make a plan, show it, ask, start it and follow it."""
    from ottla.cli.calls import reassignment_progress
    from ottla.cli.errors.messages import say_outcomes
    from ottla.operations import reassignment
    from ottla.operations.partitions import picture
    from ottla.operations.reassignment_plan import NotEnoughBrokers

    async def look(admin: "Admin") -> "tuple[ClusterSnapshot, object]":
        await _check_permitted(admin, topics)
        return await picture(admin, traffic_seconds=traffic_seconds), await reassignment.balancer_status(admin)

    now, balancer = run_client(_with(connection, look))
    try:
        plan, reasons = make_plan(now)
    except NotEnoughBrokers as error:
        raise Failure(str(error), "start more brokers, or lower the replication factor with -r.") from None
    offline = sorted(now.offline & plan.keys())
    if offline:
        say(f"skipped (no leader to replicate from): {', '.join(map(str, offline))}")
        plan = {partition: replicas for partition, replicas in plan.items() if partition not in now.offline}
    rows = reassignment.rows_of(now, plan, reasons)
    _show_plan(now, plan, rows, output, is_balancer_on=balancer is not None)
    if saved is not None:
        saved.write(reassignment.write_plan(plan))
    if dry_run or not plan:
        say("nothing was changed" + ("" if plan or offline else ": the replicas are already assigned as requested"))
        return 1 if offline else 0
    size = sum(row.bytes_to_copy for row in rows)
    confirm(f"Change {count_text(len(plan), 'partition')} and copy {size_text(size)}?", (), yes=yes)

    async def act(admin: "Admin") -> int:
        code = say_outcomes("moved", await reassignment.start(admin, now, plan, throttle, say))
        if wait:
            await reassignment_progress.follow(admin, plan)
            if throttle is not None or plan.keys() & now.moves.keys():
                await reassignment.remove_throttle(admin, say)
            others = await reassignment_progress.not_moved(admin, plan)
            say(f"changed {count_text(len(plan) - len(others), 'partition')}")
            if others:
                say(f"not reassigned (rejected or cancelled): {', '.join(map(str, others))}")
            return 1 if others or offline else code
        return code

    try:
        code: int = run_client(_with(connection, act))
    except KeyboardInterrupt:
        say(GOES_ON)
        raise
    if not wait:
        say(GOES_ON)
    return code


def _show_plan(now: "ClusterSnapshot", plan: "Plan", rows: list[MoveRow], output: str, *, is_balancer_on: bool) -> None:
    from ottla.balancing.cluster import Reason
    from ottla.cli.calls.reassignment_progress import sizes_text

    if rows or output not in ("table", "wide"):
        show_all(output, rows, MOVES)
    if any(row.bytes_to_copy for row in rows):
        say(f"bytes per broker: {sizes_text(now, plan)}")
    if is_balancer_on and any(row.reason in (Reason.REQUESTED, Reason.DRAIN) for row in rows):
        say(BALANCER_MAY_UNDO)


async def _follow(admin: "Admin", *, keep_other_throttles: bool) -> None:
    from ottla.cli.calls import reassignment_progress
    from ottla.operations import reassignment
    from ottla.operations.findings import shown_names
    from ottla.operations.partitions import moves_in_progress

    moves = await moves_in_progress(admin)
    await reassignment_progress.follow(admin, moves)
    others = (await reassignment.throttled_topics(admin)).by_others
    remove = reassignment.remove_throttle if keep_other_throttles else reassignment.remove_all_throttles
    throttled = await remove(admin, say)
    ended = f"{count_text(len(moves), 'partition')} moved" if moves else "no reassignment in progress"
    say(ended + ("; removed the throttle" if throttled else ""))
    if others and throttled and not keep_other_throttles:
        say(f"that includes what you or another tool had set for {shown_names(others)}; see --keep-other-throttles")


def _read_file(content: bytes) -> "Plan":
    from ottla.operations.reassignment import read_plan

    try:
        return read_plan(content)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--file") from None


async def _check_permitted(admin: "Admin", topics: Sequence[str]) -> None:
    """Raise ``AuthorizationError`` for a topic that --topic names, and that the lists of this user would lack."""
    from ottla.operations.offset_reset import parse_chosen

    await admin.find_topics(topic for topic, _ in parse_chosen(topics) if set(topic).isdisjoint("*?["))


def _chosen(known: "Sequence[TopicPartition]", topics: Sequence[str], numbers: Sequence[int]) -> "list[TopicPartition]":
    """Return the partitions that --topic and --partition select."""
    from fnmatch import fnmatchcase

    from ottla.operations.offset_reset import parse_chosen

    found: dict[TopicPartition, None] = {}
    for topic, number in parse_chosen(topics) or [("*", None)]:
        matching = [
            partition
            for partition in known
            if fnmatchcase(partition.topic, topic)
            and number in (None, partition.partition)
            and partition.partition in (numbers or (partition.partition,))
        ]
        if not matching and topics:
            raise Failure(f"no such partition: {topic}", "`ottla partition list` lists the partitions.")
        found |= dict.fromkeys(matching)
    return list(found)


def _check_brokers(picture: "ClusterSnapshot", brokers: Sequence[int]) -> None:
    """Refuse brokers that cannot take a replica now. A move to them would never end."""
    missing = sorted(set(brokers) - picture.racks.keys())
    if missing:
        raise Failure(
            f"these brokers are not running: {', '.join(map(str, missing))}",
            "`ottla cluster brokers` lists the brokers.",
        )


async def _leaders(
    admin: "Admin", topics: Sequence[str], numbers: Sequence[int]
) -> "dict[TopicPartition, tuple[int, int]]":
    """Return the leader of each partition, and the preferred one."""
    from ottla.model import TopicPartition

    await _check_permitted(admin, topics)
    known = {
        TopicPartition(topic.name, partition.partition): (partition.leader, partition.replicas[0])
        for topic in await admin.list_topics(internal=True)
        for partition in topic.partitions.values()
    }
    return {partition: known[partition] for partition in _chosen(sorted(known), topics, numbers)}


async def _new_leaders(admin: "Admin", before: "Mapping[TopicPartition, int]") -> "dict[TopicPartition, int]":
    """Return the leaders when all have changed, or after two seconds: brokers hear of elections a little later."""
    import asyncio

    leaders: dict[TopicPartition, int] = {}
    for _ in range(20):
        leaders = {partition: now for partition, (now, _) in (await _leaders(admin, (), ())).items()}
        if all(leaders.get(partition) != now for partition, now in before.items()):
            break
        await asyncio.sleep(0.1)
    return leaders


def _election(partition: "TopicPartition", before: int, leader: int) -> ElectionRow:
    return ElectionRow(topic=partition.topic, partition=partition.partition, before=before, leader=leader)


async def _with(connection: Connection, act: "Callable[[Admin], Awaitable[Any]]") -> Any:
    async with connection.admin() as admin:
        return await act(admin)
