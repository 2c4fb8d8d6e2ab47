"""The options of ``COPY ... TO STDOUT`` and its three formats (PostgreSQL's manual, "COPY", "File Formats"). No I/O.

The data is divided into messages as by PostgreSQL, because ADBC and connectorx expect one row in each.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.messages import with_lengths

Option = str | tuple[str, ...] | None
"""The value of an option: a word or a string, a list of columns, or nothing."""

_BINARY_HEADER: Final = b"PGCOPY\n\xff\r\n\0" + bytes(8)
_BINARY_TRAILER: Final = b"\xff\xff"
_CONTROL_LETTERS: Final = {b"\b": b"b", b"\f": b"f", b"\n": b"n", b"\r": b"r", b"\t": b"t", b"\v": b"v"}
_OPTIONS: Final = {
    "binary": ("format", "encoding", "header"),
    "text": ("format", "encoding", "header", "delimiter", "null"),
    "csv": ("format", "encoding", "header", "delimiter", "null", "quote", "escape", "force_quote"),
}
_BOOLEANS: Final = {"true": True, "on": True, "1": True, "false": False, "off": False, "0": False}


class CopyOptions(Struct, frozen=True, kw_only=True):
    """Checked options, with the defaults of their format."""

    format: str
    header: bool
    delimiter: bytes
    null: bytes
    quote: bytes
    escape: bytes
    force_quote: tuple[str, ...] | None
    """None stands for all columns."""


def copy_options(given: Mapping[str, Option]) -> CopyOptions:
    """Raises ``PostgresError`` for options that PostgreSQL refuses, and for an encoding other than UTF-8."""
    name = _text(given, "format", "text")
    if name not in _OPTIONS:
        raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, f'COPY format "{name}" not recognized')
    for option in given:
        if option not in _OPTIONS[name]:
            raise PostgresError(SqlState.SYNTAX_ERROR, f'option "{option}" not recognized for the format {name}')
    if not re.fullmatch("utf-?8|unicode", _text(given, "encoding", "utf8"), re.IGNORECASE):
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, "the encoding of COPY must be UTF8")
    header = "header" in given and _BOOLEANS.get(str(given["header"] or "true").lower())
    if header is None:
        raise PostgresError(SqlState.SYNTAX_ERROR, "header requires a Boolean value")
    forced = given.get("force_quote", ())
    if forced != "*" and not isinstance(forced, tuple):
        raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, "force_quote requires a list of column names, or *")
    quote = _text(given, "quote", '"')
    options = CopyOptions(
        format=name,
        header=header,
        delimiter=_text(given, "delimiter", "," if name == "csv" else "\t").encode(),
        null=_text(given, "null", "" if name == "csv" else "\\N").encode(),
        quote=quote.encode(),
        escape=_text(given, "escape", quote).encode(),
        force_quote=forced if isinstance(forced, tuple) else None,
    )
    _require_unambiguous(options)
    return options


def _text(given: Mapping[str, Option], name: str, default: str) -> str:
    value = given.get(name, default)
    if not isinstance(value, str):
        raise PostgresError(SqlState.SYNTAX_ERROR, f"{name} requires a word or a string")
    return value


def _require_unambiguous(options: CopyOptions) -> None:
    is_csv = options.format == "csv"
    reserved = options.quote if is_csv else b"\\.abcdefghijklmnopqrstuvwxyz0123456789"
    if options.header and options.format == "binary":
        message = "cannot specify HEADER in BINARY mode"
    elif any(len(character) != 1 for character in (options.delimiter, options.quote, options.escape)):
        message = "COPY delimiter, quote and escape must be single one-byte characters"
    elif options.delimiter in b"\r\n" + reserved:
        message = f"COPY delimiter cannot be {options.delimiter.decode()!r}"
    elif set(options.null) & set(b"\r\n" + options.delimiter + (options.quote if is_csv else b"")):
        message = "COPY null representation cannot contain a line break, the delimiter or the quote"
    else:
        return
    raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, message)


class CopyEncoder:
    """Returns the bodies of the CopyData messages of one COPY: ``start``, any number of ``rows``, then ``end``."""

    def __init__(self, options: CopyOptions, names: Sequence[str]) -> None:
        for name in options.force_quote or ():
            if name not in names:
                raise PostgresError(SqlState.UNDEFINED_COLUMN, f'column "{name}" does not exist')
        self.is_binary = options.format == "binary"
        self._options = options
        self._names = names
        self._forced = [options.force_quote is None or name in options.force_quote for name in names]
        self._unsent = _BINARY_HEADER
        self._escaped_in_text = _any_of(b"".join(_CONTROL_LETTERS) + b"\\" + options.delimiter)
        self._quoted_in_csv = _any_of(b"\r\n" + options.delimiter + options.quote)
        self._escaped_in_csv = _any_of(options.quote + options.escape)

    def start(self) -> list[bytes]:
        if not self._options.header:
            return []
        return self._lines([[name.encode()] for name in self._names], forced=[False] * len(self._names))

    def rows(self, columns: Sequence[Sequence[bytes | None]]) -> list[bytes]:
        """Take values in the binary format for a binary COPY, and otherwise in the text format."""
        if not self.is_binary:
            return self._lines(columns, forced=self._forced)
        count = len(columns).to_bytes(2)
        rows = [count + b"".join(row) for row in zip(*map(with_lengths, columns), strict=True)]
        if rows:
            rows[0] = self._unsent + rows[0]
            self._unsent = b""
        return rows

    def end(self) -> list[bytes]:
        return [self._unsent + _BINARY_TRAILER] if self.is_binary else []

    def _lines(self, columns: Sequence[Sequence[bytes | None]], *, forced: Sequence[bool]) -> list[bytes]:
        cells = [
            [self._cell(value, is_forced=is_forced) for value in column]
            for column, is_forced in zip(columns, forced, strict=True)
        ]
        return [self._options.delimiter.join(row) + b"\n" for row in zip(*cells, strict=True)]

    def _cell(self, value: bytes | None, *, is_forced: bool) -> bytes:
        options = self._options
        if value is None:
            return options.null
        if options.format == "text":
            return self._escaped_in_text.sub(lambda found: b"\\" + _CONTROL_LETTERS.get(found[0], found[0]), value)
        ends_the_data = value == b"\\." and len(self._names) == 1
        if is_forced or ends_the_data or value == options.null or self._quoted_in_csv.search(value):
            escaped = self._escaped_in_csv.sub(lambda found: options.escape + found[0], value)
            return options.quote + escaped + options.quote
        return value


def _any_of(characters: bytes) -> re.Pattern[bytes]:
    return re.compile(b"[%b]" % re.escape(characters))
