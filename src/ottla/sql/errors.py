"""What a statement can be refused for."""

from collections import Counter
from collections.abc import Iterable


class SqlError(ValueError):
    """A statement that is wrong, with the place in it where that is known."""

    def __init__(self, message: str, *, line: int = 0, column: int = 0) -> None:
        super().__init__(f"line {line}:{column}: {message}" if line else message)


class NotYet(SqlError):
    """A statement that ksqlDB knows and this server does not yet."""

    def __init__(self, what: str) -> None:
        super().__init__(f"{what} is not supported yet")


class StateMissing(Exception):
    """A pull query's state is on another server, is being restored, or belongs to a failed query."""


def first_duplicate(names: Iterable[str]) -> str | None:
    """Return the first name that occurs more than once."""
    return next((name for name, count in Counter(names).items() if count > 1), None)


def quoting(name: str, known: Iterable[str]) -> str:
    """Return how to write the known name that differs from ``name`` in upper and lower case only, if there is one."""
    same = next((one for one in known if one.upper() == name.upper()), None)
    return "" if same is None else f'. Only names in double quotes keep their case: write "{same}"'
