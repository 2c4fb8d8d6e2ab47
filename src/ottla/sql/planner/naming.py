"""The names of columns that have no alias, by ksqlDB's rules."""

import re
from collections import defaultdict
from collections.abc import Iterable
from itertools import count
from typing import Final

from ottla.sql.parser import ast
from ottla.sql.plan import ir
from ottla.sql.planner.scope import Scope
from ottla.sql.types import Dialect

GENERATED: Final = "KSQL_COL"
_NUMBERED: Final = re.compile(r"(.*?)(?:_([0-9]{1,9}))?", re.DOTALL)


class Names:
    """Generates names that no source has: ``KSQL_COL_0`` and so on, and ``NAME``, ``NAME_1`` for a struct's field."""

    def __init__(self, scope: Scope, dialect: Dialect) -> None:
        self._scope = scope
        self._dialect = dialect
        self._used: dict[str, set[int]] = defaultdict(set)
        sources = scope.sources if dialect is Dialect.KSQL else []
        self._reserve(column.name for source in sources for column in source.relation.columns)

    def of(self, written: ast.Expression, analyzed: ir.Expression) -> str:
        if isinstance(written, ast.ColumnRef):
            is_added = self._scope.added.get(written.name) == analyzed
            return self._scope.label_of(analyzed) if isinstance(analyzed, ir.Column) and not is_added else written.name
        if isinstance(written, ast.FieldRef):
            return written.name if self._dialect is Dialect.V1 else self.unique(written.name)
        return self.unique(GENERATED)

    def unique(self, name: str) -> str:
        """Return this name if it is free, else the same stem with the next free number."""
        stem, first = _split(name)
        number = next(number for number in count(first) if number not in self._used[stem])
        self._used[stem].add(number)
        return name if number == first and name != GENERATED else f"{stem}_{number}"

    def _reserve(self, names: Iterable[str]) -> None:
        for stem, number in map(_split, names):
            self._used[stem].add(number)


def _split(name: str) -> tuple[str, int]:
    match = _NUMBERED.fullmatch(name)
    assert match is not None
    return match[1], int(match[2] or 0)
