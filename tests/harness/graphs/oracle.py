"""The batch computation, in DuckDB.

The view of a stream has the columns ``t, id, who, zone``. That of a table has the same, and holds all its rows as of
each ``t`` in ``instants``, so an operator on tables is ordinary SQL with ``t`` as a further key. The view of a windowed
table also has ``since``, and its ``t`` is the last millisecond of the window.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from typing import TYPE_CHECKING

from harness.graphs.graph import Graph, Row
from harness.graphs.inputs import ROUND_MS

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection

_EVENTS = '[{"topic": "VARCHAR", "t": "BIGINT", "id": "BIGINT", "who": "VARCHAR", "zone": "VARCHAR"}]'


def source_view(name: str, *, is_table: bool) -> str:
    if not is_table:
        return f"SELECT t, id, who, zone FROM events WHERE topic = '{name}'"
    return (
        f"SELECT i.t, e.id, e.who, e.zone FROM instants i JOIN (SELECT *, lead(t, 1, {2**62}) "
        f"OVER (PARTITION BY who ORDER BY t) AS replaced FROM events WHERE topic = '{name}') e "
        "ON e.t <= i.t AND i.t < e.replaced WHERE e.id IS NOT NULL"
    )


def expected_rows(graph: Graph) -> dict[str, Counter[Row]]:
    """Return the rows of each result."""
    selects = {
        "stream": f"SELECT t, id, who, zone FROM {{}} WHERE t < {graph.horizon_ms}",
        "table": "SELECT NULL, id, who, zone FROM {} WHERE t = (SELECT max(t) FROM instants)",
        "windows": f"SELECT since, id, who, zone FROM {{}} WHERE since < {graph.horizon_ms}",
    }
    with _loaded(graph) as database:
        return {
            result: Counter(map(Row._make, database.execute(selects[kind.split()[-1]].format(result)).fetchall()))
            for result, kind in graph.results.items()
        }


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


@contextmanager
def _loaded(graph: Graph) -> Iterator[DuckDBPyConnection]:
    events = [
        {"topic": e.topic, "t": e.time, "id": None if e.is_tombstone else e.id, "who": e.owner, "zone": e.zone}
        for e in graph.events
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
