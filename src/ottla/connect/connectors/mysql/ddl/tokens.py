"""Splits a statement into tokens. A part in parentheses is one token, so that an expression is easy to skip."""

import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Final, Literal, NamedTuple

REAL_AS_FLOAT: Final = 1
ANSI_QUOTES: Final = 1 << 2
NO_BACKSLASH_ESCAPES: Final = 1 << 20
STRICT: Final = 1 << 21 | 1 << 22
"""These four are bits of ``sql_mode``."""

_ESCAPES: Final = {"0": "\0", "b": "\b", "n": "\n", "r": "\r", "t": "\t", "Z": "\x1a", "%": r"\%", "_": r"\_"}
_LETTER: Final = r"[\w$\x80-\U0010ffff]"


class DdlError(ValueError):
    """A statement is not understood, or does not fit the definition that it changes."""


class Token(NamedTuple):
    kind: Literal["word", "name", "string", "number", "hex", "bits", "symbol", "group", "end"]
    """A `name` is a quoted identifier."""
    text: str = ""
    children: Sequence["Token"] = ()

    @property
    def keyword(self) -> str:
        return self.text.upper() if self.kind in ("word", "symbol") else ""


class Tokens:
    """A cursor over tokens. It is false at the end."""

    def __init__(self, tokens: Sequence[Token], sql_mode: int) -> None:
        self.sql_mode = sql_mode
        self._tokens = tokens
        self._index = 0

    def __bool__(self) -> bool:
        return self._index < len(self._tokens)

    def peek(self, ahead: int = 0) -> Token:
        index = self._index + ahead
        return self._tokens[index] if index < len(self._tokens) else Token("end")

    def take(self) -> Token:
        token = self.peek()
        self._index += 1
        return token

    def accept(self, *phrases: str) -> str:
        """Consume the first of some phrases that comes next, and return it. Return "" if none does."""
        for phrase in phrases:
            words = phrase.split()
            if all(self.peek(ahead).keyword == word for ahead, word in enumerate(words)):
                self._index += len(words)
                return phrase
        return ""

    def has(self, keyword: str) -> bool:
        """Return True if a keyword is among the remaining tokens, outside of parentheses."""
        return any(token.keyword == keyword for token in self._tokens[self._index :])

    def name(self) -> str:
        if (token := self.take()).kind not in ("word", "name", "string"):
            raise DdlError(f"expected a name instead of {token.text!r}")
        return token.text

    def string(self) -> str:
        """Consume adjacent string literals."""
        parts = []
        while self.peek().kind == "string":
            parts.append(self.take().text)
        return "".join(parts)

    def group(self) -> list["Tokens"]:
        """Consume a list in parentheses if one comes next, and return its elements."""
        return Tokens(self.take().children, self.sql_mode).split() if self.peek().kind == "group" else []

    def split(self) -> list["Tokens"]:
        """Consume the rest, and return its parts between commas."""
        parts: list[list[Token]] = [[]]
        while self:
            if self.accept(","):
                parts.append([])
            else:
                parts[-1].append(self.take())
        return [Tokens(part, self.sql_mode) for part in parts if part]


def tokenize(sql: str, sql_mode: int = 0) -> Tokens:
    levels: list[list[Token]] = [[]]
    for token in _scan(sql, sql_mode):
        if token.keyword == "(":
            levels.append([])
            levels[-2].append(Token("group", children=levels[-1]))
        elif token.keyword == ")" and len(levels) > 1:
            levels.pop()
        elif token.keyword != ";":
            levels[-1].append(token)
    return Tokens(levels[0], sql_mode)


def _scan(sql: str, sql_mode: int) -> Iterator[Token]:
    escapes = not sql_mode & NO_BACKSLASH_ESCAPES
    for match in _lexer(escapes=escapes, ansi_quotes=bool(sql_mode & ANSI_QUOTES)).finditer(sql):
        text = match[0]
        match match.lastgroup:
            case "name":
                yield Token("name", _unquote(text, escapes=False))
            case "string":
                yield Token("string", _unquote(text, escapes=escapes))
            case "hex" | "bits" as kind:
                yield Token(kind, text[2:].rstrip("'"))
            case "word" | "number" | "symbol" as kind:
                yield Token(kind, text)


@cache
def _lexer(*, escapes: bool, ansi_quotes: bool) -> re.Pattern[str]:
    def quoted(quotes: str, *, escapes: bool) -> str:
        body = r"[^Q\\]++|\\.|QQ" if escapes else "[^Q]++|QQ"
        return "|".join(f"Q(?:{body})*+Q".replace("Q", quote) for quote in quotes)

    names, strings = ('`"', "'") if ansi_quotes else ("`", "'\"")
    # The server logs a versioned comment that it has not executed as a plain one, so the others count as code.
    return re.compile(
        rf"""\s+ | /\*M?!\d* | \*/ | /\*.*?\*/ | (?:\#|--(?=\s))[^\n]*
        | (?P<name>{quoted(names, escapes=False)}) | (?P<string>{quoted(strings, escapes=escapes)})
        | (?P<hex>[xX]'[0-9a-fA-F]*' | 0x[0-9a-fA-F]+(?!{_LETTER})) | (?P<bits>[bB]'[01]*' | 0b[01]+(?!{_LETTER}))
        | (?P<number>(?:\d+\.?\d* | (?<![\w`"])\.\d+)(?:[eE][-+]?\d+)?(?!{_LETTER}))
        | (?P<word>{_LETTER}+) | (?P<symbol>.)""",
        re.VERBOSE | re.DOTALL | re.ASCII,
    )


def _unquote(text: str, *, escapes: bool) -> str:
    quote, body = text[0], text[1:-1]
    if not escapes:
        return body.replace(quote * 2, quote)
    return re.sub(rf"(?s)\\(.)|{quote}({quote})", lambda match: match[2] or _ESCAPES.get(match[1], match[1]), body)
