"""CSV as RFC 4180 defines it, as structs of strings.

Source offsets count the rows of ``records``, the invalid ones too, so where a row ends must never change: at an LF
outside quotes. A CR in the middle of a line is text.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Values, struct_of
from ottla.connect.connectors.objects.source import settings
from ottla.connect.connectors.objects.source.settings import separator_code
from ottla.formats.csv.assembler import RowAssembler
from ottla.formats.csv.layout import DELIMITERS, SAMPLE_LINES, detect_layout
from ottla.formats.csv.options import CsvFormat
from ottla.formats.csv.splitter import Dialect, Splitter
from ottla.runtime.object_store import ObjectStoreError

_SAMPLE_BYTES: Final = 1024 * 1024

NumberedRow = tuple[int, bytes]
"""The number of a row's first line, and its text."""


class CsvRows:
    """Reads one object."""

    def __init__(self, config: Values) -> None:
        self._config = config
        self._quote = config[settings.CSV_QUOTE_CHAR]
        self._splitter = Splitter(
            Dialect(delimiter=chr(separator_code(config)), quote=chr(self._quote), line_ends="\n")
        )
        default = "NEITHER" if config[settings.MODE] == "GENERIC" else "EMPTY_SEPARATORS"
        nulls = config[settings.CSV_NULL_FIELD_INDICATOR] or default
        self._empty = None if nulls in ("EMPTY_SEPARATORS", "BOTH") else ""
        self._empty_quotes = None if nulls in ("EMPTY_QUOTES", "BOTH") else ""
        self._schema: DataType | None = None

    def records(self, lines: Iterator[tuple[int, bytes]], bytes_max: int) -> Iterator[NumberedRow]:
        """Yield the text of each row but the header, after its first line number. Raises ``ValueError``."""
        last_skipped = deque(islice(lines, self._config[settings.CSV_SKIP_LINES]), maxlen=1)
        rows = self._rows(lines, bytes_max)
        head = list(islice(rows, 1))
        # An object whose lines end with CR is one row, which would pass for a header without any data.
        if any(self._has_bare_cr(data) for _, data in head or last_skipped):
            head += islice(rows, 1)
            if len(head) < 2:
                raise ValueError("its lines end with CR, but must end with LF or CR LF")
        rows = chain(head, rows)
        # The sink's objects have no titles.
        if self._config[settings.MODE] == "GENERIC" and self._config[settings.CSV_FIRST_ROW_AS_HEADER]:
            rows = self._checked(rows)
        for number, data in rows:
            if self._schema is None and self._config[settings.CSV_FIRST_ROW_AS_HEADER]:
                if data:
                    self._name_columns([name or "" for name in self._cells(data)])
            elif data or (self._schema is not None and len(self._schema.fields) == 1):
                yield number, data

    def decode(self, data: bytes) -> tuple[dict[str, str | None], DataType]:
        """Return a row and its schema. Raises ``ValueError``."""
        cells = self._cells(data)
        schema = self._schema or self._name_columns([""] * len(cells))
        if len(cells) != len(schema.fields):
            raise ValueError(f"the row has {len(cells)} cells instead of {len(schema.fields)}")
        return {field.name: cell for field, cell in zip(schema.fields, cells, strict=True)}, schema

    def _checked(self, rows: Iterator[NumberedRow]) -> Iterator[NumberedRow]:
        """Yield the rows if the first ones fit the settings. Raises ``ValueError``."""
        sample: list[NumberedRow] = []
        size = 0
        try:
            for number, data in islice(rows, SAMPLE_LINES):
                sample.append((number, data))
                size += len(data)
                if size > _SAMPLE_BYTES:
                    break
        except ObjectStoreError:
            raise  # The object is read again, and must be judged by the same rows.
        except Exception:  # The rows before any damage are delivered.
            self._check_layout(sample)
            yield from sample
            raise
        self._check_layout(sample)
        yield from sample
        yield from rows

    def _check_layout(self, sample: Sequence[NumberedRow]) -> None:
        """Raise ``ValueError`` for a title or another separator. Adapting would change what offsets count."""
        rows = [(number, data) for number, data in sample if data.strip(b"\r")]
        texts = [
            data.decode(self._config[settings.CSV_FILE_CHARSET], "replace").rstrip("\r") + "\n" for _, data in rows
        ]
        dialect = self._splitter.dialect
        # These are guesses, so a setting that the user has given overrules them.
        if "csv.separator.char" not in self._config.keys:
            self._check_separator(texts)
        if "csv.skip.lines" in self._config.keys:
            return
        layout = detect_layout(texts, CsvFormat(delimiter=dialect.delimiter), (), dialect, final=True)
        if layout is not None and 0 < layout.start < len(rows):
            line, _ = rows[layout.start]
            raise ValueError(
                f"it seems that the header is line {line}, below a title: set csv.skip.lines={line - 1}, "
                "or csv.first.row.as.header=false"
            )

    def _check_separator(self, texts: Sequence[str]) -> None:
        """Raise ``ValueError`` if the header lacks the separator, and another one divides it and the rows alike."""
        dialect = self._splitter.dialect
        if len(texts) < 2 or dialect.delimiter in texts[0]:
            return
        for other in DELIMITERS:
            if other not in texts[0] or other == dialect.quote:
                continue
            splitter = Splitter(replace(dialect, delimiter=other))
            try:
                widths = {len(splitter.split(text)[0]) for text in texts}
            except ValueError:
                continue
            if len(widths) == 1 and widths != {1}:
                raise ValueError(
                    f"it seems that the separator is {other!r}: set csv.separator.char={ord(other)}, "
                    "or csv.first.row.as.header=false"
                )

    def _name_columns(self, names: list[str]) -> DataType:
        names = [name or f"column{number:02}" for number, name in enumerate(names, 1)]
        if len(set(names)) < len(names):
            raise ValueError("the header has a name twice")
        self._schema = struct_of((name, DataType("string", optional=True)) for name in names)
        return self._schema

    def _rows(self, lines: Iterator[tuple[int, bytes]], bytes_max: int) -> Iterator[NumberedRow]:
        """Join the lines of each row. They are scanned as Latin-1, so that a row with invalid bytes has an end too."""
        assembler = RowAssembler(self._splitter)
        first_number = 0
        for number, line in lines:
            if not assembler.open_cell:
                if self._quote not in line:
                    yield number, line.removesuffix(b"\r")
                    continue
                first_number = number
            elif assembler.size + len(line) > bytes_max:
                raise ValueError(f"a quote in line {first_number} is not closed within {bytes_max} bytes")
            if (text := assembler.add(line.decode("latin-1") + "\n")) is not None:
                yield first_number, _without_line_end(text)
        if assembler.open_cell:
            yield first_number, _without_line_end(assembler.take())

    def _has_bare_cr(self, data: bytes) -> bool:
        """Return True if a row has a CR outside quotes, other than at its end."""
        text = data.decode("latin-1").rstrip("\r")
        try:
            cells, quoted_indexes = self._splitter.split(text)
        except ValueError:
            return "\r" in text and "\n" not in text
        quoted = set(quoted_indexes)
        return any("\r" in cell for index, cell in enumerate(cells) if index not in quoted)

    def _cells(self, data: bytes) -> Sequence[str | None]:
        # Python's csv module ends lines with CR CR LF on Windows, if its file is opened as text.
        cells, quoted_indexes = self._splitter.split(data.decode(self._config[settings.CSV_FILE_CHARSET]).rstrip("\r"))
        if all(cells):
            return cells
        quoted = set(quoted_indexes)
        return [cell or (self._empty_quotes if index in quoted else self._empty) for index, cell in enumerate(cells)]


def _without_line_end(text: str) -> bytes:
    return text.removesuffix("\n").removesuffix("\r").encode("latin-1")
