"""Splits the text of a file into entries, as it arrives. A ``ValueError`` means that the rest cannot be read."""

import json
import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple, Protocol

import msgspec

from ottla.connect.connectors.spooldir import settings
from ottla.connect.connectors.spooldir.schemas import parse_schema
from ottla.connect.connectors.spooldir.settings import CALLER
from ottla.connect.connectors.spooldir.structs import Cells, Content, Structs
from ottla.formats.csv.layout import matching_name
from ottla.formats.csv.options import CsvFormat
from ottla.formats.csv.rows import ROW_CHARACTERS_MAX, Row, RowReader
from ottla.formats.types.model import DataType
from ottla.settings.definition import Values

_STRING: Final = DataType("string")
_LINE_END: Final = re.compile(r"\r\n?|\n")
_BETWEEN_OBJECTS: Final = re.compile(r"[\s,\[\]]*")


class Entry(NamedTuple):
    """A record of a file, or text that should have been one."""

    offset: int
    """It grows from one entry to the next, and is at least 1."""
    line: int
    text: str
    content: Content | ValueError


class Parser(Protocol):
    """Reads one file."""

    def feed(self, text: str, *, final: bool) -> Iterator[Entry]:
        """Yield the entries that ``text`` completes."""
        ...


class _Buffer:
    """Text of which only complete lines are parsed."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._pieces: list[str] = []
        self._size = 0
        self.line = 1
        """The number of the first line in the buffer."""

    def take(self, text: str, *, final: bool) -> str:
        """Add text, and remove all complete lines. A CR at the very end may be the first half of CR LF."""
        if self._size + len(text) > ROW_CHARACTERS_MAX:
            raise ValueError(f"{self._name}, line {self.line}: a record exceeds {ROW_CHARACTERS_MAX:,} characters")
        end = len(text) if final else max(text.rfind("\n"), text.rfind("\r", 0, -1)) + 1
        lines = ""
        if end or final:
            lines, self._pieces, self._size = "".join([*self._pieces, text[:end]]), [], 0
        self._pieces.append(text[end:])
        self._size += len(text) - end
        return lines

    def put_back(self, text: str) -> None:
        self._pieces.insert(0, text)
        self._size += len(text)


class LineParser(Parser):
    """Each line is a string."""

    def __init__(self, name: str) -> None:
        self._buffer = _Buffer(name)

    def feed(self, text: str, *, final: bool) -> Iterator[Entry]:
        *lines, last = _LINE_END.split(self._buffer.take(text, final=final))
        for line in [*lines, last] if last else lines:
            yield Entry(self._buffer.line, self._buffer.line, line, Content(line, _STRING))
            self._buffer.line += 1


class JsonParser(Parser):
    """JSON objects, one after the other or in an array. Without ``structs`` each is a string."""

    def __init__(self, name: str, structs: Structs | None) -> None:
        self._buffer = _Buffer(name)
        self._converter = None if structs is None else lru_cache(maxsize=100)(structs.converter)
        self._decoder = json.JSONDecoder()
        self._count = 0

    def feed(self, text: str, *, final: bool) -> Iterator[Entry]:
        text, done = self._buffer.take(text, final=final), 0
        while (gap := _BETWEEN_OBJECTS.match(text, done)) and (start := gap.end()) < len(text):
            if (end := self._end(text, start, final=final)) is None:
                break
            line = self._buffer.line + gap[0].count("\n")
            self._count += 1
            yield Entry(self._count, line, text[start:end], self._content(text[start:end]))
            self._buffer.line, done = line + text.count("\n", start, end), end
        self._buffer.put_back(text[done:])

    def _end(self, text: str, start: int, *, final: bool) -> int | None:
        """Return where a value ends, None if that is not known yet."""
        try:
            if text[start] == "{":
                return self._decoder.raw_decode(text, start)[1]
        except (ValueError, RecursionError) as error:
            if not final and getattr(error, "pos", 0) >= len(text):
                return None
        # Invalid text extends to the next object that is indented no further.
        indent = start - text.rfind("\n", 0, start) - 1
        following = re.compile(rf"\r?\n[ \t]{{0,{indent}}}\{{").search(text, start)
        if following is not None:
            return following.start()
        return len(text.rstrip()) if final else None

    def _content(self, text: str) -> Content | ValueError:
        try:
            fields = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
            if self._converter is None:
                return Content(msgspec.json.format(text, indent=-1), _STRING)
            cells = [_cell(bytes(value)) for value in fields.values()]
        except (msgspec.DecodeError, RecursionError) as error:
            return ValueError(f"not a valid JSON object: {error}")
        try:
            return self._converter(tuple(fields))(cells)
        except ValueError as error:
            return error


def _cell(value: bytes) -> str | None:
    """Return a string's content, and any other JSON as it is written, which keeps numbers exact."""
    return msgspec.json.decode(value) if value.startswith((b'"', b"null")) else value.decode()


class CsvParser(Parser):
    """Each row is a struct. Its offset is its line, as in the original."""

    def __init__(self, name: str, config: Values) -> None:
        self._name = name
        self._config = config
        self._has_header = config[settings.CSV_FIRST_ROW_AS_HEADER]
        schema = parse_schema(config[settings.VALUE_SCHEMA])
        self._fields = () if schema is None else tuple(field.name for field in schema.fields)
        quote = _character(config[settings.CSV_QUOTE_CHAR])
        escape = None if config[settings.CSV_RFC_4180_PARSER_ENABLED] else _character(config[settings.CSV_ESCAPE_CHAR])
        if escape == quote:
            escape = None  # A doubled quote is a quote in any case.
        options = CsvFormat(
            delimiter=_character(config[settings.CSV_SEPARATOR_CHAR]),
            columns=None if self._has_header else self._fields,
            skip_lines=config[settings.CSV_SKIP_LINES],
        )
        expected = [*self._fields, *config[settings.SCHEMA_GENERATION_KEY_FIELDS]]
        self._rows = RowReader(name, options, expected, CALLER, quote=quote, escape=escape)
        self._columns: list[str] = []
        self._convert: Callable[[Cells], Content] | None = None

    def feed(self, text: str, *, final: bool) -> Iterator[Entry]:
        for row in self._rows.feed(text, final=final):
            if self._convert is None:
                try:
                    self._convert = self._begin(row)
                except ValueError as error:
                    raise ValueError(f"{self._name}, line {row.line}: {error}") from None
                if self._has_header:
                    continue
            elif self._repeats_header(row.cells):
                continue
            content: Content | ValueError
            try:
                content = self._convert(self._cells(row))
            except ValueError as error:
                content = error
            yield Entry(row.line, row.line, row.text.rstrip("\r\n"), content)

    def _begin(self, first: Row) -> Callable[[Cells], Content]:
        if first.fault is not None and (self._has_header or not self._fields):
            raise ValueError(first.fault)
        assert self._rows.layout is not None
        delimiter = self._rows.layout.delimiter
        if self._has_header:
            self._columns = [cell.strip() for cell in first.cells]
        else:
            self._columns = list(self._fields) or [f"column{index + 1:02}" for index in range(len(first.cells))]
        unused = [name for name in self._columns if name and self._fields and not matching_name(name, self._fields)]
        if unused:
            CALLER.note(f"{self._name}: value.schema has no field for the columns {', '.join(unused)[:200]}")
        structs = Structs(self._config, delimiter, exact_names=self._config[settings.CSV_CASE_SENSITIVE_FIELD_NAMES])
        return structs.converter(self._columns)

    def _repeats_header(self, cells: list[str]) -> bool:
        return self._has_header and len(cells) > 1 and [cell.strip("\ufeff ") for cell in cells] == self._columns

    def _cells(self, row: Row) -> Cells:
        if row.fault is not None:
            raise ValueError(row.fault)
        cells, columns = row.cells, self._columns
        if any(columns[len(cells) :]) or any(map(str.strip, cells[len(columns) :])):
            raise ValueError(f"the row has {len(cells)} cells, but there are {len(columns)} columns")
        if not self._fields and "" in columns:
            for number, (name, cell) in enumerate(zip(columns, cells, strict=False), 1):
                if not name and cell.strip():
                    raise ValueError(f"column {number} has a value, but no name; value.schema can leave it out")
        if "\r\n" in row.text[:-2] and not self._config[settings.CSV_KEEP_CARRIAGE_RETURN]:
            cells = [cell.replace("\r\n", "\n") for cell in cells]
        nulls = self._config[settings.CSV_NULL_FIELD_INDICATOR]
        if nulls == "NEITHER" or all(cells):
            return cells
        quoted = set(row.quoted)
        return [
            None if not cell and nulls in ("BOTH", "EMPTY_QUOTES" if index in quoted else "EMPTY_SEPARATORS") else cell
            for index, cell in enumerate(cells)
        ]


def _character(code: int | None) -> str | None:
    return chr(code) if code else None
