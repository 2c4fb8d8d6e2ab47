"""A plan: its changes, and the order in which they are made."""

from collections.abc import Iterable, Mapping
from enum import IntEnum, auto
from typing import Final, Literal

from msgspec import Struct, field

from ottla.cli.manifest.model import Settings

Action = Literal["create", "update", "recompute", "delete"]
SettingChanges = Mapping[str, str | None]
"""New values by name. ``None`` resets a setting."""
UNSET: Final = "(not set)"


class Phase(IntEnum):
    """Each phase needs only earlier ones. Deletions come late, so a failure leaves too much rather than too little."""

    REGISTRY = auto()
    """Its compatibility level, and the mode READWRITE."""
    SCHEMAS = auto()
    """Before the topics, so that a validated topic never refuses a record for want of its schema."""
    TOPICS = auto()
    GROUPS = auto()
    QUOTAS = auto()
    GRANTS = auto()
    """The ACLs that cannot take a permission away. Connectors and queries may need them."""
    OLD_CONNECTORS = auto()
    """Before the new ones, because a renamed connector may use the same replication slot or target."""
    SOURCES = auto()
    SQL = auto()
    SINKS = auto()
    """After SQL, because a sink would create a query's topic with the broker's defaults."""
    OLD_QUERIES = auto()
    """After the sinks, because it waits for the last recomputation."""
    OLD_TOPICS = auto()
    OLD_SCHEMAS = auto()
    READ_ONLY_REGISTRY = auto()
    RESTRICTIONS = auto()
    """The new ACLs that can take a permission away, also from the user that applies them."""
    OLD_ACLS = auto()


class Change[T](Struct, frozen=True, kw_only=True):
    """One step of a plan. ``request`` has what is sent, and may hold secrets; all other fields may be shown."""

    phase: Phase
    action: Action
    kind: str
    name: str
    request: T
    details: tuple[str, ...] = ()
    losses: tuple[str, ...] = ()
    """Sentences. A change with a loss is made only with the user's consent."""

    def __str__(self) -> str:
        return f"{self.action} {self.kind} {self.name}"


class Findings(Struct):
    """Collects what a plan has to say beside its changes. With a problem, nothing is applied."""

    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    """The declared connectors and queries that do not run. Applying the same file again does not start them."""


class Plan(Struct, frozen=True, kw_only=True):
    """The changes are in the order in which they are made."""

    changes: tuple[Change[object], ...]
    problems: tuple[str, ...]
    warnings: tuple[str, ...]
    failures: tuple[str, ...]

    @classmethod
    def of(cls, changes: Iterable[Change[object]], findings: Findings) -> "Plan":
        """Order the changes by phase. Within one, they keep their order."""
        return cls(
            changes=tuple(sorted(changes, key=lambda change: change.phase)),
            problems=tuple(dict.fromkeys(findings.problems)),
            warnings=tuple(dict.fromkeys(findings.warnings)),
            failures=tuple(findings.failures),
        )

    @property
    def lossy(self) -> list[Change[object]]:
        return [change for change in self.changes if change.losses]


def setting_details(changes: SettingChanges, before: Settings | None) -> tuple[str, ...]:
    """Return a line for each setting: its value if the resource is new, else the old and the new one."""
    if before is None:
        return tuple(f"{name}: {value}" for name, value in changes.items())
    return tuple(
        f"{name}: {before.get(name, UNSET)} -> {UNSET if value is None else value}" for name, value in changes.items()
    )
