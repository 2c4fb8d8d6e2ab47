"""Python values as Arrow arrays, one column at a time.

A value that does not fit is reported with its index, and leaves a null, so that one pass finds all bad records. The
caller must drop their rows.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import accumulate, chain
from types import NoneType
from typing import Any

import pyarrow as pa

from ottla.analytics.decoding.columns import STRING, to_arrow, type_name
from ottla.analytics.decoding.scalars import json_text, scalar_converter
from ottla.analytics.decoding.vectorized import vectorized
from ottla.formats.types.model import DataType
from ottla.formats.values.decimals import abbreviated
from ottla.records.columns import has_null

Reject = Callable[[int, str], object]
"""Takes the index of a value, and the reason why it does not fit."""


def build_array(values: Sequence[Any], column: DataType, reject: Reject, path: str = "") -> pa.Array:
    """Return the array of a column's values. ``path`` names their field in reasons: ``lines[].price``."""
    match column.kind:
        case "struct":
            return _struct_array(_only(dict, values, column, reject, path), column, reject, path)
        case "array":
            return _list_array(_only(list, values, column, reject, path), column, reject, path)
        case "map":
            return _map_array(values, column, reject, path)
    array = vectorized(values, column)
    return _scalar_array(values, column, reject, path) if array is None else array


def map_entries(value: Any) -> list[tuple[Any, Any]] | None:
    """Return the keys and values of a map, or None for another value."""
    if type(value) is dict:
        return list(value.items())
    if type(value) is list and all(type(entry) is tuple for entry in value):
        return value
    return None


def _scalar_array(values: Sequence[Any], column: DataType, reject: Reject, path: str) -> pa.Array:
    convert = scalar_converter(column)
    converted = [None] * len(values)
    for index, value in enumerate(values):
        if value is not None:
            try:
                converted[index] = convert(value)
            except ValueError as error:
                reject(index, _reason(path, value, column, str(error)))
    return pa.array(converted, to_arrow(column))


def _struct_array(values: Sequence[Any], column: DataType, reject: Reject, path: str) -> pa.Array:
    prefix = f"{path}." if path else ""
    mask = _null_mask(values)
    rows = values if mask is None else [value or {} for value in values]
    children = []
    for field in column.fields:
        name = field.name
        children.append(build_array([row.get(name) for row in rows], field.type, reject, prefix + name))
    if unknown := set().union(*rows).difference(field.name for field in column.fields):
        for index, row in enumerate(rows):
            if names := unknown.intersection(row):
                reject(index, f"field {prefix}{min(names)} is not among the columns")
    if not children:
        return _empty_objects(values, column)
    return pa.StructArray.from_arrays(children, fields=list(to_arrow(column)), mask=mask)


def _empty_objects(values: Sequence[Any], column: DataType) -> pa.Array:
    arrow = to_arrow(column)
    if not pa.types.is_map(arrow):
        return pa.array([None if value is None else "{}" for value in values], arrow)
    offsets = pa.array([0] * (len(values) + 1), pa.int32())
    keys = pa.array([], arrow.key_type)
    return pa.MapArray.from_arrays(offsets, keys, pa.array([], arrow.item_type), mask=_null_mask(values))


def _list_array(values: Sequence[Any], column: DataType, reject: Reject, path: str) -> pa.Array:
    items, offsets, reject_item = _flatten(values, reject)
    child = build_array(items, column.item, reject_item, f"{path}[]")
    return pa.ListArray.from_arrays(offsets, child, mask=_null_mask(values))


def _map_array(values: Sequence[Any], column: DataType, reject: Reject, path: str) -> pa.Array:
    maps = list(map(map_entries, values))
    for index, value in enumerate(values):
        if value is not None and maps[index] is None:
            reject(index, _reason(path, value, column))
    entries, offsets, reject_entry = _flatten(maps, reject)
    keys = build_array([key for key, _ in entries], column.key, reject_entry, f"{path}[]")
    # Arrow and DuckDB refuse such maps even in rows that will be dropped.
    may_be_invalid = keys.null_count or column.key != STRING
    if may_be_invalid and (invalid := _with_invalid_keys(offsets, keys)):
        for index in invalid:
            reject(index, _reason(path, values[index], column, "a key is null or repeated"))
            maps[index] = None
        return _map_array(maps, column, reject, path)
    items = build_array([item for _, item in entries], column.item, reject_entry, f"{path}[]")
    return pa.MapArray.from_arrays(offsets, keys, items, mask=_null_mask(maps))


def _with_invalid_keys(offsets: pa.Array, keys: pa.Array) -> list[int]:
    by_map = (own.values for own in pa.ListArray.from_arrays(offsets, keys))
    return [index for index, own in enumerate(by_map) if own.null_count or len(set(own)) < len(own)]


def _flatten(lists: Sequence[Any], reject: Reject) -> tuple[list[Any], pa.Array, Reject]:
    """Return the items of all lists, where each list starts, and the function that rejects the list of an item."""
    offsets = list(accumulate((len(items or ()) for items in lists), initial=0))

    def reject_item(index: int, reason: str) -> None:
        reject(bisect_right(offsets, index) - 1, reason)

    return list(chain.from_iterable(filter(None, lists))), pa.array(offsets, pa.int32()), reject_item


def _only(expected: type, values: Sequence[Any], column: DataType, reject: Reject, path: str) -> Sequence[Any]:
    """Reject the values of other classes. Return the values with null in their place."""
    if set(map(type, values)) <= {expected, NoneType}:
        return values
    for index, value in enumerate(values):
        if type(value) not in (expected, NoneType):
            reject(index, _reason(path, value, column))
    return [value if type(value) is expected else None for value in values]


def _null_mask(values: Sequence[Any]) -> pa.Array | None:
    return pa.array([value is None for value in values], pa.bool_()) if has_null(values) else None


def _reason(path: str, value: Any, column: DataType, detail: str = "") -> str:
    try:
        shown = abbreviated(json_text(value))
    except ValueError:
        shown = "the value"
    parts = (path and f"field {path}", f"{shown} does not fit {type_name(column)}", detail)
    return ": ".join(filter(None, parts))
