"""Local CSV files as tables, read as `ottla produce` reads them.

DuckDB's own detection guesses without saying so: it may skip the rows above an irregular one, and picks an order for
01/02/2026. Here a column's type follows from all of its cells, and a cell with two readings is an error.
"""

import warnings
from array import array
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.decoding.columns import BIGINT_DIGITS, decimal_of, to_arrow
from ottla.analytics.decoding.inference import PLACES_MAX
from ottla.analytics.errors import AnalyticsError
from ottla.formats.csv.encodings import TextDecoder
from ottla.formats.csv.inference import UnreadableCell, infer_values, is_missing, stray_text
from ottla.formats.csv.options import Caller, CsvFormat
from ottla.formats.csv.rows import QUOTING, Row, RowReader
from ottla.formats.types.arrow import DECIMAL128_DIGITS
from ottla.formats.values.json_numbers import is_rounded_as_double

BLOCK_BYTES: Final = 1024 * 1024
PROGRAM: Final = Caller(
    error=lambda message, fix: AnalyticsError(f"{message}; {fix}"),
    note=warnings.warn,
    delimiter="delimiter",
    encoding="encoding",
    decimal_mark="decimal_mark",
    date_order="date_order",
)


class CsvSettings(CsvFormat, frozen=True, kw_only=True):
    """How a connection reads CSV files. What is ``None`` is detected."""

    caller: Caller = PROGRAM


def read_csv(path: str, settings: CsvSettings, check_cancelled: Callable[[], None]) -> pa.Table:
    """Return the table in a file. Raises ``OSError``, and the caller's error with the line."""
    return _CsvFile(path, settings, check_cancelled).table()


class _CsvFile:
    def __init__(self, path: str, settings: CsvSettings, check_cancelled: Callable[[], None]) -> None:
        self._check_cancelled = check_cancelled
        self._path = path
        self._options = settings
        self._caller = settings.caller
        self._reader = RowReader(path, settings, (), settings.caller, keep_blank=True)
        self._has_empty_row = False
        self._names = list(settings.columns or ())
        self._line_numbers = array("q")

    def table(self) -> pa.Table:
        chunks = [
            [pa.array(cells, pa.string()) for cells in zip(*rows, strict=True)] for rows in self._row_blocks() if rows
        ]
        if not self._names:
            raise self._caller.error(f"{self._path} is empty", "a CSV file needs at least a header.")
        columns: dict[str, pa.ChunkedArray] = {}
        for index, name in enumerate(self._names):
            self._check_cancelled()
            cells = pa.chunked_array([chunk[index] for chunk in chunks], pa.string())
            if name or cells.null_count < len(cells):
                label = name or f"column{index}"
                if label in columns:
                    raise self._caller.error(f"{self._path} has more than one column {label!r}", "rename one.")
                columns[label] = self._typed(label, cells)
        return pa.table(columns)

    def _row_blocks(self) -> Iterator[list[list[str | None]]]:
        decoder = TextDecoder(self._path, self._options.encoding, self._caller)
        with Path(self._path).expanduser().open("rb") as file:
            final = False
            while not final:
                self._check_cancelled()
                block = file.read(BLOCK_BYTES)
                final = not block
                yield list(self._data(self._reader.feed(decoder.decode(block, final=final), final=final)))

    def _data(self, rows: Sequence[Row]) -> Iterator[list[str | None]]:
        """Yield the cells of all rows but the header, which concatenated files repeat."""
        for row in rows:
            if row.fault is not None:
                raise self._caller.error(f"{self._path}, line {row.line}: {row.fault}", QUOTING)
            stripped = [cell.strip("\ufeff \t\xa0") for cell in row.cells]
            if not any(stripped):
                if len(stripped) != len(self._names):
                    continue
                self._warn_of_empty_row(row)
            if not self._names:
                self._names = stripped
                if any(name.replace(".", "", 1).isdigit() for name in stripped):
                    self._caller.note(f"{self._path}, line {row.line} is read as the header, but has a number")
            elif stripped != self._names or len(stripped) == 1:
                self._line_numbers.append(row.line)
                yield self._cells(row)

    def _warn_of_empty_row(self, row: Row) -> None:
        """Warn once about empty rows: they may be a database's rows of NULLs, or a spreadsheet's unused rows."""
        if not self._has_empty_row:
            self._caller.note(f"{self._path}, line {row.line} has only empty cells; such lines count as rows")
        self._has_empty_row = True

    def _cells(self, row: Row) -> list[str | None]:
        width = len(self._names)
        if any(self._names[len(row.cells) :]) or any(map(str.strip, row.cells[width:])):
            raise self._caller.error(
                f"{self._path}, line {row.line}: the row has {len(row.cells)} cells, but there are {width} columns",
                QUOTING,
            )
        cells = [cell if cell or index in row.quoted else None for index, cell in enumerate(row.cells[:width])]
        return cells + [None] * (width - len(cells))

    def _typed(self, name: str, cells: pa.ChunkedArray) -> pa.ChunkedArray:
        """Return a column as booleans, numbers or dates if all of its values are such, and otherwise as text."""
        spellings = [cell for cell in cells.unique().drop_null().to_pylist() if not is_missing(cell)]
        try:
            values = self._values(spellings) if spellings else None
        except UnreadableCell as error:
            fix = "correct the cell, or read all cells as text with read_csv('FILE', all_varchar = true)."
            raise self._caller.error(f"{self._place(name, cells, spellings[error.index])} {error}", fix) from None
        if values is not None:
            return values.take(pc.index_in(cells, pa.array(spellings)))
        if (stray := stray_text(spellings)) is not None:
            self._caller.note(f"{self._place(name, cells, stray)} is not a number or date, so the column is text")
        return cells

    def _place(self, name: str, cells: pa.ChunkedArray, cell: str) -> str:
        return f"{self._path}, line {self._line_numbers[cells.index(cell).as_py()]}, column {name!r}: {cell!r}"

    def _values(self, cells: Sequence[str]) -> pa.Array | None:
        assert self._reader.layout is not None
        values = infer_values(cells, self._options, self._reader.layout.delimiter, self._caller)
        if values is None:
            return None
        if isinstance(values[0], Decimal):
            return _number_array(values)
        if isinstance(values[0], datetime):
            return pa.array(values, pa.timestamp("us", "UTC" if values[0].tzinfo else None))
        return pa.array(values)


def _number_array(numbers: Sequence[Decimal]) -> pa.Array | None:
    """Return BIGINT, DECIMAL or DOUBLE; None if each of them would lose digits."""
    scale = max(0, -min(int(number.as_tuple().exponent) for number in numbers))
    if not scale and all(-(2**63) <= number < 2**63 for number in numbers):
        return pa.array(map(int, numbers), pa.int64())
    whole_digits = max(0, *(number.adjusted() + 1 for number in numbers))
    fits_decimal = whole_digits + scale <= DECIMAL128_DIGITS
    prefers_double = scale > PLACES_MAX or not fits_decimal
    if prefers_double and not any(is_rounded_as_double(str(number)) for number in numbers):
        return pa.array(map(float, numbers), pa.float64())
    # With all 38 digits, CASE and UNION would round the other operand to this scale.
    decimal = decimal_of(max(whole_digits, BIGINT_DIGITS), scale)
    return pa.array(numbers, to_arrow(decimal)) if fits_decimal else None
