"""Compares the answers from a topic with DuckDB's from the file of the same lines."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

import duckdb
from duckdb.sqltypes import TIMESTAMP, DuckDBPyType

from analytics.untidy.questions import TABLE, generate_statements
from ottla.analytics import AnalyticsError, Connection, connect
from ottla.client.sync import Producer

TOLERANCE = 1e-9
"""DuckDB computes with floats, where a topic's fractions may be exact."""
LOCAL_TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d")
UTC_TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")


def send_lines(bootstrap: str, topic: str, lines: list[bytes]) -> None:
    with Producer(bootstrap) as producer:
        producer.send_columns(topic, [None] * len(lines), lines, [0] * len(lines))


def differences(bootstrap: str, topic: str, file: Path, rng: Random, count: int) -> list[str]:
    """Ask generated statements of both, and describe each answer that differs."""
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as original:
        original.execute("SET TimeZone = 'UTC'")
        # With its default, DuckDB makes a MAP of an object whose fields are all rare.
        read = "read_json($file, format = 'newline_delimited', field_appearance_threshold = 0)"
        original.execute(f"CREATE TABLE {topic} AS FROM {read}", {"file": str(file)})
        _convert_timestamps(original, topic)
        table = original.table(topic)
        statements = generate_statements(rng, dict(zip(table.columns, table.types, strict=True)), count)
        rng.shuffle(statements)
        found = []
        # A connection learns from each scan, so some statements must be its first.
        for part in (statements[0::3], statements[1::3], statements[2::3]):
            with connect(bootstrap) as connection:
                connection.sql("SET TimeZone = 'UTC'").close()
                for statement in part:
                    found += _compare(statement.replace(TABLE, topic), connection, original)
        return found


def _convert_timestamps(original: duckdb.DuckDBPyConnection, name: str) -> None:
    """DuckDB mostly reads ISO timestamps as text if only some have a `T`. That text has the wrong order.

    DuckDB 1.5 also reads some with a fraction as text. If only some have a time zone, text is right.
    """
    table = original.table(name)
    for column, kind in zip(table.columns, table.types, strict=True):
        if "VARCHAR" in str(kind):
            quoted = '"' + column.replace('"', '""') + '"'
            values = [value for (value,) in original.sql(f"SELECT {quoted} FROM {name}").fetchall()]
            if (converted := _with_timestamps(kind, values)) != kind:
                original.execute(f"ALTER TABLE {name} ALTER {quoted} TYPE {converted}")


def _with_timestamps(kind: DuckDBPyType, values: list[Any]) -> DuckDBPyType:
    values = [value for value in values if value is not None]
    if kind.id == "struct":
        return duckdb.struct_type(
            {name: _with_timestamps(child, [value[name] for value in values]) for name, child in kind.children}
        )
    if kind.id == "list":
        [(_, child)] = kind.children
        return duckdb.list_type(_with_timestamps(child, [element for value in values for element in value]))
    if str(kind) != "VARCHAR" or not values:
        return kind
    is_timestamp = all(map(LOCAL_TIMESTAMP.fullmatch, values)) or all(map(UTC_TIMESTAMP.fullmatch, values))
    return TIMESTAMP if is_timestamp else kind


def _compare(statement: str, connection: Connection, original: duckdb.DuckDBPyConnection) -> Iterator[str]:
    try:
        relation = original.sql(statement)
        expected = relation.fetchall()
    except duckdb.OutOfRangeException:
        return  # DuckDB has no answer: an integer overflows, or a variance is not finite.
    try:
        rows = connection.sql(statement).fetchall()
    except (AnalyticsError, duckdb.Error) as error:
        yield f"{statement}\n  fails: {error}"
        return
    if len(rows) != len(expected):
        yield f"{statement}\n  has {len(rows)} rows, not {len(expected)}"
        return
    for row, expected_row in zip(rows, expected, strict=True):
        if not all(map(is_same, row, expected_row, relation.types)):
            yield f"{statement}\n  gives {row}\n  not   {expected_row}"
            return


def is_same(value: Any, expected: Any, kind: DuckDBPyType) -> bool:
    """Return True if a value equals the one that DuckDB gives for the type `kind`, or is more exact."""
    if value is None or expected is None:
        return value is expected
    if str(kind) == "JSON":
        return isinstance(value, str) and is_same_json(json.loads(value), json.loads(expected))
    if kind.id == "struct":
        fields = dict(kind.children)
        return (
            isinstance(value, dict)
            and value.keys() == fields.keys()
            and all(is_same(value[name], expected[name], child) for name, child in fields.items())
        )
    if kind.id == "list":
        [(_, child)] = kind.children
        return (
            isinstance(value, list)
            and len(value) == len(expected)
            and all(is_same(*pair, child) for pair in zip(value, expected, strict=True))
        )
    if isinstance(expected, float | Decimal):
        return isinstance(value, int | float | Decimal) and _is_close(float(value), float(expected))
    if isinstance(expected, datetime):
        return isinstance(value, datetime) and _instant(value) == _instant(expected)
    if kind.id in ("uuid", "time"):
        # Programs that were written for 0.4.0 expect these as text. Their order is compared like any other.
        return bool(value == str(expected))
    return bool(value == expected)


def is_same_json(value: Any, expected: Any) -> bool:
    if isinstance(expected, dict):
        return (
            isinstance(value, dict)
            and value.keys() == expected.keys()
            and all(is_same_json(value[name], expected[name]) for name in expected)
        )
    if isinstance(expected, list):
        return isinstance(value, list) and len(value) == len(expected) and all(map(is_same_json, value, expected))
    return bool(value == expected) or repr(value) == repr(expected) == "nan"


def _is_close(value: float, expected: float) -> bool:
    return math.isclose(value, expected, rel_tol=TOLERANCE) or (math.isnan(value) and math.isnan(expected))


def _instant(time: datetime) -> datetime:
    """Return the time with a zone. DuckDB drops the `Z` of a timestamp, which a topic's column keeps."""
    return time if time.tzinfo else time.replace(tzinfo=UTC)
