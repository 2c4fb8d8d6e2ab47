"""Finds the values that would change on their way from DuckDB to Arrow, to a DataFrame or to Python's objects.

The checks raise ``AnalyticsError``.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc
from duckdb.sqltypes import DuckDBPyType

from ottla.analytics.database import Column
from ottla.analytics.errors import AnalyticsError

_NOT_IN_ARROW: Final = frozenset(("time with time zone", "bit", "uhugeint", "bignum", "variant"))
_NOT_READ_BACK: Final = frozenset(("interval", "variant", "union", "tuple", "geometry"))
_WITH_NANOSECONDS: Final = frozenset(("time_ns", "timestamp_ns", "timestamptz_ns"))
_END_OF_DAY: Final = {"us": 86_400 * 10**6, "ns": 86_400 * 10**9}


def check_arrow(values: pa.Array, column: Column, *, lossless: bool) -> None:
    """Check what DuckDB has exported, with its extension types if ``lossless``."""
    kinds = _kinds(column.type)
    is_changed = "interval" in kinds and any(map(_has_overflowed_interval, _leaves(values)))
    if not lossless and (kinds & _NOT_IN_ARROW or ("hugeint" in kinds and not _is_valid(values))):
        is_changed = True
    if is_changed:
        raise AnalyticsError(f"Arrow cannot hold the {column.type} of column {column.name}; cast it to VARCHAR")


def check_frame(values: pa.ChunkedArray, column: Column) -> None:
    """Check for infinite times, which pandas and Polars would take for finite ones, and for the time 24:00."""
    for leaf in _leaves(values):
        if pa.types.is_time(leaf.type) and _largest_magnitude(leaf) == _END_OF_DAY[leaf.type.unit]:
            raise AnalyticsError(f"a DataFrame cannot hold the time 24:00 of column {column.name}; cast it to VARCHAR")
        has_date = pa.types.is_date(leaf.type) or pa.types.is_timestamp(leaf.type)
        if has_date and _largest_magnitude(leaf) == 2 ** (leaf.type.bit_width - 1) - 1:
            raise AnalyticsError(
                f"a DataFrame cannot hold the infinity of column {column.name}; "
                "cast it to VARCHAR, or filter it with isfinite()"
            )


def check_microseconds(values: pa.Array | pa.ChunkedArray, column: Column, *, timestamps: bool) -> None:
    """Check that Python's ``time`` holds the times, and with ``timestamps`` that its ``datetime`` holds those."""
    for leaf in _leaves(values):
        is_checked = pa.types.is_time(leaf.type) or (timestamps and pa.types.is_timestamp(leaf.type))
        if is_checked and leaf.type.unit == "ns" and any(count % 1000 for count in _counts(leaf).to_pylist()):
            raise AnalyticsError(
                f"Python's datetime and time cannot hold the nanoseconds of column {column.name}; "
                "use arrow() or pl(), or cast it to TIMESTAMPTZ, TIMESTAMP, TIME or VARCHAR"
            )


def may_have_nanoseconds(columns: Sequence[Column]) -> bool:
    return any(_kinds(column.type) & _WITH_NANOSECONDS for column in columns)


def survives_arrow(kind: DuckDBPyType) -> bool:
    """Return True if DuckDB reads the same values back from its lossless export of a type."""
    if kind.id in ("list", "array", "struct", "map"):
        return all(survives_arrow(child) for _, child in kind.children if isinstance(child, DuckDBPyType))
    return kind.id not in _NOT_READ_BACK


def _kinds(kind: DuckDBPyType) -> set[str]:
    """Return the ids of the scalar types in a type."""
    if kind.id not in ("list", "array", "struct", "tuple", "map", "union"):
        return {kind.id}
    return {name for _, child in kind.children if isinstance(child, DuckDBPyType) for name in _kinds(child)}


def _leaves(values: pa.Array | pa.ChunkedArray) -> Iterator[pa.Array]:
    """Yield the arrays of scalars in an array."""
    if isinstance(values, pa.ChunkedArray):
        for chunk in values.chunks:
            yield from _leaves(chunk)
    elif pa.types.is_struct(values.type) or pa.types.is_union(values.type):
        for index in range(values.type.num_fields):
            yield from _leaves(values.field(index))
    elif pa.types.is_nested(values.type):
        yield from _leaves(values.values)
    else:
        yield values


def _is_valid(values: pa.Array) -> bool:
    try:
        values.validate(full=True)
    except pa.ArrowInvalid:
        return False
    return True


def _has_overflowed_interval(leaf: pa.Array) -> bool:
    """Return True if more than 292 years of microseconds have wrapped around in Arrow's nanoseconds."""
    return pa.types.is_interval(leaf.type) and any(span.nanoseconds % 1000 for span in leaf.drop_null().to_pylist())


def _counts(times: pa.Array) -> pa.Array:
    return times.view(pa.int32() if times.type.bit_width == 32 else pa.int64()).drop_null()


def _largest_magnitude(times: pa.Array) -> int:
    return pc.max(pc.abs(_counts(times))).as_py() or 0
