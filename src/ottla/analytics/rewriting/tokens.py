"""The tokens of a statement, by DuckDB's tokenizer, and edits of its text."""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

import duckdb

_TOKEN: Final = re.compile(rb"""(?s)"(?:[^"]|"")*"|'(?:[^']|'')*'|[\w$\x80-\xff]+|::|.""")


class Token(NamedTuple):
    """A word, a quoted name or a string; of anything else its beginning. Positions count bytes."""

    text: str
    start: int
    end: int

    @property
    def name(self) -> str:
        """The text without the quotes of a name."""
        return self.text[1:-1].replace('""', '"') if self.text.startswith('"') else self.text

    @property
    def word(self) -> str:
        return self.text.lower()


class Edit(NamedTuple):
    """Replaces the bytes from ``start`` to ``end``."""

    start: int
    end: int
    text: str


def tokens_of(text: str) -> list[Token]:
    data = text.encode()
    tokens = []
    for position, kind in duckdb.tokenize(text):
        if kind != duckdb.token_type.comment and (match := _TOKEN.match(data, position)):
            tokens.append(Token(match[0].decode(errors="replace"), position, match.end()))
    return tokens


def edited(text: str, edits: Iterable[Edit]) -> str:
    """Return the text after edits that do not overlap."""
    data = bytearray(text.encode())
    for edit in sorted(edits, reverse=True):
        data[edit.start : edit.end] = edit.text.encode()
    return data.decode()
