"""Compares the tables of two databases by the values that their drivers return. It uses nothing of Ottla."""

import json
from collections import Counter
from collections.abc import Sequence
from decimal import Decimal

import sqlalchemy as sa

_COLUMNS = """
SELECT table_name, column_name, data_type FROM information_schema.columns
WHERE table_schema = {} ORDER BY ordinal_position
"""

Tables = dict[str, dict[str, str]]
"""The types of the columns of each table."""


def differences(source: sa.Connection, copy: sa.Connection) -> dict[str, str | None]:
    """Return for each table of the source how its copy differs, or None. A copy keeps the columns that were dropped."""
    copies = _tables(copy)
    # MySQL has its own text for a document.
    parses_json = "mysql" in (source.dialect.name, copy.dialect.name)
    found: dict[str, str | None] = {}
    for table, columns in sorted(_tables(source).items()):
        if missing := [name for name in columns if name not in copies.get(table, ())]:
            found[table] = f"the copy lacks {', '.join(missing) if table in copies else 'the table'}"
            continue
        documents = [parses_json and kind in ("json", "jsonb") for kind in columns.values()]
        expected = _rows(source, table, columns, documents)
        actual = _rows(copy, table, {name: copies[table][name] for name in columns}, documents)
        assert expected, f"{table} has no rows"
        found[table] = None if expected == actual else _describe(list(columns), expected - actual, actual - expected)
    return found


def _tables(connection: sa.Connection) -> Tables:
    schema = "DATABASE()" if connection.dialect.name == "mysql" else "'public'"
    tables: Tables = {}
    for table, column, kind in connection.exec_driver_sql(_COLUMNS.format(schema)):
        tables.setdefault(table, {})[column] = kind
    return tables


def _rows(
    connection: sa.Connection, table: str, columns: dict[str, str], documents: Sequence[bool]
) -> Counter[tuple[object, ...]]:
    quote = connection.dialect.identifier_preparer.quote_identifier
    # The text of a single-precision number has too few digits, and psycopg would parse a document.
    casts = {"float": "{} + 0e0"} if connection.dialect.name == "mysql" else {"real": "{}::float8"}
    casts |= {} if connection.dialect.name == "mysql" else {"json": "{}::text", "jsonb": "{}::text"}
    values = ", ".join(casts.get(kind, "{}").format(quote(name)) for name, kind in columns.items())
    rows = connection.exec_driver_sql(f"SELECT {values} FROM {quote(table)}")
    return Counter(tuple(map(_comparable, row, documents)) for row in rows)


def _comparable(value: object, is_document: bool) -> object:
    if is_document and isinstance(value, str):
        return repr(json.loads(value, object_pairs_hook=sorted, parse_float=Decimal))
    if isinstance(value, dict | list):  # The sink has made the column JSON since its type was read.
        return repr(value)
    return bytes(value) if isinstance(value, memoryview) else value


def _describe(columns: Sequence[str], missing: Counter[tuple[object, ...]], extra: Counter[tuple[object, ...]]) -> str:
    counts = f"{missing.total()} rows are missing and {extra.total()} are extra"
    if not (missing and extra):
        return f"{counts}, such as {next(iter(missing or extra))!r:.300}"
    row = next(iter(missing))
    nearest = max(extra, key=lambda other: sum(a == b for a, b in zip(row, other, strict=True)))
    pairs = zip(columns, row, nearest, strict=True)
    return f"{counts}, such as " + ", ".join(f"{name} {b!r:.80} for {a!r:.80}" for name, a, b in pairs if a != b)
