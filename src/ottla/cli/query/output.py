"""Writes a result in an output format while its rows arrive."""

import os
import re
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO, Final
from uuid import uuid4

import msgspec
import pyarrow as pa

from ottla.analytics import Result, headers
from ottla.analytics.cells import cells_of, text_of
from ottla.analytics.database import Column
from ottla.analytics.field_names import FieldNames
from ottla.analytics.frames import unique_names
from ottla.cli.options import Failure
from ottla.cli.output.printing import put
from ottla.cli.output.yaml import to_yaml
from ottla.cli.sql.results import Table, cell_text, table_width

PAGE_ROWS: Final = 5000
ROW_GROUP_BYTES: Final = 32 * 1024 * 1024
_NEEDS_QUOTES: Final = re.compile(r'[",\r\n]|\A\Z')
"""An empty string is quoted, which tells it from NULL."""

Page = list[tuple[Any, ...]]


def rows_of(result: Result, output: str = "table", *, complete: bool | None = None) -> tuple[list[str], Iterator[Page]]:
    """Start a result. Return the names of its columns, and its rows as cells. No page is empty."""
    batches = result.batches(complete=complete)
    # Only now are the columns final: the first records can add some.
    field_names = FieldNames() if output in ("table", "wide") else result.field_names
    types = [column.type for column in result.columns]
    parts = (batch.slice(start, PAGE_ROWS) for batch in batches for start in range(0, len(batch), PAGE_ROWS))
    pages = (list(zip(*map(cells_of, map(field_names.within, part.columns), types), strict=True)) for part in parts)
    return field_names.of_columns([column.name for column in result.columns]), pages


def with_readable_headers(columns: Sequence[Column], pages: Iterable[Page]) -> Iterator[Page]:
    """Show ``_headers`` as an object of texts. The formats for programs keep their exact bytes."""
    places = [index for index, column in enumerate(columns) if headers.are_headers(column)]
    for page in pages:
        for index in places:
            page[:] = [(*row[:index], headers.readable(row[index]), *row[index + 1 :]) for row in page]
        yield page


def print_table(names: Sequence[str], pages: Iterable[Page], output: str) -> None:
    if list(names) == ["explain_key", "explain_value"]:
        # The result of EXPLAIN is a drawing.
        lines = (line for page in pages for _, plan in page for line in str(plan).splitlines())
        put("".join(f"{cell_text(line)}\n" for line in lines))
        return
    width = table_width(output)
    table = Table(names, width)
    for page in pages:
        if width is not None:
            # A terminal's cells are cut to their column, so each page has its own widths and heading.
            table = Table(names, width)
        table.show(page)
        sys.stdout.flush()
    table.show([])


def encoded(names: Sequence[str], pages: Iterable[Page], output: str) -> Iterator[bytes]:
    """Yield the pieces of ``csv``, ``json``, ``ndjson`` or ``yaml``."""
    if output == "csv":
        return _csv(names, pages)
    keys = unique_names(names)
    return _OBJECT_FORMATS[output]([dict(zip(keys, row, strict=True)) for row in page] for page in pages)


def write_parquet(result: Result, file: BinaryIO) -> None:
    """Raises ``Failure`` for a type that Parquet does not have."""
    from pyarrow.parquet import ParquetWriter

    batches = result.batches(complete=True)
    field_names = result.field_names
    names = unique_names(field_names.of_columns(batches.schema.names))
    schema = pa.schema(
        (name, pa.json_() if str(column.type) == "JSON" else field_names.of_type(arrow))
        for name, column, arrow in zip(names, result.columns, batches.schema.types, strict=True)
    )
    for field, column in zip(schema, result.columns, strict=True):
        try:
            ParquetWriter(pa.MockOutputStream(), pa.schema([field])).close()
        except pa.ArrowNotImplementedError:
            raise Failure(
                f"column {column.name!r}: {column.type} cannot be written as Parquet", "cast it, as in ::VARCHAR."
            ) from None
    with ParquetWriter(file, schema, compression="zstd") as writer:
        for group in _row_groups(batches):
            renamed = (pa.record_batch(list(map(field_names.within, batch.columns)), names) for batch in group)
            writer.write_table(pa.Table.from_batches(renamed).cast(schema))


@contextmanager
def replacing(path: Path) -> Iterator[BinaryIO]:
    """Yield a file that replaces ``path`` if the block succeeds. A device or a named pipe is written directly."""
    if path.exists() and not path.is_file():
        with path.open("wb") as device:
            yield device
        return
    target = path.resolve()
    temporary = target.with_name(f".ottla-{uuid4().hex}.partial")
    try:
        temporary.touch(exist_ok=False)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from None
    try:
        if target.exists():
            shutil.copymode(target, temporary)
        with temporary.open("wb") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(target)
    finally:
        temporary.unlink(missing_ok=True)


def _row_groups(batches: Iterable[pa.RecordBatch]) -> Iterator[list[pa.RecordBatch]]:
    group = []
    size = 0
    for batch in batches:
        group.append(batch)
        size += batch.nbytes
        if size >= ROW_GROUP_BYTES:
            yield group
            group = []
            size = 0
    if group:
        yield group


def _csv(names: Sequence[str], pages: Iterable[Page]) -> Iterator[bytes]:
    yield _csv_line(names)
    for page in pages:
        yield b"".join(map(_csv_line, page))


def _csv_line(cells: Sequence[Any]) -> bytes:
    return ",".join(map(_csv_cell, cells)).encode() + b"\n"


def _csv_cell(cell: Any) -> str:
    if cell is None:
        return ""
    text = text_of(cell)
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text


def _json(pages: Iterable[list[dict[str, Any]]]) -> Iterator[bytes]:
    is_first = True
    for page in pages:
        array = msgspec.json.format(msgspec.json.encode(page), indent=2).removesuffix(b"\n]")
        yield array if is_first else b"," + array.removeprefix(b"[")
        is_first = False
    yield b"[]\n" if is_first else b"\n]\n"


def _ndjson(pages: Iterable[list[dict[str, Any]]]) -> Iterator[bytes]:
    return map(msgspec.json.Encoder().encode_lines, pages)


def _yaml(pages: Iterable[list[dict[str, Any]]]) -> Iterator[bytes]:
    remaining = iter(pages)
    yield to_yaml(next(remaining, [])).encode()
    for page in remaining:
        yield to_yaml(page).encode()


_OBJECT_FORMATS: Final[dict[str, Callable[[Iterable[list[dict[str, Any]]]], Iterator[bytes]]]] = {
    "json": _json,
    "ndjson": _ndjson,
    "yaml": _yaml,
}
