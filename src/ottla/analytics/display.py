"""The first rows of a result as text and as HTML, for a prompt or a notebook. Both have a bounded size."""

from collections.abc import Sequence
from html import escape
from typing import Final

import duckdb
import pyarrow as pa
from msgspec import Struct

from ottla.analytics import headers
from ottla.analytics.database import Column

ROWS_MAX: Final = 20
COLUMNS_MAX: Final = 40
CELL_CHARACTERS_MAX: Final = 80
MESSAGE_CHARACTERS_MAX: Final = 2000


class Preview(Struct, frozen=True, kw_only=True):
    """Rows of texts, under a row of names and one of types. All texts are printable."""

    rows: Sequence[Sequence[str]] = ()
    footer: str

    @classmethod
    def of_message(cls, message: str) -> "Preview":
        lines = message[:MESSAGE_CHARACTERS_MAX].splitlines()
        return cls(footer="\n".join(_shown(line, MESSAGE_CHARACTERS_MAX) for line in lines))

    def text(self) -> str:
        widths = [max(map(len, column)) for column in zip(*self.rows, strict=True)]
        lines = ["  ".join(map(str.ljust, row, widths)).rstrip() for row in self.rows]
        return "\n".join([*lines, self.footer])

    def html(self) -> str:
        head = "".join(_html_row("th", row) for row in self.rows[:2])
        body = "".join(_html_row("td", row) for row in self.rows[2:])
        table = f"<table><thead>{head}</thead><tbody>{body}</tbody></table>" if self.rows else ""
        # Jupyter would typeset the text between two dollar signs.
        return f'<div class="tex2jax_ignore mathjax_ignore">{table}<pre>{escape(self.footer)}</pre></div>'


def preview_of(
    converter: duckdb.DuckDBPyConnection, table: pa.Table, columns: Sequence[Column], skipped: int
) -> Preview:
    """Return the preview of a result. ``table`` has all its rows, or more than ``ROWS_MAX``."""
    shown = columns[:COLUMNS_MAX]
    texts = [
        [column.name, str(column.type), *_texts(converter, table.column(index)[:ROWS_MAX], column)]
        for index, column in enumerate(shown)
    ]
    rows = [[_shown(text, CELL_CHARACTERS_MAX) for text in row] for row in zip(*texts, strict=True)]
    facts = [f"the first {ROWS_MAX} rows" if len(table) > ROWS_MAX else _counted(len(table), "row")]
    if len(shown) < len(columns):
        facts.append(f"{len(shown)} of {len(columns)} columns")
    if skipped:
        facts.append(f"{_counted(skipped, 'bad record')} skipped")
    return Preview(rows=rows, footer=f"({', '.join(facts)})")


def _texts(converter: duckdb.DuckDBPyConnection, values: pa.ChunkedArray, column: Column) -> list[str | None]:
    if headers.are_headers(column):
        return [None if cell is None else headers.as_json(cell) for cell in values.to_pylist()]
    cells = converter.from_arrow(pa.table({"cell": values})).project(f"left(cell::VARCHAR, {CELL_CHARACTERS_MAX + 1})")
    return [text for (text,) in cells.fetchall()]


def _shown(text: str | None, characters_max: int) -> str:
    """Cut a text, and escape the characters that would control a terminal or hide others."""
    if text is None:
        return "NULL"
    escaped = "".join(sign if sign.isprintable() else ascii(sign)[1:-1] for sign in text[: characters_max + 1])
    return escaped if len(escaped) <= characters_max else f"{escaped[: characters_max - 1]}…"


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def _html_row(tag: str, texts: Sequence[str]) -> str:
    return f"<tr>{''.join(f'<{tag}>{escape(text)}</{tag}>' for text in texts)}</tr>"
