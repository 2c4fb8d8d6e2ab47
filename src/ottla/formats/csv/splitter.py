"""Splits a row of CSV into cells, and finds out where a row ends. A ``Dialect`` has what the readers of CSV differ in.

The rules are RFC 4180's. A cell is quoted if it begins with the quote, and may then have delimiters, line ends and
doubled quotes. In any other cell a quote is text.

Python's ``csv`` is not used: its limit on the size of a cell applies to the whole process.
"""

import re
from collections.abc import Sequence
from typing import Final, Literal

from msgspec import Struct

LINE_ENDS: Final = "\r\n"


class Dialect(Struct, frozen=True, kw_only=True):
    """The delimiter, the quote and the escape are different characters, and none of them is a line end."""

    delimiter: str = ","
    quote: str | None = '"'
    escape: str | None = None
    """It makes the next character text, inside and outside quotes."""
    line_ends: str = LINE_ENDS
    """The characters that end a row outside quotes."""
    skips_leading_spaces: bool = False
    after_quote: Literal["nothing", "spaces", "text"] = "nothing"
    """What may follow a closing quote within its cell. Spaces are dropped, and text is added to the cell."""
    ignores_other_lines: bool = False
    """Line ends before the row and any text after it are dropped, instead of being an error."""


class Splitter:
    """Splits the rows of one dialect, in time that is linear in their length."""

    def __init__(self, dialect: Dialect) -> None:
        self.dialect = dialect
        self._delimiter = dialect.delimiter
        # A line end stands in for a character that the dialect lacks: neither is in a plain line.
        self._quote = dialect.quote or "\n"
        self._escape = dialect.escape or "\n"
        self._has_escape = dialect.escape is not None
        self._skips_spaces = dialect.skips_leading_spaces
        self._cell, self._open_row = _patterns(dialect)
        self._escaped = re.compile(f"{re.escape(self._escape)}(.)", re.DOTALL)
        self._escaped_in_quotes = re.compile(f"[{re.escape(self._escape + self._quote)}](.)", re.DOTALL)

    def split(self, row: str) -> tuple[list[str], Sequence[int]]:
        """Return the cells of a row, and the indexes of the quoted ones. Raises ``ValueError``.

        ``a,"b ""c"" d",`` gives ``['a', 'b "c" d', '']`` and ``[1]``. A row may have its line end, but is split faster
        without.
        """
        if "\n" in row or "\r" in row or (self._has_escape and self._escape in row):
            return self._match_cells(row)
        if self._quote in row:
            return self._split_quoted(row)
        if self._skips_spaces:
            return self._split_padded(row)
        return row.split(self._delimiter), ()

    def open_cell(self, line: str, previous: str = "") -> str:
        """Return "" if a row ends with this line, which has its line end. A row with an error ends too.

        Otherwise return a stand-in for the cell that continues, to be passed as ``previous`` with the next line: the
        quote for a quoted cell, and two escapes for a plain one whose line end is escaped.
        """
        if self._quote not in line and previous == self._quote:
            return previous
        match = self._open_row.match(previous + line)
        if match is None:
            return ""
        return self._escape * 2 if match["quoted"] is None else self._quote

    def _split_quoted(self, line: str) -> tuple[list[str], Sequence[int]]:
        """Split a line without a pattern if its quotes only enclose cells, which is several times as fast."""
        quote = self._quote
        parts = line.split(quote)
        if len(parts) % 2 == 0 or self._skips_spaces:
            return self._match_cells(line)
        contents = parts[1::2]
        # One quote stands for each quoted cell: a,"b,c",d becomes a,",d.
        cells = quote.join(parts[::2]).split(self._delimiter)
        if cells.count(quote) != len(contents):
            return self._match_cells(line)
        if len(cells) == len(contents):
            return contents, range(len(contents))
        quoted_indexes = []
        index = -1
        for content in contents:
            index = cells.index(quote, index + 1)
            cells[index] = content
            quoted_indexes.append(index)
        return cells, quoted_indexes

    def _split_padded(self, line: str) -> tuple[list[str], Sequence[int]]:
        if self._delimiter == " ":
            return self._match_cells(line)
        return [cell.lstrip(" ") for cell in line.split(self._delimiter)], ()

    def _match_cells(self, row: str) -> tuple[list[str], Sequence[int]]:
        dialect = self.dialect
        if dialect.ignores_other_lines:
            row = row.lstrip(dialect.line_ends)
        cells: list[str] = []
        quoted_indexes = []
        position = 0
        while match := self._cell.match(row, position):
            quoted, after_quote, plain, delimiter = match.groups()
            if quoted is None:
                cells.append(self._escaped.sub(r"\1", plain) if self._has_escape else plain)
            else:
                quoted_indexes.append(len(cells))
                cells.append(self._unquoted(quoted) + (after_quote if dialect.after_quote == "text" else ""))
            position = match.end()
            if delimiter is None:
                if not dialect.ignores_other_lines and row[position:].strip(dialect.line_ends):
                    raise ValueError(f"cell {len(cells)} has a line break outside quotes")
                return cells, quoted_indexes
        if self._has_escape and not row[position:].lstrip(" ").startswith(self._quote):
            raise ValueError(f"cell {len(cells) + 1} ends with the escape character")
        raise ValueError(f"cell {len(cells) + 1} has a quote that is not closed, or text after its closing quote")

    def _unquoted(self, text: str) -> str:
        if self._has_escape:
            return self._escaped_in_quotes.sub(r"\1", text)
        return text.replace(self._quote * 2, self._quote)


def _patterns(dialect: Dialect) -> tuple[re.Pattern[str], re.Pattern[str]]:
    """Return the patterns of a cell with what ends it, and of a whole line that leaves its last cell open."""
    delimiter = re.escape(dialect.delimiter)
    quote = re.escape(dialect.quote or "")
    escape = re.escape(dialect.escape or "")
    line_ends = dialect.line_ends
    or_escaped = f"|{escape}." if escape else ""
    spaces = " *+" if dialect.skips_leading_spaces else ""
    opening = quote or "(?!)"  # Without a quote, no cell is quoted.
    inside = f"(?:[^{quote}{escape}]++|{quote}{quote}{or_escaped})*+" if quote else ""
    plain = f"(?:[^{delimiter}{escape}{line_ends}]++{or_escaped})*+"
    after = {"nothing": "", "spaces": rf"[^\S{delimiter}{line_ends}]*+", "text": plain}[dialect.after_quote]
    cell = rf"{spaces}(?:{opening}({inside}){quote}({after})|(?!{opening})({plain}))(?:({delimiter})|[{line_ends}]|\Z)"

    complete_cells = f"(?:{spaces}(?:{opening}{inside}{quote}{after}|(?!{opening}){plain}){delimiter})*+"
    last_escape = f"{escape}?" if escape else ""
    open_quoted = f"(?P<quoted>{opening}){inside}{last_escape}"
    open_plain = f"(?!{opening}){plain}(?<=[{line_ends}])"  # A plain cell includes a line end only if it is escaped.
    open_row = rf"{complete_cells}{spaces}(?:{open_quoted}|{open_plain})\Z"
    return re.compile(cell, re.DOTALL), re.compile(open_row, re.DOTALL)
