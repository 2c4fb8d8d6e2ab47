"""Rows as one line of separated fields, quoted as Apache Commons CSV 1.4 does it for ksqlDB. An empty field is NULL.

Python's ``csv`` module quotes by other rules. Like Commons CSV, the reader takes the first line that is not empty.
"""

import re
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from ottla.formats.csv.splitter import Dialect, Splitter
from ottla.formats.java.numbers import double_text
from ottla.formats.types.model import Kind
from ottla.formats.values.decimals import decimal_text
from ottla.sql.errors import SqlError
from ottla.sql.formats.coercion import column_coercer
from ottla.sql.formats.layout import Layout, Read, Row, Write

_TEXTS: Final[Mapping[Kind, Callable[[Any], str]]] = {
    "boolean": lambda value: "true" if value else "false",
    "float64": double_text,
    "decimal": decimal_text,
    "bytes": lambda value: b64encode(value).decode(),
}


def delimited_reader(layout: Layout, needed: Sequence[int]) -> Read:
    """Return the function that reads the columns with these indexes."""
    split = Splitter(Dialect(delimiter=layout.format.delimiter, after_quote="spaces", ignores_other_lines=True)).split
    count = len(layout.columns)
    steps = []
    for index in needed:
        column = layout.columns[index]
        steps.append((index, _boolean if column.type.kind == "boolean" else column_coercer(column, layout.on_fraction)))

    def read(data: bytes) -> Row:
        text = str(data, "utf-8")
        try:
            fields, _ = split(text)
        except ValueError as error:
            raise ValueError(f"the fields cannot be read: {error}") from None
        if len(fields) != count:
            raise ValueError(f"{len(fields)} fields where {count} are expected")
        return [coerce(fields[index]) if fields[index] else None for index, coerce in steps]

    return read


def delimited_writer(layout: Layout) -> Write:
    """Return the function that writes a row. Raises ``SqlError`` for a column that is a container."""
    for column in layout.columns:
        if column.type.is_container:
            raise SqlError(f"{layout.option} cannot hold {column.name}, which is of type {column.type}")
    delimiter = layout.format.delimiter
    special = rf'["\r\n{re.escape(delimiter)}]|[\x00- ]\Z'
    first, later = re.compile(rf"\A(?![0-9A-Za-z])|{special}"), re.compile(rf"\A[\x00-#]|{special}")
    steps = [
        (_TEXTS.get(column.type.kind, str), (later if index else first).search)
        for index, column in enumerate(layout.columns)
    ]

    def write(row: Row) -> bytes:
        fields = []
        for (text_of, needs_quotes), value in zip(steps, row, strict=True):
            text = "" if value is None else text_of(value)
            fields.append('"' + text.replace('"', '""') + '"' if value is not None and needs_quotes(text) else text)
        return delimiter.join(fields).encode()

    return write


def _boolean(text: str) -> bool:
    return text.strip().lower() == "true"
