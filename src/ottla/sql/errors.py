"""The errors of statements."""

from collections import Counter
from collections.abc import Iterable
from difflib import get_close_matches

Position = tuple[int, int]
"""A line and a column of a request's text, both from 1."""


class SqlError(ValueError):
    """A statement that is not valid, with its position where that is known."""

    def __init__(self, message: str, at: Position | None = None, *, line: int = 0, column: int = 0) -> None:
        line, column = at or (line, column)
        super().__init__(f"line {line}:{column}: {message}" if line else message)
        self.at = (line, column) if line else None


class ReadOnly(SqlError):
    """The catalog cannot be changed, because a stored command cannot be replayed."""


class StateMissing(Exception):
    """A pull query's state is on another server, is being restored, or belongs to a failed query."""


def first_duplicate(names: Iterable[str]) -> str | None:
    """Return the first name that occurs more than once."""
    return next((name for name, count in Counter(names).items() if count > 1), None)


def quoting(name: str, known: Iterable[str]) -> str:
    """Return how to write the known name that differs from ``name`` in upper and lower case only, if there is one."""
    same = next((candidate for candidate in known if candidate.upper() == name.upper()), None)
    if same is None:
        return ""
    return f'. Names in double quotes or backticks keep their case, and others are in upper case: write "{same}"'


def suggestion(name: str, known: Iterable[str], listed_max: int = 20) -> str:
    """Return the end of a message about an unknown name: the likely intended one, else those that exist."""
    names = list(dict.fromkeys(known))
    if hint := quoting(name, names):
        return hint
    if nearest := get_close_matches(name[:100], names[:2_000], n=1, cutoff=0.7):
        return f"; did you mean {nearest[0]}?"
    return f"; available: {', '.join(names)}" if 0 < len(names) <= listed_max else ""
