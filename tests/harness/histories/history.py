"""A history as a value: the settings of its connector and its steps."""

from typing import Literal

from msgspec import Struct

Release = Literal["postgresql-15", "postgresql-18", "mariadb", "mysql-8.4", "mysql-9"]
RELEASES: tuple[Release, ...] = ("postgresql-15", "postgresql-18", "mariadb", "mysql-8.4", "mysql-9")

Action = Literal[
    "sql",
    "sql in the second session",
    "start the connector",
    "stop the connector",
    "poll",
    "catch up",
    "let seconds pass",
    "kill the task",
    "kill the database",
    "start a second connector",
    "create a standby",
    "disconnect the standby",
    "promote the standby",
]
Role = Literal["superuser", "owner", "reader"]

NEEDS_OWNER = frozenset({"publication", "privilege", "row_security"})
"""After these kinds of steps, only the database's owner may be able to help."""


class Step(Struct, frozen=True):
    kind: str
    """The name under which the generator has chosen it."""
    action: Action
    statements: tuple[str, ...] = ()
    count: int = 0
    """The number of polls or seconds."""

    def __str__(self) -> str:
        sql = " ".join(f"{statement};" for statement in self.statements)
        if self.action == "sql":
            return sql
        if self.action == "sql in the second session":
            return f"/* second session */ {sql}"
        return f"-- {self.action}: {self.count}" if self.count else f"-- {self.action}"


class Setup(Struct, frozen=True, kw_only=True):
    """What stays the same throughout a history."""

    role: Role
    """The connector's account. A reader has only the privileges that the connector's page requires."""
    settings: dict[str, str]
    """The source's settings that differ from the defaults."""
    format: Literal["json", "avro"]
    unwraps: bool
    """Whether the sinks get rows from `ExtractNewRecordState` instead of envelopes."""
    unwraps_at_source: bool = False
    """Whether that transform is the source's, so that the topics have rows."""
    partitions: int

    @property
    def copies_keyless(self) -> bool:
        return self.settings.get("keyless.table.handling.mode") == "copy"


class History(Struct, frozen=True, kw_only=True):
    release: Release
    seed: int
    setup: Setup
    steps: tuple[Step, ...]

    @property
    def kinds(self) -> set[str]:
        return {step.kind for step in self.steps}

    @property
    def is_ordinary(self) -> bool:
        """Whether nothing can keep the connector from streaming."""
        return self.kinds.isdisjoint({*NEEDS_OWNER, "promotion"})

    def __str__(self) -> str:
        return "\n".join([f"-- {self.release}, seed {self.seed}: {self.setup}", *map(str, self.steps)])


def is_postgres(release: Release) -> bool:
    return release.startswith("postgresql")
