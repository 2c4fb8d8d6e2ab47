"""Statements as tokens. DuckDB's own tokenizer decides what is a string or a comment."""

from collections.abc import Callable
from itertools import groupby, pairwise

import duckdb
from msgspec import Struct


class Token(Struct, frozen=True):
    """A token with the white space behind it."""

    source: str

    @property
    def word(self) -> str:
        """The text in lower case. Strings and quoted names keep their quotes, so they never equal a keyword."""
        return self.source.strip().lower()

    @property
    def value(self) -> str:
        """The content of a string or a quoted name, and otherwise the word."""
        text = self.source.strip()
        quote = text[0]
        if quote in "'\"" and text.endswith(quote):
            return text[1:-1].replace(quote * 2, quote)
        return self.word


def split_statements(text: str) -> list[list[Token]]:
    """Return the tokens of each statement that is not empty."""
    groups = groupby(tokenize(text), lambda token: token.word == ";")
    return [list(tokens) for is_separator, tokens in groups if not is_separator]


def tokenize(text: str) -> list[Token]:
    """Return the tokens. A comment becomes a space, and a parameter such as ``$1`` is one token."""
    data = text.encode()  # Positions count bytes.
    sources: list[str] = []
    for (start, kind), (end, _) in pairwise([*duckdb.tokenize(text), (len(data), None)]):
        source = data[start:end].decode()
        if kind == duckdb.token_type.comment or not source.strip():
            if sources:
                sources[-1] += " "
        elif sources and sources[-1] == "$":
            sources[-1] += source
        else:
            sources.append(source)
    return [Token(source) for source in sources]


def text_of(tokens: list[Token]) -> str:
    return "".join(token.source for token in tokens)


def parameter_number(token: Token) -> int | None:
    word = token.word
    return int(word[1:]) if word.startswith("$") and word[1:].isdecimal() else None


def substitute(text: str, expression: Callable[[int], str]) -> str:
    """Return the text with an expression in place of each parameter.

    SQLAlchemy sends ``$1::NUMERIC`` and ``$1::FLOAT``. They keep PostgreSQL's meaning: in DuckDB both would round.
    """
    tokens = tokenize(text)
    sources = [token.source for token in tokens]
    for index, token in enumerate(tokens):
        if (number := parameter_number(token)) is None:
            continue
        sources[index] = f" ({expression(number)}) "
        match [following.word for following in tokens[index + 1 : index + 5]]:
            case ["::", _, "(", *_]:
                pass
            case ["::", "float", *_]:
                sources[index + 2] = "DOUBLE "
            case ["::", "numeric" | "decimal", "[", "]"]:
                sources[index + 1 : index + 5] = [""] * 4
            case ["::", "numeric" | "decimal", *_]:
                sources[index + 1 : index + 3] = [""] * 2
    return "".join(sources)
