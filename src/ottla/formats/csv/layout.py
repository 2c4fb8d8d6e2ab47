"""Finds the delimiter and the header of CSV from its first lines.

``csv.Sniffer`` is not used: it guesses without saying so, and takes neither title lines nor the expected column names
into account.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Final, NamedTuple

from msgspec.structs import replace

from ottla.formats.csv.options import CsvFormat
from ottla.formats.csv.splitter import Dialect, Splitter

SAMPLE_LINES: Final = 30
DELIMITERS: Final = ",;\t|"
_SEP_LINE: Final = re.compile(r'"?sep=(.)"?[,;\t]*\s*', re.IGNORECASE)


class Layout(NamedTuple):
    """``start`` is the index of the header line or, without a header, of the first row."""

    delimiter: str
    start: int
    has_titles: bool = False
    """Lines with text precede ``start``, and the user has not asked to skip them."""
    pads_cells: bool = False
    """A space follows every delimiter."""


class _Row(NamedTuple):
    line: int
    text: str
    cells: list[str]
    before_blank: bool = False

    @property
    def filled(self) -> int:
        return sum(bool(cell.strip()) for cell in self.cells)


class _Candidate(NamedTuple):
    score: tuple[int, bool, int]
    """Expected names in the header, whether the rows have its width, and that width."""
    layout: Layout
    is_regular: bool = False
    """The first line splits like all rows, and nothing marks it as a title or a comment."""


def folded(name: str) -> str:
    """Return a column's name without case, spaces and punctuation: ``Order ID`` is ``order_id``."""
    return re.sub(r"[\W_]+", "", name.casefold()) or name


def matching_name(name: str, known: Collection[str]) -> str | None:
    """Return the known name that is ``name``, or the only one that differs from it just in case and punctuation."""
    if name in known:
        return name
    similar = [other for other in known if folded(other) == folded(name)]
    return similar[0] if len(similar) == 1 else None


def detect_layout(
    lines: Sequence[str], options: CsvFormat, expected: Collection[str], dialect: Dialect, *, final: bool
) -> Layout | None:
    """Return the layout of CSV that begins with ``lines``, or None if more lines are needed. ``expected`` are names
    that the header may have, and ``dialect`` has the quote and the escape. Raises ``ValueError`` if two delimiters fit
    equally well."""
    start, delimiters = options.skip_lines or 0, options.delimiter or DELIMITERS
    if lines and (declared := _SEP_LINE.fullmatch(lines[0])):
        start, delimiters = max(start, 1), options.delimiter or declared[1]
    sample = lines[start : start + SAMPLE_LINES]
    names = {folded(name) for name in expected}
    # With the wrong delimiter, text follows closing quotes.
    dialects = [replace(dialect, delimiter=delimiter, after_quote="text") for delimiter in delimiters]
    candidates = [_candidate(_rows(sample, start, tried), tried, options, names) for tried in dialects]
    if any(candidate.is_regular for candidate in candidates):
        # Otherwise `id,tags` above `1,a;b;c` would be the title of a table with semicolons.
        candidates = [candidate for candidate in candidates if candidate.score[0] or not candidate.layout.has_titles]
    best, *others = sorted(candidates, key=lambda candidate: candidate.score, reverse=True)
    matched, consistent, width = best.score
    # A pipe may stay open: do not wait for a whole sample if the first lines leave no doubt.
    is_plain = not best.layout.has_titles and (consistent or matched > 1) and (width > 1 or matched > 0)
    if not (final or is_plain or len(sample) == SAMPLE_LINES):
        return None
    if others and others[0].score == best.score and width > 1:
        raise ValueError(f"both {best.layout.delimiter!r} and {others[0].layout.delimiter!r} could be the delimiter")
    return best.layout if width else Layout(delimiters[0], start)


def _rows(sample: Sequence[str], start: int, dialect: Dialect) -> list[_Row]:
    """Return the rows that are not blank."""
    splitter = Splitter(replace(dialect, skips_leading_spaces=dialect.delimiter != " "))
    rows = [_Row(start + index, text, _split(text, splitter)[0]) for index, text in _row_texts(sample, splitter)]
    followed = pairwise([*rows, _Row(start + len(sample), "", ["end"])])
    return [row._replace(before_blank=not following.filled) for row, following in followed if row.filled]


def _row_texts(sample: Sequence[str], splitter: Splitter) -> Iterator[tuple[int, str]]:
    """Yield the index of each row's first line, and the row's text."""
    first = 0
    open_cell = ""
    for end, line in enumerate(sample, 1):
        open_cell = splitter.open_cell(line, open_cell)
        if not open_cell or end == len(sample):
            yield first, "".join(sample[first:end])
            first = end


def _candidate(rows: Sequence[_Row], dialect: Dialect, options: CsvFormat, names: Collection[str]) -> _Candidate:
    delimiter = dialect.delimiter
    if not rows:
        return _Candidate((0, False, 0), Layout(delimiter, 0))
    if options.columns is not None:
        fits = len(rows[0].cells) == len(options.columns)
        return _Candidate((0, fits, len(rows[0].cells)), Layout(delimiter, rows[0].line))
    matches = [len({folded(cell) for cell in row.cells}.intersection(names)) for row in rows]
    if options.skip_lines is not None:
        index = 0
    else:
        index = matches.index(max(matches)) if any(matches) else _count_titles(rows)
    header, body = rows[index], rows[index + 1 :]
    width = len(header.cells)
    consistent = width > 1 and 2 * sum(len(row.cells) == width for row in body) > len(body)
    if index and not consistent and not matches[index]:
        index, header, width = 0, rows[0], len(rows[0].cells)
    pads_cells = width > 1 and _is_padded(header, dialect)
    # The sample can end inside its last row.
    is_even = consistent and all(len(row.cells) == width for row in body[:-1])
    is_like_title = pads_cells or header.before_blank or header.text.startswith("#") or not any(header.cells[1:])
    layout = Layout(delimiter, header.line, index > 0, pads_cells)
    return _Candidate((matches[index], consistent, width), layout, is_even and not index and not is_like_title)


def _is_padded(header: _Row, dialect: Dialect) -> bool:
    """Return True if a space follows every delimiter. A delimiter inside quotes does not count."""
    cells, quoted = _split(header.text, Splitter(replace(dialect, ignores_other_lines=True)))
    return len(cells) > 1 and all(
        cells[index].startswith(" ") and index not in quoted for index in range(1, len(cells))
    )


def _split(text: str, splitter: Splitter) -> tuple[list[str], Sequence[int]]:
    """Split a row, which the end of the sample may have cut inside a cell."""
    for ending in ("", splitter.dialect.quote or ""):
        with suppress(ValueError):
            return splitter.split(text + ending)
    return [text], ()


def _count_titles(rows: Sequence[_Row]) -> int:
    """Return how many rows are titles or comments above a header."""
    for index, row in enumerate(rows[:-1]):
        # With two cells, the second one may be a column without a name.
        is_single = row.filled == 1 and bool(row.cells[0].strip()) and len(row.cells) != 2
        is_set_off = row.before_blank or row.cells[0].startswith("#")
        is_narrow = row.filled < len(rows[-1].cells) and row.filled < max(later.filled for later in rows[index + 1 :])
        if not (is_single or (is_set_off and is_narrow)):
            return index
    return len(rows) - 1
