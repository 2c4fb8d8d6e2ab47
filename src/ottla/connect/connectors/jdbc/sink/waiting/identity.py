"""The identity of a row: its table and key as text, the same for a record's encoded values and a query's result."""

import re
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, Final

from ottla.connect.connectors.databases.model import Column, Table
from ottla.connect.connectors.jdbc.sink.batches import Row
from ottla.formats.values.decimals import abbreviated, decimal_text, to_decimal

_FRACTION: Final = re.compile(r"\.\d+")


def identity_of(row: Row) -> str:
    return identity(row.statement.table, zip(row.statement.keys, row.values, strict=False))


def identity(table: Table, key: Iterable[tuple[Column, Any]]) -> str:
    return repr((table.constraints.table, sorted((column.name, comparable(column, value)) for column, value in key)))


def comparable(column: Column, value: Any) -> str:
    """Return the same text for each notation of a column's value."""
    if type(value) is int or isinstance(value, bool):
        return str(int(value))
    try:
        if column.family in ("integer", "decimal", "float"):
            text = decimal_text(to_decimal(value))
            return text.rstrip("0").removesuffix(".") if "." in text and not column.is_loose else text
        if column.family in ("timestamp", "instant"):
            moment = value if isinstance(value, datetime) else datetime.fromisoformat(value)
            return str(moment.astimezone(UTC).replace(tzinfo=None) if moment.tzinfo else moment)
        if column.family == "time":
            return _FRACTION.sub(lambda found: found[0].rstrip("0").removesuffix("."), str(value))
    except ValueError, TypeError:
        pass  # Such as infinity, which has one notation.
    return str(value).rstrip(" ") if column.type in ("bpchar", "char") else str(value)


def describe(key: Iterable[tuple[Column, Any]]) -> str:
    """Return columns and their values for a message: ``id=7, code='a'``."""
    pairs = ((column.name, repr(value) if isinstance(value, str) else value) for column, value in key)
    return ", ".join(f"{name}={abbreviated(value)}" for name, value in pairs)
