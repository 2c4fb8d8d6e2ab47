"""Parses ``COPY ... TO STDOUT``, with a list of options or in the older syntax that psql's users still write."""

import re
from itertools import groupby
from typing import Final

from msgspec import Struct

from ottla.analytics.postgres.copying import CopyOptions, Option, copy_options
from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.statements.tokens import Token, text_of

_ESCAPES: Final = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}
_ESCAPE: Final = re.compile(
    r"''|\\(?:(?P<octal>[0-7]{1,3})|(?P<hex>x[0-9a-fA-F]{1,2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})|(?P<other>.))",
    re.DOTALL,
)


class Copy(Struct, frozen=True):
    """COPY of a query to the client. A table is a query of its columns."""

    query: list[Token]
    options: CopyOptions


def parse_copy(tokens: list[Token]) -> Copy:
    """Raises ``PostgresError`` for any other COPY."""
    options: list[tuple[str, Option]] = []
    rest = tokens[1:]
    if rest and rest[0].word == "binary":
        options.append(("format", "binary"))
        rest = rest[1:]
    if rest and rest[0].word == "(":
        query, rest = _parenthesized(rest)
    else:
        query, rest = _table_query(rest)
    if [token.word for token in rest[:2]] != ["to", "stdout"]:
        message = "the gateway is read-only and uses no files: COPY must be TO STDOUT"
        raise PostgresError(SqlState.READ_ONLY_SQL_TRANSACTION, message, hint="psql's \\copy writes to a file.")
    rest = rest[2:]
    if rest and rest[0].word == "with":
        rest = rest[1:]
    options += _listed_options(rest) if rest and rest[0].word == "(" else _older_options(rest)
    if len(dict(options)) < len(options):
        raise PostgresError(SqlState.SYNTAX_ERROR, "conflicting or redundant options")
    if not query:
        raise _syntax_error(tokens)
    return Copy(query, copy_options(dict(options)))


def _parenthesized(tokens: list[Token]) -> tuple[list[Token], list[Token]]:
    """Return the tokens inside the leading parenthesis, and those after it."""
    depth = 0
    for index, token in enumerate(tokens):
        depth += {"(": 1, ")": -1}.get(token.word, 0)
        if depth == 0:
            return tokens[1:index], tokens[index + 1 :]
    raise _syntax_error(tokens)


def _table_query(tokens: list[Token]) -> tuple[list[Token], list[Token]]:
    end = 1
    while end < len(tokens) and tokens[end].word == ".":
        end += 2
    columns = [Token("*")]
    rest = tokens[end:]
    if rest and rest[0].word == "(":
        columns, rest = _parenthesized(rest)
    return [Token("SELECT "), *columns, Token(" FROM "), *tokens[:end]], rest


def _listed_options(tokens: list[Token]) -> list[tuple[str, Option]]:
    """Parse ``(FORMAT csv, HEADER, FORCE_QUOTE (a, b))``."""
    rest, after = _parenthesized(tokens)
    if after or not rest:
        raise _syntax_error(after)
    options: list[tuple[str, Option]] = []
    while rest:
        name, *rest = rest
        value: Option = None
        if rest and rest[0].word == "(":
            columns, rest = _parenthesized(rest)
            value = _names(columns)
        elif rest and rest[0].word != ",":
            value = _value(rest.pop(0))
        options.append((name.value, value))
        if rest and (rest.pop(0).word != "," or not rest):
            raise _syntax_error(tokens)
    return options


def _older_options(tokens: list[Token]) -> list[tuple[str, Option]]:
    """Parse ``CSV HEADER DELIMITER AS ';' FORCE QUOTE a, b``."""
    rest = [token for token in tokens if token.word != "as"]
    options: list[tuple[str, Option]] = []
    while rest:
        match [token.word for token in rest]:
            case ["binary" | "csv" as name, *_]:
                options.append(("format", name))
                end = 1
            case ["header", *_]:
                options.append(("header", None))
                end = 1
            case ["delimiter" | "null" | "quote" | "escape" | "encoding" as name, _, *_]:
                options.append((name, _value(rest[1])))
                end = 2
            case ["force", "quote", first, *_]:
                end = 3
                while end < len(rest) and rest[end].word == ",":
                    end += 2
                options.append(("force_quote", "*" if first == "*" else _names(rest[2:end])))
            case _:
                raise _syntax_error(rest)
        rest = rest[end:]
    return options


def _names(tokens: list[Token]) -> tuple[str, ...]:
    groups = groupby(tokens, lambda token: token.word == ",")
    return tuple(" ".join(token.value for token in name) for is_comma, name in groups if not is_comma)


def _value(token: Token) -> str:
    r"""Return a word or a string. A tab is usually written ``E'\t'``."""
    if token.word.startswith("e'"):
        return _ESCAPE.sub(_unescaped, token.source.strip()[2:-1])
    return token.value


def _unescaped(escape: re.Match[str]) -> str:
    if escape["octal"]:
        return chr(int(escape["octal"], 8))
    if escape["hex"]:
        return chr(int(escape["hex"][1:], 16))
    character: str = escape["other"] or "'"
    return _ESCAPES.get(character, character)


def _syntax_error(tokens: list[Token]) -> PostgresError:
    return PostgresError(SqlState.SYNTAX_ERROR, f'syntax error in COPY at or near "{text_of(tokens[:8]).strip()}"')
