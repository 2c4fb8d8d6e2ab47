"""Whole columns of scalars in their usual form, converted by Arrow. A property test holds this equal to ``scalars``.

Arrow alone is too lenient: it takes 1.5 for an integer, bytes for text, and a local timestamp for one in UTC. So it
gets only the classes and the notations that it converts exactly.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from types import NoneType
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.decoding.columns import to_arrow, whole_digits
from ottla.analytics.decoding.scalars import is_double
from ottla.formats.types.model import INTEGER_BITS, DataType, Kind

_NATIVE: Final[Mapping[Kind, type]] = {
    **dict.fromkeys(INTEGER_BITS, int),
    "boolean": bool,
    "float64": float,
    "string": str,
    "bytes": bytes,
    "date": date,
}
"""The class whose objects Arrow converts exactly, or not at all."""
_DATE: Final = r"[1-9]\d{3}-\d\d-\d\d"
_LOCAL_TIMESTAMP: Final = _DATE + r"[T ]\d\d:\d\d:\d\d(\.\d{1,6})?"
_TIMESTAMP: Final = _LOCAL_TIMESTAMP + r"(Z|[+-]\d\d:\d\d)"


def vectorized(values: Sequence[Any], column: DataType) -> pa.Array | None:
    """Return the array of values that all fit and have their usual form; otherwise None."""
    classes = set(map(type, values)) - {NoneType}
    if not classes:
        return pa.nulls(len(values), to_arrow(column))
    with suppress(ValueError, OverflowError):
        if classes == {_NATIVE.get(column.kind)}:
            return pa.array(values, to_arrow(column))
        if classes <= {int, Decimal} and column.kind in ("decimal", "float64"):
            return _numbers(values, column)
        if classes == {str} and column.kind in ("date", "timestamp") and column.unit != "ns":
            return from_text(pa.array(values, pa.string()), column)
        if classes == {datetime} and column.kind == "timestamp" and column.unit != "ns":
            zones = {value.tzinfo for value in values if value}
            return pa.array(values, to_arrow(column)) if zones == {None if column.local else UTC} else None
    return None


def from_text(texts: pa.Array, column: DataType) -> pa.Array:
    """Return decimals, dates or timestamps of microseconds. Raises ``ValueError`` for an unusual notation."""
    if column.kind == "decimal":
        whole = rf"\d{{1,{whole_digits(column)}}}" if whole_digits(column) else "0"
        notation = rf"-?{whole}(\.\d{{0,{column.scale}}})?"
    elif column.kind == "date":
        notation = _DATE
    else:
        notation = _LOCAL_TIMESTAMP if column.local else _TIMESTAMP
    if pc.match_substring_regex(texts, f"^{notation}$").false_count:
        raise ValueError("a value has another notation")
    return texts.cast(to_arrow(column))


def _numbers(values: Sequence[Any], column: DataType) -> pa.Array | None:
    written = pa.array([None if value is None else str(value) for value in values], pa.string())
    if column.kind == "decimal":
        return from_text(written, column)
    doubles = written.cast(pa.float64())
    printed_differently = pc.indices_nonzero(pc.not_equal(doubles.cast(pa.string()), written))
    return doubles if all(is_double(values[index]) for index in printed_differently.to_pylist()) else None
