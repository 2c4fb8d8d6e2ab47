"""`ottla consume`: print topics to stdout, alone or as a member of a consumer group or a share group."""

import sys
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING, Any, Final

import click
from msgspec import Struct

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import DECODINGS, HELP_NAMES, Number, complete_group, complete_topic, connection_options
from ottla.cli.output.printing import Progress, say
from ottla.cli.records.filters import Matches, compile_filters, literal_of
from ottla.cli.records.schema_values import registry_option
from ottla.model import TopicPartition
from ottla.operations.positions import SYNTAX, Position, offset_in, parse_range

if TYPE_CHECKING:
    from ottla.cli.records.record_output import PrintOptions, RecordOutput, Show
    from ottla.client import Consumer, ConsumerRecord, RecordBatch

POLL_SECONDS: Final = 1.0
SETTLE_SECONDS: Final = 60.0
"""How long `--exit` waits for a group to assign partitions."""
EXAMPLES: Final = """\b
Examples:
  ottla consume greetings -o end               # only new records
  ottla consume greetings -o -10 -e            # the last 10 offsets of each partition
  ottla consume greetings -o @-1h -e -f json   # the last hour, as JSON
  ottla consume greetings -f '%k\\t%v\\n' -e     # key, tab, value
  ottla consume greetings -g billing           # in a consumer group
  ottla consume jobs --share-group workers     # as a work queue
  ottla consume greetings -e --search hello    # as the console searches
  ottla consume accounts -e --key ann          # the history of one key
  ottla consume accounts --key ann --latest    # only its latest record
"""
_FILTER_REASON: Final = "no other member would get the records that it skips"
NOT_FOR_SHARE_GROUPS: Final = {
    "group": "the command joins one group",
    "group_protocol": "share groups have their own protocol",
    "partitions": "the group assigns the partitions",
    "no_commit": "a record that is never accepted is dropped at the delivery limit",
    "isolation": "it is a setting of the group: `ottla config set group GROUP share.isolation.level=read_committed`",
    **dict.fromkeys(("search", "key_filter", "value_filter", "headers"), _FILTER_REASON),
}
"""The reason for each parameter that is refused with --share-group."""
NOT_FOR_LATEST: Final = {
    "group": "the group would commit records that were not printed",
    **dict.fromkeys(("search", "value_filter", "headers"), "the latest match may not be the key's latest record"),
}

Offsets = dict[TopicPartition, int]


class ConsumeOptions(Struct, frozen=True, kw_only=True):
    """The options of the command line."""

    topics: tuple[str, ...]
    begin: Position
    end: Position | None
    count: int | None
    partitions: tuple[int, ...]
    group: str | None
    share_group: str | None
    group_protocol: str
    isolation: str | None
    is_json: bool
    key: bytes | None
    """The key as it is printed, if --key has no wildcards."""
    latest: bool
    no_index: bool
    commit: bool
    rate: bool


@click.command(name="consume", context_settings=HELP_NAMES, epilog=EXAMPLES)
@click.argument("topics", metavar="TOPIC...", nargs=-1, required=True, shell_complete=complete_topic)
@click.option(
    "-o",
    "--offset",
    default="start",
    show_default=True,
    metavar=SYNTAX,
    help="Start position, or FROM:TO for a range (TO is exclusive): an offset, -N for the last N offsets of each "
    "partition, +N for N after its start, or @TIME (epoch milliseconds, 2026-01-31T12:00, or -1h for an "
    "hour ago).",
)
@click.option("-n", "--count", type=Number(0), help="Stop after this many records.")
@click.option(
    "-f",
    "--format",
    "form",
    default="%v\\n",
    show_default=True,
    metavar="TEMPLATE|json",
    help="%k key, %v value, %o offset, %p partition, %t topic, %T timestamp, %h headers, \\n, \\t; %v{hex}, {base64}, "
    "{json}, %T{iso}; or json, which `produce -f json` reads back byte for byte.",
)
@click.option("-p", "--partition", "partitions", type=Number(0), multiple=True, help="Only this partition; repeatable.")
@click.option("-e", "--exit", "exit_at_end", is_flag=True, help="Exit at the current end offsets.")
@click.option(
    "-g", "--group", metavar="GROUP", help="Consume as a member of this consumer group.", shell_complete=complete_group
)
@click.option(
    "--group-protocol",
    type=click.Choice(["classic", "consumer"]),
    default="classic",
    show_default=True,
    help="Rebalance protocol of the group.",
)
@click.option(
    "--share-group", metavar="GROUP", help="Consume as a member of this share group.", shell_complete=complete_group
)
@click.option("--no-commit", is_flag=True, help="Do not commit offsets.")
@click.option(
    "--search",
    metavar="TEXT",
    help="Only records whose decoded key, value or headers contain TEXT. Case, JSON's spacing and JSON's escapes are "
    "ignored, as in the console.",
)
@click.option(
    "--search-in", type=click.Choice(["all", "key", "value", "headers"]), help="Where to search.  [default: all]"
)
@click.option("--key", "key_filter", metavar="GLOB", help="Only records whose key matches: * and ?, or ~REGEX.")
@click.option("--latest", is_flag=True, help="Print only the latest record of the --key, and exit.")
@click.option("--no-index", is_flag=True, help="Scan for the --key even if the topic has a key index.")
@click.option("--value", "value_filter", metavar="GLOB", help="Only records whose value matches.")
@click.option(
    "--header", "headers", metavar="NAME[=GLOB]", multiple=True, help="Only records with this header; repeatable."
)
@click.option(
    "--isolation",
    type=click.Choice(["read_uncommitted", "read_committed"]),
    help="Isolation level: whether to show records of open and aborted transactions.  [default: read_uncommitted; "
    "read_committed with -f json, with --latest, from a key index, and from an event store's first transaction on]",
)
@click.option(
    "--schema/--no-schema",
    default=None,
    help="Decode keys and values that have a registered schema to JSON.  [default: on if a registry is known, "
    "except with -f json, {hex} and {base64}]",
)
@registry_option
@click.option(
    "--value-as",
    type=click.Choice(DECODINGS),
    help="Decode values: auto as the console does, numbers as big-endian, msgpack and protobuf to JSON.",
)
@click.option("--key-as", type=click.Choice(DECODINGS), help="Like --value-as, for keys.")
@click.option(
    "--proto",
    metavar="FILE",
    multiple=True,
    type=click.Path(exists=True, dir_okay=False),
    help="Decode values as Protobuf with this .proto file, without a registry; repeatable.",
)
@click.option(
    "--proto-path",
    metavar="DIR",
    multiple=True,
    type=click.Path(exists=True, file_okay=False),
    help="Look for imports here first, then in the directory of the --proto file and above it; repeatable.",
)
@click.option("--message", metavar="NAME", help="The Protobuf message of the values, if the file has several.")
@click.option("--key-message", metavar="NAME", help="Decode keys as this Protobuf message.")
@click.option("--rate", is_flag=True, help="Report records and bytes per second on exit.")
@connection_options
def command(form: str, connection: Connection, **options: Any) -> None:
    """Print the records of TOPICs, by default one value per line.

    Runs until -n records are printed, the end is reached (with -e or a range), or you press Ctrl-C. With -g,
    consumption resumes at the group's committed offsets, and -o (start or end) applies only where it has none. Only
    printed records are committed.

    --key is compared with the key as it is printed. Without wildcards ([*], [?] and [[] are those characters), it is
    looked up in the topic's key index (ottla.key.index=true). If that is not possible, the command scans, and says why.

    With --share-group, a record is accepted after it has been written. A pipe gets one record at a time, which is
    accepted once the reader has taken it (on Linux). If the reader leaves, that record is released, which counts as a
    delivery. A new share group starts at the end; -o start or -o end changes the group's share.auto.offset.reset.
    -e waits until the whole group has reached the end.
    """
    from ottla.cli.records.display import DisplayOptions, Readable
    from ottla.cli.records.record_output import PrintOptions
    from ottla.cli.termination import TERMINATED, run_until_terminated

    display = DisplayOptions(**{name: options.pop(name) for name in DisplayOptions.__struct_fields__})
    chosen = _options(is_json=form == "json", **options)
    readable = Readable(display, connection.config, form)
    shown = PrintOptions(_printer(form), _filter(options), readable)
    if chosen.count == 0:
        return
    progress = Progress("read", shown=not sys.stdout.isatty(), total=chosen.count)
    consume = _consume if chosen.share_group is None else _consume_shared
    is_terminated = run_client(run_until_terminated(consume(connection, shown, chosen, progress)))
    progress.end()
    if is_terminated:
        raise click.exceptions.Exit(TERMINATED)
    if chosen.rate or (sys.stderr.isatty() and not sys.stdout.isatty()):
        say(progress.text())


def _options(*, offset: str, exit_at_end: bool, no_commit: bool, **rest: Any) -> ConsumeOptions:
    try:
        begin, end = parse_range(offset)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="-o") from None
    if rest["share_group"] is not None:
        _check_share_options(begin, end)
    if rest["group"] is not None and (begin.kind not in ("start", "end") or end is not None or rest["partitions"]):
        raise click.UsageError(
            "with -g, -o must be start or end, and -p is not allowed: the group assigns the partitions"
        )
    key = None if rest["key_filter"] is None else literal_of(rest["key_filter"])
    if rest["no_index"] and rest["key_filter"] is None:
        raise click.UsageError("--no-index needs --key")
    if rest["latest"]:
        if key is None:
            raise click.UsageError(
                "--latest needs a --key without wildcards; write *, ?, [ and a leading ~ as [*], [?], [[] and [~]"
            )
        _refuse_with("--latest", NOT_FOR_LATEST)
    if (exit_at_end or rest["latest"]) and end is None:
        end = Position(kind="end")
    for name in ("key_filter", "value_filter", "headers"):
        rest.pop(name)
    return ConsumeOptions(begin=begin, end=end, commit=not no_commit, key=key, **rest)


def _check_share_options(begin: Position, end: Position | None) -> None:
    _refuse_with("--share-group", NOT_FOR_SHARE_GROUPS)
    if begin.kind not in ("start", "end") or end is not None:
        raise click.UsageError("with --share-group, -o must be start or end; `ottla group seek` sets other positions")


def _refuse_with(option: str, reasons: dict[str, str]) -> None:
    for parameter in command.params:
        name = parameter.name or ""
        if name in reasons and _is_given(name):
            raise click.UsageError(f"{parameter.opts[-1]} conflicts with {option}: {reasons[name]}")


def _is_given(parameter: str) -> bool:
    return click.get_current_context().get_parameter_source(parameter) is not click.core.ParameterSource.DEFAULT


def _filter(options: dict[str, Any]) -> Matches | None:
    try:
        return compile_filters(options["key_filter"], options["value_filter"], options["headers"])
    except ValueError as error:
        raise click.UsageError(str(error)) from None


def _printer(form: str) -> "Show":
    if form == "json":
        from ottla.cli.records.ndjson import encode_line

        return lambda record: encode_line(record) + b"\n"
    from ottla.cli.records.templates import compile_template

    try:
        return compile_template(form)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="-f") from None


async def _consume(connection: Connection, shown: "PrintOptions", options: ConsumeOptions, progress: Progress) -> None:
    from ottla.cli.records.record_output import RecordOutput
    from ottla.formats.display.key_encodings import ScanNeeded

    output = RecordOutput(shown, progress, options.count, latest_only=options.latest)
    is_in_index = False
    if options.key is None or options.no_index:
        await _scan(connection, output, options)
    else:
        try:
            is_in_index = await _look_up(connection, output, options, options.key)
        except ScanNeeded as reason:
            say(f"note: scanning for the key: {reason}")
            await _scan(connection, output, options)
    output.finish()
    if options.key is not None and output.last is None and not is_in_index:
        note = "note: no record matches; --key is compared with the key as it is printed, including quotes and spaces"
        is_decoded = shown.readable.decodes_keys
        say(
            note
            if is_decoded
            else f"{note}. For binary keys, such as the numbers and windows of SQL, add --key-as auto"
        )


async def _scan(connection: Connection, output: "RecordOutput", options: ConsumeOptions) -> None:
    from ottla.cli.records.aborted import AbortWarning, note_open_transactions
    from ottla.client._internal import reads_committed, watch_fetches

    # JSON is the format for copies, and `ottla produce` cannot tell that a record was aborted.
    isolation = options.isolation or ("read_committed" if options.latest or options.is_json else None)
    async with _consumer(connection, options, isolation) as consumer:
        if isolation != "read_committed" and not sys.stdout.isatty():
            watch_fetches(consumer, AbortWarning(consumer))
        if options.is_json and options.isolation is None and options.end == Position(kind="end"):
            await note_open_transactions(connection, await consumer.partitions())
        if options.group is None:
            begin, stop = await _bounds(consumer, options)
            targets = await _seek(consumer, begin, stop)
        else:
            targets = await _targets(consumer, options)
        output.progress.total = _expected(consumer, options, targets)
        await _RecordPrinter(consumer, output, options, targets).run(may_switch=isolation is None)
        if isolation is None and reads_committed(consumer) and options.end == Position(kind="end"):
            await note_open_transactions(connection, await consumer.partitions())


async def _look_up(connection: Connection, output: "RecordOutput", options: ConsumeOptions, key: bytes) -> bool:
    """Print the key's records from the index, and consume later ones. Return True if the index has any.

    Raises ``ScanNeeded`` before any output.
    """
    from ottla.cli.records.key_history import IndexedKey
    from ottla.formats.display.key_encodings import ScanNeeded

    if options.group is not None:
        raise ScanNeeded("a consumer group reads every record")
    if options.isolation == "read_uncommitted":
        raise ScanNeeded("a key index returns only committed records")
    async with _consumer(connection, options, "read_committed") as consumer, connection.admin() as admin:
        begin, stop = await _bounds(consumer, options)
        stable = await consumer.end_offsets()
        ends = stable if stop is None else {partition: min(end, stable[partition]) for partition, end in stop.items()}
        ranges = {partition: range(start, max(start, ends[partition])) for partition, start in begin.items()}
        indexed = IndexedKey(key, output.shown.readable)
        await indexed.look_up(admin, stable, options.partitions)
        async with aclosing(indexed.records(ranges, latest_suffices=options.latest)) as pages:
            async for records in pages:
                await output.add(records)
                if output.is_full:
                    return True
        sys.stdout.buffer.flush()
        targets = await _seek(consumer, {partition: offsets.stop for partition, offsets in ranges.items()}, stop)
        await _RecordPrinter(consumer, output, options, targets).run()
    return any(map(indexed.occurs_in, ranges))


def _consumer(connection: Connection, options: ConsumeOptions, isolation: str | None) -> "Consumer":
    arguments: dict[str, Any] = {
        "topics": list(options.topics),
        "auto_offset_reset": "latest" if options.begin.kind == "end" else "earliest",
        "isolation_level": isolation,
    }
    if options.group is not None:
        arguments |= {
            "group": options.group,
            "group_protocol": options.group_protocol,
            "enable_auto_commit": options.commit,
        }
    return connection.consumer(**arguments)


async def _consume_shared(
    connection: Connection, shown: "PrintOptions", options: ConsumeOptions, progress: Progress
) -> None:
    from ottla.cli.records.share_printer import Backlog, SharePrinter
    from ottla.operations.groups import type_of

    async def render(records: "Sequence[ConsumerRecord]") -> bytes:
        return b"".join(map(shown.print, await shown.readable.records(records)))

    group = options.share_group
    assert group is not None
    reset = "latest" if options.begin.kind == "end" else "earliest"
    consumer = connection.share_consumer(
        group=group,
        topics=list(options.topics),
        acknowledgement_mode="explicit",
        acquire_mode="record_limit",
        group_config={"share.auto.offset.reset": reset} if _is_given("offset") else {},
    )
    async with connection.admin() as admin:
        if (kind := await type_of(admin, group)) not in (None, "share"):
            raise click.BadParameter(f"{group} is a {kind} group", param_hint="--share-group")
        # A member would wait silently for a topic that does not exist.
        topics = await admin.describe_topics(options.topics)
        backlog = None if options.end is None else await Backlog.read(admin, group, topics)
        async with consumer:
            await SharePrinter(consumer, render, progress).run(options.count, backlog)


async def _bounds(consumer: "Consumer", options: ConsumeOptions) -> tuple[Offsets, Offsets | None]:
    """Return the first offset of each partition, and its end offset unless the command reads without an end."""
    partitions = await consumer.partitions()
    known = {partition.partition for partition in partitions}
    missing = [number for number in options.partitions if number not in known]
    if missing:
        raise click.BadParameter(f"the topic has no partition {missing[0]}", param_hint="-p")
    partitions = [
        partition for partition in partitions if not options.partitions or partition.partition in options.partitions
    ]
    starts, ends = await consumer.start_offsets(), await consumer.end_offsets()
    begin = await _resolve(consumer, options.begin, partitions, (starts, ends))
    if options.end is None:
        return begin, None
    return begin, await _resolve(consumer, options.end, partitions, (starts, ends))


async def _seek(consumer: "Consumer", begin: Offsets, stop: Offsets | None) -> Offsets | None:
    """Move the consumer to ``begin``. Return the offsets of ``stop`` that it has yet to reach."""
    await consumer.assign(begin)
    if stop is None:
        return None
    return {partition: stop[partition] for partition in begin if begin[partition] < stop[partition]}


async def _resolve(
    consumer: "Consumer",
    position: Position,
    partitions: Iterable[TopicPartition],
    limits: tuple[Offsets, Offsets],
) -> Offsets:
    starts, ends = limits
    if position.kind != "time":
        return {partition: offset_in(position, starts[partition], ends[partition]) for partition in partitions}
    offsets = await consumer.offsets_at(dict.fromkeys(partitions, position.number))
    return {partition: offset if offset >= 0 else ends[partition] for partition, offset in offsets.items()}


def _expected(consumer: "Consumer", options: ConsumeOptions, targets: Offsets | None) -> int | None:
    """Return the number of offsets to read; ``None`` for a group, which has not assigned its partitions yet."""
    if options.count is not None:
        return options.count
    if targets is None or options.group is not None:
        return None
    return sum(end - consumer.position(partition) for partition, end in targets.items())


async def _targets(consumer: "Consumer", options: ConsumeOptions) -> Offsets | None:
    """Return the end offsets of all partitions of a group's topics; the consumer stops at the ends of its own ones."""
    return None if options.end is None else await consumer.end_offsets()


class _RecordPrinter:
    """Prints records until their number or all end offsets are reached."""

    def __init__(
        self, consumer: "Consumer", output: "RecordOutput", options: ConsumeOptions, targets: Offsets | None
    ) -> None:
        self._consumer = consumer
        self._output = output
        self._targets = targets
        self._grouped = options.group is not None

    async def run(self, *, may_switch: bool = False) -> None:
        """``may_switch``: the consumer has no isolation level, and can switch to ``read_committed`` at any time."""
        import asyncio

        from ottla.cli.output.pipe import check_reader
        from ottla.client._internal import reads_committed

        if self._targets == {}:
            return
        flush = sys.stdout.buffer.flush
        loop = asyncio.get_running_loop()
        deadline = loop.time() + SETTLE_SECONDS
        while True:
            # Each batch contains records of one partition.
            for batch in await self._consumer.poll(POLL_SECONDS):
                first_left = batch[0]
                if not self._output.is_full:
                    seen = await self._take(batch)
                    if seen == len(batch):
                        continue
                    first_left = batch[seen]
                self._stop_at(first_left)
                break
            flush()
            check_reader()
            if may_switch and reads_committed(self._consumer):
                may_switch = False
                await self._end_before_open_transactions()
            if self._output.is_full or self._reached(late=loop.time() >= deadline):
                return
            await asyncio.sleep(0)

    async def _end_before_open_transactions(self) -> None:
        """Lower the end offsets, which the consumer may never reach now that it reads only committed records."""
        if self._targets is not None:
            stable = await self._consumer.end_offsets()
            self._targets = {key: min(end, stable.get(key, end)) for key, end in self._targets.items()}

    async def _take(self, batch: "RecordBatch") -> int:
        """Print records of the batch. Return the number of records read, including filtered ones."""
        seen = len(batch)
        if self._targets is not None:
            end = self._targets.get(TopicPartition(batch.topic, batch.partition), 0)
            seen = bisect_left(batch.offsets, end)
        await self._output.add(batch.records if seen == len(batch) else batch[:seen])
        if self._output.is_full:
            assert self._output.last is not None
            return bisect_right(batch.offsets, self._output.last.offset)
        return seen

    def _stop_at(self, record: "ConsumerRecord") -> None:
        """Stop reading the partition at this record, which was not printed and therefore is not committed."""
        partition = TopicPartition(record.topic, record.partition)
        self._consumer.seek({partition: record.offset})
        self._consumer.pause(partition)

    def _reached(self, *, late: bool) -> bool:
        """Return True if all records before the end offsets were returned by ``poll``.

        Positions are compared, because the last offsets may contain no records.
        """
        if self._targets is None:
            return False
        targets = self._targets
        if self._grouped:
            mine = self._consumer.assignment()
            if not mine:
                return late
            targets = {partition: end for partition, end in targets.items() if partition in mine}
        return all(self._consumer.position(partition) >= end for partition, end in targets.items())
