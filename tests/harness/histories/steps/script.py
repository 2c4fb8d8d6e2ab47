"""A history that is being written, with the model of its database."""

import itertools
from collections.abc import Callable, Sequence
from random import Random

from harness.histories.history import Action, Release, Setup, Step, is_postgres
from harness.histories.steps.schema import FAMILIES, WITHOUT_DEFAULT, Column, Table


class NotApplicableError(Exception):
    """The database has nothing that this kind of step could change. Raise it before changing the model."""


class Script:
    def __init__(self, rng: Random, release: Release, setup: Setup) -> None:
        self.rng = rng
        self.release = release
        self.is_postgres = is_postgres(release)
        self.setup = setup
        self.steps: list[Step] = []
        self.tables: list[Table] = []
        self.kind = "setup"
        """The kind of the steps that are added."""
        self.repairs: list[tuple[str, Callable[[], None]]] = []
        """The kind of each fault that is in effect, and the function that adds the steps which end it."""
        self._numbers = itertools.count(1)

    def sql(self, *statements: str) -> None:
        if statements:
            self.steps.append(Step(self.kind, "sql", statements))

    def sql_in_second_session(self, *statements: str) -> None:
        self.steps.append(Step(self.kind, "sql in the second session", statements))

    def is_in_effect(self, kind: str) -> bool:
        return any(kind == pending for pending, _ in self.repairs)

    def act(self, action: Action, count: int = 0) -> None:
        self.steps.append(Step(self.kind, action, count=count))

    def later(self, repair: Callable[[], None]) -> None:
        self.repairs.append((self.kind, repair))

    def name(self, prefix: str) -> str:
        return f"{prefix}{next(self._numbers)}"

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def pick[T](self, choices: Sequence[T]) -> T:
        if not choices:
            raise NotApplicableError
        return self.rng.choice(choices)

    def table(self, condition: Callable[[Table], object] = lambda _: True) -> Table:
        """Return a table with a key that meets a condition."""
        return self.pick([table for table in self.tables if table.shape != "none" and condition(table)])

    def column(self, condition: Callable[[Column], object] = lambda _: True) -> tuple[Table, Column]:
        table = self.table(lambda table: any(map(condition, table.columns)))
        return table, self.pick([column for column in table.columns if condition(column)])

    def new_column(self, family: str | None = None) -> Column:
        """Return an optional column without a default."""
        family = family or self.pick([*FAMILIES, "int", "text"])
        width = self.pick([0, self.rng.randrange(len(FAMILIES[family]))])
        return Column(self.name(f"{family}_"), family, width)

    def default_for(self, column: Column) -> str | None:
        return None if column.family in WITHOUT_DEFAULT else self.pick(FAMILIES[column.family][0].literals)

    def type_of(self, column: Column) -> str:
        column_type = FAMILIES[column.family][column.width]
        return column_type.postgres if self.is_postgres else column_type.mysql

    def definition(self, column: Column) -> str:
        text = f"{column.name} {self.type_of(column)}"
        if column.is_required:
            text += " NOT NULL"
        if column.default is not None:
            text += f" DEFAULT {column.default}"
        return text

    def value(self, column: Column) -> str:
        if not column.is_required and self.chance(0.25):
            return "NULL"
        if column.default is not None and self.chance(0.2):
            return "DEFAULT"
        # The widest values are the ones that a target's earlier column cannot hold.
        widest = FAMILIES[column.family][column.width].literals
        literal = self.pick(widest if self.chance(0.5) else column.literals)
        if literal.startswith("large") and not self.is_postgres:
            return f"REPEAT('{literal} é', 900)"
        return literal
