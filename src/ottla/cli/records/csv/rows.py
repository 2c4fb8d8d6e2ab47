"""Splits the text of CSV (RFC 4180, with any delimiter and line end) into rows, as it arrives."""

import csv
import io
from collections.abc import Collection
from typing import Final, NamedTuple

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.cli.records.csv.layout import Layout, detect_layout
from ottla.cli.records.csv.options import CsvOptions
from ottla.cli.records.lines import LINE_BYTES_MAX

_QUOTING: Final = (
    'quote cells that contain a quote, a delimiter or a line break, and double the quotes inside: "a ""b""".'
)


class Row(NamedTuple):
    """``line`` is the number of the row's first line, from 1."""

    line: int
    cells: list[str]


class RowReader:
    """Reads one file. Its first row is the header, if it has one; blank rows are dropped."""

    def __init__(self, name: str, options: CsvOptions, expected: Collection[str]) -> None:
        """``expected`` are names that the header may have."""
        csv.field_size_limit(LINE_BYTES_MAX)
        self._name = name
        self._options = options
        self._expected = expected
        self.layout: Layout | None = None
        self._lines: list[str] = []
        """Complete lines that are not part of a complete row yet."""
        self._partial: list[str] = []
        self._pending_size = 0
        self._consumed = 0
        """The number of lines before ``_lines``."""

    def feed(self, text: str, *, final: bool = False) -> list[Row]:
        """Return the rows that ``text`` completes. Raises ``Failure``."""
        self._pending_size += len(text)
        if self._pending_size > LINE_BYTES_MAX:
            raise Failure(
                f"{self._name}, line {self._consumed + 1}: the row is longer than {LINE_BYTES_MAX:,} characters",
                _QUOTING,
            )
        self._partial.append(text)
        if not final and "\n" not in text and "\r" not in text:
            return []
        text = "".join(self._partial)
        lines = io.StringIO(text.removesuffix("\x1a") if final else text, newline="").readlines()
        # A CR at the very end may be the first half of CR LF.
        self._partial = [] if final or text.endswith("\n") else [lines.pop()]
        in_quotes = self.layout is not None and bool(self._lines)
        self._lines += lines
        if in_quotes and not final and '"' not in text:
            return []
        self.layout = self.layout or self._detect(final=final)
        return [] if self.layout is None else self._rows(self.layout, final=final)

    def _detect(self, *, final: bool) -> Layout | None:
        try:
            layout = detect_layout(self._lines, self._options, self._expected, final=final)
        except ValueError as error:
            raise Failure(f"{self._name}: {error}", "specify it with --delimiter.") from None
        if layout is not None:
            if layout.has_titles:
                say(f"note: {self._name}: the header is line {layout.start + 1}; the lines above it are skipped")
            self._consumed, self._lines = layout.start, self._lines[layout.start :]
        return layout

    def _rows(self, layout: Layout, *, final: bool) -> list[Row]:
        reader = csv.reader(self._lines, delimiter=layout.delimiter, skipinitialspace=layout.pads_cells, strict=True)
        rows, complete = [], 0
        try:
            for cells in reader:
                if any(map(str.strip, cells)):
                    rows.append(Row(self._consumed + complete + 1, cells))
                complete = reader.line_num
        except csv.Error as error:
            is_open = str(error) == "unexpected end of data"
            if final or not is_open:
                reason = "a quote is not closed" if is_open else f"not valid CSV: {error}"
                raise Failure(f"{self._name}, line {self._consumed + complete + 1}: {reason}", _QUOTING) from None
        self._consumed += complete
        self._lines = self._lines[complete:]
        self._pending_size = sum(map(len, self._lines + self._partial))
        return rows
