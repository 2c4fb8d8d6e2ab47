"""Statements as tokens. DuckDB's own tokenizer decides what is a string or a comment."""

from collections.abc import Callable, Sequence
from itertools import groupby, pairwise

import duckdb
from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.settings import DATABASE
from ottla.analytics.postgres.values.arguments import Argument, decimal_type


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
        if "'" in text or quote in '$"':
            raise PostgresError(SqlState.SYNTAX_ERROR, f"expected a name or a plain string, not {text}")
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
        if source.startswith("/*") and not source.rstrip().endswith("*/"):
            raise PostgresError(SqlState.SYNTAX_ERROR, "unterminated /* comment")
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


def without_database(tokens: list[Token]) -> list[Token]:
    """Shorten ``ottla.public.orders`` to ``public.orders``. DuckDB's database has another name."""
    names = [token.word.strip('"') for token in tokens]
    prefixes = [[DATABASE, ".", schema, "."] for schema in ("public", "latest")]
    starts = {index for index in range(len(names)) if names[index : index + 4] in prefixes}
    starts -= {index + 1 for index, name in enumerate(names) if name == "."}
    return [token for index, token in enumerate(tokens) if index not in starts and index - 1 not in starts]


def substitute(text: str, arguments: Sequence[Argument], expression: Callable[[int], str]) -> str:
    """Return the text with an expression of the argument's type in place of each parameter.

    ``$1::NUMERIC``, which SQLAlchemy sends, gets the scale of its argument. DuckDB would round it.
    """
    tokens = tokenize(text)
    sources = [token.source for token in tokens]
    for index, token in enumerate(tokens):
        if (number := parameter_number(token)) is None:
            continue
        argument = arguments[number - 1]
        value = expression(number)
        sources[index] = f" ({value}::{argument.type_name}) "
        match [following.word for following in tokens[index + 1 : index + 4]]:
            case [_, _, "("]:
                pass
            case ["::" | "as" as cast, "numeric" | "decimal", *_] if cast == "::" or tokens[index - 1].word == "(":
                sources[index] = f" {value} "
                sources[index + 2] = decimal_type(argument)
    return "".join(sources)
