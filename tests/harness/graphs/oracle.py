"""The batch computation, in DuckDB.

The view of a stream has the columns ``t, id, who, zone``. That of a table has the same, and holds all its rows as of
each ``t`` in ``instants``, so an operator on tables is ordinary SQL with ``t`` as a further key. The view of a windowed
table also has ``since``, and its ``t`` is the last millisecond of the window.

A table's row is the last one by offset, in the partition that has the highest timestamp of its key. Only a stream that
is joined with a source table, or with a filter of one, gets the version with the highest timestamp (``versions_view``).
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING

from harness.event_time.inputs import Event
from harness.graphs.graph import Expected, Graph, Query, Row, Tolerance
from harness.graphs.inputs import ROUND_MS

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection

_EVENTS = json.dumps(
    [{"topic": "VARCHAR", "p": "INT", "n": "INT", "t": "BIGINT", "id": "BIGINT", "who": "VARCHAR", "zone": "VARCHAR"}]
)


def source_view(name: str, *, is_table: bool) -> str:
    if not is_table:
        return f"SELECT t, id, who, zone FROM events WHERE topic = '{name}'"
    lasts = (
        "SELECT i.t, max(e.t) AS highest, max(n) AS n, who FROM instants i JOIN events e ON e.t <= i.t "
        f"WHERE topic = '{name}' GROUP BY i.t, who, p"
    )
    return (
        f"SELECT l.t, id, who, zone, e.t AS changed FROM (SELECT t, arg_max(n, highest) AS n FROM ({lasts}) "
        "GROUP BY t, who) l JOIN events e USING (n) WHERE id IS NOT NULL"
    )


def versions_view(name: str) -> str:
    """Return the view of a source table whose changes are sorted by time. ``changed`` is the timestamp of a row."""
    return (
        "SELECT i.t, e.id, e.who, e.zone, e.t AS changed FROM instants i JOIN (SELECT *, "
        f"lead(t, 1, {2**62}) OVER (PARTITION BY who ORDER BY t) AS replaced FROM events WHERE topic = '{name}') e "
        "ON e.t <= i.t AND i.t < e.replaced WHERE e.id IS NOT NULL"
    )


def expected_rows(graph: Graph) -> dict[str, Expected]:
    """Return the rows of each result."""
    with _loaded(graph) as database:
        return {query.result: _expected(graph, query, database) for query in graph.queries}


def is_closed(graph: Graph, delayed: Sequence[tuple[str, str]], rounds: int) -> bool:
    """Return True if each of these keys of these relations has rows in all rounds of closing events.

    Otherwise a join has dropped them, and some results rightly wait for more input.
    """
    count = f"count(DISTINCT (t - {graph.horizon_ms}) // {ROUND_MS}) FILTER (t >= {graph.horizon_ms})"
    with _loaded(graph) as database:
        return not any(
            database.execute(f"SELECT 1 FROM {relation} GROUP BY {key} HAVING {count} < {rounds}").fetchall()
            for relation, key in delayed
        )


def _expected(graph: Graph, query: Query, database: DuckDBPyConnection) -> Expected:
    time, condition = {
        "stream": ("t", f"t < {graph.horizon_ms}"),
        "table": ("NULL", "t = (SELECT max(t) FROM instants)"),
        "windows": ("since", f"since < {graph.horizon_ms}"),
    }[query.kind.split()[-1]]

    def rows_of(view: str) -> Counter[Row]:
        rows = database.execute(f"SELECT {time}, id, who, zone FROM ({view}) WHERE {condition}").fetchall()
        return Counter(map(Row._make, rows))

    rows = rows_of(f"FROM {query.result}")
    tolerance = query.tolerance or Tolerance()
    if tolerance.alternatives is not None:
        return Expected(rows=Counter(), optional=rows_of(tolerance.alternatives), count=rows.total())
    return Expected(
        rows=rows,
        optional=Counter() if tolerance.optional is None else rows_of(tolerance.optional),
        unchecked_times=_overtaken_times(graph.events, tolerance.disordered),
        needs_warning=tolerance.needs_warning,
    )


def _overtaken_times(events: Sequence[Event], topics: frozenset[str]) -> frozenset[int]:
    """Return the times that any record has reached before a record of these topics that is not newer."""
    times: set[int] = set()
    reached = -1
    for event in sorted(events, key=lambda event: event.written_at):
        if event.topic in topics:
            times.update(range(event.time, reached + 1))
        reached = max(reached, event.time)
    return frozenset(times)


@contextmanager
def _loaded(graph: Graph) -> Iterator[DuckDBPyConnection]:
    events = [
        {
            "topic": event.topic,
            "p": event.partition,
            "n": number,
            "t": event.time,
            "id": None if event.is_tombstone else event.id,
            "who": event.owner or None,
            "zone": event.zone or None,
        }
        for number, event in enumerate(graph.events)
    ]
    with _database().cursor() as database:
        load = f"CREATE TEMP TABLE events AS SELECT unnest(from_json(?, '{_EVENTS}'), recursive := true)"
        database.execute(load, [json.dumps(events)])
        database.execute("CREATE TEMP TABLE instants AS SELECT DISTINCT t FROM events")
        has_finals = any("EMIT FINAL" in query.statement for query in graph.queries)
        if has_finals and any(operator.startswith("join_as_of") for operator in graph.operators):
            # A table of final rows changes at the ends of windows, which need not be the time of any event.
            ends = f"SELECT unnest(range(t - t % 5 + 4, t + 1200, 5)) FROM events WHERE t < {graph.horizon_ms}"
            database.execute(f"INSERT INTO instants {ends} EXCEPT FROM instants")
        for view in graph.views:
            database.execute(view)
        yield database


@cache
def _database() -> DuckDBPyConnection:
    """Opening one takes longer than a graph. Each cursor has its own temporary tables."""
    import duckdb

    return duckdb.connect(config={"threads": 1})
