"""`ottla produce`: send the lines or JSON documents of stdin or of files to a topic, as they are read."""

import os
import re
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import HELP_NAMES, Failure, Number, complete_topic, connection_options
from ottla.cli.output.printing import Progress, say
from ottla.cli.records.csv.options import CsvOptions, csv_options
from ottla.cli.records.input_detection import quoted_csv_line
from ottla.cli.records.lines import Chunk, FileSplitter, LineSplitter, Splitter
from ottla.cli.records.parsers import (
    FIX_LINE,
    JSON_FORMATS,
    VALUE_FORMATS,
    Parse,
    Parsed,
    ProduceOptions,
    parser,
    read_chunk,
    read_separator,
    split,
)
from ottla.cli.records.schema_values import SchemaOptions, Schemas, registry_option

if TYPE_CHECKING:
    import asyncio

    from ottla.cli.records.files.reading import Input
    from ottla.cli.records.placement import Placement
    from ottla.client import Producer

BATCH_BYTES: Final = 256 * 1024
PACE_SECONDS: Final = 0.005
DRAIN_SECONDS: Final = 10.0
"""How long the command waits for acknowledgements after the first Ctrl-C. A second Ctrl-C ends it at once."""
_CSV_NAME: Final = re.compile(r"\.[ct]sv(\.gz|\.zstd?)?$", re.IGNORECASE)
EXAMPLES: Final = """\b
Examples:
  echo 'hello, world' | ottla produce greetings
  ottla produce events events.jsonl                     # one JSON value per line
  ottla produce orders order.json                       # an indented document
  ottla produce orders -f array --key-field id a.json   # one record per element
  ottla produce orders -f csv --key-column id a.csv     # one JSON object per row
  ottla produce orders -f csv --infer-types a.csv.gz    # with numbers and nulls
  ottla produce orders --key-field id a.parquet         # one JSON object per row
  ottla produce photos -f file a.png b.png              # one record per file
  ottla produce prices -K : prices.txt                  # key:value
  ottla produce orders -f '%k\\t%h\\t%v' a.tsv b.tsv      # key, headers, value
  ottla consume a -e -f json |
    ottla produce b -f json --keep-partitions           # a copy, with new offsets
  echo '{"id": 7}' | ottla produce orders --schema order.avsc
"""


def _delay(_ctx: click.Context, _parameter: click.Parameter, text: str | None) -> int | None:
    if text is None:
        return None
    from ottla.model.delays import DELAY_MS_MAX
    from ottla.operations.positions import parse_duration

    try:
        delay_ms = parse_duration(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
    if delay_ms > DELAY_MS_MAX:
        raise click.BadParameter(f"{text!r} is longer than ten years")
    return delay_ms


@click.command(name="produce", context_settings=HELP_NAMES, epilog=EXAMPLES)
@click.argument("topic", shell_complete=complete_topic)
@click.argument("files", metavar="[FILE]...", nargs=-1, type=click.Path(exists=True, dir_okay=False, allow_dash=True))
@click.option(
    "-f",
    "--format",
    "form",
    default="auto",
    show_default=True,
    metavar="auto|lines|document|array|csv|file|json|TEMPLATE",
    help="auto: lines, but an indented JSON document is one value, and so is each row of Parquet. "
    "lines: each line is a value, JSON or not. "
    "document: each JSON document is a value. array: each element of a JSON array is a value. "
    "csv: each row becomes a JSON object of strings or of --infer-types, or a value of --schema. "
    "file: each file is one value, with its bytes unchanged. "
    "json: the output of `consume -f json` or `kcat -J`, with keys and headers. Or a template "
    "of fields with separators: %k %v %p %T %h, %k{hex}, %v{base64}.",
)
@click.option("-k", "--key", help="The key of every record.")
@click.option("--key-field", metavar="NAME", help="The field of a JSON value to use as the key; may be nested: a.b.")
@click.option(
    "-K", "--key-separator", metavar="SEP", help="Split each line into key and value at SEP, which may be \\t."
)
@click.option("-p", "--partition", type=Number(0), help="Send all records to this partition.")
@click.option("-H", "--header", "headers", metavar="NAME=VALUE", multiple=True, help="Add a header; repeatable.")
@click.option(
    "-Z", "--empty-is-null", is_flag=True, help="Send empty values as null (tombstones on a compacted topic)."
)
@click.option(
    "--raw",
    is_flag=True,
    help="Send the bytes of each line unchanged, including a trailing CR, a byte-order mark, UTF-16, and compressed "
    "or other binary data.",
)
@click.option(
    "--schema",
    metavar="FILE|latest",
    help="Serialize JSON or CSV values with a schema: the one in FILE, which is registered for the topic, or the "
    "latest registered one.",
)
@click.option("--key-schema", metavar="FILE|latest", help="Like --schema, for keys.")
@click.option("--message", metavar="NAME", help="Message type in a .proto FILE.  [default: the first]")
@registry_option
@csv_options
@click.option("--timestamp", "timestamp_ms", type=Number(0), metavar="MS", help="The timestamp of every record.")
@click.option(
    "--delay",
    "delay_ms",
    metavar="DURATION",
    callback=_delay,
    help="Deliver each record after this time, such as 90s or 1d12h. That takes a running worker, or `ottla topic "
    "deliver`.",
)
@click.option(
    "--keep-partitions/--no-keep-partitions",
    default=None,
    help="JSON: send each record to the partition it names, not to that of its key.  [default: only if the records "
    "were read from this topic]",
)
@click.option(
    "--acks",
    type=click.Choice(["all", "1", "0"]),
    default="all",
    show_default=True,
    help="Acknowledgements required for each record.",
)
@click.option(
    "-z",
    "--compression",
    type=click.Choice(["none", "gzip", "snappy", "lz4", "zstd"]),
    default="none",
    show_default=True,
    help="Compression codec.",
)
@click.option("--rate", type=Number(1), metavar="RECORDS", help="Maximum records per second.")
@connection_options
def command(
    form: str, connection: Connection, acks: str, compression: str, *, files: Sequence[str], raw: bool, **rest: Any
) -> None:
    """Send FILEs or stdin to TOPIC, one record per line or per indented JSON document.

    gzip and zstd are unpacked, and each row of a Parquet file becomes a JSON object. Other binary files are refused.

    The line ending (LF or CRLF) is removed. UTF-16 with a byte-order mark is converted to UTF-8; other encodings, such
    as Latin-1, are sent unchanged. A missing topic is created if the broker allows auto-creation.

    A record with the header ottla.expected.offset is a conditional append. The command waits for its result, and stops
    at a conflict.
    """
    from ottla.cli.records.files.reading import Input

    given = {name: rest.pop(name) for name in ("registry", "key_schema", "schema", "message")}
    schemas = SchemaOptions(connection=connection, **given) if given["schema"] or given["key_schema"] else None
    csv = CsvOptions(**{name: rest.pop(name) for name in CsvOptions.__struct_fields__})
    options = _options(**rest)
    _check_csv(form, csv, options, raw=raw)
    _check_json(form, options)
    if csv.infer_types and given["schema"]:
        raise click.UsageError("--infer-types and --schema are mutually exclusive")
    if schemas is None and not csv.infer_types and (csv.decimal_mark or csv.date_order):
        raise click.UsageError(
            "--decimal-mark and --date-order need --schema or --infer-types: otherwise cells stay text"
        )
    if form.lower() == "auto" and schemas is None and not raw:
        _warn_of_csv_files(files)
    raw = raw or form.lower() == "file"
    reading = _InputFormat(
        name=form.lower(),
        raw=raw,
        parse=None
        if form.lower() == "csv"
        else _parser(form, options, has_schemas=schemas is not None, has_key_schema=bool(given["key_schema"])),
        csv=csv if form.lower() == "csv" else None,
        schemas=schemas,
    )
    arguments = {"acks": acks if acks == "all" else int(acks), "compression": compression}
    source = Input(files, raw=raw, detects_format=reading.name == "auto" and options.separator is None)
    run_client(_produce(connection, source, reading, arguments, options))


class _InputFormat(NamedTuple):
    """How the input becomes records. Without ``parse`` and ``csv``, lines are plain values and are sent in chunks."""

    name: str
    raw: bool
    parse: Parse | None
    csv: CsvOptions | None
    schemas: SchemaOptions | None

    @property
    def reads_lines(self) -> bool:
        return self.name in ("auto", "lines")

    def splitter(self, options: ProduceOptions, schemas: Schemas | None, source: str) -> Splitter:
        """Return the splitter for one file."""
        from ottla.cli.records.json_input.detection import ArrayDetector, DocumentDetector
        from ottla.cli.records.json_input.documents import DocumentSplitter

        if self.name == "file":
            return FileSplitter(source)
        if self.name in JSON_FORMATS:
            return DocumentSplitter(source, elements=self.name == "array", keeps_space=self.raw)
        splitter: Splitter = LineSplitter(source, raw=self.raw)
        if not self.reads_lines or options.separator is not None:
            return splitter
        if self.name == "auto":
            splitter = DocumentDetector(source, raw=self.raw)
        if schemas is not None and not self.raw:
            return ArrayDetector(source, splitter, schemas.takes_arrays)
        return splitter


def _parser(form: str, options: ProduceOptions, *, has_schemas: bool, has_key_schema: bool) -> Parse | None:
    parse = parser(form, options, always=has_schemas or options.key_field is not None or bool(options.delay_ms))
    if parse is None or options.key_field is None:
        return parse
    from ottla.cli.records.json_input.keys import with_key_field

    return with_key_field(parse, options.key_field, as_json=has_key_schema)


def _check_json(form: str, options: ProduceOptions) -> None:
    """Reject options that do not fit JSON values."""
    if form.lower() in (*JSON_FORMATS, "file") and options.separator is not None:
        raise click.UsageError(f"-K does not apply to -f {form}: pass --key-field NAME")
    if form.lower() in (*JSON_FORMATS, "file") and options.keep_partitions:
        raise click.UsageError("--keep-partitions needs -f json")
    if form.lower() in VALUE_FORMATS and options.keep_partitions:
        # Only a warning, because earlier releases accepted it with lines.
        say("warning: --keep-partitions has no effect without -f json, so each line is sent as a value")
    if options.key_field is None:
        return
    if form.lower() == "csv":
        raise click.UsageError("--key-field does not apply to CSV: pass --key-column NAME")
    if form.lower() not in VALUE_FORMATS:
        raise click.UsageError("--key-field cannot be combined with -f json or a template, which have their own keys")
    if options.key is not None or options.separator is not None:
        raise click.UsageError("--key-field, --key and --key-separator are mutually exclusive")


def _check_csv(form: str, csv: CsvOptions, options: ProduceOptions, *, raw: bool) -> None:
    """Reject options that would have no effect in the chosen format."""
    given = [f"--{name.replace('_', '-')}" for name in csv.__struct_fields__ if getattr(csv, name) is not None]
    if form.lower() != "csv":
        if given:
            hint = "; for JSON, pass --key-field" if given[0] == "--key-column" else ""
            raise click.UsageError(f"{given[0]} needs -f csv{hint}")
        return
    if options.separator is not None:
        raise click.UsageError("-K does not apply to CSV: pass --key-column NAME, and --delimiter if necessary")
    if options.key is not None and csv.key_column is not None:
        raise click.UsageError("--key and --key-column are mutually exclusive")
    if raw or options.keep_partitions:
        raise click.UsageError(f"{'--raw' if raw else '--keep-partitions'} does not apply to CSV")


def _warn_of_csv_files(files: Sequence[str]) -> None:
    """Only warn, because earlier releases sent such files as lines."""
    if (name := next(filter(_CSV_NAME.search, files), None)) is not None:
        say(
            f"warning: {name} is sent line by line, so a header becomes a record too; -f csv sends each row as a JSON "
            "object, and -f lines omits this warning"
        )


def _options(*, key: str | None, key_separator: str | None, headers: Sequence[str], **rest: Any) -> ProduceOptions:
    separator = None if key_separator is None else read_separator(key_separator)
    if key is not None and separator is not None:
        raise click.UsageError("--key and --key-separator are mutually exclusive")
    if separator == b"":
        raise click.UsageError("--key-separator must not be empty")
    if rest["keep_partitions"] is None and (key is not None or rest["partition"] is not None):
        rest["keep_partitions"] = False
    return ProduceOptions(
        key=None if key is None else os.fsencode(key),
        separator=separator,
        headers=tuple(_header(text) for text in headers),
        **rest,
    )


def _header(text: str) -> tuple[str, bytes]:
    name, equals, value = text.partition("=")
    if not equals:
        raise click.BadParameter(f"{text!r} is not of the form NAME=VALUE", param_hint="-H")
    return name, os.fsencode(value)


async def _produce(
    connection: Connection,
    source: "Input",
    reading: _InputFormat,
    arguments: dict[str, Any],
    options: ProduceOptions,
) -> None:
    is_read_first = reading.csv is not None and reading.csv.infer_types
    progress = Progress("sent", total=None if is_read_first else source.size(), shown=not source.typed)
    sending: _InputSender | None = None
    try:
        async with connection.producer(batch_size=BATCH_BYTES, **arguments) as producer:
            schemas = None if reading.schemas is None else await reading.schemas.register(producer, options.topic)
            if source.typed:
                say("enter one record per line; press Ctrl-D to finish")
            placement = None
            if reading.name == "json" and options.keep_partitions is None:
                from ottla.cli.records.placement import Placement

                placement = Placement(connection, producer, options.topic)
            sending = _InputSender(producer, source, options, progress, placement)
            await sending.run(reading, schemas)
    except (Exception, KeyboardInterrupt) as error:
        progress.end()
        if sending is not None and (sending.records or isinstance(error, Failure)):
            say(sending.outcome())
        raise (click.Abort if isinstance(error, KeyboardInterrupt) else error) from None
    progress.end()
    if sys.stderr.isatty() or options.rate is not None:
        say(progress.text())


class _InputSender:
    """Sends the input with the producer, at most at the requested rate, and counts the acknowledged records."""

    def __init__(
        self,
        producer: "Producer",
        source: "Input",
        options: ProduceOptions,
        progress: Progress,
        placement: "Placement | None",
    ) -> None:
        import asyncio

        from ottla.cli.records.deliveries import InputDeliveries

        self.records = 0
        """The number of records that were passed to the producer."""
        self._producer = producer
        self._source = source
        self._options = options
        self._deliveries = InputDeliveries()
        self._progress = progress
        self._placement = placement
        self._bytes_counted = 0
        self._began = asyncio.get_running_loop().time()

    async def run(self, reading: _InputFormat, schemas: Schemas | None) -> None:
        """Send the input and wait until it is acknowledged. Raises ``KeyboardInterrupt`` after Ctrl-C.

        Ctrl-C only ends the input. Records that were read before are still sent, so the topic has a prefix of the
        input.
        """
        import asyncio

        try:
            async with asyncio.timeout(None) as limit:
                _stop_on_interrupt(self._source, limit)
                await self._send(reading, schemas)
        except TimeoutError:
            if not self._source.stopped:
                raise
        if self._source.stopped:
            raise KeyboardInterrupt

    async def _send(self, reading: _InputFormat, schemas: Schemas | None) -> None:
        if reading.csv is not None:
            await self._send_csv(reading.csv, schemas or Schemas(self._options.topic, {}))
        else:
            await self._send_chunks(reading, schemas)
        await self._deliveries.wait()

    async def _send_csv(self, csv: CsvOptions, schemas: Schemas) -> None:
        from ottla.cli.records.csv.inference import typed_csv_records
        from ottla.cli.records.csv.records import csv_records

        read = typed_csv_records if csv.infer_types else csv_records
        async for name, records, size in read(self._source, csv, self._options, schemas):
            before = self.records
            await self._send_records(f"{name}, line", records)
            self._advance(self.records - before, size)

    async def _send_chunks(self, reading: _InputFormat, schemas: Schemas | None) -> None:
        parse = reading.parse
        if schemas is not None and parse is not None:
            parse = schemas.parser(parse)
        warns_of_csv = reading.reads_lines and schemas is None and not reading.raw
        separator = self._options.separator if warns_of_csv else None
        async for chunk in self._source.chunks(partial(reading.splitter, self._options, schemas)):
            if separator is not None and (line := quoted_csv_line(chunk, separator)) is not None:
                say(
                    f"warning: {chunk.source}line {line} looks like CSV, but -K only splits at the first separator and "
                    "keeps quotes and header; -f csv --key-column NAME parses CSV (--raw omits this warning)"
                )
                separator = None
            before = self.records
            if parse is None:
                await self._send_lines(chunk)
            elif self._placement is None:
                await self._send_records(chunk.place, read_chunk(chunk, parse))
            else:
                await self._send_records(chunk.place, await self._placement.placed(chunk, read_chunk(chunk, parse)))
            self._advance(self.records - before, chunk.size)

    def _advance(self, records: int, size: int) -> None:
        self._progress.add(records, size, self._source.bytes_read - self._bytes_counted)
        self._bytes_counted = self._source.bytes_read
        self._deliveries.check()

    def outcome(self) -> str:
        """Return a text with the number of acknowledged records, after which another attempt must continue."""
        if not self.records:
            return "nothing was sent"
        text = f"{self._deliveries.acknowledged:,} of {self.records:,} records were acknowledged"
        pending = self._deliveries.pending
        return text + (f"; the outcome of {pending:,} more is unknown" if pending else "")

    async def _send_lines(self, chunk: Chunk) -> None:
        """Send a whole chunk of lines in one call, which is the fast way."""
        options = self._options
        records: Sequence[Any]
        if options.separator is None:
            records = chunk.lines if options.key is None else [(options.key, line) for line in chunk.lines]
            lines = ((number, options.key, line) for number, line in enumerate(chunk.lines, chunk.number + 1))
        else:
            pairs = read_chunk(chunk, partial(split, separator=options.separator))
            records = list(pairs.values())
            lines = ((number, key, value) for number, (key, value) in pairs.items())
        self.records += len(records)
        delivery = self._deliveries.add(chunk.place, lines)
        await self._producer.send_many(options.topic, records, partition=options.partition, delivery=delivery)

    async def _send_records(self, place: str, records: Mapping[int, Parsed]) -> None:
        """Send records, given by their line numbers, and wait for the result of each conditional one.

        After a conflict, the condition of the next line could hold for the record of another writer.
        """
        from ottla.client import EXPECTED_OFFSET

        unconditional: dict[int, Parsed] = {}
        for number, record in records.items():
            _, _, headers, _, _ = record
            if not headers or EXPECTED_OFFSET not in dict(headers):
                unconditional[number] = record
                continue
            await self._queue(place, unconditional)
            unconditional = {}
            await self._queue(place, {number: record})
            await self._deliveries.wait()
        await self._queue(place, unconditional)

    async def _queue(self, place: str, records: Mapping[int, Parsed]) -> None:
        """Queue single records, because each can have its own headers and timestamp."""
        delivery = self._deliveries.add(place, ((number, key, value) for number, (key, value, *_) in records.items()))
        for number, (key, value, headers, partition, timestamp) in records.items():
            await self._keep_pace()
            if self._source.stopped:
                return
            try:
                await self._producer.send_counted(
                    self._options.topic,
                    value,
                    key=key,
                    partition=partition,
                    headers=headers,
                    timestamp_ms=timestamp,
                    delay_ms=self._options.delay_ms,
                    delivery=delivery,
                )
            except ValueError as error:
                raise Failure(f"{place} {number}: {error}", FIX_LINE) from None
            self.records += 1

    async def _keep_pace(self) -> None:
        import asyncio

        if self._options.rate is not None:
            ahead = self._began + (self.records + 1) / self._options.rate - asyncio.get_running_loop().time()
            if ahead > PACE_SECONDS:
                await asyncio.sleep(ahead)


def _stop_on_interrupt(source: "Input", limit: "asyncio.Timeout") -> None:
    """Make Ctrl-C end the input and start the timeout for the rest. A second Ctrl-C ends the command at once."""
    import asyncio
    import signal

    loop = asyncio.get_running_loop()

    def interrupt() -> None:
        source.stop()
        limit.reschedule(loop.time() + DRAIN_SECONDS)
        loop.remove_signal_handler(signal.SIGINT)
        signal.signal(signal.SIGINT, signal.default_int_handler)

    loop.add_signal_handler(signal.SIGINT, interrupt)
