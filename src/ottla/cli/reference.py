"""The reference pages of the command line and of the errors, generated from the commands."""

import re
from collections.abc import Iterator
from textwrap import dedent
from typing import Any, Final

import click

from ottla.cli.main import COMMANDS, EXIT_CODES, root

CONNECTION_OPTIONS: Final = ("profile", "command_config", "settings", "bootstrap")
EXAMPLES: Final = "Examples:\n"
_INTRODUCTION: Final = """\
# Command line

This page is generated from `src/ottla/cli` by `tools/generate_cli_docs.py`.

Every command works with any Kafka cluster, Ottla's or Apache's. Data goes to stdout, messages to stderr.

## Connection options

Commands that connect to a cluster take these options. Later rows override earlier ones.

{connection}
Without them, `KAFKA_BOOTSTRAP_SERVERS` sets the brokers, and the current profile supplies everything else
(`ottla profile use`). Settings use the Java client's or librdkafka's names: `security.protocol`, `sasl.mechanism`,
`sasl.username`, `ssl.ca.location` and so on. A user, a trust store or a client certificate replaces that of an earlier
source under either name. A current profile with `ottla.own.addresses.only=true`, such as that of
`ottla start --secure`, is not used for other brokers or service URLs than its own.

## Output

Listings and descriptions take `-o table|wide|json|ndjson|yaml`. The JSON structure is stable: fields may be added,
but are never changed or removed. `-o help` prints it, and this page shows it.

Irreversible commands show a preview and ask for confirmation. Without a terminal they fail unless
`--yes` is given.

## Positions in a topic

A position is `start`, `end`, an offset, `-N` (before the end), `+N` (after the start), `@TIME` (epoch milliseconds,
`2026-01-31T12:00`, or `-1h` for an hour ago); `FROM:TO` is a range.

## Files for `ottla produce`

| in the file | what is sent |
|---|---|
| lines that end with LF or CRLF | one record per line, without the line ending |
| a byte-order mark | nothing: it is removed |
| UTF-16 with a byte-order mark | the text as UTF-8 |
| Latin-1 and other bytes | the bytes unchanged |
| a blank line | an empty value; nothing with `-K`, `--key-field`, a template of several fields, or `-f json` |
| indented JSON documents, as `jq .` prints them | one record per document; with `-f lines`, one per line |
| a JSON array | one record; one per element with `-f array`, or with a `--schema` that is not an array |
| gzip or zstd, also of several members | the unpacked content, by these same rules |
| Parquet, without `-f` and `-K` | one JSON object per row; needs `ottla[analytics]` |
| [CSV](../clients/csv.md) | one JSON object per row with `-f csv`; without `-f` its lines, and a warning for `*.csv` |
| other archives, spreadsheets, images, PDF, Avro containers, databases | nothing: the file is refused |

Binary files are recognized by their content, also on stdin. To send binary data, use `-f file`, which sends each file
unchanged as one record, or `--raw`, with which only LF ends a line and all other bytes are sent unchanged. Without `-f`
and `-K`, binary data of an unknown kind is split into lines with a warning. It is refused if it is a file of at least
1 KiB that does not end with LF.

A compressed file is checked to its end before its first record is sent. A pipe is unpacked as it arrives, so an error
reports how many records were acknowledged; with zstd, the last lines may wait for more input. Memory does not grow with
the input.

A row of Parquet has the JSON of [`ottla query --to-topic`](analytics.md#formats-of-a-write), and takes `--key-field`
and `--schema` like any JSON value. Integers, decimals and timestamps keep all digits, dates and times are ISO 8601, and
bytes are Base64. A column of Parquet's type `INTERVAL` is an error. Parquet from a pipe is first copied to a temporary
file.

A JSON value of several lines is sent without the space between its tokens, unless `-f document` or `-f array` is
combined with `--raw`. Numbers, strings and the order of fields stay as they are written. `-f array` reads an array of
any size, and keeps one element in memory. At a syntax error the command stops with the line and column, and reports how
many records it has sent: all complete documents or elements before the error.

Without `-f`, a document is recognized by its first two lines, at the beginning of a file or after JSON lines. In other
text, a line with only a bracket causes a warning. Lines from a pipe or a terminal are sent at once, except
that one which opens a document waits for the next.

## Exit codes

{exit_codes}"""
_MESSAGES_INTRODUCTION = """# Messages and how to fix them

This page explains the messages of statuses, health checks, warnings and logs. `ottla explain` finds the same entries by
name, by words, or from a message that you paste with its names and numbers:

```
ottla explain dropped-late
ottla explain replication slot
ottla explain 'the slot shop retains 2147483648 bytes of WAL'
```

A word in braces stands for a name or a number, and a message may continue after the part that is shown. The wording can
change between releases; the names of the entries stay. [Errors](errors.md) has Kafka's error codes. This page is
generated by `tools/generate_cli_docs.py`."""


def markdown() -> str:
    """Return the page of the command line."""
    context = click.Context(root, info_name="ottla")
    parts = [_INTRODUCTION.format(connection=_connection_options(context), exit_codes=_exit_codes())]
    for name in sorted(COMMANDS):
        command = root.get_command(context, name)
        assert command is not None
        parts += _section(command, f"ottla {name}", 2)
    return "".join(parts).rstrip() + "\n"


def errors_markdown() -> str:
    """Return the page with all errors of Kafka, their meaning and the advice for them."""
    from ottla.client import ErrorCode
    from ottla.operations.error_catalog import MEANINGS

    lines = [
        "# Errors\n",
        "This page is generated by `tools/generate_cli_docs.py`. `ottla explain NAME` prints one entry, and",
        "`ottla explain WORD` searches the errors. A *retriable* error is transient: the same request may",
        "succeed later, and clients retry it automatically.",
        "[Messages](messages.md) has Ottla's own statuses and warnings.\n",
        "| error | code | retriable | meaning | what to do |",
        "|---|---|---|---|---|",
    ]
    for code in sorted(ErrorCode):
        if code is not ErrorCode.NONE:
            meaning = MEANINGS[code]
            again = "yes" if code.retriable else "no"
            lines.append(f"| {code.name} | {int(code)} | {again} | {meaning.text} | {meaning.advice or ''} |")
    return "\n".join(lines) + "\n"


def messages_markdown() -> str:
    """Return the page with the catalogue of messages. Each entry has a heading, so that the site's search finds it."""
    from ottla.operations.message_catalog.entries import read_sections

    parts = [_MESSAGES_INTRODUCTION]
    for section in read_sections().values():
        parts += [f"## {section.title}", section.introduction]
        for name, entry in section.entries.items():
            texts = "\n".join(f"- `` {text} ``" if "`" in text else f"- `{text}`" for text in entry.texts)
            parts += [f"### {name}", texts, entry.meaning, f"**Fix:** {entry.fix}"]
    return "\n\n".join(parts) + "\n"


def _exit_codes() -> str:
    codes = re.findall(r"(\d+) ([^,.]+)", EXIT_CODES.removeprefix("Exit codes: "))
    return "| exit code | meaning |\n|---|---|\n" + "".join(f"| {code} | {text} |\n" for code, text in codes)


def _section(command: click.Command, path: str, level: int) -> Iterator[str]:
    context = click.Context(command, info_name=path)
    yield f"\n{'#' * level} {path}\n\n"
    yield f"```\n{' '.join([path, *command.collect_usage_pieces(context)])}\n```\n\n"
    for paragraph in (command.help or "").split("\n\n"):
        yield " ".join(paragraph.split()) + "\n\n"
    options = [
        parameter for parameter in command.params if isinstance(parameter, click.Option) and not parameter.hidden
    ]
    if _connects(command):
        options = [option for option in options if option.name not in CONNECTION_OPTIONS]
    if options:
        yield "| option | description |\n|---|---|\n"
        yield from (_option(option, context) for option in options)
    if command.epilog and EXAMPLES in command.epilog:
        yield f"\n```\n{dedent(command.epilog.partition(EXAMPLES)[2]).strip()}\n```\n"
    shape = _shape_of(command)
    if shape:
        yield f"\n`-o json`:\n\n```\n{shape}\n```\n"
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            assert inner is not None
            yield from _section(inner, f"{path} {name}", level + 1)


def _connects(command: click.Command) -> bool:
    return set(CONNECTION_OPTIONS) <= {parameter.name for parameter in command.params}


def _connection_options(context: click.Context) -> str:
    """Return the options of all commands that connect to a cluster. Later ones override earlier ones."""
    command = root.get_command(context, "offsets")
    assert command is not None
    options = {parameter.name: parameter for parameter in command.params if isinstance(parameter, click.Option)}
    rows = "".join(_option(options[name], context) for name in CONNECTION_OPTIONS)
    return f"| option | description |\n|---|---|\n{rows}"


def _option(option: click.Option, context: click.Context) -> str:
    record = option.get_help_record(context)
    names, text = record if record is not None else (", ".join(option.opts), "")
    names, text = (cell.replace("|", "\\|").replace("\n", " ") for cell in (names, text))
    return f"| `{names}` | {text} |\n"


def _shape_of(command: click.Command) -> str | None:
    """Return the text that ``-o help`` prints."""
    from ottla.cli.output.json_help import describe

    shape: Any = getattr(command.callback, "shape", None)
    return None if shape is None else describe(shape)
