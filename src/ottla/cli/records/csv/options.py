"""The options of `ottla produce -f csv`."""

from collections.abc import Callable
from typing import Any, Final

import click

from ottla.cli.options import Number
from ottla.cli.records.encodings import encoding_option
from ottla.cli.records.parsers import read_separator
from ottla.formats.csv.options import CsvFormat

delimiter_option: Final = click.option(
    "--delimiter",
    metavar="CHAR",
    callback=lambda _context, _parameter, text: _delimiter(text),
    help="CSV: the field delimiter; may be \\t.  [default: from a sep= line, else detected among , ; tab |]",
)
skip_lines_option: Final = click.option(
    "--skip-lines", type=Number(0), metavar="N", help="CSV: ignore the first N lines of each file."
)


class CsvOptions(CsvFormat, frozen=True, kw_only=True):
    """The format of the input, and what becomes of its columns."""

    key_column: str | None = None
    drop_column: tuple[str, ...] | None = None
    infer_types: bool | None = None


def csv_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add an option for each field of ``CsvOptions``."""
    options = [
        click.option("--key-column", metavar="NAME", help="CSV: the column to use as the key."),
        click.option(
            "--infer-types",
            is_flag=True,
            callback=lambda _context, _parameter, given: given or None,
            help="CSV: send numbers, booleans, dates and nulls instead of strings. Reads all input first.",
        ),
        delimiter_option,
        click.option(
            "--columns",
            metavar="NAME,...",
            callback=lambda _context, _parameter, names: None if names is None else tuple(names.split(",")),
            help="CSV: column names for input without a header.",
        ),
        click.option(
            "--drop-column",
            metavar="NAME",
            multiple=True,
            callback=lambda _context, _parameter, names: names or None,
            help="CSV: omit this column from the value; repeatable.",
        ),
        skip_lines_option,
        encoding_option,
        click.option("--decimal-mark", type=click.Choice([".", ","]), help="CSV with types: how to read 1,234."),
        click.option("--date-order", type=click.Choice(["dmy", "mdy"]), help="CSV with types: how to read 01/02/2026."),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def _delimiter(text: str | None) -> str | None:
    if text is None:
        return None
    delimiter = read_separator(text).decode(errors="replace")
    if len(delimiter) != 1 or delimiter in '"\r\n':
        raise click.BadParameter("must be one character other than a quote or a line break")
    return delimiter
