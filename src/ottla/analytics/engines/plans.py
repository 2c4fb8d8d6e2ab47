"""The plan of a statement. DuckDB 2 cannot serialize the scan of a source or a frame, so empty tables replace them."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import duckdb
import pyarrow as pa

from ottla.analytics.database import execute_uninterrupted, identifier, literal

PLAN_ERROR: Final = '{"error":true'
_FRAMES: Final = """
    SELECT view_name FROM duckdb_views()
    WHERE temporary AND (sql = '' OR contains(sql, '_scan() AS ')) AND NOT starts_with(view_name, '__ottla_')
"""
"""In DuckDB 1.5, the view of a DataFrame has no text."""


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
        if plan.startswith(PLAN_ERROR) and _replace_frames(database):
            plan = serialized_plan(database, text)
    finally:
        with suppress(duckdb.TransactionException):
            execute_uninterrupted(database, "ROLLBACK")
    return None if plan.startswith(PLAN_ERROR) else plan


def _replace_frames(database: duckdb.DuckDBPyConnection) -> bool:
    """Put empty tables in the views of registered DataFrames, without reading them. Return True if there are any."""
    try:
        frames = [identifier(name) for (name,) in database.execute(_FRAMES).fetchall()]
        for number, frame in enumerate(frames):
            table = f"__ottla_frame_{number}"
            database.execute(f"CREATE TEMPORARY TABLE {table} AS FROM temp.main.{frame} LIMIT 0")
            database.execute(f"CREATE OR REPLACE TEMPORARY VIEW {frame} AS FROM {table}")
    except duckdb.InterruptException:
        raise
    except duckdb.Error:
        return False  # The error of a frame or of the first plan belongs to the statement that runs.
    return bool(frames)
