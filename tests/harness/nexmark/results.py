"""Compares the topic of a query with the rows that DuckDB computes from the same events."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb

from harness.nexmark.events import COLUMNS, Event
from harness.nexmark.queries import Query
from ottla.sql.operators.keys import relation_key
from ottla.sql.plan.relation import Relation

Written = Iterable[tuple[bytes | None, bytes | None]]
Rows = Counter[tuple[Any, ...]]


def load(events: Sequence[Event], directory: Path) -> duckdb.DuckDBPyConnection:
    """Return a database with a table for each topic."""
    database = duckdb.connect(config={"threads": 1})
    for topic, columns in COLUMNS.items():
        rows = [[*event.row.values(), event.received_at] for event in events if event.topic == topic]
        path = directory / f"{topic}.csv"
        path.write_text("\n".join(",".join(map(str, row)) for row in rows))
        database.execute(f"CREATE TABLE {topic} ({columns}, received_at BIGINT); COPY {topic} FROM '{path}' (HEADER 0)")
    return database


def check(query: Query, sink: Relation, written: Written, database: duckdb.DuckDBPyConnection) -> None:
    """Assert that the keys and values of a query's topic are the batch result, which is not empty."""
    surplus, missing = differences(query, sink, written, database)
    assert not surplus | missing, f"surplus rows: {surplus}, missing rows: {missing}"


def differences(
    query: Query, sink: Relation, written: Written, database: duckdb.DuckDBPyConnection
) -> tuple[Rows, Rows]:
    """Return the surplus and the missing rows."""
    result = database.execute(query.batch)
    names = [column[0].upper() for column in result.description]
    expected = Counter(map(_comparable, result.fetchall()))
    records = dict(written).items() if sink.kind == "TABLE" else written
    read_key = relation_key(sink, None).deserialize
    rows = (_row(sink, read_key(key), value) for key, value in records if key is not None and value is not None)
    actual = Counter(_comparable([row[name] for name in names]) for row in rows)
    assert expected
    return actual - expected, expected - actual


def _row(sink: Relation, key: Any, value: bytes) -> dict[str, Any]:
    row: dict[str, Any] = json.loads(value)
    if sink.window is not None:
        row |= {"WINDOWSTART": key.start, "WINDOWEND": key.end}
        key = key.key
    return row | dict(zip((column.name for column in sink.key_columns), key, strict=True))


def _comparable(row: Sequence[Any]) -> tuple[Any, ...]:
    return tuple(round(float(value), 4) if isinstance(value, float | Decimal) else value for value in row)
