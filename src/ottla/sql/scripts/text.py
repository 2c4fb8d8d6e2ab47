"""The statements of a script, and the place of an error in it."""

import re
from typing import Final, NamedTuple

from ottla.masking.statements import masked_statements, masked_syntax_error
from ottla.sql.parser.lexer import split

EXCERPT_CHARACTERS: Final = 200
_SPACE: Final = re.compile(r"(?:\s+|--[^\n]*\n?|/\*.*?\*/)*", re.DOTALL)
_PLACE: Final = re.compile(r"line (\d+):(\d+): ")
"""How a server, Ottla's or ksqlDB's, begins a syntax error; it counts within the statement that it was sent."""


class Statement(NamedTuple):
    """A statement with its semicolon and the comments before it."""

    text: str
    position: int
    """The offset in the text of the script."""

    @property
    def excerpt(self) -> str:
        """The beginning of the statement as one line and without secrets, for messages."""
        return " ".join(masked_statements(_without_leading_space(self.text)).split())[:EXCERPT_CHARACTERS]


class Script:
    """A text of statements. The last one needs no semicolon."""

    def __init__(self, text: str, name: str = "") -> None:
        """``name`` is that of the file, if there is one."""
        # ksqlDB ends a comment at a CR too. With only LF left, client and server find the same statements.
        self._text = re.sub(r"\r+\n|\r", "\n", text.removeprefix("\ufeff"))
        self._name = name
        self.statements = _statements(self._text)

    def explain(self, message: str, statement: Statement) -> str:
        """Return an error about a statement with its place, and with the statement if the script has several."""
        message = self._locate(masked_syntax_error(message, statement.text), statement)
        if len(self.statements) == 1:
            return message
        if not message.endswith(("?", ".")):
            message += "."
        return f"{message} In: {statement.excerpt}"

    def place(self, statement: Statement) -> str:
        """Return the file and the line of a statement's first token."""
        leading_space = len(statement.text) - len(_without_leading_space(statement.text))
        line, _ = self._place(statement.position + leading_space)
        return f"{self._name}, line {line}"

    def _locate(self, message: str, statement: Statement) -> str:
        prefix = f"{self._name}, " if self._name else ""
        if (found := _PLACE.match(message)) is not None:
            first_line, first_column = self._place(statement.position)
            line = first_line + int(found[1]) - 1
            column = int(found[2])
            if line == first_line:
                column += first_column - 1
            return f"{prefix}line {line}:{column}: {message[found.end() :]}"
        if not self._name:
            return message
        return f"{self.place(statement)}: {message}"

    def _place(self, position: int) -> tuple[int, int]:
        return self._text.count("\n", 0, position) + 1, position - self._text.rfind("\n", 0, position)


def _statements(text: str) -> list[Statement]:
    complete, rest = split(text)
    statements = []
    position = 0
    for statement in complete:
        position = text.index(statement, position)
        statements.append(Statement(statement, position))
        position += len(statement)
    if rest:
        # After a comment on the last line, the semicolon needs a line of its own.
        end = "\n;" if "--" in rest.rstrip().rpartition("\n")[2] else ";"
        statements.append(Statement(rest.rstrip() + end, len(text) - len(rest)))
    return statements


def _without_leading_space(statement: str) -> str:
    """Return a statement from its first token on."""
    return _SPACE.sub("", statement, count=1)
