"""Turns the rows of CSV into records: a row is a JSON object, or a value of the topic's schema."""

from collections import Counter
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.cli.records.csv.options import CsvOptions
from ottla.cli.records.encodings import COMMAND_LINE
from ottla.cli.records.files.reading import Input
from ottla.cli.records.parsers import FIX_LINE, Parsed, ProduceOptions
from ottla.cli.records.schema_values import Schemas
from ottla.formats.csv.cells import OMITTED, CellReader
from ottla.formats.csv.encodings import TextDecoder
from ottla.formats.csv.layout import matching_name
from ottla.formats.csv.rows import QUOTING, Row, RowReader
from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import DataType, Field
from ottla.formats.values.json_numbers import encode_decimals

_TEXT: Final = DataType("string")
_FIX_HEADER: Final = (
    "--delimiter and --skip-lines locate the header, --columns names the columns, --drop-column omits a column."
)
Columns = Mapping[str, tuple[int, Convert]]
"""The index and the conversion of each field's column."""


async def csv_records(
    source: Input, csv: CsvOptions, options: ProduceOptions, schemas: Schemas
) -> AsyncIterator[tuple[str, dict[int, Parsed], int]]:
    """Yield for each piece of the input its file's name, its records, and its size in bytes. Raises ``Failure``."""
    async for name, pieces in source.files():
        file = CsvFile(name, csv, options, schemas)
        async for piece in pieces:
            yield name, file.feed(piece), len(piece)
        if not source.stopped:
            yield name, file.feed(b"", final=True), 0


class CsvFile:
    """Reads the records of one file."""

    def __init__(self, name: str, csv: CsvOptions, options: ProduceOptions, schemas: Schemas) -> None:
        self.name = name
        self._csv = csv
        self._options = options
        self._schemas = schemas
        fields = [field.name for data_type in schemas.types.values() for field in data_type.fields]
        self._decoder = TextDecoder(name, csv.encoding, COMMAND_LINE)
        self._rows = RowReader(name, csv, fields if csv.key_column is None else [*fields, csv.key_column], COMMAND_LINE)
        self._table: _Table | None = None

    @property
    def delimiter(self) -> str:
        """The delimiter, which is known with the first row."""
        assert self._rows.layout is not None
        return self._rows.layout.delimiter

    @property
    def value_columns(self) -> dict[str, int]:
        """The index of each field's column, which is known with the first row."""
        assert self._table is not None
        return {name: index for name, (index, _) in self._table.value_columns.items()}

    def convert_with(self, converters: Mapping[str, Convert]) -> None:
        """Replace the conversion of each field of the value."""
        assert self._table is not None
        self._table.value_columns = {name: (index, converters[name]) for name, index in self.value_columns.items()}

    def feed(self, piece: bytes, *, final: bool = False) -> dict[int, Parsed]:
        """Return the records that ``piece`` completes, by line. Raises ``Failure`` that names line and column."""
        return self.records(self.rows(piece, final=final))

    def rows(self, piece: bytes, *, final: bool = False) -> dict[int, list[str]]:
        """Return the cells of the rows that ``piece`` completes, by line, without headers. Raises ``Failure``."""
        rows = self._rows.feed(self._decoder.decode(piece, final=final), final=final)
        for row in rows:
            if row.fault is not None:
                raise Failure(f"{self.name}, line {row.line}: {row.fault}", QUOTING)
        if self._table is None and rows:
            self._table = self._begin(rows.pop(0) if self._csv.columns is None else Row(0, list(self._csv.columns)))
        table = self._table
        return {row.line: self._cells(table, row) for row in rows if not table.is_header(row.cells)} if table else {}

    def records(self, rows: Mapping[int, Sequence[str]]) -> dict[int, Parsed]:
        """Return the records of some ``rows``. Raises ``Failure``."""
        table = self._table
        return {line: self._record(table, line, cells) for line, cells in rows.items()} if table else {}

    def _begin(self, header: Row) -> "_Table":
        place = f"{self.name}, line {header.line}" if header.line else "--columns"
        cells = CellReader(self._csv, self.delimiter, COMMAND_LINE)
        try:
            table = _Table(header.cells, self._csv, self._options, self._schemas.types, cells)
        except ValueError as error:
            raise Failure(f"{place}: {error}", _FIX_HEADER) from None
        if header.line and any(cell.strip().replace(".", "", 1).isdigit() for cell in header.cells):
            say(
                f"note: {place} is read as the header, but has a number; if it is data, name the columns with --columns"
            )
        return table

    def _cells(self, table: "_Table", row: Row) -> list[str]:
        try:
            return table.checked(row.cells)
        except ValueError as error:
            raise Failure(
                f"{self.name}, line {row.line}: {error}", f"quote cells that contain the delimiter. {_FIX_HEADER}"
            ) from None

    def _record(self, table: "_Table", line: int, cells: Sequence[str]) -> Parsed:
        options = self._options
        try:
            record = table.key(cells), table.value(cells), options.headers, options.partition, options.timestamp_ms
            return self._schemas.encode(record)
        except ValueError as error:
            raise Failure(f"{self.name}, line {line}: {error}", FIX_LINE) from None


class _Table:
    """Which column goes where. Methods raise ``ValueError``."""

    def __init__(
        self,
        header: Sequence[str],
        csv: CsvOptions,
        options: ProduceOptions,
        types: Mapping[str, DataType],
        cells: CellReader,
    ) -> None:
        self._names = [name.strip() for name in header]
        self._has_header = csv.columns is None
        self._options = options
        self._cells = cells
        self._key_type = types.get("key")
        self._value_type = types.get("value", DataType("struct", open=True))
        indexes = {name: index for index, name in enumerate(self._names) if name}
        if repeated := [name for name, count in Counter(self._names).items() if name and count > 1]:
            raise ValueError(f"there is more than one column {repeated[0]!r}")
        self._key_columns = self._find_key(indexes, csv.key_column)
        self._key_indexes = {index for index, _ in self._key_columns.values()}
        self._drops_unnamed = "" in self._names and "" in (csv.drop_column or ())
        dropped = [_column_named(name, indexes) for name in csv.drop_column or () if name or not self._drops_unnamed]
        self.value_columns = self._find_value({name: index for name, index in indexes.items() if name not in dropped})

    def is_header(self, cells: Sequence[str]) -> bool:
        """Return True for a repetition of the header, as in files that were concatenated."""
        return self._has_header and len(cells) > 1 and [cell.strip("\ufeff ") for cell in cells] == self._names

    def checked(self, cells: list[str]) -> list[str]:
        """Return the cells of a row that has one for each named column, and no text in any other that is kept."""
        width = len(self._names)
        if any(self._names[len(cells) :]) or any(map(str.strip, cells[width:])):
            raise ValueError(f"the row has {len(cells)} cells, but there are {width} columns: {_listed(self._names)}")
        if "" in self._names and not self._drops_unnamed:
            for index, (name, cell) in enumerate(zip(self._names, cells, strict=False), 1):
                if not name and cell.strip():
                    raise ValueError(f"column {index} has a value, but no name; --drop-column '' omits such columns")
        return cells

    def key(self, cells: Sequence[str]) -> bytes | None:
        """Return a row's key: text, or JSON if the key has a schema."""
        if not self._key_columns:
            return self._options.key
        if not any(cells[index] for index in self._key_indexes):
            return None
        if self._key_type is None:
            return cells[min(self._key_indexes)].encode()
        return self._json(cells, self._key_columns, self._key_type)

    def value(self, cells: Sequence[str]) -> bytes | None:
        """Return a row's value as JSON."""
        if self._options.empty_is_null and not any(
            cells[index] for index, _ in self.value_columns.values() if index not in self._key_indexes
        ):
            return None
        return self._json(cells, self.value_columns, self._value_type)

    def _json(self, cells: Sequence[str], columns: Columns, data_type: DataType) -> bytes:
        values: dict[str, Any] = {}
        for name, (index, convert) in columns.items():
            try:
                value = convert(cells[index])
            except ValueError as error:
                raise ValueError(f"column {self._names[index]!r}: {error}") from None
            if value is not OMITTED:
                values[name] = value
        return encode_decimals(values if data_type.kind == "struct" else values[""])

    def _find_key(self, indexes: Mapping[str, int], key_column: str | None) -> Columns:
        key_type = self._key_type
        if key_column is not None:
            name = _column_named(key_column, indexes)
            if key_type is None or key_type.kind != "struct":
                return self._only_column(indexes[name], key_type or _TEXT)
            return self._columns({name: indexes[name]}, key_type, may_drop=())
        if key_type is None or self._options.key is not None:
            return {}
        if key_type.kind != "struct":
            raise ValueError("the key's schema is not a record: name the key's column with --key-column")
        return self._columns(indexes, replace(key_type, open=False), may_drop=indexes.values())

    def _find_value(self, indexes: Mapping[str, int]) -> Columns:
        if self._value_type.kind == "struct":
            return self._columns(indexes, self._value_type, may_drop=self._key_indexes)
        others = [index for index in indexes.values() if index not in self._key_indexes]
        if len(others) != 1:
            raise ValueError(f"the schema is not a single record, so it takes one column, not {len(others)}")
        return self._only_column(others[0], self._value_type)

    def _only_column(self, index: int, data_type: DataType) -> Columns:
        return {"": (index, self._cells.converter(Field("", data_type)))}

    def _columns(self, indexes: Mapping[str, int], record: DataType, *, may_drop: Collection[int]) -> Columns:
        """Return the columns of a record's fields. Only the columns of ``may_drop`` need not have a field."""
        fields = {field.name: field for field in record.fields}
        columns: dict[str, tuple[int, Convert]] = {}
        for column, index in indexes.items():
            name = matching_name(column, fields)
            if name is not None and name != column and name in indexes:
                name = None  # Another column has exactly this name.
            if name in columns:
                raise ValueError(f"more than one column matches the field {name!r}")
            if name is not None:
                columns[name] = index, self._cells.converter(fields[name])
            elif record.open:
                columns[column] = index, str
            elif index not in may_drop:
                raise ValueError(f"the schema has no field for column {column!r}; its fields are {_listed(fields)}")
        for name, field in fields.items():
            if name not in columns and not field.omissible and not field.type.optional:
                raise ValueError(f"there is no column for the field {name!r}; the columns are {_listed(indexes)}")
        return columns


def _column_named(name: str, columns: Collection[str]) -> str:
    column = matching_name(name, columns)
    if column is None:
        raise ValueError(f"there is no column {name!r}; the columns are {_listed(columns)}")
    return column


def _listed(names: Collection[str]) -> str:
    text = ", ".join(map(repr, names))
    return text if len(text) <= 200 else f"{text[:200]}..."
