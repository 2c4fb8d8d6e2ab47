"""How to read CSV, and how to tell the user about it."""

from collections.abc import Callable
from typing import Literal, NamedTuple

from msgspec import Struct

DecimalMark = Literal[".", ","]
DateOrder = Literal["dmy", "mdy"]


class CsvFormat(Struct, frozen=True, kw_only=True):
    """What is ``None`` is detected from the input."""

    delimiter: str | None = None
    columns: tuple[str, ...] | None = None
    """The names of the columns of input without a header."""
    skip_lines: int | None = None
    encoding: str | None = None
    decimal_mark: DecimalMark | None = None
    date_order: DateOrder | None = None


class Caller(NamedTuple):
    """How a program reports to its user, and what it calls the options that messages recommend."""

    error: Callable[[str, str], Exception]
    """Makes an exception of a message and its fix."""
    note: Callable[[str], None]
    delimiter: str
    encoding: str
    decimal_mark: str
    date_order: str
