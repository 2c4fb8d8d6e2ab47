"""Passes DataFrames to DuckDB, and converts results to DataFrames, without changing a value."""

import sys
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Any

import duckdb
import pyarrow as pa

from ottla.analytics.database import RELEASE, Column, identifier
from ottla.analytics.exactness import check_frame, check_microseconds

if TYPE_CHECKING:
    import pandas
    import polars


def register_frame(database: duckdb.DuckDBPyConnection, name: str, frame: object) -> None:
    """Make a DataFrame or Arrow data a temporary view."""
    frame = with_index_columns(frame)
    database.register(name, frame if RELEASE >= (2, 0) else _with_float_expressions(database, frame))


def _with_float_expressions(database: duckdb.DuckDBPyConnection, frame: Any) -> object:
    """Wrap floats in expressions. DuckDB 1.5 leaves conditions on columns to Arrow, which differs for NaN and -0.0."""
    if isinstance(frame, duckdb.DuckDBPyRelation):
        return frame
    pandas = sys.modules.get("pandas")
    is_pandas = pandas is not None and isinstance(frame, pandas.DataFrame)
    try:
        relation = database.from_df(frame) if is_pandas else database.from_arrow(frame)
    except duckdb.InvalidInputException:
        return frame  # Arrow does not filter it. For example, it is a LazyFrame.
    # `coalesce` would not take arrays of a fixed size.
    columns = [
        f"[{column}][1] AS {column}" if "FLOAT" in kind or "DOUBLE" in kind else column
        for column, kind in zip(map(identifier, relation.columns), map(str, relation.types), strict=True)
    ]
    return relation.project(", ".join(columns))


def with_index_columns(frame: object) -> object:
    """Turn the named index of a pandas DataFrame, as ``groupby`` makes it, into columns. DuckDB ignores indexes."""
    pandas = sys.modules.get("pandas")
    if pandas is None or not isinstance(frame, pandas.DataFrame):
        return frame
    names = [name for name in frame.index.names if name is not None and name not in frame.columns]
    return frame.reset_index(names) if names else frame


def to_pandas(table: pa.Table, columns: Sequence[Column]) -> "pandas.DataFrame":
    import pandas  # noqa: PLC0415 - not part of the extra

    series = {}
    for index, values in enumerate(_with_native_types(table, columns).columns):
        check_microseconds(values, columns[index], timestamps=False)
        if pa.types.is_nested(values.type):
            # In NumPy's arrays, integers beside a NULL would become floats.
            series[index] = pandas.Series(values.to_pylist(maps_as_pydicts="strict"), dtype=object)
        elif values.null_count and (pa.types.is_integer(values.type) or pa.types.is_boolean(values.type)):
            name = str(values.type).replace("uint", "UInt").replace("int", "Int").replace("bool", "boolean")
            series[index] = values.to_pandas(types_mapper={values.type: pandas.api.types.pandas_dtype(name)}.get)
        else:
            series[index] = values.to_pandas(date_as_object=False)
    return pandas.DataFrame(series).set_axis(unique_names(table.column_names), axis="columns")


def to_polars(table: pa.Table, columns: Sequence[Column]) -> "polars.DataFrame":
    import polars  # noqa: PLC0415 - not part of the extra

    return polars.DataFrame(_with_native_types(table, columns).rename_columns(unique_names(table.column_names)))


def _with_native_types(table: pa.Table, columns: Sequence[Column]) -> pa.Table:
    """Convert sums of integers (HUGEINT) to 64 bits, and intervals to durations, if all values of a column fit."""
    for index, column in enumerate(columns):
        check_frame(table.column(index), column)
        if column.type.id == "hugeint":
            with suppress(pa.ArrowInvalid):
                table = table.set_column(index, column.name, table.column(index).cast(pa.int64()))
        elif column.type.id == "interval":
            table = table.set_column(index, column.name, _durations(table.column(index)))
    return table


def _durations(values: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return intervals as durations, unless one has months, whose length is not fixed."""
    durations: list[timedelta | None] = []
    for interval in values.to_pylist():
        if interval is None:
            durations.append(None)
        elif interval.months:
            return values
        else:
            durations.append(timedelta(days=interval.days, microseconds=interval.nanoseconds // 1000))
    return pa.chunked_array([durations], pa.duration("us"))


def unique_names(names: Sequence[str]) -> list[str]:
    """Number repeated names, as DuckDB does for DataFrames: ``id``, ``id_1``."""
    unique: list[str] = []
    for name in names:
        candidate = name
        number = 0
        while candidate in unique or (number and candidate in names):
            number += 1
            candidate = f"{name}_{number}"
        unique.append(candidate)
    return unique
