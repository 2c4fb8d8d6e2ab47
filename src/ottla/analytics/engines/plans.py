"""The plan of a statement. DuckDB 2 cannot serialize the scan of a source, so empty tables take their place."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import duckdb
import pyarrow as pa

from ottla.analytics.database import execute_uninterrupted, literal

PLAN_ERROR: Final = '{"error":true'


class SourceView(NamedTuple):
    """A statement that replaces a view, the name in it of a source, and the columns of that."""

    definition: str
    source: str
    schema: pa.Schema


def serialized_plan(database: duckdb.DuckDBPyConnection, text: str) -> str:
    """Return the plan of a statement before its optimization as JSON, or else JSON that begins with ``PLAN_ERROR``."""
    [(plan,)] = database.execute(f"SELECT json_serialize_plan({literal(text)}, skip_null := true)").fetchall()
    return str(plan)


def plan_without_sources(database: duckdb.DuckDBPyConnection, text: str, views: Sequence[SourceView]) -> str | None:
    """Return ``serialized_plan`` with empty tables in these views, or None for an error. It changes nothing."""
    try:
        database.execute("BEGIN")
        for number, view in enumerate(views):
            table = f"__ottla_empty_{number}"
            database.from_arrow(pa.Table.from_batches([], view.schema)).create(table)
            database.execute(view.definition.replace(view.source, table))
        plan = serialized_plan(database, text)
    finally:
        with suppress(duckdb.TransactionException):
            execute_uninterrupted(database, "ROLLBACK")
    return None if plan.startswith(PLAN_ERROR) else plan
