"""Compares the rows of a copy with those of its table. Each store may have its own form of the same value."""

import base64
import json
from collections import Counter
from collections.abc import Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any

from msgspec import Struct

from harness.histories.databases import Row, SourceTable
from harness.histories.decoding import EPOCH


class Difference(Struct, frozen=True):
    kind: str
    details: str


def difference(table: SourceTable, copy: Sequence[Row], *, is_typed: bool = False) -> Difference | None:
    """Return the first difference. A copy may keep dropped columns, and may lack a column that has only nulls.

    If it `is_typed`, each value also has the source's kind of type, so that 7 is not '7'.
    """
    key = table.key or ("id",)
    expected = {_key_of(row, key): row for row in table.rows}
    actual = {_key_of(row, key): row for row in copy}
    if missing := expected.keys() - actual.keys():
        return Difference("lacks rows", f"{table.name} has {sorted(missing)}")
    if extra := actual.keys() - expected.keys():
        return Difference("has extra rows", f"{table.name} does not have {sorted(extra)}")
    if repeated := [found for found, count in Counter(_key_of(row, key) for row in copy).items() if count > 1]:
        return Difference("repeats rows", f"{table.name} has {sorted(repeated)} once")
    left_out = {name for name in table.unstreamed if all(row.get(name) is None for row in copy)}
    for found, row in expected.items():
        for name, value in row.items():
            copied = actual[found].get(name)
            if name not in left_out and not _is_equal(value, copied, is_typed=is_typed):
                details = f"{table.name}.{name} of {found} is {value!r:.80}, not {copied!r:.80}"
                return Difference("has a wrong value", details)
    return None


def _key_of(row: Row, key: Sequence[str]) -> tuple[str, ...]:
    values = (row.get(name) for name in key)
    return tuple(f"{value.normalize():f}" if isinstance(value, Decimal) else str(value) for value in values)


def _is_equal(expected: Any, actual: Any, *, is_typed: bool) -> bool:
    if expected is None or actual is None:
        return expected is actual
    if isinstance(expected, dict) or (isinstance(expected, str) and expected.startswith("{")):
        return bool(_document(expected) == _document(actual))
    if is_typed:
        return bool(expected == actual)
    try:
        return bool(expected == _like(expected, actual))
    except ValueError, ArithmeticError:
        return False


def _document(value: Any) -> Any:
    return json.loads(value) if isinstance(value, str) and value.startswith("{") else value


def _like(expected: Any, actual: Any) -> Any:
    """Convert a value of a JSON document, or of a column that has kept its type after the source's has changed."""
    if isinstance(expected, date):
        if isinstance(actual, str):
            actual = datetime.fromisoformat(actual)
        elif isinstance(actual, int | Decimal):
            actual = EPOCH + timedelta(microseconds=int(actual * 1000))
        if isinstance(actual, datetime):
            return actual.replace(tzinfo=None) if isinstance(expected, datetime) else actual.date()
    elif isinstance(expected, bytes) and isinstance(actual, str):
        return base64.b64decode(actual)
    elif isinstance(expected, float):
        return float(actual)
    elif isinstance(expected, int) and isinstance(actual, str):
        return int(actual)
    elif isinstance(expected, str) and isinstance(actual, int):
        return str(actual)
    return actual
