"""Generates the statements that people ask of a table, from the types that DuckDB finds in the file.

The table is named `{table}`, has a unique column `id`, and each statement orders its rows.
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import NamedTuple

from duckdb.sqltypes import DuckDBPyType

TABLE = "{table}"
OF_NUMBERS = (
    "SELECT min(<x>), max(<x>), sum(<x>), avg(<x>), count(<x>) FROM <rows>",
    "SELECT median(<x>), quantile_cont(<x>, 0.25), quantile_cont(<x>, [0.1, 0.9]) FROM <rows>",
    "SELECT percentile_cont(0.9) WITHIN GROUP (ORDER BY <x>), quantile_disc(<x>, 0.5), mad(<x>) FROM <rows>",
    "SELECT stddev(<x>), var_pop(<x>) FROM <rows>",
    "SELECT id % 3, median(<x>), avg(<x>) FROM <rows> GROUP BY 1 ORDER BY 1",
    "SELECT id, median(<x>) OVER (ORDER BY id RANGE 1 PRECEDING) FROM <rows> ORDER BY ALL",
    "SELECT id, <x> / 7, 1 / <x>, <x> * 2.54, <x> + 0.001, -<x> FROM <rows> ORDER BY ALL",
    "SELECT id, <x> / sum(<x>) OVER () FROM <rows> ORDER BY ALL",
    "SELECT id, floor(<x>), abs(<x>), sqrt(abs(<x>)), coalesce(<x>, 0) FROM <rows> ORDER BY ALL",
    "SELECT id FROM <rows> WHERE <x> > 4.4 OR <x> IN (0.5, 2) ORDER BY ALL",
    "SELECT id, <x> FROM <rows> ORDER BY <x> DESC, id LIMIT 5",
    "SELECT count(*) FILTER (isnan(<x>)), count(DISTINCT <x>) FROM <rows>",
)
OF_TWO_NUMBERS = (
    "SELECT id, <x> / <y>, <x> * <y>, <x> + <y>, greatest(<x>, <y>) FROM <rows> ORDER BY ALL",
    "SELECT sum(<x> * <y> * <x>), sum(<x>) / sum(<y>), median(<x> * <y>) FROM <rows>",
    "SELECT count(*) FILTER (<x> < <y>), count(*) FILTER (<x> = <y>) FROM <rows>",
)
OF_TEXTS = (
    "SELECT <x>, count(*) FROM <rows> GROUP BY 1 ORDER BY 1",
    "SELECT id, upper(<x>), length(<x>), <x> || '!' FROM <rows> ORDER BY ALL",
    "SELECT id FROM <rows> WHERE <x> ILIKE '%o%' OR <x> = '' ORDER BY ALL",
)
OF_DAYS = (
    "SELECT min(<x>), max(<x>), count(DISTINCT <x>::DATE) FROM <rows>",
    "SELECT month(<x>), count(*) FROM <rows> GROUP BY 1 ORDER BY 1",
    "SELECT id, <x> + INTERVAL 36 HOUR FROM <rows> WHERE <x> >= '2025-02-15' ORDER BY ALL",
)
OF_JSON = (
    "SELECT json_type(<x>) IN ('OBJECT', 'ARRAY'), count(*) FROM <rows> GROUP BY 1 ORDER BY 1",
    "SELECT id, <x> ->> '$' FROM <rows> WHERE json_type(<x>) = 'VARCHAR' ORDER BY 1, 2",
    "SELECT count(<x> -> 'price'), count(<x> -> 0) FROM <rows>",
)
BY_TYPE = {
    **dict.fromkeys(("bigint", "ubigint", "hugeint", "double"), OF_NUMBERS),
    **dict.fromkeys(("date", "timestamp", "timestamp with time zone"), OF_DAYS),
    "varchar": OF_TEXTS,
    "json": OF_JSON,
    "boolean": ("SELECT count(*) FILTER (<x>), count(*) FILTER (NOT <x>), bool_and(<x>) FROM <rows>",),
    "time": ("SELECT min(<x>), count(*) FILTER (<x> < '12:00:00') FROM <rows>",),
    "uuid": ("SELECT min(<x>), max(<x>) FROM <rows>", "SELECT id FROM <rows> ORDER BY <x>, id"),
    "list": ("SELECT id, len(<x>) FROM <rows> ORDER BY ALL",),
}
OF_ANYTHING = ("SELECT count(*) FILTER (<x> IS NULL), count(*) FROM <rows>",)


class Value(NamedTuple):
    """A column, a nested field or the elements of a list, with the FROM clause in which it can be used."""

    expression: str
    kind: str
    rows: str


def generate_statements(rng: Random, columns: dict[str, DuckDBPyType], count: int) -> list[str]:
    """Return statements that count the rows and select each column, and `count` more."""
    values = [value for name, kind in columns.items() for value in _values(quoted(name), kind, TABLE) if name != "id"]
    statements = [f"SELECT count(*) FROM {TABLE}"]
    statements += [f"SELECT id, {quoted(name)} FROM {TABLE} ORDER BY id" for name in columns if name != "id"]
    for x in rng.choices(values, k=count) if values else []:
        templates = BY_TYPE.get(x.kind, ()) + OF_ANYTHING
        numbers = [y for y in values if BY_TYPE.get(y.kind) is OF_NUMBERS and y.rows == x.rows]
        y = rng.choice(numbers) if x in numbers else x
        template = rng.choice(templates + OF_TWO_NUMBERS if x in numbers else templates)
        statements.append(template.replace("<x>", x.expression).replace("<y>", y.expression).replace("<rows>", x.rows))
    return list(dict.fromkeys(statements))


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _values(expression: str, kind: DuckDBPyType, rows: str) -> Iterator[Value]:
    yield Value(expression, "json" if str(kind) == "JSON" else kind.id, rows)
    if kind.id == "struct":
        for name, child in kind.children:
            yield from _values(f"{expression}.{quoted(name)}", child, rows)
    elif kind.id == "list":
        [(_, child)] = kind.children
        yield from _values("element", child, f"(SELECT id, unnest({expression}) AS element FROM {rows})")
