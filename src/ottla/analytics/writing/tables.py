"""DataFrames and Arrow data as a stream of batches, and their columns as values of Ottla's logical types."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Any

import pyarrow as pa
from msgspec import DecodeError
from msgspec.structs import replace

from ottla.analytics.field_names import FieldNames
from ottla.analytics.writing import times
from ottla.formats.detection.detector import parse_json
from ottla.formats.types.arrow import arrow_type, from_arrow
from ottla.formats.types.conversion import Convert, from_entries, nullable, within
from ottla.formats.types.expansion import ANY
from ottla.formats.types.model import DataType, Field
from ottla.formats.values.json_numbers import decode_json, with_bare_nan


def batches_of(data: Any) -> pa.RecordBatchReader:
    """Return the batches of a DataFrame, or of anything that exports an Arrow stream. Raises ``ValueError``."""
    pandas = sys.modules.get("pandas")
    if pandas is not None and isinstance(data, pandas.DataFrame):
        data = _from_pandas(data)
    polars = sys.modules.get("polars")
    if polars is not None and isinstance(data, polars.DataFrame):
        data = data.to_arrow()  # Arrow cannot decode the categories of its stream.
    if isinstance(data, pa.RecordBatchReader):
        return data
    is_series = hasattr(type(data), "to_frame")
    if is_series or not hasattr(data, "__arrow_c_stream__"):
        raise TypeError(f"expected a DataFrame, an Arrow table or a query's result, not {type(data).__name__}")
    return pa.RecordBatchReader.from_stream(data)


def with_textual_times(batches: pa.RecordBatchReader) -> pa.RecordBatchReader:
    """Return batches with text for their durations, and for the times of columns that have nanoseconds at first.

    A schema is chosen before the later batches are seen. Most columns in nanoseconds have none, and stay times.
    """
    remaining = filter(len, batches)
    first = next(remaining, None)
    if first is None:
        first = pa.RecordBatch.from_arrays([pa.nulls(0, kind) for kind in batches.schema.types], schema=batches.schema)
    names = batches.schema.names
    needs_text = [name != "_timestamp" and times.has_nanoseconds(first[index]) for index, name in enumerate(names)]

    def converted(batch: pa.RecordBatch) -> pa.RecordBatch:
        for index, name in enumerate(names):
            with _in_column(name):
                values = times.with_textual_durations(batch[index])
                values = times.with_textual_nanoseconds(values) if needs_text[index] else values
            if values.type != batch[index].type:
                batch = batch.set_column(index, name, values)
        return batch

    head = converted(first)
    return pa.RecordBatchReader.from_batches(head.schema, chain([head], map(converted, remaining)))


@contextmanager
def _in_column(name: str) -> Iterator[None]:
    try:
        yield
    except OverflowError:
        raise ValueError(f"column {name!r}: a date is outside the years 1 to 9999") from None
    except (ValueError, pa.ArrowException) as error:
        raise ValueError(f"column {name!r}: {error}") from None


def _from_pandas(frame: Any) -> pa.Table:
    """Convert a DataFrame. Its index becomes columns, unless it has no name and only numbers the rows."""
    for level, name in enumerate(frame.index.names):
        if name is None and len(frame) and frame.index.get_level_values(level).dtype.kind not in "iu":
            raise ValueError("the index has no name; use rename_axis(NAME) to write it, or reset_index(drop=True)")
    named_levels = [name for name in frame.index.names if name is not None]
    try:
        return pa.Table.from_pandas(frame.reset_index(named_levels) if named_levels else frame, preserve_index=False)
    except pa.ArrowException as error:
        raise ValueError("; ".join(map(str, error.args))) from None


class SourceColumn:
    """A column of the table that is written. Raises ``ValueError`` with the column's name."""

    def __init__(self, field: pa.Field, sql_type: Any, field_names: FieldNames) -> None:
        """``sql_type`` is that of a query's column. Only it tells JSON from other text."""
        self.name: str = field.name
        self._field_names = field_names
        try:
            self._arrow = arrow_type(from_arrow(field_names.of_type(field.type)))
        except ValueError as error:
            raise ValueError(f"column {self.name!r}: {error}; cast it to text or a number") from None
        self.type = from_arrow(self._arrow, optional=True)
        if sql_type is not None:
            self.type = _with_json(self.type, sql_type)
        self._convert = _conversion(self.type)

    def values(self, batch: pa.RecordBatch, *, is_json: bool) -> list[Any]:
        """Return the values of a batch. Only JSON without a schema takes nanoseconds that the first batch lacked."""
        with _in_column(self.name):
            array = self._field_names.within(batch.column(self.name))
            arrow = self._arrow
            if times.has_nanoseconds(array):
                if self.name == "_timestamp":
                    raise ValueError("a record's timestamp is whole milliseconds, and this one has nanoseconds")
                if not is_json:
                    raise ValueError("the first rows had no nanoseconds, so the format has none; cast it to text")
                array = times.with_textual_nanoseconds(array)
                arrow = arrow_type(from_arrow(array.type))
            array = array.cast(arrow)
            array.validate(full=True)  # 24:00 would become midnight.
            values: list[Any] = array.to_pylist()
            return values if self._convert is None else list(map(nullable(self._convert), values))


def _with_json(data_type: DataType, sql_type: Any) -> DataType:
    if str(sql_type) == "JSON":
        return replace(ANY, optional=True)
    if sql_type.id == "variant":
        raise ValueError("VARIANT is not supported; cast it to JSON")
    if not data_type.is_container:
        return data_type
    parts = [part for _, part in sql_type.children]
    if data_type.kind == "struct":
        pairs = zip(data_type.fields, parts, strict=True)
        return replace(
            data_type, fields=tuple(Field(field.name, _with_json(field.type, part)) for field, part in pairs)
        )
    return replace(data_type, items=_with_json(data_type.item, parts[1 if data_type.kind == "map" else 0]))


def _json_value(text: str) -> Any:
    try:
        return decode_json(text.encode())
    except DecodeError:
        return with_bare_nan(parse_json(text.encode()))


def _conversion(data_type: DataType) -> Convert | None:
    if data_type.kind == "any":
        return _json_value
    if data_type.kind != "map":
        return within(data_type, _conversion)
    to_map = from_entries(data_type, _conversion)

    def convert(pairs: list[tuple[Any, Any]]) -> Any:
        entries = to_map(pairs)
        if len(entries) != len(pairs):
            raise ValueError("a map has the same key twice")
        return entries

    return convert
