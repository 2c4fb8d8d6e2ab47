"""``map_arrow``: turns a batch into an Arrow table for a user's function, and its result back into records.

    records    ("ann", {"cents": 250}), ("ben", None), ("cy", {"cents": 40})
    table      cents: [250, 40], _row: [0, 2]

Keys, timestamps and headers stay outside of the table: the column ``_row`` says which record a row belongs to.
Tombstones have no row, and pass unchanged. This module needs the ``arrow`` extra: import it late.
"""

import math
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from datetime import date, datetime
from decimal import Decimal
from functools import cache
from operator import itemgetter
from typing import Any, Final

import pyarrow as pa
from msgspec import Struct

from ottla.model.models import is_model
from ottla.streams.batch import Batch
from ottla.streams.errors import TopologyError
from ottla.streams.operators.context import reject_coroutine

ROW: Final = "_row"
VALUE: Final = "value"
"""The column of values that have no fields, such as numbers."""
_SCALARS: Final = frozenset({type(None), bool, int, float, str, bytes})
_FLOAT32_MAX: Final = 3.4028235e38


class ArrowFunction:
    """A function of batches that calls one of Arrow tables. ``make_value`` turns a row of its result into a value."""

    def __init__(self, function: Callable[[Any], Any], schema: Any, make_value: Callable[[Any], Any] | None) -> None:
        self._function = function
        self._schema = None if schema is None else _checked_schema(schema)
        self._make_value = make_value

    def __call__(self, batch: Batch) -> Batch:
        rows = [index for index, value in enumerate(batch.values) if value is not None]
        if not rows:
            return batch
        table = self._table_of([batch.values[index] for index in rows])
        result = self._function(table.append_column(ROW, pa.array(rows, pa.int64())))
        reject_coroutine(result)
        origins, values = _read_result(result, rows)
        if self._make_value is not None:
            values = [None if value is None else self._make_value(value) for value in values]
        if len(rows) == len(batch) and origins == rows:
            return batch.with_values(values)
        # Whatever the function has done with the rows, the records of a key keep their order.
        records = list(zip(origins, values, strict=True))
        records += [(index, None) for index, value in enumerate(batch.values) if value is None]
        records.sort(key=itemgetter(0))
        return batch.chosen([origin for origin, _ in records]).with_values([value for _, value in records])

    def _table_of(self, values: list[Any]) -> Any:
        rows = values if set(map(type, values)) == {dict} else list(map(_fields_of, values))
        # Not ``Table.from_pylist``: it takes the columns from the first row alone.
        if self._schema is None:
            names = dict.fromkeys(name for row in rows for name in row)
            if ROW in names:
                raise ValueError(f"map_arrow adds the column {ROW}, but a value has a field of that name")
            if not names:  # A table without columns has no rows.
                return pa.table({VALUE: pa.nulls(len(rows))})
            return pa.table({name: _column([row.get(name) for row in rows], None) for name in names})
        if VALUE not in self._schema.names:
            for kind in {value.__class__ for value in values}:
                if not issubclass(kind, dict) and _field_names(kind) is None:
                    raise ValueError(f"a {kind.__name__} has none of the schema's fields")
        columns = []
        for field in self._schema:
            column = _column([row.get(field.name) for row in rows], field.type)
            if column.null_count and not field.nullable:
                raise ValueError(f"the field {field.name!r} is null or missing, which its schema does not allow")
            columns.append(column)
        return pa.Table.from_arrays(columns, schema=self._schema)


def _checked_schema(schema: Any) -> Any:
    try:
        schema = pa.schema(schema)
    except (TypeError, ValueError) as error:
        raise TopologyError(f"schema= must be a pyarrow.Schema, or what pyarrow.schema() takes: {error}") from None
    if not schema.names or ROW in schema.names:
        raise TopologyError(f"schema= must have at least one field, and none that is named {ROW}")
    return schema


def _column(items: list[Any], kind: Any) -> Any:
    """Return an array of a type, or without one, of the type that its items have."""
    classes = set(map(type, items))
    if not classes <= _SCALARS:
        items = list(map(_plain, items))
    if kind is None:
        if {date, datetime} <= classes:
            raise ValueError("a field has both dates and datetimes, so Arrow would drop the times: pass schema=")
    elif not classes <= _exact_classes(kind):
        for item in items:
            _check_fits(item, kind)
    return pa.array(items, kind)


def _exact_classes(kind: Any) -> set[type]:
    """Return the classes whose objects Arrow either keeps in a type or refuses. They need no check."""
    if pa.types.is_nested(kind):
        return {type(None)}
    if pa.types.is_float64(kind):
        return {type(None), int, str, float}
    return {type(None), int, str}


def _check_fits(item: Any, kind: Any) -> None:
    """Raise ``ValueError`` for an item that Arrow would silently turn into another value of the type."""
    if item is None:
        return
    if pa.types.is_struct(kind) and isinstance(item, dict):
        for field in kind:
            _check_fits(item.get(field.name), field.type)
    elif pa.types.is_map(kind) and isinstance(item, dict):
        for part in item.values():
            _check_fits(part, kind.item_type)
    elif pa.types.is_nested(kind) and hasattr(kind, "value_type") and isinstance(item, list):
        for part in item:
            _check_fits(part, kind.value_type)
    elif _is_changed_by(item, kind):
        raise ValueError(f"{item!r} does not fit the type {kind}, which the schema requires")


def _is_changed_by(item: Any, kind: Any) -> bool:
    if pa.types.is_nested(kind):
        return isinstance(item, str | bytes)  # It would become a list of characters.
    if isinstance(item, bool):
        return not pa.types.is_boolean(kind)
    if isinstance(item, datetime):
        return bool(pa.types.is_date(kind))
    if isinstance(item, float | Decimal) and (pa.types.is_integer(kind) or pa.types.is_temporal(kind)):
        return not math.isfinite(item) or item != int(item)
    if isinstance(item, float) and pa.types.is_float32(kind):
        return _FLOAT32_MAX < abs(item) < math.inf
    return False


def _fields_of(value: Any) -> dict[str, Any]:
    if isinstance(value, dict):
        return value
    names = _field_names(value.__class__)
    if names is None:
        return {VALUE: value}
    return {name: getattr(value, name) for name in names}


def _plain(item: Any) -> Any:
    """Return an item whose objects are dictionaries, which Arrow takes as structs."""
    if type(item) in _SCALARS:
        return item
    if isinstance(item, list | tuple):
        return list(map(_plain, item))
    if isinstance(item, dict) or _field_names(item.__class__) is not None:
        return {name: _plain(part) for name, part in _fields_of(item).items()}
    return item


@cache
def _field_names(kind: Any) -> tuple[str, ...] | None:
    """Return the attributes of a dataclass, a ``Struct`` or a pydantic model; None for another class."""
    if is_dataclass(kind):
        return tuple(field.name for field in fields(kind))
    if issubclass(kind, Struct):
        return tuple(kind.__struct_fields__)
    return tuple(kind.model_fields) if is_model(kind) else None


def _read_result(result: Any, rows: list[int]) -> tuple[list[int], list[Any]]:
    """Return for each row of a function's result the index of its record, and its value."""
    if not isinstance(result, pa.Array | pa.ChunkedArray):
        table = _as_table(result)
        if ROW in table.column_names:
            origins = table.column(ROW).to_pylist()
            if not pa.types.is_integer(table.column(ROW).type) or not set(rows).issuperset(origins):
                raise TopologyError(f"the function of map_arrow must not change the column {ROW}")
            return origins, table.drop_columns([ROW]).to_pylist() or [{} for _ in origins]
        result = table
    if len(result) != len(rows):
        raise TopologyError(
            f"the function of map_arrow has returned {len(result)} rows for {len(rows)}: to drop or repeat rows, "
            f"return a table with the column {ROW}"
        )
    return rows, result.to_pylist()


def _as_table(result: Any) -> Any:
    if isinstance(result, pa.Table):
        return result
    if isinstance(result, dict | pa.RecordBatch) or hasattr(result, "__arrow_c_stream__"):  # As Polars and pandas have.
        return pa.table(result)
    raise TopologyError(f"the function of map_arrow must return a table or an array, not {type(result).__name__}")
