"""The tokens of one statement, and the steps that all parts of the grammar take over them."""

import re
from bisect import bisect_left
from collections.abc import Callable, Mapping
from typing import Final, NoReturn

from msgspec import Struct

from ottla.formats.types.model import DataType
from ottla.sql.errors import Position, SqlError
from ottla.sql.parser.lexer import Token, with_numbers_apart
from ottla.sql.types import UNIT_MS, Dialect

NESTING_MAX: Final = 50
"""How deep parentheses, CASE and types may be nested."""
BIGINT_END: Final = 1 << 63
CLAUSES: Final = frozenset({
    "AS", "CROSS", "EMIT", "FROM", "FULL", "GROUP", "HAVING", "INNER", "JOIN", "LEFT", "LIMIT", "ON", "OUTER",
    "PARTITION", "RIGHT", "WHERE", "WINDOW", "WITH", "WITHIN",
})  # fmt: skip
"""Words that end a source or a select item, and so are not its alias."""
RESERVED: Final = (CLAUSES - {"EMIT", "LIMIT", "PARTITION", "WINDOW", "WITHIN"}) | {
    "AND", "BETWEEN", "BY", "CASE", "CREATE", "DROP", "ELSE", "END", "FALSE", "IN", "INSERT", "IS", "LIKE", "NOT",
    "NULL", "OR", "SELECT", "THEN", "TRUE", "WHEN",
}  # fmt: skip
"""Words that are names only in quotes."""


class Request(Struct, frozen=True, kw_only=True):
    """What the statements of one text share."""

    line_ends: list[int]
    types: Mapping[str, DataType]
    """The custom types."""
    dialect: Dialect
    accepted: bool
    """The text is a stored command: checks that were added since it was accepted do not apply."""


def line_ends(text: str) -> list[int]:
    return [-1, *(match.start() for match in re.finditer("\n", text))]


class Cursor:
    """A position in the tokens of a statement. Methods that expect something raise ``SqlError``."""

    def __init__(self, request: Request, tokens: list[Token]) -> None:
        self.request = request
        self.index = 0
        self.depth = 0
        self.subqueries = 0
        self.refers_to_windows = False
        """Whether the statement has ``OVER name``."""
        self.copied_tokens = 0
        """Those of the common table expressions, once for each use."""
        self._tokens = list(tokens)

    @property
    def next(self) -> Token:
        return self._tokens[self.index]

    @property
    def at(self) -> Position:
        """The position of the next token."""
        ends, offset = self.request.line_ends, self.next.start
        line = bisect_left(ends, offset)
        return line, offset - ends[line - 1]

    def peek(self, ahead: int) -> Token:
        return self._tokens[min(self.index + ahead, len(self._tokens) - 1)]

    def take(self) -> Token:
        token = self.next
        self.index = min(self.index + 1, len(self._tokens) - 1)
        return token

    def accept(self, *keywords: str) -> bool:
        """Take these words or signs if they come next."""
        if self.next.keyword != keywords[0] or any(self.peek(at).keyword != word for at, word in enumerate(keywords)):
            return False
        self.index += len(keywords)
        return True

    def expect(self, *keywords: str) -> None:
        for keyword in keywords:
            if not self.accept(keyword):
                self.fail(f"expected {keyword}")

    def one_of(self, *keywords: str) -> str:
        if self.next.keyword not in keywords:
            self.fail(f"expected {', '.join(keywords[:-1])} or {keywords[-1]}")
        return self.take().keyword

    def fail(self, expectation: str) -> NoReturn:
        found = self.next.text if self.next.kind == "end" else repr(self.next.text[:80])
        raise SqlError(f"{expectation}, found {found}", self.at)

    def nested[T](self, parse: Callable[["Cursor"], T]) -> T:
        """Parse what may contain itself."""
        self.depth += 1
        if self.depth > NESTING_MAX:
            self.fail(f"nested deeper than {NESTING_MAX} levels")
        result = parse(self)
        self.depth -= 1
        return result

    def with_numbers_apart[T](self, start: int, parse: Callable[["Cursor"], T]) -> T | None:
        """Parse the tokens from ``start`` to here again, with ``1x`` as ``1 x``. None: they have no such reading."""
        tokens = self._tokens[start : self.index]
        apart = with_numbers_apart(tokens)
        if len(apart) == len(tokens):
            return None
        cursor = Cursor(self.request, [*apart, self._tokens[-1]])
        try:
            result = parse(cursor)
        except SqlError:
            return None
        return result if cursor.next.kind == "end" else None

    def listed[T](self, parse: Callable[["Cursor"], T], closing: str | None = None) -> tuple[T, ...]:
        """Parse items that commas separate. With a ``closing`` sign, take that too; then there may be none."""
        if closing is not None and self.accept(closing):
            return ()
        items = [parse(self)]
        while self.accept(","):
            items.append(parse(self))
        if closing is not None and not self.accept(closing):
            self.fail(f"expected , or {closing}")
        return tuple(items)

    def name(self) -> str:
        token = self.next
        if token.kind == "word" and token.keyword in RESERVED:
            self.fail(f"expected a name (a reserved word needs quotes: `{token.keyword}`)")
        if token.kind not in ("word", "quoted") or token.text in ('""', "``"):
            self.fail("expected a name")
        self.take()
        return token.keyword or token.text[1:-1].replace(token.text[0] * 2, token.text[0])

    def alias(self) -> str | None:
        """Take ``AS name``, or a name that is not the start of a clause."""
        is_bare = self.next.kind == "quoted" or (self.next.kind == "word" and self.next.keyword not in CLAUSES)
        return self.name() if is_bare or self.accept("AS") else None

    def string(self) -> str:
        if self.next.kind != "string":
            self.fail("expected a string in single quotes")
        return self.take().text[1:-1].replace("''", "'")

    def integer(self) -> int:
        """Take a whole number without a sign, up to 2**63, whose negation is a BIGINT."""
        if self.next.kind != "number" or not self.next.text.isdecimal():
            self.fail("expected an integer")
        digits = self.next.text.lstrip("0") or "0"
        # The length comes first: int() rejects thousands of digits.
        if (len(digits) > len(str(BIGINT_END)) or int(digits) > BIGINT_END) and not self.request.accepted:
            self.fail("an integer must fit in 64 bits")
        self.take()
        return int(digits)

    def duration_ms(self) -> int:
        """Take a number and a unit, such as ``30 SECONDS``."""
        at = self.at
        # Without a space, the number and the unit look like a name.
        self._tokens[self.index : self.index + 1] = with_numbers_apart([self.next])
        count = self.integer()
        unit_ms = UNIT_MS.get(self.next.keyword.removesuffix("S"))
        if unit_ms is None:
            self.fail(f"expected a unit ({', '.join(f'{unit}S' for unit in UNIT_MS)})")
        self.take()
        if count * unit_ms >= BIGINT_END // 4:
            raise SqlError("the duration is too long", at)
        return count * unit_ms
