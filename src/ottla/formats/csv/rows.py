"""Splits the text of CSV (RFC 4180, with any delimiter and line end) into rows, as it arrives."""

import io
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from ottla.formats.csv.layout import Layout, detect_layout
from ottla.formats.csv.options import Caller, CsvFormat
from ottla.formats.csv.splitter import LINE_ENDS, Dialect, Splitter

ROW_CHARACTERS_MAX: Final = 64 * 1024 * 1024
QUOTING: Final = (
    'quote cells that contain a quote, a delimiter or a line break, and double the quotes inside: "a ""b""".'
)


class Row(NamedTuple):
    """``line`` is the number of the row's first line, from 1."""

    line: int
    cells: list[str]
    text: str = ""
    quoted: Sequence[int] = ()
    """The indexes of the quoted cells."""
    fault: str | None = None
    """Why the text is not valid CSV. Such a row is one line without cells; reading continues with the next line."""


class RowReader:
    """Reads one file. Its first row is the header, if it has one; blank rows are dropped by default."""

    def __init__(
        self,
        name: str,
        options: CsvFormat,
        expected: Collection[str],
        caller: Caller,
        *,
        quote: str | None = '"',
        escape: str | None = None,
        keep_blank: bool = False,
    ) -> None:
        """``expected`` are names that the header may have."""
        self._name = name
        self._options = options
        self._expected = expected
        self._caller = caller
        self._keep_blank = keep_blank
        self._splitter = Splitter(Dialect(quote=quote, escape=escape))
        """It is replaced when the layout is known."""
        self.layout: Layout | None = None
        self._lines: list[str] = []
        """Complete lines that are not part of a complete row yet."""
        self._partial: list[str] = []
        self._pending_size = 0
        self._consumed = 0
        """The number of lines before ``_lines``."""
        self._open_lines = 0
        """How many of ``_lines`` are known to belong to a row that is not complete. They are not scanned again."""
        self._open_cell = ""
        """What ``Splitter.open_cell`` has returned for the last line that was scanned."""

    def feed(self, text: str, *, final: bool = False) -> list[Row]:
        """Return the rows that ``text`` completes. Raises the caller's error."""
        self._pending_size += len(text)
        if self._pending_size > ROW_CHARACTERS_MAX:
            raise self._caller.error(
                f"{self._name}, line {self._consumed + 1}: the row is longer than {ROW_CHARACTERS_MAX:,} characters",
                QUOTING,
            )
        self._partial.append(text)
        if not final and "\n" not in text and "\r" not in text:
            return []
        text = "".join(self._partial)
        lines = io.StringIO(text.removesuffix("\x1a") if final else text, newline="").readlines()
        # A CR at the very end may be the first half of CR LF.
        self._partial = [] if final or text.endswith("\n") else [lines.pop()]
        self._lines += lines
        self.layout = self.layout or self._detect(final=final)
        return [] if self.layout is None else self._rows(final=final)

    def _detect(self, *, final: bool) -> Layout | None:
        dialect = self._splitter.dialect
        try:
            layout = detect_layout(self._lines, self._options, self._expected, dialect, final=final)
        except ValueError as error:
            raise self._caller.error(f"{self._name}: {error}", f"specify it with {self._caller.delimiter}.") from None
        if layout is not None:
            if layout.has_titles:
                self._caller.note(
                    f"{self._name}: the header is line {layout.start + 1}; the lines above it are skipped"
                )
            self._consumed = layout.start
            self._lines = self._lines[layout.start :]
            self._splitter = Splitter(
                replace(dialect, delimiter=layout.delimiter, skips_leading_spaces=layout.pads_cells)
            )
        return layout

    def _rows(self, *, final: bool) -> list[Row]:
        rows: list[Row] = []
        lines = self._lines
        split = self._splitter.split
        start = 0
        while start < len(lines):
            text = lines[start]
            end = start + 1
            try:
                cells, quoted = split(text.rstrip(LINE_ENDS))
            except ValueError:
                # The row has more lines, or it is not valid.
                end = self._row_end(start, final=final)
                if self._open_lines:
                    break
                text = "".join(lines[start:end])
                try:
                    cells, quoted = self._split_lines(text)
                except ValueError as error:
                    rows.append(Row(self._consumed + start + 1, [], lines[start], fault=str(error)))
                    start += 1
                    continue
            if self._keep_blank or any(map(str.strip, cells)):
                rows.append(Row(self._consumed + start + 1, cells, text, quoted))
            start = end
        self._consumed += start
        self._lines = lines[start:]
        self._pending_size = sum(map(len, self._lines + self._partial))
        return rows

    def _row_end(self, start: int, *, final: bool) -> int:
        """Return the index after the lines of the row that begins at ``start``. Set ``_open_lines`` if more follow."""
        open_cell = self._open_cell if self._open_lines else ""
        end = start + self._open_lines
        while end < len(self._lines):
            open_cell = self._splitter.open_cell(self._lines[end], open_cell)
            end += 1
            if not open_cell:
                break
        self._open_cell = open_cell
        self._open_lines = end - start if open_cell and not final else 0
        return end

    def _split_lines(self, text: str) -> tuple[list[str], Sequence[int]]:
        """Split the row whose end was just found. Raises ``ValueError`` with a row's ``fault``."""
        if self._open_cell == self._splitter.dialect.quote:
            raise ValueError("a quote is not closed")
        if self._open_cell:
            raise ValueError("the last line end is escaped")
        try:
            return self._splitter.split(text)
        except ValueError as error:
            raise ValueError(f"not valid CSV: {error}") from None
