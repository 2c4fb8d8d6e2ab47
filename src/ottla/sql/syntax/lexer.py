"""Text as tokens: words, names in quotes, constants and signs, each with its place."""

import re
from collections.abc import Iterator
from typing import Final

from msgspec import Struct

from ottla.sql.errors import SqlError

TOKEN: Final = re.compile(
    r"""(?P<space>\s+|--[^\n]*|/\*.*?\*/)
    |(?P<number>\d+(?:\.\d+)?(?:[eE][+-]?\d+)?|\.\d+)
    |(?P<string>'(?:[^']|'')*')
    |(?P<quoted>"(?:[^"]|"")*"|`(?:[^`]|``)*`)
    |(?P<word>[A-Za-z_][A-Za-z0-9_]*)
    |(?P<sign>->|:=|=>|<>|!=|<=|>=|\|\||[-+*/%=<>(),.;\[\]])""",
    re.VERBOSE | re.DOTALL,
)
OPENING: Final = {"'": "a string", '"': "a quoted identifier", "`": "a quoted identifier"}
TOKENS_MAX: Final = 20_000
"""Tokens of one statement. The time for parsing and planning grows with them."""


class Token(Struct, frozen=True):
    """A word, a sign, or a constant, and where it stands."""

    kind: str
    text: str
    start: int
    keyword: str = ""
    """A word in upper case, or a sign; empty for any other token."""


def tokenize(text: str, *, limited: bool = True) -> Iterator[list[Token]]:
    """Yield the tokens of each statement: up to its semicolon, followed by an end token. A statement may be empty.

    Raises ``SqlError`` with line and column; if ``limited``, also as soon as a statement exceeds ``TOKENS_MAX``.
    """
    found: list[Token] = []
    position = 0
    while position < len(text):
        match = TOKEN.match(text, position)
        if match is None:
            opened = OPENING.get(text[position])
            reason = f"{opened} is not closed" if opened else f"{text[position]!r} is not expected here"
            raise error_at(text, position, reason)
        kind, spelling = match.lastgroup or "", match.group()
        if kind == "sign" and text.startswith("/*", position):
            raise error_at(text, position, "a comment is not closed")
        if kind != "space":
            if limited and len(found) == TOKENS_MAX:
                reason = (
                    f"the statement has more than {TOKENS_MAX} tokens (names, constants, operators and commas): "
                    "split it, or join a table instead of listing values"
                )
                raise error_at(text, position, reason)
            found.append(Token(kind, spelling, position, spelling.upper() if kind in ("word", "sign") else ""))
        position = match.end()
        if spelling == ";":
            yield [*found, Token("end", "the end", position)]
            found = []
    yield [*found, Token("end", "the end", len(text))]


def split(text: str) -> tuple[list[str], str]:
    """Return the statements of a text that are complete, each with its semicolon, and what is left of it.

    For tools that send statements on: what they say is the server's to judge.
    """
    found: list[str] = []
    begin = position = 0
    while position < len(text):
        match = TOKEN.match(text, position)
        opened = match is None or match.lastgroup == "sign"
        if opened and (text[position] in OPENING or text.startswith("/*", position)):
            break
        position = position + 1 if match is None else match.end()
        if match is not None and match.group() == ";":
            found.append(text[begin:position].strip())
            begin = position
    rest = text[begin:]
    only_spaces = all(one.lastgroup == "space" for one in TOKEN.finditer(rest)) and not TOKEN.sub("", rest)
    return [one for one in found if one != ";"], "" if only_spaces else rest


def error_at(text: str, position: int, reason: str) -> SqlError:
    """Return an error with the line and column of a position, both from 1 on."""
    line, column = text.count("\n", 0, position) + 1, position - text.rfind("\n", 0, position)
    return SqlError(reason, line=line, column=column)
