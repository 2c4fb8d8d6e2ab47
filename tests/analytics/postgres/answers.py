"""Asks the gateway and PostgreSQL the same question, and compares the text of their answers."""

import json
import math
from dataclasses import dataclass
from decimal import Decimal

from analytics.postgres.serving import psycopg

# The gateway has one type for strings, and one for JSON.
_SAME_TYPE = {"varchar": "text", "name": "text", "bpchar": "text", "regtype": "text", "jsonb": "json"}


@dataclass
class Answer:
    names: list[str]
    types: list[str]
    rows: list[list[str | None]]


def ask(connection, statement):
    """Return the `Answer`, or the error."""
    try:
        result = connection.execute(statement.encode()).pgresult
    except psycopg.DatabaseError as error:
        if error.sqlstate in (None, "XX000"):
            error.add_note(statement)
            raise
        return error
    columns = range(result.nfields)
    rows = [[result.get_value(row, column) for column in columns] for row in range(result.ntuples)]
    return Answer(
        names=[result.fname(column).decode() for column in columns],
        types=[_type_name(result.ftype(column)) for column in columns],
        rows=[[None if value is None else bytes(value).decode() for value in row] for row in rows],
    )


def _type_name(oid):
    info = psycopg.postgres.types.get(oid)
    if info is None:
        return str(oid)
    name = _SAME_TYPE.get(info.name, info.name)
    return name if info.oid == oid else f"{name}[]"


def difference(statement, ours, theirs):
    """Return how two answers differ, or an empty string."""
    if ours.names != theirs.names:
        return f"names {ours.names}, not {theirs.names}"
    if len(ours.rows) != len(theirs.rows):
        return f"rows {ours.rows}, not {theirs.rows}"
    for number, (our_row, their_row) in enumerate(zip(ours.rows, theirs.rows, strict=True)):
        if not all(map(_is_same_value, theirs.types, our_row, their_row)):
            return f"row {number} is {our_row}, not {their_row}"
    for column, pair in enumerate(zip(ours.types, theirs.types, strict=True)):
        # DuckDB folds some expressions into a NULL without a type.
        is_null = all(row[column] is None for row in ours.rows)
        if pair[0] != pair[1] and not is_null:
            return f"types {ours.types}, not {theirs.types}"
    return ""


def _is_same_value(type_name, ours, theirs):
    if ours == theirs or None in (ours, theirs):
        return ours == theirs
    if type_name == "json":
        return json.loads(ours) == json.loads(theirs)
    if type_name == "numeric[]":
        pairs = zip(ours.strip("{}").split(","), theirs.strip("{}").split(","), strict=False)
        return ours.count(",") == theirs.count(",") and all(_is_same_value("numeric", *pair) for pair in pairs)
    if type_name in ("numeric", "float8", "float4"):
        tolerance = 1e-6 if type_name == "float4" else 1e-13
        return math.isclose(Decimal(ours), Decimal(theirs), rel_tol=tolerance, abs_tol=1e-14)
    return False
