"""The streams and tables of a graph that is being drawn, and what their operators require of the input.

Every relation has the columns ``id``, ``who`` and ``zone``, so any operator can follow any other. ``id`` is never NULL.
A stream also has its event time in ``at_ms``, since a subquery has no ROWTIME.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from random import Random

from harness.graphs.graph import Kind, Tolerance
from harness.graphs.inputs import Source


@dataclass(frozen=True, kw_only=True)
class Relation:
    name: str
    kind: Kind
    partitions: int
    subquery: str | None = None
    declared: str | None = None
    """The name of the stream or table that is declared over its topic, and read in its place."""
    source: Source | None = None
    """If no query computes it."""
    keys: tuple[str, ...] = ("k",)
    is_keyed: bool = True
    """Whether ``k`` is the whole key, and equals ``who``."""
    order: str | None = "ROWTIME"
    """The column by which SQL lets OVER sort it."""
    reads: frozenset[str]
    """Itself, and the relations before it."""
    unordered: frozenset[str] = frozenset()
    """The sources whose disorder its rows still have."""
    has_ties: bool = False
    """Whether rows can have the same timestamp, so that their order is undefined."""
    delays: int = 0
    """How many operators before it emit rows only when later ones arrive."""
    combines: bool = False
    """Whether a row of the table is computed from several rows."""
    versions: str | None = None
    """Of a table whose rows are not combined: its view if the changes of its source are sorted by time."""
    extent: str | None = None
    """The windows of a windowed table."""
    history: str | None = None
    """Of a windowed table: the view of its rows as of each instant, like that of another table."""

    @property
    def sql(self) -> str:
        return (self.declared or self.name) if self.subquery is None else f"({self.subquery})"

    @property
    def rows(self) -> str:
        """What the view of an operator on tables reads."""
        return self.name if self.history is None else f"({self.history})"


@dataclass(frozen=True, kw_only=True)
class Operation:
    """One operator with its inputs."""

    result: Relation
    select: str
    view: str
    draft: str | None = None
    """``select`` with another filter."""
    inserted: str | None = None
    """The SELECT of an INSERT INTO the result."""
    needs_order: bool = False
    tolerance: Tolerance | None = None
    """If set, the result has no batch result, and therefore no readers."""
    ttl_ms: int | None = None


@dataclass(kw_only=True)
class Drawing:
    """What the operators of one graph share."""

    random: Random
    grace_ms: int
    horizon_ms: int
    ordered: set[str] = field(default_factory=set)
    """The sources that reach an operator without a grace period, and must therefore be in order."""
    current: set[str] = field(default_factory=set)
    """The relations whose records must all be there before the first query."""
    coupled: list[frozenset[str]] = field(default_factory=list)
    """Sets of relations that one operator compares by time, so that none may be written ahead of the others."""
    delayed: list[tuple[str, str]] = field(default_factory=list)
    """The relations and keys whose rows an operator delays."""
    has_composite_join: bool = False
    becomes_idle: bool = False

    def size_ms(self) -> int:
        return self.random.choice((10, 50, 300))

    def grace(self, *inputs: Relation) -> str:
        """Return a grace period that covers the disorder of the sources. Delays of queries are the product's job."""
        is_unordered = any(relation.unordered for relation in inputs)
        grace_ms = self.grace_ms if is_unordered else self.random.choice((0, self.grace_ms))
        return f"GRACE PERIOD {grace_ms} MILLISECONDS"

    def idle(self, *inputs: Relation) -> str:
        """Return an IDLE clause, or nothing. It must not close anything while there is a backlog before it.

        The short one expires only in the simulation. Live input, and rows that an operator delays, can be late for it.
        """
        if self.random.random() < 0.75:
            return ""
        if any(relation.delays for relation in inputs) or self.random.random() < 0.3:
            return "IDLE 10000 DAYS"
        self.becomes_idle = True
        self.current.update(*(relation.reads for relation in inputs))
        return "IDLE 1 HOUR"

    def column(self, relation: Relation) -> tuple[str, str, str]:
        """Return a column to group or join by, the value column that equals it, and the other value column."""
        column = self.random.choice(("k", "k", "k", "who", "zone", "zone") if relation.is_keyed else ("who", "zone"))
        return (column, "zone", "who") if column == "zone" else (column, "who", "zone")


def derived(name: str, source: Relation, *others: Relation) -> Relation:
    """Return a relation like ``source`` that is computed from it and from ``others``."""
    inputs = (source, *others)
    return replace(
        source,
        name=name,
        subquery=None,
        declared=None,
        source=None,
        extent=None,
        history=None,
        versions=None,
        combines=any(relation.combines for relation in inputs),
        order=None,
        reads=frozenset({name}).union(*(relation.reads for relation in inputs)),
        unordered=frozenset().union(*(relation.unordered for relation in inputs)),
        has_ties=any(relation.has_ties for relation in inputs),
        delays=max(relation.delays for relation in inputs),
    )


def combined(name: str, source: Relation, *others: Relation) -> Relation:
    """Like ``derived``, for a table whose rows are computed from several."""
    return replace(derived(name, source, *others), combines=True)


def keyed(relation: Relation, kind: Kind) -> Relation:
    return replace(relation, kind=kind, keys=("k",), is_keyed=True)
