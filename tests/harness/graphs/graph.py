"""The statements and the input of a graph, and the comparison of its results."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from harness.event_time.inputs import Event
from harness.graphs.inputs import Source

Kind = Literal["stream", "table", "expiring table", "windows", "final windows"]
OLDER_ROWS = "after newer rows with their key"


class Row(NamedTuple):
    time: int | None
    """The timestamp in a stream, the start of a window, and None in a table."""
    id: int
    who: str | None
    zone: str | None


class Record(NamedTuple):
    partition: int
    key: bytes | None
    value: bytes | None
    timestamp: int


@dataclass(frozen=True, kw_only=True)
class Tolerance:
    """How a result that depends on arrival may differ from its view, according to docs/reference/sql.md."""

    optional: str | None = None
    """The view of the rows that it may have in addition."""
    alternatives: str | None = None
    """The view of the rows that may take the place of the others."""
    disordered: frozenset[str] = frozenset()
    """Its rows are not compared at the times at which one of these sources has a record still to come."""
    needs_warning: bool = False
    """They are compared all the same, unless a query warns of ``OLDER_ROWS``."""


@dataclass(frozen=True, kw_only=True)
class Expected:
    rows: Counter[Row]
    optional: Counter[Row] = field(default_factory=Counter)
    count: int | None = None
    """How many rows there must be, if ``rows`` does not say so."""
    unchecked_times: frozenset[int] = frozenset()
    needs_warning: bool = False


@dataclass(frozen=True, kw_only=True)
class Query:
    result: str
    kind: Kind
    partitions: int
    statement: str
    properties: Mapping[str, str] = field(default_factory=dict)
    reads: frozenset[str]
    """The sources and results before it, directly or not."""
    draft: str | None = None
    """A statement with another filter. A server may get it first, and ``statement`` as its replacement."""
    needs_order: bool = False
    """Whether it has a stream-table join, a TTL, or takes rows by offset. No warning excuses another result."""
    tolerance: Tolerance | None = None
    declaration: str | None = None
    """Declares a second stream or table over the result's topic. Later queries read that one."""


@dataclass(frozen=True, kw_only=True)
class Graph:
    sources: list[Source]
    queries: list[Query]
    views: list[str]
    """The same relations for DuckDB."""
    operators: list[str]
    events: list[Event]
    history: int
    """So many events precede all queries. A join with current rows has no batch result while its table changes."""
    growth: int
    """So many events precede the partitions that are added."""
    grows_while_running: bool
    becomes_idle: bool
    """Whether all operators with a short ``IDLE`` have their input from the start, so that the clock may run."""
    horizon_ms: int
    """Later events only close windows. What they add to a stream or a window is not compared."""

    @property
    def results(self) -> dict[str, Kind]:
        return {query.result: query.kind for query in self.queries}

    def with_dependants(self, results: set[str]) -> set[str]:
        return {query.result for query in self.queries if query.result in results or query.reads & results}

    def __str__(self) -> str:
        comments = [f"-- {comment}" for comment in (", ".join(self.operators), *self.sources)]
        queries = [f"{query.statement} {query.declaration or ''} -- {dict(query.properties)}" for query in self.queries]
        return "\n".join([*comments, *queries])

    def rows(self, result: str, records: Iterable[Record]) -> Counter[Row]:
        """Return what a consumer of a result's topic ends up with."""
        kind = self.results[result]
        if kind in ("table", "windows"):
            # A key in two partitions gives two rows, since no consumer can tell which one is newer.
            records = {(record.partition, record.key): record for record in records}.values()
        rows = Counter[Row]()
        for record in records:
            if record.value is not None:
                value = json.loads(record.value)
                time = record.timestamp if kind == "stream" else value.get("SINCE")
                if time is None or time < self.horizon_ms:
                    rows[Row(time, value["ID"], value["WHO"], value["ZONE"])] += 1
        return rows


def differences(
    actual: Mapping[str, Counter[Row]], expected: Mapping[str, Expected], *, has_older_rows: bool
) -> list[str]:
    """Return a line for each result of ``actual`` that is wrong. ``has_older_rows``: a query warns of them."""

    def some(rows: Counter[Row]) -> str:
        return f"{rows.total()} {[tuple(row) for row in sorted(rows, key=str)[:4]]}"

    lines = []
    for result, all_rows in actual.items():
        own = expected[result]
        unchecked = own.unchecked_times if has_older_rows or not own.needs_warning else frozenset()
        rows, required = (
            Counter({row: count for row, count in side.items() if row.time not in unchecked})
            for side in (all_rows, own.rows)
        )
        missing = required - rows
        wrong = rows - required - own.optional
        if missing or wrong:
            lines.append(f"{result}: of {required.total()} rows, missing {some(missing)}, wrong {some(wrong)}")
        elif own.count not in (None, rows.total()):
            lines.append(f"{result}: {own.count} rows are expected, not {some(rows)}")
    return lines
