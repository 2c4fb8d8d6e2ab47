"""The formats in which `ottla produce` reads a line: a value, KEY SEP VALUE, a template, or JSON."""

import os
import re
from collections.abc import Callable
from typing import Final

import click
from msgspec import Struct

from ottla.cli.options import Failure
from ottla.cli.records.lines import Chunk
from ottla.cli.records.ndjson import Header, NotARecord, decode_line

FIX_LINE: Final = "correct the input and rerun, without any acknowledged records; see `ottla produce --help`."
JSON_FORMATS: Final = ("document", "array")
VALUE_FORMATS: Final = ("auto", "lines", "file", *JSON_FORMATS)
"""The formats that differ only in how the input is split."""
PLAIN_JSON: Final = "-f json reads the output of `consume -f json`; to send JSON lines unchanged, omit -f."


class ProduceOptions(Struct, frozen=True, kw_only=True):
    """The options that apply to every record."""

    topic: str
    key: bytes | None = None
    key_field: str | None = None
    separator: bytes | None = None
    partition: int | None = None
    headers: tuple[tuple[str, bytes], ...] = ()
    keep_partitions: bool | None = False
    """None leaves it to ``placement``, which gets the partitions that the lines name."""
    empty_is_null: bool = False
    timestamp_ms: int | None = None
    rate: int | None = None
    delay_ms: int | None = None


Parsed = tuple[bytes | None, bytes | None, tuple[Header, ...], int | None, int | None]
"""Key, value, headers, partition, timestamp."""
Parse = Callable[[bytes], Parsed | None]
"""Parses a line; returns ``None`` for a blank line without a record. Raises ``ValueError`` for a wrong format."""


def read_chunk[T](chunk: Chunk, parse: Callable[[bytes], T | None]) -> dict[int, T]:
    """Return the results of ``parse`` by line number, without blank lines. Raises ``Failure`` for a wrong line."""
    records = {}
    for number, line in enumerate(chunk.lines, chunk.number + 1):
        try:
            record = parse(line)
        except ValueError as error:
            fix = PLAIN_JSON if isinstance(error, NotARecord) else FIX_LINE
            raise Failure(f"{chunk.place} {number}: {error}", fix) from None
        if record is not None:
            records[number] = record
    return records


def parser(form: str, options: ProduceOptions, *, always: bool = False) -> Parse | None:
    """Return the parser of a format; ``None`` for lines that consist only of a value, or of a key and a value, unless
    it is ``always`` needed.
    """
    if form.lower() == "json":
        return _parse_json(options)
    if form.lower() not in VALUE_FORMATS:
        return _parse_template(form, options)
    plain = not (always or options.headers or options.empty_is_null or options.timestamp_ms is not None or options.rate)
    return None if plain else _parse_line(options)


def split(line: bytes, separator: bytes) -> tuple[bytes, bytes] | None:
    """Split a line into key and value; return ``None`` for a blank line. Raises ``ValueError``."""
    key, found, value = line.partition(separator)
    if found:
        return key, value
    if line.strip():
        raise ValueError(f"no key separator {quoted(separator)} in {quoted(line[:60])}")
    return None


def read_separator(text: str) -> bytes:
    r"""Parse a separator. ``\t``, ``\0``, ``\001``, ``\u0001`` and the like are characters, ``\xHH`` is a byte."""
    return b"".join([_unescape(piece) for piece in _PIECES.findall(text)])


def quoted(data: bytes) -> str:
    """Format bytes for a message: as text in quotes, with escapes for characters that a terminal does not show."""
    text = data.decode("utf-8", "backslashreplace")
    return "'" + "".join([char if char.isprintable() else repr(char)[1:-1] for char in text]) + "'"


_PIECES: Final = re.compile(r"\\x[0-9A-Fa-f]{2}|\\u[0-9A-Fa-f]{4}|\\[0-7]{1,3}|\\[abfnrtv\\]|[^\\]+|\\")


def _unescape(piece: str) -> bytes:
    if piece.startswith("\\x"):
        return bytes.fromhex(piece[2:])
    if piece.startswith("\\") and len(piece) > 1:
        return piece.encode("ascii").decode("unicode_escape").encode()
    return os.fsencode(piece)


def _parse_line(options: ProduceOptions) -> Parse:
    def from_line(line: bytes) -> Parsed | None:
        pair = (options.key, line) if options.separator is None else split(line, options.separator)
        if pair is None:
            return None
        key, value = pair
        sent = None if options.empty_is_null and not value else value
        return key, sent, options.headers, options.partition, options.timestamp_ms

    return from_line


def _parse_template(form: str, options: ProduceOptions) -> Parse:
    from ottla.cli.records.templates import compile_reader

    if options.separator is not None:
        raise click.UsageError("-K cannot be combined with a template, which defines its own separators")
    try:
        read = compile_reader(form)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="-f") from None

    def from_template(line: bytes) -> Parsed | None:
        try:
            fields = read(line)
        except ValueError:
            if not line.strip():
                return None
            raise
        return (
            fields.key if options.key is None else options.key,
            None if options.empty_is_null and not fields.value else fields.value,
            fields.headers + options.headers,
            fields.partition if options.partition is None else options.partition,
            fields.timestamp if options.timestamp_ms is None else options.timestamp_ms,
        )

    return from_template


def _parse_json(options: ProduceOptions) -> Parse:
    def from_json(line: bytes) -> Parsed | None:
        if not line.strip():
            return None
        record = decode_line(line)
        partition = options.partition if options.keep_partitions is False else record.partition
        key = record.key if options.key is None else options.key
        timestamp = record.timestamp if options.timestamp_ms is None else options.timestamp_ms
        return key, record.value, record.headers + options.headers, partition, timestamp

    return from_json
