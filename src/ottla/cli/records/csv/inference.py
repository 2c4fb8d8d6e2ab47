"""`ottla produce -f csv --infer-types`: reads all input before it sends a record, so that a column has one type.

The rows wait in a temporary file, and the distinct cells of each column in memory.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping, Sequence
from decimal import Decimal
from tempfile import TemporaryFile
from typing import Any, Final

import msgspec

from ottla.cli.options import Failure
from ottla.cli.records.csv.options import CsvOptions
from ottla.cli.records.csv.records import CsvFile
from ottla.cli.records.encodings import COMMAND_LINE
from ottla.cli.records.files.reading import Input
from ottla.cli.records.parsers import Parsed, ProduceOptions
from ottla.cli.records.schema_values import Schemas
from ottla.formats.csv.inference import UnreadableCell, infer_values, is_missing, stray_text
from ottla.formats.types.conversion import Convert

_TEXT_CELLS_MAX: Final = 10_000
"""A column with this many distinct cells is checked once: if it is text, no more of them are kept."""


async def typed_csv_records(
    source: Input, csv: CsvOptions, options: ProduceOptions, schemas: Schemas
) -> AsyncIterator[tuple[str, dict[int, Parsed], int]]:
    """Yield what ``csv_records`` does, with inferred types. Raises ``Failure``."""
    columns: defaultdict[str, _Column] = defaultdict(lambda: _Column(csv))
    blocks: list[tuple[CsvFile, int]] = []
    with TemporaryFile() as spool:
        async for file, rows in _rows(source, csv, options, schemas):
            for name, index in file.value_columns.items():
                columns[name].add(file, index, rows)
            blocks.append((file, spool.write(msgspec.msgpack.encode(rows))))
        if source.stopped:
            return
        converters = {name: column.converter(name) for name, column in columns.items()}
        spool.seek(0)
        for file, size in blocks:
            file.convert_with(converters)
            yield file.name, file.records(msgspec.msgpack.decode(spool.read(size))), size
            await asyncio.sleep(0)
            if source.stopped:
                return


async def _rows(
    source: Input, csv: CsvOptions, options: ProduceOptions, schemas: Schemas
) -> AsyncIterator[tuple[CsvFile, dict[int, list[str]]]]:
    async for name, pieces in source.files():
        file = CsvFile(name, csv, options, schemas)
        async for piece in pieces:
            if rows := file.rows(piece):
                yield file, rows
        if not source.stopped and (rows := file.rows(b"", final=True)):
            yield file, rows


class _Column:
    """The cells of the columns that have one name, in all files."""

    def __init__(self, csv: CsvOptions) -> None:
        self._csv = csv
        self._places: dict[str, tuple[CsvFile, int]] = {}
        """The file and the line in which each distinct cell, other than a missing value, is first seen."""
        self._is_checked = False
        self._is_text = False

    def add(self, file: CsvFile, index: int, rows: Mapping[int, Sequence[str]]) -> None:
        if self._is_text:
            return
        places = self._places
        for line, cells in rows.items():
            if (cell := cells[index]) not in places and not is_missing(cell):
                places[cell] = file, line
        if len(places) >= _TEXT_CELLS_MAX and not self._is_checked:
            self._is_checked = True
            try:
                self._is_text = self._infer() is None
            except UnreadableCell:
                return  # A later cell may settle the notation.

    def converter(self, name: str) -> Convert:
        """Return the function that makes a JSON value of a cell. Raises ``Failure``."""
        cells = list(self._places)
        try:
            values = self._infer()
        except UnreadableCell as error:
            fix = "correct the cell, or omit --infer-types to send all cells as text."
            raise Failure(f"{self._place(name, cells[error.index])} {error}", fix) from None
        if values is not None and isinstance(values[0], Decimal):
            values = _json_numbers(values)
        if values is not None:
            return dict(zip(cells, values, strict=True)).get
        if (stray := stray_text(cells)) is not None:
            COMMAND_LINE.note(f"{self._place(name, stray)} is not a number or date, so the column is text")
        return lambda cell: cell or None

    def _infer(self) -> list[Any] | None:
        if not self._places:
            return None
        first_file, _ = next(iter(self._places.values()))
        return infer_values(list(self._places), self._csv, first_file.delimiter, COMMAND_LINE)

    def _place(self, name: str, cell: str) -> str:
        file, line = self._places[cell]
        return f"{file.name}, line {line}, column {name!r}: {cell!r}"


def _json_numbers(numbers: Sequence[Decimal]) -> list[Any] | None:
    """Return integers, or numbers that all have a fraction or an exponent; None for ids of more than 64 bits."""
    if any(number.as_tuple().exponent for number in numbers):
        return [number if number.as_tuple().exponent else Decimal(f"{number}.0") for number in numbers]
    return list(map(int, numbers)) if all(-(2**63) <= number < 2**63 for number in numbers) else None
